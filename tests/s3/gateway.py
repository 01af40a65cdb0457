"""A local cluster with its S3 gateway, its clients and its buckets."""

import base64
import json
import os
import pathlib
import subprocess
import uuid
from typing import Any, Self

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config

from tests.harness import tls
from tests.harness.cluster import LocalWithGateways
from tests.harness.ports import HOST, free_ports

# A client has no static type, because boto3 generates its classes at run time.
Client = Any
Credentials = dict[str, str]
Request = dict[str, Any]
MB = 1 << 20
OBS, FSO = "OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"
COMMAND_SECONDS_MAX = 300
WEBSITE_DOMAIN = "web.test"

# Settings for the `s3_cluster` marker. `S3Cluster` fills in the fields.
ACCESS_CONTROL = {"ozonide.s3.access.control": "true"}
AUDIT_LOG = {"ozonide.audit.dir": "{root}"}
HTTPS = {"ozone.http.policy": "HTTP_AND_HTTPS", "ozone.https.server.keystore.resource": "{root}/ssl-server.xml"}
MASTER_KEYS = {"ozonide.s3.encryption.keys.file": "{root}/master.keys"}
ENCRYPTED_SECRETS = {"ozonide.om.s3.secret.keys.file": "{root}/secret.keys"}
WEBHOOK = {"ozonide.s3.webhooks": "audit=http://127.0.0.1:{webhook_port}/told"}
WEBSITES = {"ozonide.s3.website.domains": WEBSITE_DOMAIN}
# The Ozone Manager returns shorter pages than the gateway requests.
SHORT_PAGES = {"ozone.om.server.list.max.size": "3"}
# LEGACY buckets have directories, too.
LEGACY_PATHS = {"ozone.om.enable.filesystem.paths": "true"}


def cluster_variants(**markers: pytest.MarkDecorator) -> pytest.MarkDecorator:
    """Runs a test once with each of these `s3_cluster` markers."""
    return pytest.mark.parametrize("cluster", [pytest.param(name, marks=marker) for name, marker in markers.items()], indirect=True)


def unique(prefix: str) -> str:
    return f"{prefix}-{uuid.uuid4().hex[:8]}"


def write_keys(path: pathlib.Path, *names: str) -> pathlib.Path:
    path.touch(mode=0o600)
    path.write_text("".join(f"{name} = {base64.b64encode(os.urandom(32)).decode()}\n" for name in names))
    return path


def exported(lines: str) -> Credentials:
    """The credentials in the `export` lines of a command."""
    return dict(zip(("AccessKeyId", "SecretAccessKey"), lines.split("'")[1::2], strict=True))


def policy(*statements: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


class S3Cluster(LocalWithGateways):
    def __init__(self, binary: pathlib.Path, root: pathlib.Path, settings: dict[str, str], *run_options: str) -> None:
        first = free_ports(5)
        self.host_and_port, self.webhook_port = (HOST, first), first + 4
        self.address, https, web_admin, web_admin_https = (f"{HOST}:{first + number}" for number in range(4))
        self.endpoint, self.https_endpoint, self.web_admin = f"http://{self.address}", f"https://{https}", f"http://{web_admin}"
        own = {"http-address": self.address, "https-address": https, "webadmin.http-address": web_admin, "webadmin.https-address": web_admin_https}
        settings = {key: value.format(root=root, webhook_port=self.webhook_port) for key, value in settings.items()}
        super().__init__(binary, root, settings | {f"ozone.s3g.{key}": value for key, value in own.items()}, *run_options)
        self.has_access_control = ACCESS_CONTROL.items() <= settings.items()
        self.secrets: dict[str, str] = {}
        write_keys(root / "master.keys", "first", "second")
        write_keys(root / "secret.keys", "first")
        if HTTPS.keys() <= settings.keys():
            both, self.certificate = tls.server_certificate(root)
            tls.write_ssl_configuration(root, both, self.certificate)

    def attempt(self, *words: object, given: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs `ozone` with this input and further environment variables."""
        command, environment = [self.binary, *map(str, words)], os.environ | {"OZONE_CONF_DIR": str(self.data_directory / "conf")} | variables
        return subprocess.run(command, input=given, env=environment, capture_output=True, errors="replace", timeout=COMMAND_SECONDS_MAX, check=False)

    def ozone(self, *words: object, given: str = "", **variables: str) -> str:
        """The output of a command that must succeed."""
        done = self.attempt(*words, given=given, **variables)
        assert done.returncode == 0, f"{words}: {done.stderr}"
        return done.stdout

    def stores(self, data: bytes) -> bool:
        """Whether a block, a pack or a Raft log has these bytes."""
        files = [it for pattern in ("*.block", "*.pack", "log_*") for it in self.data_directory.rglob(pattern) if it.is_file()]
        return any(data in it.read_bytes() for it in files)

    def secret(self, user: str) -> str:
        """Creates the user's secret at the first call."""
        if user not in self.secrets:
            self.secrets[user] = exported(self.ozone("s3", "getsecret", "-u", user, "-e"))["SecretAccessKey"]
        return self.secrets[user]

    def client(self, user: str = "alice", secret: str = "", service: str = "s3", https: bool = False, **options: Any) -> Client:
        """A boto3 client that retries once. `options` are those of botocore's `Config`."""
        secret = secret or (self.secret(user) if self.has_access_control else "any")
        place = {"endpoint_url": self.https_endpoint, "verify": str(self.certificate)} if https else {"endpoint_url": self.endpoint}
        config = Config(retries={"max_attempts": 1}, **options)
        return boto3.client(service, "us-east-1", aws_access_key_id=user, aws_secret_access_key=secret, config=config, **place)

    def client_of(self, credentials: Credentials | None, service: str = "s3") -> Client:
        """A boto3 client that never retries. Without credentials, it is anonymous."""
        keys = [(credentials or {}).get(name) for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        config = Config(retries={"total_max_attempts": 1}, signature_version=None if credentials else UNSIGNED)
        return boto3.client(service, "us-east-1", None, False, None, self.endpoint, *keys, config=config)


class Bucket(str):
    """The name of a bucket, with the most common requests of its owner."""

    cluster: S3Cluster
    s3: Client

    def __new__(cls, name: str, cluster: S3Cluster, s3: Client) -> Self:
        bucket = super().__new__(cls, name)
        bucket.cluster, bucket.s3 = cluster, s3
        return bucket

    @property
    def arn(self) -> str:
        return f"arn:aws:s3:::{self}"

    def sibling(self, suffix: str) -> "Bucket":
        """The name of another bucket, with this suffix. That bucket is not created."""
        return Bucket(self + suffix, self.cluster, self.s3)

    def ofs(self, path: str = "") -> str:
        return f"ofs://{self.cluster.om}/s3v/{self}/{path}"

    def put(self, *keys: str) -> None:
        """Puts an object for each key, whose data are the key itself."""
        for key in keys:
            self.s3.put_object(Bucket=self, Key=key, Body=key.encode())

    def get(self, key: str, **more: Any) -> bytes:
        return self.s3.get_object(Bucket=self, Key=key, **more)["Body"].read()

    def names(self, call: str = "list_objects_v2", size: int = 1000, **more: Any) -> tuple[list[str], list[str]]:
        """The keys and the common prefixes of all pages."""
        pages = list(self.s3.get_paginator(call).paginate(Bucket=self, PaginationConfig={"PageSize": size}, **more))
        keys = [found["Key"] for page in pages for found in page.get("Contents", [])]
        return keys, [found["Prefix"] for page in pages for found in page.get("CommonPrefixes", [])]

    def keys(self, **more: Any) -> list[str]:
        return self.names(**more)[0]

    def put_policy(self, *statements: object) -> None:
        self.s3.put_bucket_policy(Bucket=self, Policy=policy(*statements))

    def set_versioning(self, status: str = "Enabled") -> None:
        self.s3.put_bucket_versioning(Bucket=self, VersioningConfiguration={"Status": status})

    def begin_upload(self, key: str, **more: Any) -> Request:
        """Begins a multipart upload, and returns the arguments that name it in later requests."""
        return {"Bucket": self, "Key": key, "UploadId": self.s3.create_multipart_upload(Bucket=self, Key=key, **more)["UploadId"]}

    def upload(self, key: str, parts: dict[int, bytes], begin: dict[str, str] | None = None, each: dict[str, str] | None = None) -> Any:
        """A multipart upload; returns the response to its completion. `begin` goes into the first request, and `each` into the others."""
        upload = self.begin_upload(key, **(begin or {})) | (each or {})
        sent = [{"PartNumber": number, "ETag": self.s3.upload_part(**upload, PartNumber=number, Body=data)["ETag"]} for number, data in parts.items()]
        return self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": sent})
