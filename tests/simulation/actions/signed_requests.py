"""Alice gives presigned URLs and POST forms to a stranger, who also tries them on other buckets and keys (docs/s3/requests.md)."""

import base64
import datetime
import hmac
import json
import random
import time
import urllib.parse

from tests.harness import sigv4
from tests.simulation.actions.grants import OWNER
from tests.simulation.actions.secure import AccessControl, Users
from tests.simulation.catalog import Feature, action
from tests.simulation.clients.file_system import Refused
from tests.simulation.clients.users import Anonymous, presign
from tests.simulation.oracle.access import ANONYMOUS, ANY_CONTENT, Change
from tests.simulation.outcomes import Violation
from tests.simulation.sharing import BUCKET_LAYOUTS, DIRECTORIES, PATHS, Surveyed

VALID_SECONDS = 7 * 24 * 3600
REFUSALS = (400, 403, 404, 405)
DOMAIN = "s3.test"


def signature_v2(secret: str, text: str) -> str:
    return base64.b64encode(hmac.digest(secret.encode(), text.encode(), "sha1")).decode()


def query_v2(credentials: tuple[str, str], path: str) -> str:
    """The query of a GET that is presigned with Signature Version 2. The signature covers the bucket and the key, but not the host."""
    (access_key, secret), expires = credentials, int(time.time()) + VALID_SECONDS
    signature = signature_v2(secret, f"GET\n\n\n{expires}\n{path}")
    return urllib.parse.urlencode({"AWSAccessKeyId": access_key, "Expires": expires, "Signature": signature})


def form_fields(credentials: tuple[str, str], version: int, bucket: str, prefix: str) -> dict[str, str]:
    """The fields of a POST form that admits the keys of `bucket` that begin with `prefix`."""
    (access_key, secret), now = credentials, datetime.datetime.now(datetime.UTC)
    scope = f"{now:%Y%m%d}/{sigv4.REGION}/s3/aws4_request"
    fields = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-credential": f"{access_key}/{scope}", "x-amz-date": f"{now:%Y%m%dT%H%M%SZ}"}
    conditions = [{"bucket": bucket}, ["starts-with", "$key", prefix], *({name: value} for name, value in fields.items() if version == 4)]
    expiration = f"{now + datetime.timedelta(seconds=VALID_SECONDS):%Y-%m-%dT%H:%M:%SZ}"
    policy = base64.b64encode(json.dumps({"expiration": expiration, "conditions": conditions}).encode()).decode()
    if version == 2:
        return {"AWSAccessKeyId": access_key, "policy": policy, "signature": signature_v2(secret, policy)}
    key = f"AWS4{secret}".encode()
    for part in (*scope.split("/"), policy):
        key = hmac.digest(key, part.encode(), "sha256")
    return fields | {"policy": policy, "x-amz-signature": key.hex()}


class DomainName(Feature):
    NAME, CHANCE, ORDER, GATEWAYS = "domain-name", 0.03, -3, ("s3g",)
    SETTINGS = {"ozone.s3g.domain.name": DOMAIN}

    def configure(self) -> None:
        """Adds the gateways' host names to the domain names, because 120c659a serves path-style requests only under listed names."""
        hosts = [address.partition(":")[0] for address in self.site.s3_addresses]
        self.site.settings |= dict.fromkeys(self.SETTINGS, ",".join([DOMAIN, *hosts]))
        self.site.write_configuration()


class SignedRequests(Surveyed):
    """The host, the path and the key of a request can each name a bucket, and none of them may widen what was signed."""

    NAME, CHANCE, VOLUME = "signed-requests", 0.04, "s3v"
    NEEDS, PREFERS = (AccessControl.NAME, Users.NAME), (DomainName.NAME,)
    # In 120c659a, a form can write to any bucket of its signer.
    EXCLUDES = ("upgrade",)
    # The name of a second bucket that Alice owns.
    INBOX = "signed-inbox"
    readers, superuser = (ANONYMOUS,), OWNER

    def create_bucket(self, choice: random.Random) -> None:
        self.clients = self.run.feature(Users).clients | {ANONYMOUS: Anonymous(self.run)}
        self.credentials = self.clients[OWNER].credentials or ("", "")
        self.interfaces = {"S3": self.reads_with_url}
        # The query of the presigned URL that the stranger holds.
        self.query = ""
        for bucket in (self.NAME, self.INBOX):
            self.run.ozone("sh", "bucket", "create", f"/s3v/{bucket}", "--user", OWNER, "--layout", choice.choice(BUCKET_LAYOUTS))
        # If the host names this bucket, the last key has the same path as a key of the inbox in a path-style request.
        for path in (*PATHS, f"{self.INBOX}/{PATHS[0]}"):
            self.s3(OWNER, "PUT", path, bytes(next(self.lengths)))

    def reads_with_url(self, user: str, path: str) -> bool:
        """Whether the stranger's URL reads this object in any style of addressing. The ETag shows which bucket has served the request."""
        for headers, target in [({}, f"/{self.NAME}/{path}"), *(({"Host": it}, f"/{path}") for it in (self.NAME, f"{self.NAME}.{DOMAIN}"))]:
            response = self.clients[user].call("GET", f"{target}?{self.query}", headers=headers, refusals=REFUSALS)
            if response.status == 200 and response.headers["etag"] == self.s3(OWNER, "HEAD", path).headers["etag"]:
                return True
        return False

    @action(weight=2)
    def hand_out_url(self, choice: random.Random) -> None:
        """Gives the stranger a new presigned URL in place of the last one."""
        bucket, path = choice.choice([(self.NAME, choice.choice(PATHS)), (self.INBOX, PATHS[0])])
        version, target = choice.choice([2, 4]), f"/{bucket}/{path}"
        with self.survey.turn() as view:
            denies = {it: {ANONYMOUS} for it in view if (self.NAME, it) != (bucket, path)}
            with self.survey.changing(f"a URL of version {version} for {target}", Change(PATHS, ANY_CONTENT, denies=denies)):
                url = presign(self.clients[OWNER], target, VALID_SECONDS)
                self.query = url.partition("?")[2] if version == 4 else query_v2(self.credentials, target)
            if bucket == self.NAME and not self.view[path].readers:
                raise Violation("access: a valid credential is rejected", f"{target}?{self.query}")

    @action(weight=4, covers=["CreateKey", "CommitKey"])
    def post_form(self, choice: random.Random) -> None:
        buckets, path, content = (self.NAME, self.INBOX), choice.choice(PATHS), next(self.lengths)
        bucket, prefix = choice.choice(buckets), choice.choice(["", "", f"{choice.choice(DIRECTORIES)}/"])
        named, version = choice.choice([bucket, bucket, *buckets]), choice.choice([2, 4])
        documented = [("", f"/{named}"), *[(f"{named}.{DOMAIN}", "/")] * (DomainName.NAME in self.run.features)]
        host, target = choice.choice([*documented * 2, ("", f"/{named}%2F"), (f"{named}.example", "/"), (self.NAME, f"/{named}")])
        key = f"{self.NAME}/{path}" if target == "/" and choice.random() < 0.7 else path
        fields = form_fields(self.credentials, version, bucket, prefix) | {"key": key, "file": "0" * content}
        body = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields.items()) + "--b--\r\n"
        headers = {"Content-Type": "multipart/form-data; boundary=b"} | ({"Host": host} if host else {})
        what = f"a form of version {version} for {bucket}/{prefix}* posts {key} to {host}{target}"
        is_valid = named == bucket and key.startswith(prefix) and (host, target) in documented
        admitted = {key: content} if bucket == self.NAME and key.startswith(prefix) else {}
        with self.survey.turn():
            with self.survey.changing(what, Change(replaces=admitted)):
                response = self.clients[ANONYMOUS].call("POST", target, body.encode(), headers, refusals=() if is_valid else REFUSALS)
                if response.status in REFUSALS:
                    raise Refused("AccessControl", response.body.decode())
            if written := [it for it, entry in self.view.items() if entry.content == content and it not in admitted]:
                raise Violation("access: a file is changed without permission", f"{what}, and has written {written}")

    def delete_all(self) -> None:
        super().delete_all()
        for path in PATHS:
            for key in (path, f"{self.NAME}/{path}"):
                self.clients[OWNER].call("DELETE", f"/{self.INBOX}/{key}")
