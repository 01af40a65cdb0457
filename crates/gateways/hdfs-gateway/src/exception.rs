//! Errors as the Java exceptions that HDFS clients expect.

use std::fmt;
use std::io::ErrorKind;

use hadoop_rpc::server::RpcError;
use om_proto::Status;
use ozone_client::ClientError;
use ozone_client::fs::FsError;

pub type Result<T> = std::result::Result<T, Exception>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    AccessControl,
    Acl,
    AlreadyBeingCreated,
    Authorization,
    EndOfFile,
    FileAlreadyExists,
    FileNotFound,
    HadoopIllegalArgument,
    IllegalArgument,
    InvalidPath,
    InvalidRename,
    InvalidToken,
    Io,
    LeaseExpired,
    NameQuotaExceeded,
    NotDirectory,
    NotEmpty,
    ParentNotDirectory,
    ReadOnlySnapshot,
    RecoveryInProgress,
    Security,
    Snapshot,
    SpaceQuotaExceeded,
    Unsupported,
    XattrNotFound,
}

#[derive(Clone, Debug)]
pub struct Exception {
    pub class: Class,
    pub message: String,
}

impl Class {
    pub fn with(self, message: impl Into<String>) -> Exception {
        Exception { class: self, message: message.into() }
    }

    pub fn java_name(self) -> &'static str {
        match self {
            Self::AccessControl => hadoop_rpc::class::ACCESS_CONTROL,
            Self::AlreadyBeingCreated => {
                "org.apache.hadoop.hdfs.protocol.AlreadyBeingCreatedException"
            }
            Self::Authorization => hadoop_rpc::class::AUTHORIZATION,
            Self::EndOfFile => "java.io.EOFException",
            Self::FileAlreadyExists => "org.apache.hadoop.fs.FileAlreadyExistsException",
            Self::FileNotFound => "java.io.FileNotFoundException",
            Self::IllegalArgument => "java.lang.IllegalArgumentException",
            Self::InvalidPath => "org.apache.hadoop.fs.InvalidPathException",
            Self::InvalidToken => hadoop_rpc::class::INVALID_TOKEN,
            Self::Io | Self::InvalidRename => hadoop_rpc::class::IO,
            Self::LeaseExpired => "org.apache.hadoop.hdfs.server.namenode.LeaseExpiredException",
            Self::NotEmpty => "org.apache.hadoop.fs.PathIsNotEmptyDirectoryException",
            Self::ParentNotDirectory => "org.apache.hadoop.fs.ParentNotDirectoryException",
            Self::Acl => "org.apache.hadoop.hdfs.protocol.AclException",
            Self::HadoopIllegalArgument => "org.apache.hadoop.HadoopIllegalArgumentException",
            Self::NotDirectory => "org.apache.hadoop.fs.PathIsNotDirectoryException",
            Self::ReadOnlySnapshot => {
                "org.apache.hadoop.hdfs.protocol.SnapshotAccessControlException"
            }
            Self::RecoveryInProgress => {
                "org.apache.hadoop.hdfs.protocol.RecoveryInProgressException"
            }
            Self::Snapshot => "org.apache.hadoop.hdfs.protocol.SnapshotException",
            Self::XattrNotFound => "org.apache.hadoop.hdfs.protocol.XAttrNotFoundException",
            Self::NameQuotaExceeded => "org.apache.hadoop.hdfs.protocol.NSQuotaExceededException",
            Self::SpaceQuotaExceeded => "org.apache.hadoop.hdfs.protocol.DSQuotaExceededException",
            Self::Security => "java.lang.SecurityException",
            Self::Unsupported => "java.lang.UnsupportedOperationException",
        }
    }

    /// As the WebHDFS specification maps exceptions.
    pub fn http_status(self) -> u16 {
        match self {
            Self::IllegalArgument
            | Self::HadoopIllegalArgument
            | Self::InvalidPath
            | Self::Unsupported => 400,
            Self::Security => 401,
            Self::FileNotFound => 404,
            _ => 403,
        }
    }
}

impl Exception {
    /// Python's `hdfs` looks for these words.
    pub fn not_found(path: &str) -> Self {
        Class::FileNotFound.with(format!("File does not exist: {path}"))
    }

    pub fn not_a_file(path: &str) -> Self {
        Class::FileNotFound.with(format!("Path is not a file: {path}"))
    }

    /// The rejection of a request of [`om_proto::inode`], whose status stands for a class.
    pub fn of_inode(error: ClientError) -> Self {
        let class = match error.status() {
            Some(Status::NotAFile) => Class::ParentNotDirectory,
            Some(Status::DirectoryNotFound) => Class::NotDirectory,
            Some(Status::KeyUnderLeaseSoftLimitPeriod) => Class::AlreadyBeingCreated,
            Some(Status::KeyUnderLeaseRecovery) => Class::RecoveryInProgress,
            Some(Status::KeyAlreadyClosed) => Class::LeaseExpired,
            Some(Status::KeyRenameError) => Class::InvalidRename,
            Some(Status::InvalidRequest) => Class::HadoopIllegalArgument,
            Some(Status::InvalidPathInAclRequest) => Class::Acl,
            Some(Status::InvalidSnapshotError) => Class::ReadOnlySnapshot,
            Some(Status::PrefixNotFound) => Class::XattrNotFound,
            Some(Status::FeatureNotEnabled) => Class::Unsupported,
            Some(Status::AtomicWriteConflict) => Class::Io,
            _ => return error.into(),
        };
        Self { class, ..error.into() }
    }

    /// An error of an operation on `path`.
    pub fn at(path: &str) -> impl Fn(FsError) -> Self {
        move |error| if error.is_missing() { Self::not_found(path) } else { error.into() }
    }
}

/// Turns a missing path into `None`.
pub fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.class == Class::FileNotFound => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Exception {}

impl From<FsError> for Exception {
    fn from(error: FsError) -> Self {
        let class = match error.kind() {
            ErrorKind::NotFound => Class::FileNotFound,
            ErrorKind::AlreadyExists => Class::FileAlreadyExists,
            ErrorKind::DirectoryNotEmpty => Class::NotEmpty,
            ErrorKind::PermissionDenied => Class::AccessControl,
            ErrorKind::QuotaExceeded if error.to_string().starts_with("The DiskSpace") => {
                Class::SpaceQuotaExceeded
            }
            ErrorKind::QuotaExceeded => Class::NameQuotaExceeded,
            ErrorKind::Unsupported => Class::Unsupported,
            _ => Class::Io,
        };
        class.with(error.to_string())
    }
}

impl From<ClientError> for Exception {
    fn from(error: ClientError) -> Self {
        FsError::from(error).into()
    }
}

impl From<Exception> for RpcError {
    fn from(error: Exception) -> Self {
        Self::new(error.class.java_name(), error.message)
    }
}
