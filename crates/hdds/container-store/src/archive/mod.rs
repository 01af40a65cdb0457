//! The tar archive in which datanodes transfer replicas (`TarContainerPacker`).
//!
//! ```text
//!  container.yaml       the descriptor, with the paths of the sender
//!  <id>.tree            the checksum tree, if one was built
//!  db/<table>.data      schema 3: the rows of each table, as a RocksDB file; empty if there are none
//!  db/…                 schemas 1 and 2: the files of the container's database
//!  chunks/<file>        the block data
//! ```
//! Export and import are streamed, so no data is written twice. An imported replica is served and
//! reported only once it is durable and its checksums are verified.

mod export;
mod import;
mod relocate;

use std::io;
use std::ops::ControlFlow;

use hdds_types::ContainerId;
use ozone_db::{Batch, Durability, Store, Visitor};

pub use self::export::ArchiveWriter;
use crate::{Code, StoreError};

const DESCRIPTOR: &str = "container.yaml";
const DATABASE: &str = "db";
const CHUNKS: &str = "chunks";
/// The table of a scratch database, which converts between rows and a file of them.
const ROWS: &str = "rows";
/// Size of a write batch when rows are copied, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// The size of a replica that can be exported.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Archived {
    /// The total size of the replica's chunks, in bytes.
    pub bytes: u64,
}

/// Writes the rows that `source` visits into a table, as `convert` returns them; not synced.
fn copy_rows(
    source: impl FnOnce(Visitor<'_>) -> Result<(), StoreError>,
    target: &dyn Store,
    table: &'static str,
    convert: impl Fn(&[u8], &[u8]) -> Result<Option<Vec<u8>>, StoreError>,
) -> Result<(), StoreError> {
    let (mut batch, mut bytes, mut copied) = (Batch::default(), 0, Ok(()));
    source(&mut |key, value| {
        copied = convert(key, value).and_then(|row| {
            row.into_iter().for_each(|row| batch.put(table, key.to_vec(), row));
            bytes += key.len() + value.len();
            if bytes >= BATCH_BYTES {
                bytes = 0;
                target.write(std::mem::take(&mut batch), Durability::Logged)?;
            }
            Ok(())
        });
        if copied.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    copied?;
    Ok(target.write(batch, Durability::Logged)?)
}

fn failed(id: ContainerId, doing: &str, error: &io::Error) -> StoreError {
    let mut failure = StoreError::io(format!("container {id}: {doing}"), error);
    if failure.code != Code::DiskOutOfSpace {
        failure.code = Code::ContainerInternalError;
    }
    failure
}
