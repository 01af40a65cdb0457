//! All containers of a datanode.

mod open;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use hdds_proto::hdds::{ContainerReplicaProto, StorageReportProto};
use hdds_types::ContainerId;
use ozone_host::Host;
use parking_lot::{Mutex, RwLock};
use rustc_hash::{FxHashMap, FxHashSet};
use tracing::Level;

use crate::own_database::OwnDatabases;
use crate::report;
use crate::settings::{OpenDatabase, StoreSettings, VolumeSettings};
use crate::volume::failed_report;
use crate::witness::Witness;
use crate::{Code, Container, StoreError, Volume};

/// Receives the level and the fields of each event; must not block.
pub type ContainerLog = Box<dyn Fn(Level, Vec<String>) + Send + Sync>;

/// A callback for every replica that was created, changed state or was removed. It must not block.
pub type StateChanges = Arc<dyn Fn(ContainerReplicaProto) + Send + Sync>;

/// Containers by id, on their disks.
pub struct ContainerStore {
    pub(crate) settings: StoreSettings,
    pub(crate) datanode: String,
    volumes: Vec<Arc<Volume>>,
    unusable: Vec<VolumeSettings>,
    pub(crate) containers: RwLock<FxHashMap<ContainerId, Arc<Container>>>,
    /// Held from the choice of a volume until the container counts there, so that concurrent creations do not choose the same one.
    pub(crate) choosing: Mutex<()>,
    pub(crate) file_ages: crate::file_ages::FileAges,
    pub(crate) witness: Witness,
    pub(crate) changes: StateChanges,
    pub(crate) container_log: OnceLock<ContainerLog>,
    pub(crate) databases: Arc<OwnDatabases>,
    pub(crate) open_database: OpenDatabase,
    /// Second replicas of a container, on a volume that was away while the first was imported. Each is served once the first is deleted.
    pub(crate) shadowed: Mutex<Vec<Arc<Container>>>,
    /// Containers that are being imported or moved. An import holds the lock of its container from the moment that it uses the
    /// container's directory and rows, and a creation waits for that lock.
    pub(crate) arriving: Mutex<FxHashMap<ContainerId, Arc<Mutex<()>>>>,
    layout: AtomicU32,
    /// New containers have their small blocks in packs.
    pub(crate) packs: AtomicBool,
    /// Containers whose data could not be read.
    suspects: Mutex<FxHashSet<ContainerId>>,
    /// Pipelines whose Raft logs are on this datanode.
    logs: RwLock<FxHashSet<String>>,
    /// Pipelines with an open container on a volume that has failed since the start.
    pub(crate) interrupted_pipelines: Mutex<FxHashSet<String>>,
}

impl ContainerStore {
    /// The layout version of this datanode, which decides on the form of new containers: a cluster whose upgrade is not
    /// finalized must be able to go back to the version before.
    pub fn set_layout(&self, layout: u32) {
        self.layout.store(layout, Ordering::Release);
    }

    /// Sets whether containers created or imported from now on store small blocks in packs, which
    /// Java Ozone cannot read ([`Self::unpack`]).
    pub fn pack_small_blocks(&self, packs: bool) {
        self.packs.store(packs, Ordering::Relaxed);
    }

    pub(crate) fn layout(&self) -> u32 {
        self.layout.load(Ordering::Acquire)
    }

    /// Closes databases of single containers that were not needed since the last call.
    pub fn close_idle_databases(&self) {
        self.databases.trim();
    }

    /// Containers that a pipeline's snapshot names but no disk holds: they are missing.
    pub fn note_missing_of_snapshot(&self, ids: impl IntoIterator<Item = ContainerId>) {
        let containers = self.containers.read();
        self.witness.add_missing(ids.into_iter().filter(|id| !containers.contains_key(id)));
    }

    /// Whether the container was created here once and is gone.
    pub fn is_missing(&self, id: ContainerId) -> bool {
        self.witness.is_missing(id)
    }

    /// Returns this datanode's replica of a container, if it has one.
    pub fn get(&self, id: ContainerId) -> Option<Arc<Container>> {
        self.containers.read().get(&id).cloned()
    }

    /// Returns this datanode's replica of a container, which must exist.
    ///
    /// # Errors
    /// `CONTAINER_NOT_FOUND`.
    pub fn require(&self, id: ContainerId) -> Result<Arc<Container>, StoreError> {
        self.get(id).ok_or_else(|| {
            StoreError::new(Code::ContainerNotFound, format!("ContainerID {id} does not exist"))
        })
    }

    /// Every container, in no order.
    pub fn containers(&self) -> Vec<Arc<Container>> {
        self.containers.read().values().cloned().collect()
    }

    /// Records whether the Raft log of a pipeline is on this datanode. While it is, only CLOSED replicas of its containers are
    /// imported: any other would keep out what the log adds.
    pub fn set_has_log(&self, pipeline: &str, has_log: bool) {
        let mut logs = self.logs.write();
        if has_log {
            logs.insert(pipeline.to_owned());
        } else {
            logs.remove(pipeline);
        }
    }

    /// Whether the Raft log of a pipeline is on this datanode.
    pub fn has_log(&self, pipeline: &str) -> bool {
        self.logs.read().contains(pipeline)
    }

    /// The pipelines whose Raft logs are on this datanode.
    pub fn logs(&self) -> Vec<String> {
        self.logs.read().iter().cloned().collect()
    }

    /// Returns the source of files, clocks and randomness.
    pub fn host(&self) -> &Host {
        &self.settings.host
    }

    /// Whether a volume failed or could not be opened: containers that are missing may come back with it.
    pub fn has_failed_volume(&self) -> bool {
        !self.unusable.is_empty() || self.volumes.iter().any(|volume| volume.is_failed())
    }

    /// The datanode's UUID.
    pub fn datanode(&self) -> &str {
        &self.datanode
    }

    /// Returns the volumes that were opened at startup, including any that failed since.
    pub fn volumes(&self) -> &[Arc<Volume>] {
        &self.volumes
    }

    /// Lines of the node report, failed disks included.
    pub fn storage_reports(&self) -> Vec<StorageReportProto> {
        let usable = self.volumes.iter().map(|volume| volume.report());
        usable.chain(self.unusable.iter().map(failed_report)).collect()
    }

    /// The containers that are OPEN, CLOSING or RECOVERING.
    pub fn writable_containers(&self) -> Vec<Arc<Container>> {
        let containers = self.containers.read();
        containers.values().filter(|container| container.state().takes_writes()).cloned().collect()
    }

    /// The full container report.
    pub fn container_reports(&self) -> Vec<ContainerReplicaProto> {
        let containers = self.containers();
        let here = containers.iter().filter(|container| container.is_on_disk());
        here.filter_map(|container| report::replica(container)).collect()
    }

    /// Passes a changed replica to the `changes` callback, unless it is RECOVERING.
    pub(crate) fn changed(&self, container: &Container) {
        if let Some(replica) = report::replica(container) {
            (self.changes)(replica);
        }
    }

    /// Marks a replica for an on-demand scan, for example after a failed read.
    pub fn suspect(&self, container: &Container) {
        self.suspects.lock().insert(container.id());
    }

    /// Returns the replicas that were marked for a scan since the last call.
    pub fn take_suspects(&self) -> Vec<Arc<Container>> {
        let suspects = std::mem::take(&mut *self.suspects.lock());
        suspects.into_iter().filter_map(|id| self.get(id)).collect()
    }

    /// Checks every disk; see [`Self::drop_lost`] for the rest.
    pub fn check_volumes(&self) -> Option<Vec<Arc<Container>>> {
        for volume in &self.volumes {
            volume.inspect();
        }
        self.drop_lost()
    }

    /// Checks the volumes on which a read has failed since the last call. Blocks while one does not respond.
    pub fn check_suspect_volumes(&self) {
        for volume in self.volumes.iter().filter(|volume| volume.take_check_request()) {
            volume.check();
        }
    }

    /// Drops the replicas on volumes that failed since the last call, reports them as deleted, and
    /// returns them. Returns `None` if no volume failed.
    pub fn drop_lost(&self) -> Option<Vec<Arc<Container>>> {
        let lost: Vec<_> = self.volumes.iter().filter(|volume| volume.take_loss()).collect();
        if lost.is_empty() {
            return None;
        }
        let mut containers = self.containers();
        containers.retain(|container| lost.iter().any(|v| Arc::ptr_eq(container.volume(), v)));
        for container in &containers {
            if !container.state().is_closed() {
                self.interrupted_pipelines.lock().insert(container.origin_pipeline().to_owned());
            }
            // In this order: in between, a write would create it again on another volume.
            self.witness.add_missing([container.id()]);
            self.containers.write().remove(&container.id());
            self.log_event(container, Level::ERROR, Some("Volume failure"));
            (self.changes)(report::deleted(container));
        }
        lost.iter().for_each(|volume| volume.close());
        Some(containers)
    }

    /// Stops retries on failing disks, because the datanode is shutting down.
    pub fn hurry(&self) {
        self.volumes.iter().for_each(|volume| volume.hurry());
    }

    /// Prepares for shutdown: saves each volume's used space and makes everything durable.
    ///
    /// # Errors
    /// I/O failed.
    pub fn close(&self) -> Result<(), StoreError> {
        for volume in &self.volumes {
            volume.save_used();
        }
        self.flush()?;
        self.databases.close_all();
        Ok(())
    }
}
