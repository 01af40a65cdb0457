//! Port 9860: containers and pipelines for OM, clients and admins
//! (`StorageContainerLocationProtocol`).

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use hadoop_rpc::trace;
use hdds_client::addresses::ScmPort;
use hdds_proto::container::scm_close_container_response_proto::Status as CloseStatus;
use hdds_proto::container::scm_container_location_response::Status;
use hdds_proto::container::*;
use hdds_proto::hdds::{
    ContainerInfoProto, ContainerWithPipeline, LifeCycleState, PipelineId as PipelineIdProto,
};
use hdds_types::{ContainerId, ContainerState, PipelineId};
use prost::Message;
use scm_core::container::NotComparable;
use scm_core::{Core, Millis, ReplicatedCall, convert};

use super::{
    Service, class, command_type, decode, finalize, need, permanent_error, scm_error, view,
};
use crate::authorization;

/// The maximum number of containers or ids in one response. Callers page through the rest.
const LIST_MAX: usize = 100_000;

/// The RPC handler for container, pipeline and administrative requests.
pub struct LocationProtocol(pub Service);

/// The request types that followers serve too.
const WITHOUT_LEADER: [Type; 5] = [
    Type::StartReplicationManager,
    Type::StopReplicationManager,
    Type::ForceExitSafeMode,
    Type::InSafeMode,
    Type::GetSafeModeRuleStatuses,
];

#[async_trait]
impl Protocol for LocationProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest"]
    }

    fn placement(&self, _method: &str, request: &Bytes) -> Placement {
        // The command type comes first: field 1, a small number.
        let lists = [Type::ListContainer, Type::ListContainerIDs, Type::ListPipelines];
        let long = lists.iter().any(|kind| request.starts_with(&[0x08, *kind as u8]));
        if long { Placement::Task } else { Placement::Connection }
    }

    async fn call(
        &self,
        context: CallContext,
        _method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let request: ScmContainerLocationRequest = decode(request)?;
        let kind = command_type(request.cmd_type)?;
        self.0.authorize(authorization::location(kind), &context).await?;
        let _call = self.0.calls.location.begin(request.cmd_type);
        if !WITHOUT_LEADER.contains(&kind) {
            self.0.require_leader(ScmPort::Client).await?;
        }
        let mut response = ScmContainerLocationResponse {
            cmd_type: request.cmd_type,
            trace_id: request.trace_id.clone(),
            success: Some(true),
            status: Status::Ok.into(),
            ..ScmContainerLocationResponse::default()
        };
        let carried = context.trace_of(request.trace_id.as_deref());
        let served = self.serve(kind, request, &mut response);
        trace::traced(carried.as_deref(), kind.as_str_name(), served).await?;
        Ok(response.encode_to_vec().into())
    }
}

impl LocationProtocol {
    async fn serve(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        match kind {
            Type::GetContainer => {
                let id = container_id(need(request.get_container_request)?.container_id);
                let container_info = self.0.shared.read(|core| container_info(core, id))?;
                response.get_container_response =
                    Some(Box::new(GetContainerResponseProto { container_info }));
            }
            Type::GetContainerWithPipeline => {
                let part = need(request.get_container_with_pipeline_request)?;
                let found = self.with_pipeline(part.container_id)?;
                response.get_container_with_pipeline_response =
                    Some(Box::new(GetContainerWithPipelineResponseProto {
                        container_with_pipeline: found,
                    }));
            }
            Type::GetContainerWithPipelineBatch => {
                let part = need(request.get_container_with_pipeline_batch_request)?;
                let found: Result<_, _> =
                    part.container_i_ds.iter().map(|id| self.with_pipeline(*id)).collect();
                response.get_container_with_pipeline_batch_response =
                    Some(Box::new(GetContainerWithPipelineBatchResponseProto {
                        container_with_pipelines: found?,
                    }));
            }
            Type::GetExistContainerWithPipelinesInBatch => {
                let part = need(request.get_exist_container_with_pipelines_in_batch_request)?;
                let found =
                    part.container_i_ds.iter().filter_map(|id| self.with_pipeline(*id).ok());
                response.get_exist_container_with_pipelines_in_batch_response =
                    Some(Box::new(GetExistContainerWithPipelinesInBatchResponseProto {
                        container_with_pipelines: found.collect(),
                    }));
            }
            Type::ListContainer
            | Type::ListContainerIDs
            | Type::GetContainerCount
            | Type::GetClosedContainerCount
            | Type::GetContainerReplicas => self.serve_lists(kind, request, response)?,
            Type::AllocateContainer => {
                let part = need(request.container_request)?;
                response.container_response = Some(Box::new(self.allocate_container(part).await?));
            }
            Type::CloseContainer => {
                let status = self.close_container(&need(request.scm_close_container_request)?)?;
                response.scm_close_container_response =
                    Some(Box::new(ScmCloseContainerResponseProto { status: Some(status.into()) }));
            }
            Type::DeleteContainer => {
                let id = container_id(need(request.scm_delete_container_request)?.container_id);
                self.0.submit(ReplicatedCall::RemoveContainer(id)).await?;
                response.scm_delete_container_response =
                    Some(Box::new(ScmDeleteContainerResponseProto {}));
            }
            Type::ListPipelines
            | Type::GetPipeline
            | Type::AllocatePipeline
            | Type::ActivatePipeline
            | Type::DeactivatePipeline
            | Type::ClosePipeline => self.serve_pipeline(kind, request, response).await?,
            Type::TransferLeadership => {
                let to = need(request.transfer_scm_leadership_request)?.new_leader_id;
                self.0.ha.transfer_leadership(&to).await.map_err(permanent_error)?;
                response.transfer_scm_leadership_response = Some(Box::default());
            }
            Type::DecommissionScm => {
                let id = need(request.decommission_scm_request)?.scm_id;
                let error_msg = self.0.ha.remove_member(&id).await.err();
                response.decommission_scm_response = Some(Box::new(DecommissionScmResponseProto {
                    success: error_msg.is_none(),
                    error_msg,
                }));
            }
            Type::DecommissionNodes
            | Type::RecommissionNodes
            | Type::StartMaintenanceNodes
            | Type::GetContainersOnDecomNode => {
                self.serve_decommission(kind, request, response).await?
            }
            Type::GetMetrics => {
                let query = need(request.get_metrics_request)?.query.unwrap_or_default();
                let metrics_json = Some(self.metrics(query).await?);
                response.get_metrics_response =
                    Some(Box::new(GetMetricsResponseProto { metrics_json }));
            }
            Type::SuppressContainer => {
                let part = need(request.suppress_container_request)?;
                let failed_container_i_ds = self.suppress(&part).await?;
                response.suppress_container_response =
                    Some(Box::new(SuppressContainerResponseProto { failed_container_i_ds }));
            }
            Type::FinalizeScmUpgrade => {
                let status = finalize::run(&self.0).await?;
                response.finalize_scm_upgrade_response =
                    Some(Box::new(FinalizeScmUpgradeResponseProto { status }));
            }
            _ => self.serve_admin(kind, request, response)?,
        }
        Ok(())
    }

    fn serve_lists(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        match kind {
            Type::ListContainer => {
                let part = need(request.scm_list_container_request)?;
                response.scm_list_container_response = Some(Box::new(self.list(&part)));
            }
            Type::ListContainerIDs => {
                let part = need(request.scm_list_container_i_ds_request)?;
                response.scm_list_container_i_ds_response = Some(Box::new(self.list_ids(&part)));
            }
            Type::GetContainerCount => {
                let part = need(request.get_container_count_request)?;
                let count = self.0.shared.read(|core| count(core, part.state));
                response.get_container_count_response =
                    Some(Box::new(GetContainerCountResponseProto { container_count: count }));
            }
            Type::GetClosedContainerCount => {
                let closed = Some(LifeCycleState::Closed.into());
                let count = self.0.shared.read(|core| count(core, closed));
                response.get_container_count_response =
                    Some(Box::new(GetContainerCountResponseProto { container_count: count }));
            }
            _ => {
                let id = container_id(need(request.get_container_replicas_request)?.container_id);
                let replicas = self.0.shared.read(|core| view::replicas(core, id));
                response.get_container_replicas_response =
                    Some(Box::new(GetContainerReplicasResponseProto {
                        container_replica: replicas.ok_or_else(|| no_container(id))?,
                    }));
            }
        }
        Ok(())
    }

    async fn serve_pipeline(
        &self,
        kind: Type,
        request: ScmContainerLocationRequest,
        response: &mut ScmContainerLocationResponse,
    ) -> Result<(), RpcError> {
        match kind {
            Type::ListPipelines => {
                let all = |core: &Core| {
                    core.ledger.pipelines().map(|pipeline| core.pipeline_view(pipeline)).collect()
                };
                let pipelines = self.0.shared.read(all);
                response.list_pipeline_response =
                    Some(Box::new(ListPipelineResponseProto { pipelines }));
            }
            Type::GetPipeline => {
                let id = pipeline_id(&need(request.get_pipeline_request)?.pipeline_id)?;
                let pipeline = self.0.shared.read(|core| {
                    core.ledger.pipeline(id).map(|pipeline| core.pipeline_view(pipeline))
                });
                response.get_pipeline_response = Some(Box::new(GetPipelineResponseProto {
                    pipeline: pipeline.ok_or_else(|| no_pipeline(id))?,
                }));
            }
            Type::AllocatePipeline => {
                let part = need(request.pipeline_request)?;
                response.pipeline_response = Some(Box::new(self.allocate_pipeline(part).await?));
            }
            Type::ActivatePipeline => {
                let id = pipeline_id(&need(request.activate_pipeline_request)?.pipeline_id)?;
                self.change_pipeline(id, |core, _| core.set_pipeline_dormant(id, false))?;
                response.activate_pipeline_response =
                    Some(Box::new(ActivatePipelineResponseProto {}));
            }
            Type::DeactivatePipeline => {
                let id = pipeline_id(&need(request.deactivate_pipeline_request)?.pipeline_id)?;
                self.change_pipeline(id, |core, _| core.set_pipeline_dormant(id, true))?;
                response.deactivate_pipeline_response =
                    Some(Box::new(DeactivatePipelineResponseProto {}));
            }
            _ => {
                let id = pipeline_id(&need(request.close_pipeline_request)?.pipeline_id)?;
                self.change_pipeline(id, |core, now| core.close_pipeline(id, now))?;
                response.close_pipeline_response = Some(Box::new(ClosePipelineResponseProto {}));
            }
        }
        Ok(())
    }

    fn change_pipeline(
        &self,
        id: PipelineId,
        change: impl FnOnce(&mut Core, Millis) -> bool,
    ) -> Result<(), RpcError> {
        if self.0.shared.with(change) { Ok(()) } else { Err(no_pipeline(id)) }
    }

    /// Returns a container with its write pipeline if it is open, or else a read pipeline of its
    /// replicas.
    fn with_pipeline(&self, id: i64) -> Result<ContainerWithPipeline, RpcError> {
        let id = container_id(id);
        self.0.shared.with(|core, now| {
            let container = core.ledger.container(id).ok_or_else(|| no_container(id))?.clone();
            let open = container.state == ContainerState::Open;
            if open
                && core.safe_mode.is_active()
                && container.replicas.len() < container.origin_count()
            {
                let text = format!(
                    "Open container {id} doesn't have enough replicas to service this operation \
                     in Safe mode."
                );
                return Err(permanent_error(text));
            }
            // A block that was allocated before the close may have just created the replicas, which are not reported yet.
            let is_unreported =
                container.state == ContainerState::Closing && container.replicas.is_empty();
            let writable = container.pipeline.filter(|_| open || is_unreported);
            let pipeline = match writable.and_then(|id| core.ledger.pipeline(id)) {
                Some(pipeline) => core.pipeline_view(pipeline),
                None => core.read_pipeline(&container, now),
            };
            Ok(ContainerWithPipeline { container_info: container.to_proto(), pipeline })
        })
    }

    fn list(&self, filter: &ScmListContainerRequestProto) -> ScmListContainerResponseProto {
        let limit = (filter.count as usize).min(LIST_MAX);
        let start = ContainerId(filter.start_container_id.unwrap_or(0));
        self.0.shared.read(|core| {
            let (mut containers, mut total) = (Vec::new(), 0);
            for container in core.ledger.containers_from(start) {
                if view::matches(container, filter) {
                    total += 1;
                    if containers.len() < limit {
                        containers.push(container.to_proto());
                    }
                }
            }
            ScmListContainerResponseProto { containers, container_count: Some(total) }
        })
    }

    fn list_ids(
        &self,
        filter: &ScmListContainerIDsRequestProto,
    ) -> ScmListContainerIDsResponseProto {
        let limit = (filter.count as usize).min(LIST_MAX);
        let start = ContainerId(filter.start_container_id.as_ref().map_or(0, |id| id.id));
        let state = filter.state.and_then(convert::container_state);
        let ids = self.0.shared.read(|core| {
            core.ledger
                .containers_from(start)
                .filter(|container| state.is_none_or(|state| container.state == state))
                .take(limit)
                .map(|container| hdds_proto::hdds::ContainerId { id: container.id.0 })
                .collect()
        });
        ScmListContainerIDsResponseProto { container_i_ds: ids }
    }

    /// Hides containers from the replication manager's report, or shows them again. Returns the
    /// unknown ids.
    async fn suppress(&self, part: &SuppressContainerRequestProto) -> Result<Vec<i64>, RpcError> {
        let (mut failed, suppressed) = (Vec::new(), part.suppress.unwrap_or(true));
        for id in &part.container_i_ds {
            let found = self.0.shared.read(|core| container_info(core, container_id(*id)));
            match found {
                Ok(info) => {
                    let info = ContainerInfoProto { suppressed: Some(suppressed), ..info };
                    self.0.submit(ReplicatedCall::UpdateContainerInfo(Box::new(info))).await?;
                }
                Err(_) => failed.push(*id),
            }
        }
        Ok(failed)
    }

    fn close_container(
        &self,
        request: &ScmCloseContainerRequestProto,
    ) -> Result<CloseStatus, RpcError> {
        let id = container_id(request.container_id);
        self.0.shared.with(|core, now| {
            if request.origins_lost() {
                return match core.declare_origins_lost(id, now) {
                    Ok(()) => Ok(CloseStatus::Ok),
                    Err(NotComparable::Unknown) => Err(no_container(id)),
                    Err(NotComparable::Because(text)) => Err(permanent_error(text)),
                };
            }
            let state = core.ledger.container(id).ok_or_else(|| no_container(id))?.state;
            match state {
                ContainerState::Open => core.close_container(id, now),
                ContainerState::Closing => return Ok(CloseStatus::ContainerAlreadyClosing),
                ContainerState::Closed => return Ok(CloseStatus::ContainerAlreadyClosed),
                other => {
                    let text = format!("Cannot close a {other} container.");
                    return Err(permanent_error(text));
                }
            }
            Ok(CloseStatus::Ok)
        })
    }

    async fn allocate_container(
        &self,
        part: ContainerRequestProto,
    ) -> Result<ContainerResponseProto, RpcError> {
        let replication = convert::replication(
            part.replication_type,
            part.replication_factor,
            part.ec_replication_config.as_ref(),
        );
        let replication = replication.ok_or_else(unknown_replication)?;
        let deadline = tokio::time::Instant::now() + self.0.pipeline_wait;
        let mut changes = self.0.shared.changes();
        let (id, call) = loop {
            let planned =
                self.0.shared.with(|core, now| core.plan_container(replication, &part.owner, now));
            match planned.map_err(scm_error)? {
                Some(planned) => break planned,
                None => {
                    if tokio::time::timeout_at(deadline, changes.changed()).await.is_err() {
                        let text =
                            format!("timed out waiting for a {replication} pipeline to open");
                        return Err(permanent_error(text));
                    }
                }
            }
        };
        self.0.submit(call).await?;
        Ok(ContainerResponseProto {
            error_code: container_response_proto::Error::Success.into(),
            container_with_pipeline: self.with_pipeline(id.0.cast_signed())?,
            error_message: None,
        })
    }

    async fn allocate_pipeline(
        &self,
        part: PipelineRequestProto,
    ) -> Result<PipelineResponseProto, RpcError> {
        let replication =
            convert::replication(part.replication_type, Some(part.replication_factor), None)
                .ok_or_else(unknown_replication)?;
        let mut changes = self.0.shared.changes();
        let id = self
            .0
            .shared
            .with(|core, now| core.create_pipeline(replication, now))
            .map_err(|error| scm_error((&error).into()))?;
        let deadline = tokio::time::Instant::now() + self.0.pipeline_wait;
        loop {
            let found = self
                .0
                .shared
                .read(|core| core.ledger.pipeline(id).map(|pipeline| core.pipeline_view(pipeline)));
            if let Some(pipeline) = found {
                return Ok(PipelineResponseProto {
                    error_code: pipeline_response_proto::Error::Success.into(),
                    pipeline: Some(pipeline),
                    error_message: None,
                });
            }
            if tokio::time::timeout_at(deadline, changes.changed()).await.is_err() {
                return Err(permanent_error("timed out committing the new pipeline"));
            }
        }
    }
}

fn container_info(core: &Core, id: ContainerId) -> Result<ContainerInfoProto, RpcError> {
    core.ledger.container(id).map(|c| c.to_proto()).ok_or_else(|| no_container(id))
}

fn count(core: &Core, state: Option<i32>) -> i64 {
    match state.and_then(convert::container_state) {
        Some(state) => core.ledger.container_count(state).cast_signed(),
        None => core.ledger.containers_total() as i64,
    }
}

fn container_id(id: i64) -> ContainerId {
    ContainerId(id.max(0).cast_unsigned())
}

fn pipeline_id(proto: &PipelineIdProto) -> Result<PipelineId, RpcError> {
    convert::pipeline_id(proto).ok_or_else(|| permanent_error("the pipeline id must be a UUID"))
}

pub(super) fn no_container(id: ContainerId) -> RpcError {
    RpcError::new(class::CONTAINER_NOT_FOUND, format!("Container with id #{id} not found."))
}

fn no_pipeline(id: PipelineId) -> RpcError {
    RpcError::new(class::PIPELINE_NOT_FOUND, format!("PipelineID={id} not found"))
}

fn unknown_replication() -> RpcError {
    permanent_error("unknown replication; use RATIS ONE or THREE")
}
