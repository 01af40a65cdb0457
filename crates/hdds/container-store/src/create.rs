//! Creating containers.
//!
//! ```text
//!  reserve: choose a disk, enter it in the map     quick, anywhere
//!  ensure_on_disk: directories, database if it has one of its own, descriptor, witness
//!                                                on a disk thread, by the first who needs it
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hdds_types::ContainerId;
use ozone_db::Durability;
use ozone_host::{Host, parent};

use crate::container::{Form, Presence, count_open, database_path};
use crate::descriptor::Descriptor;
use crate::{
    ChunkLayout, Code, Container, ContainerStore, ReplicaState, Schema, StoreError, Volume, volume,
};

/// How much smaller the container of an archive is, so that its garbage is freed sooner.
const ARCHIVE_SIZE_DIVISOR: u64 = 16;

/// The parameters of a new container.
#[derive(Clone, Debug)]
pub struct NewContainer {
    /// `Open`, or `Recovering` while it is rebuilt.
    pub state: ReplicaState,
    /// Pipeline through which it is created; may be empty.
    pub pipeline: String,
    /// The EC replica index, from 1; 0 if the container is not erasure-coded.
    pub replica_index: u32,
    /// Arbitrary key-value pairs for the descriptor.
    pub metadata: BTreeMap<String, String>,
    /// Whether it belongs to an OM's archive. It is then smaller, and is created on a full volume too.
    pub is_archive: bool,
}

impl NewContainer {
    /// An open container of a pipeline.
    pub fn open(pipeline: impl Into<String>, replica_index: u32) -> Self {
        Self {
            state: ReplicaState::Open,
            pipeline: pipeline.into(),
            replica_index,
            metadata: BTreeMap::new(),
            is_archive: false,
        }
    }
}

impl ContainerStore {
    /// Returns a container, first reserving it on a volume if it does not exist. The flag is `true`
    /// if this call reserved it.
    ///
    /// # Errors
    /// `CONTAINER_MISSING` if the replica was created here and lost; `DISK_OUT_OF_SPACE`.
    pub fn reserve(
        &self,
        id: ContainerId,
        new: &NewContainer,
    ) -> Result<(Arc<Container>, bool), StoreError> {
        if let Some(container) = self.get(id) {
            return Ok((container, false));
        }
        if self.is_missing(id) && new.state != ReplicaState::Recovering {
            return Err(StoreError::new(
                Code::ContainerMissing,
                format!("ContainerID {id} has been lost and cannot be recreated on this DataNode"),
            ));
        }
        let _choosing = self.choosing.lock();
        let size = volume::Size::UpTo(self.size_of(new));
        let volume = volume::choose(self.volumes(), size).or_else(|error| {
            let working = self.volumes().iter().filter(|it| new.is_archive && !it.is_failed());
            working.max_by_key(|volume| volume.free_bytes()).cloned().ok_or(error)
        })?;
        let mut containers = self.containers.write();
        if let Some(container) = containers.get(&id) {
            return Ok((container.clone(), false));
        }
        let container = Arc::new(self.plan(id, new, volume));
        count_open(&container, 1);
        containers.insert(id, container.clone());
        Ok((container, true))
    }

    /// Cancels the reservation of a container that was never written and that no request holds.
    pub fn release(&self, id: ContainerId) {
        let mut containers = self.containers.write();
        let is_unused = |container: &Arc<Container>| {
            Arc::strong_count(container) == 1
                && matches!(*container.presence.lock(), Presence::Reserved)
        };
        if containers.get(&id).is_some_and(is_unused)
            && let Some(container) = containers.remove(&id)
        {
            count_open(&container, -1);
        }
    }

    fn size_of(&self, new: &NewContainer) -> u64 {
        self.settings.container_bytes_max / if new.is_archive { ARCHIVE_SIZE_DIVISOR } else { 1 }
    }

    fn plan(&self, id: ContainerId, new: &NewContainer, volume: Arc<Volume>) -> Container {
        let dir = volume.container_dir(id);
        let schema = Schema::of_layout(self.layout());
        let form = self.form(&volume, id, &dir, ChunkLayout::FilePerBlock, schema);
        let descriptor = Descriptor {
            chunks_path: dir.join("chunks").display().to_string(),
            id,
            data_scan_timestamp: None,
            layout_version: ChunkLayout::FilePerBlock.version(),
            bytes_max: self.size_of(new),
            metadata: new.metadata.clone(),
            metadata_path: dir.join("metadata").display().to_string(),
            origin_node: self.datanode.clone(),
            origin_pipeline: new.pipeline.clone(),
            replica_index: new.replica_index,
            schema_version: form.schema.version().to_owned(),
            state: new.state,
            other: BTreeMap::new(),
        };
        Container::new(volume, dir, descriptor, form, Presence::Reserved)
    }

    /// Whether small blocks of a container that has none yet are packed.
    pub(crate) fn may_pack(&self, layout: ChunkLayout, schema: Schema) -> bool {
        let fits = layout == ChunkLayout::FilePerBlock && schema == Schema::Three;
        fits && self.packs.load(Ordering::Relaxed)
    }

    /// Builds the format of a container in `dir`, with a handle to its own database if the schema
    /// has one.
    pub(crate) fn form(
        &self,
        volume: &Volume,
        id: ContainerId,
        dir: &Path,
        layout: ChunkLayout,
        schema: Schema,
    ) -> Form {
        let own = match schema {
            Schema::One | Schema::Two => {
                Some(self.databases.at(database_path(dir, id), schema, volume.health_of_part()))
            }
            Schema::Three => None,
        };
        Form { layout, schema, own }
    }

    /// Creates a reserved container's files, once. Blocks on the disk.
    ///
    /// # Errors
    /// I/O failed. The reservation is cancelled, and the next [`Self::reserve`] may choose another
    /// volume.
    pub fn ensure_on_disk(&self, container: &Container) -> Result<(), StoreError> {
        if container.is_on_disk() {
            return Ok(());
        }
        // The thread that holds the descriptor lock creates the container; the others wait here.
        let descriptor = container.descriptor.lock();
        let presence = container.presence.lock().clone();
        match presence {
            Presence::OnDisk => return Ok(()),
            Presence::Gone(error) => return Err(error),
            Presence::Reserved => {}
        }
        self.displace_import(container.id());
        // Record the container only after its files exist, so that it can be created again after a
        // crash in between.
        let create = || {
            let _running = container.volume().begin_write();
            self.create_files(container, &descriptor).and_then(|()| {
                let (state, replica_index) = (descriptor.state, descriptor.replica_index);
                let listed =
                    self.witness.created(container.id(), state, replica_index, Durability::Synced);
                listed.inspect_err(|_| self.discard_unfinished(container))
            })
        };
        // Retry once if the disk fault was transient.
        let created = create().or_else(|error| match error.code {
            Code::DiskOutOfSpace => Err(error),
            _ if container.volume().check() => create(),
            _ => Err(error),
        });
        match created {
            Ok(()) => {
                container.set_presence(Presence::OnDisk);
                drop(descriptor);
                tracing::debug!(container = %container.id(), "container created");
                self.log_event(container, tracing::Level::INFO, None);
                self.changed(container);
                Ok(())
            }
            Err(error) => {
                container.set_presence(Presence::Gone(error.clone()));
                drop(descriptor);
                self.forget_reservation(container);
                tracing::warn!(container = %container.id(), %error, "failed to create container");
                Err(error)
            }
        }
    }

    fn forget_reservation(&self, container: &Container) {
        self.containers.write().remove(&container.id());
        count_open(container, -1);
        if let Err(error) = self.witness.removed(container.id(), Durability::Logged) {
            tracing::warn!(container = %container.id(), %error, "failed to remove the container from witnessed_container.db");
        }
    }

    /// Creates a container (`CreateContainer`). Blocks on the disk.
    ///
    /// # Errors
    /// `CONTAINER_EXISTS` if it is here, else see [`Self::reserve`] and [`Self::ensure_on_disk`].
    pub fn create(
        &self,
        id: ContainerId,
        new: &NewContainer,
    ) -> Result<Arc<Container>, StoreError> {
        let (container, reserved_now) = self.reserve(id, new)?;
        if !reserved_now && container.is_on_disk() {
            return Err(StoreError::exists(id));
        }
        self.ensure_on_disk(&container)?;
        Ok(container)
    }

    fn create_files(
        &self,
        container: &Container,
        descriptor: &Descriptor,
    ) -> Result<(), StoreError> {
        let dir = container.dir();
        let fail = |error: io::Error| {
            let mut failure = StoreError::io(format!("failed to create {}", dir.display()), &error);
            match (error.kind(), failure.code) {
                (io::ErrorKind::AlreadyExists, _) => failure.code = Code::ContainerAlreadyExists,
                (_, Code::DiskOutOfSpace) => {}
                _ => failure.code = Code::ContainerFilesCreateError,
            }
            failure
        };
        let host = container.host();
        // Each step counts as a write, or all their syncs together would make a slow disk look stalled.
        let running = container.volume().begin_write();
        host.create_dir_durably(parent(dir)).map_err(fail)?;
        drop(running);
        match host.create_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_bare(host, dir) => {}
            made => made.map_err(fail)?,
        }
        // The descriptor comes last: whatever has one can be found after a power cut, with both directories.
        let create_dirs = || {
            let _running = container.volume().begin_write();
            ["metadata", "chunks"]
                .iter()
                .try_for_each(|name| host.create_dir_all(&dir.join(name)))?;
            host.sync_dir(dir).and_then(|()| host.sync_dir(parent(dir)))
        };
        let write_descriptor = || {
            let _running = container.volume().begin_write();
            descriptor.write(host, &container.descriptor_path()).map_err(fail)
        };
        create_dirs()
            .map_err(fail)
            .and_then(|()| container.own_database().map_or(Ok(()), |own| Ok(own.create()?)))
            .and_then(|()| write_descriptor())
            .inspect_err(|_| self.discard_unfinished(container))
    }
}

/// Whether a directory is that of a container whose creation is in progress or was interrupted: no data, no rows, no descriptor.
pub fn is_bare(host: &Host, dir: &Path) -> bool {
    let is_empty = |dir: &Path| {
        let inside = host.read_dir(dir);
        inside.is_ok_and(|inside| inside.iter().all(|file| file.name().ends_with(".container.tmp")))
    };
    host.read_dir(dir).is_ok_and(|inside| {
        inside.iter().all(|it| matches!(it.name(), "metadata" | "chunks") && is_empty(&it.path))
    })
}
