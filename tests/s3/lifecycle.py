"""What users of S3 expect of lifecycle rules. A day of theirs lasts a second here: `run` sets it."""

import datetime
import functools
import time
import unittest

from tests.s3.cases import Case

MIDNIGHT = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)


def rule(name, prefix="", **what):
    return {"ID": name, "Status": "Enabled", "Filter": {"Prefix": prefix}, **what}


class Lifecycle(Case):
    def govern(self, *rules):
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": rules})

    def await_names(self, *expected, call="list_objects_v2", kinds=("Contents",)):
        end = time.monotonic() + 30
        while True:
            page = getattr(self.s3, call)(Bucket=self.bucket)
            found = [entry["Key"] for kind in kinds for entry in page.get(kind, [])]
            if found == list(expected):
                return
            self.assertLess(time.monotonic(), end, found)
            time.sleep(0.2)

    def test_an_upload_reports_when_the_earliest_rule_aborts_it(self):
        days = {"late": ("logs/", 900), "early one": ("logs/a", 800), "früh": ("logs/b", 700)}
        self.govern(*(rule(name, prefix, AbortIncompleteMultipartUpload={"DaysAfterInitiation": n}) for name, (prefix, n) in days.items()))
        for key, name, count in (("logs/a", "early one", 800), ("logs/b", "fr%C3%BCh", 700), ("other", None, None)):
            created = self.s3.create_multipart_upload(Bucket=self.bucket, Key=key)
            begun = self.s3.list_multipart_uploads(Bucket=self.bucket, Prefix=key)["Uploads"][0]["Initiated"]
            date = count and begun.replace(hour=0, minute=0, second=0) + datetime.timedelta(days=count + 1)
            for response in (created, self.s3.list_parts(Bucket=self.bucket, Key=key, UploadId=created["UploadId"])):
                self.assertEqual((response.get("AbortRuleId"), response.get("AbortDate")), (name, date))

    def test_the_minimum_object_size_is_returned_as_it_was_set(self):
        name, rules = "TransitionDefaultMinimumObjectSize", {"Rules": [rule("r", "p", Expiration={"Days": 900})]}
        put = functools.partial(self.s3.put_bucket_lifecycle_configuration, Bucket=self.bucket, LifecycleConfiguration=rules)
        for given, expected in (({name: "varies_by_storage_class"}, "varies_by_storage_class"), ({}, "all_storage_classes_128K")):
            self.assertEqual(put(**given)[name], expected)
            self.assertEqual(self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)[name], expected)
        self.refused("InvalidArgument", 400, put, **{name: "any"})

    def test_rules_are_kept_until_they_are_taken_away(self):
        b = {"Bucket": self.bucket}
        self.refused("NoSuchLifecycleConfiguration", 404, self.s3.get_bucket_lifecycle_configuration, **b)
        rules = [rule("logs", "logs/", Expiration={"Days": 9}), rule("old", Expiration={"Date": MIDNIGHT}) | {"Status": "Disabled"}]
        self.govern(*rules)
        self.assertEqual(self.s3.get_bucket_lifecycle_configuration(**b)["Rules"], rules)
        told = self.s3.put_object(**b, Key="logs/a", Body=b"")["Expiration"]
        self.assertRegex(told, r'^expiry-date="\w{3}, \d\d \w{3} \d{4} 00:00:00 GMT", rule-id="logs"$')
        self.assertEqual(self.s3.head_object(**b, Key="logs/a")["Expiration"], told)
        self.assertNotIn("Expiration", self.s3.put_object(**b, Key="b", Body=b""))
        self.s3.delete_bucket_lifecycle(**b)
        self.refused("NoSuchLifecycleConfiguration", 404, self.s3.get_bucket_lifecycle_configuration, **b)

    def test_rules_that_say_nothing_clear_are_refused(self):
        put, b = self.s3.put_bucket_lifecycle_configuration, {"Bucket": self.bucket}
        for code, status, what in [
            ("InvalidArgument", 400, {"Expiration": {"Days": 0}}),
            ("MalformedXML", 400, {}),
            ("InvalidArgument", 400, {"Expiration": {"Date": MIDNIGHT + datetime.timedelta(hours=1)}}),
            ("MalformedXML", 400, {"Expiration": {"Days": 1}, "Prefix": "and a filter"}),
            ("NotImplemented", 501, {"Transitions": [{"Days": 1, "StorageClass": "GLACIER"}]}),
        ]:
            self.refused(code, status, put, **b, LifecycleConfiguration={"Rules": [rule("a", **what)]})

    def test_rules_that_aws_rejects_are_rejected(self):
        def tags(*pairs):
            return [{"Key": key, "Value": value} for key, value in pairs]

        def keeping(count):
            return {"NoncurrentVersionExpiration": {"NoncurrentDays": 1, "NewerNoncurrentVersions": count}}

        good = rule("a", Expiration={"Days": 1})
        for code, changes in [
            ("InvalidRequest", {"Filter": {"And": {"Tags": tags("a1", "a2")}}}),
            ("InvalidTag", {"Filter": {"And": {"Tags": tags(*(f"{key}1" for key in "abcdefghijk"))}}}),
            ("InvalidTag", {"Filter": {"Tag": {"Key": "a", "Value": "v" * 257}}}),
            ("InvalidArgument", keeping(-1)),
            ("InvalidArgument", keeping(0)),
            ("InvalidArgument", keeping(101)),
            ("InvalidRequest", keeping(1) | {"Filter": None, "Prefix": ""}),
            ("MalformedXML", {"Filter": None}),
            ("MalformedXML", {"Filter": {}, "Prefix": "a"}),
            ("MalformedXML", {"Filter": {"And": {}}}),
            ("InvalidRequest", {"Filter": {"Prefix": "a" * 1025}}),
            ("InvalidRequest", {"Filter": {"And": {"ObjectSizeGreaterThan": 5, "ObjectSizeLessThan": 5}}}),
            ("InvalidArgument", {"Filter": {"ObjectSizeLessThan": 0}}),
            ("MalformedXML", {"NoncurrentVersionExpiration": {}}),
            ("MalformedXML", {"AbortIncompleteMultipartUpload": {}}),
            ("MalformedXML", keeping(1) | {"Expiration": {}}),
            ("InvalidRequest", {"Filter": {"Tag": tags("a1")[0]}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 1}}),
        ]:
            bad = {name: value for name, value in (good | changes).items() if value is not None}
            with self.subTest(changes=str(changes)[:100]):
                self.refused(code, 400, self.s3.put_bucket_lifecycle_configuration, Bucket=self.bucket, LifecycleConfiguration={"Rules": [bad]})
        self.govern(good | keeping(100) | {"ID": "é" * 255, "Filter": {"And": {"Tags": tags("a1", "b1"), "ObjectSizeGreaterThan": 0}}})

    def test_objects_go_when_their_day_is_over(self):
        self.put("keep", "logs/a", "logs/b")
        self.s3.put_object(Bucket=self.bucket, Key="marked", Body=b"", Tagging="for=a-day")
        self.govern(
            rule("logs", "logs/", Expiration={"Days": 1}), rule("tag", Expiration={"Days": 1}) | {"Filter": {"Tag": {"Key": "for", "Value": "a-day"}}}
        )
        self.await_names("keep")

    def test_versions_and_their_marks_go_in_turn(self):
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        self.put("a", "a", "b")
        self.s3.delete_object(Bucket=self.bucket, Key="a")
        self.govern(rule("all", Expiration={"ExpiredObjectDeleteMarker": True}, NoncurrentVersionExpiration={"NoncurrentDays": 1}))
        self.await_names("b", call="list_object_versions", kinds=("Versions", "DeleteMarkers"))

    def test_uploads_end_that_nobody_completes(self):
        self.s3.create_multipart_upload(Bucket=self.bucket, Key="a")
        self.govern(rule("uploads", AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}))
        self.await_names(call="list_multipart_uploads", kinds=("Uploads",))


if __name__ == "__main__":
    unittest.main()
