"""The disk images of a test do not depend on what else runs on the machine."""

import subprocess

from tests.harness.disks import mounted


def test_a_disk_returns_from_a_power_cut_though_another_program_has_copied_the_mounts(tmp_path):
    script = "read -r _ && exec unshare --mount sh -c 'echo copied; exec cat'"
    with (
        subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other,
        mounted(tmp_path, ["disk"], 16 << 20) as disks,
    ):
        print(file=other.stdin, flush=True)
        assert other.stdout.readline() == "copied\n"
        disks.cut_power(["disk"], [])
        assert (disks.points["disk"] / "file").write_text("written")
