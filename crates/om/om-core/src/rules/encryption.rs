//! Encrypted buckets (TDE): determines what a request needs from the KMS before it is logged, and
//! adds the result to the request (`BekInfoUtils`, `OMKeyRequest.generateRequiredEncryptionInfo`).
//!
//! A bucket stores the name of a key that only the KMS holds. Each file has its own data key, which
//! is stored with the file as the KMS encrypted it. The parts of an upload share the upload's data
//! key, and each has an IV of its own.

use std::ops::ControlFlow;

use om_proto::{
    BucketEncryptionInfoProto, FileEncryptionInfoProto, KeyArgs, OmRequest, Status, Type,
};

use crate::FeatureLevel;
use crate::error::{Failure, OmError};
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, uploads};
use crate::rows::tables::{self, META_SLOT};
use crate::rules::Rules;
use crate::rules::caller::Caller;

/// The prefix of the rows of `metaTable` that name the buckets whose parts may have IVs. Each has the bucket's object id.
const PART_IVS: &str = "#PART-IVS";

/// What a request needs from the KMS.
#[derive(Clone, PartialEq, Debug)]
pub enum Wanted {
    /// The cipher of the KMS key with which a bucket is to be encrypted.
    Cipher {
        /// The name of the key in the KMS.
        key_name: String,
    },
    /// A new data key for a file or upload in a bucket with this encryption.
    DataKey(BucketEncryptionInfoProto),
}

/// Rejects bucket encryption if no KMS is configured.
pub(crate) fn check_provider(
    wanted: Option<&BucketEncryptionInfoProto>,
    rules: &Rules,
) -> Result<(), OmError> {
    if wanted.is_none() || rules.key_provider {
        return Ok(());
    }
    Err(OmError::new(
        Status::InvalidKmsProvider,
        "Invalid KMS provider, check configuration hadoop.security.key.provider.path",
    ))
}

/// Returns what a prepared request needs from the KMS. Call it only if a key provider is
/// configured, because it reads the bucket.
///
/// # Errors
/// The store failed.
pub fn wanted(request: &OmRequest, ns: &Namespace<'_>) -> Result<Option<Wanted>, Failure> {
    if let Some(info) = bucket_info(request) {
        return Ok(Some(Wanted::Cipher { key_name: info.key_name.clone() }));
    }
    let Some(args) = new_file(request) else { return Ok(None) };
    let bucket = ns.bucket(&args.volume_name, &args.bucket_name)?;
    Ok(bucket.info.beinfo.clone().map(Wanted::DataKey))
}

/// Sets the bucket encryption info in a request that creates or updates a bucket.
pub fn provide_cipher(request: &mut OmRequest, info: BucketEncryptionInfoProto) {
    if let Some(create) = &mut request.create_bucket_request {
        create.bucket_info.beinfo = Some(info);
    } else if let Some(set) = &mut request.set_bucket_property_request
        && let Some(args) = &mut set.bucket_args
    {
        args.bek_info = Some(info);
    }
}

/// Sets the encrypted data key in a request that creates a key, file or upload.
pub fn provide_data_key(request: &mut OmRequest, info: FileEncryptionInfoProto) {
    let args = if let Some(create) = &mut request.create_key_request {
        &mut create.key_args
    } else if let Some(create) = &mut request.create_file_request {
        &mut create.key_args
    } else if let Some(initiate) = &mut request.initiate_multi_part_upload_request {
        &mut initiate.key_args
    } else {
        return;
    };
    args.file_encryption_info = Some(info);
}

/// Gives a part the data key of its upload, and a new IV if its client knows that form (`getFileEncryptionInfoForMpuKey`). A missing
/// upload is reported later, by apply.
pub(crate) fn share_with_part(
    args: &mut KeyArgs,
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    if !caller.rules.key_provider {
        return Ok(());
    }
    let upload_id = args.multipart_upload_id.as_deref().unwrap_or_default();
    match uploads::open_key(ns, bucket, &args.key_name, upload_id) {
        Ok(open) => {
            if let Some(info) = open.file_encryption_info {
                let has_own_iv = caller.rules.part_ivs
                    && args.knows_encryption()
                    && ns.has_level(FeatureLevel::REVOCATIONS);
                let random = || (caller.random)().into_iter().take(info.iv.len()).collect();
                args.part_iv = has_own_iv.then(random);
                args.file_encryption_info = Some(info);
            }
            Ok(())
        }
        Err(Failure::Rejected(_)) => Ok(()),
        Err(failure) => Err(failure),
    }
}

fn object_id(info: &om_proto::BucketInfo) -> String {
    info.object_id().to_string()
}

/// Records that a part of this bucket gets an IV. Its blocks can move to versions and snapshots, but never to another bucket.
pub(crate) fn note_part_iv(ns: &mut Namespace<'_>, bucket: &Bucket) -> Result<(), Failure> {
    let (volume, name) = bucket.names();
    let (row, id) = (
        [PART_IVS.as_bytes(), &tables::bucket_key(volume, name)].concat(),
        object_id(&bucket.info),
    );
    if ns.get_bytes(META_SLOT, &row)?.as_deref() != Some(id.as_bytes()) {
        ns.put_bytes(META_SLOT, row, Some(id.into()));
    }
    Ok(())
}

/// Describes a bucket whose parts may have IVs, which programs below [`FeatureLevel::REVOCATIONS`] would ignore and drop.
///
/// # Errors
/// The store failed.
pub fn bucket_with_part_ivs(ns: &Namespace<'_>) -> Result<Option<String>, Failure> {
    let mut noted = Vec::new();
    ns.scan_prefix(META_SLOT, PART_IVS.as_bytes(), None, &mut |row, id| {
        noted.push((row[PART_IVS.len()..].to_vec(), id.to_vec()));
        ControlFlow::Continue(())
    })?;
    for (row, id) in noted {
        if ns.get(&tables::BUCKET, &row)?.is_some_and(|info| object_id(&info).as_bytes() == id) {
            let name = String::from_utf8_lossy(&row);
            return Ok(Some(format!(
                "The bucket {name} has encrypted parts with IVs of their own"
            )));
        }
    }
    Ok(None)
}

/// The encryption that a bucket is to have.
fn bucket_info(request: &OmRequest) -> Option<&BucketEncryptionInfoProto> {
    match Type::try_from(request.cmd_type) {
        Ok(Type::CreateBucket) => {
            request.create_bucket_request.as_ref()?.bucket_info.beinfo.as_ref()
        }
        Ok(Type::SetBucketProperty) => {
            let set = request.set_bucket_property_request.as_ref()?;
            set.bucket_args.as_ref()?.bek_info.as_ref()
        }
        _ => None,
    }
}

/// The arguments of a request that begins a file or an upload.
fn new_file(request: &OmRequest) -> Option<&KeyArgs> {
    match Type::try_from(request.cmd_type) {
        Ok(Type::CreateKey) => {
            let args = &request.create_key_request.as_ref()?.key_args;
            (!args.is_multipart_key.unwrap_or(false)).then_some(args)
        }
        // The `create` of a NameNode carries this request too.
        Ok(Type::CreateFile | om_proto::extended::CARRIER) => {
            Some(&request.create_file_request.as_ref()?.key_args)
        }
        Ok(Type::InitiateMultiPartUpload) => {
            Some(&request.initiate_multi_part_upload_request.as_ref()?.key_args)
        }
        _ => None,
    }
}
