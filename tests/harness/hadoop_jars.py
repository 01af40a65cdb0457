"""The jars of a Hadoop client with Ozone's file systems, as java/hadoop-client.xml names them."""

import hashlib
import os
import pathlib
import shutil
import subprocess
import sys
import time

from tests.harness.clients import JAVA_SOURCES
from tests.harness.prerequisites import exclusive

CLIENT_POM = JAVA_SOURCES / "hadoop-client.xml"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "ozonide-contract"


def class_path(pom: pathlib.Path = CLIENT_POM, profile: str = "") -> str | None:
    """The class path of a POM, which Maven resolves once. Returns None if the jars cannot be downloaded."""
    known = CACHE / f"{profile or 'classpath'}-{hashlib.sha256(pom.read_bytes()).hexdigest()[:16]}"
    with exclusive(known):
        for wait in (5, 10, 0):
            if known.exists():
                return known.read_text().strip()
            if not shutil.which("mvn"):
                print("failed to resolve the jars: Maven is not installed", file=sys.stderr)
                break
            done = subprocess.run(
                [
                    "mvn",
                    "-q",
                    "-B",
                    "-f",
                    str(pom),
                    *([f"-P{profile}"] if profile else []),
                    "dependency:build-classpath",
                    f"-Dmdep.outputFile={known}",
                ],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
            )
            if done.returncode:
                print(f"failed to resolve the jars:\n{(done.stdout + done.stderr)[-1500:]}", file=sys.stderr)
                time.sleep(wait)
    return None
