"""Each file has one cluster of each kind, in a network of its own."""

import pytest

from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS
from tests.hdfs_clients.programs import Programs, install
from tests.hdfs_clients.systems import Reference, System, start_ozonide


@pytest.fixture(scope="session")
def programs() -> Programs:
    return install()


@pytest.fixture(scope="module")
def isolated(programs: Programs, module_clusters: Clusters) -> Clusters:
    """Gives the clusters a private network, because the clients' suites also try fixed addresses, such as localhost:100."""
    module_clusters.enter_context(hosts.private_namespaces(module_clusters.root))
    return module_clusters


@pytest.fixture(scope="module")
def reference(isolated: Clusters, programs: Programs, pytestconfig: pytest.Config) -> Reference:
    return Reference(isolated, programs, pytestconfig.option.hdfs_outcomes or isolated.root / "outcomes")


@pytest.fixture(scope="module", params=LAYOUTS)
def system(request: pytest.FixtureRequest, isolated: Clusters, programs: Programs) -> System:
    return start_ozonide(isolated, programs, request.param)
