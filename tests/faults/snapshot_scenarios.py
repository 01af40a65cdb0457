"""The scenarios of `snapshots`."""

import dataclasses
import hashlib
import itertools
import pathlib
import subprocess
import time

from tests.faults.snapshot_model import LAYOUTS, SETTINGS, Bucket, Swappable
from tests.harness import clients, hadoop_jars
from tests.harness.options import Options
from tests.harness.prerequisites import Unavailable

LIVED_IN = pathlib.Path(__file__).resolve().parents[3] / "shared" / "lived-in"
CHANGES = 25
# Several rounds of every deleting service.
SETTLE_SECONDS = 15
DISTCP_ROUNDS = 10
# What the client sleeps when a diff is not done at once.
JAVA_DIFF_WAIT_SECONDS = 60


def create_buckets(running: Swappable) -> list[Bucket]:
    running.until("the volume is created", lambda: running.client(["sh", "volume", "create", "vol"]).code == 0)
    running.until("a pipeline opens", lambda: running.admin.pipelines("OPEN"))
    return [Bucket(running, name) for name in LAYOUTS]


def take(buckets: list[Bucket], *names: str) -> None:
    """Snapshots with changes before, between and after them."""
    for name, bucket in itertools.product(names, buckets):
        bucket.change(CHANGES)
        bucket.snapshot(name)
    for bucket in buckets:
        bucket.change(CHANGES)


def settle_and_verify(running: Swappable, buckets: list[Bucket]) -> int:
    """Only closed containers delete blocks, so a block that is freed too early shows after they close."""
    running.admin.close_containers()
    time.sleep(SETTLE_SECONDS)
    return sum(bucket.verify() for bucket in buckets)


def delete_everything(running: Swappable, paths: list[str]) -> None:
    for path in paths:
        running.purge(path, *(it["name"] for it in running.snapshots(path)))
    running.await_clean()
    running.run("sh", "volume", "delete", "-r", "-y", "/vol")
    running.await_empty()


def comparable(report: list[str]) -> list[str]:
    """Without what is below a deleted directory, which Java lists or not by timing."""
    deleted = [line[2:] + "/" for line in report if line.startswith("- ")]
    return sorted(line for line in report if not (line.startswith("- ") and line[2:].startswith(tuple(deleted))))


def export(options: Options) -> str:
    """A Java Ozone Manager reads, compares and deletes exported snapshots and adds its own; Ozonide then migrates them all."""
    clients.require_java()
    with Swappable(options).running() as running:
        buckets = create_buckets(running)
        take(buckets, "s01", "s02", "s03")
        pairs = [(bucket.path, *pair) for bucket in buckets for pair in (("s01", "s02"), ("s02", "s03"), ("s01", "s03"))]
        ours = {pair: running.diff(*pair) for pair in pairs}
        time.sleep(SETTLE_SECONDS)
        running.processes["om1"].stop()
        exported = clients.OwnClient(options.binary, running.root / "conf/om1", options.root)(["repair", "om", "snapshot", "export"])
        assert exported.code == 0, f"export: {exported.err}"

        running.start_om("om1", java=True)
        keys = settle_and_verify(running, buckets)
        for pair in pairs:
            here, java = comparable(ours[pair]), comparable(running.diff(*pair))
            assert here == java, f"diff {pair}: only here {set(here) - set(java)}, only Java {set(java) - set(here)}"
        for bucket in buckets:
            bucket.purge("s02")
            bucket.snapshot("s04")
            bucket.put(sorted(bucket.live)[0])
            bucket.delete(sorted(bucket.live)[-1])
        keys += settle_and_verify(running, buckets)

        running.processes["om1"].stop()
        running.start_om("om1", java=False)
        take(buckets, "s05")
        for bucket in buckets:
            bucket.purge("s03")
        keys += settle_and_verify(running, buckets)
        delete_everything(running, [bucket.path for bucket in buckets])
    return f"{keys} keys read, {sum(map(len, ours.values()))} entries of {len(pairs)} diffs equal Java's"


def mixed_group(options: Options) -> str:
    """Followers keep the snapshots of a Java leader, serve them when they lead, and reject changes until no Java member is left."""
    clients.require_java()
    with Swappable(options, oms=3, java=("om1",)).running() as running:

        def lead(name: str) -> None:
            running.until(f"{name} leads", lambda: running.client(["admin", "om", "transfer", "-n", name]).code == 0)

        lead("om1")
        buckets = create_buckets(running)
        take(buckets, "s01", "s02", "s03")
        for bucket in buckets:
            bucket.purge("s02")
        lead("om2")
        for words in (["create", "s04"], ["delete", "s01"], ["restore", "s01"]):
            answer = running.client(["sh", "snapshot", words[0], buckets[0].path, words[1]])
            assert answer.code and "NOT_SUPPORTED_OPERATION" in answer.err and "Java Ozone" in answer.err, f"{words} is not rejected: {answer}"
        for bucket in buckets:
            bucket.change(CHANGES)
        keys = settle_and_verify(running, buckets)
        lead("om1")
        keys += settle_and_verify(running, buckets)

        running.processes["om1"].stop()
        running.start_om("om1", java=False)
        lead("om3")
        running.until("the upgrade is finalized", lambda: running.client(["admin", "om", "finalizeupgrade"]).code == 0)
        running.until("snapshots are allowed", lambda: running.client(["sh", "snapshot", "create", buckets[0].path, "probe"]).code == 0)
        take(buckets, "s04")
        for bucket in buckets:
            bucket.purge("s01")
        for name in running.oms:
            lead(name)
            keys += settle_and_verify(running, buckets)
        delete_everything(running, [bucket.path for bucket in buckets])
    return f"{keys} keys read"


def distcp(options: Options) -> str:
    """`distcp -diff` keeps a second cluster equal through rounds of random changes."""
    jars = hadoop_jars.class_path()
    if jars is None:
        raise Unavailable("Hadoop's jars could not be resolved")
    first, second = (Swappable(dataclasses.replace(options, root=options.root / name)) for name in ("first", "second"))
    with first.running(), second.running():
        source, target = (create_buckets(running)[0] for running in (first, second))
        java = ["java", "-cp", f"{first.conf}:{jars}", "org.apache.hadoop.tools.DistCp", f"-Dhadoop.tmp.dir={options.root / 'job'}"]
        java += ["-Dfs.ofs.impl=org.apache.hadoop.fs.ozone.RootedOzoneFileSystem", "-Dmapreduce.client.completion.pollinterval=50"]
        java += ["-Ddistcp.diff.copy.listing.traverse.directory=false"]
        longest = 0.0
        source.snapshot("round-0")
        for number in range(1, DISTCP_ROUNDS + 1):
            old, new = f"round-{number - 1}", f"round-{number}"
            target.snapshot(old)
            source.change(CHANGES)
            source.snapshot(new)
            began = time.monotonic()
            command = [*java, "-update", "-diff", old, new, source.uri, target.uri]
            done = subprocess.run(command, cwd=options.root, capture_output=True, text=True, timeout=options.patience, check=False)
            assert done.returncode == 0, f"{new}: {done.stderr[-3000:]}"
            longest = max(longest, time.monotonic() - began)
            target.live = dict(source.live)
            target.verify()
            listings = [running.run("fs", "-ls", "-R", "-C", it.uri).replace(it.uri, "") for running, it in ((first, source), (second, target))]
            assert listings[0] == listings[1], f"{new}: the directories differ: {set(listings[0].split()) ^ set(listings[1].split())}"
            source.purge(old)
            target.purge(old)
        assert longest < JAVA_DIFF_WAIT_SECONDS, f"a round took {longest:.0f} s"
    return f"{DISTCP_ROUNDS} rounds, the longest {longest:.1f} s"


class Unpacked(Swappable):
    """A cluster that exists already."""

    def write_configuration(self) -> None:
        for name in (*self.scms, *self.oms, *self.datanodes):
            # It holds an incomplete upload, which would keep its bucket from being deleted.
            self.configure(name, SETTINGS | {"ozone.om.open.mpu.expire.threshold": "1s", "ozone.om.open.mpu.cleanup.service.interval": "5s"})


def left_by_java(options: Options) -> str:
    """Erasure-coded snapshots that a Java cluster has left are read, compared, added to and deleted."""
    if not LIVED_IN.exists():
        raise Unavailable(f"{LIVED_IN} does not exist")
    subprocess.run([LIVED_IN / "unpack", LIVED_IN / "ec-snapshots.tar.xz", options.root], check=True)
    rows = [line.split() for line in (LIVED_IN / "ec-snapshots.txt").read_text().splitlines()]
    keys = {row[1]: row[-1] for row in rows if row[0] in "SK" and "=" in row}
    with Unpacked(options, datanodes=5).running() as running:

        def verify() -> None:
            running.admin.close_containers()
            time.sleep(SETTLE_SECONDS)
            for key, digest in keys.items():
                assert hashlib.sha256(running.read(key)).hexdigest().startswith(digest), f"{key} differs"
            for pair, lines in itertools.groupby((row for row in rows if row[0] == "D"), lambda row: row[1:4]):
                if all(any(key.startswith(f"{pair[0]}/.snapshot/{name}/") for key in keys) for name in pair[1:]):
                    here, java = comparable(running.diff(*pair)), comparable([" ".join(row[4:]) for row in lines])
                    assert here == java, f"diff {pair}: {here} here, {java} in Java"

        total = len(keys)
        verify()
        for bucket in ("vol/flat", "vol/tree"):
            running.run("sh", "snapshot", "create", bucket, "added")
            keys |= {
                key.replace(bucket, f"{bucket}/.snapshot/added"): it for key, it in keys.items() if key.startswith(bucket) and ".snapshot" not in key
            }
            running.run("sh", "key", "delete", f"{bucket}/always")
            del keys[f"{bucket}/always"]
        verify()
        for bucket, name in (("vol/flat", "snap2"), ("vol/tree", "snap1"), ("vol/flat", "snap1"), ("vol/tree", "snap3")):
            running.purge(bucket, name)
            keys = {key: it for key, it in keys.items() if not key.startswith(f"{bucket}/.snapshot/{name}/")}
            verify()
        for bucket in ("vol/flat", "vol/tree"):
            running.purge(bucket, *(it["name"] for it in running.snapshots(bucket)))
            running.until(f"{bucket} is not charged for snapshots", lambda bucket=bucket: running.usage(bucket)[2:] == (0, 0))
        keys = {key: it for key, it in keys.items() if ".snapshot" not in key}
        verify()
        delete_everything(running, [])
    return f"{total} keys and Java's diffs, before and after the migration"


ALL = [export, mixed_group, distcp, left_by_java]
