"""`ozone admin apply`, with the example of the manual."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import tempfile

from tests.s3.principals import Case, unique

MANUAL = (pathlib.Path(__file__).resolve().parents[2] / "docs/s3/setup.md").read_text()
EXAMPLE = re.search(r"```yaml\n(.*?)```", MANUAL, re.DOTALL)[1]


class Manifests(Case):
    def setUp(self):
        self.directory, suffix = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())), unique("")
        self.alice, self.bob, self.nightly, self.reports = (name + suffix for name in ("alice", "bob", "nightly", "reports"))
        self.text = re.sub(r"\b(alice|bob|nightly|reports|analysts|auditor)\b(?!\.)", rf"\1{suffix}", EXAMPLE)
        (self.directory / "bob.secret").write_text("secret-of-bob\r\n")

    def apply(self, text, *options):
        (file := self.directory / "team.yaml").write_text(text)
        return self.command("admin", "apply", file, *options, ALICE_SECRET="secret-of-alice", NIGHTLY_SECRET="secret-of-the-job")

    def s3(self, key, secret):
        return self.client({"AccessKeyId": key, "SecretAccessKey": secret})

    def test_the_example_sets_up_a_team_once(self):
        self.assertIn("would ", self.apply(self.text, "--dry-run").stdout)
        self.assertNotIn(self.alice, self.done("admin", "user", "list"))
        first = self.apply(self.text)
        self.assertEqual(first.returncode, 0, first.stderr)
        self.assertNotIn("secret-of", first.stdout)
        key = {"Bucket": self.reports, "Key": "a"}
        self.assertIn("VersionId", self.s3(self.alice, "secret-of-alice").put_object(**key))
        bob, job = self.s3(self.bob, "secret-of-bob"), self.s3(self.nightly, "secret-of-the-job")
        bob.get_object(**key)
        job.put_object(**key)
        self.fails("AccessDenied", bob.put_object, **key)
        self.fails("AccessDenied", job.get_object, **key)
        self.assertEqual(json.loads(self.done("sh", "bucket", "info", f"/s3v/{self.reports}"))["quotaInBytes"], 500 << 30)
        self.assertEqual(self.apply(self.text).stdout, "Nothing to change\n")

    def test_a_mistake_names_its_line_and_changes_nothing(self):
        for right, wrong in (("quota: 500GB", "quota: much"), (f"owner: {self.alice}", "owner: nobody-at-all")):
            result = self.apply(self.text.replace(right, wrong))
            line = int(re.search(r"team\.yaml\D+(\d+)", result.stderr)[1])
            self.assertIn(line, range(self.text[: self.text.index("buckets:")].count("\n") + 2, self.text.count("\n") + 1), result.stderr)
            self.assertNotIn(self.alice, self.done("admin", "user", "list"))

    def test_applying_it_again_gives_a_disabled_key_its_new_secret_but_does_not_enable_it(self):
        self.apply(self.text)
        for key in (self.alice, self.nightly):
            self.done("admin", "access-key", "disable", "-u", self.alice, key)
        self.assertEqual(self.apply(self.text.replace("{env: NIGHTLY_SECRET}", "a-new-secret")).returncode, 0)
        self.assertEqual([it["state"] for it in json.loads(self.done("admin", "access-key", "list", "-u", self.alice, "--json"))], ["disabled"] * 2)
        self.done("admin", "access-key", "enable", "-u", self.alice, self.nightly)
        self.s3(self.nightly, "a-new-secret").put_object(Bucket=self.reports, Key="a")

    def test_a_restart_neither_fails_on_nor_takes_over_what_users_have_done(self):
        environment = {name: value for name, value in os.environ.items() if name != "OZONE_CONF_DIR"}
        environment |= {"OZONIDE_ACCESS_KEY": "admin", "OZONIDE_SECRET_KEY": "secret-of-admin", "OZONIDE_APPLY": str(self.directory / "start.yaml")}
        self.conf, ports = str(self.directory / "data/conf"), ("--scm-port", "0", "--om-port", "0")

        @contextlib.contextmanager
        def started(buckets, manifest):
            (self.directory / "start.yaml").write_text(manifest)
            command = [os.environ["OZONE"], "local", "run", "--datanodes", "1", *ports, "--data-dir", self.directory / "data"]
            with subprocess.Popen(command, env=environment | {"OZONIDE_BUCKETS": buckets}, stdout=subprocess.PIPE, text=True) as process:
                try:
                    self.assertTrue(any("Ctrl-C" in line for line in process.stdout))
                    yield
                finally:
                    process.terminate()
                    process.stdout.read()

        with started("first", "users: {ann: {secret: secret-of-ann}}"):
            for bucket in ("hers", "tree"):
                self.done("sh", "bucket", "create", f"/s3v/{bucket}", "--user", "ann", "--layout", "FILE_SYSTEM_OPTIMIZED")
        with started("first,hers", "buckets: {tree: {versioning: true}}"):
            owners = {it["name"]: it["owner"] for it in json.loads(self.done("sh", "bucket", "list", "/s3v"))}
            self.assertEqual(owners, {"first": "admin", "hers": "ann", "tree": "ann"})

    def test_what_an_existing_bucket_cannot_have_is_a_mistake(self):
        self.done("sh", "bucket", "create", "--layout", "FILE_SYSTEM_OPTIMIZED", f"/s3v/{self.reports}")
        self.assertIn("cannot have versioning", self.apply(self.text).stderr)
        self.assertNotIn(self.alice, self.done("admin", "user", "list"))
