//! Decides which blocks a member frees. Does no I/O.
//!
//! Each member frees its own blocks, since only it knows what it is about to refer to. The leader also frees those of former
//! members and of other epochs, once its own chains cover the window.

use std::collections::BTreeSet;

use super::Role;
use super::journal::Cursor;
use super::unreadable::Unreadable;
use crate::catalog::{Block, Catalog, Chain};
use crate::format::{Base, BlockRef, Extent};

/// What a member keeps of its own chains.
#[derive(Default)]
pub(super) struct Retained<'a> {
    /// The caller adds the blocks of `bases`.
    pub blocks: BTreeSet<BlockRef>,
    pub bases: Vec<&'a Base>,
    /// Whether a checkpoint is as old as the window.
    covers_window: bool,
    /// Whether the present chain has such a checkpoint, so that no time within the window needs any other.
    is_gapless: bool,
}

/// A member whose chain was found complete.
pub(super) struct Collector<'a> {
    pub catalog: &'a Catalog,
    /// From before the listing.
    pub cursor: &'a Cursor,
    pub role: &'a Role,
    /// The beginning of the window.
    pub cutoff_ms: u64,
    /// The heads that may reach a higher log index than the cursor, among those that this member is in charge of.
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
            if head.label.writer == self.cursor.writer
                && (!retained.covers_window || self.further.contains(&head.extent.block))
            {
                self.retain(&chain, &mut retained);
            }
        }
        retained
    }

    /// Keeps a chain from its last checkpoint before the window.
    fn retain(&self, chain: &Chain<'a>, retained: &mut Retained<'a>) {
        let mut links = &chain.links[..];
        for base in chain.bases() {
            let Ok(since) = chain.since(base) else { break };
            retained.bases.push(base);
            if base.until.time_ms <= self.cutoff_ms && self.catalog.has_all(&base.manifest) {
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
                || self.unreadable.contains(block.label.block) && !retained.is_gapless
        };
        // Another writer's blocks go together.
        let is_needed = |it: &&Block| {
            it.label.time_ms > self.cutoff_ms
                || self.further.contains(&it.label.block)
                || is_spared(it)
        };
        let needed: BTreeSet<_> = blocks()
            .filter(is_needed)
            .map(|it| (it.label.writer.epoch, &it.label.writer.node))
            .collect();
        let is_garbage = |block: &&Block| {
            let writer = &block.label.writer;
            let is_obsolete = match *writer == self.cursor.writer {
                true => !retained.blocks.contains(&block.label.block) && !is_spared(block),
                false => retained.covers_window && !needed.contains(&(writer.epoch, &writer.node)),
            };
            is_obsolete
                && self.role.is_in_charge(&self.cursor.writer, writer)
                && !self.is_pinned(block)
        };
        blocks().filter(is_garbage).map(Block::extent).collect()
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
