//! Dispatches container commands: authorizes them, runs them on the right thread and handles their
//! failures.
//!
//! ```text
//!  9859 ── serve ──► missing? ─► exists? (else created) ─► space ─► disk thread ─► read | write
//!  Raft ── apply ──►    the same order, on the group's apply thread ───────────────► write
//! ```
//! The checks run in the order of `HddsDispatcher.dispatchRequest`. A write failure that may have
//! corrupted the replica marks it UNHEALTHY and asks SCM to close the container. A failed read
//! triggers a verification of the block, with the same result if it is corrupt.

mod audit;
mod backlog;
mod examine;
mod inventory;
mod range;
pub mod read;
pub(crate) mod rejected;
pub mod replicas;
pub mod reply;
pub(crate) mod request;
mod scans;
pub(crate) mod space;
pub mod stream;
mod tombstones;
pub(crate) mod verification;
pub mod write;
mod written_chunks;

use std::sync::Arc;
use std::time::{Duration, Instant};

use container_store::{
    Code, Container, ContainerStore, NewContainer, ReplicaState, StoreError, WritePriority, planted,
};
use hadoop_rpc::trace;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response, Type,
    container_data_proto::State,
};
use hdds_proto::hdds::container_action::Reason;
use hdds_types::ContainerId;
use ozone_daemon::audit::AuditLog;
use parking_lot::Mutex;

use crate::heartbeat::Outbox;
use crate::metrics::{self, CommandMetrics};
use crate::pipeline::first_chunk::HeldChunks;
use crate::security::Security;
use backlog::Backlog;
use rejected::RejectedChunks;
use reply::Handled;
use scans::Scans;
use tombstones::Tombstones;
use verification::StreamedBlocks;
use write::{Origin, leaves_container_sound};
use written_chunks::WrittenChunks;

pub use request::{container_id, kind};
pub(crate) use request::{need, unsupported, written_block};

/// Upper limit on the sleep that an Echo command can request.
const ECHO_SLEEP_MAX: Duration = Duration::from_secs(3);

/// Runs container commands.
pub struct Dispatcher {
    /// The store with this datanode's replicas.
    pub store: Arc<ContainerStore>,
    /// Counts, bytes and latencies by command type.
    pub metrics: CommandMetrics,
    /// Deleted replicas that their pipelines must not recreate.
    pub(crate) tombstones: Tombstones,
    /// Chunks that are only in Raft logs and in memory.
    pub(crate) held_chunks: HeldChunks,
    pub(crate) backlog: Backlog,
    pub(crate) streamed: StreamedBlocks,
    written: Mutex<WrittenChunks>,
    /// The cells that were corrupted in transit.
    rejected: Mutex<RejectedChunks>,
    outbox: Arc<Outbox>,
    close_threshold: f64,
    /// The audit log, if it is enabled.
    audit: Option<Arc<AuditLog>>,
    /// Verifies tokens in a secure cluster.
    security: Option<Arc<Security>>,
    /// When a block was last verified after a failed read.
    examined: Mutex<Option<Instant>>,
    /// Corruption reports from readers, and scans that operators requested.
    scans: Mutex<Scans>,
}

impl Dispatcher {
    /// Creates a dispatcher. `close_threshold` is the fraction of its size at which SCM is asked to
    /// close a container.
    pub fn new(store: Arc<ContainerStore>, outbox: Arc<Outbox>, close_threshold: f64) -> Self {
        let metrics = CommandMetrics::default();
        let (audit, security, examined, scans) = Default::default();
        let tombstones = Tombstones::new(store.host().clone());
        Self {
            store,
            metrics,
            tombstones,
            held_chunks: HeldChunks::default(),
            backlog: Backlog::default(),
            streamed: StreamedBlocks::default(),
            written: Mutex::default(),
            rejected: Mutex::default(),
            outbox,
            close_threshold,
            audit,
            security,
            examined,
            scans,
        }
    }

    /// Sets the audit log to which commands are written.
    #[must_use]
    pub fn with_audit(mut self, audit: Option<Arc<AuditLog>>) -> Self {
        self.audit = audit;
        self
    }

    /// Enables token verification if `security` is given.
    #[must_use]
    pub fn with_security(mut self, security: Option<Arc<Security>>) -> Self {
        self.security = security;
        self
    }

    /// Verifies the block or container token of a command that came directly from a client.
    ///
    /// # Errors
    /// `BLOCK_TOKEN_VERIFICATION_FAILED`.
    pub async fn check_token(&self, request: &Request) -> Result<(), StoreError> {
        match &self.security {
            Some(security) => security.check(request).await,
            None => Ok(()),
        }
    }

    /// Verifies the token of a command for a pipeline's Raft log, from synchronous code.
    ///
    /// # Errors
    /// `BLOCK_TOKEN_VERIFICATION_FAILED`.
    pub fn check_token_now(&self, request: &Request) -> Result<(), StoreError> {
        self.security.as_ref().map_or(Ok(()), |security| security.check_now(request))
    }

    fn note(&self, request: &Request, response: &Response) {
        if let Some(log) = &self.audit
            && let Some(entry) = audit::entry(request, response)
        {
            log.note(entry);
        }
    }

    /// Runs a command that came directly from a client. Errors are returned as result codes in the
    /// response.
    pub async fn serve(self: &Arc<Self>, request: Request) -> Response {
        let request = Arc::new(request);
        let place = || self.clone().place(request.clone());
        let handled = match self.check_token(&request).await.and_then(|()| self.verify(&request)) {
            Ok(()) => self.run_past_backlog(&request, place).await,
            Err(error) => Err(error),
        };
        // A request that has written nothing leaves no reservation.
        if let Ok(id) = container_id(&request)
            && self.store.get(id).is_some_and(|container| !container.is_on_disk())
            && !planted!(RejectedWriteReserves)
        {
            self.store.release(id);
        }
        let response = handled.unwrap_or_else(|error| reply::error_response(&request, &error));
        self.note(&request, &response);
        response
    }

    fn verify(&self, request: &Request) -> Result<(), StoreError> {
        let Some(block) = written_block(request) else { return Ok(()) };
        let verdict = self.verify_from_client(request, &[]);
        self.rejected.lock().review(block, request, verdict, |error| error)
    }

    async fn place(self: Arc<Self>, request: Arc<Request>) -> Handled {
        let kind = kind(&request)?;
        if kind == Type::Echo {
            sleep_as_asked(&request).await;
        }
        let container = self.admit(kind, &request)?;
        let volume = container.volume().clone();
        let queued = self.queue(&container, &request, space::payload_bytes(&request))?;
        let task = {
            let (this, request) = (self.clone(), request.clone());
            move || {
                let _queued = queued;
                Ok(this.run(kind, &container, &request, Origin::Direct))
            }
        };
        if is_read(kind, &request) {
            volume.threads.read(task).wait().await?
        } else {
            volume.threads.write(lane(kind, &request), task).wait().await?
        }
    }

    /// Applies a committed Raft log entry on the caller's thread. Free space was checked when the
    /// entry was proposed, so it is applied as long as the disk accepts it.
    pub fn apply(self: &Arc<Self>, request: &Request, index: u64) -> Response {
        let handled = kind(request).and_then(|kind| {
            let container = self.locate(kind, request)?;
            self.run(kind, &container, request, Origin::Applied(index))
        });
        let response = handled.unwrap_or_else(|error| reply::error_response(request, &error));
        self.note(request, &response);
        response
    }

    /// Runs an admitted command on the thread of the caller.
    fn run(
        self: &Arc<Self>,
        kind: Type,
        container: &Arc<Container>,
        request: &Request,
        origin: Origin,
    ) -> Handled {
        let _traced = trace::enter(request.trace_id.as_deref(), kind.as_str_name());
        tracing::debug!(container = %container.id(), ?origin, "container command");
        let begun = Instant::now();
        if is_read(kind, request) {
            self.held_chunks.before_read(&self.store, container, request)?;
            let mut result = read::run(&self.store, container, kind, request);
            self.metrics.done(kind, begun.elapsed(), metrics::bytes_of(request), result.is_err());
            match &mut result {
                Ok(response) => self.serve_scan_part(kind, container, request, response),
                Err(error) => self.examine(container, request, error),
            }
            return result;
        }
        let result = write::run(self, container, kind, request, origin);
        self.metrics.done(kind, begun.elapsed(), metrics::bytes_of(request), result.is_err());
        // A lease recovery also finalizes a block that its writer has never committed.
        if let Err(error) = &result
            && !(kind == Type::FinalizeBlock && container_store::is_shared(error.code))
        {
            self.doubt(container, error);
        }
        result
    }

    /// Finds a command's container, or reserves it if the command creates one, with the checks in
    /// Java Ozone's order. A write to a nearly full container asks SCM to close it.
    ///
    /// # Errors
    /// `CONTAINER_MISSING`, `CONTAINER_NOT_FOUND`, `CONTAINER_EXISTS`, `DISK_OUT_OF_SPACE`.
    pub fn locate(&self, kind: Type, request: &Request) -> Result<Arc<Container>, StoreError> {
        self.find_or_reserve(kind, request, || new_container(kind, request))
    }

    /// As [`Self::locate`], for a PutBlock that was taken out of its command.
    ///
    /// # Errors
    /// Those of [`Self::locate`].
    pub fn locate_for_block(
        &self,
        request: &Request,
        replica_index: Option<i32>,
    ) -> Result<Arc<Container>, StoreError> {
        let pipeline = request.pipeline_id.clone().unwrap_or_default();
        let replica_index = u32::try_from(replica_index.unwrap_or(0)).unwrap_or(0);
        self.find_or_reserve(Type::PutBlock, request, || {
            Ok(Some(NewContainer::open(pipeline, replica_index)))
        })
    }

    /// As [`Self::locate`], for a chunk whose bytes were written when its entry was appended.
    ///
    /// # Errors
    /// Those of [`Self::locate`]; `CONTAINER_MISSING` for one that is not here any more.
    pub fn locate_for_written(&self, request: &Request) -> Result<Arc<Container>, StoreError> {
        self.find_or_reserve(Type::WriteChunk, request, || Err(lost(container_id(request)?)))
    }

    fn find_or_reserve(
        &self,
        kind: Type,
        request: &Request,
        new: impl FnOnce() -> Result<Option<NewContainer>, StoreError>,
    ) -> Result<Arc<Container>, StoreError> {
        let id = container_id(request)?;
        let is_write = !is_read(kind, request);
        let found = self.store.get(id);
        if is_write && found.is_none() && !is_recovery(request) {
            self.tombstones.check(request.pipeline_id(), id)?;
            if self.store.is_missing(id) {
                return Err(lost(id));
            }
        }
        let checks = !planted!(RejectedWriteReserves);
        let container = match found {
            Some(container) => container,
            None => {
                let new = new()?.ok_or_else(|| not_found(id))?;
                if new.replica_index > 0 && checks {
                    self.check_datanode(request)?;
                    check_is_first_write(kind, request)?;
                }
                match self.store.reserve(id, &new) {
                    // On a full volume, a block volume gets a container like that of an archive.
                    Err(error)
                        if error.code == Code::DiskOutOfSpace
                            && space::priority(request) != WritePriority::Ordinary =>
                    {
                        self.store.reserve(id, &NewContainer { is_archive: true, ..new })?.0
                    }
                    reserved => reserved?.0,
                }
            }
        };
        // Another request may have reserved the container with another state or replica index.
        if kind == Type::CreateContainer
            && (container.is_on_disk() || checks && !is_as_requested(&container, request)?)
        {
            let message = format!("Container already exists with container Id {id}");
            return Err(StoreError::new(Code::ContainerExists, message));
        }
        if container.replica_index() > 0 {
            self.check_datanode(request)?;
        }
        if is_write && checks {
            check_written_index(&container, request)?;
        }
        if is_write
            && container.state() == ReplicaState::Open
            && container.is_filled_to(self.close_threshold)
        {
            self.ask_for_close(&container, Reason::ContainerFull);
        }
        Ok(container)
    }

    /// Rejects a request addressed to another datanode. This matters for EC, where each datanode's
    /// replica holds different data.
    fn check_datanode(&self, request: &Request) -> Result<(), StoreError> {
        let (asked, own) = (&request.datanode_uuid, self.store.datanode());
        if asked == own {
            return Ok(());
        }
        let message = format!("the request is for datanode {asked} but this is {own}");
        Err(StoreError::new(Code::InvalidArgument, message))
    }

    fn ask_for_close(&self, container: &Container, reason: Reason) {
        if container.ask_for_close_once() {
            tracing::info!(container = %container.id(), ?reason, "requesting that SCM close the container");
            self.outbox.close_container(container.id(), reason);
        }
    }

    /// Asks SCM again to close the containers and pipelines that it has not closed yet.
    pub fn repeat_close_requests(&self) {
        self.outbox.repeat_close_requests(
            |id| self.store.get(id).is_some_and(|it| it.state() == ReplicaState::Open),
            |pipeline| self.store.has_log(&pipeline.0.to_string()),
        );
    }

    /// Handles a failed write. If the error may have corrupted the replica, marks it UNHEALTHY and
    /// asks SCM to close the container. A full disk only requests the close.
    pub fn doubt(&self, container: &Container, error: &StoreError) {
        if leaves_container_sound(error.code) || !container.is_on_disk() {
            return;
        }
        if error.code == Code::DiskOutOfSpace {
            // The node report that follows must not offer SCM the space of an earlier measurement.
            container.volume().space.forget_measurement();
            // The replica still has every block up to its BCSID.
            return self.ask_for_close(container, Reason::ContainerFull);
        }
        if container.volume().is_failed() {
            // All replicas on a failed volume are reported to SCM as lost.
            return;
        }
        self.store.report_corrupt(container, &error.message);
        self.ask_for_close(container, Reason::ContainerUnhealthy);
    }
}

/// Whether a command changes nothing (`HddsUtils.isReadOnly`).
pub fn is_read(kind: Type, request: &Request) -> bool {
    match kind {
        Type::ReadContainer
        | Type::ReadChunk
        | Type::ReadBlock
        | Type::ListBlock
        | Type::GetBlock
        | Type::GetSmallFile
        | Type::ListContainer
        | Type::ListChunk
        | Type::GetCommittedBlockLength
        | Type::GetContainerChecksumInfo => true,
        Type::Echo => request.echo.as_ref().is_some_and(|echo| echo.read_only.unwrap_or(false)),
        _ => false,
    }
}

/// Returns the container that a command creates if it does not exist; `None` if the command
/// requires an existing one.
///
/// # Errors
/// A required field is missing or invalid.
fn new_container(kind: Type, request: &Request) -> Result<Option<NewContainer>, StoreError> {
    let pipeline = request.pipeline_id.clone().unwrap_or_default();
    let is_archive = space::is_of_archive(request);
    let open = |index: Option<i32>| {
        let replica_index = u32::try_from(index.unwrap_or(0)).unwrap_or(0);
        Ok(Some(NewContainer { is_archive, ..NewContainer::open(pipeline.clone(), replica_index) }))
    };
    match kind {
        Type::WriteChunk => open(need(&request.write_chunk, "WriteChunk")?.block_id.replica_index),
        Type::PutBlock => {
            open(need(&request.put_block, "PutBlock")?.block_data.block_id.replica_index)
        }
        Type::PutSmallFile => {
            let small = need(&request.put_small_file, "PutSmallFile")?;
            open(small.block.block_data.block_id.replica_index)
        }
        Type::CreateContainer => {
            let create = need(&request.create_container, "CreateContainer")?;
            let mut new = NewContainer::open(
                pipeline,
                u32::try_from(create.replica_index.unwrap_or(0)).unwrap_or(0),
            );
            new.metadata = write::pairs(&create.metadata);
            new.state = match create.state.map(State::try_from) {
                None | Some(Ok(State::Open)) => ReplicaState::Open,
                Some(Ok(State::Recovering)) => ReplicaState::Recovering,
                _ => {
                    return Err(StoreError::malformed(
                        "a new container must be OPEN or RECOVERING",
                    ));
                }
            };
            if create.replica_index() < 0 {
                return Err(StoreError::malformed("the replica index must not be negative"));
            }
            Ok(Some(new))
        }
        _ => Ok(None),
    }
}

/// Whether a reserved container has the state and replica index that a CreateContainer requests.
fn is_as_requested(container: &Container, request: &Request) -> Result<bool, StoreError> {
    let new = new_container(Type::CreateContainer, request)?;
    let found = (container.state(), container.replica_index());
    Ok(new.is_some_and(|new| (new.state, new.replica_index) == found))
}

/// A write that continues a block must not create an erasure-coded replica: the cells before it are not here.
fn check_is_first_write(kind: Type, request: &Request) -> Result<(), StoreError> {
    let chunk = request.write_chunk.as_ref().and_then(|write| write.chunk_data.as_ref());
    let mut committed = request.put_block.iter().flat_map(|put| &put.block_data.chunks);
    let continues = match kind {
        Type::WriteChunk => chunk.is_some_and(|chunk| chunk.offset > 0),
        Type::PutBlock => committed.any(|chunk| chunk.len > 0),
        _ => false,
    };
    if continues { Err(not_found(container_id(request)?)) } else { Ok(()) }
}

/// Cells are written only to the replica of their index. Older Java datanodes name no index when they reconstruct.
fn check_written_index(container: &Container, request: &Request) -> Result<(), StoreError> {
    let write = request.write_chunk.as_deref();
    let puts = [
        request.put_block.as_deref(),
        write.and_then(|write| write.block.as_ref()),
        request.put_small_file.as_ref().map(|small| &small.block),
    ];
    let ids = puts.into_iter().flatten().map(|put| put.block_data.block_id);
    let mut named = ids.chain(write.map(|write| write.block_id)).map(|id| id.replica_index());
    let (id, own) = (container.id(), container.replica_index());
    match named.find(|index| *index != 0 && *index != own.cast_signed()) {
        None => Ok(()),
        Some(index) => Err(StoreError::new(
            Code::ContainerNotFound,
            format!("container {id} has replica index {own} here, but the write is for {index}"),
        )),
    }
}

fn not_found(id: ContainerId) -> StoreError {
    StoreError::new(Code::ContainerNotFound, format!("ContainerID {id} does not exist"))
}

fn lost(id: ContainerId) -> StoreError {
    StoreError::new(
        Code::ContainerMissing,
        format!("ContainerID {id} has been lost and cannot be recreated on this DataNode"),
    )
}

fn is_recovery(request: &Request) -> bool {
    let create = request.create_container.as_ref();
    create.is_some_and(|create| create.state == Some(State::Recovering.into()))
}

/// Returns the write lane key of a command: its block's local id, or else its container id.
fn lane(kind: Type, request: &Request) -> u64 {
    let local_id = match kind {
        Type::WriteChunk => request.write_chunk.as_ref().map(|w| w.block_id.local_id),
        Type::PutBlock => request.put_block.as_ref().map(|p| p.block_data.block_id.local_id),
        Type::PutSmallFile => {
            request.put_small_file.as_ref().map(|p| p.block.block_data.block_id.local_id)
        }
        _ => None,
    };
    local_id.unwrap_or(request.container_id).cast_unsigned()
}

async fn sleep_as_asked(request: &Request) {
    let asked = request.echo.as_ref().and_then(|echo| echo.sleep_time_ms).unwrap_or(0);
    let sleep = Duration::from_millis(u64::try_from(asked).unwrap_or(0));
    if !sleep.is_zero() {
        tokio::time::sleep(sleep.min(ECHO_SLEEP_MAX)).await;
    }
}
