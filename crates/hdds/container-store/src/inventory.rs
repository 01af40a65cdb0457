//! What a replica really holds: its blocks, each compared with the length of its file. No data is read.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use hdds_proto::datanode::{BlockData, DatanodeBlockId};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::block::stored_block;
use crate::file_ages::FileAges;
use crate::rows::{Rows, UNCOMMITTED_TRANSACTION};
use crate::tables::DELETE_TXNS;

use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError, pack};

/// Block files without a row that one inventory reports at most.
const UNLISTED_MAX: usize = 100_000;

/// A block of a replica.
#[derive(Clone, Copy, PartialEq, Debug)]
#[non_exhaustive]
pub struct InventoryBlock {
    /// The block's id, with its BCSID and replica index.
    pub id: DatanodeBlockId,
    /// Bytes that are committed.
    pub committed: u64,
    /// How many of the committed bytes the block's files hold.
    pub stored: u64,
    /// Time since its files last changed; `None` without a file.
    pub age: Option<Duration>,
    /// The block's deletion is recorded but not carried out yet.
    pub is_pending_deletion: bool,
    /// The block has a file but no row in the block table.
    pub is_unlisted: bool,
    /// The block belongs to the archive of an OM service.
    pub is_archive: bool,
}

/// Length and age of a file; the default stands for one that is absent.
#[derive(Clone, Copy, Default)]
struct FileFacts {
    bytes: u64,
    age: Option<Duration>,
}

/// The state for building one page of an inventory.
struct Inventory<'a> {
    container: &'a Container,
    ages: &'a FileAges,
    rows: Rows<'a>,
    pending: FxHashSet<i64>,
    packs: FxHashMap<u32, FileFacts>,
}

impl ContainerStore {
    /// Up to `count` blocks in key order from `start` on. The first page begins with the files that have no row.
    ///
    /// # Errors
    /// Those of [`Self::list_blocks`]; a file or the directory cannot be examined.
    pub fn inventory(
        &self,
        container: &Container,
        start: Option<i64>,
        count: usize,
    ) -> Result<Vec<InventoryBlock>, StoreError> {
        let rows = container.rows()?;
        // Before the rows: a block that is removed meanwhile loses its file first, and must not look corrupt.
        let mut pending = rows.pending_deletions()?;
        let uncommitted =
            if start.is_none() { container.uncommitted_blocks()? } else { Vec::new() };
        if rows.has(DELETE_TXNS, UNCOMMITTED_TRANSACTION)? {
            pending.extend(&uncommitted);
        }
        let listed = self.list_blocks(container, start, count)?;
        let (ages, packs) = (&self.file_ages, FxHashMap::default());
        let mut inventory = Inventory { container, ages, rows, pending, packs };
        let mut blocks = Vec::with_capacity(listed.len());
        if start.is_none() {
            for local_id in uncommitted.into_iter().take(UNLISTED_MAX) {
                let container_id = container.id().0.cast_signed();
                let block_id = DatanodeBlockId { container_id, local_id, ..Default::default() };
                let block = stored_block(&inventory.rows, local_id)?;
                let block = block.unwrap_or_else(|| BlockData { block_id, ..Default::default() });
                let block = InventoryBlock { is_unlisted: true, ..inventory.examine(&block)? };
                blocks.extend(block.age.is_some().then_some(block));
            }
        }
        for block in &listed {
            blocks.push(inventory.examine(block)?);
        }
        Ok(blocks)
    }
}

impl Inventory<'_> {
    fn examine(&mut self, block: &BlockData) -> Result<InventoryBlock, StoreError> {
        let local_id = block.block_id.local_id;
        let committed = block.chunks.iter().fold(0_u64, |sum, chunk| sum.saturating_add(chunk.len));
        let file = match self.container.layout() {
            ChunkLayout::FilePerChunk => self.chunk_files(block)?,
            ChunkLayout::FilePerBlock => self.facts(&self.container.block_path(local_id))?,
            ChunkLayout::Packed => match self.packed(local_id)? {
                file if file.bytes >= committed => file,
                // A sweep or a repack may have moved the data since the row was read.
                _ => self.packed(local_id)?,
            },
        };
        Ok(InventoryBlock {
            id: block.block_id,
            committed,
            stored: file.bytes.min(committed),
            age: file.age,
            is_pending_deletion: self.pending.contains(&local_id),
            is_unlisted: false,
            is_archive: block.metadata.iter().any(|it| it.key == hdds_types::archive::SERVICE_KEY),
        })
    }

    /// The part of a pack from the block's data on, or the block's own file.
    fn packed(&mut self, local_id: i64) -> Result<FileFacts, StoreError> {
        let Some(location) = self.rows.location(local_id)? else {
            return self.facts(&self.container.block_path(local_id));
        };
        let end = location.end();
        let pack = match self.packs.get(&location.pack).filter(|known| known.bytes >= end) {
            Some(known) => *known,
            None => self.facts(&pack::path(&self.container.chunks_dir(), location.pack))?,
        };
        self.packs.insert(location.pack, pack);
        Ok(FileFacts { bytes: pack.bytes.saturating_sub(location.offset), ..pack })
    }

    /// The chunk files up to the first that is short, taken together.
    fn chunk_files(&self, block: &BlockData) -> Result<FileFacts, StoreError> {
        let mut whole = FileFacts::default();
        for chunk in &block.chunks {
            let file = self.facts(&self.container.chunk_path(&chunk.chunk_name)?)?;
            whole.bytes = whole.bytes.saturating_add(file.bytes.min(chunk.len));
            whole.age = whole.age.into_iter().chain(file.age).min();
            if file.bytes < chunk.len {
                break;
            }
        }
        Ok(whole)
    }

    fn facts(&self, path: &Path) -> Result<FileFacts, StoreError> {
        let metadata = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FileFacts::default());
            }
            metadata => metadata.map_err(|error| failed(path, &error))?,
        };
        // The time of the inode's last change, rounded up: unlike the modification time, no import or tool can backdate it.
        let changed = u64::try_from(metadata.ctime()).unwrap_or(u64::MAX).saturating_add(1);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Ok(FileFacts {
            bytes: metadata.len(),
            age: Some(self.ages.of(changed, now, Instant::now())),
        })
    }
}

fn failed(path: &Path, error: &io::Error) -> StoreError {
    StoreError::new(Code::IoException, format!("failed to examine {}: {error}", path.display()))
}
