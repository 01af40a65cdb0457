"""What can be restored is reported, and no step gives it up unasked (docs/recover/retention.md)."""

import re
import shutil
import time

import pytest

from tests.faults.test_archive import moment
from tests.harness.archives import LOSS_SECONDS, await_complete, new_key
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site, write_site
from tests.harness.operated import SECURE
from tests.harness.restorable import ONE, Restorable, restorable
from tests.harness.settings import NO_ARCHIVE

pytestmark = pytest.mark.virtual
RETENTION, WINDOW = "ozonide.recovery.retention", "ozonide.om.archive.window"
FROM_ARCHIVE = ("repair", "restore", "--from-datanodes", "--om")


def restart(cluster: Restorable, settings: dict[str, object]) -> None:
    cluster.configure("om1", settings)
    cluster.down("om1")
    cluster.up("om1")
    cluster.names()


def free_everything_unprotected(cluster: Restorable) -> None:
    time.sleep(20)
    cluster.admin.close_containers(with_archive=True)
    cluster.let_deletions_run()


def restore(cluster: Restorable, *options: object) -> None:
    cluster.down("om1")
    cluster.offline("om1", *FROM_ARCHIVE, *options)
    cluster.up("om1")


def address(cluster: Restorable, datanode: str) -> str:
    return f"{cluster.host(datanode)}:{read_site(cluster.root / 'conf' / datanode)['hdds.container.ipc.port']}"


def oldest_offered(cluster: Restorable) -> str:
    def offer() -> list[str]:
        return re.findall(r"^Recovery +can restore from (.*? UTC)", cluster.admin.attempt("admin", "status").stdout, re.MULTILINE)

    return cluster.until("status offers a span", offer, cluster.status, seconds=30)[0]


@pytest.mark.parametrize("is_lost_again", [False, True])
def test_a_release_names_a_newer_state_and_keeps_it_with_its_data(clusters: Clusters, is_lost_again: bool) -> None:
    """A backup is restored while SCM is down. After the release, deletions and a reclaim, the operator returns to the archive's state."""
    cluster = restorable(clusters)
    keys = {"saved": cluster.put("saved", 100_000)}
    backup = cluster.back_up("backup")
    keys["newer"] = cluster.put("newer", 100_000)
    cluster.await_archive()
    cluster.crash("om1", "scm1")
    shutil.rmtree(cluster.root / "data/om1")
    cluster.offline("om1", "repair", "restore", backup, "--om")
    cluster.up("scm1", "om1")
    cluster.await_hold()
    await_complete(cluster)
    if is_lost_again:
        (epoch,) = set(re.findall(r"epoch (\d\d+)", cluster.admin.run("admin", "archive", "status")))
        restore(cluster, "--epoch", epoch, "--force")
        cluster.await_hold()
    released = cluster.admin.attempt("admin", "recovery", "release")
    cluster.delete("saved")
    cluster.close_containers()
    cluster.fsck("--reclaim")
    free_everything_unprotected(cluster)
    listed = cluster.admin.run("admin", "recovery", "status")
    restore(cluster, "--epoch", 0)
    cluster.verify(keys)
    assert released.returncode == 0 and "a restore has abandoned" in released.stderr, released
    assert "An abandoned history" in listed, listed


def test_a_release_finds_the_newer_state_on_datanodes_that_were_absent_at_the_restore(clusters: Clusters) -> None:
    cluster = clusters.add(Restorable(clusters.options, 6, {}))
    old, new = cluster.datanodes[:3], cluster.datanodes[3:]
    cluster.begin(3)
    await_complete(cluster)
    cluster.up(*new)
    cluster.await_registration(*new)
    cluster.admin.run("admin", "datanode", "decommission", *(address(cluster, name) for name in old))
    cluster.until("the old containers are closed", lambda: cluster.admin.containers(with_archive=True)[1] == "CLOSED")
    keys = {"newer": cluster.put("newer", 1_000)}
    cluster.await_archive()
    cluster.crash(*new)
    restore(cluster, "--force")
    assert not cluster.names(), "the old datanodes had the last change"
    cluster.up(*new)
    cluster.await_hold()
    await_complete(cluster)
    assert "a restore has abandoned" in cluster.admin.attempt("admin", "recovery", "release").stderr
    assert "a restore has abandoned the changes" in cluster.status()["recoveryPoints"]
    restore(cluster, "--epoch", 0)
    cluster.verify(keys)


def test_securing_a_cluster_and_rotating_its_key_keep_the_archive_and_its_earlier_states(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings={WINDOW: "24h"})
    await_complete(cluster)
    keys = {"open": cluster.put("open", 1_000)}
    before = moment()
    cluster.admin.run("keys", "new", key_file := cluster.root / "cluster.keys")
    cluster.down(*(daemons := [*reversed(cluster.managers), *cluster.datanodes]))
    cluster.configure_all(SECURE | {"ozonide.security.key.file": key_file, "ozonide.login.principal": "admin"})
    cluster.up(*daemons)
    keys["very-secret-name"] = cluster.put("very-secret-name", 1_000)
    assert cluster.status()["archive"], "the archive is off"
    cluster.until("the archive is complete", lambda: cluster.status()["archive"]["restorable"])
    cluster.offline("om1", "admin", "recovery", "test")
    assert not any(b"very-secret" in file.read_bytes() for file in cluster.stored_files()), "a name is stored in the clear"
    secured = moment()
    cluster.delete(*keys)
    cluster.admin.run("keys", "new", new := cluster.root / "new.keys")
    for lines in (new.read_text() + key_file.read_text(), new.read_text()):
        cluster.down(*daemons)
        key_file.write_text(lines)
        cluster.up(*daemons)
        cluster.await_clean_status()
        await_complete(cluster)
    assert oldest_offered(cluster)[:19] <= before.replace("T", " ")[:19]
    cluster.offline("om1", *FROM_ARCHIVE, "--at", before, "--dry-run")
    restore(cluster, "--at", secured)
    cluster.verify(keys)


def test_an_absent_archive_is_a_problem_unless_it_is_turned_off(clusters: Clusters) -> None:
    """Without its mark, the OM is like one that was upgraded or migrated."""
    cluster = restorable(clusters)
    (version,) = (cluster.root / "data/om1").glob("om/current/VERSION")
    version.write_text(re.sub(r"ozonideArchivesByDefault.*\n", "", version.read_text()))
    for settings, expected in (({}, ["WARNING"]), ({WINDOW: "24h"}, ["CRITICAL"]), (NO_ARCHIVE, [])):
        restart(cluster, settings)
        assert [it["severity"] for it in cluster.status()["problems"] if it["subject"] == "archive"] == expected
        assert "\nRecovery        cannot restore from the datanodes: " in cluster.admin.attempt("admin", "status").stdout
        assert cluster.om_metric("archive_metrics_cannot_restore") == len(expected)


def test_freeing_the_retained_data_needs_consent_and_spares_protected_backups(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings={WINDOW: "24h"})
    cluster.put("saved", 300_000)
    backup = cluster.back_up("backup", "--protect", "7d")
    cluster.delete("saved")
    cluster.until("SCM keeps the block", lambda: cluster.status()["storage"]["recovery"]["protectedBytes"])
    expire = ("admin", "recovery", "expire", "--before", "now")
    asked = cluster.admin.attempt(*expire, "--backups")
    assert asked.returncode and all(it in asked.stdout for it in ("gives up the states from", str(backup), "frees 878.91 KiB")), asked
    oldest = oldest_offered(cluster)
    assert str(backup) not in cluster.admin.run(*expire, "--force")
    cluster.let_deletions_run()
    assert oldest_offered(cluster) > oldest
    cluster.admin.run("admin", "recovery", "test", backup)
    scripted = cluster.admin.attempt("admin", "recovery", "unprotect", "--all")
    assert scripted.stdout == "Dropped all protections\n" and str(backup) in scripted.stderr, scripted


@pytest.mark.parametrize("absent", ["datanodes", "key"])
def test_states_that_cannot_be_read_now_do_not_expire_without_consent(clusters: Clusters, absent: str) -> None:
    cluster = restorable(clusters, settings={RETENTION: "24h"} | new_key(clusters.root))
    await_complete(cluster)
    keys, earlier = {"key": cluster.put("key", 1_000)}, moment()
    time.sleep(LOSS_SECONDS)
    cluster.delete("key")
    before, key_file = moment(), clusters.root / "archive.keys"
    if absent == "key":
        cluster.await_archive()
        lines = key_file.read_text()
        key_file.unlink()
        restart(cluster, new_key(clusters.root, "other"))
        key_file.write_text(key_file.read_text() + lines)
    cluster.down(*(stopped := cluster.datanodes if absent == "datanodes" else []))
    asked = cluster.admin.attempt("admin", "recovery", "expire", "--before", before)
    cluster.up(*stopped)
    assert asked.returncode and "--force" in asked.stderr, asked
    cluster.await_registration(*stopped)
    restore(cluster, "--at", earlier)
    cluster.verify(keys)


def rebuild_scm(cluster: Restorable, has_archive: bool = True) -> str:
    if has_archive:
        cluster.await_archive()
    cluster.crash("scm1")
    shutil.rmtree(cluster.root / "data/scm1")
    output = cluster.offline("scm1", "repair", "restore", "--scm", "--clusterid", cluster.cluster_id())
    cluster.up("scm1")
    cluster.await_hold()
    return output


def lose_record_of_protections(cluster: Restorable) -> None:
    """Leaves the OM as one on a new disk, which knows the protections only from SCM and the archive."""
    cluster.crash("om1")
    (cluster.root / "data/om1/om-protected-until").unlink(missing_ok=True)
    cluster.up("om1")
    cluster.await_hold()


def protected_until(cluster: Restorable) -> str:
    return max(re.findall(r"^Protection .* until (.*)", cluster.admin.run("admin", "recovery", "status"), re.MULTILINE), default="")


@pytest.mark.parametrize("is_released", [False, True])
def test_states_that_a_rebuilt_scm_has_forgotten_do_not_expire_without_consent(clusters: Clusters, is_released: bool) -> None:
    """While the datanodes are down, the OM cannot list them either."""
    cluster = restorable(clusters, settings={RETENTION: "24h"})
    await_complete(cluster)
    keys, earlier = {"key": cluster.put("key", 1_000)}, moment()
    time.sleep(LOSS_SECONDS)
    cluster.delete("key")
    before = moment()
    rebuild_scm(cluster)
    time.sleep(30)
    cluster.down(*cluster.datanodes)
    if is_released:
        cluster.release()
    asked = cluster.admin.attempt("admin", "recovery", "expire", "--before", before)
    cluster.up(*cluster.datanodes)
    assert asked.returncode and "--force" in asked.stderr, asked
    cluster.await_registration(*cluster.datanodes)
    restore(cluster, "--at", earlier)
    cluster.verify(keys)


def test_a_new_backup_after_a_rebuild_of_scm_keeps_the_protected_backups_whole(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    keys = {name: cluster.put(name, 100_000) for name in ("before", "after")}
    backup = cluster.back_up("backup", "--protect", "7d")
    cluster.delete("before")
    time.sleep(130)
    assert "SCM has forgotten the protections" in rebuild_scm(cluster)
    cluster.back_up("new", "--protect", "7d")
    cluster.release()
    cluster.delete("after")
    cluster.let_deletions_run()
    cluster.fsck("--reclaim")
    cluster.let_deletions_run()
    cluster.repair("om1", "restore", backup)
    cluster.verify(keys)


@pytest.mark.parametrize("losses", [1, 2])
def test_a_protected_backup_stays_whole_when_scm_is_lost(clusters: Clusters, losses: int) -> None:
    cluster = restorable(clusters)
    keys = {name: cluster.put(name, 100_000) for name in ("before", "after")}
    backup = cluster.back_up("backup", "--protect", "30d")
    cluster.delete("before")
    for _ in range(losses):
        time.sleep(130)
        rebuild_scm(cluster)
        cluster.release()
    cluster.delete("after")
    free_everything_unprotected(cluster)
    cluster.fsck("--reclaim")
    cluster.let_deletions_run()
    cluster.repair("om1", "restore", backup)
    cluster.verify(keys)


@pytest.mark.parametrize("has_record", [False, True])
def test_a_release_that_cannot_read_the_archive_keeps_the_protected_backups_whole(clusters: Clusters, has_record: bool) -> None:
    cluster = restorable(clusters)
    keys = {"key": cluster.put("key", 100_000)}
    backup = cluster.back_up("backup", "--protect", "30d")
    promised = protected_until(cluster)
    rebuild_scm(cluster)
    if not has_record:
        lose_record_of_protections(cluster)
    cluster.down(*cluster.datanodes)
    released = cluster.admin.attempt("admin", "recovery", "release")
    cluster.up(*cluster.datanodes)
    assert protected_until(cluster) >= promised, released
    assert not released.returncode and (f"stays until {promised}" if has_record else "how long the backups are protected") in released.stderr, (
        released
    )
    cluster.delete("key")
    free_everything_unprotected(cluster)
    cluster.repair("om1", "restore", backup)
    cluster.verify(keys)


def test_a_protection_that_was_given_up_does_not_return_when_scm_is_lost(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    cluster.put("key", 1_000)
    cluster.back_up("backup", "--protect", "7d")
    time.sleep(10)
    cluster.admin.run("admin", "recovery", "expire", "--before", "now", "--backups", "--force")
    time.sleep(10)
    rebuild_scm(cluster)
    cluster.release()
    assert "loss of SCM" not in cluster.admin.run("admin", "recovery", "status")


@pytest.mark.parametrize("loss", ["restore", "init"])
def test_without_an_archive_a_protected_backup_stays_whole_when_scm_is_lost(clusters: Clusters, loss: str) -> None:
    """An SCM that was merely initialized reports no protections for a while, before it notices its loss."""
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    keys = {"key": cluster.put("key", 100_000)}
    backup = cluster.back_up("backup", "--protect", "30d")
    promised = protected_until(cluster)
    if loss == "restore":
        rebuild_scm(cluster, has_archive=False)
    else:
        cluster.lose_scm()
        cluster.await_hold()
    restart(cluster, {})
    cluster.release()
    assert protected_until(cluster) == promised
    cluster.delete("key")
    free_everything_unprotected(cluster)
    cluster.repair("om1", "restore", backup)
    cluster.verify(keys)


def test_a_failed_test_of_the_archive_leaves_no_directory_behind(clusters: Clusters) -> None:
    """That of another user would make the next test, and a restore, fail."""
    cluster = restorable(clusters)
    await_complete(cluster)
    with pytest.raises(RuntimeError):
        cluster.offline("om1", "-D", f"ozonide.om.archive.keys.file={cluster.root / 'absent'}", "admin", "recovery", "test")
    assert not (cluster.root / "data/om1/om.db.from-archive").exists()


def test_without_an_archive_a_protected_backup_stays_whole_when_a_new_om_leads_at_the_release(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    keys = {"key": cluster.put("key", 100_000)}
    backup = cluster.back_up("backup", "--protect", "7d")
    rebuild_scm(cluster, has_archive=False)
    lose_record_of_protections(cluster)
    cluster.admin.run("admin", "safemode", "wait", "--timeout", 300)
    released = cluster.admin.attempt("admin", "recovery", "release")
    assert not released.returncode and "how long the backups are protected" in released.stderr, released
    cluster.delete("key")
    free_everything_unprotected(cluster)
    cluster.repair("om1", "restore", backup)
    cluster.verify(keys)


def test_without_an_archive_or_a_protection_the_release_after_a_rebuild_of_scm_keeps_nothing(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    cluster.put("key", 1_000)
    rebuild_scm(cluster, has_archive=False)
    cluster.admin.run("admin", "safemode", "wait", "--timeout", 300)
    released = cluster.admin.attempt("admin", "recovery", "release")
    assert not released.returncode and not protected_until(cluster), released


def test_forgetting_the_newest_backup_needs_consent(clusters: Clusters) -> None:
    """Without a protection or a retention time, it still keeps the old blocks of converted keys."""
    cluster = restorable(clusters, settings=NO_ARCHIVE)
    backup = cluster.back_up("backup")
    asked = cluster.admin.attempt("admin", "recovery", "expire", "--before", "now", "--backups")
    assert asked.returncode and str(backup) in asked.stdout, asked
    assert str(backup) in cluster.admin.run("admin", "recovery", "status")


def test_a_release_that_cannot_check_the_archive_names_no_history_and_keeps_the_data(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    await_complete(cluster)
    cluster.repair("om1", "restore")
    cluster.down(*cluster.datanodes)
    warned = cluster.admin.attempt("admin", "recovery", "release", seconds=200).stderr
    cluster.up(*cluster.datanodes)
    assert "Failed to check" in warned and "all data that exists now stays" in warned and "That history" not in warned, warned
    assert "are kept for an abandoned history" in cluster.admin.run("admin", "recovery", "status")


def test_a_shorter_retention_time_leaves_the_earlier_states_their_time(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings={WINDOW: "24h"})
    await_complete(cluster)
    keys = {name: cluster.put(name, 300_000) for name in ("early", "late")}
    before = moment()
    cluster.delete("early")
    restart(cluster, {WINDOW: "1s"})
    cluster.delete("late")
    free_everything_unprotected(cluster)
    restore(cluster, "--at", before)
    cluster.verify(keys)


def test_a_backup_within_the_retention_time_is_whole_also_without_an_archive(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings=NO_ARCHIVE | {RETENTION: "24h"})
    cluster.put("saved", 300_000)
    backup = cluster.back_up("backup")
    cluster.delete("saved")
    cluster.let_deletions_run()
    cluster.admin.run("admin", "backup", backup, "--test")


def test_a_hold_after_a_mistake_keeps_the_state_before_it_without_a_retention_time(clusters: Clusters) -> None:
    cluster = restorable(clusters)
    await_complete(cluster)
    keys = {"key": cluster.put("key", 300_000)}
    before = moment()
    cluster.delete(*keys)
    time.sleep(10)
    assert "can restore from" in cluster.admin.run("admin", "recovery", "hold")
    cluster.down("scm1")
    cluster.up("scm1")
    cluster.await_hold()
    free_everything_unprotected(cluster)
    restore(cluster, "--at", before)
    cluster.release()
    cluster.verify(keys)
    cluster.await_clean_status()


def test_a_service_that_gets_an_id_takes_over_its_archive_and_its_retention_time(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings={WINDOW: "24h"})
    await_complete(cluster)
    keys = {"key": cluster.put("key", 300_000)}
    before = moment()
    cluster.delete(*keys)
    site = read_site(conf := cluster.root / "conf/om1")
    own = {f"ozone.om.{key}.named.om1": site.pop(f"ozone.om.{key}") for key in ("address", "http-address", "grpc.port", "ratis.port")}
    write_site(conf, site | own | {"ozone.om.service.ids": "named", "ozone.om.nodes.named": "om1", "ozone.om.node.id": "om1"})
    restart(cluster, {WINDOW: "1m"})
    time.sleep(90)
    assert re.findall(r"window of the archive of (\w+)", cluster.admin.run("admin", "recovery", "status")) == ["named"]
    cluster.offline("om1", *FROM_ARCHIVE, "--at", oldest_offered(cluster), "--dry-run")
    restore(cluster, "--at", before)
    cluster.verify(keys)
    cluster.release()
    cluster.admin.run("admin", "recovery", "expire", "--before", "now", "--force")
    free_everything_unprotected(cluster)
    assert "omServiceIdDefault/" not in cluster.admin.run("admin", "archive", "status")


def test_a_decommissioning_that_only_the_archive_prevents_says_so_and_works_without_it(clusters: Clusters) -> None:
    cluster = restorable(clusters, settings={"ozone.server.default.replication": "ONE", "ozone.server.default.replication.type": "RATIS"})
    cluster.put("key", 1_000, ONE)
    await_complete(cluster)
    done = cluster.admin.attempt("admin", "datanode", "decommission", address(cluster, "dn3"))
    assert done.returncode and "Only the archive" in done.stdout + done.stderr, done
    restart(cluster, NO_ARCHIVE)
    cluster.admin.run("admin", "recovery", "expire", "--before", "now", "--force")
    cluster.admin.run("admin", "datanode", "decommission", "--force", address(cluster, "dn3"))
    for _ in range(30):
        time.sleep(60)
        if "DECOMMISSIONED" in cluster.admin.run("admin", "datanode", "list"):
            return
    pytest.fail(f"the archive still takes three datanodes: {cluster.admin.containers(with_archive=True)}")
