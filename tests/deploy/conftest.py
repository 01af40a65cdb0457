"""All of these tests need root, for network namespaces."""

import pytest

from tests.deploy.programs import Deployment
from tests.harness.clusters import Clusters


@pytest.fixture
def deployment(clusters: Clusters) -> Deployment:
    # Daemons run as other users.
    clusters.root.chmod(0o755)
    return clusters.add(Deployment(clusters.binary, clusters.root))
