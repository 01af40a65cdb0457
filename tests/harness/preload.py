"""Libraries that are preloaded into a daemon, to inject I/O errors and to move its clock. Needs gcc."""

import os
import pathlib
import sys
import time

from tests.harness.process import run

HERE = pathlib.Path(__file__).resolve().parent


class Errors:
    """Errors of input and output below a directory of a daemon, while it runs (errors.c)."""

    VARIABLE = "TORTURE_ERRORS"
    # Larger than any path, with the word before it.
    CONTROL_BYTES = 4096

    def __init__(self, root, names):
        self.library = root / "errors.so"
        self.files = {name: root / f"{name}.errors" for name in names}

    def create(self):
        run("gcc", "-O2", "-shared", "-fPIC", "-o", self.library, HERE / "errors.c", "-ldl")
        for file in self.files.values():
            file.write_bytes(bytes(self.CONTROL_BYTES))

    def try_out(self):
        """Whether a process meets them, and only where they are."""
        name = next(iter(self.files))
        here = self.library.parent
        for below, fails in ((here, True), (here / "elsewhere", False)):
            self.begin(name, below, "all")
            write = f"open({str(here / 'probe')!r}, 'w').write('x')"
            told = run(*self.launcher(name), sys.executable, "-c", write, check=False)
            self.end(name)
            if (told.returncode != 0) != fails:
                raise RuntimeError(f"a process does not meet the errors that it is given: {told.stderr}")

    def close(self):
        pass

    def launcher(self, name: str) -> list[str]:
        return preloading(name, self)

    def begin(self, name, below, what):
        """`what`: `writes`, or `all`."""
        path = os.fsencode(below)
        with self.files[name].open("r+b") as file:
            file.seek(1)
            file.write(path + bytes(self.CONTROL_BYTES - 1 - len(path)))
            file.flush()
            file.seek(0)
            file.write(b"w" if what == "writes" else b"a")

    def end(self, name):
        with self.files[name].open("r+b") as file:
            file.write(b"\0")


class Clock:
    """A time of day that can be moved for each daemon while it runs (clock.c)."""

    VARIABLE = "TORTURE_CLOCK"

    def __init__(self, root, names):
        self.library = root / "clock.so"
        self.files = {name: root / f"{name}.clock" for name in names}

    def create(self):
        run("gcc", "-O2", "-shared", "-fPIC", "-o", self.library, HERE / "clock.c", "-ldl")
        for name in self.files:
            self.jump(name, 0)

    def try_out(self):
        """Whether a process follows."""
        name = next(iter(self.files))
        self.jump(name, 1_000_000)
        told = run(*preloading(name, self), sys.executable, "-c", "import time; print(time.time())").stdout
        self.jump(name, 0)
        if float(told) - time.time() < 500_000:
            raise RuntimeError("a process does not see the time that it is given")

    def close(self):
        pass

    def jump(self, name, seconds):
        """The time of day is off by this much from now on."""
        with self.files[name].open("r+b" if self.files[name].exists() else "wb") as file:
            file.write(int(seconds * 1e9).to_bytes(8, "little", signed=True))


def preloading(name: str, *parts: Clock | Errors) -> list[str]:
    """Starts a daemon with all these libraries. They share one LD_PRELOAD, since a second would replace the first."""
    libraries = ":".join(str(part.library) for part in parts)
    return ["env", f"LD_PRELOAD={libraries}", *(f"{part.VARIABLE}={part.files[name]}" for part in parts)] if parts else []
