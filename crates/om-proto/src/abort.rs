//! How a client aborts a key that it opened, and returns reserved blocks that it did not use.
//!
//! Both travel as a `DeleteOpenKeys` whose entries have a `clientID`, which Ozone's own service never sets. No entry
//! is named like a row of an open key table, so an Ozone Manager that does not know this form deletes nothing.
#![allow(deprecated)]

use crate::{DeleteOpenKeysRequest, OmRequest, OpenKey, OpenKeyBucket, Type};

/// The name of an entry whose `clientID` is the local id of a reserved block.
const UNUSED_BLOCK: &str = "unused-block";

/// An open key, as its writer knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OpenKeyId {
    pub volume: String,
    pub bucket: String,
    /// The full name of the key.
    pub key: String,
    /// The object id of the key's parent in a FILE_SYSTEM_OPTIMIZED bucket. That directory may have
    /// been renamed or deleted since.
    pub parent_id: u64,
    pub client_id: u64,
}

impl OpenKeyId {
    /// Identifies the open key that `CreateKey` or `CreateFile` returned.
    pub fn new(open: &crate::KeyInfo, client_id: u64) -> Self {
        Self {
            volume: open.volume_name.clone(),
            bucket: open.bucket_name.clone(),
            key: open.key_name.clone(),
            parent_id: open.parent_id(),
            client_id,
        }
    }
}

/// What a client will not commit.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Abort {
    /// An open key or part that the client opened.
    Key(OpenKeyId),
    /// The local ids of blocks that were reserved for the client's small keys, and to which it
    /// wrote nothing.
    UnusedBlocks { volume: String, bucket: String, local_ids: Vec<i64> },
}

impl Abort {
    /// Encodes the abort as a `DeleteOpenKeys` request.
    pub fn into_request(self) -> OmRequest {
        let entry = |name, id| OpenKey { name, client_id: Some(id) };
        let (volume_name, bucket_name, keys) = match self {
            Self::Key(open) => {
                let name = format!("{}:{}", open.parent_id, open.key);
                (open.volume, open.bucket, vec![entry(name, open.client_id)])
            }
            Self::UnusedBlocks { volume, bucket, local_ids } => {
                let block = |id: i64| entry(UNUSED_BLOCK.to_owned(), id.cast_unsigned());
                (volume, bucket, local_ids.into_iter().map(block).collect())
            }
        };
        let open_keys_per_bucket = vec![OpenKeyBucket { volume_name, bucket_name, keys }];
        let body = DeleteOpenKeysRequest { open_keys_per_bucket, bucket_layout: None };
        OmRequest {
            cmd_type: Type::DeleteOpenKeys.into(),
            delete_open_keys_request: Some(Box::new(body)),
            ..OmRequest::default()
        }
    }

    /// What a request aborts; `None` for any other request.
    pub fn from_request(request: &OmRequest) -> Option<Self> {
        let body = request.delete_open_keys_request.as_ref()?;
        let ([group], Type::DeleteOpenKeys) = (&body.open_keys_per_bucket[..], request.cmd_type())
        else {
            return None;
        };
        let (volume, bucket) = (group.volume_name.clone(), group.bucket_name.clone());
        if let [entry] = &group.keys[..]
            && let Some((parent_id, key)) = entry.name.split_once(':')
        {
            let (parent_id, client_id) = (parent_id.parse().ok()?, entry.client_id?);
            let key = key.to_owned();
            return Some(Self::Key(OpenKeyId { volume, bucket, key, parent_id, client_id }));
        }
        let local_id = |entry: &OpenKey| {
            entry.client_id.filter(|_| entry.name == UNUSED_BLOCK).map(u64::cast_signed)
        };
        let local_ids: Vec<i64> = group.keys.iter().map(local_id).collect::<Option<_>>()?;
        (!local_ids.is_empty()).then_some(Self::UnusedBlocks { volume, bucket, local_ids })
    }

    /// The volume of the aborted key or blocks.
    pub fn volume(&self) -> &str {
        match self {
            Self::Key(OpenKeyId { volume, .. }) | Self::UnusedBlocks { volume, .. } => volume,
        }
    }
}
