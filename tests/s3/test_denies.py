"""A Deny applies or is rejected: for each row of docs/reference/condition-keys.md, a request that a Deny on it stops.

`s3-policy` writes that page from the tables with which it validates policies, so a row without a request here fails.
"""

import base64
import dataclasses
import functools
import hashlib
import json
import pathlib
import re
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import botocore.auth
import botocore.credentials
import pytest
import urllib3
from botocore.awsrequest import AWSRequest

from tests.s3.errors import error_of
from tests.s3.gateway import ACCESS_CONTROL, MASTER_KEYS, Credentials, S3Cluster, policy, unique
from tests.s3.principals import add_bucket, add_iam_administrator, add_user, allow, deny
from tests.s3.provider import Provider
from tests.s3.raw_requests import Response, b64, crc32, send

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | MASTER_KEYS)

OZONE_ACLS = {
    "ozone.acl.enabled": "true",
    "ozone.acl.authorizer.class": "org.apache.hadoop.ozone.security.acl.OzoneNativeAuthorizer",
    "ozone.test.authorization.enabled": "true",
}
PAGE = pathlib.Path(__file__).parents[2] / "docs/reference/condition-keys.md"
CALLERS = {"bucket": ["anonymous", "user", "role"], "user": ["user"], "role": ["role"], "trust": ["user", "role", "token"]}
OPPOSITES = {
    "StringEquals": "StringNotEquals",
    "StringLike": "StringNotLike",
    "ArnEquals": "ArnNotEquals",
    "ArnLike": "ArnNotLike",
    "IpAddress": "NotIpAddress",
    "NumericLessThan": "NumericGreaterThanEquals",
    "DateGreaterThan": "DateLessThanEquals",
}
BUILT_IN_PROVIDERS = ("accounts.google.com", "cognito-identity.amazonaws.com")
PAST, FUTURE, TAG, FORM = "2020-01-01T00:00:00Z", "2099-01-01T00:00:00Z", "red", "application/x-www-form-urlencoded"
CUSTOMER_KEY = {
    f"x-amz-server-side-encryption-customer-{name}": value
    for name, value in {"algorithm": "AES256", "key": b64(b"k" * 32), "key-md5": b64(hashlib.md5(b"k" * 32).digest())}.items()
}


class Row(NamedTuple):
    name: str
    places: list[str]
    callers: list[str]
    # The values that the key can have, or none if they cannot be listed.
    values: list[str]
    is_variable: bool

    def combinations(self) -> list[tuple[str, str]]:
        return [(place, caller) for place in self.places for caller in CALLERS[place] if caller in self.callers]


def rows(heading: str) -> list[Row]:
    lines = PAGE.read_text().split(f"## {heading}\n")[1].split("\n## ")[0].splitlines()
    cells = [[*line.strip("| ").split(" | "), "", ""] for line in lines if line.startswith("| `")]
    return [Row(it[0].strip("`"), it[1].split(", "), it[2].split(", "), re.findall("`(.*?)`", it[3]), it[4] == "yes") for it in cells]


PRINCIPALS, KEYS = rows("Principals"), rows("Condition keys")


@dataclasses.dataclass(frozen=True)
class Request:
    """A request to S3 or, for a trust policy, to STS. A request to STS uses only `headers`, `fields` and `is_temporary`."""

    method: str = "GET"
    # The part of the path that follows the name of the bucket.
    path: str = "/k"
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    body: str = ""
    signer: type = botocore.auth.S3SigV4Auth
    fields: dict[str, str] = dataclasses.field(default_factory=dict)
    # Whether a user signs with temporary credentials.
    is_temporary: bool = False


class Probe(NamedTuple):
    """A request and a value, such that a condition with the value holds for `operator`, and does not hold for the opposite operator."""

    value: str
    request: Request = Request()
    operator: str = "StringEquals"
    # The text that replaces the `*` in the row's name, if it has one.
    suffix: str = ""


class World:
    """A user with a path, a role with a path, and a token. They may do everything with one bucket, and assume the role `target`."""

    def __init__(self, cluster: S3Cluster, provider: Provider) -> None:
        self.cluster, self.provider, self.user, self.role, self.target = cluster, provider, unique("eve"), unique("role"), unique("target")
        self.iam = cluster.client_of(add_iam_administrator(cluster), "iam")
        self.owner, owner_key = add_user(cluster)
        self.bucket = add_bucket(cluster, owner_key)
        tags = [{"Key": "team", "Value": TAG}]
        self.bucket.s3.put_bucket_tagging(Bucket=self.bucket, Tagging={"TagSet": tags})
        self.bucket.set_versioning()
        self.version = self.bucket.s3.put_object(Bucket=self.bucket, Key="k", Tagging=f"team={TAG}")["VersionId"]
        self.iam.create_user(UserName=self.user, Path="/contractors/")
        user_key = self.iam.create_access_key(UserName=self.user)["AccessKey"]

        self.claims = {row.name.removeprefix("ISSUER:"): TAG for row in KEYS if row.name.startswith("ISSUER:")}
        self.claims |= {"iss": provider.issuer, "aud": "storage", "azp": "storage", "oaud": "storage"}
        self.claims |= {"https://example.com/groups": TAG, "custom:team": TAG}
        more = {"federated_claims": {"connector_id": TAG}, "https://aws.amazon.com/tags": {"principal_tags": {"team": [TAG]}}}
        self.tokens = {}
        for name, issuer in {provider.name: provider.issuer, **{it: f"https://{it}" for it in BUILT_IN_PROVIDERS}}.items():
            cluster.ozone("admin", "provider", "set", issuer, "--audience", "storage", "--jwks", "-", given=json.dumps(provider.keys()))
            self.tokens[name] = provider.token(**{key: it for key, it in self.claims.items() if key not in ("*", "oaud")} | more | {"iss": issuer})
        self.trusted = [
            {"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:*"},
            {
                "Effect": "Allow",
                "Principal": {"Federated": [f"arn:aws:iam:::oidc-provider/{it}" for it in self.tokens]},
                "Action": "sts:*",
                "Condition": {"StringEquals": {"jwt:aud": "storage"}},
            },
        ]
        for name in (self.role, self.target):
            self.iam.create_role(RoleName=name, Path="/team/", AssumeRolePolicyDocument=policy(*self.trusted), Tags=tags)
        web = {"RoleArn": f"arn:aws:iam:::role/{self.role}", "RoleSessionName": "job", "WebIdentityToken": self.tokens[provider.name]}
        self.credentials: dict[str, Credentials] = {
            "user": user_key,
            "session": cluster.client_of(user_key, "sts").get_session_token()["Credentials"],
            "role": cluster.client_of(None, "sts").assume_role_with_web_identity(**web)["Credentials"],
        }
        for place in CALLERS:
            self.set(place)

    def set(self, place: str, **elements: Any) -> None:
        """Replaces the Deny in one kind of policy; without elements, it removes it."""
        of_bucket, denies = [self.bucket.arn, f"{self.bucket.arn}/*"], bool(elements)
        if place == "bucket":
            self.bucket.put_policy(allow("s3:*", of_bucket, Principal="*"), *[deny("s3:*", of_bucket, Principal="*") | elements] * denies)
        elif place == "trust":
            own = {"Effect": "Deny", "Principal": "*", "Action": "sts:*"} | elements
            self.iam.update_assume_role_policy(RoleName=self.target, PolicyDocument=policy(*self.trusted, *[own] * denies))
        else:
            named = {"PolicyName": "work", "PolicyDocument": policy(allow("s3:*"), *[deny("s3:*") | elements] * denies)}
            self.iam.put_user_policy(UserName=self.user, **named) if place == "user" else self.iam.put_role_policy(RoleName=self.role, **named)

    def send(self, place: str, caller: str, request: Request, provider: str = "") -> Response:
        found = self.credentials.get("session" if caller == "user" and request.is_temporary else caller)
        keys = found and botocore.credentials.Credentials(found["AccessKeyId"], found["SecretAccessKey"], found.get("SessionToken"))
        method, path, headers, body = request.method, f"/{self.bucket}{request.path}", request.headers, request.body.encode()
        signer = keys and (request.signer(keys) if "Hmac" in request.signer.__name__ else request.signer(keys, "s3", "us-east-1"))
        if place == "trust":
            web = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": self.tokens[provider or self.provider.name]}
            fields = {"RoleArn": f"arn:aws:iam:::role/{self.target}", "RoleSessionName": "job"} | request.fields
            body = urllib.parse.urlencode(fields | (web if caller == "token" else {"Action": "AssumeRole"})).encode()
            method, path, headers = "POST", "/", headers | {"Content-Type": FORM}
            signer = keys and botocore.auth.SigV4Auth(keys, "sts", "us-east-1")
        message = AWSRequest(method, self.cluster.endpoint + path, headers=headers, data=body)
        if request.signer is botocore.auth.S3SigV4PostAuth:
            conditions = [{"bucket": self.bucket}, {"key": "new"}]
            message.context |= {"s3-presign-post-fields": {"key": "new"}, "s3-presign-post-policy": {"expiration": FUTURE, "conditions": conditions}}
            signer.add_auth(message)
            body, kind = urllib3.encode_multipart_formdata([*message.context["s3-presign-post-fields"].items(), ("file", ("a", b""))])
            message.headers["Content-Type"] = kind
        elif signer:
            signer.payload = lambda _: (
                headers.get("x-amz-content-sha256", "UNSIGNED-PAYLOAD") if place != "trust" else hashlib.sha256(body).hexdigest()
            )
            signer.add_auth(message)
        return send(self.cluster, method, message.url, body, message.headers.items())

    def verdicts(self, place: str, call: Callable[[], Response], *variants: dict[str, Any]) -> list[str]:
        """Whether each variant of the Deny denies the request, or why it is rejected."""
        found = []
        for elements in variants:
            rejection = error_of(self.set, place, **elements)
            found.append(rejection or ("denied" if call().outcome == (403, "AccessDenied") else "passed"))
        self.set(place)
        return found


@pytest.fixture(scope="module")
def worlds() -> Iterator[dict[S3Cluster, World]]:
    made: dict[S3Cluster, World] = {}
    yield made
    for world in made.values():
        world.provider.shutdown()
        world.provider.server_close()


@pytest.fixture
def world(cluster: S3Cluster, worlds: dict[S3Cluster, World]) -> World:
    if cluster not in worlds:
        worlds[cluster] = World(cluster, Provider(cluster.root))
    return worlds[cluster]


def with_body(path: str, body: str, headers: dict[str, str]) -> Request:
    return Request("PUT", path, headers | {"x-amz-checksum-crc32": crc32(body.encode())}, body)


def lock_probes(row: Row) -> list[Probe]:
    """Sets the lock by the headers of an upload, and by a body beside headers that say something else."""
    name = row.name.partition("object-lock-")[2]
    if name == "legal-hold":
        header, opposite = "x-amz-object-lock-legal-hold", {"ON": "OFF", "OFF": "ON"}
        by_body = {it: with_body("/k?legal-hold", f"<LegalHold><Status>{it}</Status></LegalHold>", {header: opposite[it]}) for it in row.values}
        return [Probe(it, request) for it in row.values for request in (Request("PUT", "/new", {header: it}), by_body[it])]
    found = []
    for mode, other in (("GOVERNANCE", "COMPLIANCE"), ("COMPLIANCE", "GOVERNANCE")):
        headers = {"x-amz-object-lock-mode": mode, "x-amz-object-lock-retain-until-date": FUTURE}
        body = f"<Retention><Mode>{mode}</Mode><RetainUntilDate>{FUTURE}</RetainUntilDate></Retention>"
        ignored = {"x-amz-object-lock-mode": other, "x-amz-object-lock-retain-until-date": PAST}
        for request in (Request("PUT", "/new", headers), with_body("/k?retention", body, ignored)):
            by_name = {"mode": Probe(mode, request), "retain-until-date": Probe(FUTURE, request)}
            found.append(by_name.get(name) or Probe("100000", request, "NumericLessThan"))
    return found


def header_probes(world: World, row: Row) -> list[Probe]:
    put, source = functools.partial(Request, "PUT", "/new"), {"x-amz-copy-source": f"/{world.bucket}/k"}
    kms, name = {"x-amz-server-side-encryption": "aws:kms"}, row.name.removeprefix("s3:")
    if name == "x-amz-object-ownership":
        bodies = {it: f"<OwnershipControls><Rule><ObjectOwnership>{it}</ObjectOwnership></Rule></OwnershipControls>" for it in row.values}
        ignored = dict(zip(row.values, [*row.values[1:], row.values[0]], strict=True))
        return [Probe(it, with_body("?ownershipControls", body, {name: ignored[it]})) for it, body in bodies.items()]
    # Each entry has the value, unless the row lists the values; the rest of the request; and optionally the rest of the header's name.
    value, request, *suffix = {
        "acl": ("", put()),
        "bucket-object-lock-enabled": ("false", put()),
        "bypass-governance-retention": ("false", Request("DELETE", "/new")),
        "checksum-*": (crc32(b""), put(), "crc32"),
        "content-sha256": ("UNSIGNED-PAYLOAD", put()),
        "copy-source": (source["x-amz-copy-source"], put()),
        "copy-source-*": ("other", put(source), "if-none-match"),
        "expected-bucket-owner": (world.owner, Request()),
        **{f"grant-{it}": (f"id={world.owner}", put()) for it in ("full-control", "read", "read-acp", "write-acp")},
        "grant-write": (f"id={world.owner}", Request("PUT", "?acl")),
        "meta-*": (TAG, put(), "team"),
        "metadata-directive": ("", put(source)),
        "sdk-checksum-algorithm": ("CRC32", put({"x-amz-checksum-crc32": crc32(b"")})),
        "server-side-encryption": ("", put()),
        "server-side-encryption-aws-kms-key-id": ("first", put(kms)),
        "server-side-encryption-bucket-key-enabled": ("true", put(kms)),
        "server-side-encryption-context": (base64.b64encode(b"{}").decode(), put(kms)),
        "server-side-encryption-customer-algorithm": ("", put(CUSTOMER_KEY)),
        "server-side-encryption-customer-key-md5": (CUSTOMER_KEY["x-amz-server-side-encryption-customer-key-md5"], put(CUSTOMER_KEY)),
        "storage-class": ("STANDARD", put()),
        "tagging": (f"team={TAG}", put()),
        "tagging-directive": ("", put(source)),
        "website-redirect-location": ("/k", put()),
    }[name.removeprefix("x-amz-")]
    header, suffix = name.removesuffix("*") + "".join(suffix), "".join(suffix)
    return [Probe(it, dataclasses.replace(request, headers=request.headers | {header: it}), suffix=suffix) for it in row.values or [value]]


def probes(world: World, row: Row, caller: str) -> list[Probe]:
    if row.name.startswith(("s3:object-lock-", "s3:x-amz-object-lock-")):
        return lock_probes(row)
    if row.name.startswith("s3:x-amz-"):
        return header_probes(world, row)
    if row.name == "ISSUER:*":
        return [Probe(TAG, suffix=it) for it in ("https://example.com/groups", "custom:team", "federated_claims.connector_id")]
    if row.name.startswith("ISSUER:"):
        return [Probe(world.claims[row.name.removeprefix("ISSUER:")])]
    of_user = [f"arn:aws:iam:::user/contractors/{world.user}", f"arn:aws:iam:::user/{world.user}", f"arn:aws:iam::{world.user}:root"]
    arns = of_user if caller == "user" else [f"arn:aws:iam:::role/team/{world.role}", f"arn:aws:iam::any:role/team/{world.role}"]
    tagged = Request("PUT", "/new", {"x-amz-tagging": f"team={TAG}"}, fields={"Tags.member.1.Key": "team", "Tags.member.1.Value": TAG})
    location = "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>"
    signers = {
        "REST-HEADER": Request(),
        "REST-QUERY-STRING": Request(signer=botocore.auth.S3SigV4QueryAuth),
        "POST": Request("POST", "", signer=botocore.auth.S3SigV4PostAuth),
        "AWS": Request(signer=botocore.auth.HmacV1Auth),
        "AWS4-HMAC-SHA256": Request(),
    }
    by_tag = [Probe(TAG, suffix="team")]
    return {
        "aws:username": [Probe(world.user)],
        "aws:userid": [Probe(world.user if caller == "user" else "AROA*:job", operator="StringLike")],
        "aws:PrincipalType": [Probe({"user": "User", "role": "AssumedRole"}.get(caller, "Anonymous"))],
        "aws:PrincipalArn": [*(Probe(it, operator="ArnEquals") for it in arns), Probe(arns[0].rsplit("/", 1)[0] + "/*", operator="ArnLike")],
        "aws:PrincipalTag/*": by_tag,
        "aws:TokenIssueTime": [Probe(PAST, Request(is_temporary=True), "DateGreaterThan")],
        "sts:authentication": [Probe(str(caller in ("user", "role")).lower(), Request(is_temporary=True))],
        "aws:CurrentTime": [Probe(PAST, operator="DateGreaterThan")],
        "aws:EpochTime": [Probe(PAST, operator="DateGreaterThan")],
        "aws:SourceIp": [Probe("127.0.0.0/8", operator="IpAddress")],
        "aws:SecureTransport": [Probe("false")],
        "aws:Referer": [Probe(TAG, Request(headers={"Referer": TAG}))],
        "aws:UserAgent": [Probe(TAG, Request(headers={"User-Agent": TAG}))],
        "aws:TagKeys": [Probe("team", tagged)],
        "aws:RequestTag/*": [Probe(TAG, tagged, suffix="team")],
        **dict.fromkeys(["aws:ResourceTag/*", "iam:ResourceTag/*", "s3:BucketTag/*", "s3:ResourceTag/*", "s3:ExistingObjectTag/*"], by_tag),
        "sts:ExternalId": [Probe(TAG, Request(fields={"ExternalId": TAG}))],
        "sts:RoleSessionName": [Probe("job")],
        "s3:TlsVersion": [Probe("1.2", operator="NumericLessThan")],
        **dict.fromkeys(
            ["s3:authType", "s3:signatureversion"], [Probe(it, signers[it]) for it in row.values if row.name.lower().startswith(("s3:a", "s3:s"))]
        ),
        "s3:if-match": [Probe("*", Request(headers={"If-Match": "*"}))],
        "s3:if-none-match": [Probe("*", Request("PUT", "/new", {"If-None-Match": "*"}))],
        "s3:LocationConstraint": [Probe("eu-west-1", Request("PUT", unique(""), body=location))],
        **{f"s3:{name}": [Probe(it, Request(path=f"?{name}={it}"))] for name, it in {"prefix": TAG, "delimiter": "-", "max-keys": "7"}.items()},
        "s3:VersionId": [Probe(world.version, Request(path=f"/k?versionId={world.version}"))],
        "s3:RequestObjectTag/*": [Probe(TAG, tagged, suffix="team")],
        "s3:RequestObjectTagKeys": [Probe("team", tagged)],
    }[row.name]


def spellings(world: World, row: Row, suffix: str) -> list[str]:
    key = row.name.removesuffix("*") + suffix
    return [key.replace("ISSUER", it) for it in (world.provider.name, f"{world.provider.name}/", "jwt")] if "ISSUER" in key else [key]


@pytest.mark.parametrize("row", KEYS, ids=lambda row: f"{row.name}-{row.places[0]}")
def test_a_deny_on_a_condition_key_stops_the_requests_with_its_value_and_no_others(world: World, row: Row) -> None:
    wrong = []
    for place, caller in row.combinations():
        for probe in probes(world, row, caller):
            for key in spellings(world, row, probe.suffix):
                # The Deny of a copy is limited to the write, because a copy also reads its source, without these headers.
                action = {"Action": "s3:PutObject"} if "x-amz-copy-source" in probe.request.headers else {}
                variants = [action | {"Condition": {it: {key: probe.value}}} for it in (probe.operator, OPPOSITES[probe.operator])]
                found = world.verdicts(place, functools.partial(world.send, place, caller, probe.request), *variants)
                wrong += [f"{place} policy, {caller}, {key} = {probe.value}: {found}"] * (found != ["denied", "passed"])
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("row", [row for row in KEYS if row.is_variable], ids=lambda row: row.name)
def test_a_deny_with_a_variable_gets_its_value(world: World, row: Row) -> None:
    for place, caller in row.combinations():
        probe = probes(world, row, caller)[0]
        # The test knows the variable's value only for `StringEquals`. For other operators, the default shows whether it has a value at all.
        variable = f"${{{spellings(world, row, probe.suffix)[0]}, 'absent'}}"
        is_known = probe.operator == "StringEquals"
        request = dataclasses.replace(probe.request, headers=probe.request.headers | {"User-Agent": probe.value if is_known else "absent"})
        condition = {"StringEquals" if is_known else "StringNotEquals": {"aws:UserAgent": variable}}
        assert world.verdicts(place, functools.partial(world.send, place, caller, request), {"Condition": condition}) == ["denied"], (place, caller)


@pytest.mark.parametrize("place", CALLERS)
def test_a_deny_on_a_key_or_variable_that_its_callers_lack_is_rejected(world: World, place: str) -> None:
    available = {row.name for row in KEYS if place in row.places}
    for row in (row for row in KEYS if row.name not in available):
        key = spellings(world, row, "team" * row.name.endswith("*"))[0]
        conditions = [{"Null": {key: "false"}}, *[{"StringEquals": {"aws:Referer": f"${{{key}}}"}}] * row.is_variable]
        for condition in conditions:
            assert error_of(world.set, place, Condition=condition) in ("MalformedPolicy", "MalformedPolicyDocument"), condition


@pytest.mark.parametrize("row", PRINCIPALS, ids=lambda row: row.name)
def test_a_deny_of_a_principal_stops_its_requests_and_one_of_an_unknown_name_is_rejected(world: World, row: Row) -> None:
    names = {"USER": world.user, "ROLE": world.role, "SESSION": "job", "ISSUER": world.provider.name}

    def principal(path: str, **changed: str) -> dict[str, Any]:
        text = re.sub("USER|ROLE|SESSION|ISSUER", lambda it: (names | changed)[it[0]], row.name.replace("PATH/", path))
        return {"Principal": {"Federated" if row.callers == ["token"] else "AWS": text}}

    for place, caller in row.combinations():
        call = functools.partial(world.send, place, caller, Request(), row.name if row.name in BUILT_IN_PROVIDERS else "")
        assert world.verdicts(place, call, {}, principal(""), principal("any/")) == ["passed", "denied", "denied"], (place, caller)
        for name in names.keys() & set(re.findall("USER|ROLE|ISSUER", row.name)):
            assert error_of(world.set, place, **principal("", **{name: names[name].upper()})), (place, name)


def test_a_deny_stops_a_role_by_each_arn_that_clients_see(world: World) -> None:
    call = functools.partial(world.send, "bucket", "role", Request())
    arns = [f"arn:aws:iam::123456789012:role/team/{world.role}", f"arn:aws:iam:::role/{world.role}", f"arn:aws:sts:::assumed-role/{world.role}/job"]
    assert world.verdicts("bucket", call, *({"Condition": {"ArnEquals": {"aws:PrincipalArn": it}}} for it in arns)) == ["denied"] * 3


def test_the_path_of_a_user_counts_for_each_of_their_keys_and_for_policy_check(world: World) -> None:
    cluster, named = world.cluster, {"AccessKeyId": world.user, "SecretAccessKey": world.cluster.secret(world.user)}
    world.set("bucket", Condition={"ArnLike": {"aws:PrincipalArn": "arn:aws:iam:::user/contractors/*"}})
    errors = error_of(cluster.client_of(named).get_object, Bucket=world.bucket, Key="k")
    checked = cluster.attempt("admin", "policy", "check", world.user, "s3:GetObject", f"{world.bucket}/k").stdout
    world.set("bucket")
    assert (errors, checked.split(":")[0]) == ("AccessDenied", "denied")


def test_a_deny_on_a_value_that_no_request_has_is_rejected(world: World) -> None:
    for place, operator, key, value in [
        ("bucket", "StringEquals", "aws:PrincipalType", "user"),
        ("user", "StringEquals", "aws:PrincipalType", "AssumedRole"),
        ("bucket", "ArnEquals", "aws:PrincipalArn", world.user),
        ("bucket", "ArnLike", "aws:PrincipalArn", "arn:aws:iam::*:root"),
        ("bucket", "ArnEquals", "aws:PrincipalArn", "arn:aws:iam:::group/staff"),
        ("bucket", "StringEquals", "aws:PrincipalArn", "arn:aws:iam:::user/contractors/*"),
        ("role", "ArnLike", "aws:PrincipalArn", "arn:aws:iam:::user/*"),
        ("bucket", "StringEquals", "s3:x-amz-acl", "public_read"),
        ("bucket", "StringEquals", "s3:authType", "REST_HEADER"),
        ("bucket", "StringEquals", "id.example.com:sub", "eve"),
        ("role", "StringEquals", "id.example.com:sub", "eve"),
        ("trust", "StringEquals", "id.example.com:sub", "eve"),
        ("role", "StringEquals", f"{world.provider.name}:custom:groups", TAG),
    ]:
        assert error_of(world.set, place, Condition={operator: {key: value}}), (place, key, value)
    assert error_of(world.set, "user", Action="s3:DeleteObject", Condition={"Null": {"s3:VersionId": "false"}})
    assert error_of(world.set, "trust", Principal={"AWS": world.user}, Condition={"StringEquals": {"jwt:sub": TAG}})
    both = {"AWS": world.user, "Federated": f"arn:aws:iam:::oidc-provider/{world.provider.name}"}
    assert error_of(world.set, "trust", Principal=both, Action="sts:AssumeRole")


@pytest.mark.s3_cluster(ACCESS_CONTROL | OZONE_ACLS)
def test_the_path_of_a_user_counts_outside_s3(cluster: S3Cluster) -> None:
    iam, name = cluster.client_of(add_iam_administrator(cluster), "iam"), unique("bucket")
    cluster.ozone("sh", "bucket", "create", f"/s3v/{name}")
    cluster.ozone("fs", "-put", "-", f"ofs://{cluster.om}/s3v/{name}/k", given="data")
    statements = allow("s3:*"), deny("s3:GetObject", Condition={"ArnLike": {"aws:PrincipalArn": "arn:aws:iam:::user/contractors/*"}})
    read = {}
    for path in ("staff", "contractors"):
        iam.create_user(UserName=(user := unique("user")), Path=f"/{path}/")
        iam.put_user_policy(UserName=user, PolicyName="work", PolicyDocument=policy(*statements))
        read[path] = cluster.attempt("sh", "key", "cat", f"/s3v/{name}/k", HADOOP_USER_NAME=user).stdout
    assert read == {"staff": "data", "contractors": ""}
