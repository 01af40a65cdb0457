"""The clients of the HDFS gateways."""

import pathlib

import pytest

from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import virtual_environment


@pytest.fixture
def client(clusters: Clusters) -> Client:
    """Hadoop's client, without any Ozone jar."""
    return Client(clusters.root / "client", "file:///")


@pytest.fixture(scope="session")
def python() -> pathlib.Path:
    """An interpreter that has the Python clients."""
    return virtual_environment(pathlib.Path(__file__).with_name("requirements.txt"))
