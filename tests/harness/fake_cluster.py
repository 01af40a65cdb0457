"""A cluster of one shell script, for the tests of the harness."""

import json

from tests.harness.cluster import Cluster
from tests.harness.clusters import Clusters

# Each call of `PROGRAM --config DIRECTORY admin fsck ...` prints and removes the first report. The last report stays for all further calls.
PROGRAM = """#!/bin/sh
[ "$1" = --config ] || exec sleep 600
head -n 1 "$2/reports" && sed -i '1{$!d}' "$2/reports"
"""


class Fake(Cluster):
    def __init__(self, clusters: Clusters) -> None:
        super().__init__(clusters.binary, clusters.root, {})
        self.answer_fsck({})

    @property
    def conf(self):
        return self.root

    def start(self) -> None:
        self.spawn("om1", "om")

    def answer_fsck(self, *reports: dict[str, object]) -> None:
        healthy = {"status": "HEALTHY", "complete": True, "inconsistencies": []}
        (self.root / "reports").write_text("".join(f"{json.dumps(healthy | report)}\n" for report in reports))

    def write_log(self, *lines: str) -> None:
        with (self.root / "om1.log").open("a") as log:
            print(*lines, sep="\n", file=log)
