"""A bucket that is shown as a web site."""

import contextlib
import http.client
import json
import os
import unittest

from botocore.exceptions import ClientError

from tests.s3.cases import ENDPOINT, Case

DOMAIN = os.environ["S3_SITES"]


class Websites(Case):
    def setUp(self):
        super().setUp()
        open_to_all = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{self.bucket}/*"}
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Statement": [open_to_all]}))
        for name, text in (("index.html", "home"), ("a b/index.html", "inside"), ("gone.html", "gone"), ("plain.txt", "text")):
            kind = "text/html" if name.endswith("html") else "text/plain"
            self.s3.put_object(Bucket=self.bucket, Key=name, Body=text.encode(), ContentType=kind)
        self.s3.put_object(Bucket=self.bucket, Key="old", Body=b"", WebsiteRedirectLocation="/plain.txt")

    def configure(self, **site):
        self.s3.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration=site)

    def get(self, path, method="GET", bucket=None):
        with contextlib.closing(http.client.HTTPConnection(ENDPOINT.split("//")[1], timeout=20)) as connection:
            connection.request(method, path, headers={"Host": f"{bucket or self.bucket}.{DOMAIN}"})
            answer = connection.getresponse()
            return answer.status, answer.headers.get("Location") or answer.read().decode()

    def test_pages_are_shown_by_their_names(self):
        self.assertEqual(self.get("/")[0], 404)
        self.configure(IndexDocument={"Suffix": "index.html"}, ErrorDocument={"Key": "gone.html"})
        self.assertEqual(self.get("/"), (200, "home"))
        self.assertEqual(self.get("/plain.txt"), (200, "text"))
        self.assertEqual(self.get("/plain.txt", "HEAD"), (200, ""))
        self.assertEqual(self.get("/a%20b/"), (200, "inside"))
        self.assertEqual(self.get("/a%20b"), (302, "/a%20b/"))
        self.assertEqual(self.get("/nothing"), (404, "gone"))
        self.assertEqual(self.get("/old"), (301, "/plain.txt"))
        self.assertEqual(self.get("/", "DELETE")[0], 405)
        self.assertEqual(self.get("/", bucket="nobody")[0], 404)
        self.s3.delete_bucket_website(Bucket=self.bucket)
        self.assertEqual(self.get("/")[0], 404)

    def test_what_is_not_open_to_all_is_not_shown(self):
        self.configure(IndexDocument={"Suffix": "index.html"})
        self.s3.delete_bucket_policy(Bucket=self.bucket)
        self.assertEqual(self.get("/")[0], 403)

    def test_rules_lead_elsewhere(self):
        moved = {"Condition": {"KeyPrefixEquals": "docs/"}, "Redirect": {"ReplaceKeyPrefixWith": "documents/", "HttpRedirectCode": "302"}}
        lost = {"Condition": {"HttpErrorCodeReturnedEquals": "404"}, "Redirect": {"HostName": "example.com", "Protocol": "https"}}
        self.configure(IndexDocument={"Suffix": "index.html"}, RoutingRules=[moved, lost])
        self.assertEqual(self.get("/docs/x"), (302, f"http://{self.bucket}.{DOMAIN}/documents/x"))
        self.assertEqual(self.get("/nothing"), (301, "https://example.com/nothing"))
        self.assertEqual(self.get("/"), (200, "home"))
        self.configure(RedirectAllRequestsTo={"HostName": "example.com"})
        self.assertEqual(self.get("/a"), (301, "http://example.com/a"))

    def test_a_site_that_makes_no_sense_is_refused(self):
        with self.assertRaisesRegex(ClientError, "without a slash"):
            self.configure(IndexDocument={"Suffix": "a/b"})
        with self.assertRaisesRegex(ClientError, "NoSuchWebsiteConfiguration"):
            self.s3.get_bucket_website(Bucket=self.bucket)


if __name__ == "__main__":
    unittest.main()
