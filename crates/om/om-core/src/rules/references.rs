//! Every reference of the namespace to a block, for `ozone admin fsck`.
//!
//! ```text
//!  must be readable   keys, files below a bucket's root, noncurrent versions, parts, keys of active snapshots
//!  retained           open keys, older block lists of a key, what a deleted snapshot has, lost trees
//!  deleted            the deleted tables, and files below deleted directories
//! ```
//! A key that snapshots share is reported once, under the bucket or the newest of them, unless the scope names a snapshot or a key.
//! A deleted or retained key that a snapshot can read is reported a second time, for that snapshot.
//! The tables must not change during a scan: a rename could move a key behind it. A scan of a volume or less
//! reports the readable references completely, and the others not. The scan also reports the inconsistencies that it passes.

mod detached;
mod quota_usage;

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use om_proto::fsck::{
    BlockReference, Inconsistency, InconsistencyKind, Referrer, ReferrerKind, Scope,
};
use om_proto::snapshot::DIRECTORY as SNAPSHOT_DIRECTORY;
use om_proto::{KeyInfo, KeyLocation, MultipartPartInfo, SnapshotInfo, Status, open_file};
use ozone_db::DbError;
use prost::Message;

use self::detached::Unnamed;
use self::quota_usage::QuotaUsage;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::cache::TableCache;
use crate::namespace::history::{self, View};
use crate::namespace::layout::Bucket;
use crate::rows::tables::{self, Table, parent_of};
use crate::rows::{key, replication};
use crate::rules::snapshots::paths::{Candidates, Directories, leaf_of};
use crate::rules::snapshots::{self, blocks};
use crate::rules::{parts, server_side_encryption, versions};

/// Subdirectories of one directory that wait in memory at most.
const DIRECTORIES_PER_STEP_MAX: usize = 256;

/// Receives the results of a block reference scan.
pub trait Sink {
    /// Takes a referrer; `Break` ends the scan.
    fn referrer(&mut self, referrer: Referrer) -> ControlFlow<()>;
    /// Reports a row or snapshot that cannot be read. The scan continues.
    fn problem(&mut self, message: String);
    /// Takes rows that contradict each other. A sink that only wants the references ignores them.
    fn inconsistency(&mut self, _found: Inconsistency) {}
    /// Opens the checkpoint of the snapshot with this id.
    ///
    /// # Errors
    /// Why they cannot be opened.
    fn open_snapshot(&mut self, id: &str) -> Result<Arc<TableCache>, String>;
}

/// Reports the references of `scope`.
///
/// # Errors
/// The scope does not exist, or the store failed.
pub fn scan(ns: &Namespace<'_>, scope: &Scope, sink: &mut dyn Sink) -> Result<(), Failure> {
    let mut scan = Scan {
        unencrypted_left: 0,
        sink,
        matches: 0,
        is_stopped: false,
        has_problems: false,
        deleted_directories: HashSet::new(),
        usage: QuotaUsage::default(),
    };
    if scope.volume.is_empty() {
        return scan.everything(ns);
    }
    if scope.bucket.is_empty() {
        return scan.volume(ns, &scope.volume);
    }
    let bucket = ns.resolve(&scope.volume, &scope.bucket)?;
    if scope.key.is_empty() {
        return scan.whole_bucket(ns, &bucket);
    }
    let (snapshot, name) = match scope.key.split_once('/').unwrap_or((&scope.key, "")) {
        (SNAPSHOT_DIRECTORY, rest) => {
            let (snapshot, name) = rest.split_once('/').unwrap_or((rest, ""));
            (Some(snapshot), name)
        }
        _ => (None, scope.key.as_str()),
    };
    for is_prefix in [false, true] {
        let names = Names { name, is_prefix: is_prefix || name.is_empty() || name.ends_with('/') };
        if snapshot.is_none() {
            scan.bucket(ns, &bucket, names)?;
        }
        scan.snapshots_of(ns, &bucket, snapshot.unwrap_or_default(), names)?;
        if scan.matches > 0 {
            return Ok(());
        }
    }
    let message = format!("No key, directory or prefix matches {}", scope.key);
    Err(Failure::new(Status::KeyNotFound, message))
}

/// Which keys of a bucket are wanted.
#[derive(Clone, Copy)]
struct Names<'a> {
    name: &'a str,
    /// Whether `name` is a prefix. Otherwise it names exactly one key or directory.
    is_prefix: bool,
}

impl Names<'_> {
    const ALL: Names<'static> = Names { name: "", is_prefix: true };

    /// Whether a key is in scope whose name is [`Self::name`] followed by `rest`.
    fn takes(self, rest: &[u8]) -> bool {
        self.is_prefix || rest.first().is_none_or(|next| *next == b'/')
    }
}

/// A directory whose children are yet to be scanned.
struct Directory {
    /// The row prefix of the children in scope.
    rows: Vec<u8>,
    /// The directory's path, with a trailing slash.
    path: String,
    /// Whether all children with these rows are wanted, or the one of that name alone.
    is_prefix: bool,
    /// The subdirectory row at which the scan resumes; `None` at the start.
    resume: Option<Vec<u8>>,
}

/// The directories that a walk reached: the ids of volume, bucket and directory.
type Reached = HashSet<[u64; 3]>;

struct Scan<'a> {
    sink: &'a mut dyn Sink,
    /// Keys, directories, uploads and snapshots that the scope has matched.
    matches: u64,
    is_stopped: bool,
    /// Something could not be read, so that nothing follows from the absence of a row.
    has_problems: bool,
    /// The ids of the bucket's deleted directories so far. Java Ozone moves their rows into checkpoints.
    deleted_directories: HashSet<u64>,
    usage: QuotaUsage,
    /// How many more unencrypted keys of the bucket are reported; 0 unless it has a default encryption.
    unencrypted_left: u32,
}

/// The unencrypted keys that are reported for one bucket, which may have had billions before its default encryption was set.
const UNENCRYPTED_KEYS_MAX: u32 = 10_000;

impl Scan<'_> {
    /// Scans whole tables, so that rows of deleted buckets are included.
    fn everything(&mut self, ns: &Namespace<'_>) -> Result<(), Failure> {
        self.flat_keys(ns, b"", Names::ALL, ReferrerKind::Key, &|row| lossy(row))?;
        self.versions_and_parts(ns, b"", Names::ALL)?;
        self.separate_parts(ns)?;
        let mut reached = Reached::new();
        for (volume, name) in self.buckets(ns, b"")? {
            match ns.bucket(&volume, &name) {
                Ok(bucket) => {
                    if bucket.layout.is_tree() {
                        let root = format!("/{volume}/{name}/");
                        self.tree(ns, &bucket, &root, Names::ALL, ReferrerKind::Key, &mut reached)?;
                    }
                    self.finish_bucket(ns, &bucket, &mut reached)?;
                }
                Err(error) => self.problem(format!("bucket /{volume}/{name}: {error}")),
            }
        }
        self.deleted(ns, b"", b"", &reached)?;
        for table in [&tables::OPEN_KEY, &tables::OPEN_FILE] {
            self.rows(ns, table, b"", |scan, _, open| scan.unnamed(ReferrerKind::Retained, &open))?;
        }
        Ok(())
    }

    fn volume(&mut self, ns: &Namespace<'_>, volume: &str) -> Result<(), Failure> {
        ns.volume(volume)?;
        let mut seen = HashSet::new();
        for (_, name) in self.buckets(ns, &tables::bucket_key(volume, ""))? {
            let bucket = match ns.resolve(volume, &name) {
                // A dangling link has no data.
                Err(Failure::Rejected(_)) => continue,
                bucket => bucket?,
            };
            if seen.insert(bucket.flat_row("")) {
                self.whole_bucket(ns, &bucket)?;
            }
        }
        Ok(())
    }

    fn buckets(
        &mut self,
        ns: &Namespace<'_>,
        prefix: &[u8],
    ) -> Result<Vec<(String, String)>, DbError> {
        let mut names = Vec::new();
        self.rows(ns, &tables::BUCKET, prefix, |_, _, info| {
            names.push((info.volume_name, info.bucket_name));
        })?;
        Ok(names)
    }

    fn whole_bucket(&mut self, ns: &Namespace<'_>, bucket: &Bucket) -> Result<(), Failure> {
        let mut reached = self.bucket(ns, bucket, Names::ALL)?;
        Ok(self.finish_bucket(ns, bucket, &mut reached)?)
    }

    fn bucket(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        names: Names,
    ) -> Result<Reached, DbError> {
        let (root, mut reached) = (lossy(&bucket.flat_row("")), Reached::new());
        let is_encrypted = server_side_encryption::is_required(&bucket.info);
        self.unencrypted_left = if is_encrypted { UNENCRYPTED_KEYS_MAX } else { 0 };
        self.keys(ns, bucket, &root, names, ReferrerKind::Key, &mut reached)?;
        self.versions_and_parts(ns, (root + names.name).as_bytes(), names)?;
        self.unencrypted_left = 0;
        Ok(reached)
    }

    /// Reports what remains of a bucket after all of its live keys, versions and parts.
    fn finish_bucket(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        reached: &mut Reached,
    ) -> Result<(), DbError> {
        self.snapshots_of(ns, bucket, "", Names::ALL)?;
        if bucket.layout.is_tree() {
            self.detached(ns, bucket, reached)?;
        }
        if let Some(found) = self.usage.compare(bucket).filter(|_| self.is_complete()) {
            self.sink.inconsistency(found);
        }
        Ok(())
    }

    /// Whether every row so far was read.
    fn is_complete(&self) -> bool {
        !self.has_problems && !self.is_stopped
    }

    /// Reports the keys of a bucket of any layout, with `root` prepended to their names.
    fn keys(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        root: &str,
        names: Names,
        kind: ReferrerKind,
        reached: &mut Reached,
    ) -> Result<(), DbError> {
        if bucket.layout.is_tree() {
            return self.tree(ns, bucket, root, names, kind, reached);
        }
        let rows = bucket.flat_row("");
        let path = |row: &[u8]| format!("{root}{}", lossy(&row[rows.len()..]));
        self.flat_keys(ns, &[&rows, names.name.as_bytes()].concat(), names, kind, &path)
    }

    fn flat_keys(
        &mut self,
        ns: &Namespace<'_>,
        prefix: &[u8],
        names: Names,
        kind: ReferrerKind,
        path: &dyn Fn(&[u8]) -> String,
    ) -> Result<(), DbError> {
        self.rows(ns, &tables::KEY, prefix, |scan, row, key| {
            if names.takes(&row[prefix.len()..]) {
                scan.named(kind, path(row), String::new(), &key);
            }
        })
    }

    /// Reports the files of an FSO bucket depth first, holding a bounded number of directories per
    /// level.
    fn tree(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        root: &str,
        names: Names,
        kind: ReferrerKind,
        reached: &mut Reached,
    ) -> Result<(), DbError> {
        let (above, leaf) = names.name.rsplit_once('/').unwrap_or(("", names.name));
        let (mut parent, mut path) = (bucket.id(), root.to_owned());
        for part in above.split('/').filter(|part| !part.is_empty()) {
            let row = [&bucket.rows_below(parent), part.as_bytes()].concat();
            let Some(directory) = ns.directory(&row)? else { return Ok(()) };
            (parent, path) = (directory.object_id, format!("{path}{part}/"));
        }
        self.matches += u64::from(leaf.is_empty());
        let rows = [&bucket.rows_below(parent), leaf.as_bytes()].concat();
        reached.insert([bucket.volume_id, bucket.id(), parent]);
        let mut waiting = vec![Directory { rows, path, is_prefix: names.is_prefix, resume: None }];
        while let Some(directory) = waiting.pop() {
            let Directory { rows, path, is_prefix, resume } = &directory;
            let is_wanted = |row: &[u8]| *is_prefix || row.len() == rows.len();
            let path_of = |row: &[u8]| format!("{path}{}", lossy(leaf_of(row)));
            if resume.is_none() {
                self.rows(ns, &tables::FILE, rows, |scan, row, file| {
                    if is_wanted(row) {
                        scan.named(kind, path_of(row), String::new(), &file);
                    }
                })?;
            }
            let (mut children, mut next) = (Vec::new(), None);
            self.rows_from(ns, &tables::DIRECTORY, rows, resume.as_deref(), |scan, row, child| {
                if children.len() == DIRECTORIES_PER_STEP_MAX {
                    next = Some(row.to_vec());
                    return ControlFlow::Break(());
                }
                let rows = bucket.rows_below(child.object_id);
                if is_wanted(row)
                    && reached.insert([bucket.volume_id, bucket.id(), child.object_id])
                {
                    scan.matches += 1;
                    if kind == ReferrerKind::Key {
                        scan.check_unique(ns, row, || path_of(row));
                    }
                    let path = path_of(row) + "/";
                    children.push(Directory { rows, path, is_prefix: true, resume: None });
                }
                ControlFlow::Continue(())
            })?;
            waiting.extend(next.map(|next| Directory { resume: Some(next), ..directory }));
            waiting.extend(children.into_iter().rev());
        }
        Ok(())
    }

    /// Reports a file that has the row of a directory, and so its path.
    fn check_unique(&mut self, ns: &Namespace<'_>, row: &[u8], path: impl Fn() -> String) {
        match ns.has(&tables::FILE, row) {
            Ok(false) => {}
            Ok(true) => {
                let detail = "it is both a file and a directory".to_owned();
                self.sink.inconsistency(Inconsistency::new(
                    InconsistencyKind::DuplicateName,
                    path(),
                    detail,
                ));
            }
            Err(error) => self.problem(error.to_string()),
        }
    }

    #[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
    fn versions_and_parts(
        &mut self,
        ns: &Namespace<'_>,
        prefix: &[u8],
        names: Names,
    ) -> Result<(), DbError> {
        // Extracts the key's path, which precedes the row's last separator, if the key is in scope.
        let path = |row: &[u8], separator: u8| {
            let key = &row[..row.iter().rposition(|byte| *byte == separator).unwrap_or(row.len())];
            key.strip_prefix(prefix).filter(|rest| names.takes(rest)).map(|_| lossy(key))
        };
        self.rows(ns, &tables::VERSION, prefix, |scan, row, version| {
            if let Some(path) = path(row, 0) {
                let id = versions::id(&version).to_owned();
                scan.named(ReferrerKind::Version, path, id, &version);
            }
        })?;
        self.rows(ns, &tables::PART, prefix, |scan, row, part| {
            let row = parts::upload_row(row);
            if let Some(path) = path(row, b'/') {
                let detail = format!("{}/{}", lossy(leaf_of(row)), part.part_number);
                scan.named(ReferrerKind::Part, path, detail, &part.part_key_info);
            }
        })?;
        self.rows(ns, &tables::MULTIPART_INFO, prefix, |scan, row, upload| {
            let Some(path) = path(row, b'/') else { return };
            scan.matches += 1;
            for part in &upload.part_key_info_list {
                let detail = format!("{}/{}", upload.upload_id, part.part_number);
                scan.named(ReferrerKind::Part, path.clone(), detail, &part.part_key_info);
            }
        })
    }

    /// Reports the parts in `multipartPartsTable`, which Java Ozone 2.2.0 defines but does not fill
    /// yet.
    fn separate_parts(&mut self, ns: &Namespace<'_>) -> Result<(), DbError> {
        self.rows(ns, &tables::MULTIPART_PARTS, b"", |scan, _, part: MultipartPartInfo| {
            let blocks = part.key_location_list.iter().flat_map(|list| &list.key_locations);
            scan.report(ReferrerKind::Retained, Default::default(), None, blocks);
        })
    }

    /// Reports the deleted tables and the files below deleted directories. `flat` and `tree` are
    /// the row prefixes by names and by ids.
    fn deleted(
        &mut self,
        ns: &Namespace<'_>,
        flat: &[u8],
        tree: &[u8],
        reached: &Reached,
    ) -> Result<(), DbError> {
        self.rows(ns, &tables::DELETED, flat, |scan, _, deleted| {
            deleted.key_info.iter().for_each(|key| scan.unnamed(ReferrerKind::Deleted, key));
        })?;
        self.rows(ns, &tables::DELETED_DIRECTORY, tree, |scan, _, directory| {
            scan.deleted_directories.insert(directory.object_id());
            scan.unnamed(ReferrerKind::Deleted, &directory);
        })?;
        ns.scan_prefix(tables::FILE.slot, tree, None, &mut |row, value| {
            if parent_of(row).is_none_or(|parent| !reached.contains(&parent))
                && let Some(file) = self.decode(&tables::FILE, row, value)
            {
                self.unnamed(ReferrerKind::Deleted, &file);
            }
            self.flow()
        })
    }

    /// Reports the keys of the bucket's snapshot with this name, or of all its snapshots if `name`
    /// is empty.
    fn snapshots_of(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        name: &str,
        names: Names,
    ) -> Result<(), DbError> {
        if !ns.has_snapshots() {
            return Ok(());
        }
        let (state, mut all) = (snapshots::state_of(ns, bucket)?, Vec::new());
        self.rows(ns, &tables::SNAPSHOT, &bucket.flat_row(""), |_, _, info| all.push(info))?;
        let is_whole = name.is_empty() && names.name.is_empty();
        for info in all.iter().filter(|info| name.is_empty() || info.name() == name) {
            self.matches += u64::from(names.name.is_empty());
            let epoch = snapshots::epoch_of(info);
            if state.as_ref().is_none_or(|state| state.is_migrating && epoch < state.since) {
                self.checkpoint(ns, info, names);
            } else if !is_whole && snapshots::is_active(info) {
                let view = ns.with_view(View::History(epoch));
                self.keys(
                    &view,
                    bucket,
                    &root_of(info),
                    names,
                    ReferrerKind::SnapshotKey,
                    &mut Reached::new(),
                )?;
            }
        }
        if is_whole { self.old_rows(ns, bucket, &all) } else { Ok(()) }
    }

    /// Reports the keys that snapshots have and the live bucket does not.
    fn old_rows(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        all: &[SnapshotInfo],
    ) -> Result<(), DbError> {
        let rows = bucket.rows();
        let epochs: Vec<_> = ns.cache().snapshots.read()?.epochs(&rows, u64::MAX).collect();
        let mut unnamed = Unnamed::new(ns, bucket)?;
        for (epoch, _) in epochs {
            let info = all
                .iter()
                .find(|info| snapshots::epoch_of(info) == epoch && snapshots::is_active(info));
            let mut candidates = Candidates::default();
            history::changes::<DbError>(ns, (&rows, epoch), b"", |row, change| {
                candidates.add(&rows, &row, &change);
                Ok(ControlFlow::Continue(()))
            })?;
            let directories =
                Directories::locate(&ns.with_view(View::History(epoch)), bucket, &candidates)?;
            history::changes::<DbError>(ns, (&rows, epoch), b"", |row, change| {
                match (
                    blocks::key_of(&row, row.old_value(ns, &change)?),
                    info.zip(directories.path_of(&row)),
                ) {
                    (Ok(Some(key)), Some((info, path))) => self.named(
                        ReferrerKind::SnapshotKey,
                        root_of(info) + &path,
                        String::new(),
                        &key,
                    ),
                    (Ok(Some(key)), None) => {
                        self.unnamed(ReferrerKind::Retained, &key);
                        unnamed.push(self, row, key, epoch)?;
                    }
                    (Ok(None), _) => {}
                    (Err(error), _) => self.problem(error.to_string()),
                }
                Ok(self.flow())
            })?;
        }
        unnamed.report(self)
    }

    /// Reports the keys of a snapshot in Java Ozone's checkpoint format.
    fn checkpoint(&mut self, live: &Namespace<'_>, info: &SnapshotInfo, names: Names) {
        let root = root_of(info);
        let kind = if snapshots::is_active(info) {
            ReferrerKind::SnapshotKey
        } else {
            ReferrerKind::Retained
        };
        let scanned = self.sink.open_snapshot(&snapshots::id_of(info)).and_then(|tables| {
            // A checkpoint also contains other buckets, whose rows are not part of the snapshot.
            let ns = Namespace::new(&tables, live.agreed);
            let bucket = ns
                .bucket(info.volume_name(), info.bucket_name())
                .map_err(|error| error.to_string())?;
            let mut reached = Reached::new();
            let mut scanned = self.keys(&ns, &bucket, &root, names, kind, &mut reached);
            if scanned.is_ok() && names.name.is_empty() {
                let tree = tables::bucket_tree(bucket.volume_id, bucket.id());
                scanned = self.deleted(&ns, &bucket.flat_row(""), &tree, &reached);
            }
            scanned.map_err(|error| error.to_string())
        });
        if let Err(error) = scanned {
            self.problem(format!("snapshot {root}: {error}"));
        }
    }

    /// Reports a key with its path. Only its last block list must be readable; earlier ones, which
    /// Java Ozone's bucket versioning keeps, are reported as retained.
    fn named(&mut self, kind: ReferrerKind, path: String, detail: String, key: &KeyInfo) {
        self.matches += 1;
        if kind != ReferrerKind::SnapshotKey && kind.is_readable() {
            self.usage.add_key(&path, key, kind == ReferrerKind::Part);
        }
        if let Some(mut found) = size_mismatch(&path, key).filter(|_| kind.is_readable()) {
            match kind {
                ReferrerKind::Version => found.detail += &format!(" (version {detail})"),
                ReferrerKind::Part => found.detail += &format!(" (upload and part {detail})"),
                _ => {}
            }
            self.sink.inconsistency(found);
        }
        if self.unencrypted_left > 0
            && kind != ReferrerKind::Part
            && key.data_size > 0
            && !server_side_encryption::is_encrypted(&key.metadata)
        {
            self.unencrypted_left -= 1;
            let version =
                if detail.is_empty() { String::new() } else { format!(" (version {detail})") };
            let detail = format!("it is stored as plaintext{version}");
            self.sink.inconsistency(Inconsistency::new(
                InconsistencyKind::UnencryptedKey,
                &*path,
                detail,
            ));
        }
        let (last, earlier) = key.key_location_list.split_last().unzip();
        let last = last.into_iter().flat_map(|list| &list.key_locations);
        self.report(kind, (path, detail), Some(key), last);
        let earlier = earlier.into_iter().flatten().flat_map(|list| &list.key_locations);
        self.report(ReferrerKind::Retained, Default::default(), None, earlier);
    }

    fn unnamed(&mut self, kind: ReferrerKind, key: &KeyInfo) {
        self.report(kind, Default::default(), Some(key), key::blocks(key));
    }

    fn report<'k>(
        &mut self,
        kind: ReferrerKind,
        (path, detail): (String, String),
        key: Option<&KeyInfo>,
        blocks: impl Iterator<Item = &'k KeyLocation>,
    ) {
        let blocks: Vec<_> = blocks.map(reference).collect();
        if !self.is_stopped && (kind.is_readable() || !blocks.is_empty()) {
            let replication =
                key.map(|key| replication::of_stored(key).to_string()).unwrap_or_default();
            let referrer = Referrer { kind: kind.into(), path, detail, blocks, replication };
            self.is_stopped = self.sink.referrer(referrer).is_break();
        }
    }

    fn problem(&mut self, message: String) {
        // An unreadable row may be the requested key, so it counts as a match.
        self.matches += 1;
        self.has_problems = true;
        self.sink.problem(message);
    }

    fn flow(&self) -> ControlFlow<()> {
        if self.is_stopped { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn decode<V: Message + Default>(
        &mut self,
        table: &Table<V>,
        row: &[u8],
        value: &[u8],
    ) -> Option<V> {
        let decoded = table.decode(row, Bytes::copy_from_slice(value));
        decoded.map_err(|error| self.problem(error.to_string())).ok()
    }

    fn rows<V: Message + Default>(
        &mut self,
        ns: &Namespace<'_>,
        table: &Table<V>,
        prefix: &[u8],
        mut visit: impl FnMut(&mut Self, &[u8], V),
    ) -> Result<(), DbError> {
        self.rows_from(ns, table, prefix, None, |scan, row, value| {
            visit(scan, row, value);
            ControlFlow::Continue(())
        })
    }

    fn rows_from<V: Message + Default>(
        &mut self,
        ns: &Namespace<'_>,
        table: &Table<V>,
        prefix: &[u8],
        start: Option<&[u8]>,
        mut visit: impl FnMut(&mut Self, &[u8], V) -> ControlFlow<()>,
    ) -> Result<(), DbError> {
        ns.scan_prefix(table.slot, prefix, start, &mut |row, value| {
            self.flow()?;
            let value = self.decode(table, row, value);
            value.map_or(ControlFlow::Continue(()), |value| visit(self, row, value))
        })
    }
}

/// Compares the size of a key with its blocks, unless it is still open.
fn size_mismatch(path: &str, key: &KeyInfo) -> Option<Inconsistency> {
    let found = Inconsistency::of_size(path, key.data_size, om_proto::object::block_bytes(key))?;
    // With block versioning, early releases of Java Ozone repeated the blocks of older versions in the latest list.
    let has_older_blocks = found.kind() == InconsistencyKind::LongKey
        && key.key_location_list.last().is_some_and(|list| {
            list.key_locations.iter().any(|block| block.create_version() < list.version())
        });
    (open_file::writer(key).is_none() && !has_older_blocks).then_some(found)
}

/// The path of a snapshot, with a slash at its end.
fn root_of(info: &SnapshotInfo) -> String {
    format!("/{}/{}/{SNAPSHOT_DIRECTORY}/{}/", info.volume_name(), info.bucket_name(), info.name())
}

fn reference(location: &KeyLocation) -> BlockReference {
    let (container, local_id) = key::block_of(location);
    let length = match location.length {
        0 => 0,
        length => location.offset.saturating_add(length),
    };
    let bcsid = location.block_id.block_commit_sequence_id.unwrap_or(0);
    BlockReference { container, local_id, length, bcsid }
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
