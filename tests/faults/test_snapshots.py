"""Bucket snapshots beside Java Ozone and Hadoop: mixed groups, export and migration, DistCp, and directories that Java has left.

Every snapshot must read as it was made, and all blocks must be freed in the end.
"""

import dataclasses
import hashlib
import itertools
import re
import subprocess
import time

import pytest

from tests.faults import java_clusters
from tests.faults.snapshot_model import LAYOUTS, SETTINGS, Bucket, Files, Swappable
from tests.harness import clients, hadoop_jars
from tests.harness.prerequisites import Unavailable

CHANGES = 25
# Every deleting service runs several times in this period.
SETTLE_SECONDS = 15
DISTCP_ROUNDS = 10
# The Java client sleeps this long if a diff is not done at once.
JAVA_DIFF_WAIT_SECONDS = 60
DETOUR = "./.snapshot-diff-"


def create_buckets(cluster: Swappable) -> list[Bucket]:
    cluster.until("the volume is created", lambda: cluster.admin.attempt("sh", "volume", "create", "vol").returncode == 0)
    cluster.until("a pipeline opens", lambda: cluster.admin.pipelines("OPEN"))
    return [Bucket(cluster, name) for name in LAYOUTS]


def take(buckets: list[Bucket], *names: str) -> None:
    """Takes snapshots, with changes before, between and after them."""
    for name, bucket in itertools.product(names, buckets):
        bucket.change(CHANGES)
        bucket.snapshot(name)
    for bucket in buckets:
        bucket.change(CHANGES)


def settle_and_verify(cluster: Swappable, buckets: list[Bucket]) -> int:
    """Closes all containers before it verifies, because only closed ones delete blocks. A block that was freed too early shows only then."""
    cluster.admin.close_containers()
    time.sleep(SETTLE_SECONDS)
    return sum(bucket.verify() for bucket in buckets)


def delete_everything(cluster: Swappable, paths: list[str]) -> None:
    for path in paths:
        cluster.purge(path, *(it["name"] for it in cluster.snapshots(path)))
    cluster.await_clean()
    cluster.admin.run("sh", "volume", "delete", "-r", "-y", "/vol")
    cluster.await_empty()


def comparable(report: list[str]) -> list[str]:
    """Normalizes a diff report so that Java's and Ozonide's can be compared.

    It drops the entries below a deleted directory, which Java lists or not depending on timing, and the detours that make renames replayable."""
    detours = dict(line[2:].split(" -> ") for line in report if line.startswith(f"R {DETOUR}"))
    report = [re.sub(f"{re.escape(DETOUR)}[0-9]+$", lambda name: detours[name[0]], line) for line in report if not line.startswith(f"R {DETOUR}")]
    deleted = [line[2:] + "/" for line in report if line.startswith("- ")]
    return sorted(line for line in report if not (line.startswith("- ") and line[2:].startswith(tuple(deleted))))


def with_old_paths(report: list[str], first: Files) -> list[str]:
    """Gives each modified directory below a renamed one its old path, where Java reports the new one.

    Keys need no change, because Java too reports them by their path in the `first` snapshot."""
    renames = [line[2:].split(" -> ") for line in report if line.startswith("R ")]
    renames.sort(key=lambda rename: -len(rename[1]))

    def with_old_path(line: str) -> str:
        if not line.startswith("M ") or line.removeprefix("M ./") in first:
            return line
        return next((line.replace(new, old, 1) for old, new in renames if line.startswith(f"M {new}/")), line)

    return list(map(with_old_path, report))


def test_java_reads_exported_snapshots(clusters, note):
    """A Java Ozone Manager reads, compares and deletes exported snapshots and adds its own; Ozonide then migrates them all."""
    clients.require_java()
    cluster = clusters.start(Swappable(clusters.options))
    buckets = create_buckets(cluster)
    take(buckets, "s01", "s02", "s03")
    pairs = [(bucket.path, *pair) for bucket in buckets for pair in (("s01", "s02"), ("s02", "s03"), ("s01", "s03"))]
    ours = {pair: cluster.diff(*pair) for pair in pairs}
    time.sleep(SETTLE_SECONDS)
    cluster.down("om1")
    exported = clients.OwnClient(cluster.options.binary, cluster.root / "conf/om1", clusters.root)(["repair", "om", "snapshot", "export"])
    assert exported.code == 0, f"export: {exported.err}"

    cluster.start_om("om1", java=True)
    keys = settle_and_verify(cluster, buckets)
    for pair in pairs:
        first = next(bucket for bucket in buckets if bucket.path == pair[0]).held[pair[1]]
        here, java = comparable(ours[pair]), comparable(with_old_paths(cluster.diff(*pair), first))
        assert here == java, f"diff {pair}: only here {set(here) - set(java)}, only Java {set(java) - set(here)}"
    for bucket in buckets:
        bucket.purge("s02")
        bucket.snapshot("s04")
        bucket.put(sorted(bucket.live)[0])
        bucket.delete(sorted(bucket.live)[-1])
    keys += settle_and_verify(cluster, buckets)

    cluster.down("om1")
    cluster.start_om("om1", java=False)
    take(buckets, "s05")
    for bucket in buckets:
        bucket.purge("s03")
    keys += settle_and_verify(cluster, buckets)
    delete_everything(cluster, [bucket.path for bucket in buckets])
    note(f"{keys} keys read, {sum(map(len, ours.values()))} entries of {len(pairs)} diffs equal Java's")


def test_followers_keep_the_snapshots_of_a_java_leader(clusters, note):
    """Followers keep the snapshots of a Java leader, serve them when they lead, and reject changes until no Java member is left."""
    clients.require_java()
    cluster = clusters.start(Swappable(clusters.options, oms=3, java=("om1",)))
    cluster.lead("om1")
    buckets = create_buckets(cluster)
    take(buckets, "s01", "s02", "s03")
    for bucket in buckets:
        bucket.purge("s02")
    cluster.lead("om2")
    for words in (["create", "s04"], ["delete", "s01"], ["restore", "s01"]):
        done = cluster.admin.attempt("sh", "snapshot", words[0], buckets[0].path, words[1])
        assert done.returncode and "NOT_SUPPORTED_OPERATION" in done.stderr and "Java Ozone" in done.stderr, f"{words} is not rejected: {done}"
    for bucket in buckets:
        bucket.change(CHANGES)
    keys = settle_and_verify(cluster, buckets)
    cluster.lead("om1")
    keys += settle_and_verify(cluster, buckets)

    cluster.down("om1")
    cluster.start_om("om1", java=False)
    cluster.lead("om3")
    cluster.until("the upgrade is finalized", lambda: cluster.admin.attempt("admin", "om", "finalizeupgrade").returncode == 0)
    cluster.until("snapshots are allowed", lambda: cluster.admin.attempt("sh", "snapshot", "create", buckets[0].path, "probe").returncode == 0)
    take(buckets, "s04")
    for bucket in buckets:
        bucket.purge("s01")
    for name in cluster.oms:
        cluster.lead(name)
        keys += settle_and_verify(cluster, buckets)
    delete_everything(cluster, [bucket.path for bucket in buckets])
    note(f"{keys} keys read")


def test_distcp_diff_keeps_a_second_cluster_equal(clusters, note):
    """`distcp -diff` keeps a second cluster equal through rounds of random changes."""
    jars = hadoop_jars.class_path()
    if jars is None:
        raise Unavailable("Hadoop's jars could not be resolved")
    first, second = (clusters.start(Swappable(dataclasses.replace(clusters.options, root=clusters.directory(name)))) for name in ("first", "second"))
    source, target = (create_buckets(cluster)[0] for cluster in (first, second))
    java = ["java", "-cp", f"{first.conf}:{jars}", "org.apache.hadoop.tools.DistCp", f"-Dhadoop.tmp.dir={clusters.root / 'job'}"]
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
        done = subprocess.run(command, cwd=clusters.root, capture_output=True, text=True, timeout=first.options.patience, check=False)
        assert done.returncode == 0, f"{new}: {done.stderr[-3000:]}"
        longest = max(longest, time.monotonic() - began)
        target.live = dict(source.live)
        target.verify()
        listings = [cluster.admin.run("fs", "-ls", "-R", "-C", it.uri).replace(it.uri, "") for cluster, it in ((first, source), (second, target))]
        assert listings[0] == listings[1], f"{new}: the directories differ: {set(listings[0].split()) ^ set(listings[1].split())}"
        source.purge(old)
        target.purge(old)
    assert longest < JAVA_DIFF_WAIT_SECONDS, f"a round took {longest:.0f} s"
    note(f"{DISTCP_ROUNDS} rounds, the longest {longest:.1f} s")


class Unpacked(Swappable):
    """A cluster that exists already."""

    def write_configuration(self) -> None:
        for name in (*self.scms, *self.oms, *self.datanodes):
            # The recorded cluster has an incomplete upload, which must expire because it would keep its bucket from being deleted.
            self.configure(name, SETTINGS | {"ozone.om.open.mpu.expire.threshold": "1s", "ozone.om.open.mpu.cleanup.service.interval": "5s"})


@pytest.mark.usefixtures("private_namespaces")
def test_snapshots_left_by_java_are_migrated(clusters, note):
    """Erasure-coded snapshots that a Java cluster has left are read, compared, added to and deleted."""
    rows = java_clusters.unpack("ec-snapshots", clusters.root)
    keys = java_clusters.digests(rows)
    cluster = clusters.start(Unpacked(clusters.options, datanodes=5))

    def verify() -> None:
        cluster.admin.close_containers()
        time.sleep(SETTLE_SECONDS)
        for key, digest in keys.items():
            assert hashlib.sha256(cluster.read(key)).hexdigest().startswith(digest), f"{key} differs"
        for pair, lines in itertools.groupby((row for row in rows if row[0] == "D"), lambda row: row[1:4]):
            if all(any(key.startswith(f"{pair[0]}/.snapshot/{name}/") for key in keys) for name in pair[1:]):
                here, java = comparable(cluster.diff(*pair)), comparable([" ".join(row[4:]) for row in lines])
                assert here == java, f"diff {pair}: {here} here, {java} in Java"

    total = len(keys)
    verify()
    for bucket in ("vol/flat", "vol/tree"):
        cluster.admin.run("sh", "snapshot", "create", bucket, "added")
        keys |= {
            key.replace(bucket, f"{bucket}/.snapshot/added"): it for key, it in keys.items() if key.startswith(bucket) and ".snapshot" not in key
        }
        cluster.admin.run("sh", "key", "delete", f"{bucket}/always")
        del keys[f"{bucket}/always"]
    verify()
    for bucket, name in (("vol/flat", "snap2"), ("vol/tree", "snap1"), ("vol/flat", "snap1"), ("vol/tree", "snap3")):
        cluster.purge(bucket, name)
        keys = {key: it for key, it in keys.items() if not key.startswith(f"{bucket}/.snapshot/{name}/")}
        verify()
    for bucket in ("vol/flat", "vol/tree"):
        cluster.purge(bucket, *(it["name"] for it in cluster.snapshots(bucket)))
        cluster.until(f"{bucket} is not charged for snapshots", lambda bucket=bucket: cluster.usage(bucket)[2:] == (0, 0))
    keys = {key: it for key, it in keys.items() if ".snapshot" not in key}
    verify()
    delete_everything(cluster, [])
    note(f"{total} keys and Java's diffs, before and after the migration")
