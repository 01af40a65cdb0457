"""One configuration with an SCM service and two OM services, `first` and `second`: addressing, and `ozone admin om`."""

import pytest

from tests.harness.cluster import Services
from tests.harness.clusters import Clusters
from tests.interop.shell import Shell, connect

pytestmark = pytest.mark.clients("java", "ours")

# Each row has a command, its exit code, and a text on stdout or stderr.
ADDRESSING = [
    ("sh volume create o3://first/one", 0, ""),
    ("sh volume create o3://second/two", 0, ""),
    ("sh volume list o3://first/", 0, '"one"'),
    ("sh volume list o3://second/", 0, '"two"'),
    ("sh volume info o3://second/one", 255, "VOLUME_NOT_FOUND"),
    ("sh volume info /one", 255, "Service ID or host name must not be omitted when multiple ozone.om.service.ids is defined."),
    ("sh volume info o3://first:9862/one", 255, "is a logical (HA) OzoneManager and does not use port information"),
    ("sh bucket create o3://first/one/fso --layout FILE_SYSTEM_OPTIMIZED", 0, ""),
    ("sh bucket create o3://second/two/leg --layout LEGACY", 0, ""),
    ("sh key put o3://first/one/fso/key file", 0, ""),
    ("sh key get o3://first/one/fso/key back1", 0, ""),
    ("fs -mkdir -p ofs://first/one/fso/dir", 0, ""),
    ("fs -put file ofs://second/two/leg/put", 0, ""),
    ("fs -cp ofs://second/two/leg/put ofs://first/one/fso/dir/copy", 0, ""),
    ("fs -cat ofs://first/one/fso/dir/copy", 0, "several services"),
    ("fs -cat o3fs://leg.two.second/put", 0, "several services"),
    ("fs -ls -R ofs://first/one/fso", 0, "ofs://first/one/fso/dir/copy"),
    ("fs -ls o3fs://fso.one.first/dir", 0, "o3fs://fso.one.first/dir/copy"),
    ("fs -ls ofs://second/one", 1, ""),
    ("fs -rm -r -skipTrash ofs://first/one/fso/dir", 0, "Deleted ofs://first/one/fso/dir"),
    ("getconf -ozonemanagers", 0, ""),
]
# Both clients must print the same for these commands.
SAME = [
    "admin om roles -id first",
    "admin om roles --service-id first --json",
    "admin om roles --om-service-id first --table",
    "admin om finalizationstatus -id first",
    "admin om finalizeupgrade --service-id first",
    "admin om lof -id first",
    "admin om lof -id first --json",
    "admin scm finalizationstatus",
    "admin safemode status",
    "admin om list-open-keys --service-id first --prefix /one/fso --length 5 --show-deleted",
]
# Each row has whether Ozonide's client runs the command, the command, its exit code, and a text on stdout or stderr.
UPGRADE = [
    (False, "admin om cancelprepare -id nobody", 255, "ozone.om.service.ids"),
    (False, "admin om cancelprepare -id first", 0, "Cancel prepare succeeded, cluster can now accept write requests."),
    # The Java command looks for each Ozone Manager at port 9862, whatever its real port is, so `-pt 0` keeps it from looking at all.
    (False, "admin om prepare -id first -tact 1 -pt 0", 255, "successfully returned with Transaction Id : ["),
    (
        False,
        "sh volume create o3://first/late",
        255,
        "NOT_SUPPORTED_OPERATION_WHEN_PREPARED Cannot apply write request CreateVolume when OM is in prepare mode.",
    ),
    (False, "sh volume info o3://first/one", 0, '"name" : "one"'),
    (False, "sh volume create o3://second/late", 0, ""),
    (True, "admin om prepare -id first", 0, "All OMs are prepared"),
    (True, "admin om cancelprepare -id first", 0, "Cancel prepare succeeded, cluster can now accept write requests."),
    (False, "sh volume create o3://first/late", 0, ""),
]


@pytest.fixture
def shell(clusters: Clusters, client: str) -> Shell:
    shell = connect(clusters, clusters.start(Services(clusters.binary, clusters.root, {})), client)
    (shell.work / "file").write_text("several services\n")
    shell.retry("sh volume create o3://first/probe")
    return shell


def test_uris_select_the_om_service(shell: Shell) -> None:
    for line, code, text in ADDRESSING:
        if line.startswith("sh key put"):
            shell.retry(line)
        else:
            shell.run(line, text, code)
    assert (shell.work / "back1").read_text() == "several services\n"


def test_admin_commands_act_on_one_om_service(clusters: Clusters, shell: Shell) -> None:
    ours = connect(clusters, shell.cluster, "ours")
    shell.run("sh volume create o3://first/one")
    shell.run("sh bucket create o3://first/one/fso --layout FILE_SYSTEM_OPTIMIZED")
    shell.retry("sh key put o3://first/one/fso/key file")
    for line in SAME:
        assert shell.run(line).strip() == ours.run(line).strip(), line
    for is_ours, line, code, text in UPGRADE:
        (ours if is_ours else shell).run(line, text, code)
    assert ours.run("repair om quota start --service-id first --buckets /one/fso").startswith("Triggering quota repair for buckets /one/fso\n{")
