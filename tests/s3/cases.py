"""What users of S3 expect, asked with boto3. `run` beside this file starts the gateway."""

import datetime
import io
import json
import os
import random
import subprocess
import unittest
import urllib.error
import urllib.request
import uuid

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

ENDPOINT = os.environ["S3_ENDPOINT"]
MB = 1 << 20
SEED = int(os.environ.get("S3_SEED", random.randrange(1 << 32)))
print(f"S3_SEED={SEED}", flush=True)


def client(user="alice", **options):
    return boto3.client(
        "s3",
        endpoint_url=ENDPOINT,
        aws_access_key_id=user,
        aws_secret_access_key="any",
        region_name="us-east-1",
        config=Config(retries={"max_attempts": 1}, **options),
    )


def ozone(*words):
    """A command of ours on the same cluster."""
    done = subprocess.run([os.environ["OZONE"], *words], stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise AssertionError(f"{' '.join(words)}: {done.stderr.decode()}")
    return done.stdout


class Case(unittest.TestCase):
    layout = None

    def setUp(self):
        self.s3 = client()
        self.bucket = f"b-{uuid.uuid4().hex[:12]}"
        if self.layout:
            ozone("sh", "volume", "info", "s3v")
            ozone("sh", "bucket", "create", "--layout", self.layout, f"/s3v/{self.bucket}")
        else:
            self.s3.create_bucket(Bucket=self.bucket)

    def refused(self, code, status, call, **arguments):
        with self.assertRaises(ClientError) as caught:
            call(**arguments)
        answer = caught.exception.response
        self.assertEqual((answer["Error"]["Code"], answer["ResponseMetadata"]["HTTPStatusCode"]), (code, status))

    def put(self, *keys):
        for key in keys:
            self.s3.put_object(Bucket=self.bucket, Key=key, Body=key.encode())

    def get(self, key, **more):
        return self.s3.get_object(Bucket=self.bucket, Key=key, **more)["Body"].read()

    def names(self, call="list_objects_v2", size=1000, **more):
        pages = self.s3.get_paginator(call).paginate(Bucket=self.bucket, PaginationConfig={"PageSize": size}, **more)
        objects, groups = [], []
        for page in pages:
            objects += [found["Key"] for found in page.get("Contents", [])]
            groups += [found["Prefix"] for found in page.get("CommonPrefixes", [])]
        return objects, groups


class Buckets(Case):
    def test_a_bucket_is_there_from_its_creation_to_its_deletion(self):
        self.assertIn(self.bucket, [bucket["Name"] for bucket in self.s3.list_buckets()["Buckets"]])
        self.assertIsNone(self.s3.get_bucket_location(Bucket=self.bucket)["LocationConstraint"])
        self.s3.create_bucket(Bucket=self.bucket)
        self.refused("BucketAlreadyExists", 409, self.s3.create_bucket, Bucket=self.bucket, ACL="public-read")
        self.refused("BucketAlreadyExists", 409, client("bob").create_bucket, Bucket=self.bucket)
        self.put("a")
        self.refused("BucketNotEmpty", 409, self.s3.delete_bucket, Bucket=self.bucket)
        self.s3.delete_object(Bucket=self.bucket, Key="a")
        self.s3.create_multipart_upload(Bucket=self.bucket, Key="never completed")
        self.s3.delete_bucket(Bucket=self.bucket)
        self.refused("404", 404, self.s3.head_bucket, Bucket=self.bucket)
        self.refused("NoSuchBucket", 404, self.s3.list_objects_v2, Bucket=self.bucket)

    def test_a_name_that_is_none_is_refused(self):
        self.refused("InvalidBucketName", 400, self.s3.create_bucket, Bucket="Bad_Name")

    def test_what_is_not_served_changes_nothing(self):
        payer = {"Payer": "Requester"}
        self.refused("NotImplemented", 501, self.s3.put_bucket_request_payment, Bucket=self.bucket, RequestPaymentConfiguration=payer)
        self.refused("NotImplemented", 501, self.s3.delete_bucket_inventory_configuration, Bucket=self.bucket, Id="x")
        self.refused("NotImplemented", 501, self.s3.put_object, Bucket=self.bucket, Key="a", ServerSideEncryption="AES256")
        with self.assertRaises(urllib.error.HTTPError) as caught:
            url = self.s3.generate_presigned_url("delete_bucket", Params={"Bucket": self.bucket})
            urllib.request.urlopen(urllib.request.Request(url + "&some-configuration", method="DELETE"))
        self.assertEqual(caught.exception.code, 501)
        self.assertEqual(self.names(), ([], []))

    def test_settings_of_a_bucket_are_kept_and_can_be_removed(self):
        b = {"Bucket": self.bucket}
        tags = [{"Key": "team", "Value": "ü + co/1"}]
        block = {"BlockPublicAcls": True, "IgnorePublicAcls": False, "BlockPublicPolicy": True, "RestrictPublicBuckets": False}
        owner = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
        self.refused("NoSuchTagSet", 404, self.s3.get_bucket_tagging, **b)
        self.s3.put_bucket_tagging(**b, Tagging={"TagSet": tags})
        self.assertEqual(self.s3.get_bucket_tagging(**b)["TagSet"], tags)
        self.s3.delete_bucket_tagging(**b)
        self.refused("NoSuchTagSet", 404, self.s3.get_bucket_tagging, **b)
        self.s3.put_public_access_block(**b, PublicAccessBlockConfiguration=block)
        self.assertEqual(self.s3.get_public_access_block(**b)["PublicAccessBlockConfiguration"], block)
        self.s3.delete_public_access_block(**b)
        self.refused("NoSuchPublicAccessBlockConfiguration", 404, self.s3.get_public_access_block, **b)
        self.s3.put_bucket_ownership_controls(**b, OwnershipControls=owner)
        self.assertEqual(self.s3.get_bucket_ownership_controls(**b)["OwnershipControls"], owner)

    def test_pages_of_other_sites_may_call_where_the_bucket_says_so(self):
        self.refused("NoSuchCORSConfiguration", 404, self.s3.get_bucket_cors, Bucket=self.bucket)
        url = self.s3.generate_presigned_url("put_object", Params={"Bucket": self.bucket, "Key": "a"})
        page = {"Origin": "https://a.example.org", "Access-Control-Request-Method": "PUT"}

        def ask(method, headers, data=None):
            return urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method)).headers

        with self.assertRaises(urllib.error.HTTPError) as caught:
            ask("OPTIONS", page)
        self.assertEqual(caught.exception.code, 403)
        rule = {"AllowedMethods": ["PUT"], "AllowedOrigins": ["https://*.example.org"], "ExposeHeaders": ["ETag"]}
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": [rule]})
        self.assertEqual(self.s3.get_bucket_cors(Bucket=self.bucket)["CORSRules"], [rule])
        self.assertEqual(ask("OPTIONS", page)["Access-Control-Allow-Origin"], page["Origin"])
        answer = ask("PUT", {"Origin": page["Origin"]}, b"from a page")
        self.assertEqual((answer["Access-Control-Allow-Origin"], answer["Access-Control-Expose-Headers"]), (page["Origin"], "ETag"))
        self.assertNotIn("Access-Control-Allow-Origin", ask("PUT", {"Origin": "https://example.net"}, b"x"))


class Objects(Case):
    def test_an_object_comes_back_with_what_was_said_of_it(self):
        put = self.s3.put_object(
            Bucket=self.bucket, Key="a/1", Body=b"hello", ContentType="text/plain", Metadata={"colour": "blue"}, Tagging="x=1&y=2"
        )
        self.assertEqual(put["ETag"], '"5d41402abc4b2a76b9719d911017c592"')
        got = self.s3.get_object(Bucket=self.bucket, Key="a/1")
        self.assertEqual(
            (got["Body"].read(), got["ContentType"], got["Metadata"], got["ETag"], got["TagCount"]),
            (b"hello", "text/plain", {"colour": "blue"}, put["ETag"], 2),
        )
        head = self.s3.head_object(Bucket=self.bucket, Key="a/1")
        self.assertEqual((head["ContentLength"], head["ETag"]), (5, put["ETag"]))
        self.assertLess(abs(head["LastModified"] - datetime.datetime.now(datetime.UTC)), datetime.timedelta(minutes=1))
        self.assertEqual(self.s3.get_object(Bucket=self.bucket, Key="a/1", ResponseContentType="x/y")["ContentType"], "x/y")

    def test_a_range_is_a_part_of_the_data(self):
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"0123456789")
        for wanted, found in [("bytes=1-3", b"123"), ("bytes=7-", b"789"), ("bytes=-2", b"89"), ("bytes=8-99", b"89")]:
            self.assertEqual(self.get("a", Range=wanted), found)
        self.refused("InvalidRange", 416, self.s3.get_object, Bucket=self.bucket, Key="a", Range="bytes=10-")

    def test_what_is_not_there_is_said_to_be_missing(self):
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="none")
        self.refused("404", 404, self.s3.head_object, Bucket=self.bucket, Key="none")
        self.refused("NoSuchBucket", 404, self.s3.get_object, Bucket="no-such-bucket", Key="none")
        self.s3.delete_object(Bucket=self.bucket, Key="none")

    def test_conditions_decide(self):
        first = self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"1", IfNoneMatch="*")["ETag"]
        self.refused("PreconditionFailed", 412, self.s3.put_object, Bucket=self.bucket, Key="a", Body=b"2", IfNoneMatch="*")
        self.refused("PreconditionFailed", 412, self.s3.put_object, Bucket=self.bucket, Key="a", Body=b"2", IfMatch='"other"')
        second = self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"2", IfMatch=first)["ETag"]
        self.refused("304", 304, self.s3.get_object, Bucket=self.bucket, Key="a", IfNoneMatch=second)
        self.refused("PreconditionFailed", 412, self.s3.get_object, Bucket=self.bucket, Key="a", IfMatch=first)
        self.assertEqual(self.get("a", IfMatch=second), b"2")

    def test_a_write_can_depend_on_any_object_or_on_another_one(self):
        name = {"Bucket": self.bucket, "Key": "a"}
        self.refused("NoSuchKey", 404, self.s3.put_object, **name, IfMatch="*")
        etag = self.s3.put_object(**name, Body=b"1", IfNoneMatch='"other"')["ETag"]
        self.refused("PreconditionFailed", 412, self.s3.put_object, **name, IfNoneMatch=etag)
        self.s3.put_object(**name, Body=b"2", IfMatch="*")
        self.assertEqual(self.get("a"), b"2")

    def test_a_copy_can_depend_on_what_it_would_replace(self):
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"1")
        etag = self.s3.put_object(Bucket=self.bucket, Key="b", Body=b"2")["ETag"]
        copy = {"Bucket": self.bucket, "CopySource": f"{self.bucket}/a"}
        self.refused("PreconditionFailed", 412, self.s3.copy_object, **copy, Key="b", IfNoneMatch="*")
        self.refused("PreconditionFailed", 412, self.s3.copy_object, **copy, Key="b", IfMatch='"other"')
        self.assertEqual(self.get("b"), b"2")
        self.s3.copy_object(**copy, Key="b", IfMatch=etag)
        self.s3.copy_object(**copy, Key="c", IfNoneMatch="*")
        self.assertEqual((self.get("b"), self.get("c")), (b"1", b"1"))

    def test_a_deletion_can_depend_on_the_etag(self):
        name = {"Bucket": self.bucket, "Key": "a"}
        self.refused("NoSuchKey", 404, self.s3.delete_object, **name, IfMatch="*")
        etag = self.s3.put_object(**name, Body=b"1")["ETag"]
        self.refused("PreconditionFailed", 412, self.s3.delete_object, **name, IfMatch='"other"')
        self.refused("NotImplemented", 501, self.s3.delete_object, **name, IfMatchSize=2)
        self.refused("NotImplemented", 501, self.s3.delete_objects, Bucket=self.bucket, Delete={"Objects": [{"Key": "a", "Size": 2}]})
        self.assertEqual(self.get("a"), b"1")
        self.s3.delete_object(**name, IfMatch=etag)
        self.refused("NoSuchKey", 404, self.s3.delete_object, **name, IfMatch=etag)

    def test_each_of_many_deletions_has_its_own_condition(self):
        etags = {key: self.s3.put_object(Bucket=self.bucket, Key=key, Body=key.encode())["ETag"] for key in "abcd"}
        objects = [{"Key": "a", "ETag": etags["a"]}, {"Key": "b", "ETag": etags["a"]}, {"Key": "c", "ETag": "*"}, {"Key": "d"}]
        done = self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": objects})
        self.assertEqual(sorted(it["Key"] for it in done["Deleted"]), ["a", "c", "d"])
        self.assertEqual([(it["Key"], it["Code"]) for it in done["Errors"]], [("b", "PreconditionFailed")])
        self.assertEqual([it["Key"] for it in self.s3.list_objects_v2(Bucket=self.bucket)["Contents"]], ["b"])

    def test_attributes_are_told_as_they_are_asked_for(self):
        etag = self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"123", Tagging="k=v", ChecksumAlgorithm="SHA256")["ETag"]
        told = self.s3.get_object_attributes(Bucket=self.bucket, Key="a", ObjectAttributes=["ETag", "ObjectSize", "ObjectParts", "Checksum"])
        self.assertEqual((told["ETag"], told["ObjectSize"], "ObjectParts" in told), (etag.strip('"'), 3, False))
        self.assertTrue(told["Checksum"]["ChecksumSHA256"])
        head = self.s3.head_object(Bucket=self.bucket, Key="a")
        self.assertEqual(head["ResponseMetadata"]["HTTPHeaders"]["x-amz-tagging-count"], "1")

    def test_access_is_private_unless_it_is_opened_to_all(self):
        self.put("a")
        for acl in (self.s3.get_bucket_acl(Bucket=self.bucket), self.s3.get_object_acl(Bucket=self.bucket, Key="a")):
            self.assertEqual([(grant["Grantee"]["ID"], grant["Permission"]) for grant in acl["Grants"]], [("alice", "FULL_CONTROL")])
            policy = {key: acl[key] for key in ("Grants", "Owner")}
            self.s3.put_object_acl(Bucket=self.bucket, Key="a", AccessControlPolicy=policy)
        self.s3.put_bucket_acl(Bucket=self.bucket, ACL="private")
        self.s3.put_bucket_acl(Bucket=self.bucket, ACL="authenticated-read")
        self.assertEqual(len(self.s3.get_bucket_acl(Bucket=self.bucket)["Grants"]), 2)
        self.refused("InvalidArgument", 400, self.s3.put_object_acl, Bucket=self.bucket, Key="a", ACL="nonsense")

    def test_everybody_may_do_what_the_bucket_or_the_object_says(self):
        def status(key="", method="GET", data=None):
            try:
                url = f"{ENDPOINT}/{self.bucket}/{key}"
                return urllib.request.urlopen(urllib.request.Request(url, data, method=method)).status
            except urllib.error.HTTPError as error:
                return error.code

        self.put("a")
        self.s3.put_object(Bucket=self.bucket, Key="open", Body=b"1", ACL="public-read")
        self.assertEqual([status("a"), status("open"), status(), status("none")], [403, 200, 403, 403])
        self.s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")
        self.assertEqual([status("a"), status(), status("none"), status("a", "DELETE")], [403, 200, 404, 403])
        self.assertTrue(self.s3.get_bucket_policy_status(Bucket=self.bucket)["PolicyStatus"]["IsPublic"])
        self.s3.put_bucket_acl(Bucket=self.bucket, ACL="private")
        allow = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"arn:aws:s3:::{self.bucket}/a*"}
        policy = json.dumps({"Version": "2012-10-17", "Statement": allow})
        self.s3.put_bucket_policy(Bucket=self.bucket, Policy=policy)
        self.assertEqual(self.s3.get_bucket_policy(Bucket=self.bucket)["Policy"], policy)
        self.assertEqual([status("a"), status("a/b", "PUT", b"2"), status("b", "PUT", b"2"), status()], [200, 200, 403, 403])
        block = {"RestrictPublicBuckets": True, "IgnorePublicAcls": True, "BlockPublicPolicy": True, "BlockPublicAcls": True}
        self.s3.put_public_access_block(Bucket=self.bucket, PublicAccessBlockConfiguration=block)
        self.assertEqual([status("a"), status("open")], [403, 403])
        self.refused("AccessDenied", 403, self.s3.put_bucket_policy, Bucket=self.bucket, Policy=policy)
        self.refused("AccessDenied", 403, self.s3.put_object, Bucket=self.bucket, Key="c", ACL="public-read")
        deny = policy.replace("Allow", "Deny")
        self.refused("NotImplemented", 501, self.s3.put_bucket_policy, Bucket=self.bucket, Policy=deny)

    def test_data_that_are_others_than_the_client_says_make_no_object(self):
        for said in ({"ContentMD5": "XrY7u+Ae7tCTyyK7j1rNww=="}, {"ChecksumSHA256": "A" * 43 + "="}, {"ChecksumCRC32": "AAAAAA=="}):
            self.refused("BadDigest", 400, self.s3.put_object, Bucket=self.bucket, Key="a", Body=b"others", **said)
        self.assertEqual(self.names(), ([], []))

    def test_checksums_that_the_client_chose_are_kept(self):
        for kind in ("CRC32", "SHA1", "SHA256"):
            put = self.s3.put_object(Bucket=self.bucket, Key=kind, Body=b"data", ChecksumAlgorithm=kind)
            head = self.s3.head_object(Bucket=self.bucket, Key=kind, ChecksumMode="ENABLED")
            self.assertTrue(put[f"Checksum{kind}"])
            self.assertEqual(head[f"Checksum{kind}"], put[f"Checksum{kind}"])

    def test_parts_and_their_object_have_checksums(self):
        for algorithm, kind in [("SHA256", "COMPOSITE"), ("CRC32", "FULL_OBJECT")]:
            place, name = {"Bucket": self.bucket, "Key": algorithm}, f"Checksum{algorithm}"
            begun = self.s3.create_multipart_upload(**place, ChecksumAlgorithm=algorithm, ChecksumType=kind)
            self.assertEqual((begun["ChecksumAlgorithm"], begun["ChecksumType"]), (algorithm, kind))
            upload, parts = {**place, "UploadId": begun["UploadId"]}, []
            for number, body in [(1, b"a" * 5 * MB), (2, b"b")]:
                part = self.s3.upload_part(**upload, PartNumber=number, Body=body, ChecksumAlgorithm=algorithm)
                parts.append({"PartNumber": number, "ETag": part["ETag"], name: part[name]})
            self.assertEqual([part[name] for part in self.s3.list_parts(**upload)["Parts"]], [part[name] for part in parts])
            wrong = [parts[0], parts[1] | {name: parts[0][name]}]
            self.refused("InvalidPart", 400, self.s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": wrong})
            self.refused("BadDigest", 400, self.s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": parts}, **{name: parts[0][name]})
            whole = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
            self.assertEqual(whole["ChecksumType"], kind)
            head = self.s3.head_object(**place, ChecksumMode="ENABLED")
            self.assertEqual((head[name], head["ChecksumType"]), (whole[name], kind))
            self.assertEqual(self.s3.get_object(**place, PartNumber=2)[name], parts[1][name])
            described = self.s3.get_object_attributes(**place, ObjectAttributes=["Checksum", "ObjectParts"])
            self.assertEqual(described["Checksum"][name], whole[name])
            self.assertEqual([part[name] for part in described["ObjectParts"]["Parts"]], [part[name] for part in parts])
            copied = self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=place)["CopyObjectResult"][name]
            once = self.s3.put_object(Bucket=self.bucket, Key="once", Body=b"a" * 5 * MB + b"b", ChecksumAlgorithm=algorithm)[name]
            self.assertEqual(copied, once)

    def test_data_under_a_key_of_the_client_need_that_key(self):
        mine, other = ({"SSECustomerAlgorithm": "AES256", "SSECustomerKey": letter * 32} for letter in "ab")
        b = {"Bucket": self.bucket, "Key": "secret"}
        put = self.s3.put_object(**b, Body=b"0123456789" * 1000, **mine)
        self.assertEqual(put["SSECustomerAlgorithm"], "AES256")
        self.assertEqual(self.s3.get_object(**b, Range="bytes=5005-5008", **mine)["Body"].read(), b"5678")
        self.assertEqual(self.s3.head_object(**b, **mine)["ContentLength"], 10_000)
        self.refused("InvalidRequest", 400, self.s3.get_object, **b)
        self.refused("InvalidRequest", 400, self.s3.get_object, **b, **other)
        self.refused("400", 400, self.s3.head_object, **b)
        source = {"CopySource": b, "CopySourceSSECustomerAlgorithm": "AES256", "CopySourceSSECustomerKey": "a" * 32}
        self.s3.copy_object(Bucket=self.bucket, Key="open", **source)
        self.assertEqual(self.get("open", Range="bytes=0-4"), b"01234")
        self.s3.copy_object(**b, **source, **other)
        self.assertEqual(self.s3.get_object(**b, Range="bytes=9990-", **other)["Body"].read(), b"0123456789")

    def test_a_storage_class_chooses_the_replication(self):
        self.s3.put_object(Bucket=self.bucket, Key="one", Body=b"1", StorageClass="REDUCED_REDUNDANCY")
        self.put("usual")
        info = json.loads(ozone("sh", "key", "info", f"/s3v/{self.bucket}/one"))
        self.assertEqual(info["replicationConfig"]["replicationFactor"], "ONE")
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="one")["StorageClass"], "REDUCED_REDUNDANCY")
        classes = [found["StorageClass"] for found in self.s3.list_objects_v2(Bucket=self.bucket)["Contents"]]
        self.assertEqual(classes, ["REDUCED_REDUNDANCY", "STANDARD"])
        place = {"Bucket": self.bucket, "Key": "parts"}
        upload = self.s3.create_multipart_upload(**place, StorageClass="REDUCED_REDUNDANCY")["UploadId"]
        for listed in (self.s3.list_parts(**place, UploadId=upload), self.s3.list_multipart_uploads(Bucket=self.bucket)["Uploads"][0]):
            self.assertEqual(listed["StorageClass"], "REDUCED_REDUNDANCY")
        self.refused("InvalidStorageClass", 400, self.s3.put_object, Bucket=self.bucket, Key="x", Body=b"", StorageClass="GLACIER")

    def test_the_class_standard_follows_the_default_replication_unless_that_is_erasure_coding(self):
        for default, factor in ((("RATIS", "ONE"), "ONE"), (("EC", "rs-3-2-1024k"), "THREE")):
            place = {"Bucket": f"{self.bucket}-{factor.lower()}", "Key": "k"}
            ozone("sh", "bucket", "create", f"/s3v/{place['Bucket']}", "--type", default[0], "--replication", default[1])
            self.s3.put_object(**place, Body=bytes(100_000), StorageClass="STANDARD")
            info = json.loads(ozone("sh", "key", "info", f"/s3v/{place['Bucket']}/k"))
            self.assertEqual(info["replicationConfig"]["replicationFactor"], factor)
        place = {"Bucket": self.bucket, "Key": "k"}
        self.s3.put_object(**place, Body=b"1", StorageClass="REDUCED_REDUNDANCY")
        self.s3.copy_object(**place, CopySource=place, StorageClass="STANDARD")
        self.assertNotIn("StorageClass", self.s3.head_object(**place))

    def test_a_connection_ends_where_no_body_was_asked_for(self):
        # Files are sent with `Expect: 100-continue`. Older SDKs (awscli 1) misread what follows an answer that came instead of leave.
        for size, connection in [(0, "close"), (3, None)]:
            done = self.s3.put_object(Bucket=self.bucket, Key="a", Body=io.BytesIO(b"x" * size))
            self.assertEqual(done["ResponseMetadata"]["HTTPHeaders"].get("connection"), connection)

    def test_a_copy_is_an_object_of_its_own(self):
        self.s3.put_object(Bucket=self.bucket, Key="a", Body=b"1", Metadata={"k": "v"})
        source = {"Bucket": self.bucket, "Key": "a"}
        self.s3.copy_object(Bucket=self.bucket, Key="b ü", CopySource=source)
        self.s3.delete_object(Bucket=self.bucket, Key="a")
        self.assertEqual(self.s3.get_object(Bucket=self.bucket, Key="b ü")["Metadata"], {"k": "v"})
        self.assertEqual(self.get("b ü"), b"1")
        self.refused("NoSuchKey", 404, self.s3.copy_object, Bucket=self.bucket, Key="c", CopySource=source)

    def test_tags_can_be_replaced_and_removed(self):
        self.put("a")
        self.s3.put_object_tagging(Bucket=self.bucket, Key="a", Tagging={"TagSet": [{"Key": "k", "Value": "ü"}]})
        self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key="a")["TagSet"], [{"Key": "k", "Value": "ü"}])
        self.s3.delete_object_tagging(Bucket=self.bucket, Key="a")
        self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key="a")["TagSet"], [])

    def test_many_are_deleted_at_once(self):
        self.put("a", "b", "c/d")
        wanted = {"Objects": [{"Key": key} for key in ("a", "c/d", "none")]}
        deleted = self.s3.delete_objects(Bucket=self.bucket, Delete=wanted)
        self.assertEqual((len(deleted["Deleted"]), deleted.get("Errors", [])), (3, []))
        self.assertEqual(self.names(), (["b"], []))

    def test_presigned_urls_need_no_key_and_expire(self):
        self.put("ü x&y")
        arguments = {"Bucket": self.bucket, "Key": "ü x&y"}
        with urllib.request.urlopen(self.s3.generate_presigned_url("get_object", Params=arguments)) as answer:
            self.assertEqual(answer.read().decode(), "ü x&y")
        for url in (self.s3.generate_presigned_url("get_object", Params=arguments, ExpiresIn=-5), f"{ENDPOINT}/{self.bucket}/x"):
            with self.assertRaises(urllib.error.HTTPError) as caught:
                urllib.request.urlopen(url)
            self.assertEqual(caught.exception.code, 403)


def listing(keys, prefix="", delimiter=""):
    """Objects and groups, as S3 defines them."""
    objects, groups = [], []
    for key in filter(lambda key: key.startswith(prefix), keys):
        end = key.find(delimiter, len(prefix)) if delimiter else -1
        if end < 0:
            objects.append(key)
        elif key[: end + len(delimiter)] not in groups:
            groups.append(key[: end + len(delimiter)])
    return objects, groups


class Listings(Case):
    KEYS = ["a/1", "b", "c/2", "c/3", "d/e/f", "ü x&y"]

    def test_names_come_in_order_whole_or_up_to_a_delimiter_in_pages_of_any_size(self):
        self.put(*self.KEYS)
        for call in ("list_objects", "list_objects_v2"):
            for size in (1, 2, 5, 1000):
                for prefix in ("", "c", "c/", "d/", "d/e/f", "none", "ü"):
                    for delimiter in ("", "/", " x"):
                        with self.subTest(call=call, size=size, prefix=prefix, delimiter=delimiter):
                            found = self.names(call, size, Prefix=prefix, Delimiter=delimiter)
                            self.assertEqual(found, listing(self.KEYS, prefix, delimiter))


class ListingsOfFolders(Listings):
    """The same, where keys are files in folders; a folder that holds something is no object."""

    layout = "FILE_SYSTEM_OPTIMIZED"


class Uploads(Case):
    def setUp(self):
        super().setUp()
        self.data = random.Random(SEED).randbytes(20 * MB)

    def test_a_large_file_goes_up_in_parts_and_comes_back(self):
        self.s3.upload_fileobj(io.BytesIO(self.data), self.bucket, "big")
        back = io.BytesIO()
        self.s3.download_fileobj(self.bucket, "big", back)
        self.assertEqual(back.getvalue(), self.data)

    def test_parts_make_an_object_when_they_are_complete(self):
        self.s3.put_object(Bucket=self.bucket, Key="source", Body=b"0123456789")
        name = {"Bucket": self.bucket, "Key": "whole"}
        begun = self.s3.create_multipart_upload(**name, ContentType="a/b", Tagging="k=v")
        upload = name | {"UploadId": begun["UploadId"]}
        first = self.s3.upload_part(**upload, PartNumber=1, Body=self.data[: 5 * MB])["ETag"]
        second = self.s3.upload_part_copy(**upload, PartNumber=2, CopySource=f"{self.bucket}/source", CopySourceRange="bytes=0-3")["CopyPartResult"][
            "ETag"
        ]
        parts = self.s3.list_parts(**upload)["Parts"]
        self.assertEqual([(part["PartNumber"], part["Size"], part["ETag"]) for part in parts], [(1, 5 * MB, first), (2, 4, second)])
        self.assertEqual([found["Key"] for found in self.s3.list_multipart_uploads(Bucket=self.bucket)["Uploads"]], ["whole"])
        self.refused(
            "InvalidPart", 400, self.s3.complete_multipart_upload, **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": '"other"'}]}
        )
        self.refused("NoSuchKey", 404, self.s3.get_object, **name)
        named = [{"PartNumber": 1, "ETag": first}, {"PartNumber": 2, "ETag": second}]
        done = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": named})
        got = self.s3.get_object(**name)
        self.assertEqual((got["ETag"], got["ContentType"]), (done["ETag"], "a/b"))
        self.assertEqual(got["Body"].read(), self.data[: 5 * MB] + b"0123")
        part = self.s3.get_object(**name, PartNumber=2)
        self.assertEqual((part["Body"].read(), part["PartsCount"]), (b"0123", 2))
        self.assertEqual(self.s3.head_object(**name, PartNumber=1)["ContentLength"], 5 * MB)
        self.refused("InvalidPart", 400, self.s3.get_object, **name, PartNumber=3)
        again = self.s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": named})
        self.assertEqual(again["ETag"], done["ETag"], "an answer that was lost can be asked for again")

    def test_an_upload_that_is_given_up_leaves_nothing(self):
        name = {"Bucket": self.bucket, "Key": "never"}
        upload = name | {"UploadId": self.s3.create_multipart_upload(**name)["UploadId"]}
        self.s3.upload_part(**upload, PartNumber=1, Body=b"x")
        self.s3.abort_multipart_upload(**upload)
        self.refused("NoSuchUpload", 404, self.s3.list_parts, **upload)
        self.assertEqual(self.names(), ([], []))
        self.s3.delete_bucket(Bucket=self.bucket)


class Forms(Case):
    """Uploads of browsers."""

    def post(self, key, data, conditions=(), **fields):
        form = self.s3.generate_presigned_post(self.bucket, key, Fields=fields, Conditions=[*conditions, *({k: v} for k, v in fields.items())])
        line = "--limit\r\nContent-Disposition: form-data; name="
        parts = [f'{line}"{name}"\r\n\r\n{value}\r\n' for name, value in form["fields"].items()]
        file = f'{line}"file"; filename="tree ü.txt"\r\n\r\n'
        body = "".join(parts).encode() + file.encode() + data + b"\r\n--limit--\r\n"
        request = urllib.request.Request(form["url"], body, {"Content-Type": "multipart/form-data; boundary=limit"})
        try:
            with urllib.request.urlopen(request) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def test_a_form_stores_its_file(self):
        data = random.Random(SEED).randbytes(3 * MB)
        self.assertEqual(self.post("up/${filename}", data, **{"Content-Type": "text/x", "x-amz-meta-k": "v"}), (204, ""))
        got = self.s3.get_object(Bucket=self.bucket, Key="up/tree ü.txt")
        self.assertEqual((got["Body"].read(), got["ContentType"], got["Metadata"]), (data, "text/x", {"k": "v"}))
        status, text = self.post("a&b", b"x", success_action_status="201")
        self.assertEqual(status, 201)
        self.assertIn("<Key>a&amp;b</Key>", text)

    def test_a_policy_limits_the_file(self):
        for length, code in ((range(4, 9), "EntityTooSmall"), (range(0, 2), "EntityTooLarge")):
            status, text = self.post("a", b"123", [["content-length-range", length[0], length[-1]]])
            self.assertEqual(status, 400)
            self.assertIn(code, text)
        self.assertEqual(self.names(), ([], []))


class Files(Case):
    """An object is a key, and where a bucket has folders, a file."""

    layout = "FILE_SYSTEM_OPTIMIZED"

    def test_each_door_reads_what_came_through_the_other(self):
        self.s3.put_object(Bucket=self.bucket, Key="dir/one", Body=b"by S3")
        folder = f"ofs://{os.environ['OM']}/s3v/{self.bucket}/dir"
        self.assertEqual(ozone("fs", "-cat", f"{folder}/one"), b"by S3")
        ozone("fs", "-cp", f"{folder}/one", f"{folder}/two")
        self.assertEqual(self.get("dir/two"), b"by S3")
        self.refused("NoSuchKey", 404, self.s3.get_object, Bucket=self.bucket, Key="dir")

    def test_a_name_with_a_slash_at_its_end_is_a_folder(self):
        self.s3.put_object(Bucket=self.bucket, Key="empty/")
        self.assertEqual(self.get("empty/"), b"")
        self.assertIn(b"empty", ozone("fs", "-ls", f"ofs://{os.environ['OM']}/s3v/{self.bucket}"))
        self.put("full/a", "empty/a")
        self.s3.delete_object(Bucket=self.bucket, Key="empty/a")
        self.s3.delete_object(Bucket=self.bucket, Key="full/")
        self.assertEqual(self.get("full/a"), b"full/a")
        self.s3.delete_object(Bucket=self.bucket, Key="empty/")
        self.assertEqual(self.names(), (["full/a"], []))


if __name__ == "__main__":
    unittest.main()
