"""Starts two clusters, and runs the program in differential/ on them."""

import argparse
import concurrent.futures
import pathlib
import random
import subprocess

from tests.harness.apache_hdfs import DAEMONS_POM, LOG, Client, resolved, write_hadoop_site
from tests.harness.process import end_on_sigterm
from tests.hdfs_comparison import multiuser
from tests.hdfs_comparison.multiuser import QuickHdfs, TwoGateways

HERE = pathlib.Path(__file__).resolve().parent

# HDFS has one DataNode, whatever the replication factor of a file.
SETTINGS: dict[str, object] = {"dfs.replication": 1, "dfs.blocksize": "1m", "dfs.client.block.write.replace-datanode-on-failure.policy": "NEVER"}
# HDFS corrupts a file on append if its last block does not begin at a checksum boundary, as after concat.
SERVER = SETTINGS | {"dfs.bytes-per-checksum": 1}
# Composite CRCs do not depend on block boundaries.
CLIENT: dict[str, object] = {"dfs.client.retry.window.base": 10, "dfs.checksum.combine.mode": "COMPOSITE_CRC"}
OZONIDE: dict[str, object] = {"ozone.om.snapshot.rename.allowed": "true"}
HEARTBEAT = "20ms"


def main(description: str, generator: str, calls: int) -> int:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    multiuser.add_options(parser)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="of the first episode; the others count up (default: random)")
    parser.add_argument("--calls", type=int, default=calls, help=f"stop after the episode that reaches this number (default: {calls})")
    parser.add_argument("--episodes", type=int, help="stop after this many, however early they end (default: one per 100 calls)")
    parser.add_argument("--without", default="", metavar="A,B", help="leave out these calls, or: webhdfs, raw, inodes, bad-arguments, root")
    parser.add_argument("--ignore", default="", metavar="REGEX", help="for debugging: treat kinds of difference that contain this as accepted")
    parser.add_argument("--trace", action="store_true", help="print every call with HDFS's result, and compare the whole tree after each change")
    options = parser.parse_args()
    end_on_sigterm()
    work, has_passed = multiuser.work_directory(), False
    client = Client(work / "client", "file:///")
    write_hadoop_site(client.root, "hdfs-site.xml", SETTINGS | multiuser.QUICK_CLOSE | CLIENT)
    # The shaded client has no dfsadmin.
    client.jars = ":".join(resolved(DAEMONS_POM))
    (client.root / "log4j.properties").write_text(LOG.format(level="OFF"))
    theirs = QuickHdfs(work / "hdfs", SERVER, 1, HEARTBEAT)
    ours: QuickHdfs | TwoGateways
    ours = (
        QuickHdfs(work / "second-hdfs", SERVER, 1, HEARTBEAT)
        if options.hdfs
        else TwoGateways(options.ozone, work / "ozonide", OZONIDE, options.embedded)
    )
    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            sources = (HERE / "differential").glob("*.java")
            for started in [pool.submit(theirs.start), pool.submit(ours.start), pool.submit(client.compile, *sources)]:
                started.result()
        properties = {name: getattr(options, name) for name in ("seed", "calls", "without", "ignore", "trace")}
        properties |= {"episodes": options.episodes or max(1, options.calls // 100), "generator": generator}
        properties |= {"theirs": f"{theirs.address},{theirs.second},{theirs.web}", "ours": f"{ours.address},{ours.second},{ours.web}"}
        command = client.command("-Xmn16m", "-Dfile.encoding=UTF-8", *(f"-D{key}={value}" for key, value in properties.items()), "Comparison")
        has_passed = subprocess.run(command, cwd=client.root, stdin=subprocess.DEVNULL, check=False).returncode == 0 and ours.enforces
    finally:
        theirs.kill()
        ours.kill()
        multiuser.clean_up(work, has_passed)
    return 0 if has_passed else 1
