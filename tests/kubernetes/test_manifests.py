"""The plain manifests of deploy/kubernetes."""

from tests.harness import manual
from tests.kubernetes.namespace import Namespace
from tests.kubernetes.objects import Objects

READY = "kubectl rollout status --timeout=15m statefulset,deployment"


def install(namespace: Namespace) -> Objects:
    create_secret = manual.listing("deploy/containers.md", "Kubernetes without Helm").splitlines()[0]
    apply = """kubectl kustomize deploy/kubernetes | sed 's|trusted.networks: ""|trusted.networks: 10.0.0.0/8|' | kubectl apply -f -"""
    namespace.shell("\n".join([create_secret, apply, READY]))
    return Objects(namespace.address("s3g"), "admin", "change-this")


def test_a_restart_of_every_pod_goes_unnoticed(namespace: Namespace) -> None:
    objects = install(namespace)
    objects.add_and_check_all()
    before = namespace.shell(containers := "kubectl exec om-0 -- ozone admin container list --state CLOSED")
    with objects.under_load():
        namespace.shell(f"kubectl rollout restart statefulset,deployment; {READY}")
    objects.add_and_check_all()
    assert namespace.shell(containers) == before
    namespace.assert_no_crash()


def test_undoing_a_rollout_stops_one_member_at_a_time(namespace: Namespace) -> None:
    objects = install(namespace)
    with objects.under_load():
        namespace.shell(f"""
            kubectl rollout restart statefulset/om; kubectl wait pod/om-1 --for=condition=Ready=false --timeout=5m
            kubectl rollout undo statefulset/om; {READY}
        """)
    objects.add_and_check_all()


def test_a_replaced_scm_takes_the_place_of_a_member_with_another_spelling(namespace: Namespace) -> None:
    objects = install(namespace)
    namespace.shell(f"""
        kubectl get configmap ozone -o yaml | sed -E 's/: scm-..scm$/&.{namespace.name}.svc.cluster.local/' | kubectl replace -f -
        kubectl rollout restart statefulset/scm; {READY}
        kubectl delete pvc data-scm-0 --wait=false; kubectl delete pod scm-0; {READY}
    """)
    roles = namespace.shell("kubectl exec scm-1 -- ozone admin scm roles").splitlines()
    assert len(roles) == 3 and any("scm-0.scm.test" in line for line in roles)
    namespace.shell(
        "kubectl scale statefulset/scm --replicas=2; kubectl wait pod/scm-2 --for=delete; kubectl exec scm-1 -- ozone admin pipeline list"
    )
    objects.add_and_check_all()


def test_the_network_policy_admits_strangers_only_to_ports_with_a_login(namespace: Namespace) -> None:
    namespace.shell("kubectl apply -k deploy/kubernetes")
    policy = namespace.get("networkpolicy ozone")["spec"]
    for workload in namespace.get("statefulset,deployment")["items"]:
        assert policy["podSelector"]["matchLabels"].items() <= workload["spec"]["template"]["metadata"]["labels"].items()
    assert {port["port"] for rule in policy["ingress"] if "from" not in rule for port in rule["ports"]} == {9878, 9879, 9888, 9889}
