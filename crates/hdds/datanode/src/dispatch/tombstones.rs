//! Tombstones of replicas that were deleted while their pipeline still exists here: the empty file
//! `sm/deleted.<container>`.
//!
//! The first write creates a container. Without a tombstone, a replay of the Raft log or a late
//! writer would recreate a deleted replica, with some of its blocks but the full BCSID. Tombstones
//! are removed with the pipeline's directory.

use std::io;
use std::path::{Path, PathBuf};

use container_store::{Code, Container, StoreError};
use hdds_types::ContainerId;
use ozone_host::Host;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;

/// The tombstones of all pipelines of a datanode.
pub struct Tombstones {
    host: Host,
    directories: RwLock<FxHashMap<String, PathBuf>>,
}

impl Tombstones {
    /// Creates an instance that tracks no pipeline yet.
    pub fn new(host: Host) -> Self {
        Self { host, directories: RwLock::default() }
    }

    /// Registers the state machine directory in which a pipeline's tombstones are stored.
    pub fn add_pipeline(&self, pipeline: String, directory: &Path) {
        self.directories.write().insert(pipeline, directory.to_owned());
    }

    /// Forgets a pipeline whose Raft log has been removed.
    pub fn remove_pipeline(&self, pipeline: &str) {
        self.directories.write().remove(pipeline);
    }

    /// Writes a durable tombstone before a replica is deleted. Blocks on the disk.
    ///
    /// # Errors
    /// I/O failed.
    pub fn set(&self, container: &Container) -> Result<(), StoreError> {
        let Some(path) = self.path(container.origin_pipeline(), container.id()) else {
            return Ok(());
        };
        let directory = path.parent().unwrap_or(&path);
        match self.host.write(&path, &[]).and_then(|()| self.host.sync_dir(directory)) {
            // The pipeline has just been removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.map_err(|error| {
                StoreError::io(format!("failed to write {}", path.display()), &error)
            }),
        }
    }

    /// Checks that no tombstone forbids a pipeline to create a container.
    ///
    /// # Errors
    /// `CLOSED_CONTAINER_IO`, which the other replicas return too; I/O failed.
    pub fn check(&self, pipeline: &str, id: ContainerId) -> Result<(), StoreError> {
        let Some(path) = self.path(pipeline, id) else { return Ok(()) };
        match self.host.try_exists(&path) {
            Ok(false) => Ok(()),
            Ok(true) => Err(StoreError::new(
                Code::ClosedContainerIo,
                format!("Container {id} is closed, and its replica here was deleted"),
            )),
            Err(error) => Err(StoreError::io(format!("failed to read {}", path.display()), &error)),
        }
    }

    fn path(&self, pipeline: &str, id: ContainerId) -> Option<PathBuf> {
        Some(self.directories.read().get(pipeline)?.join(format!("deleted.{id}")))
    }
}
