//! Start-up: every container directory of every disk, and its counters (`ContainerReader`).
//!
//! Nothing is removed here but what a deletion or a copy had begun and not finished. What cannot be used is named in the
//! log and left as it is: a directory without its descriptor, a descriptor that fails its checksum, a schema or layout of
//! a newer version. Data without their rows make a container unhealthy, never empty.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use anyhow::Context;
use hdds_types::ContainerId;
use ozone_db::{Batch, Durability, Range};
use ozone_host::Host;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::container::{Presence, descriptor_path};
use crate::create::is_bare;
use crate::descriptor::Descriptor;

use crate::rows::Rows;
use crate::tables::{self, FINALIZE_BLOCKS};
use crate::{
    ChunkLayout, Container, ContainerStore, ReplicaState, Schema, StoreError, Volume, block,
};

/// Containers that were created here, with their replica index.
type Listed = FxHashMap<ContainerId, Option<u32>>;

/// Loads all disks at the same time. Returns what is there but cannot be used.
pub(crate) fn load(store: &ContainerStore, listed: &Listed) -> Vec<ContainerId> {
    let unusable = Mutex::new(Vec::new());
    let load = |volume: &Arc<Volume>| {
        let loaded = load_volume(store, volume, listed, &unusable);
        let volume = volume.root().display();
        match loaded {
            Ok(containers) => tracing::info!(%volume, containers, "volume loaded"),
            Err(error) => {
                tracing::error!(%volume, %error, "failed to load all containers of a volume")
            }
        }
    };
    in_parallel(store.host(), store.volumes(), load);
    unusable.into_inner()
}

/// Works on all volumes at the same time; in a simulation, on one after the other.
pub(crate) fn in_parallel<V: Sync, T: Send>(
    host: &Host,
    volumes: &[V],
    work: impl Fn(&V) -> T + Sync,
) -> Vec<T> {
    if host.scheduler().is_some() {
        return volumes.iter().map(work).collect();
    }
    std::thread::scope(|scope| {
        let threads: Vec<_> = volumes.iter().map(|volume| scope.spawn(|| work(volume))).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results
            .map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

fn load_volume(
    store: &ContainerStore,
    volume: &Arc<Volume>,
    listed: &Listed,
    unusable: &Mutex<Vec<ContainerId>>,
) -> Result<usize, StoreError> {
    let finalized = finalized_blocks(volume)?;
    let mut count = 0;
    for (id, dir) in container_dirs(volume) {
        match load_container(store, volume, id, &dir) {
            Ok(Some(container)) => {
                if let Some(blocks) = finalized.get(&container.id()) {
                    container.finalized.write().extend(blocks);
                }
                count += 1;
                store.enter(container, listed.get(&id).copied().flatten());
            }
            Ok(None) => {}
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!(dir = %dir.display(), error, "failed to load container; its files are kept");
                unusable.lock().push(id);
            }
        }
    }
    Ok(count)
}

fn container_dirs(volume: &Volume) -> Vec<(ContainerId, PathBuf)> {
    let groups = volume.host.entries(&volume.current_dir());
    let dirs = groups.iter().flat_map(|group| volume.host.entries(&group.path));
    dirs.filter_map(|dir| Some((ContainerId(dir.name().parse().ok()?), dir.path))).collect()
}

/// Loads the container in `dir`. Returns `None` for the remains of an interrupted creation, import
/// or deletion.
fn load_container(
    store: &ContainerStore,
    volume: &Arc<Volume>,
    id: ContainerId,
    dir: &Path,
) -> Result<Option<Container>, anyhow::Error> {
    let (host, path) = (&volume.host, descriptor_path(dir, id));
    let has_descriptor = host.exists(&path);
    if !has_descriptor && is_bare(host, dir) {
        tracing::info!(container = %id, "its creation was interrupted; it is empty");
        return Ok(None);
    }
    anyhow::ensure!(has_descriptor, "{} is missing; restore it from a backup", path.display());
    let mut descriptor = Descriptor::read(host, &path, store.settings.verify_descriptors)?;
    anyhow::ensure!(descriptor.id == id, "the descriptor belongs to container {}", descriptor.id);
    let newer = "from a newer version; start that version, or let SCM replicate the container";
    let layout = ChunkLayout::from_version(descriptor.layout_version)
        .with_context(|| format!("layOutVersion {} is {newer}", descriptor.layout_version))?;
    let schema = Schema::from_version(&descriptor.schema_version)
        .with_context(|| format!("schemaVersion {} is {newer}", descriptor.schema_version))?;
    schema.version().clone_into(&mut descriptor.schema_version);
    let is_copy = descriptor.state == ReplicaState::Recovering;
    if descriptor.is_leftover() {
        tracing::info!(container = %id, state = %descriptor.state, "removing an incomplete or deleted replica");
        store.remove_interrupted(volume, dir, &descriptor, schema)?;
        return Ok(None);
    }
    if is_copy {
        // The reconstruction is not resumed, but its blocks may be the only ones left.
        descriptor.state = ReplicaState::Unhealthy;
        descriptor.write(host, &path)?;
    }
    let form = store.form(volume, id, dir, layout, schema);
    let container =
        Container::new(volume.clone(), dir.to_owned(), descriptor, form, Presence::OnDisk);
    if let Err(error) = load_rows(&container) {
        container.set_doubt(format!("failed to read its block table: {error}"));
    }
    if is_copy
        && container.doubt().is_some()
        && container.rows().and_then(|it| it.any()).is_ok_and(|any| !any)
    {
        tracing::info!(container = %id, "removing a reconstruction that has not committed a block");
        store.discard_unfinished(&container);
        store.witness.removed(id, Durability::Logged)?;
        return Ok(None);
    }
    if let Some(own) = container.own_database() {
        own.close();
    }
    if container.state().takes_writes() {
        host.create_dir_all(&container.chunks_dir())?;
        // Chunks are written before the rows that count them, and a replay finds them there.
        container.counters.bytes_used.fetch_max(container.block_file_bytes()?, Ordering::AcqRel);
    }
    Ok(Some(container))
}

pub(crate) fn load_rows(container: &Container) -> Result<(), StoreError> {
    let rows = container.rows()?;
    load_counters(container, &rows)?;
    container.load_log_end(&rows)?;
    if container.own_database().is_some() {
        container.finalized.write().extend(rows.finalized()?);
    }
    let nothing_counted =
        container.bcsid() == 0 && container.blocks() == 0 && container.bytes_used() == 0;
    if nothing_counted && container.has_files() && !rows.any()? {
        // A replica that never closed may have uncommitted data, unless its database is newer than
        // the data. This version cannot determine whether an erasure-coded replica is needed.
        let is_coded = container.replica_index() > 0 && !container.state().takes_writes();
        if container.state().is_closed() || is_coded || is_younger_than_data(container) {
            let reason = "its block table has no row of it, but there are block files: is the database a new one?";
            container.set_doubt(reason.to_owned());
        }
    }
    Ok(())
}

/// Whether the database was made after the newest data of the container.
fn is_younger_than_data(container: &Container) -> bool {
    let changed =
        |path: &Path| -> Option<SystemTime> { container.host().metadata(path).ok()?.modified };
    let database = match container.own_database() {
        Some(own) => own.path().to_owned(),
        None => {
            let cluster =
                container.volume().current_dir().parent().map(Path::to_owned).unwrap_or_default();
            cluster.join(container.volume().storage_id()).join("container.db")
        }
    };
    let files = container.host().entries(&container.chunks_dir());
    let newest = files.iter().filter_map(|file| changed(&file.path)).max();
    changed(&database.join("IDENTITY")).is_some_and(|made| newest.is_some_and(|data| data < made))
}

fn load_counters(container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
    let counters = &container.counters;
    let bcsid = rows.counter(tables::BCSID)?.unwrap_or(0).max(0);
    counters.bcsid.store(bcsid.cast_unsigned(), Ordering::Release);
    if let Some(sum) = rows.counter(tables::DATA_CHECKSUM)? {
        container.set_data_checksum(sum);
    }
    let deleted = rows.counter(tables::DELETED_CHECKSUM)?.unwrap_or(0);
    counters.deleted_checksum.store(deleted, Ordering::Release);
    let packed = rows.counter(tables::PACKED_BYTES)?.unwrap_or(0);
    counters.packed_bytes.store(packed, Ordering::Release);
    let transaction = rows.counter(tables::DELETE_TRANSACTION)?.unwrap_or(0);
    counters.delete_transaction.store(transaction, Ordering::Release);
    let pending = rows.counter(tables::PENDING_DELETE_COUNT)?;
    let bytes = rows.counter(tables::PENDING_DELETE_BYTES)?;
    let (counted, counted_bytes) = match (pending, bytes) {
        (Some(pending), Some(bytes)) => (pending, bytes),
        _ if transaction == 0 => (0, 0),
        // Older versions count the blocks only, or nothing.
        _ => {
            let (blocks, listed) = count_deletions(rows)?;
            (pending.unwrap_or(blocks), bytes.unwrap_or(listed))
        }
    };
    counters.pending_deletes.store(counted, Ordering::Release);
    counters.pending_delete_bytes.store(counted_bytes, Ordering::Release);
    match (rows.counter(tables::BLOCK_COUNT)?, rows.counter(tables::BYTES_USED)?) {
        (Some(blocks), Some(used)) if blocks >= 0 && used >= 0 => {
            counters.blocks.store(blocks, Ordering::Release);
            counters.bytes_used.store(used.cast_unsigned(), Ordering::Release);
        }
        _ => recount(container, rows)?,
    }
    Ok(())
}

/// Blocks that wait for their removal, and their bytes.
fn count_deletions(rows: &Rows<'_>) -> Result<(i64, i64), StoreError> {
    let (mut blocks, mut bytes) = (0_i64, 0_i64);
    for deletion in rows.deletions(usize::MAX)? {
        blocks += i64::try_from(deletion.blocks.len()).unwrap_or(i64::MAX);
        bytes = bytes.saturating_add(deletion.bytes.unwrap_or(0));
    }
    Ok((blocks, bytes))
}

/// Recounts a container's blocks and bytes when its counters are missing or invalid, and stores the
/// result.
fn recount(container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
    let (mut blocks, mut used) = (0_i64, 0_i64);
    rows.visit_blocks(None, |_, data| {
        if let Ok(data) = data {
            blocks += 1;
            used = used.saturating_add(block::sum(&data.chunks));
        }
        ControlFlow::Continue(())
    })?;
    if rows.keys.schema == Schema::One {
        // Schema 1 stores blocks pending deletion under separate keys, and they still count.
        for local_id in rows.deletions(usize::MAX)?.into_iter().flat_map(|d| d.blocks) {
            if let Some(data) = rows.doomed_block(local_id)? {
                blocks += 1;
                used = used.saturating_add(block::sum(&data.chunks));
            }
        }
    }
    container.counters.blocks.store(blocks, Ordering::Release);
    container.counters.bytes_used.store(used.max(0).cast_unsigned(), Ordering::Release);
    if blocks == 0 {
        return Ok(());
    }
    let mut batch = Batch::default();
    rows.put_counter(&mut batch, tables::BLOCK_COUNT, blocks);
    rows.put_counter(&mut batch, tables::BYTES_USED, used);
    rows.database.write(batch, Durability::Logged)
}

type Finalized = FxHashMap<ContainerId, FxHashSet<i64>>;

fn finalized_blocks(volume: &Volume) -> Result<Finalized, StoreError> {
    let mut finalized = Finalized::default();
    volume.database().visit(FINALIZE_BLOCKS, Range::ALL, &mut |key, _| {
        if let (Some(container), Some(local_id)) =
            (tables::container_of(key), tables::number_of(key))
        {
            finalized.entry(container).or_default().insert(local_id);
        }
        ControlFlow::Continue(())
    })?;
    Ok(finalized)
}
