"""Moves a real MinIO with the commands of the manual, and sends the same random requests to both stores."""

import base64
import collections
import json
import os
import pathlib
import random
import re
import subprocess
import urllib.request
import zipfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters
from tests.harness.hosts import private_namespaces
from tests.harness.ports import HOST, free_ports
from tests.harness.prerequisites import REPOSITORY, install_program
from tests.s3.gateway import MASTER_KEYS, Client, S3Cluster, policy
from tests.s3.principals import allow, deny

PAGE = (REPOSITORY / "docs/s3/from-minio.md").read_text()
REQUESTS = 1000
ROOT, ARN = "minio-root", "arn:aws:s3:::"
BUCKETS = ("data", "pay", "home", "web", "vault")
FOLDERS = ("", "public/", "public/drafts/", "ann/", "cem/", "dora/")
POLICIES = {
    "team": policy(allow("s3:*", f"{ARN}data/*"), deny("s3:DeleteObjectVersion", f"{ARN}data/public/*")),
    "no-pay": policy(deny("s3:*", f"{ARN}pay/*"), deny(["s3:GetObject", "s3:PutBucketPolicy"], [f"{ARN}vault/ann/*", f"{ARN}web"])),
    "homes": policy(
        allow("s3:ListBucket", f"{ARN}home", Condition={"StringLike": {"s3:prefix": "${aws:username}/*"}}),
        allow(["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:GetObjectTagging"], f"{ARN}home/${{aws:username}}/*"),
        allow(["s3:Get*", "s3:List*"], f"{ARN}v*/*"),
    ),
}
# The policies of each user. The last user has left.
USERS = {"ann": "readwrite", "ben": "readonly", "cem": "writeonly", "dora": "diagnostics", "emil": "consoleAdmin", "finn": "readwrite"}
GROUPS = {"staff": ("team homes", "cem dora"), "contractors": ("no-pay", "ann ben")}
# The parent and the policy of each service account.
ACCOUNTS = {
    "ann-backup": ("ann", policy(allow(["s3:GetObject", "s3:ListBucket"], [f"{ARN}data/*", f"{ARN}pay/*"]))),
    "dora-job": ("dora", None),
    "emil-old": ("emil", None),
    "finn-job": ("finn", None),
    "root-job": (ROOT, policy(allow("s3:*", f"{ARN}web/*"))),
}
EVERYBODY = {"Principal": {"AWS": ["*"]}}
WEB_POLICY = policy(
    allow("s3:GetObject", f"{ARN}web/public/*", **EVERYBODY),
    allow("s3:ListBucket", f"{ARN}web", Condition={"StringEquals": {"s3:prefix": "public/"}}, **EVERYBODY),
    deny("s3:GetObject", f"{ARN}web/public/drafts/*", **EVERYBODY),
)
ANONYMOUS = "anonymous"
TAGS = {"TagSet": [{"Key": "a", "Value": "b"}]}
LIFECYCLE = {"Rules": [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "old/"}, "Expiration": {"Days": 30}}]}


def secret_of(key: str) -> str:
    return f"secret-of-{key}"


class Store:
    """The clients of one endpoint."""

    def __init__(self, endpoint: str) -> None:
        def client(key: str) -> Client:
            config = Config(retries={"total_max_attempts": 1}, signature_version=UNSIGNED if key == ANONYMOUS else "s3v4")
            return boto3.client("s3", "us-east-1", None, False, None, endpoint, key, secret_of(key), config=config)

        self.endpoint, self.clients = endpoint, {key: client(key) for key in (ROOT, ANONYMOUS, *USERS, *ACCOUNTS)}
        self.root = self.clients[ROOT]

    def version(self, bucket: str, key: str) -> str:
        return self.root.head_object(Bucket=bucket, Key=key).get("VersionId", "null")

    def written(self, bucket: str, key: str) -> dict[str, str]:
        return {"Bucket": bucket, "Key": key, "VersionId": self.root.put_object(Bucket=bucket, Key=key).get("VersionId", "null")}

    def upload(self, bucket: str, key: str) -> dict[str, str]:
        return {"Bucket": bucket, "Key": key, "UploadId": self.root.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]}

    def same_policy(self, bucket: str) -> str:
        if bucket == "web":
            return self.root.get_bucket_policy(Bucket=bucket)["Policy"]
        return policy(deny("s3:GetObject", f"{ARN}{bucket}/unused", **EVERYBODY))


@dataclass(frozen=True)
class Request:
    number: int
    caller: str
    operation: str
    bucket: str
    folder: str

    @property
    def object(self) -> dict[str, str]:
        """An object that exists, and that no request changes."""
        return {"Bucket": self.bucket, "Key": f"{self.folder}file"}

    @property
    def scratch(self) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": f"{self.folder}scratch-{self.number}"}


def delete_objects(s3: Client, request: Request) -> None:
    for error in s3.delete_objects(Bucket=request.bucket, Delete={"Objects": [{"Key": request.scratch["Key"]}]}).get("Errors", []):
        raise ClientError({"Error": error}, "DeleteObjects")


OPERATIONS: dict[str, Callable[[Client, Request, Store], Any]] = {
    "get": lambda s3, it, _: s3.get_object(**it.object)["Body"].read(),
    "head": lambda s3, it, _: s3.head_object(**it.object),
    "get version": lambda s3, it, store: s3.get_object(**it.object, VersionId=store.version(*it.object.values()))["Body"].read(),
    "get missing": lambda s3, it, _: s3.get_object(**it.scratch),
    "get attributes": lambda s3, it, _: s3.get_object_attributes(**it.object, ObjectAttributes=["ETag"]),
    "get tags": lambda s3, it, _: s3.get_object_tagging(**it.object),
    "get version tags": lambda s3, it, store: s3.get_object_tagging(**it.object, VersionId=store.version(*it.object.values())),
    "put": lambda s3, it, _: s3.put_object(**it.scratch, Body=b"new"),
    "put private": lambda s3, it, _: s3.put_object(**it.scratch, ACL="private"),
    "put with tags": lambda s3, it, _: s3.put_object(**it.scratch, Tagging="a=b"),
    "put tags": lambda s3, it, store: s3.put_object_tagging(**store.written(*it.scratch.values()), Tagging=TAGS),
    "copy": lambda s3, it, _: s3.copy_object(**it.scratch, CopySource=f"data/{it.folder}file"),
    "delete": lambda s3, it, _: s3.delete_object(**it.scratch),
    "delete several": lambda s3, it, _: delete_objects(s3, it),
    "delete version": lambda s3, it, store: s3.delete_object(**store.written(*it.scratch.values())),
    "begin upload": lambda s3, it, _: s3.create_multipart_upload(**it.scratch),
    "upload part": lambda s3, it, store: s3.upload_part(**store.upload(*it.scratch.values()), PartNumber=1, Body=b"part"),
    "list parts": lambda s3, it, store: s3.list_parts(**store.upload(*it.scratch.values())),
    "abort upload": lambda s3, it, store: s3.abort_multipart_upload(**store.upload(*it.scratch.values())),
    "list": lambda s3, it, _: s3.list_objects_v2(Bucket=it.bucket, Prefix=it.folder),
    "list versions": lambda s3, it, _: s3.list_object_versions(Bucket=it.bucket, Prefix=it.folder),
    "list uploads": lambda s3, it, _: s3.list_multipart_uploads(Bucket=it.bucket),
    "list buckets": lambda s3, *_: s3.list_buckets(),
    "head bucket": lambda s3, it, _: s3.head_bucket(Bucket=it.bucket),
    "get location": lambda s3, it, _: s3.get_bucket_location(Bucket=it.bucket),
    "get versioning": lambda s3, it, _: s3.get_bucket_versioning(Bucket=it.bucket),
    "get bucket policy": lambda s3, it, _: s3.get_bucket_policy(Bucket=it.bucket),
    "get bucket acl": lambda s3, it, _: s3.get_bucket_acl(Bucket=it.bucket),
    "put bucket policy": lambda s3, it, store: s3.put_bucket_policy(Bucket=it.bucket, Policy=store.same_policy(it.bucket)),
    "put bucket tags": lambda s3, it, _: s3.put_bucket_tagging(Bucket=it.bucket, Tagging=TAGS),
    "put lifecycle": lambda s3, it, _: s3.put_bucket_lifecycle_configuration(Bucket=it.bucket, LifecycleConfiguration=LIFECYCLE),
    "create bucket": lambda s3, it, _: s3.create_bucket(Bucket=f"{it.bucket}-{it.number}"),
    "delete bucket": lambda s3, it, _: s3.delete_bucket(Bucket=it.bucket),
}
DENIALS = ("AccessDenied", "403", "InvalidAccessKeyId")
# These errors come after the authorization, so they show that the request was permitted.
PERMITTED = ("NoSuchKey", "NoSuchBucketPolicy", "BucketNotEmpty")
# For an operation and Ozonide's verdict on it, the text that the conversion must have printed if MinIO's verdict is the opposite.
EXCUSES = {
    ("get missing", True): "missing objects: ",
    ("put with tags", False): "also need s3:PutObjectTagging",
    ("list buckets", True): "- ListBuckets: ",
    ("list buckets", False): "service account {caller}: ListBuckets is denied",
    ("get bucket acl", False): "ACLs: ",
}


def is_allowed(store: Store, request: Request) -> bool:
    try:
        OPERATIONS[request.operation](store.clients[request.caller], request, store)
    except ClientError as error:
        assert error.response["Error"]["Code"] in DENIALS + PERMITTED, (store.endpoint, request, error)
        return error.response["Error"]["Code"] in PERMITTED
    return True


def fill(store: Store, mc: Callable[..., str], directory: pathlib.Path) -> None:
    def file(text: str) -> pathlib.Path:
        (path := directory / "policy.json").write_text(text)
        return path

    for name, text in POLICIES.items():
        mc("admin policy create new", name, file(text))
    for name, policies in USERS.items():
        mc("admin user add new", name, secret_of(name))
        mc(f"admin policy attach new {policies} --user", name)
    for name, (policies, members) in GROUPS.items():
        mc(f"admin group add new {name} {members}")
        mc(f"admin policy attach new {policies} --group", name)
    for name, (parent, text) in ACCOUNTS.items():
        limits = ["--policy", file(text), "--description", "Nightly"] if text else []
        mc("admin user svcacct add new", parent, "--access-key", name, "--secret-key", secret_of(name), *limits)
    mc("admin user svcacct disable new emil-old")
    mc("admin user disable new finn")
    for bucket in BUCKETS:
        store.root.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "vault")
    for command in ("version enable new/data", "quota set new/data --size 1GiB", "encrypt set sse-s3 new/pay", "tag set new/home team=all"):
        mc(command)
    mc("ilm rule add new/data --prefix old/ --expire-days 30 --noncurrent-expire-days 7")
    mc("ilm rule add new/data --prefix tmp/ --expire-days 1 --expire-all-object-versions")
    store.root.put_bucket_policy(Bucket="web", Policy=WEB_POLICY)
    for bucket, folder, text in ((bucket, folder, text) for bucket in BUCKETS for folder in FOLDERS for text in ("first", "second")):
        store.root.put_object(Bucket=bucket, Key=f"{folder}file", Body=text.encode())


@pytest.fixture
def programs(directory: pathlib.Path) -> Iterator[list[pathlib.Path]]:
    """MinIO and its client. They run in a private network namespace, so that they cannot reach anything outside this machine."""
    found = [pathlib.Path(install_program(*names)) for names in (("minio", "minio-server"), ("mc", "minio-client"))]
    with private_namespaces(directory):
        yield found


def start_minio(cluster: Cluster) -> Store:
    address = f"{HOST}:{free_ports(1)}"
    cluster.skip_fsck("it is MinIO")
    variables = {"ROOT_USER": ROOT, "ROOT_PASSWORD": secret_of(ROOT), "UPDATE": "off", "BROWSER": "off", "CI_CD": "on"}
    with pytest.MonkeyPatch.context() as patch:
        for name, value in (variables | {"KMS_SECRET_KEY": f"first:{base64.b64encode(os.urandom(32)).decode()}"}).items():
            patch.setenv(f"MINIO_{name}", value)
        process = cluster.spawn("minio", "server", "--address", address, "--certs-dir", str(cluster.root / "certs"), str(cluster.root / "data"))

    def is_ready() -> bool:
        try:
            return urllib.request.urlopen(f"http://{address}/minio/health/cluster", timeout=5).status == 200
        except OSError:
            return False

    cluster.wait_for("MinIO", is_ready, process, interval=0.2)
    return Store(f"http://{address}")


def start_both(programs: list[pathlib.Path], clusters: Clusters) -> tuple[Store, S3Cluster, pathlib.Path, Callable[..., str]]:
    """Starts MinIO and Ozonide. Also returns a directory, and a function that runs a command there with the variables of the manual."""
    work, cluster = clusters.directory("work"), clusters.add(S3Cluster(clusters.binary, clusters.directory("ozonide"), MASTER_KEYS))
    old = start_minio(clusters.add(Cluster(programs[0], clusters.directory("minio"), {})))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("OZONIDE_ACCESS_KEY", ROOT)
        patch.setenv("OZONIDE_SECRET_KEY", secret_of(ROOT))
        cluster.start()
    environment = os.environ | {
        "PATH": f"{pathlib.Path(clusters.binary).parent}:{programs[1].parent}:{os.environ['PATH']}",
        "OZONE_CONF_DIR": str(cluster.data_directory / "conf"),
        "MC_CONFIG_DIR": str(work / "mc"),
        "MC_HOST_new": old.endpoint.replace("//", f"//{ROOT}:{secret_of(ROOT)}@"),
        "MC_HOST_ozonide": cluster.endpoint.replace("//", f"//{ROOT}:{secret_of(ROOT)}@"),
    }
    environment |= {"MINIO_URL": old.endpoint, "OZONIDE_URL": cluster.endpoint, "ROOT_USER": ROOT, "ROOT_SECRET": secret_of(ROOT)}

    def run(*command: object) -> str:
        done = subprocess.run([*map(str, command)], cwd=work, env=environment, capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    return old, cluster, work, run


def move(run: Callable[..., str]) -> str:
    return run("bash", "-euo", "pipefail", "-c", "".join(re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)))


def test_mc_closes_a_bucket_that_it_has_opened_before_the_move(programs: list[pathlib.Path], clusters: Clusters) -> None:
    old, cluster, _, run = start_both(programs, clusters)
    opened = {"data": ("download", ""), "home": ("public", ""), "pay": ("download", "/public"), "vault": ("upload", "/public")}
    for bucket in BUCKETS:
        old.root.create_bucket(Bucket=bucket)
        old.root.put_object(Bucket=bucket, Key="public/file")
    for bucket, (kind, prefix) in opened.items():
        run("mc", "anonymous", "set", kind, f"new/{bucket}{prefix}")
    old.root.put_bucket_policy(Bucket="web", Policy=WEB_POLICY)
    output, new = move(run), Store(cluster.endpoint)
    for bucket, (kind, prefix) in opened.items():
        requests = [Request(0, ANONYMOUS, it, bucket, "public/") for it in ("get", "put", "list")]
        assert [is_allowed(new, it) for it in requests] == [kind != "upload", kind != "download", is_allowed(old, requests[2])]
        run("mc", "anonymous", "set", "none", f"ozonide/{bucket}{prefix}")
        assert not any(is_allowed(new, Request(0, ANONYMOUS, it, bucket, "public/")) for it in ("get", "get version", "put", "list versions"))
    assert "policy of bucket web: `mc anonymous set none` leaves it in force" in output


def test_random_requests_get_the_same_verdict_or_a_named_difference(
    programs: list[pathlib.Path], clusters: Clusters, seed: int, note: Callable[[str], None]
) -> None:
    old, cluster, work, run = start_both(programs, clusters)
    fill(old, lambda words, *more: run("mc", *words.split(), *more), work)
    output = move(run)
    named = "\n".join(line for line in output.splitlines() if line.startswith("- "))
    assert "secret-of" not in output
    assert (work / "team.yaml").stat().st_mode & 0o077 == 0
    assert "would " not in run("ozone", "admin", "apply", "--prune", "--dry-run", "team.yaml")

    new = Store(cluster.endpoint)
    assert len(new.root.list_object_versions(Bucket="data", Prefix="file")["Versions"]) == 2
    assert new.root.head_object(Bucket="pay", Key="file")["ServerSideEncryption"] == "AES256"
    assert new.root.get_bucket_tagging(Bucket="home")["TagSet"] == [{"Key": "team", "Value": "all"}]
    assert new.root.get_object_lock_configuration(Bucket="vault")["ObjectLockConfiguration"]["ObjectLockEnabled"] == "Enabled"
    rules = new.root.get_bucket_lifecycle_configuration(Bucket="data")["Rules"]
    assert [(it["Filter"]["Prefix"], it["Expiration"]) for it in rules] == [("old/", {"Days": 30}), ("tmp/", {"Days": 1})]
    assert "loses ExpiredObjectAllVersions" in named
    assert json.loads(cluster.ozone("sh", "bucket", "info", "/s3v/data"))["quotaInBytes"] == 3 << 30

    choice, tally, unnamed = random.Random(seed), collections.Counter[str](), []
    callers = [*USERS, *ACCOUNTS, ANONYMOUS]
    weights = [1 if caller in ("finn", "finn-job", "emil-old") else 5 for caller in callers]
    for number in range(REQUESTS):
        request = Request(number, choice.choices(callers, weights)[0], *map(choice.choice, (list(OPERATIONS), BUCKETS, FOLDERS)))
        there, here = is_allowed(old, request), is_allowed(new, request)
        excuse = EXCUSES.get((request.operation, here))
        if there == here:
            tally["allowed by both" if here else "denied by both"] += 1
        elif excuse and excuse.format(caller=request.caller) in named:
            tally[f"named: {request.operation}"] += 1
        else:
            unnamed.append(f"{request}: {'allowed' if here else 'denied'} only here")
    note(str(dict(tally)))
    assert not unnamed, "\n".join(unnamed)
    assert min(tally["allowed by both"], tally["denied by both"]) > REQUESTS // 5


READS = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::team/*"]}


@pytest.mark.parametrize(
    ("account", "difference"),
    [
        ({"sessionPolicy": json.dumps({"Statement": [READS]})}, "denies everything"),
        ({"sessionPolicy": {"statement": [READS]}}, "denies everything"),
        ({"sessionPolicy": {"Statement": [READS | {"Conditions": {}}]}}, "an Allow is left out"),
        ({"sessionPolicy": {"Statement": [READS | {"Condition": {"Bool": "aws:SecureTransport"}}]}}, "an Allow is left out"),
        ({"sessionPolicy": {"Version": "2012-10-17", "Statement": []}}, ""),
        ({"expiration": 1_900_000_000}, "it is not moved"),
    ],
)
def test_a_limit_that_cannot_be_read_is_not_dropped(clusters: Clusters, tmp_path: pathlib.Path, account: dict[str, object], difference: str) -> None:
    with zipfile.ZipFile(tmp_path / "iam.zip", "w") as export:
        export.writestr("iam-assets/users.json", json.dumps({"ann": {"secretKey": "secret-of-ann", "status": "enabled"}}))
        export.writestr("iam-assets/svcaccts.json", json.dumps({"job": {"parent": "ann", "secretKey": "secret-of-job", "status": "on"} | account}))
    command = [clusters.binary, "admin", "from-minio", "iam.zip", "-o", "team.yaml"]
    assert difference in subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    manifest = re.sub(r"(?m)^#.*", "", (tmp_path / "team.yaml").read_text())
    assert "Allow" not in manifest
    assert ("job" in manifest) == ("Deny" in manifest)


@pytest.mark.parametrize(
    ("condition", "translated"),
    [({"StringEquals": {"s3:versionid": [""]}}, "StringEqualsIfExists"), ({"StringNotEquals": {"aws:Referer": [""]}}, "Null")],
)
def test_a_condition_on_an_empty_value_keeps_its_meaning(clusters: Clusters, tmp_path: pathlib.Path, condition: object, translated: str) -> None:
    account = {"parent": "ann", "secretKey": "secret-of-job", "status": "on"}
    account["sessionPolicy"] = {"Statement": [READS, READS | {"Effect": "Deny", "Condition": condition}]}
    with zipfile.ZipFile(tmp_path / "iam.zip", "w") as export:
        export.writestr("iam-assets/users.json", json.dumps({"ann": {"secretKey": "secret-of-ann", "status": "enabled"}}))
        export.writestr("iam-assets/svcaccts.json", json.dumps({"job": account}))
    subprocess.run([clusters.binary, "admin", "from-minio", "iam.zip", "-o", "team.yaml"], cwd=tmp_path, capture_output=True, check=True)
    assert translated in (tmp_path / "team.yaml").read_text()
