//! Basic types shared by the Raft core's inputs and effects.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ratis_proto::common::TermIndexProto;

/// A point in time, in milliseconds of any monotonic clock that the engine chooses.
pub type Millis = u64;

/// What Ratis writes for "no index" (-1) in an unsigned field.
pub(crate) const INVALID_INDEX: u64 = u64::MAX;

/// Encodes an optional log index for the wire, with -1 for `None`.
pub(crate) fn to_wire(index: Option<u64>) -> u64 {
    index.unwrap_or(INVALID_INDEX)
}

/// Decodes a log index from the wire, where -1 means `None`.
pub(crate) fn from_wire(index: u64) -> Option<u64> {
    (index != INVALID_INDEX).then_some(index)
}

/// The log index after `index`; 0 for `None`.
pub(crate) fn after(index: Option<u64>) -> u64 {
    index.map_or(0, |index| index.saturating_add(1))
}

/// The term and index that identify a Raft log entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct TermIndex {
    /// The term in which the entry was created; terms start at 1.
    pub term: u64,
    /// The entry's position in the log; indexes start at 0.
    pub index: u64,
}

impl TermIndex {
    /// Identifies the entry at `index` that was created in `term`.
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for TermIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(t:{}, i:{})", self.term, self.index)
    }
}

impl From<TermIndex> for TermIndexProto {
    fn from(at: TermIndex) -> Self {
        Self { term: at.term, index: at.index }
    }
}

/// Encodes a log's last entry for the wire, with `(0, -1)` for an empty log.
pub(crate) fn last_to_wire(last: Option<TermIndex>) -> TermIndexProto {
    last.map_or(TermIndexProto { term: 0, index: INVALID_INDEX }, Into::into)
}

/// A last entry from the wire; a term of 0 or an index of -1 is an empty log.
pub(crate) fn last_from_wire(last: Option<&TermIndexProto>) -> Option<TermIndex> {
    let last = last?;
    (last.term != 0 && last.index != INVALID_INDEX).then(|| TermIndex::new(last.term, last.index))
}

/// The id of a Raft peer: a datanode UUID, an OM node id or an SCM UUID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PeerId(pub Arc<str>);

impl PeerId {
    /// Decodes a peer id from a message. Invalid UTF-8 is replaced, so such an id matches no
    /// member.
    pub fn from_wire(id: &[u8]) -> Self {
        Self(String::from_utf8_lossy(id).as_ref().into())
    }

    /// Encodes the peer id as UTF-8 bytes for a message.
    pub fn to_wire(&self) -> Bytes {
        Bytes::copy_from_slice(self.0.as_bytes())
    }
}

impl From<&str> for PeerId {
    fn from(id: &str) -> Self {
        Self(id.into())
    }
}

impl fmt::Display for PeerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What must survive a crash besides the log: the content of `raft-meta`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// Latest term seen; 0 before the first election.
    pub term: u64,
    /// The candidate that this node voted for in `term`.
    pub voted_for: Option<PeerId>,
    /// Whether this node is still joining the group and must not vote yet. Ratis does not persist
    /// this flag; a directory without it belongs to a full member.
    pub initializing: bool,
}

/// A node's role in a Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The node accepts writes and replicates them to the other members.
    Leader {
        /// Whether the leader has applied the first entry of its term, and so serves clients.
        ready: bool,
    },
    /// The node is requesting votes to become the leader.
    Candidate,
    /// The node replicates the leader's log and votes in elections.
    Follower,
    /// The node replicates the leader's log, but is not a voter.
    Listener,
}

/// One node's view of the leadership of its Raft group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// Current term.
    pub term: u64,
    /// This node's role in the group.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<PeerId>,
}
