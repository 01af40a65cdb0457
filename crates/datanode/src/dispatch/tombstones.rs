//! Replicas that were deleted while the pipeline that wrote them is still here: `sm/deleted.<container>`, an empty file.
//!
//! The first write makes a container. So the log, applied again after a start, or a late writer would make a deleted one anew, with a
//! part of its blocks and the BCSID of the whole. The files go with the pipeline's directory.

use std::io;
use std::path::{Path, PathBuf};

use container_store::{Code, Container, StoreError};
use hdds_types::ContainerId;
use ozone_host::Host;
use parking_lot::RwLock;
use rustc_hash::FxHashMap;

/// Those of all pipelines of a datanode.
pub struct Tombstones {
    host: Host,
    directories: RwLock<FxHashMap<String, PathBuf>>,
}

impl Tombstones {
    /// No pipelines yet.
    pub fn new(host: Host) -> Self {
        Self { host, directories: RwLock::default() }
    }

    /// A pipeline is here, and its state machine has this directory.
    pub fn add_pipeline(&self, pipeline: String, directory: &Path) {
        self.directories.write().insert(pipeline, directory.to_owned());
    }

    /// Its log is gone.
    pub fn remove_pipeline(&self, pipeline: &str) {
        self.directories.write().remove(pipeline);
    }

    /// Comes before the deletion of a replica. Blocks on the disk.
    ///
    /// # Errors
    /// The disk refuses.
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

    /// Whether a pipeline may make a container that is not here.
    ///
    /// # Errors
    /// `CLOSED_CONTAINER_IO`, which is what the other replicas answer; the disk's.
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
