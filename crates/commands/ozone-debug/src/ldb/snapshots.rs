//! Values of the tables in which the Ozone Manager keeps snapshots.

use om_core::snapshots::{BlockReferences, BucketState, RowChange};
use prost::Message;
use serde_json::{Value, json};

use super::keys::text;
use super::tables::KEY_INFO;
use super::values::ValueType;

/// One of these tables.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Row,
    Change,
    Block,
    Bucket,
}

fn parse<M: Message + Default>(value: &[u8]) -> Result<M, String> {
    M::decode(value).map_err(|error| error.to_string())
}

impl Kind {
    pub fn decode(self, key: &[u8], value: &[u8]) -> Result<Value, String> {
        Ok(match self {
            Self::Row if value.is_empty() => json!({"existed": false}),
            Self::Row => {
                let is_directory = key.starts_with(b"d");
                let message = if is_directory { "hadoop.ozone.DirectoryInfo" } else { KEY_INFO };
                json!({"existed": true, "row": ValueType::Message(message).decode(key, value)?})
            }
            Self::Change => {
                let RowChange { stored_at, ancestors, is_unlocated, is_orphan } = parse(value)?;
                let ancestors: Value = ancestors.iter().map(|row| text(row)).collect();
                json!({"storedAt": stored_at, "ancestors": ancestors, "unlocated": is_unlocated, "orphan": is_orphan})
            }
            Self::Block => {
                let BlockReferences { keys, snapshots, is_restored, .. } = parse(value)?;
                json!({"keys": keys, "snapshots": snapshots, "restored": is_restored})
            }
            Self::Bucket if key.starts_with(b"#") => ValueType::Bytes.decode(key, value)?,
            Self::Bucket => {
                let BucketState { volume, bucket, since, is_migrating, shared_blocks, .. } =
                    parse(value)?;
                json!({"volume": volume, "bucket": bucket, "since": since, "migrating": is_migrating, "sharedBlocks": shared_blocks})
            }
        })
    }

    pub fn type_name(self) -> &'static str {
        match self {
            Self::Row => "SnapshotRow",
            Self::Change => "RowChange",
            Self::Block => "BlockReferences",
            Self::Bucket => "BucketState",
        }
    }
}
