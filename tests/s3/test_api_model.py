"""Walks botocore's model of S3: each header, query parameter and XML element has an effect, or `docs/s3/requests.md` lists it.

Two requests that differ in one member are sent. The member has an effect if one of them succeeds and they differ in the response or in
what they leave behind. A new member in a later botocore fails here until it is served, rejected or listed.
"""

import base64
import copy
import datetime
import fnmatch
import re

import botocore.session
import pytest
from botocore import xform_name
from botocore.exceptions import ClientError

from tests.harness.prerequisites import REPOSITORY
from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, WEBHOOK, WEBSITES, S3Cluster, unique
from tests.s3.raw_requests import signed

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS | WEBHOOK | WEBSITES)

MANUAL = (REPOSITORY / "docs/s3/requests.md").read_text()
PAST = datetime.datetime(2001, 1, 1, tzinfo=datetime.UTC)
FUTURE = datetime.datetime(2090, 1, 1, tzinfo=datetime.UTC)
LATER = datetime.datetime(2091, 1, 1, tzinfo=datetime.UTC)
# Differ between two equal requests.
VOLATILE = {"ResponseMetadata", "LastModified", "VersionId", "CopySourceVersionId", "DeleteMarkerVersionId", "UploadId", "Location", "BucketArn"}
# Where a value made from the type alone would show nothing.
SAMPLES = {
    "ACL": "public-read",
    "ChecksumAlgorithm": "SHA1",
    "ChecksumType": "COMPOSITE",
    "ContentLength": -1,
    "CopySourceIfModifiedSince": FUTURE,
    "CopySourceIfNoneMatch": "*",
    "CopySourceRange": "bytes=1-2",
    "IfModifiedSince": FUTURE,
    "IfNoneMatch": "*",
    "MetadataDirective": "REPLACE",
    "ObjectLockRetainUntilDate": FUTURE,
    "Range": "bytes=1-2",
    "RetainUntilDate": LATER,
    "StorageClass": "REDUCED_REDUNDANCY",
    "TaggingDirective": "REPLACE",
    "WebsiteRedirectLocation": "/sample",
}
TAG = {"Key": "a", "Value": "b"}
ALL_USERS = {"Type": "Group", "URI": "http://acs.amazonaws.com/groups/global/AllUsers"}
ACLS = [{"ACL": "private"}] + [
    {"AccessControlPolicy": {"Owner": {"ID": "alice"}, "Grants": [{"Grantee": grantee, "Permission": "READ"}]}}
    for grantee in (ALL_USERS, {"Type": "CanonicalUser", "ID": "alice"})
]
POLICY = '{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::%s/none"}}'
INDEX = {"IndexDocument": {"Suffix": "index"}}
QUEUE = {"Id": "q", "QueueArn": "arn:aws:sqs:us-east-1:any:audit", "Events": ["s3:ObjectRemoved:*"]}
RULE = {"ID": "r", "Status": "Enabled"}
DAYS = {"Expiration": {"Days": 900}}


def lifecycle(rule):
    return {"LifecycleConfiguration": {"Rules": [RULE | rule]}}


class ModelBucket:
    """A bucket with Object Lock, and the valid requests that members are added to."""

    def __init__(self, s3):
        self.s3, self.bucket = s3, unique("model")
        self.b = {"Bucket": self.bucket}
        s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        self.k = self.b | {"Key": "k"}

    def object(self, key="k", **more):
        version = self.s3.put_object(
            Bucket=self.bucket, Key=key, Body=b"hello", Tagging="t=1", Metadata={"m": "1"}, ChecksumAlgorithm="CRC32", **more
        )
        return self.b | {"Key": key, "VersionId": version["VersionId"]}

    def current(self, key="k"):
        self.object(key)
        return self.b | {"Key": key}

    def locked(self):
        return self.object(ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FUTURE)

    def upload(self, *sizes, key="k"):
        upload = self.b | {"Key": key}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")["UploadId"]
        self.parts = []
        for number, size in enumerate(sizes, 1):
            part = self.s3.upload_part(**upload, PartNumber=number, Body=bytes(size), ChecksumAlgorithm="CRC32")
            self.parts.append({"PartNumber": number, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]})
        return upload

    def completion(self, *sizes):
        return self.upload(*sizes) | {"MultipartUpload": {"Parts": self.parts}}

    def populate(self):
        """What reads find."""
        self.s3.create_bucket(Bucket=f"{self.bucket}-2")
        for key in ("a b", "a b", "c/sample/d"):
            self.object(key)
            self.upload(key=key)
        self.s3.complete_multipart_upload(**self.completion(5 << 20, 1))
        self.s3.put_object_retention(**self.k, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE})
        self.s3.put_object_legal_hold(**self.k, LegalHold={"Status": "ON"})
        self.pending = self.upload(1, 1)
        for name, settings in BUCKET_SETTINGS.items():
            if name.startswith("PutBucket") or name == "PutPublicAccessBlock":
                getattr(self.s3, xform_name(name))(Bucket=self.bucket, **settings[0])
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=POLICY % self.bucket)


# Operations that replace a setting of the bucket.
BUCKET_SETTINGS = {
    "PutBucketAcl": ACLS,
    "PutBucketCors": [{"CORSConfiguration": {"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]}}],
    "PutBucketEncryption": [{"ServerSideEncryptionConfiguration": {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}}],
    "PutBucketLifecycleConfiguration": [
        lifecycle(DAYS | {"Filter": {}}),
        lifecycle(DAYS | {"Filter": {"Tag": TAG}}),
        lifecycle(DAYS | {"Filter": {"And": {"Prefix": "p", "Tags": [TAG]}}}),
        lifecycle({"Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 900}}),
        lifecycle({"Filter": {}, "Transitions": [{"Days": 900, "StorageClass": "STANDARD_IA"}]}),
        lifecycle({"Filter": {}, "Transitions": [{"Date": FUTURE, "StorageClass": "STANDARD_IA"}]}),
        lifecycle({"Filter": {}, "NoncurrentVersionTransitions": [{"NoncurrentDays": 900, "StorageClass": "STANDARD_IA"}]}),
    ],
    "PutBucketNotificationConfiguration": [
        {"NotificationConfiguration": {"QueueConfigurations": [QUEUE | {"Filter": {"Key": {"FilterRules": [{"Name": "prefix", "Value": "none"}]}}}]}}
    ],
    "PutBucketOwnershipControls": [{"OwnershipControls": {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}}],
    "PutBucketTagging": [{"Tagging": {"TagSet": [TAG]}}],
    "PutBucketVersioning": [{"VersioningConfiguration": {"Status": "Enabled"}}],
    "PutBucketWebsite": [
        {"WebsiteConfiguration": INDEX},
        {"WebsiteConfiguration": {"RedirectAllRequestsTo": {"HostName": "h"}}},
        {"WebsiteConfiguration": INDEX | {"RoutingRules": [{"Condition": {"KeyPrefixEquals": "p"}, "Redirect": {"HostName": "h"}}]}},
    ],
    "PutObjectLockConfiguration": [
        {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 9}}}}
    ],
    "PutPublicAccessBlock": [{"PublicAccessBlockConfiguration": {}}],
}
OF_BUCKET = """DeleteBucketCors DeleteBucketEncryption DeleteBucketLifecycle DeleteBucketOwnershipControls DeleteBucketPolicy DeleteBucketTagging
    DeleteBucketWebsite DeletePublicAccessBlock GetBucketLocation GetBucketPolicy GetBucketPolicyStatus HeadBucket ListObjects ListObjectsV2""".split()
OF_OBJECT = "GetObject HeadObject GetObjectAcl GetObjectLegalHold GetObjectRetention GetObjectTagging".split()


def new_bucket(f, create=False):
    name = {"Bucket": unique("model")}
    if create:
        f.s3.create_bucket(**name)
    return name


def batch(version):
    return {"Bucket": version.pop("Bucket"), "Delete": {"Objects": [version]}}


def source(f):
    return {"CopySource": f"{f.bucket}/{f.current('source')['Key']}"}


# For each served operation, functions that prepare a bucket and return a valid request.
REQUESTS = (
    {name: [lambda f, one=one: f.b | one for one in settings] for name, settings in BUCKET_SETTINGS.items()}
    | {name: [lambda f: f.b] for name in OF_BUCKET + [name.replace("Put", "Get") for name in BUCKET_SETTINGS]}
    | {name: [lambda f: f.k] for name in OF_OBJECT}
    | {
        "AbortMultipartUpload": [ModelBucket.upload],
        "CompleteMultipartUpload": [lambda f: f.current() | f.completion(1)],
        "CopyObject": [
            lambda f: f.current() | source(f),
            lambda f: f.current() | source(f) | {"MetadataDirective": "REPLACE", "TaggingDirective": "REPLACE"},
        ],
        "CreateBucket": [new_bucket, lambda f: new_bucket(f) | {"CreateBucketConfiguration": {"Tags": [TAG]}}],
        "CreateMultipartUpload": [ModelBucket.current],
        "DeleteBucket": [lambda f: new_bucket(f, create=True)],
        "DeleteObject": [ModelBucket.current, ModelBucket.locked],
        "DeleteObjects": [lambda f: batch(f.current()), lambda f: batch(f.locked())],
        "DeleteObjectTagging": [ModelBucket.current],
        "GetObjectAttributes": [lambda f: f.k | {"ObjectAttributes": ["ObjectParts"]}],
        "ListBuckets": [lambda f: {"Prefix": f.bucket}],
        "ListMultipartUploads": [lambda f: f.b, lambda f: f.b | {"KeyMarker": "a b", "UploadIdMarker": "0"}],
        "ListObjectVersions": [lambda f: f.b],
        "ListParts": [lambda f: f.pending],
        "PutBucketPolicy": [lambda f: f.b | {"Policy": POLICY % f.bucket}],
        "PutObject": [lambda f: f.current() | {"Body": b"data"}],
        "PutObjectAcl": [lambda f, acl=acl: f.current() | acl for acl in ACLS],
        "PutObjectLegalHold": [lambda f: f.current() | {"LegalHold": {"Status": "ON"}}],
        "PutObjectRetention": [
            lambda f: f.current() | {"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE}},
            lambda f: f.locked() | {"Retention": {}},
        ],
        "PutObjectTagging": [lambda f: f.current() | {"Tagging": {"TagSet": [TAG]}}],
        "UploadPart": [lambda f: f.upload() | {"PartNumber": 7, "Body": b"data"}],
        "UploadPartCopy": [lambda f: f.upload() | {"PartNumber": 7} | source(f)],
    }
)


def members(shape, path=()):
    """The path to each leaf of a request, as (name in boto3, name on the wire, shape)."""
    for name, member in shape.members.items():
        if member.serialization.get("location") == "uri":
            continue
        here = (*path, (name, member.serialization.get("name", name), member))
        inner = member.member if member.type_name == "list" else member
        if inner.type_name == "structure" and inner.members:
            yield from members(inner, here)
        else:
            yield here


def sample(name, shape, now):
    """A value other than `now`."""
    if shape.type_name == "list":
        return [sample(name, shape.member, now and now[0])]
    if name in SAMPLES:
        return SAMPLES[name]
    if getattr(shape, "enum", None):
        return next((value for value in shape.enum if value != now), "sample")
    by_type = {"boolean": True, "integer": 2 if now == 1 else 1, "long": 9, "timestamp": PAST, "map": {"a": "b"}, "structure": {}, "blob": b"sample"}
    return by_type.get(shape.type_name, "sample")


def varied(request, path, with_leaf):
    """A request that has the containers of a path, and perhaps another value at its end."""
    node = request = copy.deepcopy(request)
    for name, _, shape in path[:-1]:
        node = node.setdefault(name, [{}])[0] if shape.type_name == "list" else node.setdefault(name, {})
    name, _, shape = path[-1]
    if with_leaf:
        node[name] = sample(name, shape, node.get(name))
    return request


def stable(value, without):
    if isinstance(value, dict):
        return {name: stable(inner, without) for name, inner in value.items() if name not in without}
    if isinstance(value, list):
        return [stable(inner, without) for inner in value]
    return value.read() if hasattr(value, "read") else value


def listed(heading):
    """The rows of a table of the manual, as (pattern of a name, operations or nothing for all)."""
    section = MANUAL.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    rows = [line.split("|")[1:4] for line in section.splitlines() if line.startswith("| `")]
    assert all(reason.strip() for _, _, reason in rows), f"a row of {heading} has no reason"
    return {(name, tuple(re.findall(r"[A-Z]\w+", operations))) for names, operations, _ in rows for name in re.findall("`(.*?)`", names)}


def corrupt_sha1(request, **_):
    """Naming an algorithm makes the SDK send a checksum; only a wrong one shows that it is read."""
    if "x-amz-checksum-sha1" in request.headers:
        request.headers.replace_header("x-amz-checksum-sha1", base64.b64encode(bytes(20)).decode())


class Prober:
    """Sends requests that the SDK has not validated, and observes their effects."""

    def __init__(self, cluster: S3Cluster) -> None:
        options = {"parameter_validation": False, "request_checksum_calculation": "when_required", "response_checksum_validation": "when_required"}
        self.s3 = cluster.client(signature_version="s3v4", **options)
        self.s3.meta.events.register("before-sign.s3", corrupt_sha1)
        self.model = self.s3.meta.service_model
        self.populated = ModelBucket(self.s3)
        self.populated.populate()

    def call(self, operation, **request):
        try:
            return 200, getattr(self.s3, xform_name(operation))(**request)
        except ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"], {"Code": error.response["Error"].get("Code")}

    def aftermath(self, operation, request, response):
        """The reads that show what a write has done."""
        bucket, key = {"Bucket": request.get("Bucket")}, {name: request.get(name) for name in ("Bucket", "Key")}
        if operation == "CreateMultipartUpload":
            upload = key | {"UploadId": response["UploadId"]}
            _, part = self.call("UploadPart", **upload, PartNumber=1, Body=b"data")
            self.call("CompleteMultipartUpload", **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part.get("ETag", "")}]})
        if operation.startswith("UploadPart"):
            return [("ListParts", key | {"UploadId": request["UploadId"]})]
        if operation == "CreateBucket":
            names = ("BucketAcl", "BucketLocation", "BucketTagging", "BucketOwnershipControls", "ObjectLockConfiguration")
            return [(f"Get{name}", bucket) for name in names]
        if operation in BUCKET_SETTINGS or operation == "PutBucketPolicy":
            return [(operation.replace("Put", "Get"), bucket)]
        if "Key" in request and not operation.startswith(("Get", "Head", "List")):
            return [(name, key) for name in ("GetObject", "GetObjectAcl", "GetObjectTagging")]
        return []

    def observe(self, operation, request, path):
        status, response = self.call(operation, **request)
        # A listing that only echoes a parameter has not used it.
        echoed = {path[0][0], "KeyCount"} if operation.startswith("List") and path else set()
        seen = [{name: value for name, value in stable(response, VOLATILE).items() if name not in echoed}]
        if status == 200:
            seen += [stable(self.call(name, **read)[1], VOLATILE) for name, read in self.aftermath(operation, request, response)]
        return status, seen

    def verdict(self, operation, subject, path):
        succeeded = False
        for valid in REQUESTS[operation]:
            changed = self.observe(operation, varied(valid(subject), path, True), path)
            if changed[0] == 501:
                return "Rejected"
            assert changed[0] < 500, (operation, path, changed)
            plain = self.observe(operation, varied(valid(subject), path, False), path)
            if 200 in (plain[0], changed[0]):
                if plain != changed:
                    return None
                succeeded = True
        return "Without effect" if succeeded else "No valid request reaches it"


@pytest.fixture
def prober(cluster: S3Cluster) -> Prober:
    return Prober(cluster)


def test_every_member_of_a_served_operation_has_an_effect_or_is_listed(prober: Prober) -> None:
    tables = {heading: listed(heading) for heading in ("Rejected", "Without effect")}
    unlisted, unused = [], set.union(*tables.values())
    for operation, valid in sorted(REQUESTS.items()):
        subject = prober.populated if operation.startswith(("Get", "Head", "List")) else ModelBucket(prober.s3)
        for one in valid:
            first, second = (prober.observe(operation, one(subject), ()) for _ in range(2))
            assert first == second, f"equal requests of {operation} must look equal"
        for path in members(prober.model.operation_model(operation).input_shape):
            verdict, names = prober.verdict(operation, subject, path), [name for _, name, _ in path]
            rows = {row for row in tables.get(verdict, ()) if fnmatch.filter(names, row[0]) and (not row[1] or operation in row[1])}
            unused -= rows
            if verdict and not rows:
                unlisted.append(f"{verdict}: {operation} {'/'.join(names)}")
    findings = unlisted + [f"The manual is out of date: {name}" for name, _ in sorted(unused)]
    assert not findings, "\n" + "\n".join(findings)


def test_a_write_accepts_the_headers_that_are_listed_as_ignored(cluster: S3Cluster, prober: Prober) -> None:
    for name, _ in listed("Ignored headers"):
        assert signed(cluster, "PUT", f"/{ModelBucket(prober.s3).bucket}/k", "data", {name.replace("*", "any"): "1"}).status == 200, name


def test_every_other_operation_is_rejected(cluster: S3Cluster, prober: Prober) -> None:
    # A client edits the routes of its own model.
    model = botocore.session.get_session().get_service_model("s3")
    routes = {name: model.operation_model(name).http for name in model.operation_names}
    routes = {name: (http["method"], http["requestUri"]) for name, http in routes.items()}
    served = {routes[name] for name in REQUESTS}
    for name, (method, uri) in routes.items():
        # Deprecated operations share their route with a served one; the last is sent to a host of its own.
        if (method, uri) not in served and name != "WriteGetObjectResponse":
            path = uri.replace("{Bucket}", prober.populated.bucket).replace("{Key+}", "k")
            assert signed(cluster, method, path).outcome == (501, "NotImplemented"), name
