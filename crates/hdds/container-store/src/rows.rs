//! The rows of one container, whichever schema it has and wherever they are.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use hdds_proto::datanode::BlockData;
use hdds_proto::hdds::DeletedBlocksTransaction;
use ozone_db::{Batch, Durability, Range, Store};
use prost::Message;
use rustc_hash::FxHashSet;

use crate::own_database::OwnDatabase;
use crate::schema::Keys;
use crate::tables::{self, BLOCK_DATA, DELETE_TXNS, FINALIZE_BLOCKS, LAST_CHUNK_INFO, METADATA};
use crate::{Code, Schema, StoreError};

/// Rows of a container. Its database stays open as long as this is held.
#[derive(Clone)]
pub(crate) struct Rows<'a> {
    pub(crate) database: Database<'a>,
    pub(crate) keys: Keys,
}

/// An open database.
#[derive(Clone)]
pub(crate) enum Database<'a> {
    /// The volume's database, shared by all its containers (schema 3).
    Shared(&'a dyn Store),
    /// The container's own database (schemas 1 and 2).
    Own(Arc<dyn Store>, &'a OwnDatabase),
}

/// Blocks that are removed together.
#[derive(Debug)]
pub(crate) struct Deletion {
    /// The transaction; schema 1 notes blocks one by one.
    pub transaction: Option<i64>,
    /// The local ids of the blocks to delete.
    pub blocks: Vec<i64>,
    /// The bytes that were counted as pending deletion; `None` means the actual size of the blocks.
    pub bytes: Option<i64>,
}

/// The id of the transaction that a replica makes itself when it is closed, of block files that no commit followed.
pub(crate) const UNCOMMITTED_TRANSACTION: i64 = i64::MIN;

impl Deletion {
    /// Whether this deletion removes only uncommitted files. A block that has been committed since
    /// is kept.
    pub fn is_of_uncommitted(&self) -> bool {
        self.transaction == Some(UNCOMMITTED_TRANSACTION)
    }
}

impl Database<'_> {
    fn store(&self) -> &dyn Store {
        match self {
            Self::Shared(store) => *store,
            Self::Own(store, _) => store.as_ref(),
        }
    }

    /// Writes all edits or none.
    pub(crate) fn write(&self, batch: Batch, durability: Durability) -> Result<(), StoreError> {
        match self {
            Self::Shared(store) => Ok(store.write(batch, durability)?),
            Self::Own(store, own) => own.write(store.as_ref(), batch, durability),
        }
    }
}

impl Rows<'_> {
    /// A block as its table has it, without the chunk that is still partial.
    pub(crate) fn block(&self, local_id: i64) -> Result<Option<BlockData>, StoreError> {
        self.data(BLOCK_DATA, local_id)
    }

    /// The partial last chunk of a block.
    pub(crate) fn last_chunk(&self, local_id: i64) -> Result<Option<BlockData>, StoreError> {
        self.data(LAST_CHUNK_INFO, local_id)
    }

    fn data(&self, table: &'static str, number: i64) -> Result<Option<BlockData>, StoreError> {
        self.raw(table, number)?.map(|value| decode(table, &value)).transpose()
    }

    /// A row as it is stored.
    pub(crate) fn raw(
        &self,
        table: &'static str,
        number: i64,
    ) -> Result<Option<Bytes>, StoreError> {
        let Some(at) = self.keys.table(table) else { return Ok(None) };
        Ok(self.database.store().get(at, &self.keys.number(table, number))?)
    }

    /// Whether the table has a row.
    pub(crate) fn has(&self, table: &'static str, number: i64) -> Result<bool, StoreError> {
        let Some(at) = self.keys.table(table) else { return Ok(false) };
        Ok(self.database.store().get(at, &self.keys.number(table, number))?.is_some())
    }

    /// Reads one of the container's counters from the metadata table.
    pub(crate) fn counter(&self, name: &'static str) -> Result<Option<i64>, StoreError> {
        let Some(at) = self.keys.table(METADATA) else { return Ok(None) };
        let value = self.database.store().get(at, &self.keys.counter(name))?;
        Ok(value.and_then(|bytes| bytes.first_chunk::<8>().map(|b| i64::from_be_bytes(*b))))
    }

    /// Adds an update of one of the container's counters to `batch`.
    pub(crate) fn put_counter(&self, batch: &mut Batch, name: &'static str, value: i64) {
        if let Some(at) = self.keys.table(METADATA) {
            batch.put(at, self.keys.counter(name), tables::counter(value));
        }
    }

    /// Inserts or replaces a row; schemas without the table have no such rows.
    pub(crate) fn put(
        &self,
        batch: &mut Batch,
        table: &'static str,
        number: i64,
        value: impl Into<Bytes>,
    ) {
        if let Some(at) = self.keys.table(table) {
            batch.put(at, self.keys.number(table, number), value);
        }
    }

    /// Adds the removal of a row to `batch`.
    pub(crate) fn delete(&self, batch: &mut Batch, table: &'static str, number: i64) {
        if let Some(at) = self.keys.table(table) {
            batch.delete(at, self.keys.number(table, number));
        }
    }

    /// Visits the decoded blocks in key order, from `start` on.
    pub(crate) fn visit_blocks(
        &self,
        start: Option<i64>,
        mut visit: impl FnMut(i64, Result<BlockData, StoreError>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.visit_rows(start, |local_id, row| visit(local_id, decode(BLOCK_DATA, row)))
    }

    /// Visits the encoded block rows in key order, from `start` on.
    pub(crate) fn visit_rows(
        &self,
        start: Option<i64>,
        mut visit: impl FnMut(i64, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let from = start.map(|start| self.keys.number(BLOCK_DATA, start));
        self.visit(BLOCK_DATA, from, &mut |key, value| match self.keys.block_of(key) {
            Some(local_id) => visit(local_id, value),
            None => ControlFlow::Continue(()),
        })
    }

    /// Returns the finalized blocks in schemas 1 and 2. In schema 3 they are read once for the
    /// whole volume.
    pub(crate) fn finalized(&self) -> Result<Vec<i64>, StoreError> {
        let mut blocks = Vec::new();
        self.visit(FINALIZE_BLOCKS, None, &mut |key, _| {
            blocks.extend(self.keys.block_of(key));
            ControlFlow::Continue(())
        })?;
        Ok(blocks)
    }

    /// Writes the rows of a table to a file.
    pub(crate) fn export(&self, table: &'static str, file: &Path) -> Result<(), StoreError> {
        let Some(at) = self.keys.table(table) else { return Ok(()) };
        let exported = self
            .keys
            .range(None, |range: Range<'_>| self.database.store().export_rows(at, range, file));
        Ok(exported?)
    }

    /// Copies the database, which is the container's own.
    pub(crate) fn copy_database(&self, target: &Path) -> Result<(), StoreError> {
        Ok(self.database.store().checkpoint(target)?)
    }

    /// Whether there is any row of the container.
    pub(crate) fn any(&self) -> Result<bool, StoreError> {
        let mut any = false;
        for table in [METADATA, BLOCK_DATA, LAST_CHUNK_INFO, DELETE_TXNS] {
            self.visit(table, None, &mut |_, _| {
                any = true;
                ControlFlow::Break(())
            })?;
        }
        Ok(any)
    }

    pub(crate) fn visit(
        &self,
        table: &'static str,
        from: Option<Bytes>,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let Some(at) = self.keys.table(table) else { return Ok(()) };
        let visited = self.keys.range(from.as_deref(), |range: Range<'_>| {
            self.database.store().visit(at, range, visitor)
        });
        Ok(visited?)
    }

    /// Notes a transaction and returns how many blocks wait because of it. In schema 1 the rows of its blocks move
    /// behind another key; those without a row go to `unreferenced`.
    pub(crate) fn note_deletion(
        &self,
        batch: &mut Batch,
        transaction: &DeletedBlocksTransaction,
        mut unreferenced: impl FnMut(i64),
    ) -> Result<usize, StoreError> {
        if self.keys.schema != Schema::One {
            self.put(batch, DELETE_TXNS, transaction.tx_id, transaction.encode_to_vec());
            return Ok(transaction.local_id.len());
        }
        let mut noted = 0;
        for local_id in &transaction.local_id {
            match (self.block(*local_id)?, self.keys.table(BLOCK_DATA)) {
                (Some(block), Some(at)) => {
                    batch.put(at, Keys::deleting(*local_id), block.encode_to_vec());
                    self.delete(batch, BLOCK_DATA, *local_id);
                    noted += 1;
                }
                _ => unreferenced(*local_id),
            }
        }
        Ok(noted)
    }

    /// What waits for its removal, oldest first: transactions, or in schema 1 up to `max` blocks at once.
    pub(crate) fn deletions(&self, max: usize) -> Result<Vec<Deletion>, StoreError> {
        if self.keys.schema == Schema::One {
            let mut blocks = Vec::new();
            let from = Some(Bytes::from_static(b"#deleting#"));
            self.visit(BLOCK_DATA, from, &mut |key, _| match Keys::deleting_block_of(key) {
                Some(local_id) if blocks.len() < max => {
                    blocks.push(local_id);
                    ControlFlow::Continue(())
                }
                _ => ControlFlow::Break(()),
            })?;
            let one = Deletion { transaction: None, blocks, bytes: None };
            return Ok(if one.blocks.is_empty() { Vec::new() } else { vec![one] });
        }
        let (mut deletions, mut failed) = (Vec::new(), None);
        self.visit(DELETE_TXNS, None, &mut |_, value| {
            match DeletedBlocksTransaction::decode(value) {
                Ok(transaction) => deletions.push(Deletion {
                    transaction: Some(transaction.tx_id),
                    bytes: Some(transaction.total_size_per_replica.unwrap_or(0).cast_signed()),
                    blocks: transaction.local_id,
                }),
                Err(error) => failed = Some(error),
            }
            if failed.is_some() || deletions.len() == max {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        match failed {
            None => Ok(deletions),
            Some(error) => Err(malformed(DELETE_TXNS, &error)),
        }
    }

    /// All blocks that wait for their deletion. Their files go before their rows.
    pub(crate) fn pending_deletions(&self) -> Result<FxHashSet<i64>, StoreError> {
        let deletions = self.deletions(usize::MAX)?.into_iter();
        Ok(deletions.filter(|it| !it.is_of_uncommitted()).flat_map(|it| it.blocks).collect())
    }

    /// A block that waits for its removal.
    pub(crate) fn doomed_block(&self, local_id: i64) -> Result<Option<BlockData>, StoreError> {
        match (self.keys.schema, self.keys.table(BLOCK_DATA)) {
            (Schema::One, Some(at)) => {
                let row = self.database.store().get(at, &Keys::deleting(local_id))?;
                row.map(|value| decode(BLOCK_DATA, &value)).transpose()
            }
            _ => self.block(local_id),
        }
    }

    /// Removes the rows of blocks whose files are gone, and of the transaction that listed them.
    pub(crate) fn forget(&self, batch: &mut Batch, deletion: &Deletion) {
        for local_id in deletion.blocks.iter().filter(|_| !deletion.is_of_uncommitted()) {
            if let (Schema::One, Some(at)) = (self.keys.schema, self.keys.table(BLOCK_DATA)) {
                batch.delete(at, Keys::deleting(*local_id));
                continue;
            }
            for table in [BLOCK_DATA, LAST_CHUNK_INFO, FINALIZE_BLOCKS] {
                self.delete(batch, table, *local_id);
            }
        }
        if let Some(transaction) = deletion.transaction {
            self.delete(batch, DELETE_TXNS, transaction);
        }
    }
}

pub(crate) fn decode(table: &'static str, value: &[u8]) -> Result<BlockData, StoreError> {
    BlockData::decode(value).map_err(|error| malformed(table, &error))
}

fn malformed(table: &str, error: &prost::DecodeError) -> StoreError {
    StoreError::new(Code::ContainerMetadataError, format!("invalid record in {table}: {error}"))
}
