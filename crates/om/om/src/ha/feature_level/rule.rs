//! How the reports of the members change the feature level.

use om_core::{FeatureLevel, GroupLevel};

/// The feature levels that a member reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Report {
    /// The level up to which the member lets the group rise.
    pub accepted: FeatureLevel,
    /// The highest level of the member's release.
    pub release: FeatureLevel,
}

impl Report {
    /// The report that stands for Java Ozone, and for the releases that have no levels.
    pub const JAVA: Self = Self { accepted: FeatureLevel::BASE, release: FeatureLevel::BASE };

    pub fn is_older(&self) -> bool {
        self.release < FeatureLevel::CURRENT
    }
}

/// Returns the next level, and whether it is held. `reports` has an item for each member, including the leader.
pub(super) fn next(current: GroupLevel, reports: &[Option<Report>]) -> (FeatureLevel, bool) {
    if current.decision.is_held {
        return (current.level, true);
    }
    let accepted =
        reports.iter().map(|report| report.map_or(current.level, |known| known.accepted));
    let level = accepted.fold(FeatureLevel::CURRENT, Ord::min).max(current.level);
    // The row adopts the holds of upgraded members only at its first decision. Later, a member with a
    // hold has merely not applied the finalization yet.
    let holds = |it: &Report| it.accepted <= level && (it.is_older() || !current.is_decided());
    (level, level < FeatureLevel::CURRENT && reports.iter().flatten().any(holds))
}

#[cfg(test)]
mod tests {
    use om_core::Decision;

    use super::*;

    const CURRENT: FeatureLevel = FeatureLevel::CURRENT;
    const OLD: FeatureLevel = FeatureLevel::SNAPSHOTS;
    const UPGRADED: Option<Report> = Some(Report { accepted: CURRENT, release: CURRENT });
    const HOLDING: Option<Report> = Some(Report { accepted: OLD, release: CURRENT });
    const OLDER: Option<Report> = Some(Report { accepted: OLD, release: OLD });

    fn row(level: FeatureLevel, serial: u64, is_held: bool) -> GroupLevel {
        GroupLevel { level, decision: Decision { serial, is_held }, term: 1 }
    }

    #[test]
    fn no_report_lowers_the_level_or_moves_a_held_one() {
        for other in [None, Some(Report::JAVA), OLDER, HOLDING, UPGRADED] {
            let reports = [UPGRADED, other];
            assert_eq!(next(row(CURRENT, 0, false), &reports), (CURRENT, false), "{other:?}");
            assert_eq!(next(row(CURRENT, 1, false), &reports), (CURRENT, false), "{other:?}");
            assert_eq!(next(row(OLD, 1, true), &reports), (OLD, true), "{other:?}");
        }
    }

    #[test]
    fn the_level_rises_to_what_all_members_accept_and_is_held_beside_an_older_one() {
        let new = row(FeatureLevel::BASE, 1, false);
        assert_eq!(next(new, &[UPGRADED, OLDER, None]), (FeatureLevel::BASE, false));
        assert_eq!(next(new, &[UPGRADED, OLDER, UPGRADED]), (OLD, true));
        assert_eq!(next(new, &[UPGRADED; 3]), (CURRENT, false));
    }

    #[test]
    fn the_hold_of_a_member_enters_the_row_but_does_not_undo_a_finalization() {
        assert_eq!(next(row(OLD, 0, false), &[UPGRADED, HOLDING]), (OLD, true));
        assert_eq!(next(row(OLD, 2, false), &[UPGRADED, HOLDING]), (OLD, false));
    }
}
