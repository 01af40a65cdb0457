//! What a run consists of. Every subsequence of its steps is a valid run, so that a failure can be shrunk.

use bytes::Bytes;

/// Names of files. `d` is also a directory, and `d-1` sorts between `d` and `d/x`.
pub const FILES: [&str; 7] = ["a", "d", "d-1", "d/x", "d/y", "d/e/z", "secret/k"];
/// Names of directories, as S3 writes them.
pub const DIRECTORIES: [&str; 4] = ["a/", "d/", "d/e/", "secret/"];
/// Names of snapshots. A deleted one is not used again in a run, since it stays taken until it is purged.
pub const SNAPSHOTS: [&str; 4] = ["first", "second", "third", "fourth"];
/// The first of two parts has the smallest size that S3 allows.
pub const FIRST_PART_BYTES: usize = 5 << 20;

/// Alice owns the bucket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum User {
    Alice,
    Bob,
    Carol,
    /// A role that the others and a provider's tokens may assume. It exists only in S3.
    Role,
}

/// Without the role.
pub const USERS: [User; 3] = [User::Alice, User::Bob, User::Carol];
pub const S3_USERS: [User; 4] = [User::Alice, User::Bob, User::Carol, User::Role];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    ObjectStore,
    Legacy,
    FileSystemOptimized,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Api {
    S3,
    /// `ofs://`.
    FileSystem,
    /// `ozone sh`.
    Shell,
}

/// The credentials of a user; `credentials.rs` has those of the role. All but the last have the same permissions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Key {
    OfShortName,
    /// `bob@KEYS`.
    OfPrincipal,
    /// A second key of the short name.
    Additional,
    /// A second key of the principal, with an expiry and a policy that allows everything.
    Limited,
    /// Temporary credentials from the additional key.
    Temporary,
    /// A key with the run's limiting policy.
    Narrowed,
}

pub const KEYS: [Key; 6] = [
    Key::OfShortName,
    Key::OfPrincipal,
    Key::Additional,
    Key::Limited,
    Key::Temporary,
    Key::Narrowed,
];

/// Who sends a request, and how.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// `None` is anonymous.
    pub user: Option<User>,
    pub api: Api,
    pub key: Key,
    /// Names a link to the bucket.
    pub via_link: bool,
}

impl Caller {
    pub const OWNER: Self =
        Self { user: Some(User::Alice), api: Api::S3, key: Key::OfShortName, via_link: false };

    pub fn is_narrowed(self) -> bool {
        self.user.is_some() && self.api == Api::S3 && self.key == Key::Narrowed
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encryption {
    SseS3,
    SseKms,
    SseC,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    Governance,
    Compliance,
}

/// The data of an object.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Content {
    pub id: u16,
    pub len: usize,
}

impl Content {
    /// The part that is written before an hsync.
    pub fn synced(self) -> Self {
        Self { len: self.len / 2, ..self }
    }

    /// A pattern whose period divides no block or segment size.
    pub fn bytes(self) -> Bytes {
        let period: String = (0..31).map(|at| format!("{:04x}.{at:02};", self.id)).collect();
        Bytes::from(period.repeat(self.len / period.len() + 1)).slice(..self.len)
    }
}

/// What an S3 write can set beside the data.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Properties {
    /// The value of `x-amz-meta-note`.
    pub note: Option<u8>,
    /// Has the tag `marked=yes`.
    pub is_tagged: bool,
    /// Has the tag `marked=no`, which no condition and no rule matches.
    pub has_other_tag: bool,
    /// Has the ACL `public-read`.
    pub is_public: bool,
    pub encryption: Option<Encryption>,
    /// It lasts longer than any run.
    pub retention: Option<Retention>,
    pub has_legal_hold: bool,
}

/// An action in policies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    GetObject,
    GetObjectVersion,
    PutObject,
    DeleteObject,
    DeleteObjectVersion,
    PutObjectAcl,
    PutObjectTagging,
    PutObjectRetention,
    PutObjectLegalHold,
    BypassGovernanceRetention,
    ListBucket,
}

/// A statement of a bucket policy or a user policy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Statement {
    pub allows: bool,
    /// `None` is `*`. A user policy belongs to this user.
    pub user: Option<User>,
    /// Names the user as `bob@KEYS`.
    pub as_principal: bool,
    pub actions: Vec<Action>,
    /// Of the keys that it is about.
    pub prefix: &'static str,
    /// A Deny of a user policy that names the link and not the bucket.
    pub names_link: bool,
    /// Holds only for objects with the tag.
    pub needs_tag: bool,
}

impl Statement {
    pub fn allowing(actions: Vec<Action>, prefix: &'static str) -> Self {
        let (as_principal, names_link, needs_tag) = Default::default();
        Self { allows: true, user: None, as_principal, actions, prefix, names_link, needs_tag }
    }
}

/// A version, counted from the newest.
pub type Age = usize;

#[derive(Clone, Debug)]
pub enum Operation {
    Put(&'static str, Content, Properties),
    /// `ozone sh key put --expectedGeneration` with the current generation.
    PutIfUnchanged(&'static str, Content),
    /// Writes half of a file and calls hsync; all APIs are compared. Then writes the rest, and closes it.
    PutWithHsync(&'static str, Content),
    /// Adds so many bytes to a closed file, which continue its pattern.
    Append(&'static str, usize),
    /// As `Append`, but writes the bytes to a second file, and joins both as `hdfs://` does.
    Concat(&'static str, usize),
    /// Cuts so many bytes from the end of a file, as `hdfs://` does.
    Truncate(&'static str, usize),
    /// Sets the mode 777, which restricts nobody, and grants nothing in a bucket that does not enforce it.
    OpenMode(&'static str),
    /// Creates a multipart upload and uploads its parts.
    BeginUpload(&'static str, Content, Properties),
    CompleteUpload(&'static str),
    AbortUpload(&'static str),
    /// S3 takes the note from the source unless the properties have one, and the tags always.
    Copy {
        from: &'static str,
        version: Option<Age>,
        to: &'static str,
        properties: Properties,
    },
    Delete(&'static str),
    DeleteVersion {
        name: &'static str,
        version: Age,
        bypass: bool,
    },
    DeleteObjects(Vec<(&'static str, Option<Age>)>),
    DeleteRecursively(&'static str),
    MakeDirectory(&'static str),
    Rename(&'static str, &'static str),
    /// Renames a file over another one, as `hdfs://` does.
    Replace(&'static str, &'static str),
    RenameDirectory(&'static str, &'static str),
    /// `ozone sh key rewrite` with another replication factor.
    Rewrite(&'static str),
    /// Sets the modification time to a year long past.
    SetTimes(&'static str),
    SetTagged(&'static str, bool),
    SetPublic(&'static str, bool),
    SetLegalHold(&'static str, bool),
    SetRetention(&'static str, Retention),
    /// Adds an entry to the Ozone ACL of a key.
    AddKeyAcl(&'static str, User, &'static str),
    /// Replaces the rights of Bob and Carol in the Ozone ACL of the bucket.
    SetBucketRights([&'static str; 2]),
    SetBucketAcl(BucketAcl),
    SetBucketPolicy(Vec<Statement>),
    SetVersioning(bool),
    /// Ends the role's sessions, or a user's additional key with all that derives from it. New credentials replace them.
    Revoke(User),
    CreateSnapshot(&'static str),
    DeleteSnapshot(&'static str),
    /// One key, or the whole bucket with `--delete`.
    RestoreSnapshot(&'static str, Option<&'static str>),
    /// Converts all keys to erasure coding, or back to replicas. No client may see a difference.
    Convert {
        to_replicas: bool,
    },
    /// A lifecycle rule is in force until it has expired all that it can.
    Expire {
        prefix: &'static str,
        needs_tag: bool,
        current: bool,
        noncurrent: bool,
    },
}

/// The S3 ACL of the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BucketAcl {
    Private,
    PublicRead,
    PublicReadWrite,
    Write(User),
}

#[derive(Clone, Debug)]
pub struct Step {
    pub caller: Caller,
    pub operation: Operation,
    /// Chooses page sizes, names and links for the comparison that follows.
    pub variation: u64,
}

/// A bucket, a link to it, three new users and a role, and what they do.
#[derive(Clone, Debug)]
pub struct Run {
    pub layout: Layout,
    pub has_object_lock: bool,
    /// They stay the same during a run, because a gateway may take ten seconds to notice a change.
    pub user_policies: Vec<Statement>,
    /// All that [`Key::Narrowed`] may do.
    pub limit: Statement,
    pub steps: Vec<Step>,
}

impl Run {
    /// Without policies or steps.
    pub fn new(layout: Layout) -> Self {
        let limit = Statement::allowing(vec![Action::GetObject], "");
        Self { layout, has_object_lock: false, user_policies: Vec::new(), limit, steps: Vec::new() }
    }
}
