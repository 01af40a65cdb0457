"""The policy language through the gateway: what is rejected when it is set, and what a stored policy means."""

import pytest

from tests.s3.errors import assert_denied, assert_fails
from tests.s3.gateway import ACCESS_CONTROL, Bucket, Client, policy

# Policies name bob, so he must exist.
pytestmark = [pytest.mark.s3_cluster(ACCESS_CONTROL), pytest.mark.usefixtures("bob")]


def put_policy(bucket, *changes):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": f"{bucket.arn}/*"}
    text = policy(*(statement | change for change in changes))
    bucket.s3.put_bucket_policy(Bucket=bucket, Policy=text)
    return text


def test_a_statement_that_can_never_apply_is_rejected(bucket: Bucket) -> None:
    for change in [
        {"Action": "s3:GetObjekt"},
        {"Action": "s3:DeleteObject", "Resource": bucket.arn},
        {"Principal": {"AWS": "arn:aws:iam::999999999999:role/bob"}},
        {"Resource": f"{bucket.arn}/${{aws:usrname}}/*"},
    ]:
        assert_fails("MalformedPolicy", put_policy, bucket, {"Effect": "Deny"} | change)


def test_block_public_access_rejects_a_condition_that_anonymous_callers_meet(alice: Client, bucket: Bucket) -> None:
    alice.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    assert_denied(put_policy, bucket, {"Condition": {"StringEqualsIfExists": {"aws:username": "bob"}}})
    put_policy(bucket, {"Condition": {"StringEquals": {"aws:username": "bob"}}})


def test_variables_and_set_operators_work_as_at_aws_and_the_policy_is_returned_unchanged(alice: Client, bob: Client, bucket: Bucket) -> None:
    other_tags = {"ForAnyValue:StringNotEquals": {"s3:RequestObjectTagKeys": "team"}}
    own = {"Action": ["s3:PutObject", "s3:PutObjectTagging"], "Resource": f"{bucket.arn}/${{aws:UserName}}/*"}
    text = put_policy(bucket, own, {"Effect": "Deny", "Condition": other_tags})
    assert alice.get_bucket_policy(Bucket=bucket)["Policy"] == text
    bob.put_object(Bucket=bucket, Key="bob/a", Body=b"")
    assert_denied(bob.put_object, Bucket=bucket, Key="bob/a", Body=b"", Tagging="team=a&x=1")
    assert_denied(bob.put_object, Bucket=bucket, Key="ann/a", Body=b"")
