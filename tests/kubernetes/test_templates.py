"""What the chart renders and rejects, without a cluster."""

import json
import subprocess
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from tests.harness.prerequisites import REPOSITORY
from tests.kubernetes.node import helm_directory

EVERYTHING = {
    "security": {"enabled": False, "trustedNetworks": ["10.244.0.0/16"]},
    "hdfs": {"replicas": 2},
    "nbd": {"enabled": True, "tlsSecret": "nbd"},
    "backup": {"schedule": "0 2 * * *", "claim": "backups"},
    "tls": {"secret": "s3", "issuerRef": {"name": "ca"}},
    "s3": {"ingress": {"host": "s3.example.com", "tlsSecret": "public"}},
    "serviceMonitor": {"enabled": True},
}


def render(values: dict[str, Any]) -> dict[str, Any]:
    command = [helm_directory() / "helm", "template", "ozone", REPOSITORY / "deploy/helm/ozonide", "--kube-version=1.34.0", "--values=-"]
    done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr)
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in yaml.safe_load_all(done.stdout) if it}


def test_each_option_adds_its_objects() -> None:
    added = {name.partition("/")[0] for name in render(EVERYTHING).keys() - render({}).keys()}
    assert added >= {"StatefulSet", "Deployment", "CronJob", "Certificate", "Ingress", "ServiceMonitor"}


def test_a_setting_keeps_its_text_and_restarts_every_daemon() -> None:
    before, after = render({}), render({"settings": {"a.size": 10_000_000_000, "a.text": 'x: "y" & {{ z }}', "a.flag": False}})
    site = ElementTree.fromstring(after["StatefulSet/ozone-om"]["spec"]["template"]["metadata"]["annotations"]["ozone-site.xml"])
    settings = {it.findtext("name"): it.findtext("value") for it in site}
    assert [settings[f"a.{key}"] for key in ("size", "text", "flag")] == ["10000000000", 'x: "y" & {{ z }}', "false"]
    daemons = [name for name in before if name.startswith(("StatefulSet/", "Deployment/"))]
    assert len(daemons) == 5 and all(before[name]["spec"]["template"] != after[name]["spec"]["template"] for name in daemons)


@pytest.mark.parametrize(
    ("step", "upgraded"), [("none", set()), ("datanode", {"scm", "datanode"}), ("all", {"scm", "datanode", "om", "s3", "console"})]
)
def test_an_upgrade_in_steps_holds_the_later_daemons_back(step: str, upgraded: set[str]) -> None:
    objects = render({"image": {"tag": "new"}, "upgrade": {"from": "old", "upTo": step}}).values()
    containers = [it["spec"]["template"]["spec"]["containers"][0] for it in objects if it["kind"] in ("StatefulSet", "Deployment")]
    assert {it["name"] for it in containers if it["image"] != "ozonide:old"} == upgraded


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"size": "large"}, "size"),
        ({"upgrade": {"upTo": "scm"}}, "upgrade.from"),
        ({"datanodes": {"replicas": 5}}, "datanodes"),
        ({"datanode": {"replicas": 2}}, "replicas"),
        ({"datanode": {"replica": 5}}, "replica"),
        ({"om": {"storage": {"size": "20GB"}}}, "size"),
        ({"security": {"enabled": "no"}}, "enabled"),
        ({"hdfs": {"replicas": 1}}, "security.enabled"),
        ({"security": {"enabled": False}}, "security.trustedNetworks"),
        ({"nbd": {"enabled": True}}, "nbd.tlsSecret"),
        ({"backup": {"schedule": "0 2 * * *"}}, "backup.claim"),
    ],
)
def test_a_wrong_value_is_rejected_by_name(values: dict[str, Any], named: str) -> None:
    with pytest.raises(ValueError, match=named):
        render(values)
