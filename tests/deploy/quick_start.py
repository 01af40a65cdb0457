"""The shell blocks of the README and the quick start, in one shell per page, with a new home directory."""

import os
import re
from pathlib import Path

from tests.deploy.programs import ROOT, install_hadoop, python_programs, run
from tests.harness import hosts, invariants

# `.ci/run` has built the binary and runs the tests itself. A cluster gets a terminal of its own, and the user waits for its banner.
PRELUDE = r"""
set -euxo pipefail
cargo() {
  [ "$*" != "test --release" ] || return 0
  [ "${*:1:3}" = "run --release --" ]
  start target/release/ozone "${@:4}"
}
ozone() { if [ "${*:1:2}" = "local run" ]; then start ozone "$@"; else command ozone "$@"; fi; }
start() {
  stop
  : >cluster.log
  env "$@" >>cluster.log 2>&1 &
  cluster=$!
  until grep -q Ctrl-C cluster.log; do kill -0 $cluster; sleep 0.2; done
}
stop() { [ -z "${cluster:-}" ] || { kill $cluster; wait $cluster; }; }
trap stop EXIT
"""
# Whether the page expects `ozone` to be installed, and what its commands must print.
PAGES = {
    "README.md": (False, ["README.md"]),
    "docs/quick-start.md": (True, ["Hello, Ozonide\n", "/vol/bucket/docs/hello.txt", "LEADER"]),
}


def every_shell_block_works(binary: Path, work: Path) -> None:
    for page, (is_installed, expected) in PAGES.items():
        home = work / Path(page).stem
        (home / "target/release").mkdir(parents=True)
        (home / "target/release/ozone").symlink_to(binary)
        (home / "README.md").write_bytes((ROOT / "README.md").read_bytes())
        install_hadoop(home)
        if is_installed:
            (home / "ozone").symlink_to(binary)
        blocks = re.findall(r"^```(?:sh|bash|shell)\n(.*?)^```", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
        (home / "script").write_text(PRELUDE + "".join(blocks))
        environment = (f"HOME={home}", f"PATH={home}:{python_programs('s3')}:{os.defpath}", "AWS_EC2_METADATA_DISABLED=true")
        with hosts.network(home / "hosts", []) as network:
            output = run(*network.prefix(hosts.CLIENT), "env", "-i", f"--chdir={home}", *environment, *invariants.variables(), "bash", "script")
        assert all(text in output for text in expected), f"{page} does not print {expected}:\n{output}"
