"""A secure cluster without Kerberos: `ozone local run --secure`."""

import http.client
import os
import subprocess

from tests.harness import clients
from tests.harness.cluster import Local
from tests.harness.ports import HOST
from tests.interop import cases, doors

KEY_FILE = "ozonide.security.key.file"
KEY_BYTES = 100_000
COMMAND_SECONDS_MAX = 60
# What the ports of a local cluster have to ask for, by the ends of the names that it keeps them under.
KINDS = (
    ("certificate of a daemon", ("ratis-admin", "ratis-server", "replication", "om.ratis", "scm.ratis", "scm.grpc")),
    ("tls", ("ipc", "ratis", "om.grpc")),
    ("signature of s3", ("s3.http",)),
    ("ticket on http", ("http", "s3.pages")),
    ("hadoop rpc", ("rpc", "client", "datanode", "block", "security")),
)


class Secured(Local):
    """As its users start it."""

    def spawn(self, name, *words):
        return super().spawn(name, *words, "--secure")


class Keyed:
    """What people with keys get, and strangers do not."""

    def __init__(self, ozone, running, report, work):
        self.ozone, self.running, self.report, self.work = str(ozone), running, report, work

    def run(self, program, *words, **environment):
        return subprocess.run(
            [str(program), "--config", str(self.running.conf), *map(str, words)],
            cwd=self.work,
            capture_output=True,
            env=os.environ | environment,
            stdin=subprocess.DEVNULL,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )

    def expect(self, sentence, answer, succeeds=True, text=""):
        said = answer.stdout + answer.stderr
        self.report.check(f"keys: {sentence}", (answer.returncode == 0) == succeeds and text in said, f"{answer.returncode}: {said}")

    def judge(self, java):
        alice, source = self.work / "alice.keys", self.work / "source"
        own = self.running.root / "data" / "cluster.keys"
        cases.random_file(source, KEY_BYTES)
        self.expect("who runs the cluster writes", self.run(self.ozone, "fs", "-mkdir", "-p", f"ofs://{self.running.om}/vol/bucket"))
        self.expect("and lets alice in", self.run(self.ozone, "sh", "volume", "addacl", "-a", "user:alice:a[ACCESS],user:alice:a[DEFAULT]", "/vol"))
        self.expect("and into the bucket", self.run(self.ozone, "sh", "bucket", "addacl", "-a", "user:alice:a", "/vol/bucket"))
        self.expect("alice gets a key", self.run(self.ozone, "-D", f"{KEY_FILE}={own}", "keys", "give", "alice", "-o", alice))
        ask = lambda *words: self.run(self.ozone, "-D", f"{KEY_FILE}={alice}", *words)  # noqa: E731
        self.expect("alice writes", ask("sh", "key", "put", "/vol/bucket/key", source))
        self.expect("alice is no administrator", ask("admin", "safemode", "exit"), False, "alice@KEYS")
        open_client = ("-D", f"{KEY_FILE}=", "-D", "ozone.security.enabled=false")
        self.expect("nobody gets in without a key", self.run(self.ozone, *open_client, "sh", "volume", "list"), False, "not enabled")
        forged = self.work / "forged.keys"
        forged.write_text(alice.read_text().replace("alice", "root", 1))
        forged.chmod(0o600)
        self.expect("a key is good for one name", self.run(self.ozone, "-D", f"{KEY_FILE}={forged}", "sh", "volume", "list"), False)
        token, back = self.work / "keyed.token", self.work / "back"
        self.expect("alice gets a token", ask("sh", "token", "get", "-t", token))
        if java:
            back.unlink(missing_ok=True)
            job = {"HADOOP_TOKEN_FILE_LOCATION": str(token)}
            self.expect("the Java client reads with it", self.run(clients.JAVA, "sh", "key", "get", "/vol/bucket/key", back, **job))
            self.report.check("keys: what alice wrote", back.exists() and back.read_bytes() == source.read_bytes())
        self.secrets(ask("keys", "header").stdout)
        self.doors()

    def ports(self):
        lines = (self.running.root / "data" / "ports").read_text().splitlines()
        return {int(port): name for name, port in (line.split("=") for line in lines if "=" in line)}

    def secrets(self, header):
        """Who proves a name gets the secret of that name by HTTP."""
        port = next(port for port, name in self.ports().items() if name == "s3.pages")

        def ask(method, path):
            name, value = header.strip().split(": ", 1)
            connection = http.client.HTTPConnection(HOST, port, timeout=COMMAND_SECONDS_MAX)
            connection.request(method, path, headers={name: value, "Accept": "application/json"})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

        for sentence, method, path, status, text in (
            ("alice gets her S3 secret by HTTP", "PUT", "/secret", 200, '"awsAccessKey":"alice@KEYS"'),
            ("once", "PUT", "/secret", 400, "S3_SECRET_ALREADY_EXISTS"),
            ("and not bob's", "PUT", "/secret/bob", 403, "ozone.s3.administrators"),
            ("she revokes it", "DELETE", "/secret", 200, ""),
            ("once", "DELETE", "/secret/alice", 404, "S3_SECRET_NOT_FOUND"),
            ("the gateway counts its calls", "GET", "/prom", 200, "s3_gateway_metrics_get_key_success"),
        ):
            answer = ask(method, path)
            self.report.check(f"keys: {sentence}", answer[0] == status and text in answer[1], answer)

    def doors(self):
        names = self.ports()
        stranger = doors.make_stranger(self.work / "keyed.pem")
        for port in doors.opened(self.running.processes["local"].child.pid):
            name = names.get(port, "")
            kind = next((kind for kind, ends in KINDS if name.endswith(ends)), None)
            if self.report.check(f"keys: what port {port} ({name}) has to ask for is known", kind):
                is_closed, seen = doors.is_closed(kind, port, stranger)
                self.report.check(f"keys: port {port} ({name}) asks for: {kind}", is_closed, seen)
