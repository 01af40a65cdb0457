//! The steps of a run. Their `Debug` form is Rust, so a printed failure can be pasted into a test.

/// The name of a key or directory; empty for the bucket's root.
pub type Path = &'static str;
/// The name of a user or role.
pub type Name = &'static str;
/// The number of a writer, an upload or a task.
pub type Slot = u8;
/// A size in units of [`Setup::unit_bytes`].
pub type Units = u64;
/// An index into the existing snapshots, versions or the like, counted from the oldest, modulo their number.
pub type Nth = usize;

/// The size of a block.
pub const BLOCK_UNITS: Units = 16;

/// What stays the same during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Setup {
    pub layout: Layout,
    /// The size of a unit, which is 1 in most runs. Erasure coding and uploads of several parts need megabytes.
    pub unit_bytes: u64,
}

/// The layout of the bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    Fso,
    Obs,
    Legacy,
    /// LEGACY with file system paths.
    LegacyPaths,
}

/// A replication config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Replication {
    One,
    Three,
    Ec,
}

/// One step, after which the oracle is compared with the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Runs an action to its end.
    Do(Action),
    /// Starts an action as a task, which pauses after it has passed the given number of pause points.
    Begin(Slot, u32, Action),
    /// Lets a task pass the given number of further pause points.
    Advance(Slot, u32),
    /// Runs a task to its end.
    Finish(Slot),
}

/// What a client, a background service, an administrator or a fault does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Put(Path, Units, Replication),
    Open(Slot, Path),
    Append(Slot, Path),
    Write(Slot, Units),
    /// Writes and calls hsync.
    Hsync(Slot, Units),
    Close(Slot),
    /// Drops a writer.
    Abandon(Slot),
    RecoverLease(Path),
    /// Recovers a lease with the requests of Java Ozone's client.
    RecoverAsJava(Path),
    /// Reads a closed file block by block.
    Read(Path),

    /// Creates or overwrites a file as an HDFS gateway does; if true, with a lease.
    CreateInode(Slot, Path, Replication, bool),
    AppendInode(Slot, Path),
    /// Another gateway takes over one of the files that have a lease. The previous writer may continue.
    Resume(Slot, Nth),
    /// A writer allocates its next block, and reports its length with its next hsync.
    AddBlock(Slot),
    Truncate(Path, Units),
    TruncateBeforeBlock(Path, Nth),
    /// Moves one or two files to the end of the first.
    Concat(Path, Path, Option<Path>),
    /// As `Rename`; if true, as `Move`.
    RenameInode(Path, Path, bool),
    DeleteInode(Path),
    SetMode(Path, u32),
    /// Gives a directory to the second user. It must not pause, or its path may become a file.
    SetOwner(Path),
    /// Sets the bits `rwx` of the second user's entry in a POSIX ACL.
    SetAcl(Path, u32),
    /// As `ozone sh bucket permissions enable` or `disable`.
    EnforceModes(bool),
    /// Sets or removes an extended attribute.
    SetXattr(Path, Option<u8>),

    BeginUpload(Slot, Path),
    /// Begins an upload with the S3 ACL `public-read`.
    BeginPublicUpload(Slot, Path),
    UploadPart(Slot, u32, Units),
    /// Completes an upload with only its last parts, of which the number is given.
    CompleteUpload(Slot, usize),
    AbortUpload(Slot),

    MakeDirectory(Path),
    Rename(Path, Path),
    /// Renames to an exact name, and overwrites it.
    Move(Path, Path),
    /// Deletes a key, or a directory with its contents.
    Delete(Path),
    DeleteBatch(Path, Path),
    /// Enables or suspends versioning.
    SetVersioning(bool),
    DeleteVersion(Nth),

    /// Lets a second user read a key.
    Grant(Path),
    Revoke(Path),
    /// Sets a bucket policy that denies writes to a prefix, or removes it.
    DenyWrites(Option<Path>),
    /// Sets the bucket's space and namespace quotas to its usage plus the given amounts.
    SetQuota(Option<Units>, Option<u64>),
    /// Sets the namespace quota of a directory to its usage plus the given number.
    SetDirectoryQuota(Path, u64),
    /// Sets the space quota of a directory to its usage plus the given size.
    SetDirectorySpaceQuota(Path, Units),
    ClearDirectoryQuota(Path),
    /// Sets `BlockPublicAcls` of Block Public Access.
    BlockPublicAcls(bool),

    /// Creates a user with the access key of their name, or replaces its secret.
    PutUser(Name),
    /// As `ozone admin user remove`; if true, its listing of users fails.
    RemoveUser(Name, bool),
    /// Attaches a policy with a Deny; if true, through a group.
    DenyUser(Name, bool),
    /// Creates an additional access key; if true, for half an hour.
    AddKey(Name, bool),
    DisableKey(Nth, bool),
    RemoveKey(Nth),
    /// Creates a role, or updates it without ending its sessions.
    PutRole(Name),
    RenewRole(Name),
    RemoveRole(Name),

    CreateSnapshot,
    DeleteSnapshot(Nth),
    CompareSnapshots(Nth, Nth),
    /// Restores a path; if true, with `--delete`.
    RestoreSnapshot(Nth, Path, bool),
    /// Restores the bucket with `--delete` as clients before feature level 4 do: without a plan or a pin.
    RestoreListed(Nth),
    /// Puts the snapshots into Java Ozone's format. The next change of one begins their migration.
    ExportSnapshots,
    /// Schedules a snapshot per second, and keeps the given number of them.
    SetSchedule(u32),
    /// The next interval of the schedule begins.
    FollowSchedule,

    /// Runs a round of the service, with the given number of rows per log entry. The same holds for the next two actions.
    PurgeDirectories(usize),
    PurgeSnapshots(usize),
    PurgeKeys(usize),
    /// SCM has the datanodes delete the blocks that nothing holds.
    DeleteBlocks,
    /// All four of the above.
    Reclaim,
    ExpireOpenKeys,
    ExpireLeases,
    /// Closes the files that HDFS clients have abandoned.
    CloseAbandoned,
    ExpireUploads,
    Convert(Replication),
    /// Merges the small blocks that appends have added.
    Merge(Path),

    /// Takes a backup; if true, a protected one.
    Backup(bool),
    RestoreOm(Nth),
    /// The archive catches up. The first of these steps enables it.
    Archive,
    /// Loses all OMs and SCMs, and rebuilds them from the archive.
    LoseMetadata,
    Release,
    Unprotect,

    /// The leader writes its table cache to its database.
    Flush,
    /// The leader crashes and replays its log, and the follower takes over.
    Failover,
    /// The leader will crash between applying the next write and responding.
    LoseReply,
    /// A request that ended a write arrives again, after the retry cache has forgotten it. Counts from the newest.
    Repeat(Nth),
    CloseContainers,
    /// The given number of seconds passes.
    Wait(u64),
}

impl Action {
    /// The name of the variant.
    pub fn name(&self) -> String {
        let mut text = format!("{self:?}");
        text.truncate(text.find('(').unwrap_or(text.len()));
        text
    }
}
