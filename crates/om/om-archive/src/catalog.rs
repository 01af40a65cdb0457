//! The labels of an archive's blocks, and the chains that they form. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};

use crate::blocks::{Listing, Stored};
use crate::format::{Base, BlockRef, Extent, FormerService, Label, LogLabel, Point};
use crate::seal::{Keys, MasterKey};

pub struct Block {
    pub label: Label,
    pub stored: Stored,
    /// Why the block must not be used, if so. The label of such a block cannot be trusted.
    pub rejection: Option<String>,
    /// Whether the block has the master key that new blocks get.
    pub has_current_key: bool,
    /// The block's master key, if that is derived from a cluster key.
    pub derived_key: Option<MasterKey>,
}

impl Block {
    pub fn extent(&self) -> Extent {
        Extent { block: self.label.block, bytes: self.stored.location.length }
    }
}

pub struct Catalog {
    pub blocks: BTreeMap<BlockRef, Block>,
    /// Blocks whose label this release cannot parse.
    pub unknown: Vec<BlockRef>,
    /// The listing without its blocks.
    pub listing: Listing,
    has_keys: bool,
    /// The epoch and the state up to which the archive was unencrypted, as confirmed by a writer that has a key. Anybody can forge an
    /// unencrypted block, so without this confirmation a reader that has a key uses no such block.
    pub unencrypted_until: Option<(u64, Point)>,
    /// Whether the archive may still have blocks of the [former service](Self::former_service).
    pub has_former_blocks: bool,
}

/// A log block, or the prefix of one that belongs to a chain.
#[derive(Clone, Copy)]
pub struct Link<'a> {
    pub extent: Extent,
    pub label: &'a Label,
    pub log: &'a LogLabel,
}

/// A sequence of log blocks without a gap.
pub struct Chain<'a> {
    /// The blocks, oldest first; never empty.
    pub links: Vec<Link<'a>>,
    /// Why the block before the first cannot be used, if there was one.
    gap: Option<String>,
}

impl Catalog {
    pub fn new(mut listing: Listing, service: &str, keys: &Keys) -> Self {
        let stored = std::mem::take(&mut listing.blocks);
        // A label may pass on the key of another label, so repeat until no new key turns up.
        loop {
            let known = keys.inherited_count();
            let catalog = Self::open(&stored, listing, service, keys);
            if keys.inherited_count() == known {
                return catalog;
            }
            listing = catalog.listing;
        }
    }

    fn open(
        stored: &BTreeMap<BlockRef, Stored>,
        listing: Listing,
        service: &str,
        keys: &Keys,
    ) -> Self {
        let (mut blocks, mut unknown) = (BTreeMap::new(), Vec::new());
        for (&id, stored) in stored {
            let Some((label, unsealed)) = keys.open(&stored.label) else {
                unknown.push(id);
                continue;
            };
            let is_misplaced = label.block != id || label.writer.service != service;
            let has_current_key = unsealed.as_ref().is_ok_and(|it| it.has_current_key);
            let derived_key = unsealed.as_ref().ok().and_then(|it| it.derived_key);
            let rejection = unsealed.err().map(|error| error.to_string());
            let rejection = rejection
                .or(is_misplaced
                    .then(|| "it is forged: its label is that of another block".to_owned()));
            let label = Label { block: id, ..label };
            blocks.insert(
                id,
                Block { label, stored: stored.clone(), rejection, has_current_key, derived_key },
            );
        }
        let has_keys = keys.current().is_some();
        let mut catalog = Self {
            blocks,
            unknown,
            listing,
            has_keys,
            unencrypted_until: None,
            has_former_blocks: false,
        };
        catalog.unencrypted_until = (catalog.links())
            .filter_map(|it| Some((it.label.writer.epoch, it.log.unencrypted_until?)))
            .max_by_key(|(epoch, until)| (*epoch, until.index, until.time_ms));
        catalog
    }

    /// The id that the service had before, if a label names one.
    pub fn former_service(&self) -> Option<&FormerService> {
        self.links().filter_map(|it| it.log.former_service.as_ref()).max_by_key(|it| it.until_ms)
    }

    /// Adds the blocks that `service` has written under its former id, as those of former members.
    pub fn take_over(&mut self, service: &str, former: &FormerService, of_former: Self) {
        self.has_former_blocks = !of_former.listing.unlisted.is_empty();
        self.listing.unlisted.extend(of_former.listing.unlisted);
        self.unencrypted_until = self.unencrypted_until.or(of_former.unencrypted_until);
        for (id, mut block) in of_former.blocks {
            if block.label.time_ms <= former.until_ms {
                let writer = &mut block.label.writer;
                (writer.service, writer.node) =
                    (service.to_owned(), format!("{}/{}", former.id, writer.node));
                self.blocks.insert(id, block);
                self.has_former_blocks = true;
            }
        }
    }

    /// Whether a block has no key, although the reader has one.
    pub fn lacks_key(&self, label: &Label) -> bool {
        self.has_keys && label.key.is_none()
    }

    /// Whether all of `extents` are in usable blocks.
    pub fn has_all<'e>(&self, extents: impl IntoIterator<Item = &'e Extent>) -> bool {
        extents.into_iter().all(|it| self.find(*it).is_ok())
    }

    /// The usable block that has all of `extent`.
    pub fn find(&self, Extent { block: id, bytes }: Extent) -> anyhow::Result<&Block> {
        let block = self.blocks.get(&id).with_context(|| format!("{id} is missing"))?;
        if let Some(rejection) = &block.rejection {
            anyhow::bail!("{id} was rejected: {rejection}");
        }
        ensure!(
            !self.lacks_key(&block.label) || self.unencrypted_until.is_some(),
            "{id} was rejected: it is not encrypted, although {} is set",
            Keys::SETTING
        );
        let found = block.extent().bytes;
        ensure!(found >= bytes, "{id} has only {found} of {bytes} bytes");
        Ok(block)
    }

    /// The labels of the blocks that cannot be used, each with the reason.
    pub fn rejected(&self) -> impl Iterator<Item = (&Label, anyhow::Error)> {
        self.blocks.values().filter_map(|it| Some((&it.label, self.find(it.extent()).err()?)))
    }

    /// The usable log blocks.
    pub fn links(&self) -> impl Iterator<Item = Link<'_>> {
        self.blocks.values().filter_map(|block| self.link(block.extent()).ok())
    }

    fn link(&self, extent: Extent) -> anyhow::Result<Link<'_>> {
        let label = &self.find(extent)?.label;
        Ok(Link {
            extent,
            label,
            log: label.log.as_ref().context("a piece is named as a log block")?,
        })
    }

    /// The chains that no block continues, the newest first.
    pub fn chains(&self) -> Vec<Chain<'_>> {
        let continued: BTreeSet<Extent> = self.links().filter_map(|it| it.log.previous).collect();
        let mut heads: Vec<_> = self.links().filter(|it| !continued.contains(&it.extent)).collect();
        heads.sort_by_key(|head| std::cmp::Reverse((head.label.time_ms, head.extent.block.local)));
        heads.into_iter().filter_map(|head| self.chain(head.extent).ok()).collect()
    }

    /// The chain that ends with `head`.
    pub fn chain(&self, head: Extent) -> anyhow::Result<Chain<'_>> {
        let (mut links, mut gap) = (vec![self.link(head)?], None);
        while let Some(previous) =
            links.last().and_then(|it| it.log.previous).filter(|_| gap.is_none())
        {
            ensure!(links.len() <= self.blocks.len(), "the log blocks form a cycle");
            match self.link(previous) {
                Ok(link) => links.push(link),
                Err(error) => gap = Some(error.to_string()),
            }
        }
        links.reverse();
        Ok(Chain { links, gap })
    }

    /// When the writer of a stream marked it as disabled, if it did.
    pub fn disabled_ms(&self, stream: u64) -> Option<u64> {
        let mark = self.links().find(|it| it.log.is_disabled && it.log.stream == stream)?;
        Some(mark.label.time_ms)
    }

    pub fn has_diverged(&self, stream: u64) -> bool {
        self.links().any(|it| it.log.is_diverged && it.log.stream == stream)
    }
}

impl<'a> Chain<'a> {
    pub fn head(&self) -> Link<'a> {
        self.links[self.links.len() - 1]
    }

    /// The checkpoints that the labels name, the newest first.
    pub fn bases(&self) -> Vec<&'a Base> {
        let mut bases: Vec<_> =
            self.links.iter().rev().filter_map(|it| it.log.base.as_ref()).collect();
        bases.dedup();
        bases
    }

    /// The blocks from a checkpoint to the head of the chain: they have the frames after `base`, and a label that names it.
    pub fn since(&self, base: &Base) -> anyhow::Result<&[Link<'a>]> {
        let named = self.links.iter().rposition(|it| it.log.base.as_ref() == Some(base));
        let links = &self.links[..named.map_or(0, |at| at + 1)];
        let first = links.iter().rposition(|it| it.log.start.position <= base.from);
        let gap =
            || self.gap.clone().unwrap_or_else(|| "the log begins after its checkpoint".to_owned());
        Ok(&self.links[first.with_context(gap)?..])
    }
}
