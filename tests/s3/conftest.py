"""A cluster, clients and buckets. The tests of a file share a cluster if their `s3_cluster` markers are equal."""

import pathlib
import tempfile
from collections.abc import Iterator

import pytest

from tests.harness.clusters import Clusters
from tests.s3.gateway import Bucket, Client, Credentials, S3Cluster, unique
from tests.s3.principals import add_user


@pytest.fixture(scope="module")
def started() -> dict[str, S3Cluster]:
    return {}


@pytest.fixture
def cluster(request: pytest.FixtureRequest, module_clusters: Clusters, started: dict[str, S3Cluster]) -> S3Cluster:
    marker = request.node.get_closest_marker("s3_cluster")
    arguments = marker.args if marker else ({},)
    if (key := repr(arguments)) not in started:
        started[key] = module_clusters.start(S3Cluster(module_clusters.binary, module_clusters.directory(unique("cluster")), *arguments))
    return started[key]


@pytest.fixture
def s3(cluster: S3Cluster) -> Client:
    """An S3 client that signs as alice."""
    return cluster.client()


@pytest.fixture
def alice(s3: Client) -> Client:
    return s3


@pytest.fixture
def bob(cluster: S3Cluster) -> Client:
    return cluster.client("bob")


@pytest.fixture
def layout() -> str | None:
    """The layout of the fixture `bucket`. With `None`, the gateway creates the bucket."""
    return None


@pytest.fixture
def bucket(cluster: S3Cluster, s3: Client, layout: str | None) -> Bucket:
    new = Bucket(unique("bucket"), cluster, s3)
    if layout:
        cluster.ozone("sh", "bucket", "create", "--layout", layout, *(["--user", "alice"] if cluster.has_access_control else []), f"/s3v/{new}")
    else:
        s3.create_bucket(Bucket=new)
    return new


@pytest.fixture
def locked(cluster: S3Cluster, s3: Client) -> Bucket:
    """A bucket with Object Lock."""
    new = Bucket(unique("locked"), cluster, s3)
    s3.create_bucket(Bucket=new, ObjectLockEnabledForBucket=True)
    return new


@pytest.fixture
def user(cluster: S3Cluster) -> str:
    """A new user. The name is also an access key, for which IAM requires 16 characters."""
    return add_user(cluster, "long-enough")[0]


@pytest.fixture
def user_key(cluster: S3Cluster, user: str) -> Credentials:
    return {"AccessKeyId": user, "SecretAccessKey": cluster.secret(user)}


@pytest.fixture
def directory() -> Iterator[pathlib.Path]:
    """A temporary directory that, unlike `tmp_path`, is removed after the test."""
    with tempfile.TemporaryDirectory(prefix="ozonide-s3-") as name:
        yield pathlib.Path(name)
