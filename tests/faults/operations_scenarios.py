"""The scenarios of `operations` without Kerberos."""

import contextlib
import pathlib
import re
import shutil
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

from tests.harness import hosts
from tests.harness.admin import Admin
from tests.harness.cluster import Cluster
from tests.harness.deployed import GATEWAY, GATEWAY_MACHINE, MACHINES, Deployed, daemons_of, deployed, machine_of, registered_host
from tests.harness.machines import BUCKET
from tests.harness.operated import SHUTDOWN_SECONDS_MAX, SIZES, remove, seconds_of
from tests.harness.options import Options

HEARTBEAT_SECONDS = 30
STATUS_SECONDS_MAX = 3
ROLES_SECONDS_MAX = 20
# Several rounds of the Ozone Managers' comparison of digests.
COMPARISON_SECONDS = 10
FULL_SECONDS = 80
LOG_LINES_PER_SECOND_MAX = 2
BY_HOST_NAME = {"hdds.datanode.use.datanode.hostname": "true"}


class LocalHa(Cluster):
    @property
    def conf(self) -> pathlib.Path:
        return self.root / "data" / "conf"

    def start(self, *flags: str) -> None:
        (self.root / "local.log").unlink(missing_ok=True)
        process = self.spawn("local", "local", "run", "--data-dir", str(self.conf.parent), "--om", "3", "--scm", "3", *flags)
        self.wait_for("ozone local run", lambda: "OZONE_CONF_DIR" in process.log.read_text(), process)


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


def require_full_host_names(it: Deployed) -> None:
    names = sorted(map(registered_host, it.admin.datanodes().values()))
    assert names == [it.host(name) for name in it.datanodes], f"the datanodes registered as {names}"


def local_becomes_secure(options: Options) -> str:
    """`ozone local run` with three OMs and three SCMs is restarted with --secure, and stays secure without it."""
    source = options.root / "source"
    source.write_text("written while open")
    with hosts.network(options.root / "hosts", []) as network, network.entered():
        local = LocalHa(options.binary, options.root, {})
        admin = Admin(local)
        try:
            for start, flags in enumerate(([], ["--secure"], [])):
                local.start(*flags)
                if start == 0:
                    admin.run("fs", "-mkdir", "-p", BUCKET)
                admin.run("sh", "key", "put", f"{BUCKET}/key{start}", source)
                assert admin.run("sh", "key", "cat", f"{BUCKET}/key0") == source.read_text(), "the key has wrong bytes"
                anonymous = admin.attempt("-D", "ozonide.security.key.file=", "-D", "ozone.security.enabled=false", "sh", "volume", "list")
                assert bool(anonymous.returncode) == (start > 0), f"without a key after start {start}: {anonymous}"
                local.stop()
        finally:
            local.kill()
    return "read and written after each start"


def primordial_scm_lost(options: Options) -> str:
    """The SCM of ozone.scm.primordial.node.id loses its directories, and is replaced like any other."""
    with deployed(options, {"ozone.scm.primordial.node.id": "scm1"}) as it, it.running():
        it.wipe("scm1")
        advice = it.on("scm1", "scm", fails=True)
        assert "--bootstrap" in advice, f"an empty member is advised: {advice}"
        it.leader("scms")
        it.replace("scm1")
        it.verify()
        roles = it.admin.run("admin", "scm", "roles")
        assert len(roles.splitlines()) == 3, roles
        it.crash("scm1")
        it.write_to_new_containers()
        return it.objects.verify()


def s3_volume_agrees(options: Options) -> str:
    """Changes to the volume s3v raise no divergence alarm: in a new cluster, after a crash, and on replaced members."""
    with deployed(options) as it, it.running(secure=False):

        def change(bucket: str) -> None:
            it.await_ready(*it.oms)
            it.admin.run("sh", "bucket", "create", f"/s3v/{bucket}")
            time.sleep(COMPARISON_SECONDS)
            alarms = [line for name in it.oms for line in it.log(name).splitlines() if "volumeTable" in line]
            assert not alarms, f"{bucket}: {alarms[:3]}"

        change("new")
        it.kill()
        it.up(*daemons_of(*MACHINES))
        change("restarted")
        for name in ("om2", "om3"):
            it.wipe(name)
            it.replace(name)
            change(f"replaced-{name}")
        return it.verify()


def full_host_names(options: Options) -> str:
    """As in Kubernetes, datanodes are addressed by name, and a short name resolves only on its own machine."""
    with deployed(options, BY_HOST_NAME) as it:
        it.network.short_names_resolve = False
        it.network.write_hosts()
        with it.running():
            require_full_host_names(it)
            it.add_gateway()
            return it.verify()


def unresolvable_datanode(options: Options) -> str:
    """A Raft peer whose name does not resolve is named in the logs and by `pipeline list --explain`; it joins once it resolves."""
    with deployed(options, BY_HOST_NAME) as it:
        for name in it.datanodes:
            it.configure(name, {"hdds.datanode.hostname": f"{machine_of(name)}.pods.test"})
        it.start_new()
        failure = re.compile(r"^(?=.*m\d\.pods\.test)(?=.*(resol|look ?up|dns))", re.IGNORECASE | re.MULTILINE)

        def explanation() -> str:
            return it.admin.run("admin", "pipeline", "list", "--explain")

        it.until("a datanode logs the name", lambda: any(failure.search(it.log(name)) for name in it.datanodes))
        it.until("--explain has the name", lambda: failure.search(explanation()), explanation)
        it.network.write_hosts(f"{it.network.addresses[machine]} {machine}.pods.test" for machine in MACHINES)
        it.create_bucket()
        return it.verify()


def all_addresses_change(options: Options) -> str:
    """A secure cluster is stopped, and starts with the same host names and other IP addresses."""
    with deployed(options) as it, it.running():
        it.add_gateway()
        it.stop()
        for machine in (*MACHINES, GATEWAY_MACHINE):
            it.network.change_address(machine)
        it.up(*daemons_of(*MACHINES), GATEWAY)
        read = seconds_of(it.objects.verify)
        written = read + seconds_of(lambda: it.objects.put(SIZES))
        return f"read after {read:.0f} s, written after {written:.0f} s; {it.verify()}"


def addresses_change_in_turn(options: Options) -> str:
    """One machine after the other restarts with another IP address, while the others and the gateway keep running."""
    with deployed(options) as it, it.running():
        it.add_gateway()
        for machine in MACHINES:
            it.down(*daemons_of(machine))
            it.network.change_address(machine)
            it.up(*daemons_of(machine))
            it.verify()
            it.objects.put_s3(10_000)
        return it.verify()


def small_disk_fills(options: Options) -> str:
    """In a cluster with space for few containers, a data disk is full for 80 s. Writes resume soon after space is freed."""
    sizes = {"ozone.scm.container.size": "32MB", "ozone.scm.block.size": "4MB", "hdds.datanode.volume.min.free.space": "10MB"}
    with deployed(options, sizes | {"ozonide.scm.pipeline.degraded.enabled": "false"}) as it:
        for name in daemons_of(*MACHINES):
            it.configure(name, {"ozone.metadata.dirs": it.root / "metadata" / machine_of(name)})
        with it.running(secure=False, disk_bytes=400 << 20):
            it.add_gateway(secure=False)
            it.objects.put([20 << 20] * 8)
            it.disks.fill("m2", 0)
            with repeating(lambda: it.objects.put_s3(300_000)) as errors:
                time.sleep(FULL_SECONDS)
                it.await_problem(it.host("dn2"), "full")
            it.disks.empty("m2")
            waited = seconds_of(lambda: it.until("a write succeeds", lambda: it.objects.put_s3(300_000) is None))
            assert waited < HEARTBEAT_SECONDS, f"writes resumed after {waited:.0f} s"
            for _ in range(20):
                it.objects.put_s3(300_000)
            reported = [line for line in errors + it.log(GATEWAY).splitlines() if "space" in line]
            assert any(it.host("dn2") in line for line in reported), f"no error names the full datanode: {reported[-1:] or errors[-1:]}"
            return f"writes resumed after {waited:.0f} s; {it.verify()}"


def key_rotation_under_load(options: Options) -> str:
    """The cluster key is replaced as the manual says, machine by machine, and no request of two writers fails."""
    with deployed(options) as it, it.running():
        it.add_gateway()
        user_keys, new_keys = it.root / "admin.keys", it.root / "new.keys"

        def issue_user_key() -> None:
            it.on("om1", "keys", "give", "admin", "-o", it.root / "issued.keys")
            (it.root / "issued.keys").replace(user_keys)

        issue_user_key()
        former_keys = shutil.copy(user_keys, it.root / "former.keys")
        it.configure("client", {"ozonide.security.key.file": user_keys})
        it.admin.run("keys", "new", new_keys)
        for content in (new_keys.read_text() + it.key_file.read_text(), new_keys.read_text()):
            it.key_file.write_text(content)
            with repeating(lambda: it.objects.put([10_000]), lambda: it.objects.put_s3(10_000)) as errors:
                for machine in MACHINES:
                    it.restart(*daemons_of(machine))
                    it.await_ready(*daemons_of(machine))
                    it.until("status is clean", lambda: not it.problems(), it.problems)
            assert not errors, f"{len(errors)} writes failed: {errors[:3]}"
            it.restart(GATEWAY)
            it.await_ready(GATEWAY)
            issue_user_key()
        denied = it.admin.attempt("-D", f"ozonide.security.key.file={former_keys}", "sh", "volume", "list")
        assert denied.returncode and re.search("not known|unknown", denied.stderr), f"with the former key: {denied.stderr}"
        return it.verify()


def roles_name_failed_members(options: Options) -> str:
    """`roles` and `status` name the members of a machine that is off, and respond without a quorum."""
    with deployed(options) as it, it.running():
        for machine, expected in (("m1", r"m1\.example\.com.*down"), ("m2", "no leader")):
            it.switch_off(machine)
            it.await_problem(f"om{machine[-1]}", "down")
            time.sleep(SHUTDOWN_SECONDS_MAX)
            for service in ("om", "scm"):
                done = it.admin.attempt("admin", service, "roles", seconds=ROLES_SECONDS_MAX)
                output = done.stdout + done.stderr
                assert re.search(expected, output, re.IGNORECASE), f"{service} roles with {machine} off: {output}"
        took = seconds_of(it.problems)
        assert took < STATUS_SECONDS_MAX, f"status took {took:.1f} s without a leader"
        it.switch_on("m1")
        it.switch_on("m2")
        return it.verify()


def quorum_lost(options: Options) -> str:
    """With two machines off, a client reports the missing quorum, the logs stay short, and SIGTERM ends daemons that have calls waiting."""
    with deployed(options) as it, it.running():
        it.add_gateway()
        it.switch_off("m1")
        it.switch_off("m2")
        left, began = [GATEWAY, *daemons_of("m3")], time.monotonic()
        lines = {name: it.log(name).count("\n") for name in left}
        with repeating(lambda: it.objects.put_s3(10_000)):
            time.sleep(HEARTBEAT_SECONDS)
            error = it.admin.attempt("-D", "ozone.client.failover.max.attempts=6", "sh", "key", "list", BUCKET).stderr
            rates = {name: (it.log(name).count("\n") - lines[name]) / (time.monotonic() - began) for name in left}
            ready = [name for name in ("om3", "scm3") if it.readiness(name)["ready"]]
            not_live = [name for name in left if not is_live(it.http_address(name))]
            stops = {name: seconds_of(lambda name=name: it.down(name)) for name in reversed(left)}
        assert "quorum" in error, f"the client reported: {error}"
        assert not not_live, f"not live without a quorum: {not_live}"
        assert not ready, f"ready without a quorum: {ready}"
        assert max(rates.values()) < LOG_LINES_PER_SECOND_MAX, f"log lines per second: {rates}"
        assert max(stops.values()) < SHUTDOWN_SECONDS_MAX, f"seconds to stop: {stops}"
        it.up(*left)
        time.sleep(SHUTDOWN_SECONDS_MAX)
        stops = {name: max(stops[name], seconds_of(lambda name=name: it.down(name))) for name in left}
        assert max(stops.values()) < SHUTDOWN_SECONDS_MAX, f"seconds to stop after a start without a quorum: {stops}"
        return f"at most {max(rates.values()):.1f} log lines per second; the slowest daemon stopped in {max(stops.values()):.1f} s"


def datanode_metadata_lost(options: Options) -> str:
    """A datanode that lost its metadata directory but not its data disk keeps its id, and does not assume an upgrade."""
    with deployed(options) as it, it.running():
        former_id = it.admin.datanodes()["dn2"]["id"]
        it.crash("dn2")
        remove([path for path in it.files("dn2") if path.parent == it.metadata("dn2")])
        it.up("dn2")
        it.await_ready("dn2")
        node = it.admin.datanodes()["dn2"]
        assert (node["id"], node["healthState"]) == (former_id, "HEALTHY"), f"{former_id} is now {node['id']}, {node['healthState']}"
        waited = seconds_of(lambda: it.objects.put(SIZES))
        return f"the next write took {waited:.0f} s; {it.verify()}"


ALL = (
    local_becomes_secure,
    primordial_scm_lost,
    s3_volume_agrees,
    full_host_names,
    unresolvable_datanode,
    all_addresses_change,
    addresses_change_in_turn,
    small_disk_fills,
    key_rotation_under_load,
    roles_name_failed_members,
    quorum_lost,
    datanode_metadata_lost,
)
