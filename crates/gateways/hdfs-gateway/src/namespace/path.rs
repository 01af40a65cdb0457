//! Paths and file ids as HDFS clients write them.

use om_proto::inode::{Entry, Location};
use ozone_client::fs::ResolvedPath;

use super::Namespace;
use crate::exception::{Class, Exception, Result};

pub const RESERVED: &str = "/.reserved";
/// The file id of HDFS's root. All other ids are larger.
const ROOT_ID: u64 = 16_385;

/// A normalized path outside `/.reserved`.
#[derive(Clone, Debug)]
pub struct Path {
    pub text: String,
    /// Whether the client has named the path below `/.reserved/raw`.
    pub is_raw: bool,
}

/// A path without repeated and trailing slashes.
pub fn normalize(path: &str) -> Result<String> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    if !path.starts_with('/')
        || parts.iter().any(|part| matches!(*part, "." | "..") || part.contains(':'))
    {
        return Err(Class::InvalidPath.with(format!(
            "Invalid path name {path}: it must be absolute, without ':', '.' and '..'"
        )));
    }
    Ok(format!("/{}", parts.join("/")))
}

pub fn below_reserved(path: &str) -> Option<&str> {
    path.strip_prefix(RESERVED).filter(|it| it.is_empty() || it.starts_with('/'))
}

/// Splits a path into its parent and its last name.
pub fn split(path: &str) -> (&str, &str) {
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    (if parent.is_empty() { "/" } else { parent }, name)
}

pub fn join(directory: &str, name: &str) -> String {
    if name.is_empty() {
        directory.to_owned()
    } else {
        format!("{}/{name}", directory.trim_end_matches('/'))
    }
}

/// Maps an object id to a file id. Object ids have their highest bit set, and would be negative in Java.
pub fn file_id_of(object_id: u64) -> u64 {
    (object_id ^ 1 << 63).wrapping_add(ROOT_ID + 1)
}

pub fn object_id_of(file_id: u64) -> u64 {
    file_id.wrapping_sub(ROOT_ID + 1) ^ 1 << 63
}

impl Namespace {
    /// The file id that clients see; 0 if the entry has none.
    pub fn file_id(&self, entry: &Entry) -> u64 {
        match entry.id {
            0 => 0,
            _ if entry.is_root && !self.fs.is_rooted() => ROOT_ID,
            id => file_id_of(id),
        }
    }

    pub async fn resolve(&self, text: &str) -> Result<Path> {
        let text = normalize(text)?;
        let Some(rest) = below_reserved(&text) else {
            return Ok(Path { text, is_raw: false });
        };
        match Vec::from_iter(rest.split('/').skip(1))[..] {
            ["raw", ref names @ ..] if names.first() != Some(&&RESERVED[1..]) => {
                Ok(Path { text: join("/", &names.join("/")), is_raw: true })
            }
            [".inodes", id, ref names @ ..] => {
                let id: i64 = id
                    .parse()
                    .map_err(|_| Class::FileNotFound.with(format!("Invalid inode path: {text}")))?;
                let found =
                    Box::pin(self.path_of(id.cast_unsigned())).await.map_err(
                        |error| match error.class {
                            Class::FileNotFound => error
                                .class
                                .with(format!("File for given inode path does not exist: {text}")),
                            _ => error,
                        },
                    )?;
                Ok(Path { text: join(&found, &names.join("/")), is_raw: false })
            }
            _ => Err(Class::InvalidPath
                .with(format!("Invalid path name {text}: {RESERVED} has only raw and .inodes"))),
        }
    }

    pub async fn path_of(&self, file_id: u64) -> Result<String> {
        let (volume, bucket) = match self.fs.resolve_path("/")? {
            _ if file_id == ROOT_ID => return Ok("/".to_owned()),
            ResolvedPath::Key { volume, bucket, .. } => (volume, bucket),
            _ => Default::default(),
        };
        let located = self.fs.client().locate_inode(&volume, &bucket, object_id_of(file_id)).await;
        let Location { volume, bucket, path } = located.map_err(Exception::of_inode)?;
        Ok(if self.fs.is_rooted() {
            join(&format!("/{volume}/{bucket}"), &path)
        } else {
            join("/", &path)
        })
    }
}
