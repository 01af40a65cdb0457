//! The start of the store: opens the volumes, loads their containers, and finds those that are missing.

use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};

use hdds_types::ContainerId;
use ozone_db::{DbError, Durability};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;
use thiserror::Error;

use super::{ContainerStore, StateChanges};
use crate::own_database::OwnDatabases;
use crate::settings::{OpenDatabase, StoreSettings};
use crate::volume::{Database, FormatError, Health};
use crate::witness::Witness;
use crate::{Volume, scan, tables};

/// The newest layout version of a datanode (`HDDSLayoutFeature`).
const LAYOUT_NEWEST: u32 = 10;

/// The store cannot start.
#[derive(Debug, Error)]
pub enum OpenError {
    /// Not one disk is usable.
    #[error("no usable directory in hdds.datanode.dir; the last error: {0}")]
    NoVolume(FormatError),
    /// `witnessed_container.db` failed to open.
    #[error("witnessed_container.db: {0}")]
    Witness(DbError),
}

impl ContainerStore {
    /// Opens (or formats) every disk and loads its containers. A disk that fails is reported as
    /// failed and left out.
    ///
    /// # Errors
    /// No disk is usable, or the witness does not open.
    pub fn open(
        settings: StoreSettings,
        cluster_id: &str,
        datanode: &str,
        open_database: &OpenDatabase,
        changes: StateChanges,
    ) -> Result<Self, OpenError> {
        let witness_path = settings.metadata.join("witnessed_container.db");
        let health = Health::forgiving(&settings.host, &settings.metadata, settings.fault_timeout);
        let witness = Database::open(witness_path, tables::WITNESS, open_database, health)
            .map_err(OpenError::Witness)?;
        let mut store = Self {
            datanode: datanode.to_owned(),
            volumes: Vec::new(),
            unusable: Vec::new(),
            containers: RwLock::default(),
            choosing: Mutex::default(),
            file_ages: Default::default(),
            witness: Witness::new(Arc::new(witness)),
            changes,
            container_log: OnceLock::new(),
            settings,
            databases: OwnDatabases::new(open_database.clone()),
            open_database: open_database.clone(),
            arriving: Mutex::default(),
            shadowed: Mutex::default(),
            layout: AtomicU32::new(LAYOUT_NEWEST),
            packs: AtomicBool::new(false),
            suspects: Mutex::default(),
            logs: RwLock::default(),
            interrupted_pipelines: Mutex::default(),
        };
        let mut last_error = None;
        let settings = &store.settings;
        let opened = scan::in_parallel(&settings.host, &settings.volumes, |volume| {
            Volume::open(volume, settings, cluster_id, datanode, open_database)
        });
        for (volume, opened) in settings.volumes.iter().zip(opened) {
            match opened {
                Ok(opened) => store.volumes.push(Arc::new(opened)),
                Err(error) => {
                    tracing::error!(volume = %volume.root.display(), %error, "failed to open volume; it is not used");
                    store.unusable.push(volume.clone());
                    last_error = Some(error);
                }
            }
        }
        if let (true, Some(error)) = (store.volumes.is_empty(), last_error) {
            return Err(OpenError::NoVolume(error));
        }
        let listed = store.witness.listed().map_err(OpenError::Witness)?;
        let unusable = scan::load(&store, &listed);
        store.sync_open_containers();
        store.estimate_used();
        store.note_missing(listed, unusable);
        Ok(store)
    }

    /// Syncs the open containers at startup, because a killed process may have left any of their
    /// files unsynced in the page cache.
    fn sync_open_containers(&self) {
        let open = self.writable_containers();
        open.iter().for_each(|container| container.write_unsynced(|| ()));
        // A failure has made the replica UNHEALTHY.
        open.iter().for_each(|container| drop(self.sync_data(container)));
    }

    /// Disks without a recent measurement count their containers until the next one.
    fn estimate_used(&self) {
        let containers = self.containers.read();
        for volume in self.volumes.iter().filter(|volume| volume.space.used() == 0) {
            let here = containers.values().filter(|c| Arc::ptr_eq(c.volume(), volume));
            volume.space.set_used(here.map(|container| container.bytes_used()).sum());
        }
    }

    /// Containers that were created here and are on no disk, or cannot be used where they are, are missing. Those that
    /// older versions created are listed from now on.
    fn note_missing(
        &self,
        listed: FxHashMap<ContainerId, Option<u32>>,
        unusable: Vec<ContainerId>,
    ) {
        let containers = self.containers.read();
        // What a move or a deletion had left was taken off the list, though there may be another copy.
        let still_listed = self.witness.listed().unwrap_or_default();
        for container in containers.values().filter(|c| !still_listed.contains_key(&c.id())) {
            let (id, state) = (container.id(), container.state());
            if let Err(error) =
                self.witness.created(id, state, container.replica_index(), Durability::Logged)
            {
                tracing::warn!(container = %id, %error, "failed to record the container in witnessed_container.db");
            }
        }
        let gone = listed.into_keys().chain(unusable).filter(|id| !containers.contains_key(id));
        self.witness.add_missing(gone);
        let missing = self.witness.missing_count();
        if missing > 0 {
            tracing::warn!(
                missing,
                "missing containers: they were created on this datanode but are on no volume"
            );
        }
    }
}
