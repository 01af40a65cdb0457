"""The cluster, with Kerberos and default timeouts. The digit in a daemon's name is that of its machine.

m1 to m3 have an OM, an SCM and a datanode, m4 and m5 a datanode, and m6 and m7 the gateways. The NBD server runs beside the clients.
"""

import os
import pathlib

from tests.harness import archives, hosts, kerberos, tls
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.deployed import GATEWAY, HTTP_PORTS, S3_PORT, Deployed, machine_of
from tests.harness.disks import Disks
from tests.harness.machines import BUCKET
from tests.harness.nbd import DISK
from tests.harness.objects import HSYNC
from tests.harness.operated import SECURE
from tests.harness.process import Process
from tests.harness.secure_cluster import SERVICES
from tests.harness.traffic import LoadBalancer

STORAGE = [f"m{number}" for number in range(1, 6)]
S3_GATEWAYS, HDFS_GATEWAYS, NBD = ["s3g6", "s3g7"], ["hdfs6", "hdfs7"], "nbd"
USER = "alice"
# Every interface reaches the bucket `FILES`, and only S3 reaches `OBJECTS`.
FILES, OBJECTS = "/s3v/files", "/s3v/objects"
DISK_SIZE, BLOCK_BYTES = 32 << 20, 4 << 20
# The images are sparse. They are this large because earlier releases reserve 5 GB for each open container.
MACHINE_DISK_BYTES = 128 << 30
PREFIXES = SERVICES | {"hdfs": "ozonide.hdfs", NBD: "ozonide.nbd"}
SETTINGS: dict[str, object] = {
    **SECURE,
    **HSYNC,
    "hadoop.security.authentication": "kerberos",
    "ozone.security.http.kerberos.enabled": "true",
    **{f"hadoop.proxyuser.{gateway}.{key}": value for gateway in ("hdfs", NBD) for key, value in (("hosts", "*"), ("users", USER))},
    # These settings make events happen many times that take hours or terabytes by default.
    "ozone.scm.block.size": f"{BLOCK_BYTES}B",
    "ozonide.om.archive.log.size": "2MB",
    "ozonide.om.conversion.grace.period": "2m",
    # SCM restarts or fails over every few minutes here, so with the default wait it would hardly ever delete a block or replicate a container.
    "hdds.scm.wait.time.after.safemode.exit": "1m",
}


def kind(name: str) -> str:
    return name.rstrip("1234567")


class Site(Deployed):
    DATANODES = len(STORAGE)
    POLL_SECONDS = 1
    disks: Disks

    def __init__(self, clusters: Clusters, first: pathlib.Path) -> None:
        """Every daemon begins with the program `first`. The rest of the test runs on the clients' machine, as an administrator."""
        network = clusters.enter_context(hosts.network(clusters.root / "hosts", [*STORAGE, *map(machine_of, S3_GATEWAYS)]))
        clusters.enter_context(network.entered())
        super().__init__(clusters.options, network, SETTINGS)
        self.programs = dict.fromkeys([*self.scms, *self.datanodes, *self.oms, *S3_GATEWAYS, *HDFS_GATEWAYS, NBD], first)
        self.balancer = LoadBalancer({name: f"{self.host(name)}:{S3_PORT}" for name in S3_GATEWAYS})
        self.journals = self.root / "journals"
        self.mount_disks(clusters, MACHINE_DISK_BYTES)
        self.realm = clusters.enter_context(kerberos.Realm(self.root / "realm", (), ("admin", USER), "EXAMPLE.COM", network.addresses[hosts.CLIENT]))
        os.environ.update(KRB5CCNAME=self.realm.of("admin")["KRB5CCNAME"])
        self.issue_credentials()

    def write_configuration(self) -> None:
        super().write_configuration()
        for name in [*S3_GATEWAYS, *HDFS_GATEWAYS, NBD]:
            write_site(self.root / "conf" / name, read_site(self.root / "conf" / GATEWAY))

    def issue_credentials(self) -> None:
        for name in self.programs:
            service, prefix, keytab = kind(name), PREFIXES[kind(name)], self.realm.keytab(name)
            principals = [f"{primary}/{self.host(name)}" for primary in (service, "HTTP")]
            self.realm.administer(*(f"addprinc -randkey {it}\nktadd -norandkey -k {keytab} {it}" for it in principals))
            self.configure(name, {f"{prefix}.kerberos.keytab.file": keytab, f"{prefix}.http.auth.kerberos.keytab": keytab})
        for service, prefix in PREFIXES.items():
            web = {f"{prefix}.http.auth.type": "kerberos", f"{prefix}.http.auth.kerberos.principal": f"HTTP/_HOST@{self.realm.name}"}
            self.configure_all(web | {f"{prefix}.kerberos.principal": f"{service}/_HOST@{self.realm.name}"})
        (secret := self.root / "hdfs.secret").write_text(os.urandom(32).hex())
        server, self.nbd_certificates = (tls.nbd_certificates(self.root, "ca", *it) for it in ((NBD, "server"), (USER, "client")))
        self.configure_all({"ozonide.hdfs.token.secret.file": secret, "ozonide.nbd.tls.dir": server, "ozonide.nbd.journal.dir": self.journals})

    def host(self, name: str) -> str:
        return self.network.fqdn(hosts.CLIENT) if name == NBD else super().host(name)

    def launcher(self, name: str) -> list[str]:
        return [] if name == NBD else super().launcher(name)

    def http_address(self, name: str) -> str:
        return f"{self.host(name)}:{(HTTP_PORTS | {'hdfs': 19870, NBD: 19809})[kind(name)]}"

    def program(self, name: str) -> pathlib.Path:
        return self.programs[name]

    def start_daemon(self, name: str) -> Process:
        return self.spawn(name, *self.config(name), "datanode" if name in self.datanodes else kind(name))

    def daemons_on(self, *machines: str) -> list[str]:
        return [name for name in self.programs if machine_of(name) in machines]

    def start(self) -> None:
        """Starts the cluster, and creates the user's buckets and disk with the commands of the first program."""
        self.binary = str(self.programs[NBD])
        self.configure_all(archives.new_key(self.root))
        self.begin(self.DATANODES)
        for volume in ("/s3v", BUCKET.rsplit("/", 1)[0]):
            self.admin.run("sh", "volume", "addacl", "-a", f"user:{USER}:rl", volume)
        for bucket, layout in ((FILES, "FILE_SYSTEM_OPTIMIZED"), (OBJECTS, "OBJECT_STORE")):
            self.admin.run("sh", "bucket", "create", "--user", USER, "--layout", layout, bucket)
        self.admin.run("sh", "bucket", "addacl", BUCKET, "-a", f"user:{USER}:a,user:{USER}:a[DEFAULT]")
        self.admin.run("disk", "create", DISK, "--size", DISK_SIZE)
        secret = self.admin.run("s3", "getsecret", "-u", self.realm.principal(USER))
        self.s3_credentials = [line.split("=", 1)[1] for line in secret.splitlines() if line.startswith("aws")]
        self.up(*S3_GATEWAYS, *HDFS_GATEWAYS, NBD)
        self.await_ready(*self.programs)
        self.binary = str(self.options.binary)
