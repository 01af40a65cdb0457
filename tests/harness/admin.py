"""What `ozone admin` reports about a cluster."""

import json
import subprocess
from typing import TYPE_CHECKING, Any

from tests.harness.configuration import read_site

if TYPE_CHECKING:
    from tests.harness.cluster import Cluster

COMMAND_SECONDS_MAX = 120
LIFECYCLE_STATES = ("OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED", "DELETING", "DELETED", "RECOVERING")


class Admin:
    """A query raises `RuntimeError` if its command fails."""

    def __init__(self, daemons: "Cluster") -> None:
        self.daemons = daemons

    def attempt(self, *words: object, seconds: float = COMMAND_SECONDS_MAX) -> subprocess.CompletedProcess[str]:
        """Runs any command of our client."""
        command = [self.daemons.binary, "--config", str(self.daemons.conf), *map(str, words)]
        try:
            return subprocess.run(
                command, env=self.daemons.admin_environment(), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, check=False
            )
        except subprocess.TimeoutExpired:
            return subprocess.CompletedProcess(command, 124, "", f"timed out after {seconds} s")

    def run(self, *words: object) -> str:
        done = self.attempt(*words)
        if done.returncode:
            raise RuntimeError(f"ozone {' '.join(map(str, words))} failed: {done.stderr.strip()[-500:]}")
        return done.stdout

    def query(self, *words: object) -> Any:
        return json.loads(self.run("admin", *words))

    def port(self, name: str) -> int:
        """The Ratis port of a datanode, which identifies it."""
        return int(read_site(self.daemons.root / "conf" / name)["hdds.container.ratis.ipc.port"])

    def name(self, details: dict[str, Any]) -> str:
        port = next(port["value"] for port in details["ports"] if port["name"] == "RATIS")
        return next(name for name in self.daemons.datanodes if self.port(name) == port)

    def datanodes(self) -> dict[str, dict[str, Any]]:
        return {self.name(node): node for node in self.query("datanode", "list", "--json")}

    def pipelines(self, state: str | None = None) -> dict[str, list[str]]:
        """The members of each pipeline of three datanodes, by its id."""
        listed = self.query("pipeline", "list", "--json", *(["--state", state] if state else []))
        return {row["id"]["id"]: sorted(map(self.name, row["nodes"])) for row in listed if len(row["nodes"]) == 3}

    def container_rows(self, with_archive: bool = False) -> list[dict[str, Any]]:
        """Those that are not deleted. The archive opens a container whenever its last one closes, so a test cannot wait until all are closed."""
        rows = self.query("container", "list", "--all")
        return [row for row in rows if row["state"] != "DELETED" and (with_archive or not row["owner"].endswith("#archive"))]

    def containers(self, with_archive: bool = False) -> dict[int, str]:
        """The state of each of `container_rows`."""
        return {row["containerID"]: row["state"] for row in self.container_rows(with_archive)}

    def replicas(self, container: int) -> dict[str, dict[str, Any]]:
        return {self.name(row["datanodeDetails"]): row for row in self.query("container", "info", "--json", container)["replicas"]}

    def close_containers(self, with_archive: bool = False) -> None:
        """Starts to close every open container; one that closes by itself meanwhile is no error."""
        for container, state in self.containers(with_archive).items():
            if state == "OPEN":
                self.attempt("admin", "container", "close", container)

    def report(self) -> tuple[float, dict[str, int]]:
        """When the replication manager last ran, and how many containers it found in each state and health state."""
        report = self.query("container", "report", "--json")
        return report["reportTimeStamp"] / 1000, {key: count for key, count in report["stats"].items() if count and key.isupper()}
