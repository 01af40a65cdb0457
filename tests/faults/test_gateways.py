"""Slow clients of the gateways, and the secrets and losses of webhooks. Needs root."""

import base64
import http.client
import http.server
import queue
import random
import threading
import time

import pytest

from tests.faults.served import PORTS, S3_PAGES, Served, finish, served
from tests.harness import hosts

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]

MB = 1 << 20
USED = "gateway_memory_used_bytes"
SMALL_BUDGETS: dict[str, object] = {"ozonide.s3.memory.max": "64MB", "ozonide.hdfs.memory.max": "64MB"}
HOOK = (f"{hosts.SUBNET}.1", 8000)


def stall_and_resume(cluster: Served, write_path: str, read_path: str, port: int, pages: int) -> str:
    """Uploads and downloads stall, at once or after a fast start. Others pass meanwhile, and all data arrive in the end."""
    data = random.Random(cluster.options.seed).randbytes(24 * MB)
    short = data[: 6 * MB]

    def begin(number: int, sent: int, length: int) -> http.client.HTTPConnection:
        return cluster.send("PUT", write_path.format(number), data[:sent], {"Content-Length": str(length)}, port)

    idle = [begin(number, 10_000, 100 * MB) for number in range(99)]
    cluster.call("PUT", write_path.format("first"), data, port=port)
    assert cluster.metric(USED, pages) == 0, "uploads that have sent little hold memory"
    stalled = {sent: begin(sent, sent, len(short)) for sent in range(300_001, 6_000_000, 300_001)}
    began = time.monotonic()
    cluster.call("PUT", write_path.format("fast"), data, port=port)
    took = time.monotonic() - began
    for sent, connection in stalled.items():
        connection.send(short[sent:])
        finish(connection)
        assert cluster.call("GET", read_path.format(sent), port=port) == short, f"wrong data after a stall at {sent}"

    response = cluster.send("GET", read_path.format("fast"), port=port).getresponse()
    first = response.read(MB)
    cluster.until("a stalled download stops reading ahead", lambda: cluster.metric(USED, pages) <= 5 * MB)
    assert first + response.read() == data, "wrong data in a stalled download"
    for connection in idle:
        connection.close()
    cluster.until("all memory is released", lambda: cluster.metric(USED, pages) == 0)
    return f"{took:.1f} s"


def test_slow_s3_clients_lock_out_no_others(clusters, note):
    """This covers both replicated and erasure-coded objects."""
    cluster = served(clusters, SMALL_BUDGETS)
    times = [stall_and_resume(cluster, path, path, PORTS["s3g"], S3_PAGES) for path in ("/flat/{}", "/coded/{}")]
    copies = [cluster.send("PUT", f"/coded/copy{number}", headers={"x-amz-copy-source": "/flat/300001"}) for number in range(10)]
    assert all(b"<ETag>" in finish(copy) for copy in copies), "a copy failed"
    note(f"24 MB beside 118 stalled uploads: {', '.join(times)}")


def test_slow_webhdfs_clients_lock_out_no_others(clusters, note):
    """Uploads and downloads through HttpFS stall, and other clients are served meanwhile."""
    cluster = served(clusters, SMALL_BUDGETS)
    cluster.admin.run("sh", "bucket", "create", "/s3v/files")
    cluster.serve("httpfs")
    path = "/webhdfs/v1/s3v/files/{}?user.name=alice&op="
    note(stall_and_resume(cluster, path + "CREATE&data=true", path + "OPEN", PORTS["httpfs"], PORTS["httpfs"]))


def test_webhooks_hide_their_secrets_and_count_lost_events(clusters):
    """Webhooks receive their secrets, no output shows these secrets, and lost events are counted."""
    received: queue.Queue[tuple[str, str]] = queue.Queue()

    class Hook(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            received.put((self.path, self.headers["Authorization"]))
            self.send_response(400 if b"rejected" in body else 200)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    token, address = clusters.root / "token", f"{HOOK[0]}:{HOOK[1]}"
    token.write_text("hush1\n")
    urls = f"a=http://me:hush%40@{address}/a, b=http://{address}/b"
    cluster = served(clusters, {"ozonide.s3.webhooks": urls, "ozonide.s3.webhook.token.files": f"b={token}"})
    rule = "<QueueConfiguration><Queue>arn:minio:sqs::{}:webhook</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>"
    for bucket, name in (("flat", "a"), ("coded", "b")):
        cluster.call("PUT", f"/{bucket}?notification", f"<NotificationConfiguration>{rule.format(name)}</NotificationConfiguration>".encode())

    def expect(path: str, *wanted: str) -> None:
        cluster.call("PUT", path, b"1")
        found = received.get(timeout=cluster.options.patience)
        assert found == wanted, f"the webhook got {found}"

    with http.server.HTTPServer(HOOK, Hook) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        expect("/flat/key", "/a", f"Basic {base64.b64encode(b'me:hush@').decode()}")
        expect("/coded/key", "/b", "Bearer hush1")
        token.write_text("Splunk hush2")
        expect("/coded/rejected", "/b", "Splunk hush2")
        server.shutdown()
    for number in range(50):
        cluster.call("PUT", f"/flat/{number}", b"1")
    counts = [cluster.metric(f"s3_gateway_events_{name}") for name in ("delivered", "lost", "pending")]
    assert counts == [2, 1, 50], f"delivered, lost and pending: {counts}"
    shown = cluster.call("GET", "/conf", port=S3_PAGES).decode()
    cluster.down("s3g")
    shown += "".join(log.read_text(errors="replace") for log in clusters.root.glob("*.log"))
    assert "hush" not in shown, "a log or /conf shows a secret"
    assert "lost 51 event notifications since the start, 50 of" in shown, "the log does not count the lost events"
