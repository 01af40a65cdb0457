//! Leases of hsynced files. Such a file has two rows that share blocks: its open key and its
//! visible key.
//!
//! A writer reports only the first hsync in each block, so the visible row knows all blocks with synced data but
//! not the length of the last. Only datanodes know that.
//!
//! An append begins with the blocks of a closed file. Those blocks never grow, although datanodes may hold more bytes of them than the file has,
//! as after a snapshot restore.

mod holders;

use std::ops::ControlFlow;

use om_proto::inode::property::{CONCATENATED, TRUNCATED};
use om_proto::open_file::{self, Event, Holder};
use om_proto::{CommitKeyRequest, DirectoryInfo, KeyArgs, KeyInfo, KeyLocation, Status};
use ozone_db::DbError;

pub use self::holders::abandoned;
pub(crate) use self::holders::{
    closes_acknowledged, follows_renames, is_reported, may_take_over, move_open_half,
};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf};
use crate::namespace::{At, Namespace, each_row};
use crate::rows::key::{self, block_of};
use crate::rows::tables::{self, Table};
use crate::rows::{attributes, names};
use crate::rules::versions;

/// The row of the key that an open key would become, and the client id of its writer; `None` for multipart uploads.
pub(crate) fn split_row(open_row: &str) -> Option<(&str, u64)> {
    let (row, client) = open_row.rsplit_once('/')?;
    Some((row, client.parse::<i64>().ok()?.cast_unsigned()))
}

/// Whether the writer of an open key has called hsync. A mark that was copied from another key does not count.
pub(crate) fn is_hsynced(open_row: &str, open: &KeyInfo) -> bool {
    split_row(open_row).is_some_and(|(_, client)| open_file::writer(open) == Some(client))
}

/// An open key with its row, from which its visible key is found.
#[derive(Clone, Copy)]
pub(crate) struct OpenKey<'a> {
    pub is_tree: bool,
    pub row: &'a str,
    pub info: &'a KeyInfo,
}

impl OpenKey<'_> {
    fn keys(&self) -> &'static Table<KeyInfo> {
        if self.is_tree { &tables::FILE } else { &tables::KEY }
    }

    /// The key that the writer's hsync has made visible.
    pub fn visible_half(&self, ns: &Namespace<'_>) -> Result<Option<KeyInfo>, DbError> {
        let Some((row, client)) = split_row(self.row) else { return Ok(None) };
        Ok(ns.get(self.keys(), row.as_bytes())?.filter(|it| open_file::writer(it) == Some(client)))
    }

    /// The keys and versions that may have received blocks from this open key by an hsync.
    pub fn sharing_blocks(&self, ns: &Namespace<'_>) -> Result<Vec<KeyInfo>, DbError> {
        let hsynced = split_row(self.row).filter(|_| is_hsynced(self.row, self.info));
        let Some((row, client)) = hsynced else { return Ok(Vec::new()) };
        let mut visible = Vec::from_iter(ns.get(self.keys(), row.as_bytes())?);
        if !self.is_tree && ns.agreed.versions {
            visible.extend(versions::hsynced_by(ns, row.as_bytes(), client)?);
        }
        Ok(visible)
    }

    /// What is left to close: the visible key, or the version that a bucket keeps of it after it was deleted or overwritten.
    pub fn unclosed(&self, ns: &Namespace<'_>) -> Result<Option<KeyInfo>, DbError> {
        if !open_file::is_displaced(self.info) {
            return self.visible_half(ns);
        }
        let is_kept = !self.is_tree && ns.has_level(FeatureLevel::INTEGRITY);
        let mut versions = self.sharing_blocks(ns)?.into_iter().filter(|_| is_kept);
        Ok(versions.find(|it| open_file::writer(it) == open_file::writer(self.info)))
    }

    /// Whether readers may see the blocks of this open key, so that it must be closed instead of deleted.
    pub fn is_visible(&self, ns: &Namespace<'_>) -> Result<bool, DbError> {
        // In a flat bucket, another OM implementation may have renamed the visible key, so it is assumed to exist.
        let is_assumed = !self.is_tree && !open_file::is_displaced(self.info);
        Ok(is_hsynced(self.row, self.info) && (is_assumed || self.unclosed(ns)?.is_some()))
    }
}

/// The open key of a visible key's writer, with its row.
pub(crate) fn open_half(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    visible: &KeyInfo,
) -> Result<Option<(Vec<u8>, KeyInfo)>, DbError> {
    let Some(client) = open_file::writer(visible) else { return Ok(None) };
    let row = tables::with_id(&bucket.row_of(visible), client);
    Ok(ns.get(bucket.layout.open_keys(), &row)?.map(|open| (row, open)))
}

/// Whether the writer of `open` cannot add to a block of its visible key. An open key lists an allocated block with its capacity, and
/// an inherited one with its length. A block group is reported only once it has ended.
pub(super) fn is_closed(open: &KeyInfo, block: &KeyLocation) -> bool {
    open.ec_replication_config.is_some()
        || key::blocks(open).any(|it| block_of(it) == block_of(block) && it.length == block.length)
}

/// The block of a visible key that may have synced data beyond its length.
pub(crate) fn growing_block<'k>(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    visible: &'k KeyInfo,
) -> Result<Option<&'k KeyLocation>, DbError> {
    let last = open_file::writer(visible).and(visible.latest_blocks().last());
    let open = open_half(ns, bucket, visible)?;
    Ok(last.filter(|last| !open.is_some_and(|(_, open)| is_closed(&open, last))))
}

/// Prepares a file for the reader that looks it up with `args`: hides its extended attributes, and keeps the reader from extending a closed block.
pub(crate) fn show_to_reader(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    args: &KeyArgs,
    file: &mut KeyInfo,
) -> Result<(), DbError> {
    attributes::hide_xattrs(file);
    let is_open = open_file::writer(file).is_some() && !file.latest_blocks().is_empty();
    if !is_open || growing_block(ns, bucket, file)?.is_some() {
        return Ok(());
    }
    // Java's client, which alone sends a size with a lookup, extends the last block of every marked file. It learns whether a file is
    // closed from the file's status.
    if args.data_size.is_some() {
        file.metadata.retain(|pair| !open_file::names_writer(&pair.key));
    }
    let may_be_cut = [TRUNCATED, CONCATENATED].iter().any(|it| key::metadata(file, it).is_some());
    open_file::show_last_block_closed(file, may_be_cut);
    Ok(())
}

/// Rejects the rename of an hsynced key in a flat bucket, whose open key would stay behind with the
/// same blocks.
///
/// # Errors
/// RENAME_OPEN_FILE. The store failed.
pub(crate) fn check_renamable(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
) -> Result<(), Failure> {
    let Some(key) = ns.get(&tables::KEY, &bucket.flat_row(name))? else { return Ok(()) };
    open_half(ns, bucket, &key)?.map_or(Ok(()), |_| Err(rename_rejected(bucket, name)))
}

pub(crate) fn rename_rejected(bucket: &Bucket, name: &str) -> Failure {
    let (volume, bucket) = bucket.names();
    let message = format!(
        "Open file cannot be renamed since it is hsync'ed: volumeName={volume}, \
         bucketName={bucket}, key={name}"
    );
    Failure::new(Status::RenameOpenFile, message)
}

/// A file whose lease has passed the hard limit.
#[derive(Clone, Debug)]
pub struct ExpiredLease {
    /// The visible key, under its current full name.
    pub visible: KeyInfo,
    open: KeyInfo,
}

impl ExpiredLease {
    /// The block that may be longer on the datanodes.
    pub fn last_block(&self) -> Option<&KeyLocation> {
        self.visible.latest_blocks().last().filter(|last| !is_closed(&self.open, last))
    }

    /// The commit that closes the file with `last` in place of [`Self::last_block`]. It is rejected if the writer has
    /// reported another hsync meanwhile.
    pub fn commit(self, last: Option<KeyLocation>) -> CommitKeyRequest {
        let Self { mut visible, open } = self;
        let client_id = open_file::writer(&visible).unwrap_or_default();
        let mut blocks = visible.key_location_list.pop().unwrap_or_default().key_locations;
        if let (Some(reported), Some(last)) = (blocks.last_mut(), last) {
            *reported = last;
        }
        let mut key_args = KeyArgs {
            volume_name: visible.volume_name,
            bucket_name: visible.bucket_name,
            key_name: visible.key_name,
            data_size: Some(key::length_of(&blocks)),
            r#type: Some(visible.r#type),
            factor: visible.factor,
            ec_replication_config: visible.ec_replication_config,
            modification_time: Some(visible.modification_time),
            key_locations: blocks,
            expected_data_generation: visible.update_id,
            ..KeyArgs::default()
        };
        key::strip_pipelines_and_tokens(&mut key_args);
        let recovery = open_file::is_recovering(&open).then_some(true);
        CommitKeyRequest { key_args, client_id, recovery, ..CommitKeyRequest::default() }
    }
}

/// Finds hsynced files whose open key was last modified at or before `before` (ms since 1970): at
/// most `limit` in flat buckets, and `limit` in FSO buckets. A displaced version is due at once, since its writer cannot close it.
///
/// # Errors
/// The store failed.
pub fn expired(
    ns: &Namespace<'_>,
    before: u64,
    limit: usize,
) -> Result<Vec<ExpiredLease>, DbError> {
    let mut expired = Vec::new();
    for is_tree in [false, true] {
        let full = expired.len().saturating_add(limit);
        each_open_key(ns, is_tree, b"/", |open @ OpenKey { row, info, .. }| {
            let is_due = match open_file::is_displaced(info) {
                true => !is_tree,
                false => info.modification_time <= before && Holder::of(info).is_none(),
            };
            if is_due && is_hsynced(row, info) {
                expired.extend(lease_of(ns, &open)?);
            }
            Ok(expired.len() < full)
        })?;
    }
    Ok(expired)
}

/// Visits the open keys below a prefix for as long as `visit` returns true.
pub(crate) fn each_open_key(
    ns: &Namespace<'_>,
    is_tree: bool,
    prefix: &[u8],
    mut visit: impl FnMut(OpenKey<'_>) -> Result<bool, DbError>,
) -> Result<(), DbError> {
    let table = if is_tree { &tables::OPEN_FILE } else { &tables::OPEN_KEY };
    let mut last = Ok(true);
    each_row(ns, table, prefix, b"", |row, info| {
        last = visit(OpenKey { is_tree, row: &row, info: &info });
        if matches!(last, Ok(true)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    last.map(drop)
}

/// The lease of an hsynced open key; `None` if nothing is left to close.
fn lease_of(ns: &Namespace<'_>, open: &OpenKey<'_>) -> Result<Option<ExpiredLease>, DbError> {
    let Some(visible) = open.unclosed(ns)? else { return Ok(None) };
    let key_name = match current_name(ns, &visible, &open.info.key_name) {
        Ok(Some(name)) => name,
        Ok(None) | Err(Failure::Rejected(_)) => return Ok(None),
        Err(Failure::Store(error)) => return Err(error),
    };
    Ok(Some(ExpiredLease { visible: KeyInfo { key_name, ..visible }, open: open.info.clone() }))
}

/// The full name of a file that was opened as `opened_as`; `None` if a directory above it is deleted.
pub(crate) fn current_name(
    ns: &Namespace<'_>,
    file: &KeyInfo,
    opened_as: &str,
) -> Result<Option<String>, Failure> {
    let bucket = ns.bucket(&file.volume_name, &file.bucket_name)?;
    if !bucket.layout.is_tree()
        || matches!(bucket.walk(ns, opened_as, false)?.leaf,
            Leaf::File(found) if found.parent_id == file.parent_id)
    {
        return Ok(Some(opened_as.to_owned()));
    }
    // An ancestor was renamed. No table maps object ids to names, so the directories are scanned.
    let directories = tables::bucket_tree(bucket.volume_id, bucket.id());
    let (mut name, mut parent) = (names::leaf(&file.key_name).to_owned(), file.parent_id());
    let mut seen = Vec::new();
    while parent != bucket.id() {
        let mut found = None;
        each_row(ns, &tables::DIRECTORY, &directories, b"", |_, directory: DirectoryInfo| {
            found = Some(directory).filter(|directory| directory.object_id == parent);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let Some(directory) = found.filter(|_| !seen.contains(&parent)) else { return Ok(None) };
        seen.push(parent);
        (name, parent) = (format!("{}/{name}", directory.name), directory.parent_id);
    }
    Ok(Some(name))
}

/// Records in its open key that an hsynced key is being deleted or overwritten.
///
/// # Errors
/// The store failed.
pub fn mark_writer(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    visible: &KeyInfo,
    event: Event,
    at: At,
) -> Result<(), DbError> {
    if let Some((row, mut open)) = open_half(ns, bucket, visible)? {
        open_file::record(&mut open, event, 0);
        open.update_id = Some(at.index);
        if crate::rules::snapshots::state_of(ns, bucket)?.is_some() {
            // A restore may give these blocks to a key again, and the expiry of this open key would
            // then delete them.
            key::remove_shared_blocks(&mut open, visible);
        }
        ns.put(bucket.layout.open_keys(), row, &open);
    }
    Ok(())
}
