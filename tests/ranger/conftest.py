"""Clusters that authorize with a stand-in for Ranger Admin."""

from collections.abc import Callable, Mapping

import pytest

from tests.harness.clusters import Clusters
from tests.harness.ranger import RangerAdmin
from tests.ranger.guarded import Guarded


@pytest.fixture
def admin(clusters: Clusters) -> RangerAdmin:
    return clusters.enter_context(RangerAdmin())


@pytest.fixture
def start(clusters: Clusters, admin: RangerAdmin) -> Callable[..., Guarded]:
    """A function that starts a cluster, in which at first only the superuser may do anything."""

    def start(settings: Mapping[str, object] | None = None, oms: int = 1, **files: Mapping[str, object]) -> Guarded:
        guarded = Guarded(clusters, admin, settings or {}, oms)
        guarded.configure(**files)
        guarded.publish()
        guarded.start()
        return guarded

    return start
