//! The folder with a group's log, as the log needs it: a handful of operations, so that a test can put
//! a simulated disk beneath the very code that runs on a real one.

use std::io;
use std::path::{Path, PathBuf};

use ozone_host::{File, Host, OpenMode};

use crate::error::LogError;

/// A file that is open for writing.
pub trait WritableFile: Send {
    /// Writes all bytes at an offset; the file grows with zeros if need be.
    ///
    /// # Errors
    /// The disk refuses.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Cuts or extends the file.
    ///
    /// # Errors
    /// The disk refuses.
    fn set_len(&self, bytes: u64) -> io::Result<()>;

    /// Size in bytes.
    ///
    /// # Errors
    /// The disk refuses.
    fn len(&self) -> io::Result<u64>;

    /// Whether it has no bytes.
    ///
    /// # Errors
    /// The disk refuses.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// What was written survives a crash.
    ///
    /// # Errors
    /// The disk refuses; nothing is known about earlier writes then.
    fn sync_data(&self) -> io::Result<()>;

    /// As [`Self::sync_data`], and a new size does, too.
    ///
    /// # Errors
    /// See [`Self::sync_data`].
    fn sync_all(&self) -> io::Result<()>;
}

/// A folder of files. Names are plain file names.
pub trait Folder: Send {
    /// Where it is, for messages.
    fn path(&self) -> &Path;

    /// Names of all files.
    ///
    /// # Errors
    /// The disk refuses.
    fn list(&self) -> io::Result<Vec<String>>;

    /// The content of a file.
    ///
    /// # Errors
    /// The file is not there, or the disk refuses.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Syncs a file and returns what the disk holds of it. After a failed sync, also one of an earlier process, the page
    /// cache may hold more.
    ///
    /// # Errors
    /// The file is not there, or I/O failed.
    fn read_durable(&self, name: &str) -> io::Result<Vec<u8>> {
        self.read(name)
    }

    /// Opens an empty file, in place of one that may be there.
    ///
    /// # Errors
    /// The disk refuses.
    fn create(&self, name: &str) -> io::Result<Box<dyn WritableFile>>;

    /// Opens a file.
    ///
    /// # Errors
    /// The file is not there, or the disk refuses.
    fn open(&self, name: &str) -> io::Result<Box<dyn WritableFile>>;

    /// Renames a file, in place of one that may have the name.
    ///
    /// # Errors
    /// The file is not there, or the disk refuses.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// The file is not there, or the disk refuses.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Names that were given and taken survive a crash.
    ///
    /// # Errors
    /// The disk refuses.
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

/// A directory of a host.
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

/// A folder whose errors say what was tried on which file.
pub(crate) struct LogDir(Box<dyn Folder>);

impl LogDir {
    pub fn new(folder: Box<dyn Folder>) -> Self {
        Self(folder)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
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
        self.tried("list", "", self.0.list())
    }

    pub fn read(&self, name: &str) -> Result<Vec<u8>, LogError> {
        self.tried("read", name, self.0.read(name))
    }

    pub fn read_durable(&self, name: &str) -> Result<Vec<u8>, LogError> {
        self.tried("read", name, self.0.read_durable(name))
    }

    /// `None` if there is no such file.
    pub fn read_if_there(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        match self.0.read(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            other => self.tried("read", name, other).map(Some),
        }
    }

    pub fn create(&self, name: &str) -> Result<OpenFile, LogError> {
        let file = self.tried("create", name, self.0.create(name))?;
        Ok(OpenFile { file, path: self.path(name), size: 0 })
    }

    pub fn open(&self, name: &str) -> Result<OpenFile, LogError> {
        let file = self.tried("open", name, self.0.open(name))?;
        let size = self.tried("inspect", name, file.len())?;
        Ok(OpenFile { file, path: self.path(name), size })
    }

    pub fn rename(&self, from: &str, to: &str) -> Result<(), LogError> {
        self.tried("rename", from, self.0.rename(from, to))
    }

    pub fn remove(&self, name: &str) -> Result<(), LogError> {
        self.tried("remove", name, self.0.remove(name))
    }

    pub fn sync(&self) -> Result<(), LogError> {
        self.tried("sync", "", self.0.sync())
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

/// An open file that knows its size and its name.
pub(crate) struct OpenFile {
    file: Box<dyn WritableFile>,
    pub path: PathBuf,
    /// Bytes in use and the zeros ahead of them.
    pub size: u64,
}

impl OpenFile {
    pub fn write(&mut self, bytes: &[u8], offset: u64) -> Result<(), LogError> {
        self.file.write_all_at(bytes, offset).map_err(LogError::io("write", &self.path))?;
        self.size = self.size.max(offset.saturating_add(bytes.len() as u64));
        Ok(())
    }

    pub fn sync(&self) -> Result<(), LogError> {
        self.file.sync_data().map_err(LogError::io("sync", &self.path))
    }

    /// Cuts the file and makes that survive a crash.
    pub fn cut(&mut self, bytes: u64) -> Result<(), LogError> {
        self.file.set_len(bytes).map_err(LogError::io("truncate", &self.path))?;
        self.size = bytes;
        self.file.sync_all().map_err(LogError::io("sync", &self.path))
    }
}
