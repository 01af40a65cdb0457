"""Wrong values and interrupted procedures cost no request and no data."""

import pytest

from tests.harness import manual
from tests.kubernetes.namespace import Namespace
from tests.kubernetes.release import Release

ROLLED_OUT = "kubectl rollout status --timeout=15m statefulset,deployment"


def test_a_malformed_setting_reaches_one_pod_of_each_kind_and_goes_with_its_correction(namespace: Namespace) -> None:
    release = Release(namespace)
    with pytest.raises(RuntimeError, match="UPGRADE FAILED"):
        release.change({"settings": {"hdds.heartbeat.interval": "30 secs"}}, "--wait --timeout 45s")
    namespace.shell("kubectl exec ozone-scm-1 -- sh -c 'kill 1'; kubectl wait pod/ozone-scm-1 --for=condition=Ready=false")
    namespace.shell("kubectl wait pod/ozone-scm-1 --for=condition=Ready --timeout=2m")
    release.objects.add_and_check_all()
    release.change({"settings": {}})
    release.check()


def test_a_rollback_may_interrupt_a_rollout(namespace: Namespace) -> None:
    release = Release(namespace)
    with release.objects.under_load():
        release.change({"settings": {"ozonide.recovery.retention": "1d"}}, "--wait=false")
        namespace.shell(f"kubectl wait pod/ozone-om-1 --for=condition=Ready=false --timeout=5m; helm rollback ozone; {ROLLED_OUT}")
    release.check()
    namespace.assert_no_crash()


def test_only_a_rotation_in_three_steps_changes_the_keys(namespace: Namespace) -> None:
    release = Release(namespace)
    namespace.shell(manual.listing("reference/helm.md", "Rotation"))
    namespace.shell("kubectl create secret generic other --from-file cluster.keys=old-cluster.keys --from-literal encryption.keys='first = AAAA'")
    for name in ("keys-2", "keys-3", "other"):
        with pytest.raises(RuntimeError, match="must each contain the other's first key"):
            release.change({"security": {"existingSecret": name}})
    for name in ("keys-1", "keys-2", "keys-3"):
        with release.objects.under_load():
            release.change({"security": {"existingSecret": name}})
        release.check()


def test_no_datanode_goes_whose_replicas_the_others_lack(namespace: Namespace) -> None:
    release = Release(namespace)
    release.write_until_on("ozone-datanode-3")
    release.change({"stopped": ["datanode-3"]})
    namespace.shell("kubectl delete pod ozone-datanode-3; kubectl delete pod ozone-scm-{0,1,2}")
    with pytest.raises(RuntimeError, match="pre-upgrade hooks failed"):
        release.change({"datanode": {"replicas": 3}}, "--timeout 100s")
    assert "does not run" in namespace.shell("kubectl logs job/ozone-shrink")
    namespace.shell("kubectl delete job ozone-shrink; helm uninstall ozone --wait")
    with pytest.raises(RuntimeError, match="leaves out the claim data-ozone-datanode-3"):
        release.install()


def test_the_hook_passes_before_the_first_installation(namespace: Namespace) -> None:
    """Argo CD runs the hook even before the first installation."""
    namespace.shell(f"""
        helm template ozone deploy/helm/ozonide -n {namespace.name} -s templates/secrets.yaml -s templates/jobs.yaml | kubectl create -f -
        kubectl wait job/ozone-shrink --for=condition=Complete --timeout=2m
    """)


def test_a_rollback_after_an_uninstall_leaves_out_no_datanode(namespace: Namespace) -> None:
    release = Release(namespace)
    release.change({"datanode": {"replicas": 5}})
    namespace.follow("Uninstall", replacing={"--wait": "--keep-history --wait"})
    with pytest.raises(RuntimeError, match="ozone-shrink failed"):
        namespace.shell("helm rollback ozone 1")
    assert "leaves out the claim data-ozone-datanode-4" in namespace.shell("kubectl logs job/ozone-shrink")
    namespace.shell("helm rollback ozone 2 --wait")
    release.objects.connect(namespace.address("ozone-s3"))
    release.objects.add_and_check_all()
