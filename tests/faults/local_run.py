"""`ozone local run` with the options that a test chooses, and with the configuration that it writes for its clients."""

import pathlib

from tests.harness.cluster import Cluster
from tests.harness.process import Process

READY = "Ctrl-C"


class LocalRun(Cluster):
    @property
    def data(self) -> pathlib.Path:
        return self.root / "data/local/cluster"

    @property
    def conf(self) -> pathlib.Path:
        return self.data / "conf"

    def launch(self, *options: object) -> Process:
        settings = [word for key, value in self.settings.items() for word in ("-D", f"{key}={value}")]
        return self.spawn("local", *settings, "local", "run", "--data-dir", str(self.data), *map(str, options))

    def start(self, *options: object) -> None:
        """Starts the cluster with three OMs and three SCMs."""
        (self.root / "local.log").touch()
        starts = self.log("local").count(READY)
        process = self.launch("--om", 3, "--scm", 3, *options)
        self.wait_for("ozone local run", lambda: self.log("local").count(READY) > starts, process)
