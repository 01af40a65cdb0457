//! The replication health states of containers, and an index of the unhealthy containers.

use std::collections::BTreeSet;

use hdds_types::ContainerId;
use rustc_hash::FxHashMap;

/// The replication health of a container (`ContainerHealthState`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Health {
    /// The container is correctly replicated, or its replication is not checked because it is open,
    /// closing or deleted.
    #[default]
    Healthy,
    /// The container has too few replicas.
    UnderReplicated,
    /// The container has enough replicas, but too many of them are in one rack.
    MisReplicated,
    /// The container has more replicas than its config requires.
    OverReplicated,
    /// The container has no replica, or too few EC replica indexes to be read.
    Missing,
    /// The container's replicas are corrupt, behind or diverged.
    Unhealthy,
    /// The container has no blocks and can be deleted.
    Empty,
    /// The container is open, but one of its replicas is not.
    OpenUnhealthy,
    /// The container is quasi-closed, and SCM cannot determine yet which replica is complete.
    QuasiClosedStuck,
    /// The container is open, but its pipeline is closed or removed.
    OpenWithoutPipeline,
    /// The container has only corrupt or stale replicas, and too few of them.
    UnhealthyUnderReplicated,
    /// The container has only corrupt or stale replicas, and too many of them.
    UnhealthyOverReplicated,
    /// The container has too few EC replica indexes to be read, and some of them are on draining
    /// datanodes.
    MissingUnderReplicated,
    /// The container is stuck in QUASI_CLOSED, with too few replicas of one origin.
    QuasiClosedStuckUnderReplicated,
    /// The container is stuck in QUASI_CLOSED, with too many replicas of one origin.
    QuasiClosedStuckOverReplicated,
    /// The container is stuck in QUASI_CLOSED, and no replica is left.
    QuasiClosedStuckMissing,
}

impl Health {
    /// All health states, in the order of Java Ozone's container report.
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

    /// Returns the health state's name in container reports.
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

    /// Whether the container is under-replicated, which blocks the decommissioning or maintenance
    /// of its datanodes. Mis-replication does not.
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

    /// Returns the containers with this health state, in ascending id order.
    pub(crate) fn with(
        &self,
        health: Health,
    ) -> impl ExactSizeIterator<Item = ContainerId> + Clone {
        static NONE: BTreeSet<ContainerId> = BTreeSet::new();
        self.by_health.get(&health).unwrap_or(&NONE).iter().copied()
    }
}
