//! The directory of a local cluster: found, held by one process at a time, and emptied without touching what is not the cluster's.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

use crate::local::{Format, RunArgs, control};

/// Names the process that runs the cluster, which holds a lock on it.
const LOCK_FILE: &str = "lock";
/// Name of a listener to its port.
const PORTS_FILE: &str = "ports";
/// What a cluster makes beside `dn1`, `dn2`, …, `om2`, `scm2`, … and the lock.
const OWN: [&str; 9] = [
    "scm",
    "om",
    "nbd-journals",
    "conf/ozone-site.xml",
    "conf/core-site.xml",
    USER_KEYS,
    CLUSTER_KEYS,
    PORTS_FILE,
    control::SOCKET,
];
/// The key of a secure cluster, for its daemons.
pub const CLUSTER_KEYS: &str = "cluster.keys";
/// Path of the key file of the user who created the cluster, relative to the data directory.
pub const USER_KEYS: &str = "conf/user.keys";

/// The data directory, held by this process until the value is dropped.
pub struct Directory {
    path: PathBuf,
    is_new: bool,
    /// Folders that were not there, the innermost first.
    made: Vec<PathBuf>,
    _lock: File,
}

impl Directory {
    /// Finds or makes it, and empties it for `--format always`.
    ///
    /// # Errors
    /// It cannot be used, another process runs a cluster from it, or `--format` does not go with what is there.
    pub fn claim(args: &RunArgs) -> anyhow::Result<Self> {
        let path = chosen(args.data_dir.as_deref())?;
        let shown = path.display();
        let is_new = !path.join(PORTS_FILE).exists();
        if is_new && args.format == Format::Never {
            bail!("there is no cluster in {shown}; omit --format never to create one");
        }
        // A start that was interrupted early leaves the lock alone.
        let is_foreign = is_new && !path.join(LOCK_FILE).exists();
        if args.format == Format::Always && is_foreign && !is_empty(&path) {
            bail!("{shown} is not empty and holds no local cluster; not deleting it");
        }
        let unusable =
            || format!("failed to write to {shown}; choose a writable directory with --data-dir");
        let made =
            path.ancestors().take_while(|folder| !folder.exists() && folder.file_name().is_some());
        let made = made.map(Path::to_owned).collect();
        ozone_daemon::durable::create_directory(&path).with_context(unusable)?;
        let path = path.canonicalize().with_context(unusable)?;
        let lock = lock(&path, unusable)?;
        if args.format == Format::Always {
            clear(&path)?;
        }
        Ok(Self { path, is_new: is_new || args.format == Format::Always, made, _lock: lock })
    }

    /// Absolute.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the ports are kept for the next start.
    pub fn ports_file(&self) -> PathBuf {
        self.path.join(PORTS_FILE)
    }

    /// Whether no cluster was there before.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Deletes the cluster, and the directory unless something else is in it.
    ///
    /// # Errors
    /// A file cannot be deleted.
    pub fn delete(self) -> anyhow::Result<()> {
        clear(&self.path)?;
        fs::remove_file(self.path.join(LOCK_FILE))
            .and_then(|()| remove_if_empty(&self.path))
            .with_context(|| format!("failed to delete {}", self.path.display()))
    }
}

/// A start that was refused before it made anything leaves nothing behind.
impl Drop for Directory {
    fn drop(&mut self) {
        if own(&self.path).is_ok_and(|own| own.is_empty()) {
            let _ = fs::remove_file(self.path.join(LOCK_FILE));
            // One that holds something else stays.
            let _ = self.made.iter().try_for_each(fs::remove_dir);
        }
    }
}

/// The one that was named, else the usual one.
///
/// # Errors
/// There is no home directory either.
pub fn chosen(named: Option<&Path>) -> anyhow::Result<PathBuf> {
    if let Some(directory) = named {
        return Ok(directory.to_owned());
    }
    let home =
        std::env::var_os("HOME").context("HOME is not set; specify a directory with --data-dir")?;
    Ok(Path::new(&home).join(".ozone/local"))
}

fn is_empty(directory: &Path) -> bool {
    fs::read_dir(directory).map_or(true, |mut entries| entries.next().is_none())
}

/// The lock goes with the process, however it ends.
fn lock(directory: &Path, unusable: impl Fn() -> String) -> anyhow::Result<File> {
    let path = directory.join(LOCK_FILE);
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path);
    let mut file = file.with_context(&unusable)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            let _ = file.read_to_string(&mut holder);
            let holder = holder.trim();
            bail!(
                "a cluster is running from {} already (process {holder}); stop that one first, or start another with \
                 --data-dir DIR --scm-port 0 --om-port 0",
                directory.display()
            );
        }
        Err(TryLockError::Error(error)) => return Err(error).with_context(unusable),
    }
    file.set_len(0)
        .and_then(|()| writeln!(file, "{}", std::process::id()))
        .with_context(unusable)?;
    Ok(file)
}

/// What a cluster made, but for the lock.
fn own(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let is_member = |name: &str| {
        let number = ["dn", "om", "scm"].into_iter().find_map(|kind| name.strip_prefix(kind));
        number.is_some_and(|n| n.parse::<u16>().is_ok())
    };
    let members = fs::read_dir(directory)?
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| is_member(name));
    let paths = members.chain(OWN.map(str::to_owned)).map(|name| directory.join(name));
    Ok(paths.filter(|path| path.exists()).collect())
}

/// Deletes only the files that a local cluster creates, because the directory may be a user's home
/// directory.
fn clear(directory: &Path) -> anyhow::Result<()> {
    for path in own(directory)? {
        if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }
            .with_context(|| format!("failed to delete {}", path.display()))?;
    }
    Ok(remove_if_empty(&directory.join("conf"))?)
}

fn remove_if_empty(directory: &Path) -> io::Result<()> {
    match fs::remove_dir(directory) {
        Err(error)
            if !matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty
            ) =>
        {
            Err(error)
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(directory: &Path, format: Format) -> RunArgs {
        RunArgs { data_dir: Some(directory.to_owned()), format, ..RunArgs::of(&[]) }
    }

    fn rejection(args: &RunArgs) -> String {
        format!("{:#}", Directory::claim(args).err().expect("refused"))
    }

    #[test]
    fn a_directory_is_held_by_one_cluster_at_a_time() {
        let home = tempfile::tempdir().unwrap();
        let args = args(home.path(), Format::IfNeeded);
        let held = Directory::claim(&args).unwrap();
        let rejection = rejection(&args);
        assert!(rejection.contains("running from"), "{rejection}");
        assert!(rejection.contains(&format!("process {}", std::process::id())), "{rejection}");
        drop(held);
        Directory::claim(&args).unwrap();
    }

    #[test]
    fn a_new_cluster_is_not_made_over_one_that_runs() {
        let home = tempfile::tempdir().unwrap();
        let held = Directory::claim(&args(home.path(), Format::IfNeeded)).unwrap();
        fs::create_dir(held.path().join("om")).unwrap();
        rejection(&args(home.path(), Format::Always));
        assert!(held.path().join("om").exists());
    }

    #[test]
    fn only_what_a_cluster_made_is_deleted() {
        let home = tempfile::tempdir().unwrap();
        let file = |name: &str| home.path().join(name);
        for directory in ["scm", "om/current", "dn1/data", "dn12", "conf", "dn-notes", "letters"] {
            fs::create_dir_all(file(directory)).unwrap();
        }
        for name in ["conf/ozone-site.xml", "conf/core-site.xml", "ports", "conf/mine"] {
            fs::write(file(name), "").unwrap();
        }
        Directory::claim(&args(home.path(), Format::IfNeeded)).unwrap().delete().unwrap();
        let mut left: Vec<_> =
            fs::read_dir(home.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["conf", "dn-notes", "letters"]);
        assert!(file("conf/mine").exists());
    }

    #[test]
    fn a_directory_that_holds_something_else_is_not_formatted() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("om")).unwrap();
        let rejection = rejection(&args(home.path(), Format::Always));
        assert!(rejection.contains("not deleting it"), "{rejection}");
        assert!(home.path().join("om").exists());
    }

    #[test]
    fn a_start_that_was_interrupted_early_can_be_formatted_over() {
        let home = tempfile::tempdir().unwrap();
        let interrupted = Directory::claim(&args(home.path(), Format::IfNeeded)).unwrap();
        fs::create_dir(home.path().join("scm")).unwrap();
        drop(interrupted);
        let held = Directory::claim(&args(home.path(), Format::Always)).unwrap();
        assert!(held.is_new() && !held.path().join("scm").exists());
    }

    #[test]
    fn a_start_that_made_nothing_leaves_nothing() {
        let home = tempfile::tempdir().unwrap();
        let new = home.path().join("new/cluster");
        drop(Directory::claim(&args(&new, Format::IfNeeded)).unwrap());
        assert!(!home.path().join("new").exists());
        fs::write(home.path().join("letter"), "").unwrap();
        drop(Directory::claim(&args(home.path(), Format::IfNeeded)).unwrap());
        assert!(home.path().join("letter").exists() && !home.path().join(LOCK_FILE).exists());
    }

    #[test]
    fn a_place_that_cannot_be_written_is_named_with_the_way_out() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("file");
        fs::write(&file, "").unwrap();
        let rejection = rejection(&args(&file.join("sub"), Format::IfNeeded));
        assert!(rejection.contains("file/sub") && rejection.contains("--data-dir"), "{rejection}");
    }
}
