"""Breaks a cluster of real processes while keys are written, and asks an oracle of acknowledged writes what became of them. See README.md."""

import json
import pathlib
import time
from collections.abc import Callable

import pytest

from tests.harness import clients
from tests.harness.cluster import DATANODES
from tests.harness.clusters import Clusters
from tests.harness.latency import Starvation
from tests.harness.prerequisites import Unavailable
from tests.harness.settings import FILLING_CONTAINERS
from tests.torture import attribution, conversions, faults, latency, report, status
from tests.torture.cluster import ARCHIVE, TortureCluster
from tests.torture.driver import Torture
from tests.torture.load import Load
from tests.torture.scenario import Scenario

SCENARIOS = {
    "single": Scenario(50, first=["pipeline without power"]),
    "replicated": Scenario(70, oms=3, scms=3, first=["power cut of all", "packing changed at a restart"]),
    "archive": Scenario(90, oms=3, archive=True, first=[attribution.TOTAL_LOSS]),
    "erasure_coded": Scenario(60, datanodes=7, erasure_coded=True),
    "filling": Scenario(60, filling=True),
}
Kinds = list[type[faults.Fault]]


def kinds_of(scenario: Scenario) -> tuple[Kinds, Kinds]:
    """Those to choose from, and those to begin with."""
    known = [*faults.ALL, *(faults.ERASURE_CODED if scenario.erasure_coded else ()), *(faults.ARCHIVED if scenario.archive else ())]
    chosen, first = ([faults.BY_NAME[name] for name in names] for names in (scenario.fault, scenario.first))
    for kind in chosen + first:
        assert kind in known, f"this scenario has no fault {kind.name!r}"
        assert kind.needs != "spares" or scenario.datanodes > DATANODES, f"{kind.name!r} needs more than {DATANODES} datanodes"
    return chosen or known, first


def settings_of(scenario: Scenario) -> dict[str, object]:
    return {
        **(conversions.SETTINGS if scenario.erasure_coded else {}),
        **(ARCHIVE if scenario.archive else {}),
        **(FILLING_CONTAINERS if scenario.filling else {}),
        **(status.SETTINGS if scenario.status else {}),
    }


@pytest.mark.parametrize("scenario", SCENARIOS.values(), ids=SCENARIOS, indirect=True)
def test_random_faults_lose_no_data(clusters: Clusters, scenario: Scenario, programs: pathlib.Path, seed: int, note: Callable[[str], None]) -> None:
    chosen, first = kinds_of(scenario)
    if scenario.java:
        clients.require_java()
    cluster = clusters.add(TortureCluster(clusters, scenario, {kind.needs for kind in chosen + first}, settings_of(scenario)))
    left_out = [kind.name for kind in dict.fromkeys(chosen + first) if kind.needs in cluster.missing]
    unavailable = Unavailable(f"not tested: {', '.join(left_out)}; this machine does not permit {cluster.missing}")
    chosen, first = ([kind for kind in some if kind.needs is None or getattr(cluster, kind.needs)] for some in (chosen, first))
    if not chosen:
        raise unavailable

    cluster.start()
    load = Load(programs / "torture-load", cluster.conf, seed, scenario, cluster.root)
    clusters.callback(load.kill)
    cluster.load = load.child
    status_check = status.StatusCheck(cluster) if scenario.status else None
    converter = conversions.Conversions(cluster, seed) if scenario.erasure_coded else None
    torture = Torture(cluster, load, chosen, first, seed, scenario.seconds, status_check, converter)
    starvation = Starvation(cluster.root)
    clusters.callback(starvation.join)
    clusters.callback(starvation.stopped.set)
    torture.run()
    faults_ended = time.monotonic()
    summary, freed = torture.finish()

    errors = attribution.tally(load.errors, torture.windows, torture.began, scenario.oms)
    problems = torture.problems + [report.unexplained(row) for row in errors if row["cause"] is None]
    if not scenario.java:
        requests = [it for it in load.slow + load.errors if it["at"] - it["took"] < faults_ended]
        problems += latency.Promises(torture.windows, cluster.names).broken(requests, starvation, torture.began)
    problems += status_check.missed if status_check else []
    problems += [f"violation: {violation}" for violation in load.violations]
    whole = {"faults": torture.rows, "restarts": torture.restarts, "errors": errors, "freed": freed, "load": summary}
    (cluster.root / "report.json").write_text(json.dumps(whole | {"seed": seed, "left_out": left_out, "problems": problems}, indent=1))
    note("\n".join(report.lines(whole)))
    if left_out and not problems:
        # The fixture does not check the cluster of a skipped test.
        problems = clusters.check_and_stop()
    if problems:
        pytest.fail("\n\n".join(problems), pytrace=False)
    if left_out:
        raise unavailable
