"""Erasure-coded keys, as written and as converted."""

from tests.released.cluster import Released

SIZES = {"striped/cell": 200_000, "striped/partial": 4_200_001, "converted/key": 3_300_000}
KEYS = {f"/vol2/{name}": (f"{name} fills a stripe\n" * (size // 20))[:size] for name, size in SIZES.items()}


def fill(cluster: Released) -> None:
    cluster.ozone("sh bucket create /vol2/striped --layout OBJECT_STORE --type EC --replication rs-3-2-1024k")
    cluster.ozone("sh bucket create /vol2/converted --layout FILE_SYSTEM_OPTIMIZED")
    for key, text in KEYS.items():
        cluster.put(key, text)
    cluster.ozone("sh bucket convert /vol2/converted --type EC --replication rs-3-2-1024k --wait")


def check(cluster: Released) -> None:
    cluster.assert_contents(KEYS)
    for key in KEYS:
        assert '"parity" : 2' in cluster.ozone("sh key info", key)
