//! `StorageContainerLocationProtocol`, port 9860: containers, pipelines, nodes, safe mode.

use bytes::Bytes;
use compile_once::compile_once;
use hadoop_rpc::trace;
use hdds_proto::container::*;
use hdds_proto::convert::{pipeline_id_proto, uuid_proto};
use hdds_proto::hdds::{
    ContainerInfoProto, ContainerWithPipeline, EcReplicationConfig, GetScmInfoRequestProto,
    GetScmInfoResponseProto, LifeCycleState, Node, NodeOperationalState, NodeState, Pipeline,
    QueryScope, ReplicationFactor, ReplicationType, ScmContainerReplicaProto,
    TransferLeadershipRequestProto, TransferLeadershipResponseProto, UpgradeFinalizationStatus,
};
use hdds_types::{ContainerId, DatanodeId, PipelineId};
use ozone_config::{ConfigError, Configuration};
use prost::Message;

use super::channel::Channel;
use super::{CLIENT_VERSION, Observer, ScmClientSettings, ScmError};
use crate::addresses::{AddressError, HostPort, ScmPort};

/// Name of the protocol in RPC headers.
pub const PROTOCOL: &str = "org.apache.hadoop.hdds.scm.protocol.StorageContainerLocationProtocol";
/// The RPC method that carries all standard commands of this protocol.
pub const METHOD: &str = "submitRequest";

/// A method that Java Ozone lacks: see [`ScmClient::pending_deletions`].
pub const PENDING_DELETIONS: &str = "listPendingDeletions";

/// Which containers to list.
#[derive(Clone, Debug, Default)]
pub struct ContainerFilter {
    /// If set, only containers in this lifecycle state are listed.
    pub state: Option<LifeCycleState>,
    /// If set, only containers with this replication type are listed.
    pub replication_type: Option<ReplicationType>,
    /// If set, only containers with this replication factor are listed.
    pub factor: Option<ReplicationFactor>,
    /// If set, only containers with this erasure coding config are listed.
    pub ec: Option<EcReplicationConfig>,
    /// If set, selects containers by whether they are suppressed from reports.
    pub suppressed: Option<bool>,
}

/// A client for container, pipeline, datanode and admin requests to the SCM leader. Clones share
/// connections.
#[derive(Clone)]
pub struct ScmClient {
    channel: Channel,
}

/// Generates one method per command, which wraps the request in the protocol's envelope and unwraps
/// the response.
macro_rules! commands {
    ($( $(#[$doc:meta])* $name:ident($kind:ident, $field:ident: $request:ty) -> $answer:ident: $response:ty; )*) => {
        impl ScmClient {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// See [`ScmError`].
                pub async fn $name(&self, request: $request) -> Result<$response, ScmError> {
                    let mut message = envelope(Type::$kind);
                    message.$field = Some(Box::new(request));
                    let answer = self.send(&message).await?.$answer;
                    Ok(*answer.ok_or_else(|| missing(stringify!($answer)))?)
                }
            )*
        }
    };
}

commands! {
    /// Allocates a new container. Only tools use this.
    allocate_container_raw(AllocateContainer, container_request: ContainerRequestProto)
        -> container_response: ContainerResponseProto;
    /// Creates a pipeline.
    allocate_pipeline(AllocatePipeline, pipeline_request: PipelineRequestProto)
        -> pipeline_response: PipelineResponseProto;
    /// Activates a pipeline, so that new blocks are allocated on it again.
    activate_pipeline(ActivatePipeline, activate_pipeline_request: ActivatePipelineRequestProto)
        -> activate_pipeline_response: ActivatePipelineResponseProto;
    /// Deactivates a pipeline, so that no new blocks are allocated on it.
    deactivate_pipeline(DeactivatePipeline, deactivate_pipeline_request: DeactivatePipelineRequestProto)
        -> deactivate_pipeline_response: DeactivatePipelineResponseProto;
    /// Starts decommissioning datanodes.
    decommission_nodes(DecommissionNodes, decommission_nodes_request: DecommissionNodesRequestProto)
        -> decommission_nodes_response: DecommissionNodesResponseProto;
    /// Takes datanodes back into service.
    recommission_nodes(RecommissionNodes, recommission_nodes_request: RecommissionNodesRequestProto)
        -> recommission_nodes_response: RecommissionNodesResponseProto;
    /// Puts datanodes into maintenance.
    start_maintenance_nodes(StartMaintenanceNodes, start_maintenance_nodes_request: StartMaintenanceNodesRequestProto)
        -> start_maintenance_nodes_response: StartMaintenanceNodesResponseProto;
    /// Returns the space usage of datanodes.
    datanode_usage(DatanodeUsageInfo, datanode_usage_info_request: DatanodeUsageInfoRequestProto)
        -> datanode_usage_info_response: DatanodeUsageInfoResponseProto;
    /// Finalizes an upgrade.
    finalize_upgrade(FinalizeScmUpgrade, finalize_scm_upgrade_request: FinalizeScmUpgradeRequestProto)
        -> finalize_scm_upgrade_response: FinalizeScmUpgradeResponseProto;
    /// Returns the progress of an upgrade's finalization.
    finalization_progress(QueryUpgradeFinalizationProgress, query_upgrade_finalization_progress_request: QueryUpgradeFinalizationProgressRequestProto)
        -> query_upgrade_finalization_progress_response: QueryUpgradeFinalizationProgressResponseProto;
    /// Hands leadership to another SCM.
    transfer_leadership_raw(TransferLeadership, transfer_scm_leadership_request: TransferLeadershipRequestProto)
        -> transfer_scm_leadership_response: TransferLeadershipResponseProto;
    /// Removes an SCM from the service.
    decommission_scm_raw(DecommissionScm, decommission_scm_request: DecommissionScmRequestProto)
        -> decommission_scm_response: DecommissionScmResponseProto;
    /// Returns a summary of the pending block deletion transactions.
    deleted_blocks_summary(GetDeletedBlocksTransactionSummary, get_deleted_blocks_txn_summary_request: GetDeletedBlocksTxnSummaryRequestProto)
        -> get_deleted_blocks_txn_summary_response: GetDeletedBlocksTxnSummaryResponseProto;
    /// The last replication report.
    replication_report(GetReplicationManagerReport, replication_manager_report_request: ReplicationManagerReportRequestProto)
        -> get_replication_manager_report_response: ReplicationManagerReportResponseProto;
    /// Hides containers from reports, or shows them again.
    suppress_containers(SuppressContainer, suppress_container_request: SuppressContainerRequestProto)
        -> suppress_container_response: SuppressContainerResponseProto;
    /// Returns SCM's metrics beans, as JSON.
    metrics_raw(GetMetrics, get_metrics_request: GetMetricsRequestProto)
        -> get_metrics_response: GetMetricsResponseProto;
    /// Returns the containers that block a datanode's decommissioning, grouped by reason.
    containers_on_decommissioning_node(GetContainersOnDecomNode, get_containers_on_decom_node_request: GetContainersOnDecomNodeRequestProto)
        -> get_containers_on_decom_node_response: GetContainersOnDecomNodeResponseProto;
    /// Starts the replication manager, which re-replicates lost replicas.
    start_replication_manager_raw(StartReplicationManager, start_replication_manager_request: StartReplicationManagerRequestProto)
        -> start_replication_manager_response: StartReplicationManagerResponseProto;
    /// Stops the replication manager, so that lost replicas are no longer re-replicated.
    stop_replication_manager_raw(StopReplicationManager, stop_replication_manager_request: StopReplicationManagerRequestProto)
        -> stop_replication_manager_response: StopReplicationManagerResponseProto;
    /// Starts the reconciliation of a container's replicas.
    reconcile_container_raw(ReconcileContainer, reconcile_container_request: ReconcileContainerRequestProto)
        -> reconcile_container_response: ReconcileContainerResponseProto;
    /// Starts the container balancer, which moves containers from fuller to emptier datanodes.
    start_container_balancer(StartContainerBalancer, start_container_balancer_request: StartContainerBalancerRequestProto)
        -> start_container_balancer_response: StartContainerBalancerResponseProto;
    /// Stops the container balancer.
    stop_container_balancer(StopContainerBalancer, stop_container_balancer_request: StopContainerBalancerRequestProto)
        -> stop_container_balancer_response: StopContainerBalancerResponseProto;
    /// Returns the status and progress of the container balancer.
    container_balancer_status(GetContainerBalancerStatusInfo, container_balancer_status_info_request: ContainerBalancerStatusInfoRequestProto)
        -> container_balancer_status_info_response: ContainerBalancerStatusInfoResponseProto;
    /// A token for operations on a container.
    container_token(GetContainerToken, container_token_request: GetContainerTokenRequestProto)
        -> container_token_response: GetContainerTokenResponseProto;
}

impl ScmClient {
    /// A client of these SCMs that acts as `user`.
    pub fn new(nodes: Vec<HostPort>, settings: ScmClientSettings, user: &str) -> Self {
        Self { channel: Channel::new(PROTOCOL, METHOD, nodes, settings, user) }
    }

    /// Creates a client of `nodes` with explicit retry and timeout `settings`. Authentication and
    /// IPC settings come from `conf`.
    ///
    /// # Errors
    /// A configuration value is malformed.
    pub fn of_nodes(
        nodes: Vec<HostPort>,
        settings: ScmClientSettings,
        conf: &Configuration,
        user: &str,
    ) -> Result<Self, ConfigError> {
        Ok(Self { channel: Channel::chosen(PROTOCOL, METHOD, nodes, settings, conf, user)? })
    }

    /// A client of the SCMs that the configuration names.
    ///
    /// # Errors
    /// Addresses are missing or a configuration value is malformed.
    pub fn from_conf(conf: &Configuration, user: &str) -> Result<Self, AddressError> {
        Ok(Self { channel: Channel::from_conf(PROTOCOL, METHOD, ScmPort::Client, conf, user)? })
    }

    /// Reports SCM outages to `observer` instead of the log.
    pub fn observe(&self, observer: Observer) {
        self.channel.observe(observer);
    }

    /// Cluster id, SCM id and roles of all SCMs (`host:port:ROLE:id:ip`).
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_scm_info(&self) -> Result<GetScmInfoResponseProto, ScmError> {
        let mut message = envelope(Type::GetScmInfo);
        message.get_scm_info_request = Some(Box::new(GetScmInfoRequestProto::default()));
        let answer = self.send(&message).await?.get_scm_info_response.take();
        Ok(*answer.ok_or_else(|| missing("getScmInfoResponse"))?)
    }

    /// Makes this client and its clones call over `transport` instead of the network. Only the first transport counts.
    #[must_use]
    pub fn over(self, transport: std::sync::Arc<dyn crate::RpcTransport>) -> Self {
        self.channel.set_transport(transport);
        self
    }

    /// Makes this client and its clones use only the SCMs of this cluster. Each connection is checked before its first request.
    pub fn expect_cluster(&self, cluster_id: &str) {
        let mut request = envelope(Type::GetScmInfo);
        request.get_scm_info_request = Some(Box::default());
        self.channel.expect_cluster(cluster_id, request.encode_to_vec(), |response| {
            let mut response = ScmContainerLocationResponse::decode(response).ok()?;
            Some(response.get_scm_info_response.take()?.cluster_id)
        });
    }

    /// The SCMs that were recently skipped for their cluster id, with the error.
    pub fn cluster_mismatches(&self) -> Vec<(HostPort, String)> {
        self.channel.mismatches()
    }

    /// Returns SCM's record of a container.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_container(&self, id: ContainerId) -> Result<ContainerInfoProto, ScmError> {
        let mut message = envelope(Type::GetContainer);
        let request = GetContainerRequestProto { container_id: signed(id), trace_id: None };
        message.get_container_request = Some(Box::new(request));
        let answer = self.send(&message).await?.get_container_response.take();
        Ok(answer.ok_or_else(|| missing("getContainerResponse"))?.container_info)
    }

    /// A container and where to read it: its pipeline while open, else one made up of its replicas.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_container_with_pipeline(
        &self,
        id: ContainerId,
    ) -> Result<ContainerWithPipeline, ScmError> {
        let mut message = envelope(Type::GetContainerWithPipeline);
        let request =
            GetContainerWithPipelineRequestProto { container_id: signed(id), trace_id: None };
        message.get_container_with_pipeline_request = Some(Box::new(request));
        let answer = self.send(&message).await?.get_container_with_pipeline_response.take();
        Ok(answer
            .ok_or_else(|| missing("getContainerWithPipelineResponse"))?
            .container_with_pipeline)
    }

    /// Returns several containers with their pipelines. Fails if any of them does not exist.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_container_with_pipeline_batch(
        &self,
        ids: impl IntoIterator<Item = ContainerId>,
    ) -> Result<Vec<ContainerWithPipeline>, ScmError> {
        let mut message = envelope(Type::GetContainerWithPipelineBatch);
        message.get_container_with_pipeline_batch_request =
            Some(Box::new(GetContainerWithPipelineBatchRequestProto {
                container_i_ds: ids.into_iter().map(signed).collect(),
                trace_id: None,
            }));
        let answer = self.send(&message).await?.get_container_with_pipeline_batch_response.take();
        Ok(answer
            .ok_or_else(|| missing("getContainerWithPipelineBatchResponse"))?
            .container_with_pipelines)
    }

    /// Returns several containers with their pipelines, skipping ids that do not exist.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_existing_containers_with_pipeline(
        &self,
        ids: impl IntoIterator<Item = ContainerId>,
    ) -> Result<Vec<ContainerWithPipeline>, ScmError> {
        let mut message = envelope(Type::GetExistContainerWithPipelinesInBatch);
        message.get_exist_container_with_pipelines_in_batch_request =
            Some(Box::new(GetExistContainerWithPipelinesInBatchRequestProto {
                container_i_ds: ids.into_iter().map(signed).collect(),
                trace_id: None,
            }));
        let answer =
            self.send(&message).await?.get_exist_container_with_pipelines_in_batch_response.take();
        Ok(answer
            .ok_or_else(|| missing("getExistContainerWithPipelinesInBatchResponse"))?
            .container_with_pipelines)
    }

    /// Replicas of a container, as SCM knows them.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_container_replicas(
        &self,
        id: ContainerId,
    ) -> Result<Vec<ScmContainerReplicaProto>, ScmError> {
        let mut message = envelope(Type::GetContainerReplicas);
        let request = GetContainerReplicasRequestProto { container_id: signed(id), trace_id: None };
        message.get_container_replicas_request = Some(Box::new(request));
        let answer = self.send(&message).await?.get_container_replicas_response.take();
        Ok(answer.ok_or_else(|| missing("getContainerReplicasResponse"))?.container_replica)
    }

    /// Up to `count` containers from id `start` on, in id order, and how many there are in all.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn list_containers(
        &self,
        start: ContainerId,
        count: u32,
        filter: &ContainerFilter,
    ) -> Result<(Vec<ContainerInfoProto>, Option<u64>), ScmError> {
        let mut message = envelope(Type::ListContainer);
        message.scm_list_container_request = Some(Box::new(ScmListContainerRequestProto {
            count,
            start_container_id: Some(start.0),
            trace_id: None,
            state: filter.state.map(Into::into),
            factor: filter.factor.map(Into::into),
            r#type: filter.replication_type.map(Into::into),
            ec_replication_config: filter.ec.clone(),
            suppressed: filter.suppressed,
        }));
        let answer = self.send(&message).await?.scm_list_container_response.take();
        let answer = answer.ok_or_else(|| missing("scmListContainerResponse"))?;
        let total = answer.container_count.and_then(|count| u64::try_from(count).ok());
        Ok((answer.containers, total))
    }

    /// Returns the number of containers, optionally only those in `state`.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn container_count(&self, state: Option<LifeCycleState>) -> Result<u64, ScmError> {
        let mut message = envelope(Type::GetContainerCount);
        message.get_container_count_request =
            Some(Box::new(GetContainerCountRequestProto { state: state.map(Into::into) }));
        let answer = self.send(&message).await?.get_container_count_response.take();
        let count = answer.ok_or_else(|| missing("getContainerCountResponse"))?.container_count;
        u64::try_from(count).map_err(|_| missing("containerCount"))
    }

    /// Closes a container. A container that is already closing or closed is not an error.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn close_container(
        &self,
        id: ContainerId,
    ) -> Result<scm_close_container_response_proto::Status, ScmError> {
        use scm_close_container_response_proto::Status;
        let mut message = envelope(Type::CloseContainer);
        let request =
            ScmCloseContainerRequestProto { container_id: signed(id), ..Default::default() };
        message.scm_close_container_request = Some(Box::new(request));
        let answer = self.send(&message).await?.scm_close_container_response.take();
        let status = answer.ok_or_else(|| missing("scmCloseContainerResponse"))?.status;
        Ok(status.and_then(|status| Status::try_from(status).ok()).unwrap_or(Status::Ok))
    }

    /// Deletes an empty container.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn delete_container(&self, id: ContainerId) -> Result<(), ScmError> {
        let mut message = envelope(Type::DeleteContainer);
        let request = ScmDeleteContainerRequestProto { container_id: signed(id), trace_id: None };
        message.scm_delete_container_request = Some(Box::new(request));
        self.send(&message).await.map(drop)
    }

    /// Lists datanodes, optionally filtered by health and operational state.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn query_nodes(
        &self,
        health: Option<NodeState>,
        operational: Option<NodeOperationalState>,
    ) -> Result<Vec<Node>, ScmError> {
        let mut message = envelope(Type::QueryNode);
        message.node_query_request = Some(Box::new(NodeQueryRequestProto {
            state: health.map(Into::into),
            scope: QueryScope::Cluster.into(),
            pool_name: Some(String::new()),
            trace_id: None,
            op_state: operational.map(Into::into),
        }));
        let answer = self.send(&message).await?.node_query_response.take();
        Ok(answer.ok_or_else(|| missing("nodeQueryResponse"))?.datanodes)
    }

    /// One datanode, if SCM knows it.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn query_node(&self, id: DatanodeId) -> Result<Option<Node>, ScmError> {
        let mut message = envelope(Type::SingleNodeQuery);
        message.single_node_query_request =
            Some(Box::new(SingleNodeQueryRequestProto { uuid: uuid_proto(id.0) }));
        let answer = self.send(&message).await?.single_node_query_response.take();
        Ok(answer.ok_or_else(|| missing("singleNodeQueryResponse"))?.datanode)
    }

    /// Lists all pipelines of the cluster.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn list_pipelines(&self) -> Result<Vec<Pipeline>, ScmError> {
        let mut message = envelope(Type::ListPipelines);
        message.list_pipeline_request = Some(Box::new(ListPipelineRequestProto { trace_id: None }));
        let answer = self.send(&message).await?.list_pipeline_response.take();
        Ok(answer.ok_or_else(|| missing("listPipelineResponse"))?.pipelines)
    }

    /// Returns the pipeline with this id.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn get_pipeline(&self, id: PipelineId) -> Result<Pipeline, ScmError> {
        let mut message = envelope(Type::GetPipeline);
        let request =
            GetPipelineRequestProto { pipeline_id: pipeline_id_proto(id), trace_id: None };
        message.get_pipeline_request = Some(Box::new(request));
        let answer = self.send(&message).await?.get_pipeline_response.take();
        Ok(answer.ok_or_else(|| missing("getPipelineResponse"))?.pipeline)
    }

    /// Closes a pipeline and with it its containers.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn close_pipeline(&self, id: PipelineId) -> Result<(), ScmError> {
        let mut message = envelope(Type::ClosePipeline);
        let request =
            ClosePipelineRequestProto { pipeline_id: pipeline_id_proto(id), trace_id: None };
        message.close_pipeline_request = Some(Box::new(request));
        self.send(&message).await.map(drop)
    }

    /// Whether SCM is in safe mode. Any SCM answers.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn in_safe_mode(&self) -> Result<bool, ScmError> {
        let mut message = envelope(Type::InSafeMode);
        message.in_safe_mode_request = Some(Box::new(InSafeModeRequestProto { trace_id: None }));
        let answer = self.send(&message).await?.in_safe_mode_response.take();
        Ok(answer.ok_or_else(|| missing("inSafeModeResponse"))?.in_safe_mode)
    }

    /// Returns the status of the safe mode exit rules. Followers also serve this request.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn safe_mode_rules(&self) -> Result<Vec<SafeModeRuleStatusProto>, ScmError> {
        let mut message = envelope(Type::GetSafeModeRuleStatuses);
        message.get_safe_mode_rule_statuses_request =
            Some(Box::new(GetSafeModeRuleStatusesRequestProto {}));
        let answer = self.send(&message).await?.get_safe_mode_rule_statuses_response.take();
        Ok(answer
            .ok_or_else(|| missing("getSafeModeRuleStatusesResponse"))?
            .safe_mode_rule_statuses_proto)
    }

    /// Forces SCM to leave safe mode, and returns whether it did.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn force_exit_safe_mode(&self) -> Result<bool, ScmError> {
        let mut message = envelope(Type::ForceExitSafeMode);
        message.force_exit_safe_mode_request =
            Some(Box::new(ForceExitSafeModeRequestProto { trace_id: None }));
        let answer = self.send(&message).await?.force_exit_safe_mode_response.take();
        Ok(answer.ok_or_else(|| missing("forceExitSafeModeResponse"))?.exited_safe_mode)
    }

    /// Finalizes an upgrade. `client` identifies the client that monitors the progress.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn finalize(&self, client: &str) -> Result<UpgradeFinalizationStatus, ScmError> {
        let request = FinalizeScmUpgradeRequestProto { upgrade_client_id: client.to_owned() };
        Ok(self.finalize_upgrade(request).await?.status)
    }

    /// Transfers leadership to the SCM with id `to`, or to any other SCM if `to` is empty.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn transfer_leadership(&self, to: &str) -> Result<(), ScmError> {
        let request = TransferLeadershipRequestProto { new_leader_id: to.to_owned() };
        self.transfer_leadership_raw(request).await.map(drop)
    }

    /// Removes the SCM with this id from the HA service. A rejection is reported in the response,
    /// not as an error.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn decommission_scm(
        &self,
        id: &str,
    ) -> Result<DecommissionScmResponseProto, ScmError> {
        self.decommission_scm_raw(DecommissionScmRequestProto { scm_id: id.to_owned() }).await
    }

    /// Returns the progress of an upgrade's finalization. `takeover` makes `client` the monitoring
    /// client in place of another; `only_look` reads the status without monitoring.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn finalization(
        &self,
        client: &str,
        takeover: bool,
        only_look: bool,
    ) -> Result<UpgradeFinalizationStatus, ScmError> {
        let request = QueryUpgradeFinalizationProgressRequestProto {
            upgrade_client_id: client.to_owned(),
            takeover: Some(takeover),
            readonly: Some(only_look),
        };
        Ok(self.finalization_progress(request).await?.status)
    }

    /// Returns the SCM metrics beans that match `query`, as JSON.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn metrics(&self, query: &str) -> Result<String, ScmError> {
        let request = GetMetricsRequestProto { query: Some(query.to_owned()) };
        Ok(self.metrics_raw(request).await?.metrics_json.unwrap_or_default())
    }

    /// Whether the replication manager, which re-replicates lost replicas, is running.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn is_replication_manager_running(&self) -> Result<bool, ScmError> {
        let mut message = envelope(Type::GetReplicationManagerStatus);
        message.seplication_manager_status_request =
            Some(Box::new(ReplicationManagerStatusRequestProto { trace_id: None }));
        let answer = self.send(&message).await?.replication_manager_status_response.take();
        Ok(answer.ok_or_else(|| missing("replicationManagerStatusResponse"))?.is_running)
    }

    /// A page of the deleted block log from transaction `start` on, in order; empty after the last one.
    ///
    /// # Errors
    /// See [`ScmError`]; an SCM without the method fails with `RpcNoSuchMethodException`.
    pub async fn pending_deletions(
        &self,
        start: i64,
    ) -> Result<Vec<hdds_proto::hdds::DeletedBlocksTransactionInfo>, ScmError> {
        let request = GetFailedDeletedBlocksTxnRequestProto {
            start_tx_id: Some(start),
            ..Default::default()
        };
        let request = Bytes::from(request.encode_to_vec());
        let answer = self.channel.call_method(PENDING_DELETIONS, request).await?;
        let answer = GetFailedDeletedBlocksTxnResponseProto::decode(answer)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        Ok(answer.deleted_blocks_transactions)
    }

    /// Calls a method that only Ozonide's SCM has; `None` if the leader lacks it.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn call_extension<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<Option<R>, ScmError> {
        match self.channel.call_method(method, request.encode_to_vec().into()).await {
            Err(error) if error.class().ends_with("RpcNoSuchMethodException") => Ok(None),
            response => R::decode(response?)
                .map(Some)
                .map_err(|error| ScmError::Malformed(error.to_string())),
        }
    }

    /// Sends a complete protocol request and returns the response. Most requests go only to the
    /// leader.
    ///
    /// # Errors
    /// See [`ScmError`].
    #[compile_once]
    pub async fn send(
        &self,
        request: &ScmContainerLocationRequest,
    ) -> Result<ScmContainerLocationResponse, ScmError> {
        use scm_container_location_response::Status;
        let encoded = Bytes::from(request.encode_to_vec());
        let bytes = match request.cmd_type() {
            // These commands do not go through Raft, so every SCM must receive them. Followers
            // serve them too.
            Type::ForceExitSafeMode
            | Type::StartReplicationManager
            | Type::StopReplicationManager => Box::pin(self.channel.call_all(encoded)).await?,
            Type::TransferLeadership => {
                // This finds an SCM that responds.
                let info = ScmContainerLocationRequest {
                    get_scm_info_request: Some(Box::default()),
                    ..envelope(Type::GetScmInfo)
                };
                self.channel.call(info.encode_to_vec().into()).await?;
                Box::pin(self.channel.call_exclusively(encoded)).await?
            }
            _ => self.channel.call(encoded).await?,
        };
        let response = ScmContainerLocationResponse::decode(bytes)
            .map_err(|error| ScmError::Malformed(error.to_string()))?;
        if response.status != i32::from(Status::Ok) {
            let name = Status::try_from(response.status).map_or("UNKNOWN", |s| s.as_str_name());
            let message = response.message.unwrap_or_default();
            return Err(ScmError::Remote {
                class: "java.io.IOException".to_owned(),
                message: format!("{name}: {message}"),
            });
        }
        Ok(response)
    }
}

fn envelope(kind: Type) -> ScmContainerLocationRequest {
    ScmContainerLocationRequest {
        cmd_type: kind.into(),
        trace_id: Some(trace::current()).filter(|id| !id.is_empty()),
        version: Some(CLIENT_VERSION),
        ..Default::default()
    }
}

/// Converts a container id to the signed integer that the protocol uses.
fn signed(id: ContainerId) -> i64 {
    id.0.cast_signed()
}

fn missing(field: &str) -> ScmError {
    ScmError::Malformed(format!("{field} is missing"))
}
