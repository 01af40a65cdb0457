//! The table of the permissions that each operation requires.

mod inodes;

use hdds_proto::hdds::KeyValue;
use om_proto::extended::{Extended, Move};
use om_proto::ozone_obj::ObjectType;
use om_proto::{KeyArgs, ListStatusRequest, OmRequest, OzoneObj, Type};
use s3_authz::Action;

pub(crate) use self::inodes::{of_change, of_query};
use super::{Right, properties};
use crate::rules::operation::Operation;

/// The volume, bucket, key or prefix that a permission is checked on.
#[derive(Clone, Debug)]
pub(super) struct Object<'a> {
    pub(super) kind: ObjectType,
    pub(super) volume: &'a str,
    pub(super) bucket: Option<&'a str>,
    pub(super) key: Option<String>,
    pub(super) follows: Follow,
}

/// Whether a permission check follows a bucket link to its source bucket.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Follow {
    /// The permission is checked on the link itself.
    No,
    /// Links are followed without checking READ on them.
    Silently,
    /// Links are followed, and the caller needs READ on each of them.
    Reading,
}

/// One permission that a request requires on one object.
#[derive(Clone, Debug)]
pub(crate) struct Need<'a> {
    pub(super) object: Object<'a>,
    pub(super) right: Right,
    /// In an FSO bucket, everything below the key must grant the right too.
    pub(super) whole: bool,
    pub(super) purpose: Purpose,
    pub(super) effect: Effect,
    /// The request creates a directory, through any interface.
    pub(super) makes_directory: bool,
    /// The version of the key, if the request names one.
    pub(super) version: Option<&'a str>,
    /// The multipart upload that the request continues.
    pub(super) upload: Option<&'a str>,
    /// The key that a rename moves to this one.
    pub(super) moved_from: Option<&'a str>,
    /// The action in policies, where it does not follow from the right.
    pub(super) action: Option<Action>,
    /// The S3 ACL and the tags that the request stores, for the conditions of policies.
    pub(super) written: (Option<&'a str>, &'a [KeyValue]),
}

/// Distinguishes operations that need the same ACL right but are authorized differently.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Purpose {
    Plain,
    /// A directory is listed, with block locations if `located` is set.
    Listing {
        located: bool,
        /// A name that is no directory lists the siblings that begin with it.
        partial: bool,
    },
    /// An open key is written. Its name ends with the writer's client id.
    OpenKey,
    /// The key is the source of a rename.
    Renaming,
    /// A deletion that can take effect although the key does not exist. The bucket must then grant
    /// the right.
    Deleting,
    /// Retention or a legal hold is set: the bucket has to grant the right, even to the owner of the key.
    Locking,
    /// Only the status of the key is read.
    Status,
    /// A file system creates a directory, unless it exists.
    MakingDirectory,
    /// The key is changed in place, so its own ACL or mode must allow writing.
    Editing,
    /// No ACL has to grant the action, but no policy may deny it.
    NotDenied,
}

/// What a request does beyond what its right says. Only Ranger tells these apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// CREATE on a key stores its content, and so needs WRITE too.
    Immediate,
    /// CREATE only takes a name: for a directory, a rename, or content whose commit is authorized later.
    NameOnly,
    /// The OM will use this right on the keys of the bucket on the caller's behalf, to expire or convert them.
    Delegates(Right),
}

impl<'a> Need<'a> {
    pub(super) fn new(object: Object<'a>, right: Right) -> Self {
        Self {
            object,
            right,
            whole: false,
            purpose: Purpose::Plain,
            effect: Effect::Immediate,
            makes_directory: false,
            version: None,
            upload: None,
            moved_from: None,
            action: None,
            written: (None, &[]),
        }
    }

    /// Sets the action that policies are evaluated for.
    pub(super) fn with_action(self, action: Action) -> Self {
        Self { action: Some(action), ..self }
    }

    pub(super) fn name_only(self) -> Self {
        Self { effect: Effect::NameOnly, ..self }
    }

    /// Applies the check to the version that the arguments name. Only for requests that honor
    /// `versionId`.
    pub(super) fn of_version(self, args: &'a KeyArgs) -> Self {
        Self { version: args.version_id.as_deref().filter(|id| !id.is_empty()), ..self }
    }

    /// The requirement that no policy denies `action` on this object.
    pub(super) fn not_denied(&self, action: Action) -> Self {
        Self { purpose: Purpose::NotDenied, ..self.clone().with_action(action) }
    }
}

pub(crate) fn on_volume(volume: &str, right: Right) -> Need<'_> {
    let kind = ObjectType::Volume;
    Need::new(Object { kind, volume, bucket: None, key: None, follows: Follow::No }, right)
}

/// Requires a right on a bucket itself, without following links.
pub(crate) fn on_bucket<'a>(volume: &'a str, bucket: &'a str, right: Right) -> Need<'a> {
    let kind = ObjectType::Bucket;
    Need::new(Object { kind, volume, bucket: Some(bucket), key: None, follows: Follow::No }, right)
}

/// Requires a right on the bucket that a name resolves to. `key` is the prefix or name requested in
/// it.
pub(super) fn in_bucket<'a>(
    volume: &'a str,
    bucket: &'a str,
    key: Option<&str>,
    right: Right,
) -> Need<'a> {
    let (kind, key) = (ObjectType::Bucket, key.map(str::to_owned));
    Need::new(Object { kind, volume, bucket: Some(bucket), key, follows: Follow::Reading }, right)
}

pub(super) fn on_name<'a>(volume: &'a str, bucket: &'a str, key: &str, right: Right) -> Need<'a> {
    let (kind, key) = (ObjectType::Key, Some(key.to_owned()));
    Need::new(Object { kind, volume, bucket: Some(bucket), key, follows: Follow::Reading }, right)
}

pub(super) fn on_key(args: &KeyArgs, right: Right) -> Need<'_> {
    Need {
        upload: args.multipart_upload_id.as_deref(),
        ..on_name(&args.volume_name, &args.bucket_name, &args.key_name, right)
    }
}

/// Requires LIST on the bucket that a name resolves to, for the keys with `prefix`.
pub(crate) fn to_list<'a>(volume: &'a str, bucket: &'a str, prefix: &str) -> Need<'a> {
    in_bucket(volume, bucket, Some(prefix), Right::List)
}

/// Requires DELETE on a key or, in an FSO bucket, on a directory and everything below it.
pub(crate) fn to_delete<'a>(volume: &'a str, bucket: &'a str, key: &str) -> Need<'a> {
    Need { whole: true, ..on_name(volume, bucket, key, Right::Delete) }
}

/// The permissions to create a key with the metadata and tags of `args`.
pub(crate) fn to_create(args: &KeyArgs) -> Vec<Need<'_>> {
    let acl = args.metadata.iter().find(|it| it.key == s3_authz::OBJECT_ACL).map(KeyValue::value);
    [
        vec![Need { written: (acl, &args.tags), ..on_key(args, Right::Create) }],
        properties::of_new_key(args),
    ]
    .concat()
}

/// What no policy may deny if a key's tags are replaced with those of `args` while its data stay. Its tags may be what protects it.
pub(crate) fn to_revert_tags(args: &KeyArgs) -> Vec<Need<'_>> {
    let removal = args.tags.is_empty().then_some(Action::DeleteObjectTagging);
    removal
        .into_iter()
        .chain([Action::GetObject])
        .map(|action| on_key(args, Right::Create).not_denied(action))
        .collect()
}

fn to_rename<'a>(volume: &'a str, bucket: &'a str, from: &'a str, to: &str) -> Vec<Need<'a>> {
    let target = match to {
        "" => in_bucket(volume, bucket, Some(""), Right::Create),
        to => on_name(volume, bucket, to, Right::Create),
    };
    let moved_from = Some(from);
    let mut needs = vec![
        Need { purpose: Purpose::Renaming, ..to_delete(volume, bucket, from) },
        Need { moved_from, ..target.name_only() },
    ];
    if to.is_empty() {
        // An empty target moves the source to the bucket root under its own name.
        let moved = on_name(volume, bucket, crate::rows::names::leaf(from), Right::Create);
        needs.push(Need { moved_from, ..moved.not_denied(Action::PutObject) });
    }
    needs
}

/// The permission that `DeleteKey` requires. An S3 delete leaves a delete marker even if the key
/// does not exist.
fn of_deletion(args: &KeyArgs) -> Need<'_> {
    let purpose = if args.leave_marker() { Purpose::Deleting } else { Purpose::Plain };
    Need { purpose, ..to_delete(&args.volume_name, &args.bucket_name, &args.key_name) }
}

/// Requires a right on a key, or on the bucket if the key name is empty.
pub(super) fn on_path(args: &KeyArgs, right: Right) -> Need<'_> {
    on_inode(&args.volume_name, &args.bucket_name, &args.key_name, right)
}

fn on_inode<'a>(volume: &'a str, bucket: &'a str, name: &str, right: Right) -> Need<'a> {
    if name.is_empty() {
        in_bucket(volume, bucket, Some(""), right)
    } else {
        on_name(volume, bucket, name, right)
    }
}

fn to_edit<'a>(volume: &'a str, bucket: &'a str, name: &str) -> Need<'a> {
    Need { purpose: Purpose::Editing, ..on_inode(volume, bucket, name, Right::Write) }
}

pub(crate) fn to_stat<'a>(volume: &'a str, bucket: &'a str, name: &str) -> Need<'a> {
    Need { purpose: Purpose::Status, ..on_inode(volume, bucket, name, Right::Read) }
}

pub(crate) fn to_list_directory<'a>(volume: &'a str, bucket: &'a str, name: &str) -> Need<'a> {
    // The root has no ACL of its own, and shows what `ListKeys` shows.
    let right = if name.trim_matches('/').is_empty() { Right::List } else { Right::Read };
    Need {
        purpose: Purpose::Listing { located: false, partial: false },
        ..on_inode(volume, bucket, if right == Right::List { "" } else { name }, right)
    }
}

/// The permissions of `ListStatus`. A partial prefix reaches names outside the directory, and so needs LIST on the bucket too.
fn to_list_status(body: &ListStatusRequest, located: bool) -> Vec<Need<'_>> {
    let KeyArgs { volume_name: volume, bucket_name: bucket, key_name: name, .. } = &body.key_args;
    let (partial, directory) =
        (body.allow_partial_prefix(), to_list_directory(volume, bucket, name));
    let siblings =
        (partial && directory.right != Right::List).then(|| to_list(volume, bucket, name));
    let purpose = Purpose::Listing { located, partial };
    siblings.into_iter().chain([directory]).map(|need| Need { purpose, ..need }).collect()
}

/// Requires WRITE on a client's open key, which has its own ACLs.
fn on_open_key(args: &KeyArgs, client: u64) -> Need<'_> {
    let key = format!("{}/{}", args.key_name, client.cast_signed());
    Need {
        purpose: Purpose::OpenKey,
        upload: args.multipart_upload_id.as_deref(),
        ..on_name(&args.volume_name, &args.bucket_name, &key, Right::Write)
    }
}

pub(super) fn on_object(object: &OzoneObj, right: Right) -> Option<Need<'_>> {
    let path = object.path.strip_prefix('/').unwrap_or(&object.path);
    let mut parts = path.splitn(3, '/');
    let volume = parts.next()?;
    let (bucket, key) = (parts.next(), parts.next().map(str::to_owned));
    let kind = object.res_type();
    if kind == ObjectType::Volume {
        return Some(on_volume(volume, right));
    }
    let follows = match kind {
        ObjectType::Key | ObjectType::Prefix => Follow::Reading,
        // Reading ACLs returns the link's own, but changing them affects the source bucket.
        ObjectType::Bucket if right == Right::WriteAcl => Follow::Silently,
        ObjectType::Bucket | ObjectType::Volume => Follow::No,
    };
    Some(Need::new(Object { kind, volume, bucket, key, follows }, right))
}

/// All permissions that follow from an operation and its request.
pub(super) fn needs<'a>(operation: &'a Operation, request: &'a OmRequest) -> Vec<Need<'a>> {
    match operation {
        Operation::Ozone(_) => of_ozone(request),
        Operation::Extended(extended) => of_extended(extended),
        // Only its writer can abort a key, and only the leader can log a step.
        Operation::Abort(_) | Operation::ConversionStep(_) | Operation::SnapshotStep(_) => {
            Vec::new()
        }
    }
}

fn of_extended(request: &Extended) -> Vec<Need<'_>> {
    match request {
        Extended::Append(it) => vec![to_edit(&it.volume, &it.bucket, &it.key)],
        Extended::Move(Move { volume, bucket, from, to, overwrites, .. }) => {
            let mut needs = to_rename(volume, bucket, from, to);
            needs.extend(overwrites.then(|| to_delete(volume, bucket, to)));
            needs
        }
        // These depend on what differs from the snapshot, or on what the path is: see `rights::require`.
        Extended::Restore(_)
        | Extended::PlanRestore(_)
        | Extended::ChangeInode(_)
        | Extended::ReadInode(_)
        | Extended::CancelToken(_)
        | Extended::ChangeIdentity(_)
        | Extended::ReadIdentity(_)
        | Extended::ChangeGuards(_)
        | Extended::ReadGuards(_)
        | Extended::CheckAccess(_)
        | Extended::Usage(_)
        | Extended::ContainerKeys(_)
        | Extended::Capacity(_) => Vec::new(),
    }
}

/// READ on the bucket as the client names it, which opening a key requires (`OMKeyCreateRequest.preExecute`).
pub(super) fn to_see_bucket<'a>(
    operation: &'a Operation,
    request: &'a OmRequest,
) -> Option<Need<'a>> {
    if let Some(Extended::Append(append)) = operation.extended() {
        return Some(on_bucket(&append.volume, &append.bucket, Right::Read));
    }
    let key = request.create_key_request.as_ref().map(|body| &body.key_args);
    let key = key.filter(|args| !args.is_multipart_key.unwrap_or(false));
    let file = request.create_file_request.as_ref().map(|body| &body.key_args);
    let args = key.or(file.filter(|args| !args.key_name.is_empty()))?;
    Some(on_bucket(&args.volume_name, &args.bucket_name, Right::Read))
}

/// The permissions of a request with a type of its own.
pub(super) fn of_ozone(request: &OmRequest) -> Vec<Need<'_>> {
    let kind = Type::try_from(request.cmd_type).unwrap_or(Type::UnknownCommand);
    let of_keys = needs_of_keys(kind, request);
    let mut needs = if of_keys.is_empty() {
        needs_of_spaces(kind, request).into_iter().collect()
    } else {
        of_keys
    };
    needs.extend(properties::needs(kind, request));
    needs
}

/// The permission that a volume, bucket or ACL request requires.
fn needs_of_spaces(kind: Type, request: &OmRequest) -> Option<Need<'_>> {
    let r = request;
    Some(match kind {
        Type::CreateVolume => {
            on_volume(&r.create_volume_request.as_ref()?.volume_info.volume, Right::Create)
        }
        Type::SetVolumeProperty => {
            let body = r.set_volume_property_request.as_ref()?;
            let right = if body.owner_name.is_some() { Right::WriteAcl } else { Right::Write };
            on_volume(&body.volume_name, right)
        }
        Type::DeleteVolume => {
            on_volume(&r.delete_volume_request.as_ref()?.volume_name, Right::Delete)
        }
        Type::InfoVolume => on_volume(&r.info_volume_request.as_ref()?.volume_name, Right::Read),
        Type::ListBuckets => on_volume(&r.list_buckets_request.as_ref()?.volume_name, Right::List),
        Type::CreateBucket => {
            let info = &r.create_bucket_request.as_ref()?.bucket_info;
            on_bucket(&info.volume_name, &info.bucket_name, Right::Create)
        }
        Type::SetBucketProperty => {
            let args = r.set_bucket_property_request.as_ref()?.bucket_args.as_ref()?;
            // Only a change of owner needs an ACL right. `check` reserves the other properties for
            // the owner.
            args.owner_name.as_ref()?;
            on_bucket(&args.volume_name, &args.bucket_name, Right::WriteAcl)
        }
        Type::DeleteBucket => {
            let body = r.delete_bucket_request.as_ref()?;
            on_bucket(&body.volume_name, &body.bucket_name, Right::Delete)
        }
        Type::InfoBucket => {
            let body = r.info_bucket_request.as_ref()?;
            on_bucket(&body.volume_name, &body.bucket_name, Right::Read)
        }
        Type::ListKeys | Type::ListKeysLight => {
            let body = r.list_keys_request.as_ref()?;
            to_list(&body.volume_name, &body.bucket_name, body.prefix())
        }
        Type::ListVersions => {
            let body = r.list_versions_request.as_ref()?;
            to_list(&body.volume_name, &body.bucket_name, body.prefix())
                .with_action(Action::ListBucketVersions)
        }
        Type::AddAcl => on_object(&r.add_acl_request.as_ref()?.obj, Right::WriteAcl)?,
        Type::RemoveAcl => on_object(&r.remove_acl_request.as_ref()?.obj, Right::WriteAcl)?,
        Type::SetAcl => on_object(&r.set_acl_request.as_ref()?.obj, Right::WriteAcl)?,
        Type::GetAcl => on_object(&r.get_acl_request.as_ref()?.obj, Right::ReadAcl)?,
        _ => return None,
    })
}

/// The permissions that a key, file or multipart request requires.
fn needs_of_keys(kind: Type, request: &OmRequest) -> Vec<Need<'_>> {
    let r = request;
    macro_rules! args {
        ($field:ident, $need:expr) => {
            r.$field.as_ref().map(|body| $need(&body.key_args)).into_iter().collect()
        };
        ($field:ident, $need:expr, $action:ident) => {
            args!($field, |args| $need(args).with_action(Action::$action))
        };
    }
    let create = |args| on_key(args, Right::Create).name_only();
    let write = |args| on_key(args, Right::Write);
    let read = |args| on_path(args, Right::Read);
    let read_version = |args| on_path(args, Right::Read).of_version(args);
    match kind {
        Type::CreateKey => args!(create_key_request, create),
        Type::CreateFile => args!(create_file_request, create),
        Type::CreateDirectory if r.s3_authentication.is_some() => {
            args!(create_directory_request, |args| Need { makes_directory: true, ..create(args) })
        }
        Type::CreateDirectory => args!(create_directory_request, |args| Need {
            purpose: Purpose::MakingDirectory,
            makes_directory: true,
            ..create(args)
        }),
        Type::InitiateMultiPartUpload => args!(initiate_multi_part_upload_request, create),
        Type::CompleteMultiPartUpload => args!(complete_multi_part_upload_request, write),
        Type::AbortMultiPartUpload => {
            args!(abort_multi_part_upload_request, write, AbortMultipartUpload)
        }
        Type::PutObjectTagging => args!(put_object_tagging_request, write, PutObjectTagging),
        Type::DeleteObjectTagging => {
            args!(delete_object_tagging_request, write, DeleteObjectTagging)
        }
        Type::SetTimes => args!(set_times_request, |args| Need {
            purpose: Purpose::Editing,
            ..on_key(args, Right::WriteAcl)
        }),
        Type::DeleteKey => args!(delete_key_request, of_deletion),
        Type::LookupKey => args!(lookup_key_request, read_version),
        // The OM resolves the volume of this request, so `check_read` authorizes it later.
        Type::GetKeyInfo
            if r.get_key_info_request.as_ref().is_some_and(|body| body.assume_s3_context()) =>
        {
            Vec::new()
        }
        Type::GetKeyInfo => args!(get_key_info_request, read_version),
        Type::GetFileStatus => {
            args!(get_file_status_request, |args| Need { purpose: Purpose::Status, ..read(args) })
        }
        Type::LookupFile => args!(lookup_file_request, read),
        Type::ListStatus | Type::ListStatusLight => {
            let body = r.list_status_request.iter();
            body.flat_map(|body| to_list_status(body, kind == Type::ListStatus)).collect()
        }
        Type::GetObjectTagging => args!(get_object_tagging_request, read, GetObjectTagging),
        Type::AllocateBlock => {
            let body = r.allocate_block_request.iter();
            body.map(|body| on_open_key(&body.key_args, body.client_id)).collect()
        }
        Type::CommitKey => {
            let body = r.commit_key_request.iter();
            body.map(|body| on_open_key(&body.key_args, body.client_id)).collect()
        }
        Type::CommitMultiPartUpload => {
            let body = r.commit_multi_part_upload_request.iter();
            body.map(|body| on_open_key(&body.key_args, body.client_id)).collect()
        }
        _ => needs_of_names(kind, r),
    }
}

/// The permissions of requests that name keys outside `KeyArgs`, or name several keys.
fn needs_of_names(kind: Type, request: &OmRequest) -> Vec<Need<'_>> {
    let r = request;
    match kind {
        Type::RecoverLease => r
            .recover_lease_request
            .iter()
            .map(|b| on_name(b.volume_name(), b.bucket_name(), b.key_name(), Right::Write))
            .collect(),
        Type::RenameKey => {
            let Some(body) = &r.rename_key_request else { return Vec::new() };
            let args = &body.key_args;
            let (volume, bucket, to) = (&args.volume_name, &args.bucket_name, &body.to_key_name);
            to_rename(volume, bucket, &args.key_name, to)
        }
        // `batches.rs` authorizes the keys of a batch one by one.
        Type::DeleteKeys | Type::DeleteVersions | Type::RenameKeys => Vec::new(),
        Type::ListMultipartUploads => r
            .list_multipart_uploads_request
            .iter()
            .flat_map(|b| {
                let need = |right| in_bucket(&b.volume, &b.bucket, None, right);
                [
                    need(Right::Read),
                    need(Right::List).with_action(Action::ListBucketMultipartUploads),
                ]
            })
            .collect(),
        Type::ListMultiPartUploadParts => r
            .list_multipart_upload_parts_request
            .iter()
            .flat_map(|b| {
                [
                    in_bucket(&b.volume, &b.bucket, None, Right::Read),
                    on_name(&b.volume, &b.bucket, &b.key, Right::Read)
                        .with_action(Action::ListMultipartUploadParts),
                ]
            })
            .collect(),
        _ => Vec::new(),
    }
}
