"""Encrypted buckets with Hadoop's KMS: Java's client and Ozonide's read each other's keys, and print the same."""

import json

import pytest

from tests.harness import clients
from tests.harness.clusters import Clusters
from tests.interop.deployment import start_cluster
from tests.interop.kms import Kms
from tests.interop.shell import MIB, PARTS, Shell, connect, connect_as

SIZES = (0, 1, 15, 16, 17, 8192, 5 * MIB + 3)
# The layout and the encryption key of each bucket.
BUCKETS = {"fso": ("FILE_SYSTEM_OPTIMIZED", "key1"), "obs": ("OBJECT_STORE", "key256"), "legacy": ("LEGACY", "key1")}
ONE = "-t RATIS -r ONE"


@pytest.fixture(scope="module")
def kms(module_clusters: Clusters) -> Kms:
    clients.require_java()
    kms = Kms(module_clusters.directory("kms"))
    module_clusters.callback(kms.stop)
    kms.start()
    for name, bits in (("key1", 128), ("key256", 256), ("closed", 128)):
        kms.create(name, bits)
    return kms


@pytest.fixture(scope="module")
def java(module_clusters: Clusters, pytestconfig: pytest.Config, kms: Kms) -> Shell:
    return start_cluster(module_clusters, pytestconfig, "java", {"hadoop.security.key.provider.path": kms.provider})


@pytest.fixture(scope="module")
def ours(module_clusters: Clusters, java: Shell) -> Shell:
    return connect(module_clusters, java.cluster, "ours")


@pytest.fixture
def isolated_java(module_clusters: Clusters, java: Shell) -> Shell:
    """A Java client with a JVM for each command, for the commands that end the JVM with an exception."""
    return connect_as(module_clusters, java.cluster, "java")


@pytest.fixture(scope="module", autouse=True)
def buckets(java: Shell, ours: Shell) -> None:
    java.run("sh volume create vol")
    for shell, (name, (_, key)) in zip((java, ours, java), BUCKETS.items()):
        shell.run(f"sh bucket create vol/{name} --layout {name} --bucketkey {key}")
    ours.run("sh bucket link vol/fso vol/link")
    ours.run("sh bucket create vol/plain --layout obs")


def assert_same(java: Shell, ours: Shell, line: str) -> str:
    """Asserts that both clients print the same, even if the command fails."""
    expected, found = java.attempt(line), ours.attempt(line)
    assert (found.code, found.out, found.err.strip()) == (expected.code, expected.out, expected.err.strip()), line
    return found.out


def exchange_keys(java: Shell, ours: Shell, size: int, prefix: str = "") -> None:
    content = java.random_file(f"source{size}", size)
    for bucket in ("fso", "obs", "legacy", "link") if size == 17 else ("fso", "obs"):
        for writer, reader in ((java, ours), (ours, java)):
            key = f"vol/{bucket}/{prefix}{writer.name}{size}"
            writer.run(f"sh key put {key} source{size} {ONE}")
            reader.assert_content(key, content)
    # Java prints two fields of `fileEncryptionInfo` in the order of reflection, which differs between JVMs.
    expected, found = (json.loads(shell.run(f"sh key info vol/fso/{prefix}java{size}")) for shell in (java, ours))
    assert found == expected and found["fileEncryptionInfo"]["keyName"] == "key1"


def test_a_bucket_shows_its_encryption_key(java: Shell, ours: Shell) -> None:
    for name, expected in BUCKETS.items():
        info = json.loads(assert_same(java, ours, f"sh bucket info vol/{name}"))
        assert (info["bucketLayout"], info["encryptionKeyName"]) == expected
    assert_same(java, ours, "sh bucket list vol")


@pytest.mark.parametrize("size", SIZES)
def test_each_client_decrypts_the_keys_of_the_other(java: Shell, ours: Shell, size: int) -> None:
    exchange_keys(java, ours, size)
    if size == SIZES[-1]:
        for writer in ("java", "ours"):
            # The last kilobyte starts in the middle of a cipher block.
            for command in ("-tail", "-checksum"):
                assert_same(java, ours, f"fs {command} ofs://{java.cluster.om}/vol/fso/{writer}{size}")


def test_multipart_keys_are_decrypted_part_by_part(java: Shell, ours: Shell) -> None:
    for verb in ("begin", "finish"):
        java.multipart_uploads(verb, "vol", "t", *BUCKETS)
    for bucket in BUCKETS:
        ours.assert_content(f"vol/{bucket}/upload-t", b"".join(PARTS))


def test_datanodes_store_no_plain_text(java: Shell, ours: Shell) -> None:
    sample = java.random_file("secret", 100_000)[:64]

    def is_on_disk() -> bool:
        return any(sample in block.read_bytes() for block in java.cluster.find("*.block"))

    for shell in (java, ours):
        shell.run(f"sh key put vol/obs/secret-{shell.name} secret {ONE}")
    assert not is_on_disk()
    ours.run(f"sh key put vol/plain/open secret {ONE}")
    assert is_on_disk()


def test_an_unknown_encryption_key_is_rejected(java: Shell, ours: Shell) -> None:
    assert_same(java, ours, "sh bucket create vol/nokey --bucketkey nokey")


def test_writing_requires_the_permission_to_decrypt(java: Shell, isolated_java: Shell, ours: Shell) -> None:
    java.random_file("denied", 100_000)
    java.run("sh bucket create vol/closed --layout obs --bucketkey closed")
    for shell in (isolated_java, ours):
        assert "DECRYPT_EEK" in shell.fail(f"sh key put vol/closed/k denied {ONE}").err


def test_keys_remain_readable_when_a_bucket_gets_an_encryption_key(java: Shell, ours: Shell) -> None:
    content = java.random_file("changed", 100_000)
    ours.run("sh bucket create vol/changed --layout obs")
    ours.run(f"sh key put vol/changed/before changed {ONE}")
    ours.run("sh bucket set-encryption-key -k key1 vol/changed")
    java.run(f"sh key put vol/changed/after changed {ONE}")
    for name in ("before", "after"):
        ours.assert_content(f"vol/changed/{name}", content)


def test_clients_use_a_rolled_encryption_key(kms: Kms, java: Shell, ours: Shell) -> None:
    kms.roll("key1")
    exchange_keys(java, ours, 17, "rolled")


def test_requests_fail_without_the_kms(kms: Kms, java: Shell, isolated_java: Shell, ours: Shell) -> None:
    java.random_file("stranded", 1)
    java.run(f"sh key put vol/obs/stranded stranded {ONE}")
    kms.stop()
    for shell in (isolated_java, ours):
        shell.fail("sh bucket create vol/late --bucketkey key1")
        shell.fail("sh key cat vol/obs/stranded")
    kms.start()
