//! `CommitKey`: an open key becomes a key.
//!
//! Blocks of the replaced version, and blocks that were allocated but not used, go to the deleted
//! table.

use om_proto::inode::property::{self, Growth};
use om_proto::open_file::{self, Event, Holder, State};
use om_proto::{CommitKeyRequest, CommitKeyResponse, KeyArgs, KeyInfo, KeyLocationList, Status};

use super::{close_version, written};
use crate::FeatureLevel;
use crate::command::file::append;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::layout::{Bucket, Leaf, Walk};
use crate::namespace::{At, Namespace};
use crate::rows::{attributes, key, names, tables};
use crate::rules::conversion::runs;
use crate::rules::inheritance::{self, NewFile};
use crate::rules::key_table::{self, NewKey, Origin};
use crate::rules::object_model::{ObjectOperation, have_same_origin};
use crate::rules::permissions::{self, Derivation};
use crate::rules::{epoch, lease, lease_recovery};

impl Write for CommitKeyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let needs_hsync = self.hsync.unwrap_or(false) || self.recovery.unwrap_or(false);
        if needs_hsync && !caller.rules.hsync {
            return Err(Failure::new(
                Status::NotSupportedOperation,
                "Hsync is not enabled. To enable, set ozone.fs.hsync.enabled = true",
            ));
        }
        let bucket = super::prepare_existing_checked(&mut self.key_args, ns, caller)?;
        key::strip_pipelines_and_tokens(&mut self.key_args);
        if self.recovery() {
            let rows = Rows::read(self, ns, &bucket, At::UNLOGGED)?;
            if let Some(visible) = rows.synced() {
                lease_recovery::correct_commit(visible, &rows.open, &mut self.key_args);
            }
        }
        // An HDFS client knows a renamed file only by its id, also when it retries the close.
        if self.hsync()
            && let Ok(rows) = Rows::read(self, ns, &bucket, At::UNLOGGED)
            && rows.synced().is_some_and(|file| attributes::has_only_lease(&file.metadata))
        {
            attributes::keep_id(&mut self.key_args.metadata);
        }
        // The expected generation is set when the key is opened; a client cannot set it at commit.
        self.key_args.expected_data_generation = None;
        // Older members would apply a commit that loses data. Apply reports all other errors.
        if !ns.has_level(FeatureLevel::INTEGRITY)
            && let Ok(rows) = Rows::read(self, ns, &bucket, At::UNLOGGED)
        {
            rows.check_data(self, &bucket)?;
        }
        Ok(None)
    }

    fn apply(mut self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(&self.key_args.volume_name, &self.key_args.bucket_name)?;
        if close_version::apply(&self, &bucket, tx)? {
            return Ok(());
        }
        let mut rows = Rows::read(&self, tx.ns, &bucket, tx.at)?;
        let (event, is_hsync, is_own) = (event_of(&self), self.hsync(), rows.synced().is_some());
        rows.check_conditions(&self.key_args, tx.ns)?;
        let mut is_copy = ObjectOperation::is_copy(&rows.open, tx);
        let umask = inheritance::take_umask(tx.ns, &mut rows.open);
        if let Some(visible) = rows.synced() {
            runs::follow_merges(visible, &mut self.key_args.key_locations);
        }
        if tx.ns.has_level(FeatureLevel::INTEGRITY) {
            rows.check_data(&self, &bucket)?;
            if is_hsync {
                epoch::confirm_lease(tx.ns, &rows.open_row, &rows.open, tx.at)?;
            }
            rows.refresh(&mut self, &bucket);
            if !tx.is_s3 {
                rows.refresh_acl(&bucket);
            }
            if bucket.layout.is_tree() {
                rows.refresh_id(tx.at);
            }
            // The first hsync has removed what a copy does not keep.
            is_copy &= !is_own;
        }
        let is_acknowledged = rows.synced().is_some_and(|it| lease::closes_acknowledged(&self, it));
        let (Rows { row, existing, writer, open_row, mut open }, mut args) = (rows, self.key_args);
        let full_name = args.key_name.clone();
        let now = args.modification_time;
        // In HDFS, the modification time changes when a file is closed.
        args.modification_time.take_if(|_| is_hsync && Holder::of(&open).is_some());
        let first_hsync = is_hsync && open_file::writer(&open) != Some(writer);
        if first_hsync {
            open_file::record(&mut open, Event::Sync, writer);
        }
        // Each hsync ends a block group, so the file needs the merges of one that is appended to.
        let begins_growth = is_hsync
            && is_own
            && attributes::lacks_hsync(&open)
            && !args.key_locations.is_empty()
            && tx.ns.has_level(FeatureLevel::REVOCATIONS);
        if begins_growth {
            let growth = Growth::new(tx.at.index, 0).to_text();
            attributes::set(&mut open.metadata, property::GROWTH, Some(growth));
        }
        let still_open = (first_hsync || begins_growth).then(|| open.clone());
        let is_abandoned =
            event == Event::FinishRecovery || args.expected_data_generation.is_some();
        // The datanodes have already acknowledged the data of such a file, so a full quota must not keep it open.
        tx.ns.is_quota_waived =
            is_acknowledged || is_abandoned && is_own && tx.ns.has_level(FeatureLevel::INTEGRITY);
        let (mut key, unused) = written::finish(open, args, tx.at);
        if is_copy {
            ObjectOperation::Copy.strip_metadata(&mut key);
        }
        // A writer that closes an empty key has written nothing. One whose lease was recovered or has expired may have.
        let has_data =
            key.data_size > 0 || is_abandoned && tx.ns.has_level(FeatureLevel::INTEGRITY);
        let unused = if is_hsync || !has_data { None } else { written::pseudo_key(unused, &key) };
        if !is_hsync {
            open_file::record(&mut key, event, writer);
            tx.ns.remove(bucket.layout.open_keys(), open_row);
        } else if let Some(mut open) = still_open {
            open.modification_time = now.unwrap_or(open.modification_time);
            tx.ns.put(bucket.layout.open_keys(), open_row, &open);
        }
        if !is_own {
            let file = NewFile { name: &full_name, directory: key.parent_id(), umask };
            inheritance::complete_file(tx, &bucket, file, &mut key, existing.as_ref())?;
        } else if let Some(synced) = &existing
            && tx.ns.has_level(FeatureLevel::ACCOUNT)
        {
            permissions::derive(&bucket, &mut key, synced, Derivation::Continuation);
        }
        if let Some(before) =
            existing.as_ref().filter(|it| is_own && attributes::growth(it).is_some())
        {
            append::settle_content(&mut key, before);
        }
        let origin = if is_own { Origin::Append } else { Origin::Write };
        let when = (key.modification_time, tx.at);
        let new = NewKey { name: &full_name, row, key, existing, origin, unused };
        let version_id = key_table::put_key(tx.ns, &bucket, new, when)?;
        if version_id.is_some() {
            tx.reply.commit_key_response =
                Some(Box::new(CommitKeyResponse { version_id, ..Default::default() }));
        }
        Ok(())
    }
}

/// The rows that a commit reads.
struct Rows {
    /// The key's row, and the key that is in it before the commit.
    row: Vec<u8>,
    existing: Option<KeyInfo>,
    /// The client id of the open key.
    writer: u64,
    open_row: Vec<u8>,
    open: KeyInfo,
}

impl Rows {
    fn read(
        commit: &CommitKeyRequest,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        at: At,
    ) -> Result<Self, Failure> {
        let (args, client) = (&commit.key_args, commit.client_id);
        let walk = bucket.walk(ns, &args.key_name, false)?;
        // A synced file can be closed even if the marker of its directory has been deleted.
        let is_synced =
            matches!(&walk.leaf, Leaf::File(file) if open_file::writer(file) == Some(client));
        if !(is_synced && ns.has_level(FeatureLevel::INTEGRITY)) {
            check_path(ns, bucket, &walk, &args.key_name)?;
        }
        let row = walk.row(bucket, at);
        let existing = match walk.leaf {
            Leaf::File(existing) => Some(existing),
            Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => None,
        };
        // A lease recovery closes the open key of the last hsync.
        let recovered = existing.as_ref().filter(|_| commit.recovery());
        let Some(writer) = recovered.map_or(Some(client), open_file::writer) else {
            let row = String::from_utf8_lossy(&row);
            let message = format!("Failed to recovery key, as {row} is already closed");
            return Err(Failure::new(Status::KeyAlreadyClosed, message));
        };
        let open_row = tables::with_id(&row, writer);
        let open = admit(commit, ns.get(bucket.layout.open_keys(), &open_row)?, &open_row)?;
        Ok(Self { row, existing, writer, open_row, open })
    }

    /// The existing key, if an hsync or an append of this writer has made it visible.
    fn synced(&self) -> Option<&KeyInfo> {
        self.existing.as_ref().filter(|key| open_file::writer(key) == Some(self.writer))
    }

    fn check_conditions(&self, args: &KeyArgs, ns: &Namespace<'_>) -> Result<(), OmError> {
        // The writer's first hsync has already checked the expected generation, and has changed the generation.
        if !(self.synced().is_some() && ns.has_level(FeatureLevel::SNAPSHOTS)) {
            check_generation(self.open.expected_data_generation, self.existing.as_ref())?;
        }
        if open_file::writer(&self.open) == Some(self.writer) {
            // The leader closes an expired lease only if the file has not changed since the leader read it.
            check_generation(args.expected_data_generation, self.existing.as_ref())?;
        }
        Ok(())
    }

    /// Rejects a commit that would lose written or synced data.
    fn check_data(&self, commit: &CommitKeyRequest, bucket: &Bucket) -> Result<(), OmError> {
        let (args, name) = (&commit.key_args, &commit.key_args.key_name);
        // In a flat bucket, an open key's row has only the bucket's name. A new bucket of that name may have other owners and encryption.
        let is_overwrite =
            self.existing.as_ref().is_some_and(|key| key.object_id == self.open.object_id);
        if !is_overwrite
            && self.open.object_id() < bucket.id()
            && self.open.creation_time <= bucket.info.creation_time()
        {
            let message =
                format!("Failed to commit key {name}: its bucket was deleted after it was opened");
            return Err(OmError::new(Status::KeyNotFound, message));
        }
        if commit.recovery() && !self.is_recovered_by(commit) {
            let message = format!(
                "Failed to recover key {name}: its lease has already ended, and another writer has opened it"
            );
            return Err(OmError::new(Status::KeyAlreadyClosed, message));
        }
        written::check(&self.open, args, commit.hsync())?;
        let Some(key) = self.synced() else { return Ok(()) };
        let synced = key.data_size.min(key::length_of(key.latest_blocks()));
        let length = key::length_of(&args.key_locations);
        if length < synced {
            let message = format!(
                "Failed to commit key {name} with {length} bytes: {synced} bytes are already synced"
            );
            return Err(OmError::new(Status::InvalidRequest, message));
        }
        Ok(())
    }

    /// Whether a lease recovery may have begun with this open key. Ozonide's client names the writer; Java Ozone's does not.
    fn is_recovered_by(&self, commit: &CommitKeyRequest) -> bool {
        let named = open_file::writer_in(&commit.key_args.metadata);
        open_file::is_recovering(&self.open) && named.is_none_or(|it| it == self.writer)
    }

    /// Gives an owner's overwrite the ACL that the existing key has at the commit. Since the key was opened, a snapshot restore may have changed
    /// that ACL, or an edit while the key had another name.
    fn refresh_acl(&mut self, bucket: &Bucket) {
        if let Some(key) = &self.existing
            && !key.owner_name().is_empty()
            && ((key.object_id, key.owner_name()) == (self.open.object_id, self.open.owner_name())
                || have_same_origin(bucket, key, &self.open))
        {
            let derivation = Derivation::Replacement(ObjectOperation::OverwriteOwn);
            permissions::derive(bucket, &mut self.open, key, derivation);
        }
    }

    /// Gives the open key a new object id if its own may belong to another file. An overwrite takes the id of the file that it finds when it is
    /// opened, but that file may have been renamed since, and no two files may share an id. An id from the open key's last transaction is
    /// certainly its own.
    fn refresh_id(&mut self, at: At) {
        let id = self.open.object_id;
        if id.and_then(At::index_of) != self.open.update_id
            && self.existing.as_ref().is_none_or(|key| key.object_id != id)
            && !attributes::has_any(&self.open.metadata)
        {
            self.open.object_id = Some(at.object_id(0));
        }
    }

    /// Replaces what the open key has copied from the existing key, which may have changed since.
    fn refresh(&mut self, commit: &mut CommitKeyRequest, bucket: &Bucket) {
        let latest = self.open.key_location_list.pop();
        if let Some(synced) = self.synced().cloned() {
            // A client resends the metadata with which it opened the key, or which it read when its recovery began. They may be stale.
            let is_recovery = commit.recovery();
            commit
                .key_args
                .metadata
                .retain(|pair| !is_recovery && !self.open.metadata.contains(pair));
            self.open = synced;
            let version = self.open.key_location_list.pop().and_then(|list| list.version);
            self.open
                .key_location_list
                .extend(latest.map(|list| KeyLocationList { version, ..list }));
            return;
        }
        // With Ozone's block versioning, a key also lists the blocks of the keys that it replaced.
        let lists = &mut self.open.key_location_list;
        match self.existing.as_ref().filter(|_| bucket.info.is_version_enabled) {
            Some(replaced) => lists.clone_from(&replaced.key_location_list),
            None => lists.clear(),
        }
        let version = Some(lists.last().map_or(0, |last| last.version() + 1));
        lists.extend(latest.map(|list| KeyLocationList { version, ..list }));
        self.open.latest_version = version;
    }
}

/// Rejects a name that has become a directory, or has lost its parent, since the key was opened.
fn check_path(ns: &Namespace<'_>, bucket: &Bucket, walk: &Walk, name: &str) -> Result<(), Failure> {
    let in_the_way = if bucket.layout.has_markers() {
        bucket.has_marker(ns, name)?
    } else {
        matches!(walk.leaf, Leaf::Folder(_) | Leaf::BelowFile(_))
    };
    if in_the_way {
        let message =
            format!("Can not create file: {name} as there is already directory in the given path");
        return Err(Failure::new(Status::NotAFile, message));
    }
    if !has_folder(ns, bucket, walk)? {
        let message = format!("Cannot create file : {name} as parent directory doesn't exist");
        return Err(Failure::new(Status::DirectoryNotFound, message));
    }
    Ok(())
}

/// Whether the parent directory still exists. In a layout with directory markers only the marker
/// counts, since a file of the same name may also exist.
fn has_folder(ns: &Namespace<'_>, bucket: &Bucket, walk: &Walk) -> Result<bool, Failure> {
    match names::parent(&walk.name) {
        Some(parent) if bucket.layout.has_markers() => bucket.has_marker(ns, parent),
        _ => Ok(walk.missing.is_empty()),
    }
}

fn event_of(commit: &CommitKeyRequest) -> Event {
    match (commit.recovery(), commit.hsync()) {
        (true, _) => Event::FinishRecovery,
        (false, true) => Event::Sync,
        (false, false) => Event::Close,
    }
}

/// Returns the open key, or an error if it is missing, deleted, overwritten or under another client's lease recovery.
fn admit(commit: &CommitKeyRequest, open: Option<KeyInfo>, row: &[u8]) -> Result<KeyInfo, OmError> {
    let (row, event) = (String::from_utf8_lossy(row), event_of(commit));
    let Some(open) = open else {
        let failure = match event {
            Event::FinishRecovery => "Failed to recovery key, as",
            Event::Sync => "Failed to hsync key, as",
            _ => om_proto::rejections::NO_KEY_TO_COMMIT,
        };
        let message = format!("{failure} {row} entry is not found in the OpenKey table");
        return Err(OmError::new(Status::KeyNotFound, message));
    };
    match State::of(&open, commit.client_id) {
        state if state.after(event).is_some() => Ok(open),
        State::Recovering => Err(OmError::new(
            Status::KeyUnderLeaseRecovery,
            format!(
                "Cannot commit key {row} with leaseRecovery metadata while recovery flag is not set in request"
            ),
        )),
        _ => Err(OmError::new(
            Status::KeyNotFound,
            format!("Open Key {} is already deleted/overwritten", commit.key_args.key_name),
        )),
    }
}

/// Checks that the key still has the generation that an atomic write expects; 0 means that it must
/// not exist.
fn check_generation(expected: Option<u64>, existing: Option<&KeyInfo>) -> Result<(), OmError> {
    let Some(expected) = expected else { return Ok(()) };
    let conflict = |message: String| Err(OmError::new(Status::AtomicWriteConflict, message));
    match (expected, existing) {
        (0, None) => Ok(()),
        (0, Some(_)) => {
            conflict("Atomic create-if-not-exists conflicted with an existing key".to_owned())
        }
        (_, None) => {
            conflict("Atomic rewrite conflicted because the key no longer exists".to_owned())
        }
        (expected, Some(existing)) => {
            let current = existing.update_id.unwrap_or(0);
            if current == expected {
                return Ok(());
            }
            conflict(format!(
                "Cannot commit as current generation ({current}) does not match the expected \
                 generation to rewrite ({expected})"
            ))
        }
    }
}
