//! Size limits for requests and for the pages of listings.
//!
//! Only the leader checks them, before it logs a request. Entries that another OM has logged are
//! applied whatever their size, and existing names may exceed the limits.

use hdds_proto::hdds::KeyValue;
use om_proto::limits::{
    ACL_ENTRIES_MAX, BUCKET_CONFIGURATION_BYTES_MAX, BUCKET_NAME_BYTES_MAX, KEY_NAME_BYTES_MAX,
    METADATA_BYTES_MAX, OBJECT_PROPERTIES_BYTES_MAX, PART_NUMBER_MAX, TAG_BYTES_MAX,
    USER_NAME_BYTES_MAX,
};
use om_proto::s3::is_gateway_property;
use om_proto::{KeyArgs, OmRequest, OzoneAclInfo, Status};

use crate::error::OmError;
use crate::namespace::uploads;
use crate::rules::request_type;

/// The largest key or part, 1 PiB. Its size with replicas must fit into a bucket's usage.
const KEY_BYTES_MAX: u64 = 1 << 50;
/// The size in bytes at which a page takes no further row. A client accepts 128 MB
/// (`ipc.maximum.response.length`), and no row is larger than that, since it arrived in a request.
pub const PAGE_BYTES_MAX: usize = 64 << 20;
/// A listing repeats the row that it starts at, as long as it is no larger than this.
pub const REPEATED_START_BYTES_MAX: usize = 1 << 20;
/// The estimated bytes that a block's pipeline adds to a response: three datanodes with their
/// ports.
pub const PIPELINE_BYTES: usize = 1 << 10;
/// The most characters of a rejected name that the error message shows.
const SHOWN_CHARS_MAX: usize = 100;

/// Rejects a request whose names, ACLs, metadata or tags exceed their limits.
///
/// # Errors
/// INVALID_KEY_NAME, INVALID_BUCKET_NAME; INVALID_REQUEST for all else.
pub fn check(request: &OmRequest) -> Result<(), OmError> {
    let r = request;
    let aborted = r.abort_multi_part_upload_request.iter().map(|body| &body.key_args);
    for args in request_type::replicated_keys(r).chain(aborted) {
        uploads::check_id(args.multipart_upload_id())?;
    }
    for args in new_keys(r) {
        check_new_key(args)?;
    }
    let renamed = r.rename_key_request.iter().map(|body| &body.to_key_name);
    let pairs =
        r.rename_keys_request.iter().flat_map(|body| &body.rename_keys_args.rename_keys_map);
    for name in renamed.chain(pairs.map(|pair| &pair.to_key_name)) {
        check_key_name(name)?;
    }
    if let Some(body) = &r.commit_key_request {
        check_commit(&body.key_args)?;
    }
    if let Some(body) = &r.commit_multi_part_upload_request {
        check_commit(&body.key_args)?;
    }
    if let Some(body) = &r.put_object_tagging_request {
        check_pairs("tags", &body.key_args.tags, TAG_BYTES_MAX)?;
    }
    if let Some(body) = &r.set_key_properties_request {
        check_pairs("tags", &body.key_args.tags, TAG_BYTES_MAX)?;
    }
    if let Some(body) = &r.create_volume_request {
        let info = &body.volume_info;
        check_user(&info.owner_name)?;
        check_user(&info.admin_name)?;
        check_acls(&info.volume_acls)?;
        check_pairs("metadata", &info.metadata, METADATA_BYTES_MAX)?;
    }
    if let Some(body) = &r.create_bucket_request {
        let info = &body.bucket_info;
        check_text(
            Status::InvalidBucketName,
            "bucket name",
            &info.bucket_name,
            BUCKET_NAME_BYTES_MAX,
        )?;
        check_user(info.owner())?;
        check_acls(&info.acls)?;
        check_bucket_metadata(&info.metadata)?;
    }
    if let Some(body) = &r.set_volume_property_request {
        check_user(body.owner_name())?;
    }
    if let Some(args) = r.set_bucket_property_request.as_ref().and_then(|b| b.bucket_args.as_ref())
    {
        check_user(args.owner_name())?;
        check_bucket_metadata(&args.metadata)?;
    }
    if let Some(body) = &r.set_acl_request {
        check_acls(&body.acl)?;
    }
    if let Some(body) = &r.add_acl_request {
        check_acls(std::slice::from_ref(&body.acl))?;
    }
    Ok(())
}

/// The arguments of a request that creates a key, file, directory or upload.
fn new_keys(r: &OmRequest) -> impl Iterator<Item = &KeyArgs> {
    let keys = r.create_key_request.iter().map(|body| &body.key_args);
    let files = r.create_file_request.iter().map(|body| &body.key_args);
    let folders = r.create_directory_request.iter().map(|body| &body.key_args);
    let uploads = r.initiate_multi_part_upload_request.iter().map(|body| &body.key_args);
    keys.chain(files).chain(folders).chain(uploads)
}

fn check_commit(args: &KeyArgs) -> Result<(), OmError> {
    check_size(args.data_size().max(crate::rows::key::length_of(&args.key_locations)))?;
    check_key_metadata(&args.metadata)
}

fn check_size(bytes: u64) -> Result<(), OmError> {
    if bytes <= KEY_BYTES_MAX {
        return Ok(());
    }
    let message = format!("A key or part may have at most {KEY_BYTES_MAX} bytes, got {bytes}");
    Err(OmError::new(Status::InvalidRequest, message))
}

fn check_new_key(args: &KeyArgs) -> Result<(), OmError> {
    // A negative size stands for an unknown one.
    check_size(args.data_size().cast_signed().max(0).cast_unsigned())?;
    if args.is_multipart_key.unwrap_or(false) {
        // A part has the name of its existing upload, so only the part number is checked.
        let number = args.multipart_number.unwrap_or(0);
        if number > PART_NUMBER_MAX {
            let message = format!("Part number must be at most {PART_NUMBER_MAX}, got {number}");
            return Err(OmError::new(Status::InvalidRequest, message));
        }
    } else {
        check_key_name(&args.key_name)?;
    }
    check_user(args.owner_name())?;
    check_acls(&args.acls)?;
    check_key_metadata(&args.metadata)?;
    check_pairs("tags", &args.tags, TAG_BYTES_MAX)
}

pub(crate) fn check_key_name(name: &str) -> Result<(), OmError> {
    check_text(Status::InvalidKeyName, "key name", name, KEY_NAME_BYTES_MAX)
}

fn check_user(name: &str) -> Result<(), OmError> {
    check_text(Status::InvalidRequest, "name of a user or group", name, USER_NAME_BYTES_MAX)
}

fn check_text(status: Status, kind: &str, text: &str, max: usize) -> Result<(), OmError> {
    if text.len() <= max {
        return Ok(());
    }
    let shown: String = text.chars().take(SHOWN_CHARS_MAX).collect();
    let length = text.len();
    let message = format!("A {kind} of {length} bytes is too long, the limit is {max}: {shown}...");
    Err(OmError::new(status, message))
}

fn check_acls(acls: &[OzoneAclInfo]) -> Result<(), OmError> {
    check_acl_count(acls.len())?;
    acls.iter().try_for_each(|acl| check_user(&acl.name))
}

/// Rejects more ACL entries than one object may have.
///
/// # Errors
/// INVALID_REQUEST.
pub(crate) fn check_acl_count(count: usize) -> Result<(), OmError> {
    if count <= ACL_ENTRIES_MAX {
        return Ok(());
    }
    let message = format!("Too many ACL entries: {count}, the limit is {ACL_ENTRIES_MAX}");
    Err(OmError::new(Status::InvalidRequest, message))
}

/// Rejects the metadata of a bucket if the user's part or its S3 configuration is too long.
///
/// # Errors
/// INVALID_REQUEST.
pub(crate) fn check_bucket_metadata(pairs: &[KeyValue]) -> Result<(), OmError> {
    let kind = "lifecycle rules, policy and other S3 settings of the bucket";
    check_metadata(pairs, kind, BUCKET_CONFIGURATION_BYTES_MAX)
}

/// Rejects the metadata of a key if the user's part or its S3 properties are too long.
///
/// # Errors
/// INVALID_REQUEST.
pub(crate) fn check_key_metadata(pairs: &[KeyValue]) -> Result<(), OmError> {
    let kind = "ACL, checksums and other S3 properties of the object";
    check_metadata(pairs, kind, OBJECT_PROPERTIES_BYTES_MAX)
}

fn check_metadata(pairs: &[KeyValue], s3_kind: &str, s3_max: usize) -> Result<(), OmError> {
    let of_s3 = |pair: &&KeyValue| is_gateway_property(&pair.key);
    check_pairs("metadata", pairs.iter().filter(|pair| !of_s3(pair)), METADATA_BYTES_MAX)?;
    check_pairs(s3_kind, pairs.iter().filter(of_s3), s3_max)
}

fn check_pairs<'a>(
    kind: &str,
    pairs: impl IntoIterator<Item = &'a KeyValue>,
    max: usize,
) -> Result<(), OmError> {
    let bytes: usize = pairs.into_iter().map(|pair| pair.key.len() + pair.value().len()).sum();
    if bytes <= max {
        return Ok(());
    }
    let message = format!("The {kind} are too large: {bytes} bytes, the limit is {max}");
    Err(OmError::new(Status::InvalidRequest, message))
}

/// Counts the rows and bytes of a listing page, which may repeat the start row.
#[derive(Debug)]
pub(crate) struct Page {
    rows_max: usize,
    rows: usize,
    /// The number of rows other than the start row. The byte limit always admits one, so that the
    /// client makes progress.
    new_rows: usize,
    bytes: usize,
}

/// Whether a row is admitted to a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// The row goes into the page.
    Take,
    /// The row is a start row that is too large to repeat, and is omitted.
    Skip,
    /// The page is full, and the row belongs to the next one.
    Full,
}

impl Page {
    pub fn new(rows_max: usize) -> Self {
        Self { rows_max, rows: 0, new_rows: 0, bytes: 0 }
    }

    /// Whether the page has reached its row or byte limit.
    pub fn is_full(&self) -> bool {
        self.rows >= self.rows_max || (self.new_rows > 0 && self.bytes > PAGE_BYTES_MAX)
    }

    /// Decides whether a row of `bytes` bytes fits into the page, and counts it if so.
    pub fn offer(&mut self, is_start: bool, bytes: usize) -> Admission {
        if is_start && bytes > REPEATED_START_BYTES_MAX {
            return Admission::Skip;
        }
        let sum = self.bytes.saturating_add(bytes);
        if self.rows >= self.rows_max || (self.new_rows > 0 && sum > PAGE_BYTES_MAX) {
            return Admission::Full;
        }
        self.rows += 1;
        self.new_rows += usize::from(!is_start);
        self.bytes = sum;
        Admission::Take
    }
}
