//! What the OM and the clients of block volumes agree on: the names and marks of a disk's keys, and how requests identify such a client.

/// The directory of a bucket that holds its disks.
pub const DIRECTORY: &str = ".disks";
/// `.disks/NAME/header` gives a disk its name.
pub const HEADER: &str = "header";
/// The control key, `.disks/HOME/ID/writer`, records who may write the disk. `HOME` is the name with which the disk was created.
pub const CONTROL: &str = "writer";
/// `.disks/HOME/ID/deleting` exists while the disk is being deleted.
pub const DELETING: &str = "deleting";
/// The directory of a disk's checkpoints. Their names sort as those of its log keys do.
pub const CHECKPOINTS: &str = "checkpoints/";
/// The directory of a disk's own log keys.
pub const LOG: &str = "log/";
/// The directory of the pins of a disk's snapshots. A pin is a stored extent map whose log keys garbage collection keeps.
pub const SNAPSHOTS: &str = "snapshots/";
/// The directory of the pins of a disk's clones.
pub const CLONES: &str = "clones/";
/// A property of the header and the control key, with the value [`mark`]. Only the clients of block volumes may set it,
/// or change a disk that has it.
pub const MARK: &str = "disk-bucket";
/// A second property of the header and the control key: the `HOME/ID` of the disk's data directory. A renamed header keeps it.
pub const HOME: &str = "disk-home";
/// The longest name of a disk or snapshot.
pub const NAME_CHARS_MAX: usize = 128;

/// Returns the value of [`MARK`]. The value names the bucket, so that a copy of the key in another bucket does not count as marked.
pub fn mark(volume: &str, bucket: &str) -> String {
    format!("{volume}/{bucket}")
}

/// Whether a disk or snapshot may have this name. A valid name needs no escaping in a URL, a shell or QEMU's options.
pub fn is_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= NAME_CHARS_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

/// Whether this is the form of a disk's id.
pub fn is_id(id: &str) -> bool {
    id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The part of a disk that a key name denotes, judged by its form alone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Part<'a> {
    /// `.disks/NAME`.
    Directory(&'a str),
    /// `.disks/NAME/header`.
    Header(&'a str),
    /// `.disks/HOME/ID/CHILD`, where `data` is `HOME/ID`, and `child` may be empty.
    Data { home: &'a str, data: &'a str, child: &'a str },
}

impl<'a> Part<'a> {
    pub fn of(name: &'a str) -> Option<Self> {
        let split = |path: &'a str| path.split_once('/').unwrap_or((path, ""));
        let below = name.strip_prefix(DIRECTORY)?.strip_prefix('/')?;
        match Some(split(below)).filter(|(disk, _)| is_name(disk))? {
            (disk, "") => Some(Self::Directory(disk)),
            (disk, HEADER) => Some(Self::Header(disk)),
            (home, rest) => {
                let (id, child) = Some(split(rest)).filter(|(id, _)| is_id(id))?;
                Some(Self::Data { home, data: &below[..=home.len() + id.len()], child })
            }
        }
    }
}

/// The order in which a restore brings keys back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum RestorePhase {
    /// The pins of clones come first, so that garbage collection does not delete the log keys that are restored next.
    Pins,
    /// All keys that have no phase of their own.
    Keys,
    /// The OM protects a disk's data once they have their control key.
    ControlKeys,
    /// A disk exists once it has its header.
    Headers,
}

impl RestorePhase {
    pub fn of(name: &str) -> Self {
        match Part::of(name) {
            Some(Part::Data { child, .. }) if child.starts_with(CLONES) => Self::Pins,
            Some(Part::Data { child: CONTROL, .. }) => Self::ControlKeys,
            Some(Part::Header(_)) => Self::Headers,
            _ => Self::Keys,
        }
    }
}

/// Marks a request of `ozone disk` or `ozone nbd`, by a prefix of its `clientId`. It prevents accidents, and grants no permission.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum DiskRequest {
    /// The bucket's quotas apply.
    WithinQuota,
    /// The request may exceed the quotas by a reserve, since a disk's log must be written before it can shrink.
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

/// The suffix of the ids of Ozonide's clients, which mark all their changes to disks as a [`DiskRequest`].
pub const CLIENT_SUFFIX: &str = "-ozonide";

/// Whether a request may be from `ozone disk` or `ozone nbd` of data format 4, which have ids like those of Java's clients.
pub fn may_be_unmarked(client_id: &str) -> bool {
    client_id.starts_with("client-") && !client_id.ends_with(CLIENT_SUFFIX)
}
