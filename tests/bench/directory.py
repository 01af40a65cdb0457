"""A directory of small files, up and down with one command, beside a copy on the same disk and beside Java Ozone.

  tests/bench/run directory [--files 100000] [--java-files 2000]

Files have 4 KB, a thousand in a folder. Every row finds them in the page cache and ends with `sync`, and what comes back is compared.
Java's `ozone fs` against the published daemons gets fewer files, since it copies one at a time; its time is worked out for the whole number.
"""

import os
import pathlib
import subprocess
import tempfile
import time

from tests.bench.arguments import Parser
from tests.bench.cluster import running
from tests.bench.measure import children_seconds, cpu_seconds
from tests.harness.clients import JAVA

FILE_BYTES = 4096
FOLDER_FILES = 1000


def make(directory: pathlib.Path, files: int) -> pathlib.Path:
    for number in range(files):
        folder = directory / f"folder{number // FOLDER_FILES}"
        if number % FOLDER_FILES == 0:
            folder.mkdir(parents=True)
        (folder / f"file{number}").write_bytes(os.urandom(FILE_BYTES))
    return directory


def timed(source: pathlib.Path, *command: object) -> tuple[float, float]:
    """Seconds until the command is done and all is on the disk, and its CPU time."""
    if source in command:
        # A machine that takes idle pages away would have the later rows read the disk.
        for file in source.glob("*/*"):
            file.read_bytes()
    os.sync()
    began, cpu = time.monotonic(), children_seconds()
    subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, check=True)
    os.sync()
    return time.monotonic() - began, children_seconds() - cpu


def measure(ozone: pathlib.Path, binary: pathlib.Path, source: pathlib.Path, scale: float, copy: float) -> None:
    with running(ozone, {}, program=binary) as cluster:
        root, url = cluster.root, f"ofs://{cluster.om}/vol/bucket"
        if binary == JAVA:
            rows = {"Java: fs -put": ["fs", "-put", source, f"{url}/a"], "Java: fs -get": ["fs", "-get", f"{url}/a", root / "back"]}
        else:
            rows = {
                "fs -put": ["fs", "-put", source, f"{url}/a"],
                "fs -get": ["fs", "-get", f"{url}/a", root / "back"],
                "sh key put -R": ["sh", "key", "put", "-R", "/vol/bucket/b", source],
                "sh key get -R": ["sh", "key", "get", "-R", "/vol/bucket/b", root / "back-by-sh"],
            }
        cluster.run("fs", "-mkdir", "-p", url)
        for name, words in rows.items():
            before = cpu_seconds(cluster)
            seconds, client = (scale * figure for figure in timed(source, binary, "--config", cluster.conf, *words))
            daemons = scale * (cpu_seconds(cluster) - before)
            print(f"| {name} | {seconds:.1f} s | {seconds / copy:.1f} | {client:.1f} s, {daemons:.1f} s |", flush=True)
        for back in root.glob("back*"):
            subprocess.run(["diff", "-rq", source, back], check=True)


def main() -> None:
    parser = Parser(__doc__)
    parser.add_argument("--files", type=int, default=100_000)
    parser.add_argument("--java-files", type=int, default=2000, help="0: without Java Ozone")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="directory-") as work:
        root = pathlib.Path(work)
        source = make(root / "source", options.files)
        copies = sorted(timed(source, "cp", "-r", source, root / f"copy{turn}") for turn in range(3))
        copy, cpu = copies[1]
        print("| | time | times cp | CPU time of client, daemons |\n|---|---|---|---|")
        print(f"| cp -r, of three | {copy:.1f} s ({copies[0][0]:.1f} to {copies[2][0]:.1f}) | 1 | {cpu:.1f} s |", flush=True)
        measure(options.ozone, options.ozone, source, 1, copy)
        if options.java_files:
            measure(options.ozone, JAVA, make(root / "fewer", options.java_files), options.files / options.java_files, copy)
