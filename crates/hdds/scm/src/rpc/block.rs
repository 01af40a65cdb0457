//! Port 9863: blocks for OM (`ScmBlockLocationProtocol`).

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use hadoop_rpc::trace;
use hdds_client::addresses::ScmPort;
use hdds_proto::block::delete_scm_block_result::Result as DeleteResult;
use hdds_proto::block::{
    AllocateBlockResponse, AllocateScmBlockRequestProto, AllocateScmBlockResponseProto,
    DeleteKeyBlocksResultProto, DeleteScmBlockResult, DeleteScmKeyBlocksRequestProto,
    DeleteScmKeyBlocksResponseProto, GetClusterTreeResponseProto, KeyBlocks,
    ScmBlockLocationRequest, ScmBlockLocationResponse, SortDatanodesResponseProto, Status, Type,
};
use hdds_proto::hdds::{AddScmResponseProto, ContainerBlockId, GetScmInfoResponseProto};
use hdds_proto::recovery::Sender;
use hdds_types::ContainerId;
use prost::Message;
use scm_core::block::{Allocation, BlockRequest, DeletedKeyBlock};
use scm_core::{ScmError, convert};
use tokio::time::{Instant, timeout_at};

use super::{Service, class, command_type, decode, need, permanent_error};
use crate::authorization;

/// The maximum number of blocks in one allocation request.
const BLOCKS_PER_REQUEST_MAX: u32 = 10_000;

/// The longest time an allocation waits for a pipeline. The client then gets the cause, and
/// retries.
const ALLOCATION_WAIT_MAX: Duration = Duration::from_secs(5);

/// The RPC handler through which OMs allocate and delete blocks.
pub struct BlockProtocol(pub Service);

/// A failed block request: either an RPC exception, or an error status inside the response.
enum Failure {
    Rpc(RpcError),
    Scm(ScmError),
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Self {
        Self::Rpc(error)
    }
}

impl From<ScmError> for Failure {
    fn from(error: ScmError) -> Self {
        Self::Scm(error)
    }
}

/// `SAFE_MODE_EXCEPTION` is the only status that a Java Ozone Manager passes on as one that clients retry; any other
/// becomes `INTERNAL_ERROR`. The specific status leads the message.
fn retryable(error: &ScmError) -> ScmError {
    let message = format!("{}: {}", error.code.as_str_name(), error.message);
    ScmError::new(Status::SafeModeException, message)
}

#[async_trait]
impl Protocol for BlockProtocol {
    fn methods(&self) -> &'static [&'static str] {
        &["send"]
    }

    async fn call(
        &self,
        context: CallContext,
        _method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let (encoded, request) = (request.clone(), decode::<ScmBlockLocationRequest>(request)?);
        let kind = command_type(request.cmd_type)?;
        self.0.authorize(authorization::blocks(kind), &context).await?;
        let call = self.0.calls.block.begin(request.cmd_type);
        self.0.require_leader(ScmPort::BlockClient).await.inspect_err(|_| call.fail())?;
        let mut response = ScmBlockLocationResponse {
            cmd_type: request.cmd_type,
            trace_id: request.trace_id.clone(),
            success: Some(true),
            status: Status::Ok.into(),
            ..ScmBlockLocationResponse::default()
        };
        let carried = context.trace_of(request.trace_id.as_deref());
        let served = self.serve(request, encoded, &mut response);
        match trace::traced(carried.as_deref(), "ScmBlockLocation", served).await {
            Ok(()) => {}
            Err(Failure::Rpc(error)) => return Err(error),
            Err(Failure::Scm(error)) => {
                call.fail();
                response.success = Some(false);
                response.status = error.code.into();
                response.message = Some(error.message);
            }
        }
        Ok(response.encode_to_vec().into())
    }
}

impl BlockProtocol {
    async fn serve(
        &self,
        request: ScmBlockLocationRequest,
        encoded: Bytes,
        response: &mut ScmBlockLocationResponse,
    ) -> Result<(), Failure> {
        match Type::try_from(request.cmd_type) {
            Ok(Type::AllocateScmBlock) => {
                let blocks = self.allocate(need(request.allocate_scm_block_request)?).await?;
                self.0.calls.blocks_allocated.add(blocks.blocks.len() as u64);
                response.allocate_scm_block_response = Some(Box::new(blocks));
            }
            Ok(Type::DeleteScmKeyBlocks) => {
                super::recovery::renew_window(&self.0).await?;
                let _shared = self.0.recovery.read().await;
                // Java Ozone and earlier releases name no epoch.
                if let Some(epoch) = decode::<Sender>(encoded)?.epoch {
                    self.0.shared.with(|core, now| core.check_sender(&epoch, now))?;
                }
                let results = self.delete(need(request.delete_scm_key_blocks_request)?).await?;
                response.delete_scm_key_blocks_response = Some(Box::new(results));
            }
            Ok(Type::GetScmInfo) => {
                let identity = self.0.shared.read(|core| core.identity.clone());
                response.get_scm_info_response = Some(Box::new(GetScmInfoResponseProto {
                    cluster_id: identity.cluster_id,
                    scm_id: identity.scm_id,
                    peer_roles: Vec::new(),
                }));
            }
            Ok(Type::SortDatanodes) => {
                let sort = need(request.sort_datanodes_request)?;
                let rack = self.0.racks.of(&sort.client).await;
                let ids = &sort.node_network_name;
                let node =
                    self.0.shared.with(|core, _| core.sort_datanodes(&sort.client, &rack, ids));
                response.sort_datanodes_response =
                    Some(Box::new(SortDatanodesResponseProto { node }));
            }
            Ok(Type::GetClusterTree) => {
                let cluster_tree = self.0.shared.read(scm_core::Core::cluster_tree);
                response.get_cluster_tree_response =
                    Some(Box::new(GetClusterTreeResponseProto { cluster_tree }));
            }
            Ok(Type::AddScm) => {
                let new = need(request.add_scm_request_proto)?;
                let cluster = self.0.shared.read(|core| core.identity.cluster_id.clone());
                if new.cluster_id != cluster {
                    let text = format!(
                        "cluster id mismatch: the joining SCM has {}, this service has {cluster}",
                        new.cluster_id
                    );
                    return Err(ScmError::new(Status::IoException, text).into());
                }
                let taken = self.0.ha.add_member(&new.scm_id, &new.ratis_addr).await;
                taken.map_err(|error| RpcError::new(class::RETRY_HERE, error))?;
                response.add_scm_response =
                    Some(Box::new(AddScmResponseProto { success: true, scm_id: Some(new.scm_id) }));
            }
            Err(_) => {
                let text = format!("unknown command type {}", request.cmd_type);
                return Err(permanent_error(text).into());
            }
        }
        Ok(())
    }

    /// Allocates blocks, waiting and retrying if a pipeline or another resource is missing. The
    /// first attempt usually succeeds.
    async fn allocate(
        &self,
        request: AllocateScmBlockRequestProto,
    ) -> Result<AllocateScmBlockResponseProto, Failure> {
        let rack = self.0.racks.of(request.client.as_deref().unwrap_or_default()).await;
        let request = block_request(request, rack)?;
        let deadline = Instant::now() + self.0.pipeline_wait.min(ALLOCATION_WAIT_MAX);
        let mut changes = self.0.shared.changes();
        let mut blocks = Vec::with_capacity(request.count);
        loop {
            let outcome =
                self.0.shared.with(|core, now| core.allocate_blocks(&request, &mut blocks, now));
            match outcome {
                Allocation::Done => break,
                Allocation::Rejected(error) => return Err(error.into()),
                Allocation::NoPipeline(error) => return Err(retryable(&error).into()),
                Allocation::Wait(missing) => {
                    let timed_out = timeout_at(deadline, changes.changed()).await.is_err();
                    // Only the leader can supply what is missing.
                    self.0.require_leader(ScmPort::BlockClient).await?;
                    if timed_out {
                        return Err(retryable(&request.timed_out(&missing)).into());
                    }
                }
            }
        }
        let blocks = blocks.into_iter().map(|block| AllocateBlockResponse {
            container_block_id: Some(ContainerBlockId {
                container_id: block.container.0.cast_signed(),
                local_id: block.local,
            }),
            pipeline: Some(block.pipeline),
        });
        Ok(AllocateScmBlockResponseProto { blocks: blocks.collect() })
    }

    /// Logs the deletion transactions for all blocks of the request atomically, in one replicated
    /// call.
    async fn delete(
        &self,
        request: DeleteScmKeyBlocksRequestProto,
    ) -> Result<DeleteScmKeyBlocksResponseProto, Failure> {
        let began = Instant::now();
        let blocks: Vec<DeletedKeyBlock> =
            request.key_blocks.iter().flat_map(deleted_blocks).collect();
        let result = self.commit_deletion(&blocks).await;
        let counters = match result {
            Ok(DeleteResult::Success) => &self.0.calls.deletions_succeeded,
            _ => &self.0.calls.deletions_failed,
        };
        counters.add(request.key_blocks.len(), blocks.len(), began.elapsed());
        Ok(results(request, result?))
    }

    async fn commit_deletion(&self, blocks: &[DeletedKeyBlock]) -> Result<DeleteResult, Failure> {
        if self.0.shared.read(|core| core.safe_mode.is_active()) {
            return Ok(DeleteResult::SafeMode);
        }
        if blocks.is_empty() {
            return Ok(DeleteResult::Success);
        }
        let deadline = Instant::now() + self.0.pipeline_wait;
        let mut changes = self.0.shared.changes();
        let call = loop {
            if let Some(call) = self.0.shared.with(|core, now| core.plan_deletion(blocks, now)) {
                break call;
            }
            if timeout_at(deadline, changes.changed()).await.is_err() {
                let text = "timed out allocating ids for deletion transactions";
                return Err(ScmError::new(Status::IoException, text).into());
            }
        };
        match self.0.submit(call).await {
            Ok(_) => Ok(DeleteResult::Success),
            Err(error) if error.class == class::NOT_LEADER => Err(error.into()),
            Err(_) => Ok(DeleteResult::UnknownFailure),
        }
    }
}

fn block_request(
    request: AllocateScmBlockRequestProto,
    client_rack: Arc<str>,
) -> Result<BlockRequest, Failure> {
    let replication = convert::replication(
        request.r#type,
        request.factor,
        request.ec_replication_config.as_ref(),
    );
    let Some(replication) = replication else {
        let text = "unknown replication; use RATIS with factor ONE or THREE";
        return Err(permanent_error(text).into());
    };
    if request.num_blocks > BLOCKS_PER_REQUEST_MAX {
        let text = format!(
            "{} blocks requested; at most {BLOCKS_PER_REQUEST_MAX} are allowed",
            request.num_blocks
        );
        return Err(ScmError::new(Status::FailedToAllocateEnoughBlocks, text).into());
    }
    let excluded = request.exclude_list.unwrap_or_default();
    Ok(BlockRequest {
        size: request.size,
        count: request.num_blocks as usize,
        replication,
        owner: request.owner,
        excluded_nodes: excluded.datanodes.iter().filter_map(|id| id.parse().ok()).collect(),
        excluded_containers: excluded.container_ids,
        excluded_pipelines: excluded.pipeline_ids.iter().filter_map(convert::pipeline_id).collect(),
        client: request.client,
        client_rack,
    })
}

fn deleted_blocks(key: &KeyBlocks) -> impl Iterator<Item = DeletedKeyBlock> {
    key.blocks.iter().enumerate().map(|(at, block)| {
        let size = key.size.get(at).copied();
        let replicated = key.replicated_size.get(at).copied();
        let sizes = size.zip(replicated).map(|(size, replicated)| {
            (size, replicated, key.size_per_replica.get(at).copied().unwrap_or(size))
        });
        DeletedKeyBlock {
            container: ContainerId(block.container_block_id.container_id.max(0).cast_unsigned()),
            local: block.container_block_id.local_id,
            sizes,
        }
    })
}

fn results(
    request: DeleteScmKeyBlocksRequestProto,
    result: DeleteResult,
) -> DeleteScmKeyBlocksResponseProto {
    let results = request.key_blocks.into_iter().map(|key| DeleteKeyBlocksResultProto {
        object_key: key.key,
        block_results: key
            .blocks
            .into_iter()
            .map(|block_id| DeleteScmBlockResult { result: result.into(), block_id })
            .collect(),
    });
    DeleteScmKeyBlocksResponseProto { results: results.collect() }
}
