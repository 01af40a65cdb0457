//! What the leading SCM knows of datanodes, pipelines and containers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context;
use futures_util::try_join;
use hdds_client::addresses::HostPort;
use hdds_client::scm::{ScmClient, ScmClientSettings};
use hdds_proto::container::DatanodeUsageInfoRequestProto;
use hdds_proto::hdds::{Node, NodeOperationalState, NodeState, PipelineState};
use ozone_config::{Configuration, Unit};
use serde::Serialize;

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// A datanode as SCM sees it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Datanode {
    /// Its UUID.
    pub id: String,
    /// Its host name.
    pub host: String,
    /// `HEALTHY`, `HEALTHY_READONLY`, `STALE` or `DEAD`.
    pub health: &'static str,
    /// `IN_SERVICE`, `DECOMMISSIONING`, …
    pub operational_state: &'static str,
    /// Java Ozone's SCM does not report it.
    pub seconds_since_heartbeat: Option<u64>,
    /// A heartbeat is overdue.
    pub is_silent: bool,
    /// For data and for Raft logs.
    pub failed_volumes: Vec<String>,
    /// They are down to the space that must stay free.
    pub full_volumes: Vec<String>,
}

impl Datanode {
    fn of(node: Node, heartbeat: Duration) -> Self {
        let health = node.node_states().next().unwrap_or(NodeState::Dead);
        let operational = node.node_operational_states().next();
        let silence = node.millis_since_heartbeat.map(Duration::from_millis);
        // The rest is for the latency of a heartbeat.
        let overdue = heartbeat + (heartbeat / 2).max(Duration::from_secs(1));
        Self {
            id: node.node_id.uuid.unwrap_or_default(),
            host: node.node_id.host_name,
            health: health.as_str_name(),
            operational_state: operational.unwrap_or(NodeOperationalState::InService).as_str_name(),
            seconds_since_heartbeat: silence.map(|silence| silence.as_secs()),
            is_silent: silence.is_some_and(|silence| silence > overdue),
            failed_volumes: [node.failed_volumes, node.failed_log_volumes].concat(),
            full_volumes: node.full_volumes,
        }
    }
}

/// Leaves out dead datanodes whose ports another one has taken over, as after the loss of a disk: nothing can bring them
/// back, and what they held shows in the health of the containers.
fn without_replaced(nodes: Vec<Node>) -> impl Iterator<Item = Node> {
    let is_dead = |node: &Node| node.node_states().next().is_none_or(|it| it == NodeState::Dead);
    let endpoint = |node: &Node| {
        let ratis = node.node_id.ports.iter().find(|port| port.name == "RATIS");
        (node.node_id.host_name.clone(), ratis.map(|port| port.value))
    };
    let in_use: BTreeSet<_> = nodes.iter().filter(|node| !is_dead(node)).map(endpoint).collect();
    nodes.into_iter().filter(move |node| !is_dead(node) || !in_use.contains(&endpoint(node)))
}

/// The block layer.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Storage {
    /// All that have registered since SCM started.
    pub datanodes: Vec<Datanode>,
    /// Of all their volumes.
    pub capacity_bytes: u64,
    /// By containers.
    pub used_bytes: u64,
    /// Free on those volumes.
    pub remaining_bytes: u64,
    /// Open pipelines, by their number of datanodes.
    pub open_pipelines: BTreeMap<usize, u64>,
    /// By state and by health, as `ozone admin container report` counts them.
    pub containers: BTreeMap<String, u64>,
    /// Some of those in each health state.
    pub container_samples: BTreeMap<String, Vec<u64>>,
    /// In safe mode: the rules that do not hold.
    pub safe_mode: Option<Vec<String>>,
    /// Lost replicas are replaced.
    pub replication_manager_running: bool,
}

impl Storage {
    pub(crate) async fn query(
        conf: &Configuration,
        leader: &HostPort,
        user: &str,
    ) -> anyhow::Result<Self> {
        let heartbeat =
            conf.duration("hdds.heartbeat.interval", HEARTBEAT_INTERVAL, Unit::Milliseconds)?;
        let once = ScmClientSettings {
            retry_timeout: Duration::ZERO,
            retries_min: 0,
            ..Default::default()
        };
        let scm = ScmClient::of_nodes(vec![leader.clone()], once, conf, user)?;
        let all = DatanodeUsageInfoRequestProto {
            most_used: Some(true),
            count: Some(i32::MAX.cast_unsigned()),
            ..Default::default()
        };
        let queries = async {
            try_join!(
                scm.query_nodes(None, None),
                scm.datanode_usage(all),
                scm.list_pipelines(),
                scm.replication_report(Default::default()),
                scm.in_safe_mode(),
                scm.safe_mode_rules(),
                scm.is_replication_manager_running(),
            )
        };
        let (nodes, usage, pipelines, report, in_safe_mode, rules, is_running) =
            tokio::time::timeout(QUERY_TIMEOUT, Box::pin(queries)).await.context("timed out")??;

        let sum = |of: fn(&hdds_proto::hdds::DatanodeUsageInfoProto) -> i64| {
            usage.info.iter().map(|node| of(node).max(0).cast_unsigned()).sum()
        };
        let mut open_pipelines = BTreeMap::new();
        for open in pipelines.iter().filter(|it| it.state() == PipelineState::PipelineOpen) {
            *open_pipelines.entry(open.members.len()).or_default() += 1;
        }
        let counts = report.report.stat.into_iter().filter(|line| line.value() > 0);
        let samples = report.report.stat_sample.into_iter();
        let failing = rules.into_iter().filter(|rule| !rule.validate).map(|rule| rule.status_text);
        Ok(Self {
            datanodes: without_replaced(nodes).map(|node| Datanode::of(node, heartbeat)).collect(),
            capacity_bytes: sum(|node| node.capacity()),
            used_bytes: sum(|node| node.used()),
            remaining_bytes: sum(|node| node.remaining()),
            open_pipelines,
            containers: counts
                .map(|line| (line.key.clone(), line.value().cast_unsigned()))
                .collect(),
            container_samples: samples
                .map(|list| (list.key, list.container.iter().map(|it| it.id).collect()))
                .collect(),
            safe_mode: in_safe_mode.then(|| failing.collect()),
            replication_manager_running: is_running,
        })
    }
}
