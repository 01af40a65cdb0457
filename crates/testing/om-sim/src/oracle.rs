//! What the cluster has promised, derived from the responses that clients got. Uses no code of the product.
//!
//! The oracle does not predict whether a request succeeds. A success has its effect here, and a rejection has none.
//! Where the manual leaves a choice, such as whether unsynced bytes survive a lease recovery, the first observation decides.

mod compare;
mod diff;
mod identities;
mod inodes;
mod quotas;
mod readers;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use self::compare::{Attributes, Seen, SeenFile};
pub use self::diff::Difference;
pub use self::identities::{Credential, Identities, Key, short_name};
pub use self::inodes::Leased;
pub use self::quotas::Quota;
use self::quotas::Usage;

pub const NULL_VERSION: &str = "null";

/// What must hold after every step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    AcknowledgedBytesReadBack,
    NamesChangeOnlyOnRequest,
    SnapshotNeverChanges,
    RejectedCommandDeletesNothing,
    RestoreGivesTheSnapshot,
    RestorePinsItsSnapshot,
    RestoreKeepsDirectoryQuotas,
    DiffIsComplete,
    PagesGiveTheWholeListing,
    PublicAccessStaysBlocked,
    RevokedRightStaysRevoked,
    GrantedRightStaysGranted,
    AccessWidensOnlyOnRequest,
    CredentialWorksUntilRevoked,
    RevokedCredentialFails,
    PoliciesLiveAsLongAsTheirUser,
    AttributesChangeOnlyOnRequest,
    LeaseHolderGoesOn,
    IdLeadsToItsPath,
    OtherBytesGetAnotherId,
    UsageIsRight,
    UsageStaysWithinQuotas,
    FsckSeesWhatIsReadable,
    MembersAreEqual,
    EverythingIsFreed,
    NoInternalError,
}

/// A broken rule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub rule: Rule,
    pub detail: String,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.detail)
    }
}

impl std::error::Error for Violation {}

/// Returns a violation of a rule unless a condition holds.
macro_rules! require {
    ($condition:expr, $rule:expr, $($detail:tt)+) => {
        if !$condition {
            Err($crate::oracle::Violation { rule: $rule, detail: format!($($detail)+) })?;
        }
    };
}
pub(crate) use require;

/// Identifies a stream, or a file across renames and appends.
pub type Id = u64;

#[derive(Clone, Default)]
pub struct File {
    pub id: Id,
    /// Identifies the file's ACL, which an overwrite without versioning passes on to the new file.
    pub lineage: Id,
    /// The acknowledged bytes.
    pub data: Bytes,
    /// The stream that has the file open. The file may have more of that stream's bytes than were acknowledged.
    pub stream: Option<Id>,
    /// Whether the second user may read the file; `None` if either outcome is allowed.
    pub is_shared: Option<bool>,
    /// Whether the file's blocks may be gone, because a backup was restored that did not promise to keep them.
    pub is_lost: bool,
    /// The file's mode, or `None` until it is set or observed.
    pub mode: Option<u32>,
    /// The value of its one extended attribute.
    pub xattr: Option<u8>,
    /// Whether the second user could not read the file when last observed, and no action since was meant to change that.
    pub is_private: bool,
    pub observed: Observed,
}

/// The properties of a file when it was last observed in the bucket.
#[derive(Clone, Copy, Default)]
pub struct Observed {
    /// The id that HDFS clients see, or 0.
    inode: u64,
    replicated_size: u64,
    is_open: bool,
}

/// The contents of a bucket or a snapshot.
#[derive(Clone, Default)]
pub struct Tree {
    pub files: BTreeMap<String, File>,
    /// The directories, which only an FSO bucket has.
    pub directories: BTreeSet<String>,
    /// The attributes of files, directories and directory markers, as last observed in the bucket.
    pub attributes: BTreeMap<String, Attributes>,
    /// The quotas and usage of directories, as last observed in the bucket.
    quotas: BTreeMap<String, (Quota, Usage)>,
    /// The data of files by the ids that HDFS clients see, as last observed in the bucket.
    contents: BTreeMap<u64, Bytes>,
}

/// All that a backup brings back.
#[derive(Clone, Default)]
pub struct Bucket {
    pub live: Tree,
    /// All versions by name and version id, including the current ones.
    pub versions: BTreeMap<(String, String), File>,
    /// Whether versioning is enabled or suspended, once it was set.
    pub versioning: Option<bool>,
    /// The snapshots, oldest first.
    pub snapshots: Vec<(String, Tree)>,
    /// The parts by upload id and part number.
    pub uploads: BTreeMap<String, BTreeMap<u32, File>>,
    /// The streams that a gateway has resumed.
    pub handed_over: BTreeSet<Id>,
    pub was_restored: bool,
    pub had_snapshot: bool,
    /// Whether a file that a snapshot may have had was truncated or concatenated.
    pub has_edited_blocks: bool,
    pub has_quota: bool,
    pub enforces_modes: bool,
    pub has_policy: bool,
    /// Identifies the request since which public ACLs are blocked.
    pub public_access_block: Option<Id>,
    pub identities: Identities,
}

/// The write of one file, from its opening to its close.
#[derive(Default)]
struct Stream {
    path: String,
    /// The file's content with all that was written, acknowledged or not.
    written: Bytes,
    /// The length of the file at the start of an append.
    start: usize,
    synced_bytes: usize,
    file: Option<Id>,
    /// The lineage of the file that this stream overwrites.
    lineage: Id,
    /// Whether the overwritten file is shared with the second user, or was when it lost the name.
    may_share: bool,
    /// Whether the writer states a mode, as an HDFS client does. Its overwrite then creates a new file, without the old extended attribute.
    names_mode: bool,
    /// Whether an OM restore has lost what the stream wrote after the backup. An hsync within a block cannot notice that, but a close must.
    predates_restore: bool,
    lease: Option<Leased>,
    /// An hsync or a close has begun.
    has_begun_commit: bool,
    is_erasure_coded: bool,
    /// Its lease has expired, or a recovery has begun.
    is_recoverable: bool,
}

struct Backup {
    bucket: Bucket,
    is_protected: bool,
    /// The files whose data the backup keeps even without a protection: those that no user has removed since.
    promised: BTreeSet<Id>,
}

/// A snapshot restore under way.
pub struct Restore {
    snapshot: String,
    wanted: Tree,
    /// The bucket when the restore began.
    before: Tree,
    path: String,
    deletes: bool,
    /// Whether the restore follows a plan. Without one, it may fail halfway.
    pub is_planned: bool,
    has_begun: bool,
    /// The files that the restore has deleted or overwritten.
    removed: Vec<String>,
    /// Whether another action may have changed the result, or made the restore fail.
    is_disturbed: bool,
    /// Whether an OM restore may have undone the first steps.
    is_outdated: bool,
    /// Whether the next batch may have been prepared too long ago to renew the pin on the snapshot.
    is_delayed: bool,
    /// The outcome, which is set in the restore's last step.
    result: Option<Result<(), String>>,
}

#[derive(Default)]
pub struct Oracle {
    pub bucket: Bucket,
    pub has_directories: bool,
    /// The task that the current step advances.
    pub task: u64,
    /// Whether the current task has run before, so that a quota may have admitted its request in an earlier state.
    is_resumed: bool,
    /// The running snapshot restores, by task.
    pub restores: BTreeMap<u64, Restore>,
    /// The ids of the uploads that have a public ACL.
    pub public_uploads: BTreeSet<String>,
    streams: BTreeMap<Id, Stream>,
    /// The writers that must not fail, identified by the task that opened them.
    protected_writers: BTreeSet<u64>,
    /// Each task with the streams that were below a space quota in one of its steps.
    limited_calls: BTreeSet<(u64, Id)>,
    backups: Vec<Backup>,
    /// The bucket as the archive has it. The archive promises the data of all its files.
    archived: Bucket,
    /// The name whose current version this step may have deleted.
    uncovered: Option<String>,
    /// If this step restored an unprotected backup: the files that it promised.
    survivors: Option<BTreeSet<Id>>,
    last_id: Id,
}

fn is_within(name: &str, path: &str) -> bool {
    path.is_empty()
        || name.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Oracle {
    pub fn next_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    pub fn begin_step(&mut self, task: u64, is_resumed: bool) {
        (self.task, self.is_resumed) = (task, is_resumed);
        let streams = self.bucket.live.limited_streams();
        self.limited_calls.extend(streams.into_iter().map(|stream| (task, stream)));
    }

    /// Notes that the current task may interfere with the snapshot restores of other tasks.
    pub fn disturb(&mut self) {
        self.restores
            .iter_mut()
            .for_each(|(task, restore)| restore.is_disturbed |= *task != self.task);
    }

    pub fn make_parents(&mut self, path: &str) {
        let parents = path.match_indices('/').map(|(slash, _)| path[..slash].to_owned());
        self.bucket.live.directories.extend(parents.filter(|_| self.has_directories));
    }

    /// Sets or removes the current version of a name.
    fn replace(&mut self, path: &str, file: Option<File>) {
        if self.bucket.versioning != Some(true) {
            self.bucket.versions.remove(&(path.to_owned(), NULL_VERSION.to_owned()));
        }
        self.bucket.live.files.remove(path);
        self.bucket.live.files.extend(file.map(|file| (path.to_owned(), file)));
    }

    /// Returns the lineage of a new file at `path`, and whether it inherits the second user's permission to read.
    fn inheritance(&mut self, path: &str) -> (Id, bool) {
        match self.bucket.live.files.get(path).filter(|_| self.bucket.versioning.is_none()) {
            Some(file) => (file.lineage, file.is_shared == Some(true)),
            None => (self.next_id(), false),
        }
    }

    /// Returns the extended attribute that the file at `path` passes on to an overwrite that states no mode.
    fn kept_xattr(&self, path: &str) -> Option<u8> {
        self.bucket.live.files.get(path).filter(|_| self.bucket.enforces_modes)?.xattr
    }

    pub fn open(&mut self, path: &str) -> Id {
        self.make_parents(path);
        let (id, (lineage, may_share)) = (self.next_id(), self.inheritance(path));
        self.streams
            .insert(id, Stream { path: path.to_owned(), lineage, may_share, ..Stream::default() });
        id
    }

    pub fn open_with_mode(&mut self, path: &str) -> Id {
        let id = self.open(path);
        self.streams.entry(id).and_modify(|stream| stream.names_mode = true);
        id
    }

    pub fn append(&mut self, path: &str, length: u64) -> Result<Id, Violation> {
        let id = self.next_id();
        let file = self.bucket.live.files.entry(path.to_owned()).or_default();
        let synced_bytes = file.data.len();
        require!(file.stream.is_none(), Rule::AcknowledgedBytesReadBack, "{path} has two writers");
        require!(
            file.is_lost || length == synced_bytes as u64,
            Rule::AcknowledgedBytesReadBack,
            "the append to {path} begins at {length}, not {synced_bytes}"
        );
        file.stream = Some(id);
        let (path, written, file) = (path.to_owned(), file.data.clone(), Some(file.id));
        self.streams.insert(
            id,
            Stream { path, written, start: synced_bytes, synced_bytes, file, ..Stream::default() },
        );
        Ok(id)
    }

    pub fn write(&mut self, stream: Id, data: &[u8]) {
        self.streams
            .entry(stream)
            .and_modify(|it| it.written = [&it.written, data].concat().into());
    }

    pub fn written(&self, stream: Id) -> Bytes {
        self.streams[&stream].written.clone()
    }

    /// Records that an hsync or a close has succeeded for the first `length` bytes of a stream.
    pub fn acknowledge(&mut self, id: Id, length: usize, closes: bool) -> Result<(), Violation> {
        let stream = self.streams.entry(id).or_default();
        let (path, data, open) =
            (stream.path.clone(), stream.written.slice(..length), (!closes).then_some(id));
        if stream.file.is_some() && stream.predates_restore && !closes {
            return Ok(());
        }
        stream.synced_bytes = stream.synced_bytes.max(length);
        let Some(own) = stream.file else {
            stream.file = Some(id);
            let lineage = stream.lineage;
            // In an enforcing bucket, an overwrite also keeps the ACL of a file that has appeared since its writer began.
            let keeps_acl = self.bucket.enforces_modes && !stream.names_mode;
            let replaced = self
                .bucket
                .live
                .files
                .get(&path)
                .filter(|file| keeps_acl || file.lineage == lineage);
            let is_shared =
                replaced.map_or((!stream.may_share).then_some(false), |file| file.is_shared);
            let xattr = (!stream.names_mode).then(|| self.kept_xattr(&path)).flatten();
            let file =
                File { id, lineage, data, stream: open, is_shared, xattr, ..File::default() };
            self.replace(&path, Some(file));
            return Ok(());
        };
        match self.bucket.live.files.values_mut().find(|file| file.id == own) {
            Some(file) if file.stream == Some(id) => {
                // Another writer of the stream may have synced more.
                if length >= file.data.len() {
                    file.data = data;
                }
                file.stream = open;
            }
            Some(file) => require!(
                file.is_lost || file.data.starts_with(&data),
                Rule::AcknowledgedBytesReadBack,
                "a former writer of {path} has synced bytes that the file lacks"
            ),
            None => require!(
                !closes,
                Rule::AcknowledgedBytesReadBack,
                "{path} was closed after its removal"
            ),
        }
        Ok(())
    }

    pub fn complete_upload(&mut self, path: &str, upload: &str, numbers: &[u32]) {
        let mut parts = self.bucket.uploads.remove(upload).unwrap_or_default();
        parts.retain(|number, _| numbers.contains(number));
        let data = parts.values().map(|part| &part.data[..]).collect::<Vec<_>>().concat().into();
        let (is_lost, (lineage, is_shared)) =
            (parts.values().any(|part| part.is_lost), self.inheritance(path));
        let file = File {
            id: self.next_id(),
            lineage,
            data,
            stream: None,
            is_shared: Some(is_shared),
            is_lost,
            xattr: self.kept_xattr(path),
            ..File::default()
        };
        self.make_parents(path);
        self.replace(path, Some(file));
    }

    pub fn delete(&mut self, path: &str) {
        if self.has_directories {
            self.bucket.live.files.retain(|name, _| !is_within(name, path));
            self.bucket.live.directories.retain(|name| !is_within(name, path));
        } else if self.bucket.live.files.contains_key(path) {
            self.replace(path, None);
        }
    }

    pub fn delete_version(&mut self, path: &str, version: &str) {
        let deleted = self.bucket.versions.remove(&(path.to_owned(), version.to_owned()));
        if self
            .bucket
            .live
            .files
            .get(path)
            .is_none_or(|file| Some(file.id) == deleted.map(|it| it.id))
        {
            self.bucket.live.files.remove(path);
            self.uncovered = Some(path.to_owned());
        }
    }

    /// Records a successful rename. Unless it `overwrites`, a target that is a directory receives the source as its child.
    pub fn rename(&mut self, from: &str, to: &str, overwrites: bool) -> Result<(), Violation> {
        let live = &mut self.bucket.live;
        let leaf = from.rsplit('/').next().unwrap_or(from);
        let to = match to {
            "" => leaf.to_owned(),
            _ if !overwrites && live.directories.contains(to) => format!("{to}/{leaf}"),
            _ => to.to_owned(),
        };
        if from == to {
            return Ok(());
        }
        let is_taken = live.files.contains_key(&to) || live.directories.contains(&to);
        require!(
            overwrites || !is_taken,
            Rule::NamesChangeOnlyOnRequest,
            "the rename of {from} has replaced {to}"
        );
        let moves =
            |name: &String| if self.has_directories { is_within(name, from) } else { name == from };
        let renamed = |name: &str| format!("{to}{}", &name[from.len()..]);
        let directories: Vec<_> = live.directories.extract_if(.., moves).collect();
        live.directories.extend(directories.iter().map(|name| renamed(name)));
        for (name, file) in live.files.extract_if(.., |name, _| moves(name)).collect::<Vec<_>>() {
            let moved =
                self.bucket.versions.extract_if(.., |_, version| version.id == file.id).last();
            self.replace(&name, None);
            let file = File { is_private: false, ..file };
            // A version with an id never becomes the version `null`.
            match moved {
                Some(((_, id), _)) if id != NULL_VERSION => {
                    _ = self.bucket.live.files.insert(renamed(&name), file)
                }
                _ => self.replace(&renamed(&name), Some(file)),
            }
        }
        Ok(())
    }

    pub fn share(&mut self, path: &str, is_shared: bool) {
        let Some(file) = self.bucket.live.files.get_mut(path) else { return };
        file.is_private &= !is_shared;
        let has_changed = file.is_shared.replace(is_shared) != Some(is_shared);
        for stream in
            self.streams.values_mut().filter(|it| has_changed && it.lineage == file.lineage)
        {
            stream.may_share = is_shared || stream.may_share && stream.path != path;
        }
    }

    /// How many bytes of each stream are acknowledged.
    pub fn synced(&self) -> BTreeMap<Id, usize> {
        self.streams.iter().map(|(id, stream)| (*id, stream.synced_bytes)).collect()
    }

    /// Records a new snapshot. Of each open file, it has at least the bytes that were `synced` when it was requested.
    pub fn create_snapshot(&mut self, name: &str, synced: &BTreeMap<Id, usize>) {
        self.bucket.had_snapshot = true;
        let mut tree = self.bucket.live.clone();
        for file in tree.files.values_mut() {
            file.id = self.next_id();
            if let Some(stream) = file.stream {
                file.data
                    .truncate(synced.get(&stream).copied().unwrap_or(self.streams[&stream].start));
            }
        }
        self.bucket.snapshots.push((name.to_owned(), tree));
    }

    pub fn delete_snapshot(&mut self, name: &str, by_schedule: bool) -> Result<(), Violation> {
        self.bucket.snapshots.retain(|(other, _)| other != name);
        for restore in self.restores.values_mut().filter(|restore| restore.snapshot == name) {
            require!(
                !(by_schedule && restore.is_planned && restore.has_begun),
                Rule::RestorePinsItsSnapshot,
                "the schedule has deleted {name} during its restore"
            );
            restore.is_disturbed = true;
        }
        Ok(())
    }

    /// Records that the running restores may have lost the pins on their snapshots, because time has passed or the OM was restored.
    pub fn expire_pins(&mut self) {
        self.restores.values_mut().for_each(|it| (it.has_begun, it.is_delayed) = (false, true));
    }

    pub fn begin_restore(
        &mut self,
        (snapshot, wanted): (String, Tree),
        path: &str,
        deletes: bool,
    ) -> &mut Restore {
        let restore = Restore {
            snapshot,
            wanted,
            before: self.bucket.live.clone(),
            path: path.to_owned(),
            deletes,
            is_planned: true,
            has_begun: false,
            removed: Vec::new(),
            is_disturbed: false,
            is_outdated: false,
            is_delayed: false,
            result: None,
        };
        self.restores.entry(self.task).or_insert(restore)
    }

    pub fn end_restore(&mut self, result: Result<(), String>) {
        self.restores.entry(self.task).and_modify(|restore| restore.result = Some(result));
    }

    fn file_ids(&self) -> BTreeSet<Id> {
        let Bucket { live, versions, snapshots, uploads, .. } = &self.bucket;
        let trees = snapshots.iter().map(|(_, tree)| tree).chain([live]);
        let files = trees.flat_map(|tree| tree.files.values()).chain(versions.values());
        files.chain(uploads.values().flat_map(BTreeMap::values)).map(|file| file.id).collect()
    }

    pub fn back_up(&mut self, is_protected: bool) {
        // The old blocks of converted keys stay only for the newest backup.
        self.backups.iter_mut().for_each(|backup| backup.promised.clear());
        self.backups.push(Backup {
            bucket: self.bucket.clone(),
            is_protected,
            promised: self.file_ids(),
        });
    }

    pub fn unprotect(&mut self) {
        for backup in &mut self.backups {
            (backup.is_protected, backup.promised) = (false, BTreeSet::new());
        }
    }

    pub fn restore_backup(&mut self, index: usize) {
        let Backup { bucket, is_protected, promised } = &self.backups[index];
        (self.bucket, self.survivors) = (bucket.clone(), (!is_protected).then(|| promised.clone()));
        // Parts, and the blocks that a writer has not reported yet, cannot be read to see whether they have survived. Unless promised, they count as lost.
        let parts = self.bucket.uploads.values_mut().flat_map(BTreeMap::values_mut);
        for file in
            parts.chain(self.bucket.live.files.values_mut().filter(|file| file.stream.is_some()))
        {
            file.is_lost |= !is_protected && !promised.contains(&file.id);
        }
        self.backups[index + 1..].iter_mut().for_each(|later| later.promised.clear());
        self.begin_epoch();
    }

    pub fn archive(&mut self) {
        self.archived = self.bucket.clone();
    }

    pub fn restore_archive(&mut self) {
        self.bucket = self.archived.clone();
        self.unprotect();
        self.begin_epoch();
    }

    fn begin_epoch(&mut self) {
        self.streams.values_mut().for_each(|stream| stream.predates_restore = true);
        for restore in self.restores.values_mut().filter(|it| it.has_begun && it.is_planned) {
            (restore.is_outdated, restore.removed) = (true, Vec::new());
        }
        self.expire_pins();
    }

    /// Ends a step whose observations were compared.
    pub fn end_step(&mut self) {
        self.survivors = None;
        let existing = if self.backups.is_empty() { BTreeSet::new() } else { self.file_ids() };
        self.backups
            .iter_mut()
            .for_each(|backup| backup.promised.retain(|id| existing.contains(id)));
    }
}
