"""What several users do in one bucket, whichever kind of permissions guards it. A subclass says what each action may do to access."""

import abc
import contextlib
import itertools
import random
import re
import time
import xml.etree.ElementTree as ElementTree
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import ClassVar

from tests.simulation.catalog import action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.s3 import S3, Response
from tests.simulation.clients.users import SteppedCommand, command
from tests.simulation.meeting import MeetingFaults
from tests.simulation.oracle.access import SNAPSHOTS, TRASH, USERS, Change, Entry, Permission, View, is_within
from tests.simulation.oracle.latency import UNDISTURBED_SECONDS_MAX
from tests.simulation.oracle.survey import Probe, Survey
from tests.simulation.outcomes import Failed, Inapplicable, Violation

DIRECTORIES = ("a", "b")
EVERYWHERE = (*DIRECTORIES, SNAPSHOTS)
PATHS = ("a/x", "a/y", "b/x", "b/y")
# A larger key is opened and committed in separate requests.
SMALL_BYTES_MAX = 64 << 10
BUCKET_LAYOUTS = ("OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED", "LEGACY")
STOPS_MAX = 40
# This is enough to convert a few small keys.
CONVERSION_SECONDS = 15


def files(view: View) -> list[str]:
    return [path for path, entry in view.items() if entry.content is not None]


def pick(choice: random.Random, candidates: Iterable[str]) -> str:
    if not (candidates := list(candidates)):
        raise Inapplicable
    return choice.choice(candidates)


class Surveyed(MeetingFaults, abc.ABC):
    """A bucket whose readers the access oracle watches."""

    # The volume of the bucket. The bucket has the feature's name, also in S3.
    VOLUME: ClassVar[str]
    readers: Sequence[str] = USERS
    interfaces: Mapping[str, Probe]
    commands: Mapping[str, Probe] = {}
    # The S3 client of each reader and of `superuser`.
    clients: dict[str, S3]
    superuser: str

    @abc.abstractmethod
    def create_bucket(self, choice: random.Random) -> None:
        """Creates the bucket and its first files."""

    def contradictions(self, view: View) -> Iterable[Violation]:
        return ()

    def start(self) -> None:
        self.root, self.lengths = f"/{self.VOLUME}/{self.NAME}", itertools.count(1)
        self.interfaces = {"S3": self.reads_object}
        self.create_bucket(random.Random(self.run.plan.schedule))
        self.survey = Survey(self.run, self)
        self.run.repeat(f"readers of {self.NAME}", 4, lambda _: self.survey.glance())

    def after_step(self) -> None:
        self.survey.glance()

    def roll_back(self, since: float) -> None:
        self.survey.roll_back(since)

    def verify(self) -> None:
        self.survey.check_at_last()

    def delete_all(self) -> None:
        for name in self.snapshots():
            # The deletion is retried, because an interrupted restore protects its snapshot for five minutes.
            self.site.until(f"{name} is deleted", lambda name=name: not self.site.command("sh", "snapshot", "delete", self.root, name).returncode)
        for path in files(self.listing()):
            self.s3(self.superuser, "DELETE", path)
        # A client whose gateway has failed leaves its upload incomplete.
        for upload in ElementTree.fromstring(self.s3(self.superuser, "GET", "?uploads").body).iterfind("{*}Upload"):
            self.s3(self.superuser, "DELETE", f"{upload.findtext('{*}Key')}?uploadId={upload.findtext('{*}UploadId')}")

    @property
    def view(self) -> View:
        return self.survey.access.view

    def s3(self, user: str, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None) -> Response:
        response = self.clients[user].call(method, f"/{self.NAME}/{path}", body, headers, refusals=[403, 404])
        if response.status >= 400:
            raise Refused("AccessControl" if response.status == 403 else "FileNotFound", response.body.decode())
        if b"<Error>" in response.body:
            raise Failed(response.body.decode())
        return response

    def snapshots(self) -> list[str]:
        listed = self.s3(self.superuser, "GET", f"?delimiter=%2F&prefix={SNAPSHOTS}%2F").body.decode()
        return re.findall(rf"<Prefix>{SNAPSHOTS}/(\w+)/", listed)

    def listing(self, is_whole: bool = True) -> View:
        view = {}
        for prefix in ["", *(f"{SNAPSHOTS}%2F{name}%2F" for name in (self.snapshots() if is_whole else ()))]:
            for it in ElementTree.fromstring(self.s3(self.superuser, "GET", f"?prefix={prefix}").body).iterfind("{*}Contents"):
                owner = it.findtext("{*}Owner/{*}DisplayName", "").partition("@")[0]
                if length := int(it.findtext("{*}Size", "")):
                    view[it.findtext("{*}Key", "")] = Entry(length, Permission(owner))
        return view

    def reads_object(self, user: str, path: str) -> bool | None:
        return is_admitted(lambda: self.s3(user, "GET", path, headers={"range": "bytes=0-0"}))

    def reading_commands(self) -> dict[str, Probe]:
        return {
            "sh": lambda user, path: is_admitted(lambda: command(self.run, user, "sh", "key", "cat", f"{self.root}/{path}")),
            "fs": lambda user, path: is_admitted(lambda: command(self.run, user, "fs", "-cat", f"{self.root}/{path}")),
        }

    def stepwise(self, user: str | None, *words: object, interruption: int | None = None) -> None:
        """Runs a command one send at a time, so that the readers can try each state that it passes through."""
        seen = [self.listing(is_whole=False)]
        with SteppedCommand(self.run, user, *words) as running:
            for _ in itertools.takewhile(lambda _: running.advance(1), range(STOPS_MAX)):
                self.survey.check_midway(seen)
                if len(seen) - 1 == interruption:
                    raise Failed("interrupted")
            running.finish()

    def actor(self, choice: random.Random, path: str) -> str:
        """Chooses who acts on `path`: its owner, one of its readers, the superuser or any user."""
        entry = self.view.get(path, Entry(None, Permission("")))
        owner = entry.permission.owner
        candidates = choice.choices([{owner}, entry.readers - {owner} or {owner}, {self.superuser}, set(USERS)], [2, 4, 2, 1])[0]
        return choice.choice(sorted(candidates & {*USERS, self.superuser}) or USERS)

    def role(self, user: str, path: str) -> str:
        is_owner = path in self.view and self.view[path].permission.owner == user
        return "superuser" if user == self.superuser else "owner" if is_owner else "colleague"

    def title(self, user: str, path: str) -> str:
        return f"the {self.role(user, path)} {user}"

    def live_file(self, choice: random.Random) -> str:
        return pick(choice, (path for path in PATHS if path in self.view))

    def reads(self, user: str, path: str) -> bool:
        return user == self.superuser or user in self.view[path].readers

    def local_file(self, content: int) -> str:
        (file := self.site.root / f"{self.NAME}.upload").write_bytes(bytes(content))
        return str(file)


class Sharing(Surveyed):
    """A surveyed bucket whose files the users write, copy, convert and restore."""

    @abc.abstractmethod
    def change_permission(self, choice: random.Random, path: str | None = None) -> None:
        """An action that changes a permission, preferably one that guards `path`."""

    @abc.abstractmethod
    def of_write(self, user: str, path: str, content: int, headers: Mapping[str, str] | None) -> Change:
        """What a write of `content` to `path` may change. `headers` are those of the S3 request, or `None` for another interface."""

    @abc.abstractmethod
    def of_restore(self, snapshot: str, roots: Sequence[str], deletes: bool) -> Change: ...

    def may_create(self, user: str, path: str) -> bool:
        return True

    def upload_headers(self, choice: random.Random) -> dict[str, str]:
        return {}

    @action(weight=3, covers=["CreateKey", "CommitKey"])
    def put(self, choice: random.Random) -> None:
        with self.survey.turn():
            path, content, headers = choice.choice(PATHS), next(self.lengths), self.upload_headers(choice)
            user = self.actor(choice, path)
            change = self.of_write(user, path, content, headers) if self.may_create(user, path) else Change()
            with self.survey.changing(f"{self.title(user, path)} puts {path} with {headers}", change):
                self.s3(user, "PUT", path, bytes(content), headers)

    @action(weight=2, covers=["InitiateMultiPartUpload", "CommitMultiPartUpload", "CompleteMultiPartUpload", "AbortMultiPartUpload"])
    def upload_in_parts(self, choice: random.Random) -> None:
        """Uploads a file in parts, and changes a permission before the upload is completed."""
        with self.survey.turn():
            path, content, headers = choice.choice(PATHS), next(self.lengths), self.upload_headers(choice)
            user = self.actor(choice, path)
            with self.survey.changing(f"{user} begins an upload to {path} with {headers}", Change()):
                upload = self.begin_upload(user, path, headers)
                etag = self.s3(user, "PUT", f"{upload}&partNumber=1", bytes(content)).headers["etag"]
            with contextlib.suppress(Inapplicable):
                self.change_permission(choice, path)
            change = self.of_write(user, path, content, headers)
            with self.survey.changing(f"{self.title(user, path)} completes {path}", change), self.aborting(upload):
                self.complete_upload(user, upload, etag)

    def begin_upload(self, user: str, path: str, headers: Mapping[str, str]) -> str:
        """Begins a multipart upload, and returns the path and query for its further requests."""
        begun = ElementTree.fromstring(self.s3(user, "POST", f"{path}?uploads", headers=headers).body)
        return f"{path}?uploadId={begun.findtext('{*}UploadId')}"

    def complete_upload(self, user: str, upload: str, etag: str) -> None:
        parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        self.s3(user, "POST", upload, parts.encode())

    @contextlib.contextmanager
    def aborting(self, upload: str) -> Iterator[None]:
        try:
            yield
        except Refused:
            self.s3(self.superuser, "DELETE", upload)
            raise

    def put_by_command(self, choice: random.Random) -> None:
        """Writes a file with `ozone sh` or `ozone fs`, and sometimes changes a permission while the command is stopped."""
        with self.survey.turn(), contextlib.ExitStack() as stack:
            path, content = choice.choice(PATHS), next(self.lengths) + choice.choice([0, SMALL_BYTES_MAX])
            user, source, target = self.actor(choice, path), self.local_file(content), f"{self.root}/{path}"
            words = {"sh": ["sh", "key", "put", target, source], "fs": ["fs", "-put", "-f", source, target]}[choice.choice(list(self.commands))]
            what = f"writes {path} with ozone {words[0]}"
            change = self.of_write(user, path, content, None) if self.may_create(user, path) else Change()
            with self.survey.changing(f"{self.title(user, path)} {what}", change):
                if words[0] == "fs" or content < SMALL_BYTES_MAX:
                    return self.stepwise(user, *words)
                running = stack.enter_context(SteppedCommand(self.run, user, *words))
                is_stopped = running.advance(choice.randint(4, 16))
                # Without a fault, the last request that the command has sent ends within this time.
                time.sleep(UNDISTURBED_SECONDS_MAX)
                if not is_stopped or self.run.latency.since(running.began):
                    return running.finish()
            with contextlib.suppress(Inapplicable):
                self.change_permission(choice, path)
            with self.survey.changing(f"{self.title(user, path)} {what}, after a stop", self.of_write(user, path, content, None)):
                running.finish()

    @action(weight=2, covers=["CreateKey", "CommitKey"])
    def copy_object(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            source = pick(choice, (it for it in files(view) if not is_within(it, TRASH)))
            self.copy(choice, self.actor(choice, source), source, choice.choice(PATHS))

    @action(weight=3, covers=["CreateKey", "CommitKey"])
    def edit_object(self, choice: random.Random) -> None:
        """Copies an object onto itself, which is how S3 changes metadata or the storage class.

        The owner, a colleague and the superuser are equally likely to act."""
        with self.survey.turn() as view:
            pairs = [(user, path) for user in dict.fromkeys([*USERS, self.superuser]) for path in PATHS if path in view and self.reads(user, path)]
            pairs = [pair for pair in pairs if self.may_create(*pair)]
            role = pick(choice, sorted({self.role(*pair) for pair in pairs}))
            user, path = choice.choice([pair for pair in pairs if self.role(*pair) == role])
            self.copy(choice, user, path, path)

    def copy(self, choice: random.Random, user: str, source: str, path: str) -> None:
        edits = [{"x-amz-metadata-directive": "REPLACE", "x-amz-meta-note": "new"}, {"x-amz-storage-class": choice.choice(self.classes())}]
        headers, content = self.upload_headers(choice) | choice.choice(edits), self.view[source].content or 0
        change = self.of_write(user, path, content, headers) if self.reads(user, source) and self.may_create(user, path) else Change()
        what = f"{self.title(user, path)} copies {self.NAME}/{source} onto {'itself' if path == source else path} with {headers}"
        named = {"x-amz-copy-source": f"/{self.NAME}/{source}"}
        if choice.random() < 0.7:
            with self.survey.changing(what, change):
                self.s3(user, "PUT", path, headers=headers | named)
            return
        # The AWS CLI copies a large object in parts.
        headers.pop("x-amz-metadata-directive", None)
        with self.survey.changing(f"{what}, in parts", change):
            upload = self.begin_upload(user, path, headers)
            with self.aborting(upload):
                copied = ElementTree.fromstring(self.s3(user, "PUT", f"{upload}&partNumber=1", headers=named).body)
                self.complete_upload(user, upload, copied.findtext("{*}ETag", ""))

    def classes(self) -> list[str]:
        """The storage classes to use. A plan with faults or procedures gets only STANDARD.

        The others keep a single replica or write to all five datanodes, so they would not tolerate the loss of one."""
        if any(feature.ROLE != "client" for feature in self.run.features.values()):
            return ["STANDARD"]
        return ["STANDARD", "REDUCED_REDUNDANCY", *["STANDARD_IA"] * (self.site.layout.datanodes >= 5)]

    @action(covers=["sh key rewrite"])
    def rewrite(self, choice: random.Random) -> None:
        with self.survey.turn():
            path, factor = self.live_file(choice), "THREE" if self.site.layout.datanodes >= 3 else "ONE"
            user = self.actor(choice, path) if self.commands else None
            with self.survey.changing(f"{user or 'the administrator'} rewrites {path}", Change()):
                command(self.run, user, "sh", "key", "rewrite", "-t", "RATIS", "-r", factor, f"{self.root}/{path}")

    @action(covers=["sh bucket convert", "ConversionStep"])
    def convert(self, choice: random.Random) -> None:
        """Starts a conversion of the bucket. The job continues in the background, so it also overlaps with the next actions."""
        factor = "THREE" if self.site.layout.datanodes >= 3 else "ONE"
        factor = choice.choice([factor, "ONE"]) if len(self.classes()) > 1 else factor
        with self.survey.turn(), self.survey.changing(f"a conversion to {factor}", Change()):
            command(self.run, None, "sh", "bucket", "convert", self.root, "-t", "RATIS", "-r", factor, refusals={"Conflict": "--cancel"})
            time.sleep(choice.choice([0, CONVERSION_SECONDS]))

    @action(weight=2, covers=["sh snapshot create", "sh snapshot delete", "CreateSnapshot", "DeleteSnapshot"])
    def snapshot(self, choice: random.Random) -> None:
        with self.survey.turn():
            existing = self.snapshots()
            verb, name = ("delete", choice.choice(existing)) if len(existing) > 1 else ("create", f"snap{next(self.lengths)}")
            with self.survey.changing(f"snapshot {verb} {name}", Change([f"{SNAPSHOTS}/{name}"])):
                command(self.run, None, "sh", "snapshot", verb, self.root, name)

    @action(weight=3, covers=["sh snapshot restore", "PlanSnapshotRestore", "RestoreSnapshot"])
    def restore(self, choice: random.Random) -> None:
        with self.survey.turn():
            if not self.snapshots():
                self.snapshot(choice)
                self.change_permission(choice)
            name, deletes = pick(choice, self.snapshots()), choice.random() < 0.5
            scope = choice.choice([[], [choice.choice(DIRECTORIES)], [choice.choice(PATHS)]])
            # Only a superuser may restore, so the attempt of a user must change nothing.
            user = choice.choice(USERS) if self.commands and choice.random() < 0.1 else None
            change = Change() if user else self.of_restore(f"{SNAPSHOTS}/{name}", scope or [*DIRECTORIES, TRASH], deletes)
            words = [name, *scope, *["--delete"] * deletes]
            with self.survey.changing(f"{user or 'the administrator'} restores {' '.join(words)}", change):
                self.stepwise(user, "sh", "snapshot", "restore", self.root, *words, interruption=choice.choice([None, None, None, 1, 2]))

    def check_policy(self, choice: random.Random) -> None:
        with self.survey.turn() as view:
            path, user = self.live_file(choice), choice.choice([it for it in self.readers if it in USERS])
            with self.survey.changing(f"the policy check of {user} and {path}", Change()), self.run.request("admin policy check"):
                done = self.site.command("admin", "policy", "check", user, "s3:GetObject", f"{self.NAME}/{path}")
                if not done.stdout:
                    raise Failed(done.stderr.decode())
            if (done.returncode == 0) != (user in view[path].readers):
                raise Violation("access: an explanation is wrong", f"{path} is read by {sorted(view[path].readers)}; {user}: {done.stdout!r}")


def is_admitted(read: Callable[[], object]) -> bool | None:
    try:
        read()
    except Refused as refusal:
        if refusal.kind not in ("AccessControl", "FileNotFound"):
            raise
        return False if refusal.kind == "AccessControl" else None
    return True
