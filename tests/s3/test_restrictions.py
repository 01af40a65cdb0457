"""A restriction that the cluster accepts holds, under default settings and on every way to the data."""

import http.client
import json
import re
import subprocess
import time
import urllib.parse

import pytest

from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.ports import HOST, free_ports
from tests.harness.process import Process, run
from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, Bucket, S3Cluster, policy, unique
from tests.s3.guards import FOLLOW_SECONDS, login_of
from tests.s3.principals import deny
from tests.s3.raw_requests import signed

OTHER_ADDRESS = "127.0.0.77"


def send(url: str, method: str = "GET", body: str = "", source: str = HOST, **headers: str) -> tuple[int, str]:
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=60, source_address=(source, 0))
    connection.request(method, f"{parts.path}?{parts.query}", body, {name.replace("_", "-"): value for name, value in headers.items()})
    response = connection.getresponse()
    return response.status, response.read().decode()


def webhdfs(cluster: S3Cluster, user: str, method: str, path: str, operation: str, body: str = "") -> int:
    address = re.findall(r"webhdfs://(\S+)/", cluster.log("local"))[-1]
    url = f"http://{address}/webhdfs/v1{path}?op={operation}&user.name={user}"
    return send(url, method, body, Content_Type="application/octet-stream")[0]


def test_a_mode_restricts_in_a_new_bucket_on_every_interface(cluster: S3Cluster) -> None:
    name = unique("modes")
    root, bob = f"/s3v/{name}", cluster.client("bob")
    cluster.ozone("sh", "bucket", "create", "--layout", "FILE_SYSTEM_OPTIMIZED", root)
    for path in ("private/file", "file", "shown"):
        assert webhdfs(cluster, "alice", "PUT", f"{root}/{path}", "CREATE&data=true", "secret") == 201
    assert webhdfs(cluster, "alice", "PUT", f"{root}/private", "SETPERMISSION&permission=700") == 200
    cluster.ozone("fs", "-chmod", "go-r", f"{root}/file", HADOOP_USER_NAME="alice")
    for path in ("private/file", "file"):
        assert [webhdfs(cluster, user, "GET", f"{root}/{path}", "OPEN") for user in ("alice", "bob")] == [200, 403]
        assert_denied(bob.get_object, Bucket=name, Key=path)
        assert "Permission denied" in cluster.attempt("fs", "-cat", f"{root}/{path}", HADOOP_USER_NAME="bob").stderr
    for method, operation in (("DELETE", "DELETE&recursive=true"), ("PUT", "SETPERMISSION&permission=777"), ("PUT", "SETOWNER&owner=bob")):
        assert webhdfs(cluster, "bob", method, f"{root}/private", operation) == 403
    assert bob.get_object(Bucket=name, Key="shown")["Body"].read() == b"secret"
    bob.put_object(Bucket=name, Key="own", Body=b"")
    assert "drwx------\talice\t" in cluster.ozone("sh", "bucket", "permissions", "list", root)


@pytest.fixture
def private(cluster: S3Cluster) -> str:
    """A bucket's path, with the file `shared/private/file` that only alice may reach, and her file `plain`, which has no mode."""
    root = f"/s3v/{unique('modes')}"
    cluster.ozone("sh", "bucket", "create", "--layout", "FILE_SYSTEM_OPTIMIZED", root)
    for words in (
        ("-mkdir", "-p", f"{root}/shared/private"),
        *(("-put", "/etc/hosts", f"{root}/{name}") for name in ("shared/private/file", "plain")),
        ("-chmod", "700", f"{root}/shared/private"),
    ):
        cluster.ozone("fs", *words, HADOOP_USER_NAME="alice")
    return root


def test_a_private_file_stays_private_in_a_trash_that_another_user_has_created(cluster: S3Cluster, private: str) -> None:
    cluster.ozone("fs", "-mkdir", "-p", f"{private}/.Trash/alice", HADOOP_USER_NAME="bob")
    cluster.ozone("-D", "fs.trash.interval=60", "fs", "-rm", f"{private}/shared/private/file", HADOOP_USER_NAME="alice")
    deleted = f"{private}/.Trash/alice/Current/shared/private/file"
    assert [webhdfs(cluster, user, "GET", deleted, "OPEN") for user in ("alice", "bob")] == [200, 403]
    for name in ("bob", "bob/Current"):
        assert webhdfs(cluster, "bob", "PUT", f"{private}/.Trash/alice", f"RENAME&destination={private}/.Trash/{name}") == 403


def test_a_rename_does_not_make_a_private_directory_a_trash(cluster: S3Cluster, private: str) -> None:
    for name in (".Trash", "user"):
        assert cluster.attempt("fs", "-mv", f"{private}/shared", f"{private}/{name}", HADOOP_USER_NAME="bob").returncode
        assert webhdfs(cluster, "bob", "PUT", f"{private}/shared", f"RENAME&destination={private}/{name}") == 403
    cluster.ozone("fs", "-mv", f"{private}/shared", f"{private}/other", HADOOP_USER_NAME="bob")


def test_only_its_owner_gives_a_file_its_first_mode(cluster: S3Cluster, private: str) -> None:
    for path in (private, f"{private}/plain"):
        assert webhdfs(cluster, "bob", "PUT", path, "SETPERMISSION&permission=700") == 403
    assert webhdfs(cluster, "alice", "PUT", f"{private}/plain", "SETPERMISSION&permission=600") == 200


@pytest.mark.s3_cluster({}, "--secure")
def test_an_acl_does_not_let_a_user_become_the_owner_who_passes_modes(cluster: S3Cluster) -> None:
    bob, volume = login_of(cluster, "bob"), f"/{unique('vol')}"
    cluster.ozone("fs", "-mkdir", "-p", f"{volume}/tree")
    paths = {"volume": volume, "bucket": f"{volume}/tree"}
    for kind, path in paths.items():
        cluster.ozone("sh", kind, "addacl", "-a", "user:bob:a", path)
        assert "would pass the modes" in cluster.attempt(*bob, "sh", kind, "update", "--user", "bob", path).stderr
    cluster.ozone("sh", "bucket", "update", "--user", "bob", paths["bucket"])
    cluster.ozone(*bob, "sh", "bucket", "update", "--user", "alice", paths["bucket"])


def test_a_chmod_that_cannot_restrict_fails(cluster: S3Cluster) -> None:
    root = f"/s3v/{unique('legacy')}"
    cluster.ozone("sh", "bucket", "create", "--layout", "LEGACY", root)
    cluster.ozone("sh", "key", "put", f"{root}/file", "/etc/hosts")
    assert [webhdfs(cluster, "alice", "PUT", f"{root}/file", f"SETPERMISSION&permission={mode}") == 200 for mode in (600, 777)] == [False, True]
    assert "would not restrict" in cluster.attempt("fs", "-chmod", "600", f"{root}/file").stderr
    cluster.ozone("-D", "dfs.permissions.enabled=false", "fs", "-chmod", "600", f"{root}/file")


@pytest.mark.s3_cluster({"ozone.acl.enabled": "true"})
def test_acls_are_enforced_without_security_and_without_naming_an_authorizer(cluster: S3Cluster) -> None:
    cluster.ozone("sh", "volume", "create", "--user", "alice", "/alice")
    for words in (("bucket", "create", "/alice/notes"), ("key", "put", "/alice/notes/n", "/etc/hosts")):
        cluster.ozone("sh", *words, HADOOP_USER_NAME="alice")
    assert "PERMISSION_DENIED" in cluster.attempt("sh", "key", "cat", "/alice/notes/n", HADOOP_USER_NAME="bob").stderr


@pytest.mark.s3_cluster({}, "--secure")
def test_read_on_a_bucket_shows_no_names(cluster: S3Cluster) -> None:
    alice = login_of(cluster, "alice")
    cluster.ozone("fs", "-mkdir", "-p", "/vol/tree/directory")
    for name in ("one", "two"):
        cluster.ozone("sh", "snapshot", "create", "/vol/tree", name)
    cluster.ozone("sh", "volume", "addacl", "-a", "user:alice:r", "/vol")
    for rights, is_denied in (("r", True), ("l", False)):
        cluster.ozone("sh", "bucket", "addacl", "-a", f"user:alice:{rights}", "/vol/tree")
        for words in (("fs", "-ls", "/vol/tree"), ("sh", "snapshot", "diff", "/vol/tree", "one", "two")):
            assert bool(cluster.attempt(*alice, *words).returncode) == is_denied, words


@pytest.mark.parametrize(
    ("daemon", "settings"),
    [
        ("hdfs", {"dfs.namenode.rpc-bind-host": HOST, "ozonide.hdfs.address": "0.0.0.0:{0}", "ozonide.hdfs.data-address": f"{HOST}:0"}),
        ("s3g", {"ozone.s3g.http-address": f"{HOST}:{{0}}", "ozone.s3g.http-bind-host": None}),
    ],
)
def test_a_loopback_address_binds_loopback(cluster: S3Cluster, daemon: str, settings: dict[str, str | None]) -> None:
    port, conf = free_ports(1), cluster.root / "conf" / daemon
    no_pages = {"ozonide.hdfs.http.enabled": "false", "ozone.s3g.webadmin.http.enabled": "false"}
    write_site(conf, read_site(cluster.conf) | no_pages | {key: value and value.format(port) for key, value in settings.items()})
    process: Process = cluster.spawn(daemon, "--config", str(conf), daemon)
    cluster.wait_for(daemon, lambda: run("ss", "-ltnH", f"sport = :{port}").stdout, process)
    assert f"{HOST}:{port}" in run("ss", "-ltnH", f"sport = :{port}").stdout
    cluster.down(daemon)


@pytest.mark.parametrize(("key", "value"), [("dfs.http.policy", "HTTPS_ONLY"), ("dfs.client.https.need-auth", "true")])
def test_httpfs_does_not_serve_plain_http_against_a_guard_of_hadoop(clusters: Clusters, key: str, value: str) -> None:
    conf = clusters.directory("conf")
    write_site(conf, {"ozone.om.address": f"{HOST}:{free_ports(1)}", "ozonide.httpfs.http-address": f"{HOST}:0"})
    write_site(conf, {key: value}, "hdfs-site.xml")
    done = subprocess.run([clusters.binary, "--config", conf, "httpfs"], capture_output=True, text=True, timeout=20, check=False)
    assert done.returncode and "https" in done.stderr.lower()


@pytest.mark.s3_cluster(ACCESS_CONTROL)
def test_a_deny_on_an_address_holds_through_the_console(bucket: Bucket) -> None:
    cluster, console = bucket.cluster, bucket.cluster.url("console")
    bucket.put("k")
    outside = {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/28"}}
    bucket.s3.put_bucket_policy(Bucket=bucket, Policy=policy(deny("s3:GetObject", f"{bucket.arn}/*", Principal="*", Condition=outside)))
    time.sleep(FOLLOW_SECONDS)
    login = json.dumps({"accessKey": "alice", "secret": cluster.secret("alice")})
    token = json.loads(send(f"{console}console/s3/session", "PUT", login)[1])["token"]
    statuses = [send(f"{console}console/s3/request?path={bucket}/k", source=it, X_Console_Session=token)[0] for it in (HOST, OTHER_ADDRESS)]
    assert statuses == [200, 403]
    link = bucket.s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "k"})
    assert [send(link)[0], send(link, source=OTHER_ADDRESS, X_Ozonide_Visitor=f"{HOST} 00 -")[0]] == [200, 403]


@pytest.mark.s3_cluster(ACCESS_CONTROL)
def test_a_deny_on_the_remaining_days_caps_a_retention(locked: Bucket) -> None:
    locked.put("k")
    too_long = {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "10"}}
    locked.put_policy(deny("s3:PutObjectRetention", f"{locked.arn}/*", Principal="*", Condition=too_long))
    assert_denied(locked.s3.put_object_retention, Bucket=locked, Key="k", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": "2120-01-01"})
    locked.s3.put_object_retention(Bucket=locked, Key="k", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": time.time() + 9.5 * 86400})


def test_an_upload_id_cannot_reach_the_upload_of_another_key(bucket: Bucket) -> None:
    upload = bucket.begin_upload("pay/b")
    for call in (bucket.s3.abort_multipart_upload, bucket.s3.list_parts):
        assert_fails("NoSuchUpload", call, Bucket=bucket, Key="pay", UploadId=f"b/{upload['UploadId']}")


@pytest.mark.s3_cluster(ACCESS_CONTROL)
def test_chunk_signatures_that_cannot_be_verified_are_rejected(bucket: Bucket) -> None:
    body = f"1;chunk-signature={'0' * 64}\r\nx\r\n0;chunk-signature={'0' * 64}\r\n\r\n"
    headers = {"x-amz-decoded-content-length": "1", "content-encoding": "aws-chunked"}
    assert signed(bucket.cluster, "PUT", f"/{bucket}/k", body, headers, "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD").outcome[0] == 400
    assert not bucket.keys()
