"""What users store through S3, and small objects in packs. `kept.json` in the archive has the secrets and ids that the cluster has chosen."""

import base64
import hashlib
import json
import re

import boto3
from botocore import UNSIGNED
from botocore.config import Config

from tests.released.cluster import Released
from tests.s3.errors import error_of
from tests.s3.gateway import Client, policy
from tests.s3.principals import allow

SSE_C = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": bytes(range(32))}
CHECKSUM = base64.b64encode(hashlib.sha256(b"described").digest()).decode()
DESCRIPTION = {"Metadata": {"shelf": "3"}, "ContentType": "text/x-note", "ChecksumSHA256": CHECKSUM}
CORS = [{"AllowedOrigins": ["https://example.com"], "AllowedMethods": ["GET"]}]
LIFECYCLE = [{"ID": "drafts", "Filter": {"Prefix": "drafts/"}, "Status": "Enabled", "Expiration": {"Days": 30}}]


def lines(count: int, name: str) -> bytes:
    return "".join(f"{name} {number}\n" for number in range(count)).encode()


FIRST_PART, LAST_PART = b"part one " * 600_000, lines(100, "last")


def client(cluster: Released, secrets: dict[str, str], user: str) -> Client:
    """A user without a secret is anonymous."""
    config = Config(signature_version="s3v4" if user in secrets else UNSIGNED, request_checksum_calculation="when_required")
    keys = {"aws_access_key_id": user, "aws_secret_access_key": secrets.get(user, "none")}
    return boto3.client("s3", "us-east-1", endpoint_url=cluster.url("S3"), config=config, **keys)


def upload(s3: Client, key: str, *parts: bytes) -> tuple[str, list[str]]:
    upload_id = s3.create_multipart_upload(Bucket="plain", Key=key)["UploadId"]
    sent = [s3.upload_part(Bucket="plain", Key=key, UploadId=upload_id, PartNumber=number, Body=part) for number, part in enumerate(parts, 1)]
    return upload_id, [part["ETag"] for part in sent]


def complete(s3: Client, key: str, upload_id: str, etags: list[str]) -> None:
    parts = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
    s3.complete_multipart_upload(Bucket="plain", Key=key, UploadId=upload_id, MultipartUpload={"Parts": parts})


def add_users(cluster: Released) -> dict[str, str]:
    cluster.ozone("tenant create finance")
    commands = {user: f"admin user add {user} -e" for user in ("alice", "bob", "carol")} | {"finance$ann": "tenant user assign ann -t finance"}
    secrets = {user: re.findall(r"SECRET_ACCESS_KEY='?(\w+)", cluster.ozone(command))[0] for user, command in commands.items()}
    cluster.ozone("sh volume addacl -a user:alice:a /s3v")
    cluster.ozone("admin group add readers bob")
    cluster.ozone("admin policy set --group readers reads", cluster.file(policy(allow("s3:GetObject", "arn:aws:s3:::plain/*"))))
    return secrets


def close_containers(cluster: Released) -> None:
    """A container that was never written has no replica to close, so this waits for the replicas instead of SCM."""
    replicas = cluster.find("*.container")
    cluster.admin.close_containers(with_archive=True)
    cluster.wait_for("closed replicas", lambda: all("state: CLOSED" in replica.read_text() for replica in replicas), interval=1)


def fill(cluster: Released) -> None:
    secrets = add_users(cluster)
    s3, tenant = (client(cluster, secrets, user) for user in ("alice", "finance$ann"))
    tenant.create_bucket(Bucket="ledger")
    tenant.put_object(Bucket="ledger", Key="year", Body=b"tenant")

    s3.create_bucket(Bucket="plain")
    for number in range(300):
        s3.put_object(Bucket="plain", Key=f"small/{number}", Body=lines(20, f"small{number}"))
        # Some packs are to lie in closed containers.
        if number == 199:
            close_containers(cluster)
    s3.delete_object(Bucket="plain", Key="small/7")
    s3.put_object(Bucket="plain", Key="described", Body=b"described", Tagging="colour=red", **DESCRIPTION)
    s3.put_object(Bucket="plain", Key="web/index", Body=b"open")
    s3.put_object(Bucket="plain", Key="by-server", Body=lines(30000, "server"), ServerSideEncryption="AES256")
    s3.put_object(Bucket="plain", Key="by-client", Body=lines(30000, "client"), **SSE_C)
    complete(s3, "parts", *upload(s3, "parts", FIRST_PART, LAST_PART))
    unfinished, (etag,) = upload(s3, "unfinished", LAST_PART)
    s3.put_bucket_policy(Bucket="plain", Policy=policy(allow("s3:GetObject", "arn:aws:s3:::plain/web/*", Principal="*")))
    s3.put_bucket_cors(Bucket="plain", CORSConfiguration={"CORSRules": CORS})
    s3.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration={"Rules": LIFECYCLE})

    s3.create_bucket(Bucket="versions")
    s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
    versions = [s3.put_object(Bucket="versions", Key="note", Body=lines(10, f"version{number}"))["VersionId"] for number in range(3)]
    s3.delete_object(Bucket="versions", Key="note")

    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": "2090-01-01T00:00:00Z", "ChecksumAlgorithm": "CRC32"}
    locked = s3.put_object(Bucket="locked", Key="record", Body=b"record", **lock)["VersionId"]
    kept = {"secrets": secrets, "upload": unfinished, "etag": etag, "versions": versions, "locked": locked}
    (cluster.data_directory / "kept.json").write_text(json.dumps(kept))


def check(cluster: Released) -> None:
    kept = json.loads((cluster.data_directory / "kept.json").read_text())
    s3, bob, carol, tenant, anonymous = (client(cluster, kept["secrets"], user) for user in ("alice", "bob", "carol", "finance$ann", "anonymous"))

    def get(path: str, reader: Client = s3, **more: object) -> bytes:
        bucket, key = path.split("/", 1)
        return reader.get_object(Bucket=bucket, Key=key, **more)["Body"].read()

    for number in set(range(300)) - {7}:
        assert get(f"plain/small/{number}") == lines(20, f"small{number}")
    assert error_of(lambda: get("plain/small/7")) == "NoSuchKey"
    assert DESCRIPTION.items() <= s3.head_object(Bucket="plain", Key="described", ChecksumMode="ENABLED").items()
    assert s3.get_object_tagging(Bucket="plain", Key="described")["TagSet"] == [{"Key": "colour", "Value": "red"}]
    assert get("plain/by-server") == lines(30000, "server")
    assert get("plain/by-client", **SSE_C) == lines(30000, "client")
    assert get("plain/parts") == FIRST_PART + LAST_PART
    assert get("plain/parts", PartNumber=2) == LAST_PART
    complete(s3, "unfinished", kept["upload"], [kept["etag"]])
    assert get("plain/unfinished") == LAST_PART

    assert get("ledger/year", tenant) == b"tenant"
    assert get("plain/web/index", anonymous) == b"open"
    assert get("plain/described", bob) == b"described"
    assert error_of(lambda: get("plain/described", anonymous)) == error_of(lambda: get("plain/described", carol)) == "AccessDenied"
    assert s3.get_bucket_cors(Bucket="plain")["CORSRules"] == CORS
    assert s3.get_bucket_lifecycle_configuration(Bucket="plain")["Rules"] == LIFECYCLE

    assert [get("versions/note", VersionId=version) for version in kept["versions"]] == [lines(10, f"version{number}") for number in range(3)]
    assert error_of(lambda: get("versions/note")) == "NoSuchKey"
    assert len(s3.list_object_versions(Bucket="versions")["DeleteMarkers"]) == 1
    assert error_of(lambda: s3.delete_object(Bucket="locked", Key="record", VersionId=kept["locked"])) == "AccessDenied"
    assert get("locked/record") == b"record"
