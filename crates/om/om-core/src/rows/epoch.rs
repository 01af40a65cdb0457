//! The row of `om.db` that names its history. Only `ozone repair` writes it, and other members get it with the leader's snapshot.

use hdds_proto::recovery::{Cause, Epoch};
use ozone_db::{Batch, CodecError, DbError, Store};

use super::tables::{self, EPOCH_KEY};

const TABLE: &str = tables::ALL[tables::META_SLOT];

/// Reads the epoch from `om.db`. A database without the row is in epoch 0 of `service`.
///
/// # Errors
/// The store failed, or the row is corrupt.
pub fn read(store: &dyn Store, service: &str) -> Result<Epoch, DbError> {
    let Some(row) = store.get(TABLE, EPOCH_KEY)? else {
        return Ok(Epoch { service: service.to_owned(), number: 0, cause: Cause::Creation.into() });
    };
    parse(&row).ok_or_else(|| DbError::Codec {
        table: TABLE,
        key: EPOCH_KEY.escape_ascii().to_string(),
        source: CodecError("expected NUMBER CAUSE SERVICE".to_owned()),
    })
}

pub(crate) fn parse(row: &[u8]) -> Option<Epoch> {
    let mut words = std::str::from_utf8(row).ok()?.splitn(3, ' ');
    let (number, cause) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(Epoch { number, cause, service: words.next()?.to_owned() })
}

/// Begins an epoch.
pub fn put(batch: &mut Batch, Epoch { service, number, cause }: &Epoch) {
    batch.put(TABLE, EPOCH_KEY, format!("{number} {cause} {service}").into_bytes());
}
