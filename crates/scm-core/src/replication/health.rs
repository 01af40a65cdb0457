//! How containers are doing, by name and number.

use std::collections::BTreeSet;

use hdds_types::ContainerId;
use rustc_hash::FxHashMap;

/// How a container is doing (`ContainerHealthState`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Health {
    /// As it should be, or not for this to judge: it is open, closing or deleted.
    #[default]
    Healthy,
    /// Too few copies.
    UnderReplicated,
    /// Enough copies, too many of them in one rack.
    MisReplicated,
    /// Too many copies.
    OverReplicated,
    /// No copy at all, or too few parts to read it.
    Missing,
    /// Only damaged copies.
    Unhealthy,
    /// Without blocks; to be deleted.
    Empty,
    /// Open, but a copy is not.
    OpenUnhealthy,
    /// Quasi-closed, and nobody can tell yet which copy is right.
    QuasiClosedStuck,
    /// Open without a pipeline to write through.
    OpenWithoutPipeline,
    /// Only damaged copies, and too few.
    UnhealthyUnderReplicated,
    /// Only damaged copies, and too many.
    UnhealthyOverReplicated,
    /// Too few parts to read it, and of those some are leaving.
    MissingUnderReplicated,
    /// Stuck, with too few copies of what one datanode wrote.
    QuasiClosedStuckUnderReplicated,
    /// Stuck, with too many copies of what one datanode wrote.
    QuasiClosedStuckOverReplicated,
    /// Stuck, and no copy is left.
    QuasiClosedStuckMissing,
}

impl Health {
    /// All, in the order of Java's report.
    pub const ALL: [Self; 16] = [
        Self::Healthy,
        Self::UnderReplicated,
        Self::MisReplicated,
        Self::OverReplicated,
        Self::Missing,
        Self::Unhealthy,
        Self::Empty,
        Self::OpenUnhealthy,
        Self::QuasiClosedStuck,
        Self::OpenWithoutPipeline,
        Self::UnhealthyUnderReplicated,
        Self::UnhealthyOverReplicated,
        Self::MissingUnderReplicated,
        Self::QuasiClosedStuckUnderReplicated,
        Self::QuasiClosedStuckOverReplicated,
        Self::QuasiClosedStuckMissing,
    ];

    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "HEALTHY",
            Self::UnderReplicated => "UNDER_REPLICATED",
            Self::MisReplicated => "MIS_REPLICATED",
            Self::OverReplicated => "OVER_REPLICATED",
            Self::Missing => "MISSING",
            Self::Unhealthy => "UNHEALTHY",
            Self::Empty => "EMPTY",
            Self::OpenUnhealthy => "OPEN_UNHEALTHY",
            Self::QuasiClosedStuck => "QUASI_CLOSED_STUCK",
            Self::OpenWithoutPipeline => "OPEN_WITHOUT_PIPELINE",
            Self::UnhealthyUnderReplicated => "UNHEALTHY_UNDER_REPLICATED",
            Self::UnhealthyOverReplicated => "UNHEALTHY_OVER_REPLICATED",
            Self::MissingUnderReplicated => "MISSING_UNDER_REPLICATED",
            Self::QuasiClosedStuckUnderReplicated => "QUASI_CLOSED_STUCK_UNDER_REPLICATED",
            Self::QuasiClosedStuckOverReplicated => "QUASI_CLOSED_STUCK_OVER_REPLICATED",
            Self::QuasiClosedStuckMissing => "QUASI_CLOSED_STUCK_MISSING",
        }
    }

    /// Whether a datanode with a copy must stay until this is mended. Copies in one rack do not hold it up.
    pub fn lacks_copies(self) -> bool {
        matches!(
            self,
            Self::UnderReplicated
                | Self::UnhealthyUnderReplicated
                | Self::MissingUnderReplicated
                | Self::QuasiClosedStuckUnderReplicated
        )
    }
}

/// The containers that are not healthy.
#[derive(Default, Debug)]
pub(crate) struct HealthIndex {
    by_container: FxHashMap<ContainerId, Health>,
    by_health: FxHashMap<Health, BTreeSet<ContainerId>>,
}

impl HealthIndex {
    pub(crate) fn note(&mut self, id: ContainerId, health: Health) {
        let before = if health == Health::Healthy {
            self.by_container.remove(&id)
        } else {
            self.by_container.insert(id, health)
        };
        if before == Some(health) {
            return;
        }
        if let Some(ids) = before.and_then(|before| self.by_health.get_mut(&before)) {
            ids.remove(&id);
        }
        if health != Health::Healthy {
            self.by_health.entry(health).or_default().insert(id);
        }
    }

    pub(crate) fn of(&self, id: ContainerId) -> Health {
        self.by_container.get(&id).copied().unwrap_or_default()
    }

    /// Containers of this health, in order.
    pub(crate) fn with(
        &self,
        health: Health,
    ) -> impl ExactSizeIterator<Item = ContainerId> + Clone {
        static NONE: BTreeSet<ContainerId> = BTreeSet::new();
        self.by_health.get(&health).unwrap_or(&NONE).iter().copied()
    }
}
