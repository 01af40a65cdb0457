"""The sections of docs/deploy/kubernetes.md, with the chart's defaults and every byte checked."""

import json
import re
import time
from collections.abc import Callable

import pytest

from tests.kubernetes.namespace import Namespace
from tests.kubernetes.node import TAG
from tests.kubernetes.objects import BUCKET
from tests.kubernetes.release import Release, values_of

METADATA_PODS = "ozone-{scm,om}-{0,1,2}"
# A datanode is dead after 10 minutes.
RE_REPLICATION_SECONDS = 900


@pytest.mark.parametrize("size", ["single", "ha"])
def test_the_printed_commands_work_and_an_uninstall_keeps_the_data(namespace: Namespace, size: str) -> None:
    release = Release(namespace, size)
    login = json.dumps({"accessKey": "admin", "secret": release.secret})
    output = namespace.shell(
        "".join(re.findall(r"^  (.*\n)", release.notes, re.MULTILINE))
        + f"""
        aws s3 cp s3://first/hello.txt -
        curl --fail --silent --show-error http://127.0.0.1:9888/
        curl --fail --silent --show-error --request PUT --data '{login}' http://127.0.0.1:9888/console/s3/session
        """
    )
    assert all(text in output for text in ("hello\n", "<html", '"token"'))
    namespace.follow("Uninstall")
    assert not namespace.pod_ids()

    namespace.shell("kubectl delete secret ozone-keys")
    with pytest.raises(RuntimeError, match="the Secret ozone-keys is missing"):
        release.install()
    namespace.shell("kubectl create -f ozone-keys.yaml")
    release.install()
    release.objects.connect(namespace.address("ozone-s3"))
    release.objects.add_and_check_all()
    namespace.assert_no_crash()

    namespace.follow("Uninstall")
    namespace.follow("Uninstall", 1)
    assert not namespace.get("pvc,secret")["items"]


def test_a_changed_setting_restarts_every_pod_unnoticed(namespace: Namespace, note: Callable[[str], None]) -> None:
    release = Release(namespace)
    release.check()
    assert "/east" in release.admin("printTopology --order")
    pods, pipelines = namespace.pod_ids(), {it["id"]["id"] for it in release.query("pipeline list") if it["pipelineState"] == "OPEN"}
    with release.objects.under_load() as latencies:
        release.change(values_of("Change a value"))
        namespace.until("the old pods have ended", lambda: not pods & namespace.pod_ids())
    note(f"{len(latencies)} requests took at most {max(latencies):.1f} s")
    assert pipelines <= {it["id"]["id"] for it in release.query("pipeline list") if it["pipelineState"] == "OPEN"}
    release.check()
    namespace.assert_no_crash()


def test_an_upgrade_is_finalized(namespace: Namespace) -> None:
    """Both tags have the same binary, so a lowered feature level stands for the older release."""
    release = Release(namespace)
    namespace.node.inside("ctr", "-n", "k8s.io", "images", "tag", "--force", *(f"docker.io/library/ozonide:{tag}" for tag in (TAG, "next")))
    release.admin("guard disable single-account")
    release.admin("om lower-feature-level 5")
    release.edit({"image": {"tag": "next"}})
    with release.objects.under_load():
        namespace.follow("Upgrade", replacing={"0.1.0": TAG})
    templates = [it["spec"]["template"] for it in namespace.get("statefulset,deployment")["items"]]
    assert {it["spec"]["containers"][0]["image"] for it in templates} == {"ozonide:next"}
    assert "FINALIZATION_REQUIRED" in release.admin("om finalizationstatus")
    namespace.follow("Upgrade", 1)
    release.check()
    namespace.assert_no_crash()


def test_datanodes_are_added_and_removed_without_the_loss_of_a_replica(namespace: Namespace) -> None:
    release = Release(namespace)
    release.change(values_of("Add datanodes"))
    release.write_until_on("ozone-datanode-4")
    release.edit({"datanode": {"replicas": 4}})
    namespace.follow("Remove datanodes")
    assert release.query("fsck")["status"] == "HEALTHY"
    release.check()
    namespace.assert_no_crash()


def test_a_volume_of_each_kind_is_replaced(namespace: Namespace) -> None:
    release = Release(namespace)
    for member in ("om-1", "scm-0"):
        namespace.follow("Replace a volume", replacing={"om-1": member})
        release.check()
    # The datanodes share one file system here, so the most used one may have no replica.
    fullest = max(release.query("datanode usageinfo --most-used --count 4"), key=lambda it: it["containerCount"])
    namespace.follow("Replace a volume", replacing={"ozone-om-1": fullest["datanodeDetails"]["hostName"].partition(".")[0]})
    release.objects.add_and_check_all()
    assert release.query("fsck")["status"] != "HEALTHY"
    namespace.until("the replicas are replaced", lambda: release.query("fsck")["status"] == "HEALTHY", RE_REPLICATION_SECONDS)
    release.objects.add_and_check_all()
    namespace.assert_no_crash()


def test_the_metadata_are_restored_after_their_pods_have_formed_a_new_cluster(namespace: Namespace) -> None:
    release = Release(namespace)
    release.check()
    time.sleep(2)
    namespace.shell(f"kubectl delete pvc data-{METADATA_PODS} --wait=false; kubectl delete pod {METADATA_PODS} --grace-period=1")
    namespace.until("the empty SCMs have a leader", lambda: "LEADER" in namespace.shell("kubectl exec ozone-scm-0 -- ozone admin scm roles || true"))
    namespace.follow("Restore the metadata", 0)
    namespace.follow("Restore the metadata", 1, replacing={" scm-1 scm-2 om-1 om-2": ""})
    for step in (1, 2, 3):
        namespace.follow("Restore the metadata", step)
    release.check()


def test_a_pod_reads_only_what_its_service_account_was_granted(namespace: Namespace) -> None:
    release, heading = Release(namespace), "Give a pod access to S3"
    values, spec = values_of(heading), json.loads(json.dumps(values_of(heading, 1)["spec"]).replace(".default", f".{namespace.name}"))
    values["serviceAccounts"]["grants"][0]["namespace"] = namespace.name
    release.change(values)
    variables = {it["name"]: it["value"] for it in spec["containers"][0]["env"]}
    for account in ("reporter", "stranger"):
        namespace.shell(f"kubectl create serviceaccount {account}")
        namespace.run_pod(account, spec | {"serviceAccountName": account})
        namespace.shell(f"kubectl exec {account} -- cat {variables['AWS_WEB_IDENTITY_TOKEN_FILE']} >{account}.token")
    assert namespace.shell(f"kubectl exec stranger -- curl -so /dev/null -w %{{http_code}} {variables['AWS_ENDPOINT_URL']}/{BUCKET}/key-1") == "403"

    def aws(account: str, command: str) -> str:
        """Runs the test machine's AWS CLI with the pod's variables and token, because the image has no AWS CLI."""
        own = variables | {"AWS_WEB_IDENTITY_TOKEN_FILE": f"{account}.token", "AWS_ENDPOINT_URL": release.objects.s3.meta.endpoint_url}
        return namespace.shell(f"rm -rf ~/.aws; {' '.join(map('='.join, own.items()))} aws s3 {command}", "report")

    aws("reporter", "cp - s3://reports/today")
    assert aws("reporter", "cp s3://reports/today -") == "report"
    for account, source in (("reporter", f"{BUCKET}/key-1"), ("stranger", "reports/today")):
        with pytest.raises(RuntimeError, match="403|AccessDenied"):
            aws(account, f"cp s3://{source} -")
    release.change({"serviceAccounts": {"grants": []}})
    with pytest.raises(RuntimeError, match="403|AccessDenied"):
        aws("reporter", "cp s3://reports/today -")
