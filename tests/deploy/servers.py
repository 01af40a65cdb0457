"""Machines on which a test follows a deployment guide word for word.

Each has a host name, its own processes, and a root directory that is an overlay of the real one. So a guide can create users and
write to /usr, /etc and /data, and nothing of that reaches the real system. `systemctl` and `scp` are stand-ins.
"""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from tests.deploy.programs import TIMEOUT_SECONDS, Deployment, eventually, run
from tests.harness import hosts, invariants, manual
from tests.harness.prerequisites import REPOSITORY, Unavailable

SITE, CORE_SITE = "/etc/ozone/ozone-site.xml", "/etc/ozone/core-site.xml"
# $1 is the directory of the machine, and the others stay visible in it. An installation on the real system must not show through.
BOOT = """
cd "$1"
mkdir upper work root home
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
for path in /dev /sys /etc/hosts /etc/resolv.conf "${@:2}"; do
  if [ -d "$path" ]; then mkdir -p root"$path"; else rm -f root"$path"; touch root"$path"; fi
  mount --rbind "$path" root"$path"
done
for path in /run /data /etc/ozone /var/lib/ozone /var/log/ozone; do
  if [ -d root$path ]; then mkdir -p empty$path; mount --bind empty$path root$path; fi
done
mount -t proc proc root/proc
sed -i /^ozone:/d root/etc/{passwd,group,shadow,gshadow}
exec chroot root bash -c 'echo; while read -r; do :; done'
"""
# A machine has no ssh. The home directories of all machines are side by side.
SCP = """#!/bin/sh
exec cp "$1" "$JOURNAL/${2%%.*}/home/"
"""


class Server:
    def __init__(self, deployment: Deployment, network: hosts.Network, name: str, stack: contextlib.ExitStack) -> None:
        self.work, self.name = deployment.root, name
        self.home = self.work / name / "home"
        self.home.parent.mkdir()
        shared = (self.work, sys.prefix, sys.base_prefix)
        command = [
            *network.prefix(name),
            "unshare",
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "bash",
            "-ec",
            BOOT,
            "-",
            self.home.parent,
            *shared,
        ]
        holder = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        if not holder.stdout.readline():
            raise Unavailable(f"failed to give machine {name} a root directory: {holder.stderr.read()}")
        # All processes of the machine end with this one, which ends with its input.
        init = Path(f"/proc/{holder.pid}/task/{holder.pid}/children").read_text().strip()
        self.root = Path(f"/proc/{init}/root")
        self.prefix = ["nsenter", f"--target={init}", "--net", "--uts", "--mount", "--pid", "--root", "env", "-i", f"--chdir={self.home}"]
        self.prefix += [f"HOME={self.home}", "USER=root", f"JOURNAL={self.work}", "AWS_EC2_METADATA_DISABLED=true"]
        self.prefix += [f"PATH={self.work}/bin:{os.path.dirname(sys.executable)}:/usr/sbin:/usr/bin:/sbin:/bin"]
        self.prefix += [f"{invariants.CHECK}=1", f"{invariants.FILE}={self.work}/violations"]

    def shell(self, script: str) -> str:
        """Runs commands as root. They and their output are appended to commands.txt."""
        began = time.strftime("%T")
        done = subprocess.run(
            [*self.prefix, "bash", "-euo", "pipefail", "-c", script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        record = f"{began} {self.name}# {script.strip()}\n{done.stdout}"
        with (self.work / "commands.txt").open("a") as transcript:
            print(record, file=transcript)
        if done.returncode:
            raise RuntimeError(f"exit code {done.returncode} of {record[-5000:]}")
        return done.stdout

    def follow(self, page: str, heading: str, block: int = 0, before: str = "") -> str:
        """Runs one block of a page of docs/deploy, in the same shell as `before`."""
        return self.shell(f"{before}\n{manual.listing(f'deploy/{page}', heading, block)}")

    def file(self, path: str) -> Path:
        return self.root / path.removeprefix("/")

    def write(self, path: str, page: str, heading: str, block: int = 0) -> None:
        """Replaces a file with an `xml` block."""
        self.file(path).write_text(manual.listing(f"deploy/{page}", heading, block, "xml"))

    def add(self, path: str, page: str, heading: str, block: int = 0) -> None:
        """Adds the properties of an `xml` block to a file."""
        self.replace(path, "</configuration>", manual.listing(f"deploy/{page}", heading, block, "xml") + "</configuration>")

    def replace(self, path: str, pattern: str, text: str) -> None:
        changed, count = re.subn(pattern, lambda _: text, self.file(path).read_text())
        assert count, f"{path} has no {pattern}"
        self.file(path).write_text(changed)

    def copy(self, others: list["Server"], *paths: str) -> None:
        for other in others:
            for path in paths:
                other.file(path).parent.mkdir(exist_ok=True)
                shutil.copy(self.file(path), other.file(path))

    def await_ok(self) -> None:
        eventually(self.shell, "ozone admin status")


def unpack_archive(binary: Path, directory: Path) -> None:
    """The files of `tools/package archive` that the daemons need. `test_packages.py` tests the real archive."""
    [name] = set(re.findall(r"ozonide-[\d.]+(?=/)", manual.listing("deploy/install.md", "Other distributions", 1)))
    for folder in ("bin", "share"):
        (directory / name / folder).mkdir(parents=True)
    shutil.copy(binary, directory / name / "bin/ozone")
    shutil.copytree(REPOSITORY / "deploy/conf", directory / name / "etc/ozone")
    shutil.copytree(REPOSITORY / "deploy/systemd", directory / name / "lib/systemd/system")
    # A development build can link RocksDB dynamically.
    for library in re.findall(r"/\S*librocksdb\S*", run("ldd", binary)):
        shutil.copy(library, directory / name / "lib")


@contextlib.contextmanager
def installed(deployment: Deployment, names: str) -> Iterator[list[Server]]:
    """Machines `NAME.example.com` on which Ozonide is installed and has never run. The first is also `s3.example.com`."""
    (tools := deployment.root / "bin").mkdir()
    shutil.copy(Path(__file__).with_name("systemctl"), tools)
    (tools / "scp").write_text(SCP)
    (tools / "scp").chmod(0o755)
    # The daemons' user cannot write to the harness's file.
    (violations := deployment.root / "violations").touch()
    violations.chmod(0o666)
    with hosts.network(deployment.root / "hosts", names) as network, contextlib.ExitStack() as stack:
        network.write_hosts([f"{network.addresses[names[0]]} s3.example.com"])
        servers = [Server(deployment, network, name, stack) for name in names]
        for server in servers:
            unpack_archive(deployment.binary, server.home)
            server.follow("install.md", "Other distributions", 1)
            server.shell("rm -r ozonide-*")
        yield servers
    assert not violations.read_text(), violations.read_text()
