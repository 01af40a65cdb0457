"""Volumes, buckets and links are created and deleted, and their quotas and usage must be exact."""

import contextlib
import itertools
import json
import random
import re
import time
from collections.abc import Iterator
from typing import Any

from tests.simulation.catalog import Feature, action
from tests.simulation.clients.object_store import ObjectStore
from tests.simulation.clients.shell import shell
from tests.simulation.oracle.objects import Sizes, check_content, content
from tests.simulation.outcomes import Inapplicable, Violation

PREFIX = "project"
NAMES = ("a", "b", "c", "d", "e")
NO_QUOTA = -1


class Project:
    """A volume with one bucket, which S3 reaches through a link.

    It gets one request at a time, and none after a failed one, so that its exact state is always known."""

    def __init__(self, name: str) -> None:
        self.name, self.volume, self.bucket = name, f"/{name}", f"/{name}/data"
        self.sizes: dict[str, int] = {}
        self.quota = (NO_QUOTA, NO_QUOTA)
        self.changed = time.monotonic()


def require(found: object, expected: object, what: str) -> None:
    if found != expected:
        raise Violation("bytes: the namespace differs", f"{what} is {found!r} instead of {expected!r}")


class Buckets(Feature):
    NAME, CHANCE, GATEWAYS = "buckets", 0.12, ("s3g",)

    def start(self) -> None:
        self.s3, self.sizes, self.numbers = ObjectStore(self.run), Sizes(), itertools.count()
        self.replicas = min(3, self.site.layout.datanodes)
        self.idle: list[Project] = []
        # For each project whose rename has failed, the states before and after the rename. The project must be in one of them.
        self.undecided: dict[Project, list[dict[str, int]]] = {}

    def sh(self, *words: object) -> Any:
        """Runs `ozone sh`. Even during an outage, the client's retry must not be refused because its first attempt has taken effect."""
        answer = shell(self.run, "sh", *words, refusals=["_ALREADY_EXISTS", "VOLUME_NOT_FOUND", "BUCKET_NOT_FOUND", "KEY_NOT_FOUND"])
        if answer.refusal:
            raise Violation("bytes: a valid request is refused", f"{words}: {answer.refusal}")
        return json.loads(answer.output) if words[1] in ("info", "list") else None

    def new_project(self, choice: random.Random) -> Project:
        project = Project(f"{PREFIX}{next(self.numbers)}")
        self.sh("volume", "create", project.volume)
        self.sh("bucket", "create", project.bucket, "--layout", choice.choice(["obs", "fso", "legacy"]))
        self.sh("bucket", "link", project.bucket, f"/s3v/{project.name}")
        return project

    @contextlib.contextmanager
    def some_project(self, choice: random.Random) -> Iterator[Project]:
        with self.run.within_one_history():
            project = self.idle.pop(choice.randrange(len(self.idle))) if self.idle else self.new_project(choice)
            yield project
        project.changed = time.monotonic()
        self.idle.append(project)

    def usage(self, project: Project) -> tuple[int, int]:
        """The bytes and names that count against the quota, including those of keys that await their deletion."""
        info = self.sh("bucket", "info", project.bucket)
        live = (info["usedBytes"] - info["pendingDeleteBytes"], info["usedNamespace"] - info["pendingDeleteNamespace"])
        require(live, (self.replicas * sum(project.sizes.values()), len(project.sizes)), f"the usage of {project.bucket}")
        require((info["quotaInBytes"], info["quotaInNamespace"]), project.quota, f"the quota of {project.bucket}")
        return info["usedBytes"], info["usedNamespace"]

    @action(
        weight=6, covers=[*(f"sh bucket {it}" for it in ("create", "link", "info")), "sh volume create", "CreateVolume", "CreateBucket", "InfoBucket"]
    )
    def put(self, choice: random.Random) -> None:
        with self.some_project(choice) as project:
            (used_bytes, used_names), key, size = self.usage(project), choice.choice(NAMES), self.sizes.draw(choice, 150_000)
            response, sizes = self.s3.call("PUT", f"/{project.name}/{key}", content(size), refusals=[403]), project.sizes | {key: size}
            is_refused = response.status == 403
            demand = (used_bytes + self.replicas * size, used_names + 1) if is_refused else (self.replicas * sum(sizes.values()), len(sizes))
            if any(NO_QUOTA < quota < it for quota, it in zip(project.quota, demand)) != is_refused:
                raise Violation("space: a quota is misapplied", f"{response.status} for {demand} of {project.quota} in {project.bucket}")
            if not is_refused:
                project.sizes = sizes

    @action(weight=2, covers=["PurgeKeys"])
    def delete(self, choice: random.Random) -> None:
        with self.some_project(choice) as project:
            self.s3.call("DELETE", f"/{project.name}/{(key := choice.choice(list(project.sizes) or NAMES))}")
            project.sizes.pop(key, None)

    @action(weight=2)
    def rename(self, choice: random.Random) -> None:
        """Renames a key. Even a rename that fails must change both names or neither."""
        with self.some_project(choice) as project:
            if 0 < len(project.sizes) < len(NAMES):
                old, new = choice.choice(list(project.sizes)), choice.choice([it for it in NAMES if it not in project.sizes])
                self.undecided[project] = [project.sizes, {new if key == old else key: size for key, size in project.sizes.items()}]
                self.sh("key", "rename", project.bucket, old, new)
                project.sizes = self.undecided.pop(project)[1]

    @action(weight=2, covers=["sh bucket setquota", "sh bucket clrquota"])
    def set_quota(self, choice: random.Random) -> None:
        with self.some_project(choice) as project:
            if choice.random() < 0.2:
                project.quota = (NO_QUOTA, NO_QUOTA)
                self.sh("bucket", "clrquota", project.bucket, "--space-quota", "--namespace-quota")
            else:
                used_bytes, used_names = self.usage(project)
                project.quota = (used_bytes + choice.choice([1, 100_000, 600_000]), used_names + choice.choice([1, 5]))
                self.sh("bucket", "setquota", project.bucket, "--space-quota", project.quota[0], "--namespace-quota", project.quota[1])

    @action(
        weight=0.5,
        covers=["sh volume setquota", "sh volume clrquota", "sh volume info", "sh bucket list", "SetVolumeProperty", "InfoVolume", "ListBuckets"],
    )
    def limit_buckets(self, choice: random.Random) -> None:
        with self.some_project(choice) as project:
            self.sh("volume", "setquota", project.volume, "--namespace-quota", 1)
            shell(self.run, "sh", "bucket", "create", f"{project.volume}/more", refusals=["QUOTA_EXCEEDED"])
            self.sh("volume", "clrquota", project.volume, "--namespace-quota")
            require([it["name"] for it in self.sh("bucket", "list", project.volume)], ["data"], f"the list of {project.volume}")
            info = self.sh("volume", "info", project.volume)
            require((info["usedNamespace"], info["quotaInNamespace"]), (1, NO_QUOTA), f"the quota of {project.volume}")

    @action(covers=[*(f"admin namespace {it}" for it in ("summary", "du", "dist", "quota")), "GetUsage"])
    def measure(self, choice: random.Random) -> None:
        """Checks the figures of `ozone admin namespace`. They may be INITIALIZING, because they are rebuilt after a restore or an upgrade."""
        with self.some_project(choice) as project:
            expectations = {
                "summary": (r"Keys\s+: (\d+)", len(project.sizes)),
                "dist": (r"% \((\d+)\)", len(project.sizes)),
                "du": (r"Total Size\s+: (\d+) KB", sum(project.sizes.values()) >> 10),
                "quota": (r"Allowed\s+: (\d+) KB", project.quota[0] >> 10 if 0 < project.quota[0] < 1 << 20 else 0),
            }
            pattern, expected = expectations[verb := choice.choice(list(expectations))]
            answer = shell(self.run, "admin", "namespace", verb, project.bucket, refusals=["INITIALIZING"] if self.run.latency.disturbances else [])
            if not answer.refusal:
                require(sum(map(int, re.findall(pattern, answer.output.decode()))), expected, f"the figure in {answer.output!r}")

    @action(weight=0.7, covers=["sh bucket delete", "sh volume delete", "sh volume list", "DeleteBucket", "DeleteVolume", "ListVolume"])
    def delete_project(self, choice: random.Random) -> None:
        if not self.idle:
            raise Inapplicable
        with self.run.within_one_history():
            self.check(project := self.idle.pop(choice.randrange(len(self.idle))))
            self.sh("bucket", "delete", f"/s3v/{project.name}")
            if choice.random() < 0.5:
                self.sh("bucket", "delete", "-r", "-y", project.bucket)
            self.sh("volume", "delete", "-r", "-y", project.volume)
            require(project.name in self.volumes(), False, f"the existence of {project.volume}")

    def volumes(self) -> list[str]:
        return [it["name"] for it in self.sh("volume", "list", "--all", "--prefix", PREFIX)]

    def check(self, project: Project) -> None:
        require(self.s3.sizes(project.name), project.sizes, f"the listing of {project.bucket}")
        for key, size in project.sizes.items():
            check_content(f"{project.bucket}/{key}", size, self.s3.call("GET", f"/{project.name}/{key}").body)

    def roll_back(self, since: float) -> None:
        self.idle = [it for it in self.idle if it.changed < since]

    def verify(self) -> None:
        for project, states in () if self.run.roll_backs else self.undecided.items():
            project.sizes = states[self.s3.sizes(project.name) == states[1]]
            self.idle.append(project)
        for project in self.idle:
            self.check(project)
            self.usage(project)

    def delete_all(self) -> None:
        for name in self.volumes():
            self.sh("volume", "delete", "-r", "-y", f"/{name}")
