//! What the offline recovery of an Ozone Manager and of an SCM have in common.
//!
//! Nothing is removed: what a repair replaces is renamed to `NAME.before-TIME`. A journal keeps the daemon from starting
//! on the result of an interrupted repair, and lets the next repair undo it. Start reading at [`Member`].

#![expect(unsafe_code, reason = "rustix lacks lockf")]

mod journal;
mod member;

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

pub use self::journal::check;
pub use self::member::{LocalState, Member, Peer, TERMS_PER_SECOND_MAX};
use crate::exchange::sync_directory;
use crate::{durable, permissions, properties};

/// The part of a backup that belongs to one kind of daemon.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The id of the backed-up cluster, as `CID-<uuid>`.
    pub cluster_id: String,
    /// When the backup began, in milliseconds since the Unix epoch.
    pub taken_ms: u64,
    /// The id of the OM service; earlier releases did not record it.
    pub om_service: Option<String>,
    /// The backup's files, keyed by their path relative to the daemon's directory.
    pub files: BTreeMap<String, PathBuf>,
}

impl Backup {
    /// Describes the backup's date and age for the operator.
    pub fn description(&self) -> String {
        let taken = chrono::DateTime::from_timestamp_millis(self.taken_ms.cast_signed());
        let taken = taken.unwrap_or_default();
        let minutes = (chrono::Utc::now() - taken).num_minutes().max(0);
        let (date, hours) = (taken.format("%Y-%m-%d %H:%M:%S UTC"), minutes / 60);
        format!("The backup was taken at {date}, {hours} h {} min ago", minutes % 60)
    }

    /// Lays the files out below the directory `target` as symbolic links, to be opened read-only.
    ///
    /// # Errors
    /// A link cannot be created.
    pub fn link(&self, target: &Path) -> std::io::Result<()> {
        self.files.iter().try_for_each(|(relative_path, source)| {
            let path = target.join(relative_path);
            fs::create_dir_all(path.parent().unwrap_or(target))?;
            std::os::unix::fs::symlink(source.canonicalize()?, path)
        })
    }

    /// Copies the files below `folder` to the directory `target`, durably.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn copy(&self, folder: &str, target: &Path) -> anyhow::Result<()> {
        for (relative_path, source) in &self.files {
            let Ok(below) = Path::new(relative_path).strip_prefix(folder) else { continue };
            let path = target.join(below);
            let directory = path.parent().unwrap_or(target);
            let copied = durable::create_directory(directory)
                .and_then(|()| fs::copy(source, &path))
                .and_then(|_| File::open(&path)?.sync_all())
                .and_then(|()| sync_directory(directory));
            copied
                .with_context(|| format!("failed to copy {relative_path} to {}", path.display()))?;
        }
        Ok(())
    }

    /// The layout version in the `VERSION` file at `relative_path`, if the backup has it.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn layout_version(&self, relative_path: &str) -> anyhow::Result<Option<u32>> {
        let Some(path) = self.files.get(relative_path) else { return Ok(None) };
        Ok(properties::read(path)?.and_then(|pairs| pairs.get("layoutVersion")?.parse().ok()))
    }
}

/// The steps of one repair: each is reported, and carried out unless this is a dry run.
pub struct Repair<'a> {
    is_dry_run: bool,
    suffix: String,
    report: &'a mut dyn FnMut(&str),
}

impl<'a> Repair<'a> {
    /// A repair that begins now. `report` gets a line for each step.
    pub fn new(is_dry_run: bool, report: &'a mut dyn FnMut(&str)) -> Self {
        let suffix = chrono::Utc::now().format("before-%Y%m%dT%H%M%S%3f").to_string();
        Self { is_dry_run, suffix, report }
    }

    /// Whether the steps are only reported.
    pub fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    /// Reports an informational line to the operator.
    pub fn note(&mut self, line: &str) {
        (self.report)(line);
    }

    /// Reports the step `what` and runs `work`, unless this is a dry run.
    ///
    /// # Errors
    /// Those of `work`.
    pub fn step(
        &mut self,
        what: &str,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if self.is_dry_run {
            self.note(&format!("[dry run] {what}"));
            return Ok(());
        }
        self.note(what);
        work()
    }

    /// The name under which this repair keeps the old state of `path`.
    pub fn kept_path(&self, path: &Path) -> PathBuf {
        path.with_added_extension(&self.suffix)
    }

    /// Renames a file or directory, if it exists.
    ///
    /// # Errors
    /// The rename failed.
    pub fn set_aside(&mut self, path: &Path) -> anyhow::Result<()> {
        if !path.try_exists()? {
            return Ok(());
        }
        let kept = self.kept_path(path);
        let what = format!("Keeping {} as {}", path.display(), kept.display());
        self.step(&what, || {
            durable::rename(path, &kept)
                .with_context(|| format!("failed to rename {}", path.display()))
        })
    }
}

/// Fails if another process has a database open. Its daemon may listen on other ports than those of the repair's configuration.
fn require_unlocked(database: &Path) -> anyhow::Result<()> {
    let Ok(file) = File::options().write(true).open(database.join("LOCK")) else { return Ok(()) };
    // SAFETY: the descriptor is open, and the call takes no pointer.
    let has_failed = unsafe { libc::lockf(file.as_raw_fd(), libc::F_TEST, 0) } != 0;
    ensure!(
        !has_failed
            || !matches!(
                std::io::Error::last_os_error().raw_os_error(),
                Some(libc::EACCES | libc::EAGAIN)
            ),
        "{} is in use by a running daemon; stop it, or configure another directory. Nothing was changed",
        database.display()
    );
    Ok(())
}

/// Creates a directory for a copy of `om.db`, which has the S3 secrets, and locks it through its file `name`. Returns `None` if
/// another process has the lock.
///
/// # Errors
/// The disk failed.
pub fn lock_private_directory(directory: &Path, name: &str) -> std::io::Result<Option<File>> {
    durable::create_directory(directory)?;
    permissions::restrict(directory, 0o700);
    let file = File::create(directory.join(name))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}
