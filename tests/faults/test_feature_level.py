"""What an operator sees of a lowered feature level. Needs root."""

import pathlib
import re
import signal
import time

import pytest

from tests.harness.clusters import Clusters
from tests.harness.deployed import Deployed, deployed
from tests.harness.latency import FAILOVER_SECONDS
from tests.harness.machines import BUCKET
from tests.harness.operated import seconds_of

pytestmark = [pytest.mark.virtual, pytest.mark.usefixtures("private_namespaces")]

# The OM reviews the feature level several times in this period.
REVIEW_SECONDS = 3


def test_errors_and_status_follow_a_lowered_level_and_its_finalization(clusters: Clusters, subtests: pytest.Subtests) -> None:
    cluster = deployed(clusters)
    cluster.begin()
    cluster.admin.run("admin", "om", "lower-feature-level", 1)
    time.sleep(REVIEW_SECONDS)
    with subtests.test("a rejection names the level"):
        assert "level 3, but the level is 1" in cluster.admin.attempt("sh", "snapshot", "create", BUCKET, "monday").stderr

    leader = cluster.leader("ozoneManagers")
    cluster.down(absent := next(name for name in cluster.oms if name != leader))
    time.sleep(REVIEW_SECONDS)
    assert any("not finalized" in it for it in cluster.problems())
    done = cluster.admin.attempt("admin", "om", "finalizeupgrade")
    with subtests.test("the finalization fails, and names the member that holds the level"):
        assert done.returncode and re.search(f"not enabled yet. {absent} .* is down", done.stderr), done
        assert cluster.admin.run("admin", "om", "finalizationstatus").strip() == "FINALIZATION_IN_PROGRESS"
    time.sleep(REVIEW_SECONDS)
    with subtests.test("a member that is down does not make status ask for another finalization"):
        assert not [it for it in cluster.problems() if "not finalized" in it]

    cluster.up(absent)
    time.sleep(2 * REVIEW_SECONDS)
    cluster.admin.run("sh", "snapshot", "create", BUCKET, "monday")
    assert cluster.admin.run("admin", "om", "finalizationstatus").strip() in ("FINALIZATION_DONE", "ALREADY_FINALIZED")


def test_the_successor_of_a_hung_older_leader_does_not_wait_for_its_report(clusters: Clusters, format_5) -> None:
    cluster = deployed(clusters)
    cluster.program = lambda name: format_5 if name == "om1" else cluster.binary
    cluster.begin()
    for attempt in range(2):
        cluster.admin.run("admin", "om", "transfer", "-n", "om1")
        time.sleep(REVIEW_SECONDS)
        cluster.admin.run("sh", "volume", "create", f"/before{attempt}")
        cluster.processes["om1"].child.send_signal(signal.SIGSTOP)
        seconds = seconds_of(lambda name=f"/after{attempt}": cluster.admin.run("sh", "volume", "create", name))
        cluster.processes["om1"].child.send_signal(signal.SIGCONT)
        assert seconds < FAILOVER_SECONDS
        time.sleep(REVIEW_SECONDS)


def with_a_disabled_user(clusters: Clusters) -> Deployed:
    cluster = deployed(clusters)
    cluster.begin()
    cluster.admin.run("admin", "user", "add", "bob")
    cluster.admin.run("admin", "user", "disable", "bob")
    cluster.admin.run("admin", "om", "transfer", "-n", "om1")
    time.sleep(REVIEW_SECONDS)
    return cluster


def force_downgrade(cluster: Deployed, format_5: pathlib.Path, *names: str) -> None:
    """Starts the release of data format 5 on stopped OMs, without the file that prevents that."""
    for name in names:
        (cluster.metadata(name) / "om-differs-from-others").unlink(missing_ok=True)
    cluster.program = lambda name: format_5 if name in names else cluster.binary
    cluster.up(*names)


def await_failure(cluster: Deployed, name: str) -> None:
    process = cluster.processes.pop(name)
    try:
        cluster.until(f"{name} has ended", lambda: not process.alive(), seconds=10 * REVIEW_SECONDS)
    finally:
        process.kill()


def test_an_older_om_starts_only_after_the_level_is_lowered(clusters: Clusters, format_5) -> None:
    cluster = with_a_disabled_user(clusters)
    cluster.program = lambda name: format_5 if name == "om3" else cluster.binary
    cluster.restart("om3")
    await_failure(cluster, "om3")
    assert "its database is intact, but needs a newer release" in cluster.log("om3")
    cluster.expect_errors("om3: .*needs a newer release")

    cluster.program = lambda name: cluster.binary
    cluster.up("om3")
    cluster.await_ready("om3")
    cluster.admin.run("admin", "user", "enable", "bob")
    cluster.admin.run("admin", "om", "lower-feature-level", 5)
    time.sleep(REVIEW_SECONDS)
    cluster.program = lambda name: format_5 if name == "om3" else cluster.binary
    cluster.restart("om3")
    cluster.until("om3 leads", lambda: cluster.admin.attempt("admin", "om", "transfer", "-n", "om3").returncode == 0)
    cluster.admin.run("sh", "volume", "create", "/downgraded")


def test_an_older_follower_that_would_lift_a_restriction_is_stopped(clusters: Clusters, format_5) -> None:
    cluster = with_a_disabled_user(clusters)
    cluster.down("om3")
    force_downgrade(cluster, format_5, "om3")
    await_failure(cluster, "om3")
    cluster.expect_errors("om3: .*a request of a newer feature level")
    assert "The user bob is disabled" in cluster.log("om1")
    cluster.admin.run("admin", "named-policy", "attach", "readonly", "--user", "bob")

    cluster.program = lambda name: cluster.binary
    cluster.up("om3")
    cluster.await_ready("om3")


def test_status_names_an_older_om_that_does_not_enforce_a_restriction(clusters: Clusters, format_5) -> None:
    cluster = with_a_disabled_user(clusters)
    cluster.down("om3", "om2", "om1")
    force_downgrade(cluster, format_5, "om2", "om3")
    cluster.until("they serve", lambda: cluster.admin.attempt("sh", "volume", "create", "/downgraded").returncode == 0)
    cluster.up("om1")
    cluster.await_ready("om1")
    for leader in ("om1", "om3"):
        cluster.until(f"{leader} leads", lambda name=leader: cluster.admin.attempt("admin", "om", "transfer", "-n", name).returncode == 0)
        time.sleep(2 * REVIEW_SECONDS)
        status = cluster.admin.attempt("admin", "status").stdout
        assert re.search("CRITICAL Ozone Manager om3 .* does not enforce a stored restriction: The user bob is disabled", status), status

    cluster.program = lambda name: cluster.binary
    cluster.restart("om2")
    cluster.await_ready("om2")
    cluster.restart("om3")
    time.sleep(2 * REVIEW_SECONDS)
    assert not [it for it in cluster.problems() if "restriction" in it]


def test_the_level_stays_while_an_older_om_would_lift_a_restriction(clusters: Clusters) -> None:
    cluster = deployed(clusters)
    cluster.begin()
    run, lower = cluster.admin.run, ("admin", "om", "lower-feature-level", 5)
    run("admin", "user", "add", "bob")
    for restrict, lift in (("user disable", "user enable"), ("named-policy attach readonly --user", "named-policy detach readonly --user")):
        run("admin", *restrict.split(), "bob")
        assert "user bob" in cluster.admin.attempt(*lower).stderr
        run("admin", *lift.split(), "bob")
    run(*lower)
    assert "level 6, but the level is 5" in cluster.admin.attempt("admin", "user", "disable", "bob").stderr
