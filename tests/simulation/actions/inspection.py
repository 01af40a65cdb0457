"""The read-only commands, run during everything else. None may panic or hang, and without a disturbance each has to succeed."""

import json
import random
import re
import shlex
import subprocess
import tempfile
import time

from tests.lockstep.launch import WORK
from tests.simulation.catalog import Feature, action
from tests.simulation.outcomes import Failed, Inapplicable, Violation
from tests.simulation.site import kind

KEY = "/inspection/bucket/directory/key"
LOGS = WORK / "audit"
SECONDS_MAX = 60
PANICKED = 101
# Each subcommand with its arguments. Those in brackets are optional, and `|` separates alternatives.
ONLINE = {
    "admin archive status": "",
    "admin recovery status": "",
    "admin om roles": "[--json|--table]",
    "admin om finalizationstatus": "",
    "admin om list-open-files": "[--json] [--show-deleted] [--length=1]",
    "admin scm roles": "[--json|--table]",
    "admin scm finalizationstatus": "",
    "admin scm deletedBlocksTxn summary": "",
    "admin safemode status": "",
    "admin replicationmanager status": "",
    "admin containerbalancer status": "[--verbose]",
    "admin container list": "[--all|--count=2] [--state=CLOSED]",
    "admin container info": "[--json|--explain|--keys] {container}",
    "admin container report": "[--json]",
    "admin datanode list": "[--json] [--most-used|--node-state=HEALTHY]",
    "admin datanode status decommission": "[--explain]",
    "admin datanode usageinfo": "--most-used|--least-used [--json]",
    "admin datanode diskbalancer status": "--in-service-datanodes [--json]",
    "admin datanode diskbalancer report": "--in-service-datanodes [--json]",
    "admin pipeline list": "[--json|--explain]",
    "admin namespace summary": "/|/s3v|/inspection/bucket",
    "admin namespace du": "/|/s3v|/inspection/bucket [--file] [--replica]",
    "admin namespace quota": "/|/s3v|/inspection/bucket",
    "admin namespace dist": "/|/s3v|/inspection/bucket",
    "admin printTopology": "[--order] [--full]",
    "admin fsck": "/inspection [--json]",
    "debug replicas verify": "--checksums|--block-existence|--container-state /inspection",
    "debug replicas chunk-info": KEY,
    "debug version": "",
    "getconf confKey": "fs.defaultFS",
    "getconf ozonemanagers": "",
    "getconf storagecontainermanagers": "",
    "daemonlog getlevel": "{web} root",
    "version": "",
}
DATABASE = {
    "debug ldb list_column_families": "--db={database}",
    "debug ldb scan": "--db={database} --cf={table} [--count|--compact]",
    "debug ldb value-schema": "--db={database} --cf={table}",
}
SEGMENT = {"debug ratis parse": "--segment-path={segment} --role={role}"}
NAMESPACE = {
    "debug om container-key-mapping": "--db={database} --containers={container} [--in-progress]",
    "debug om prefix": "--db={database} --volume=inspection --bucket=bucket --path=directory",
}
CONTAINERS = {"debug datanode container list": "", "debug datanode container inspect": ""}
REPLICA = {"debug datanode container info": "--container={container}", "debug datanode container export": "--container={container} --dest={scratch}"}
AUDIT = ["debug auditparser load", "debug auditparser template", "debug auditparser query"]
CONTAINER_LOGS = {
    "debug log container parse": "--db={database} --path={logs}",
    "debug log container info": "--db={database} {container}",
    "debug log container list": "--db={database} --health=UNHEALTHY|--lifecycle=CLOSED",
    "debug log container duplicate-open": "--db={database}",
}
TABLES = {"om": ("keyTable", "fileTable", "openFileTable", "deletedTable", "snapshotInfoTable"), "scm": ("containers", "pipelines", "deletedBlocks")}
# These errors are expected, because a segment may be read while it is being written, and an open replica cannot be exported.
# A replica may fail a check long after a fault, which is for the end of the run to judge.
REFUSALS = re.compile(r'log_inprogress.*(is torn|No such file)|export.*(OPEN|CLOSING)|replicas verify.*"pass" ?: ?false', re.DOTALL)


class Inspection(Feature):
    NAME, CHANCE = "inspection", 0.15

    def start(self) -> None:
        self.run.ozone("fs", "-mkdir", "-p", KEY.rsplit("/", 1)[0])
        self.run.ozone("fs", "-put", "-", KEY, input=bytes(100_000))
        self.container = json.loads(self.run.ozone("sh", "key", "info", KEY))["ozoneKeyLocations"][0]["containerID"]
        # The OM needs a moment to flush the key to its database, which the offline commands read.
        time.sleep(1)

    def inspect(self, choice: random.Random, name: str | None, commands: dict[str, str], **values: object) -> None:
        for command, arguments in commands.items():
            words = shlex.split(arguments.format_map({"container": self.container} | values))
            chosen = [choice.choice(word.strip("[]").split("|")) for word in words if not word.startswith("[") or choice.random() < 0.5]
            self.execute(name, *command.split(), *chosen)

    def execute(self, name: str | None, *words: str) -> str:
        site, began, what = self.site, time.monotonic(), " ".join(words)
        self.run.log(f"{name or 'client'}$ ozone {what}")
        command = [*(site.launcher(name) if name else []), site.binary, *site.config(name or "client"), *words]
        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", timeout=SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired:
            done = subprocess.CompletedProcess(command, 124, "", f"timed out after {SECONDS_MAX} s")
        details = f"{what}: exit code {done.returncode}: {done.stdout[-500:]}{done.stderr[-1000:]}"
        if done.returncode == PANICKED or "panicked at" in done.stderr:
            raise Violation("truth: a command panics", details)
        if done.returncode and not REFUSALS.search(details):
            if self.run.latency.since(began):
                raise Failed(details)
            raise Violation("truth: a read-only command fails", details)
        if "--json" in words:
            json.loads(done.stdout)
        return done.stdout

    @action(weight=3, covers=[*ONLINE, "ListContainerKeys"])
    def ask(self, choice: random.Random) -> None:
        web = self.site.http_address(choice.choice(self.site.managers))
        self.inspect(choice, None, dict(choice.sample(list(ONLINE.items()), 3)), web=web)

    def choose_daemon(self, choice: random.Random, names: list[str]) -> str:
        """Chooses the daemon on whose machine a command runs. No fault may be in progress, because it could hit the command too."""
        if self.run.faulty_machines:
            raise Inapplicable
        return choice.choice(names)

    @action(covers=[*DATABASE, *NAMESPACE])
    def read_database(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice, self.site.managers)
        commands = dict(choice.sample(list((DATABASE | (NAMESPACE if kind(name) == "om" else {})).items()), 2))
        self.inspect(choice, name, commands, database=self.site.metadata(name) / f"{kind(name)}.db", table=choice.choice(TABLES[kind(name)]))

    @action(weight=0.5, covers=SEGMENT)
    def read_raft_log(self, choice: random.Random) -> None:
        name = self.choose_daemon(choice, self.site.managers + self.site.datanodes)
        role = kind(name).replace("dn", "datanode")
        if not (segments := sorted(self.site.metadata(name).glob(f"{role}.ratis/*/current/log_*"))):
            raise Inapplicable
        self.inspect(choice, name, SEGMENT, segment=choice.choice(segments), role=role)

    @action(weight=0.5, covers=[*CONTAINERS, *REPLICA])
    def read_containers(self, choice: random.Random) -> None:
        self.inspect(choice, name := self.choose_daemon(choice, self.site.datanodes), CONTAINERS)
        if any(self.site.data(name).glob(f"hdds/hdds/*/current/*/{self.container}")):
            with tempfile.TemporaryDirectory() as scratch:
                self.inspect(choice, name, REPLICA, scratch=scratch)

    def delete_all(self) -> None:
        self.run.ozone("fs", "-rm", "-skipTrash", KEY)


class Audit(Feature):
    NAME, CHANCE, NEEDS = "audit", 0.05, ("inspection",)
    SETTINGS = {"ozonide.audit.dir": LOGS}

    @action(covers=AUDIT)
    def query_audit_log(self, choice: random.Random) -> None:
        execute = self.run.feature(Inspection).execute
        with tempfile.TemporaryDirectory() as scratch:
            parser = ["debug", "auditparser", f"{scratch}/audit.db"]
            execute(None, *parser, "load", *map(str, sorted(LOGS.glob("om-audit-*.log*"))))
            execute(None, *parser, "template", choice.choice(["top5users", "top5cmds"]))
            if "SUCCESS" not in execute(None, *parser, "query", "select result from audit where op = 'CREATE_VOLUME' and params like '%inspection%'"):
                raise Violation("truth: the audit log lacks a request", "the creation of /inspection")

    @action(covers=CONTAINER_LOGS)
    def query_container_logs(self, choice: random.Random) -> None:
        with tempfile.TemporaryDirectory() as scratch:
            self.run.feature(Inspection).inspect(choice, None, CONTAINER_LOGS, database=f"{scratch}/containers.db", logs=LOGS)
