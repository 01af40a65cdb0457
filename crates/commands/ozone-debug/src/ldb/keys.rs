//! Keys of rows as text, and back for `--startkey` and `--endkey`.

use container_store::tables::{self, PREFIX_BYTES};
use hdds_types::ContainerId;
use uuid::Uuid;

/// How a table encodes its keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyType {
    Text,
    /// Eight bytes, big-endian.
    Long,
    Uuid,
    /// Shown in hexadecimal.
    Bytes,
    /// Text; in schema V3 behind the container's id.
    InContainer,
    /// As [`Self::InContainer`] in schema V3, a long in schema V2.
    Transaction,
    /// A long for a block; text that begins with `#` otherwise.
    SchemaOne,
}

impl KeyType {
    pub fn show(self, key: &[u8]) -> String {
        let long = || key.try_into().ok().map(|bytes| i64::from_be_bytes(bytes).to_string());
        let shown = match self {
            Self::Text => None,
            Self::Long => long(),
            Self::Uuid => Uuid::from_slice(key).ok().map(|id| id.to_string()),
            Self::Bytes => Some(hex::encode(key)),
            Self::InContainer => in_container(key),
            Self::Transaction => in_container(key).or_else(long),
            Self::SchemaOne => long().filter(|_| !key.starts_with(b"#")),
        };
        shown.unwrap_or_else(|| text(key))
    }

    /// The key that [`Self::show`] prints as `text`. With a `container`, its id may be left out.
    pub fn parse(self, text: &str, container: Option<ContainerId>) -> Result<Vec<u8>, String> {
        let long = || text.parse().map(|number: i64| number.to_be_bytes().to_vec());
        let given = text.split_once('|').and_then(|(id, rest)| Some((id.parse().ok()?, rest)));
        let scoped = given.map(|(id, rest)| (ContainerId(id), rest));
        match (self, scoped.or(container.map(|id| (id, text)))) {
            (Self::InContainer | Self::Transaction, Some((id, rest))) => {
                Ok(tables::key(id, rest).to_vec())
            }
            (Self::Text | Self::InContainer, _) => Ok(text.into()),
            (Self::SchemaOne, _) => Ok(long().unwrap_or_else(|_| text.into())),
            (Self::Long | Self::Transaction, _) => long().map_err(|_| "a long".to_owned()),
            (Self::Uuid, _) => {
                Uuid::parse_str(text).map(|id| id.as_bytes().to_vec()).map_err(|_| "a UUID".into())
            }
            (Self::Bytes, _) => hex::decode(text).map_err(|_| "hexadecimal".to_owned()),
        }
    }
}

/// UTF-8, or else ASCII with `\xNN` for other bytes.
pub(super) fn text(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

fn in_container(key: &[u8]) -> Option<String> {
    let id = tables::container_of(key).filter(|id| key.starts_with(&tables::prefix(*id)))?;
    Some(format!("{id}|{}", text(key.get(PREFIX_BYTES..)?)))
}
