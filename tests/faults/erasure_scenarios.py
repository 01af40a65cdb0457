"""Scenarios with buckets of rs-3-2-1024k."""

import contextlib
import dataclasses
import json
import pathlib
import random
import re
import shutil
import signal
import time
from collections.abc import Iterator

from tests.faults.power_scenarios import Clients
from tests.harness import clients
from tests.harness.machines import BUCKET, Machines, machines
from tests.harness.objects import S3_BUCKET, Objects, digest
from tests.harness.operated import SECURE
from tests.harness.options import Options

CELL = 1 << 20
# Around the borders of cells and stripes, and beyond the first PutBlock.
SIZES = [5, 100_000, CELL, CELL + 1, 3 * CELL - 1, 3 * CELL, 4_294_304, 19 * CELL + 1]
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
DATANODES = 7
SETTINGS: dict[str, object] = {"ozone.scm.ec.pipeline.minimum": 2, "ozone.scm.heartbeat.thread.interval": "1s"}
# Java daemons start slowly, and run their replication manager by these timers.
JAVA_SETTINGS: dict[str, object] = {
    "ozone.scm.stale.node.interval": "20s",
    "ozone.scm.dead.node.interval": "40s",
    "hdds.scm.replication.under.replicated.interval": "2s",
    "hdds.scm.replication.over.replicated.interval": "2s",
    "ozone.scm.pipeline.creation.auto.factor.one": "false",
    "ozone.scm.datanode.pipeline.limit": 1,
}


def use_erasure_coding(daemons: Machines) -> None:
    daemons.await_registration(*daemons.datanodes)
    for bucket in (BUCKET, f"/s3v{S3_BUCKET}"):
        daemons.admin.run("sh", "bucket", "set-replication-config", bucket, *EC)


def begin(daemons: Machines) -> Objects:
    daemons.begin(DATANODES)
    objects = Objects(daemons)
    objects.start_gateway()
    use_erasure_coding(daemons)
    return objects


def holders(daemons: Machines) -> dict[int, dict[int, str]]:
    """For each erasure-coded container with blocks, the running datanode that has each replica index closed."""
    listed = daemons.admin.query("container", "list", "--all", *EC)
    found = {row["containerID"]: daemons.admin.replicas(row["containerID"]) for row in listed}
    return {
        id: {row["replicaIndex"]: name for name, row in replicas.items() if row["state"] == "CLOSED" and name in daemons.processes}
        for id, replicas in found.items()
        if len(replicas) >= 3 and any(row["keyCount"] for row in replicas.values())
    }


def await_complete(daemons: Machines) -> None:
    def is_complete() -> bool:
        daemons.admin.close_containers()
        found = holders(daemons)
        return bool(found) and all(len(indexes) == 5 for indexes in found.values())

    daemons.until("every replica index is closed on a running datanode", is_complete, lambda: holders(daemons))


def lose(daemons: Machines, *names: str) -> None:
    for name in names:
        daemons.processes.pop(name).kill()


def reconstruct_and_depend_on_it(daemons: Machines, objects: Objects, lost: list[str]) -> str:
    """Two datanodes are lost for good. After the reconstruction, two more are. Replicated objects need not survive that."""
    await_complete(daemons)
    lose(daemons, *lost)
    objects.verify()
    await_complete(daemons)
    objects.verify()
    for names in (objects.files, objects.s3_objects):
        for name in [name for name in names if not name.startswith("java") and int(name.rsplit("-", 1)[1]) <= 65_536]:
            del names[name]
    lose(daemons, *[name for name in daemons.datanodes if name in daemons.processes][:2])
    return objects.verify()


def power_cut(options: Options) -> str:
    """All machines lose power under load. Afterwards two datanodes are lost for good, and then two more."""
    with machines(options, SETTINGS, DATANODES) as daemons, contextlib.ExitStack() as cleanup:
        daemons.begin(DATANODES)
        writers = Clients(daemons)
        cleanup.callback(writers.kill_java)
        # Erasure-coded keys have no hsync.
        writers.steps, writers.hsynced = writers.steps[:3], None
        use_erasure_coding(daemons)
        writers.write_every_size()
        with writers.load():
            daemons.cut_power(*daemons.processes)
        daemons.up(*daemons.managers, *daemons.datanodes)
        writers.objects.start_gateway()
        daemons.until("SCM leaves safe mode", daemons.is_out_of_safe_mode)
        writers.verify()
        return reconstruct_and_depend_on_it(daemons, writers.objects, random.Random(options.seed).sample(daemons.datanodes, 2))


def secure(options: Options) -> str:
    """Reconstruction works with TLS and tokens."""
    with machines(options, SETTINGS, DATANODES, on_images=False) as daemons:
        daemons.admin.run("keys", "new", daemons.root / "cluster.keys")
        for conf in (daemons.root / "conf").iterdir():
            daemons.configure(conf.name, SECURE | {"ozonide.security.key.file": daemons.root / "cluster.keys", "ozonide.login.principal": "admin"})
        daemons.begin(DATANODES)
        daemons.await_registration(*daemons.datanodes)
        daemons.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
        objects = Objects(daemons)
        objects.put(SIZES)
        return reconstruct_and_depend_on_it(daemons, objects, ["dn6", "dn7"])


class Mixed(Machines):
    """The daemons named in `java` are those of Java Ozone."""

    java: tuple[str, ...] = ()

    def program(self, name: str) -> pathlib.Path | str:
        return clients.JAVA if name in self.java else self.binary


@contextlib.contextmanager
def mixed(options: Options, *java: str) -> Iterator[Mixed]:
    clients.require_java()
    daemons = Mixed(dataclasses.replace(options, ha=False), DATANODES, SETTINGS | JAVA_SETTINGS)
    daemons.java = java
    try:
        yield daemons
    finally:
        daemons.kill()


def read_with_java(objects: Objects, java: clients.JavaClient) -> None:
    back = objects.work / "java-back"
    for name, expected in objects.files.items():
        answer = java(["sh", "key", "get", "--force", f"{BUCKET}/{name}", str(back)])
        assert answer.code == 0 and digest(back.read_bytes()) == expected, f"the Java client failed to read {name}: {answer.err[-300:]}"


def beside_java(options: Options, java_daemons: tuple[str, ...]) -> str:
    """Both clients write to five datanodes of both kinds. Two are lost, and one new datanode of each kind replaces one of them."""
    with mixed(options, *java_daemons) as daemons, contextlib.ExitStack() as cleanup:
        first, spare = daemons.datanodes[:5], daemons.datanodes[5:]
        daemons.begin(len(first))
        daemons.await_registration(*first)
        daemons.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
        objects = Objects(daemons)
        java = clients.JavaClient(daemons.conf, objects.work)
        cleanup.callback(java.process.kill)
        objects.put([size for size in SIZES if size > 65_536])
        for size in SIZES:
            objects.put_java(java, size)
        read_with_java(objects, java)
        await_complete(daemons)
        lose(daemons, "dn1", "dn2")
        objects.verify()
        for count, name in enumerate(spare, 4):
            daemons.up(name)
            daemons.until(
                f"{name} has reconstructed a replica of every container",
                lambda count=count: all(len(indexes) == count for indexes in holders(daemons).values()),
                lambda: holders(daemons),
            )
        lose(daemons, "dn3", "dn5")
        read_with_java(objects, java)
        return objects.verify()


def java_datanodes(options: Options) -> str:
    """Java and Ozonide clients read each other's keys, and the datanodes reconstruct from each other, under Ozonide's SCM."""
    return beside_java(options, ("dn4", "dn7"))


def java_scm(options: Options) -> str:
    """The same under a Java SCM."""
    return beside_java(options, ("scm1", "dn4", "dn7"))


def s3(options: Options) -> str:
    """Objects and multipart uploads through S3 survive four datanodes, two at a time; `fsck` agrees with the namespace."""
    with machines(options, SETTINGS, DATANODES, on_images=False) as daemons:
        objects = begin(daemons)
        objects.put_s3_multipart()
        for size in SIZES:
            objects.put_s3(size)
        listing = objects.s3("GET", "?list-type=2")
        assert listing.count(b"STANDARD_IA") == len(objects) - 1, f"only the smallest object is replicated: {listing!r}"
        daemons.admin.run("admin", "fsck")
        return reconstruct_and_depend_on_it(daemons, objects, ["dn6", "dn7"])


def conversion(options: Options) -> str:
    """A job goes on after a power cut of all machines. A lifecycle rule converts the objects of S3. No block is left over."""
    settings = SETTINGS | {
        "ozonide.om.conversion.grace.period": "1s",
        "ozonide.s3.lifecycle.day": "2s",
        "ozone.block.deleting.service.interval": "2s",
    }
    with machines(options, settings, DATANODES) as daemons:
        daemons.begin(DATANODES)
        daemons.await_registration(*daemons.datanodes)
        objects = Objects(daemons)
        objects.start_gateway()
        objects.put(SIZES)
        objects.put_s3_multipart()
        for size in SIZES:
            objects.put_s3(size)
        listing = objects.s3("GET", "?list-type=2")

        def status() -> dict:
            return json.loads(daemons.admin.run("sh", "bucket", "convert", BUCKET, "--status", "--json"))

        daemons.admin.run("sh", "bucket", "convert", BUCKET, *EC, "--bandwidth", "3MB")
        daemons.until("a key is converted", lambda: status()["converted"]["keys"] > 0)
        assert status()["state"] == "RUNNING", f"the job has not kept its bandwidth: {status()}"
        daemons.cut_power(*daemons.processes)
        daemons.up(*daemons.managers, *daemons.datanodes)
        objects.start_gateway()
        daemons.until("the job finishes", lambda: status()["state"] == "FINISHED", status)
        assert status()["converted"] == {"keys": len(SIZES) - 1, "bytes": sum(SIZES[1:])}, f"the progress is wrong: {status()}"

        rule = b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></Filter>"
        rule += b"<Transition><Days>1</Days><StorageClass>STANDARD_IA</StorageClass></Transition></Rule></LifecycleConfiguration>"
        objects.s3("PUT", "?lifecycle", rule)
        daemons.until("the objects transition", lambda: objects.s3("GET", "?list-type=2").count(b"STANDARD_IA") == len(objects.s3_objects) - 1)
        assert objects.s3("GET", "?list-type=2").replace(b"STANDARD_IA", b"STANDARD") == listing, "a transition has changed more than the class"

        def fsck() -> dict:
            daemons.admin.close_containers()
            return json.loads(daemons.admin.attempt("admin", "fsck", "--json").stdout)

        daemons.until("fsck finds nothing", lambda: fsck()["status"] == "HEALTHY", fsck)
        return reconstruct_and_depend_on_it(daemons, objects, ["dn6", "dn7"])


def conversion_without_sync(options: Options) -> str:
    """Datanodes do not sync chunks. Keys that became replicated survive a power cut right afterwards, as they did before."""
    with machines(options, SETTINGS | {"hdds.container.chunk.write.sync": "false"}, DATANODES) as daemons:
        objects = begin(daemons)
        objects.put(SIZES)
        replicated = ("--type", "RATIS", "--replication", "THREE")
        daemons.admin.run("sh", "bucket", "convert", BUCKET, *replicated, "--wait")
        daemons.cut_power(*daemons.processes)
        daemons.up(*daemons.managers, *daemons.datanodes)
        objects.start_gateway()
        daemons.until("SCM leaves safe mode", daemons.is_out_of_safe_mode)
        return objects.verify()


def hung_datanode(options: Options) -> str:
    """Each of six datanodes hangs in turn, and never becomes stale. No write waits for the timeout of 30 s."""
    settings = SETTINGS | {
        "ozone.scm.ec.pipeline.minimum": 1,
        "ozone.scm.ec.pipeline.per.volume.factor": 0,
        "ozone.scm.stale.node.interval": "5m",
        "ozone.scm.dead.node.interval": "10m",
    }
    with machines(options, settings, 6, on_images=False) as daemons:
        daemons.begin(6)
        objects, seconds = Objects(daemons), []
        objects.start_gateway()
        use_erasure_coding(daemons)
        objects.put([3 * CELL])
        for name in daemons.datanodes:
            daemons.processes[name].child.send_signal(signal.SIGSTOP)
            for _ in range(3):
                began = time.monotonic()
                objects.put([3 * CELL])
                seconds.append(round(time.monotonic() - began, 1))
                assert seconds[-1] < 20, f"a write waited for {name}; the writes took {seconds} s"
            daemons.processes[name].child.send_signal(signal.SIGCONT)
        return f"{objects.verify()}; the writes took {seconds} s"


@contextlib.contextmanager
def one_container(options: Options, datanodes: int, settings: dict[str, object] | None = None) -> Iterator[tuple[Machines, Objects, int]]:
    """A cluster with eight keys of one stripe in one open container."""
    single = {"ozone.scm.ec.pipeline.minimum": 1, "ozone.scm.ec.pipeline.per.volume.factor": 0}
    with machines(options, SETTINGS | single | (settings or {}), datanodes, on_images=False) as daemons:
        daemons.begin(datanodes)
        daemons.await_registration(*daemons.datanodes)
        daemons.admin.run("sh", "bucket", "set-replication-config", BUCKET, *EC)
        objects = Objects(daemons)
        objects.put([3 * CELL] * 8)
        [container] = daemons.admin.query("container", "list", "--all", *EC)
        yield daemons, objects, container["containerID"]


def directories(daemons: Machines, container: int) -> dict[int, tuple[str, pathlib.Path]]:
    """The running datanode and the directory of each replica index."""
    found = {}
    for name in set(daemons.datanodes) & daemons.processes.keys():
        for descriptor in (daemons.root / "data" / name).glob(f"**/current/*/{container}/metadata/{container}.container"):
            found[int(re.search(r"^replicaIndex: (\d+)", descriptor.read_text(), re.MULTILINE)[1])] = name, descriptor.parents[1]
    return found


def flip_bit(directory: pathlib.Path, key: int) -> None:
    file = sorted(directory.glob("chunks/*.block"))[key]
    data = bytearray(file.read_bytes())
    data[0] ^= 1
    file.write_bytes(data)


def await_blocks(daemons: Machines, container: int, state: str, indexes: int, blocks: int) -> None:
    """So many replica indexes on running datanodes are in this state with so many blocks."""

    def look() -> dict[str, tuple[int, str, int]]:
        replicas = daemons.admin.replicas(container).items()
        return {name: (row["replicaIndex"], row["state"], row["keyCount"]) for name, row in replicas if name in daemons.processes}

    daemons.until(
        f"{indexes} replica indexes are {state} with {blocks} blocks",
        lambda: len({index for index, *rest in look().values() if rest == [state, blocks]}) == indexes,
        look,
    )


def replace(daemons: Machines, *names: str) -> None:
    """By empty datanodes at the same addresses."""
    lose(daemons, *names)
    for name in names:
        shutil.rmtree(daemons.root / "data" / name)
    daemons.up(*names)


def replaced_datanodes(options: Options) -> str:
    """Two datanodes are replaced at their addresses while a client writes to their old ids. The keys then depend on the new ones."""
    timings = {"ozone.scm.stale.node.interval": "15s", "ozone.scm.dead.node.interval": "20s"}
    with one_container(options, 5, timings) as (daemons, objects, container):
        before = directories(daemons, container)
        replace(daemons, before[1][0], before[2][0])
        daemons.until("the new datanodes register", lambda: len(daemons.admin.query("datanode", "list", "--json")) == 7)
        # It may fail until the old ids are stale.
        with contextlib.suppress(RuntimeError):
            objects.put([3 * CELL])
        daemons.until("SCM finds the old ids dead", lambda: str(daemons.admin.query("datanode", "list", "--json")).count("DEAD") == 2)
        await_blocks(daemons, container, "CLOSED", 5, 8)
        await_complete(daemons)
        lose(daemons, before[3][0], before[4][0])
        return objects.verify()


def empty_replica(options: Options) -> str:
    """A datanode starts with a CLOSED replica without blocks, as earlier releases left one. No datanode is free."""
    with one_container(options, 5) as (daemons, objects, container):
        await_complete(daemons)
        before = directories(daemons, container)
        name, directory = before[1]
        descriptor = directory / "metadata" / f"{container}.container"
        text = descriptor.read_text()
        daemons.admin.run("admin", "replicationmanager", "stop")
        replace(daemons, name)
        daemons.until("the new datanode registers", lambda: len(daemons.admin.query("datanode", "list", "--json")) == 6)
        daemons.down(name)
        (directory / "chunks").mkdir(parents=True)
        descriptor.parent.mkdir()
        descriptor.write_text(text)
        daemons.up(name)
        daemons.until("SCM finds the old id dead", lambda: "DEAD" in str(daemons.admin.query("datanode", "list", "--json")))
        await_blocks(daemons, container, "CLOSED", 1, 0)
        explained = daemons.admin.run("admin", "container", "info", container, "--explain")
        assert "It is UNDER_REPLICATED" in explained, f"the empty replica counts: {explained}"
        daemons.admin.run("admin", "replicationmanager", "start")
        await_blocks(daemons, container, "CLOSED", 5, 8)
        lose(daemons, before[2][0], before[3][0])
        return objects.verify()


def bit_errors_without_spare(options: Options) -> str:
    """Of five datanodes one is dead, and two have a bit error each. A reader finds one, and a requested scan the other."""
    with one_container(options, 5, {"ozone.client.verify.checksum": "false"}) as (daemons, objects, container):
        daemons.configure(daemons.conf.name, {"ozone.client.verify.checksum": "true"})
        await_complete(daemons)
        before = directories(daemons, container)
        files = [file for index in (1, 5) for file in before[index][1].glob("chunks/*.block")]
        intact = {file: digest(file.read_bytes()) for file in files}

        def corrupt() -> int:
            return sum(digest(file.read_bytes()) != intact[file] for file in files)

        lose(daemons, before[3][0])
        daemons.until("SCM finds it dead", lambda: before[3][0] not in daemons.admin.replicas(container))
        flip_bit(before[1][1], 0)
        flip_bit(before[5][1], 4)
        objects.verify()
        daemons.until("the cell that the reader reported is repaired", lambda: corrupt() <= 1)
        scan = daemons.admin.attempt("admin", "container", "scan", "--wait", container)
        assert scan.stdout.count(": HEALTHY;") >= 3 and scan.returncode == ("CORRUPT" in scan.stdout), f"the scan failed: {scan}"
        daemons.until("both cells are repaired", lambda: corrupt() == 0)
        await_blocks(daemons, container, "CLOSED", 4, 8)
        lose(daemons, before[2][0])
        return objects.verify()


def bit_errors_in_sources(options: Options) -> str:
    """One datanode is dead, and three of the other four replicas are known to be corrupt, each in another key."""
    with one_container(options, 6) as (daemons, objects, container):
        await_complete(daemons)
        before = directories(daemons, container)
        daemons.admin.run("admin", "replicationmanager", "stop")
        for index in (1, 2, 4):
            flip_bit(before[index][1], index)
        assert daemons.admin.attempt("admin", "container", "scan", "--wait", container).returncode == 1, "the scan found nothing"
        lose(daemons, before[3][0])
        daemons.until("SCM finds it dead", lambda: before[3][0] not in daemons.admin.replicas(container))
        daemons.admin.run("admin", "replicationmanager", "start")
        await_blocks(daemons, container, "CLOSED", 5, 8)
        lose(daemons, before[4][0], before[5][0])
        return objects.verify()


def undecodable_block(options: Options) -> str:
    """Two datanodes are dead and a third has a bit error. The other keys are rebuilt, and the last once a datanode returns."""
    with one_container(options, 7) as (daemons, objects, container):
        await_complete(daemons)
        before = directories(daemons, container)
        flip_bit(before[4][1], 7)
        lose(daemons, before[1][0], before[2][0])
        await_blocks(daemons, container, "UNHEALTHY", 2, 7)
        explained = daemons.admin.run("admin", "container", "info", container, "--explain")
        assert "1 undecodable blocks" in explained and "It is UNHEALTHY" in explained, f"the loss is not reported: {explained}"
        daemons.up(before[1][0])
        await_blocks(daemons, container, "CLOSED", 5, 8)
        lose(daemons, before[3][0], before[5][0])
        return objects.verify()


REPAIRS = (replaced_datanodes, empty_replica, bit_errors_without_spare, bit_errors_in_sources, undecodable_block)
ALL = (power_cut, conversion, conversion_without_sync, hung_datanode, secure, s3, *REPAIRS, java_datanodes, java_scm)
