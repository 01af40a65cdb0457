"""Kubernetes with one node, in namespaces of its own. It enforces neither resource limits nor NetworkPolicies.

`python3 -m tests.kubernetes.node OZONE` opens a shell in which `kubectl` and `helm` use one, with that binary as the image.
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from tests.deploy.programs import background, eventually, run
from tests.harness.prerequisites import Unavailable, conda_environment, debian_packages, require_programs
from tests.kubernetes import images

HERE = Path(__file__).parent
TAG = "0.6.0"
# The node's root is this unprivileged user. As the real root, kubelet would change the kernel's settings for the whole machine.
ROOT_ID = 200_000
HOLDER = """
mount --bind "$1" /mnt && mount --bind "$2" /mnt/kubernetes && mount --bind "$3" /mnt/runtime && cd /mnt
exec unshare --user --mount --net --uts --ipc --pid --kill-child --mount-proc /mnt/pause
"""


def helm_directory() -> Path:
    return conda_environment("helm", "kubernetes-helm=3") / "bin"


class Node:
    def __init__(self, work: Path, pid: int, programs: Path) -> None:
        self.work, self.pid = work, pid
        path = f"{programs}/bin:{helm_directory()}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        variables = [f"PATH={path}", f"HOME={work}/home", f"KUBECONFIG={work}/kubeconfig", "AWS_EC2_METADATA_DISABLED=true"]
        # This prefix runs a client on the node's network, where it reaches the API server, pods and Services, and nothing else.
        self.prefix = ["nsenter", f"--target={pid}", "--net", "env", "-i", *variables]

    def inside(self, *command: object) -> str:
        variables = [
            "HOME=/mnt",
            "KUBECONFIG=/mnt/kubeconfig",
            "PATH=/mnt/kubernetes/bin:/mnt/runtime/usr/bin:/mnt/runtime/usr/sbin:/usr/sbin:/usr/bin",
        ]
        return run(
            "nsenter", f"--target={self.pid}", "--user", "--mount", "--net", "--uts", "--ipc", "--pid", "--wd", "env", "-i", *variables, *command
        )

    def add_image(self, binary: Path, tag: str) -> None:
        images.save_ozonide(self.work / "image.tar", binary, tag)
        self.import_image()

    def import_image(self) -> None:
        self.inside("ctr", "-n", "k8s.io", "images", "import", "image.tar")


@contextlib.contextmanager
def running(binary: Path) -> Iterator[Node]:
    require_programs("iptables", "ip", "debootstrap", "cc", "openssl")
    if os.geteuid():
        raise Unavailable("Kubernetes needs root")
    programs = conda_environment("kubernetes", "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd", "coredns")
    runtime = debian_packages("containerd", "containernetworking-plugins", "runc")
    with tempfile.TemporaryDirectory(prefix="ozonide-kubernetes-") as directory:
        work = Path(directory)
        run("install", "-d", "-o", ROOT_ID, "-g", ROOT_ID, work, work / "kubernetes", work / "runtime", work / "home")
        run("cc", "-static", "-o", work / "pause", HERE / "pause.c")
        shutil.copy(HERE / "start-node", work)
        with background(
            ["setpriv", "--pdeathsig=KILL", "unshare", "--mount", "sh", "-ec", HOLDER, "-", work, programs, runtime], work / "holder"
        ) as holder:
            eventually(run, *(find := ["pgrep", "--parent", holder.pid, "--exact", "pause"]))
            node = Node(work, int(run(*find)), programs)
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{node.pid}/{name}").write_text(f"0 {ROOT_ID} 65536")
            node.inside("./start-node")
            images.save_pause(work / "image.tar", work / "pause")
            node.import_image()
            node.add_image(binary, TAG)
            try:
                yield node
            finally:
                # Killing the node's first process ends all others, and the holder exits when they are gone.
                run("kill", node.pid)
                holder.wait()


if __name__ == "__main__":
    with running(Path(sys.argv[1]).resolve()) as started:
        subprocess.run([*started.prefix, *(sys.argv[2:] or ["bash"])], check=False)
