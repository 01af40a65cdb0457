"""Short runs of the benchmarks of every interface, from which `tools/package --pgo` learns which code is hot.

Code that these runs do not reach is optimized for size, so add a new hot path here. Needs a JDK 17, Maven and Go.
"""

import os
import shutil
import subprocess
import sys
import tempfile

from tests.bench.arguments import Parser, program
from tests.bench.measure import HERE

LOADS = (
    "beside-hdfs --only-ours --files 1500 --megabytes 128",
    "beside-hdfs --only-ours --files 300 --megabytes 64 --standalone --oms 3 --callers 8 --file-bytes 10240",
    "s3 {s3_client}",
    "beside-java --only-ours --quick --rounds 1",
    "namespace --only-ours --quick fso/LOOKUP_FILE fso/LIST_STATUS fso/LIST_STATUS_LIGHT",
    "erasure-coding keys --rounds 1",
)
OPTIONAL_LOADS = {"secure": ("krb5kdc", "kadmin.local", "kinit"), "block-volumes --only throughput --megabytes 64 --rounds 1": ("fio", "nbdkit")}


def main() -> None:
    parser = Parser(__doc__, with_ozone=False)
    parser.add_argument("ozone", type=program, help="the instrumented binary")
    ozone = parser.parse_args().ozone
    with tempfile.TemporaryDirectory() as work:
        s3_client = f"{work}/s3-load"
        subprocess.run(["go", "build", "-o", s3_client, HERE / "s3_load.go"], check=True)
        for load in (*LOADS, *OPTIONAL_LOADS):
            if missing := [tool for tool in OPTIONAL_LOADS.get(load, ()) if not shutil.which(tool, path=f"{os.environ['PATH']}:/usr/sbin")]:
                print(f"training: skipped `{load}`, which needs {', '.join(missing)}", file=sys.stderr)
                continue
            print(f"training: {load}", file=sys.stderr, flush=True)
            name, *words = (word.format(s3_client=s3_client) for word in load.split())
            if code := subprocess.run([HERE / "run", name, "--ozone", ozone, *words], stdout=sys.stderr, check=False).returncode:
                sys.exit(f"training: {name} failed with exit code {code}")
