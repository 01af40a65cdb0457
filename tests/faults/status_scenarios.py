"""`ozone admin status` and the console report what clients experience."""

import json
import signal
import time

from tests.faults.served import DATANODES, PORTS, Served, served
from tests.harness.options import Options

SECONDS_MAX = 30
STATUS_SECONDS_MAX = 5


def problems(it: Served) -> str:
    began = time.monotonic()
    found = it.status()["problems"]
    assert time.monotonic() - began < STATUS_SECONDS_MAX, "status is slow"
    return "\n".join(f"{problem['severity']} {problem['subject']}: {problem['message']}" for problem in found)


def reports(it: Served, *texts: str) -> str:
    """Returns how long it took until status had these texts."""
    began = time.monotonic()

    def has_all() -> bool:
        found = problems(it)
        assert time.monotonic() - began < SECONDS_MAX, f"after {SECONDS_MAX} s, status lacks {texts}: {found}"
        return all(text in found for text in texts)

    it.until(f"status reports {texts}", has_all)
    return f"{time.monotonic() - began:.0f} s"


def datanodes_down(options: Options) -> str:
    """Datanodes that freeze, drop packets or are killed make the status CRITICAL; an operator who cannot reach them does not."""
    with served(options, {"hdds.heartbeat.interval": "30s"}) as it:
        it.serve("recon")
        for bucket in ("coded", "flat"):
            it.call("PUT", f"/{bucket}/key", bytes(4 << 20))
        for name in DATANODES:
            it.network.run("client", "ip", "route", "add", "blackhole", it.host(name))
        end = time.monotonic() + 10
        it.until("SCM has probed the datanodes", lambda: bool(problems(it)) or time.monotonic() > end)
        assert not problems(it), f"a false alarm: {problems(it)}"

        it.processes["dn1"].child.send_signal(signal.SIGSTOP)
        frozen = reports(it, "CRITICAL writes: no writable pipeline for EC")
        assert "UNREADABLE" not in problems(it) and "RATIS" not in problems(it), problems(it)
        for name in ("dn2", "dn3"):
            it.network.set_connected(name, False)
        silent = reports(it, "CRITICAL containers")
        for name in ("dn4", "dn5"):
            it.processes.pop(name).kill()
        killed = reports(it, "RATIS/THREE", "2 UNREADABLE")
        for container in it.status()["storage"]["availability"]["unreadableSamples"]:
            lines = json.loads(it.call("GET", f"/console/containers/{container}", port=PORTS["recon"]))["explanation"]
            assert "It is HEALTHY" not in lines and "UNREADABLE" in lines[-1], str(lines)
        assert json.loads(it.call("GET", "/console/cluster", port=PORTS["recon"]))["status"] == "CRITICAL", "the console is not CRITICAL"

        it.processes["dn1"].child.send_signal(signal.SIGCONT)
        for name in ("dn2", "dn3"):
            it.network.set_connected(name, True)
        it.up("dn4", "dn5")
        it.until("the status recovers", lambda: "CRITICAL" not in problems(it), lambda: problems(it))
        return f"CRITICAL after {frozen} (frozen), {silent} (silent), {killed} (killed)"


def datanodes_dead(options: Options) -> str:
    """An open container stays CRITICAL when its datanodes become DEAD, and SCM forgets their replicas."""
    intervals = {"ozone.scm.heartbeat.thread": "1s", "ozone.scm.stale.node": "10s", "ozone.scm.dead.node": "20s", "hdds.container.report": "1s"}
    with served(options, {f"{name}.interval": value for name, value in intervals.items()}) as it:
        it.call("PUT", "/coded/key", bytes(4 << 20))
        it.until("the replicas are reported", lambda: any(len(it.admin.replicas(id)) == 5 for id in it.admin.containers()))
        for name in DATANODES[:3]:
            it.processes.pop(name).kill()
        it.until("they are DEAD", lambda: problems(it).count("DEAD") == 3)
        end = time.monotonic() + 5
        it.until("SCM has dropped the replicas", lambda: "CRITICAL containers" not in problems(it) or time.monotonic() > end)
        assert "CRITICAL containers" in problems(it), problems(it)
        return "still CRITICAL"


def gateways_down(options: Options) -> str:
    """The last gateway of a kind is CRITICAL when it is killed, frozen or stopped, and one of several a warning."""
    with served(options, {}) as it:
        it.until("gateways that never ran are no problem", lambda: not problems(it), lambda: problems(it))
        for command in ("hdfs", "httpfs", "nbd"):
            it.serve(command)
        it.serve("s3g", "second", 9000)
        it.serve("s3g", "third", 9001)
        it.until("they report", lambda: len(it.status().get("gateways", ())) in (0, 6))
        it.down("third")
        assert not problems(it), f"a gateway that was stopped beside others is a problem: {problems(it)}"
        it.down("httpfs")
        it.processes["hdfs"].child.send_signal(signal.SIGSTOP)
        for name in ("nbd", "second"):
            it.processes.pop(name).kill()
        took = reports(it, "CRITICAL HDFS gateway", "CRITICAL HttpFS gateway", "CRITICAL NBD gateway", "WARNING S3 gateway")
        assert it.status("--forget-gateways")["status"] == "OK", problems(it)
        it.down("s3g")
        reports(it, "CRITICAL S3 gateway")
        it.serve("s3g")
        it.until("the status recovers", lambda: not problems(it), lambda: problems(it))
        return f"reported after {took}"


ALL = [datanodes_down, datanodes_dead, gateways_down]
