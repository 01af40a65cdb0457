"""NBD's errors, and TLS."""

import json
import pathlib

from tests.harness import nbd
from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters
from tests.harness.machines import BUCKET
from tests.harness.nbd import BLOCK, DISK, MB, fails, run, served, wait_until
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import require_programs
from tests.harness.tls import nbd_certificates


def test_invalid_requests_get_nbd_errors(clusters: Clusters) -> None:
    """Malformed requests, a quota and a takeover get NBD's errors, and the connection stays in step."""
    it = served(clusters)
    it.disk("create", DISK, "--size", "64MB")
    client = nbd.Client(it.ports["nbd1"])
    for name, text in (("", b"VOLUME/BUCKET/DISK"), (f"{BUCKET}/none", b"disk none not found"), ("/vol1/none/vm", b"bucket /vol1/none")):
        kind, message = client.go(name)
        assert kind == nbd.REPLY_ERROR + 6 and text in message, f"{name}: {kind:#x} {message!r}"
    for code, data, error in ((99, b"x", 1), (7, b"\xff\xff\xff\xff", 3), (3, b"x", 3), (5, b"", 2), (10, bytes(8), 3)):
        assert client.option(code, data)[0] == nbd.REPLY_ERROR + error, f"option {code}"
    assert client.go(DISK)[0] == nbd.ACK, "the handshake cannot go on after errors"
    end, data = 64 * MB, b"x" * BLOCK
    for request, error in (
        ((nbd.WRITE, end - 1, BLOCK, data), nbd.ENOSPC),
        ((nbd.WRITE, (1 << 64) - 1, BLOCK, data), nbd.ENOSPC),
        ((nbd.WRITE, 0, 33 * MB, bytes(33 * MB)), nbd.EINVAL),
        ((nbd.WRITE, 0, BLOCK, data, 1 << 9), nbd.EINVAL),
        ((nbd.WRITE_ZEROES, end, 1), nbd.ENOSPC),
        ((nbd.READ, end - 1, 2), nbd.EINVAL),
        ((nbd.READ, 0, (1 << 32) - 1), nbd.EINVAL),
        ((nbd.TRIM, end, 1), nbd.EINVAL),
        ((nbd.BLOCK_STATUS, 0, 1), nbd.EINVAL),
        ((55,), nbd.EINVAL),
        ((nbd.READ, end, 0), 0),
        ((nbd.WRITE, 3, BLOCK, data, nbd.FUA), 0),
    ):
        assert client.request(*request)[0] == error, f"{request[:3]} should end with {error}"
    assert client.request(nbd.READ, 2, 3) == (0, b"\0xx"), "an unaligned read"
    it.disk("snapshot", DISK, "one")
    assert it.connect(f"{DISK}@one").write(0, data) == nbd.EPERM, "a snapshot takes a write"

    used = json.loads(run(*it.ozone, "sh", "bucket", "info", BUCKET))["usedBytes"]
    run(*it.ozone, "sh", "bucket", "setquota", BUCKET, "--space-quota", f"{used + 100}B")
    assert client.write(MB, b"q" * BLOCK, nbd.FUA) == nbd.ENOSPC, "the quota is not reported"
    run(*it.ozone, "sh", "bucket", "clrquota", BUCKET, "--space-quota")
    wait_until("a flush succeeds", lambda: client.request(nbd.FLUSH)[0] == 0)

    it.start("nbd2")
    other = it.connect(DISK, "nbd2")
    assert other.write(0, data) == 0, "the takeover"
    assert client.write(MB, b"late" * 1024, nbd.FUA) == nbd.EIO, "a fenced server acknowledges a write"
    assert other.request(nbd.READ, MB, 4) == (0, b"qqqq"), "the write that waited for the quota is lost"
    other.socket.sendall(bytes(28))
    assert other.input.read(1) == b"", "a request without the magic number does not end the connection"


class SecureLocal(Cluster):
    """`ozone local run --secure`, whose configuration includes the credentials of an administrator."""

    @property
    def conf(self) -> pathlib.Path:
        return self.root / "data/conf"


def test_a_secure_cluster_authorizes_by_client_certificate(clusters: Clusters) -> None:
    """A secure cluster requires TLS, and a client has the rights of the user that its certificate names."""
    require_programs("qemu-io", "openssl")
    root, port, cluster = clusters.root, free_ports(1), clusters.add(SecureLocal(clusters.binary, clusters.root, {}))
    local = [*"local run --secure --nbd --datanodes 1 --scm-port 0 --om-port 0 --data-dir".split(), str(root / "data")]
    fails("ozonide.nbd.tls.dir must be set", clusters.binary, *local)
    server = nbd_certificates(root, "ca", "server", "server")
    process = cluster.spawn("local", *local, f"-Dozonide.nbd.tls.dir={server}", f"-Dozonide.nbd.address={HOST}:{port}")

    def qemu_io(directory: pathlib.Path, command: str) -> tuple[str, ...]:
        disk = f"driver=nbd,server.type=inet,server.host={HOST},server.port={port},export=vol/disks/vm,tls-creds=tls"
        return ("qemu-io", "--object", f"tls-creds-x509,id=tls,endpoint=client,dir={directory}", "--image-opts", disk, "-c", command)

    wait_until("the cluster runs", lambda: "Ctrl-C" in process.log.read_text() or not process.alive())
    assert process.alive(), process.log.read_text()
    ozone = (clusters.binary, "--config", cluster.conf)
    run(*ozone, "sh", "volume", "create", "/vol")
    run(*ozone, "sh", "volume", "addacl", "/vol", "-a", "world::r")
    run(*ozone, "sh", "bucket", "create", "/vol/disks")
    run(*ozone, "sh", "bucket", "addacl", "/vol/disks", "-a", "user:alice:a,user:alice:a[DEFAULT],user:carol:rl,user:carol:rl[DEFAULT]")
    run(*ozone, "disk", "create", "/vol/disks/vm", "--size", "16MB")
    alice, bob, forged = (nbd_certificates(root, issuer, user, "client") for issuer, user in (("ca", "alice"), ("ca", "bob"), ("other", "alice")))
    run(*qemu_io(alice, "write -P 7 0 1M"))
    run(*qemu_io(alice, "read -P 7 0 1M"))
    carol = nbd_certificates(root, "ca", "carol", "client")
    fails("not permitted", *qemu_io(carol, "write -P 8 0 1M"))
    run(*qemu_io(carol, "read -P 7 0 1M"))
    fails("PERMISSION_DENIED", *qemu_io(bob, "read 0 512"))
    (forged / "ca-cert.pem").write_bytes((root / "ca.pem").read_bytes() + (root / "other.pem").read_bytes())
    fails("", *qemu_io(forged, "read 0 512"))
    # GnuTLS withholds a certificate from an issuer that the server does not name.
    causes = ("UnknownIssuer", "no certificates")
    wait_until("the foreign certificate is logged", lambda: any(cause in process.log.read_text() for cause in causes))
    assert nbd.Client(port).go("vol/disks/vm")[0] == nbd.REPLY_ERROR + 5, "a client without TLS is served"
    owners = {key["owner"] for key in json.loads(run(*ozone, "sh", "key", "list", "--all", "/vol/disks")) if "/log/" in key["name"]}
    assert owners == {"alice"}, f"the log belongs to {owners}"
