"""Command lines of `ozone`, run by Java's client or by Ozonide's."""

import contextlib
import dataclasses
import pathlib
import random
import subprocess
import time
from collections.abc import Callable, Mapping

from tests.harness import clients
from tests.harness.clients import Answer
from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters

HERE = pathlib.Path(__file__).resolve().parent
MIB = 1 << 20
# The time limit from the start of the daemons until the first RATIS/THREE key can be written.
READY_SECONDS_MAX = 120
JVM_EXIT_SECONDS_MAX = 5
# What Everything.java uploads.
PARTS = (b"b" * (5 * MIB), b"c" * 1000)


@dataclasses.dataclass
class Shell:
    """A client, `java` or `ours`, with its working directory. Command lines are split at spaces."""

    name: str
    cluster: Cluster
    work: pathlib.Path
    call: Callable[[list[str], str], Answer]

    def attempt(self, line: str) -> Answer:
        try:
            return self.call(line.split(), "")
        except subprocess.TimeoutExpired as timeout:
            timeout.add_note((timeout.stderr or b"")[-3000:].decode(errors="replace"))
            raise

    def run(self, line: str, text: str = "", code: int = 0) -> str:
        """Asserts the exit code and a text on either stream. Returns the standard output."""
        answer = self.attempt(line)
        assert answer.code == code and text in answer.out + answer.err, self._describe(line, answer)
        return answer.out

    def fail(self, line: str, text: str = "") -> Answer:
        answer = self.attempt(line)
        assert answer.code != 0 and text in answer.out + answer.err, self._describe(line, answer)
        return answer

    def retry(self, line: str, seconds: float = READY_SECONDS_MAX, until: Callable[[Answer], object] = lambda answer: answer.code == 0) -> None:
        end = time.monotonic() + seconds
        while not until(answer := self.attempt(line)):
            assert time.monotonic() < end, f"timed out after {seconds} s: {self._describe(line, answer)}"
            time.sleep(0.5)

    def _describe(self, line: str, answer: Answer) -> str:
        return f"{self.name}: ozone {line}: exit code {answer.code}\n{answer.out[-1500:]}{answer.err[-3000:]}"

    def await_writable(self) -> None:
        """Waits until a key with three replicas can be written, and deletes it again."""
        (self.work / "probe").write_text("probe\n")
        for line in ("volume create probe", "bucket create probe/probe --layout OBJECT_STORE", "key put probe/probe/probe probe -t RATIS -r THREE"):
            self.retry(f"sh {line}", until=lambda answer: answer.code == 0 or "ALREADY_EXISTS" in answer.err)
        (self.work / "probe").unlink()
        for line in ("key delete probe/probe/probe", "bucket delete probe/probe", "volume delete probe"):
            self.run(f"sh {line}")

    def await_safe_mode_exit(self, seconds: float) -> None:
        self.retry("admin safemode status", seconds, lambda answer: "out of safe mode" in answer.out)

    def create_bucket(self, name: str) -> str:
        """Creates a volume and an OBJECT_STORE bucket of this name, and returns the path."""
        self.run(f"sh volume create {name}")
        self.run(f"sh bucket create {name}/{name} --layout OBJECT_STORE")
        return f"{name}/{name}"

    def random_file(self, name: str, size: int) -> bytes:
        """Writes a local file, whose content depends only on its name."""
        generator = random.Random(name)
        content = b"".join(generator.randbytes(min(size - at, 16 * MIB)) for at in range(0, size, 16 * MIB))
        (self.work / name).write_bytes(content)
        return content

    def read(self, key: str) -> bytes:
        (self.work / "back").unlink(missing_ok=True)
        self.run(f"sh key get {key} back")
        return (self.work / "back").read_bytes()

    def assert_content(self, key: str, expected: bytes) -> None:
        # The comparison is outside the assertion, because pytest would compute a diff of megabytes.
        is_equal = (found := self.read(key)) == expected
        assert is_equal, f"{self.name} reads other content from {key}: {len(found)} bytes, expected {len(expected)}"

    def s3_credentials(self) -> tuple[str, str]:
        access_key, secret = (line.split("=", 1)[1] for line in self.run("s3 getsecret").splitlines() if line.startswith("aws"))
        return access_key, secret

    def multipart_uploads(self, verb: str, volume: str, name: str, *buckets: str) -> None:
        """Runs Everything.java, since no command makes a multipart upload."""
        answer = clients.java(self.cluster.conf, str(HERE / "Everything.java"), verb, volume, name, *buckets, cwd=self.work)
        assert answer.code == 0, self._describe(f"Everything.java {verb}", answer)


def connect(clusters: Clusters, cluster: Cluster, name: str) -> Shell:
    """A client of the cluster. Java's client runs all commands in one JVM, which ends with `clusters`."""
    shell = connect_as(clusters, cluster, name)
    if name == "java":
        jvm = clients.JavaClient(cluster.conf, shell.work)
        clusters.callback(_end, jvm.process)
        shell.call = jvm
    return shell


def connect_as(
    clusters: Clusters, cluster: Cluster, name: str, environment: Mapping[str, str] | None = None, seconds: int = clients.COMMAND_SECONDS_MAX
) -> Shell:
    """A client that runs each command in a new process, for at most `seconds`. All clients of a test share their working directory."""
    if name == "java":
        clients.require_java()
    work = clusters.root / "work"
    work.mkdir(exist_ok=True)
    program = clients.JAVA if name == "java" else clusters.binary
    return Shell(name, cluster, work, clients.OwnClient(program, cluster.conf, work, environment, seconds))


def _end(jvm: subprocess.Popen[bytes]) -> None:
    """Ends the JVM, by force if necessary, because after a failure it may still be retrying a request."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        jvm.communicate(timeout=JVM_EXIT_SECONDS_MAX)
    jvm.kill()
    jvm.wait()
