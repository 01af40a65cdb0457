"""Each property of a bucket through each interface: the cells of docs/reference/bucket-properties.md."""

import contextlib
import dataclasses
import functools
import getpass
import json
import pathlib
import random
import re
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable

import botocore.exceptions
import pytest

from tests.harness.apache_hdfs import Client
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import HSYNC
from tests.interop.kms import Kms
from tests.s3.gateway import MASTER_KEYS, MB, Bucket, S3Cluster, unique

INTERFACES = ["s3", "sh", "fs", "java", "hdfs", "webhdfs"]
EC = ("--type", "EC", "--replication", "rs-3-2-1024k")
FS_SHELL = "org.apache.hadoop.fs.FsShell"
# Larger than an object that an erasure-coded bucket replicates.
SIZE = 100_000


class Rejected(Exception):
    pass


@dataclasses.dataclass
class Interface:
    """Each call raises `Rejected` with the message that the user sees."""

    write: Callable[[Bucket, str, bytes], object]
    read: Callable[[Bucket, str], bytes]
    delete: Callable[[Bucket, str], object]


@pytest.fixture(scope="module")
def cluster(module_clusters: Clusters) -> S3Cluster:
    kms = Kms(module_clusters.directory("kms"))
    module_clusters.callback(kms.stop)
    kms.start()
    kms.create("key", 128)
    settings = {key: str(value) for key, value in (MASTER_KEYS | HSYNC).items()} | {"hadoop.security.key.provider.path": kms.provider}
    settings["ozone.om.lease.soft.limit"] = "1s"
    return module_clusters.start(S3Cluster(module_clusters.binary, module_clusters.directory("cluster"), settings, "--datanodes", "5"))


@pytest.fixture(scope="module")
def hadoop(module_clusters: Clusters) -> Client:
    client = Client(module_clusters.directory("hadoop"), "file:///", {"fs.ofs.impl": "org.apache.hadoop.fs.ozone.RootedOzoneFileSystem"})
    client.add_ozone_jars()
    return client


def address(cluster: S3Cluster, scheme: str) -> str:
    return re.findall(rf" {scheme}://([\d.:]+)", cluster.log("local"))[-1]


def over_s3() -> Interface:
    def call(request: Callable[[], bytes]) -> bytes:
        try:
            return request()
        except botocore.exceptions.ClientError as error:
            raise Rejected(str(error)) from None

    return Interface(
        lambda bucket, key, data: call(lambda: bucket.s3.put_object(Bucket=bucket, Key=key, Body=data)),
        lambda bucket, key: call(lambda: bucket.get(key)),
        lambda bucket, key: call(lambda: bucket.s3.delete_object(Bucket=bucket, Key=key)),
    )


def call_webhdfs(cluster: S3Cluster, method: str, bucket: Bucket, key: str, query: str, data: bytes | None = None) -> bytes:
    url = f"http://{address(cluster, 'webhdfs')}/webhdfs/v1/s3v/{bucket}/{key}?user.name={getpass.getuser()}&op={query}"
    request = urllib.request.Request(url, data, {"Content-Type": "application/octet-stream"}, method=method)
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).read()
    except urllib.error.HTTPError as error:
        raise Rejected(error.read().decode()) from None


def over_webhdfs(cluster: S3Cluster) -> Interface:
    call = functools.partial(call_webhdfs, cluster)
    return Interface(
        lambda bucket, key, data: call("PUT", bucket, key, "CREATE&overwrite=true&data=true", data),
        lambda bucket, key: call("GET", bucket, key, "OPEN"),
        lambda bucket, key: call("DELETE", bucket, key, "DELETE"),
    )


def over_command(command: list[str], root: str, verbs: tuple[str, str, str], file: pathlib.Path) -> Interface:
    def call(verb: str, bucket: Bucket, key: str) -> bytes:
        words = verb.format(file=file, path=f"{root}/s3v/{bucket}/{key}").split()
        done = subprocess.run([*command, *words], capture_output=True, timeout=120, check=False)
        if done.returncode:
            assert not done.stdout, "a failed command has printed data"
            raise Rejected(done.stderr.decode())
        return done.stdout

    return Interface(
        lambda bucket, key, data: (file.write_bytes(data), call(verbs[0], bucket, key)),
        lambda bucket, key: call(verbs[1], bucket, key),
        lambda bucket, key: call(verbs[2], bucket, key),
    )


@pytest.fixture(params=INTERFACES)
def name(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def interface(name: str, cluster: S3Cluster, hadoop: Client, tmp_path: pathlib.Path) -> Interface:
    ozone, file = [str(cluster.binary), "--config", str(cluster.data_directory / "conf")], tmp_path / "file"
    fs = ("-put -f -d {file} {path}", "-cat {path}", "-rm -skipTrash {path}")
    return {
        "s3": over_s3,
        "sh": lambda: over_command([*ozone, "sh", "key"], "", ("put {path} {file}", "cat {path}", "delete {path}"), file),
        "fs": lambda: over_command([*ozone, "fs"], f"ofs://{cluster.om}", fs, file),
        "java": lambda: over_command(hadoop.command(FS_SHELL), f"ofs://{cluster.om}", fs, file),
        "hdfs": lambda: over_command(hadoop.command(FS_SHELL), f"hdfs://{address(cluster, 'hdfs')}", fs, file),
        "webhdfs": lambda: over_webhdfs(cluster),
    }[name]()


def new_bucket(cluster: S3Cluster, *options: str, layout: str = "FILE_SYSTEM_OPTIMIZED") -> Bucket:
    bucket = Bucket(unique("bucket"), cluster, cluster.client(getpass.getuser()))
    cluster.ozone("sh", "bucket", "create", f"/s3v/{bucket}", "--layout", layout, *options)
    return bucket


def encrypt_by_default(bucket: Bucket) -> None:
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    bucket.s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})


def versions(bucket: Bucket) -> list[bytes]:
    return [bucket.get(it["Key"], VersionId=it["VersionId"]) for it in bucket.s3.list_object_versions(Bucket=bucket).get("Versions", [])]


def test_default_encryption_admits_only_s3(cluster: S3Cluster, interface: Interface, name: str) -> None:
    encrypt_by_default(bucket := new_bucket(cluster))
    bucket.s3.put_object(Bucket=bucket, Key="old", Body=(old := random.randbytes(SIZE)))
    new = random.randbytes(SIZE)
    if name == "s3":
        interface.write(bucket, "new", new)
        assert (interface.read(bucket, "old"), interface.read(bucket, "new")) == (old, new)
    else:
        with pytest.raises(Rejected, match="read it through the S3 gateway"):
            interface.read(bucket, "old")
        with pytest.raises(Rejected, match="write it through the S3 gateway"):
            interface.write(bucket, "new", new)
        assert bucket.keys() == ["old"]
    assert not cluster.stores(old[:32]) and not cluster.stores(new[:32])


def test_a_kms_key_stores_ciphertext_and_returns_the_data(cluster: S3Cluster, interface: Interface) -> None:
    bucket, data = new_bucket(cluster, "--bucketkey", "key"), random.randbytes(SIZE)
    interface.write(bucket, "key", data)
    assert not cluster.stores(data[:32])
    assert bucket.get("key") == data and interface.read(bucket, "key") == data


def test_gdpr_admits_only_the_clients_that_apply_it(cluster: S3Cluster, interface: Interface, name: str, tmp_path: pathlib.Path) -> None:
    bucket, data = new_bucket(cluster, "--enforcegdpr"), random.randbytes(SIZE)
    (file := tmp_path / "source").write_bytes(data)
    cluster.ozone("sh", "key", "put", f"/s3v/{bucket}/old", file)
    with contextlib.nullcontext() if name in ("sh", "fs", "java") else pytest.raises(Rejected, match="GDPR"):
        assert interface.read(bucket, "old") == data
    with contextlib.nullcontext() if name == "sh" else pytest.raises(Rejected, match="GDPR"):
        interface.write(bucket, "new", data)
    assert not cluster.stores(data[:32])


def test_versioning_and_a_default_retention_keep_what_is_overwritten_or_deleted(cluster: S3Cluster, interface: Interface) -> None:
    (bucket := new_bucket(cluster, layout="LEGACY")).set_versioning()
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    bucket.s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    bucket.s3.put_object(Bucket=bucket, Key="key", Body=b"first")
    interface.write(bucket, "key", b"second")
    assert bucket.s3.head_object(Bucket=bucket, Key="key")["ObjectLockMode"] == "COMPLIANCE"
    interface.delete(bucket, "key")
    assert bucket.keys() == [] and [it for it in versions(bucket) if it] == [b"second", b"first"]


def test_a_quota_rejects_what_exceeds_it(cluster: S3Cluster, interface: Interface) -> None:
    bucket = new_bucket(cluster, "--space-quota", "100KB")
    with pytest.raises(Rejected, match="(?i)quota"):
        interface.write(bucket, "key", random.randbytes(SIZE))
    assert json.loads(cluster.ozone("sh", "bucket", "info", f"/s3v/{bucket}"))["usedBytes"] == 0


def test_erasure_coding_applies(cluster: S3Cluster, interface: Interface) -> None:
    bucket, data = new_bucket(cluster, *EC), random.randbytes(SIZE)
    interface.write(bucket, "key", data)
    assert json.loads(cluster.ozone("sh", "key", "info", f"/s3v/{bucket}/key"))["replicationConfig"]["replicationType"] == "EC"
    assert bucket.get("key") == data


def test_a_rejected_write_affects_no_other_bucket(cluster: S3Cluster) -> None:
    encrypt_by_default(encrypted := new_bucket(cluster))
    plain, web = new_bucket(cluster), over_webhdfs(cluster)
    web.write(plain, "file", b"data")
    with pytest.raises(Rejected):
        web.write(encrypted, "file", b"data")
    call_webhdfs(cluster, "POST", plain, "file", "TRUNCATE&newlength=2")
    assert plain.get("file") == b"da"


def test_a_copy_keeps_its_encryption_or_fails(cluster: S3Cluster) -> None:
    encrypt_by_default(bucket := new_bucket(cluster))
    bucket.put("a")
    assert "through the S3 gateway" in cluster.attempt("fs", "-cp", bucket.ofs("a"), bucket.ofs("b")).stderr
    (plain := new_bucket(cluster)).put("next")
    assert cluster.attempt("fs", "-cat", bucket.ofs("a"), plain.ofs("next")).stdout == "next"
    cluster.ozone("sh", "key", "cp", f"/s3v/{bucket}", "a", "c")
    assert bucket.keys() == ["a", "c"] and bucket.get("c") == b"a"


def test_a_copy_between_gdpr_and_server_side_encryption_is_readable(cluster: S3Cluster, tmp_path: pathlib.Path) -> None:
    gdpr, plain, encrypted = new_bucket(cluster, "--enforcegdpr"), new_bucket(cluster), new_bucket(cluster)
    encrypt_by_default(encrypted)
    (file := tmp_path / "file").write_bytes(b"data")
    cluster.ozone("sh", "key", "put", f"/s3v/{gdpr}/a", file)
    for target in (plain, encrypted):
        target.s3.copy_object(Bucket=target, Key="a", CopySource={"Bucket": gdpr, "Key": "a"})
        assert target.get("a") == b"data"
    gdpr.s3.put_object(Bucket=gdpr, Key="b", Body=b"data", ServerSideEncryption="AES256")
    cluster.ozone("sh", "key", "cp", f"/s3v/{gdpr}", "b", "c")
    assert gdpr.get("c") == b"data"


def test_fsck_lists_what_was_stored_before_the_encryption(cluster: S3Cluster) -> None:
    (bucket := new_bucket(cluster)).put("before")
    encrypt_by_default(bucket)
    bucket.put("after")
    assert re.findall(r"UNENCRYPTED_KEY.*/(before|after)", cluster.ozone("admin", "fsck", f"/s3v/{bucket}")) == ["before"]


def test_disks_and_default_encryption_exclude_each_other(cluster: S3Cluster) -> None:
    encrypt_by_default(bucket := new_bucket(cluster))
    assert "server-side encryption" in cluster.attempt("disk", "create", f"/s3v/{bucket}/disk", "--size", "1GB").stderr
    cluster.ozone("disk", "create", f"/s3v/{(bucket := new_bucket(cluster))}/disk", "--size", "1GB")
    with pytest.raises(botocore.exceptions.ClientError, match="holds block volumes"):
        encrypt_by_default(bucket)


def test_parts_share_no_key_stream_and_survive_a_conversion(cluster: S3Cluster, hadoop: Client) -> None:
    bucket, part = new_bucket(cluster, "--bucketkey", "key"), random.randbytes(5 * MB)
    before = set(cluster.data_directory.rglob("*.block"))
    bucket.upload("key", {1: part, 2: part})
    stored = {it.read_bytes()[:32] for it in set(cluster.data_directory.rglob("*.block")) - before}
    assert len(stored) == 2, "equal parts have equal ciphertexts"
    for _ in ("replicated", "converted"):
        assert bucket.get("key") == part * 2
        assert bucket.get("key", Range=f"bytes={len(part) - 5}-{len(part) + 20}") == part[-5:] + part[:21]
        assert over_webhdfs(cluster).read(bucket, "key") == part * 2
        assert "Java Ozone 2.3" in hadoop.attempt(FS_SHELL, "-cat", bucket.ofs("key")).stderr
        cluster.ozone("sh", "bucket", "convert", f"/s3v/{bucket}", *EC, "--wait")
    assert f"/s3v/{bucket} has encrypted parts" in cluster.attempt("admin", "om", "lower-feature-level", "6").stderr


def test_hflush_in_an_erasure_coded_bucket_outlasts_the_writer_and_the_gateway(cluster: S3Cluster, hadoop: Client) -> None:
    bucket = new_bucket(cluster, *EC)
    hadoop.compile(pathlib.Path(__file__).with_name("Flushes.java"))
    path = f"/s3v/{bucket}/log"
    flushed = hadoop.attempt("Flushes", f"hdfs://{address(cluster, 'hdfs')}", given=f"{path} {SIZE}\n{path} 10\n")
    assert flushed.stdout.split() == ["flushed"] * 2, flushed.stderr
    cluster.kill()
    cluster.start()
    assert bucket.get("log") == bytes(SIZE + 10)
    cluster.wait_for("the recovery", lambda: not cluster.attempt("admin", "om", "lease", "recover", "--path", bucket.ofs("log")).returncode)
    assert bucket.get("log") == bytes(SIZE + 10)
