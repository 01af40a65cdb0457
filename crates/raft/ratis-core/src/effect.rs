//! Effects: the actions that the Raft core asks the engine, which does all I/O, to execute.
//!
//! # Rules for the engine
//! 1. Execute effects **in list order**. Only [`Effect::SaveVote`] is a barrier: no later effect
//!    may run before it is synced. It is rare (a term change or a vote), so it may block the group.
//! 2. Queue [`Effect::Truncate`] and [`Effect::Append`] to the log writer, which runs them FIFO,
//!    and do not wait. When entries are synced **and** their state machine data are written, call
//!    `Core::durable` with the last one. Reports may be merged and must not go backwards; a report
//!    for an entry that was truncated meanwhile is recognized by its term and ignored.
//! 3. For an [`Effect::Send`] with entries, copy `entries` from memory into `request.entries` and
//!    send it on the peer's entry stream. The core only names entries from `Core::cached_from` on,
//!    so this never waits, provided that the engine evicts entries only when no effects are left.
//!    Heartbeats (no entries) may use a second stream.
//! 4. For [`Effect::Load`], read as many entries from `first` as fit, at least one, with their
//!    state machine data, in the background. Then call `Core::loaded`. If it returns true, a `Send`
//!    of exactly these entries follows.
//! 5. For [`Effect::Commit`], apply the entries up to that index in order and call `Core::applied`.
//! 6. Pass the original request with its reply (or failure) to `Core::vote_reply`, because Ratis
//!    vote replies do not identify their request.
//! 7. Messages may be lost, delayed or duplicated. When a stream to a peer breaks, call
//!    `Core::stream_failed`.

use std::ops::Range;

use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, InstallSnapshotReplyProto,
    InstallSnapshotRequestProto, LogEntryProto, ReadIndexReplyProto, ReadIndexRequestProto,
    RequestVoteReplyProto, RequestVoteRequestProto, StartLeaderElectionReplyProto,
    StartLeaderElectionRequestProto,
};

use crate::types::{HardState, Leadership, PeerId, TermIndex};

/// Identifies the incoming RPC that awaits a [`Reply`]. The engine chooses the value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplyTo(pub u64);

/// Identifies a local read, configuration change or leadership transfer. The engine chooses the
/// value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// A request to a peer.
#[derive(Clone, PartialEq, Debug)]
pub enum Message {
    /// `requestVote`; the reply goes to `Core::vote_reply`.
    Vote(RequestVoteRequestProto),
    /// `appendEntries`; the reply goes to `Core::append_reply`.
    Append {
        /// The append request, whose `entries` field the engine must fill in.
        request: AppendEntriesRequestProto,
        /// Log indexes of the entries to send; empty for a heartbeat.
        entries: Range<u64>,
    },
    /// `installSnapshot` as a notification; the reply goes to `Core::snapshot_reply`.
    Snapshot(InstallSnapshotRequestProto),
    /// `startLeaderElection`; the reply goes to `Core::start_election_reply`.
    StartElection(StartLeaderElectionRequestProto),
    /// `readIndex`; the reply goes to `Core::read_index_reply`.
    ReadIndex(ReadIndexRequestProto),
}

/// A reply to a peer's request.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    /// The reply to `requestVote`.
    Vote(RequestVoteReplyProto),
    /// The reply to `appendEntries`. Requests that carry entries are answered in request order.
    Append(AppendEntriesReplyProto),
    /// The reply to `installSnapshot`.
    Snapshot(InstallSnapshotReplyProto),
    /// The reply to `startLeaderElection`.
    StartElection(StartLeaderElectionReplyProto),
    /// The reply to `readIndex`.
    ReadIndex(ReadIndexReplyProto),
}

/// How a change of configuration or a transfer of leadership ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The configuration change or leadership transfer succeeded.
    Done,
    /// This node lost leadership before the request completed. Retry on the new leader.
    LeadershipLost,
    /// A new peer did not catch up in time, so the configuration is unchanged.
    TimedOut,
    /// The target of a transfer did not become the leader.
    TransferFailed(TransferFailure),
}

/// Why the target of a leadership transfer did not become the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferFailure {
    /// Requests to the target fail, or the target does not reply.
    #[error("it is down or unreachable")]
    Unreachable,
    /// The target did not receive the whole log in time.
    #[error("it did not catch up in time, and is {entries} log entries behind")]
    Lagging {
        /// The number of log entries that the target lacks.
        entries: u64,
    },
    /// The target has the whole log, but rejected the request to start an election.
    #[error("it declined; it may still be applying its log, or its elections are paused")]
    Declined,
    /// The target was asked to start an election, and did not win one in time.
    #[error("it was not elected within the election timeout")]
    NotElected,
}

/// An action that the engine must execute, under the rules in the [module](self) documentation.
#[expect(clippy::large_enum_variant, reason = "most effects are the large ones")]
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Write `raft-meta` and sync it **before** anything that follows in the list.
    SaveVote(HardState),
    /// Truncate the log from this index on. Client requests waiting for these entries fail with
    /// NotLeader.
    Truncate(u64),
    /// Append these entries to the log. The list is never empty and never leaves a gap.
    Append(Vec<LogEntryProto>),
    /// Discard the whole log and continue after this entry, up to which a snapshot holds the state.
    ResetLog(TermIndex),
    /// Send a request to the given peer.
    Send(PeerId, Message),
    /// Send the reply to a peer's pending request.
    Reply(ReplyTo, Reply),
    /// Close the streams to a peer; what is in flight on them counts as lost. The next `Send` opens
    /// new ones.
    ResetStream(PeerId),
    /// Read entries that are not in memory from disk for a peer, then call `Core::loaded` with
    /// `ticket`.
    Load {
        /// The follower that needs the entries.
        peer: PeerId,
        /// Identifies this load in `Core::loaded`, so that stale loads are ignored.
        ticket: u64,
        /// Index of the first entry to read.
        first: u64,
        /// The maximum number of entries to read. `Settings::append_bytes_max` also applies.
        entries_max: usize,
    },
    /// Everything up to this index is committed.
    Commit(u64),
    /// Term, role, leader or readiness changed.
    Leadership(Leadership),
    /// A match or commit index advanced: re-check pending watches. Emitted at most once per effect
    /// list.
    Progress,
    /// Download and install the leader's snapshot, then call `Core::snapshot_installed`.
    InstallSnapshot {
        /// The leader to download the snapshot from.
        leader: PeerId,
        /// The first entry the leader still has.
        first_available: TermIndex,
    },
    /// The local read may be served once this index is applied. `None` means it failed and can be
    /// retried.
    Read(RequestId, Option<u64>),
    /// A change of configuration or a transfer ended.
    Finished(RequestId, Outcome),
    /// A follower (`None`: the leader) has been unresponsive for the slowness timeout. Emitted once
    /// until it responds again.
    Slow(Option<PeerId>),
    /// This node has been removed from the Raft group: close the group locally.
    Removed,
    /// A follower has committed entries that this leader's log lacks. It gets no entries until it is replaced.
    FollowerDiverged(PeerId),
    /// The committed entries of a majority contradict this node's log: stop the group locally.
    Diverged,
}
