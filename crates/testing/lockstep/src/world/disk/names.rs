//! Changes of names that a power cut can undo.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use super::content::Unsynced;
use crate::trap::kernel;
use crate::world::random::Random;

pub enum Change {
    Created(PathBuf),
    Removed(Removed),
    Renamed { from: PathBuf, to: PathBuf, replaced: Option<Removed> },
}

/// A copy of a removed file, link or directory, from which it can be restored.
pub struct Removed {
    path: PathBuf,
    metadata: Metadata,
    content: Content,
}

enum Content {
    Directory,
    Link(PathBuf),
    /// The file's extents with their offsets, and its unsynced changes.
    File(Vec<(u64, Vec<u8>)>, Option<Unsynced>),
}

impl Change {
    /// Undoes this change. All later changes must have been undone first.
    pub fn undo(self, random: &mut Random) -> io::Result<()> {
        match self {
            // A directory can still hold a Unix socket, whose creation is not recorded.
            Self::Created(path) if path.symlink_metadata()?.is_dir() => fs::remove_dir_all(path),
            Self::Created(path) => fs::remove_file(path),
            Self::Removed(removed) => removed.restore(random),
            Self::Renamed { from, to, replaced } => {
                fs::rename(to, from)?;
                replaced.map_or(Ok(()), |replaced| replaced.restore(random))
            }
        }
    }
}

impl Removed {
    pub fn copy(path: &Path, metadata: Metadata, unsynced: Option<Unsynced>) -> io::Result<Self> {
        let content = if metadata.is_dir() {
            Content::Directory
        } else if metadata.is_file() {
            let file = File::open(path)?;
            let mut extents = Vec::new();
            for extent in kernel::extents(&file, 0..metadata.len()) {
                let mut bytes = vec![0; (extent.end - extent.start) as usize];
                file.read_exact_at(&mut bytes, extent.start)?;
                extents.push((extent.start, bytes));
            }
            Content::File(extents, unsynced)
        } else {
            Content::Link(path.read_link()?)
        };
        Ok(Self { path: path.to_owned(), metadata, content })
    }

    fn restore(self, random: &mut Random) -> io::Result<()> {
        match self.content {
            Content::Link(target) => return symlink(target, self.path),
            Content::Directory => fs::create_dir(&self.path)?,
            Content::File(extents, unsynced) => {
                let file = File::create_new(&self.path)?;
                file.set_len(self.metadata.len())?;
                extents.iter().try_for_each(|(offset, bytes)| file.write_all_at(bytes, *offset))?;
                unsynced.map_or(Ok(()), |unsynced| unsynced.cut_power(&file, random))?;
            }
        }
        lchown(&self.path, Some(self.metadata.uid()), Some(self.metadata.gid()))?;
        fs::set_permissions(&self.path, self.metadata.permissions())
    }
}
