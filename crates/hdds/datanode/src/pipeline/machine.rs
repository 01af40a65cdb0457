//! One pipeline's state machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use container_store::{
    Code, CommittedBlock, Container, PutBlock, ReplicaState, StoreError, is_shared,
};
use futures_util::future::{BoxFuture, FutureExt, ready};
use hadoop_rpc::trace;
use hdds_proto::datanode::{
    Container2BcsidMapProto, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, Type,
};
use hdds_proto::hdds::close_pipeline_info::Reason;
use hdds_types::ContainerId;
use hdds_types::{PipelineId, SMALL_BLOCK_BYTES_MAX};
use invariant::invariant;
use multiraft::{
    Committed, Context, GroupId, Leadership, PeerId, StateMachine, StateMachineError, TermIndex,
    Transaction,
};
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::StateMachineLogEntryProto;
use rustc_hash::{FxHashMap, FxHashSet};

use super::first_chunk::{FirstChunk, FirstChunks, is_first_chunk};
use super::lanes::{self, Entry};
use super::replies::{Replies, Waiting};
use super::small::{CommandSummary, is_small_block, whole_block};
use super::{io, message, not_open, snapshot, to_ratis_error};
use crate::dispatch::rejected::RejectedChunks;
use crate::dispatch::write::{self, Origin};
use crate::dispatch::{self, Dispatcher, reply, verification, written_block};
use crate::heartbeat::Outbox;

/// The Raft state machine of a pipeline, which applies log entries to its containers.
pub struct ContainerStateMachine {
    group: GroupId,
    directory: PathBuf,
    dispatcher: Arc<Dispatcher>,
    outbox: Arc<Outbox>,
    durable: Mutex<Option<TermIndex>>,
    applied: Mutex<Option<TermIndex>>,
    sound: AtomicBool,
    /// Containers to which an entry could not be applied. The next start retries the entry, unless
    /// they have gone past it.
    behind: Mutex<FxHashMap<i64, StoreError>>,
    /// The UNHEALTHY replicas whose CloseContainer has been applied since the start. All replicas reject the entries behind that.
    closed_unhealthy: Mutex<FxHashSet<ContainerId>>,
    first_chunks: Arc<FirstChunks>,
    rejected: Mutex<RejectedChunks>,
    /// Locked while a batch is applied: a snapshot must not pass a first chunk that is on its way into a pack.
    applying: Mutex<()>,
}

/// How an entry is applied.
enum Step {
    /// The entry commits a block, in one database write with the batch's other PutBlocks.
    Put(Type, Arc<Container>, PutBlock),
    /// The entry is a chunk that is already in its file or held in memory.
    Written,
    /// The entry is applied on its own, after the pending PutBlocks are written.
    Alone,
}

impl ContainerStateMachine {
    /// Creates a pipeline's state machine. `durable` is the term and index of its newest snapshot.
    pub fn new(
        group: GroupId,
        directory: PathBuf,
        durable: Option<TermIndex>,
        dispatcher: Arc<Dispatcher>,
        outbox: Arc<Outbox>,
    ) -> Self {
        Self {
            first_chunks: dispatcher.held_chunks.add_pipeline(group.to_string()),
            rejected: Mutex::default(),
            applying: Mutex::default(),
            group,
            directory,
            dispatcher,
            outbox,
            durable: Mutex::new(durable),
            applied: Mutex::new(durable),
            sound: AtomicBool::new(true),
            behind: Mutex::default(),
            closed_unhealthy: Mutex::default(),
        }
    }

    /// Takes the error with which an entry of a container failed, so that its later entries are
    /// applied again.
    pub(super) fn take_failure(&self, container: i64) -> Option<StoreError> {
        self.behind.lock().remove(&container)
    }

    /// Validates a command on the leader, to reject it before it enters the Raft log.
    fn check(&self, kind: Type, request: &Request, bulk: &Bytes) -> Result<(), StateMachineError> {
        if kind == Type::WriteChunk && bulk.is_empty() {
            return Err(io("a WriteChunk carries no data"));
        }
        let id = dispatch::container_id(request).map_err(|error| to_ratis_error(&error))?;
        let store = &self.dispatcher.store;
        let Some(container) = store.get(id) else {
            return self.dispatcher.admit(kind, request).map(drop).map_err(|error| {
                match error.code {
                    Code::ClosedContainerIo => not_open(error.message),
                    _ => to_ratis_error(&error),
                }
            });
        };
        let state = container.state();
        let open = matches!(state, ReplicaState::Open | ReplicaState::Recovering);
        // Writes that were admitted before the closing began may still be acknowledged. A rejection would let a lease recovery
        // take the length without them.
        let follows_writes = kind == Type::FinalizeBlock && state == ReplicaState::Closing;
        if !open && !follows_writes && !matches!(kind, Type::CreateContainer | Type::CloseContainer)
        {
            return Err(not_open(format!("Container {id} in {state} state")));
        }
        if let Some((_, local_id)) = written_block(request) {
            store
                .check_not_finalized(&container, local_id)
                .map_err(|error| to_ratis_error(&error))?;
            if let Some(chunk) = whole_block(request) {
                store
                    .check_not_reused(&container, local_id, chunk)
                    .map_err(|error| to_ratis_error(&error))?;
            }
            self.dispatcher.admit(kind, request).map_err(|error| to_ratis_error(&error))?;
        }
        Ok(())
    }

    /// Returns a log entry's command: from `context` on the leader, and otherwise by decoding it.
    fn request(&self, entry: Bytes, context: Option<Context>) -> Result<Box<Request>, StoreError> {
        if let Some(Ok(request)) = context.map(|context| context.downcast::<Request>()) {
            return Ok(request);
        }
        Request::decode(entry).map(Box::new).map_err(|error| {
            StoreError::new(Code::ProtocDecodingError, format!("log entry: {error}"))
        })
    }

    fn apply_in_order(&self, entries: Vec<Entry>, mut replies: Replies) -> Replies {
        entries.into_iter().for_each(|entry| self.apply_one(entry, &mut replies));
        self.commit(&mut replies);
        replies
    }

    /// Applies one log entry. A PutBlock is queued for the batch's database write; any other
    /// container change writes the queued ones first.
    fn apply_one(&self, entry: Entry, replies: &mut Replies) {
        let Entry { position: at, index, mut request, bulk } = entry;
        let block = written_block(&request);
        if self.is_needless(&request, index) {
            block.into_iter().for_each(|block| self.first_chunks.release(block, index));
            let error = StoreError::new(Code::ClosedContainerIo, "the replica is UNHEALTHY");
            let response = reply::error_response(&request, &error);
            return replies.set(at, self.to_outcome(&request, response));
        }
        // A block that is written again must find the row that says where it was packed.
        if replies.puts.iter().any(|it| it.put.eof && Some(it.block()) == block) {
            self.commit(replies);
        }
        match self.check_not_behind(&request).and_then(|()| self.step(index, &mut request, bulk)) {
            Ok(Step::Put(kind, container, put)) => {
                replies.puts.push(Waiting { at, kind, request, container, put });
            }
            Ok(Step::Written) => {
                let mut response = reply::success(&request);
                response.write_chunk = Some(Box::new(write::wrote(None)));
                replies.set(at, self.to_outcome(&request, response));
            }
            Ok(Step::Alone) => {
                self.commit(replies);
                let response = match self.check_not_behind(&request) {
                    Ok(()) => self.dispatcher.apply(&request, index),
                    Err(error) => reply::error_response(&request, &error),
                };
                if let Some(block) = block.filter(|_| response.result() == Code::Success) {
                    self.first_chunks.release(block, index);
                }
                replies.set(at, self.to_outcome(&request, response));
            }
            Err(error) => {
                let response = reply::error_response(&request, &error);
                replies.set(at, self.to_outcome(&request, response));
            }
        }
    }

    /// Whether an entry has nothing to add to an UNHEALTHY replica. A restart replays the entries that the replica had applied
    /// before it was found corrupt, and their rejection would fail the pipeline with all its healthy containers.
    fn is_needless(&self, request: &Request, index: u64) -> bool {
        let found = self.dispatcher.store.get(ContainerId(request.container_id.cast_unsigned()));
        found.is_some_and(|container| {
            container.state() == ReplicaState::Unhealthy
                && !container.accepts_writes()
                && container.doubt().is_none()
                && self.dispatcher.is_own(&container)
                && match request.cmd_type() {
                    Type::CloseContainer => {
                        self.closed_unhealthy.lock().insert(container.id());
                        true
                    }
                    Type::DeleteContainer => false,
                    _ if index <= container.bcsid() => true,
                    _ if self.closed_unhealthy.lock().contains(&container.id()) => true,
                    // A writer that gave up leaves chunks behind the last commit. A data checksum shows that the replica had closed.
                    _ => !commits_block(request) && container.data_checksum().is_some(),
                }
        })
    }

    fn check_not_behind(&self, request: &Request) -> Result<(), StoreError> {
        let id = request.container_id;
        if self.sound.load(Ordering::Acquire) || !self.behind.lock().contains_key(&id) {
            return Ok(());
        }
        let message = format!("the replica of container {id} is missing an earlier Raft log entry");
        Err(StoreError::new(Code::ContainerUnhealthy, message))
    }

    /// Decides how an entry is applied. A PutBlock is moved out of `request`, whose remaining
    /// fields suffice for the response.
    fn step(&self, index: u64, request: &mut Request, bulk: Bytes) -> Result<Step, StoreError> {
        let kind = dispatch::kind(request)?;
        let (put, eof) = match kind {
            Type::PutBlock => (request.put_block.take().map(|put| *put), true),
            Type::WriteChunk if is_small_block(request, bulk.len()) => {
                let container = self.dispatcher.locate(kind, request)?;
                let write = request.write_chunk.take();
                let (begun, bytes) = (Instant::now(), bulk.len() as u64);
                let put = write::small_block(
                    &self.dispatcher.store,
                    &container,
                    write.map(|write| *write),
                    bulk,
                    Origin::Applied(index),
                );
                self.dispatcher.metrics.done(kind, begun.elapsed(), bytes, put.is_err());
                return match put {
                    Ok(put) => Ok(Step::Put(kind, container, put)),
                    Err(error) => {
                        self.dispatcher.doubt(&container, &error);
                        Err(error)
                    }
                };
            }
            Type::WriteChunk => {
                // A WriteChunk that was malformed when it was appended has not created a container.
                write::chunk_info(dispatch::need(&request.write_chunk, "WriteChunk")?)?;
                let block = written_block(request).unwrap_or_default();
                if let Some(chunk) = self.first_chunks.at(block, index) {
                    self.apply_first_chunk(index, request, &chunk)?;
                    return Ok(Step::Written);
                }
                self.dispatcher.locate_for_written(request)?.check_writable()?;
                match request.write_chunk.as_mut().map(|chunk| chunk.block.take()) {
                    Some(None) => return Ok(Step::Written),
                    Some(put) => (put, false),
                    None => (None, false),
                }
            }
            _ => return Ok(Step::Alone),
        };
        let put = put.ok_or_else(|| StoreError::malformed("the command has no block"))?;
        let replica_index = put.block_data.block_id.replica_index;
        let container = self.dispatcher.locate_for_block(request, replica_index)?;
        let put = write::to_put(put, Origin::Applied(index), eof);
        // The leader cannot resend a stream, so a follower that got other bytes loses its replica.
        (self.dispatcher.streamed.verify(&put.data))
            .and_then(|()| self.store_first_chunks(&container, &put))
            .inspect_err(|error| self.dispatcher.doubt(&container, error))?;
        Ok(Step::Put(kind, container, put))
    }

    /// Creates the container. The chunk stays held, unless this is a replay and its block was packed.
    fn apply_first_chunk(
        &self,
        index: u64,
        request: &Request,
        chunk: &FirstChunk,
    ) -> Result<(), StoreError> {
        let (store, begun) = (&self.dispatcher.store, Instant::now());
        let container = self.dispatcher.locate(Type::WriteChunk, request)?;
        let is_packed = container.check_writable().and_then(|()| {
            store.ensure_on_disk(&container)?;
            store.restore_first_chunk(&container, &chunk.write, index)
        });
        let bytes = chunk.write.info.len;
        self.dispatcher.metrics.done(Type::WriteChunk, begun.elapsed(), bytes, is_packed.is_err());
        if is_packed.inspect_err(|error| self.dispatcher.doubt(&container, error))? {
            self.first_chunks.release((request.container_id, chunk.write.local_id), index);
        }
        Ok(())
    }

    /// Passes the held chunks of the block that `put` commits to the store. They are released once
    /// the commit succeeds.
    fn store_first_chunks(&self, container: &Container, put: &PutBlock) -> Result<(), StoreError> {
        let block = (container.id().0.cast_signed(), put.data.block_id.local_id);
        let (store, chunks) = (&self.dispatcher.store, self.first_chunks.up_to(block, put.index));
        match chunks.last() {
            Some(last) if store.is_packable(container, &last.write, put) => {
                store.write_small(container, &last.write)
            }
            _ => chunks.iter().try_for_each(|chunk| chunk.spill(store, container)),
        }
    }

    /// Writes the first chunks up to and including an index to their files, for the sync that follows.
    fn spill_first_chunks(&self, index: u64, release: bool) -> Result<(), StoreError> {
        for block in self.first_chunks.blocks_up_to(index) {
            let _applying = self.applying.lock();
            let chunks = self.first_chunks.up_to(block, index);
            chunks.iter().try_for_each(|chunk| chunk.spill_uncommitted(&self.dispatcher))?;
            if release {
                self.first_chunks.release(block, index);
            }
        }
        Ok(())
    }

    /// Makes everything durable that was applied up to and including an index.
    fn sync(&self, index: u64) -> Result<(), StoreError> {
        let (store, pipeline) = (&self.dispatcher.store, self.group.to_string());
        if !self.first_chunks.blocks_up_to(index).is_empty() {
            // Most of their PutBlocks arrive during this sync, which saves them a file.
            store.sync_pipeline(&pipeline)?;
            self.spill_first_chunks(index, true)?;
        }
        // A batch may be releasing a chunk that a disk thread still writes.
        drop(self.applying.lock());
        store.sync_pipeline(&pipeline)
    }

    /// Commits the queued PutBlocks in one batch and sets their responses.
    fn commit(&self, replies: &mut Replies) {
        let waiting = std::mem::take(&mut replies.puts);
        if waiting.is_empty() {
            return;
        }
        let mut puts = Vec::with_capacity(waiting.len());
        let mut asked = Vec::with_capacity(waiting.len());
        for waiting in waiting {
            let block = waiting.block();
            let Waiting { at, kind, request, container, put } = waiting;
            asked.push((at, kind, request, container.clone(), (block, put.index)));
            puts.push((container, put));
        }
        let begun = Instant::now();
        let results = self.dispatcher.store.put_blocks(puts);
        let took = begun.elapsed();
        for ((at, kind, request, container, (key, index)), result) in asked.into_iter().zip(results)
        {
            self.dispatcher.metrics.done(Type::PutBlock, took, 0, result.is_err());
            let _traced = trace::enter(request.trace_id.as_deref(), "PutBlock");
            tracing::debug!(container = %container.id(), done = result.is_ok(), "block committed");
            let response = match result {
                Ok(block) => {
                    self.first_chunks.release(key, index);
                    committed(kind, &request, block)
                }
                Err(error) => {
                    self.dispatcher.doubt(&container, &error);
                    reply::error_response(&request, &error)
                }
            };
            replies.set(at, self.to_outcome(&request, response));
        }
    }

    /// Converts a response to the entry's outcome. An error that all replicas share is a normal
    /// response. Any other means that this replica lacks the entry, and fails the pipeline.
    fn to_outcome(
        &self,
        request: &Request,
        response: Response,
    ) -> Result<Bytes, StateMachineError> {
        let code = response.result();
        if is_shared(code) {
            return Ok(Bytes::from(response.encode_to_vec()));
        }
        let text = response.message.unwrap_or_default();
        self.behind
            .lock()
            .entry(request.container_id)
            .or_insert_with(|| StoreError::new(code, &text));
        let container = ContainerId(request.container_id.cast_unsigned());
        self.dispatcher.backlog.add_failure(self.group, container, code);
        let cause = self.dispatcher.store.get(container);
        let cause = cause.and_then(|it| Some(format!(": {}", it.doubt()?))).unwrap_or_default();
        self.fail(format!(
            "container {} command {}: {}: {text}{cause}",
            request.container_id,
            request.cmd_type,
            code.as_str_name()
        ));
        Err(to_ratis_error(&StoreError::new(code, text)))
    }

    fn fail(&self, message: String) {
        if self.sound.swap(false, Ordering::AcqRel) {
            tracing::error!(pipeline = %self.group, message, "the state machine of the pipeline failed");
            let reason = Reason::StatemachineTransactionFailed;
            self.outbox.close_pipeline(PipelineId(self.group), reason, message);
        }
    }
}

impl StateMachine for ContainerStateMachine {
    fn durable(&self) -> Option<TermIndex> {
        *self.durable.lock()
    }

    fn prepare(
        &self,
        message: Bytes,
        _: Option<Context>,
    ) -> Result<Transaction, StateMachineError> {
        let (mut request, bulk) = message::decode(message).map_err(io)?;
        self.dispatcher.check_token_now(&request).map_err(|error| to_ratis_error(&error))?;
        message::address(&mut request, self.group).map_err(io)?;
        let kind = dispatch::kind(&request).map_err(|error| to_ratis_error(&error))?;
        message::restore_bulk(&mut request, bulk.clone());
        let verdict = (self.dispatcher.verify_from_client(&request, &bulk))
            .map_err(|error| to_ratis_error(&error))
            .and_then(|()| self.check(kind, &request, &bulk));
        match written_block(&request) {
            Some(block) => {
                self.rejected.lock().review(block, &request, verdict, |it| to_ratis_error(&it))?
            }
            None => verdict?,
        }
        if request.description_checksum.is_none() {
            request.description_checksum = chunk_checksum::description_checksum(&request);
        }
        let log = Bytes::from(request.encode_to_vec());
        let bulk = (kind == Type::WriteChunk).then_some(bulk);
        Ok(Transaction { log, bulk, context: Some(Box::new(request)) })
    }

    fn verify_received(&self, entry: &StateMachineLogEntryProto) -> Result<(), StateMachineError> {
        let request = Request::decode(entry.log_data.clone()).map_err(io)?;
        let bulk = entry.state_machine_entry.as_ref().map_or(&[][..], |it| &it.state_machine_data);
        verification::verify(&request, bulk).map_err(|error| to_ratis_error(&error))
    }

    /// Java clients send the PutBlock of a small block right after its chunk.
    fn is_followed(&self, transaction: &Transaction) -> bool {
        let request = transaction.context.as_ref().and_then(|it| it.downcast_ref::<Request>());
        let bytes = transaction.bulk.as_ref().map_or(0, Bytes::len);
        bytes <= SMALL_BLOCK_BYTES_MAX && request.is_some_and(|it| is_first_chunk(it, bytes))
    }

    /// Responds to a rejected FinalizeBlock with `CONTAINER_NOT_FOUND`, from which lease recovery
    /// concludes that nothing was written. Java followers would fail on such a log entry.
    fn reply_to_rejected(&self, message: Bytes) -> Option<Bytes> {
        let (request, _) = message::decode(message).ok()?;
        if request.cmd_type() != Type::FinalizeBlock {
            return None;
        }
        self.dispatcher.check_token_now(&request).ok()?;
        let error = self.dispatcher.locate(Type::FinalizeBlock, &request).err()?;
        let response = reply::error_response(&request, &error);
        (error.code == Code::ContainerNotFound).then(|| response.encode_to_vec().into())
    }

    fn write_bulk(
        &self,
        at: TermIndex,
        entry: &StateMachineLogEntryProto,
        bulk: Bytes,
    ) -> BoxFuture<'static, Result<(), StateMachineError>> {
        let task = || -> Result<_, StoreError> {
            let request = self.request(entry.log_data.clone(), None)?;
            let write = dispatch::need(&request.write_chunk, "WriteChunk")?;
            let chunk = write::to_chunk(write, bulk)?;
            let container = self.dispatcher.admit_appended(&request)?;
            let dispatcher = self.dispatcher.clone();
            let volume = container.volume().clone();
            let earlier = self.first_chunks.up_to((request.container_id, chunk.local_id), at.index);
            let queued = volume.count_queued(chunk.data.len() as u64);
            Ok(volume.threads.write(chunk.local_id.cast_unsigned(), move || {
                let _traced = trace::enter(request.trace_id.as_deref(), "WriteChunk");
                tracing::debug!(container = %container.id(), bytes = chunk.info.len, "writing chunk");
                let (begun, bytes) = (Instant::now(), chunk.info.len);
                let store = &dispatcher.store;
                let written = earlier.iter().try_for_each(|it| it.spill(store, &container))
                    .and_then(|()| store.unpack_before(&container, &chunk))
                    .and_then(|()| store.write_chunk(&container, &chunk));
                drop(queued);
                let (took, failed) = (begun.elapsed(), written.is_err());
                dispatcher.metrics.done(Type::WriteChunk, took, bytes, failed);
                written.inspect_err(|error| {
                    if !is_shared(error.code) {
                        dispatcher.doubt(&container, error);
                    }
                })
            }))
        };
        let pending = task();
        let (outbox, group) = (self.outbox.clone(), self.group);
        async move {
            let result = match pending {
                Ok(pending) => pending.wait().await,
                Err(error) => Err(error),
            };
            match result {
                Ok(()) => Ok(()),
                // The entry itself will be rejected when it is applied.
                Err(error) if is_shared(error.code) => Ok(()),
                Err(error) => {
                    tracing::error!(pipeline = %group, %at, %error, "failed to write chunk");
                    let reason = Reason::StatemachineTransactionFailed;
                    outbox.close_pipeline(PipelineId(group), reason, error.message.clone());
                    Err(to_ratis_error(&error))
                }
            }
        }
        .boxed()
    }

    fn read_bulk(
        &self,
        at: TermIndex,
        entry: &StateMachineLogEntryProto,
    ) -> BoxFuture<'static, Result<Bytes, StateMachineError>> {
        let task = || -> Result<_, StoreError> {
            let request = self.request(entry.log_data.clone(), None)?;
            let write = dispatch::need(&request.write_chunk, "WriteChunk")?;
            let chunk = write::to_chunk(write, Bytes::new())?;
            let container = self.dispatcher.store.require(dispatch::container_id(&request)?)?;
            let (dispatcher, volume) = (self.dispatcher.clone(), container.volume().clone());
            let block = write.block_id;
            Ok(volume.threads.read(move || {
                dispatcher.store.read_chunk_verified(&container, &chunk).inspect_err(|error| {
                    // A closed replica is sound without the data of a block that was deleted, or never committed.
                    let is_deleted = !container.state().takes_writes()
                        && dispatcher
                            .store
                            .get_block(&container, &block)
                            .is_err_and(|it| it.code == Code::NoSuchBlock);
                    if !is_deleted && !is_shared(error.code) {
                        dispatcher.doubt(&container, error);
                    }
                })
            }))
        };
        let (outbox, group) = (self.outbox.clone(), self.group);
        let pending = task();
        async move {
            // The replica itself may be gone: SCM deletes a surplus one without regard to the pipeline.
            let read = async { pending?.wait().await };
            read.await.map_err(|error| {
                tracing::error!(pipeline = %group, %at, %error, "failed to read a chunk for a slow follower; closing the pipeline");
                // The follower would wait forever, and the committed data is safe on the other
                // members.
                let reason = Reason::StatemachineTransactionFailed;
                outbox.close_pipeline(PipelineId(group), reason, error.message.clone());
                to_ratis_error(&error)
            })
        }
        .boxed()
    }

    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>> {
        let _applying = self.applying.lock();
        let (store, count) = (&self.dispatcher.store, entries.len());
        let (mut replies, mut decoded) = (Replies::new(count), Vec::with_capacity(count));
        let mut last: Option<TermIndex> = None;
        for (position, Committed { at, entry, context }) in entries.into_iter().enumerate() {
            check_order(last.replace(at), at);
            let bulk = entry.state_machine_entry.unwrap_or_default().state_machine_data;
            match self.request(entry.log_data, context) {
                Ok(request) => decoded.push(Entry { position, index: at.index, request, bulk }),
                Err(error) => {
                    self.fail(error.message.clone());
                    replies.set(position, Err(to_ratis_error(&error)));
                }
            }
        }
        let mut lanes = lanes::split_off(store, &mut decoded);
        let replies = if lanes.is_empty() {
            self.apply_in_order(decoded, replies)
        } else {
            lanes.push(decoded);
            let apply = |lane| self.apply_in_order(lane, Replies::new(count));
            lanes::run(store, lanes, apply).into_iter().fold(replies, Replies::merge)
        };
        last.into_iter().for_each(|at| self.advance(at));
        replies.finish()
    }

    fn advance(&self, at: TermIndex) {
        if self.sound.load(Ordering::Acquire) {
            *self.applied.lock() = Some(at);
        }
    }

    fn query(&self, message: Bytes) -> BoxFuture<'static, Result<Bytes, StateMachineError>> {
        let dispatcher = self.dispatcher.clone();
        async move {
            let (request, _) = message::decode(message).map_err(io)?;
            let kind = dispatch::kind(&request).map_err(|error| to_ratis_error(&error))?;
            if !dispatch::is_read(kind, &request) {
                return Err(io(format!("{} is not a read-only command", kind.as_str_name())));
            }
            Ok(Bytes::from(dispatcher.serve(request).await.encode_to_vec()))
        }
        .boxed()
    }

    fn take_snapshot(&self) -> Result<Option<TermIndex>, StateMachineError> {
        if !self.sound.load(Ordering::Acquire) {
            return Err(io(format!("pipeline {} has failed: no snapshot is taken", self.group)));
        }
        let Some(at) = *self.applied.lock() else { return Ok(None) };
        if *self.durable.lock() == Some(at) {
            return Ok(Some(at));
        }
        let store = &self.dispatcher.store;
        // Read the BCSIDs before the sync, because entries are applied concurrently and the
        // snapshot must not claim more than is durable.
        let pipeline = self.group.to_string();
        let map = store.bcsids_of(&pipeline).into_iter().collect();
        self.sync(at.index).map_err(|error| {
            // Only a replay of the log brings the data back.
            self.fail(error.message.clone());
            to_ratis_error(&error)
        })?;
        let map = Container2BcsidMapProto { container2_bcsid: map };
        snapshot::write(store.host(), &self.directory, at, &map).map_err(io)?;
        *self.durable.lock() = Some(at);
        Ok(Some(at))
    }

    fn keeps_bulk(&self, at: TermIndex, entry: &StateMachineLogEntryProto) -> bool {
        let bulk = entry.state_machine_entry.as_ref();
        let data = bulk.map_or(&[][..], |bulk| &bulk.state_machine_data[..]);
        let bytes = data.len();
        if !(1..=SMALL_BLOCK_BYTES_MAX).contains(&bytes) {
            return false;
        }
        let Ok(request) = CommandSummary::decode(entry.log_data.as_ref()) else { return false };
        // `write_bulk` rejects it. Once the entry is in the log, it must be applied however full the volume is.
        if self.dispatcher.lacks_space_for(request.container_id, &entry.log_data) {
            return false;
        }
        // Without packs the chunk needs a file anyway, and Java Ozone can take over the log.
        let holds = || {
            let request = Request::decode(entry.log_data.as_ref()).ok()?;
            let id = dispatch::container_id(&request).ok()?;
            let chunk = self
                .dispatcher
                .store
                .packs(id)
                .then(|| FirstChunk::new(at.index, request, data))??;
            self.first_chunks.hold(chunk);
            Some(())
        };
        let is_kept = request.is_small_block(bytes) || holds().is_some();
        if is_kept {
            let _traced = trace::enter(request.trace_id.as_deref(), "WriteChunk");
            tracing::debug!(container = request.container_id, bytes, "writing chunk");
        }
        is_kept
    }

    fn recovers_bulk(&self) -> bool {
        true
    }

    fn recover(&self, at: TermIndex, entry: &StateMachineLogEntryProto) {
        let Some(bulk) = &entry.state_machine_entry else { return };
        let Ok(request) = Request::decode(entry.log_data.as_ref()) else { return };
        if !bulk.state_machine_data.is_empty() {
            if let Some(chunk) = FirstChunk::new(at.index, request, &bulk.state_machine_data) {
                self.first_chunks.hold(chunk);
            }
        } else if let Some(block) = written_block(&request)
            && let Some(info) = request.write_chunk.and_then(|write| write.chunk_data)
        {
            self.first_chunks.note_written(block, info.offset);
        }
    }

    fn truncate(&self, index: u64) {
        self.first_chunks.truncate(index);
    }

    /// Java Ozone and earlier releases expect the chunk of every WriteChunk in its file.
    fn stopping(&self) {
        if self.first_chunks.blocks_up_to(u64::MAX).is_empty() {
            return;
        }
        let synced = self
            .spill_first_chunks(u64::MAX, false)
            .and_then(|()| self.dispatcher.store.sync_pipeline(&self.group.to_string()));
        if let Err(error) = synced {
            self.fail(error.message);
        }
    }

    fn snapshots_beside_apply(&self) -> bool {
        true
    }

    fn failed(&self, reason: &str) {
        self.dispatcher.backlog.add_stopped_group(self.group);
        self.fail(reason.to_owned());
    }

    fn leadership_changed(&self, leadership: &Leadership) {
        tracing::debug!(
            pipeline = %self.group, term = leadership.term, role = ?leadership.role,
            "leadership changed"
        );
        self.outbox.report_pipelines_now();
    }

    /// Pipelines transfer no snapshots, so this member would never catch up, and the others would wait for it to delete blocks.
    fn install_snapshot(
        &self,
        leader: PeerId,
        first_available: TermIndex,
    ) -> BoxFuture<'static, Result<TermIndex, StateMachineError>> {
        let message = format!(
            "the log of leader {leader} starts at {first_available}, after the end of this member's"
        );
        self.outbox.close_pipeline(PipelineId(self.group), Reason::PipelineFailed, message.clone());
        ready(Err(StateMachineError { class: "java.io.IOException".to_owned(), message })).boxed()
    }

    fn peer_is_slow(&self, peer: Option<&PeerId>) {
        let message = match peer {
            Some(peer) => {
                format!("follower {peer} timed out: no response within the slowness timeout")
            }
            None => "leader election timed out: no leader within the slowness timeout".to_owned(),
        };
        self.outbox.close_pipeline(PipelineId(self.group), Reason::PipelineFailed, message);
    }
}

fn check_order(last: Option<TermIndex>, at: TermIndex) {
    invariant!(last.is_none_or(|last| last.index < at.index), "entries are applied in log order");
}

fn commits_block(request: &Request) -> bool {
    matches!(request.cmd_type(), Type::PutBlock | Type::PutSmallFile)
        || request.write_chunk.as_ref().is_some_and(|chunk| chunk.block.is_some())
}

fn committed(kind: Type, request: &Request, block: CommittedBlock) -> Response {
    let mut response = reply::success(request);
    match kind {
        Type::WriteChunk => response.write_chunk = Some(Box::new(write::wrote(Some(block)))),
        _ => response.put_block = Some(Box::new(write::put_block(block))),
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "in log order")]
    fn applying_an_index_twice_breaks_an_invariant() {
        check_order(Some(TermIndex::new(1, 5)), TermIndex::new(2, 5));
    }
}
