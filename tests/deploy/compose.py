"""The image and the Compose files of deploy/, under Podman."""

import contextlib
import dataclasses
import json
import re
from collections.abc import Iterator
from pathlib import Path

from tests.deploy import podman
from tests.deploy.podman import IMAGE, Podman
from tests.deploy.programs import CONTENT, OZONE_JAR, ROOT, docker_compose, eventually, install_hadoop, read_back, run, s3, store_and_read
from tests.harness.configuration import write_site

S3 = "http://127.0.0.1:9878"
CONSOLE = "http://127.0.0.1:9888"
ADMINISTRATOR = {"OZONIDE_ACCESS_KEY": "admin", "OZONIDE_SECRET_KEY": "change-this", "OZONIDE_BUCKETS": "photos,logs"}
KEY = "admin:change-this"


@dataclasses.dataclass(frozen=True)
class Project:
    engine: Podman
    command: list[object]

    def __call__(self, *words: object) -> str:
        return run(*self.engine.prefix, *self.command, *words)

    def container(self, service: str) -> str:
        return self("ps", "--all", "--quiet", service).strip()

    def up(self) -> None:
        """Without systemd, no timer runs the health checks."""
        self("up", "--detach")
        for container in self("ps", "--all", "--quiet").split():
            eventually(self.engine, "healthcheck", "run", container)

    def down(self) -> None:
        # Podman 4 takes an absent timeout for 0.
        self("stop", "--timeout", "10")
        codes = self.engine("inspect", "--format", "{{.Name}} {{.State.ExitCode}}", *self("ps", "--all", "--quiet").split())
        assert all(line.endswith(" 0") for line in codes.splitlines()), f"not all exited with 0 after SIGTERM: {codes}"
        self("down")


@contextlib.contextmanager
def deployed(binary: Path, work: Path, folder: str, variables: dict[str, str]) -> Iterator[Project]:
    assignments = [f"{name}={value}" for name, value in (variables | {"OZONIDE_IMAGE": IMAGE}).items()]
    command = ["env", *assignments, *docker_compose(), "--file", ROOT / "deploy/compose" / folder / "compose.yaml"]
    with podman.running(binary, work) as engine:
        project = Project(engine, command)
        try:
            project.up()
            yield project
        finally:
            (work / "containers.log").write_text(project("logs", "--no-color"))


def console(engine: Podman, call: str, token: str = "guest", *options: str) -> str:
    return run(
        *engine.prefix, "curl", "--noproxy", "*", "-sS", "--fail-with-body", "-H", f"X-Console-Session: {token}", *options, f"{CONSOLE}/{call}"
    )


def only_the_administrator_gets_in(engine: Podman) -> None:
    eventually(s3, engine.prefix, "PUT", f"{S3}/photos/key", CONTENT, KEY)
    assert "<Name>logs<" in s3(engine.prefix, "GET", f"{S3}/", key=KEY)
    for denied in (lambda: read_back(engine.prefix, f"{S3}/photos"), lambda: console(engine, "console/users")):
        with contextlib.suppress(RuntimeError):
            raise AssertionError(f"a stranger has read {denied()}")
    login = json.dumps(dict(zip(("accessKey", "secret"), KEY.split(":"), strict=True)))
    token = json.loads(console(engine, "console/s3/session", "guest", "--request", "PUT", "--data", login))["token"]
    assert console(engine, "console/s3/request?path=photos/key", token) == CONTENT
    assert [it["name"] for it in json.loads(console(engine, "console/users", token))["users"]] == ["admin"]
    link = json.loads(console(engine, "console/s3/share?path=photos/key&seconds=60", token, "--request", "POST"))["url"]
    assert run(*engine.prefix, "curl", "--noproxy", "*", "-fsS", link) == CONTENT


def one_container_keeps_objects_over_a_restart(binary: Path, work: Path) -> None:
    with deployed(binary, work, "single", {}) as project:
        engine = project.engine
        eventually(store_and_read, engine.prefix, f"{S3}/first")
        project.down()
        project.up()
        eventually(read_back, engine.prefix, f"{S3}/first")
        assert console(engine, "console/s3/request?path=first/key") == CONTENT
        assert "first" in project("exec", "-T", "ozone", "ozone", "sh", "bucket", "list", "/s3v")
        project.down()
        variables = [f"--env={name}={value}" for name, value in ADMINISTRATOR.items()]
        engine("run", "--detach", "--publish=127.0.0.1:9878:9878", "--publish=127.0.0.1:9888:9888", *variables, IMAGE)
        only_the_administrator_gets_in(engine)


def ha_services_survive_the_leader(binary: Path, work: Path) -> None:
    install_hadoop(work)
    with deployed(binary, work, "ha", ADMINISTRATOR) as project:
        engine = project.engine
        only_the_administrator_gets_in(engine)
        environment = json.loads(project("config", "--format", "json"))["services"]["om1"]["environment"]
        write_site(work / "hadoop", {name.split("_", 1)[1]: value for name, value in environment.items() if ".XML_" in name})
        (work / "hadoop/core-site.xml").symlink_to("ozone-site.xml")
        # Hadoop's client runs in the network of a container, with its name server.
        pid, resolver = engine("inspect", "--format", "{{.State.Pid}} {{.ResolvConfPath}}", project.container("s3g")).split()
        inside = (
            "nsenter",
            "--target",
            pid,
            "--net",
            "unshare",
            "--mount",
            "sh",
            "-c",
            f'mount --bind {resolver} /etc/resolv.conf && exec "$@"',
            "-",
        )
        hdfs = (*engine.prefix, *inside, "env", f"HADOOP_CLASSPATH={work / OZONE_JAR}", work / "hdfs", "--config", work / "hadoop", "dfs")
        (work / "file").write_text(CONTENT)
        project("exec", "-T", "s3g", "ozone", "fs", "-mkdir", "-p", "/volume/bucket")
        run(*hdfs, "-put", work / "file", "ofs://omservice/volume/bucket/")

        [leader] = re.findall(r"(om\d) : LEADER", project("exec", "-T", "s3g", "ozone", "admin", "om", "roles"))
        project("stop", "--timeout", "0", leader)
        s3(engine.prefix, "PUT", f"{S3}/logs/key", CONTENT, KEY)
        assert CONTENT in run(*hdfs, "-cat", "ofs://omservice/volume/bucket/file")
        project.up()
        eventually(project, "exec", "-T", "s3g", "ozone", "admin", "status")
        project.down()
        project.up()
        assert s3(engine.prefix, "GET", f"{S3}/logs/key", key=KEY) == CONTENT
