//! Decides which blocks a member frees. Does no I/O.
//!
//! Each member frees its own blocks, since only it knows what it is about to refer to. The leader also frees those of former
//! members and of other epochs, once its present chain covers the window. A state is freed only when it has expired, or an
//! administrator has given it up at SCM.

use std::collections::BTreeSet;

use hdds_proto::recovery::ABANDONED_HISTORY_MS;

use super::Role;
use super::journal::Cursor;
use super::unreadable::Unreadable;
use crate::blocks::Listing;
use crate::catalog::{Block, Catalog, Chain, Link};
use crate::format::{Base, BlockRef, Extent, Point};
use crate::kept::{Span, union};

/// Which states must stay.
pub(super) struct Retention {
    now_ms: u64,
    /// The beginning of the window.
    cutoff_ms: u64,
    /// The histories that were abandoned after this time stay.
    abandoned_ms: u64,
    /// The spans of time that holds and protections cover.
    spans: Vec<Span>,
}

impl Retention {
    /// The member's own `window_ms` counts only if it is longer than SCM's, so that a restart with a shorter window frees nothing.
    pub fn new(listing: &Listing, window_ms: u64, now_ms: u64) -> Self {
        let kept = listing.kept.clone().unwrap_or_default();
        let ago = |ms| now_ms.saturating_sub(ms).max(listing.window_dropped_ms.min(now_ms));
        Self {
            now_ms,
            cutoff_ms: ago(window_ms.max(kept.retention_ms)),
            abandoned_ms: ago(ABANDONED_HISTORY_MS),
            spans: union(kept.spans.iter().map(|it| it.from_ms..=it.to_ms.unwrap_or(u64::MAX))),
        }
    }

    pub fn is_on_hold(&self) -> bool {
        self.is_protected_since(u64::MAX)
    }

    pub fn keeps_the_past(&self) -> bool {
        !self.is_expired(self.now_ms)
    }

    /// Whether no state before this time must stay.
    pub fn is_expired(&self, time_ms: u64) -> bool {
        time_ms <= self.cutoff_ms && self.spans.iter().all(|span| time_ms <= *span.start())
    }

    /// The last of these states, which are in the order of their times, that is from before the window.
    pub fn last_before_window(&self, points: impl Iterator<Item = Point>) -> Option<Point> {
        points.take_while(|point| point.time_ms <= self.cutoff_ms).last()
    }

    /// Whether a history that was abandoned at this time must stay.
    pub fn keeps_abandoned(&self, time_ms: u64) -> bool {
        time_ms > self.abandoned_ms
    }

    /// Whether a hold or protection covers a state from this time on.
    fn is_protected_since(&self, time_ms: u64) -> bool {
        self.spans.iter().any(|span| time_ms <= *span.end())
    }
}

/// What a member keeps of its own chains.
#[derive(Default)]
pub(super) struct Retained<'a> {
    /// The blocks to keep. The caller adds the blocks of the checkpoints in `bases`.
    pub blocks: BTreeSet<BlockRef>,
    pub bases: Vec<&'a Base>,
    /// Whether one of the kept checkpoints is from before the window.
    covers_window: bool,
    /// Whether the present chain has such a checkpoint, so that no time within the window needs any other.
    is_gapless: bool,
}

/// Finds the garbage of a member whose chain was found complete.
pub(super) struct Collector<'a> {
    pub catalog: &'a Catalog,
    /// The cursor from before the listing.
    pub cursor: &'a Cursor,
    pub role: &'a Role,
    pub retention: Retention,
    /// The last blocks of the chains that may reach a higher log index than the present one had when the window began, among the chains that this
    /// member is in charge of.
    pub further: BTreeSet<BlockRef>,
    pub unreadable: &'a Unreadable,
}

impl<'a> Collector<'a> {
    pub fn retained(&self, own: &Chain<'a>) -> Retained<'a> {
        let mut retained = Retained::default();
        self.retain(own, &mut retained);
        retained.is_gapless = retained.covers_window;
        for chain in self.catalog.chains() {
            let head = chain.head();
            if head.label.writer != self.cursor.writer {
                continue;
            }
            if !retained.covers_window || self.further.contains(&head.extent.block) {
                self.retain(&chain, &mut retained);
            }
            for span in &self.retention.spans {
                self.retain_span(&chain, span, &mut retained);
            }
        }
        retained
    }

    /// Keeps a chain from its last checkpoint before a span to the first checkpoint after it.
    fn retain_span(&self, chain: &Chain<'a>, span: &Span, retained: &mut Retained<'a>) {
        let is_early = |base: &Base| base.until.time_ms <= *span.end();
        let is_needed = |link: &&Link<'_>| {
            link.log.start.time_ms <= *span.end() || link.log.base.as_ref().is_none_or(is_early)
        };
        for base in chain.bases().into_iter().filter(|base| is_early(base)) {
            let Ok(since) = chain.since(base) else { break };
            retained.bases.push(base);
            retained.blocks.extend(since.iter().filter(is_needed).map(|it| it.extent.block));
            if base.until.time_ms <= *span.start() && self.catalog.has_all(&base.manifest) {
                break;
            }
        }
    }

    /// Keeps a chain from its last checkpoint before the window.
    fn retain(&self, chain: &Chain<'a>, retained: &mut Retained<'a>) {
        let mut links = &chain.links[..];
        for base in chain.bases() {
            let Ok(since) = chain.since(base) else { break };
            retained.bases.push(base);
            if base.until.time_ms <= self.retention.cutoff_ms
                && self.catalog.has_all(&base.manifest)
            {
                (links, retained.covers_window) = (since, true);
                break;
            }
        }
        retained.blocks.extend(links.iter().map(|link| link.extent.block));
    }

    pub fn garbage(&self, retained: &Retained<'_>) -> Vec<Extent> {
        let blocks = || self.catalog.blocks.values();
        let is_spared = |block: &Block| {
            self.unreadable.is_in_grace_period(block.label.block)
                || self.unreadable.contains(block.label.block)
                    && (!retained.is_gapless
                        || self.retention.is_protected_since(block.label.time_ms))
        };
        // The blocks of another writer are freed all together, or not at all.
        let is_needed = |block: &&Block| {
            let (time_ms, retention) = (block.label.time_ms, &self.retention);
            time_ms > retention.cutoff_ms
                || retention.is_protected_since(time_ms)
                || self.abandoned_ms(block).is_some_and(|ms| retention.keeps_abandoned(ms))
                || self.further.contains(&block.label.block)
                || is_spared(block)
        };
        let needed: BTreeSet<_> = blocks()
            .filter(is_needed)
            .map(|it| (it.label.writer.epoch, &it.label.writer.node))
            .collect();
        let is_garbage = |block: &&Block| {
            let writer = &block.label.writer;
            let is_obsolete = match *writer == self.cursor.writer {
                true => !retained.blocks.contains(&block.label.block) && !is_spared(block),
                false => retained.is_gapless && !needed.contains(&(writer.epoch, &writer.node)),
            };
            is_obsolete
                && self.role.is_in_charge(&self.cursor.writer, writer)
                && !self.is_pinned(block)
        };
        blocks().filter(is_garbage).map(Block::extent).collect()
    }

    /// For a block of another epoch, when this epoch replaced that one. A trial restore that ran beside
    /// this epoch counts as abandoned at its last block.
    fn abandoned_ms(&self, Block { label, .. }: &Block) -> Option<u64> {
        (label.writer.epoch != self.cursor.writer.epoch)
            .then(|| label.time_ms.max(self.role.epoch_began_ms))
    }

    /// Whether a log block may have been begun after the cursor, or marks a stream that is still there as diverged.
    fn is_pinned(&self, block: &Block) -> bool {
        block.label.log.as_ref().is_some_and(|log| match log.is_diverged {
            true => {
                self.catalog.links().any(|it| it.log.stream == log.stream && !it.log.is_diverged)
            }
            false => {
                log.stream == self.cursor.stream
                    && log.start.position >= self.cursor.archived.position
            }
        })
    }
}
