//! Chooses the state to restore, and finds the reasons why it may not be the right one.
//!
//! An old end of the log looks complete. So whatever suggests a later one is a *doubt*, which only the operator may overrule.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail, ensure};

use super::Reader;
use crate::catalog::{Catalog, Chain, Link};
use crate::format::{Base, Identity, Manifest, Notes, Point};
use crate::utc;

/// The most datanodes or blocks that a message names.
const NAMED_MAX: usize = 5;

/// Which state to restore.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// The last one up to this time, in milliseconds since 1970; otherwise the last of all.
    pub at_ms: Option<u64>,
    /// Only one of this epoch.
    pub epoch: Option<u64>,
    /// Only one of this stream.
    pub stream: Option<u64>,
    /// The present time.
    pub now_ms: u64,
    /// How many datanodes may be absent without hiding an acknowledged block.
    pub absent_max: usize,
    /// Restores in spite of doubts.
    pub force: bool,
}

impl Wanted {
    fn until_ms(&self) -> u64 {
        self.at_ms.unwrap_or(u64::MAX)
    }
}

/// What one stream can restore.
#[derive(Clone, Debug)]
pub struct StreamSummary {
    /// Its id.
    pub stream: u64,
    /// Whose it is.
    pub writer: Identity,
    /// When its last log block was begun.
    pub active_ms: u64,
    /// Whether it has ever had a complete checkpoint.
    pub has_checkpoint: bool,
    /// The time of its oldest checkpoint.
    pub since_ms: Option<u64>,
    /// Its last state.
    pub end: Point,
    /// The size of all blocks of its writer, on one replica.
    pub bytes: u64,
    /// Why that state cannot be restored.
    pub problem: Option<String>,
}

/// The last wanted state of a chain.
struct Candidate<'a> {
    chain: Chain<'a>,
    /// The block in which it is reached.
    last: Link<'a>,
    end: Point,
    /// Whether the chain goes on.
    is_cut: bool,
    datanodes: Vec<String>,
    /// Why `last` was not read; the chain may then reach further than `end`.
    unread: Option<anyhow::Error>,
}

impl Candidate<'_> {
    fn writer(&self) -> &Identity {
        &self.last.label.writer
    }

    fn name(&self) -> String {
        let Identity { node, epoch, .. } = self.writer();
        format!("stream {:016x} of {node} in epoch {epoch}", self.last.log.stream)
    }
}

pub(super) struct Plan<'a> {
    pub writer: Identity,
    pub base: &'a Base,
    pub manifest: Manifest,
    pub log: Vec<Link<'a>>,
    pub end: Point,
    pub notes: Notes,
    /// Doubts that end when more datanodes have reported.
    pub awaited: Vec<String>,
    pub doubts: Vec<String>,
    /// Defects that do not affect the result.
    pub warnings: Vec<String>,
}

impl Reader {
    /// Checks that each stream has all its blocks. Also returns the other services that have an archive.
    ///
    /// # Errors
    /// SCM failed.
    pub async fn streams(&self) -> anyhow::Result<(Vec<StreamSummary>, Vec<String>)> {
        let first = self.list_streams().await?;
        // A listing is not atomic, and may have a new block without all that was written before it.
        if first.0.iter().any(|it| it.problem.is_some()) {
            self.list_streams().await
        } else {
            Ok(first)
        }
    }

    async fn list_streams(&self) -> anyhow::Result<(Vec<StreamSummary>, Vec<String>)> {
        let (catalog, mut streams) = (self.catalog().await?, Vec::<StreamSummary>::new());
        for it in self.candidates(&catalog, &Wanted::default()).await {
            if streams.iter().any(|known| known.stream == it.last.log.stream) {
                continue;
            }
            let is_present = |base: &&Base| {
                it.chain.since(base).is_ok()
                    && base.manifest.iter().all(|it| catalog.find(*it).is_ok())
            };
            let own = catalog.blocks.values().filter(|block| block.label.writer == *it.writer());
            streams.push(StreamSummary {
                stream: it.last.log.stream,
                writer: it.writer().clone(),
                active_ms: it.last.label.time_ms,
                has_checkpoint: !it.chain.bases().is_empty(),
                since_ms: it
                    .chain
                    .bases()
                    .into_iter()
                    .rfind(is_present)
                    .map(|base| base.until.time_ms),
                end: it.end,
                bytes: own.map(|block| block.extent().bytes).sum(),
                problem: self
                    .complete(&catalog, &it, u64::MAX)
                    .await
                    .err()
                    .map(|it| format!("{it:#}")),
            });
        }
        Ok((streams, catalog.listing.other_services.iter().cloned().collect()))
    }

    /// The furthest first.
    async fn candidates<'a>(&self, catalog: &'a Catalog, wanted: &Wanted) -> Vec<Candidate<'a>> {
        let mut candidates = Vec::new();
        for chain in catalog.chains() {
            let is_wanted = |it: &Link<'_>| {
                it.log.start.time_ms <= wanted.until_ms()
                    && wanted.epoch.is_none_or(|epoch| epoch == it.label.writer.epoch)
                    && wanted.stream.is_none_or(|stream| stream == it.log.stream)
            };
            let Some(last) = chain.links.iter().copied().rfind(is_wanted) else { continue };
            let (log, unread) = match self.log(catalog, last).await {
                Ok(log) => (log, None),
                Err(error) => (Default::default(), Some(error)),
            };
            let reached = log.frames.partition_point(|it| it.end.time_ms <= wanted.until_ms());
            let end = log.frames[..reached].last().map_or(last.log.start, |frame| frame.end);
            let is_cut = reached < log.frames.len();
            candidates.push(Candidate {
                chain,
                last,
                end,
                is_cut,
                datanodes: log.datanodes,
                unread,
            });
        }
        candidates.sort_by_key(|it| std::cmp::Reverse((it.writer().epoch, it.end.index)));
        candidates
    }

    /// The plan with the newest checkpoint from which the candidate's state can be reached.
    async fn complete<'a>(
        &self,
        catalog: &'a Catalog,
        candidate: &Candidate<'a>,
        until_ms: u64,
    ) -> anyhow::Result<Plan<'a>> {
        let Candidate { chain, last, end, unread, .. } = candidate;
        if let Some(error) = unread {
            bail!("{error:#}");
        }
        ensure!(!catalog.has_diverged(last.log.stream), "its member had diverged from the others");
        let mut first_error = None;
        for base in chain.bases() {
            if base.until.position > end.position || base.until.time_ms > until_ms {
                continue;
            }
            let planning = async {
                let log =
                    chain.since(base)?.iter().take_while(|it| it.log.start.position < end.position);
                let log = log.copied().collect();
                let manifest = self.manifest(catalog, base).await?;
                manifest.pieces().try_for_each(|piece| catalog.find(*piece).map(drop))?;
                let (awaited, doubts, warnings) = Default::default();
                let writer = candidate.writer().clone();
                anyhow::Ok(Plan {
                    writer,
                    base,
                    manifest,
                    log,
                    end: *end,
                    notes: last.log.notes,
                    awaited,
                    doubts,
                    warnings,
                })
            };
            match planning.await {
                Ok(plan) => return Ok(plan),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error
            .unwrap_or_else(|| anyhow!("it has no complete checkpoint before that state")))
    }

    pub(super) async fn plan<'a>(
        &self,
        catalog: &'a Catalog,
        wanted: &Wanted,
    ) -> anyhow::Result<Plan<'a>> {
        let mut candidates = self.candidates(catalog, wanted).await;
        if let Some(error) = candidates.iter_mut().find_map(|it| it.unread.take()) {
            return Err(error);
        }
        let epoch = choose_epoch(&candidates, wanted.until_ms())?
            .with_context(|| self.why_nothing(catalog, wanted))?;
        candidates.retain(|it| it.writer().epoch <= epoch);
        let mut passed = Vec::new();
        for chosen in &candidates {
            match self.complete(catalog, chosen, wanted.until_ms()).await {
                Ok(mut plan) => {
                    plan.weigh(catalog, passed);
                    plan.weigh_rejected(catalog, chosen, wanted);
                    plan.awaited.extend(catalog.listing.unlisted.iter().take(NAMED_MAX).cloned());
                    plan.awaited.extend(absent_datanodes(catalog, chosen, wanted));
                    plan.doubts.extend(outside_window(catalog, chosen, wanted));
                    plan.doubts.extend(within_gap(catalog, &candidates, chosen, wanted));
                    plan.doubts.extend(begun_anew(&candidates, chosen));
                    return Ok(plan);
                }
                Err(error) => passed.push((chosen, error)),
            }
        }
        let causes =
            passed.iter().take(NAMED_MAX).map(|(it, error)| format!("{}: {error:#}", it.name()));
        bail!("the archive is incomplete: {}", causes.collect::<Vec<_>>().join("; "))
    }

    fn why_nothing(&self, catalog: &Catalog, wanted: &Wanted) -> String {
        let oldest = catalog.links().map(|it| it.log.start.time_ms).min();
        let rejected = catalog.blocks.values().find_map(|it| catalog.find(it.extent()).err());
        let others =
            Vec::from_iter(catalog.listing.other_services.iter().map(String::as_str)).join(", ");
        match (oldest, rejected, catalog.unknown.first()) {
            (Some(oldest), ..) if oldest > wanted.until_ms() => {
                format!(
                    "the archive has no state before {}; see ozonide.om.archive.window",
                    utc(oldest)
                )
            }
            (Some(_), ..) => "the archive has no such epoch or stream at that time".to_owned(),
            (None, Some(error), _) => format!("no log block of the archive can be used; {error}"),
            (None, None, Some(block)) => format!("{block} was written by a newer release"),
            _ if !others.is_empty() => {
                format!(
                    "the OM service {} has no archive, but these have: {others}. To read one beside its service, add --inspect; --service names it",
                    self.service
                )
            }
            _ => format!(
                "no archive was found on the {} datanodes that have registered. Check that the datanodes run, the cluster id, and \
                 that ozonide.om.archive.enabled was set",
                catalog.listing.datanodes.len()
            ),
        }
    }
}

impl Plan<'_> {
    /// Notes the chains that were passed over.
    fn weigh(&mut self, catalog: &Catalog, passed: Vec<(&Candidate<'_>, anyhow::Error)>) {
        for (it, error) in passed {
            let text = format!("{} reaches {}, but {error:#}", it.name(), utc(it.end.time_ms));
            if (it.writer().epoch, it.end.index) > (self.writer.epoch, self.end.index) {
                self.doubts.push(text);
            } else if catalog.has_diverged(it.last.log.stream) || it.last.log.base.is_some() {
                self.warnings.push(text);
            }
        }
    }

    /// Notes the blocks that cannot be used. One that claims to continue the chosen state may have later changes.
    fn weigh_rejected(&mut self, catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) {
        let (mut doubts, mut warnings) = (Vec::new(), Vec::new());
        for block in catalog.blocks.values() {
            let (Err(error), label) = (catalog.find(block.extent()), &block.label) else {
                continue;
            };
            let is_later = label.log.as_ref().is_some_and(|log| {
                (label.writer.epoch, log.start.index) >= (self.writer.epoch, self.end.index)
                    && label.time_ms >= chosen.last.label.time_ms
                    && log.start.time_ms <= wanted.until_ms()
            });
            if is_later { doubts.push(error.to_string()) } else { warnings.push(error.to_string()) }
        }
        doubts.extend(
            catalog.unknown.iter().map(|block| format!("{block} is forged or of a newer release")),
        );
        self.doubts.extend(doubts.into_iter().take(NAMED_MAX));
        self.warnings.extend(warnings.into_iter().take(NAMED_MAX));
    }
}

/// When an epoch has written to the archive.
struct Activity {
    first_ms: u64,
    last_ms: u64,
    /// When it last knew that it was the current one.
    current_ms: u64,
}

/// The epoch that began, or was confirmed as the current one, after all others had ended. The highest may be a trial restore.
fn choose_epoch(candidates: &[Candidate<'_>], until_ms: u64) -> anyhow::Result<Option<u64>> {
    let mut epochs = BTreeMap::<u64, Activity>::new();
    for it in candidates {
        let unseen = Activity { first_ms: u64::MAX, last_ms: 0, current_ms: 0 };
        let seen = epochs.entry(it.writer().epoch).or_insert(unseen);
        seen.first_ms = seen.first_ms.min(it.chain.links[0].log.start.time_ms);
        seen.last_ms = seen.last_ms.max(it.end.time_ms);
        for Link { label, log, .. } in
            it.chain.links.iter().filter(|it| it.label.time_ms <= until_ms)
        {
            seen.last_ms = seen.last_ms.max(label.time_ms);
            seen.current_ms = seen.current_ms.max(if log.is_current { label.time_ms } else { 0 });
        }
    }
    let is_last = |(epoch, own): &(&u64, &Activity)| {
        epochs
            .iter()
            .all(|(other, it)| other == *epoch || it.last_ms < own.first_ms.max(own.current_ms))
    };
    let last = epochs.iter().find(is_last).map(|(epoch, _)| *epoch);
    let line = |(epoch, it): (&u64, &Activity)| {
        format!("{epoch} ran from {} to {}", utc(it.first_ms), utc(it.last_ms))
    };
    ensure!(
        last.is_some() || epochs.is_empty(),
        "several histories of the service ran at the same time, as after a trial restore. Choose one with --epoch: {}",
        epochs.iter().map(line).collect::<Vec<_>>().join("; ")
    );
    Ok(last)
}

fn absent_datanodes(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let listing = &catalog.listing;
    let is_absent =
        |id: &&String| !listing.datanodes.contains(*id) && !listing.decommissioned.contains(*id);
    let absent: Vec<_> = chosen.datanodes.iter().filter(is_absent).map(String::as_str).collect();
    (absent.len() > wanted.absent_max && !chosen.is_cut).then(|| {
        let (count, all, named) =
            (absent.len(), chosen.datanodes.len(), &absent[..absent.len().min(NAMED_MAX)]);
        format!(
            "{count} of {all} datanodes are absent, and may have later changes: {}",
            named.join(", ")
        )
    })
}

/// The window that counts is the shortest since the wanted time, not the one that is set now.
fn outside_window(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let at_ms = wanted.at_ms?;
    let later: Vec<_> =
        catalog.links().filter(|it| it.log.start.index > chosen.end.index).collect();
    let windows =
        later.iter().chain(chosen.is_cut.then_some(&chosen.last)).map(|it| it.log.window_ms);
    let noted = catalog.links().map(|it| it.log.notes.window_dropped_ms);
    let (window_ms, dropped_ms) =
        (windows.min()?, noted.fold(catalog.listing.window_dropped_ms, u64::max));
    if at_ms < dropped_ms {
        return Some(format!(
            "`ozone admin recovery unprotect` has freed the blocks of keys that were deleted before {}",
            utc(dropped_ms)
        ));
    }
    (at_ms.saturating_add(window_ms) < wanted.now_ms).then(|| {
        format!(
            "{} is outside ozonide.om.archive.window, which was {} s, so keys that were deleted since may have lost their blocks",
            utc(at_ms),
            window_ms / 1_000
        )
    })
}

/// The changes between two streams have no time. They may be from before the wanted one.
fn within_gap(
    catalog: &Catalog,
    candidates: &[Candidate<'_>],
    chosen: &Candidate<'_>,
    wanted: &Wanted,
) -> Option<String> {
    let at_ms = wanted.at_ms?;
    let is_later = |it: &Link<'_>| {
        it.label.writer.epoch == chosen.writer().epoch && it.log.start.time_ms > at_ms
    };
    let next = catalog.links().filter(is_later).map(|it| it.log.start).min_by_key(|it| it.index)?;
    let is_continued = candidates.iter().any(|it| it.is_cut && it.end.index == chosen.end.index);
    (next.index > chosen.end.index && !is_continued).then(|| {
        format!(
            "it lacks changes between {} and {}, when it was disabled or interrupted",
            utc(chosen.end.time_ms),
            utc(next.time_ms)
        )
    })
}

/// After `ozone om --empty`, the log index says nothing about which stream is the later one.
fn begun_anew(candidates: &[Candidate<'_>], chosen: &Candidate<'_>) -> Option<String> {
    let is_later = |it: &&Candidate<'_>| {
        it.writer() == chosen.writer()
            && it.end.index < chosen.end.index
            && it.end.time_ms > chosen.end.time_ms
    };
    let later = candidates.iter().find(is_later)?;
    Some(format!(
        "{} is newer than {}, but at a lower log index; choose one with --stream",
        later.name(),
        chosen.name()
    ))
}
