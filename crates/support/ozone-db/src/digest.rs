//! Running checksums of table changes, which detect divergence between the members of a Raft group
//! without scanning their databases.
//!
//! ```text
//!  changes of an entry ─► sum of each table ─► a point every SPACING entries ─► compared between members
//! ```
//! Each change adds a hash of its key, value and log index to its table's sum. Members that made
//! identical changes between two points show the same increase, wherever each started counting. A
//! database written without checksums starts over. Another release may write different rows for an
//! entry, so only members with the same executable are compared, and the sums restart when it
//! changes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Read};
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::Edit;

/// The number of log entries between two recorded points.
const SPACING: u64 = 4_096;
/// The most points retained. Under load they span several comparison intervals.
const POINTS_MAX: usize = 48;
/// Limits sums to 53 bits, which every JSON parser represents exactly.
const SUM_MASK: u64 = (1 << 53) - 1;

/// The hash of this process's executable, set by [`identify`].
static PROGRAM: OnceLock<u64> = OnceLock::new();

/// Hashes the executable, so that only digests from identical builds are compared. Call it before
/// opening any database.
///
/// # Errors
/// The executable cannot be read.
pub fn identify(mut program: impl Read) -> io::Result<()> {
    if PROGRAM.get().is_some() {
        return Ok(());
    }
    let (mut sum, mut piece) = (Xxh3::new(), vec![0; 1 << 20]);
    loop {
        match program.read(&mut piece)? {
            0 => break,
            length => sum.update(&piece[..length]),
        }
    }
    PROGRAM.get_or_init(|| sum.digest() & SUM_MASK);
    Ok(())
}

fn program() -> u64 {
    PROGRAM.get().copied().unwrap_or(0)
}

/// The per-table checksums at one Raft log index.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Point {
    /// The index of the last log entry included.
    pub index: u64,
    /// The checksum of each table that has changed.
    pub sums: BTreeMap<String, u64>,
}

/// A database's running per-table checksums, and their values at earlier log indexes.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Digests {
    /// The hash of the executable that computed the checksums.
    program: u64,
    /// The log index at which checksumming started.
    first: Point,
    points: VecDeque<Point>,
    now: Point,
}

/// The log range and tables in which two members' databases diverged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The last compared log index at which the checksums matched.
    pub after: u64,
    /// The first compared log index at which the checksums differ.
    pub up_to: u64,
    /// The tables whose checksums differ.
    pub tables: Vec<String>,
}

impl Digests {
    /// Creates empty checksums that cover the entries after `index`.
    pub fn starting_after(index: u64) -> Self {
        let first = Point { index, sums: BTreeMap::new() };
        Self { program: program(), now: first.clone(), first, points: VecDeque::new() }
    }

    /// Restores checksums saved by [`Self::to_text`]. Starts over unless this executable saved them
    /// at `index`, since later changes would be missing from the sums.
    pub fn restore(text: Option<&[u8]>, index: u64) -> Self {
        let stored = text.and_then(|text| serde_json::from_slice::<Self>(text).ok());
        let goes_on = |it: &Self| it.now.index == index && it.program == program();
        stored.filter(goes_on).unwrap_or_else(|| Self::starting_after(index))
    }

    /// Serializes the checksums as JSON, for storage or for another member.
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Advances to the log entry at `index`, whose changes are added next.
    pub fn begin(&mut self, index: u64) {
        let passed = index.saturating_sub(1) / SPACING * SPACING;
        let last = self.points.back().map_or(self.first.index, |point| point.index);
        if passed >= self.now.index && passed > last {
            self.points.push_back(Point { index: passed, sums: self.now.sums.clone() });
            if self.points.len() > POINTS_MAX {
                self.points.pop_front();
            }
        }
        self.now.index = self.now.index.max(index);
    }

    /// Adds a row change to its table's checksum. A `value` of `None` is a deletion.
    pub fn add(&mut self, table: &str, key: &[u8], value: Option<&[u8]>) {
        let named = xxh3_64_with_seed(key, self.now.index);
        let change = match value {
            Some(value) => xxh3_64_with_seed(value, named),
            None => !named,
        };
        match self.now.sums.get_mut(table) {
            Some(sum) => *sum = sum.wrapping_add(change) & SUM_MASK,
            None => drop(self.now.sums.insert(table.to_owned(), change & SUM_MASK)),
        }
    }

    /// Adds an edit as [`Self::add`] does.
    pub fn add_edit(&mut self, edit: &Edit) {
        match edit {
            Edit::Put { table, key, value } => self.add(table, key, Some(value)),
            Edit::Delete { table, key } => self.add(table, key, None),
            Edit::DeleteRange { table, from, to } => {
                self.add(table, from, None);
                self.add(table, to, None);
            }
        }
    }

    fn points(&self) -> BTreeMap<u64, &Point> {
        let all = std::iter::once(&self.first).chain(&self.points).chain([&self.now]);
        all.map(|point| (point.index, point)).collect()
    }

    /// Compares the changes between the log indexes that both members recorded. Returns `Ok(false)`
    /// if they share fewer than two indexes or run different executables.
    ///
    /// # Errors
    /// The first range in which the members differ.
    pub fn compare(&self, other: &Self) -> Result<bool, Difference> {
        if self.program != other.program {
            return Ok(false);
        }
        let (own, other) = (self.points(), other.points());
        let mut common =
            own.iter().filter_map(|(index, own)| Some((index, own, other.get(index)?)));
        let Some((mut after, own_first, other_first)) = common.next() else { return Ok(false) };
        let mut compared = false;
        for (up_to, own, other) in common {
            compared = true;
            let named = |point: &Point| point.sums.keys().cloned().collect::<BTreeSet<_>>();
            let grown = |to: &Point, from: &Point, table: &str| {
                let at = |point: &Point| point.sums.get(table).copied().unwrap_or(0);
                at(to).wrapping_sub(at(from)) & SUM_MASK
            };
            let tables: Vec<String> = named(own)
                .union(&named(other))
                .filter(|table| grown(own, own_first, table) != grown(other, other_first, table))
                .cloned()
                .collect();
            if !tables.is_empty() {
                return Err(Difference { after: *after, up_to: *up_to, tables });
            }
            after = up_to;
        }
        Ok(compared)
    }
}

/// Compares `own` with each of `others`. It has diverged if a majority of all `members` agree with
/// each other and differ from it.
pub fn evaluate(own: &Digests, others: &[Digests], members: usize) -> Judgement {
    let differing: Vec<(usize, Difference)> = (0..others.len())
        .filter_map(|other| Some((other, own.compare(&others[other]).err()?)))
        .collect();
    let agrees = |a: usize, b: usize| a == b || others[a].compare(&others[b]) == Ok(true);
    let diverged = differing.iter().any(|(one, _)| {
        let alike = differing.iter().filter(|(other, _)| agrees(*one, *other)).count();
        alike > members / 2
    });
    Judgement { differing, diverged }
}

/// The result of comparing one member's checksums with those of its peers.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Judgement {
    /// The position of each peer that differs, and the difference.
    pub differing: Vec<(usize, Difference)>,
    /// Whether a majority of members agree with each other but not with this member.
    pub diverged: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A copy that counts since `from` and has the entries up to `to`; `odd` is one that it carried out otherwise.
    fn copy(from: u64, to: u64, odd: Option<u64>) -> Digests {
        let mut digests = Digests::starting_after(from);
        for index in from + 1..=to {
            digests.begin(index);
            let key = (index % 100).to_be_bytes();
            let value: &[u8] = if odd == Some(index) { b"other" } else { b"value" };
            digests.add("keys", &key, Some(value));
            if index % 3 == 0 {
                digests.add("open", &key, None);
            }
        }
        digests
    }

    #[test]
    fn copies_that_made_the_same_changes_are_alike_wherever_they_began_to_count() {
        let (whole, late) = (copy(0, 50_000, None), copy(20_000, 40_000, None));
        assert_eq!(whole.compare(&late), Ok(true));
        assert_eq!(late.compare(&whole), Ok(true));
        // They have nothing in common yet.
        assert_eq!(whole.compare(&copy(50_001, 50_002, None)), Ok(false));
    }

    #[test]
    fn a_difference_names_its_table_and_where_it_began() {
        let (right, wrong) = (copy(0, 30_000, None), copy(0, 25_000, Some(10_000)));
        let difference = right.compare(&wrong).unwrap_err();
        assert_eq!((difference.after, difference.up_to), (8_192, 12_288));
        assert_eq!(difference.tables, ["keys"]);
        // The same changes in another order are not the same.
        let (mut one, mut other) = (Digests::default(), Digests::default());
        for (index, values) in [(1, [b"a", b"b"]), (2, [b"b", b"a"])] {
            for (digests, value) in [&mut one, &mut other].into_iter().zip(values) {
                digests.begin(index);
                digests.add("keys", b"key", Some(value));
            }
        }
        assert!(one.compare(&other).is_err());
    }

    #[test]
    fn sums_go_on_after_a_restart_unless_another_program_changed_the_tables() {
        let before = copy(0, 10_000, None);
        let text = before.to_text();
        assert_eq!(Digests::restore(Some(text.as_bytes()), 10_000), before);
        for (text, index) in
            [(Some(text.as_bytes()), 10_001), (Some(b"{".as_slice()), 7), (None, 7)]
        {
            assert_eq!(Digests::restore(text, index), Digests::starting_after(index));
        }
        assert!(text.len() < 1_000, "{} bytes are written with each batch", text.len());
    }

    #[test]
    fn another_program_may_make_other_rows() {
        let (own, wrong) = (copy(0, 9_000, None), copy(0, 9_000, Some(5_000)));
        assert!(own.compare(&wrong).is_err());
        let newer = Digests { program: 1, ..wrong };
        assert_eq!(own.compare(&newer), Ok(false));
        let text = newer.to_text();
        let begun = Digests::restore(Some(text.as_bytes()), 9_000);
        assert_eq!(begun, Digests::starting_after(9_000));
    }

    #[test]
    fn a_copy_is_wrong_when_a_majority_agrees_without_it() {
        let (right, wrong) = (copy(0, 9_000, None), copy(0, 9_000, Some(5_000)));
        let verdict_of = |own: &Digests, others: &[&Digests], members| {
            let others: Vec<Digests> = others.iter().copied().cloned().collect();
            let judgement = evaluate(own, &others, members);
            (judgement.differing.len(), judgement.diverged)
        };
        assert_eq!(verdict_of(&right, &[&right, &right], 3), (0, false));
        assert_eq!(verdict_of(&right, &[&wrong, &right], 3), (1, false));
        assert_eq!(verdict_of(&wrong, &[&right, &right], 3), (2, true));
        // One is away: nobody can tell who is wrong.
        assert_eq!(verdict_of(&wrong, &[&right], 3), (1, false));
        assert_eq!(verdict_of(&wrong, &[&right, &right, &wrong], 5), (2, false));
        assert_eq!(verdict_of(&wrong, &[&right, &right, &wrong, &right], 5), (3, true));
    }
}
