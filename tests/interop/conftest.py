"""Runs each test with the clients that its marker `clients` names, or with that of --client."""

import functools
from collections.abc import Callable

import pytest

from tests.harness.clusters import Clusters
from tests.interop.deployment import start_cluster
from tests.interop.shell import Shell


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "client" in metafunc.fixturenames:
        option, marker = metafunc.config.option, metafunc.definition.get_closest_marker("clients")
        # With --conf or --record, only Java's client runs: a running cluster would keep what the first client has written, and only Java's answers
        # are recorded.
        default = marker.args if marker and not (option.conf or option.record) else ["java"]
        metafunc.parametrize("client", [option.client] if option.client else default)


@pytest.fixture
def start(clusters: Clusters, pytestconfig: pytest.Config, client: str) -> Callable[..., Shell]:
    """Starts a cluster with the given settings, and returns the client under test."""
    return functools.partial(start_cluster, clusters, pytestconfig, client)


@pytest.fixture
def shell(start: Callable[..., Shell]) -> Shell:
    """The client under test, on a cluster with default settings."""
    return start()


@pytest.fixture(scope="session")
def full_sizes(pytestconfig: pytest.Config) -> bool:
    return bool(pytestconfig.option.full_sizes)
