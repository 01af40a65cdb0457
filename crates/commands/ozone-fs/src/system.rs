//! A blocking interface to the file systems that commands work on: Ozone and the local file system.

use std::fs::File;
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use hdds_types::ReplicationFactor;
use ozone_cli::outfile::{Existing, OutFile};
use ozone_client::fs::{Expunged, FileStatus, FsError, OzoneFileSystem, Page, Summary};
use ozone_client::key::FileChecksum;
use ozone_client::key::{KeyReader, KeyWriter};
use ozone_client::{ClientError, OmAddress};
use ozone_config::Configuration;
use tokio::runtime::Handle;

use super::command_error::CommandError;
use super::local;
use super::path::FsPath;

/// Bytes read from a local file at once. This matches the Ozone chunk size, so that buffers are
/// passed on without copying.
const PIECE_BYTES: usize = 4 << 20;

const OFS_FORMS: &str = "URL should be one of the following formats: \
    ofs://om-service-id/path/to/key  OR ofs://om-host.example.com/path/to/key  OR \
    ofs://om-host.example.com:5678/path/to/key";
const O3FS_FORMS: &str = "Ozone file system URL should be one of the following formats: \
    o3fs://bucket.volume/key  OR o3fs://bucket.volume.om-host.example.com/key  OR \
    o3fs://bucket.volume.om-host.example.com:5678/key  OR o3fs://bucket.volume.omServiceId/key";

/// An open file system: local, `ofs://` or `o3fs://`.
pub struct System {
    /// The root path, with the file system's scheme and authority.
    pub root: FsPath,
    /// The directory against which relative paths are resolved.
    pub working_directory: String,
    kind: Kind,
}

enum Kind {
    Local,
    Ozone { fs: Box<OzoneFileSystem>, runtime: Handle },
}

/// A file system handle shared by all paths in that file system.
pub type SharedSystem = Arc<System>;

impl System {
    /// Opens the file system that the scheme and authority of `path` name.
    ///
    /// # Errors
    /// The scheme is unknown, the authority is invalid, or the cluster cannot be reached.
    pub fn open(
        path: &FsPath,
        conf: &Configuration,
        runtime: Handle,
    ) -> Result<Self, CommandError> {
        let scheme = path.scheme.as_deref().unwrap_or("file");
        if scheme == "file" {
            let here = std::env::current_dir()?;
            return Ok(Self {
                root: FsPath { scheme: Some("file".to_owned()), authority: None, path: "/".into() },
                working_directory: here.to_string_lossy().into_owned(),
                kind: Kind::Local,
            });
        }
        let fs = match (scheme, &path.authority) {
            ("ofs", Some(authority)) => {
                let address = OmAddress::from_authority(authority)
                    .ok_or_else(|| CommandError::Illegal(OFS_FORMS.to_owned()))?;
                check_host(&address, authority)?;
                OzoneFileSystem::rooted(conf, &address)?
            }
            ("o3fs", Some(authority)) => {
                let (bucket, volume, address) = OmAddress::split_bucket_authority(authority)
                    .ok_or_else(|| CommandError::Illegal(O3FS_FORMS.to_owned()))?;
                check_host(&address, authority)?;
                runtime.block_on(OzoneFileSystem::in_bucket(conf, &address, volume, bucket))?
            }
            ("ofs", None) => return Err(CommandError::Illegal(OFS_FORMS.to_owned())),
            ("o3fs", None) => return Err(CommandError::Illegal(O3FS_FORMS.to_owned())),
            _ => {
                return Err(CommandError::Message(format!(
                    "No FileSystem for scheme \"{scheme}\""
                )));
            }
        };
        super::shell::report_waits(fs.client());
        Ok(Self {
            working_directory: format!("/user/{}", fs.client().user()),
            root: path.with_path("/"),
            kind: Kind::Ozone { fs: Box::new(fs.for_job()), runtime },
        })
    }

    /// Whether this is the local file system.
    pub fn is_local(&self) -> bool {
        matches!(self.kind, Kind::Local)
    }

    /// Returns the operating system path of `path`, or `None` if this file system is not local.
    pub fn local_path<'a>(&self, path: &'a FsPath) -> Option<&'a str> {
        self.is_local().then_some(path.path.as_str())
    }

    /// Returns the Ozone file system client, or `None` for the local file system.
    pub fn ozone(&self) -> Option<&OzoneFileSystem> {
        match &self.kind {
            Kind::Ozone { fs, .. } => Some(fs),
            Kind::Local => None,
        }
    }

    /// Returns the runtime for cluster requests, or `None` for the local file system.
    pub fn runtime(&self) -> Option<&Handle> {
        match &self.kind {
            Kind::Ozone { runtime, .. } => Some(runtime),
            Kind::Local => None,
        }
    }

    /// Returns the URI of this file system as it is displayed, without a trailing slash (except for
    /// `file:///`).
    pub fn uri(&self) -> String {
        match self.kind {
            Kind::Local => "file:///".to_owned(),
            Kind::Ozone { .. } => self.root.with_path("").to_string(),
        }
    }

    /// Returns the status of a file or directory.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn status(&self, path: &FsPath) -> Result<FileStatus, FsError> {
        match &self.kind {
            Kind::Local => local::status(&path.path),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.status(&path.path)),
        }
    }

    /// Whether a file or directory exists at `path`.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn exists(&self, path: &FsPath) -> Result<bool, FsError> {
        match self.status(path) {
            Ok(_) => Ok(true),
            Err(FsError::NotFound(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// All entries of a directory.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn list(&self, path: &FsPath) -> Result<Vec<FileStatus>, FsError> {
        match &self.kind {
            Kind::Local => local::list(&path.path),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.list(&path.path)),
        }
    }

    /// Returns one page of a directory listing; see [`OzoneFileSystem::list_page`].
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn list_page(&self, path: &FsPath, start: Option<&str>) -> Result<Page, FsError> {
        match &self.kind {
            Kind::Local => Ok(Page { entries: local::list(&path.path)?, next: None }),
            Kind::Ozone { fs, runtime } => {
                let at_top = path.path == "/" || path.path.matches('/').count() == 1;
                if fs.is_rooted() && at_top && !path.path.starts_with("/tmp") {
                    return Err(FsError::Io(
                        "Recursive list root/volume using ofs is not supported. Instead use \
                         'ozone sh key list <Volume_URI>' command"
                            .to_owned(),
                    ));
                }
                runtime.block_on(fs.list_page(&path.path, start))
            }
        }
    }

    /// Closes a file whose writer is gone.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn recover_lease(&self, path: &FsPath) -> Result<(), CommandError> {
        match &self.kind {
            Kind::Local => Err(CommandError::Message("Unsupported file system: file".to_owned())),
            Kind::Ozone { fs, runtime } => {
                runtime.block_on(fs.recover_lease(&path.path, false))?;
                Ok(())
            }
        }
    }

    /// Makes a directory with its parents.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn mkdirs(&self, path: &FsPath) -> Result<bool, FsError> {
        self.mkdirs_with_mode(path, None)
    }

    /// As [`Self::mkdirs`]. Where modes count, new directories have the `mode` from the start.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn mkdirs_with_mode(&self, path: &FsPath, mode: Option<u32>) -> Result<bool, FsError> {
        match &self.kind {
            Kind::Local => local::with_mode(mode, || local::mkdirs(&path.path)),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.mkdirs_with_mode(&path.path, mode)),
        }
    }

    /// Renames a file or directory. Returns `false` if the file system rejected the rename.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn rename(&self, from: &FsPath, to: &FsPath) -> Result<bool, FsError> {
        match &self.kind {
            Kind::Local => local::rename(&from.path, &to.path),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.rename(&from.path, &to.path)),
        }
    }

    /// Deletes a file or directory. Returns `false` if the path did not exist.
    ///
    /// # Errors
    /// [`FsError::NotEmpty`] with the full path, or see [`FsError`].
    pub fn delete(&self, path: &FsPath, recursive: bool) -> Result<bool, FsError> {
        match &self.kind {
            Kind::Local => local::delete(&path.path, recursive),
            Kind::Ozone { fs, runtime } => {
                let full = |error| match error {
                    FsError::NotEmpty(_) => FsError::NotEmpty(path.to_string()),
                    other => other,
                };
                runtime.block_on(fs.delete(&path.path, recursive)).map_err(full)
            }
        }
    }

    /// Deletes the contents of a directory or bucket, but not the directory or bucket itself.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn delete_entries(&self, path: &FsPath) -> Result<bool, FsError> {
        match &self.kind {
            Kind::Local => Ok(false),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.delete_entries(&path.path)),
        }
    }

    /// Whether the path is in a bucket with Object Lock; false if that cannot be looked up.
    pub fn has_object_lock(&self, path: &FsPath) -> bool {
        let Kind::Ozone { fs, runtime } = &self.kind else { return false };
        let Ok(ozone_client::fs::ResolvedPath::Key { volume, bucket, .. }) =
            fs.resolve_path(&path.path)
        else {
            return false;
        };
        let bucket = runtime.block_on(fs.client().bucket(&volume, &bucket));
        bucket.is_ok_and(|bucket| bucket.metadata.contains_key(om_proto::s3::OBJECT_LOCK))
    }

    /// Whether `path` is a link bucket.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn is_link(&self, path: &FsPath) -> Result<bool, FsError> {
        match &self.kind {
            Kind::Local => Ok(false),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.is_link(&path.path)),
        }
    }

    /// Counts the files, directories and bytes under `path`.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn summary(&self, path: &FsPath) -> Result<Summary, FsError> {
        match &self.kind {
            Kind::Local => local::summary(&path.path),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.summary(&path.path)),
        }
    }

    /// The modification time of a file that is written now, in milliseconds since 1970.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn current_time(&self) -> Result<i64, FsError> {
        match &self.kind {
            Kind::Local => Ok(chrono::Utc::now().timestamp_millis()),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.current_time()),
        }
    }

    /// Sets the modification and access times, in milliseconds since 1970. A negative value leaves
    /// that time unchanged.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn set_times(&self, path: &FsPath, modified: i64, accessed: i64) -> Result<(), FsError> {
        match &self.kind {
            Kind::Local => local::set_times(&path.path, modified, accessed),
            Kind::Ozone { fs, runtime } => {
                runtime.block_on(fs.set_times(&path.path, modified, accessed))
            }
        }
    }

    /// Sets the permission bits. In a bucket that does not enforce them, this does nothing.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn set_mode(&self, path: &FsPath, mode: u16) -> Result<(), FsError> {
        match &self.kind {
            Kind::Local => local::set_mode(&path.path, mode),
            Kind::Ozone { fs, runtime } => runtime.block_on(
                fs.change_if_enforced(&path.path, om_proto::inode::Action::SetMode(mode.into())),
            ),
        }
    }

    /// Serves `-chmod`, which also restricts in a bucket that shows no modes.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn change_mode(
        &self,
        path: &FsPath,
        change: impl FnOnce(u16) -> u16,
    ) -> Result<(), FsError> {
        match &self.kind {
            Kind::Local => local::set_mode(&path.path, change(self.status(path)?.mode)),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.change_mode(&path.path, change)),
        }
    }

    /// As [`Self::set_mode`], for the owner and the group of an Ozone file.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn set_owner(
        &self,
        path: &FsPath,
        [user, group]: [Option<String>; 2],
    ) -> Result<(), FsError> {
        match &self.kind {
            Kind::Local => Err(FsError::Io("use chown of the system for local files".to_owned())),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.set_owner(&path.path, user, group)),
        }
    }

    /// Sets the replication factor of an Ozone file, which must be 1 or 3.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn set_copies(&self, path: &FsPath, copies: i16) -> Result<(), FsError> {
        let Kind::Ozone { fs, runtime } = &self.kind else {
            // As in Hadoop, the local file system ignores the replication factor.
            return Ok(());
        };
        let copies = match copies {
            1 => ReplicationFactor::One,
            3 => ReplicationFactor::Three,
            other => {
                return Err(FsError::Io(format!(
                    "Replication factor must be 1 or 3, got {other}: nothing was changed"
                )));
            }
        };
        runtime.block_on(fs.set_copies(&path.path, copies)).map(drop)
    }

    /// A file's checksum; `None` for what has none.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn checksum(&self, path: &FsPath) -> Result<Option<FileChecksum>, FsError> {
        match &self.kind {
            Kind::Local => Ok(None),
            Kind::Ozone { fs, runtime } => runtime.block_on(fs.checksum(&path.path)),
        }
    }

    /// Moves a file or directory to the trash, and returns where it is now; see [`ozone_client::fs::Trash::put`].
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn move_to_trash(&self, path: &FsPath) -> Result<Option<FsPath>, FsError> {
        let Kind::Ozone { fs, runtime } = &self.kind else { return Ok(None) };
        let target = runtime.block_on(fs.trash().with_uri(&self.uri()).put(&path.path))?;
        Ok(target.map(|target| path.with_path(&target)))
    }

    /// See [`ozone_client::fs::Trash::expunge`].
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn expunge(
        &self,
        immediately: bool,
        report: impl FnMut(Expunged, &str),
    ) -> Result<(), FsError> {
        let Kind::Ozone { fs, runtime } = &self.kind else { return Ok(()) };
        runtime.block_on(fs.trash().with_uri(&self.uri()).expunge(immediately, report))
    }

    /// Reads a file from `offset`, at most `length` bytes.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn read(&self, path: &FsPath, offset: u64, length: u64) -> Result<Reader, CommandError> {
        match &self.kind {
            Kind::Local => {
                let to_fs_error = |error| local::to_fs_error(&path.path, &error);
                let mut file = File::open(&path.path).map_err(to_fs_error)?;
                if offset > 0 {
                    file.seek(SeekFrom::Start(offset)).map_err(to_fs_error)?;
                }
                // Only a hint: pipes and what is in /proc have no size, and a file may grow meanwhile.
                let size = file.metadata().map_err(to_fs_error)?.len();
                let expected = size.saturating_sub(offset).min(length);
                let source = Source::Stream(Box::new(file.take(length)));
                Ok(Reader { length: expected, name: path.path.clone(), source })
            }
            Kind::Ozone { fs, runtime } => {
                let reader = runtime.block_on(fs.open_at(&path.path, offset, length))?;
                let length = reader.length();
                let source = Source::Ozone(Box::new(reader), runtime.clone());
                Ok(Reader { length, name: path.to_string(), source })
            }
        }
    }

    /// Opens a writer for a new file, which replaces an existing file if `overwrite` is set.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn create(
        &self,
        path: &FsPath,
        size: u64,
        overwrite: bool,
    ) -> Result<Writer, CommandError> {
        self.create_with(path, size, overwrite, false, None)
    }

    /// Like [`Self::create`], but may write a `single` replica. Where modes count, a new file has the `mode` from the start.
    ///
    /// # Errors
    /// See [`FsError`].
    pub fn create_with(
        &self,
        path: &FsPath,
        size: u64,
        overwrite: bool,
        single: bool,
        mode: Option<u32>,
    ) -> Result<Writer, CommandError> {
        match &self.kind {
            Kind::Local => {
                let existing = if overwrite { Existing::Displace } else { Existing::Keep };
                let create =
                    || local::with_mode(mode, || OutFile::create(Path::new(&path.path), existing));
                let mut file = create();
                if file.is_err()
                    && let Some(parent) = path.parent()
                {
                    local::mkdirs(&parent.path)?;
                    file = create();
                }
                let file = file.map_err(|error| local::to_fs_error(&path.path, &error))?;
                Ok(Writer::Local(Box::new(file), path.path.clone()))
            }
            Kind::Ozone { fs, runtime } => {
                let writer =
                    runtime.block_on(fs.create_with(&path.path, size, overwrite, single, mode))?;
                Ok(Writer::Ozone(Box::new(writer), runtime.clone(), path.to_string()))
            }
        }
    }
}

/// Rejects an authority with characters that are invalid in a host name or OM service id.
fn check_host(address: &OmAddress, authority: &str) -> Result<(), CommandError> {
    let OmAddress::Named(host, _) = address else { return Ok(()) };
    if host.chars().all(|char| char.is_ascii_alphanumeric() || "-._~[]%".contains(char)) {
        return Ok(());
    }
    let text = format!("Does not contain a valid host:port authority: {authority}");
    Err(CommandError::Illegal(text))
}

/// A reader for a file or standard input.
pub struct Reader {
    length: u64,
    /// The name of the input, for error messages.
    name: String,
    source: Source,
}

enum Source {
    Stream(Box<dyn Read>),
    Ozone(Box<KeyReader>, Handle),
}

impl Reader {
    /// Creates a reader for standard input.
    pub fn stdin() -> Self {
        let source = Source::Stream(Box::new(std::io::stdin()));
        Self { length: 0, name: "standard input".to_owned(), source }
    }

    /// Returns the total length in bytes, or 0 if it is unknown.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the next buffer of data, or `None` at the end of the input.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn next(&mut self) -> Result<Option<Bytes>, CommandError> {
        match &mut self.source {
            Source::Ozone(reader, runtime) => {
                runtime.block_on(reader.next()).map_err(|error| about(&self.name, error))
            }
            Source::Stream(stream) => {
                // Size the buffer for a small file plus one byte to detect EOF, or use a full
                // buffer if the file is large or its length is unknown.
                let known = usize::try_from(self.length).ok().filter(|length| *length > 0);
                let size = known.map_or(PIECE_BYTES, |length| (length + 1).min(PIECE_BYTES));
                let mut buffer = BytesMut::zeroed(size);
                let mut filled = 0;
                while filled < size {
                    match stream.read(&mut buffer[filled..]) {
                        Ok(0) => break,
                        Ok(count) => filled += count,
                        Err(error) if error.kind() == ErrorKind::Interrupted => {}
                        Err(error) => return Err(local::to_fs_error(&self.name, &error).into()),
                    }
                }
                buffer.truncate(filled);
                Ok(Some(buffer.freeze()).filter(|piece| !piece.is_empty()))
            }
        }
    }
}

/// A writer for a local or Ozone file. The file is not visible until [`Writer::close`].
pub enum Writer {
    /// A local file, and its name for error messages.
    Local(Box<OutFile>, String),
    /// A file in Ozone, and its name.
    Ozone(Box<KeyWriter>, Handle, String),
}

/// Converts a client error, adding the file name to block read and write errors.
pub fn about(name: &str, error: ClientError) -> CommandError {
    let is_about_data = matches!(error, ClientError::Block(_));
    let command_error = CommandError::from(error);
    if is_about_data { CommandError::path(name, command_error.text()) } else { command_error }
}

impl Writer {
    /// Appends `piece` to the file.
    ///
    /// # Errors
    /// The data cannot be written.
    pub fn write(&mut self, piece: Bytes) -> Result<(), CommandError> {
        match self {
            Self::Local(file, name) => {
                file.write_all(&piece).map_err(|error| local::written(name, error))
            }
            Self::Ozone(writer, runtime, name) => {
                runtime.block_on(writer.write(piece)).map_err(|error| about(name, error))
            }
        }
    }

    /// Completes the file and makes it visible.
    ///
    /// # Errors
    /// The data could not be written.
    pub fn close(self) -> Result<(), CommandError> {
        match self {
            Self::Local(file, name) => file.finish().map_err(|error| local::written(&name, error)),
            Self::Ozone(writer, runtime, name) => {
                runtime.block_on(writer.close()).map_err(|error| about(&name, error))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorities_name_a_service_a_host_or_a_bucket() {
        let named = |host: &str, port| OmAddress::Named(host.to_owned(), port);
        assert_eq!(OmAddress::from_authority("svc"), Some(named("svc", None)));
        assert_eq!(
            OmAddress::from_authority("127.0.0.1:20062"),
            Some(named("127.0.0.1", Some(20062)))
        );
        assert_eq!(OmAddress::from_authority("host:port"), None);
        let found = OmAddress::split_bucket_authority("b.v.127.0.0.1:20062").unwrap();
        assert_eq!(found, ("b", "v", named("127.0.0.1", Some(20062))));
        assert_eq!(
            OmAddress::split_bucket_authority("b.v").unwrap(),
            ("b", "v", OmAddress::Configured)
        );
        assert_eq!(OmAddress::split_bucket_authority("b"), None);
    }
}
