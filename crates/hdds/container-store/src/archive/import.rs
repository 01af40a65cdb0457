//! Imports a replica from an archive that another datanode exported.
//!
//! ```text
//!  archive ─► tmp/container-copy/in-<id> ─► descriptor RECOVERING ─► moved into place ─► rows ─► every chunk verified
//!          ─► descriptor gets the sender's state ─► reported
//! ```
//! After a crash at any point, the next start removes the partial replica, which was not reported
//! yet.
//!
//! A pipeline member that catches up may create the container from its Raft log meanwhile. The creation always wins, since the log
//! cannot skip entries for an import that may still fail.

use std::cell::Cell;
use std::collections::hash_map;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hdds_types::{ContainerId, SMALL_BLOCK_BYTES_MAX};
use ozone_daemon::archive::is_file_name;
use ozone_db::{Batch, Durability, Range};
use ozone_host::{OpenMode, parent};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tar::{Archive, Entry, EntryType};

use super::{CHUNKS, DATABASE, DESCRIPTOR, ROWS, copy_rows, failed};
use crate::container::{Presence, database_path, descriptor_path};

use crate::descriptor::Descriptor;
use crate::pack::{Pack, PackLocation};
use crate::packing::without_location;
use crate::shared_sync::Epoch;
use crate::{
    ChunkLayout, Code, Container, ContainerStore, ReplicaState, Schema, StoreError, Volume,
    WritePriority, WriteStage, destroy, scan, tables, volume,
};

/// Maximum size of a descriptor in an archive, in bytes.
const DESCRIPTOR_BYTES_MAX: u64 = 1 << 20;
/// Bytes of a file that are copied at once.
const COPY_BYTES: u64 = 256 << 10;

/// An import in progress. Dropping it removes its temporary files and releases its reserved space.
pub(super) struct IncomingReplica<'a> {
    store: &'a ContainerStore,
    id: ContainerId,
    volume: Arc<Volume>,
    dir: PathBuf,
    /// Space reserved on the volume for what has yet to arrive, in bytes.
    promised: i64,
    /// Pack locations of the small blocks received so far, by local id.
    packed: FxHashMap<i64, PackLocation>,
    /// Bytes of the pack records that rows reference. The other records are uncommitted chunks.
    packed_bytes: Cell<i64>,
    /// The volume's sync epoch when the import began, to detect a sync failure during the import.
    began: Epoch,
    /// The pack that receives small blocks, if packing is enabled.
    pack: Option<Pack>,
}

impl Drop for IncomingReplica<'_> {
    fn drop(&mut self) {
        self.volume.space.add_committed(-self.promised);
        if let Err(error) = destroy::scratch(&self.volume, &self.dir) {
            tracing::warn!(path = %self.dir.display(), %error, "failed to remove temporary files; the next start retries");
        }
        self.volume.space.forget_measurement();
        self.store.arriving.lock().remove(&self.id);
    }
}

impl ContainerStore {
    /// Imports a replica from `archive`; `bytes` is its estimated size. Blocks on the disk and on
    /// `archive`.
    ///
    /// # Errors
    /// `CONTAINER_EXISTS` if the replica exists, is being imported or is created meanwhile; `DISK_OUT_OF_SPACE`; the
    /// archive belongs to another container, is truncated, or has a checksum mismatch.
    pub fn import(
        &self,
        id: ContainerId,
        bytes: u64,
        archive: impl Read,
    ) -> Result<Arc<Container>, StoreError> {
        let mut incoming = self.expect_copy(id, bytes)?;
        let descriptor = incoming.unpack(archive)?;
        let placing = self.placing_lock(id);
        let _placing = placing.as_ref().map(|lock| lock.lock());
        let is_absent = || self.get(id).map_or(Ok(()), |_| Err(StoreError::exists(id)));
        is_absent()?;
        let container = incoming.put_in_place(descriptor)?;
        let settled = self
            .check_arrived(&incoming, &container, &is_absent)
            .and_then(|()| self.enter_import(&container));
        if let Err(error) = settled {
            self.discard_unfinished(&container);
            return Err(error);
        }
        tracing::info!(container = %id, bytes = container.bytes_used(), "replica imported");
        self.log_event(&container, tracing::Level::INFO, Some("Container imported"));
        self.changed(&container);
        Ok(container)
    }

    /// Waits until no import uses the directory and the rows of a reserved container. One that does gives up at its next block.
    pub(crate) fn displace_import(&self, id: ContainerId) {
        if let Some(placing) = self.placing_lock(id) {
            drop(placing.lock());
        }
    }

    fn placing_lock(&self, id: ContainerId) -> Option<Arc<Mutex<()>>> {
        self.arriving.lock().get(&id).cloned()
    }

    /// Returns `false` if the container is being imported or moved already.
    fn begin_arrival(&self, id: ContainerId) -> bool {
        match self.arriving.lock().entry(id) {
            hash_map::Entry::Occupied(_) => false,
            hash_map::Entry::Vacant(place) => {
                place.insert(Arc::default());
                true
            }
        }
    }

    fn expect_copy(&self, id: ContainerId, bytes: u64) -> Result<IncomingReplica<'_>, StoreError> {
        if self.get(id).is_some() || !self.begin_arrival(id) {
            return Err(StoreError::exists(id));
        }
        let volume =
            volume::choose(self.volumes(), volume::Size::Known(bytes)).inspect_err(|_| {
                self.arriving.lock().remove(&id);
            })?;
        Ok(self.incoming(id, bytes, volume))
    }

    /// Reserves space on `volume` for a replica that is moved there from another volume.
    pub(super) fn expect_on(
        &self,
        id: ContainerId,
        bytes: u64,
        volume: &Arc<Volume>,
    ) -> Result<IncomingReplica<'_>, StoreError> {
        let free_bytes = volume.usage().map_or(0, |usage| usage.usable());
        if volume.is_failed() || free_bytes <= bytes {
            let message =
                format!("{} has no free space for container {id}", volume.root().display());
            return Err(StoreError::new(Code::DiskOutOfSpace, message));
        }
        if !self.begin_arrival(id) {
            let message = format!("container {id} is already being imported or moved");
            return Err(StoreError::new(Code::ContainerExists, message));
        }
        Ok(self.incoming(id, bytes, volume.clone()))
    }

    fn incoming(&self, id: ContainerId, bytes: u64, volume: Arc<Volume>) -> IncomingReplica<'_> {
        let promised = i64::try_from(bytes).unwrap_or(i64::MAX);
        volume.space.add_committed(promised);
        let dir = volume.copies_dir().join(format!("in-{id}"));
        let packed = FxHashMap::default();
        let began = volume.file_system_sync.epoch();
        IncomingReplica {
            store: self,
            id,
            began,
            packed_bytes: Cell::new(0),
            volume,
            dir,
            promised,
            packed,
            pack: None,
        }
    }

    /// Loads the rows of an imported replica and verifies its checksums, unless it is UNHEALTHY. Stops at an error of `may_go_on`.
    pub(super) fn check_arrived(
        &self,
        incoming: &IncomingReplica<'_>,
        container: &Arc<Container>,
        may_go_on: &dyn Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if container.schema() == Schema::Three {
            self.load_copied_rows(incoming)?;
        }
        scan::load_rows(container)?;
        if let Some(doubt) = container.doubt() {
            return Err(StoreError::new(Code::ContainerMetadataError, doubt));
        }
        if container.state() != ReplicaState::Unhealthy {
            self.verify_blocks_while(container, may_go_on)?;
        }
        Ok(())
    }

    /// Starts serving an imported replica, unless the container has been reserved meanwhile.
    fn enter_import(&self, container: &Arc<Container>) -> Result<(), StoreError> {
        let id = container.id();
        self.record_copy(container)?;
        let served = self.containers.write().entry(id).or_insert_with(|| container.clone()).clone();
        if !Arc::ptr_eq(&served, container) {
            self.witness.removed(id, Durability::Logged)?;
            return Err(StoreError::exists(id));
        }
        container.volume().space.add_imported(container.bytes_used().cast_signed());
        Ok(())
    }

    /// Writes the final descriptor of an imported or moved replica, and lists it in the witness.
    pub(super) fn record_copy(&self, container: &Arc<Container>) -> Result<(), StoreError> {
        let descriptor = container.descriptor.lock();
        descriptor.write(container.host(), &container.descriptor_path()).map_err(|error| {
            failed(container.id(), "failed to write the descriptor of the imported replica", &error)
        })?;
        self.witness.created(
            container.id(),
            descriptor.state,
            descriptor.replica_index,
            Durability::Logged,
        )?;
        Ok(())
    }

    /// Loads the archive's rows into the volume's shared database, rejecting rows of other
    /// containers.
    fn load_copied_rows(&self, incoming: &IncomingReplica<'_>) -> Result<(), StoreError> {
        destroy::rows(&incoming.volume, incoming.id)?;
        for table in tables::ALL {
            let file = incoming.dir.join(DATABASE).join(format!("{table}.data"));
            let size = match self.host().metadata(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                found => {
                    found
                        .map_err(|e| failed(incoming.id, "failed to read its block metadata", &e))?
                        .len
                }
            };
            if size == 0 {
                continue;
            }
            let scratch = (self.open_database)(&incoming.dir.join(format!("{table}.db")), &[ROWS])?;
            scratch.import_rows(ROWS, &file)?;
            let visit =
                |visitor: ozone_db::Visitor<'_>| Ok(scratch.visit(ROWS, Range::ALL, visitor)?);
            let convert = |key: &[u8], value: &[u8]| incoming.row_of_copy(table, key, value);
            copy_rows(visit, incoming.volume.database(), table, convert)?;
        }
        let mut last = Batch::default();
        if incoming.pack.is_some() {
            let packed = incoming.packed_bytes.get();
            let key = tables::key(incoming.id, tables::PACKED_BYTES);
            last.put(tables::METADATA, key, tables::counter(packed));
        }
        // A synced write also makes all earlier writes to the database durable.
        Ok(incoming.volume.database().write(last, Durability::Synced)?)
    }
}

impl IncomingReplica<'_> {
    /// Puts the files of an archive where they belong, below `dir`.
    pub(super) fn unpack(&mut self, archive: impl Read) -> Result<Descriptor, StoreError> {
        let id = self.id;
        let fail = |error: io::Error| failed(id, "failed to receive the archive", &error);
        let host = self.store.host();
        destroy::scratch(&self.volume, &self.dir).map_err(fail)?;
        for folder in [DATABASE, "container/metadata", "container/chunks"] {
            let _running = self.volume.begin_write();
            host.create_dir_all(&self.dir.join(folder)).map_err(fail)?;
        }
        let mut descriptor = None;
        let mut archive = Archive::new(archive);
        for entry in archive.entries().map_err(fail)? {
            let mut entry = entry.map_err(fail)?;
            match entry.header().entry_type() {
                EntryType::Regular | EntryType::Continuous => {}
                // Global pax headers and directory entries carry no data.
                EntryType::Directory | EntryType::XGlobalHeader => continue,
                other => {
                    return Err(self.strange(&format!("an unexpected entry of type {other:?}")));
                }
            }
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if name == DESCRIPTOR {
                let mut text = String::new();
                entry
                    .by_ref()
                    .take(DESCRIPTOR_BYTES_MAX)
                    .read_to_string(&mut text)
                    .map_err(fail)?;
                let read = self.read_descriptor(&text)?;
                self.open_pack(&read).map_err(fail)?;
                descriptor = Some(read);
                continue;
            }
            if self.put_into_pack(&name, &mut entry).map_err(fail)? {
                continue;
            }
            let path = self
                .path_of(&name)
                .ok_or_else(|| self.strange(&format!("an unexpected file {name:?}")))?;
            self.save(&mut entry, &path).map_err(fail)?;
        }
        if let Some(pack) = &mut self.pack {
            pack.sync().map_err(fail)?;
        }
        descriptor.ok_or_else(|| self.strange(&format!("no {DESCRIPTOR}")))
    }

    /// Opens a pack for the small blocks that follow the descriptor, if packing is enabled.
    fn open_pack(&mut self, sent: &Descriptor) -> io::Result<()> {
        let schema = Schema::from_version(&sent.schema_version);
        let layout = ChunkLayout::from_version(sent.layout_version);
        if let (Some(layout), Some(schema)) = (layout, schema)
            && self.store.may_pack(layout, schema)
        {
            self.pack =
                Some(Pack::open(self.store.host(), &self.dir.join("container").join(CHUNKS), 0)?);
        }
        Ok(())
    }

    /// Appends an archive entry to the pack. Returns `false` if there is no pack or the entry is
    /// not a small block.
    fn put_into_pack(&mut self, name: &str, entry: &mut Entry<'_, impl Read>) -> io::Result<bool> {
        let local_id = name
            .strip_prefix("chunks/")
            .and_then(|file| file.strip_suffix(".block")?.parse::<i64>().ok());
        let (Some(pack), Some(local_id)) = (&mut self.pack, local_id) else { return Ok(false) };
        let size = entry.size();
        if size == 0 || size > SMALL_BLOCK_BYTES_MAX as u64 {
            return Ok(false);
        }
        let mut data = Vec::with_capacity(size as usize);
        entry.read_to_end(&mut data)?;
        check_length(name, data.len() as u64, size)?;
        self.packed.insert(local_id, pack.append(local_id, &data)?);
        self.take_space(data.len())?;
        Ok(true)
    }

    /// Converts a row from the archive: the sender's pack location is replaced by the local one.
    /// `None` drops the row.
    fn row_of_copy(
        &self,
        table: &str,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreError> {
        match key.strip_prefix(&tables::prefix(self.id)) {
            None => Err(self.strange("metadata of another container")),
            Some(suffix) if suffix == tables::PACKED_BYTES.as_bytes() => Ok(None),
            Some(_) if table != tables::BLOCK_DATA => Ok(Some(value.to_vec())),
            Some(_) => {
                let mut row = without_location(value)?;
                if let Some(location) = tables::number_of(key).and_then(|id| self.packed.get(&id)) {
                    location.append_to(&mut row);
                    self.packed_bytes.set(self.packed_bytes.get() + location.record_bytes());
                }
                Ok(Some(row))
            }
        }
    }

    /// Turns reserved space into written bytes. Clients write without a reservation, so the volume may fill up all the same.
    fn take_space(&mut self, bytes: usize) -> io::Result<()> {
        let (space, written) = (&self.volume.space, (bytes as u64).cast_signed());
        let reserved = written.min(self.promised);
        self.promised -= reserved;
        space.add_committed(-reserved);
        space.add_written(written);
        match self.volume.admits(WritePriority::Ordinary, WriteStage::Admission(bytes as u64)) {
            true => Ok(()),
            false => Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full")),
        }
    }

    fn save(&mut self, entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
        let file = self.store.host().open(path, OpenMode::Truncate)?;
        let (mut buffer, mut saved) =
            (Vec::with_capacity(entry.size().min(COPY_BYTES) as usize), 0);
        while entry.by_ref().take(COPY_BYTES).read_to_end(&mut buffer)? > 0 {
            self.take_space(buffer.len())?;
            file.write_all_at(&buffer, saved)?;
            saved += buffer.len() as u64;
            buffer.clear();
        }
        check_length(&path.display().to_string(), saved, entry.size())
    }

    /// Returns the local path for an archive entry, or `None` for an unexpected name.
    fn path_of(&self, name: &str) -> Option<PathBuf> {
        let folder = |name: &str| is_file_name(name).then(|| name.to_owned());
        if let Some(file) = name.strip_prefix("chunks/").and_then(folder) {
            return Some(self.dir.join("container").join(CHUNKS).join(file));
        }
        if let Some(file) = name.strip_prefix("db/").and_then(folder) {
            return Some(self.dir.join(DATABASE).join(file));
        }
        let is_tree = name.ends_with(".tree") && is_file_name(name);
        is_tree.then(|| self.dir.join(format!("container/metadata/{}.tree", self.id)))
    }

    fn read_descriptor(&self, text: &str) -> Result<Descriptor, StoreError> {
        let verify = self.store.settings.verify_descriptors;
        let descriptor = Descriptor::parse(Path::new(DESCRIPTOR), text, verify)
            .map_err(|error| StoreError::new(Code::ContainerMetadataError, error.to_string()))?;
        if descriptor.id != self.id {
            return Err(self.strange(&format!("container {}", descriptor.id)));
        }
        let is_settled = matches!(
            descriptor.state,
            ReplicaState::Closed | ReplicaState::QuasiClosed | ReplicaState::Unhealthy
        );
        if !is_settled {
            return Err(self.strange(&format!("the unexpected state {}", descriptor.state)));
        }
        if descriptor.state != ReplicaState::Closed
            && self.store.get(self.id).is_none()
            && self.store.has_log(&descriptor.origin_pipeline)
        {
            let message = format!(
                "container {}: the Raft log of its pipeline has not been removed yet",
                self.id
            );
            return Err(StoreError::new(Code::InvalidContainerState, message));
        }
        Ok(descriptor)
    }

    fn strange(&self, what: &str) -> StoreError {
        let message = format!("the archive of container {} has {what}", self.id);
        StoreError::new(Code::ContainerMetadataError, message)
    }

    /// Moves the unpacked files to the container's final directory, with the descriptor still
    /// RECOVERING.
    pub(super) fn put_in_place(&self, sent: Descriptor) -> Result<Arc<Container>, StoreError> {
        let fail = |error: io::Error| {
            failed(self.id, "failed to move the imported replica into place", &error)
        };
        let layout = ChunkLayout::from_version(sent.layout_version)
            .ok_or_else(|| self.strange(&format!("layOutVersion {}", sent.layout_version)))?;
        let layout = if self.pack.is_some() { ChunkLayout::Packed } else { layout };
        let schema = Schema::from_version(&sent.schema_version)
            .ok_or_else(|| self.strange(&format!("schemaVersion {}", sent.schema_version)))?;
        let (from, to) = (self.dir.join("container"), self.volume.container_dir(self.id));
        let host = self.store.host();
        if schema != Schema::Three {
            host.rename(&self.dir.join(DATABASE), &database_path(&from, self.id)).map_err(fail)?;
        }
        let descriptor = Descriptor {
            chunks_path: to.join(CHUNKS).display().to_string(),
            metadata_path: to.join("metadata").display().to_string(),
            data_scan_timestamp: None,
            schema_version: schema.version().to_owned(),
            layout_version: layout.version(),
            ..sent
        };
        let unfinished = Descriptor { state: ReplicaState::Recovering, ..descriptor.clone() };
        unfinished.write(host, &descriptor_path(&from, self.id)).map_err(fail)?;
        // One file system sync covers all files of the replica.
        self.volume.sync_file_system(self.volume.file_system_sync.epoch()).map_err(fail)?;
        if self.volume.file_system_sync.has_failed_since(self.began) {
            return Err(fail(io::Error::other("a sync of the volume failed meanwhile")));
        }
        host.create_dir_durably(parent(&to)).map_err(fail)?;
        if host.exists(&to) && destroy::bare_directory(host, &to).is_err() {
            let message = format!("{} already exists; its data are kept", to.display());
            return Err(StoreError::new(Code::ContainerAlreadyExists, message));
        }
        host.rename(&from, &to).map_err(fail)?;
        self.volume.persist(|| host.sync_dir(parent(&to))).map_err(fail)?;
        let form = self.store.form(&self.volume, self.id, &to, layout, schema);
        let volume = self.volume.clone();
        Ok(Arc::new(Container::new(volume, to, descriptor, form, Presence::OnDisk)))
    }
}

fn check_length(name: &str, bytes: u64, size: u64) -> io::Result<()> {
    if bytes == size {
        return Ok(());
    }
    let message = format!("{name} is truncated: {bytes} of {size} bytes");
    Err(io::Error::new(io::ErrorKind::UnexpectedEof, message))
}
