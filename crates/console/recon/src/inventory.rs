//! What the console needs from the leading SCM beyond the report of `cluster-status`.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::Context;
use futures_util::future::join3;
use hdds_client::addresses::HostPort;
use hdds_client::scm::location::ContainerFilter;
use hdds_client::scm::{ScmClient, ScmClientSettings, ScmError};
use hdds_proto::container::DatanodeUsageInfoRequestProto;
use hdds_proto::hdds::{
    ContainerInfoProto, DatanodeUsageInfoProto, DeletedBlocksTransactionSummary,
    EcReplicationConfig, LifeCycleState, Pipeline, PipelineId, ReplicationFactor,
};
use hdds_types::ContainerId;
use ozone_config::Configuration;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(5);
const CONTAINERS_PER_REQUEST: u32 = 4_096;

pub struct Inventory {
    /// For the questions of single pages.
    pub scm: ScmClient,
    /// By datanode id.
    pub usage: HashMap<String, DatanodeUsageInfoProto>,
    pub pipelines: Vec<Pipeline>,
    /// Deleted blocks that datanodes have yet to remove.
    pub deletions: Option<DeletedBlocksTransactionSummary>,
}

impl Inventory {
    pub async fn query(
        conf: &Configuration,
        leader: &HostPort,
        user: &str,
    ) -> anyhow::Result<Self> {
        let scm = client(conf, leader, user)?;
        let (usage, pipelines, deletions) = join3(
            usage(&scm),
            ask("list pipelines", scm.list_pipelines()),
            ask("count pending deletions", scm.deleted_blocks_summary(Default::default())),
        )
        .await;
        let by_id = |usage: DatanodeUsageInfoProto| {
            let id = usage.node.as_ref()?.uuid().to_owned();
            Some((id, usage))
        };
        Ok(Self {
            scm,
            usage: usage?.into_iter().filter_map(by_id).collect(),
            pipelines: pipelines?,
            deletions: deletions.ok().and_then(|response| response.summary),
        })
    }

    /// Passes the containers after the id `after` to `take`, until that returns `false`.
    pub async fn walk_containers(
        &self,
        state: Option<LifeCycleState>,
        mut after: u64,
        mut take: impl FnMut(ContainerInfoProto) -> bool,
    ) -> anyhow::Result<()> {
        let filter = ContainerFilter { state, ..ContainerFilter::default() };
        loop {
            let start = ContainerId(after.saturating_add(1));
            let listing = self.scm.list_containers(start, CONTAINERS_PER_REQUEST, &filter);
            let (page, _) = ask("list containers", listing).await?;
            match page.last().map(|last| last.container_id.cast_unsigned()) {
                Some(last) if last > after && page.into_iter().all(&mut take) => after = last,
                _ => return Ok(()),
            }
        }
    }

    /// The first of SCM's beans with this name.
    pub async fn bean(&self, name: &str) -> anyhow::Result<Value> {
        let query = format!("Hadoop:service=StorageContainerManager,name={name}");
        let beans = ask("read the metrics of SCM", self.scm.metrics(&query)).await?;
        Ok(serde_json::from_str::<Value>(&beans)?["beans"][0].clone())
    }

    /// The lines that `--explain` prints. An SCM of Java Ozone has none.
    pub async fn explain(&self, subject: &str) -> Vec<String> {
        let query = format!("Ozonide:explain={subject}");
        let beans = ask("explain", self.scm.metrics(&query)).await.unwrap_or_default();
        let beans: Value = serde_json::from_str(&beans).unwrap_or_default();
        let lines = beans.pointer("/beans/0/lines").and_then(Value::as_array);
        lines.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    /// The pipelines of each datanode, by its id.
    pub fn memberships(&self) -> HashMap<&str, Vec<&Pipeline>> {
        let mut found: HashMap<_, Vec<_>> = HashMap::new();
        for pipeline in &self.pipelines {
            for member in &pipeline.members {
                found.entry(member.uuid()).or_default().push(pipeline);
            }
        }
        found
    }
}

/// A client that tries each call once.
pub fn client(conf: &Configuration, leader: &HostPort, user: &str) -> anyhow::Result<ScmClient> {
    let once =
        ScmClientSettings { retry_timeout: Duration::ZERO, retries_min: 0, ..Default::default() };
    Ok(ScmClient::of_nodes(vec![leader.clone()], once, conf, user)?)
}

pub async fn usage(scm: &ScmClient) -> anyhow::Result<Vec<DatanodeUsageInfoProto>> {
    let all = DatanodeUsageInfoRequestProto {
        most_used: Some(true),
        count: Some(i32::MAX.cast_unsigned()),
        ..Default::default()
    };
    Ok(ask("list datanodes", scm.datanode_usage(all)).await?.info)
}

/// A call to SCM with a timeout. `action` completes "failed to".
pub fn ask<T>(
    action: &str,
    call: impl Future<Output = Result<T, ScmError>>,
) -> impl Future<Output = anyhow::Result<T>> {
    let call = Box::pin(tokio::time::timeout(TIMEOUT, call));
    async move {
        let response = call.await.context("timed out").and_then(|it| Ok(it?));
        response.with_context(|| format!("failed to {action}"))
    }
}

pub fn pipeline_id(id: &PipelineId) -> Option<String> {
    hdds_proto::convert::pipeline_id(id).map(|id| id.0.to_string())
}

/// `OPEN`, not `PIPELINE_OPEN`.
pub fn pipeline_state(pipeline: &Pipeline) -> &'static str {
    pipeline.state().as_str_name().trim_start_matches("PIPELINE_")
}

/// The id of the datanode that leads it.
pub fn leader(pipeline: &Pipeline) -> Option<&str> {
    pipeline.leader_id.as_deref().filter(|id| !id.is_empty())
}

/// A replication config, with Ozone's names.
pub struct Replication {
    /// `RATIS` or `EC`.
    pub kind: &'static str,
    /// `THREE` or `rs-3-2-1024k`.
    pub factor: String,
    pub replicas: i32,
}

impl Replication {
    pub fn of_pipeline(pipeline: &Pipeline) -> Self {
        let ec = pipeline.ec_replication_config.as_ref();
        Self::new(pipeline.r#type().as_str_name(), pipeline.factor(), ec)
    }

    pub fn of_container(container: &ContainerInfoProto) -> Self {
        let ec = container.ec_replication_config.as_ref();
        Self::new(container.replication_type().as_str_name(), container.replication_factor(), ec)
    }

    fn new(
        kind: &'static str,
        factor: ReplicationFactor,
        ec: Option<&EcReplicationConfig>,
    ) -> Self {
        let Some(EcReplicationConfig { data, parity, codec, ec_chunk_size }) = ec else {
            return Self { kind, factor: factor.as_str_name().to_owned(), replicas: factor.into() };
        };
        let factor = format!("{}-{data}-{parity}-{}k", codec.to_lowercase(), ec_chunk_size / 1024);
        Self { kind, factor, replicas: data.saturating_add(*parity) }
    }
}

impl std::fmt::Display for Replication {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.kind, self.factor)
    }
}
