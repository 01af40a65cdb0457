//! A local file that is there whole, or as it was before.
//!
//! ```text
//!  create ─► NAME._COPYING_ beside it ─► write … ─► finish: moved into place
//!                                             └─ failed, dropped, or a signal: removed
//! ```
//! Links are followed: what they lead to is replaced, not they. Devices, pipes and what the process has open
//! (`/dev/stdout`) are written as they are.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::signals::{Step, Temporary};

/// What a file is called while it is written, as with Hadoop.
const COPYING: &str = "._COPYING_";
/// Links that are followed before they are taken for a loop.
const LINKS_MAX: usize = 40;
/// Permission bits of a new file, without those that the user's mask takes away.
const MODE: u32 = 0o666;

/// What is to happen to a file that is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Existing {
    /// It stays, and ours is an error.
    Keep,
    /// It is replaced if the user may write to it.
    Replace,
    /// It is replaced whatever its permissions are, as Hadoop deletes it.
    Displace,
}

/// A file that is being written.
#[derive(Debug)]
pub struct OutFile {
    file: File,
    destination: Option<Destination>,
}

/// Where a file goes that is written beside its place.
#[derive(Debug)]
struct Destination {
    target: PathBuf,
    /// What is there.
    old: Option<Metadata>,
    existing: Existing,
    temporary: Temporary,
}

/// What a path leads to.
enum Found {
    /// A file, or nothing yet.
    File(PathBuf, Option<Metadata>),
    /// Anything that cannot be put together beside its place.
    Stream(PathBuf),
}

impl OutFile {
    /// Begins a file that will be at `path`.
    ///
    /// # Errors
    /// It is a directory, may not be written, or is there and to be kept.
    pub fn create(path: &Path, existing: Existing) -> io::Result<Self> {
        let (target, old) = match follow(path)? {
            Found::Stream(path) => {
                return Ok(Self { file: open_stream(&path)?, destination: None });
            }
            Found::File(target, old) => (target, old),
        };
        match (&old, existing) {
            (Some(_), Existing::Keep) => return Err(io::ErrorKind::AlreadyExists.into()),
            // Whether it may be written is seen before anything is fetched.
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

    /// Whether it is a file, not a device or pipe.
    pub fn is_file(&self) -> bool {
        self.destination.is_some()
    }

    /// Puts the file into its place.
    ///
    /// # Errors
    /// What was there is there still.
    pub fn finish(mut self) -> io::Result<()> {
        self.file.flush()?;
        let Some(destination) = &self.destination else { return Ok(()) };
        if destination.old.is_some() {
            // After a power cut there is the old file or the new one, and not an empty one.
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
    /// Makes the whole file at `path` the one in this place.
    fn take(&self, path: &Path) -> io::Result<()> {
        if self.existing == Existing::Keep {
            // Unlike a rename, a hard link does not overwrite a file that another process created
            // in the meantime.
            match fs::hard_link(path, &self.target) {
                Ok(()) => return fs::remove_file(path),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(error),
                // Not every file system has links.
                Err(_) if self.target.exists() => return Err(io::ErrorKind::AlreadyExists.into()),
                Err(_) => {}
            }
        }
        fs::rename(path, &self.target)
    }

    /// The way out where the directory takes no other file, or the file is one that is mounted.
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

/// Goes where links lead.
fn follow(path: &Path) -> io::Result<Found> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        // Links in there lead to what is open, not to a name.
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

/// A new file in the directory of `target`, with the owner and permissions of what it will replace.
fn beside(target: &Path, old: Option<&Metadata>) -> io::Result<(File, Temporary)> {
    let mut name = target.file_name().unwrap_or_default().to_owned();
    name.push(COPYING);
    let mode = old.map_or(MODE, |old| old.mode() & 0o777);
    let path = target.with_file_name(name);
    let (file, temporary) = match make(&path, mode) {
        // Left by a process that was killed, or in use by another one.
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
        // Only root can give files away. The mode comes second: a new owner takes bits away.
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
        // Says to others that it is in use; where locks are unknown they take another name.
        let _ = file.try_lock();
        Ok(file)
    })
}

/// Removes what a killed process has left. `false` if it is in use, or may be.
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
