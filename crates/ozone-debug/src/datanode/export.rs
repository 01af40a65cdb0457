//! A replica as the archive that datanodes exchange (`TarContainerPacker`). As there, packed blocks get a file each.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use container_store::tables::{BLOCK_DATA, DELETE_TXNS, LAST_CHUNK_INFO, METADATA};
use container_store::{ChunkLayout, PACKED_BYTES_MAX, PackPlace, ReplicaState, Schema, pack_path};
use hdds_proto::datanode::BlockData;
use ozone_cli::Failure;
use ozone_cli::outfile::{Existing, OutFile};
use ozone_db_rocks::{RocksSettings, write_rows};
use prost::Message;
use tar::{Builder, EntryType, Header};

use super::replica::Replica;
use super::volumes::entries;
use crate::database;

/// Writes `container-<id>.tar` in `destination`, whole or not at all, and returns its path.
pub(super) fn export(replica: &Replica, destination: &Path) -> Result<PathBuf, Failure> {
    let mut descriptor = replica.descriptor.clone();
    let (id, state) = (descriptor.id, descriptor.state);
    if !matches!(state, ReplicaState::Closed | ReplicaState::QuasiClosed | ReplicaState::Unhealthy)
    {
        return Err(Failure::new(format!(
            "only CLOSED, QUASI_CLOSED and UNHEALTHY replicas can be exported, this one is {}",
            state.name()
        )));
    }
    if descriptor.layout_version == ChunkLayout::Packed.version() {
        descriptor.layout_version = ChunkLayout::FilePerBlock.version();
    }
    let path = destination.join(format!("container-{id}.tar"));
    let mut file =
        OutFile::create(&path, Existing::Replace).map_err(|e| Failure::file(&path, &e))?;
    let mut archive = Archive(Builder::new(BufWriter::new(&mut file)));
    archive.add_bytes("container.yaml", descriptor.to_text().as_bytes())?;
    let tree = replica.dir.join(format!("metadata/{id}.tree"));
    if tree.exists() {
        archive.add_file(&format!("{id}.tree"), &tree)?;
    }
    if replica.schema == Schema::Three {
        let scratch =
            tempfile::tempdir_in(destination).map_err(|e| Failure::file(destination, &e))?;
        dump_rows(replica, scratch.path())?;
        archive.add_directory("db", scratch.path())?;
    } else {
        archive.add_directory("db", &replica.database_path)?;
    }
    archive.add_directory("chunks", &replica.chunks_dir())?;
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
                    let is_packed = table == BLOCK_DATA && PackPlace::of_row(row).is_some();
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

fn add_packed_blocks(replica: &Replica, archive: &mut Archive<impl Write>) -> Result<(), Failure> {
    replica.with_range(|range| {
        replica.database.visit(BLOCK_DATA, range, |key, row| {
            let Some(place) = PackPlace::of_row(row) else { return Ok(ControlFlow::Continue(())) };
            let local_id = database::decode::<BlockData>(BLOCK_DATA, key, row)?.block_id.local_id;
            let size = usize::try_from(place.size).ok().filter(|size| *size <= PACKED_BYTES_MAX);
            let size = size
                .ok_or_else(|| Failure::new(format!("the row of block {local_id} is corrupt")))?;
            let (pack, mut data) = (pack_path(&replica.chunks_dir(), place.pack), vec![0; size]);
            File::open(&pack)
                .and_then(|file| file.read_exact_at(&mut data, place.offset))
                .map_err(|error| Failure::file(&pack, &error))?;
            archive.add_bytes(&format!("chunks/{local_id}.block"), &data)?;
            Ok(ControlFlow::Continue(()))
        })
    })
}

struct Archive<W: Write>(Builder<W>);

impl<W: Write> Archive<W> {
    fn finish(self) -> std::io::Result<()> {
        self.0.into_inner()?.flush()
    }

    fn add_bytes(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(bytes.len() as u64);
        self.0.append_data(&mut header, name, bytes)
    }

    fn add_file(&mut self, name: &str, path: &Path) -> Result<(), Failure> {
        self.0.sparse(false);
        self.0.append_path_with_name(path, name).map_err(|error| Failure::file(path, &error))
    }

    /// The directory and its files, except packs.
    fn add_directory(&mut self, name: &str, path: &Path) -> Result<(), Failure> {
        self.0.append_dir(format!("{name}/"), path).map_err(|error| Failure::file(path, &error))?;
        for file in entries(path)? {
            if file.is_file() && file.extension().is_none_or(|extension| extension != "pack") {
                let base = file.file_name().unwrap_or_default().to_string_lossy();
                self.add_file(&format!("{name}/{base}"), &file)?;
            }
        }
        Ok(())
    }
}
