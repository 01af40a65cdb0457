"""What a pod without credentials gets from the chart's ports. No NetworkPolicy is enforced here."""

import pytest

from tests.kubernetes.namespace import Namespace
from tests.kubernetes.objects import BUCKET
from tests.kubernetes.release import Release

PATHS = (
    f"/{BUCKET}/key-2",
    f"/{BUCKET}",
    "/dbCheckpoint",
    "/v2/dbCheckpoint",
    "/conf",
    "/jmx",
    "/stacks",
    "/api/v1/buckets",
    f"/api/v1/keys/listKeys?startPrefix=/s3v/{BUCKET}",
    f"/webhdfs/v1/s3v/{BUCKET}/key-2?op=OPEN&user.name=admin",
)
COMMANDS = (f"sh key cat /s3v/{BUCKET}/key-2", "sh bucket list /s3v", "admin user list", "admin container list", "freon dcg -n 1")
LISTENING = "0A"


def open_ports(namespace: Namespace, pod: str) -> set[int]:
    """All ports on which a pod listens, except on loopback, whether the chart names them or not."""
    rows = [line.split() for line in namespace.shell(f"kubectl exec {pod} -- cat /proc/net/tcp /proc/net/tcp6").splitlines()]
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTENING and not row[1].startswith("0100007F")}


@pytest.mark.parametrize("size", ["single", "ha"])
def test_a_pod_without_credentials_reads_nothing(namespace: Namespace, size: str) -> None:
    Release(namespace, size)
    pods = {it["metadata"]["labels"]["app.kubernetes.io/component"]: it for it in namespace.get("pods")["items"]}
    ports = {component: open_ports(namespace, pod["metadata"]["name"]) for component, pod in pods.items()}
    mount, volume = {"name": "site", "mountPath": "/etc/hadoop"}, {"name": "site", "configMap": {"name": "ozone-settings"}}
    namespace.run_pod("stranger", {"containers": [{"volumeMounts": [mount]}], "volumes": [volume]})
    urls = [f"'http://{pods[it]['status']['podIP']}:{port}{path}'" for it in pods for port in ports[it] for path in PATHS]
    answers = namespace.shell(f"kubectl exec stranger -- curl -sZm 5 -w '\\nSTATUS %{{http_code}} %{{url}}\\n' {' '.join(urls)} || true")
    statuses = [line.split()[1:] for line in answers.splitlines() if line.startswith("STATUS ")]
    assert len(statuses) == len(urls) and any(status == "403" for status, _ in statuses)
    assert not [url for status, url in statuses if status.startswith("2")]
    if size == "single":
        assert ports == {"single": {9878, 9888}}
        return
    namespace.shell("kubectl exec stranger -- ozone keys new /tmp/own.keys")
    without_key = "-Dozone.security.enabled=false -Dozonide.security.key.file="
    for login in (without_key, "-Dozonide.security.key.file=/tmp/own.keys -Dozonide.login.principal=admin"):
        for command in COMMANDS:
            with pytest.raises(RuntimeError, match="(?i)authenticat|SASL|login"):
                namespace.shell(f"kubectl exec stranger -- env HADOOP_USER_NAME=admin ozone {login} {command}")
