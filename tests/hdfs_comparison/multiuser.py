"""HDFS and Ozonide with the same users and groups, enforced permissions and two addresses each, set up for many small calls."""

import argparse
import getpass
import os
import pathlib
import shutil
import subprocess
import tempfile

from tests.harness.apache_hdfs import LOG, SHORT_LIVED, USERS, Hdfs
from tests.harness.ozonide_hdfs import Ozonide
from tests.harness.ports import HOST, free_ports, listens

HERE = pathlib.Path(__file__).resolve().parent

# A client that closes a file waits 400 ms by default if the DataNode has not reported the block yet.
QUICK_CLOSE: dict[str, object] = {
    "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 1,
    "dfs.client.block.write.locateFollowingBlock.retries": 15,
}
NAMENODE: dict[str, object] = {
    "dfs.namenode.redundancy.considerLoad": "false",
    "dfs.namenode.accesstime.precision": 0,
    "dfs.namenode.edits.asynclogging": "false",
    "dfs.namenode.top.enabled": "false",
    "dfs.namenode.handler.count": 2,
}
MEMORY, MEMORY_BYTES_MIN = pathlib.Path("/dev/shm"), 16 << 30


def add_options(parser: argparse.ArgumentParser) -> None:
    release = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parents[1] / "target")) / "release" / "ozone"
    parser.add_argument("--ozone", type=pathlib.Path, default=release, help="the binary under test (default: the release build)")
    parser.add_argument("--hdfs", action="store_true", help="test Apache HDFS in place of Ozonide, which checks the test itself")
    parser.add_argument("--embedded", action="store_true", help="the OM and the datanodes replace the first gateway")


def work_directory() -> pathlib.Path:
    has_memory = "TMPDIR" not in os.environ and MEMORY.is_dir() and shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN
    return pathlib.Path(tempfile.mkdtemp(prefix="ozonide-hdfs-comparison-", dir=MEMORY if has_memory else None))


def clean_up(work: pathlib.Path, has_passed: bool) -> None:
    """Keeps only the logs of a failed run, because the data may occupy memory."""
    for directory in [work] if has_passed else list(work.glob("*/data")):
        shutil.rmtree(directory)
    if not has_passed:
        print(f"logs: {work}")


class QuickHdfs(Hdfs):
    """Its one NameNode stands for both gateways."""

    def __init__(self, root: pathlib.Path, settings: dict[str, object], datanodes: int, heartbeat: str) -> None:
        super().__init__(root, USERS | QUICK_CLOSE | NAMENODE | settings, datanodes)
        self.second, self.heartbeat, self.enforces = self.address, heartbeat, True
        for name in ["namenode", *self.datanodes]:
            (root / "conf" / name / "log4j.properties").write_text(LOG.format(level="WARN"))

    def words(self, name: str) -> list[str]:
        # A block recovery begins with the next heartbeat. The NameNode would round the interval down to 0 seconds.
        heartbeat = [] if name == "namenode" else [f"-Ddfs.heartbeat.interval={self.heartbeat}"]
        return [*SHORT_LIVED, "-Xmx1g", "-Xmn16m", *super().words(name), *heartbeat]


class TwoGateways(Ozonide):
    """`address` and `second` serve hdfs://, and `web` WebHDFS."""

    def __init__(self, binary: pathlib.Path, root: pathlib.Path, settings: dict[str, object], embedded: bool) -> None:
        own = USERS | {"ozone.administrators": getpass.getuser()} | settings
        super().__init__(binary.resolve(), root, own, ["hdfs", "httpfs"], embedded=embedded)
        self.second, self.enforces = "", False

    def add_gateway(self, name: str, *settings: str) -> str:
        """Starts `ozone hdfs` with further settings below `ozonide.hdfs`, and returns its address."""
        port = free_ports(2)
        address = f"{HOST}:{port}"
        own = [f"-Dozonide.hdfs.{setting}" for setting in (f"address={address}", f"data-address={HOST}:{port + 1}", *settings)]
        self.wait_for(name, lambda: listens(address), self.spawn(name, *self.config("client"), *own, "hdfs"))
        return address

    def start(self) -> None:
        super().start()
        self.second = self.add_gateway("second")
        try:
            self.enforce_permissions()
            self.enforces = True
        except subprocess.CalledProcessError:
            print("FAILED: the bucket's permissions could not be enabled; the tests run without them", flush=True)
