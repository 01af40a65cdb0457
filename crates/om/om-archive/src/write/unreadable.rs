//! Tracks the blocks that a member cannot read. Does no I/O.
//!
//! Such a block is not garbage: the right key file or a repaired replica brings its states back.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::format::BlockRef;

/// An unreadable block is kept at least this long, even with a shorter window, so that the operator can
/// notice it. The period begins again at each start.
const GRACE_PERIOD: Duration = Duration::from_secs(86_400);

/// The blocks of a member's archive that it cannot read, and keeps.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UnreadableBlocks {
    /// The number of blocks.
    pub count: u64,
    /// Why the first block cannot be read.
    pub cause: String,
}

/// Since when each block has been unreadable.
#[derive(Default)]
pub(super) struct Unreadable(BTreeMap<BlockRef, Instant>);

impl Unreadable {
    /// Replaces the set of unreadable blocks by those in `causes`. Returns the finding for the operator, which leaves out needless blocks.
    pub fn update(
        &mut self,
        mut causes: BTreeMap<BlockRef, String>,
        is_needless: impl Fn(BlockRef) -> bool,
    ) -> Option<UnreadableBlocks> {
        let since = |id| self.0.get(id).copied().unwrap_or_else(Instant::now);
        let blocks: BTreeMap<_, _> = causes.keys().map(|id| (*id, since(id))).collect();
        let had_none = std::mem::replace(&mut self.0, blocks).is_empty();
        causes.retain(|id, _| !is_needless(*id));
        let (count, cause) = (causes.len() as u64, causes.into_values().next()?);
        if had_none {
            tracing::warn!(count, cause, "failed to read blocks of the archive; they are kept");
        }
        Some(UnreadableBlocks { count, cause })
    }

    pub fn contains(&self, block: BlockRef) -> bool {
        self.0.contains_key(&block)
    }

    pub fn is_in_grace_period(&self, block: BlockRef) -> bool {
        self.0.get(&block).is_some_and(|since| since.elapsed() < GRACE_PERIOD)
    }
}
