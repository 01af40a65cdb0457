//! The row of `om.db` that says from which states its epoch and the earlier ones began. Only `ozone repair` writes it.

use std::ops::Range;

use hdds_proto::recovery::{Cause, Epoch};
use om_core::{Applied, tables};
use ozone_db::{Batch, DbError, Store};

const TABLE: &str = tables::ALL[tables::META_SLOT];
/// The row's key. The value is `TIME START..END START..END ... INDEX@TERM ...`, the latest restore first.
const KEY: &[u8] = b"#EPOCH-ORIGIN";
/// The number of restores that the row remembers.
const RESTORES_MAX: usize = 100;

/// The beginning of an epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// When the epoch began, in milliseconds since 1970; 0 in the first epoch, and after a restore by an earlier release.
    pub began_ms: u64,
    /// For each restore, the log indexes between the restored state and the new epoch.
    skipped: Vec<Range<u64>>,
    /// For each recovery, the last entry of the survivor's log. A later leader may have replaced the entries up to it.
    pub survivors: Vec<Applied>,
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
        let entry = |word: &str| {
            let (index, term) = word.split_once('@')?;
            Some(Applied { term: term.parse().ok()?, index: index.parse().ok()? })
        };
        let mut words = std::str::from_utf8(row).ok()?.split(' ');
        Some(Self {
            began_ms: words.next()?.parse().ok()?,
            skipped: words.clone().map_while(range).collect(),
            survivors: words.filter_map(entry).collect(),
        })
    }

    /// Records that `epoch` begins with the state at the log entry `restored`.
    pub fn put_next(self, restored: Applied, epoch: &Epoch, now_ms: u64, batch: &mut Batch) {
        let skipped = std::iter::once(restored.index.saturating_add(1)..epoch.number);
        let skipped = skipped.chain(self.skipped).take(RESTORES_MAX);
        let survivor = (epoch.cause() == Cause::Recover).then_some(restored);
        let survivors = survivor.into_iter().chain(self.survivors).take(RESTORES_MAX);
        let words: Vec<_> = (skipped.map(|it| format!("{}..{}", it.start, it.end)))
            .chain(survivors.map(|it| format!("{}@{}", it.index, it.term)))
            .collect();
        batch.put(TABLE, KEY, format!("{now_ms} {}", words.join(" ")).into_bytes());
    }

    /// Whether a restore has abandoned the change at this log index.
    pub fn has_abandoned(&self, index: u64) -> bool {
        self.skipped.iter().any(|it| it.contains(&index))
    }
}
