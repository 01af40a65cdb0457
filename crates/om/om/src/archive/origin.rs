//! The row of `om.db` that says from which states its epoch and the earlier ones began. Only `ozone repair` writes it.

use std::ops::Range;

use om_core::tables;
use ozone_db::{Batch, DbError, Store};

const TABLE: &str = tables::ALL[tables::META_SLOT];
/// Its value is `TIME START..END START..END ...`, the latest restore first.
const KEY: &[u8] = b"#EPOCH-ORIGIN";
/// Earlier restores are forgotten.
const RESTORES_MAX: usize = 100;

/// The beginning of an epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// In milliseconds since 1970; 0 in the first epoch, and after a restore by an earlier release.
    pub began_ms: u64,
    /// For each restore, the log indexes between the restored state and the new epoch.
    skipped: Vec<Range<u64>>,
}

impl Origin {
    pub fn read(store: &dyn Store) -> Result<Self, DbError> {
        Ok(store.get(TABLE, KEY)?.and_then(|row| Self::parse(&row)).unwrap_or_default())
    }

    fn parse(row: &[u8]) -> Option<Self> {
        let range = |word: &str| {
            let (start, end) = word.split_once("..")?;
            Some(start.parse().ok()?..end.parse().ok()?)
        };
        let mut words = std::str::from_utf8(row).ok()?.split(' ');
        Some(Self {
            began_ms: words.next()?.parse().ok()?,
            skipped: words.map_while(range).collect(),
        })
    }

    /// Records that `epoch` begins with the state at the log index `restored`.
    pub fn put_next(self, restored: u64, epoch: u64, now_ms: u64, batch: &mut Batch) {
        let skipped = std::iter::once(restored.saturating_add(1)..epoch).chain(self.skipped);
        let words: Vec<_> =
            skipped.take(RESTORES_MAX).map(|it| format!("{}..{}", it.start, it.end)).collect();
        batch.put(TABLE, KEY, format!("{now_ms} {}", words.join(" ")).into_bytes());
    }

    /// Whether a restore has abandoned the change at this log index.
    pub fn has_abandoned(&self, index: u64) -> bool {
        self.skipped.iter().any(|it| it.contains(&index))
    }
}
