//! Small files and new directories that survive a power cut.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use ozone_host::{Host, parent};

/// Writes a file and makes it survive a crash of the machine: afterwards either the old or the new one
/// is there. Its directory is made.
///
/// # Errors
/// The directory cannot be made or written.
pub fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    create_directory(parent(path))?;
    Host::default().replace(path, &path.with_extension("tmp"), contents)
}

/// Writes a new file that only its owner may read: after a power cut it is complete or absent.
///
/// # Errors
/// The file exists, or its directory cannot be written.
pub fn create_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    let parent = parent(path);
    // Open the directory first to get the plain OS error; `tempfile` would add its temporary name.
    let directory = File::open(parent)?;
    let mut draft = tempfile::NamedTempFile::new_in(parent)?;
    draft.write_all(contents)?;
    draft.as_file().sync_all()?;
    draft.persist_noclobber(path).map_err(|failed| failed.error)?;
    directory.sync_all()
}

/// Creates a directory and its missing ancestors, and syncs the parent of each: syncing a file does not make the
/// directories above it durable.
///
/// # Errors
/// A directory cannot be created or synced.
pub fn create_directory(path: &Path) -> io::Result<()> {
    // An empty path is the working directory.
    Host::default().create_missing_dir_durably(&Path::new(".").join(path))
}

/// Renames a file or directory, and syncs the directories of both names.
///
/// # Errors
/// The rename failed; or a sync failed, and a power cut may undo the rename.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(parent(to))?.sync_all()?;
    if parent(from) == parent(to) { Ok(()) } else { File::open(parent(from))?.sync_all() }
}

/// Removes a file, so that no crash of the machine brings it back. It need not be there.
///
/// # Errors
/// The directory cannot be written.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => File::open(parent(path))?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_made_with_its_directory_replaced_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("current/marker");
        replace(&path, b"1").unwrap();
        replace(&path, b"22").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"22");
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "no draft is left");
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_private_file_is_closed_to_others_and_never_replaces_another() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        create_private(&path, b"first").unwrap();
        let error = create_private(&path, b"second").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "no draft is left");
    }
}
