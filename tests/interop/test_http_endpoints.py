"""The HTTP port of each daemon: pages, metrics, log levels, and tracing."""

import json
import os
import re
import secrets
import urllib.error
import urllib.request
import xml.etree.ElementTree

import pytest

from tests.harness.cluster import Local
from tests.harness.clusters import Clusters
from tests.harness.configuration import read_site
from tests.harness.ports import HOST
from tests.interop.deployment import local_ports, start_cluster
from tests.interop.shell import Shell, connect_as

SECONDS_MAX = 20
# A line of Prometheus' text format 0.0.4.
SAMPLE = re.compile(r'^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{(?:[a-zA-Z_]\w*="(?:[^"\\\n]|\\.)*",?)*\})? (\S+)$')
# Metrics that grow when a key is written and read, by daemon.
MOVING = {
    "om": (
        "om_metrics_num_key_commits",
        "om_metrics_num_key_allocate",
        'om_client_protocol_counter{type="CommitKey"',
        "rpc_rpc_processing_time_num_ops",
        "ratis_log_worker_syncTime_count",
        "ratis_state_machine_appliedIndex",
        "om_performance_metrics_submit_to_ratis_latency_ns_num_ops",
    ),
    "scm": ('scm_datanode_protocol_counter{type="SendHeartbeat"', "rpc_rpc_processing_time_num_ops"),
    "datanode": (
        "storage_container_metrics_num_write_chunk",
        "storage_container_metrics_bytes_write_chunk",
        "storage_container_metrics_num_put_block",
        "volume_io_stats_write_bytes",
        "ratis_server_commitIndex",
        "volume_io_stats_write_queue_time_num_ops",
        "heartbeat_metrics_heartbeat_num_ops",
    ),
}
# Metrics that have to be there, whatever their value.
PRESENT = {
    "om": (
        "ozone_manager_double_buffer_metrics_flush_time_num_ops",
        "rocksdb_om_db_estimate_num_keys",
        "omha_metrics_ozone_manager_ha_leader_state",
        "deleting_service_metrics_num_keys_purged",
    ),
    "scm": (
        "scm_node_manager_in_service_healthy_nodes",
        "scm_container_metrics_open_containers",
        "safe_mode_metrics_scm_in_safe_mode",
        "rocksdb_scm_db_live_sst_files_size",
    ),
    "datanode": ("ratis_server_peerCommitIndex", "ratis_log_worker_workerQueueSize", "block_deleting_service_metrics_success_count"),
}
EVERYWHERE = ("process_resident_memory_bytes", "process_cpu_seconds_total", "process_open_fds", "jvm_metrics_mem_heap_used_m")
BEANS = {
    "om": ("OzoneManagerInfo", "RpcPort"),
    "scm": ("StorageContainerManagerInfo", "ClientRpcPort"),
    "datanode": ("HddsDatanodeServiceInfo", "HttpPort"),
}


@pytest.fixture(scope="module")
def shell(module_clusters: Clusters, pytestconfig: pytest.Config) -> Shell:
    shell = start_cluster(module_clusters, pytestconfig, pytestconfig.option.client or "java")
    shell.create_bucket("endpoints")
    return shell


@pytest.fixture
def addresses(shell: Shell) -> dict[str, str]:
    """The HTTP address of the OM, SCM and the first datanode."""
    cluster, site = shell.cluster, read_site(shell.cluster.conf)
    if isinstance(cluster, Local):
        datanode = f"{HOST}:{local_ports(cluster)['dn1.http']}"
    else:
        datanode = read_site(cluster.root / "conf" / "dn1")["hdds.datanode.http-address"]
    return {"om": site["ozone.om.http-address"], "scm": site["ozone.scm.http-address"], "datanode": datanode}


def get(address, path, method="GET", **headers):
    request = urllib.request.Request(f"http://{address}{path}", method=method, headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=SECONDS_MAX) as answer:
            return answer.status, answer.headers, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.headers, error.read().decode()


def metrics(address: str) -> dict[str, float]:
    """The samples of /prom, by name and labels."""
    samples = {}
    for line in get(address, "/prom")[2].splitlines():
        if line and not line.startswith("# TYPE "):
            match = SAMPLE.match(line)
            assert match, f"not in Prometheus' text format: {line}"
            key = match[1] + (match[2] or "")
            assert key not in samples
            samples[key] = float(match[3])
    return samples


def total(samples, name):
    found = [
        value for key, value in samples.items() if key == name or key.startswith((name + "{", name + ",")) or ("{" in name and key.startswith(name))
    ]
    return sum(found) if found else None


def set_log_levels(addresses: dict[str, str], level: str) -> None:
    for address in addresses.values():
        for logger in ("om", "datanode", "scm"):
            get(address, f"/logLevel?log={logger}&level={level}")


@pytest.mark.parametrize("daemon", BEANS)
def test_a_daemon_serves_the_standard_pages(addresses: dict[str, str], daemon: str) -> None:
    address = addresses[daemon]
    for path in ("/", "/conf", "/jmx", "/prom", "/logLevel", "/stacks"):
        status, headers, body = get(address, path)
        assert status == 200 and body, path
        assert [headers[name] for name in ("X-Content-Type-Options", "X-Frame-Options", "Cache-Control")] == ["nosniff", "SAMEORIGIN", "no-cache"]
    assert get(address, "/nope")[0] == 404
    assert get(address, "/prom", method="POST")[0] == 405
    assert get(address, "/jmx?qry=%ff&get=")[0] == 200
    assert "active threads" in get(address, "/stacks")[2]
    properties = xml.etree.ElementTree.fromstring(get(address, "/conf")[2]).findall("property")
    assert len(properties) > 100
    assert len(json.loads(get(address, "/conf", Accept="application/json")[2])["properties"]) == len(properties)
    bean, attribute = BEANS[daemon]
    beans = json.loads(get(address, f"/jmx?qry=Hadoop:service=*,name={bean},component=ServerRuntime")[2])["beans"]
    assert len(beans) == 1 and beans[0].get(attribute)


def test_the_service_list_has_the_http_port_of_the_om(addresses: dict[str, str]) -> None:
    assert json.loads(get(addresses["om"], "/serviceList")[2])[0]["ports"]["HTTP"] == int(addresses["om"].rsplit(":", 1)[1])


def test_metrics_grow_with_load(shell: Shell, addresses: dict[str, str]) -> None:
    before = {daemon: metrics(address) for daemon, address in addresses.items()}
    shell.random_file("load", 100_000)
    for number in range(5):
        shell.run(f"sh key put /endpoints/endpoints/load{number} load -t RATIS -r THREE")
        shell.read(f"/endpoints/endpoints/load{number}")
    for daemon, address in addresses.items():
        after = metrics(address)
        for metric in MOVING[daemon]:
            was, now = total(before[daemon], metric), total(after, metric)
            assert was is not None and now is not None and now > was, f"{daemon}: {metric}"
        assert not [metric for metric in PRESENT[daemon] + EVERYWHERE if total(after, metric) is None], daemon


def test_daemonlog_changes_log_levels(module_clusters: Clusters, shell: Shell, addresses: dict[str, str]) -> None:
    java, ours = (connect_as(module_clusters, shell.cluster, name) for name in ("java", "ours"))
    logger = f"{addresses['om']} org.apache.hadoop.ozone.om"
    assert "Effective Level: DEBUG" in java.run(f"org.apache.hadoop.log.LogLevel -setlevel {logger} DEBUG -protocol http")
    assert "Effective Level: DEBUG" in java.run(f"org.apache.hadoop.log.LogLevel -getlevel {logger} -protocol http")
    assert "Effective Level: INFO" in ours.run(f"daemonlog -setlevel {logger} INFO")


def test_the_trace_id_of_a_client_reaches_the_om_and_all_datanodes(module_clusters: Clusters, shell: Shell, addresses: dict[str, str]) -> None:
    trace_id = secrets.token_hex(16)
    environment = os.environ | {"OZONE_TRACE_ID": f"traceparent=00-{trace_id}-{secrets.token_hex(8)}-01;"}
    ours = connect_as(module_clusters, shell.cluster, "ours", environment)
    ours.random_file("traced", 10_000)
    set_log_levels(addresses, "DEBUG")
    ours.run("sh key put /endpoints/endpoints/traced traced -t RATIS -r THREE")
    lines = [line for log in shell.cluster.root.glob("*.log") for line in log.read_text(errors="replace").splitlines() if trace_id in line]
    set_log_levels(addresses, "INFO")
    for step in ("CreateKey", "CommitKey", "applying", "writing chunk", "block committed"):
        assert any(step in line for line in lines), step
    assert sum("writing chunk" in line for line in lines) >= 3
