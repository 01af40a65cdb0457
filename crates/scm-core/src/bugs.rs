//! Mistakes that tests plant to see whether the simulation finds them.

/// One mistake.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Bug {
    /// Copies on dead datanodes count.
    DeadCopiesCount,
    /// Copies whose deletion is ordered count, and each time another one is chosen to go.
    DoomedCopiesCount,
    /// Copies on silent datanodes are a reason to delete others.
    SilentCopiesCount,
    /// A damaged copy is as good as any.
    CorruptReplicasCount,
    /// One copy too many is deleted.
    OneTooManyGoes,
    /// Surplus goes wherever it is, racks or not.
    SurplusGoesFromAnyRack,
    /// Copies are made anywhere, racks or not.
    CopiesGoToAnyRack,
    /// An order that was not carried out is never given up.
    PendingOpsNeverExpire,
    /// Copies on their way do not count.
    ComingCopiesDoNotCount,
    /// A datanode counts as gone while containers still need its copies.
    GoesWithItsCopies,
    /// A container without known replicas is closed as empty, a CLOSED replica counts whatever its sequence id, and deletions are
    /// not checked.
    StaleReplicasCount,
    /// A quasi-closed container waits for all its origins, and wants replicas of each even if no datanode can take them.
    WaitsForEveryOrigin,
    /// A CLOSED erasure-coded replica counts whatever blocks it has.
    IncompleteReplicasCount,
    /// A corrupt erasure-coded replica is deleted to make room as soon as the others seem enough to decode.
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
    /// Those that the simulation of this crate finds; the others need datanodes with blocks.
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
