"""Flink's file sink resumes from a checkpoint over hdfs://, with every row once.

The job fails after it has written rows beyond its last checkpoint, so the sink must truncate its file before it appends to it.
"""

import random

import pytest

from tests.engines import engine
from tests.engines.engine import HOME, USER
from tests.harness.clusters import Clusters
from tests.harness.ozonide_hdfs import LAYOUTS

ROWS = 90_000


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_file_sink_resumes_with_every_row_once(clusters: Clusters, layout: str, seed: int) -> None:
    site, chance = engine.start(clusters, layout, "flink"), random.Random(seed)
    checkpointed = chance.randrange(1, ROWS // 2)
    site.compile("FlinkRows.java")
    printed = site.run("engine", *site.java("FlinkRows", site.uri + HOME, str(checkpointed), str(ROWS)))
    assert printed == f"resumed at {checkpointed}\n"
    # There must be only one file, because a second would mean that the sink has not continued the first.
    owners = site.owners(f"{HOME}/rows")
    assert list(owners.values()) == [USER] and min(owners).startswith("part-")
    assert site.webhdfs("GET", f"{HOME}/rows/{min(owners)}", "OPEN").splitlines() == [f"row {number}" for number in range(ROWS)]
