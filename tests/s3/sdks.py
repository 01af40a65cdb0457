"""The SDKs of other languages, with their default settings; one whose language or packages cannot be had here is skipped."""

import os
import pathlib
import shutil
import subprocess
import unittest
import uuid

from tests.s3.access import secret
from tests.s3.cases import ENDPOINT

USER = "alice"
PROGRAMS = pathlib.Path(__file__).resolve().parent / "sdks"
# Packages and what is built of them last longer than a run.
CACHE = pathlib.Path(os.environ["S3_CACHE"]) / "sdks"
# The first run compiles the SDK for Go.
BUILD_SECONDS_MAX = 900
SECONDS_MAX = 180


def own(name):
    """A copy of a program beside its packages."""
    return shutil.copytree(PROGRAMS / name, CACHE / name, dirs_exist_ok=True)


class Sdks(unittest.TestCase):
    def run_in(self, directory, *words, **more):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | more
        words = [str(word) for word in words]
        return subprocess.run(
            words,
            env=environment,
            cwd=directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=BUILD_SECONDS_MAX if words[0] == "go" else SECONDS_MAX,
            check=False,
        )

    def prepare(self, directory, *words):
        done = self.run_in(directory, *words)
        if done.returncode:
            self.skipTest(f"no packages: {done.stdout}{done.stderr}"[-500:])

    def succeed(self, directory, *words, **more):
        done = self.run_in(directory, *words, **more)
        self.assertEqual(done.returncode, 0, f"{words}: {done.stdout}{done.stderr}")
        return done.stdout

    def ask(self, directory, *words):
        """Runs the program with the name of a bucket that is not there."""
        user = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": secret(USER), "AWS_ENDPOINT_URL": ENDPOINT, "AWS_REGION": "us-east-1"}
        self.succeed(directory, *words, f"sdk-{uuid.uuid4().hex[:12]}", **user)

    @unittest.skipUnless(shutil.which("npm"), "npm is not installed")
    def test_javascript(self):
        directory = own("node")
        self.prepare(directory, "npm", "install", "--no-audit", "--no-fund", "--prefer-offline")
        for checker in (["prettier", "--check"], ["eslint"]):
            self.succeed(directory, f"node_modules/.bin/{checker[0]}", *checker[1:], "program.js", "eslint.config.js")
        self.ask(directory, "node", "program.js")

    @unittest.skipUnless(shutil.which("go"), "go is not installed")
    def test_go(self):
        directory = own("go")
        self.prepare(directory, "go", "mod", "download")
        self.assertEqual(self.succeed(directory, "gofmt", "-l", "."), "")
        self.succeed(directory, "go", "vet", ".")
        self.succeed(directory, "go", "build", "-o", "program", ".")
        self.ask(directory, "./program")

    @unittest.skipUnless(shutil.which("mvn"), "mvn is not installed")
    def test_java(self):
        directory = own("java")
        self.prepare(directory, "mvn", "-q", "-B", "dependency:build-classpath", "-Dmdep.outputFile=classpath")
        jars = (directory / "classpath").read_text()
        self.succeed(directory, "javac", "-Xlint:all,-processing,-classfile", "-Werror", "-cp", jars, "-d", "classes", "Program.java")
        self.ask(directory, "java", "-cp", f"classes:{jars}", "Program")


if __name__ == "__main__":
    unittest.main()
