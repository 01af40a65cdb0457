//! Computes the states that an archive can restore, from what the datanodes and SCM have.
//!
//! To be restorable, a time needs a complete checkpoint before it, the log from there on, and the
//! [blocks of the keys](crate::kept) that were deleted since.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use compile_once::compile_once;

use crate::catalog::{Catalog, Chain, Link};
use crate::format::{BlockRef, Extent, Identity, Point};
use crate::kept::{KeptTimes, intersection, union};
use crate::manifests::Manifests;
use crate::read::Reader;

/// What can be restored of one epoch.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History {
    /// The member whose chain reaches furthest.
    pub writer: Identity,
    /// The stream of that chain.
    pub stream: u64,
    /// The last state of that chain.
    pub end: Point,
    /// The times that can be restored with all their data, in milliseconds since 1970; the oldest first.
    pub spans: Vec<RangeInclusive<u64>>,
}

/// The restorable states according to one listing. The value stays valid as time passes, and while the member that has listed goes on writing.
#[derive(Clone, Debug, Default)]
pub struct RecoveryPoints {
    /// One entry for each complete chain, the furthest first. The spans ignore whether the keys still have their blocks.
    chains: Vec<History>,
    kept: KeptTimes,
    /// The time of the oldest change that the member has not archived.
    unarchived_ms: Option<u64>,
    /// The lowest epoch of which a log block may be hidden, and why.
    hidden: Option<(u64, String)>,
}

impl RecoveryPoints {
    /// The history of each epoch, the highest epoch first.
    pub fn histories(&self, now_ms: u64) -> Vec<History> {
        let kept = self.kept.spans(now_ms);
        let archived_ms = self.unarchived_ms.map_or(now_ms, |ms| ms.saturating_sub(1));
        let closed = |span: &RangeInclusive<u64>| match *span.end() {
            u64::MAX => *span.start()..=archived_ms.min(now_ms),
            end_ms => *span.start()..=end_ms.min(now_ms),
        };
        let of_epoch = |chains: &[History]| {
            let stored = chains.iter().flat_map(|chain| &chain.spans).map(closed);
            let whole = stored.flat_map(|span| kept.iter().map(move |it| intersection(&span, it)));
            History { spans: union(whole), ..chains[0].clone() }
        };
        self.chains
            .chunk_by(|one, next| one.writer.epoch == next.writer.epoch)
            .map(of_epoch)
            .collect()
    }

    /// The times that can be restored in `epoch` and the epochs before it. A later epoch is a trial restore, and does not count.
    pub fn spans(&self, epoch: u64, now_ms: u64) -> Vec<RangeInclusive<u64>> {
        let histories = self.histories(now_ms).into_iter();
        union(histories.filter(|it| it.writer.epoch <= epoch).flat_map(|it| it.spans))
    }

    /// Why a history before `epoch` may reach further than the listing shows.
    pub fn hidden_before(&self, epoch: u64) -> Option<&str> {
        self.hidden.as_ref().filter(|(lowest, _)| *lowest < epoch).map(|(_, cause)| cause.as_str())
    }

    /// The oldest time that the retention time covers, by the labels alone.
    pub fn labelled_since_ms(&self, now_ms: u64) -> Option<u64> {
        self.kept.labelled_since_ms(now_ms)
    }

    /// When the last protection of a backup expires, by the labels alone; `None` if they cannot tell.
    pub fn protected_until_ms(&self) -> Option<u64> {
        self.kept.protected_until_ms
    }

    /// Adds what the member has learned since the listing.
    pub(crate) fn updated(mut self, unarchived_ms: Option<u64>, dropped_ms: u64) -> Self {
        (self.unarchived_ms, self.kept.dropped_ms) =
            (unarchived_ms, dropped_ms.max(self.kept.dropped_ms));
        self
    }
}

impl Reader {
    /// What can be restored at `now_ms`, the highest epoch first.
    ///
    /// # Errors
    /// SCM failed.
    #[compile_once]
    pub async fn recovery_points(&self, now_ms: u64) -> anyhow::Result<Vec<History>> {
        let catalog = self.catalog().await?;
        Ok(Finder::new(self).find(&catalog, None, &|_| false, now_ms).await.histories(now_ms))
    }
}

/// Finds recovery points, and caches what it has read to find them.
pub(crate) struct Finder<'a> {
    reader: &'a Reader,
    pub manifests: Manifests<'a>,
    /// The last state in the head of each chain, and how much of that block was read.
    ends: BTreeMap<BlockRef, (Point, Extent)>,
}

impl<'a> Finder<'a> {
    pub fn new(reader: &'a Reader) -> Self {
        Self { reader, manifests: Manifests::new(reader), ends: BTreeMap::new() }
    }

    /// Finds the recovery points in a catalog. `own` is the last block and state of the chain that the caller goes on writing. `is_freed`
    /// returns whether the caller has queued the deletion of a block.
    pub async fn find(
        &mut self,
        catalog: &Catalog,
        own: Option<(Extent, Point)>,
        is_freed: &(dyn Fn(BlockRef) -> bool + Sync),
        now_ms: u64,
    ) -> RecoveryPoints {
        self.ends.retain(|block, _| catalog.blocks.contains_key(block));
        let (kept, mut chains) = (KeptTimes::of(catalog), Vec::new());
        let history = |Link { label, log, .. }: Link<'_>, end, span| History {
            writer: label.writer.clone(),
            stream: log.stream,
            end,
            spans: vec![span],
        };
        // The epoch of the caller's chain, and the time from which that chain makes the other chains of the epoch needless.
        let mut covered = None;
        if let Some((tail, end)) = own
            && let Ok(chain) = catalog.chain(tail)
            && let Some(since_ms) = self.oldest_checkpoint_ms(catalog, &chain, is_freed).await
        {
            covered = Some((chain.head().label.writer.epoch, since_ms));
            chains.push(history(chain.head(), end, since_ms..=u64::MAX));
        }
        let kept_ms = kept.spans(now_ms).first().map_or(now_ms, |span| *span.start());
        for chain in catalog.chains() {
            let head = chain.head();
            let covered_ms = covered
                .filter(|(epoch, _)| *epoch == head.label.writer.epoch)
                .map_or(u64::MAX, |(_, ms)| ms);
            if covered_ms > kept_ms
                && !head.log.is_disabled
                && !catalog.has_diverged(head.log.stream)
                && let Some(since_ms) = self.oldest_checkpoint_ms(catalog, &chain, is_freed).await
                && since_ms < covered_ms
            {
                let (end, until_ms) = match self.end(catalog, head, covered_ms).await {
                    Some(end) => (end, valid_until_ms(catalog, &chain, end)),
                    None => (head.log.start, head.log.start.time_ms.saturating_sub(1)),
                };
                chains.push(history(head, end, since_ms..=until_ms));
            }
        }
        chains.sort_by_key(|it| Reverse((it.writer.epoch, it.end.index)));
        let unlisted = catalog.listing.unlisted.first().map(|cause| (0, cause.clone()));
        let is_beyond =
            |epoch, index| chains.iter().all(|it| it.writer.epoch != epoch || it.end.index < index);
        let rejected = catalog.rejected().filter_map(|(label, error)| {
            let epoch = label.writer.epoch;
            is_beyond(epoch, label.log.as_ref()?.start.index).then(|| (epoch, error.to_string()))
        });
        let hidden = rejected.chain(unlisted).min();
        RecoveryPoints { chains, kept, unarchived_ms: None, hidden }
    }

    async fn oldest_checkpoint_ms(
        &mut self,
        catalog: &Catalog,
        chain: &Chain<'_>,
        is_freed: &(dyn Fn(BlockRef) -> bool + Sync),
    ) -> Option<u64> {
        for base in chain.bases().into_iter().rev() {
            if chain.since(base).is_ok()
                && catalog.has_all(&base.manifest)
                && base.manifest.iter().all(|it| !is_freed(it.block))
                && let Ok(manifest) = self.manifests.get(catalog, base).await
                && catalog.has_all(manifest.pieces())
            {
                return Some(base.until.time_ms);
            }
        }
        None
    }

    /// The last state in a block. A cached state from `enough_ms` on suffices, so that the growing log of another member is not read again and again.
    async fn end(&mut self, catalog: &Catalog, head: Link<'_>, enough_ms: u64) -> Option<Point> {
        let (known, read) = self
            .ends
            .get(&head.extent.block)
            .copied()
            .unwrap_or((head.log.start, Extent::default()));
        if read == head.extent || known.time_ms >= enough_ms {
            return Some(known);
        }
        let log = self.reader.log(catalog, head).await.ok()?;
        let end = log.frames.last().map_or(head.log.start, |frame| frame.end);
        self.ends.insert(head.extent.block, (end, head.extent));
        Some(end)
    }
}

/// The last time for which a chain that ends with the state `end` is known to have all changes.
fn valid_until_ms(catalog: &Catalog, chain: &Chain<'_>, end: Point) -> u64 {
    let Link { label, log, .. } = chain.head();
    if catalog.disabled_ms(log.stream).is_some() {
        return end.time_ms.saturating_sub(1);
    }
    let (of_epoch, of_others): (Vec<_>, Vec<_>) =
        catalog.links().partition(|it| it.label.writer.epoch == label.writer.epoch);
    // A later state of the member has an earlier time if its clock was ahead.
    let successors =
        of_epoch.iter().filter(|it| it.label.writer == label.writer && it.log.stream != log.stream);
    let corrected = successors
        .map(|it| it.log.start)
        .filter(|it| it.index >= end.index && it.time_ms < end.time_ms);
    if let Some(corrected_ms) = corrected.map(|it| it.time_ms).min() {
        let starts = chain.links.iter().map(|it| it.log.start.time_ms);
        return starts.filter(|ms| *ms <= corrected_ms).max().unwrap_or(0).saturating_sub(1);
    }
    let bases = of_epoch.iter().filter_map(|it| Some(it.log.base.as_ref()?.until));
    let states: Vec<_> = of_epoch.iter().map(|it| it.log.start).chain(bases).collect();
    let unchanged = states.iter().filter(|it| it.index == end.index).map(|it| it.time_ms);
    // The last state of an epoch lasts until the next epoch begins.
    let later = of_others.iter().map(|it| it.log.start.time_ms).filter(|ms| *ms > end.time_ms);
    let replaced_ms = later.min().filter(|_| states.iter().all(|it| it.index <= end.index));
    let until_ms = unchanged.chain(replaced_ms.map(|ms| ms - 1)).fold(end.time_ms, u64::max);
    let first_key = catalog.unencrypted_until.filter(|_| catalog.lacks_key(label));
    first_key.map_or(until_ms, |(_, until)| until_ms.min(until.time_ms))
}
