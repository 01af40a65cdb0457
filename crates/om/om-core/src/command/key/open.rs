//! Opening a key or file for writing: what `CreateKey` and `CreateFile` have in common.

use crate::rules::lease;
use hdds_types::ReplicationConfig;
use om_proto::inode::property;
use om_proto::open_file;
use om_proto::s3::Property;
use om_proto::{BucketInfo, KeyArgs, KeyInfo, KeyLocation, Status};

use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, multipart};
use crate::error::{Failure, OmError};
use crate::namespace::layout::{Bucket, Leaf, Versioning, Walk};
use crate::namespace::{At, Namespace, uploads};
use crate::rows::key::{self, location_list};
use crate::rows::{attributes, names, replication, tables};
use crate::rules::object_model::{self, ObjectOperation, Writer};
use crate::rules::quota::{self, Amount};
use crate::rules::{
    Rules, encryption, implicit_directories, operation, server_side_encryption, versions,
};

/// The value of `expectedDataGeneration` that requires the key not to exist.
pub(crate) const MUST_BE_ABSENT: u64 = 0;

/// Validates and completes the arguments of a new key. Returns the blocks to allocate for its size,
/// or `blocks_min` if the size is unknown.
pub(crate) fn prepare(
    args: &mut KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    blocks_min: u64,
) -> Result<Option<BlocksWanted>, Failure> {
    names::check_not_snapshot(&args.key_name, "create")?;
    // Java Ozone would store a key with an empty name in a row that can be neither listed nor
    // deleted.
    if args.key_name.is_empty() {
        return Err(Failure::new(Status::InvalidKeyName, "Invalid KeyPath, empty keyName"));
    }
    if caller.rules.key_characters_checked {
        names::check_key_characters(&args.key_name)?;
    }
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    // A lower level would store the file without a mode.
    if attributes::is_enforced(&bucket.info) {
        let name = "Writing to a bucket that enforces permissions";
        operation::check_level(ns, FeatureLevel::INTEGRITY, name)?;
    }
    args.key_name = bucket.new_key_name(&args.key_name)?;
    names::check_not_snapshot(&args.key_name, "create")?;
    versions::check_name(&bucket, &args.key_name)?;
    super::stamp(args, &bucket, caller);
    super::stamp_new(args, caller);
    // A client that copies an open file also copies its lease metadata, which must not apply to the
    // copy.
    args.metadata.retain(|pair| !open_file::is_mark(&pair.key));
    if caller.rules.hsync && args.expected_data_generation.is_some_and(|of| of != MUST_BE_ABSENT) {
        check_rewritable(ns, &bucket, &args.key_name)?;
    }
    args.part_iv = None;
    if args.is_multipart_key.unwrap_or(false) {
        if args.multipart_number.unwrap_or(0) == 0 {
            let message = "PartNumber Should be greater than zero";
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        server_side_encryption::check_part(args, &bucket, ns)?;
        encryption::share_with_part(args, &bucket, ns, caller)?;
        return blocks_of_part(args, &bucket, ns, caller.rules);
    }
    server_side_encryption::check_write(&bucket, &args.key_name, &args.metadata)?;
    let replication = replication::of_new_key(args, &bucket.info, ns.agreed)?;
    if args.data_size.is_none_or(|size| size.cast_signed() <= 0) {
        args.data_size = Some(blocks_min * ns.agreed.block_bytes);
    }
    Ok(blocks_for(args.data_size.unwrap_or(0), replication, caller.rules))
}

/// Ozonide's client gets the blocks of a part with its open key, which saves it a request. Java's gets none, as from Java Ozone.
fn blocks_of_part(
    args: &KeyArgs,
    bucket: &Bucket,
    ns: &Namespace<'_>,
    rules: &Rules,
) -> Result<Option<BlocksWanted>, Failure> {
    let Some(id) = args.multipart_upload_id.as_deref().filter(|_| args.tell_upload()) else {
        return Ok(None);
    };
    match uploads::open_key(ns, bucket, &args.key_name, id) {
        Ok(upload) => Ok(blocks_for(args.data_size(), replication::of_stored(&upload), rules)),
        // Whether the upload exists is decided when the request is applied.
        Err(Failure::Rejected(_)) => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Rejects the rewrite of a file that is open for writing. An hsync within a block does not change
/// the generation, so the rewrite would lose data synced meanwhile.
fn check_rewritable(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<(), Failure> {
    let Leaf::File(file) = bucket.walk(ns, name, false)?.leaf else { return Ok(()) };
    if lease::open_half(ns, bucket, &file)?.is_none_or(|(_, open)| open_file::is_displaced(&open)) {
        return Ok(());
    }
    let message = format!("Failed to rewrite key {name}: it is open for writing");
    Err(Failure::new(Status::InvalidRequest, message))
}

fn blocks_for(bytes: u64, replication: ReplicationConfig, rules: &Rules) -> Option<BlocksWanted> {
    let data_units = match replication {
        ReplicationConfig::Ec(ec) => u64::from(ec.data),
        ReplicationConfig::Ratis(_) | ReplicationConfig::StandAlone(_) => 1,
    };
    let blocks = bytes.div_ceil(rules.agreed.block_bytes.max(1) * data_units);
    let count = blocks.min(rules.preallocated_blocks_max) as usize;
    (count > 0).then(|| BlocksWanted { count, replication, exclude: Default::default() })
}

/// The quota usage that is freed when the key at this leaf is overwritten.
pub(crate) fn replaced(bucket: &Bucket, leaf: &Leaf) -> Amount {
    match leaf {
        Leaf::File(key)
            if !bucket.info.is_version_enabled && bucket.versioning != Versioning::On =>
        {
            Amount { bytes: key::replicated_blocks(key).cast_signed(), names: 1 }
        }
        _ => Amount::default(),
    }
}

/// Writes the open key and its missing parent directories, and returns the key with pipelines.
/// Blocks are larger than most keys, so the quota is checked for the `expected_bytes` that the
/// client announces, if any. The commit checks the actual size.
pub(crate) fn apply(
    mut args: KeyArgs,
    expected_bytes: u64,
    client: u64,
    bucket: &Bucket,
    walk: Walk,
    tx: &mut Transaction<'_, '_>,
) -> Result<KeyInfo, Failure> {
    walk.check_depth()?;
    let existing = match &walk.leaf {
        Leaf::File(key) => Some(key),
        Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => None,
    };
    check_expectations(&args, existing)?;
    let operation =
        existing.map(|existing| ObjectOperation::replacing(existing, &args, bucket, tx));
    let owner = operation.and_then(|_| object_model::new_owner(&args, tx));
    let is_new_version = object_model::is_new_version(bucket, tx);
    let parent_metadata =
        if walk.missing.is_empty() { Vec::new() } else { implicit_directories::mark(tx, bucket) };
    let (at, user, ns) = (tx.at, tx.user, &mut *tx.ns);
    // An expected ETag becomes an expected generation.
    if args.expected_e_tag.take().is_some() && args.expected_data_generation.is_none() {
        args.expected_data_generation = existing.and_then(|existing| existing.update_id);
    }
    let is_part = args.is_multipart_key.unwrap_or(false);
    let mut freed = replaced(bucket, &walk.leaf);
    let replication = if is_part {
        let upload_id = args.multipart_upload_id.as_deref().unwrap_or("");
        let (open, upload) = uploads::open_upload(ns, bucket, &args.key_name, upload_id)?;
        // A part frees only the part that it replaces; the key is replaced when the upload
        // completes.
        freed.bytes = multipart::replaced_size(ns, bucket, &args, &upload)?;
        replication::of_stored(&open)
    } else {
        replication::of_key(&args, &bucket.info, ns.agreed)?
    };
    let more = Amount {
        bytes: replication.replicated_size(expected_bytes).cast_signed(),
        names: walk.missing.len() as i64 + 1,
    };
    quota::check(ns, &bucket.info, more, freed)?;
    check_encrypted(&bucket.info, &args)?;

    if !walk.missing.is_empty() {
        walk.put_missing(ns, bucket, user, &args, &parent_metadata, at)?;
    }
    let row = tables::with_id(&walk.row(bucket, at), client);
    let (object_id, parent_id) = (walk.object_id(bucket, at), walk.parent_id(at));
    // A part inherits nothing from the key that its upload will replace.
    let operation = operation.filter(|_| !is_part);
    let acls = match operation {
        Some(operation) if operation.keeps(Property::OzoneAcl) => Vec::new(),
        _ => object_model::new_acls(ns, bucket, &walk, user, &args)?,
    };
    let (mut key, blocks) = match (walk.leaf, operation) {
        (Leaf::File(existing), Some(operation)) => {
            let object_id = is_new_version.then_some(object_id);
            let writer = Writer { owner, acls, object_id };
            overwriting(existing, args, (operation, writer), bucket, at)
        }
        _ => {
            let (mut key, blocks) = new_key(args, acls, at);
            key.object_id = Some(object_id);
            key.parent_id = Some(parent_id);
            (key, blocks)
        }
    };
    replication::write_to(replication, &mut key);
    append(&mut key, blocks);
    let located = take_pipelines(&mut key);
    ns.put_new(bucket.layout.open_keys(), row, &key);
    put_pipelines(&mut key, located);
    Ok(key)
}

pub(crate) fn new_key(
    args: KeyArgs,
    acls: Vec<om_proto::OzoneAclInfo>,
    at: At,
) -> (KeyInfo, Vec<KeyLocation>) {
    let now = args.modification_time.unwrap_or(0);
    let key = KeyInfo {
        volume_name: args.volume_name,
        bucket_name: args.bucket_name,
        key_name: args.key_name,
        data_size: args.data_size.unwrap_or(0),
        key_location_list: vec![location_list(0, Vec::new())],
        creation_time: now,
        modification_time: now,
        latest_version: Some(0),
        metadata: args.metadata,
        file_encryption_info: args.file_encryption_info,
        part_iv: args.part_iv,
        acls,
        update_id: Some(at.index),
        is_file: Some(true),
        owner_name: args.owner_name,
        tags: args.tags,
        expected_data_generation: args.expected_data_generation,
        ..KeyInfo::default()
    };
    (key, args.key_locations)
}

/// Builds the open key that overwrites an existing key, with the properties that the operation
/// keeps.
fn overwriting(
    existing: KeyInfo,
    args: KeyArgs,
    (operation, writer): (ObjectOperation, Writer),
    bucket: &Bucket,
    at: At,
) -> (KeyInfo, Vec<KeyLocation>) {
    let mut data_size = args.data_size.unwrap_or(0);
    let mut versions = Vec::new();
    let mut version = 0;
    if bucket.info.is_version_enabled {
        data_size += existing.data_size;
        versions = existing.key_location_list;
        version = versions.last().map_or(0, |last| last.version.unwrap_or(0) + 1);
    }
    versions.push(location_list(version, Vec::new()));
    // The client of Java Ozone rewrites a key without its tags.
    let keeps_tags = operation.keeps(Property::Tags) && args.tags.is_empty();
    let is_kept = |name: &str| {
        operation == ObjectOperation::Rewrite
            && property::is_reserved(name)
            && !open_file::is_mark(name)
            && name != property::GROWTH
    };
    let attributes = existing.metadata.into_iter().filter(|pair| is_kept(&pair.key));
    let mut key = KeyInfo {
        data_size,
        key_location_list: versions,
        latest_version: Some(version),
        modification_time: args.modification_time.unwrap_or(0),
        metadata: args.metadata.into_iter().chain(attributes).collect(),
        update_id: Some(at.index),
        tags: if keeps_tags { existing.tags } else { args.tags },
        file_encryption_info: args.file_encryption_info,
        part_iv: args.part_iv,
        expected_data_generation: args.expected_data_generation,
        ..existing
    };
    operation.renew(bucket, &mut key, writer);
    (key, args.key_locations)
}

/// Adds blocks to the latest version.
pub(crate) fn append(key: &mut KeyInfo, blocks: Vec<KeyLocation>) {
    if key.key_location_list.is_empty() {
        key.key_location_list.push(location_list(0, Vec::new()));
    }
    let Some(latest) = key.key_location_list.last_mut() else { return };
    let version = latest.version.unwrap_or(0);
    latest.key_locations.extend(blocks.into_iter().map(|mut block| {
        let (pipeline, token) = (block.pipeline.take(), block.token.take());
        block.create_version = Some(version);
        key::compact(&mut block);
        KeyLocation { pipeline, token, ..block }
    }));
}

type Located = (Option<hdds_proto::hdds::Pipeline>, Option<hdds_proto::common::TokenProto>);

/// Removes and returns the pipelines and tokens of a key's latest blocks, which rows do not store.
pub(crate) fn take_pipelines(key: &mut KeyInfo) -> Vec<Located> {
    let Some(latest) = key.key_location_list.last_mut() else { return Vec::new() };
    latest
        .key_locations
        .iter_mut()
        .map(|block| (block.pipeline.take(), block.token.take()))
        .collect()
}

pub(crate) fn put_pipelines(key: &mut KeyInfo, located: Vec<Located>) {
    let Some(latest) = key.key_location_list.last_mut() else { return };
    for (block, (pipeline, token)) in latest.key_locations.iter_mut().zip(located) {
        block.pipeline = pipeline;
        block.token = token;
    }
}

/// Rejects an unencrypted key in an encrypted bucket, as after the key provider was removed from
/// the configuration (`validateEncryptionKeyInfo`).
pub(crate) fn check_encrypted(bucket: &BucketInfo, args: &KeyArgs) -> Result<(), OmError> {
    if bucket.beinfo.is_none() || args.file_encryption_info.is_some() {
        return Ok(());
    }
    let message = format!(
        "Attempting to create unencrypted file {} in encrypted bucket {}",
        args.key_name, args.bucket_name
    );
    Err(OmError::new(Status::InvalidRequest, message))
}

/// Checks the preconditions of a conditional write: the expected generation and ETag.
pub(crate) fn check_expectations(
    args: &KeyArgs,
    existing: Option<&KeyInfo>,
) -> Result<(), OmError> {
    check_generation(args, existing)?;
    super::check_etag(args.expected_e_tag.as_deref(), existing)
}

/// Checks that the existing key has the generation that the client expects.
pub(crate) fn check_generation(args: &KeyArgs, existing: Option<&KeyInfo>) -> Result<(), OmError> {
    match (args.expected_data_generation, existing) {
        (None, _) | (Some(MUST_BE_ABSENT), None) => Ok(()),
        (Some(MUST_BE_ABSENT), Some(_)) => {
            Err(OmError::new(Status::KeyAlreadyExists, "Key already exists"))
        }
        (Some(_), None) => {
            Err(OmError::new(Status::KeyNotFound, "Key not found during expected rewrite"))
        }
        (Some(generation), Some(existing)) if existing.update_id == Some(generation) => Ok(()),
        (Some(_), Some(_)) => {
            Err(OmError::new(Status::KeyNotFound, "Generation mismatch during expected rewrite"))
        }
    }
}
