"""The chart, installed as the manual says."""

import base64
import json
from typing import Any

import yaml

from tests.harness import manual
from tests.kubernetes.namespace import Namespace
from tests.kubernetes.objects import Objects


def values_of(heading: str, block: int = 0) -> dict[str, Any]:
    return yaml.safe_load(manual.listing("deploy/kubernetes.md", heading, block, "yaml"))


class Release:
    def __init__(self, namespace: Namespace, size: str = "ha") -> None:
        self.namespace, self.values = namespace, {}
        self.edit(values_of("Install") | {"size": size, "antiAffinity": "preferred"})
        self.notes = self.install().partition("NOTES:\n")[2]
        self.secret = base64.b64decode(namespace.get("secret ozone-admin")["data"]["secretKey"]).decode()
        self.objects = Objects(namespace.address("ozone-s3"), "admin", self.secret)
        self.objects.put(100, ServerSideEncryption="AES256")
        self.objects.add_and_check_all()

    def install(self) -> str:
        return self.namespace.follow("Install")

    def edit(self, values: dict[str, Any]) -> None:
        self.values |= values
        (self.namespace.root / "ozone.yaml").write_text(yaml.safe_dump(self.values))

    def change(self, values: dict[str, Any], options: str = "") -> None:
        self.edit(values)
        self.namespace.follow("Change a value", replacing={"--wait --timeout 1h": options} if options else {})

    def admin(self, command: str) -> str:
        return self.namespace.shell(f"kubectl exec ozone-om-0 -- ozone admin {command}")

    def query(self, command: str) -> Any:
        """The JSON output of an `ozone admin` command, even if its exit code reports a problem."""
        return json.loads(self.admin(f"{command} --json || true"))

    def write_until_on(self, pod: str) -> None:
        def has_replicas() -> bool:
            self.objects.add_and_check_all()
            return any(it["containerCount"] for it in self.query(f"datanode usageinfo --hostname {host}"))

        host = f"{pod}.ozone-datanode.{self.namespace.name}.svc.cluster.local"
        self.namespace.until(f"{pod} has replicas", has_replicas, 600)

    def check(self) -> None:
        """Checks that every byte is there with all its replicas, and that `status` is OK."""
        self.objects.add_and_check_all()
        self.namespace.until("status is OK", lambda: not self.query("status")["problems"])
        self.namespace.follow("Install", 1)
        assert self.query("fsck")["status"] == "HEALTHY"
