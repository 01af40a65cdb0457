//! When the data of a container become durable.
//!
//! ```text
//!  chunk        block file and its name synced before the write returns: the Raft log has only the entry
//!  small block  in the Raft log with its data; pack or file synced at the next snapshot, or when the container closes
//!  rows         repeated from the Raft log; synced after the data, at the same two points
//! ```
//! With `hdds.container.chunk.write.sync=false`, chunks wait for these points too.
//!
//! Linux reports a failed write-back once and marks the pages clean, so a second sync succeeds without the data. A sync is
//! therefore never retried: the replica becomes UNHEALTHY and no snapshot is taken, which keeps the log that has the data.

use std::io;
use std::sync::Arc;

use ozone_db::{Batch, Durability};

use crate::{Code, Container, ContainerStore, ReplicaState, StoreError};

impl Container {
    /// Runs a write to block files that is not synced before the next snapshot or close.
    pub(crate) fn write_unsynced<T>(&self, write: impl FnOnce() -> T) -> T {
        let sync = &self.volume().file_system_sync;
        let (before, written) = (sync.epoch(), write());
        let mut files = self.unsynced.files.lock();
        *files = Some((files.map_or(before, |(first, _)| first.min(before)), sync.epoch()));
        written
    }

    /// Clears a sync failure, because the affected data is about to be rewritten from the Raft log.
    pub(crate) fn forget_failed_sync(&self) {
        *self.unsynced.failed.lock() = false;
        *self.unsynced.files.lock() = None;
    }

    fn sync_files(&self) -> io::Result<()> {
        let mut failed = self.unsynced.failed.lock();
        let files = self.unsynced.files.lock().take();
        let volume = self.volume();
        let earlier = || Err(io::Error::other("an earlier sync failed"));
        if *failed && !planted!(FailedSyncIsRetried) {
            return earlier();
        }
        let synced = volume.open_packs.sync(self.id()).and_then(|()| {
            let Some((first, last)) = files else { return Ok(()) };
            volume.sync_file_system(last)?;
            if volume.file_system_sync.has_failed_since(first) { earlier() } else { Ok(()) }
        });
        *failed = synced.is_err();
        synced
    }
}

impl ContainerStore {
    /// Makes the data of a container durable. The caller does not hold its descriptor.
    ///
    /// # Errors
    /// This sync or an earlier one failed; the replica is UNHEALTHY then.
    pub(crate) fn sync_data(&self, container: &Container) -> Result<(), StoreError> {
        let mut synced = container.sync_files();
        if planted!(FailedSyncIsRetried) {
            synced = synced.or_else(|_| container.sync_files());
        }
        let Err(error) = synced else { return Ok(()) };
        let message = format!("failed to sync {}: {error}", container.chunks_dir().display());
        if container.state() != ReplicaState::Unhealthy {
            self.report_corrupt(container, &message);
        }
        Err(StoreError::new(Code::IoException, message))
    }

    /// Makes the rows of a container durable.
    ///
    /// # Errors
    /// I/O failed.
    pub fn sync_rows(&self, container: &Container) -> Result<(), StoreError> {
        container.rows()?.database.write(Batch::default(), Durability::Synced)
    }

    /// Makes the blocks that a container has committed survive a power failure, also with `hdds.container.chunk.write.sync=false`.
    /// That takes its rows too: the replay of the Raft log stops at another block whose chunks were lost.
    ///
    /// # Errors
    /// I/O failed, now or earlier.
    pub fn sync_committed(&self, container: &Container) -> Result<(), StoreError> {
        if self.settings.sync_chunks {
            return Ok(());
        }
        self.sync_data(container)?;
        self.sync_rows(container)
    }

    /// As [`Self::sync_committed`], for a container of the archive, which must also outlive the metadata disk. If that has the Raft
    /// logs, the other open containers of the volume are synced too, since the archived keys refer to their blocks.
    ///
    /// # Errors
    /// I/O failed for the archive's container, now or earlier.
    pub fn sync_archive(&self, container: &Container) -> Result<(), StoreError> {
        if !self.settings.has_logs_in_metadata {
            return self.sync_committed(container);
        }
        let mut open = self.writable_containers();
        open.retain(|it| Arc::ptr_eq(it.volume(), container.volume()) && it.id() != container.id());
        for other in open.iter().filter(|it| it.is_on_disk() && it.doubt().is_none()) {
            // The failure makes that replica UNHEALTHY, and must not stop the archive.
            let _ = self.sync_data(other);
        }
        self.sync_data(container)?;
        // The containers of a volume share their database.
        self.sync_rows(container)
    }

    /// Makes everything durable that a pipeline has written so far. Blocks on the disks.
    ///
    /// # Errors
    /// I/O failed, now or earlier, or a volume with one of its open containers has failed: the Raft log must be kept.
    pub fn sync_pipeline(&self, pipeline: &str) -> Result<(), StoreError> {
        let mut containers = self.containers_of(pipeline);
        containers.retain(|it| it.is_on_disk() && !it.state().is_closed() && it.doubt().is_none());
        // After the listing: a lost container is recorded before it leaves the map.
        self.check_pipeline_volumes(pipeline)?;
        containers.iter().try_for_each(|container| self.sync_data(container))?;
        for (at, container) in containers.iter().enumerate() {
            if !containers[..at].iter().any(|synced| synced.shares_rows_with(container)) {
                self.sync_rows(container)?;
            }
        }
        Ok(())
    }

    /// Fails if a volume has failed with open containers of a pipeline: they need its log if the volume comes back.
    ///
    /// # Errors
    /// `IO_EXCEPTION`.
    pub fn check_pipeline_volumes(&self, pipeline: &str) -> Result<(), StoreError> {
        if !self.interrupted_pipelines.lock().contains(pipeline) {
            return Ok(());
        }
        let message = format!("pipeline {pipeline} has open containers on a failed volume");
        Err(StoreError::new(Code::IoException, message))
    }

    /// Makes everything durable. Blocks on the disks.
    ///
    /// # Errors
    /// I/O failed.
    pub fn flush(&self) -> Result<(), StoreError> {
        self.writable_containers().iter().try_for_each(|container| self.sync_data(container))?;
        self.witness.flush()?;
        self.databases.flush()?;
        let mut usable = self.volumes().iter().filter(|volume| !volume.is_failed());
        usable.try_for_each(|volume| Ok(volume.database().flush()?))
    }
}
