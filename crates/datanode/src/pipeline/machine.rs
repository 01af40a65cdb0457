//! One pipeline's state machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use container_store::{
    Code, CommittedBlock, Container, PACKED_BYTES_MAX, PutBlock, ReplicaState, StoreError,
    is_shared,
};
use futures_util::future::{BoxFuture, FutureExt, ready};
use hadoop_rpc::trace;
use hdds_proto::datanode::{
    Container2BcsidMapProto, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, Type,
};
use hdds_proto::hdds::close_pipeline_info::Reason;
use hdds_types::PipelineId;
use multiraft::{
    Committed, Context, GroupId, Leadership, PeerId, StateMachine, StateMachineError, TermIndex,
    Transaction,
};
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::StateMachineLogEntryProto;
use rustc_hash::FxHashMap;

use super::small::{Outline, is_small_block};
use super::{io, message, not_open, refused, snapshot};
use crate::dispatch::write::{self, Origin};
use crate::dispatch::{self, Dispatcher, reply};
use crate::heartbeat::Outbox;

/// The containers of a pipeline, as Raft sees them.
pub struct ContainerStateMachine {
    group: GroupId,
    directory: PathBuf,
    dispatcher: Arc<Dispatcher>,
    outbox: Arc<Outbox>,
    durable: Mutex<Option<TermIndex>>,
    applied: Mutex<Option<TermIndex>>,
    sound: AtomicBool,
    /// Containers of which an entry could not be applied. The next start tries it again, if they have not gone past it.
    behind: Mutex<FxHashMap<i64, StoreError>>,
}

/// Replies of a batch: those that wait for the database write know where they belong.
struct Replies {
    done: Vec<Option<Result<Bytes, StateMachineError>>>,
    puts: Vec<Waiting>,
}

/// A PutBlock, alone or inside a WriteChunk, that the next database write commits.
struct Waiting {
    at: usize,
    kind: Type,
    request: Box<Request>,
    container: Arc<Container>,
    put: PutBlock,
}

/// How an entry is applied.
enum Step {
    /// With the other puts of its batch.
    Put(Type, Arc<Container>, PutBlock),
    /// A chunk that is on disk already.
    Written,
    /// By itself, after the puts before it.
    Alone,
}

impl ContainerStateMachine {
    /// `durable`: where the newest snapshot stands.
    pub fn new(
        group: GroupId,
        directory: PathBuf,
        durable: Option<TermIndex>,
        dispatcher: Arc<Dispatcher>,
        outbox: Arc<Outbox>,
    ) -> Self {
        Self {
            group,
            directory,
            dispatcher,
            outbox,
            durable: Mutex::new(durable),
            applied: Mutex::new(durable),
            sound: AtomicBool::new(true),
            behind: Mutex::default(),
        }
    }

    /// Why an entry of a container could not be applied; later entries are applied again from now on.
    pub(super) fn take_failure(&self, container: i64) -> Option<StoreError> {
        self.behind.lock().remove(&container)
    }

    /// On the leader: would this command be refused when it is applied?
    fn check(&self, kind: Type, request: &Request, bulk: &Bytes) -> Result<(), StateMachineError> {
        if kind == Type::WriteChunk && bulk.is_empty() {
            return Err(io("a WriteChunk carries no data"));
        }
        let id = dispatch::container_id(request).map_err(|error| refused(&error))?;
        let store = &self.dispatcher.store;
        let Some(container) = store.get(id) else {
            return self.dispatcher.admit(kind, request).map(drop).map_err(|error| {
                match error.code {
                    Code::ClosedContainerIo => not_open(error.message),
                    _ => refused(&error),
                }
            });
        };
        let state = container.state();
        let open = matches!(state, ReplicaState::Open | ReplicaState::Recovering);
        if !open && !matches!(kind, Type::CreateContainer | Type::CloseContainer) {
            return Err(not_open(format!("Container {id} in {state} state")));
        }
        let local_id = match kind {
            Type::WriteChunk => request.write_chunk.as_ref().map(|write| write.block_id.local_id),
            Type::PutBlock => {
                request.put_block.as_ref().map(|put| put.block_data.block_id.local_id)
            }
            Type::PutSmallFile => {
                let small = request.put_small_file.as_ref();
                small.map(|small| small.block.block_data.block_id.local_id)
            }
            _ => None,
        };
        if let Some(local_id) = local_id {
            store.check_not_finalized(&container, local_id).map_err(|error| refused(&error))?;
            self.dispatcher.admit(kind, request).map_err(|error| refused(&error))?;
        }
        Ok(())
    }

    /// The command of an entry: from the leader's own memory where it has it.
    fn request(&self, entry: Bytes, context: Option<Context>) -> Result<Box<Request>, StoreError> {
        if let Some(Ok(request)) = context.map(|context| context.downcast::<Request>()) {
            return Ok(request);
        }
        Request::decode(entry).map(Box::new).map_err(|error| {
            StoreError::new(Code::ProtocDecodingError, format!("log entry: {error}"))
        })
    }

    /// Puts that share a database write wait; what else touches containers writes them first.
    fn apply_one(
        &self,
        at: usize,
        index: u64,
        mut request: Box<Request>,
        bulk: Bytes,
        replies: &mut Replies,
    ) {
        match self.check_not_behind(&request).and_then(|()| self.step(index, &mut request, bulk)) {
            Ok(Step::Put(kind, container, put)) => {
                replies.puts.push(Waiting { at, kind, request, container, put });
            }
            Ok(Step::Written) => {
                let mut response = reply::success(&request);
                response.write_chunk = Some(Box::new(write::wrote(None)));
                replies.set(at, self.judge(&request, response));
            }
            Ok(Step::Alone) => {
                self.commit(replies);
                let response = match self.check_not_behind(&request) {
                    Ok(()) => self.dispatcher.apply(&request, index),
                    Err(error) => reply::refusal(&request, &error),
                };
                replies.set(at, self.judge(&request, response));
            }
            Err(error) => {
                let response = reply::refusal(&request, &error);
                replies.set(at, self.judge(&request, response));
            }
        }
    }

    fn check_not_behind(&self, request: &Request) -> Result<(), StoreError> {
        let id = request.container_id;
        if self.sound.load(Ordering::Acquire) || !self.behind.lock().contains_key(&id) {
            return Ok(());
        }
        let message = format!("the replica of container {id} is missing an earlier Raft log entry");
        Err(StoreError::new(Code::ContainerUnhealthy, message))
    }

    /// Takes the put out of a command; what is left of it is enough for the reply.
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
                // One that was malformed when it was appended has made no container.
                write::chunk_info(dispatch::need(&request.write_chunk, "WriteChunk")?)?;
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
        Ok(Step::Put(kind, container, write::to_put(put, Origin::Applied(index), eof)))
    }

    /// Writes the waiting puts as one and answers them.
    fn commit(&self, replies: &mut Replies) {
        let waiting = std::mem::take(&mut replies.puts);
        if waiting.is_empty() {
            return;
        }
        let mut puts = Vec::with_capacity(waiting.len());
        let mut asked = Vec::with_capacity(waiting.len());
        for Waiting { at, kind, request, container, put } in waiting {
            puts.push((container.clone(), put));
            asked.push((at, kind, request, container));
        }
        let begun = Instant::now();
        let results = self.dispatcher.store.put_blocks(puts);
        let took = begun.elapsed();
        for ((at, kind, request, container), result) in asked.into_iter().zip(results) {
            self.dispatcher.metrics.done(Type::PutBlock, took, 0, result.is_err());
            let _traced = trace::enter(request.trace_id.as_deref(), "PutBlock");
            tracing::debug!(container = %container.id(), done = result.is_ok(), "block committed");
            let response = match result {
                Ok(block) => committed(kind, &request, block),
                Err(error) => {
                    self.dispatcher.doubt(&container, &error);
                    reply::refusal(&request, &error)
                }
            };
            replies.set(at, self.judge(&request, response));
        }
    }

    /// A refusal that every replica shares is an answer; after any other, this replica lacks the entry.
    fn judge(&self, request: &Request, response: Response) -> Result<Bytes, StateMachineError> {
        let code = response.result();
        if is_shared(code) {
            return Ok(Bytes::from(response.encode_to_vec()));
        }
        let text = response.message.unwrap_or_default();
        self.behind
            .lock()
            .entry(request.container_id)
            .or_insert_with(|| StoreError::new(code, &text));
        self.fail(format!(
            "container {} command {}: {}: {text}",
            request.container_id,
            request.cmd_type,
            code.as_str_name()
        ));
        Err(refused(&StoreError::new(code, text)))
    }

    fn fail(&self, message: String) {
        if self.sound.swap(false, Ordering::AcqRel) {
            tracing::error!(pipeline = %self.group, message, "the state machine of the pipeline failed");
            let reason = Reason::StatemachineTransactionFailed;
            self.outbox.close_pipeline(PipelineId(self.group), reason, message);
        }
    }
}

impl Replies {
    fn new(count: usize) -> Self {
        Self { done: (0..count).map(|_| None).collect(), puts: Vec::new() }
    }

    fn set(&mut self, at: usize, reply: Result<Bytes, StateMachineError>) {
        if let Some(slot) = self.done.get_mut(at) {
            *slot = Some(reply);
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
        self.dispatcher.check_token_now(&request).map_err(|error| refused(&error))?;
        message::address(&mut request, self.group).map_err(io)?;
        let kind = dispatch::kind(&request).map_err(|error| refused(&error))?;
        message::restore_bulk(&mut request, bulk.clone());
        self.check(kind, &request, &bulk)?;
        let log = Bytes::from(request.encode_to_vec());
        let bulk = (kind == Type::WriteChunk).then_some(bulk);
        Ok(Transaction { log, bulk, context: Some(Box::new(request)) })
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
            let container = self.dispatcher.admit(Type::WriteChunk, &request)?;
            let dispatcher = self.dispatcher.clone();
            let volume = container.volume().clone();
            Ok(volume.threads.write(chunk.local_id.cast_unsigned(), move || {
                let _traced = trace::enter(request.trace_id.as_deref(), "WriteChunk");
                tracing::debug!(container = %container.id(), bytes = chunk.info.len, "writing chunk");
                let (begun, bytes) = (Instant::now(), chunk.info.len);
                let written = dispatcher.store.write_chunk(&container, &chunk);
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
                // The entry itself will be refused when it is applied.
                Err(error) if is_shared(error.code) => Ok(()),
                Err(error) => {
                    tracing::error!(pipeline = %group, %at, %error, "failed to write chunk");
                    let reason = Reason::StatemachineTransactionFailed;
                    outbox.close_pipeline(PipelineId(group), reason, error.message.clone());
                    Err(refused(&error))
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
            Ok(volume.threads.read(move || {
                dispatcher.store.read_chunk_verified(&container, &chunk).inspect_err(|error| {
                    if !is_shared(error.code) {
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
                // It would wait for ever; what is committed is safe on the others.
                let reason = Reason::StatemachineTransactionFailed;
                outbox.close_pipeline(PipelineId(group), reason, error.message.clone());
                refused(&error)
            })
        }
        .boxed()
    }

    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>> {
        let mut replies = Replies::new(entries.len());
        let mut last = None;
        for (position, Committed { at, entry, context }) in entries.into_iter().enumerate() {
            last = Some(at);
            let bulk = entry.state_machine_entry.map(|bulk| bulk.state_machine_data);
            let bulk = bulk.unwrap_or_default();
            match self.request(entry.log_data, context) {
                Ok(request) => self.apply_one(position, at.index, request, bulk, &mut replies),
                Err(error) => {
                    self.fail(error.message.clone());
                    replies.set(position, Err(refused(&error)));
                }
            }
        }
        self.commit(&mut replies);
        if last.is_some() && self.sound.load(Ordering::Acquire) {
            *self.applied.lock() = last;
        }
        let lost = || Err(io("applying a log entry returned no response"));
        replies.done.into_iter().map(|reply| reply.unwrap_or_else(lost)).collect()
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
            let kind = dispatch::kind(&request).map_err(|error| refused(&error))?;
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
        // Entries are applied meanwhile: no container may be named further than what is flushed.
        let pipeline = self.group.to_string();
        let map = store.bcsids_of(&pipeline).into_iter().collect();
        store.sync_pipeline(&pipeline).map_err(|error| {
            // Only a replay of the log brings the data back.
            self.fail(error.message.clone());
            refused(&error)
        })?;
        let map = Container2BcsidMapProto { container2_bcsid: map };
        snapshot::write(store.host(), &self.directory, at, &map).map_err(io)?;
        *self.durable.lock() = Some(at);
        Ok(Some(at))
    }

    fn keeps_bulk(&self, entry: &StateMachineLogEntryProto) -> bool {
        let bulk = entry.state_machine_entry.as_ref();
        let bytes = bulk.map_or(0, |bulk| bulk.state_machine_data.len());
        if !(1..=PACKED_BYTES_MAX).contains(&bytes) {
            return false;
        }
        let Ok(request) = Outline::decode(entry.log_data.as_ref()) else { return false };
        let is_kept = request.is_small_block(bytes);
        if is_kept {
            let _traced = trace::enter(request.trace_id.as_deref(), "WriteChunk");
            tracing::debug!(container = request.container_id, bytes, "writing chunk");
        }
        is_kept
    }

    fn snapshots_beside_apply(&self) -> bool {
        true
    }

    fn failed(&self, reason: &str) {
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

fn committed(kind: Type, request: &Request, block: CommittedBlock) -> Response {
    let mut response = reply::success(request);
    match kind {
        Type::WriteChunk => response.write_chunk = Some(Box::new(write::wrote(Some(block)))),
        _ => response.put_block = Some(Box::new(write::put_block(block))),
    }
    response
}
