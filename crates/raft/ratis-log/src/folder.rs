//! The file system operations that the Raft log needs, as traits, so that tests can run the
//! production code on a simulated disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ozone_host::{File, Host, OpenMode};

use crate::error::LogError;
use crate::space::LogSpace;

/// A file that is open for writing.
pub trait WritableFile: Send {
    /// Writes all bytes at an offset, extending the file with zeros if necessary.
    ///
    /// # Errors
    /// I/O failed.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Truncates or extends the file to the given size.
    ///
    /// # Errors
    /// I/O failed.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// The size of the file in bytes.
    ///
    /// # Errors
    /// I/O failed.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file's size is zero.
    ///
    /// # Errors
    /// I/O failed.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Makes the data written so far durable.
    ///
    /// # Errors
    /// I/O failed; earlier writes may or may not be on disk.
    fn sync_data(&self) -> io::Result<()>;

    /// Like [`Self::sync_data`], but also makes a change of the file's size durable.
    ///
    /// # Errors
    /// See [`Self::sync_data`].
    fn sync_all(&self) -> io::Result<()>;
}

/// The directory that holds one group's log files. Names are plain file names, not paths.
pub trait Folder: Send {
    /// The directory's path, for error messages.
    fn path(&self) -> &Path;

    /// Lists the names of all files in the directory.
    ///
    /// # Errors
    /// I/O failed.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Reads a whole file.
    ///
    /// # Errors
    /// The file does not exist, or I/O failed.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Syncs a file and returns what the disk holds of it. After a failed sync, also one of an earlier process, the page
    /// cache may hold more.
    ///
    /// # Errors
    /// The file is not there, or I/O failed.
    fn read_durable(&self, name: &str) -> io::Result<Vec<u8>> {
        self.read(name)
    }

    /// Creates an empty file, replacing any file of that name.
    ///
    /// # Errors
    /// I/O failed.
    fn create(&self, name: &str) -> io::Result<Box<dyn WritableFile>>;

    /// Opens an existing file for writing.
    ///
    /// # Errors
    /// The file does not exist, or I/O failed.
    fn open(&self, name: &str) -> io::Result<Box<dyn WritableFile>>;

    /// Renames a file, replacing any file named `to`.
    ///
    /// # Errors
    /// The file does not exist, or I/O failed.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file from the directory.
    ///
    /// # Errors
    /// The file does not exist, or I/O failed.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Syncs the directory, so that earlier creates, renames and deletes survive a crash.
    ///
    /// # Errors
    /// I/O failed.
    fn sync(&self) -> io::Result<()>;
}

impl WritableFile for File {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.as_ref().write_all_at(bytes, offset)
    }

    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.as_ref().set_len(bytes)
    }

    fn len(&self) -> io::Result<u64> {
        self.size()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.as_ref().sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.as_ref().sync_all()
    }
}

/// The [`Folder`] implementation for a directory in a host's file system.
#[derive(Clone, Debug)]
pub(crate) struct HostFolder {
    pub host: Host,
    pub path: PathBuf,
}

impl Folder for HostFolder {
    fn path(&self) -> &Path {
        &self.path
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.host.read_dir(&self.path)?.iter().map(|entry| entry.name().to_owned()).collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.host.read(&self.path.join(name))
    }

    fn read_durable(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.host.open(&self.path.join(name), OpenMode::Read)?;
        file.as_ref().sync_data()?;
        file.drop_cache()?;
        file.read_all()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn WritableFile>> {
        Ok(Box::new(self.host.open(&self.path.join(name), OpenMode::Truncate)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn WritableFile>> {
        Ok(Box::new(self.host.open(&self.path.join(name), OpenMode::Write)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.host.rename(&self.path.join(from), &self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.host.remove_file(&self.path.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        self.host.sync_dir(&self.path)
    }
}

/// Wraps a [`Folder`] and adds the operation and file path to its errors.
pub(crate) struct LogDir {
    folder: Box<dyn Folder>,
    pub space: Arc<LogSpace>,
}

impl LogDir {
    pub fn new(folder: Box<dyn Folder>) -> Self {
        Self { folder, space: Arc::default() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn tried<T>(
        &self,
        action: &'static str,
        name: &str,
        result: io::Result<T>,
    ) -> Result<T, LogError> {
        result.map_err(|source| LogError::Io { action, path: self.path(name), source })
    }

    pub fn list(&self) -> Result<Vec<String>, LogError> {
        self.tried("list", "", self.folder.list())
    }

    pub fn read(&self, name: &str) -> Result<Vec<u8>, LogError> {
        self.tried("read", name, self.folder.read(name))
    }

    pub fn read_durable(&self, name: &str) -> Result<Vec<u8>, LogError> {
        self.tried("read", name, self.folder.read_durable(name))
    }

    /// Reads a whole file; `None` if it does not exist.
    pub fn read_if_there(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        match self.folder.read(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            other => self.tried("read", name, other).map(Some),
        }
    }

    pub fn create(&self, name: &str) -> Result<OpenFile, LogError> {
        let created = self.space.retry(self.folder.path(), || self.folder.create(name));
        let file = self.tried("create", name, created)?;
        Ok(OpenFile { file, path: self.path(name), size: 0, space: self.space.clone() })
    }

    pub fn open(&self, name: &str) -> Result<OpenFile, LogError> {
        let file = self.tried("open", name, self.folder.open(name))?;
        let size = self.tried("inspect", name, file.len())?;
        Ok(OpenFile { file, path: self.path(name), size, space: self.space.clone() })
    }

    pub fn rename(&self, from: &str, to: &str) -> Result<(), LogError> {
        let renamed = self.space.retry(self.folder.path(), || self.folder.rename(from, to));
        self.tried("rename", from, renamed)
    }

    pub fn remove(&self, name: &str) -> Result<(), LogError> {
        self.tried("remove", name, self.folder.remove(name))
    }

    pub fn sync(&self) -> Result<(), LogError> {
        self.tried("sync", "", self.folder.sync())
    }

    /// Replaces a file so that a crash leaves the old or the new content.
    pub fn replace(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        let temporary = format!("{name}.tmp");
        let mut file = self.create(&temporary)?;
        file.write(content, 0)?;
        file.sync()?;
        self.rename(&temporary, name)?;
        self.sync()
    }
}

/// A file open for writing, with its path for error messages and its current size.
pub(crate) struct OpenFile {
    file: Box<dyn WritableFile>,
    pub path: PathBuf,
    /// The file size in bytes, including preallocated zeros.
    pub size: u64,
    space: Arc<LogSpace>,
}

impl OpenFile {
    pub fn write(&mut self, bytes: &[u8], offset: u64) -> Result<(), LogError> {
        let written = self.space.retry(&self.path, || self.file.write_all_at(bytes, offset));
        written.map_err(LogError::io("write", &self.path))?;
        self.size = self.size.max(offset.saturating_add(bytes.len() as u64));
        Ok(())
    }

    /// Appends padding, without waiting for space.
    pub fn pad(&mut self, zeros: &[u8]) -> Result<(), LogError> {
        self.file.write_all_at(zeros, self.size).map_err(LogError::io("write", &self.path))?;
        self.size += zeros.len() as u64;
        Ok(())
    }

    pub fn sync(&self) -> Result<(), LogError> {
        self.file.sync_data().map_err(LogError::io("sync", &self.path))
    }

    /// Truncates the file to `bytes` and syncs it.
    pub fn cut(&mut self, bytes: u64) -> Result<(), LogError> {
        self.file.set_len(bytes).map_err(LogError::io("truncate", &self.path))?;
        self.size = bytes;
        self.file.sync_all().map_err(LogError::io("sync", &self.path))
    }
}
