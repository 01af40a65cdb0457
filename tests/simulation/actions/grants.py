"""Alice shares a bucket through S3 ACLs and a bucket policy, and restrains them with Block Public Access (docs/s3/users.md)."""

import contextlib
import json
import posixpath
import random
from collections.abc import Iterator, Mapping, Sequence, Set

from tests.simulation.actions.secure import AccessControl, Users
from tests.simulation.catalog import action
from tests.simulation.clients.users import Anonymous
from tests.simulation.oracle.access import ANONYMOUS, ANY_CONTENT, EVERYBODY, SNAPSHOTS, USERS, Change, View, contents, is_within
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import BUCKET_LAYOUTS, DIRECTORIES, EVERYWHERE, PATHS, Sharing, pick

OWNER, GUESTS = "alice", ("bob", "carol")
CANNED_ACLS: dict[str, Set[str]] = {"private": set(), "public-read": EVERYBODY, "authenticated-read": set(USERS)}
BLOCKS = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
CACHE_SECONDS = 1
# Each directory has a private object of this name, which never changes. Its readers show whom the bucket policy admits.
WITNESS = "witness"
KEEPS_ACLS = b"<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>"
TAGS = b"<Tagging><TagSet><Tag><Key>case</Key><Value>confidential</Value></Tag></TagSet></Tagging>"


class Grants(Sharing):
    """Alice's shared bucket. In half of the seeds with a single account, it keeps its ACLs enabled."""

    NAME, CHANCE, VOLUME = "grants", 0.18, "s3v"
    NEEDS = ("access-control", "users")
    readers, superuser = (*GUESTS, ANONYMOUS), OWNER

    def create_bucket(self, choice: random.Random) -> None:
        self.clients = self.run.feature(Users).clients | {ANONYMOUS: Anonymous(self.run)}
        self.run.ozone("sh", "bucket", "create", self.root, "--user", OWNER, "--layout", choice.choice(BUCKET_LAYOUTS))
        self.keeps_acls = "single-account" in self.run.features and choice.random() < 0.5
        if self.keeps_acls:
            self.s3(OWNER, "PUT", "?ownershipControls", KEEPS_ACLS)
        self.put_policy([])
        for directory in DIRECTORIES:
            self.s3(OWNER, "PUT", f"{directory}/{WITNESS}", bytes(next(self.lengths)))
        for path in PATHS:
            self.s3(OWNER, "PUT", path, bytes(next(self.lengths)), self.upload_headers(choice))

    def put_policy(self, rules: Sequence[tuple[str, str, str]]) -> None:
        """Sets the bucket policy. Each rule is about reading, and has an effect, a principal and a directory. Carol may always write, and Bob
        never."""
        arn = f"arn:aws:s3:::{self.NAME}"
        statements = [{"Effect": "Allow", "Principal": {"AWS": "carol"}, "Action": ["s3:PutObject*", "s3:DeleteObject"], "Resource": f"{arn}/*"}]
        for effect, principal, directory in rules:
            statements.append({"Effect": effect, "Principal": {"AWS": principal}, "Action": "s3:GetObject", "Resource": f"{arn}/{directory}/*"})
        self.s3(OWNER, "PUT", "?policy", json.dumps({"Statement": statements}).encode())

    @property
    def is_account(self) -> bool:
        """Whether the cluster is a single account. This cannot change during an action, because the switch takes a turn on this bucket too."""
        return self.run.feature(AccessControl).is_account

    @property
    def has_acls(self) -> bool:
        return self.keeps_acls or not self.is_account

    def may_create(self, user: str, path: str) -> bool:
        return user != "bob"

    def upload_headers(self, choice: random.Random) -> dict[str, str]:
        if not self.has_acls:
            return choice.choice([{}, {"x-amz-acl": "private"}])
        return choice.choice([{}, {"x-amz-acl": choice.choice(list(CANNED_ACLS))}, {"x-amz-acl": "public-read"}, {"x-amz-grant-read": "id=bob"}])

    def blocks_public_acls(self) -> bool:
        return b"PublicAcls>true" in self.clients[OWNER].call("GET", f"/{self.NAME}?publicAccessBlock", refusals=[404]).body

    def object_owner(self, writer: str) -> str:
        return OWNER if self.is_account else writer

    def grantees(self, path: str, headers: Mapping[str, str]) -> set[str]:
        canned = () if self.blocks_public_acls() else CANNED_ACLS[headers.get("x-amz-acl", "private")]
        named = OWNER if self.is_account else headers.get("x-amz-grant-read", OWNER).removeprefix("id=")
        return {named, *canned, *self.view[f"{posixpath.dirname(path)}/{WITNESS}"].readers}

    def of_write(self, user: str, path: str, content: int, headers: Mapping[str, str] | None) -> Change:
        admitted = {self.object_owner(user), *self.grantees(path, headers or {})}
        return Change([path], {content}, admitted, sets_permission=True, denies={path: EVERYBODY - admitted})

    def of_restore(self, snapshot: str, roots: Sequence[str], deletes: bool) -> Change:
        """A public ACL has no effect in a snapshot, but takes effect again when its object is restored."""
        has_public_policy = any(ANONYMOUS in self.view[f"{directory}/{WITNESS}"].readers for directory in DIRECTORIES)
        return Change(roots, contents(self.view, snapshot), set(USERS) if self.blocks_public_acls() and not has_public_policy else EVERYBODY)

    def contradictions(self, view: View) -> Iterator[Violation]:
        for path, entry in view.items():
            if is_within(path, SNAPSHOTS) and ANONYMOUS in entry.readers:
                yield Violation("access: a snapshot is public", path)
        # Without ACLs, an object has exactly the readers that the policy admits.
        for path in () if self.has_acls else sorted(view.keys() & set(PATHS)):
            if view[path].readers != (admitted := view[f"{posixpath.dirname(path)}/{WITNESS}"].readers):
                yield Violation("access: it differs from the policy", f"{path} is read by {sorted(view[path].readers)}, not {sorted(admitted)}")

    @action(weight=8, covers=["SetBucketProperty", "SetKeyProperties"])
    def change_permission(self, choice: random.Random, path: str | None = None) -> None:
        with self.survey.turn():
            choice.choice([self.set_acl, self.set_policy, self.block_public_access])(choice)

    def set_acl(self, choice: random.Random) -> None:
        path, headers = self.live_file(choice), self.upload_headers(choice) or {"x-amz-acl": "private"}
        user, admitted = self.actor(choice, path), {self.object_owner(self.view[path].permission.owner), *self.grantees(path, headers)}
        change = Change([path], ANY_CONTENT, admitted, denies={path: EVERYBODY - admitted}) if self.may_create(user, path) else Change()
        with self.survey.changing(f"{user} sets {headers} on {path}", change):
            self.s3(user, "PUT", f"{path}?acl", headers=headers)

    def set_policy(self, choice: random.Random) -> None:
        options = [("Allow", "*"), *((effect, guest) for effect in ("Allow", "Deny") for guest in GUESTS)]
        rules = [(*choice.choice(options), choice.choice(DIRECTORIES)) for _ in range(choice.randint(0, 3))]
        denies: dict[str, Set[str]] = {}
        for directory in DIRECTORIES:
            allowed, denied = ({name for effect, name, where in rules if (effect, where) == (it, directory)} for it in ("Allow", "Deny"))
            for root in [directory, *(f"{SNAPSHOTS}/{name}/{directory}" for name in self.snapshots())]:
                denies |= {root: denied, f"{root}/{WITNESS}": set() if "*" in allowed else EVERYBODY - allowed}
        # Any guest may gain access, because the new policy can drop a Deny.
        gainers = EVERYBODY if any(principal == "*" for _, principal, _ in rules) else set(GUESTS)
        with self.survey.changing(
            f"the policy becomes {rules}", Change(EVERYWHERE, ANY_CONTENT, gainers, denies=denies, cache_seconds=CACHE_SECONDS)
        ):
            self.put_policy(rules)

    def block_public_access(self, choice: random.Random) -> None:
        blocks = choice.choice([(), BLOCKS, BLOCKS[:1], choice.sample(BLOCKS, 2)])
        is_closed = {"IgnorePublicAcls", "RestrictPublicBuckets"} <= set(blocks)
        denies = {root: {ANONYMOUS} for root in EVERYWHERE if is_closed}
        change = Change(EVERYWHERE, () if is_closed else ANY_CONTENT, denies=denies, cache_seconds=CACHE_SECONDS)
        body = f"<PublicAccessBlockConfiguration>{''.join(f'<{it}>true</{it}>' for it in blocks)}</PublicAccessBlockConfiguration>"
        with self.survey.changing(f"Block Public Access becomes {blocks}", change):
            self.s3(OWNER, "PUT" if blocks else "DELETE", "?publicAccessBlock", body.encode() if blocks else b"")

    @action()
    def copy_tags(self, choice: random.Random) -> None:
        """Lets Carol copy a tagged object. A single account must refuse that, because no policy allows her to read the tags."""
        with self.survey.turn() as view, self.run.within_one_history():
            source = pick(choice, (it for it in PATHS if it in view and self.reads("carol", it)))
            path, is_account = pick(choice, (it for it in PATHS if it != source)), self.is_account
            with self.survey.changing(f"alice tags {source}", Change()):
                self.s3(OWNER, "PUT", f"{source}?tagging", TAGS)
            change = Change() if is_account else self.of_write("carol", path, view[source].content or 0, {})
            with contextlib.suppress(*[Inapplicable] * is_account):
                with self.survey.changing(f"carol copies {source} onto {path} with its tags", change):
                    self.s3("carol", "PUT", path, headers={"x-amz-copy-source": f"/{self.NAME}/{source}"})
                if is_account:
                    raise Violation("access: it grows unasked", f"carol has copied the tags of {source}")

    @action(covers=["DeleteKey"])
    def delete(self, choice: random.Random) -> None:
        with self.survey.turn():
            path, user = self.live_file(choice), choice.choice(sorted(EVERYBODY))
            with self.survey.changing(f"{user} deletes {path}", Change([path]) if user in (OWNER, "carol") else Change()):
                self.s3(user, "DELETE", path)

    @action(covers=["admin policy check"])
    def explain(self, choice: random.Random) -> None:
        self.check_policy(choice)
