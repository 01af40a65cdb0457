//! Data and metadata scans of a replica, and updates of its checksum tree.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use hdds_proto::datanode::{BlockData, ChunkInfo, ChunkMerkleTree, ContainerMerkleTree};
use ozone_db::{Batch, Durability};
use rustc_hash::FxHashSet;

use super::cells::index_fault;
use super::tree::{self, Tree};
use crate::descriptor::Descriptor;
use crate::{ChunkWrite, Code, Container, ContainerStore, ReplicaState, StoreError, tables};

/// Blocks whose rows are fetched at once.
const BLOCKS_PER_PAGE: usize = 500;
/// Maximum number of faults listed in a scan's result.
const FAULTS_NAMED_MAX: usize = 5;

/// How a scan ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scanned {
    /// The scan found no missing or corrupt data.
    Sound,
    /// Data is missing or corrupt; the text describes the faults.
    Corrupt(String),
    /// The scan was cancelled before it finished.
    Stopped,
}

/// What a scan has found so far.
#[derive(Default)]
struct Finds {
    tree: Tree,
    faults: Vec<String>,
    /// The blocks whose deletion was pending when the scan last looked.
    deleted: Option<FxHashSet<i64>>,
}

impl Finds {
    /// Lists the pending deletions again only if the replica would otherwise get its first fault.
    fn is_being_deleted(
        &mut self,
        container: &Container,
        local_id: i64,
    ) -> Result<bool, StoreError> {
        let deleted = match self.deleted.take() {
            Some(known) if known.contains(&local_id) || !self.faults.is_empty() => known,
            _ => container.rows()?.pending_deletions()?,
        };
        Ok(self.deleted.insert(deleted).contains(&local_id))
    }
}

/// The checksums as the rows have them; no data are read.
fn tree_of_rows(container: &Container) -> Result<Tree, StoreError> {
    let mut tree = Tree::default();
    container.rows()?.visit_blocks(None, |local_id, block| {
        if let Ok(block) = block {
            tree.put(local_id, tree::stored(&block));
        }
        ControlFlow::Continue(())
    })?;
    Ok(tree)
}

impl ContainerStore {
    /// Reads every block of a replica and verifies its checksums; a corrupt replica becomes
    /// UNHEALTHY. `pace` gets the size of each chunk, may sleep, and returns whether to continue.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// I/O failed; the data may still be intact.
    pub fn scan_data(
        &self,
        container: &Arc<Container>,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<Scanned, StoreError> {
        let (mut finds, mut next) = (Finds::default(), None);
        loop {
            let mut page = Vec::with_capacity(BLOCKS_PER_PAGE);
            container.rows()?.visit_blocks(next, |local_id, block| {
                if Some(local_id) != next {
                    page.push((local_id, block));
                }
                let is_full = page.len() == BLOCKS_PER_PAGE;
                if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            let Some((last, _)) = page.last() else { break };
            next = Some(*last);
            for (local_id, block) in page {
                match block {
                    Ok(block) => {
                        if !self.scan_block(container, &block, pace, &mut finds)? {
                            return Ok(Scanned::Stopped);
                        }
                    }
                    Err(error) => finds.faults.push(format!("block {local_id}: {error}")),
                }
            }
        }
        if container.state() == ReplicaState::Deleted {
            return Ok(Scanned::Stopped);
        }
        self.conclude(container, finds)
    }

    /// Verifies one block and adds it to the tree. Returns `false` if `pace` cancelled the scan.
    fn scan_block(
        &self,
        container: &Container,
        block: &BlockData,
        pace: &dyn Fn(u64) -> bool,
        finds: &mut Finds,
    ) -> Result<bool, StoreError> {
        let local_id = block.block_id.local_id;
        finds.faults.extend(index_fault(container, block));
        let mut chunks = Vec::with_capacity(block.chunks.len());
        for info in &block.chunks {
            if !pace(info.len) {
                return Ok(false);
            }
            let _content = container.content.read();
            if !container.rows()?.has(tables::BLOCK_DATA, local_id)? {
                // The block was deleted during the scan.
                return Ok(true);
            }
            let chunk = ChunkWrite { local_id, info: info.clone(), data: Bytes::new() };
            match self.read_chunk_verified(container, &chunk) {
                Ok(_) => chunks.push(tree::chunk(info, None)),
                Err(error) if is_corruption(&error) => {
                    // A power cut may have come between the removal of its file and that of its row.
                    if finds.is_being_deleted(container, local_id)? {
                        chunks = tree::stored(block);
                        break;
                    }
                    finds.faults.push(error.message);
                    chunks.push(self.as_it_is(container, local_id, info));
                }
                Err(error) => return Err(error),
            }
        }
        finds.tree.put(local_id, chunks);
        Ok(true)
    }

    /// Builds the tree node of a corrupt chunk from its actual bytes. A missing chunk gets a node
    /// too, so that a reconciling peer sees that it exists.
    fn as_it_is(&self, container: &Container, local_id: i64, info: &ChunkInfo) -> ChunkMerkleTree {
        let data = self.read_chunk(container, local_id, info.offset, info.len).unwrap_or_default();
        let stored = &info.checksum_data;
        let algorithm = Algorithm::from(stored.r#type());
        let actual = chunk_checksum::compute(algorithm, stored.bytes_per_checksum, &data);
        tree::chunk(info, Some(&actual))
    }

    fn conclude(&self, container: &Arc<Container>, finds: Finds) -> Result<Scanned, StoreError> {
        let Finds { tree, faults, .. } = finds;
        self.replace_tree(container, tree)?;
        self.note_scan(container)?;
        if faults.is_empty() {
            self.correct_bytes_used(container)?;
            self.changed(container);
            return Ok(Scanned::Sound);
        }
        let more = faults.len().saturating_sub(FAULTS_NAMED_MAX);
        let mut text = faults[..faults.len().min(FAULTS_NAMED_MAX)].join("; ");
        if more > 0 {
            text.push_str(&format!("; and {more} more"));
        }
        self.mark_unhealthy(container, &text)?;
        Ok(Scanned::Corrupt(text))
    }

    /// Releases up to data format 2 did not count chunks that a replay found in their files.
    pub(super) fn correct_bytes_used(&self, container: &Container) -> Result<(), StoreError> {
        let _content = container.content.read();
        let Some(recount) = container.recount()? else { return Ok(()) };
        if recount.bytes == container.bytes_used() || container.accepts_writes() {
            return Ok(());
        }
        let (rows, mut batch) = (container.rows()?, Batch::default());
        rows.put_counter(&mut batch, tables::BYTES_USED, recount.bytes.cast_signed());
        rows.database.write(batch, Durability::Logged)?;
        container.set_bytes_used(recount.bytes);
        Ok(())
    }

    /// Builds and saves the checksum tree from the rows, without reading data, so that replicas can
    /// be compared right after closing.
    ///
    /// # Errors
    /// I/O failed.
    pub fn plant_tree(
        &self,
        container: &Arc<Container>,
    ) -> Result<ContainerMerkleTree, StoreError> {
        let tree = self.replace_tree(container, tree_of_rows(container)?)?;
        self.changed(container);
        Ok(tree)
    }

    /// Writes a new tree, which keeps the deleted blocks of the old one.
    fn replace_tree(
        &self,
        container: &Container,
        mut tree: Tree,
    ) -> Result<ContainerMerkleTree, StoreError> {
        let _update = container.tree_update.lock();
        if let Some(before) = tree::read(container) {
            tree.keep_buried(&before);
        }
        let tree = tree.finish();
        self.save_tree(container, tree.clone())?;
        Ok(tree)
    }

    /// Writes the checksum tree and stores its checksums in the counters. The caller holds
    /// `tree_update`.
    pub(crate) fn save_tree(
        &self,
        container: &Container,
        tree: ContainerMerkleTree,
    ) -> Result<(), StoreError> {
        let (sum, deleted) = (tree.data_checksum.unwrap_or(0), tree::deleted_checksum(&tree));
        let failed = |error: io::Error| {
            StoreError::io(
                format!("failed to write the checksum tree of container {}", container.id()),
                &error,
            )
        };
        tree::write(container, tree).map_err(failed)?;
        let rows = container.rows()?;
        let mut batch = Batch::default();
        rows.put_counter(&mut batch, tables::DATA_CHECKSUM, sum);
        rows.put_counter(&mut batch, tables::DELETED_CHECKSUM, deleted);
        rows.database.write(batch, Durability::Logged)?;
        container.set_data_checksum(sum);
        container.counters.deleted_checksum.store(deleted, Ordering::Release);
        Ok(())
    }

    /// Marks blocks as deleted in the checksum tree. Each pair is a local id and the checksum that
    /// the tree keeps.
    pub(crate) fn bury(
        &self,
        container: &Container,
        blocks: &[(i64, i64)],
    ) -> Result<(), StoreError> {
        let _update = container.tree_update.lock();
        let mut tree = match tree::read(container) {
            Some(before) if container.data_checksum().is_some() => Tree::of(&before),
            before => {
                let mut tree = tree_of_rows(container)?;
                before.inspect(|before| tree.keep_buried(before));
                tree
            }
        };
        for (local_id, sum) in blocks {
            // Prefer the checksum that a scan computed to the one from the row.
            let sum = tree.sum_of(*local_id).unwrap_or(*sum);
            tree.bury(*local_id, sum);
        }
        self.save_tree(container, tree.finish())
    }

    fn note_scan(&self, container: &Container) -> Result<(), StoreError> {
        let mut descriptor = container.descriptor.lock();
        descriptor.data_scan_timestamp = Some(container.host().wall_millis());
        container.write_descriptor(&descriptor)
    }

    /// Checks that a replica could be loaded again, without reading its data. A corrupt descriptor
    /// is rewritten from memory.
    ///
    /// # Errors
    /// I/O failed.
    pub fn scan_metadata(&self, container: &Arc<Container>) -> Result<Scanned, StoreError> {
        let path = container.descriptor_path();
        let descriptor = container.descriptor.lock();
        if !container.is_on_disk() || container.state() == crate::ReplicaState::Deleted {
            return Ok(Scanned::Sound);
        }
        let is_same = Descriptor::read(container.host(), &path, self.settings.verify_descriptors)
            .is_ok_and(|read| read.id == descriptor.id && read.state == descriptor.state);
        if !is_same {
            tracing::warn!(path = %path.display(), "rebuilding a corrupt container descriptor");
            container.write_descriptor(&descriptor).inspect_err(|_| {
                container.volume().check();
            })?;
        }
        drop(descriptor);
        container.rows()?.counter(tables::BCSID)?;
        if container.blocks() > 0 && !container.host().is_dir(&container.chunks_dir()) {
            let text = format!("{} is missing", container.chunks_dir().display());
            self.mark_unhealthy(container, &text)?;
            return Ok(Scanned::Corrupt(text));
        }
        Ok(Scanned::Sound)
    }
}

/// Whether a read failed because data are corrupt or missing, and not because of the disk.
pub fn is_corruption(error: &StoreError) -> bool {
    matches!(error.code, Code::ChecksumMismatch | Code::UnableToFindChunk)
}
