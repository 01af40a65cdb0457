"""`AssumeRoleWithWebIdentity` with a small provider in this process. `tests/console/run keycloak` uses a real one."""

import base64
import http.server
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time

from tests.s3.principals import ARN, Case, allow, policy, unique


def encoded(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def openssl(*words, given=b""):
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout


class Provider(http.server.ThreadingHTTPServer):
    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Handler)
        self.directory, self.published, self.is_down = directory, ["first"], False
        self.name = f"127.0.0.1:{self.server_port}/realm"
        self.issuer = f"http://{self.name}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def key(self, name):
        if not (file := self.directory / name).exists():
            openssl("genrsa", "-out", file, "2048")
        return file

    def keys(self):
        moduli = {name: openssl("rsa", "-in", self.key(name), "-noout", "-modulus").decode().split("=")[1] for name in self.published}
        return {"keys": [{"kty": "RSA", "kid": name, "e": "AQAB", "n": encoded(bytes.fromhex(it))} for name, it in moduli.items()]}

    def token(self, key="first", header=None, **claims):
        usual = {"iss": self.issuer, "sub": "ann", "aud": "storage", "groups": ["staff"], "exp": int(time.time()) + 600}
        text = f"{encoded({'alg': 'RS256', 'kid': key} | (header or {}))}.{encoded(usual | claims)}"
        return f"{text}.{encoded(openssl('dgst', '-sha256', '-sign', self.key(key), given=text.encode()))}"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        issuer = self.server.issuer
        body = self.server.keys() if self.path.endswith("/keys") else {"issuer": issuer, "jwks_uri": f"{issuer}/keys"}
        self.send_response(503 if self.server.is_down else 200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


class WebIdentities(Case):
    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))

    def setUp(self):
        self.provider = self.enterContext(Provider(self.directory))
        self.addCleanup(self.provider.shutdown)
        self.federated = self.done("admin", "provider", "set", self.provider.issuer, "--audience", "storage").strip()
        self.bucket = self.add_bucket(self.add_user()[1], "ann/a", "bob/a")
        own = allow("s3:GetObject", f"{ARN}{self.bucket}/${{{self.provider.name}:sub}}/*")
        _, self.arn = self.add_role(self.trust(Condition={"ForAnyValue:StringEquals": {f"{self.provider.name}:groups": "staff"}}), own)

    def trust(self, **more):
        return policy({"Effect": "Allow", "Principal": {"Federated": self.federated}, "Action": "sts:AssumeRoleWithWebIdentity"} | more)

    def exchange(self, token):
        return self.client(None, "sts").assume_role_with_web_identity(RoleArn=self.arn, RoleSessionName="test", WebIdentityToken=token)["Credentials"]

    def test_the_aws_cli_needs_only_its_three_variables(self):
        (file := self.directory / unique("token")).write_text(self.provider.token() + "\n")
        variables = {"AWS_ROLE_ARN": self.arn, "AWS_WEB_IDENTITY_TOKEN_FILE": str(file), "AWS_ENDPOINT_URL": self.endpoint}
        aws = [sys.executable, "-m", "awscli", "s3", "cp", f"s3://{self.bucket}/ann/a", "-"]
        environment = variables | {"HOME": str(self.directory), "PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"}
        done = subprocess.run(aws, env=environment, capture_output=True, text=True, check=False)
        self.assertEqual(done.stdout, "ann/a", done.stderr)

    def test_a_subject_is_only_text(self):
        for subject in ("bob", "*", "ann/../bob", "${aws:username}", "root"):
            self.fails("AccessDenied", self.client(self.exchange(self.provider.token(sub=subject))).get_object, Bucket=self.bucket, Key="ann/a")

    def test_expired_foreign_and_unsigned_tokens_are_rejected(self):
        token = self.provider.token
        self.fails("ExpiredTokenException", self.exchange, token(exp=int(time.time()) - 5))
        self.fails("AccessDenied", self.exchange, token(groups=["guests"]))
        unsigned = token(header={"alg": "none"}).rsplit(".", 1)[0] + "."
        forged = token("other", {"kid": "first"})
        for wrong in (
            token(aud="mail"),
            token(iss="https://other.example"),
            token("other"),
            forged,
            token(header={"alg": "HS256"}),
            unsigned,
            "none",
        ):
            self.fails("InvalidIdentityToken", self.exchange, wrong)

    def test_a_new_key_works_at_once_and_the_known_ones_during_an_outage(self):
        self.exchange(self.provider.token())
        self.provider.published = ["second"]
        self.exchange(self.provider.token("second"))
        self.provider.is_down = True
        self.fails("IDPCommunicationError", self.exchange, self.provider.token("other"))
        self.exchange(self.provider.token("second"))

    def test_given_keys_need_no_provider(self):
        self.provider.is_down = True
        self.done("admin", "provider", "set", self.provider.issuer, "--audience", "storage", "--jwks", "-", given=json.dumps(self.provider.keys()))
        self.exchange(self.provider.token())

    def test_sessions_end_with_their_provider(self):
        session = self.exchange(self.provider.token())
        self.done("admin", "provider", "remove", self.provider.issuer)
        self.fails("InvalidIdentityToken", self.exchange, self.provider.token())
        self.done("admin", "provider", "set", self.provider.issuer, "--audience", "storage")
        self.assert_revoked(session)

    def test_a_trust_policy_must_not_admit_every_token(self):
        self.assertIn("admits every token", self.command("admin", "role", "add", unique("role"), "--trust", "-", given=self.trust()).stderr)
