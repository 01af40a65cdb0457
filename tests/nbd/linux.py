"""Debian's kernel and BusyBox under QEMU's emulation, with a shell on the serial console."""

import contextlib
import os
import pathlib
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator

from tests.harness.nbd import attempt, run, wait_until
from tests.harness.prerequisites import Unavailable, exclusive, require_programs

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "ozonide-guest"
PACKAGES = ("busybox-static", "nbd-client", "libnl-3-200", "libnl-genl-3-200")
MODULES = "virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk failover net_failover virtio_net nbd"
# The guest reaches the loopback interface of its host at this address.
HOST = "10.0.2.2"
INIT = f"""#!/bin/busybox sh
/bin/busybox mkdir -p /dev /proc /sys /tmp /var/lock
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev; mount -t proc proc /proc; mount -t sysfs sys /sys
for module in {MODULES}; do insmod /modules/$module.ko*; done
ifconfig eth0 10.0.2.15 up
stty -echo
echo "=== 0"
while read -r line; do eval "$line"; echo "=== $?"; done
"""


def build_images() -> None:
    require_programs("apt-get", "dpkg", "cpio", "qemu-nbd")
    kernel = re.search(r"Depends: (linux-image-\S+)", attempt("apt-cache", "depends", "linux-image-cloud-amd64").stdout)
    with tempfile.TemporaryDirectory() as name:
        work = pathlib.Path(name)
        files, root = work / "files", work / "root"
        if not kernel or attempt("env", "-C", work, "apt-get", "download", kernel[1], *PACKAGES).returncode:
            raise Unavailable("Debian's kernel for amd64 cannot be downloaded")
        for package in work.glob("*.deb"):
            run("dpkg", "-x", package, files)
        programs = [*files.glob("**/bin/busybox"), *files.glob("**/sbin/nbd-client"), pathlib.Path(str(shutil.which("qemu-nbd")))]
        copies = {f"bin/{program.name}": program for program in programs}
        copies |= {f"modules/{file.name}": file for module in MODULES.split() for file in files.rglob(f"{module}.ko*")}
        copies |= {f"lib/{file.name}": file for file in files.rglob("libnl*.so.200")}
        copies |= {path[1:]: pathlib.Path(path) for path in re.findall(r"(/\S+) \(0x", attempt("ldd", *programs).stdout)}
        for target, source in copies.items():
            (root / target).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, root / target)
        (root / "init").write_text(INIT)
        (root / "init").chmod(0o755)
        run("env", "-C", root, "sh", "-c", "find . | cpio -o -H newc > ../initrd")
        CACHE.mkdir(parents=True, exist_ok=True)
        shutil.copy(work / "initrd", CACHE / "initrd")
        shutil.copy(next(files.glob("boot/vmlinuz-*")), CACHE / "kernel")
        (CACHE / "init").write_text(INIT)


class Linux:
    def __init__(self, work: pathlib.Path, options: tuple[str, ...]) -> None:
        self.log, self.socket, self.replies = work / "guest.txt", work / "monitor", 0
        boot = ("-kernel", CACHE / "kernel", "-initrd", CACHE / "initrd", "-append", "console=ttyS0 loglevel=1 panic=-1", "-no-reboot")
        console = ("-display", "none", "-serial", "stdio", "-monitor", f"unix:{self.socket},server,nowait")
        command = ["qemu-system-x86_64", "-nodefaults", "-accel", "tcg", "-m", "512M", *map(str, boot), *console, *options]
        with self.log.open("wb") as log:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True, bufsize=1)

    def reply(self) -> str:
        def replies() -> list[tuple[str, str]]:
            text = self.log.read_text(errors="replace")
            assert self.child.poll() is None, f"QEMU has ended: {text[-1000:]}"
            return re.findall(r"(?s)(.*?)=== (\d+)\n", text)

        wait_until("the guest responds", lambda: len(replies()) > self.replies, 400)
        output, code = replies()[self.replies]
        self.replies += 1
        assert code == "0", f"a command in the guest failed with {code}: {output[-1500:]}"
        return output.strip()

    def sh(self, line: str) -> str:
        print(line, file=self.child.stdin)
        return self.reply()

    def monitor(self, command: str) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(120)
            connection.connect(str(self.socket))
            connection.sendall(f"{command}\n".encode())
            output = b""
            while output.count(b"(qemu)") < 2 and (more := connection.recv(4096)):
                output += more
        assert b"Error" not in output, f"{command}: {output.splitlines()[-2:]}"


@contextlib.contextmanager
def booted(work: pathlib.Path, *options: str) -> Iterator[Linux]:
    """Boots a guest, and cuts its power at the end of the block."""
    require_programs("qemu-system-x86_64")
    with exclusive(CACHE):
        if not (CACHE / "init").exists() or (CACHE / "init").read_text() != INIT:
            build_images()
    guest = Linux(work, options)
    try:
        guest.reply()
        yield guest
    finally:
        guest.child.kill()
        guest.child.wait()
