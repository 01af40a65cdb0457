//! Moves a replica to another volume of this datanode.
//!
//! ```text
//!  old volume ─ export ─► pipe ─► import on the new volume, every chunk verified ─► descriptor written: served
//!     └─ descriptor DELETED ─► removed later, when reads have finished
//! ```
//! A crash before the switch leaves the old replica. After the switch, the next start removes the
//! old one.

use std::io::{self, PipeReader, PipeWriter, Read};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::failed;
use super::import::IncomingReplica;

use crate::{Code, Container, ContainerStore, ReplicaState, StoreError, Volume};

/// Passes the size of each read to `pace`, which throttles the move or cancels it by returning
/// `false`.
struct ProgressReader<'a> {
    pipe: PipeReader,
    pace: &'a (dyn Fn(u64) -> bool + Sync),
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.pipe.read(into)?;
        if (self.pace)(read as u64) {
            return Ok(read);
        }
        Err(io::Error::other("the move was stopped"))
    }
}

impl ContainerStore {
    /// Moves a replica that accepts no writes to `volume`. Reads may still use the old files, so
    /// the caller removes them later with [`Self::remove_moved`]. Blocks on the disks and on
    /// `pace`.
    ///
    /// # Errors
    /// The replica accepts writes, changed during the move, or I/O failed. It stays on the old
    /// volume.
    pub fn relocate(
        &self,
        container: &Arc<Container>,
        volume: &Arc<Volume>,
        pace: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result<Arc<Container>, StoreError> {
        let id = container.id();
        let bytes = self.check_export(container)?.bytes;
        let mut incoming = self.expect_on(id, bytes, volume)?;
        // The lock prevents block deletion during the move.
        let _content = container.content.read();
        let (pipe, out) =
            io::pipe().map_err(|error| failed(id, "failed to start the move", &error))?;
        let descriptor =
            self.send_over(container, out, &mut incoming, ProgressReader { pipe, pace })?;
        let moved = incoming.put_in_place(descriptor)?;
        let switched = self
            .check_arrived(&incoming, &moved, &|| Ok(()))
            .and_then(|()| self.switch(container, &moved));
        if let Err(error) = switched {
            self.discard_unfinished(&moved);
            return Err(error);
        }
        Ok(moved)
    }

    fn send_over(
        &self,
        container: &Container,
        out: PipeWriter,
        incoming: &mut IncomingReplica<'_>,
        pipe: ProgressReader<'_>,
    ) -> Result<crate::descriptor::Descriptor, StoreError> {
        std::thread::scope(|scope| {
            let packing = scope.spawn(|| self.export(container, out));
            let arrived = incoming.unpack(pipe);
            let packed = packing.join().unwrap_or_else(|_| {
                let message = format!("failed to export container {}", container.id());
                Err(StoreError::new(Code::ContainerInternalError, message))
            });
            // A failed import also breaks the export's pipe, so the import's error takes
            // precedence.
            let descriptor = arrived?;
            packed.map(|()| descriptor)
        })
    }

    /// Serves the moved replica in place of the old one, unless the old one changed during the
    /// move.
    fn switch(&self, old: &Arc<Container>, new: &Arc<Container>) -> Result<(), StoreError> {
        let id = old.id();
        // These locks exclude new delete transactions and state changes.
        let _commit = old.volume().commit.lock();
        let mut of_old = old.descriptor.lock();
        let figures = |container: &Container| {
            let deleted = container.counters.delete_transaction.load(Ordering::Acquire);
            (container.bcsid(), container.blocks(), container.bytes_used(), deleted)
        };
        let is_current = self.get(id).is_some_and(|current| Arc::ptr_eq(&current, old));
        if !is_current || old.state() != new.state() || figures(old) != figures(new) {
            let message = format!("container {id} was modified during the move");
            return Err(StoreError::new(Code::ContainerInternalError, message));
        }
        self.record_copy(new)?;
        new.volume().space.add_imported(new.bytes_used().cast_signed());
        self.containers.write().insert(id, new.clone());
        of_old.state = ReplicaState::Deleted;
        if let Err(error) = of_old.write(old.host(), &old.descriptor_path()) {
            tracing::warn!(container = %id, dir = %old.dir().display(), %error, "failed to mark the source replica of a move as deleted; it may reappear after a restart");
        }
        *old.state.write() = ReplicaState::Deleted;
        tracing::info!(container = %id, from = %old.volume().root().display(), to = %new.volume().root().display(), "container moved");
        self.log_event(new, tracing::Level::INFO, Some("Container moved from another volume"));
        Ok(())
    }
}
