"""The console in Chromium. The cases are in the JavaScript files beside this one."""

import os
import pathlib
import shutil
import sys
from collections.abc import Callable

import pytest

from tests.harness import clients
from tests.harness.prerequisites import Unavailable, require_programs
from tests.harness.process import run

KEYCLOAK_VERSION = "26.5.6"


@pytest.mark.parametrize("name", ["cluster", "data", "files", "transfers", "admin", "login", "sso"])
def test_pages(run_cases: Callable[..., None], name: str) -> None:
    run_cases(name)


def test_recon_api(run_cases: Callable[..., None]) -> None:
    """Without Java Ozone, one case is skipped."""
    has_java = shutil.which("java") and run(clients.JAVA, "resolve", check=False).returncode == 0
    run_cases("api", OZONE_JAVA=clients.JAVA if has_java else "")


def test_behind_nginx(run_cases: Callable[..., None], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin")
    require_programs("nginx", "openssl")
    run_cases("proxy")


def test_keycloak(run_cases: Callable[..., None], node_modules: pathlib.Path) -> None:
    require_programs("java")
    archive = node_modules.parent / f"keycloak-quarkus-dist-{KEYCLOAK_VERSION}.tar.gz"
    download = ("dependency:copy", f"-DoutputDirectory={archive.parent}", f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{KEYCLOAK_VERSION}:tar.gz")
    if not archive.exists() and run("mvn", "-q", "-B", *download, check=False).returncode:
        raise Unavailable("failed to download Keycloak with Maven")
    run_cases("keycloak", KEYCLOAK=archive, AWS_CLI=pathlib.Path(sys.executable).with_name("aws"))
