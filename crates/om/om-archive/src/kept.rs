//! The past times whose keys still have their blocks, even if the keys were deleted since. Does no I/O.
//!
//! SCM keeps such blocks and reports those times. The labels of the log record the retention time too, since a rebuilt SCM has forgotten it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hdds_proto::recovery::Kept;

use crate::catalog::Catalog;

/// A range of times, in milliseconds since 1970.
pub type Span = RangeInclusive<u64>;

/// The kept times according to one listing. The value stays valid as time passes.
#[derive(Clone, Debug, Default)]
pub struct KeptTimes {
    by_scm: Option<Kept>,
    /// Each retention time that the labels name, and until when it applied.
    by_labels: BTreeMap<u64, u64>,
    /// An administrator has given up the states before this time.
    pub dropped_ms: u64,
    /// When the last protection of a backup expires, by the labels; `None` if no leader has written one.
    pub protected_until_ms: Option<u64>,
}

impl KeptTimes {
    pub fn of(catalog: &Catalog) -> Self {
        let listing = &catalog.listing;
        let noted = catalog.links().map(|it| it.log.notes.window_dropped_ms);
        let dropped_ms = noted.fold(listing.window_dropped_ms, u64::max);
        let mut links: Vec<_> = catalog.links().collect();
        links.sort_by_key(|it| (it.label.time_ms, it.label.block));
        // An SCM that has lost its history reports no protections, but also confirms no leader before the release.
        let confirmed = links.iter().rposition(|link| link.log.is_current);
        let protected_until_ms = confirmed
            .and_then(|at| links[at..].iter().map(|link| link.log.notes.protected_until_ms).max());
        // A label's retention time applies until the next label of the same member, or else until the next label of a leader.
        let (mut by_labels, mut next_ms, mut leader_ms) =
            (BTreeMap::new(), BTreeMap::new(), u64::MAX);
        for link in links.into_iter().rev() {
            let until_ms =
                next_ms.insert(&link.label.writer.node, link.label.time_ms).unwrap_or(leader_ms);
            let known = by_labels.entry(link.log.window_ms).or_insert(until_ms);
            *known = until_ms.max(*known);
            if link.log.is_current {
                leader_ms = link.label.time_ms;
            }
        }
        Self { by_scm: listing.kept.clone(), by_labels, dropped_ms, protected_until_ms }
    }

    /// The oldest time that the retention times in the labels cover.
    pub fn labelled_since_ms(&self, now_ms: u64) -> Option<u64> {
        let freed = (self.by_labels.iter())
            .map(|(window_ms, until_ms)| now_ms.saturating_sub(*window_ms).min(*until_ms));
        Some(freed.max()?.max(self.dropped_ms))
    }

    /// The kept spans, oldest first. The last span has no end.
    pub fn spans(&self, now_ms: u64) -> Vec<Span> {
        let mut spans = vec![self.labelled_since_ms(now_ms).unwrap_or(now_ms)..=u64::MAX];
        if let Some(kept) = &self.by_scm {
            spans.push(kept.since_ms.max(now_ms.saturating_sub(kept.retention_ms))..=u64::MAX);
            let valid =
                kept.spans.iter().filter(|span| span.expires_ms.is_none_or(|ms| now_ms < ms));
            spans.extend(valid.map(|it| it.from_ms..=it.to_ms.unwrap_or(u64::MAX)));
        }
        union(spans.iter().map(|span| intersection(span, &(self.dropped_ms..=u64::MAX))))
    }
}

pub fn intersection(one: &Span, other: &Span) -> Span {
    *one.start().max(other.start())..=*one.end().min(other.end())
}

/// Joins the spans that touch, and drops those without a duration. Returns the oldest first.
pub fn union(spans: impl IntoIterator<Item = Span>) -> Vec<Span> {
    let mut spans: Vec<_> = spans.into_iter().filter(|span| span.start() < span.end()).collect();
    spans.sort_by_key(|span| *span.start());
    spans.dedup_by(|later, earlier| {
        let touches = *later.start() <= earlier.end().saturating_add(1);
        if touches {
            *earlier = *earlier.start()..=*earlier.end().max(later.end());
        }
        touches
    });
    spans
}
