"""A Java OM and Ozonide's get the same requests (crates/om/om/tests/answers), and their responses are compared field by field.

With --record, Java's responses become golden/om/answers/SET.txt. With --om-random-steps, the requests are random, and a run that shows
a difference is minimized.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
from collections.abc import Callable

import pytest

from tests.harness.cluster import Separate
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import REPOSITORY
from tests.interop.deployment import LITTLE_FREE_SPACE, Mixed
from tests.interop.shell import connect_as

CRATE = REPOSITORY / "crates/om/om"
READY_SECONDS_MAX = 240
# Random runs leave their volumes and open keys behind.
RANDOM_SETTINGS = {"ozone.om.user.max.volume": "1000000", "ozone.scm.container.size": None}
COUNTS = re.compile(r"^\w+: \d+ equal answers, \d+ explained differences, (\d+) others$", re.MULTILINE)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    is_random = metafunc.config.option.om_random_steps
    metafunc.parametrize("request_set", ["plain", "strict"] if is_random else ["plain", "strict", "upgrade", "releases"])


@pytest.fixture(scope="module")
def program(pytestconfig: pytest.Config, ozone: pathlib.Path) -> pathlib.Path:
    """The Rust test that sends the requests. It is compiled before any cluster runs, with the profile of `ozone`."""
    if pytestconfig.option.om_requests:
        return pytestconfig.option.om_requests.resolve()
    profile = "dev" if ozone.parent.name == "debug" else "release"
    command = ["cargo", "test", "--locked", "--profile", profile, "--no-run", "--message-format=json", "--test", "answers"]
    done = subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True)
    artifacts = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    return pathlib.Path(next(it["executable"] for it in artifacts if it.get("executable") and it["target"]["name"] == "answers"))


def start_both(clusters: Clusters, request_set: str, more: dict[str, str | None]) -> dict[str, str]:
    """Returns the environment of `program`, once both clusters can allocate blocks with one replica."""
    rows = [line.split("\t") for line in (CRATE / "tests/answers/settings.tsv").read_text().splitlines() if not line.startswith("#")]
    settings = {key: value for name, key, value in rows if name in ("both", request_set)}
    settings = {"hdds.scm.safemode.min.datanode": "1"} | settings | LITTLE_FREE_SPACE | more
    java = clusters.start(Mixed(clusters.binary, clusters.directory("java"), settings))
    ours = clusters.start(Separate(clusters.binary, clusters.directory("ours"), settings))
    for cluster in (java, ours):
        cluster.skip_fsck("the requests commit keys without writing their blocks")
        shell = connect_as(clusters, cluster, "java")
        shell.await_safe_mode_exit(READY_SECONDS_MAX)
        shell.retry("admin pipeline list --state OPEN", READY_SECONDS_MAX, lambda answer: "ONE" in answer.out or "/1" in answer.out)
    return os.environ | {"OM_ANSWERS_SET": request_set, "OM_ANSWERS_GENUINE": java.om, "OM_ANSWERS_OURS": ours.om}


def send(program: pathlib.Path, test: str, environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
    command = [str(program), test, "--exact", "--ignored", "--nocapture"]
    done = subprocess.run(command, cwd=CRATE, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout)
    return done


def test_every_difference_is_explained(
    program: pathlib.Path, clusters: Clusters, pytestconfig: pytest.Config, seed: int, note: Callable[[str], None], request_set: str
) -> None:
    """`strict` has ACLs, hsync and LEGACY buckets with directories; `releases` has the requests of older clients."""
    option = pytestconfig.option
    if option.om_random_steps:
        run = {"SEEDS": f"{seed}+{option.om_random_seconds}s", "OM_RANDOM_STEPS": str(option.om_random_steps)}
        assert send(program, "side_by_side_at_random", start_both(clusters, request_set, RANDOM_SETTINGS) | run).returncode == 0
        return
    counts = COUNTS.search(send(program, "side_by_side", start_both(clusters, request_set, {}) | {"OM_ANSWERS_TO": str(clusters.root)}).stdout)
    assert counts, "the comparison has not completed"
    note(counts[0])
    if option.record:
        shutil.copyfile(clusters.root / f"{request_set}-genuine.txt", REPOSITORY / f"golden/om/answers/{request_set}.txt")
    assert counts[1] == "0", "golden/om/answers/explained.tsv does not explain all differences"
