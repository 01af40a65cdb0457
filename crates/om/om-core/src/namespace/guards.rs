//! The row of `metaTable` that holds the guards of S3 access.

use om_proto::guards::Guards;
use ozone_db::{CodecError, DbError};
use prost::Message;

use crate::namespace::Namespace;
use crate::rows::tables::{ALL, GUARDS_KEY, META_SLOT};

pub(crate) fn decode(row: Option<&[u8]>) -> Result<Guards, DbError> {
    let bytes = hex::decode(row.unwrap_or_default()).ok();
    bytes.and_then(|bytes| Guards::decode(&*bytes).ok()).ok_or_else(|| DbError::Codec {
        table: ALL[META_SLOT],
        key: GUARDS_KEY.escape_ascii().to_string(),
        source: CodecError("the guards are corrupt".to_owned()),
    })
}

/// The guards that apply if the row cannot be read: all are enabled.
pub(crate) fn strictest() -> Guards {
    let mut guards = Guards::default();
    (guards.access_control, guards.single_account) = (Some(true), Some(true));
    guards
}

impl Namespace<'_> {
    pub(crate) fn guards(&self) -> Result<Guards, DbError> {
        decode(self.get_bytes(META_SLOT, GUARDS_KEY)?.as_deref())
    }

    pub(crate) fn put_guards(&mut self, guards: &Guards) {
        self.put_bytes(META_SLOT, GUARDS_KEY, Some(hex::encode(guards.encode_to_vec()).into()));
    }

    /// Whether the buckets of this volume belong to a single account. A tenant is an account of its own.
    pub(crate) fn is_in_account(&self, volume: &str, s3_volume: &str) -> bool {
        volume == s3_volume && self.cache().has_single_account()
    }

    /// Removes `user` as the stored administrator, so that a later user of this name does not become one.
    pub(crate) fn forget_administrator(&mut self, user: &str) -> Result<(), DbError> {
        let mut guards = self.guards()?;
        if self.has_level(crate::FeatureLevel::ACCOUNT)
            && !user.is_empty()
            && guards.administrator == user
        {
            guards.administrator.clear();
            self.put_guards(&guards);
        }
        Ok(())
    }
}
