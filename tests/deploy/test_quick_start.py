"""The shell blocks of the README and the quick start, in one shell per page, with a new home directory."""

import os
import re
import sys

import pytest

from tests.deploy.programs import Deployment, install_hadoop, run
from tests.harness import hosts, invariants
from tests.harness.prerequisites import REPOSITORY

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
stop() {
  [ -n "${cluster:-}" ] || return 0
  local fsck=0 conf=$(sed -n 's|^  configuration  \(.*\)/ozone-site.xml|\1|p' cluster.log)
  target/release/ozone --config "$conf" admin fsck >&2 || fsck=$?
  kill $cluster
  wait $cluster
  cluster=
  cat cluster.log >>../cluster.log
  [ $fsck = 0 ]
}
trap stop EXIT
"""
# Whether the page expects `ozone` to be installed, and what its commands must print.
PAGES = {
    "README.md": (False, ["README.md"]),
    "docs/quick-start.md": (True, ["Hello, Ozonide\n", "/vol/bucket/docs/hello.txt", "LEADER", "make_bucket: shared"]),
}


@pytest.mark.parametrize("page", PAGES)
def test_every_shell_block_works(deployment: Deployment, page: str) -> None:
    (is_installed, expected), home = PAGES[page], deployment.root / "home"
    (home / "target/release").mkdir(parents=True)
    (home / "target/release/ozone").symlink_to(deployment.binary)
    (home / "README.md").write_bytes((REPOSITORY / "README.md").read_bytes())
    install_hadoop(home)
    if is_installed:
        (home / "ozone").symlink_to(deployment.binary)
    blocks = re.findall(r"^ *```(?:sh|bash|shell)\n(.*?)^ *```", (REPOSITORY / page).read_text(), re.MULTILINE | re.DOTALL)
    (home / "script").write_text(PRELUDE + "".join(blocks))
    environment = (f"HOME={home}", f"PATH={home}:{os.path.dirname(sys.executable)}:{os.defpath}", "AWS_EC2_METADATA_DISABLED=true")
    with hosts.network(home / "hosts", []) as network:
        output = run(*network.prefix(hosts.CLIENT), "env", "-i", f"--chdir={home}", *environment, *invariants.variables(), "bash", "script")
    assert all(text in output for text in expected), f"{page} does not print {expected}:\n{output}"
