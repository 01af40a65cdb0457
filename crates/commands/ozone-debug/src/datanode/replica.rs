//! One replica: its descriptor, and its rows in any of the three schemas.

use std::fs;
use std::ops::{Bound, ControlFlow};
use std::path::PathBuf;
use std::rc::Rc;

use container_store::descriptor::Descriptor;
use container_store::{ChunkLayout, PackLocation, Schema, container, tables};
use hdds_proto::datanode::BlockData;
use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::ContainerId;
use ozone_cli::Failure;
use ozone_db::Range;

use super::volumes::ContainerDir;
use crate::database::{self, Database};

/// The only table of schema V1.
const DEFAULT: &str = "default";
/// In schema V1, the prefix of the row of a block that is pending deletion.
const DELETING: &[u8] = b"#deleting#";

pub(super) struct Replica {
    pub descriptor: Descriptor,
    /// The checksum in the descriptor, which was verified.
    pub checksum: String,
    pub dir: PathBuf,
    pub schema: Schema,
    pub datanode: String,
    pub database_path: PathBuf,
    pub database: Rc<Database>,
}

/// Totals over the rows of a replica.
#[derive(Default)]
pub(super) struct Aggregates {
    pub blocks: i64,
    pub bytes: i64,
    pub pending_blocks: i64,
    pub pending_bytes: i64,
}

impl Replica {
    pub fn open(found: &ContainerDir) -> Result<Self, Failure> {
        let ContainerDir { id, dir, volume } = found;
        let file = container::descriptor_path(dir, ContainerId(*id));
        let text = fs::read_to_string(&file).map_err(|error| Failure::file(&file, &error))?;
        let descriptor = Descriptor::parse(&file, &text, true)
            .map_err(|error| Failure::new(error.to_string()))?;
        let version = &descriptor.schema_version;
        let schema = Schema::from_version(version)
            .ok_or_else(|| Failure::new(format!("unknown schema version {version}")))?;
        let own = container::database_path(dir, ContainerId(*id));
        let (database, database_path) = match schema {
            Schema::Three => (volume.database()?, volume.database_path.clone()),
            _ => (Rc::new(Database::open(&own, &tables::ALL)?), own),
        };
        let checksum = text.lines().find_map(|line| line.strip_prefix("checksum: "));
        let checksum = checksum.unwrap_or_default().trim_matches('\'').to_owned();
        let (dir, datanode) = (dir.clone(), volume.datanode.clone());
        Ok(Self { descriptor, checksum, dir, schema, datanode, database_path, database })
    }

    pub fn chunks_dir(&self) -> PathBuf {
        self.dir.join("chunks")
    }

    /// Calls `visit` with the range of this replica's rows in any table.
    pub fn with_range<T>(&self, visit: impl FnOnce(Range<'_>) -> T) -> T {
        if self.schema != Schema::Three {
            return visit(Range::ALL);
        }
        let (from, to) =
            (tables::prefix(self.descriptor.id), tables::prefix_end(self.descriptor.id));
        visit(Range { from: Bound::Included(&from), to: Bound::Excluded(&to) })
    }

    pub fn has_packs(&self) -> bool {
        self.descriptor.layout_version == ChunkLayout::Packed.version()
    }

    /// Visits the local ID and the position of each packed block.
    pub fn each_packed(
        &self,
        mut visit: impl FnMut(i64, PackLocation) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        // The rows of an imported replica may still have the pack offsets of its source.
        if !self.has_packs() {
            return Ok(());
        }
        self.with_range(|range| {
            self.database.visit(tables::BLOCK_DATA, range, |key, row| {
                if let Some(location) = PackLocation::of_row(row) {
                    let block: BlockData = database::decode(tables::BLOCK_DATA, key, row)?;
                    visit(block.block_id.local_id, location)?;
                }
                Ok(ControlFlow::Continue(()))
            })
        })
    }

    pub fn counter(&self, name: &str) -> Result<Option<i64>, Failure> {
        let table = if self.schema == Schema::One { DEFAULT } else { tables::METADATA };
        let value = self.database.store().get(table, &self.key(name)).map_err(database::failed)?;
        let decode = |value: &[u8]| {
            let bytes = value.try_into().map_err(|_| Failure::new(format!("{name} is corrupt")));
            bytes.map(i64::from_be_bytes)
        };
        value.as_deref().map(decode).transpose()
    }

    pub fn aggregates(&self) -> Result<Aggregates, Failure> {
        let mut totals = Aggregates::default();
        let table = if self.schema == Schema::One { DEFAULT } else { tables::BLOCK_DATA };
        self.with_range(|range| {
            self.database.visit(table, range.clone(), |key, value| {
                let is_pending = key.starts_with(DELETING);
                if is_pending || !key.starts_with(b"#") {
                    let bytes = self.size(key, &database::decode(table, key, value)?)?;
                    totals.blocks += 1;
                    totals.bytes = totals.bytes.saturating_add(bytes);
                    if is_pending {
                        totals.add_pending(bytes);
                    }
                }
                Ok(ControlFlow::Continue(()))
            })?;
            self.database.each(
                tables::DELETE_TXNS,
                range,
                |_, deletion: DeletedBlocksTransaction| {
                    for local_id in deletion.local_id {
                        let key = self.key(&local_id.to_string());
                        let block = self.database.get(tables::BLOCK_DATA, &key)?;
                        totals.add_pending(block.map_or(Ok(0), |block| self.size(&key, &block))?);
                    }
                    Ok(())
                },
            )
        })?;
        Ok(totals)
    }

    /// The partial last chunk of a block that is being written has a row of its own.
    fn size(&self, key: &[u8], block: &BlockData) -> Result<i64, Failure> {
        let last: Option<BlockData> = self.database.get(tables::LAST_CHUNK_INFO, key)?;
        let chunks = block.chunks.iter().chain(last.iter().flat_map(|last| &last.chunks));
        Ok(chunks.map(|chunk| chunk.len.cast_signed()).fold(0, i64::saturating_add))
    }

    fn key(&self, name: &str) -> Vec<u8> {
        match self.schema {
            Schema::Three => tables::key(self.descriptor.id, name).to_vec(),
            _ => name.into(),
        }
    }
}

impl Aggregates {
    fn add_pending(&mut self, bytes: i64) {
        self.pending_blocks += 1;
        self.pending_bytes = self.pending_bytes.saturating_add(bytes);
    }
}
