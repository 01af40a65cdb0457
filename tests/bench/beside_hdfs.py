"""CPU time and memory of Apache HDFS and of Ozonide over hdfs://, under Hadoop's NNBench and TestDFSIO.

  tests/bench/run beside-hdfs [--rounds 1] [--callers 4] [--oms 1] [--file-bytes 0] [--standalone] [-D KEY=VALUE] [ROW ...]

Starts one cluster after the other, each with three datanodes, three replicas and a process for each daemon, and runs the same client on it.
The figures are medians of the rounds. Both first get rounds to warm up, and the time of JIT compiler threads is not charged to HDFS.
By default Ozonide syncs file data and HDFS does not; -D dfs.datanode.synconclose=true or -D hdds.container.chunk.write.sync=false aligns them.
Needs a JDK 17 and Maven, and three times the written bytes on disk: 3 GB by default. Exit code 69 if the jars could not be downloaded.
"""

import argparse
import collections
import contextlib
import dataclasses
import os
import pathlib
import re
import signal
import statistics
import subprocess
import sys
from collections.abc import Iterator

from tests.bench.arguments import Parser
from tests.bench.cluster import temporary_clusters
from tests.bench.measure import HERE, cpu_seconds_of, resident_mib_of
from tests.harness.apache_hdfs import Client, Hdfs, HdfsWithStandby
from tests.harness.ozonide_hdfs import Ozonide

TASKS = 4
METADATA = ["create_write", "open_read", "rename", "delete"]
DATA = ["write", "read"]
# The groups of daemons, by the start of their names.
ROLES = {"namenode": "NameNode", "journal": "NameNode", "dn": "datanodes", "hdfs": "gateway", "om": "OM", "scm": "SCM"}


@dataclasses.dataclass
class Cost:
    """CPU seconds per file or GiB, by role, and the resident MiB of all daemons afterwards."""

    rounds: list[dict[str, float]] = dataclasses.field(default_factory=list)
    memory: float = 0

    def cpu(self, *roles: str) -> float:
        return statistics.median(sum(spent.get(role, 0) for role in roles) for spent in self.rounds)


class Jobs:
    """Runs the benchmarks in one JVM, and checks their reports."""

    def __init__(self, client: Client, options: argparse.Namespace) -> None:
        self.root, self.callers, self.file_bytes = client.root, options.callers, options.file_bytes
        self.files, self.megabytes = options.files // self.callers, options.megabytes // TASKS
        client.compile(HERE / "HadoopTools.java")
        with (self.root / "log").open("w") as log:
            self.jvm = subprocess.Popen(
                client.command("HadoopTools"), cwd=self.root, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )

    def close(self) -> None:
        self.jvm.kill()
        self.jvm.wait()

    def tool(self, report: pathlib.Path, expected: list[str], *words: object) -> None:
        report.unlink(missing_ok=True)
        print(*words, sep="\t", file=self.jvm.stdin, flush=True)
        code = next((line.strip() for line in self.jvm.stdout or [] if line.startswith("= ")), None)
        text = report.read_text() if report.exists() else ""
        if code != "= 0" or not all(f"{line}\n" in text for line in expected):
            raise RuntimeError(f"{' '.join(map(str, words))} failed:\n{text}{(self.root / 'log').read_text()[-3000:]}")

    def run(self, row: str, directory: str) -> float:
        """Returns how many files or GiB the job handled."""
        parallel = f"-Dmapreduce.local.map.tasks.maximum={self.callers if row in METADATA else TASKS}"
        if row in METADATA:
            words = ["-operation", row, "-baseDir", directory, "-maps", self.callers, "-numberOfFiles", self.files, "-startTime", 0]
            words += ["-blockSize", 128 << 20, "-replicationFactorPerFile", 3, "-bytesToWrite", self.file_bytes]
            words += ["-bytesPerChecksum", 512, "-readFileAfterOpen", str(self.file_bytes > 0).lower()]
            expected = [f"Successful file operations: {self.callers * self.files}", "# exceptions: 0"]
            self.tool(
                self.root / "NNBench_results.log", expected, "org.apache.hadoop.hdfs.NNBench", parallel, "-Dmapreduce.task.io.sort.mb=1", *words
            )
            return self.callers * self.files
        report = self.root / "TestDFSIO_results.log"
        words = [f"-Dtest.build.data={directory}", f"-{row}", "-nrFiles", TASKS, "-size", f"{self.megabytes}MB", "-resFile", report]
        self.tool(report, [f"Total MBytes processed: {TASKS * self.megabytes}"], "org.apache.hadoop.fs.TestDFSIO", parallel, *words)
        return TASKS * self.megabytes / 1024


def steps(rows: list[str], turn: int) -> Iterator[tuple[str, str, bool]]:
    """The jobs of a round: the row, its directory, and whether it is measured or only writes the files of later rows."""
    # NNBench deletes files by the names that they have before its rename.
    for place, (writer, *users) in enumerate([["create_write", "open_read", "rename"], ["create_write", "delete"], ["write", "read"]]):
        wanted = [row for row in users if row in rows]
        is_measured = writer in rows and users != ["delete"]
        if wanted or is_measured:
            yield writer, f"/bench/{turn}-{place}", is_measured
        yield from ((row, f"/bench/{turn}-{place}", True) for row in wanted)


def compiler_seconds(pid: int) -> float:
    """CPU time of a JVM's JIT compiler threads."""
    ticks = 0
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name, fields = (task / "stat").read_text().rsplit(")", 1)
            if " CompilerThre" in name:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def cpu_by_role(pids: dict[str, int]) -> dict[str, float]:
    seconds: dict[str, float] = collections.defaultdict(float)
    for name, pid in pids.items():
        seconds[ROLES[name.rstrip("0123456789")]] += cpu_seconds_of([pid]) - compiler_seconds(pid)
    return seconds


@contextlib.contextmanager
def profile(pids: dict[str, int], output: pathlib.Path | None) -> Iterator[None]:
    if output is None:
        yield
        return
    output.parent.mkdir(parents=True, exist_ok=True)
    output.with_suffix(".pids").write_text("".join(f"{pid} {name}\n" for name, pid in pids.items()))
    perf = subprocess.Popen(["perf", "record", "-q", "-g", "-F", "999", "-o", output, "-p", ",".join(map(str, pids.values()))])
    try:
        yield
    finally:
        perf.send_signal(signal.SIGINT)
        perf.wait()


def measure(servers: Hdfs | Ozonide, options: argparse.Namespace, warm_up: int, profiles: pathlib.Path | None) -> dict[str, Cost]:
    costs: dict[str, Cost] = collections.defaultdict(Cost)
    with contextlib.closing(Jobs(Client(servers.root / "client", f"hdfs://{servers.address}"), options)) as jobs:
        pids = {name: process.child.pid for name, process in servers.processes.items()}
        for turn in range(warm_up + options.rounds):
            is_warm, is_last = turn >= warm_up, turn == warm_up + options.rounds - 1
            for row, directory, is_measured in steps(options.rows, turn):
                with profile(pids, profiles / f"{row}.perf" if profiles and is_last and is_measured else None):
                    before = cpu_by_role(pids)
                    units = jobs.run(row, directory)
                    spent = {role: seconds - before[role] for role, seconds in cpu_by_role(pids).items()}
                figures = ", ".join(f"{role} {seconds:.2f} s" for role, seconds in spent.items())
                print(f"{type(servers).__name__.lower()}, {'round' if is_warm else 'warm-up'} {turn + 1}, {row}: {figures}", file=sys.stderr)
                if is_warm and is_measured:
                    costs[row].memory = resident_mib_of(list(pids.values()))
                    costs[row].rounds.append({role: seconds / units for role, seconds in spent.items()})
    return costs


def print_tables(options: argparse.Namespace, ours: dict[str, Cost], theirs: dict[str, Cost]) -> None:
    """The ratio compares all of Ozonide's daemons with those of HDFS that do the work."""
    parts, servers = ["gateway", "OM", "SCM", "datanodes"], ["NameNode", "datanodes"]
    for title, names, scale, rivals in (
        ("NNBench, CPU per file (µs)", METADATA, 1e6, servers if options.file_bytes else servers[:1]),
        ("TestDFSIO, CPU per GiB (ms)", DATA, 1e3, servers[1:]),
    ):
        if not (names := [name for name in names if name in options.rows]):
            continue
        header = [title, *parts, "Ozonide", "NameNode", "DataNodes", "Ratio", "Ozonide memory (MiB)", "HDFS memory (MiB)"]
        print(f"\n| {' | '.join(header)} |\n|---|{'--:|' * (len(header) - 1)}")
        for name in names:
            our, their = ours[name], theirs.get(name)
            cells = [f"{seconds * scale:.0f}" for seconds in [*map(our.cpu, parts), our.cpu(*parts)]]
            cells += [f"{their.cpu(role) * scale:.0f}" if their else "–" for role in servers]
            cells += [f"{our.cpu(*parts) / their.cpu(*rivals):.2f}" if their and their.cpu(*rivals) else "–"]
            cells += [f"{our.memory:.0f}", f"{their.memory:.0f}" if their else "–"]
            print(f"| `{name}` | {' | '.join(cells)} |")


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"some of: {' '.join(METADATA + DATA)}")
    parser.add_argument("--warm-up", type=int, default=3, help="earlier rounds on both (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=1, help="rounds that are counted (default: %(default)s)")
    parser.add_argument("--files", type=int, default=5000, help="files of an NNBench job (default: %(default)s)")
    parser.add_argument("--callers", type=int, default=TASKS, help="concurrent tasks of an NNBench job (default: %(default)s)")
    parser.add_argument("--file-bytes", type=int, default=0, help="size of NNBench's files, which `open_read` reads (default: %(default)s)")
    parser.add_argument("--oms", type=int, choices=(1, 3), default=1, help="with 3, HDFS has a standby and JournalNodes (default: %(default)s)")
    parser.add_argument("--megabytes", type=int, default=256, help="MiB of a TestDFSIO job (default: %(default)s)")
    parser.add_settings("-D", "a setting for the daemons of both")
    parser.add_argument("--standalone", action="store_true", help="measure `ozone hdfs` instead of the embedded gateways")
    parser.add_argument("--only-ours", action="store_true")
    parser.add_argument("--profile", type=pathlib.Path, metavar="DIRECTORY", help="record Ozonide's last round with perf, which adds CPU time")
    options = parser.parse_args()
    for row in set(options.rows) - set(METADATA + DATA):
        parser.error(f"no such row: {row}")
    if min(options.rounds, options.callers) < 1 or min(options.warm_up, options.file_bytes) < 0:
        parser.error("--rounds and --callers must be at least 1, and --warm-up and --file-bytes at least 0")
    if options.files < options.callers or options.megabytes < TASKS:
        parser.error(f"--files must be at least --callers, and --megabytes at least {TASKS}")
    options.rows = options.rows or METADATA + DATA
    settings, theirs = dict(options.settings), {}
    with temporary_clusters(options.ozone) as clusters:
        servers = clusters.start(Ozonide(clusters.binary, clusters.root, settings, ["hdfs"], options.oms, not options.standalone))
        ours = measure(servers, options, options.warm_up, options.profile)
    if not options.only_ours:
        with temporary_clusters(options.ozone) as clusters:
            theirs = measure(clusters.start((Hdfs if options.oms == 1 else HdfsWithStandby)(clusters.root, settings)), options, options.warm_up, None)
    print("Processor:", *re.findall(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())[:1])
    print_tables(options, ours, theirs)
