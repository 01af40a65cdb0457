"""The owner of a test's clusters, and the checks that each of them must pass after the test."""

import contextlib
import json
import pathlib
import time
from typing import Any, TypeVar

from tests.harness import logs
from tests.harness.cluster import Cluster
from tests.harness.options import Options

C = TypeVar("C", bound=Cluster)
FINDINGS_SHOWN_MAX = 5


class Clusters(contextlib.ExitStack):
    """Owns the clusters of a test. On exit it kills the daemons before it releases what they use: mounts, namespaces, a KDC."""

    def __init__(self, options: Options) -> None:
        super().__init__()
        self.options = options
        self.binary, self.root = options.binary, options.root
        self._clusters: list[Cluster] = []

    def directory(self, name: str) -> pathlib.Path:
        """Creates a directory below `root`. Every cluster of a test except the first needs its own."""
        (self.root / name).mkdir()
        return self.root / name

    def add(self, cluster: C) -> C:
        """Takes over a cluster that has not been started yet."""
        if self.options.settings:
            cluster.configure_all(self.options.settings)
        self._clusters.append(cluster)
        return cluster

    def start(self, cluster: C) -> C:
        self.add(cluster).start()
        return cluster

    def check_and_stop(self) -> list[str]:
        """Returns what is wrong. All clusters are checked before any is stopped, since one may depend on another."""
        problems = []
        for cluster in self._clusters:
            try:
                cluster.check_alive()
            except AssertionError as death:
                problems.append(str(death))
            else:
                problems += _fsck_problems(cluster, self.options.patience)
        for cluster in reversed(self._clusters):
            try:
                cluster.stop()
            except RuntimeError as error:
                problems.append(str(error))
        return problems + self.log_problems()

    def log_problems(self) -> list[str]:
        problems = []
        for cluster in self._clusters:
            if defects := logs.defects(cluster.root):
                problems.append(f"panics or diverged replicas in {cluster.root}:\n{logs.summarize(defects)}")
            if errors := logs.unexpected_errors(cluster.root, cluster.expected_errors):
                problems.append(f"errors in {cluster.root} that the test has not declared with expect_errors():\n{logs.summarize(errors)}")
        return problems

    def __exit__(self, *exception: Any) -> bool | None:
        for cluster in self._clusters:
            self.callback(cluster.kill)
        return super().__exit__(*exception)


def _fsck_problems(cluster: Cluster, patience: float) -> list[str]:
    if cluster.reason_to_skip_fsck:
        print(f"fsck skipped: {cluster.reason_to_skip_fsck}")
        return []
    if not cluster.processes:
        return [f"failed to run fsck: the cluster in {cluster.root} is down; start it again, or call skip_fsck()"]
    return [problem for options in cluster.fsck_options() if (problem := fsck_problem(cluster, options, patience))]


def fsck_problem(cluster: Cluster, options: list[str], patience: float) -> str | None:
    """Returns what fsck finds wrong, if anything.

    Under-replicated and unreferenced blocks do not count, because their repair or deletion may still be in flight."""
    end = time.monotonic() + patience
    while True:
        try:
            report = cluster.fsck(*options, seconds=patience)
        except RuntimeError as error:
            problem = str(error)
        else:
            is_final = report["complete"] or not cluster.supports_complete_fsck()
            if is_final and report["status"] != "MISSING" and not report["inconsistencies"]:
                return None
            findings = {key: value[:FINDINGS_SHOWN_MAX] if isinstance(value, list) else value for key, value in report.items() if value}
            problem = f"fsck reports {report['status']}: {json.dumps(findings, indent=2)}"
            if is_final:
                return problem
        # fsck is retried, because after a restart there may be no leader yet, or SCM may be in safe mode.
        if time.monotonic() > end:
            return problem
        time.sleep(1)
