"""Users, access keys, named policies, roles, sessions and presigned URLs are created and revoked.

See docs/s3/users.md, iam.md, roles.md and setup.md."""

import contextlib
import dataclasses
import functools
import itertools
import json
import math
import random
import re
import threading
import time
import urllib.parse
from collections.abc import Sequence
from dataclasses import dataclass

from tests.simulation.catalog import action
from tests.simulation.clients import provider
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3, Response
from tests.simulation.clients.users import Anonymous, Session, command, presign, printed_key
from tests.simulation.meeting import MeetingFaults
from tests.simulation.oracle.credentials import ABSENT, PRESENT, SKEW_SECONDS_MAX, Conditions, Credential, Ledger, present
from tests.simulation.outcomes import Inapplicable, Violation
from tests.simulation.sharing import pick

BUCKET, GROUP, ROLE = "vault", "auditors", "reader"
# Dana has her permission from a policy of her own, and Erin from her group.
USERS = ("dana", "erin")
# A credential that is limited by a policy of its own may read only the first of these objects.
OBJECTS = (f"/{BUCKET}/summary", f"/{BUCKET}/details")
CACHE_SECONDS, SESSION_SECONDS = 10, 3600
TRUSTED = [
    {"Principal": {"AWS": USERS}, "Action": "sts:AssumeRole"},
    {
        "Principal": {"Federated": f"arn:aws:iam:::oidc-provider/{provider.HOST}"},
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Condition": {"StringEquals": {f"{provider.HOST}:sub": provider.SUBJECT}},
    },
]
TRUST = {"Statement": [{"Effect": "Allow", **it} for it in TRUSTED]}
# Each row has a command, a text and some facts. The command must print the text exactly while none of the facts is absent.
LISTINGS = [
    ("user list", "erin", "the user erin"),
    ("access-key list -u erin", "erin", "the user erin"),
    ("group list", "erin", "the permission of erin", "the user erin"),
    ("policy list dana", "reads", "the permission of dana", "the user dana"),
    ("policy show dana reads", BUCKET, "the permission of dana", "the user dana"),
    ("role list", ROLE, "the role"),
    (f"role show {ROLE}", "sts:AssumeRole", "the role"),
    ("provider list", provider.HOST, "the provider"),
    ("export", provider.ISSUER + '":', "the provider"),
]
REFUSALS = {"Conflict": r"(?i)not.found|not exist|already|has no |no such|attached to"}


def reading(*paths: str) -> str:
    return json.dumps({"Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": [f"arn:aws:s3:::{it[1:]}" for it in paths]}})


def gets(client: S3, url: str) -> bool:
    return client.call("GET", url, refusals=[400, 403, 404]).status == 200


def form(client: S3, action: str, **fields: object) -> Response:
    """A request to IAM or STS."""
    body = urllib.parse.urlencode({"Action": action, **fields}).encode()
    return client.call("POST", "/", body, {"content-type": "application/x-www-form-urlencoded"}, refusals=[400, 403])


@dataclass(frozen=True)
class Signer:
    name: str
    client: S3
    # The user or role whose permission the signer has.
    principal: str
    conditions: Conditions
    is_limited: bool = False
    expires: float = math.inf


class Issuing(MeetingFaults):
    """A feature that issues credentials. It tries one after each step, and all of them when a revocation must have taken effect."""

    def open_ledger(self, cache_seconds: float) -> None:
        self.ledger, self.lock = Ledger(cache_seconds), threading.Lock()
        self.credentials: list[Credential] = []
        self._choice, self._due = random.Random(self.run.plan.schedule), list[float]()
        self.run.repeat(f"holders of {self.NAME}", 1, lambda _: self.check_if_due())

    def ozone(self, *words: object, user: str | None = None, input: str = "") -> bytes:
        try:
            return command(self.run, user, *words, input=input.encode(), refusals=REFUSALS)
        finally:
            self._due.append(time.monotonic() + self.ledger.cache_seconds)

    def add(self, credential: Credential) -> None:
        self.credentials.append(credential)
        self.check(credential)

    def session_of(self, response: Response) -> Session:
        if response.status != 200:
            raise Inapplicable
        id, secret, token = (re.findall(f"<{it}>(.*?)<", response.body.decode())[0] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
        return Session(self.run, (id, secret), token)

    def check(self, credential: Credential) -> None:
        self.ledger.check(credential, SKEW_SECONDS_MAX if self.run.latency.disturbances else 2)

    def check_if_due(self) -> None:
        if self._due and self._due[0] < time.monotonic():
            self._due = [it for it in self._due if it >= time.monotonic()]
            self.check_all()

    def check_all(self) -> None:
        for credential in self.credentials:
            self.check(credential)

    def after_step(self) -> None:
        if self.credentials:
            self.check(self._choice.choice(self.credentials))

    def roll_back(self, since: float) -> None:
        self.ledger.roll_back(since)

    def verify(self) -> None:
        time.sleep(self.ledger.cache_seconds)
        self.check_all()


class Credentials(Issuing):
    NAME, CHANCE, NEEDS = "credentials", 0.15, ("access-control",)

    def start(self) -> None:
        self.open_ledger(CACHE_SECONDS)
        self.signers: list[Signer] = []
        # The access keys from `admin access-key add` by their ids, each with the signer that uses it directly.
        self.keys: dict[str, Signer] = {}
        self.limit = self.site.root / "limit.json"
        self.limit.write_text(reading(OBJECTS[0]))
        S3(self.run).call("PUT", f"/{BUCKET}")
        for path in OBJECTS:
            S3(self.run).call("PUT", path, b"confidential")
        self.ozone("admin", "policy", "set", "--group", GROUP, "reads", "-", input=reading(f"/{BUCKET}/*"))
        for user in USERS:
            self.add_user(user)
        self.add_provider()
        self.add_role()

    def delete_all(self) -> None:
        for path in OBJECTS:
            S3(self.run).call("DELETE", path)

    def add_signer(self, signer: Signer) -> None:
        self.signers.append(signer)
        for path in OBJECTS if signer.is_limited else OBJECTS[:1]:
            self.add_reader(signer, path, signer.client, path)

    def add_reader(self, signer: Signer, path: str, client: S3, url: str) -> None:
        beyond_limit = ["a wider policy"] if signer.is_limited and path != OBJECTS[0] else []
        conditions = {**signer.conditions, **present(f"the permission of {signer.principal}", *beyond_limit)}
        name = f"{signer.name}, reading {path},"
        self.add(Credential(name, lambda: gets(client, url), conditions, signer.expires))

    def add_user(self, user: str) -> None:
        with self.ledger.setting({f"the user {user}": self.ledger.new(), f"the secret of {user}": self.ledger.new()}) as conditions:
            key = printed_key(self.ozone("admin", "user", "add", "--inherit", user, "-e"))
        self.add_signer(Signer(f"the first key of {user}", S3(self.run, key), user, conditions))
        self.set_permission(user, PRESENT)

    def add_role(self) -> None:
        with self.ledger.setting({"the role": self.ledger.new()}):
            self.ozone("admin", "role", "add", ROLE, "--trust", "-", input=json.dumps(TRUST))
        self.set_permission(ROLE, PRESENT)

    def add_provider(self) -> None:
        (keys := self.site.root / "jwks.json").write_text(provider.key_set())
        with self.ledger.setting({"the provider": self.ledger.new()}):
            self.ozone("admin", "provider", "set", provider.ISSUER, "--audience", provider.AUDIENCE, "--jwks", keys)

    def set_permission(self, principal: str, value: int) -> None:
        holder = ["--role", ROLE] if principal == ROLE else [principal]
        with self.ledger.setting({f"the permission of {principal}": value}):
            if principal == "erin":
                self.ozone("admin", "group", "add" if value else "remove", GROUP, principal)
            elif value:
                self.ozone("admin", "policy", "set", *holder, "reads", "-", input=reading(f"/{BUCKET}/*"))
            else:
                self.ozone("admin", "policy", "remove", *holder, "reads")

    def signer(self, choice: random.Random) -> Signer:
        """Chooses a signer, usually a valid one."""
        return choice.choice([*(it for it in self.signers if self.ledger.may_hold(it.conditions)), choice.choice(self.signers)])

    def existing_user(self, choice: random.Random) -> str:
        return pick(choice, (user for user in USERS if ABSENT not in self.ledger.possible(f"the user {user}")))

    @action(covers=["admin user add", "admin user remove", "s3 revokesecret", "GetS3Secret", "RevokeS3Secret"])
    def replace_user(self, choice: random.Random) -> None:
        """Removes a user and adds one of the same name, which must revive no credential of the old user."""
        user = choice.choice(USERS)
        words, facts = choice.choice([(["admin", "user", "remove"], [f"the permission of {user}"]), (["s3", "revokesecret", "-y", "-u"], [])])
        with self.lock:
            with contextlib.suppress(Inapplicable), self.ledger.setting(dict.fromkeys([f"the user {user}", *facts], ABSENT)):
                self.ozone(*words, user)
            time.sleep(choice.choice([0, 0, CACHE_SECONDS + 2]))
            self.add_user(user)

    @action(covers=["admin user renew", "s3 setsecret", "SetS3Secret"])
    def renew_secret(self, choice: random.Random) -> None:
        with self.lock:
            user = self.existing_user(choice)
            words = choice.choice([["admin", "user", "renew"], ["s3", "setsecret", "-s", choice.randbytes(12).hex(), "-u"]])
            with self.ledger.setting({f"the secret of {user}": self.ledger.new()}) as conditions:
                key = printed_key(self.ozone(*words, user, "-e"))
            self.add_signer(Signer(f"a renewed key of {user}", S3(self.run, key), user, conditions | self.ledger.unchanged(f"the user {user}")))

    @action(weight=2, covers=["admin policy set", "admin policy remove", "admin group add", "admin group remove", "SetUserPolicy"])
    def change_permission(self, choice: random.Random) -> None:
        with self.lock:
            principal = choice.choice([self.existing_user(choice), ROLE])
            if PRESENT in self.ledger.possible(f"the permission of {principal}"):
                self.set_permission(principal, ABSENT)
                time.sleep(choice.choice([0, CACHE_SECONDS + 2]))
            self.set_permission(principal, PRESENT)

    @action(weight=2, covers=["admin apply"])
    def state_permission(self, choice: random.Random) -> None:
        """Sets a permission with `admin apply`. The result must be what the file states, even if the file states an empty list."""
        with self.lock:
            user, value = self.existing_user(choice), choice.choice([ABSENT, PRESENT])
            fields = {"groups": [GROUP] * value} if user == "erin" else {"policies": {"reads": reading(f"/{BUCKET}/*")} if value else {}}
            with self.ledger.setting({f"the permission of {user}": value}):
                self.ozone("admin", "apply", "-", input=json.dumps({"users": {user: fields}}))

    @action(weight=3, covers=["admin access-key add", "ChangeIdentity"])
    def add_key(self, choice: random.Random) -> None:
        with self.lock:
            user, is_limited, name = self.existing_user(choice), choice.random() < 0.5, f"key {self.ledger.new()}"
            with self.ledger.setting({name: self.ledger.new(), f"the enabling of {name}": PRESENT}) as conditions:
                key = printed_key(self.ozone("admin", "access-key", "add", "-u", user, "-e", *["--policy", self.limit] * is_limited))
            self.keys[key[0]] = Signer(name, S3(self.run, key), user, conditions | self.ledger.unchanged(f"the user {user}"), is_limited)
            self.add_signer(self.keys[key[0]])

    @action(weight=3, covers=["admin access-key disable", "admin access-key enable", "admin access-key remove"])
    def change_key(self, choice: random.Random) -> None:
        with self.lock:
            id, verb = pick(choice, list(self.keys)[-3:]), choice.choice(["disable", "disable", "enable", "remove"])
            key = self.keys[id]
            with self.ledger.setting({key.name if verb == "remove" else f"the enabling of {key.name}": PRESENT if verb == "enable" else ABSENT}):
                self.ozone("admin", "access-key", verb, id, "-u", key.principal)

    @action(weight=2, covers=["admin apply"])
    def rotate_by_file(self, choice: random.Random) -> None:
        """Changes the secret of a key with `admin apply`. A limited or disabled key must stay so.

        Only an existing key is chosen, because the file would recreate a removed one."""

        def exists(key: Signer) -> bool:
            return all(self.ledger.possible(fact) == key.conditions[fact] for fact in (key.name, f"the user {key.principal}"))

        with self.lock:
            id, secret = pick(choice, (id for id, key in self.keys.items() if exists(key))), choice.randbytes(12).hex()
            key, began = self.keys[id], time.monotonic()
            with self.ledger.setting({key.name: self.ledger.new()}) as conditions:
                self.ozone("admin", "apply", "-", input=json.dumps({"users": {key.principal: {"keys": {id: {"secret": secret}}}}}))
            if not self.run.latency.is_outage(began):
                self.keys[id] = dataclasses.replace(key, client=S3(self.run, (id, secret)), conditions={**key.conditions, **conditions})
                self.add_signer(self.keys[id])

    @action(weight=2, covers=["admin role add", "admin role renew", "admin role remove", "admin role update"])
    def change_role(self, choice: random.Random) -> None:
        effects = {"renew": {"the role": self.ledger.new()}, "remove": {"the role": ABSENT, f"the permission of {ROLE}": ABSENT}, "update": {}}
        verb = choice.choice(list(effects))
        with self.lock:
            with contextlib.suppress(Inapplicable), self.ledger.setting(effects[verb]):
                self.ozone("admin", "role", verb, ROLE, *["--description", choice.random()] * (verb == "update"))
            if ABSENT in self.ledger.possible("the role"):
                self.add_role()

    @action(weight=5, covers=["ReadIdentity"])
    def begin_session(self, choice: random.Random) -> None:
        parent, has_role, is_limited = self.signer(choice), choice.random() < 0.5, choice.random() < 0.4
        fields = {"RoleArn": f"arn:aws:iam:::role/{ROLE if has_role else 'any'}", "RoleSessionName": "job"} if has_role or is_limited else {}
        fields |= {"Policy": reading(OBJECTS[0])} if is_limited else {}
        response = form(parent.client, "AssumeRole" if fields else "GetSessionToken", DurationSeconds=SESSION_SECONDS, **fields)
        role = self.ledger.unchanged("the role", response.began - CACHE_SECONDS) if has_role else {}
        session = Signer(
            name=f"a session of {'the role by ' * has_role}{parent.name}",
            client=self.session_of(response),
            principal=ROLE if has_role else parent.principal,
            conditions={**role, **parent.conditions},
            is_limited=is_limited or parent.is_limited,
            expires=min(parent.expires, response.began + SESSION_SECONDS),
        )
        self.add_signer(session)

    @action(weight=2)
    def log_in(self, choice: random.Random) -> None:
        fields = {"RoleArn": f"arn:aws:iam:::role/{ROLE}", "RoleSessionName": "job", "WebIdentityToken": provider.token()}
        response = form(Anonymous(self.run), "AssumeRoleWithWebIdentity", **fields)
        role, issuer = (self.ledger.unchanged(fact, response.began - CACHE_SECONDS) for fact in ("the role", "the provider"))
        self.add_signer(Signer("a web identity", self.session_of(response), ROLE, role | issuer, expires=response.began + SESSION_SECONDS))

    @action(covers=["admin provider set", "admin provider remove"])
    def replace_provider(self, choice: random.Random) -> None:
        with self.lock:
            with contextlib.suppress(Inapplicable), self.ledger.setting({"the provider": ABSENT}):
                self.ozone("admin", "provider", "remove", provider.ISSUER)
            time.sleep(choice.choice([0, CACHE_SECONDS + 2]))
            self.add_provider()

    @action(weight=2)
    def share_link(self, choice: random.Random) -> None:
        signer, path, seconds = self.signer(choice), choice.choice(OBJECTS), choice.choice([20, 86_400])
        link = dataclasses.replace(signer, name=f"a link of {signer.name}", expires=min(signer.expires, time.monotonic() + seconds))
        self.add_reader(link, path, Anonymous(self.run), presign(signer.client, path, seconds))

    @action()
    def ask_for_key(self, choice: random.Random) -> None:
        """Checks that limited and temporary credentials cannot create an access key."""
        signers = {it.name: it for it in self.signers if it.is_limited or isinstance(it.client, Session)}
        signer = signers[pick(choice, signers)]
        if form(signer.client, "CreateAccessKey").status == 200:
            raise Violation("access: it grows unasked", f"{signer.name} has created an access key")

    @action(covers=[*(" ".join(["admin", *words.split()[:2]]) for words, *_ in LISTINGS), "ListS3Users"])
    def review(self, choice: random.Random) -> None:
        """Checks that a listing shows what exists, and nothing that was removed."""
        words, text, *facts = choice.choice(LISTINGS)
        began, printed = time.monotonic(), b""
        with contextlib.suppress(Refused):
            printed = command(self.run, None, "admin", *words.split(), refusals=REFUSALS)
        if (text.encode() in printed) not in map(all, itertools.product(*(self.ledger.possible(fact, began) for fact in facts))):
            raise Violation("access: a listing is wrong", f"admin {words} about {facts[0]}: {printed!r}")


class NamedPolicies(Issuing):
    """One named policy with three attachments: to the user Fay, to the group of Gus, and to a role that both can assume."""

    # 120c659a has no named policies.
    NAME, CHANCE, NEEDS, EXCLUDES = "named-policies", 0.12, ("access-control",), ("upgrade",)
    COVERS = ("admin group create",)
    POLICY, GROUP, CLERK = "books", "clerks", "clerk"
    PATHS = ("/books/income", "/books/expenses")
    HOLDERS = ("user fay", f"group {GROUP}", f"role {CLERK}")

    def start(self) -> None:
        self.open_ledger(CACHE_SECONDS)
        self.clients: dict[str, S3] = {}
        S3(self.run).call("PUT", "/books")
        for path in self.PATHS:
            S3(self.run).call("PUT", path, b"confidential")
        for user in ("fay", "gus"):
            with self.ledger.setting({f"the enabling of {user}": PRESENT, f"the sessions of {user}": self.ledger.new()}):
                self.clients[user] = S3(self.run, printed_key(self.ozone("admin", "user", "add", user, "-e")))
        trust = {"Statement": {"Effect": "Allow", "Principal": {"AWS": list(self.clients)}, "Action": "sts:AssumeRole"}}
        self.ozone("admin", "role", "add", self.CLERK, "--trust", "-", input=json.dumps(trust))
        self.add_group()
        self.set_policy(self.PATHS[:1])
        for holder in self.HOLDERS:
            self.set_attachment(holder, PRESENT)
        for user, client in self.clients.items():
            self.add_readers(f"the key of {user}", client, self.basis(user))

    def delete_all(self) -> None:
        for path in self.PATHS:
            S3(self.run).call("DELETE", path)

    def basis(self, user: str, has_role: bool = False) -> Conditions:
        holder = self.HOLDERS[2 if has_role else user == "gus"]
        return present(f"the enabling of {user}", f"the attachment to {holder}", *["the membership"] * holder.startswith("group"))

    def add_readers(self, name: str, client: S3, conditions: Conditions, expires: float = math.inf) -> None:
        for path in self.PATHS:
            needs = {**conditions, **present(f"the Allow of {path}")}
            self.add(Credential(f"{name}, reading {path},", functools.partial(gets, client, path), needs, expires))

    def add_group(self) -> None:
        with contextlib.suppress(Refused):
            self.ozone("admin", "group", "create", self.GROUP)
        with self.ledger.setting({"the membership": PRESENT}):
            self.ozone("admin", "group", "add", self.GROUP, "gus")

    def set_policy(self, paths: Sequence[str]) -> None:
        with self.ledger.setting({f"the Allow of {path}": int(path in paths) for path in self.PATHS}):
            self.ozone("admin", "named-policy", "set", self.POLICY, "-", input=reading(*paths))

    def set_attachment(self, holder: str, value: int) -> None:
        with self.ledger.setting({f"the attachment to {holder}": value}):
            self.ozone("admin", "named-policy", "attach" if value else "detach", self.POLICY, *f"--{holder}".split())

    @action(weight=4, covers=["admin named-policy attach", "admin named-policy detach"])
    def change_attachment(self, choice: random.Random) -> None:
        with self.lock:
            self.set_attachment(choice.choice(self.HOLDERS), choice.choice([ABSENT, PRESENT, PRESENT]))

    @action(weight=3, covers=["admin named-policy set"])
    def change_policy(self, choice: random.Random) -> None:
        with self.lock:
            self.set_policy(choice.sample(self.PATHS, choice.randint(1, 2)))

    @action(covers=["admin named-policy remove"])
    def replace_policy(self, choice: random.Random) -> None:
        """Removes the policy and sets it again. The removal must fail while the policy is attached, and the new policy has no attachments."""
        with self.lock:
            for holder in choice.sample(self.HOLDERS, choice.choice([2, 3, 3])):
                with contextlib.suppress(Inapplicable):
                    self.set_attachment(holder, ABSENT)
            began = time.monotonic()
            with self.ledger.setting({f"the Allow of {path}": ABSENT for path in self.PATHS}):
                self.ozone("admin", "named-policy", "remove", self.POLICY)
            if kept := [it for it in self.HOLDERS if self.ledger.possible(f"the attachment to {it}", began) == {PRESENT}]:
                raise Violation("access: an attached policy was removed", f"it was attached to {kept[0]}")
            self.set_policy(self.PATHS)

    @action(covers=["admin group delete"])
    def replace_group(self, _: random.Random) -> None:
        with self.lock:
            with contextlib.suppress(Inapplicable), self.ledger.setting({"the membership": ABSENT, f"the attachment to {self.HOLDERS[1]}": ABSENT}):
                self.ozone("admin", "group", "delete", self.GROUP)
            self.add_group()

    @action(weight=3, covers=["admin user disable", "admin user enable"])
    def change_user(self, choice: random.Random) -> None:
        user, value = choice.choice(list(self.clients)), choice.choice([ABSENT, PRESENT, PRESENT])
        with self.lock, self.ledger.setting({f"the enabling of {user}": value}):
            self.ozone("admin", "user", "enable" if value else "disable", user)

    @action(weight=3)
    def begin_session(self, choice: random.Random) -> None:
        user, has_role = choice.choice(list(self.clients)), choice.random() < 0.5
        fields = {"RoleArn": f"arn:aws:iam:::role/{self.CLERK}", "RoleSessionName": "job"} if has_role else {}
        response = form(self.clients[user], "AssumeRole" if has_role else "GetSessionToken", DurationSeconds=SESSION_SECONDS, **fields)
        conditions = {**self.basis(user, has_role), **self.ledger.unchanged(f"the sessions of {user}", response.began)}
        self.add_readers(f"a session of {'the role by ' * has_role}{user}", self.session_of(response), conditions, response.began + SESSION_SECONDS)

    @action(covers=["admin user end-sessions"])
    def end_sessions(self, choice: random.Random) -> None:
        user = choice.choice(list(self.clients))
        with self.lock, self.ledger.setting({f"the sessions of {user}": self.ledger.new()}):
            self.ozone("admin", "user", "end-sessions", user)

    @action(covers=["admin named-policy list", "admin named-policy show"])
    def review(self, choice: random.Random) -> None:
        holder, path = choice.choice(self.HOLDERS), choice.choice(self.PATHS)
        words, text, fact = choice.choice(
            [(["list"], holder, f"the attachment to {holder}"), (["show", self.POLICY], path[1:], f"the Allow of {path}")]
        )
        began, printed = time.monotonic(), b""
        with contextlib.suppress(Refused):
            printed = command(self.run, None, "admin", "named-policy", *words, refusals=REFUSALS)
        if (text.encode() in printed) not in self.ledger.possible(fact, began):
            raise Violation("access: a listing is wrong", f"admin named-policy {words[0]} about {fact}: {printed!r}")
