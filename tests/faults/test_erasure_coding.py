"""Erasure-coded objects on seven datanodes, under faults and beside Java Ozone: every acknowledged object must read back."""

import dataclasses
import json
import pathlib
import random
import re
import signal
import time

import pytest

from tests.faults.erasure_coded import CELL, EC, SETTINGS, await_complete, holders
from tests.faults.writers import Writers
from tests.harness import clients
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import S3_BUCKET, Objects, digest
from tests.harness.operated import SECURE
from tests.harness.settings import SHORT_CONVERSION_GRACE, SHORT_LIFECYCLE_DAY, WITH_JAVA_DAEMONS

# The sizes lie around the boundaries of cells and stripes, and beyond the first PutBlock.
SIZES = [5, 100_000, CELL, CELL + 1, 3 * CELL - 1, 3 * CELL, 4_294_304, 19 * CELL + 1]
DATANODES = 7
# The default of ozone.scm.dead.node.interval.
DEAD_SECONDS = 600
# Java daemons start slowly, and run their replication manager by these timers.
JAVA_SETTINGS = WITH_JAVA_DAEMONS | {
    "ozone.scm.stale.node.interval": "20s",
    "ozone.scm.dead.node.interval": "40s",
    "hdds.scm.replication.under.replicated.interval": "2s",
    "hdds.scm.replication.over.replicated.interval": "2s",
    "ozone.scm.pipeline.creation.auto.factor.one": "false",
    "ozone.scm.datanode.pipeline.limit": 1,
}


def use_erasure_coding(cluster: Machines) -> None:
    cluster.await_registration(*cluster.datanodes)
    for bucket in (BUCKET, f"/s3v{S3_BUCKET}"):
        cluster.admin.run("sh", "bucket", "set-replication-config", bucket, *EC)


def begin(cluster: Machines) -> Objects:
    cluster.begin(DATANODES)
    objects = Objects(cluster)
    objects.start_gateway()
    use_erasure_coding(cluster)
    return objects


def reconstruct_and_depend_on_it(cluster: Machines, objects: Objects, lost: list[str]) -> str:
    """Loses two datanodes for good, and two more after the reconstruction. Replicated objects need not survive that."""
    await_complete(cluster)
    cluster.crash(*lost)
    objects.verify()
    await_complete(cluster)
    objects.verify()
    for names in (objects.files, objects.s3_objects):
        for name in [name for name in names if not name.startswith("java") and int(name.rsplit("-", 1)[1]) <= 65_536]:
            del names[name]
    cluster.crash(*[name for name in cluster.datanodes if name in cluster.processes][:2])
    read = objects.verify()
    cluster.start_missing()
    return read


@pytest.mark.virtual
def test_objects_survive_a_power_cut_and_four_lost_datanodes(clusters, note):
    """All machines lose power under load. Afterwards two datanodes are lost for good, and then two more."""
    cluster = machines(clusters, SETTINGS, DATANODES)
    cluster.begin(DATANODES)
    writers = Writers(cluster)
    clusters.callback(writers.kill_java)
    # Erasure-coded keys have no hsync.
    writers.steps, writers.hsynced = writers.steps[:3], None
    use_erasure_coding(cluster)
    writers.write_every_size()
    with writers.load():
        cluster.cut_power(*cluster.processes)
    cluster.up(*cluster.managers, *cluster.datanodes)
    writers.objects.start_gateway()
    cluster.until("SCM leaves safe mode", cluster.is_out_of_safe_mode)
    writers.verify()
    note(reconstruct_and_depend_on_it(cluster, writers.objects, random.Random(cluster.options.seed).sample(cluster.datanodes, 2)))


@pytest.mark.virtual
def test_reconstruction_works_with_tls_and_tokens(clusters, note):
    cluster = machines(clusters, SETTINGS, DATANODES, on_images=False)
    cluster.admin.run("keys", "new", cluster.root / "cluster.keys")
    cluster.configure_all(SECURE | {"ozonide.security.key.file": cluster.root / "cluster.keys", "ozonide.login.principal": "admin"})
    cluster.begin(DATANODES)
    cluster.await_registration(*cluster.datanodes)
    cluster.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
    objects = Objects(cluster)
    objects.put(SIZES)
    note(reconstruct_and_depend_on_it(cluster, objects, ["dn6", "dn7"]))


class Mixed(Machines):
    """The daemons named in `java` are those of Java Ozone."""

    java: tuple[str, ...] = ()

    def program(self, name: str) -> pathlib.Path | str:
        return clients.JAVA if name in self.java else self.binary


def read_with_java(objects: Objects, java: clients.JavaClient) -> None:
    back = objects.work / "java-back"
    for name, expected in objects.files.items():
        answer = java(["sh", "key", "get", "--force", f"{BUCKET}/{name}", str(back)])
        assert answer.code == 0 and digest(back.read_bytes()) == expected, f"the Java client failed to read {name}: {answer.err[-300:]}"


@pytest.mark.parametrize("java_daemons", [("dn4", "dn7"), ("scm1", "dn4", "dn7")], ids=["ozonide-scm", "java-scm"])
def test_reconstruction_works_with_java_datanodes(clusters, java_daemons, note):
    """Both clients write to five datanodes of both kinds. Two are lost, and one new datanode of each kind replaces one of them."""
    clients.require_java()
    cluster = clusters.add(Mixed(dataclasses.replace(clusters.options, ha=False), DATANODES, SETTINGS | JAVA_SETTINGS))
    cluster.java = java_daemons
    first, spare = cluster.datanodes[:5], cluster.datanodes[5:]
    cluster.begin(len(first))
    cluster.await_registration(*first)
    cluster.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
    objects = Objects(cluster)
    java = clients.JavaClient(cluster.conf, objects.work)
    clusters.callback(java.process.kill)
    objects.put([size for size in SIZES if size > 65_536])
    for size in SIZES:
        objects.put_java(java, size)
    read_with_java(objects, java)
    await_complete(cluster)
    cluster.crash("dn1", "dn2")
    objects.verify()
    for count, name in enumerate(spare, 4):
        cluster.up(name)
        cluster.until(
            f"{name} has reconstructed a replica of every container",
            lambda count=count: all(len(indexes) == count for indexes in holders(cluster).values()),
            lambda: holders(cluster),
        )
    cluster.crash("dn3", "dn5")
    read_with_java(objects, java)
    note(objects.verify())


@pytest.mark.virtual
def test_s3_objects_survive_four_lost_datanodes(clusters, note):
    """Objects and multipart uploads through S3 survive four datanodes, two at a time; `fsck` agrees with the namespace."""
    cluster = machines(clusters, SETTINGS, DATANODES, on_images=False)
    objects = begin(cluster)
    objects.put_s3_multipart()
    for size in SIZES:
        objects.put_s3(size)
    listing = objects.s3("GET", "?list-type=2")
    assert listing.count(b"STANDARD_IA") == len(objects) - 1, f"only the smallest object is replicated: {listing!r}"
    cluster.admin.run("admin", "fsck")
    note(reconstruct_and_depend_on_it(cluster, objects, ["dn6", "dn7"]))


@pytest.mark.virtual
def test_a_conversion_resumes_after_a_power_cut(clusters, note):
    """A job goes on after a power cut of all machines. A lifecycle rule converts the objects of S3. No block is left over."""
    cluster = machines(clusters, SETTINGS | SHORT_CONVERSION_GRACE | SHORT_LIFECYCLE_DAY, DATANODES)
    cluster.begin(DATANODES)
    cluster.await_registration(*cluster.datanodes)
    objects = Objects(cluster)
    objects.start_gateway()
    objects.put(SIZES)
    objects.put_s3_multipart()
    for size in SIZES:
        objects.put_s3(size)
    listing = objects.s3("GET", "?list-type=2")

    def status() -> dict:
        return json.loads(cluster.admin.run("sh", "bucket", "convert", BUCKET, "--status", "--json"))

    cluster.admin.run("sh", "bucket", "convert", BUCKET, *EC, "--bandwidth", "3MB")
    cluster.until("a key is converted", lambda: status()["converted"]["keys"] > 0)
    assert status()["state"] == "RUNNING", f"the job has not kept its bandwidth: {status()}"
    cluster.cut_power(*cluster.processes)
    cluster.up(*cluster.managers, *cluster.datanodes)
    objects.start_gateway()
    cluster.until("the job finishes", lambda: status()["state"] == "FINISHED", status)
    assert status()["converted"] == {"keys": len(SIZES) - 1, "bytes": sum(SIZES[1:])}, f"the progress is wrong: {status()}"

    rule = b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></Filter>"
    rule += b"<Transition><Days>1</Days><StorageClass>STANDARD_IA</StorageClass></Transition></Rule></LifecycleConfiguration>"
    objects.s3("PUT", "?lifecycle", rule)
    cluster.until("the objects transition", lambda: objects.s3("GET", "?list-type=2").count(b"STANDARD_IA") == len(objects.s3_objects) - 1)
    assert objects.s3("GET", "?list-type=2").replace(b"STANDARD_IA", b"STANDARD") == listing, "a transition has changed more than the class"

    def fsck() -> dict:
        cluster.admin.close_containers()
        return cluster.fsck()

    cluster.until("fsck finds nothing", lambda: fsck()["status"] == "HEALTHY", fsck)
    note(reconstruct_and_depend_on_it(cluster, objects, ["dn6", "dn7"]))


@pytest.mark.virtual
def test_converted_keys_survive_without_chunk_sync(clusters, note):
    """Datanodes do not sync chunks. Keys that became replicated survive a power cut right afterwards, as they did before."""
    cluster = machines(clusters, SETTINGS | {"hdds.container.chunk.write.sync": "false"}, DATANODES)
    objects = begin(cluster)
    objects.put(SIZES)
    replicated = ("--type", "RATIS", "--replication", "THREE")
    cluster.admin.run("sh", "bucket", "convert", BUCKET, *replicated, "--wait")
    cluster.cut_power(*cluster.processes)
    cluster.up(*cluster.managers, *cluster.datanodes)
    objects.start_gateway()
    cluster.until("SCM leaves safe mode", cluster.is_out_of_safe_mode)
    note(objects.verify())


@pytest.mark.virtual
def test_a_partial_container_is_critical_only_while_a_key_has_blocks_in_it(clusters):
    """A first write that fails leaves the same state as this test does: a block that belongs to no key, on too few datanodes."""
    cluster = machines(clusters, SETTINGS, 5, on_images=False)
    cluster.begin(5)
    objects = Objects(cluster)
    objects.start_gateway()
    use_erasure_coding(cluster)
    objects.put([3 * CELL])
    await_complete(cluster)

    def missing() -> list[str]:
        problems = json.loads(cluster.admin.attempt("admin", "status", "--json").stdout)["problems"]
        return [f"{it['severity']} {it['message']}" for it in problems if re.match(r"\d+ MISSING", it["message"])]

    lost = cluster.datanodes[:3]
    cluster.crash(*lost)
    time.sleep(DEAD_SECONDS)
    cluster.until("the container is missing", missing)
    assert [it.split()[0] for it in missing()] == ["CRITICAL"]
    (name,) = objects.files
    cluster.admin.run("fs", "-rm", "-skipTrash", f"{BUCKET}/{name}")
    cluster.until("no key has blocks in it", lambda: "WARNING 1 MISSING, but without the blocks of any key" in missing(), missing)
    cluster.start_missing()


@pytest.mark.virtual
def test_no_write_waits_for_a_hung_datanode(clusters, note):
    """Each of six datanodes hangs in turn, and never becomes stale. No write waits for the timeout of 30 s."""
    settings = SETTINGS | {"ozone.scm.ec.pipeline.minimum": 1, "ozone.scm.ec.pipeline.per.volume.factor": 0}
    cluster = machines(clusters, settings, 6, on_images=False)
    cluster.begin(6)
    objects, seconds = Objects(cluster), []
    objects.start_gateway()
    use_erasure_coding(cluster)
    objects.put([3 * CELL])
    for name in cluster.datanodes:
        cluster.processes[name].child.send_signal(signal.SIGSTOP)
        for _ in range(3):
            began = time.monotonic()
            objects.put([3 * CELL])
            seconds.append(round(time.monotonic() - began, 1))
            assert seconds[-1] < 20, f"a write waited for {name}; the writes took {seconds} s"
        cluster.processes[name].child.send_signal(signal.SIGCONT)
    note(f"{objects.verify()}; the writes took {seconds} s")
