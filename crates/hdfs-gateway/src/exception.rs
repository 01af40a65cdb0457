//! Errors as the Java exceptions that HDFS clients expect.

use std::fmt;
use std::io::ErrorKind;

use hadoop_rpc::server::RpcError;
use ozone_client::ClientError;
use ozone_client::fs::FsError;

pub type Result<T> = std::result::Result<T, Exception>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    AccessControl,
    AlreadyBeingCreated,
    Authorization,
    EndOfFile,
    FileAlreadyExists,
    FileNotFound,
    IllegalArgument,
    InvalidPath,
    InvalidToken,
    Io,
    LeaseExpired,
    NotEmpty,
    ParentNotDirectory,
    QuotaExceeded,
    Security,
    Unsupported,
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
            Self::Io => hadoop_rpc::class::IO,
            Self::LeaseExpired => "org.apache.hadoop.hdfs.server.namenode.LeaseExpiredException",
            Self::NotEmpty => "org.apache.hadoop.fs.PathIsNotEmptyDirectoryException",
            Self::ParentNotDirectory => "org.apache.hadoop.fs.ParentNotDirectoryException",
            Self::QuotaExceeded => "org.apache.hadoop.hdfs.protocol.DSQuotaExceededException",
            Self::Security => "java.lang.SecurityException",
            Self::Unsupported => "java.lang.UnsupportedOperationException",
        }
    }

    /// As the WebHDFS specification maps exceptions.
    pub fn http_status(self) -> u16 {
        match self {
            Self::IllegalArgument | Self::InvalidPath | Self::Unsupported => 400,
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

    /// An error of an operation on `path`.
    pub fn at(path: &str) -> impl Fn(FsError) -> Self {
        move |error| if error.is_missing() { Self::not_found(path) } else { error.into() }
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
            ErrorKind::QuotaExceeded => Class::QuotaExceeded,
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
