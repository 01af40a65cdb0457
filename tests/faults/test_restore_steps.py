"""An operator on the manual's three machines types only `ozone repair restore`, and what that prints."""

import datetime
import re
import time

import pytest

from tests.harness import manual
from tests.harness.archives import LOSS_SECONDS, await_complete
from tests.harness.deployed import Deployed, deployed
from tests.harness.machines import BUCKET
from tests.harness.operated import RECOVERY_PAGE
from tests.harness.settings import NO_ARCHIVE

pytestmark = [pytest.mark.virtual, pytest.mark.hosts]


def obey(cluster: Deployed, digit: str, *options: str) -> str:
    """Runs the command on a machine, and then each of its steps until that shows its sign of success."""
    printed = cluster.on(f"om{digit}", "repair", "restore", *options)
    print(f"m{digit}$ ozone repair restore {' '.join(options)}\n{printed}")
    for action, sign in re.findall(r"^ +\d+\. (.*)\n +Success: (.*)", printed, re.MULTILINE):
        if start := re.match(r"Start .* here: .*`ozone (.*)`", action):
            *preparations, daemon = (command.split() for command in start[1].split(" && ozone "))
            name = daemon[0] + digit
            for words in preparations:
                cluster.on(name, *words)
            cluster.spawn(name, *cluster.config(name), *daemon)
            await_status(cluster, rf"{name}\b[^,\n]*{sign.split()[-1].rstrip('.')}")
        elif action.startswith("On the machines of"):
            for other in sorted(set(re.findall(r"\d", action))):
                obey(cluster, other)
        else:
            if action.startswith("Restart the datanodes"):
                cluster.restart(*cluster.datanodes)
            if action.startswith("Start all datanodes"):
                cluster.up(*(name for name in cluster.datanodes if name not in cluster.processes))
            print(cluster.on(f"om{digit}", *re.findall("`ozone (.*?)`", action)[0].split()))
    return printed


def await_status(cluster: Deployed, pattern: str) -> None:
    def status() -> str:
        return cluster.admin.attempt("admin", "status").stdout

    cluster.until(f"status shows {pattern}", lambda: re.search(pattern, status()), status)


@pytest.mark.parametrize("secure", [False, True], ids=["open", "secure"])
def test_one_command_and_its_output_suffice(clusters, secure):
    """One OM is lost, then two, then two OMs and two SCMs with their machines, then all. At last, all keys are deleted."""
    cluster = deployed(clusters, {"ozonide.recovery.retention": "1d"}).start_with_objects(secure)
    for lost, stopped, taken in (
        (["om1"], [], r"om[23] \("),
        (["om2", "om3"], ["om1"], r"om1 \(this machine"),
        (["om2", "om3", "scm2", "scm3"], ["om1", "scm1", "dn2", "dn3"], r"scm1 \(this machine"),
        (cluster.managers, [], "archive"),
    ):
        time.sleep(LOSS_SECONDS)
        cluster.wipe(*lost)
        cluster.down(*stopped)
        assert re.search(rf"Taking state \d, {taken}", obey(cluster, "1"))
        cluster.verify()

    await_complete(cluster)
    time.sleep(LOSS_SECONDS)
    before = datetime.datetime.now(datetime.UTC).isoformat()
    cluster.admin.run("fs", "-rm", "-r", "-skipTrash", f"{BUCKET}/*")
    print(cluster.admin.run(*manual.commands(RECOVERY_PAGE, "Undo a mass deletion")[0][1:]), cluster.admin.attempt("admin", "status").stdout)
    cluster.down(*cluster.oms)
    obey(cluster, "2", "--at", before)
    cluster.verify()
    print(cluster.admin.run("admin", "status"))


def test_a_member_of_a_running_service_is_told_to_join_instead_of_taking_a_backup(clusters):
    cluster = deployed(clusters).start_with_objects(secure=False)
    backup = cluster.root / "backup"
    cluster.admin.run("admin", "backup", backup)
    cluster.wipe("om1")
    cluster.leader("ozoneManagers")
    for options, fails in [(["--dry-run"], False), ([], True)]:
        assert "it then joins" in cluster.on("om1", "repair", "restore", "--om", "--from", backup, *options, fails=fails)
    obey(cluster, "1")
    cluster.verify()


@pytest.mark.parametrize("misses_backup", [False, True])
def test_a_former_follower_keeps_the_protected_backups_whole_for_a_rebuilt_scm(clusters, misses_backup):
    """The cluster has no archive. SCM is lost right after the backup, together with the OM that has led."""
    cluster = deployed(clusters, NO_ARCHIVE).start_with_objects(secure=True)
    # By then, each OM has recorded that there is no protection.
    time.sleep(70)
    leader = cluster.leader("ozoneManagers")
    successor = next(name for name in cluster.oms if name != leader)
    cluster.down(*[successor] * misses_backup)
    promised = re.search(r"kept until (.* UTC)", cluster.admin.run("admin", "backup", cluster.root / "backup", "--protect", "30d"))[1]
    cluster.crash(leader)
    cluster.wipe(*cluster.scms)
    cluster.up(*[successor] * misses_backup)
    cluster.on("om1", "repair", "restore", "--scm")
    cluster.up("scm1")
    cluster.restart(*cluster.datanodes, *(name for name in cluster.oms if name in cluster.processes))
    if cluster.leader("ozoneManagers") != successor:
        cluster.admin.run("admin", "om", "transfer", "-n", successor)
    cluster.admin.run("admin", "safemode", "wait", "--timeout", 300)
    cluster.admin.run("admin", "recovery", "release")
    assert f"loss of SCM, until {promised}" in cluster.admin.run("admin", "recovery", "status")
