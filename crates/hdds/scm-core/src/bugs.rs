//! Bugs that tests inject to check that the simulation detects them.

/// A bug that a test can inject into SCM's logic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Bug {
    /// Replicas on dead datanodes still count towards the replication factor.
    DeadCopiesCount,
    /// Replicas with a pending delete command still count, and each check picks a different replica
    /// to delete.
    DoomedCopiesCount,
    /// Replicas on stale datanodes count as a reason to delete other replicas.
    SilentCopiesCount,
    /// A corrupt replica counts as healthy.
    CorruptReplicasCount,
    /// One replica too many is deleted from an over-replicated container.
    OneTooManyGoes,
    /// Surplus replicas are deleted without regard to rack placement.
    SurplusGoesFromAnyRack,
    /// Replication targets are chosen without regard to rack placement.
    CopiesGoToAnyRack,
    /// A pending command never times out.
    PendingOpsNeverExpire,
    /// Replications in progress do not count towards the missing replicas.
    ComingCopiesDoNotCount,
    /// Decommissioning finishes while containers still need the datanode's replicas.
    GoesWithItsCopies,
    /// A container without known replicas is closed as empty, a CLOSED replica counts whatever its sequence id, and deletions are
    /// not checked.
    StaleReplicasCount,
    /// A quasi-closed container waits for all its origins, and wants replicas of each even if no datanode can take them.
    WaitsForEveryOrigin,
    /// A CLOSED erasure-coded replica counts whatever blocks it has.
    IncompleteReplicasCount,
    /// A corrupt erasure-coded replica is deleted to free its datanode as soon as the others seem
    /// enough to decode.
    CorruptReplicaMakesRoom,
    /// A corrupt erasure-coded replica is neither a source nor repaired in place.
    CorruptReplicasAreNoSources,
}

impl crate::Core {
    /// Plants a bug, or none. A new `Core` has none.
    pub fn plant(&mut self, bug: Option<Bug>) {
        self.planted = bug;
    }
}

#[cfg(test)]
impl Bug {
    /// The bugs that this crate's simulation detects; the others need datanodes that store blocks.
    pub(crate) const ALL: [Self; 10] = [
        Self::DeadCopiesCount,
        Self::DoomedCopiesCount,
        Self::SilentCopiesCount,
        Self::CorruptReplicasCount,
        Self::OneTooManyGoes,
        Self::SurplusGoesFromAnyRack,
        Self::CopiesGoToAnyRack,
        Self::PendingOpsNeverExpire,
        Self::ComingCopiesDoNotCount,
        Self::GoesWithItsCopies,
    ];
}
