//! What the offline recovery of an Ozone Manager and of an SCM have in common.
//!
//! Nothing is removed: what a repair replaces is renamed to `NAME.before-TIME`. A marker file keeps the daemon from starting
//! on the result of an interrupted repair.

#![expect(unsafe_code, reason = "rustix lacks lockf")]

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use crate::exchange::sync_directory;
use crate::{durable, permissions, properties};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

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

    /// Runs steps between which the daemon `service` must not start.
    ///
    /// # Errors
    /// Those of `steps`: the daemon then does not start before a repair has succeeded.
    pub fn atomically(
        &mut self,
        directory: &Path,
        service: &str,
        steps: impl FnOnce(&mut Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if self.is_dry_run {
            return steps(self);
        }
        require_unlocked(&directory.join(format!("{service}.db")))?;
        let marker = marker(directory, service);
        durable::replace(&marker, self.suffix.as_bytes())?;
        steps(self)?;
        Ok(durable::remove(&marker)?)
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

fn marker(directory: &Path, service: &str) -> PathBuf {
    directory.join(format!("{service}-repair-unfinished"))
}

/// Whether the daemon `service` may start in this directory.
///
/// # Errors
/// A repair was interrupted.
pub fn check(directory: &Path, service: &str) -> anyhow::Result<()> {
    let marker = marker(directory, service);
    ensure!(
        !marker.try_exists()?,
        "an `ozone repair` of {} was interrupted. Repeat a restore or reset; before you repeat a recover, move back the files \
         with the suffix in {}, and remove that file",
        directory.display(),
        marker.display()
    );
    Ok(())
}

/// Checks that none of these members, each a name and a `host:port`, accepts connections.
///
/// # Errors
/// One is running.
pub fn require_stopped<'a>(
    members: impl IntoIterator<Item = (&'a str, String)>,
) -> anyhow::Result<()> {
    for (name, address) in members {
        let mut resolved = address.to_socket_addrs().into_iter().flatten();
        if resolved.any(|at| TcpStream::connect_timeout(&at, CONNECT_TIMEOUT).is_ok()) {
            bail!("{name} is running at {address}; stop it first. Nothing was changed");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(directory: &Path) -> Vec<String> {
        let names = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name());
        names.map(|name| name.into_string().unwrap()).collect()
    }

    #[test]
    fn a_dry_run_reports_its_steps_and_changes_nothing() {
        let home = tempfile::tempdir().unwrap();
        let database = home.path().join("om.db");
        fs::create_dir(&database).unwrap();
        let mut lines = Vec::new();
        Repair::new(true, &mut |line| lines.push(line.to_owned()))
            .atomically(home.path(), "om", |repair| repair.set_aside(&database))
            .unwrap();
        assert_eq!(entries(home.path()), ["om.db"]);
        assert!(matches!(&lines[..], [line] if line.starts_with("[dry run] Keeping")), "{lines:?}");
    }

    #[test]
    fn an_interrupted_repair_keeps_its_daemon_from_starting_until_it_is_repeated() {
        let home = tempfile::tempdir().unwrap();
        let mut ignore = |_: &str| ();
        let mut repair = Repair::new(false, &mut ignore);
        repair.atomically(home.path(), "om", |_| bail!("the disk is full")).unwrap_err();
        check(home.path(), "om").unwrap_err();
        check(home.path(), "scm").unwrap();
        repair.atomically(home.path(), "om", |_| Ok(())).unwrap();
        check(home.path(), "om").unwrap();
    }

    #[test]
    fn a_running_member_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let error = require_stopped([("om2", address)]).unwrap_err().to_string();
        assert!(error.starts_with("om2 is running"), "{error}");
    }
}
