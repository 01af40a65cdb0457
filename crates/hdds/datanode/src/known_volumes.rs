//! The directories that are volumes of this datanode, so that the mount point of a missing disk is not taken for a new disk.
//!
//! ```text
//!  <metadata>/ozonide-volumes      one line for each volume: the file that shows that its disk is there
//!  <directory>/replacement         created by the operator: this empty directory may be formatted
//! ```
//! A datanode without the list, as after Java Ozone, formats every empty directory once.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ozone_daemon::durable;

use crate::settings::DatanodeSettings;

const LIST: &str = "ozonide-volumes";
const REPLACEMENT: &str = "replacement";
/// Marks a directory of Raft logs, which may be empty otherwise.
const LOG_MARK: &str = "ozonide-raft-logs";

/// A configured directory, and the file that it has once it is formatted.
struct Directory {
    path: PathBuf,
    mark: PathBuf,
}

/// The configured directories before they are opened.
pub(crate) struct KnownVolumes {
    list: PathBuf,
    listed: String,
    directories: Vec<Directory>,
    absent: Vec<PathBuf>,
}

impl KnownVolumes {
    /// Compares the directories with the list, and logs those that are absent.
    pub fn check(settings: &DatanodeSettings) -> anyhow::Result<Self> {
        let disks = settings.disks();
        let marked =
            |mark| move |path: &PathBuf| Directory { path: path.clone(), mark: path.join(mark) };
        // Other log directories share a disk with a data volume or with the list itself.
        let own_logs = settings.ratis_storage.iter().filter(|log| {
            settings.has_log_volumes && !disks.iter().any(|disk| log.starts_with(disk))
        });
        let directories: Vec<Directory> = (disks.iter().map(marked("hdds/VERSION")))
            .chain(settings.store.database_dirs.iter().map(marked("db/VERSION")))
            .chain(own_logs.map(marked(LOG_MARK)))
            .collect();
        let list = settings.metadata.join(LIST);
        let listed = match fs::read(&list) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.with_context(|| format!("failed to read {}", list.display()))?,
        };
        let listed = String::from_utf8_lossy(&listed).into_owned();
        let mut known = Self { list, listed, directories, absent: Vec::new() };
        let absent = known.directories.iter().filter(|directory| {
            known.is_listed(directory)
                && directory.mark.try_exists().is_ok_and(|exists| !exists)
                && !directory.path.join(REPLACEMENT).exists()
        });
        known.absent = absent.map(|directory| directory.path.clone()).collect();
        Ok(known)
    }

    fn is_listed(&self, directory: &Directory) -> bool {
        self.listed.lines().any(|line| Path::new(line) == directory.mark)
    }

    /// The directories that were volumes and are empty now.
    pub fn absent(&self) -> &[PathBuf] {
        &self.absent
    }

    /// Whether a path is on an absent volume, and so must not be written to.
    pub fn is_absent(&self, path: &Path) -> bool {
        // The innermost directory counts: a disk may be mounted below another one.
        let around = self.directories.iter().filter(|it| path.starts_with(&it.path));
        let innermost = around.max_by_key(|it| it.path.components().count());
        innermost.is_some_and(|it| self.absent.contains(&it.path))
    }

    /// Lists the volumes, once they are open and before they take data. One that is no longer configured is forgotten.
    pub fn record(&self) -> anyhow::Result<()> {
        let mut text = String::new();
        for directory in &self.directories {
            let Directory { path, mark } = directory;
            if mark.ends_with(LOG_MARK) && !self.absent.contains(path) && !mark.exists() {
                let written =
                    durable::create_directory(path).and_then(|()| durable::replace(mark, b""));
                if let Err(error) = written {
                    tracing::warn!(path = %mark.display(), %error, "failed to mark a Raft log volume");
                }
            }
            if mark.exists() || self.is_listed(directory) {
                text += &format!("{}\n", mark.display());
            }
        }
        // Remove the `replacement` marker once it is used, or it would also allow formatting the
        // mount point of the next missing disk.
        for directory in self.directories.iter().filter(|it| it.mark.exists()) {
            let _ = fs::remove_file(directory.path.join(REPLACEMENT));
        }
        if text == self.listed {
            return Ok(());
        }
        durable::replace(&self.list, text.as_bytes())
            .with_context(|| format!("failed to write {}", self.list.display()))
    }
}

/// What is wrong with an absent directory, and the remedy.
pub(crate) fn describe(directory: &Path) -> String {
    format!(
        "{} was a volume of this datanode and is empty, so it is not used. Mount its disk; if the disk was replaced, run \
         `touch {}`. Then restart the datanode",
        directory.display(),
        directory.join(REPLACEMENT).display()
    )
}
