//! Chooses the state to restore.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail, ensure};
use compile_once::compile_once;

use super::Reader;
use crate::catalog::{Catalog, Chain, Link};
use crate::format::{Base, Identity, Manifest, Notes, Point};
use crate::utc;

/// The maximum number of datanodes or blocks that a message names.
pub(super) const NAMED_MAX: usize = 5;

/// Which state to restore.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Selects the last state up to this time, in milliseconds since 1970. `None` selects the last state of all.
    pub at_ms: Option<u64>,
    /// Restricts the choice to this epoch.
    pub epoch: Option<u64>,
    /// Restricts the choice to this stream.
    pub stream: Option<u64>,
    /// The present time.
    pub now_ms: u64,
    /// How many datanodes may be absent without hiding an acknowledged block.
    pub absent_max: usize,
    /// Whether to restore in spite of doubts.
    pub force: bool,
}

impl Wanted {
    pub(super) fn until_ms(&self) -> u64 {
        self.at_ms.unwrap_or(u64::MAX)
    }
}

/// What one stream can restore.
#[derive(Clone, Debug)]
pub struct StreamSummary {
    /// The stream's id.
    pub stream: u64,
    /// The member that writes the stream.
    pub writer: Identity,
    /// When the stream's last log block was begun.
    pub active_ms: u64,
    /// Whether the stream has ever had a complete checkpoint.
    pub has_checkpoint: bool,
    /// The time of the stream's oldest checkpoint that is still there.
    pub since_ms: Option<u64>,
    /// The stream's last state.
    pub end: Point,
    /// The size of all blocks of the stream's writer, on one replica.
    pub bytes: u64,
    /// Why the last state cannot be restored, if so.
    pub problem: Option<String>,
}

/// How far the chains of an archive reach.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Furthest {
    /// The state with the highest log index, if there is one.
    pub state: Option<Point>,
    /// Whether all blocks were listed and read, so that no further state can turn up.
    pub is_final: bool,
}

/// The last wanted state of a chain.
pub(super) struct Candidate<'a> {
    chain: Chain<'a>,
    /// The log block in which the state is reached.
    pub last: Link<'a>,
    pub end: Point,
    /// The time of the next frame, if the chain goes on.
    pub next_ms: Option<u64>,
    pub datanodes: Vec<String>,
    /// Why `last` was not read; the chain may then reach further than `end`.
    unread: Option<anyhow::Error>,
}

impl Candidate<'_> {
    pub(super) fn writer(&self) -> &Identity {
        &self.last.label.writer
    }

    /// The oldest state of the candidate's chain.
    pub(super) fn start(&self) -> Point {
        self.chain.links[0].log.start
    }

    pub(super) fn is_cut(&self) -> bool {
        self.next_ms.is_some()
    }

    /// Whether the state is unencrypted, but not from before the archive got its key.
    fn needs_key(&self, catalog: &Catalog, until_ms: u64) -> bool {
        let is_earlier = |(epoch, until): (u64, Point)| {
            until_ms <= until.time_ms
                || (self.writer().epoch, self.end.index) <= (epoch, until.index)
        };
        catalog.lacks_key(self.last.label) && !catalog.unencrypted_until.is_some_and(is_earlier)
    }

    pub(super) fn name(&self) -> String {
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
    /// The doubts that may end when more datanodes have reported.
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
    #[compile_once]
    pub async fn streams(&self) -> anyhow::Result<(Vec<StreamSummary>, Vec<String>)> {
        let first = self.list_streams().await?;
        // A listing is not atomic, and may have a new block without all that was written before it. So a problem must show in a second listing.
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
            let is_present =
                |base: &&Base| it.chain.since(base).is_ok() && catalog.has_all(&base.manifest);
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

    /// The furthest state of an epoch among those that were reached at `since_ms` or later.
    pub(crate) async fn furthest(&self, epoch: u64, since_ms: u64) -> anyhow::Result<Furthest> {
        let catalog = self.catalog().await?;
        let wanted = Wanted { epoch: Some(epoch), ..Wanted::default() };
        let candidates = self.candidates(&catalog, &wanted).await;
        let authentic = candidates.iter().filter(|it| !catalog.lacks_key(it.last.label));
        Ok(Furthest {
            state: authentic.map(|it| it.end).find(|end| end.time_ms >= since_ms),
            is_final: catalog.listing.unlisted.is_empty()
                && candidates.iter().all(|it| it.unread.is_none()),
        })
    }

    /// The last wanted state of each chain, ordered so that the one that reaches furthest comes first.
    async fn candidates<'a>(&self, catalog: &'a Catalog, wanted: &Wanted) -> Vec<Candidate<'a>> {
        let mut candidates = Vec::new();
        for chain in catalog.chains() {
            let is_wanted = |link: &Link<'_>| {
                link.log.start.time_ms <= wanted.until_ms()
                    && wanted.epoch.is_none_or(|epoch| epoch == link.label.writer.epoch)
                    && wanted.stream.is_none_or(|stream| stream == link.log.stream)
            };
            let Some(last) = chain.links.iter().copied().rfind(is_wanted) else { continue };
            let (log, unread) = match self.log(catalog, last).await {
                Ok(log) => (log, None),
                Err(error) => (Default::default(), Some(error)),
            };
            let reached = log.frames.partition_point(|it| it.end.time_ms <= wanted.until_ms());
            let end = log.frames[..reached].last().map_or(last.log.start, |frame| frame.end);
            let next_ms = log.frames.get(reached).map(|frame| frame.end.time_ms);
            candidates.push(Candidate {
                chain,
                last,
                end,
                next_ms,
                datanodes: log.datanodes,
                unread,
            });
        }
        candidates.sort_by_cached_key(|candidate| {
            let is_enabled = catalog.disabled_ms(candidate.last.log.stream).is_none();
            let is_authentic = !catalog.lacks_key(candidate.last.label);
            // The mark of a disabled stream starts where its last block does, but lacks the frames.
            let is_log = !candidate.last.log.is_disabled;
            std::cmp::Reverse((
                candidate.writer().epoch,
                candidate.end.index,
                is_enabled,
                is_authentic,
                is_log,
            ))
        });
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
        ensure!(
            !candidate.needs_key(catalog, until_ms),
            "{} was rejected: it is not encrypted, although the archive had a key by then",
            last.extent.block
        );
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
                    plan.add_doubts(catalog, &candidates, (chosen, passed), wanted);
                    return Ok(plan);
                }
                Err(error) => passed.push((chosen, error)),
            }
        }
        let causes =
            passed.iter().take(NAMED_MAX).map(|(it, error)| format!("{}: {error:#}", it.name()));
        let causes = causes.chain(catalog.rejected().take(1).map(|(_, error)| error.to_string()));
        bail!("the archive is incomplete: {}", causes.collect::<Vec<_>>().join("; "))
    }

    fn why_nothing(&self, catalog: &Catalog, wanted: &Wanted) -> String {
        let oldest = catalog.links().map(|it| it.log.start.time_ms).min();
        let rejected = catalog.rejected().next().map(|(_, error)| error);
        let others =
            Vec::from_iter(catalog.listing.other_services.iter().map(String::as_str)).join(", ");
        match (oldest, rejected, catalog.unknown.first()) {
            (Some(oldest), Some(error), _) if oldest > wanted.until_ms() => {
                format!("the archive has no state before {} that can be read; {error}", utc(oldest))
            }
            (Some(oldest), ..) if oldest > wanted.until_ms() => {
                format!(
                    "the archive has no state before {}; see ozonide.recovery.retention",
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

/// When an epoch has written to the archive.
struct Activity {
    first_ms: u64,
    last_ms: u64,
    /// The last time at which the epoch's leader knew that its epoch was the current one.
    current_ms: u64,
}

/// Chooses the epoch that began, or was confirmed as the current one, after all others had ended. The highest number does not decide, since
/// that epoch may be a trial restore.
fn choose_epoch(candidates: &[Candidate<'_>], until_ms: u64) -> anyhow::Result<Option<u64>> {
    let mut epochs = BTreeMap::<u64, Activity>::new();
    for it in candidates {
        let unseen = Activity { first_ms: u64::MAX, last_ms: 0, current_ms: 0 };
        let seen = epochs.entry(it.writer().epoch).or_insert(unseen);
        seen.first_ms = seen.first_ms.min(it.start().time_ms);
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
    let line = |(epoch, activity): (&u64, &Activity)| {
        format!("{epoch} ran from {} to {}", utc(activity.first_ms), utc(activity.last_ms))
    };
    ensure!(
        last.is_some() || epochs.is_empty(),
        "several histories of the service ran at the same time, as after a trial restore. Choose one with --state or --epoch: {}",
        epochs.iter().map(line).collect::<Vec<_>>().join("; ")
    );
    Ok(last)
}
