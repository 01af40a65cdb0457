//! The feature level of a database without the row: a new one, or one that Java Ozone or an older release wrote last.
//!
//! The level is estimated as older releases do it, from the last report of each member. The estimate applies until the first entry is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use om_core::FeatureLevel;
use ozone_daemon::durable;

/// The file beside `om.db` in which older releases keep the reports.
const FILE: &str = "om.feature-levels";

/// Feature levels by node id.
pub(super) type Levels = BTreeMap<String, FeatureLevel>;

/// Decodes the JSON of [`FILE`], where the largest number stands for an unknown level.
pub(super) fn decode(json: &[u8]) -> Option<Levels> {
    let numbers: BTreeMap<String, u32> = serde_json::from_slice(json).ok()?;
    let known = numbers.into_iter().filter(|(_, number)| *number != u32::MAX);
    Some(known.map(|(node, number)| (node, FeatureLevel::from_number(number))).collect())
}

fn read(directory: &Path) -> Levels {
    std::fs::read(directory.join(FILE)).ok().and_then(|json| decode(&json)).unwrap_or_default()
}

/// Removes the reports of an older release once they contradict the row. Until then, a rollback needs them.
pub(crate) fn remove_outdated(directory: &Path, level: FeatureLevel) -> io::Result<()> {
    match read(directory).into_values().min() {
        Some(lowest) if lowest != level => durable::remove(&directory.join(FILE)),
        _ => Ok(()),
    }
}

/// The other members, and their last reports.
pub(super) struct Estimate {
    pub others: BTreeSet<String>,
    pub reported: Levels,
}

impl Estimate {
    pub fn load(directory: &Path, others: BTreeSet<String>) -> Self {
        Self { others, reported: read(directory) }
    }

    /// The lowest level of the other members. One that has never reported may run Java Ozone.
    pub fn level(&self) -> FeatureLevel {
        let of = |node: &String| self.reported.get(node).copied().unwrap_or(FeatureLevel::BASE);
        self.others.iter().map(of).fold(FeatureLevel::CURRENT, Ord::min)
    }

    /// For the members without a report, adopts the lowest level that other members have `recorded` for them.
    pub fn adopt(&mut self, recorded: &BTreeMap<String, Levels>) {
        for node in &self.others {
            if let Some(level) = recorded.values().filter_map(|it| it.get(node)).min() {
                self.reported.entry(node.clone()).or_insert(*level);
            }
        }
    }
}
