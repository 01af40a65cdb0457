"""Versions, tags and Object Lock, under a lifecycle rule for noncurrent versions. Each write adds exactly one version."""

import contextlib
import datetime
import random
import threading
import time
from collections.abc import Iterator

from tests.simulation.catalog import Feature, action
from tests.simulation.clients.object_store import ObjectStore, parse, text, xml
from tests.simulation.clients.shell import local_file, shell
from tests.simulation.oracle.objects import Sizes, check_content, content
from tests.simulation.oracle.versions import DAY_SECONDS, Retention, Version, Versions, clock_error, lifecycle_day
from tests.simulation.outcomes import Inapplicable, Violation

# The layout of each bucket, and the mode of its default retention.
BUCKETS = {"versions": ("legacy", ""), "governed": ("obs", "GOVERNANCE"), "compliant": ("obs", "COMPLIANCE")}
KEYS = ("/versions/a", "/versions/d/b", "/governed/a", "/compliant/a")
RETENTION_DAYS, NONCURRENT_DAYS = 90, 2
BYPASS = {"x-amz-bypass-governance-retention": "true"}


class Versioning(Feature):
    NAME, CHANCE, GATEWAYS = "versions", 0.25, ("s3g",)

    def start(self) -> None:
        self.s3, self.sizes = ObjectStore(self.run), Sizes()
        for bucket, (layout, mode) in BUCKETS.items():
            self.run.ozone("sh", "bucket", "create", f"/s3v/{bucket}", "--layout", layout)
            self.s3.send("PUT", f"/{bucket}?versioning", xml(VersioningConfiguration=xml(Status="Enabled")))
            rule = xml(Rule=xml(DefaultRetention=xml(Mode=mode, Days=RETENTION_DAYS))) if mode else ""
            self.s3.send("PUT", f"/{bucket}?object-lock", xml(ObjectLockConfiguration=xml(ObjectLockEnabled="Enabled") + rule))
            self.s3.set_lifecycle(bucket, {"": xml(NoncurrentVersionExpiration=xml(NoncurrentDays=NONCURRENT_DAYS))})
        self.keys = {Versions(self.run, name, NONCURRENT_DAYS * lifecycle_day(self.run)): threading.Lock() for name in KEYS}
        for key in self.keys:
            self.write(key, self.sizes.near(100))
        self.run.load("versioning client", 4, lambda choice: choice.choice([self.put, self.put, self.read, self.delete_version])(choice))

    def meet_disturbance(self) -> None:
        """Starts some writes as the disturbance begins, because a retry that is applied twice shows only if the fault hits a write."""

        def write_some() -> None:
            choice = random.Random(time.monotonic())
            for _ in range(6):
                time.sleep(choice.choice([0, 0, 0.1, 1]))
                choice.choice([self.put, self.delete])(choice)

        if not self.run.steps_have_ended.is_set():
            self.run.spawn("versioning burst", write_some)

    @contextlib.contextmanager
    def some_key(self, choice: random.Random) -> Iterator[Versions]:
        with self.keys[key := choice.choice(list(self.keys))]:
            yield key

    @contextlib.contextmanager
    def some_version(self, choice: random.Random, with_markers: bool = False) -> Iterator[tuple[Versions, Version]]:
        with self.some_key(choice) as key, self.run.within_one_history():
            if not (versions := [it for it in self.listed(key, choice.choice([3, 1000, 1000])) if with_markers or it.size is not None]):
                raise Inapplicable
            yield key, choice.choice(choice.choice([versions, versions[:2]]))

    def listed(self, key: Versions, page_size: int = 1000) -> list[Version]:
        began, (_, bucket, prefix) = time.monotonic(), key.name.split("/", 2)
        elements = self.s3.versions(bucket, prefix, page_size)
        return key.check_listing(began, [(text(it, "VersionId"), int(text(it, "Size")) if it.tag == "Version" else None) for it in elements])

    def change(self, key: Versions, version: Version, method: str, subresource: str, document: str = "", refusals: tuple[int, ...] = ()) -> bool:
        response = self.s3.send(method, f"{key.name}?{subresource}&versionId={version.id}", document, refusals=[404, *refusals])
        if response.status == 404:
            key.check_absent(version, response.began)
            raise Inapplicable
        return response.status < 300

    def write(self, key: Versions, size: int, through_shell: bool = False) -> None:
        mode = BUCKETS[key.name.split("/")[1]][1]
        with key.adding(size, Retention(mode, time.time() + RETENTION_DAYS * DAY_SECONDS if mode else 0)) as version:
            if through_shell:
                with local_file(content(size)) as file:
                    shell(self.run, "sh", "key", "put", f"/s3v{key.name}", file)
            else:
                version.id = self.s3.call("PUT", key.name, content(size)).headers["x-amz-version-id"]

    def read_version(self, key: Versions, version: Version) -> None:
        tags, response = (self.s3.call("GET", f"{key.name}?{it}versionId={version.id}", refusals=[404]) for it in ("tagging&", ""))
        if response.status == 404:
            return key.check_absent(version, response.began)
        check_content(version.name, version.size or 0, response.body)
        version.tag.check(tags.began, text(parse(tags.body), "TagSet/Tag/Value"))
        version.is_held.check(response.began, response.headers.get("x-amz-object-lock-legal-hold") == "ON")
        mode, date = response.headers.get("x-amz-object-lock-mode", ""), response.headers.get("x-amz-object-lock-retain-until-date")
        until = (datetime.datetime.fromisoformat(date).timestamp() if date else 0) + clock_error(self.run, version.began)
        if not any(it.mode == mode and it.until <= until for it in version.retention.possible(response.began)):
            raise Violation("bytes: a retention ends early", f"{version.name} has {mode} until {date}: {version.retention.possible(response.began)}")

    @action(weight=4)
    def put(self, choice: random.Random) -> None:
        with self.some_key(choice) as key:
            # Objects under compliance retention are kept small, because they take space until the end of the run.
            self.write(key, self.sizes.draw(choice, 1000 if "compliant" in key.name else 150_000), through_shell=choice.random() < 0.1)

    @action(weight=2)
    def delete(self, choice: random.Random) -> None:
        with self.some_key(choice) as key, key.adding(None, Retention()) as marker:
            marker.id = self.s3.call("DELETE", key.name).headers["x-amz-version-id"]

    @action(weight=2, covers=["ListVersions", "GetObjectTagging"])
    def read(self, choice: random.Random) -> None:
        with self.some_version(choice) as (key, version):
            self.read_version(key, version)

    @action()
    def read_current(self, choice: random.Random) -> None:
        with self.some_key(choice) as key, self.run.within_one_history():
            before, response, after = self.listed(key)[:1], self.s3.call("GET", key.name, refusals=[404]), self.listed(key)[:1]
            size = len(response.body) if response.status == 200 else None
            if before == after and size != (before[0].size if before else None):
                raise Violation("bytes: a read returns a noncurrent version", f"{key.name} has size {size}")

    @action(weight=3, covers=["DeleteVersions"])
    def delete_version(self, choice: random.Random) -> None:
        with self.some_version(choice, with_markers=True) as (key, version):
            self.remove(key, version, bypasses=choice.random() < 0.4)

    def remove(self, key: Versions, version: Version, bypasses: bool) -> bool:
        # While the time is in doubt, locks last longer, so after a disturbance any retention may explain a refusal.
        earliest = 0 if self.run.latency.disturbances else time.time() - 1
        with version.exists.writing(False) as removal:
            response = self.s3.call("DELETE", f"{key.name}?versionId={version.id}", headers=BYPASS if bypasses else {}, refusals=[403])
            if response.status != 403:
                key.check_unlocked(version, response.began, bypasses)
                return True
            removal.reject()
        if True not in version.lock_states(response.began, earliest, bypasses):
            raise Violation("bytes: a valid request is refused", f"{version.name} is not locked: {response.body!r}")
        return False

    @action(weight=2, covers=["SetKeyProperties"])
    def retain(self, choice: random.Random) -> None:
        """Sets a new retention. It may extend the old one, but must not shorten it."""
        with self.some_version(choice) as (key, version):
            old = version.retention.possible(time.monotonic())
            new = Retention(
                old[-1].mode or choice.choice(["GOVERNANCE", "COMPLIANCE"]), int(time.time()) + choice.choice([20, 90, 1800, 100 * DAY_SECONDS])
            )
            date = f"{datetime.datetime.fromtimestamp(new.until, datetime.UTC):%Y-%m-%dT%H:%M:%SZ}"
            # After a stall the date can be in the past, so the request may be refused.
            refusals = (400, 403) if self.run.latency.disturbances or any(it.until > new.until for it in old) else ()
            with version.retention.writing(new) as write:
                if not self.change(key, version, "PUT", "retention", xml(Retention=xml(Mode=new.mode, RetainUntilDate=date)), refusals):
                    write.reject()
                elif all(it.until > max(new.until, time.time()) + clock_error(self.run, version.began) for it in old):
                    raise Violation("bytes: a retention ends early", f"{version.name} goes from {old} to {new}")

    @action()
    def hold(self, choice: random.Random) -> None:
        with self.some_version(choice) as (key, version):
            self.set_hold(key, version, not version.is_held.writes[-1].value)

    def set_hold(self, key: Versions, version: Version, is_held: bool) -> None:
        with version.is_held.writing(is_held):
            self.change(key, version, "PUT", "legal-hold", xml(LegalHold=xml(Status="ON" if is_held else "OFF")))

    @action(covers=["PutObjectTagging", "DeleteObjectTagging"])
    def tag(self, choice: random.Random) -> None:
        value = str(choice.getrandbits(32)) if choice.random() < 0.7 else ""
        with self.some_version(choice) as (key, version), version.tag.writing(value):
            self.change(key, version, "PUT" if value else "DELETE", "tagging", value and xml(Tagging=xml(TagSet=xml(Tag=xml(Key="k", Value=value)))))

    def roll_back(self, since: float) -> None:
        for key in self.keys:
            key.roll_back(since)

    def verify(self) -> None:
        for key in self.keys:
            for version in self.listed(key):
                if version.size is not None:
                    self.read_version(key, version)

    def delete_all(self) -> None:
        for key in self.keys:
            for version in self.listed(key):
                with contextlib.suppress(Inapplicable):
                    if True in version.is_held.possible(time.monotonic()):
                        self.set_hold(key, version, False)
                    if not self.remove(key, version, bypasses=True):
                        self.run.kept_bytes += version.size or 0
