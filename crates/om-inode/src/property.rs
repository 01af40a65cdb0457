//! The metadata in which the attributes of an inode are stored. Only the Ozone Manager writes them. A bucket stores those of its root directory.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;

use crate::{Quota, Xattrs};

/// The prefix of all these names. It cannot collide with S3's user metadata, whose names have no capital letters.
pub const PREFIX: &str = "Inode.";
/// A [`crate::Permission`].
pub const PERMISSION: &str = "Inode.permission";
/// [`Xattrs`], in base64.
pub const XATTRS: &str = "Inode.xattrs";
/// The access time in milliseconds since 1970, if a client has set it.
pub const ACCESS_TIME: &str = "Inode.accessTime";
/// On a directory: a [`Quota`].
pub const QUOTA: &str = "Inode.quota";
/// On a file: the log index of its last concat.
pub const CONCATENATED: &str = "Inode.concatenated";
/// On a file: the log index of its last truncate.
pub const TRUNCATED: &str = "Inode.truncated";
/// On a file that has been appended to: its [`Growth`].
pub const GROWTH: &str = "Inode.growth";
/// In a request that creates a file or directory, and on its open key: the client's [`crate::Umask`].
pub const UMASK: &str = "Inode.umask";
/// On an open key, below feature level 6: marks that the key gets the permission and the owner of the file that it replaces.
pub const KEEPS_PERMISSION: &str = "Inode.keepsPermission";
/// Marks a bucket that enforces permissions.
pub const ENFORCED: &str = "Inode.enforced";
/// Marks a bucket in which a directory has had a quota.
pub const HAS_QUOTAS: &str = "Inode.hasQuotas";

/// Whether metadata of this name is an attribute of an inode.
pub fn is_reserved(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// A period in which a file has only been appended to, stored as `SINCE;START`. Two keys with the same growth have the same bytes up to the
/// length of the shorter one, whichever blocks hold them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Growth {
    /// The log index of the first append of the period.
    pub since: u64,
    /// The offset from which the file's blocks may be merged.
    pub start: u64,
}

impl Growth {
    /// A growth that began at the log index `since`, and whose blocks may be merged from the offset `start`.
    pub fn new(since: u64, start: u64) -> Self {
        Self { since, start }
    }

    /// Reads the stored form.
    pub fn parse(text: &str) -> Option<Self> {
        let (since, start) = text.split_once(';')?;
        Some(Self { since: since.parse().ok()?, start: start.parse().ok()? })
    }

    /// The stored form.
    pub fn to_text(self) -> String {
        format!("{};{}", self.since, self.start)
    }
}

impl Quota {
    /// Reads the stored form, `NAMES;BYTES`. No limit is `None`.
    pub fn parse(text: &str) -> Self {
        let mut limits =
            text.split(';').map(|field| field.parse().ok().filter(|limit| *limit >= 0));
        Self { names: limits.next().flatten(), bytes: limits.next().flatten() }
    }

    /// The stored form; `None` without any limit.
    pub fn to_text(self) -> Option<String> {
        let [names, bytes] = [self.names, self.bytes].map(|limit| limit.unwrap_or(-1));
        (names >= 0 || bytes >= 0).then(|| format!("{names};{bytes}"))
    }
}

impl Xattrs {
    /// Reads the stored form.
    pub fn parse(text: &str) -> Option<Self> {
        Self::decode(&*STANDARD.decode(text).ok()?).ok()
    }

    /// The stored form; `None` without any attribute.
    pub fn to_text(&self) -> Option<String> {
        (!self.xattrs.is_empty()).then(|| STANDARD.encode(self.encode_to_vec()))
    }
}
