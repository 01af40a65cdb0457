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

/// Statistics of a replica. `block` and `delete` keep the persisted ones equal to their rows; the
/// others reset on restart.
#[derive(Default, Debug)]
pub struct Counters {
    /// Bytes in chunks, written or committed.
    pub bytes_used: AtomicU64,
    /// The number of committed blocks.
    pub blocks: AtomicI64,
    /// The highest BCSID of the replica's blocks.
    pub bcsid: AtomicU64,
    /// The id of the newest delete transaction that was recorded.
    pub delete_transaction: AtomicI64,
    /// The number of blocks pending deletion.
    pub pending_deletes: AtomicI64,
    /// Total size of the blocks pending deletion, in bytes.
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
    /// The replica's data checksum plus one; 0 while it is unknown.
    data_checksum: AtomicI64,
    /// Blocks that the last reconstruction or repair could not decode, as in the descriptor.
    pub undecodable_blocks: AtomicU64,
    /// The checksum over the ids of the deleted blocks; 0 while that is not known.
    pub deleted_checksum: AtomicI64,
}

/// Whether the container's directory is there.
#[derive(Clone, Debug)]
pub(crate) enum Presence {
    /// A volume is chosen, but nothing is written yet.
    Reserved,
    /// The directory and descriptor exist.
    OnDisk,
    /// Creation failed, or it was removed: this object is of no more use.
    Gone(StoreError),
}

/// The on-disk format of a container: chunk layout, schema and, in schemas 1 and 2, its own
/// database.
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

/// This datanode's replica of a container.
pub struct Container {
    id: ContainerId,
    volume: Arc<Volume>,
    dir: PathBuf,
    bytes_max: u64,
    replica_index: u32,
    /// Copied from `descriptor`, whose lock may be held while the disk does not respond.
    origin_node: Box<str>,
    origin_pipeline: Box<str>,
    layout: ChunkLayout,
    /// Whether the container now has packs, regardless of its initial layout.
    packed: AtomicBool,
    schema: Schema,
    /// The container's own database, in schemas 1 and 2.
    own: Option<Arc<OwnDatabase>>,
    /// The reason why the block metadata is untrustworthy, if any. Kept until restart.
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
    /// The container's packs may hold deleted blocks that no pending deletion accounts for.
    pub(crate) repack_due: AtomicBool,
    /// Whether the container's packs have dead records that are worth a compaction only when space is short.
    pub(crate) repack_deferred: AtomicBool,
    /// When its packs are compacted however few records are dead, in milliseconds since 1970; `u64::MAX` if none is.
    pub(crate) repack_deadline_ms: AtomicU64,
    /// A write of rows that point into the newest pack has failed, and may yet take effect.
    pub(crate) newest_pack_in_doubt: AtomicBool,
    /// Raised before any part of a pack is removed, for readers that have an outdated row.
    pub(crate) pack_removals: AtomicU64,
    /// The replica was open at startup and has not been verified since.
    pub(crate) was_open_at_start: AtomicBool,
    /// The replica accepts entries of its Raft log although it is UNHEALTHY.
    pub(crate) salvaging: AtomicBool,
    /// Held from reading its checksum tree until the changed one is written.
    pub(crate) tree_update: Mutex<()>,
    pub(crate) log_end: Mutex<LogEnd>,
    pub(crate) unsynced: Unsynced,
    pub(crate) finalized: RwLock<FxHashSet<i64>>,
    pub(crate) committed: Mutex<Committed>,
    /// Locked for reading during an export, and for writing while blocks are removed.
    pub(crate) content: RwLock<()>,
    /// Block, byte and I/O statistics of the replica.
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
            repack_deferred: AtomicBool::new(false),
            repack_deadline_ms: AtomicU64::new(u64::MAX),
            newest_pack_in_doubt: AtomicBool::new(false),
            pack_removals: AtomicU64::new(0),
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

    /// Returns the container id.
    pub fn id(&self) -> ContainerId {
        self.id
    }

    /// Returns the volume that stores the replica.
    pub fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    pub(crate) fn host(&self) -> &Host {
        &self.volume.host
    }

    /// Returns the replica's directory, which contains `metadata` and `chunks`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the size at which the container is full, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Returns the EC replica index, from 1; 0 if the container is not erasure-coded.
    pub fn replica_index(&self) -> u32 {
        self.replica_index
    }

    /// Returns the replica's state without waiting for the disk.
    pub fn state(&self) -> ReplicaState {
        *self.state.read()
    }

    /// Returns the id of the pipeline through which the container was created.
    pub fn origin_pipeline(&self) -> &str {
        &self.origin_pipeline
    }

    /// Returns the UUID of the datanode on which the replica was first written.
    pub fn origin_node(&self) -> &str {
        &self.origin_node
    }

    /// A copy of the descriptor.
    pub fn descriptor(&self) -> Descriptor {
        self.descriptor.lock().clone()
    }

    /// Returns the highest BCSID of the replica's blocks.
    pub fn bcsid(&self) -> u64 {
        self.counters.bcsid.load(Ordering::Acquire)
    }

    /// Returns the size of the replica's chunks in bytes, including uncommitted ones.
    pub fn bytes_used(&self) -> u64 {
        self.counters.bytes_used.load(Ordering::Relaxed)
    }

    /// Returns the number of committed blocks.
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

    /// Returns the time of the last data scan, in milliseconds since 1970; 0 if never scanned.
    pub fn last_scan(&self) -> u64 {
        self.descriptor.lock().data_scan_timestamp.unwrap_or(0)
    }

    /// Whether `fraction` of the size is reached.
    pub fn is_filled_to(&self, fraction: f64) -> bool {
        self.bytes_used() as f64 >= self.bytes_max as f64 * fraction
    }

    /// Returns `true` only on the first call, whose caller then asks SCM to close the container.
    pub fn ask_for_close_once(&self) -> bool {
        !self.close_asked.swap(true, Ordering::AcqRel)
    }

    /// Whether the replica's directory exists.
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

    /// Checks that the replica accepts writes (`KeyValueHandler.checkContainerOpen`).
    ///
    /// # Errors
    /// The result code that Java Ozone returns for the replica's state.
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

    /// Rejects a read for another EC replica index (`KeyValueHandler.checkContainerIsHealthy` and
    /// `BlockUtils.verifyReplicaIdx`).
    ///
    /// # Errors
    /// `CONTAINER_NOT_FOUND` if the requested replica index differs.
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

    /// Returns how the container's blocks map to files.
    pub fn layout(&self) -> ChunkLayout {
        if self.packed.load(Ordering::Acquire) { ChunkLayout::Packed } else { self.layout }
    }

    /// Records in the descriptor whether the container has packs, so that Java Ozone does not load
    /// a container that it cannot fully read.
    ///
    /// # Errors
    /// Writing the descriptor failed.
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

    /// Returns the schema of the container's block metadata.
    pub fn schema(&self) -> Schema {
        self.schema
    }

    /// Returns the directory of the block files and packs.
    pub(crate) fn chunks_dir(&self) -> PathBuf {
        self.dir.join("chunks")
    }

    /// Returns the location of the container's packs.
    pub(crate) fn pack_dir(&self) -> PackDir<'_> {
        PackDir { container: self.id, host: self.host(), chunks: self.chunks_dir() }
    }

    /// Whether the `chunks` directory has any entry.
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

    /// Returns the path of the database that holds the container's rows.
    pub fn database_path(&self) -> &Path {
        self.own.as_ref().map_or(self.volume.database_path(), |own| own.path())
    }

    /// Returns the container's own database; `None` if it uses the volume's shared one.
    pub(crate) fn own_database(&self) -> Option<&Arc<OwnDatabase>> {
        self.own.as_ref()
    }

    /// Returns the container's rows. May open its own database, so do not call it on the async
    /// runtime.
    ///
    /// # Errors
    /// The database is missing or does not open.
    pub(crate) fn rows(&self) -> Result<Rows<'_>, StoreError> {
        self.rows_in(self.volume.database())
    }

    /// Like [`Self::rows`], but fails at once during a disk fault, because a reader can use another
    /// replica.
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

    /// Whether both containers use one database, so that a single batch can update both.
    pub(crate) fn shares_rows_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.volume, &other.volume)
            && (self.id == other.id || (self.own.is_none() && other.own.is_none()))
    }

    /// Returns why the block metadata is untrustworthy, for example because block files exist
    /// without rows.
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

    /// Accounts for bytes written (positive) or removed, and updates the volume's usage.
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
            self.volume.space.add_unfilled(self.unfilled(after) - self.unfilled(before));
        }
    }

    /// Corrects the replica's used bytes, and the volume's accounting with them.
    pub(crate) fn set_bytes_used(&self, bytes: u64) {
        self.add_bytes(bytes.cast_signed() - self.bytes_used().cast_signed());
    }

    /// Returns the bytes that the container lacks to be full once it has `used` bytes.
    pub(crate) fn unfilled(&self, used: u64) -> i64 {
        i64::try_from(self.bytes_max.saturating_sub(used)).unwrap_or(i64::MAX)
    }
}

/// Returns the path of a container's own database (schemas 1 and 2).
pub fn database_path(dir: &Path, id: ContainerId) -> PathBuf {
    dir.join(format!("metadata/{id}-dn-container.db"))
}

/// The descriptor's place in a container's directory.
pub fn descriptor_path(dir: &Path, id: ContainerId) -> PathBuf {
    dir.join(format!("metadata/{id}.container"))
}

/// Adds an open replica to the usage of its volume (`sign` 1), or removes it (-1).
pub(crate) fn count_open(container: &Container, sign: i64) {
    if container.state() == ReplicaState::Open {
        let bytes = container.unfilled(container.bytes_used());
        container.volume().space.add_open(sign, bytes);
    }
}
