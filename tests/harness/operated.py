"""A secure HA cluster with data, and what an operator does with it."""

import dataclasses
import json
import pathlib
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Sequence
from typing import Any, Self

from tests.harness import manual
from tests.harness.clusters import Clusters
from tests.harness.disks import mounted
from tests.harness.machines import Machines
from tests.harness.objects import Objects
from tests.harness.options import Options

RECOVERY_PAGE = "recover/recovery.md"
MEMBERS_PAGE = "recover/members.md"
COMMAND_SECONDS_MAX = 120
# The time within which SIGTERM must end a daemon, also without a quorum.
SHUTDOWN_SECONDS_MAX = 10
SIZES = [1, 10_000, 10_000, 300_000]
KINDS = {"o": "om", "s": "scm", "d": "datanode"}
GUARDS = ("ozone.security.enabled", "ozone.acl.enabled", "hdds.grpc.tls.enabled", "hdds.block.token.enabled", "hdds.container.token.enabled")
SECURE = dict.fromkeys(GUARDS, "true") | {
    "ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
    "ozone.administrators": "admin,om,scm,s3g",
}
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def seconds_of(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def remove(paths: list[pathlib.Path]) -> None:
    for path in paths:
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


class Operated(Machines):
    DATANODES = 3
    IS_HA = True

    def __init__(self, options: Options, settings: dict[str, object] | None = None) -> None:
        super().__init__(dataclasses.replace(options, ha=self.IS_HA), self.DATANODES, settings or {})
        self.objects = Objects(self)
        self.backup = self.root / "backup"
        self.key_file = self.root / "cluster.keys"

    def make_secure(self) -> None:
        """From the next start of each daemon on."""
        self.admin.run("keys", "new", self.key_file)
        self.configure_all(SECURE | {"ozonide.security.key.file": self.key_file, "ozonide.login.principal": "admin"})

    def on(self, name: str, *words: object, fails: bool = False) -> str:
        """Runs a command on the machine of a daemon."""
        command = [*self.launcher(name), self.binary, *self.config(name), *map(str, words)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)
        assert bool(done.returncode) == fails, f"{' '.join(command)} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def follow(
        self,
        heading: str,
        *names: str,
        block: int = 0,
        page: str = RECOVERY_PAGE,
        execute: Callable[..., object] | None = None,
        options: Sequence[str] = (),
        **values: object,
    ) -> None:
        """Runs a block of a page in docs/ on the machine of each daemon, without the commands for other kinds of daemons.

        `values` are for its placeholders, and `options` for a restore. `execute` takes the place of `on`.
        """
        values[manual.BACKUP] = self.backup
        for name in names:
            kind = KINDS[name[0]]
            others = set(KINDS.values()) - {kind}
            for program, *words in manual.commands(page, heading, block):
                assert program == "ozone", f"cannot run {program}"
                if others & {word.removeprefix("--") for word in words}:
                    continue
                if words in ([kind], ["om", "--bootstrap"]):
                    self.spawn(name, *self.config(name), *words)
                else:
                    # Without the flag, a restore would also take the machine's other stopped daemon.
                    flags = [it for it in (f"--{kind}", *options) if it not in words] if words[:2] == ["repair", "restore"] else []
                    (execute or self.on)(name, *(values.get(word, word) for word in words), *flags)

    def replace(self, *names: str) -> None:
        self.follow("Replace a member", *names, block=1)

    def back_up(self) -> None:
        self.follow("Take a backup", "om1", page="recover/backup.md")

    def release(self) -> None:
        """Ends the hold that a restore or recovery must have caused."""
        self.await_problem("deletions: on hold")
        # A release before a datanode has reported leaves its containers to a second one.
        self.await_registration(*self.datanodes)
        for _, *words in manual.commands(RECOVERY_PAGE, "Release the hold"):
            self.until("the hold is released", lambda words=words: self.admin.run(*words))

    def disk(self, name: str) -> str:
        """The disk that holds a daemon's directories."""
        return name

    def data(self, name: str) -> pathlib.Path:
        """The metadata directory of an OM or SCM, or the parent of a datanode's directories."""
        return self.root / "data" / name

    def files(self, name: str) -> list[pathlib.Path]:
        """The directories and files that belong to one daemon."""
        return [self.data(name)]

    def wipe(self, *names: str) -> None:
        """They lose their disks."""
        self.crash(*names)
        for name in names:
            remove(self.files(name))

    def restart(self, *names: str) -> None:
        self.down(*names)
        self.up(*names)

    def readiness(self, name: str) -> dict[str, Any]:
        """Without credentials, as a probe asks."""
        url = f"http://{self.http_address(name)}/health/ready"
        try:
            return json.load(DIRECT.open(url, timeout=5))
        except urllib.error.HTTPError as response:
            assert response.code == 503, f"{url}: {response.code}"
            return json.load(response)
        except OSError as error:
            raise RuntimeError(f"{url}: {error}") from None

    def await_ready(self, *names: str) -> None:
        for name in names:
            self.until(f"{name} is ready", lambda name=name: self.readiness(name)["ready"])

    def problems(self) -> list[str]:
        done = self.admin.attempt("admin", "status", "--json")
        report = json.loads(done.stdout)
        assert done.returncode == ["OK", "WARNING", "CRITICAL"].index(report["status"]), f"status ended with {done.returncode}: {done.stdout}"
        return [f"{it['subject']}: {it['message']}" for it in report["problems"]]

    def await_problem(self, *words: str) -> None:
        self.until(f"status says {words}", lambda: any(all(word in it for word in words) for it in self.problems()), self.problems)

    def await_exit(self, *names: str, seconds: float | None = None) -> str:
        """Waits until one of these daemons has exited, as it is expected to, and returns its name."""
        watched = {name: self.processes.pop(name) for name in names}
        try:
            [exited] = self.until(f"one of {names} exits", lambda: [name for name, it in watched.items() if not it.alive()], seconds=seconds)
        finally:
            self.processes |= {name: process for name, process in watched.items() if process.alive()}
        return exited

    def require_no_leader(self, *names: str) -> None:
        """For several election timeouts."""
        self.until("they run", lambda: [self.readiness(name) for name in names])
        time.sleep(6)
        assert not any(self.readiness(name)["ready"] for name in names), f"{names} serve"

    def leader(self, service: str) -> str:
        """Of `ozoneManagers` or `scms`."""

        def look() -> str | None:
            members = json.loads(self.admin.attempt("admin", "status", "--json").stdout)[service]
            return next((member["id"] for member in members if member["role"] == "LEADER"), None)

        return self.until(f"one of the {service} leads", look)

    def write_to_new_containers(self) -> None:
        pipelines = self.admin.pipelines("OPEN").keys()
        self.close_containers()
        assert pipelines <= self.admin.pipelines("OPEN").keys(), "containers closed only with their pipelines"
        self.objects.put(SIZES)

    def verify(self) -> str:
        """The cluster is healthy, takes writes, and has every object."""
        self.until("status is clean", lambda: not self.problems(), self.problems)
        self.await_ready(*self.managers, *self.datanodes)
        self.objects.put(SIZES)
        read = self.objects.verify()
        report = self.fsck()
        assert report["complete"] and not report["summary"]["missingKeys"], f"fsck: {report}"
        return read

    def mount_disks(self, clusters: Clusters, size_bytes: int) -> None:
        """Makes each disk a file system of its own, before the first start."""
        names = sorted({self.disk(name) for name in self.managers + self.datanodes})
        self.disks = clusters.enter_context(mounted(self.root, names, size_bytes))

    def start_with_objects(self, secure: bool = True) -> Self:
        if secure:
            self.make_secure()
        self.begin()
        self.objects.put(SIZES)
        return self
