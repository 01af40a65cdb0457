//! The life cycle of a container as SCM sees it.

use std::fmt;

use thiserror::Error;

/// The owner of a container that SCM has adopted without knowing which service wrote it.
pub const UNKNOWN_OWNER: &str = "unknown";
/// How many OM services SCM names to a datanode, and the datanode remembers. Two show that SCM is shared.
pub const OM_SERVICES_REMEMBERED_MAX: usize = 8;

/// States of a container in SCM (`HddsProtos.LifeCycleState`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ContainerState {
    /// The container accepts new blocks.
    Open,
    /// The container accepts no new blocks, but writes in progress may finish.
    Closing,
    /// The replicas were closed without a Raft quorum, and the most current one is not known yet.
    QuasiClosed,
    /// The container is closed and immutable.
    Closed,
    /// The container is empty, and its replicas are being deleted.
    Deleting,
    /// All replicas are deleted. The container's row remains in SCM's database.
    Deleted,
}

/// An event that changes a container's state (`HddsProtos.LifeCycleEvent`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ContainerEvent {
    /// SCM stops allocating blocks in the container, which becomes CLOSING.
    Finalize,
    /// A replica closed without a quorum.
    QuasiClose,
    /// A replica closed through its pipeline.
    Close,
    /// SCM chose the most current quasi-closed replica, and the container becomes CLOSED.
    ForceClose,
    /// The container is empty and becomes DELETING.
    Delete,
    /// The last replica was deleted, and the container becomes DELETED.
    Cleanup,
}

/// The error for an event that the container's state does not allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("invalid event {event:?} for a container in state {from}")]
pub struct InvalidTransition {
    /// The container's current state.
    pub from: ContainerState,
    /// The event that was rejected.
    pub event: ContainerEvent,
}

impl ContainerState {
    /// Returns the state after `event`. An event whose target state is already reached or passed
    /// changes nothing (`ContainerStateManagerImpl.newStateMachine`).
    ///
    /// # Errors
    /// [`InvalidTransition`] if the life cycle has no such transition.
    pub fn on(self, event: ContainerEvent) -> Result<Self, InvalidTransition> {
        use ContainerEvent as E;
        use ContainerState as S;
        match (self, event) {
            (S::Open, E::Finalize) => Ok(S::Closing),
            (S::Closing, E::QuasiClose) => Ok(S::QuasiClosed),
            (S::Closing, E::Close) | (S::QuasiClosed, E::ForceClose) => Ok(S::Closed),
            (S::QuasiClosed | S::Closed, E::Delete) => Ok(S::Deleting),
            (S::Deleting, E::Cleanup) => Ok(S::Deleted),
            // Idempotent repeats.
            (S::Closing | S::QuasiClosed | S::Closed | S::Deleting | S::Deleted, E::Finalize)
            | (S::QuasiClosed | S::Closed | S::Deleting | S::Deleted, E::QuasiClose)
            | (S::Closed | S::Deleting | S::Deleted, E::Close | E::ForceClose)
            | (S::Deleting | S::Deleted, E::Delete)
            | (S::Deleted, E::Cleanup) => Ok(self),
            (from, event) => Err(InvalidTransition { from, event }),
        }
    }

    /// Returns the state's name on the wire and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "OPEN",
            Self::Closing => "CLOSING",
            Self::QuasiClosed => "QUASI_CLOSED",
            Self::Closed => "CLOSED",
            Self::Deleting => "DELETING",
            Self::Deleted => "DELETED",
        }
    }
}

impl fmt::Display for ContainerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_closes_by_way_of_closing_and_never_opens_again() {
        let closing = ContainerState::Open.on(ContainerEvent::Finalize).unwrap();
        assert_eq!(closing, ContainerState::Closing);
        assert_eq!(closing.on(ContainerEvent::Close), Ok(ContainerState::Closed));
        assert_eq!(ContainerState::Closed.on(ContainerEvent::Finalize), Ok(ContainerState::Closed));
        assert!(ContainerState::Open.on(ContainerEvent::Close).is_err());
        assert!(ContainerState::Open.on(ContainerEvent::Delete).is_err());
    }
}
