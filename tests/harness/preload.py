"""A library that is preloaded into a daemon, to move its clock in real time. Needs gcc."""

import pathlib
import sys
import time

from tests.harness.process import run

HERE = pathlib.Path(__file__).resolve().parent


class Clock:
    """A time of day that can be moved for each daemon while it runs (clock.c)."""

    def __init__(self, root, names):
        self.library = root / "clock.so"
        self.files = {name: root / f"{name}.clock" for name in names}

    def create(self):
        run("gcc", "-O2", "-shared", "-fPIC", "-o", self.library, HERE / "clock.c", "-ldl")
        for name in self.files:
            self.jump(name, 0)

    def try_out(self):
        """Raises an error unless a process with the preloaded library sees the shifted time."""
        name = next(iter(self.files))
        self.jump(name, 1_000_000)
        told = run(*self.launcher(name), sys.executable, "-c", "import time; print(time.time())").stdout
        self.jump(name, 0)
        if float(told) - time.time() < 500_000:
            raise RuntimeError("a process does not see the time that it is given")

    def launcher(self, name: str) -> list[str]:
        return ["env", f"LD_PRELOAD={self.library}", f"CLOCK_OFFSET_FILE={self.files[name]}"]

    def jump(self, name, seconds):
        """Makes the daemon's time of day wrong by `seconds` from now on. This replaces any earlier offset."""
        with self.files[name].open("r+b" if self.files[name].exists() else "wb") as file:
            file.write(int(seconds * 1e9).to_bytes(8, "little", signed=True))
