//! Writes a local output file atomically: the target is either complete or unchanged.
//!
//! ```text
//!  create ─► NAME._COPYING_ beside it ─► write … ─► finish: moved into place
//!                                             └─ failed, dropped, or a signal: removed
//! ```
//! Symlinks are followed, so the link's target is replaced and the link stays. Devices, pipes and
//! open descriptors (`/dev/stdout`) are written directly.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::signals::{Step, Temporary};

/// Suffix of the temporary file while it is being written, as in Hadoop.
const COPYING: &str = "._COPYING_";
/// Maximum number of symlinks to follow before reporting a loop.
const LINKS_MAX: usize = 40;
/// Permission bits of a new file, before the umask is applied.
const MODE: u32 = 0o666;

/// What to do if the target file already exists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Existing {
    /// Keep the existing file and fail.
    Keep,
    /// Replace the existing file if the user may write to it.
    Replace,
    /// Replace the existing file regardless of its permissions, as Hadoop does by deleting it.
    Displace,
}

/// A file that is being written.
#[derive(Debug)]
pub struct OutFile {
    file: File,
    destination: Option<Destination>,
}

/// The final location of an output file that is written to a temporary file first.
#[derive(Debug)]
struct Destination {
    target: PathBuf,
    /// Metadata of the existing target file, if there is one.
    old: Option<Metadata>,
    existing: Existing,
    temporary: Temporary,
}

/// What an output path resolves to after following symlinks.
enum Found {
    /// A regular file with its metadata, or a path that does not exist yet.
    File(PathBuf, Option<Metadata>),
    /// A device, pipe or open descriptor, which must be written directly.
    Stream(PathBuf),
}

impl OutFile {
    /// Starts writing a file that [`Self::finish`] will put at `path`.
    ///
    /// # Errors
    /// The path is a directory, is not writable, or exists and must be kept.
    pub fn create(path: &Path, existing: Existing) -> io::Result<Self> {
        let (target, old) = match follow(path)? {
            Found::Stream(path) => {
                return Ok(Self { file: open_stream(&path)?, destination: None });
            }
            Found::File(target, old) => (target, old),
        };
        match (&old, existing) {
            (Some(_), Existing::Keep) => return Err(io::ErrorKind::AlreadyExists.into()),
            // Check write permission before any data is downloaded.
            (Some(_), Existing::Replace) => drop(OpenOptions::new().write(true).open(&target)?),
            _ => {}
        }
        let (file, temporary) = match beside(&target, old.as_ref()) {
            Err(error) if old.is_some() && is_denied(&error) => elsewhere()?,
            other => other?,
        };
        let destination = Destination { target, old, existing, temporary };
        Ok(Self { file, destination: Some(destination) })
    }

    /// Whether the output is a regular file rather than a device or pipe.
    pub fn is_file(&self) -> bool {
        self.destination.is_some()
    }

    /// Moves the completed file to its target path.
    ///
    /// # Errors
    /// The file cannot be flushed or moved into place. An existing target is unchanged, unless the
    /// fallback of overwriting it in place failed partway.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.flush()?;
        let Some(destination) = &self.destination else { return Ok(()) };
        if destination.old.is_some() {
            // Sync first, so that a power failure leaves the old or the new file, never an empty
            // one.
            self.file.sync_data()?;
        }
        match destination.temporary.settle(|path| destination.take(path)) {
            Err(_) if destination.old.is_some() => destination.overwrite(),
            other => other,
        }
    }
}

impl Write for OutFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Destination {
    /// Moves the completed temporary file at `path` to the target path.
    fn take(&self, path: &Path) -> io::Result<()> {
        if self.existing == Existing::Keep {
            // Unlike a rename, a hard link does not overwrite a file that another process created
            // in the meantime.
            match fs::hard_link(path, &self.target) {
                Ok(()) => return fs::remove_file(path),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(error),
                // Some file systems do not support hard links.
                Err(_) if self.target.exists() => return Err(io::ErrorKind::AlreadyExists.into()),
                Err(_) => {}
            }
        }
        fs::rename(path, &self.target)
    }

    /// Copies the temporary file over the target in place. This is the fallback when a rename is
    /// impossible, because the directory is not writable or the target is a mount point.
    fn overwrite(&self) -> io::Result<()> {
        let path = self.temporary.path();
        let _step = Step::begin();
        let mut to = OpenOptions::new().write(true).open(&self.target)?;
        let copied = (|| {
            let mut from = File::open(path)?;
            let length = io::copy(&mut from, &mut to)?;
            to.set_len(length)?;
            to.sync_data()
        })();
        copied.map_err(|error| {
            self.temporary.keep();
            let text = format!("{error}; the downloaded data is in {}", path.display());
            io::Error::new(error.kind(), text)
        })
    }
}

/// Follows symlinks and classifies what `path` resolves to.
fn follow(path: &Path) -> io::Result<Found> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        // Links under these directories refer to open descriptors, not to paths.
        if ["/proc", "/dev/fd"].iter().any(|front| path.starts_with(front)) {
            return Ok(Found::Stream(path));
        }
        let found = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Found::File(path, None));
            }
            other => other?,
        };
        if !found.file_type().is_symlink() {
            return match found {
                found if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
                found if found.is_file() => Ok(Found::File(path, Some(found))),
                _ => Ok(Found::Stream(path)),
            };
        }
        let to = fs::read_link(&path)?;
        path = path.parent().map_or_else(|| to.clone(), |parent| parent.join(&to));
    }
    Err(io::Error::from_raw_os_error(libc::ELOOP))
}

fn open_stream(path: &Path) -> io::Result<File> {
    // Duplicate this process's own output descriptor to keep its offset. Reopening the path would
    // write a redirected file from its start.
    let own = match path.file_name().and_then(OsStr::to_str) {
        Some("1") if path.parent().is_some_and(|parent| parent.ends_with("fd")) => {
            Some(io::stdout().as_fd().try_clone_to_owned()?)
        }
        Some("2") if path.parent().is_some_and(|parent| parent.ends_with("fd")) => {
            Some(io::stderr().as_fd().try_clone_to_owned()?)
        }
        _ => None,
    };
    match own {
        Some(own) => Ok(own.into()),
        None => OpenOptions::new().write(true).truncate(true).open(path),
    }
}

fn is_denied(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// Creates a temporary file in the directory of `target`, with the owner and permissions of the
/// file it will replace.
fn beside(target: &Path, old: Option<&Metadata>) -> io::Result<(File, Temporary)> {
    let mut name = target.file_name().unwrap_or_default().to_owned();
    name.push(COPYING);
    let mode = old.map_or(MODE, |old| old.mode() & 0o777);
    let path = target.with_file_name(name);
    let (file, temporary) = match make(&path, mode) {
        // The temporary file was left by a killed process, or another process is using it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && remove_stale(&path) => {
            make(&path, mode)
        }
        other => other,
    }
    .or_else(|error| match error.kind() {
        io::ErrorKind::AlreadyExists | io::ErrorKind::InvalidFilename => {
            make(&target.with_file_name(own_name()), mode)
        }
        _ => Err(error),
    })?;
    if let Some(old) = old {
        // Only root can change the owner. Set the mode afterwards, because `chown` clears the
        // setuid and setgid bits.
        let _ = std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()));
        file.set_permissions(Permissions::from_mode(old.mode() & 0o7777))?;
    }
    Ok((file, temporary))
}

/// Creates an owner-only file in the temp directory, for when no file can be created in the
/// target's directory.
fn elsewhere() -> io::Result<(File, Temporary)> {
    make(&std::env::temp_dir().join(own_name()), 0o600)
}

fn own_name() -> OsString {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    format!(".ozone-{}-{count}{COPYING}", std::process::id()).into()
}

fn make(path: &Path, mode: u32) -> io::Result<(File, Temporary)> {
    Temporary::new(path.to_owned(), |path| {
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        // The lock shows other processes that the file is in use. Without lock support, they choose
        // another name.
        let _ = file.try_lock();
        Ok(file)
    })
}

/// Removes a temporary file left by a killed process. Returns `false` if the file is or may be in
/// use.
fn remove_stale(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    let is_same = |found: Metadata| {
        file.metadata().is_ok_and(|own| (own.dev(), own.ino()) == (found.dev(), found.ino()))
    };
    file.try_lock().is_ok()
        && fs::symlink_metadata(path).is_ok_and(is_same)
        && fs::remove_file(path).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn what_was_there_stays_until_the_new_file_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("mine");
        fs::write(&path, "precious").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        let mut file = OutFile::create(&path, Existing::Replace).unwrap();
        file.write_all(b"half").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"precious");
        assert_eq!(names(directory.path()), ["mine", "mine._COPYING_"]);
        drop(file);
        assert_eq!(names(directory.path()), ["mine"]);
        let mut file = OutFile::create(&path, Existing::Replace).unwrap();
        file.write_all(b"whole").unwrap();
        file.finish().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o640);
        assert_eq!(names(directory.path()), ["mine"]);
    }

    #[test]
    fn a_file_that_appears_meanwhile_is_kept_unless_it_may_be_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new");
        let mut file = OutFile::create(&path, Existing::Keep).unwrap();
        file.write_all(b"ours").unwrap();
        fs::write(&path, "theirs").unwrap();
        assert_eq!(file.finish().unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"theirs");
        assert_eq!(names(directory.path()), ["new"]);
    }

    #[test]
    fn links_devices_and_directories_stay_what_they_are() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::write(at("real"), "old").unwrap();
        std::os::unix::fs::symlink("real", at("link")).unwrap();
        std::os::unix::fs::symlink("none", at("dangling")).unwrap();
        std::os::unix::fs::symlink("loop", at("loop")).unwrap();
        for (name, leads_to) in [("link", "real"), ("dangling", "none")] {
            let mut file = OutFile::create(&at(name), Existing::Replace).unwrap();
            file.write_all(b"new").unwrap();
            file.finish().unwrap();
            assert_eq!(fs::read_link(at(name)).unwrap(), Path::new(leads_to));
            assert_eq!(fs::read(at(leads_to)).unwrap(), b"new");
        }
        let error = OutFile::create(&at("loop"), Existing::Replace).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ELOOP));
        let error = OutFile::create(directory.path(), Existing::Replace).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
        let mut null = OutFile::create(Path::new("/dev/null"), Existing::Replace).unwrap();
        assert!(!null.is_file());
        null.write_all(b"x").unwrap();
        null.finish().unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
    }

    #[test]
    fn a_pipe_gets_the_bytes_as_they_come() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&path).status().unwrap();
        assert!(made.success());
        let reader = std::thread::spawn({
            let path = path.clone();
            move || fs::read(path).unwrap()
        });
        let mut file = OutFile::create(&path, Existing::Replace).unwrap();
        file.write_all(b"through").unwrap();
        file.finish().unwrap();
        assert_eq!(reader.join().unwrap(), b"through");
    }

    #[test]
    fn names_of_maximum_length_and_leftovers_are_no_hindrance() {
        let directory = tempfile::tempdir().unwrap();
        let long = directory.path().join("n".repeat(255));
        let stale = directory.path().join("s._COPYING_");
        fs::write(&stale, "left by a killed process").unwrap();
        let short = directory.path().join("s");
        // Two at a time do not get into each other's way.
        let mut files: Vec<OutFile> = [&long, &short, &short]
            .map(|path| OutFile::create(path, Existing::Displace).unwrap())
            .into();
        for (number, file) in files.iter_mut().enumerate() {
            write!(file, "{number}").unwrap();
        }
        files.into_iter().for_each(|file| file.finish().unwrap());
        assert_eq!(
            (fs::read(&long).unwrap(), fs::read(&short).unwrap()),
            (b"0".into(), b"2".into())
        );
        assert_eq!(names(directory.path()).len(), 2);
    }
}
