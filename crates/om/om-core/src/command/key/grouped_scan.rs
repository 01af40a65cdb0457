//! Scans the keys of a flat bucket as S3 lists them: in the order of their names, and only the first of each
//! common prefix. The markers of implicit directories are left out.
//!
//! The key `/` needs care: Java Ozone stores it under the empty name, so its rows come before all others.

use std::ops::ControlFlow;

use om_proto::listing::common_prefix;
use ozone_db::{DbError, prefix_end};

use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rules::implicit_directories;

/// Rows of a common prefix that are stepped over before a seek is cheaper.
const STEPS_BEFORE_SEEK: usize = 16;

/// Receives a row and its value.
type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A scan of one table that visits only the first row of each common prefix.
pub(crate) struct GroupedScan<'a> {
    pub bucket: &'a Bucket,
    pub slot: usize,
    /// Bytes of a row that follow the name of its key.
    pub suffix_bytes: usize,
    pub prefix: &'a str,
    /// Empty if keys are not grouped.
    pub delimiter: &'a str,
}

/// A range of key names: before, at or after the key `/`.
#[derive(Clone, Copy)]
enum Segment {
    BeforeSlash,
    Slash,
    AfterSlash,
}

/// The common prefix of the last row that was visited.
struct Group {
    prefix: Option<String>,
    /// The number of rows of this common prefix that were skipped.
    steps: usize,
    steps_max: usize,
}

impl GroupedScan<'_> {
    /// Visits rows from the name `start` on; of that name, those whose suffix is at least `suffix`.
    pub fn run(
        &self,
        ns: &Namespace<'_>,
        (start, suffix): (&str, &[u8]),
        visit: Visitor<'_>,
    ) -> Result<(), DbError> {
        let from = [start.as_bytes(), suffix].concat();
        let group = &mut Group { prefix: None, steps: 0, steps_max: STEPS_BEFORE_SEEK };
        if start > "/" || !"/".starts_with(self.prefix) {
            return self.segment(ns, Segment::AfterSlash, &from, group, visit).map(drop);
        }
        let of_slash: &[u8] = if start == "/" { suffix } else { b"" };
        let segments = [
            (Segment::BeforeSlash, from.as_slice()),
            (Segment::Slash, of_slash),
            (Segment::AfterSlash, b"/".as_slice()),
        ];
        for (segment, from) in segments {
            if self.segment(ns, segment, from, group, visit)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Scans one segment of the names. Returns `Break` if the visitor did.
    fn segment(
        &self,
        ns: &Namespace<'_>,
        segment: Segment,
        from: &[u8],
        group: &mut Group,
        visit: Visitor<'_>,
    ) -> Result<ControlFlow<()>, DbError> {
        let front = self.bucket.flat_row("");
        let row_of = |name: &[u8]| [front.as_slice(), name].concat();
        let is_slash = matches!(segment, Segment::Slash);
        let rows = row_of(if is_slash { "" } else { self.prefix }.as_bytes());
        let (mut seek, mut flow) = (Some(row_of(from)), ControlFlow::Continue(()));
        let has_implicit = implicit_directories::apply_to(ns, self.bucket);
        while let Some(from) = seek.take() {
            ns.scan_prefix(self.slot, &rows, Some(&from), &mut |row, value| {
                let stored = row.get(front.len()..row.len().saturating_sub(self.suffix_bytes));
                let name: &[u8] = match (segment, stored.unwrap_or_default()) {
                    (Segment::Slash, []) => b"/",
                    // The versions of a name that begins with NUL are among those of the empty name.
                    (Segment::Slash, [0, ..]) => return ControlFlow::Continue(()),
                    (Segment::Slash, _) | (Segment::BeforeSlash, [b'/'..=u8::MAX, ..]) => {
                        return ControlFlow::Break(());
                    }
                    (_, []) => return ControlFlow::Continue(()),
                    (_, name) => name,
                };
                let current = group.prefix.as_deref().map(str::as_bytes);
                if let Some(current) = current.filter(|current| name.starts_with(current)) {
                    group.steps += 1;
                    if group.steps < group.steps_max || is_slash {
                        return ControlFlow::Continue(());
                    }
                    // Common prefixes tend to be of similar size, so after a large one the scan
                    // seeks immediately.
                    group.steps_max = 1;
                    seek = prefix_end(&row_of(current));
                    return ControlFlow::Break(());
                }
                if has_implicit && implicit_directories::is_marker(name, value) {
                    return ControlFlow::Continue(());
                }
                (group.prefix, group.steps) = (self.common_prefix(name), 0);
                flow = visit(row, value);
                flow
            })?;
        }
        Ok(flow)
    }

    fn common_prefix(&self, name: &[u8]) -> Option<String> {
        common_prefix(std::str::from_utf8(name).ok()?, self.prefix, self.delimiter).map(Into::into)
    }
}
