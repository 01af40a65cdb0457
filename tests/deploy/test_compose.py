"""The image and the Compose files of deploy/, under Podman with crun, netavark and aardvark-dns."""

import contextlib
import dataclasses
import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy import podman
from tests.deploy.podman import IMAGE, Podman
from tests.deploy.programs import CONTENT, OZONE_JAR, Deployment, eventually, install_hadoop, printed_key, read_back, run, s3, store_and_read
from tests.harness.configuration import write_site
from tests.harness.prerequisites import REPOSITORY, install_program

S3 = "http://127.0.0.1:9878"
CONSOLE = "http://127.0.0.1:9888"
ADMINISTRATOR = {"OZONIDE_ACCESS_KEY": "admin", "OZONIDE_SECRET_KEY": "change-this", "OZONIDE_BUCKETS": "photos,logs"}
KEY = "admin:change-this"


@dataclasses.dataclass(frozen=True)
class Project:
    engine: Podman
    command: list[object]
    log: Path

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
        self.save_logs()
        self("down")

    def save_logs(self) -> None:
        with self.log.open("a") as log:
            log.write(self("logs", "--no-color"))


def docker_compose() -> list[str]:
    with contextlib.suppress(RuntimeError, OSError):
        run("docker", "compose", "version")
        return ["docker", "compose"]
    return [install_program("docker-compose", "docker-compose")]


@contextlib.contextmanager
def deployed(deployment: Deployment, folder: str, variables: dict[str, str]) -> Iterator[Project]:
    assignments = [f"{name}={value}" for name, value in (variables | {"OZONIDE_IMAGE": IMAGE}).items()]
    command = ["env", *assignments, *docker_compose(), "--file", REPOSITORY / "deploy/compose" / folder / "compose.yaml"]
    with podman.running(deployment.binary, deployment.root) as engine:
        project = Project(engine, command, deployment.root / "containers.log")
        try:
            project.up()
            yield project
        finally:
            project.save_logs()


def console(engine: Podman, call: str, token: str = "guest", *options: str) -> str:
    return run(
        *engine.prefix, "curl", "--noproxy", "*", "-sS", "--fail-with-body", "-H", f"X-Console-Session: {token}", *options, f"{CONSOLE}/{call}"
    )


def assert_only_the_administrator_has_access(engine: Podman) -> None:
    eventually(s3, engine.prefix, "PUT", f"{S3}/photos/key", CONTENT, KEY)
    assert "<Name>logs<" in s3(engine.prefix, "GET", f"{S3}/", key=KEY)
    for denied in (lambda: read_back(engine.prefix, f"{S3}/photos"), lambda: console(engine, "console/users")):
        with pytest.raises(RuntimeError):
            denied()
    login = json.dumps(dict(zip(("accessKey", "secret"), KEY.split(":"), strict=True)))
    token = json.loads(console(engine, "console/s3/session", "guest", "--request", "PUT", "--data", login))["token"]
    assert console(engine, "console/s3/request?path=photos/key", token) == CONTENT
    assert [it["name"] for it in json.loads(console(engine, "console/users", token))["users"]] == ["admin"]
    link = json.loads(console(engine, "console/s3/share?path=photos/key&seconds=60", token, "--request", "POST"))["url"]
    assert run(*engine.prefix, "curl", "--noproxy", "*", "-fsS", link) == CONTENT


def test_one_container_keeps_objects_over_a_restart(deployment: Deployment) -> None:
    with deployed(deployment, "single", {}) as project:
        engine = project.engine
        eventually(lambda: printed_key(project("logs", "--no-color")))
        key = printed_key(project("logs", "--no-color"))
        eventually(store_and_read, engine.prefix, f"{S3}/first", key)
        project.down()
        project.up()
        eventually(read_back, engine.prefix, f"{S3}/first", key)
        with pytest.raises(RuntimeError):
            console(engine, "console/s3/request?path=first/key")
        assert "first" in project("exec", "-T", "ozone", "ozone", "sh", "bucket", "list", "/s3v")
        deployment.assert_consistent(*engine.prefix, *project.command, "exec", "-T", "ozone", "ozone")
        project.down()
        variables = [f"--env={name}={value}" for name, value in ADMINISTRATOR.items()]
        container = engine("run", "--detach", "--publish=127.0.0.1:9878:9878", "--publish=127.0.0.1:9888:9888", *variables, IMAGE).strip()
        assert_only_the_administrator_has_access(engine)
        (deployment.root / "container.log").write_text(run("sh", "-c", '"$@" 2>&1', "-", *engine.prefix, "podman", "logs", container))


def test_ha_services_survive_the_loss_of_the_om_leader(deployment: Deployment) -> None:
    work = deployment.root
    install_hadoop(work)
    with deployed(deployment, "ha", ADMINISTRATOR) as project:
        engine = project.engine
        assert_only_the_administrator_has_access(engine)
        environment = json.loads(project("config", "--format", "json"))["services"]["om1"]["environment"]
        write_site(work / "hadoop", {name.split("_", 1)[1]: value for name, value in environment.items() if ".XML_" in name})
        (work / "hadoop/core-site.xml").symlink_to("ozone-site.xml")
        # Hadoop's client runs in the network of a container, with its name server.
        pid, resolver = engine("inspect", "--format", "{{.State.Pid}} {{.ResolvConfPath}}", project.container("s3g")).split()
        with_resolver = f'mount --bind {resolver} /etc/resolv.conf && exec "$@"'
        inside = ("nsenter", "--target", pid, "--net", "unshare", "--mount", "sh", "-c", with_resolver, "-")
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
        deployment.assert_consistent(*engine.prefix, *project.command, "exec", "-T", "s3g", "ozone")
