//! Append: reopens a closed file for writing.
//!
//! The file is left as an hsync leaves it: a visible row and an open row with the same blocks and the writer's id. Block
//! allocation, commit, lease recovery and expiry therefore need no special case, in Java Ozone either. New data begins a new block,
//! and the leader [merges](crate::rules::conversion::runs) small ones.

use om_proto::extended::Append;
use om_proto::open_file::{self, Event, Holder};
use om_proto::s3::Property;
use om_proto::{CreateFileResponse, KeyInfo, Status};

use crate::FeatureLevel;
use crate::command::{Caller, Transaction};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf, Versioning};
use crate::rows::{attributes, key, names, tables};
use crate::rules::conversion::runs;
use crate::rules::{epoch, limits, object_model, server_side_encryption};
use om_proto::inode::property;

/// The maximum number of blocks in the result of a concat, and below feature level 6 also for an append.
pub(in crate::command) const BLOCKS_MAX: usize = 10_000;
/// The maximum number of blocks for an append to a file whose small blocks are merged.
const MERGED_BLOCKS_MAX: usize = 100_000;

pub(in crate::command) fn prepare(
    append: &Append,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Append, Failure> {
    if !caller.rules.hsync {
        let message = "Append requires ozone.fs.hsync.enabled and ozone.hbase.enhancements.allowed on the Ozone Managers";
        return Err(Failure::new(Status::NotSupportedOperation, message));
    }
    if append.key.is_empty() {
        return Err(Failure::new(
            Status::NotAFile,
            "Failed to append to the bucket's root: it is a directory",
        ));
    }
    limits::check_key_name(&append.key)?;
    let bucket = ns.resolve(&append.volume, &append.bucket)?;
    let (name, (volume, bucket_name)) = (bucket.new_key_name(&append.key)?, bucket.names());
    names::check_not_snapshot(&name, "create")?;
    server_side_encryption::check_write(&bucket, &name, &[])?;
    // Older members do not check this when they apply.
    if !ns.has_level(FeatureLevel::INTEGRITY)
        && let Leaf::File(file) = bucket.leaf(ns, &name)?
    {
        check_whole(&name, &file)?;
    }
    let mut append = Append::new(volume, bucket_name, &name);
    (append.client_id, append.now) = (caller.unique_id, caller.now);
    Ok(append)
}

pub(in crate::command) fn apply(
    append: &Append,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let (bucket, name) = (tx.ns.bucket(&append.volume, &append.bucket)?, &append.key);
    let walk = bucket.walk(tx.ns, name, true)?;
    let row = walk.row(&bucket, tx.at);
    let mut file = match walk.leaf {
        Leaf::File(file) => file,
        Leaf::Folder(_) => {
            return Err(Failure::new(Status::NotAFile, format!("{name} is a directory")));
        }
        Leaf::Free | Leaf::BelowFile(_) => {
            return Err(Failure::new(Status::FileNotFound, format!("File {name} does not exist")));
        }
    };
    if let Some(reason) = obstacle(tx.ns, &bucket, &file) {
        let message = format!("Failed to append to {name}: {reason}");
        return Err(Failure::new(Status::NotSupportedOperation, message));
    }
    if open_file::writer(&file).is_some() {
        let message = format!("Failed to append to {name}: it is open for writing");
        return Err(Failure::new(Status::KeyUnderLeaseSoftLimitPeriod, message));
    }
    if tx.ns.has_level(FeatureLevel::INTEGRITY) {
        check_whole(name, &file)?;
    }
    if !tx.ns.has_level(FeatureLevel::ACCOUNT) {
        forget_content(&mut file);
        attributes::set(&mut file.metadata, property::GROWTH, None);
    } else if !epoch::has_grown_in_this(tx.ns, &file)? {
        let growth = runs::begin_growth(&file, tx.at.index).to_text();
        attributes::set(&mut file.metadata, property::GROWTH, Some(growth));
    }
    open_file::record(&mut file, Event::Append, append.client_id);
    file.update_id = Some(tx.at.index);
    // The lease expiry counts from the open key's modification time.
    let mut open = KeyInfo { modification_time: append.now, ..file.clone() };
    attributes::hide_xattrs(&mut open);
    tx.ns.put(bucket.layout.open_keys(), tables::with_id(&row, append.client_id), &open);
    names::leaf(name).clone_into(&mut file.key_name);
    tx.ns.put(bucket.layout.keys(), row, &file);
    tx.reply.create_file_response = Some(Box::new(CreateFileResponse {
        open_version: open.latest_version,
        key_info: Some(open),
        id: Some(append.client_id),
    }));
    Ok(())
}

/// Rejects a closed file that lacks blocks. Its writer would commit the sum of the blocks as the size, and so hide the loss.
fn check_whole(name: &str, file: &KeyInfo) -> Result<(), Failure> {
    if open_file::writer(file).is_some() || key::is_whole(file) {
        return Ok(());
    }
    let message = format!("Failed to append to {name}: it is corrupt; run `ozone admin fsck`");
    Err(Failure::new(Status::InvalidRequest, message))
}

/// The reason why a file cannot be appended to, if there is one.
pub(in crate::command) fn obstacle(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    file: &KeyInfo,
) -> Option<String> {
    let limit = if ns.has_level(FeatureLevel::ACCOUNT) { MERGED_BLOCKS_MAX } else { BLOCKS_MAX };
    let is_full = key::blocks(file).count() >= limit;
    // The new bytes would be encrypted with the key stream of those that the truncate has cut off.
    let repeats_key_stream = file.file_encryption_info.is_some()
        && key::metadata(file, property::TRUNCATED).is_some()
        && ns.has_level(FeatureLevel::REVOCATIONS);
    let reason = content_obstacle(bucket, file)
        .or(striping_obstacle(ns, file))
        .or(repeats_key_stream
            .then_some("it is encrypted and was truncated; copy it to a new file"))
        .map(str::to_owned);
    reason.or_else(|| is_full.then(|| format!("it has {limit} blocks; copy it to a new file")))
}

pub(in crate::command) fn striping_obstacle(
    ns: &Namespace<'_>,
    file: &KeyInfo,
) -> Option<&'static str> {
    (file.ec_replication_config.is_some() && !ns.has_level(FeatureLevel::ACCOUNT))
        .then_some("it is erasure-coded")
}

/// The reason why a file's list of blocks cannot be edited, if there is one.
pub(in crate::command) fn content_obstacle(
    bucket: &Bucket,
    file: &KeyInfo,
) -> Option<&'static str> {
    let is_multipart = file.key_location_list.iter().any(|list| list.is_multipart_key());
    let reason = if !bucket.layout.is_tree() {
        "its bucket does not have the layout FILE_SYSTEM_OPTIMIZED"
    } else if bucket.versioning != Versioning::Off || bucket.info.is_version_enabled {
        "its bucket has versioning"
    } else if key::metadata(file, "gdprEnabled") == Some("true") {
        "it is encrypted for GDPR"
    } else if file.metadata.iter().any(|pair| is_of(&pair.key, &[Property::Encryption])) {
        "it has S3 server-side encryption"
    } else if is_multipart && file.file_encryption_info.is_some() {
        "it is an encrypted multipart upload"
    } else if file.key_location_list.len() > 1 || key::blocks(file).any(|block| block.offset != 0) {
        "it shares blocks with another version"
    } else {
        return None;
    };
    Some(reason)
}

fn is_of(name: &str, properties: &[Property]) -> bool {
    Property::of_metadata(name).is_some_and(|property| properties.contains(&property))
}

/// Completes the key that an append commits. The ETag, checksums and parts are removed only if the append has added bytes.
pub(in crate::command) fn settle_content(file: &mut KeyInfo, before: &KeyInfo) {
    let [blocks, old] = [&*file, before].map(|it| it.latest_blocks().iter().map(key::block_of));
    if file.data_size == before.data_size && blocks.eq(old) {
        file.key_location_list.clone_from(&before.key_location_list);
        // The close sets the modification time, from which the ETag may derive.
        if Holder::of(before).is_none_or(|it| it.start == before.data_size) {
            object_model::store_etag(file, before);
        }
    } else {
        forget_content(file);
    }
}

/// Removes what describes the present bytes: the ETag, checksums and the parts of a multipart upload.
pub(in crate::command) fn forget_content(file: &mut KeyInfo) {
    file.metadata.retain(|pair| !is_of(&pair.key, &[Property::Checksums, Property::Parts]));
    file.file_checksum = None;
    for list in &mut file.key_location_list {
        list.is_multipart_key = Some(false);
        list.key_locations.iter_mut().for_each(|block| block.part_number = Some(0));
    }
}
