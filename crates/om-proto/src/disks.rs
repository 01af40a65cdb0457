//! What the OM and the clients of block volumes agree on: the names and marks of a disk's keys, and how requests identify such a client.

/// The directory of a bucket that holds its disks.
pub const DIRECTORY: &str = ".disks";
/// `.disks/NAME/header` gives a disk its name.
pub const HEADER: &str = "header";
/// `.disks/NAME/ID/writer` records who may write the disk.
pub const CONTROL: &str = "writer";
/// `.disks/NAME/ID/deleting` exists while the disk is deleted.
pub const DELETING: &str = "deleting";
/// A property of the header and the control key, with the value [`mark`]. Only the clients of block volumes may change a disk that has it.
pub const MARK: &str = "disk-bucket";
/// Another property of theirs: the name under which the disk has its data. A renamed header keeps it.
pub const HOME: &str = "disk-home";
/// The longest name of a disk or snapshot.
pub const NAME_CHARS_MAX: usize = 128;

/// It names the bucket, so that a copy in another bucket is not marked.
pub fn mark(volume: &str, bucket: &str) -> String {
    format!("{volume}/{bucket}")
}

/// Whether a disk or snapshot may have this name. It needs no escaping in a URL, a shell or QEMU's options.
pub fn is_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= NAME_CHARS_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Whether this is the form of a disk's id.
pub fn is_id(id: &str) -> bool {
    id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Marks a request of `ozone disk` or `ozone nbd`, by a prefix of its `clientId`. It prevents accidents, and grants no permission.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DiskRequest {
    /// The bucket's quotas apply.
    WithinQuota,
    /// It may exceed them by a reserve, since a log must be written before it can shrink.
    WithReserve,
}

impl DiskRequest {
    pub fn prefix(self) -> &'static str {
        match self {
            Self::WithinQuota => "disk:",
            Self::WithReserve => "disk-reserve:",
        }
    }

    pub fn of(client_id: &str) -> Option<Self> {
        [Self::WithinQuota, Self::WithReserve]
            .into_iter()
            .find(|it| client_id.starts_with(it.prefix()))
    }
}

/// Ends the ids of our clients, which mark all their changes to disks.
pub const CLIENT_SUFFIX: &str = "-ozonide";

/// Whether a request may be from `ozone disk` or `ozone nbd` of data format 4, which have ids like those of Java's clients.
pub fn may_be_unmarked(client_id: &str) -> bool {
    client_id.starts_with("client-") && !client_id.ends_with(CLIENT_SUFFIX)
}
