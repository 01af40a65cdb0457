//! One file that is being written through this gateway.
//!
//! If the Ozone Manager keeps the file's lease, this state is only a cache: any gateway that the client turns to resumes the file after the
//! acknowledged data, and the client sends the rest again.
//!
//! One client can have several leases on a file in turn. A request that comes with a block names the epoch of its lease. Any other request
//! must ask the Ozone Manager before it relies on the cache.

mod stream;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hdds_types::ReplicationConfig;
use invariant::invariant;
use om_proto::inode::{Location, Resume};
use ozone_client::key::KeyWriter;
use ozone_gateway::{CHECK_INTERVAL, Upload};
use tokio::sync::Mutex;
use tokio::time::Instant;

use self::stream::Stream;
use crate::exception::{Class, Exception, Result};
use crate::gateway::Shared;
use crate::namespace::{Epoch, Opened, object_id_of};
use crate::proto::Block;

/// The prefix of the client name of Hadoop's Java client.
pub const JAVA_CLIENT: &str = "DFSClient_";
/// Under a space quota, the length is reported to the Ozone Manager whenever the file has grown by the quota divided by this.
const QUOTA_REPORTS: u64 = 256;
/// The most times that one call resumes its file.
const RESUMES_MAX: u32 = 3;
/// How long a file without a writer is kept, so that the client's next calls can report why its write has failed.
const FAILURE_LIFETIME: Duration = Duration::from_mins(1);
/// How long an idle file that can be resumed is kept. The client may have closed it at another gateway.
const IDLE_LIFETIME: Duration = Duration::from_mins(10);

/// The holder of a lease: the user, and the name that the client object has chosen.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Holder {
    pub user: Arc<str>,
    pub client: String,
}

impl Holder {
    /// Whether this is Hadoop's Java client, which recovers from any number of failed pipelines, and so from the file's move to another gateway.
    pub fn is_hadoop(&self) -> bool {
        self.client.starts_with(JAVA_CLIENT)
    }
}

/// What any gateway needs to continue a file.
#[derive(Clone, Debug)]
pub struct FileRef {
    pub holder: Holder,
    pub id: u64,
    /// The path of the file when it was opened.
    pub path: String,
    /// The location of the file at that time, if the Ozone Manager keeps its lease.
    pub leased: Option<Location>,
}

pub struct OpenFile {
    pub reference: FileRef,
    /// Whether the file's data wait in this process until a stripe is full, so that no other gateway can continue it.
    is_striped: AtomicBool,
    /// Counts the data connections, each of which holds a reference.
    connections: Arc<()>,
    state: Mutex<State>,
}

struct State {
    stream: Stream,
    /// The epoch of the lease that this state belongs to.
    epoch: Option<Epoch>,
    /// Whether the client has had a block. Its next block may then need no request to the Ozone Manager.
    has_block: bool,
    /// The length of the file when the lease began. A client that names no last block expects this length.
    start: u64,
    length: u64,
    is_synced: bool,
    space_quota: Option<u64>,
    /// The length that the Ozone Manager has checked against quotas.
    reported: u64,
    /// Since when the gateway has waited for the client.
    idle_since: Instant,
}

impl State {
    fn new(writer: Option<Upload>, length: u64, quota: Option<u64>, epoch: Option<Epoch>) -> Self {
        Self {
            stream: writer.map_or(Stream::Detached, Stream::Writing),
            epoch,
            has_block: false,
            start: length,
            length,
            is_synced: false,
            space_quota: quota,
            reported: length,
            idle_since: Instant::now(),
        }
    }

    fn check(&self) {
        invariant!(self.reported <= self.length, "an open file never gets shorter");
    }
}

/// Whether the writer creates a new erasure-coded file, and so buffers whole stripes. One that appends ends its block group at each hsync.
fn is_buffered(writer: &KeyWriter) -> bool {
    matches!(writer.replication(), ReplicationConfig::Ec(_)) && !writer.supports_hsync()
}

/// A request to the Ozone Manager, which shows whether this gateway still has the file.
#[derive(Clone, Copy)]
pub enum Step {
    AddBlock,
    UpdateLength,
    Close,
}

impl OpenFile {
    pub fn new(shared: &Shared, reference: FileRef, opened: Option<Opened>) -> Self {
        let (writer, length, space_quota, epoch) = opened
            .map(|it| (it.writer, it.entry.length, it.space_quota, it.epoch))
            .unwrap_or_default();
        let is_striped = writer.as_ref().is_some_and(is_buffered).into();
        let writer = writer.map(|it| shared.memory.upload(it));
        let state = State::new(writer, length, space_quota, epoch).into();
        Self { reference, is_striped, connections: Arc::default(), state }
    }

    /// Counts a data connection until the result is dropped.
    pub fn connect(&self) -> Arc<()> {
        Arc::clone(&self.connections)
    }

    fn is_striped(&self) -> bool {
        self.is_striped.load(Ordering::Relaxed)
    }

    pub fn is_resumable(&self) -> bool {
        self.reference.leased.is_some() && !self.is_striped()
    }

    fn lost(&self) -> Exception {
        Class::LeaseExpired.with(format!(
            "No lease on {}: it is not open for writing at this gateway",
            self.reference.path
        ))
    }

    /// Records the client's activity, and fails the stream after an error that resuming the file would not overcome.
    fn note<T>(&self, state: &mut State, result: Result<T>) -> Result<T> {
        state.idle_since = Instant::now();
        if let Err(error) = &result
            && (!self.is_resumable()
                || error.class == Class::SpaceQuotaExceeded && state.stream.writer().is_none())
        {
            state.stream.fail(error);
        }
        result
    }

    /// Fails if the client cannot continue the file at any gateway.
    pub fn check(&self, epoch: Option<Epoch>) -> Result<()> {
        let Ok(mut state) = self.state.try_lock() else { return Ok(()) };
        self.enter(&mut state, epoch)?;
        self.check_stream(&state)
    }

    fn check_stream(&self, state: &State) -> Result<()> {
        match &state.stream {
            Stream::Detached | Stream::Writing(_) => Ok(()),
            Stream::Failed(cause, _) => Err(cause.clone()),
            Stream::Closed => Err(self.lost()),
        }
    }

    /// Rejects a request of an earlier lease, and resets the state for a request that may belong to a later lease.
    fn enter(&self, state: &mut State, epoch: Option<Epoch>) -> Result<()> {
        if epoch.is_some() && epoch < state.epoch {
            return Err(self.lost());
        }
        let has_ended = matches!(state.stream, Stream::Failed(..) | Stream::Closed);
        if epoch > state.epoch || epoch.is_none() && self.is_resumable() && has_ended {
            *state = State::new(None, 0, None, epoch.max(state.epoch));
        }
        Ok(())
    }

    /// Resumes the file, unless this gateway is writing it and has at least `length` bytes. Returns whether it has resumed the file.
    async fn hold(
        &self,
        shared: &Shared,
        state: &mut State,
        epoch: Option<Epoch>,
        length: u64,
        is_first_block: bool,
    ) -> Result<bool> {
        self.enter(state, epoch)?;
        self.check_stream(state)?;
        if matches!(state.stream, Stream::Writing(_)) && state.length >= length {
            return Ok(false);
        }
        let FileRef { holder, id, leased, .. } = &self.reference;
        let location =
            leased.as_ref().filter(|_| self.is_resumable()).ok_or_else(|| self.lost())?;
        let namespace = shared.users.namespace(&holder.user);
        let resume = Resume {
            client: holder.client.clone(),
            id: object_id_of(*id),
            lease_epoch: epoch.map_or(0, Epoch::get),
            is_first_block,
            gateway: shared.id(),
        };
        let resumed = namespace.send(namespace.fs.client().resume_inode(location, resume)).await;
        let resumed = resumed.map_err(|error| {
            let cause = match error.class {
                Class::Unsupported => self.lost(),
                Class::FileNotFound => Exception::not_found(&self.reference.path),
                Class::LeaseExpired => error,
                _ => return error,
            };
            state.stream = Stream::Failed(cause.clone(), None);
            cause
        })?;
        self.is_striped.store(resumed.writer.as_ref().is_some_and(is_buffered), Ordering::Relaxed);
        let writer = resumed.writer.map(|it| shared.memory.upload(it));
        let epoch = Epoch::new(resumed.lease_epoch);
        *state = State::new(writer, resumed.entry.length, resumed.space_quota, epoch);
        state.start = resumed.lease_start;
        shared.resumed_files.inc();
        Ok(true)
    }

    /// Prepares for a data connection whose first packet begins at `position`.
    pub async fn attach(&self, shared: &Shared, epoch: Option<Epoch>, position: u64) -> Result<()> {
        self.hold(shared, &mut *self.state.lock().await, epoch, position, false).await.map(drop)
    }

    /// Checks that the file ends with the client's `last` block, and takes a step. Returns the file's length and the epoch of its lease.
    pub async fn run(
        &self,
        shared: &Shared,
        step: Step,
        last: Option<&Block>,
    ) -> Result<(u64, Option<Epoch>)> {
        let (state, epoch, expected) =
            (&mut *self.state.lock().await, last.and_then(Block::epoch), last.and_then(Block::end));
        let is_first_block = matches!(step, Step::AddBlock) && epoch.is_none();
        if is_first_block && state.has_block && self.is_resumable() {
            drop(state.stream.take());
        }
        let mut resumes = 0;
        loop {
            let is_resumed =
                self.hold(shared, state, epoch, expected.unwrap_or(0), is_first_block).await?;
            resumes += u32::from(is_resumed);
            state.has_block = true;
            let start =
                (last.is_none() && !matches!(step, Step::UpdateLength)).then_some(state.start);
            if let Some(expected) = expected.or(start).filter(|it| *it != state.length) {
                // The cached state may belong to an earlier lease, which another gateway has closed.
                if epoch.is_none() && !is_resumed && self.is_resumable() {
                    drop(state.stream.take());
                    continue;
                }
                return Err(Class::Io.with(format!(
                    "{} has {} bytes, but its client has written {expected}",
                    self.reference.path, state.length
                )));
            }
            // An attempt that has timed out at the client may still resume the file at another gateway.
            let is_overtaken =
                |error: &Exception| error.class == Class::FileNotFound && resumes < RESUMES_MAX;
            match self.take_step(state, step).await {
                Err(error)
                    if (!is_resumed || is_overtaken(&error))
                        && self.is_resumable()
                        && error.class != Class::SpaceQuotaExceeded =>
                {
                    drop(state.stream.take())
                }
                done => return self.note(state, done).map(|()| (state.length, state.epoch)),
            }
        }
    }

    /// Updates the length that listings show. If the data connection is at another gateway, resuming the file here fails the write there.
    /// Only Hadoop's client recovers from that, so for other clients the gateway with the connection updates the length with each hsync.
    pub async fn update_length(&self, shared: &Shared) -> Result<()> {
        let FileRef { holder, id, leased, .. } = &self.reference;
        let may_resume = holder.is_hadoop() || Arc::strong_count(&self.connections) > 1;
        let Some(location) = leased.as_ref().filter(|_| self.is_resumable() && !may_resume) else {
            return self.run(shared, Step::UpdateLength, None).await.map(drop);
        };
        let state = &mut *self.state.lock().await;
        match self.hsync(state, true).await {
            Err(error) if error.class != Class::SpaceQuotaExceeded => {}
            updated => return self.note(state, updated),
        }
        let writer = shared.users.namespace(&holder.user).writer_of(location, *id).await?;
        writer.map(drop).ok_or_else(|| self.lost())
    }

    async fn take_step(&self, state: &mut State, step: Step) -> Result<()> {
        match step {
            Step::AddBlock => match &mut state.stream {
                Stream::Writing(writer) => Ok(writer.writer().reserve_block().await?),
                _ => Err(self.lost()),
            },
            Step::UpdateLength => self.hsync(state, true).await,
            Step::Close => {
                // A file without a mode keeps its id only from its first hsync on. A retry of the close needs that id after a rename.
                if self.is_resumable() && state.start > 0 && state.length == state.start {
                    self.hsync(state, true).await?;
                }
                state.stream.take().ok_or_else(|| self.lost())?.close().await?;
                state.stream = Stream::Closed;
                Ok(())
            }
        }
    }

    /// Appends the bytes that are new. Clients send a partial chunk again after a flush, and whole packets after a failure.
    pub async fn write(&self, epoch: Option<Epoch>, position: u64, mut data: Bytes) -> Result<()> {
        let state = &mut *self.state.lock().await;
        self.enter(state, epoch)?;
        state.has_block = true;
        let Some(known) = state.length.checked_sub(position) else {
            return Err(
                Class::Io.with(format!("A packet of {} is out of order", self.reference.path))
            );
        };
        data.advance(data.len().min(usize::try_from(known).unwrap_or(usize::MAX)));
        let written = async {
            let (mut writer, count) =
                (state.stream.take().ok_or_else(|| self.lost())?, data.len() as u64);
            writer.note_wait(state.idle_since.elapsed()).await?;
            writer.write(data).await?;
            (state.stream, state.length) = (Stream::Writing(writer), state.length + count);
            state.is_synced &= count == 0;
            Ok(())
        };
        let written = written.await;
        self.note(state, written)
    }

    /// Makes at least `length` bytes of the file durable and visible. For a new erasure-coded file, that needs [`Self::begin_syncing`].
    pub async fn sync(
        &self,
        epoch: Option<Epoch>,
        length: u64,
        updates_length: bool,
    ) -> Result<()> {
        let state = &mut *self.state.lock().await;
        self.enter(state, epoch)?;
        // The file was resumed meanwhile, and has lost the data that were buffered here.
        if state.length < length {
            return Err(self.lost());
        }
        let reports = updates_length
            || state
                .space_quota
                .is_some_and(|quota| state.length - state.reported > quota / QUOTA_REPORTS);
        let synced = self.hsync(state, reports).await;
        self.note(state, synced)
    }

    /// Ends the buffering of stripes, because the client has flushed. The acks of ordinary packets do not tell a flush from a bulk write,
    /// for which a block group per ack would be too slow.
    pub async fn begin_syncing(&self) -> Result<()> {
        if !self.is_striped() {
            return Ok(());
        }
        let state = &mut *self.state.lock().await;
        let mut writer = state.stream.take().ok_or_else(|| self.lost())?;
        writer.writer().sync_block_groups();
        (state.stream, state.is_synced) = (Stream::Writing(writer), false);
        self.is_striped.store(false, Ordering::Relaxed);
        let synced = self.hsync(state, false).await;
        self.note(state, synced)
    }

    async fn hsync(&self, state: &mut State, reports: bool) -> Result<()> {
        state.check();
        let mut writer = state.stream.take().ok_or_else(|| self.lost())?;
        if reports {
            writer.writer().report_with_next_hsync();
            state.reported = state.length;
        }
        if (reports || !state.is_synced) && !self.is_striped() {
            writer.hsync().await?;
        }
        (state.stream, state.is_synced) = (Stream::Writing(writer), true);
        Ok(())
    }

    pub fn is_closed_here(&self) -> bool {
        self.state.try_lock().is_ok_and(|it| it.stream.writer().is_none())
    }

    /// Whether the file holds a share of the memory budget while it waits for its client.
    pub fn is_idle_with_memory(&self) -> bool {
        self.state.try_lock().is_ok_and(|state| {
            matches!(&state.stream, Stream::Writing(writer) if writer.holds_memory())
                && state.idle_since.elapsed() >= CHECK_INTERVAL
        })
    }

    /// Whether the file can be dropped from the lease table without any loss.
    pub fn is_disposable(&self) -> bool {
        self.state.try_lock().is_ok_and(|state| match state.stream.writer() {
            Some(_) => self.is_resumable() && state.idle_since.elapsed() > IDLE_LIFETIME,
            None => state.idle_since.elapsed() > FAILURE_LIFETIME,
        })
    }

    /// Writes out what an idle client has left in memory, as far as the budget needs it.
    pub async fn release_memory(&self) {
        let mut state = self.state.lock().await;
        let Some(mut writer) = state.stream.take() else { return };
        match writer.note_wait(state.idle_since.elapsed()).await {
            Ok(()) => (state.stream, state.idle_since) = (Stream::Writing(writer), Instant::now()),
            Err(error) => {
                tracing::warn!(path = self.reference.path, %error, "failed to write the data of an idle client")
            }
        }
    }

    /// Closes the file without its client, with the data that have arrived. An erasure-coded file that was never flushed has promised no durability, so its
    /// data are dropped.
    pub async fn revoke(&self) {
        let state = &mut *self.state.lock().await;
        let Some(writer) = state.stream.revoke().filter(|_| !self.is_striped()) else { return };
        state.stream = Stream::Writing(writer);
        if let Err(error) = self.take_step(state, Step::Close).await {
            tracing::warn!(path = self.reference.path, %error, "failed to close a file whose lease has ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "never gets shorter")]
    fn a_file_that_is_shorter_than_reported_breaks_an_invariant() {
        State { length: 1, ..State::new(None, 2, None, None) }.check();
    }
}
