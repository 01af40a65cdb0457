"""Podman in a network and a mount namespace of its own, with the image built from the Dockerfile and no registry."""

import contextlib
import dataclasses
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from tests.deploy.programs import background, eventually, run
from tests.harness.prerequisites import REPOSITORY, TARGET, Unavailable, exclusive, require_programs

BASE_IMAGE = "docker.io/library/debian:bookworm-slim"
IMAGE = "localhost/ozonide:test"
SETTINGS = """
[containers]
cgroups = "disabled"
default_ulimits = []
http_proxy = false
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
tmp_dir = "{work}/engine"
[network]
network_backend = "netavark"
"""
STORAGE = '[storage]\ndriver = "overlay"\nrunroot = "{work}/run"\ngraphroot = "{work}/storage"\n'
# crun does not support hybrid cgroups. The process namespace ends whatever is left.
SERVICE = """
mount -t cgroup2 -o ro none /sys/fs/cgroup
mkdir -p /run/netns /run/containers && mount -t tmpfs none /run/netns && mount -t tmpfs none /run/containers
ip link set lo up
podman system service --time 0 "$DOCKER_HOST" &
wait
"""


@dataclasses.dataclass(frozen=True)
class Podman:
    # Runs a command beside the engine, where the published ports are.
    prefix: list[str]

    def __call__(self, *words: object) -> str:
        return run(*self.prefix, "podman", *words)


def base_system() -> Path:
    """What the base image has, with the packages that the Dockerfile installs."""
    cached = TARGET / "deploy/bookworm.tar"
    with exclusive(cached):
        if not cached.exists():
            root = cached.with_suffix(".partial")
            shutil.rmtree(root, ignore_errors=True)
            root.mkdir(parents=True)
            mirror = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()[:1]
            try:
                run("unshare", "--mount", "debootstrap", "--variant=minbase", "--include=ca-certificates,curl", "bookworm", root, *mirror)
            except RuntimeError as error:
                raise Unavailable(f"failed to download Debian: {error}") from None
            (root / "etc/apt/sources.list").write_text("")
            run("tar", "-C", root, "--exclude=*.deb", "-cf", partial := cached.with_suffix(".part"), ".")
            partial.rename(cached)
            shutil.rmtree(root)
    return cached


@contextlib.contextmanager
def running(binary: str, work: Path) -> Iterator[Podman]:
    require_programs("podman", "crun", "iptables", "debootstrap")
    base, context = base_system(), work / "image"
    for name, text in (("containers.conf", SETTINGS), ("storage.conf", STORAGE)):
        (work / name).write_text(text.format(work=work))
    variables = [
        "env",
        f"CONTAINERS_CONF={work}/containers.conf",
        f"CONTAINERS_STORAGE_CONF={work}/storage.conf",
        f"DOCKER_HOST=unix://{work}/socket",
    ]
    namespaces = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    with background([*namespaces, *variables, "bash", "-ec", SERVICE], work / "podman.log") as service:
        eventually(lambda: service.poll() is not None or run("test", "-S", work / "socket"))
        if service.poll() is not None:
            raise Unavailable(f"Podman does not start: {(work / 'podman.log').read_text()}")
        podman = Podman(["nsenter", "--target", run("pgrep", "--parent", service.pid).strip(), "--net", "--mount", "--pid", *variables])
        context.mkdir()
        run("strip", "--strip-debug", "-o", context / "ozone", binary)
        for file in (REPOSITORY / "deploy/container/Dockerfile", REPOSITORY / "LICENSE"):
            shutil.copy(file, context)
        (context / "THIRD-PARTY-LICENSES").touch()
        # A development build may link RocksDB dynamically.
        libraries = [it for folder in os.environ.get("LD_LIBRARY_PATH", "").split(":") if folder for it in Path(folder).glob("librocksdb.so*")]
        for library in libraries:
            shutil.copy(library, context)
        if libraries:
            (context / "Dockerfile").write_text((context / "Dockerfile").read_text() + "COPY librocksdb.so* /usr/lib/\n")
        podman("import", base, BASE_IMAGE)
        podman("build", "--isolation", "chroot", "--format", "docker", "--pull-never", "--tag", IMAGE, context)
        yield podman
