"""Static website hosting."""

import contextlib
import http.client
import json

import pytest
from botocore.exceptions import ClientError

from tests.s3.gateway import WEBSITE_DOMAIN, WEBSITES, Bucket, Client

pytestmark = pytest.mark.s3_cluster(WEBSITES)


@pytest.fixture
def bucket(s3: Client, bucket: Bucket) -> Bucket:
    open_to_all = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{bucket.arn}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [open_to_all]}))
    for name, text in (("index.html", "home"), ("a b/index.html", "inside"), ("gone.html", "gone"), ("plain.txt", "text")):
        s3.put_object(Bucket=bucket, Key=name, Body=text.encode(), ContentType="text/html" if name.endswith("html") else "text/plain")
    s3.put_object(Bucket=bucket, Key="old", Body=b"", WebsiteRedirectLocation="/plain.txt")
    return bucket


def configure(bucket, **site):
    bucket.s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=site)


def browse(bucket, path, method="GET"):
    with contextlib.closing(http.client.HTTPConnection(bucket.cluster.address, timeout=20)) as connection:
        connection.request(method, path, headers={"Host": f"{bucket}.{WEBSITE_DOMAIN}"})
        answer = connection.getresponse()
        return answer.status, answer.headers.get("Location") or answer.read().decode()


def test_a_website_serves_index_error_and_redirect_objects(s3: Client, bucket: Bucket) -> None:
    assert browse(bucket, "/")[0] == 404
    configure(bucket, IndexDocument={"Suffix": "index.html"}, ErrorDocument={"Key": "gone.html"})
    assert browse(bucket, "/") == (200, "home")
    assert browse(bucket, "/plain.txt") == (200, "text")
    assert browse(bucket, "/plain.txt", "HEAD") == (200, "")
    assert browse(bucket, "/a%20b/") == (200, "inside")
    assert browse(bucket, "/a%20b") == (302, "/a%20b/")
    assert browse(bucket, "/nothing") == (404, "gone")
    assert browse(bucket, "/old") == (301, "/plain.txt")
    assert browse(bucket, "/", "DELETE")[0] == 405
    assert browse(bucket.sibling("-missing"), "/")[0] == 404
    s3.delete_bucket_website(Bucket=bucket)
    assert browse(bucket, "/")[0] == 404


def test_a_website_serves_only_public_objects(s3: Client, bucket: Bucket) -> None:
    configure(bucket, IndexDocument={"Suffix": "index.html"})
    s3.delete_bucket_policy(Bucket=bucket)
    assert browse(bucket, "/")[0] == 403


def test_routing_rules_redirect(bucket: Bucket) -> None:
    moved = {"Condition": {"KeyPrefixEquals": "docs/"}, "Redirect": {"ReplaceKeyPrefixWith": "documents/", "HttpRedirectCode": "302"}}
    lost = {"Condition": {"HttpErrorCodeReturnedEquals": "404"}, "Redirect": {"HostName": "example.com", "Protocol": "https"}}
    configure(bucket, IndexDocument={"Suffix": "index.html"}, RoutingRules=[moved, lost])
    assert browse(bucket, "/docs/x") == (302, f"http://{bucket}.{WEBSITE_DOMAIN}/documents/x")
    assert browse(bucket, "/nothing") == (301, "https://example.com/nothing")
    assert browse(bucket, "/") == (200, "home")
    configure(bucket, RedirectAllRequestsTo={"HostName": "example.com"})
    assert browse(bucket, "/a") == (301, "http://example.com/a")


def test_an_invalid_website_configuration_is_rejected(s3: Client, bucket: Bucket) -> None:
    with pytest.raises(ClientError, match="without a slash"):
        configure(bucket, IndexDocument={"Suffix": "a/b"})
    with pytest.raises(ClientError, match="NoSuchWebsiteConfiguration"):
        s3.get_bucket_website(Bucket=bucket)
