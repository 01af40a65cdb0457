//! Finds the reasons why the chosen state may not be the right one.
//!
//! A log whose last blocks are missing looks complete. So any sign of a later end is a *doubt*, which only the operator may overrule.

use super::choice::{Candidate, NAMED_MAX, Plan, Wanted};
use crate::catalog::{Catalog, Link};
use crate::kept::{KeptTimes, Span};
use crate::utc;

/// Members write the same change to their databases within this time.
const FLUSH_DELAY_MS: u64 = 1_000;

impl Plan<'_> {
    /// Adds all doubts and warnings. `passed` are the candidates that reach further than the chosen one, but are incomplete.
    pub(super) fn add_doubts(
        &mut self,
        catalog: &Catalog,
        candidates: &[Candidate<'_>],
        (chosen, passed): (&Candidate<'_>, Vec<(&Candidate<'_>, anyhow::Error)>),
        wanted: &Wanted,
    ) {
        self.note_incomplete(catalog, passed);
        self.note_rejected(catalog, chosen, wanted);
        self.awaited.extend(catalog.listing.unlisted.iter().take(NAMED_MAX).cloned());
        self.awaited.extend(absent_datanodes(catalog, chosen, wanted));
        self.awaited.extend(absent_successors(catalog, chosen, wanted));
        self.doubts.extend(outside_window(catalog, chosen, wanted));
        self.doubts.extend(outlived(catalog, chosen, wanted));
        self.doubts.extend(within_gap(catalog, candidates, chosen, wanted));
        self.doubts.extend(disabled(catalog, chosen));
        self.doubts.extend(before_postdated(catalog, chosen));
        self.doubts.extend(ahead_of_leader(catalog, candidates, chosen, wanted));
        self.doubts.extend(newer_at_lower_index(candidates, chosen, wanted));
        self.warnings.extend(self.unauthenticated(catalog));
    }

    fn unauthenticated(&self, catalog: &Catalog) -> Option<String> {
        let log = self.log.iter().map(|link| &link.extent);
        let mut needed = self.manifest.pieces().chain(&self.base.manifest).chain(log);
        let lacks_key = needed
            .any(|extent| catalog.find(*extent).is_ok_and(|block| catalog.lacks_key(&block.label)));
        lacks_key.then(|| "the state has blocks from before the archive got its key, which are not authenticated".to_owned())
    }

    /// Notes the chains that were passed over.
    fn note_incomplete(&mut self, catalog: &Catalog, passed: Vec<(&Candidate<'_>, anyhow::Error)>) {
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
    fn note_rejected(&mut self, catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) {
        let (mut doubts, mut warnings) = (Vec::new(), Vec::new());
        for (label, error) in catalog.rejected() {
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

fn absent_datanodes(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let listing = &catalog.listing;
    let is_absent =
        |id: &&String| !listing.datanodes.contains(*id) && !listing.decommissioned.contains(*id);
    let absent: Vec<_> = chosen.datanodes.iter().filter(is_absent).map(String::as_str).collect();
    (absent.len() > wanted.absent_max && !chosen.is_cut()).then(|| {
        let (count, all, named) =
            (absent.len(), chosen.datanodes.len(), &absent[..absent.len().min(NAMED_MAX)]);
        format!(
            "{count} of {all} datanodes are absent, and may have later changes: {}",
            named.join(", ")
        )
    })
}

/// A doubt if the log's datanodes were decommissioned and too few others are present. The log may have continued on newer datanodes without
/// naming them, so the datanodes that it has left do not prove where it ends.
fn absent_successors(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let listing = &catalog.listing;
    let has_left = |id: &&String| {
        listing.decommissioned.contains(*id) || listing.decommissioning.contains(*id)
    };
    let (left, all) = (chosen.datanodes.iter().filter(has_left).count(), chosen.datanodes.len());
    let witnesses = listing.datanodes.iter().filter(|id| !has_left(id)).count();
    // Decommissioning leaves enough datanodes for all replicas, and a majority of them must be here.
    (left > 0 && witnesses <= wanted.absent_max && !chosen.is_cut()).then(|| {
        format!(
            "{left} of its {all} datanodes are out of service, and the newer datanodes are absent"
        )
    })
}

/// A doubt if the wanted time is not among the kept times. A state that no change has followed is exempt, since it needs no deleted block.
fn outside_window(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let (at_ms, kept) = (wanted.at_ms?, KeptTimes::of(catalog));
    let is_followed =
        chosen.is_cut() || catalog.links().any(|it| it.log.start.index > chosen.end.index);
    if !is_followed || kept.spans(wanted.now_ms).iter().any(|span| span.contains(&at_ms)) {
        return None;
    }
    Some(match at_ms < kept.dropped_ms {
        true => format!(
            "`ozone admin recovery expire` has freed the blocks of keys that were deleted before {}",
            utc(kept.dropped_ms)
        ),
        false => format!(
            "{} is outside ozonide.recovery.retention, so keys that were deleted since may have lost their blocks",
            utc(at_ms)
        ),
    })
}

/// A doubt if another history replaced the chosen one longer ago than the kept times reach. The last state of a history needs the blocks
/// that its successor has deleted.
fn outlived(catalog: &Catalog, chosen: &Candidate<'_>, wanted: &Wanted) -> Option<String> {
    let (epoch, end_ms) = (chosen.writer().epoch, chosen.end.time_ms);
    let current = catalog.links().filter(|it| it.log.is_current && it.label.writer.epoch != epoch);
    let replaced_ms = current.map(|it| it.label.time_ms).filter(|ms| *ms > end_ms).min()?;
    let is_kept = |span: &Span| *span.start() <= replaced_ms && end_ms <= *span.end();
    let is_lost = !KeptTimes::of(catalog).spans(wanted.now_ms).iter().any(is_kept);
    (is_lost && wanted.at_ms.is_none()).then(|| {
        format!(
            "another history has replaced it at {}, outside ozonide.recovery.retention, so keys that were deleted since may have lost their blocks",
            utc(replaced_ms)
        )
    })
}

fn disabled(catalog: &Catalog, chosen: &Candidate<'_>) -> Option<String> {
    let since = utc(catalog.disabled_ms(chosen.last.log.stream).filter(|_| !chosen.is_cut())?);
    Some(format!("it was disabled at {since}; it lacks later changes, which may have freed blocks"))
}

/// A doubt if the wanted time falls between two streams. The changes in that gap were not recorded, and may be from before the wanted time.
fn within_gap(
    catalog: &Catalog,
    candidates: &[Candidate<'_>],
    chosen: &Candidate<'_>,
    wanted: &Wanted,
) -> Option<String> {
    let at_ms = wanted.at_ms?;
    let is_later = |link: &Link<'_>| {
        link.label.writer.epoch == chosen.writer().epoch && link.log.start.time_ms > at_ms
    };
    let next = catalog.links().filter(is_later).map(|it| it.log.start).min_by_key(|it| it.index)?;
    let is_continued = candidates.iter().any(|it| it.is_cut() && it.end.index == chosen.end.index);
    (next.index > chosen.end.index && !is_continued).then(|| {
        format!(
            "it lacks changes between {} and {}, when it was disabled or interrupted",
            utc(chosen.end.time_ms),
            utc(next.time_ms)
        )
    })
}

/// If the candidate's next frame was dated by a clock that was ahead, returns when that clock was corrected. The sign is a later state of
/// the same writer that has an earlier time.
fn correction_ms(catalog: &Catalog, candidate: &Candidate<'_>) -> Option<u64> {
    let own = catalog.links().filter(|it| it.label.writer == *candidate.writer());
    let later = own.map(|it| it.log.start).filter(|start| start.index > candidate.end.index);
    let between = candidate.end.time_ms..candidate.next_ms?;
    later.map(|start| start.time_ms).filter(|time_ms| between.contains(time_ms)).min()
}

fn before_postdated(catalog: &Catalog, chosen: &Candidate<'_>) -> Option<String> {
    let (since, until) = (utc(chosen.end.time_ms), utc(correction_ms(catalog, chosen)?));
    Some(format!("the changes between {since} and {until} were dated by a clock that was ahead"))
}

/// A doubt if a follower's stream has changes that the leader dated after the wanted time. Each member dates its frames with its own clock,
/// but the operator's time is that of the leader.
fn ahead_of_leader(
    catalog: &Catalog,
    candidates: &[Candidate<'_>],
    chosen: &Candidate<'_>,
    wanted: &Wanted,
) -> Option<String> {
    let latest_ms = wanted.at_ms?.saturating_add(FLUSH_DELAY_MS);
    let is_behind = |other: &&Candidate<'_>| {
        other.last.log.is_current
            && other.writer().epoch == chosen.writer().epoch
            && other.end.index < chosen.end.index
            && other.next_ms > Some(latest_ms)
            && correction_ms(catalog, other).is_none()
    };
    let leader = candidates.iter().find(is_behind).filter(|_| !chosen.last.log.is_current)?;
    Some(format!(
        "the clock of {} may have been slow: {} has changes that the leader made later. Choose the leader's with --stream {:016x}",
        chosen.writer().node,
        chosen.name(),
        leader.last.log.stream
    ))
}

/// A doubt if the same writer has a newer stream at a lower log index. After `ozone om --empty`, the log
/// index does not show which stream is the later one.
fn newer_at_lower_index(
    candidates: &[Candidate<'_>],
    chosen: &Candidate<'_>,
    wanted: &Wanted,
) -> Option<String> {
    let is_later = |other: &&Candidate<'_>| {
        // A stream that ends in the future is not newer, if the chosen stream began after its start and has replaced it.
        let is_postdated = other.end.time_ms > wanted.now_ms
            && (other.start().time_ms..=wanted.now_ms).contains(&chosen.start().time_ms);
        other.writer() == chosen.writer()
            && other.end.index < chosen.end.index
            && other.end.time_ms > chosen.end.time_ms
            && !is_postdated
    };
    let later = candidates.iter().find(is_later)?;
    let name = chosen.name();
    Some(match later.last.log.stream == chosen.last.log.stream {
        true => format!(
            "{name} has newer changes at a lower log index, as after a restore of a disk snapshot"
        ),
        false => format!(
            "{} is newer than {name}, but at a lower log index; choose one with --stream",
            later.name()
        ),
    })
}
