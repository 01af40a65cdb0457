//! The feature level of the Raft group, which is a replicated row: [`GroupLevel`].
//!
//! ```text
//!  probe      asks the members which level they can apply
//!  rule       raises or holds the level by their reports, and never lowers it
//!  review     runs the rule on the leader
//!  lowering   lowers the level by command, and for an older release that has become a member
//!  migration  the level of a database that lacks the row
//! ```

pub(crate) mod lowering;
pub(crate) mod migration;
pub(crate) mod probe;
pub(crate) mod review;
mod rule;

use std::collections::BTreeSet;
use std::sync::Arc;

use multiraft::Leadership;
use om_core::{Agreed, Decision, FeatureLevel, GroupLevel};
use parking_lot::RwLock;
use tokio::sync::{OnceCell, watch};

use super::install::Installer;
use crate::current::CurrentTables;
use crate::settings::Settings;
use crate::upgrade::Upgrade;
use migration::Estimate;

/// The feature level as this OM sees it.
pub(crate) struct FeatureLevels {
    settings: Agreed,
    tables: CurrentTables,
    leadership: watch::Receiver<Leadership>,
    upgrade: Arc<Upgrade>,
    /// The last change that this OM has made as the leader. Its next log entry writes the change to the row.
    proposed: RwLock<Option<GroupLevel>>,
    estimate: RwLock<Estimate>,
    /// The followers for which an unconfirmed report of an older release has been logged.
    unconfirmed: RwLock<BTreeSet<String>>,
    first_use: OnceCell<()>,
}

impl FeatureLevels {
    pub fn new(
        settings: &Settings,
        installer: &Installer,
        leadership: watch::Receiver<Leadership>,
        others: BTreeSet<String>,
    ) -> Self {
        Self {
            settings: settings.rules.agreed,
            tables: installer.tables.clone(),
            leadership,
            upgrade: installer.upgrade.clone(),
            proposed: RwLock::default(),
            estimate: RwLock::new(Estimate::load(&settings.directory, others)),
            unconfirmed: RwLock::default(),
            first_use: OnceCell::new(),
        }
    }

    /// The settings of this OM, at the level of the group.
    pub fn agreed(&self) -> Agreed {
        let GroupLevel { level, decision, .. } = self.current();
        Agreed { level, decision, ..self.settings }
    }

    /// Whether nothing holds the level, and it is still below that of this release because a member has not reported.
    pub fn awaits_members(&self) -> bool {
        let GroupLevel { level, decision, .. } = self.current();
        level < FeatureLevel::CURRENT
            && !decision.is_held
            && self.accepted() == FeatureLevel::CURRENT
    }

    /// Whether a leader can serve a request without [`review::settle`].
    pub fn is_settled(&self) -> bool {
        self.first_use.initialized() && self.current().is_decided()
    }

    /// Checks that a leader may write entries, and returns the reason if not.
    pub fn check(&self) -> Result<(), String> {
        match self.current().is_decided() {
            true => Ok(()),
            false => Err("it has not determined the feature level yet".to_owned()),
        }
    }

    fn row(&self) -> Option<GroupLevel> {
        self.tables.get().group_level()
    }

    /// The change that this OM has made as the leader of this term, unless `row` has it.
    fn pending(&self, row: Option<GroupLevel>) -> Option<GroupLevel> {
        let (proposed, serial) = (*self.proposed.read(), row.map_or(0, |it| it.decision.serial));
        proposed
            .filter(|it| it.decision.serial > serial && it.term == self.leadership.borrow().term)
    }

    fn current(&self) -> GroupLevel {
        let row = self.row();
        self.pending(row).or(row).unwrap_or_else(|| GroupLevel {
            level: self.estimate.read().level().min(self.accepted()),
            decision: Decision::default(),
            term: 0,
        })
    }

    /// The level up to which this OM lets the group rise.
    fn accepted(&self) -> FeatureLevel {
        self.upgrade.finalization.hold.level()
    }

    /// Replaces `current` for the entries of `term`, in which this OM is the ready leader.
    fn propose(&self, current: GroupLevel, term: u64, level: FeatureLevel, is_held: bool) {
        if current.is_decided() && (current.level, current.decision.is_held) == (level, is_held) {
            return;
        }
        let decision = Decision { serial: current.decision.serial.saturating_add(1), is_held };
        *self.proposed.write() = Some(GroupLevel { level, decision, term });
    }
}
