//! `CompleteMultiPartUpload`: the named parts become a key.

use std::collections::HashSet;

use md5::{Digest, Md5};
use om_proto::s3::{CHECKSUM, SOURCE_GENERATION};
use om_proto::{
    KeyArgs, KeyInfo, KeyLocation, MultipartUploadCompleteRequest, MultipartUploadCompleteResponse,
    Part, PartKeyInfo, Status,
};

use crate::FeatureLevel;
use crate::command::key::{check_etag, open};
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::layout::{Bucket, Leaf, Versioning, Walk};
use crate::namespace::{At, Namespace};
use crate::rows::key::{self, location_list};
use crate::rows::{attributes, tables};
use crate::rules::inheritance::{self, NewFile};
use crate::rules::key_table::{self, NewKey, Origin};
use crate::rules::object_model::{self, ObjectOperation, Writer};
use crate::rules::quota::{self, Amount};
use crate::rules::{implicit_directories, parts, rights};

/// The minimum size in bytes of every part except the last (`OzoneConsts.OM_MULTIPART_MIN_SIZE`).
const PART_BYTES_MIN: u64 = 5 << 20;

impl Write for MultipartUploadCompleteRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let bucket = super::prepare(&mut self.key_args, ns, caller)?;
        check_public_access(ns, &bucket, &self.key_args)?;
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let mut args = self.key_args;
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let walk = walk(tx, &bucket, &args)?;
        let failure = ErrorBuilder { args: &args.clone() };
        let upload_id = args.multipart_upload_id.clone().unwrap_or_default();
        let upload_row = super::row_of(&bucket, &args.key_name, &upload_id);
        let Some(mut upload) = tx.ns.get(&tables::MULTIPART_INFO, &upload_row)? else {
            return Err(failure.of(Status::NoSuchMultipartUploadError, "").into());
        };
        let existing = match &walk.leaf {
            Leaf::File(existing) => Some(existing.clone()),
            Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => None,
        };
        open::check_generation(&args, existing.as_ref())?;
        check_etag(args.expected_e_tag.as_deref(), existing.as_ref())?;
        // A rejection below discards this edit.
        let parts = parts::remove_upload(tx.ns, upload_row, &mut upload)?;
        let (size, blocks) = failure.check_parts(&self.parts_list, &parts)?;
        if tx.ns.has_level(FeatureLevel::INTEGRITY) && key::length_of(&blocks) != size {
            let why = ". The blocks of a part do not add up to its size; upload the parts again.";
            return Err(failure.of(Status::InvalidPart, why).into());
        }
        if tx.ns.has_level(FeatureLevel::ACCOUNT)
            && bucket.layout.is_tree()
            && existing.as_ref().is_some_and(|key| has_outdated_copy(&self.parts_list, &parts, key))
        {
            let why =
                ". The key has changed since a part was copied from it; copy the parts again.";
            return Err(failure.of(Status::InvalidPart, why).into());
        }
        let open_row = super::open_row(&bucket, &args.key_name, &upload);
        let Some(open) = tx.ns.get(bucket.layout.open_keys(), &open_row)? else {
            return Err(failure.of(Status::NoSuchMultipartUploadError, "").into());
        };
        let adds_name = bucket.info.is_version_enabled || bucket.versioning == Versioning::On;
        if existing.is_none() || adds_name {
            let names = 1 + made_on_the_way(&bucket, &walk) as i64;
            let more = Amount { names, ..Amount::default() };
            quota::check(tx.ns, &bucket.info, more, Amount::default())?;
        }

        put_folders(tx, &bucket, &walk, &args)?;
        let hash = hash(&self.parts_list, &parts);
        args.data_size = Some(size);
        let last = parts.last().map(|part| &part.part_key_info);
        let operation = replacing(existing.as_ref(), &open, &mut args, &bucket, tx);
        let writer = Writer {
            owner: Some(object_model::new_owner(&args, tx).unwrap_or_default()),
            acls: open.acls.clone(),
            object_id: open.object_id.filter(|_| object_model::is_new_version(&bucket, tx)),
        };
        let previous = existing.clone().map(|key| with_new_list(key, &bucket, tx.ns));
        let mut done = completed(previous, open, &args, last, blocks, tx.at);
        if let Some(operation) = operation {
            operation.renew(&bucket, &mut done, writer);
        }
        if tx.ns.has_object_model() {
            done.metadata.retain(|pair| pair.key != om_proto::s3::INITIATOR);
        }
        key::set_metadata(&mut done, super::ETAG, &hash);
        for pair in args.metadata.iter().filter(|pair| pair.key.starts_with(CHECKSUM)) {
            key::set_metadata(&mut done, &pair.key, pair.value.as_deref().unwrap_or_default());
        }
        done.parent_id = Some(walk.parent_id(tx.at));
        let file = NewFile { name: &args.key_name, directory: walk.known_parent, umask: None };
        inheritance::complete_file(tx, &bucket, file, &mut done, existing.as_ref())?;
        let name = args.key_name.as_str();
        let named = self.parts_list.iter().filter_map(|it| parts::in_list(&parts, it.part_number));
        let part_bytes = named.map(|part| key::replicated_size(&part.part_key_info)).sum();
        discard_unnamed(tx.ns, &bucket, (name, &upload_id), &self.parts_list, parts, tx.at)?;
        tx.ns.remove(bucket.layout.open_keys(), open_row);
        let (row, origin) =
            (walk.row(&bucket, tx.at), Origin::Upload { id: &upload.upload_id, part_bytes });
        let when = (done.modification_time, tx.at);
        let new = NewKey { name, row, key: done, existing, origin, unused: None };
        let version_id = key_table::put_key(tx.ns, &bucket, new, when)?;
        tx.reply.complete_multi_part_upload_response =
            Some(Box::new(MultipartUploadCompleteResponse {
                volume: Some(args.volume_name),
                bucket: Some(args.bucket_name),
                key: Some(args.key_name),
                hash: Some(hash),
                version_id,
            }));
        Ok(())
    }
}

/// Whether a named part is a copy of an earlier state of the file that the upload replaces. The completion would then undo an append.
fn has_outdated_copy(named: &[Part], parts: &[PartKeyInfo], file: &KeyInfo) -> bool {
    let named = named.iter().filter_map(|it| parts::in_list(parts, it.part_number));
    named
        .filter_map(|part| key::metadata(&part.part_key_info, SOURCE_GENERATION))
        .any(|generation| generation.parse().ok() != file.update_id)
}

/// Rejects an upload whose S3 ACL Block Public Access has come to deny since it began. Apply reports a missing upload.
fn check_public_access(ns: &Namespace<'_>, bucket: &Bucket, args: &KeyArgs) -> Result<(), Failure> {
    if attributes::get(&bucket.info.metadata, s3_authz::PUBLIC_ACCESS_BLOCK).is_none() {
        return Ok(());
    }
    let row = super::row_of(bucket, &args.key_name, args.multipart_upload_id());
    let Some(upload) = ns.get(&tables::MULTIPART_INFO, &row)? else { return Ok(()) };
    let open_row = super::open_row(bucket, &args.key_name, &upload);
    let open = ns.get(bucket.layout.open_keys(), &open_row)?;
    if open.is_some_and(|open| rights::blocks_acl_of(bucket, &open)) {
        let why = ". It has a public ACL, which Block Public Access denies on this bucket.";
        return Err(ErrorBuilder { args }.of(Status::PermissionDenied, why).into());
    }
    Ok(())
}

/// Determines how the upload overwrites an existing key, and sets the owner. The owner is the
/// upload's initiator, except where Ozone's API names one for a new key at completion.
fn replacing(
    existing: Option<&KeyInfo>,
    open: &KeyInfo,
    args: &mut KeyArgs,
    bucket: &Bucket,
    tx: &Transaction<'_, '_>,
) -> Option<ObjectOperation> {
    let is_of_initiator = tx.is_s3 || (existing.is_some() && args.owner_name().is_empty());
    if tx.ns.has_object_model() && is_of_initiator && !open.owner_name().is_empty() {
        args.owner_name.clone_from(&open.owner_name);
    }
    // The precondition has been checked. It is cleared so that the completion does not count as a
    // rewrite.
    args.expected_data_generation = None;
    existing.map(|existing| ObjectOperation::replacing(existing, args, bucket, tx))
}

fn walk(tx: &mut Transaction<'_, '_>, bucket: &Bucket, args: &KeyArgs) -> Result<Walk, Failure> {
    let walk = implicit_directories::walk_to_new_key(
        tx,
        bucket,
        &args.key_name,
        args.modification_time(),
    )?;
    walk.check_depth()?;
    let is_file = matches!(walk.leaf, Leaf::File(_));
    if is_file && !bucket.has_marker(tx.ns, &args.key_name)? {
        return Ok(walk);
    }
    match &walk.leaf {
        Leaf::Folder(_) | Leaf::File(_) if bucket.layout.normalizes() => Err(Failure::new(
            Status::NotAFile,
            format!(
                "Can not {} file: {} as there is already directory in the given path",
                if bucket.layout.is_tree() { "create" } else { "Complete MPU for" },
                args.key_name
            ),
        )),
        Leaf::BelowFile(_) if bucket.layout.is_tree() => Err(Failure::new(
            Status::NotAFile,
            format!(
                "Can not create file: {} as there is already file in the given path",
                args.key_name
            ),
        )),
        _ => Ok(walk),
    }
}

/// The number of FSO parent directories that were deleted since the upload began and must be
/// recreated.
fn made_on_the_way(bucket: &Bucket, walk: &Walk) -> usize {
    if bucket.layout.is_tree() { walk.missing.len() } else { 0 }
}

fn put_folders(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    walk: &Walk,
    args: &KeyArgs,
) -> Result<(), Failure> {
    if made_on_the_way(bucket, walk) > 0 {
        let metadata = implicit_directories::mark(tx, bucket);
        walk.put_missing(tx.ns, bucket, tx.user, args, &metadata, tx.at)?;
    }
    Ok(())
}

/// Adds an empty block list in a bucket with `isVersionEnabled`, where overwritten blocks stay
/// listed until the key is deleted.
fn with_new_list(mut key: KeyInfo, bucket: &Bucket, ns: &Namespace<'_>) -> KeyInfo {
    if bucket.info.is_version_enabled && bucket.versioning == Versioning::Off {
        let version = key.key_location_list.last().map_or(0, |last| last.version() + 1);
        key.key_location_list.push(location_list(version, Vec::new()));
        key.latest_version = Some(version);
    } else if ns.has_level(FeatureLevel::INTEGRITY) {
        // Lists from a time with `isVersionEnabled` go with the replaced key.
        (key.key_location_list, key.latest_version) = (Vec::new(), Some(0));
    }
    key
}

/// Builds the completed key, either as a new key or as the existing one with the upload's data.
fn completed(
    existing: Option<KeyInfo>,
    open: KeyInfo,
    args: &KeyArgs,
    last_part: Option<&KeyInfo>,
    blocks: Vec<KeyLocation>,
    at: At,
) -> KeyInfo {
    let now = args.modification_time.unwrap_or(0);
    let size = args.data_size.unwrap_or(0);
    let Some(mut key) = existing else {
        let mut list = location_list(0, blocks);
        list.is_multipart_key = Some(true);
        let stored = last_part.unwrap_or(&open);
        return KeyInfo {
            r#type: stored.r#type,
            factor: stored.factor,
            ec_replication_config: stored.ec_replication_config.clone(),
            creation_time: now,
            modification_time: now,
            data_size: size,
            key_location_list: vec![list],
            latest_version: Some(0),
            owner_name: Some(args.owner_name.clone().unwrap_or_default()),
            update_id: Some(at.index),
            ..open
        };
    };
    if key.key_location_list.is_empty() {
        key.key_location_list.push(location_list(0, Vec::new()));
    }
    if let Some(latest) = key.key_location_list.last_mut() {
        let version = Some(latest.version());
        let of_version = |block| KeyLocation { create_version: version, ..block };
        latest.key_locations = blocks.into_iter().map(of_version).collect();
        latest.is_multipart_key = Some(true);
    }
    KeyInfo {
        r#type: open.r#type,
        factor: open.factor,
        ec_replication_config: open.ec_replication_config,
        modification_time: now,
        data_size: size,
        metadata: open.metadata,
        tags: open.tags,
        file_encryption_info: open.file_encryption_info.or(key.file_encryption_info),
        update_id: Some(at.index),
        ..key
    }
}

/// Discards the parts that the completion does not name.
fn discard_unnamed(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    (name, upload_id): (&str, &str),
    named: &[Part],
    parts: Vec<PartKeyInfo>,
    at: At,
) -> Result<(), Failure> {
    let named: HashSet<u32> = named.iter().map(|part| part.part_number).collect();
    for part in parts.into_iter().filter(|part| !named.contains(&part.part_number)) {
        if !key::is_empty(&part.part_key_info) {
            super::give_up(ns, bucket, name, upload_id, part.part_key_info, at)?;
        }
    }
    Ok(())
}

/// The multipart ETag as S3 clients compute it: the MD5 of the binary MD5s of the named parts,
/// followed by the part count. A part whose ETag is not an MD5 contributes the text of its ETag, or
/// of its name.
fn hash(named: &[Part], known: &[PartKeyInfo]) -> String {
    let mut digest = Md5::new();
    for part in named {
        let Some(known) = parts::in_list(known, part.part_number) else { continue };
        let etag = super::etag(&known.part_key_info).unwrap_or(&known.part_name);
        match md5_of(etag) {
            Some(md5) => digest.update(md5),
            None => digest.update(etag),
        }
    }
    let hex = hex::encode(digest.finalize());
    format!("{hex}-{}", named.len())
}

/// The bytes of an ETag that is an MD5, in quotes or not.
fn md5_of(etag: &str) -> Option<[u8; 16]> {
    let digits = etag.trim_matches('"').as_bytes();
    let mut md5 = [0; 16];
    if digits.len() != 2 * md5.len() {
        return None;
    }
    for (byte, pair) in md5.iter_mut().zip(digits.chunks_exact(2)) {
        let digit = |at: usize| char::from(pair[at]).to_digit(16);
        *byte = (digit(0)? << 4 | digit(1)?) as u8;
    }
    Some(md5)
}

/// Builds the errors of a completion, with Java Ozone's messages.
struct ErrorBuilder<'a> {
    args: &'a KeyArgs,
}

impl ErrorBuilder<'_> {
    fn of(&self, status: Status, why: &str) -> OmError {
        let KeyArgs { volume_name, bucket_name, key_name, .. } = self.args;
        OmError::new(
            status,
            format!(
                "Complete Multipart Upload Failed: volume: {volume_name} bucket: {bucket_name} key: \
                 {key_name}{why}"
            ),
        )
    }

    /// Validates the requested parts against the uploaded ones. Returns the size and blocks of the
    /// key.
    fn check_parts(
        &self,
        wanted: &[Part],
        known: &[PartKeyInfo],
    ) -> Result<(u64, Vec<KeyLocation>), OmError> {
        if wanted.is_empty() {
            return Err(self.of(Status::InvalidRequest, " because of empty part list"));
        }
        if known.is_empty() {
            return Err(self.of(Status::InvalidPart, ""));
        }
        if wanted.windows(2).any(|pair| pair[0].part_number >= pair[1].part_number) {
            let why = " because parts are in Invalid order.";
            return Err(self.of(Status::InvalidPartOrder, why));
        }
        let by_etag = wanted.iter().all(|part| part.e_tag.is_some());
        let (mut size, mut blocks) = (0, Vec::new());
        for (position, part) in wanted.iter().enumerate() {
            let stored = self.find(part, known, by_etag)?;
            if position + 1 != wanted.len() && stored.data_size < PART_BYTES_MIN {
                return Err(self.of(Status::EntityTooSmall, ". Entity too small."));
            }
            size += stored.data_size;
            let list = stored.key_location_list.first().map(|list| list.key_locations.as_slice());
            blocks.extend(list.unwrap_or_default().iter().map(|block| {
                let mut block = block.clone();
                key::compact(&mut block);
                block.part_number = Some(part.part_number.cast_signed());
                block
            }));
        }
        Ok((size, blocks))
    }

    fn find<'a>(
        &self,
        part: &Part,
        known: &'a [PartKeyInfo],
        by_etag: bool,
    ) -> Result<&'a KeyInfo, OmError> {
        let found = parts::in_list(known, part.part_number);
        let (asked, stored) = if by_etag {
            let asked = part.e_tag.as_deref().unwrap_or_default();
            (asked, found.and_then(|found| super::etag(&found.part_key_info)))
        } else {
            (part.part_name.as_str(), found.map(|found| found.part_name.as_str()))
        };
        match found {
            Some(found) if stored == Some(asked) || (by_etag && found.part_name == asked) => {
                Ok(&found.part_key_info)
            }
            _ => Err(self.of(
                Status::InvalidPart,
                &format!(
                    ". Provided Part info is {{ {asked}, {}}}, whereas OM has eTag {}",
                    part.part_number,
                    stored.unwrap_or("null")
                ),
            )),
        }
    }
}
