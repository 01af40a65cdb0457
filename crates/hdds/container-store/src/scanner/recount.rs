//! Compares the rows of a container with the sizes of its files. That costs little, and finds what a power cut has truncated.

use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ozone_host::{Entry, Kind};
use rustc_hash::FxHashMap;

use crate::pack::{self, PackLocation};
use crate::rows::decode;
use crate::tables::{BLOCK_DATA, LAST_CHUNK_INFO};
use crate::{ChunkLayout, ChunkWrite, Container, ContainerStore, StoreError};

/// The result of comparing a container's rows with its file sizes.
pub(crate) struct Recount {
    /// Bytes in block files and in packed blocks.
    pub bytes: u64,
    /// The first block whose data are missing.
    pub truncated: Option<i64>,
}

/// The sizes of the files of a container.
#[derive(Default)]
struct Sizes {
    blocks: FxHashMap<i64, u64>,
    packs: FxHashMap<u32, u64>,
}

/// Parses the local id from the name of a block file.
pub(crate) fn block_of(entry: &Entry) -> Option<i64> {
    entry.name().strip_suffix(".block")?.parse().ok()
}

impl Container {
    fn file_sizes(&self) -> Result<Sizes, StoreError> {
        let (host, chunks, mut sizes) = (self.host(), self.chunks_dir(), Sizes::default());
        let failed = |error| StoreError::io(format!("failed to list {}", chunks.display()), &error);
        let entries = match host.read_dir(&chunks) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(failed)?,
        };
        for entry in entries.iter().filter(|entry| entry.kind != Kind::Directory) {
            let len = host.metadata(&entry.path).map_err(failed)?.len;
            sizes.blocks.extend(block_of(entry).map(|local_id| (local_id, len)));
            sizes.packs.extend(pack::number_of(&entry.path).map(|number| (number, len)));
        }
        Ok(sizes)
    }

    /// Bytes in block files, committed or not.
    pub(crate) fn block_file_bytes(&self) -> Result<u64, StoreError> {
        Ok(self.file_sizes()?.blocks.values().sum())
    }

    /// The blocks that have a file and no row.
    pub(crate) fn uncommitted_blocks(&self) -> Result<Vec<i64>, StoreError> {
        let (rows, mut uncommitted) = (self.rows()?, Vec::new());
        for entry in self.host().entries(&self.chunks_dir()) {
            if let Some(local_id) = block_of(&entry)
                && !rows.has(BLOCK_DATA, local_id)?
                && !rows.has(LAST_CHUNK_INFO, local_id)?
            {
                uncommitted.push(local_id);
            }
        }
        Ok(uncommitted)
    }

    /// Whether its packs are smaller than the records that its rows place in them.
    pub(crate) fn packs_are_truncated(&self) -> Result<bool, StoreError> {
        let counted = self.counters.packed_bytes.load(Ordering::Acquire).unsigned_abs();
        let is_packed = self.layout() == ChunkLayout::Packed;
        Ok(is_packed && self.file_sizes()?.packs.values().sum::<u64>() < counted)
    }

    /// Compares the rows with the file sizes. Returns `None` for the FILE_PER_CHUNK layout.
    pub(crate) fn recount(&self) -> Result<Option<Recount>, StoreError> {
        if self.layout() == ChunkLayout::FilePerChunk {
            return Ok(None);
        }
        let (sizes, rows) = (self.file_sizes()?, self.rows()?);
        let (is_packed, deleted) =
            (self.layout() == ChunkLayout::Packed, rows.pending_deletions()?);
        let mut recount = Recount { bytes: sizes.blocks.values().sum(), truncated: None };
        rows.visit_rows(None, |local_id, row| {
            let (end, size) = match PackLocation::of_row(row).filter(|_| is_packed) {
                Some(location) => {
                    if !sizes.blocks.contains_key(&local_id) {
                        recount.bytes += location.size.unsigned_abs();
                    }
                    (location.end(), sizes.packs.get(&location.pack))
                }
                None => {
                    let chunks = decode(BLOCK_DATA, row).map(|it| it.chunks).unwrap_or_default();
                    let ends = chunks.iter().map(|chunk| chunk.offset.saturating_add(chunk.len));
                    (ends.max().unwrap_or(0), sizes.blocks.get(&local_id))
                }
            };
            if size.copied().unwrap_or(0) < end && !deleted.contains(&local_id) {
                recount.truncated.get_or_insert(local_id);
            }
            ControlFlow::Continue(())
        })?;
        Ok(Some(recount))
    }
}

impl ContainerStore {
    /// Reads every committed chunk and verifies its checksums. Blocks that wait for their deletion may be gone already.
    pub(crate) fn verify_blocks(&self, container: &Container) -> Result<(), StoreError> {
        self.verify_blocks_while(container, &|| Ok(()))
    }

    /// As [`Self::verify_blocks`], but stops at an error of `may_go_on`, which it calls before each block.
    pub(crate) fn verify_blocks_while(
        &self,
        container: &Container,
        may_go_on: &dyn Fn() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (rows, mut verified) = (container.rows()?, Ok(()));
        let deleted = rows.pending_deletions()?;
        rows.visit_blocks(None, |local_id, block| {
            if !deleted.contains(&local_id) {
                verified = may_go_on().and(block).and_then(|block| {
                    block.chunks.into_iter().try_for_each(|info| {
                        let chunk = ChunkWrite { local_id, info, data: Bytes::new() };
                        self.read_chunk_verified(container, &chunk).map(drop)
                    })
                });
            }
            if verified.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        verified
    }
}
