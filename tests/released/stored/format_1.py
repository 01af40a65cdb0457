"""Volumes, buckets of each layout, links, quotas, ACLs, keys and files."""

import json

from tests.released.cluster import Released


def lines(count: int, name: str) -> str:
    return "".join(f"{name} {number}\n" for number in range(1, count + 1))


def keys() -> dict[str, str]:
    objects = {"empty": "", "a b/ü+%20.txt": lines(10, "small"), "large": lines(1_500_000, "large"), "again": lines(20, "second")}
    objects |= {f"many/{number:03}": lines(3, f"many{number}") for number in range(1, 61)}
    return {f"/vol1/objects/{name}": text for name, text in objects.items()} | {"/vol2/single/one": lines(2000, "one")}


def fill(cluster: Released) -> None:
    cluster.ozone("sh volume create /vol1 --namespace-quota 1000")
    cluster.ozone("sh volume create /vol2")
    cluster.ozone("sh volume create /limited --user alice --space-quota 10GB")
    cluster.ozone("sh bucket create /limited/bucket --layout OBJECT_STORE --space-quota 1GB --namespace-quota 5")
    cluster.ozone("sh bucket create /vol1/objects --layout OBJECT_STORE")
    cluster.ozone("sh bucket create /vol1/files --layout FILE_SYSTEM_OPTIMIZED")
    cluster.ozone("sh bucket create /vol1/legacy --layout LEGACY")
    cluster.ozone("sh bucket create /vol2/single --layout OBJECT_STORE --type RATIS --replication ONE")
    cluster.ozone("sh bucket link /vol1/objects /vol2/link")
    cluster.ozone("sh volume addacl /vol1 --acl user:bob:rl")
    cluster.ozone("sh bucket addacl /vol1/objects --acl user:carol:rw")
    for key, text in (("/vol1/objects/again", "first"), ("/vol1/objects/gone", "gone"), *keys().items()):
        cluster.put(key, text)
    cluster.ozone("sh key delete /vol1/objects/gone")
    for bucket in ("files", "legacy"):
        cluster.ozone(f"fs -mkdir -p /vol1/{bucket}/deep/er")
        for name in ("deep/er/file", "old"):
            cluster.ozone("fs -put", cluster.file(lines(100, bucket)), f"/vol1/{bucket}/{name}")
        cluster.ozone(f"fs -mv /vol1/{bucket}/old /vol1/{bucket}/new")


def check(cluster: Released) -> None:
    cluster.assert_contents(keys() | {"/vol2/link/again": lines(20, "second")})
    for bucket in ("files", "legacy"):
        cluster.assert_contents({f"/vol1/{bucket}/{name}": lines(100, bucket) for name in ("deep/er/file", "new")})
    for key in ("files/old", "legacy/old", "objects/gone"):
        assert "KEY_NOT_FOUND" in cluster.admin.attempt("sh", "key", "info", f"/vol1/{key}").stderr
    assert '"owner" : "alice"' in cluster.ozone("sh volume info /limited")
    assert '"quotaInBytes" : 1073741824' in cluster.ozone("sh bucket info /limited/bucket")
    assert '"bucketLayout" : "LEGACY"' in cluster.ozone("sh bucket info /vol1/legacy")
    assert "bob" in cluster.ozone("sh volume getacl /vol1")
    assert "carol" in cluster.ozone("sh bucket getacl /vol1/objects")
    assert len(json.loads(cluster.ozone("sh key list /vol1/objects --length 1000"))) == 64
    cluster.put("/vol1/objects/new", "beside the old keys")
    cluster.assert_contents({"/vol1/objects/new": "beside the old keys"})
