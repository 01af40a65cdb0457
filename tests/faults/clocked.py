"""A cluster whose machines have clocks of their own, and data that a wrong clock would delete or unlock."""

import base64
import contextlib
import dataclasses
import email.utils
import hashlib
import http.client
import json
import re
import time
import uuid
from typing import Any

from tests.harness.clocks import clocks
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET, Machines
from tests.harness.objects import Objects
from tests.harness.settings import FREQUENT_CLEANUPS, MINUTE

DAY = 86_400
YEAR = 365 * DAY
# The daily services run often, so that they also run during a fault. Nothing is due to expire within a day.
SETTINGS = FREQUENT_CLEANUPS | {"fs.trash.interval": 1440, "fs.trash.checkpoint.interval": 0.05}
# The daemons compare their clocks every 5 s, and an OM learns those of the datanodes one round later.
COMPARISON_SECONDS = 11
# After the comparison, each service that lets something expire runs once within a minute.
EXPIRY_SECONDS = COMPARISON_SECONDS + MINUTE
RETENTION = (
    b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"
    b"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>90</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
)


class Clocked(Machines):
    """`layout` lists the daemons of each machine. They share that machine's clock and boot id."""

    def __init__(self, clusters: Clusters, layout: dict[str, list[str]]) -> None:
        self.machine_of = {name: machine for machine, names in layout.items() for name in names}
        self.clock = clocks(clusters, layout)
        super().__init__(dataclasses.replace(clusters.options, ha="om3" in self.machine_of), 3, SETTINGS)

    def host(self, name: str) -> str:
        return self.clock.host(self.machine_of[name])

    def launcher(self, name: str) -> list[str]:
        return self.clock.prefix(self.machine_of[name])

    def restart(self, machine: str, error_seconds: int, reboots: bool, extra_uptime: int = 0) -> None:
        names = [name for name in self.managers + self.datanodes if self.machine_of[name] == machine]
        self.down(*reversed(names))
        self.clock.jump(machine, error_seconds)
        self.clock.add_uptime(machine, extra_uptime)
        if reboots:
            gateways = [name for name in self.processes if self.machine_of[name] == machine]
            self.down(*gateways)
            self.clock.reboot(machine)
            for name in gateways:
                self.spawn(name, *self.config(name), name)
        self.up(*names)
        self.until("SCM leaves safe mode", self.is_out_of_safe_mode)
        self.leader("ozoneManagers")

    def status(self) -> dict[str, Any]:
        return json.loads(self.admin.attempt("admin", "status", "--json").stdout)

    def leader(self, service: str) -> str:
        return self.until(f"{service} have a leader", lambda: next((it["id"] for it in self.status()[service] if it["role"] == "LEADER"), ""))

    def await_suspended(self, daemons: int) -> None:
        def count() -> int:
            return sum("expiry is suspended" in json.dumps(it) for it in self.status()["problems"])

        self.until(f"{daemons} daemons report that expiry is suspended", lambda: count() == daemons, self.status)


class Perishables:
    """Expiring objects, locked versions, multipart uploads, files in the trash, a scheduled snapshot and protected backups."""

    def __init__(self, cluster: Clocked) -> None:
        self.cluster, self.gateway = cluster, Objects(cluster)
        self.names: list[str] = []
        self.versions: list[str] = []
        self.gateway.start_gateway()
        self.s3("PUT", "/logs")
        self.s3("PUT", "/witness")
        self.s3("PUT", "/vault", headers={"x-amz-bucket-object-lock-enabled": "true"})
        self.s3("PUT", "/vault?object-lock", RETENTION)
        self.set_rule("logs", "<Expiration><Days>90</Days></Expiration>")
        self.set_rule("vault", "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
        cluster.admin.run("sh", "snapshot", "schedule", BUCKET, "--every", "300d", "--keep", 1)
        self.snapshots = cluster.until("the schedule takes a snapshot", self.list_snapshots)
        self.add()

    def s3(
        self, method: str, path: str, body: bytes = b"", headers: dict[str, str] | None = None, expected: int = 200
    ) -> tuple[http.client.HTTPMessage, str]:
        """Sends an S3 request without a date, so that a gateway with a wrong clock accepts it."""
        usual = {"Authorization": "AWS alice:any", "Content-MD5": base64.b64encode(hashlib.md5(body).digest()).decode()}
        with contextlib.closing(http.client.HTTPConnection(self.gateway.s3_address, timeout=self.cluster.options.patience)) as connection:
            connection.request(method, path, body, usual | (headers or {}))
            response = connection.getresponse()
            text = response.read().decode()
        assert response.status == expected, f"{method} {path}: {response.status} {text[:300]}"
        return response.headers, text

    def set_rule(self, bucket: str, action: str) -> None:
        rule = f"<Rule><ID>{uuid.uuid4()}</ID><Status>Enabled</Status><Filter/>{action}</Rule>"
        self.s3("PUT", f"/{bucket}?lifecycle", f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>".encode())

    def keys(self, path: str) -> list[str]:
        return re.findall("<Key>(.*?)</Key>", self.s3("GET", path)[1])

    def list_snapshots(self) -> list[str]:
        return [it["name"] for it in json.loads(self.cluster.admin.run("sh", "snapshot", "list", BUCKET))]

    def add(self) -> float:
        """Adds one item of each kind. Returns by how many seconds the date of the new object is ahead."""
        name, admin = f"item-{len(self.names):02}", self.cluster.admin
        self.names.append(name)
        self.s3("PUT", f"/logs/{name}", b"data")
        ahead = email.utils.parsedate_to_datetime(self.s3("HEAD", f"/logs/{name}")[0]["Last-Modified"]).timestamp() - time.time()
        self.s3("POST", f"/logs/{name}?uploads")
        self.versions.append(self.s3("PUT", "/vault/record", b"data")[0]["x-amz-version-id"])
        admin.run("fs", "-touch", f"{BUCKET}/{name}")
        # The emptier may rename the trash directory just as the file is moved there.
        self.cluster.until("the file is in the trash", lambda: admin.attempt("fs", "-rm", f"{BUCKET}/{name}").returncode == 0)
        admin.run("admin", "backup", self.cluster.root / "backups" / name, "--protect", "30d")
        return ahead

    def await_expiry(self) -> None:
        """Waits until an object that is due has expired.

        Buckets are scanned in the order of their names, so by then the rules of the other buckets have been applied too."""
        self.s3("PUT", "/witness/due")
        self.set_rule("witness", "<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>")
        self.cluster.until("an object that is due expires", lambda: not self.keys("/witness"))

    def verify(self) -> None:
        def items(*command: str) -> list[str]:
            return sorted(re.findall(r"item-\d+", self.cluster.admin.run(*command)))

        assert self.keys("/logs") == self.names, "objects have expired"
        assert self.keys("/logs?uploads") == self.names, "uploads were aborted"
        for version in self.versions:
            self.s3("DELETE", f"/vault/record?versionId={version}", expected=403)
            assert self.s3("GET", f"/vault/record?versionId={version}")[1] == "data"
        assert self.list_snapshots() == self.snapshots, "the scheduled snapshot was replaced"
        protected = re.findall(r"^Protection .*(item-\d+)", self.cluster.admin.run("admin", "recovery", "status"), re.MULTILINE)
        assert protected == self.names, "protections have ended"
        self.cluster.until("the trash has all files", lambda: items("fs", "-ls", "-R", f"{BUCKET}/.Trash") == self.names)


def clocked(clusters: Clusters, layout: dict[str, list[str]]) -> tuple[Clocked, Perishables]:
    cluster = clusters.add(Clocked(clusters, layout))
    cluster.begin()
    data = Perishables(cluster)
    time.sleep(COMPARISON_SECONDS)
    return cluster, data
