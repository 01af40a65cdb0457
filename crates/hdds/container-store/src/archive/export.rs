//! Exports a replica as a tar archive.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use ozone_db::Range;
use ozone_host::{Host, Kind, OpenMode, Reader};

use tar::{Builder, EntryType, Header};

use super::{Archived, CHUNKS, DATABASE, DESCRIPTOR, ROWS, copy_rows, failed};
use crate::descriptor::Descriptor;
use crate::packing::without_location;
use crate::tables::{BLOCK_DATA, DELETE_TXNS, LAST_CHUNK_INFO, METADATA};
use crate::{
    ChunkLayout, Code, Container, ContainerStore, ReplicaState, Schema, StoreError, Volume,
    destroy, pack,
};

/// The tables that an archive contains, in Java Ozone's order.
const TABLES: [&str; 4] = [BLOCK_DATA, DELETE_TXNS, LAST_CHUNK_INFO, METADATA];

/// A temporary directory of an export, removed on drop.
struct Scratch<'a>(PathBuf, &'a Volume);

impl Drop for Scratch<'_> {
    fn drop(&mut self) {
        if let Err(error) = destroy::scratch(self.1, &self.0) {
            tracing::warn!(path = %self.0.display(), %error, "failed to remove temporary files; the next start retries");
        }
    }
}

impl ContainerStore {
    /// Checks that a replica can be exported: it accepts no writes and its block metadata is
    /// trustworthy.
    ///
    /// # Errors
    /// `INVALID_CONTAINER_STATE` or `CONTAINER_UNHEALTHY`.
    pub fn check_export(&self, container: &Container) -> Result<Archived, StoreError> {
        let state = container.state();
        let can = matches!(
            state,
            ReplicaState::Closed | ReplicaState::QuasiClosed | ReplicaState::Unhealthy
        );
        if !can || container.accepts_writes() {
            let message = format!(
                "container {} is {state}; only closed, quasi-closed and unhealthy containers can be replicated",
                container.id()
            );
            return Err(StoreError::new(Code::InvalidContainerState, message));
        }
        match container.doubt() {
            Some(doubt) => Err(StoreError::new(Code::ContainerUnhealthy, doubt)),
            None => Ok(Archived { bytes: container.bytes_used() }),
        }
    }

    /// Writes a replica to `out` as a tar archive. Blocks on the disk and on `out`.
    ///
    /// # Errors
    /// See [`Self::check_export`]; reading the replica or writing to `out` failed.
    pub fn export(&self, container: &Container, out: impl Write) -> Result<(), StoreError> {
        // The lock is taken recursively because a move between volumes already holds it.
        let _content = container.content.read_recursive();
        self.check_export(container)?;
        let (id, host, volume) = (container.id(), container.host(), container.volume());
        let name = format!("out-{id}-{:016x}", host.random());
        let scratch = Scratch(volume.copies_dir().join(name), volume);
        let fail = |doing: &'static str| move |error: io::Error| failed(id, doing, &error);
        host.create_dir_all(&scratch.0).map_err(fail("failed to create the archive"))?;
        let database = self.dump(container, &scratch.0)?;
        let write = || -> io::Result<()> {
            let (descriptor, dir) = (container.descriptor(), container.dir());
            let mut archive = ArchiveWriter::begin(host, out, descriptor, dir, &database)?;
            self.each_packed_data(container, |local_id, data| archive.add_block(local_id, data))?;
            archive.finish()
        };
        write().map_err(fail("failed to send the archive"))?;
        self.log_event(container, tracing::Level::INFO, Some("Container exported"));
        Ok(())
    }

    /// Dumps the container's rows into a directory below `scratch` and returns its path.
    fn dump(&self, container: &Container, scratch: &Path) -> Result<PathBuf, StoreError> {
        let rows = container.rows()?;
        let folder = scratch.join(DATABASE);
        if container.schema() != Schema::Three {
            rows.copy_database(&folder)?;
            return Ok(folder);
        }
        let created = container.host().create_dir(&folder);
        created.map_err(|error| failed(container.id(), "failed to create the archive", &error))?;
        let has_packed_blocks = container.counters.packed_bytes.load(Ordering::Acquire) > 0;
        // The counters first, for a BCSID must not be ahead of the blocks.
        for table in TABLES.into_iter().rev() {
            let file = folder.join(format!("{table}.data"));
            if table != BLOCK_DATA || !has_packed_blocks {
                rows.export(table, &file)?;
                continue;
            }
            // Java Ozone would keep the pack offsets, and pass them on.
            let stripped = (self.open_database)(&scratch.join("rows.db"), &[ROWS])?;
            let visit = |visitor: ozone_db::Visitor<'_>| rows.visit(BLOCK_DATA, None, visitor);
            copy_rows(visit, stripped.as_ref(), ROWS, |_, row| without_location(row).map(Some))?;
            stripped.export_rows(ROWS, Range::ALL, &file)?;
        }
        Ok(folder)
    }
}

/// Writes the archive of a replica. It only reads files, and needs no open store.
pub struct ArchiveWriter<W: Write>(Builder<W>, Host);

impl<W: Write> ArchiveWriter<W> {
    /// Writes the descriptor, the files in `database`, and the files of the replica in `dir` except packs.
    ///
    /// # Errors
    /// Reading a file or writing to `out` failed.
    pub fn begin(
        host: &Host,
        out: W,
        mut descriptor: Descriptor,
        dir: &Path,
        database: &Path,
    ) -> io::Result<Self> {
        let mut archive = Self(Builder::new(out), host.clone());
        // Archives are in Java's form.
        if descriptor.layout_version == ChunkLayout::Packed.version() {
            descriptor.layout_version = ChunkLayout::FilePerBlock.version();
        }
        let text = descriptor.to_text();
        archive.add(DESCRIPTOR, text.len() as u64, text.as_bytes())?;
        let name = format!("{}.tree", descriptor.id);
        let tree = dir.join("metadata").join(&name);
        if host.exists(&tree) {
            archive.add_file(&name, &tree)?;
        }
        archive.add_folder(DATABASE, database)?;
        archive.add_folder(CHUNKS, &dir.join(CHUNKS))?;
        Ok(archive)
    }

    /// Adds a packed block as a file of its own.
    ///
    /// # Errors
    /// Writing failed.
    pub fn add_block(&mut self, local_id: i64, data: &[u8]) -> io::Result<()> {
        self.add(&format!("{CHUNKS}/{local_id}.block"), data.len() as u64, data)
    }

    /// Ends the archive.
    ///
    /// # Errors
    /// Writing failed.
    pub fn finish(self) -> io::Result<()> {
        self.0.into_inner()?.flush()
    }

    fn add(&mut self, name: &str, bytes: u64, content: impl Read) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(bytes);
        self.0.append_data(&mut header, name, content.take(bytes))
    }

    fn add_file(&mut self, name: &str, path: &Path) -> io::Result<()> {
        let file = self.1.open(path, OpenMode::Read)?;
        self.add(name, file.size()?, Reader::new(file))
    }

    /// Adds the files of a directory in name order, except packs. Java Ozone also requires an entry
    /// for the directory.
    fn add_folder(&mut self, name: &str, path: &Path) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        self.0.append_data(&mut header, format!("{name}/"), io::empty())?;
        let mut files = self.1.read_dir(path)?;
        files.sort_by(|one, other| one.path.cmp(&other.path));
        for file in files {
            let is_data = file.kind == Kind::File && pack::number_of(&file.path).is_none();
            if is_data && !file.name().is_empty() {
                self.add_file(&format!("{name}/{}", file.name()), &file.path)?;
            }
        }
        Ok(())
    }
}
