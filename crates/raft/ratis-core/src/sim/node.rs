//! One node of a run: a core, the engine around it, and a disk.

use std::collections::{BTreeMap, VecDeque};

use ratis_log::files::{Change, LogFiles};
use ratis_proto::common::{LogEntryProto, RequestVoteRequestProto};

use super::disk::{Disk, Entries};
use crate::types::{HardState, TermIndex};
use crate::{Core, Effect, ReplyTo};

/// The sender of a pending request: its node, its incarnation, and the request if it is for a vote.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) node: usize,
    pub(crate) life: u64,
    pub(crate) asked: Option<RequestVoteRequestProto>,
}

/// A change on its way to the disk.
pub(crate) struct Job {
    pub(crate) change: Change,
    /// The last log entry that is durable once this change is synced.
    pub(crate) last: Option<TermIndex>,
}

/// Changes that are written, and will be reported to the core after the next sync.
#[derive(Clone, Copy, Default)]
pub(crate) struct Written {
    pub(crate) last: Option<TermIndex>,
    pub(crate) vote: bool,
    pub(crate) purged: bool,
}

/// The simulated state machine, which records the log index at which each call was applied.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    /// The last log entry included in the state machine's snapshot.
    pub(crate) snapshot: Option<TermIndex>,
    pub(crate) calls: BTreeMap<u64, u64>,
    /// The latest configuration that was applied.
    pub(crate) conf: LogEntryProto,
}

/// A node. `core` is `None` while it is down.
pub(crate) struct Node {
    pub(crate) core: Option<Core>,
    /// The node's incarnation number. Events from earlier incarnations are ignored.
    pub(crate) life: u64,
    pub(crate) disk: Disk,
    pub(crate) files: Option<LogFiles>,
    /// Changes that are not written yet.
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) written: Written,
    /// Durable state of the state machine.
    pub(crate) saved: Machine,
    /// The in-memory state of the state machine.
    pub(crate) machine: Machine,
    /// The last entry that was reported durable and is still in the log.
    pub(crate) promised: Option<TermIndex>,
    /// The last vote reported durable; `coming_vote` is one that is still being written.
    pub(crate) promised_vote: HardState,
    pub(crate) coming_vote: Option<HardState>,
    /// The log as the engine sees it, synced or not.
    pub(crate) log: Entries,
    /// Effects that wait for a vote to be saved.
    pub(crate) waiting: VecDeque<Effect>,
    pub(crate) saving: bool,
    pub(crate) writing: bool,
    pub(crate) commit: Option<u64>,
    pub(crate) applied: Option<u64>,
    pub(crate) applying: bool,
    pub(crate) loaded: BTreeMap<usize, (u64, Vec<LogEntryProto>)>,
    /// Whether the log was truncated since the configuration was last checked.
    pub(crate) truncated: bool,
    /// Whether a snapshot notification may have supplied a configuration that is not in the log
    /// yet.
    pub(crate) has_snapshot_conf: bool,
    pub(crate) callers: BTreeMap<ReplyTo, Caller>,
    pub(crate) next_token: u64,
    /// The offset of this node's clock from simulation time, in milliseconds.
    pub(crate) clock_offset: u64,
    /// Entries proposed here: index to term.
    pub(crate) proposed: BTreeMap<u64, u64>,
    /// Maps the call ids proposed on this node and not yet applied to their log indexes.
    pub(crate) pending_calls: BTreeMap<u64, u64>,
    /// Maps each pending read's id to the highest index that clients had seen when it started.
    pub(crate) reads: BTreeMap<u64, Option<u64>>,
    /// The pending tick, so that there is one at a time.
    pub(crate) tick_at: Option<u64>,
    /// The incarnation that began with a wiped directory. Requests to earlier incarnations are
    /// dropped: their connections are gone, and a wiped member must not receive old messages.
    pub(crate) wiped_in: u64,
    /// Whether the node was removed from the group and has closed it.
    pub(crate) removed: bool,
}

impl Node {
    pub(crate) fn new(disk: Disk, conf: LogEntryProto, clock_offset: u64) -> Self {
        let machine = Machine { conf, ..Machine::default() };
        Self {
            core: None,
            life: 0,
            disk,
            files: None,
            jobs: VecDeque::new(),
            written: Written::default(),
            saved: machine.clone(),
            machine,
            promised: None,
            promised_vote: HardState::default(),
            coming_vote: None,
            log: Entries::default(),
            waiting: VecDeque::new(),
            saving: false,
            writing: false,
            commit: None,
            applied: None,
            applying: false,
            loaded: BTreeMap::new(),
            truncated: false,
            has_snapshot_conf: false,
            callers: BTreeMap::new(),
            next_token: 0,
            clock_offset,
            proposed: BTreeMap::new(),
            pending_calls: BTreeMap::new(),
            reads: BTreeMap::new(),
            tick_at: None,
            wiped_in: 0,
            removed: false,
        }
    }

    /// Forgets everything that is not on the disk.
    pub(crate) fn lose_memory(&mut self) {
        self.core = None;
        self.life += 1;
        self.log = Entries::default();
        self.waiting.clear();
        self.saving = false;
        self.writing = false;
        self.files = None;
        self.jobs.clear();
        self.written = Written::default();
        self.machine = self.saved.clone();
        self.commit = None;
        self.applied = None;
        self.applying = false;
        self.loaded.clear();
        self.truncated = false;
        self.has_snapshot_conf = false;
        self.callers.clear();
        self.proposed.clear();
        self.pending_calls.clear();
        self.reads.clear();
        self.tick_at = None;
    }

    pub(crate) fn token(&mut self, caller: Caller) -> ReplyTo {
        self.next_token += 1;
        let to = ReplyTo(self.next_token);
        self.callers.insert(to, caller);
        to
    }
}
