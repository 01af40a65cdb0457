//! One container on this datanode.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use hdds_proto::datanode::DatanodeBlockId;
use hdds_types::ContainerId;
use ozone_host::Host;
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashSet;

use crate::committed::Committed;
use crate::descriptor::Descriptor;
use crate::own_database::OwnDatabase;
use crate::pack::PackDir;
use crate::rows::{Database, Rows};
use crate::schema::Keys;
use crate::shared_sync::Unsynced;
use crate::{ChunkLayout, Code, ReplicaState, Schema, StoreError, Volume};

/// Figures of a container. Those with a row in the block table are kept equal to it by `block` and
/// `delete`; the others live as long as the process.
#[derive(Default, Debug)]
pub struct Counters {
    /// Bytes in chunks, written or committed.
    pub bytes_used: AtomicU64,
    /// Committed blocks.
    pub blocks: AtomicI64,
    /// Highest BCSID.
    pub bcsid: AtomicU64,
    /// Newest deletion transaction.
    pub delete_transaction: AtomicI64,
    /// Blocks waiting for removal.
    pub pending_deletes: AtomicI64,
    /// Their bytes.
    pub pending_delete_bytes: AtomicI64,
    /// Bytes of the records in packs that belong to blocks.
    pub packed_bytes: AtomicI64,
    /// Chunks read since the start.
    pub reads: AtomicU64,
    /// Bytes read since the start.
    pub read_bytes: AtomicU64,
    /// Chunks written since the start.
    pub writes: AtomicU64,
    /// Bytes written since the start.
    pub write_bytes: AtomicU64,
    /// One more than the checksum over all blocks; 0 while that is not known.
    data_checksum: AtomicI64,
    /// Blocks that the last reconstruction or repair could not decode, as in the descriptor.
    pub undecodable_blocks: AtomicU64,
    /// The checksum over the ids of the deleted blocks; 0 while that is not known.
    pub deleted_checksum: AtomicI64,
}

/// Whether the container's directory is there.
#[derive(Clone, Debug)]
pub(crate) enum Presence {
    /// Chosen a volume; nothing written.
    Reserved,
    /// On disk.
    OnDisk,
    /// Creation failed, or it was removed: this object is of no more use.
    Gone(StoreError),
}

/// Which of the forms that versions of Ozone gave their containers.
pub(crate) struct Form {
    pub(crate) layout: ChunkLayout,
    pub(crate) schema: Schema,
    pub(crate) own: Option<Arc<OwnDatabase>>,
}

/// What a replica records of the end of its Raft log: see `seal`.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct LogEnd {
    pub committed_bcsid: Option<u64>,
    pub last_term: Option<u64>,
}

/// A container.
pub struct Container {
    id: ContainerId,
    volume: Arc<Volume>,
    dir: PathBuf,
    bytes_max: u64,
    replica_index: u32,
    /// As in `descriptor`, whose lock may be held while the disk does not respond.
    origin_node: Box<str>,
    origin_pipeline: Box<str>,
    layout: ChunkLayout,
    /// It has packs, whatever it began as.
    packed: AtomicBool,
    schema: Schema,
    /// Its own database, in the schemas that have one.
    own: Option<Arc<OwnDatabase>>,
    /// Why its rows cannot be believed, since the start.
    doubt: OnceLock<String>,
    /// What the `.container` file says; held while it is rewritten.
    pub(crate) descriptor: Mutex<Descriptor>,
    /// The state of `descriptor`, to be read without waiting for the disk.
    pub(crate) state: RwLock<ReplicaState>,
    pub(crate) presence: Mutex<Presence>,
    on_disk: AtomicBool,
    close_asked: AtomicBool,
    /// This process has looked for small blocks with files of their own.
    pub(crate) swept: AtomicBool,
    /// Its packs may hold deleted blocks that no pending deletion accounts for.
    pub(crate) repack_due: AtomicBool,
    /// An earlier process left it open, and it has not been verified since.
    pub(crate) was_open_at_start: AtomicBool,
    /// It takes entries of its Raft log although it is UNHEALTHY.
    pub(crate) salvaging: AtomicBool,
    /// Held from reading its checksum tree until the changed one is written.
    pub(crate) tree_update: Mutex<()>,
    pub(crate) log_end: Mutex<LogEnd>,
    pub(crate) unsynced: Unsynced,
    pub(crate) finalized: RwLock<FxHashSet<i64>>,
    pub(crate) committed: Mutex<Committed>,
    /// Held to read while it is packed, and to write while blocks are removed from it.
    pub(crate) content: RwLock<()>,
    /// Figures.
    pub counters: Counters,
}

impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Container({}, {})", self.id, self.state())
    }
}

impl Container {
    pub(crate) fn new(
        volume: Arc<Volume>,
        dir: PathBuf,
        descriptor: Descriptor,
        form: Form,
        presence: Presence,
    ) -> Self {
        let Form { layout, schema, own } = form;
        Self {
            packed: AtomicBool::new(layout == ChunkLayout::Packed),
            layout,
            schema,
            own,
            doubt: OnceLock::new(),
            id: descriptor.id,
            volume,
            dir,
            bytes_max: descriptor.bytes_max,
            replica_index: descriptor.replica_index,
            origin_node: descriptor.origin_node.as_str().into(),
            origin_pipeline: descriptor.origin_pipeline.as_str().into(),
            was_open_at_start: AtomicBool::new(
                matches!(presence, Presence::OnDisk) && descriptor.state.takes_writes(),
            ),
            salvaging: AtomicBool::new(false),
            tree_update: Mutex::new(()),
            repack_due: AtomicBool::new(layout == ChunkLayout::Packed),
            log_end: Mutex::default(),
            unsynced: Unsynced::default(),
            state: RwLock::new(descriptor.state),
            on_disk: AtomicBool::new(matches!(presence, Presence::OnDisk)),
            committed: Mutex::new(match presence {
                Presence::Reserved => Committed::NONE,
                _ => Committed::UNKNOWN,
            }),
            presence: Mutex::new(presence),
            close_asked: AtomicBool::new(false),
            swept: AtomicBool::new(false),
            finalized: RwLock::default(),
            content: RwLock::default(),
            counters: Counters {
                undecodable_blocks: descriptor.undecodable_count().into(),
                ..Counters::default()
            },
            descriptor: Mutex::new(descriptor),
        }
    }

    /// Its id.
    pub fn id(&self) -> ContainerId {
        self.id
    }

    /// The disk it lives on.
    pub fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    pub(crate) fn host(&self) -> &Host {
        &self.volume.host
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Size at which it is full, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Position in an erasure coded group, from 1; 0 for full copies.
    pub fn replica_index(&self) -> u32 {
        self.replica_index
    }

    /// Its state.
    pub fn state(&self) -> ReplicaState {
        *self.state.read()
    }

    /// Pipeline through which it was created.
    pub fn origin_pipeline(&self) -> &str {
        &self.origin_pipeline
    }

    /// Datanode that created it.
    pub fn origin_node(&self) -> &str {
        &self.origin_node
    }

    /// A copy of the descriptor.
    pub fn descriptor(&self) -> Descriptor {
        self.descriptor.lock().clone()
    }

    /// Highest BCSID.
    pub fn bcsid(&self) -> u64 {
        self.counters.bcsid.load(Ordering::Acquire)
    }

    /// Bytes in chunks.
    pub fn bytes_used(&self) -> u64 {
        self.counters.bytes_used.load(Ordering::Relaxed)
    }

    /// Committed blocks.
    pub fn blocks(&self) -> i64 {
        self.counters.blocks.load(Ordering::Relaxed)
    }

    /// The checksum over all blocks, by which replicas are compared, once it was computed.
    pub fn data_checksum(&self) -> Option<i64> {
        self.counters.data_checksum.load(Ordering::Acquire).checked_sub(1).filter(|sum| *sum >= 0)
    }

    pub(crate) fn set_data_checksum(&self, sum: i64) {
        self.counters.data_checksum.store(sum + 1, Ordering::Release);
    }

    pub(crate) fn clear_data_checksum(&self) {
        self.counters.data_checksum.store(0, Ordering::Release);
    }

    /// When its data were last read whole, in milliseconds since 1970.
    pub fn last_scan(&self) -> u64 {
        self.descriptor.lock().data_scan_timestamp.unwrap_or(0)
    }

    /// Whether `fraction` of the size is reached.
    pub fn is_filled_to(&self, fraction: f64) -> bool {
        self.bytes_used() as f64 >= self.bytes_max as f64 * fraction
    }

    /// `true` the first time only: whoever gets it asks SCM to close the container.
    pub fn ask_for_close_once(&self) -> bool {
        !self.close_asked.swap(true, Ordering::AcqRel)
    }

    /// Whether its directory is there.
    pub fn is_on_disk(&self) -> bool {
        self.on_disk.load(Ordering::Acquire)
    }

    pub(crate) fn set_presence(&self, presence: Presence) {
        self.on_disk.store(matches!(presence, Presence::OnDisk), Ordering::Release);
        *self.presence.lock() = presence;
    }

    /// Whether blocks may be written.
    pub fn accepts_writes(&self) -> bool {
        self.state().takes_writes() || self.salvaging.load(Ordering::Acquire)
    }

    /// Refuses unless blocks may be written (`KeyValueHandler.checkContainerOpen`).
    ///
    /// # Errors
    /// The genuine code of its state.
    pub fn check_writable(&self) -> Result<(), StoreError> {
        let state = self.state();
        let code = match state {
            state if state.takes_writes() => return Ok(()),
            ReplicaState::Unhealthy if self.accepts_writes() => return Ok(()),
            ReplicaState::QuasiClosed | ReplicaState::Closed => Code::ClosedContainerIo,
            ReplicaState::Unhealthy => Code::ContainerUnhealthy,
            _ => Code::InvalidContainerState,
        };
        let id = self.id;
        Err(StoreError::new(
            code,
            format!("Requested operation not allowed as ContainerState is {state}, container {id}"),
        ))
    }

    /// Refuses reads of a container that is not usable (`KeyValueHandler.checkContainerIsHealthy`
    /// and `BlockUtils.verifyReplicaIdx`).
    ///
    /// # Errors
    /// `CONTAINER_NOT_FOUND` when another replica index is asked for.
    pub fn check_replica_index(&self, asked: Option<i32>) -> Result<(), StoreError> {
        let asked = asked.unwrap_or(0);
        if self.replica_index == 0
            || asked == 0
            || i64::from(asked) == i64::from(self.replica_index)
        {
            return Ok(());
        }
        Err(StoreError::new(
            Code::ContainerNotFound,
            format!(
                "The Container {} replicaIndex is {}, but {asked} was asked for",
                self.id, self.replica_index
            ),
        ))
    }

    /// The replica index that a stored block was written for, if that is not this replica's. Earlier releases accepted such writes.
    pub fn foreign_index(&self, stored: &DatanodeBlockId) -> Option<i32> {
        self.check_replica_index(stored.replica_index).err().and(stored.replica_index)
    }

    /// Whether its blocks or its chunks have a file each.
    pub fn layout(&self) -> ChunkLayout {
        if self.packed.load(Ordering::Acquire) { ChunkLayout::Packed } else { self.layout }
    }

    /// Has its descriptor say that there are packs, or none any more: Java Ozone must not take such a container for whole.
    ///
    /// # Errors
    /// The disk refuses.
    pub(crate) fn set_packed(&self, packed: bool) -> std::io::Result<()> {
        let mut descriptor = self.descriptor.lock();
        if self.packed.load(Ordering::Acquire) == packed {
            return Ok(());
        }
        let layout = if packed { ChunkLayout::Packed } else { ChunkLayout::FilePerBlock };
        let changed = Descriptor { layout_version: layout.version(), ..descriptor.clone() };
        changed.write(self.host(), &self.descriptor_path())?;
        *descriptor = changed;
        self.packed.store(packed, Ordering::Release);
        Ok(())
    }

    /// How its rows are kept.
    pub fn schema(&self) -> Schema {
        self.schema
    }

    /// Directory of the data.
    pub(crate) fn chunks_dir(&self) -> PathBuf {
        self.dir.join("chunks")
    }

    /// Where its packs are.
    pub(crate) fn pack_dir(&self) -> PackDir<'_> {
        PackDir { container: self.id, host: self.host(), chunks: self.chunks_dir() }
    }

    /// Whether there are data.
    pub(crate) fn has_files(&self) -> bool {
        !self.host().entries(&self.chunks_dir()).is_empty()
    }

    /// Makes the names in the directory of the data durable.
    pub(crate) fn sync_chunks_dir(&self) -> Result<(), StoreError> {
        let chunks = self.chunks_dir();
        let synced = self.host().sync_dir(&chunks);
        synced
            .map_err(|error| StoreError::io(format!("failed to sync {}", chunks.display()), &error))
    }

    /// File of a block, in containers that have one for each.
    pub fn block_path(&self, local_id: i64) -> PathBuf {
        self.dir.join(format!("chunks/{local_id}.block"))
    }

    /// Where the database with its rows is.
    pub fn database_path(&self) -> &Path {
        self.own.as_ref().map_or(self.volume.database_path(), |own| own.path())
    }

    /// Its own database; `None` where the disk has one for all.
    pub(crate) fn own_database(&self) -> Option<&Arc<OwnDatabase>> {
        self.own.as_ref()
    }

    /// Its rows. Opens its database if it has one of its own: not for the async runtime.
    ///
    /// # Errors
    /// The database is missing or does not open.
    pub(crate) fn rows(&self) -> Result<Rows<'_>, StoreError> {
        self.rows_in(self.volume.database())
    }

    /// As [`Self::rows`], for a reader, who has other replicas: it fails at once while the disk does.
    pub(crate) fn rows_without_waiting(&self) -> Result<Rows<'_>, StoreError> {
        self.rows_in(self.volume.database_without_waiting())
    }

    fn rows_in<'a>(&'a self, shared: &'a dyn ozone_db::Store) -> Result<Rows<'a>, StoreError> {
        let keys = Keys { schema: self.schema, container: self.id };
        let database = match &self.own {
            None => Database::Shared(shared),
            Some(own) => Database::Own(own.open()?, own),
        };
        Ok(Rows { database, keys })
    }

    /// Whether one write to a database can hold rows of both.
    pub(crate) fn shares_rows_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.volume, &other.volume)
            && (self.id == other.id || (self.own.is_none() && other.own.is_none()))
    }

    /// Why its rows cannot be believed: there are data without them.
    pub fn doubt(&self) -> Option<&str> {
        self.doubt.get().map(String::as_str)
    }

    /// Takes the container out of use until the next start; its descriptor stays as it is, since the rows may come back
    /// (a database that was not mounted).
    pub(crate) fn set_doubt(&self, reason: String) {
        tracing::error!(container = %self.id, dir = %self.dir.display(), reason, "container unhealthy");
        if self.doubt.set(reason).is_ok() {
            *self.state.write() = ReplicaState::Unhealthy;
        }
    }

    pub(crate) fn descriptor_path(&self) -> PathBuf {
        descriptor_path(&self.dir, self.id)
    }

    /// Replaces its `.container` file. The caller holds the lock of `descriptor`.
    pub(crate) fn write_descriptor(&self, descriptor: &Descriptor) -> Result<(), StoreError> {
        let written = descriptor.write(self.host(), &self.descriptor_path());
        written.map_err(|error| self.descriptor_not_written(&error))
    }

    pub(crate) fn descriptor_not_written(&self, error: &std::io::Error) -> StoreError {
        StoreError::io(format!("failed to write {}", self.descriptor_path().display()), error)
    }

    /// Bytes that were written to its files (positive) or removed from them; keeps the promises and
    /// the use of the disk in step.
    pub(crate) fn add_bytes(&self, delta: i64) {
        let before = self
            .counters
            .bytes_used
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |used| {
                Some(used.saturating_add_signed(delta))
            })
            .unwrap_or_else(|used| used);
        self.volume.space.add_used(delta);
        if self.state() == ReplicaState::Open && delta > 0 {
            let after = before.saturating_add_signed(delta);
            self.volume.space.add_committed(self.promise(after) - self.promise(before));
        }
    }

    /// Corrects the count of its bytes.
    pub(crate) fn set_bytes_used(&self, bytes: u64) {
        self.add_bytes(bytes.cast_signed() - self.bytes_used().cast_signed());
    }

    /// What an open container of `used` bytes is promised.
    pub(crate) fn promise(&self, used: u64) -> i64 {
        i64::try_from(self.bytes_max.saturating_sub(used)).unwrap_or(i64::MAX)
    }
}

/// The place of a container's own database.
pub fn database_path(dir: &Path, id: ContainerId) -> PathBuf {
    dir.join(format!("metadata/{id}-dn-container.db"))
}

/// The descriptor's place in a container's directory.
pub fn descriptor_path(dir: &Path, id: ContainerId) -> PathBuf {
    dir.join(format!("metadata/{id}.container"))
}

/// An open replica has space reserved on its volume while it is served.
pub(crate) fn reserve_space(container: &Container, sign: i64) {
    if container.state() == ReplicaState::Open {
        let bytes = container.promise(container.bytes_used());
        container.volume().space.add_open(sign, bytes);
    }
}
