//! A replica as the archive that datanodes exchange (`TarContainerPacker`). As there, packed blocks get a file each.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use container_store::tables::{BLOCK_DATA, DELETE_TXNS, LAST_CHUNK_INFO, METADATA};
use container_store::{
    ArchiveWriter, PACKED_BYTES_MAX, PackLocation, ReplicaState, Schema, pack_path,
};
use hdds_proto::datanode::BlockData;
use ozone_cli::Failure;
use ozone_cli::outfile::{Existing, OutFile};
use ozone_db_rocks::{RocksSettings, write_rows};
use ozone_host::Host;
use prost::Message;

use super::replica::Replica;
use crate::database;

/// Writes `container-<id>.tar` in `destination`, whole or not at all, and returns its path.
pub(super) fn export(replica: &Replica, destination: &Path) -> Result<PathBuf, Failure> {
    let descriptor = replica.descriptor.clone();
    let (id, state) = (descriptor.id, descriptor.state);
    if !matches!(state, ReplicaState::Closed | ReplicaState::QuasiClosed | ReplicaState::Unhealthy)
    {
        return Err(Failure::new(format!(
            "only CLOSED, QUASI_CLOSED and UNHEALTHY replicas can be exported, this one is {}",
            state.name()
        )));
    }
    let path = destination.join(format!("container-{id}.tar"));
    let mut file =
        OutFile::create(&path, Existing::Replace).map_err(|e| Failure::file(&path, &e))?;
    let scratch = tempfile::tempdir_in(destination).map_err(|e| Failure::file(destination, &e))?;
    let rows = if replica.schema == Schema::Three {
        dump_rows(replica, scratch.path())?;
        scratch.path()
    } else {
        replica.database_path.as_path()
    };
    let out = BufWriter::new(&mut file);
    let failed = |error: std::io::Error| {
        Failure::new(format!("failed to export to {}: {error}", path.display()))
    };
    let mut archive = ArchiveWriter::begin(&Host::default(), out, descriptor, &replica.dir, rows)
        .map_err(failed)?;
    add_packed_blocks(replica, &mut archive)?;
    archive.finish()?;
    file.finish().map_err(|error| Failure::file(&path, &error))?;
    Ok(path)
}

/// One SST file for each table. Rows of blocks lose their pack offsets.
fn dump_rows(replica: &Replica, directory: &Path) -> Result<(), Failure> {
    for table in [BLOCK_DATA, DELETE_TXNS, LAST_CHUNK_INFO, METADATA] {
        let file = directory.join(format!("{table}.data"));
        let written = write_rows(&RocksSettings::default(), &file, |write| {
            replica.with_range(|range| {
                replica.database.store().visit(table, range, &mut |key, row| {
                    let is_packed = table == BLOCK_DATA && PackLocation::of_row(row).is_some();
                    // A corrupt row fails the export when its data are added.
                    match is_packed.then(|| BlockData::decode(row)) {
                        Some(Ok(block)) => write(key, &block.encode_to_vec()),
                        _ => write(key, row),
                    }
                })
            })
        });
        written.map_err(database::failed)?;
    }
    Ok(())
}

fn add_packed_blocks(
    replica: &Replica,
    archive: &mut ArchiveWriter<impl Write>,
) -> Result<(), Failure> {
    replica.each_packed(|local_id, location| {
        let size = usize::try_from(location.size).ok().filter(|size| *size <= PACKED_BYTES_MAX);
        let size =
            size.ok_or_else(|| Failure::new(format!("the row of block {local_id} is corrupt")))?;
        let (pack, mut data) = (pack_path(&replica.chunks_dir(), location.pack), vec![0; size]);
        File::open(&pack)
            .and_then(|file| file.read_exact_at(&mut data, location.offset))
            .map_err(|error| Failure::file(&pack, &error))?;
        Ok(archive.add_block(local_id, &data)?)
    })
}
