"""Java's OM with Ranger's engine, and Ozonide's, give each user the same answers from the same files and the same Ranger Admin."""

import getpass
import hashlib
import json
import os
import pathlib
import re
import subprocess

from tests.harness import clients, sigv4
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.ranger import (
    ACCESSES,
    LEVELS,
    SETTINGS,
    RangerAdmin,
    item,
    policies_document,
    policy,
    roles_document,
    tags_document,
    write_plugin_files,
)
from tests.interop.deployment import Mixed
from tests.ranger.jars import HERE, ranger_jars

SUPERUSER = getpass.getuser()
# Each of these users lacks one access on one level, so the matrix shows which accesses an operation asks for.
LACKING = {f"no-{access.replace('_', '-')}-{level}": (access, level) for level in LEVELS for access in ACCESSES}
OTHERS = ["volume-owner", "bucket-owner", "administrator", "in-role", "below-dir", "tagged", "in-zone"]
USERS = [*LACKING, *OTHERS]
SITE = SETTINGS | {
    "ozone.acl.authorizer.class": "ozonide.tests.RangerOzoneAuthorizer",
    "ozone.administrators": "administrator",
    "hadoop.user.group.static.mapping.overrides": ";".join(f"{user}={'analysts' if user == 'in-role' else 'users'}" for user in USERS),
}
# Only these of Ranger's jars are added, because Ozone has its own Hadoop, logging and JSON libraries.
PLUGIN_JARS = re.compile(r"ranger-|ugsync|gethostname|jersey-bundle|jackson-jaxrs|jackson-module-jaxb|hppc|jna|commons-collections-3|nimbus")


def publish(admin: RangerAdmin) -> None:
    # A policy for all keys also covers their bucket, but one that excludes a name does not.
    def only(level: str) -> dict:
        above = {name: {"values": ["*"]} for name in LEVELS[: LEVELS.index(level)]}
        return above | {level: {"values": ["*"]} if level == "volume" else {"values": ["no such name"], "isExcludes": True}}

    def lacking(level: str) -> list[dict]:
        return [item(user, access) for user, (access, where) in LACKING.items() if where == level]

    policies = [
        policy("*/*/*", [item(" ".join([*LACKING, "{OWNER}", "tagged", "in-zone"])), item("%readers", "read list")]),
        *(policy("*", deny=lacking(level), resources=only(level)) for level in LEVELS),
        policy("*/*", [item("below-dir", "read")]),
        policy("*/*/dir/*", [item("below-dir")]),
    ]
    zone = {
        "resources": [{"volume": ["data-*-in-zone"], "bucket": ["bucket-0"]}],
        "policies": [policy("*/*/*", [item("in-zone", "read create")], zoneName="z")],
    }
    tag_policies = [policy("#PII", deny=[item("tagged", "ozone:read ozone:delete")])]
    document = policies_document(policies, tag_policies, securityZones={"z": zone | {"zoneName": "z"}})
    admin.publish(document, roles_document({"readers": "%team", "team": "@analysts"}), tags_document({"*/*/dir/g*": "PII"}))


class WithRanger(Mixed):
    """A cluster in which Java runs only the OMs, and on request the S3 gateways."""

    def __init__(self, clusters: Clusters, admin: RangerAdmin, oms: int = 1) -> None:
        super().__init__(clusters.binary, clusters.root, SITE, oms=oms)
        self.java = set(self.oms)
        publish(admin)
        self.classes = self.root / "classes"
        self.plugin_jars = ":".join(jar for jar in ranger_jars().split(":") if PLUGIN_JARS.match(pathlib.Path(jar).name))
        ozone_jars = subprocess.run([clients.JAVA, "classpath"], capture_output=True, text=True, check=True).stdout.strip()
        subprocess.run(
            ["javac", "-proc:none", "-cp", f"{ozone_jars}:{self.plugin_jars}", "-d", self.classes, HERE / "RangerOzoneAuthorizer.java"], check=True
        )
        for om in self.oms:
            security = {"policy.rest.url": admin.url, "policy.cache.dir": self.root / f"cache-{om}", "super.users": SUPERUSER}
            write_plugin_files(self.root / "conf" / om, security, {"file": "true", "file.dir": self.root / f"audit-{om}"})

    def launcher(self, name: str) -> list[str]:
        return ["env", f"OZONE_JAVA_CLASSPATH={self.classes}:{self.plugin_jars}"] if name in self.oms else []

    def await_writable(self) -> None:
        self.admin.run("admin", "safemode", "wait", "-t", 120)
        self.wait_for("an OM", lambda: self.admin.attempt("sh", "volume", "info", "s3v").returncode == 0)

    def start_gateway(self, name: str) -> str:
        port = free_ports(2)
        address = f"{HOST}:{port}"
        words = [
            "-D",
            f"ozone.s3g.http-address={address}",
            "-D",
            f"ozone.s3g.webadmin.http-address={HOST}:{port + 1}",
            "-D",
            f"ozone.metadata.dirs={self.root / name}",
        ]
        self.wait_for(name, lambda: listens(address), self.spawn(name, "--config", str(self.conf), "s3g", *words))
        return address

    def matrix(self, run: str, users: list[str]) -> dict[tuple[str, ...], str]:
        command = [clients.JAVA, "--config", self.conf, HERE / "Matrix.java", self.om, run, SUPERUSER, *users]
        environment = os.environ | ({"MIXED_GROUP": "true"} if len(self.oms) > 1 else {})
        done = subprocess.run(command, capture_output=True, text=True, check=False, env=environment)
        assert done.returncode == 0, done.stderr[-3000:]
        return {tuple(cells[:3]): cells[3] for line in done.stdout.splitlines() if len(cells := line.split("\t")) == 4}

    def s3_matrix(self, address: str, run: str) -> dict[tuple[str, ...], str]:
        found = {}
        for user in USERS:
            for layout in ("OBJECT_STORE", "FILE_SYSTEM_OPTIMIZED"):
                bucket = f"{run}-{user}-{layout[0].lower()}"
                for name in (bucket, f"{bucket}-empty"):
                    self.admin.run("sh", "bucket", "create", f"s3v/{name}", "--layout", layout, "--user", "bucket-owner")
                # Java's gateway does not translate the denial of some requests.
                outcomes = s3_outcomes(address, user, bucket, denies_with_500=run == "java")
                found |= {(user, layout, f"S3 {operation}"): outcome for operation, outcome in outcomes.items()}
        return found


def s3_outcomes(address: str, user: str, bucket: str, *, denies_with_500: bool) -> dict[str, str]:
    def send(who: str, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        return sigv4.request(address, method, path, who, "any", body, headers={name.replace("_", "-"): it for name, it in headers.items()})

    def upload(who: str, key: str) -> str:
        return re.findall(r"<UploadId>(.*?)<", send(who, "POST", f"/{bucket}/dir/{key}?uploads=")[1].decode())[0]

    for key in ("get", "gone", "many", "old"):
        assert send(SUPERUSER, "PUT", f"/{bucket}/dir/{key}")[0] == 200
    uploads = [upload(SUPERUSER, key) for key in ("parts", "aborted", "whole")]
    assert send(SUPERUSER, "PUT", f"/{bucket}/dir/whole?partNumber=1&uploadId={uploads[2]}", b"data")[0] == 200
    parts = (
        f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{hashlib.md5(b'data').hexdigest()}</ETag></Part></CompleteMultipartUpload>"
    )
    tags = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
    answers = {
        "get": send(user, "GET", f"/{bucket}/dir/get"),
        "head": send(user, "HEAD", f"/{bucket}/dir/get"),
        "get missing": send(user, "GET", f"/{bucket}/dir/missing"),
        "put": send(user, "PUT", f"/{bucket}/dir/new", b"data"),
        "overwrite": send(user, "PUT", f"/{bucket}/dir/old", b"data"),
        "put directory": send(user, "PUT", f"/{bucket}/dir/folder/"),
        "copy": send(user, "PUT", f"/{bucket}/dir/copy", x_amz_copy_source=f"/{bucket}/dir/get"),
        "delete": send(user, "DELETE", f"/{bucket}/dir/gone"),
        "delete many": send(
            user, "POST", f"/{bucket}?delete=", b"<Delete><Object><Key>dir/many</Key></Object></Delete>", content_type="application/xml"
        ),
        "complete upload": send(user, "POST", f"/{bucket}/dir/whole?uploadId={uploads[2]}", parts.encode(), content_type="application/xml"),
        "put tags": send(user, "PUT", f"/{bucket}/dir/get?tagging=", tags, content_type="application/xml"),
        "list root": send(user, "GET", f"/{bucket}?list-type=2&delimiter=%2F"),
        "list directory": send(user, "GET", f"/{bucket}?list-type=2&delimiter=%2F&prefix=dir%2F"),
        "list names": send(user, "GET", f"/{bucket}?list-type=2&delimiter=%2F&prefix=dir%2Fg"),
        "list missing directory": send(user, "GET", f"/{bucket}?list-type=2&delimiter=%2F&prefix=missing%2F"),
        "get tags": send(user, "GET", f"/{bucket}/dir/get?tagging="),
        "delete tags": send(user, "DELETE", f"/{bucket}/dir/get?tagging="),
        "begin upload": send(user, "POST", f"/{bucket}/dir/begun?uploads="),
        "put part": send(user, "PUT", f"/{bucket}/dir/parts?partNumber=1&uploadId={uploads[0]}", b"data"),
        "list parts": send(user, "GET", f"/{bucket}/dir/parts?uploadId={uploads[0]}"),
        "abort upload": send(user, "DELETE", f"/{bucket}/dir/aborted?uploadId={uploads[1]}"),
        "list uploads": send(user, "GET", f"/{bucket}?uploads="),
        "list": send(user, "GET", f"/{bucket}?list-type=2&prefix=dir%2F"),
        "head bucket": send(user, "HEAD", f"/{bucket}"),
        "list buckets": send(user, "GET", "/"),
        "create bucket": send(user, "PUT", f"/{bucket}-new"),
        "delete bucket": send(user, "DELETE", f"/{bucket}-empty"),
    }
    return {operation: outcome_of(*answer, denies_with_500=denies_with_500) for operation, answer in answers.items()}


def outcome_of(status: int, body: bytes, *, denies_with_500: bool) -> str:
    """The outcome of an S3 request. A status of 200 can be a denial too, because a batch has its errors in the body."""
    is_denied = status == 403 or status == 500 and denies_with_500 or status == 200 and b"<Error>" in body
    return "PERMISSION_DENIED" if is_denied else str(status)


def differences(java: dict[tuple[str, ...], str], ours: dict[tuple[str, ...], str]) -> list[str]:
    assert java.keys() == ours.keys()
    return [f"{', '.join(case)}: {ours[case]}, but {java[case]} in Java" for case in java if java[case] != ours[case]]


def test_each_user_gets_the_same_outcome_for_each_operation_and_layout(clusters, admin, note):
    cluster = clusters.start(WithRanger(clusters, admin))
    cluster.java.add("gateway-java")
    cluster.await_writable()
    java = cluster.matrix("java", USERS) | cluster.s3_matrix(cluster.start_gateway("gateway-java"), "java")
    cluster.down("gateway-java")
    cluster.swap("om1")
    cluster.await_writable()
    ours = cluster.matrix("ours", USERS) | cluster.s3_matrix(cluster.start_gateway("gateway-ours"), "ours")
    (cluster.root / "outcomes.json").write_text(json.dumps([[case, java[case], ours[case]] for case in java]))
    denied = sum(outcome == "PERMISSION_DENIED" for outcome in java.values())
    note(f"{len(java)} cases, of which Java denies {denied}")
    assert len(java) / 10 < denied < len(java) / 2
    assert not (found := differences(java, ours)), "\n".join(found)


def test_one_java_om_of_a_group_is_swapped_while_ranger_admin_is_down(clusters, admin):
    """Ozonide's OM reads the cache of Java's plugin, and writes audit records with the same fields."""
    cluster, users = clusters.start(WithRanger(clusters, admin, oms=3)), ["in-role", "tagged", "in-zone", "administrator"]
    lead = lambda om: cluster.wait_for(om, lambda: cluster.admin.attempt("admin", "om", "transfer", "-n", om).returncode == 0)  # noqa: E731
    records = lambda: [json.loads(line) for line in (cluster.root / "audit-om3" / "ozone_ranger_audit.log").read_text().splitlines()]  # noqa: E731
    cluster.await_writable()
    lead("om3")
    java = cluster.matrix("java", users)
    lead("om1")
    cluster.wait_for("Java's audit", lambda: any(it["reqUser"] == users[-1] for it in records()))
    java_record = next(it for it in records() if it["resource"] == "data-java-in-zone/bucket-0/dir/get" and it["reqUser"] == "in-zone")

    admin.fault = "fails"
    cluster.swap("om3")
    lead("om3")
    assert not (found := differences(java, cluster.matrix("ours", users))), "\n".join(found)
    cluster.down("om3")
    own_record = next(it for it in records() if it["resource"] == "data-ours-in-zone/bucket-0/dir/get" and it["reqUser"] == "in-zone")
    # Only the types of the tags are compared, because Java's record also says whether a tag is on the key or above it.
    for record in (java_record, own_record):
        record["tags"] = [json.loads(tag)["type"] for tag in record["tags"]]
    varying = {"id", "evtTime", "seq_num", "resource", "reqData", "agentHost"}
    assert {field for field, value in java_record.items() if value is not None and value != own_record.get(field)} <= varying, (
        java_record,
        own_record,
    )
    assert varying <= own_record.keys()
