"""What the tests of the cluster's guards share."""

import json
import time
from typing import Any

import pytest

from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports, listens
from tests.s3.gateway import Client, S3Cluster, policy
from tests.s3.principals import add_user

ADMIN = {"AccessKeyId": "admin", "SecretAccessKey": "secret-of-admin"}
ADMINISTRATOR = {"OZONIDE_ACCESS_KEY": ADMIN["AccessKeyId"], "OZONIDE_SECRET_KEY": ADMIN["SecretAccessKey"]}
VARIABLES = ADMINISTRATOR | {"OZONIDE_SINGLE_ACCOUNT": "false"}
SINGLE_ACCOUNT = VARIABLES | {"OZONIDE_SINGLE_ACCOUNT": "true"}
SETTING = "ozonide.s3.access.control"
KEY_FILE = "ozonide.security.key.file"
# The manual promises that a gateway follows a change of the guards, or of a bucket's settings, within a second.
FOLLOW_SECONDS = 1.1


def restart(cluster: S3Cluster, variables: dict[str, str]) -> None:
    cluster.stop()
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        cluster.start()


def add_gateway(cluster: S3Cluster, name: str, settings: dict[str, str]) -> str:
    """Starts a further S3 gateway, and returns its address."""
    address, site = f"{HOST}:{free_ports(1)}", read_site(cluster.conf)
    site.pop(SETTING, None)
    own = {"ozone.s3g.http-address": address, "ozone.s3g.http-bind-host": HOST, "ozone.s3g.webadmin.http.enabled": "false"}
    write_site(cluster.root / "conf" / name, site | own | settings)
    cluster.wait_for(name, lambda: listens(address), cluster.spawn(name, "--config", str(cluster.root / "conf" / name), "s3g"))
    return address


def guards(cluster: S3Cluster) -> dict[str, Any]:
    return json.loads(cluster.ozone("admin", "guard", "show", "--json"))


def switch(cluster: S3Cluster, verb: str, guard: str) -> None:
    cluster.ozone("admin", "guard", verb, guard)
    time.sleep(FOLLOW_SECONDS)


def member(cluster: S3Cluster, *statements: object) -> tuple[str, Client]:
    name, credentials = add_user(cluster)
    if statements:
        cluster.ozone("admin", "policy", "set", name, "own", "-", given=policy(*statements))
    return name, cluster.client_of(credentials)


def login_of(cluster: S3Cluster, name: str) -> list[str]:
    """The options with which a command runs as this user."""
    cluster.ozone("-D", f"{KEY_FILE}={cluster.root}/data/cluster.keys", "keys", "give", name, "-o", cluster.root / name)
    return ["-D", f"{KEY_FILE}={cluster.root / name}"]
