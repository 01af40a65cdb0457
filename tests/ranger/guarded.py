"""A cluster that authorizes with Ranger, and its users."""

import functools
import getpass
import json
import os
import re
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping

from tests.harness import ranger, sigv4
from tests.harness.cluster import Separate
from tests.harness.clusters import Clusters
from tests.harness.ports import HOST, free_ports, listens
from tests.harness.ranger import Json, RangerAdmin

BUCKET = "shared"
SUPERUSER = getpass.getuser()
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def statement(effect: str, principal: str | None, key: str = "*") -> bytes:
    named = {"Effect": effect, "Action": "s3:*", "Resource": f"arn:aws:s3:::{BUCKET}/{key}"} | ({"Principal": principal} if principal else {})
    return json.dumps({"Version": "2012-10-17", "Statement": [named]}).encode()


class Guarded:
    """A cluster whose OMs poll Ranger Admin five times a second. tests/simulation covers the default interval."""

    def __init__(self, clusters: Clusters, admin: RangerAdmin, settings: Mapping[str, object], oms: int = 1) -> None:
        self.admin = admin
        site = ranger.SETTINGS | {"ozone.administrators": "administrator"} | dict(settings)
        self.cluster = clusters.add(Separate(clusters.binary, clusters.root, site, oms=oms))
        self.cache = self.cluster.root / "cache"
        self.configure()

    def configure(self, security: Mapping[str, object] | None = None, audit: Mapping[str, object] | None = None) -> None:
        """Writes the files of Ranger's plugin, which take effect at the next start."""
        for om in self.cluster.oms:
            own = {"policy.rest.url": self.admin.url, "policy.cache.dir": self.cache / om, "policy.pollIntervalMs": 200}
            ranger.write_plugin_files(self.cluster.root / "conf" / om, own | dict(security or {}), audit)

    def start(self) -> None:
        self.cluster.start()
        self.run("admin", "safemode", "wait", "-t", 120)

    def restart(self, om: str = "om1") -> None:
        self.cluster.down(om)
        self.cluster.wait_for(om, lambda: listens(self.cluster.address_of(om)), self.cluster.start_daemon(om))

    def publish(self, *policies: Json, superuser: str = SUPERUSER, **more: object) -> None:
        self.admin.publish(ranger.policies_document(policies, serviceConfig={"ranger.plugin.super.users": superuser} | more))

    def enforce(self, *policies: Json, superuser: str = SUPERUSER, **more: object) -> None:
        self.publish(*policies, superuser=superuser, **more)
        self.await_polls()

    def await_polls(self) -> None:
        """Waits until the only OM has both begun and finished a new poll."""
        polls = lambda: sum("/policies/" in path for path, _ in self.admin.requests)  # noqa: E731
        before = polls()
        self.cluster.wait_for("a poll", lambda: polls() >= before + 2)

    def attempt(self, *words: object, user: str = SUPERUSER) -> subprocess.CompletedProcess[str]:
        command = [self.cluster.binary, "--config", self.cluster.conf, *map(str, words)]
        return subprocess.run(
            command, env=os.environ | {"HADOOP_USER_NAME": user}, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )

    def run(self, *words: object, user: str = SUPERUSER) -> str:
        done = self.attempt(*words, user=user)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    def denied(self, *words: object, user: str) -> str:
        done = self.attempt(*words, user=user)
        assert done.returncode and "doesn't have" in done.stderr, (words, done.stdout, done.stderr)
        return done.stderr

    def put(self, key: str, content: bytes) -> None:
        (file := self.cluster.root / "upload").write_bytes(content)
        self.run("sh", "key", "put", key, file)

    def problems(self) -> str:
        report = json.loads(self.attempt("admin", "status", "--json").stdout)
        return "\n".join(f"{it['severity']} {it['message']}" for it in report["problems"] if "Ranger" in it["message"] or "cache" in it["message"])

    def start_gateway(self, kind: str, address_key: str, *settings: str) -> str:
        address = f"{HOST}:{free_ports(1)}"
        options = [word for setting in (f"{address_key}={address}", *settings) for word in ("-D", setting)]
        self.cluster.wait_for(kind, lambda: listens(address), self.cluster.spawn(kind, "--config", str(self.cluster.conf), *options, kind))
        return address

    def start_webhdfs(self) -> str:
        return self.start_gateway("httpfs", "ozonide.httpfs.http-address")

    @functools.cached_property
    def s3_address(self) -> str:
        return self.start_gateway("s3g", "ozone.s3g.http-address", "ozone.s3g.webadmin.http.enabled=false")

    @functools.cache  # noqa: B019
    def key_of(self, user: str) -> tuple[str, str]:
        key, secret = re.findall(r"='?([^'\s]+)", self.run("admin", "user", "add", user, "-e"))[:2]
        return key, secret

    def s3(self, user: str | None, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None) -> tuple[int, bytes]:
        """Sends an S3 request as `user`, or anonymously if that is `None`."""
        if user:
            return sigv4.request(self.s3_address, method, path, *self.key_of(user), body, headers=headers)
        try:
            response = DIRECT.open(urllib.request.Request(f"http://{self.s3_address}{path}", body or None, method=method))
        except urllib.error.HTTPError as error:
            return error.code, error.read()
        return response.status, response.read()

    def assume_role(self, user: str, role: str, trust: str, permissions: str) -> Callable[[str, str], tuple[int, bytes]]:
        """Creates the role and assumes it. Returns a function that sends requests in that session."""
        self.key_of(user)
        for name, text in (("trust", trust), ("permissions", permissions)):
            (self.cluster.root / name).write_text(text)
        self.run("admin", "role", "add", role, "--trust", self.cluster.root / "trust")
        self.run("admin", "policy", "set", "--role", role, "permissions", self.cluster.root / "permissions")
        form = f"Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::000000000000:role/{role}&RoleSessionName=test"
        status, body = self.s3(user, "POST", "/", form.encode(), {"content-type": "application/x-www-form-urlencoded"})
        assert status == 200, body
        key, secret, token = (re.findall(f"<{field}>(.*?)<", body.decode())[0] for field in ("AccessKeyId", "SecretAccessKey", "SessionToken"))
        return lambda method, path: sigv4.request(self.s3_address, method, path, key, secret, headers={"x-amz-security-token": token})
