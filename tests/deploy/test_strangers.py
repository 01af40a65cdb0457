"""In each documented way to set up a cluster, a machine without credentials reads nothing through any port that it can reach."""

import contextlib
import json
import re
import socket
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from tests.deploy.programs import Deployment, eventually, printed_key, read_back, run, s3, store_and_read
from tests.deploy.test_kubernetes import TRUSTED, Container, Engine, deployed, pods
from tests.harness import hosts, manual
from tests.harness.configuration import TRUSTED_NETWORKS, write_site
from tests.harness.prerequisites import REPOSITORY
from tests.interop.open_ports import HTTP2_PREFACE
from tests.kubernetes.test_templates import render

STRANGER, TIMEOUT_SECONDS = "stranger", 10
RPC_GREETING = b"hrpc\x09\x00\x00"
PAGES = "/first/key /conf /jmx /stacks /logLevel /serviceList /dbCheckpoint /console/cluster /console/users /console/s3/request?path=first/key"
PAGES += " /api/v1/buckets /api/v1/datanodes /webhdfs/v1/s3v/first/key?op=OPEN&user.name=root"
CLAIMS = {"Authorization": "AWS root:any", "X-Console-Session": "guest"}
DIRECTORIES = {"ozone.metadata.dirs": "/data/metadata", "hdds.datanode.dir": "/data/hdds", "hdds.datanode.volume.min.free.space": "1GB"}
START_UP = {"OZONE_LOG_DIR": "/data/log", **{f"ENSURE_{it.upper()}_INITIALIZED": f"/data/metadata/{it}/current/VERSION" for it in ("scm", "om")}}
ALL_DAEMONS = ["bash", "-c", "for daemon in scm om datanode s3g hdfs httpfs recon; do ozone $daemon & done; wait"]


def variables(site: str, more: dict[str, str]) -> dict[str, str]:
    settings = {it.findtext("name"): it.findtext("value") or "" for it in ElementTree.fromstring(site).iter("property")}
    return {f"OZONE-SITE.XML_{key}": value for key, value in (settings | more).items()}


def ready(*ports: int) -> list[list[str]]:
    return [["curl", "-fsS", f"http://127.0.0.1:{port}/health/ready"] for port in ports]


def one_machine(site: str) -> dict[str, Container]:
    return {"a": Container("a.example.com", ALL_DAEMONS, variables(site, DIRECTORIES) | START_UP, ready(9874, 9876, 9882, 19878, 19870, 14000, 9888))}


def image(_work: Path) -> dict[str, Container]:
    command = json.loads(re.findall(r"^CMD (.*)", (REPOSITORY / "deploy/container/Dockerfile").read_text(), re.MULTILINE)[0])
    return {"a": Container("a", command, {"OZONE_LOG_DIR": "/data/log"}, ready(9876, 9888))}


def compose(folder: str, more: dict[str, str]) -> dict[str, Container]:
    text = re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (REPOSITORY / "deploy/compose" / folder / "compose.yaml").read_text())
    return {
        name: Container(name, it["command"], {key: value or "" for key, value in it["environment"].items()} | more, [it["healthcheck"]["test"][1:]])
        for name, it in yaml.safe_load(text)["services"].items()
    }


def chart(work: Path) -> dict[str, Container]:
    """The pods of the default values, with the files that the chart's first container would prepare."""
    for name, text in (("cluster.keys", f"* first:{'A' * 43}=\n"), ("encryption.keys", f"first = {'A' * 43}=\n")):
        (work / name).touch(mode=0o600)
        (work / name).write_text(text)
    found = {}
    for workload in (it for it in render({}).values() if it["kind"] in ("StatefulSet", "Deployment")):
        template, name = workload["spec"]["template"], workload["metadata"]["name"]
        container = template["spec"]["containers"][0]
        site = template["metadata"]["annotations"]["ozone-site.xml"].replace("/etc/hadoop", str(work)).replace("@RACK@", "/rack")
        domain = re.findall(r"ozone-om-0\.ozone-om([^<]*)", site)[0]
        port = next(it["containerPort"] for it in container["ports"] if it["name"] == container["readinessProbe"]["httpGet"]["port"])
        for number in range(min(workload["spec"]["replicas"], 3)):
            pod = f"{name}-{number}"
            environment = (
                {it["name"]: it["value"] for it in container["env"] if "value" in it and it["name"] != "OZONIDE_APPLY"}
                | {"POD": pod}
                | variables(site, {})
            )
            # A pod's name is too long for a machine of the harness, but its principal needs it.
            named = ["unshare", "--uts", "bash", "-c", 'hostname "$0" && exec "$@"', f"{pod}.{name}{domain}"]
            command = named + container.get("command", []) + container.get("args", [])
            found[pod.removeprefix("ozone-")] = Container(named[-1], command, environment, ready(port))
    return found


SET_UPS: dict[str, Callable[[Path], dict[str, Container]]] = {
    "site-files": lambda _: one_machine(manual.listing("deploy/daemons.md", "One machine", 0, "xml")),
    "package": lambda _: one_machine((REPOSITORY / "deploy/conf/ozone-site.xml").read_text()),
    "image": image,
    "compose-single": lambda _: compose("single", {}),
    "compose-ha": lambda _: compose("ha", TRUSTED),
    "manifests": lambda _: pods(),
    "chart": chart,
}


def response_to(address: tuple[str, int], request: bytes) -> bytes:
    """Everything that the port sends before it closes the connection. It ends with `open` if the port waits for more."""
    received = b""
    with contextlib.suppress(ConnectionError), socket.create_connection(address, TIMEOUT_SECONDS) as connection:
        connection.sendall(request)
        try:
            while more := connection.recv(4096):
                received += more
        except TimeoutError:
            return received + b"open"
    return received


def leaks(address: tuple[str, int]) -> list[str]:
    """The pages that a port serves; or, for another protocol than HTTP, that it has accepted a client."""
    greeted = response_to(address, RPC_GREETING + bytes(8))
    if b"AccessControlException" in greeted:
        return []
    if not greeted.startswith(b"HTTP/1"):
        return ["the connection is accepted"] * any(it.endswith(b"open") for it in (greeted, response_to(address, HTTP2_PREFACE)))
    served = []
    for page in PAGES.split():
        request = urllib.request.Request(f"http://{address[0]}:{address[1]}{page}", headers=CLAIMS)
        try:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT_SECONDS).close()
            served.append(page)
        except urllib.error.HTTPError as error:
            served += [f"{page}: {error.code}"] * (error.code not in (401, 403) and b"NoSuch" in error.read())
    return served


def add_stranger(engine: Engine) -> None:
    engine.add(STRANGER)
    engine.change_address(STRANGER, f"{hosts.SUBNET}.200")


def reachable(engine: Engine) -> list[tuple[str, int]]:
    found = []
    for name in engine.containers:
        for line in engine.run(name, "ss", "--listening", "--tcp", "--numeric", "--no-header").splitlines():
            host, _, port = line.split()[3].rpartition(":")
            found += [(engine.addresses[name], int(port))] * (not host.startswith("127."))
    return found


@pytest.mark.parametrize("set_up", SET_UPS)
def test_a_stranger_reads_nothing(deployment: Deployment, set_up: str) -> None:
    with deployed(deployment.binary, deployment.root, SET_UPS[set_up](deployment.root)) as engine:
        add_stranger(engine)
        ports = reachable(engine)
        assert bool(ports) == (set_up != "package")
        with engine.entered(STRANGER):
            assert not [f"{address}: {leak}" for address in ports for leak in leaks(address)]


def test_the_image_prints_a_secret_with_which_other_machines_use_s3(deployment: Deployment) -> None:
    with deployed(deployment.binary, deployment.root, image(deployment.root)) as engine:
        add_stranger(engine)
        eventually(lambda: printed_key((deployment.root / "a.log").read_text()))
        key = printed_key((deployment.root / "a.log").read_text())
        eventually(store_and_read, engine.prefix(STRANGER), "http://a:9878/first", key)
        engine.down()
        engine.up_in_reverse_order()
        eventually(read_back, engine.prefix(STRANGER), "http://a:9878/first", key)
        assert printed_key((deployment.root / "a.log").read_text()) == key


def test_a_trusted_machine_is_served_and_a_stranger_learns_why_it_is_not(deployment: Deployment) -> None:
    [machine] = one_machine(manual.listing("deploy/daemons.md", "One machine", 0, "xml")).values()
    machine.environment.update(TRUSTED)
    with deployed(deployment.binary, deployment.root, {"a": machine}) as engine:
        add_stranger(engine)
        eventually(store_and_read, engine.prefix(hosts.CLIENT), "http://a.example.com:9878/first")
        command = engine.inside("a", "ozone", "sh", "key", "cat", "/s3v/first/key")
        assert run(*engine.prefix(hosts.CLIENT), *command)
        for denied in (lambda: run(*engine.prefix(STRANGER), *command), lambda: s3(engine.prefix(STRANGER), "GET", "http://a.example.com:9878/")):
            with pytest.raises(RuntimeError, match=f"{hosts.SUBNET}.200 is not in the server's {TRUSTED_NETWORKS}"):
                denied()


@pytest.mark.parametrize("daemon", ["scm", "datanode", "s3g", "hdfs", "httpfs", "recon"])
def test_a_daemon_that_would_serve_the_network_does_not_start_and_prints_the_line(deployment: Deployment, daemon: str) -> None:
    root = deployment.root
    site = {"ozone.scm.names": "a", "ozone.om.address": "a", "ozone.metadata.dirs": root / "metadata", "hdds.datanode.dir": root / "data"}
    write_site(root / "conf", site | {TRUSTED_NETWORKS: None})
    with hosts.network(root / "network", ["a"]) as network:
        command = [*network.prefix("a"), "env", f"ENSURE_SCM_INITIALIZED={root}/none", deployment.binary, "--config", root / "conf", daemon]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode and f"<property><name>{TRUSTED_NETWORKS}</name>" in done.stderr, done.stderr
