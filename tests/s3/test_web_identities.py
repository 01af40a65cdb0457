"""`AssumeRoleWithWebIdentity` with a small provider in this process. tests/console/keycloak.cjs uses a real one."""

import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Iterator

import pytest

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, ENCRYPTED_SECRETS, S3Cluster, policy, unique
from tests.s3.principals import add_bucket, add_role, add_user, allow, assert_revoked
from tests.s3.provider import Provider

pytestmark = pytest.mark.s3_cluster(ACCESS_CONTROL | ENCRYPTED_SECRETS)


class Federation:
    """A role that the provider's tokens of the group `staff` assume. It reads the folder of their subject."""

    def __init__(self, cluster: S3Cluster, provider: Provider) -> None:
        self.cluster, self.provider = cluster, provider
        self.federated = cluster.ozone("admin", "provider", "set", provider.issuer, "--audience", "storage").strip()
        self.bucket = add_bucket(cluster, add_user(cluster)[1], "ann/a", "bob/a")
        own = allow("s3:GetObject", f"{self.bucket.arn}/${{{self.provider.name}:sub}}/*")
        _, self.arn = add_role(cluster, self.trust(Condition={"ForAnyValue:StringEquals": {f"{self.provider.name}:groups": "staff"}}), own)

    def trust(self, **more):
        return policy({"Effect": "Allow", "Principal": {"Federated": self.federated}, "Action": "sts:AssumeRoleWithWebIdentity"} | more)

    def exchange(self, token):
        sts = self.cluster.client_of(None, "sts")
        return sts.assume_role_with_web_identity(RoleArn=self.arn, RoleSessionName="test", WebIdentityToken=token)["Credentials"]


@pytest.fixture
def provider(cluster: S3Cluster) -> Iterator[Provider]:
    with Provider(cluster.root) as server:
        yield server
        server.shutdown()


@pytest.fixture
def federation(cluster: S3Cluster, provider: Provider) -> Federation:
    return Federation(cluster, provider)


def test_the_aws_cli_needs_only_its_three_variables(cluster: S3Cluster, provider: Provider, federation: Federation, directory: pathlib.Path) -> None:
    (file := directory / unique("token")).write_text(provider.token() + "\n")
    variables = {"AWS_ROLE_ARN": federation.arn, "AWS_WEB_IDENTITY_TOKEN_FILE": str(file), "AWS_ENDPOINT_URL": cluster.endpoint}
    aws = [sys.executable, "-m", "awscli", "s3", "cp", f"s3://{federation.bucket}/ann/a", "-"]
    environment = variables | {"HOME": str(directory), "PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
    done = subprocess.run(aws, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout == "ann/a", done.stderr


def test_a_subject_is_only_text(cluster: S3Cluster, provider: Provider, federation: Federation) -> None:
    for subject in ("bob", "*", "ann/../bob", "${aws:username}", "root"):
        assert_denied(cluster.client_of(federation.exchange(provider.token(sub=subject))).get_object, Bucket=federation.bucket, Key="ann/a")


def test_expired_foreign_and_unsigned_tokens_are_rejected(provider: Provider, federation: Federation) -> None:
    token = provider.token
    assert_fails("ExpiredTokenException", federation.exchange, token(exp=int(time.time()) - 5))
    assert_denied(federation.exchange, token(groups=["guests"]))
    unsigned = token(header={"alg": "none"}).rsplit(".", 1)[0] + "."
    forged = token("other", {"kid": "first"})
    for wrong in (token(aud="mail"), token(iss="https://other.example"), token("other"), forged, token(header={"alg": "HS256"}), unsigned, "none"):
        assert_fails("InvalidIdentityToken", federation.exchange, wrong)


def test_a_new_key_works_at_once_and_the_known_ones_during_an_outage(provider: Provider, federation: Federation) -> None:
    federation.exchange(provider.token())
    provider.published = ["second"]
    federation.exchange(provider.token("second"))
    provider.is_down = True
    assert_fails("IDPCommunicationError", federation.exchange, provider.token("other"))
    federation.exchange(provider.token("second"))


def test_given_keys_need_no_provider(cluster: S3Cluster, provider: Provider, federation: Federation) -> None:
    provider.is_down = True
    cluster.ozone("admin", "provider", "set", provider.issuer, "--audience", "storage", "--jwks", "-", given=json.dumps(provider.keys()))
    federation.exchange(provider.token())


def test_sessions_end_with_their_provider(cluster: S3Cluster, provider: Provider, federation: Federation) -> None:
    session = federation.exchange(provider.token())
    cluster.ozone("admin", "provider", "remove", provider.issuer)
    assert_fails("InvalidIdentityToken", federation.exchange, provider.token())
    cluster.ozone("admin", "provider", "set", provider.issuer, "--audience", "storage")
    assert_revoked(cluster, session)


def test_a_trust_policy_must_not_admit_every_token(cluster: S3Cluster, federation: Federation) -> None:
    assert "admits every token" in cluster.attempt("admin", "role", "add", unique("role"), "--trust", "-", given=federation.trust()).stderr


def test_a_trust_policy_must_name_a_customer_of_a_shared_provider(cluster: S3Cluster, federation: Federation) -> None:
    for name in ("token.actions.githubusercontent.com", "agent.buildkite.com", "app.terraform.io"):
        condition = {"StringEquals": {f"{name}:aud": "storage", f"{name}:ref": "refs/heads/main"}}
        trust = federation.trust(Principal={"Federated": f"arn:aws:iam:::oidc-provider/{name}"}, Condition=condition)
        assert "other customers" in cluster.attempt("admin", "role", "add", unique("role"), "--trust", "-", given=trust).stderr


@pytest.mark.parametrize(
    ("key", "expected"), [("aud", {"plain", "own client"}), ("app_id", {"plain", "own client"}), ("oaud", {"plain", "stranger"})]
)
def test_the_audience_that_a_foreign_client_chose_is_only_oaud(
    cluster: S3Cluster, provider: Provider, federation: Federation, key: str, expected: set[str]
) -> None:
    _, federation.arn = add_role(cluster, federation.trust(Condition={"StringEquals": {f"{provider.name}:{key}": "storage"}}))
    for name, claims in {"plain": {}, "own client": {"azp": "storage", "aud": "account"}, "stranger": {"azp": "2002"}}.items():
        if name in expected:
            federation.exchange(provider.token(**claims))
        else:
            assert_denied(federation.exchange, provider.token(**claims))


def test_a_token_with_unreadable_tags_is_rejected(provider: Provider, federation: Federation) -> None:
    for tags in ('{"principal_tags": {"kind": ["guest"]}}', {"principal_tags": ["kind"]}):
        assert_fails("InvalidIdentityToken", federation.exchange, provider.token(**{"https://aws.amazon.com/tags": tags}))
