"""The Kubernetes manifests of deploy/, without a cluster.

A container is process 1 of its own namespaces, with only its declared variables. As with an engine, its name resolves only while it
runs, and it gets a new address at each start. `/data` stands for a directory of its own. No container is restarted if it fails.
"""

import contextlib
import dataclasses
import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.deploy.programs import Deployment, background, eventually, printed_key, read_back, run, store_and_read
from tests.harness import hosts, invariants
from tests.harness.prerequisites import REPOSITORY, Unavailable, virtual_environment

STOP_TIMEOUT_SECONDS = 20
START_INTERVAL_SECONDS = 1
# The pods' network, which the operator fills in. It has the first 127 machines.
TRUSTED = {"OZONE-SITE.XML_ozonide.trusted.networks": f"{hosts.SUBNET}.0/25"}
YAML_TO_JSON = "import json, sys, yaml; print(json.dumps([d for f in sys.argv[1:] for d in yaml.safe_load_all(open(f))]))"


@dataclasses.dataclass(frozen=True)
class Container:
    dns_name: str
    command: list[str]
    environment: dict[str, str]
    probes: list[list[str]]


class Engine(hosts.Network):
    def __init__(self, work: Path, containers: dict[str, Container], stack: contextlib.ExitStack) -> None:
        super().__init__(work, "")
        self.short_names_resolve = False
        self.containers, self.stack = containers, stack
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def fqdn(self, name: str) -> str:
        return self.containers[name].dns_name if name in self.containers else name

    def inside(self, name: str, *command: str) -> list[str]:
        data = self.directory / name
        environment = {"OZONE_CONF_DIR": "/data"} | self.containers[name].environment
        assert environment.get("OZONE_LOG_DIR", "").startswith("/data/"), f"the audit log of {name} is not on its volume"
        words = [*(f"{key}={value}" for key, value in environment.items()), *command]
        return [
            "env",
            "-i",
            *invariants.variables(),
            f"PATH={self.directory}/bin:{os.defpath}",
            *(re.sub(r"(^|=)/data\b", rf"\1{data}", word) for word in words),
        ]

    def execute(self, name: str, *command: str) -> str:
        return run(*self.prefix(name), *self.inside(name, *command))

    def start(self, name: str) -> None:
        (self.directory / name).mkdir(exist_ok=True)
        (self.change_address if name in self.addresses else self.add)(name)
        self.set_connected(name, True)
        command = [*self.prefix(name), "unshare", "--pid", "--kill-child", "--mount-proc", *self.inside(name, *self.containers[name].command)]
        self.running[name] = self.stack.enter_context(background(command, self.directory / f"{name}.log"))

    def stop(self, name: str, number: int) -> int:
        process = self.running.pop(name)
        os.kill(int(run("pgrep", "--parent", process.pid)), number)
        code = process.wait(STOP_TIMEOUT_SECONDS)
        self.set_connected(name, False)
        self.write_hosts(without=self.containers.keys() - self.running.keys())
        return code

    def up_in_reverse_order(self) -> None:
        for name in reversed(self.containers):
            self.start(name)
            time.sleep(START_INTERVAL_SECONDS)
        self.wait_until_healthy()

    def down(self) -> None:
        for name in list(self.running):
            assert self.stop(name, signal.SIGTERM) == 0, f"{name} did not exit with 0 after SIGTERM"

    def wait_until_healthy(self) -> None:
        def probe(name: str, command: list[str]) -> None:
            exited = [other for other, process in self.running.items() if process.poll() is not None]
            assert not exited, f"{exited} exited"
            self.execute(name, *command)

        for name in self.running:
            for command in self.containers[name].probes:
                eventually(probe, name, command)


@contextlib.contextmanager
def deployed(binary: str, work: Path, containers: dict[str, Container]) -> Iterator[Engine]:
    (work / "bin").mkdir()
    (work / "bin/ozone").symlink_to(binary)
    with contextlib.ExitStack() as stack:
        engine = Engine(work, containers, stack)
        stack.callback(engine.close)
        try:
            engine.open()
        except (RuntimeError, OSError) as error:
            raise Unavailable(f"network namespaces are not available: {error}") from None
        engine.up_in_reverse_order()
        yield engine


def pods() -> dict[str, Container]:
    """The pods of the manifests, which must match the schema of Kubernetes."""
    programs, folder = virtual_environment(Path(__file__).with_name("requirements.txt")).parent, REPOSITORY / "deploy/kubernetes"
    [kustomization] = json.loads(run(programs / "python", "-c", YAML_TO_JSON, folder / "kustomization.yaml"))
    files = [folder / name for name in kustomization["resources"]]
    run(programs / "kubernetes-validate", "--strict", *files)
    objects = json.loads(run(programs / "python", "-c", YAML_TO_JSON, *files))
    config_maps = {it["metadata"]["name"]: it["data"] for it in objects if it["kind"] == "ConfigMap"}
    found = {}
    for workload in (it for it in objects if it["kind"] in ("StatefulSet", "Deployment")):
        [container] = workload["spec"]["template"]["spec"]["containers"]
        assert "/data" in [it["mountPath"] for it in container.get("volumeMounts", [])], f"{container['name']} has no volume"
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        requests = [container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")]
        for number in range(workload["spec"]["replicas"]):
            name = f"{workload['metadata']['name']}-{number}"
            # The secret is optional, and absent.
            declared = [it for it in container.get("env", []) if not it.get("valueFrom", {}).get("secretKeyRef", {}).get("optional")]
            fields = {it["name"]: it.get("value") or {"metadata.name": name}[it["valueFrom"]["fieldRef"]["fieldPath"]] for it in declared}
            environment = config_maps[container["envFrom"][0]["configMapRef"]["name"]] | fields | TRUSTED
            probes = [["curl", "-fsS", f"http://{name}:{ports[it['port']]}{it['path']}"] for it in requests]
            service = workload["spec"].get("serviceName")
            found[name] = Container(f"{name}.{service}" if service else name, container["args"], environment, probes)
    return found


def test_pods_become_ready_and_survive_new_addresses(deployment: Deployment) -> None:
    with deployed(deployment.binary, deployment.root, pods()) as engine:
        client = engine.prefix(hosts.CLIENT)
        key = printed_key("".join(log.read_text() for log in deployment.root.glob("s3g-*.log")))
        store_and_read(client, "http://s3g-0:9878/first", key)
        engine.down()
        engine.up_in_reverse_order()
        read_back(client, "http://s3g-1:9878/first", key)
        store_and_read(client, "http://s3g-1:9878/second", key)
        assert "second" in engine.execute("s3g-0", "ozone", "sh", "bucket", "list", "/s3v")
        deployment.assert_consistent(*engine.prefix("s3g-0"), *engine.inside("s3g-0", "ozone"))
