//! The only code that removes anything from a volume. Each function takes the reason and checks it; where the check fails, the
//! data stay and an error is logged.
//!
//! | what | why it may go | checked |
//! |---|---|---|
//! | replica | it is empty | closed, no row, no data |
//! | replica | SCM keeps others | its committed BCSID is not above theirs |
//! | replica | it moved to another volume | the one that is served there is as recent |
//! | replica | it is a second one, and its blocks were deleted | it has no row, or the empty first one is as recent |
//! | replica | its creation or import failed | it is not served |
//! | replica | a crash interrupted one of these | its descriptor or its place says so |
//! | block file | SCM deleted the block | the replica takes no writes |
//! | block file | it is in a pack | read back from there |
//! | block file | a reconstruction wrote only some of its cells | it has no row |
//! | pack | it was rewritten | no row names it |
//! | end of a pack | it was rewritten, or its blocks were deleted | no row refers to it |
//! | pages of a pack | the disk is too full for a compaction | only rows of deleted blocks refer to them |
//! | scratch | | it lies below the volume's `tmp` |

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hdds_types::ContainerId;
use ozone_db::{Batch, Durability};
use ozone_host::{File, Host, OpenMode, parent};
use rustix::fs::{FallocateFlags, fallocate};

use crate::container::Presence;
use crate::create::is_bare;
use crate::descriptor::Descriptor;
use crate::pack::{self, PackLocation};
use crate::pack_usage::{PackUsage, pack_sizes};
use crate::pack_verify::verify_record;
use crate::rows::Rows;
use crate::{
    Code, Container, ContainerStore, ReplicaEvent, ReplicaState, Schema, StoreError, Volume, tables,
};

/// The unit in which file systems allocate space, in bytes.
const PAGE_BYTES: u64 = 4096;

/// Why SCM or a client wants a replica deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaDeletion {
    /// The replica has no blocks.
    Empty,
    /// Other replicas hold its blocks.
    Redundant {
        /// The highest committed BCSID among the replicas that stay. Java's SCM does not send it.
        kept_bcsid: Option<u64>,
    },
}

/// The reason for removing a block file, which is verified first.
#[derive(Clone, Copy)]
pub(crate) enum BlockFileRemoval<'a> {
    /// A deletion transaction names the block.
    Deleted,
    /// The durable row of this block points into a pack.
    Packed(&'a Rows<'a>, i64),
}

impl ContainerStore {
    /// Deletes a replica (`DeleteContainer`). Blocks on the disk.
    ///
    /// # Errors
    /// Those of [`Self::check_deletion`]; I/O failed.
    pub fn delete_container(
        &self,
        container: &Arc<Container>,
        reason: ReplicaDeletion,
    ) -> Result<(), StoreError> {
        // The lock keeps a sweep from writing rows after the deletion.
        let _content = container.content.read_recursive();
        let id = container.id();
        let is_shadowed = self.shadowed.lock().iter().any(|it| Arc::ptr_eq(it, container));
        ensure(!is_shadowed, id, "another replica is served in its place")?;
        self.check_deletion(container, reason)?;
        let message = match reason {
            ReplicaDeletion::Empty => "Empty container deleted",
            ReplicaDeletion::Redundant { .. } => "Container force deleted",
        };
        self.step(container, ReplicaEvent::Delete, Some(message))?;
        // Before the directory goes, or a power cut would make the replica count as missing.
        let forgotten = self.witness.removed(id, Durability::Synced);
        let trash = move_to_trash(container)?;
        self.containers.write().remove(&id);
        container.set_presence(gone(format!("ContainerID {id} does not exist")));
        self.changed(container);
        if container.replica_index() > 0 {
            // EC has no Raft group to stop a late writer from recreating the replica with a single
            // block.
            self.witness.add_missing([id]);
        }
        self.serve_shadowed(id);
        empty_trash_of(container, &trash).and(forgotten)
    }

    /// Whether the reason for a deletion holds, as far as this datanode can see.
    ///
    /// # Errors
    /// `DELETE_ON_OPEN_CONTAINER`, `DELETE_ON_NON_EMPTY_CONTAINER`: it does not. `CONTAINER_INTERNAL_ERROR`: the directory
    /// holds something that no datanode put there.
    pub fn check_deletion(
        &self,
        container: &Container,
        reason: ReplicaDeletion,
    ) -> Result<(), StoreError> {
        let (id, state) = (container.id(), container.state());
        let non_empty = |message| Err(StoreError::new(Code::DeleteOnNonEmptyContainer, message));
        match reason {
            ReplicaDeletion::Empty if state.takes_writes() || state == ReplicaState::Invalid => {
                let message = "Deletion of Open Container is not allowed.";
                return Err(StoreError::new(Code::DeleteOnOpenContainer, message));
            }
            ReplicaDeletion::Empty if has_data(container) || has_blocks(container)? => {
                return non_empty(
                    "Non-force deletion of non-empty container is not allowed.".into(),
                );
            }
            ReplicaDeletion::Empty => {}
            ReplicaDeletion::Redundant { kept_bcsid } => {
                if let Some(objection) = objection(container, kept_bcsid) {
                    tracing::error!(container = %id, objection, "rejected the deletion of a replica");
                    return non_empty(format!("cannot delete container {id}: {objection}"));
                }
            }
        }
        check_no_foreign_file(container)
    }

    /// Removes what the move of `old` to `moved` has left on the old volume.
    ///
    /// # Errors
    /// The replica has not moved; I/O failed, and the next start removes the rest.
    pub fn remove_moved(&self, old: &Container, moved: &Container) -> Result<(), StoreError> {
        let id = old.id();
        let served = self.get(id);
        let is_superseded = match &served {
            Some(new) => !Arc::ptr_eq(new.volume(), old.volume()) && new.bcsid() >= old.bcsid(),
            // The moved replica was deleted since, or was lost with its new volume. An erasure-coded one is missing in both cases.
            None => !self.is_missing(id) || moved.state() == ReplicaState::Deleted,
        };
        ensure(is_superseded && old.state() == ReplicaState::Deleted, id, "it has not moved")?;
        let trash = move_to_trash(old)?;
        old.set_presence(gone(format!("container {id} is on another disk now")));
        empty_trash_of(old, &trash)
    }

    /// Removes a second replica of which `first` shows that it holds only deleted and uncommitted blocks.
    pub(crate) fn remove_shadowed(
        &self,
        second: &Arc<Container>,
        first: &Container,
    ) -> Result<(), StoreError> {
        let id = second.id();
        ensure(is_obsolete(second, first), id, "it may hold blocks that were not deleted")?;
        check_no_foreign_file(second)?;
        let mut shadowed = self.shadowed.lock();
        let Some(at) = shadowed.iter().position(|it| Arc::ptr_eq(it, second)) else {
            // The duplicate has become the served replica in the meantime.
            return Ok(());
        };
        let trash = move_to_trash(second)?;
        shadowed.remove(at);
        drop(shadowed);
        second.set_presence(gone(format!("container {id} is on another volume")));
        tracing::info!(container = %id, dir = %second.dir().display(), "removed a duplicate replica whose blocks were deleted");
        empty_trash_of(second, &trash)
    }

    /// Removes a replica whose creation or import failed.
    pub(crate) fn discard_unfinished(&self, container: &Container) {
        let id = container.id();
        let is_served = container.is_on_disk()
            && self.get(id).is_some_and(|served| std::ptr::eq(&*served, container));
        let discarded = ensure(!is_served, id, "it is in use")
            .and_then(|()| move_to_trash(container))
            .and_then(|trash| {
                empty_trash(container.volume(), id, container.schema() == Schema::Three, &trash)
            });
        if let Err(error) = discarded {
            tracing::warn!(container = %id, %error, "failed to remove an unfinished replica");
        }
    }

    /// At the start: removes a replica whose deletion or import a crash interrupted.
    pub(crate) fn remove_interrupted(
        &self,
        volume: &Volume,
        dir: &Path,
        descriptor: &Descriptor,
        schema: Schema,
    ) -> Result<(), StoreError> {
        let id = descriptor.id;
        ensure(descriptor.is_leftover(), id, "its descriptor does not mark it for removal")?;
        if let Some(path) = foreign_file(&volume.host, dir, id) {
            let message = format!(
                "its deletion is blocked by the unexpected file {}: move it away",
                path.display()
            );
            return Err(StoreError::new(Code::ContainerInternalError, message));
        }
        let trash = rename_to_trash(volume, id, dir)?;
        self.witness.removed(id, Durability::Logged)?;
        empty_trash(volume, id, schema == Schema::Three, &trash)
    }
}

/// Whether a second replica has no committed block, or none that `first` has not had and deleted.
pub(crate) fn is_obsolete(second: &Container, first: &Container) -> bool {
    let is_empty = |container| has_blocks(container).is_ok_and(|any| !any);
    let has_deleted_all =
        first.state().is_closed() && first.committed_bcsid() >= second.bcsid() && is_empty(first);
    second.doubt().is_none() && (has_deleted_all || is_empty(second))
}

fn check_no_foreign_file(container: &Container) -> Result<(), StoreError> {
    let id = container.id();
    let Some(path) = foreign_file(container.host(), container.dir(), id) else { return Ok(()) };
    let message = format!(
        "cannot delete container {id} because of the unexpected file {}: move it away",
        path.display()
    );
    Err(StoreError::new(Code::ContainerInternalError, message))
}

/// Returns evidence against SCM's claim that the other replicas hold all blocks of this one.
fn objection(container: &Container, kept_bcsid: Option<u64>) -> Option<String> {
    if container.blocks() == 0 {
        return None;
    }
    let own = container.committed_bcsid();
    match kept_bcsid {
        Some(kept) => {
            (own > kept).then(|| format!("its BCSID is {own}, that of the others {kept}"))
        }
        None => container
            .tail_bcsid()
            .map(|tail| format!("it holds blocks up to BCSID {tail} that are unknown to SCM")),
    }
}

/// Removes a block file or a chunk file. It need not exist.
pub(crate) fn block_file(
    container: &Container,
    path: &Path,
    reason: BlockFileRemoval<'_>,
) -> Result<(), StoreError> {
    let id = container.id();
    match reason {
        // Schema 1 keeps no transactions, and removes what has no row when the transaction arrives.
        BlockFileRemoval::Deleted if container.schema() == Schema::One => {}
        BlockFileRemoval::Deleted => {
            ensure(!container.accepts_writes(), id, "it is open for writes")?
        }
        BlockFileRemoval::Packed(rows, local_id) => {
            let is_packed =
                planted!(PackOffsetsTravel) || verify_record(container, rows, local_id)?;
            ensure(is_packed, id, &format!("block {local_id} is not in its pack"))?;
        }
    }
    ignore_missing(container.host().remove_file(path)).map_err(|error| failed(path, &error))
}

/// Removes the cells that a reconstruction wrote of a block that it cannot decode. A committed block stays.
pub(crate) fn uncommitted_cells(container: &Container, local_id: i64) -> Result<(), StoreError> {
    if container.rows()?.has(tables::BLOCK_DATA, local_id)? {
        return Ok(());
    }
    container.volume().open_blocks.close(container.id(), local_id);
    let path = container.block_path(local_id);
    ignore_missing(container.host().remove_file(&path)).map_err(|error| failed(&path, &error))?;
    container.sync_chunks_dir()
}

/// Removes packs after verifying that no row references them.
pub(crate) fn packs(
    container: &Container,
    rows: &Rows<'_>,
    numbers: &[u32],
) -> Result<(), StoreError> {
    let mut named = None;
    rows.visit_rows(None, |local_id, row| {
        named = PackLocation::of_row(row).filter(|it| numbers.contains(&it.pack)).map(|_| local_id);
        if named.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let local_id = named.unwrap_or_default();
    ensure(named.is_none(), container.id(), &format!("block {local_id} is still in the pack"))?;
    container.pack_removals.fetch_add(1, Ordering::SeqCst);
    for number in numbers {
        let path = pack::path(&container.chunks_dir(), *number);
        container.host().remove_file(&path).map_err(|error| failed(&path, &error))?;
    }
    container.sync_chunks_dir()
}

/// Truncates each pack after its last live record, and removes those that have none. The rows must be durable. Returns the
/// packs that are left.
pub(crate) fn pack_tails(
    container: &Container,
    rows: &Rows<'_>,
) -> Result<BTreeMap<u32, PackUsage>, StoreError> {
    let (host, mut packs) = (container.host(), PackUsage::of(container, rows)?);
    for number in begin_pack_removal(container)?.into_keys() {
        let Some(usage) = packs.get_mut(&number) else { continue };
        let path = pack::path(&container.chunks_dir(), number);
        if usage.live_end == 0 {
            host.remove_file(&path).map_err(|error| failed(&path, &error))?;
            packs.remove(&number);
        } else if usage.live_end < usage.len {
            usage.len = usage.live_end;
            let truncate = |file: File| file.set_len(usage.len).and_then(|()| file.sync_all());
            let truncated = host.open(&path, OpenMode::Write).and_then(truncate);
            truncated.map_err(|error| failed(&path, &error))?;
        }
    }
    container.sync_chunks_dir()?;
    Ok(packs)
}

/// Punches holes where packs hold only dead records and blocks that are pending deletion, if the file system can. The rows must
/// be durable.
pub(crate) fn pack_pages(container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
    let deleted = rows.pending_deletions()?;
    for (number, len) in begin_pack_removal(container)? {
        let mut is_live = vec![false; (len / PAGE_BYTES) as usize];
        rows.visit_rows(None, |local_id, row| {
            let location = PackLocation::of_row(row).filter(|it| it.pack == number);
            if let Some(it) = location.filter(|_| !deleted.contains(&local_id)) {
                let end = (it.end().div_ceil(PAGE_BYTES) as usize).min(is_live.len());
                let first = ((it.record_offset() / PAGE_BYTES) as usize).min(end);
                is_live[first..end].fill(true);
            }
            ControlFlow::Continue(())
        })?;
        let path = pack::path(&container.chunks_dir(), number);
        let file = container.host().open(&path, OpenMode::Write);
        file.and_then(|file| punch_holes(&file, &is_live))
            .map_err(|error| failed(&path, &error))?;
    }
    Ok(())
}

fn punch_holes(file: &File, is_live: &[bool]) -> io::Result<()> {
    let Some(descriptor) = file.descriptor() else { return Ok(()) };
    let (mode, mut offset) = (FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0);
    for pages in is_live.chunk_by(|a, b| a == b) {
        let len = pages.len() as u64 * PAGE_BYTES;
        if !pages[0]
            && let Err(error) = fallocate(descriptor, mode, offset, len)
        {
            tracing::debug!(%error, "failed to punch a hole");
            break;
        }
        offset += len;
    }
    file.sync_all()
}

/// Warns readers, and returns the sizes of the packs whose rows are all known.
fn begin_pack_removal(container: &Container) -> Result<BTreeMap<u32, u64>, StoreError> {
    ensure(!container.accepts_writes(), container.id(), "it is open for writes")?;
    ensure(container.doubt().is_none(), container.id(), "its rows may be missing")?;
    container.volume().open_packs.forget(container.id());
    container.pack_removals.fetch_add(1, Ordering::SeqCst);
    let mut sizes = pack_sizes(container)?;
    if container.newest_pack_in_doubt.load(Ordering::Acquire) {
        sizes.pop_last();
    }
    Ok(sizes)
}

/// Removes what a failed write of the checksum tree has left.
pub(crate) fn unfinished_tree(container: &Container) -> Result<(), StoreError> {
    let _update = container.tree_update.lock();
    let path = crate::scanner::tree::temporary_path(container);
    ignore_missing(container.host().remove_file(&path)).map_err(|error| failed(&path, &error))
}

/// Removes the directory of a container whose creation was interrupted before its descriptor was written.
pub(crate) fn bare_directory(host: &Host, dir: &Path) -> io::Result<()> {
    if !is_bare(host, dir) {
        return Err(io::ErrorKind::DirectoryNotEmpty.into());
    }
    host.remove_dir_all(dir)
}

/// Removes a file or directory below the `tmp` of a volume. It need not exist.
pub(crate) fn scratch(volume: &Volume, path: &Path) -> io::Result<()> {
    if !path.starts_with(volume.scratch_dir()) {
        return Err(io::Error::other(format!("{} is not a temporary file", path.display())));
    }
    let host = &volume.host;
    let removed =
        if host.is_dir(path) { host.remove_dir_all(path) } else { host.remove_file(path) };
    ignore_missing(removed)
}

/// Removes the empty files that hold inodes back on a volume, which need not be open yet.
pub(crate) fn inode_reserve(host: &ozone_host::Host, cluster_dir: &Path) -> io::Result<()> {
    host.remove_dir_all(&cluster_dir.join(crate::volume::INODE_RESERVE))
}

/// Removes the file that holds space back on a volume, which need not be open yet.
pub(crate) fn space_reserve(host: &Host, cluster_dir: &Path) -> io::Result<()> {
    let path = cluster_dir.join(crate::volume::SPACE_RESERVE);
    host.remove_file(&path)?;
    // A journaling file system reuses the space only after a commit.
    host.sync_dir(parent(&path))
}

/// At the start: finishes deletions, and removes archives that were in transit.
pub(crate) fn leftovers(volume: &Volume) {
    let warn = |path: &Path, error: &dyn std::fmt::Display| {
        tracing::warn!(path = %path.display(), %error, "failed to remove temporary files");
    };
    for entry in volume.host.entries(&volume.trash_dir()) {
        let Ok(id) = entry.name().parse().map(ContainerId) else { continue };
        // Rows of that id belong to a newer replica if there is one.
        let has_rows = volume.host.try_exists(&volume.container_dir(id)).is_ok_and(|found| !found);
        if let Err(error) = empty_trash(volume, id, has_rows, &entry.path) {
            warn(&entry.path, &error);
        }
    }
    for entry in
        [volume.copies_dir(), volume.checks_dir()].iter().flat_map(|d| volume.host.entries(d))
    {
        if let Err(error) = scratch(volume, &entry.path) {
            warn(&entry.path, &error);
        }
    }
}

/// Removes the rows of a container that has no directory on this volume, or whose import has not finished.
pub(crate) fn rows(volume: &Volume, id: ContainerId) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    for table in tables::ALL {
        batch.delete_range(table, tables::prefix(id).to_vec(), tables::prefix_end(id).to_vec());
    }
    Ok(volume.database().write(batch, Durability::Synced)?)
}

fn move_to_trash(container: &Container) -> Result<PathBuf, StoreError> {
    if let Some(own) = container.own_database() {
        own.discard();
    }
    container.volume().open_blocks.close_all(container.id());
    container.volume().open_packs.forget(container.id());
    container.volume().deletion_failures.forget(container.id());
    rename_to_trash(container.volume(), container.id(), container.dir())
}

/// The atomic step of every removal of a replica; durable before its rows go.
fn rename_to_trash(volume: &Volume, id: ContainerId, dir: &Path) -> Result<PathBuf, StoreError> {
    let (host, trash) = (&volume.host, volume.trash_dir().join(id.to_string()));
    let rename = || {
        if host.try_exists(dir)? {
            // An earlier replica of this container may not have been removed to the end.
            scratch(volume, &trash)?;
            host.rename(dir, &trash)?;
        }
        ignore_missing(host.sync_dir(parent(dir)))
    };
    volume.persist(rename).map_err(|error| failed(dir, &error))?;
    Ok(trash)
}

fn empty_trash_of(container: &Container, trash: &Path) -> Result<(), StoreError> {
    container.volume().space.add_used(-container.bytes_used().cast_signed());
    empty_trash(container.volume(), container.id(), container.schema() == Schema::Three, trash)
}

/// Removes a deleted replica's rows, then its directory, which makes the next start retry. Data is
/// removed first only if deleting the rows fails, as on a full disk.
fn empty_trash(
    volume: &Volume,
    id: ContainerId,
    has_rows: bool,
    trash: &Path,
) -> Result<(), StoreError> {
    if has_rows {
        rows(volume, id).inspect_err(|_| drop(scratch(volume, &trash.join("chunks"))))?;
    }
    scratch(volume, trash).map_err(|error| failed(trash, &error))
}

/// Whether a file may hold committed data. Interrupted writes leave empty files, and block files that the whole log of a sealed
/// replica has not committed. An interrupted repair leaves block files too; a recorded deletion shows that no rows were lost.
fn has_data(container: &Container) -> bool {
    let has_deleted = container.counters.delete_transaction.load(Ordering::Acquire) > 0;
    let has_all_rows = container.last_log_term().is_some()
        || container.replica_index() > 0 && has_deleted && container.doubt().is_none();
    let host = container.host();
    host.entries(&container.chunks_dir()).iter().any(|entry| {
        let is_empty = host.metadata(&entry.path).is_ok_and(|it| it.len == 0);
        !(is_empty || has_all_rows && crate::scanner::block_of(entry).is_some())
    })
}

/// Whether the block table has blocks, whatever the counters say.
fn has_blocks(container: &Container) -> Result<bool, StoreError> {
    let mut any = container.blocks() > 0;
    container.rows()?.visit_rows(None, |_, _| {
        any = true;
        ControlFlow::Break(())
    })?;
    Ok(any)
}

/// Something beside or between the files of a container that neither Java Ozone nor Ozonide creates.
fn foreign_file(host: &Host, dir: &Path, id: ContainerId) -> Option<PathBuf> {
    let beside = host.entries(dir).into_iter();
    let beside = beside.filter(|entry| !matches!(entry.name(), "metadata" | "chunks"));
    // Descriptor, checksum tree, database, their temporary forms, and what Java puts beside a database.
    let own = [format!("{id}."), format!("{id}-"), "db".to_owned()];
    let between = host.entries(&dir.join("metadata")).into_iter().filter(|entry| {
        !entry.name().ends_with(".tmp") && !own.iter().any(|own| entry.name().starts_with(own))
    });
    beside.chain(between).map(|entry| entry.path).next()
}

/// Stops a removal whose reason does not hold.
fn ensure(holds: bool, id: ContainerId, otherwise: &str) -> Result<(), StoreError> {
    if holds {
        return Ok(());
    }
    tracing::error!(container = %id, reason = otherwise, "a removal failed its safety check; the data are kept");
    let message = format!("rejected a removal in container {id}: {otherwise}");
    Err(StoreError::new(Code::ContainerInternalError, message))
}

fn gone(message: String) -> Presence {
    Presence::Gone(StoreError::new(Code::ContainerNotFound, message))
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn failed(path: &Path, error: &io::Error) -> StoreError {
    StoreError::io(format!("failed to remove {}", path.display()), error)
}
