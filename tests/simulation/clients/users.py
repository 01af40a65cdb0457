"""Commands of users, who may be refused, and S3 requests with other credentials than an access key."""

import contextlib
import datetime
import re
import signal
import subprocess
import time
import urllib.parse
from collections.abc import Mapping

from tests.harness import sigv4
from tests.lockstep import control
from tests.simulation.clients.file_system import Refused, logged_request
from tests.simulation.clients.s3 import S3
from tests.simulation.outcomes import Failed
from tests.simulation.run import Run
from tests.simulation.site import COMMAND_SECONDS_MAX

REFUSALS = {
    "AccessControl": r"PERMISSION_DENIED|ACCESS_DENIED|Permission denied|doesn't have \w+ permission|not the owner|super ?user|not belong",
    "FileNotFound": r"NOT_FOUND|No such file|does not exist",
    "Conflict": r"ALREADY_EXISTS|exists|are identical|subdirectory of itself|being restored",
}


def error_of(output: bytes, refusals: Mapping[str, str] = REFUSALS) -> Exception:
    text = output.decode(errors="replace").strip()[-500:]
    return next((Refused(kind, text) for kind, pattern in refusals.items() if re.search(pattern, text)), Failed(text))


def command(run: Run, user: str | None, *words: object, input: bytes = b"", refusals: Mapping[str, str] = REFUSALS, writes: int = 1) -> bytes:
    with logged_request(run, f"{user or 'the administrator'}: ozone {' '.join(map(str, words))}", writes=writes):
        done = run.site.command(*words, user=user, input=input)
        if done.returncode:
            raise error_of(done.stderr or done.stdout, refusals)
    return done.stdout


class SteppedCommand(contextlib.AbstractContextManager["SteppedCommand"]):
    """A command that can be stopped between its requests. If it has not finished at the end of the `with` block, it is killed."""

    def __init__(self, run: Run, user: str | None, *words: object) -> None:
        self.run, self.what = run, f"{user or 'the administrator'}: ozone {' '.join(map(str, words))}"
        line, environment = run.site.command_line(*words, user=user)
        self.began = time.monotonic()
        self.child = subprocess.Popen(line, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)

    def advance(self, sends: int) -> bool:
        """Lets the command run until its `sends`th next send, and stops it there. Returns False if it has not got that far."""
        self.child.send_signal(signal.SIGCONT)
        return self.child.poll() is None and control.stop_at(self.child.pid, "send", sends, timeout=1)

    def finish(self) -> None:
        self.child.send_signal(signal.SIGCONT)
        _, errors = self.child.communicate(timeout=COMMAND_SECONDS_MAX)
        # After a fault the latency is not judged, because the fault prolongs the stops until the command's own timeouts can expire.
        with contextlib.nullcontext() if self.run.latency.since(self.began) else logged_request(self.run, self.what):
            if self.child.returncode:
                raise error_of(errors)

    def __exit__(self, *_: object) -> None:
        self.child.kill()
        self.child.wait()


def printed_key(output: bytes) -> tuple[str, str]:
    """The access key and the secret in the `export` lines that a command has printed."""
    key, secret = re.findall(r"AWS_(?:ACCESS_KEY_ID|SECRET_ACCESS_KEY)='?([^'\s]+)", output.decode())
    return key, secret


class Anonymous(S3):
    def sign(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Mapping[str, str]:
        return headers


class Session(S3):
    """An S3 client with temporary credentials."""

    def __init__(self, run: Run, credentials: tuple[str, str], token: str) -> None:
        super().__init__(run, credentials, run.site.s3_addresses[-1])
        self.token = token

    def sign(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> Mapping[str, str]:
        return super().sign(method, path, body, {**headers, "x-amz-security-token": self.token})


def presign(signer: S3, path: str, seconds: int) -> str:
    """The path and query of a presigned GET that is valid for `seconds`."""
    access_key, secret = signer.credentials or signer.run.site.s3_credentials
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    scope = f"{now[:8]}/{sigv4.REGION}/s3/aws4_request"
    fields = {"Algorithm": "AWS4-HMAC-SHA256", "Credential": f"{access_key}/{scope}", "Date": now, "Expires": seconds, "SignedHeaders": "host"}
    fields |= {"Security-Token": signer.token} if isinstance(signer, Session) else {}
    query = urllib.parse.urlencode({f"X-Amz-{name}": value for name, value in sorted(fields.items())})
    canonical = "\n".join(("GET", path, query, f"host:{signer.run.site.s3_address}\n", "host", "UNSIGNED-PAYLOAD"))
    return f"{path}?{query}&X-Amz-Signature={sigv4.signature(secret, now, scope, canonical)}"
