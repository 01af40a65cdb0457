"""A Kubernetes namespace that admits only "restricted" pods, and keeps their logs for the harness."""

import contextlib
import json
import os
import secrets
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from tests.deploy.programs import Deployment
from tests.harness import manual
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import REPOSITORY
from tests.kubernetes.node import TAG, Node

SCRIPT_SECONDS_MAX = 1200


class Namespace(Deployment):
    def __init__(self, node: Node, clusters: Clusters) -> None:
        super().__init__(clusters.binary, clusters.root)
        self.node, self.name = node, f"test-{secrets.token_hex(3)}"
        # The manual's commands name the chart by its path, and write files beside it.
        (self.root / "deploy").symlink_to(REPOSITORY / "deploy")

    @contextlib.contextmanager
    def created(self) -> Iterator["Namespace"]:
        self.shell(f"""
            kubectl create namespace {self.name}
            kubectl label namespace {self.name} pod-security.kubernetes.io/enforce=restricted
            kubectl config set-context --current --namespace {self.name}
        """)
        ended = threading.Event()
        (keeper := threading.Thread(target=self._keep_logs, args=[ended])).start()
        try:
            yield self
        finally:
            ended.set()
            keeper.join()
            (self.root / "pods.txt").write_text(self.shell("kubectl get pods -o wide; kubectl get events"))
            self.shell(f"kubectl delete namespace {self.name} --wait=false; kubectl delete pod --all --grace-period=1")

    def _keep_logs(self, ended: threading.Event) -> None:
        """Keeps a hard link to each log, because kubelet deletes a log with its pod. The link's name ends with the number of earlier restarts."""
        while not ended.wait(0.5):
            for folder in (self.node.work / "var/log/pods").glob(f"{self.name}_*"):
                _, pod, uid = folder.name.split("_")
                with contextlib.suppress(FileNotFoundError):
                    for log in folder.glob("*/*.log"):
                        with contextlib.suppress(FileExistsError):
                            os.link(log, self.root / f"{pod}.{uid[:4]}.{log.parent.name}.{log.name}")

    def shell(self, script: str, stdin: str = "") -> str:
        """Runs a script, and appends its commands and their output to commands.txt."""
        began, output = time.strftime("%T"), self.root / "output"
        # The output goes to a file, because reading a pipe would wait for the background jobs of the script.
        with output.open("w") as stdout, (self.root / "commands.txt").open("a+") as transcript:
            start = transcript.tell()
            print(f"{began} $ {script.strip()}", file=transcript, flush=True)
            command = [*self.node.prefix, "bash", "-euo", "pipefail", "-c", f"trap 'jobs -p | xargs -r kill' EXIT\n{script}"]
            done = subprocess.run(command, input=stdin.encode(), stdout=stdout, stderr=transcript, cwd=self.root, timeout=SCRIPT_SECONDS_MAX)
            print(text := output.read_text(errors="replace"), file=transcript, flush=True)
            if done.returncode:
                transcript.seek(start)
                raise RuntimeError(f"exit code {done.returncode} of {transcript.read()[-5000:]}")
        return text

    def follow(self, heading: str, block: int = 0, replacing: dict[str, str] | None = None) -> str:
        """Runs commands of the manual. Where the manual ends a loop at a failure, the test fails instead."""
        script = manual.listing("deploy/kubernetes.md", heading, block).replace(" || break", "")
        for old, new in (replacing or {}).items():
            assert old in script
            script = script.replace(old, new)
        return self.shell(script)

    def get(self, what: str) -> dict[str, Any]:
        return json.loads(self.shell(f"kubectl get {what} -o json"))

    def pod_ids(self) -> set[str]:
        return set(self.shell("kubectl get pods -o jsonpath='{.items[*].metadata.uid}'").split())

    def address(self, service: str) -> str:
        return self.shell(f"kubectl get service {service} -o jsonpath='{{.spec.clusterIP}}'")

    def run_pod(self, name: str, spec: dict[str, Any]) -> None:
        """Starts an idle pod with Ozonide's image. `spec` adds to it."""
        context = {"allowPrivilegeEscalation": False, "runAsNonRoot": True, "capabilities": {"drop": ["ALL"]}}
        container = {"name": name, "image": f"ozonide:{TAG}", "args": ["sleep", "infinity"]}
        container |= {"securityContext": context | {"seccompProfile": {"type": "RuntimeDefault"}}, **spec.get("containers", [{}])[0]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec | {"containers": [container]}}
        self.shell(f"kubectl create -f -; kubectl wait pod/{name} --for=condition=Ready --timeout=2m", json.dumps(pod))

    def until(self, what: str, holds: Callable[[], object], seconds: float = 180) -> None:
        end = time.monotonic() + seconds
        while not holds():
            assert time.monotonic() < end, f"{what}: not within {seconds} s; see {self.root}/commands.txt"
            time.sleep(5)

    def assert_no_crash(self) -> None:
        assert not [log.name for log in self.root.glob("*.log") if not log.name.endswith(".0.log")]
