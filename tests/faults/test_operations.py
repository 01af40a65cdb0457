"""Operates an HA cluster on three machines in namespaces, with host names, default ports and default timings. Needs root."""

import contextlib
import re
import shutil
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

import pytest

from tests.faults.local_run import LocalRun
from tests.harness import hosts, logs
from tests.harness.deployed import (
    GATEWAY,
    GATEWAY_MACHINE,
    MACHINES,
    daemons_of,
    deployed,
    machine_of,
)
from tests.harness.machines import BUCKET
from tests.harness.operated import SHUTDOWN_SECONDS_MAX, SIZES, remove, seconds_of

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

HEARTBEAT_SECONDS = 30
STATUS_SECONDS_MAX = 3
ROLES_SECONDS_MAX = 20
# The Ozone Managers compare their digests several times in this period.
COMPARISON_SECONDS = 10
FULL_SECONDS = 80
LOG_LINES_PER_SECOND_MAX = 2
BY_HOST_NAME = {"hdds.datanode.use.datanode.hostname": "true"}


def is_live(address: str) -> bool:
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/health/live", timeout=5).status == 200
    except OSError:
        return False


@contextlib.contextmanager
def repeating(*writes: Callable[[], None]) -> Iterator[list[str]]:
    """Repeats each write in a thread of its own, and collects the errors."""
    errors: list[str] = []
    stopped = threading.Event()

    def repeat(write: Callable[[], None]) -> None:
        while not stopped.wait(0.5):
            try:
                write()
            except RuntimeError as error:
                errors.append(f"{time.strftime('%T')} {error}")

    threads = [threading.Thread(target=repeat, args=[write], daemon=True) for write in writes]
    for thread in threads:
        thread.start()
    try:
        yield errors
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


def test_a_local_cluster_becomes_and_stays_secure(clusters):
    """`ozone local run` with three OMs and three SCMs is restarted with --secure, and stays secure without it."""
    source = clusters.root / "source"
    source.write_text("written while open")
    clusters.enter_context(clusters.enter_context(hosts.network(clusters.root / "hosts", [])).entered())
    local = clusters.add(LocalRun(clusters.binary, clusters.root, {}))
    for start, flags in enumerate(([], ["--secure"], [])):
        local.stop()
        local.start(*flags)
        if start == 0:
            local.admin.run("fs", "-mkdir", "-p", BUCKET)
        local.admin.run("sh", "key", "put", f"{BUCKET}/key{start}", source)
        assert local.admin.run("sh", "key", "cat", f"{BUCKET}/key0") == source.read_text(), "the key has wrong bytes"
        anonymous = local.admin.attempt("-D", "ozonide.security.key.file=", "-D", "ozone.security.enabled=false", "sh", "volume", "list")
        assert bool(anonymous.returncode) == (start > 0), f"without a key after start {start}: {anonymous}"


def test_a_lost_primordial_scm_is_replaced(clusters, note):
    """The SCM of ozone.scm.primordial.node.id loses its directories, and is replaced like any other."""
    cluster = deployed(clusters, {"ozone.scm.primordial.node.id": "scm1"}).start_with_objects()
    cluster.wipe("scm1")
    advice = cluster.on("scm1", "scm", fails=True)
    assert "--bootstrap" in advice, f"an empty member is advised: {advice}"
    cluster.leader("scms")
    cluster.replace("scm1")
    cluster.verify()
    roles = cluster.admin.run("admin", "scm", "roles")
    assert len(roles.splitlines()) == 3, roles
    cluster.crash("scm1")
    cluster.write_to_new_containers()
    note(cluster.objects.verify())


def test_the_s3_volume_raises_no_divergence_alarm(clusters, note):
    """Changes to the volume s3v raise no divergence alarm: in a new cluster, after a crash, and on replaced members."""
    cluster = deployed(clusters).start_with_objects(secure=False)

    def change(bucket: str) -> None:
        cluster.await_ready(*cluster.oms)
        cluster.admin.run("sh", "bucket", "create", f"/s3v/{bucket}")
        time.sleep(COMPARISON_SECONDS)
        alarms = [line for name in cluster.oms for line in cluster.log(name).splitlines() if "volumeTable" in line]
        assert not alarms, f"{bucket}: {alarms[:3]}"

    change("new")
    cluster.kill()
    cluster.up(*daemons_of(*MACHINES))
    change("restarted")
    for name in ("om2", "om3"):
        cluster.wipe(name)
        cluster.replace(name)
        change(f"replaced-{name}")
    note(cluster.verify())


def test_datanodes_register_with_full_host_names(clusters, note):
    """As in Kubernetes, datanodes are addressed by name, and a short name resolves only on its own machine."""
    cluster = deployed(clusters, BY_HOST_NAME)
    cluster.network.short_names_resolve = False
    cluster.network.write_hosts()
    cluster.start_with_objects()
    cluster.require_full_host_names()
    cluster.add_gateway()
    note(cluster.verify())


def test_an_unresolvable_datanode_is_named_and_joins_later(clusters, note):
    """A Raft peer whose name does not resolve is named in the logs and by `pipeline list --explain`; it joins once it resolves."""
    cluster = deployed(clusters, BY_HOST_NAME)
    for name in cluster.datanodes:
        cluster.configure(name, {"hdds.datanode.hostname": f"{machine_of(name)}.pods.test"})
    cluster.start_new()
    failure = re.compile(r"^(?=.*m\d\.pods\.test)(?=.*(resol|look ?up|dns))", re.IGNORECASE | re.MULTILINE)

    def explanation() -> str:
        return cluster.admin.run("admin", "pipeline", "list", "--explain")

    cluster.until("a datanode logs the name", lambda: any(failure.search(cluster.log(name)) for name in cluster.datanodes))
    cluster.until("--explain has the name", lambda: failure.search(explanation()), explanation)
    cluster.network.write_hosts(f"{cluster.network.addresses[machine]} {machine}.pods.test" for machine in MACHINES)
    cluster.create_bucket()
    note(cluster.verify())


def test_a_stopped_cluster_starts_with_other_addresses(clusters, note):
    """A secure cluster is stopped, and starts with the same host names and other IP addresses."""
    cluster = deployed(clusters).start_with_objects()
    cluster.add_gateway()
    cluster.stop()
    for machine in (*MACHINES, GATEWAY_MACHINE):
        cluster.network.change_address(machine)
    cluster.up(*daemons_of(*MACHINES), GATEWAY)
    read = seconds_of(cluster.objects.verify)
    written = read + seconds_of(lambda: cluster.objects.put(SIZES))
    note(f"read after {read:.0f} s, written after {written:.0f} s; {cluster.verify()}")


def test_machines_change_their_addresses_in_turn(clusters, note):
    """One machine after the other restarts with another IP address, while the others and the gateway keep running."""
    cluster = deployed(clusters).start_with_objects()
    cluster.add_gateway()
    for machine in MACHINES:
        cluster.down(*daemons_of(machine))
        cluster.network.change_address(machine)
        cluster.up(*daemons_of(machine))
        cluster.verify()
        cluster.objects.put_s3(10_000)
    note(cluster.verify())


def test_writes_resume_soon_after_a_full_disk_has_room(clusters, note):
    """A small data disk is full for 80 s. Writes resume soon after space is freed."""
    cluster = deployed(clusters, {"ozonide.scm.pipeline.degraded.enabled": "false"})
    for name in daemons_of(*MACHINES):
        cluster.configure(name, {"ozone.metadata.dirs": cluster.root / "metadata" / machine_of(name)})
    cluster.mount_disks(clusters, 400 << 20)
    cluster.start_with_objects(secure=False)
    cluster.add_gateway(secure=False)
    cluster.objects.put([20 << 20] * 8)
    cluster.expect_errors(*(f"^dn2: .*{error}" for error in logs.DISK_FULL))
    cluster.disks.fill("m2", 0)
    with repeating(lambda: cluster.objects.put_s3(300_000)) as errors:
        time.sleep(FULL_SECONDS)
        cluster.await_problem(cluster.host("dn2"), "full")
    cluster.disks.empty("m2")
    waited = seconds_of(lambda: cluster.until("a write succeeds", lambda: cluster.objects.put_s3(300_000) is None))
    assert waited < HEARTBEAT_SECONDS, f"writes resumed after {waited:.0f} s"
    for _ in range(20):
        cluster.objects.put_s3(300_000)
    reported = [line for line in errors + cluster.log(GATEWAY).splitlines() if "space" in line]
    assert any(cluster.host("dn2") in line for line in reported), f"no error names the full datanode: {reported[-1:] or errors[-1:]}"
    note(f"writes resumed after {waited:.0f} s; {cluster.verify()}")


def test_key_rotation_under_load_fails_no_request(clusters, note):
    """The cluster key is replaced as the manual says, machine by machine, and no request of two writers fails."""
    cluster = deployed(clusters).start_with_objects()
    cluster.add_gateway()
    user_keys, new_keys = cluster.root / "admin.keys", cluster.root / "new.keys"

    def issue_user_key() -> None:
        cluster.on("om1", "keys", "give", "admin", "-o", cluster.root / "issued.keys")
        (cluster.root / "issued.keys").replace(user_keys)

    issue_user_key()
    former_keys = shutil.copy(user_keys, cluster.root / "former.keys")
    cluster.configure("client", {"ozonide.security.key.file": user_keys})
    cluster.admin.run("keys", "new", new_keys)
    for content in (new_keys.read_text() + cluster.key_file.read_text(), new_keys.read_text()):
        cluster.key_file.write_text(content)
        with repeating(lambda: cluster.objects.put([10_000]), lambda: cluster.objects.put_s3(10_000)) as errors:
            for machine in MACHINES:
                cluster.restart(*daemons_of(machine))
                cluster.await_ready(*daemons_of(machine))
                cluster.until("status is clean", lambda: not cluster.problems(), cluster.problems)
        assert not errors, f"{len(errors)} writes failed: {errors[:3]}"
        cluster.restart(GATEWAY)
        cluster.await_ready(GATEWAY)
        issue_user_key()
    denied = cluster.admin.attempt("-D", f"ozonide.security.key.file={former_keys}", "sh", "volume", "list")
    assert denied.returncode and re.search("not known|unknown", denied.stderr), f"with the former key: {denied.stderr}"
    note(cluster.verify())


def test_roles_and_status_name_failed_members(clusters, note):
    """`roles` and `status` name the members of a machine that is off, and respond without a quorum."""
    cluster = deployed(clusters).start_with_objects()
    for machine, expected in (("m1", r"m1\.example\.com.*down"), ("m2", "no leader")):
        cluster.switch_off(machine)
        cluster.await_problem(f"om{machine[-1]}", "down")
        time.sleep(SHUTDOWN_SECONDS_MAX)
        for service in ("om", "scm"):
            done = cluster.admin.attempt("admin", service, "roles", seconds=ROLES_SECONDS_MAX)
            output = done.stdout + done.stderr
            assert re.search(expected, output, re.IGNORECASE), f"{service} roles with {machine} off: {output}"
    took = seconds_of(cluster.problems)
    assert took < STATUS_SECONDS_MAX, f"status took {took:.1f} s without a leader"
    cluster.switch_on("m1")
    cluster.switch_on("m2")
    note(cluster.verify())


def test_a_lost_quorum_is_reported_and_delays_no_shutdown(clusters, note):
    """With two machines off, a client reports the missing quorum, the logs stay short, and SIGTERM ends daemons that have calls waiting."""
    cluster = deployed(clusters).start_with_objects()
    cluster.add_gateway()
    cluster.switch_off("m1")
    cluster.switch_off("m2")
    left, began = [GATEWAY, *daemons_of("m3")], time.monotonic()
    lines = {name: cluster.log(name).count("\n") for name in left}
    with repeating(lambda: cluster.objects.put_s3(10_000)):
        time.sleep(HEARTBEAT_SECONDS)
        error = cluster.admin.attempt("-D", "ozone.client.failover.max.attempts=6", "sh", "key", "list", BUCKET).stderr
        rates = {name: (cluster.log(name).count("\n") - lines[name]) / (time.monotonic() - began) for name in left}
        ready = [name for name in ("om3", "scm3") if cluster.readiness(name)["ready"]]
        not_live = [name for name in left if not is_live(cluster.http_address(name))]
        stops = {name: seconds_of(lambda name=name: cluster.down(name)) for name in reversed(left)}
    assert "quorum" in error, f"the client reported: {error}"
    assert not not_live, f"not live without a quorum: {not_live}"
    assert not ready, f"ready without a quorum: {ready}"
    assert max(rates.values()) < LOG_LINES_PER_SECOND_MAX, f"log lines per second: {rates}"
    assert max(stops.values()) < SHUTDOWN_SECONDS_MAX, f"seconds to stop: {stops}"
    cluster.up(*left)
    time.sleep(SHUTDOWN_SECONDS_MAX)
    stops = {name: max(stops[name], seconds_of(lambda name=name: cluster.down(name))) for name in left}
    assert max(stops.values()) < SHUTDOWN_SECONDS_MAX, f"seconds to stop after a start without a quorum: {stops}"
    note(f"at most {max(rates.values()):.1f} log lines per second; the slowest daemon stopped in {max(stops.values()):.1f} s")
    cluster.skip_fsck("the test stops every daemon")


def test_a_datanode_without_its_metadata_keeps_its_id(clusters, note):
    """A datanode that lost its metadata directory but not its data disk keeps its id, and does not assume an upgrade."""
    cluster = deployed(clusters).start_with_objects()
    former_id = cluster.admin.datanodes()["dn2"]["id"]
    cluster.crash("dn2")
    remove([path for path in cluster.files("dn2") if path.parent == cluster.metadata("dn2")])
    cluster.up("dn2")
    cluster.await_ready("dn2")
    node = cluster.admin.datanodes()["dn2"]
    assert (node["id"], node["healthState"]) == (former_id, "HEALTHY"), f"{former_id} is now {node['id']}, {node['healthState']}"
    waited = seconds_of(lambda: cluster.objects.put(SIZES))
    note(f"the next write took {waited:.0f} s; {cluster.verify()}")
