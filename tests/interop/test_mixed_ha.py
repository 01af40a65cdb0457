"""Three Java OMs or SCMs are replaced by Ozonide's one by one on their directories, and then back, while the Java client writes."""

import time
from collections.abc import Callable

import pytest

from tests.harness.cluster import SCM_SERVICE
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ports import listens
from tests.interop.deployment import NO_DELETION, Mixed
from tests.interop.shell import HERE, Shell, connect, connect_as
from tests.interop.writer import Writer

BUCKET = "/members/keys"
KEY_SIZES = (20_000, 0, 300_000)
KEYS_PER_LEADER = 15
READY_SECONDS_MAX = 300
WRITE_SECONDS_MAX = 240
ROWS_MAX = 1_000_000
SETTINGS = {"hdds.datanode.volume.min.free.space": "500MB", "ozone.scm.block.size": "16MB"} | NO_DELETION

# Each member writes these rows for itself, so they are not compared.
OWN_ROWS = {b"/s3v"}
# Each Ozonide OM derives these tables for itself, and they go stale when a Java OM takes over its directory (docs/reference/on-disk.md).
DERIVED_TABLES = {"usageTable", "containerKeyTable"}
LEFT_OUT = {
    # These protobuf fields may differ between members, some of them on purpose (docs/reference/differences.md).
    # Java forgets the owner of a directory that is renamed.
    "directoryTable": [(9,)],
    # Java subtracts usage for deleted directories that it has never added.
    "bucketTable": [(22,)],
    # This is the update id of keys that are deleted in a batch.
    "deletedTable": [(1, 15)],
    # Each SCM has these from its own clock and from datanodes: the used bytes, the number of keys, a time, and the sequence id.
    "containers": [(4,), (5,), (6,), (9,)],
    # These fields concern the leader of a pipeline.
    "pipelines": [(6,), (100,), (101,)],
}


def varint(data, at):
    value = shift = 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        shift += 7
        if byte < 128:
            return value, at


def without(data, paths):
    """A protobuf message without some fields, each named by the numbers on the way to it."""
    kept, at = [], 0
    while at < len(data):
        begin = at
        tag, at = varint(data, at)
        number, wire = tag >> 3, tag & 7
        inner = [path[1:] for path in paths if path[0] == number]
        if wire == 2:
            length, at = varint(data, at)
            body, at = data[at : at + length], at + length
            if inner and () not in inner:
                kept.append((number, without(body, inner)))
                continue
        elif wire == 0:
            _, at = varint(data, at)
        else:
            at += 8 if wire == 1 else 4
        if () not in inner:
            kept.append((number, data[begin:at]))
    # The fields are sorted because Java may write them in another order. The sort is stable, so lists keep their order.
    return tuple(sorted(kept, key=lambda field: field[0]))


def rows(java: Shell, member: str, service: str) -> dict[tuple[str, bytes], object]:
    """The rows of a stopped member, without those parts in which members may differ."""
    found = {}
    for line in java.run(f"{HERE}/Rows.java {java.cluster.root}/data/{member}/{service}.db {ROWS_MAX}").splitlines():
        table, *row = line.split("\t")
        if not row or table in DERIVED_TABLES:
            continue
        key, value = map(bytes.fromhex, row)
        if key not in OWN_ROWS and not key.startswith(b"#"):
            found[table, key] = without(value, LEFT_OUT[table]) if table in LEFT_OUT else value
    return found


def scm_id(ours: Shell, name: str) -> str:
    port = read_site(ours.cluster.conf)[f"ozone.scm.ratis.port.{SCM_SERVICE}.{name}"]
    roles = [line.split(":") for line in ours.attempt("admin scm roles").out.splitlines()]
    return next((role[3] for role in roles if len(role) > 3 and role[1] == port), name)


def replace_and_make_leader(cluster: Mixed, ours: Shell, name: str, service: str) -> None:
    cluster.swap(name)
    address = cluster.address_of(name) if service == "om" else cluster.scm_address(name)
    cluster.wait_for(name, lambda: listens(address), cluster.processes[name])
    ours.retry(f"admin {service} transfer -n {name if service == 'om' else scm_id(ours, name)}", READY_SECONDS_MAX)


def write_all_kinds_of_rows(java: Shell, volume: str) -> None:
    """Writes directories, renames, deletions, ACLs, quotas, multipart uploads, open keys and an S3 secret."""
    root, om = f"/{volume}", java.cluster.om
    for line in (
        f"sh volume create {root}",
        f"sh bucket create {root}/tree",
        f"sh bucket create --layout OBJECT_STORE {root}/flat",
        f"fs -mkdir -p ofs://{om}{root}/tree/a/b",
        f"fs -mv ofs://{om}{root}/tree/a ofs://{om}{root}/tree/c",
        f"sh key put {root}/tree/c/file file",
        f"sh key put {root}/flat/one file",
        f"sh key put {root}/flat/one file",
        f"sh key rename {root}/flat one two",
        f"sh key put {root}/flat/three file",
        f"sh key delete {root}/flat/three",
        f"fs -mkdir -p ofs://{om}{root}/tree/gone/x",
        f"fs -rm -r -skipTrash ofs://{om}{root}/tree/gone",
        f"sh bucket setquota {root}/flat --space-quota 1GB",
        f"sh key addacl {root}/flat/two -a user:somebody:rw",
        f"sh volume addacl {root} -a group:some:r",
    ):
        java.run(line)
    for verb, upload in (("begin", "1"), ("finish", "1"), ("begin", "2")):
        java.multipart_uploads(verb, volume, upload, "tree", "flat")


@pytest.mark.parametrize("service", ["om", "scm"])
def test_java_and_ozonide_members_replicate_the_same_rows(
    clusters: Clusters, pytestconfig: pytest.Config, note: Callable[[str], None], service: str
) -> None:
    """Each new member leads for a while. No put fails, and every acknowledged key reads back."""
    cluster = Mixed(clusters.binary, clusters.root, SETTINGS, **{f"{service}s": 3})
    members = cluster.oms if service == "om" else cluster.scms
    cluster.java = set(members)
    clusters.start(cluster)
    java, ours = connect(clusters, cluster, "java"), connect(clusters, cluster, "ours")
    (ours.work / "file").write_text("hello\n")
    for line in ("sh volume create /members", f"sh bucket create {BUCKET} --layout OBJECT_STORE", f"sh key put {BUCKET}/first file"):
        ours.retry(line, READY_SECONDS_MAX)

    with Writer(connect(clusters, cluster, "java"), f"{BUCKET}/k", KEY_SIZES, pause=0.1) as writer:
        writer.await_keys(3, WRITE_SECONDS_MAX)
        for number, name in enumerate((members * 2)[: pytestconfig.option.replacements]):
            began, failed = time.monotonic(), len(writer.failed)
            replace_and_make_leader(cluster, ours, name, service)
            write_all_kinds_of_rows(java, f"members-{number}")
            writer.await_keys(KEYS_PER_LEADER, WRITE_SECONDS_MAX)
            assert not writer.failed[failed:], cluster.describe(name)
            note(f"{cluster.describe(name)} leads; slowest put {writer.slowest_put_seconds(began):.1f} s")
    writer.verify(java)

    # The last changes must reach every member before it stops.
    time.sleep(10)
    cluster.check_alive()
    cluster.stop()
    first, *others = (rows(connect_as(clusters, cluster, "java"), member, service) for member in members)
    for member, other in zip(members[1:], others):
        differing = sorted(row for row in first.keys() | other.keys() if first.get(row) != other.get(row))
        shown = "\n".join(f"{row}\n  {first.get(row)!s:.400}\n  {other.get(row)!s:.400}" for row in differing[:5])
        assert not differing, f"{len(differing)} rows of {members[0]} and {member} differ:\n{shown}"
    note(f"{len(writer.acknowledged)} keys read back, {len(first)} rows compared")
    cluster.start()
