//! Block allocation on the leader: the pool, blocks reserved for small keys, and the sessions that write.

use hdds_client::reserve::is_out_of_space;
use hdds_client::scm::{ScmBlockClient, ScmError};
use hdds_types::ReplicationConfig;
use om_core::OmError;
use om_core::command::BlocksWanted;
use om_proto::disks::DiskRequest;
use om_proto::{KeyLocation, OmRequest, Status};

use crate::abort::Writers;
use crate::blocks::BlockPool;
use crate::new_blocks::Pipelines;
use crate::reserved_blocks::{Reserved, ReservedBlocks};
use crate::settings::Settings;

/// What the leader knows about blocks that are not committed yet. None of it is replicated.
pub(crate) struct BlockAllocator {
    pub pool: BlockPool,
    /// Blocks that clients received in advance for their next small key.
    pub reserved: ReservedBlocks,
    pub writers: Writers,
}

impl BlockAllocator {
    pub fn new(settings: &Settings, scm: ScmBlockClient) -> Self {
        Self {
            pool: BlockPool::new(scm, &settings.service, settings.rules.agreed.block_bytes),
            reserved: ReservedBlocks::default(),
            writers: Writers::default(),
        }
    }

    /// Notes the blocks that a prepared request commits, and the session that it ends.
    pub fn note_commit(&self, request: &OmRequest) {
        if let Some(commit) = &request.commit_key_request {
            self.pool.committed(&commit.key_args.key_locations);
        }
        if let Some(part) = &request.commit_multi_part_upload_request {
            self.pool.committed(&part.key_args.key_locations);
        }
        if let Some(session) = session_that_ends(request) {
            self.pool.ended(session);
        }
    }

    /// Takes the blocks that a prepared request needs from the pool.
    pub async fn allocate(
        &self,
        request: &OmRequest,
        wanted: &BlocksWanted,
    ) -> Result<(Vec<KeyLocation>, Pipelines), OmError> {
        let session = session_that_writes(request).unwrap_or(0);
        let key = request.create_key_request.as_ref().map(|create| &create.key_args);
        let file = request.create_file_request.as_ref().map(|create| &create.key_args);
        let key_bytes = key.or(file).map_or(0, |args| args.data_size());
        match self.pool.take_next(wanted, session, key_bytes).await {
            Err(error)
                if may_use_reserve(request, wanted) && is_out_of_space(&error.to_string()) =>
            {
                Box::pin(self.pool.take_from_reserve(wanted)).await.map_err(allocation_error)
            }
            taken => taken.map_err(allocation_error),
        }
    }
}

/// Whether a block volume writes these blocks in order to free space.
fn may_use_reserve(request: &OmRequest, wanted: &BlocksWanted) -> bool {
    DiskRequest::of(&request.client_id) == Some(DiskRequest::WithReserve)
        && matches!(wanted.replication, ReplicationConfig::Ratis(_))
}

/// Returns the location of a reserved block if the request needs exactly one block of its
/// replication config.
pub(crate) fn reserved_location(
    reserved: &Reserved,
    wanted: Option<&BlocksWanted>,
) -> Result<KeyLocation, OmError> {
    if wanted.is_some_and(|wanted| wanted.count == 1 && wanted.replication == reserved.replication)
    {
        return Ok(reserved.location.clone());
    }
    let message = "The reserved block does not fit the key: open it first";
    Err(OmError::new(Status::KeyNotFound, message))
}

/// What a client gets when SCM allocates no block. `SCM_IN_SAFE_MODE` is the only status on which Java clients wait and
/// retry, so it also stands for a missing pipeline, and the message names the cause.
fn allocation_error(error: ScmError) -> OmError {
    let is_no_pipeline = error.is_no_pipeline();
    match error {
        ScmError::Refused { message, .. } if is_no_pipeline => {
            OmError::new(Status::ScmInSafeMode, message)
        }
        _ if error.is_safe_mode() => OmError::new(Status::ScmInSafeMode, error.to_string()),
        _ => OmError::new(Status::InternalError, error.to_string()),
    }
}

/// Returns the client id of the key that a `CreateKey` or `CreateFile` request opens.
pub(crate) fn session_that_opens(request: &OmRequest) -> Option<u64> {
    let key = request.create_key_request.as_ref().and_then(|create| create.client_id);
    key.or_else(|| request.create_file_request.as_ref().and_then(|create| create.client_id))
}

/// Returns the client id of the open key for which the request allocates blocks.
fn session_that_writes(request: &OmRequest) -> Option<u64> {
    let more = request.allocate_block_request.as_ref().map(|allocate| allocate.client_id);
    more.or_else(|| session_that_opens(request))
}

/// Returns the client id of the key or part that the request commits. An hsync does not count.
pub(crate) fn session_that_ends(request: &OmRequest) -> Option<u64> {
    let key = request.commit_key_request.as_ref().filter(|commit| !commit.hsync());
    let part = request.commit_multi_part_upload_request.as_ref();
    key.map(|commit| commit.client_id).or_else(|| part.map(|commit| commit.client_id))
}
