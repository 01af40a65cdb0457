//! Decides which process may use a datanode's id, and at which address.
//!
//! Raft assumes one log and one vote for each id, but a cloned machine has the id too. A call that differs from those of the
//! id's owner has one of four causes. A probe of the owner's port distinguishes them, or else its heartbeats do.
//!
//! ```text
//!                                 the owner's port is open            it is closed
//!  same process, other address    multi-homed: keep the address       moved: register again
//!  other process                  duplicate: reject it                restarted elsewhere: take over
//! ```
//! Each SCM decides alone, and a datanode combines their verdicts. The replicated pipelines name the owner to an SCM that has
//! restarted, and correct a follower that has decided otherwise than the leader.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use hdds_proto::claims::{LogCommit, Outcome, Stage};
use hdds_proto::hdds::DatanodeDetailsProto;
use hdds_types::{DatanodeId, PipelineState};

use crate::{Core, Millis, Rules, convert};

/// The last calls of a killed process may arrive late, so two processes count as concurrent only after this time.
const OVERLAP_MIN_MS: Millis = 3_000;
/// The maximum number of rejected processes that are remembered for one id.
const CONTENDERS_MAX: usize = 16;
/// The number of an owner's calls that are remembered. A repeated call reveals a clone of the running process.
const CALLS_MAX: usize = 32;

/// Where a datanode's process runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Machine {
    /// The host name that the process reports.
    pub host: String,
    /// The IP address from which it calls SCM.
    pub ip: String,
    /// The port of its container service.
    pub port: u16,
}

impl Machine {
    /// The machine of a datanode that calls from `ip`.
    pub fn new(details: &DatanodeDetailsProto, ip: &str) -> Self {
        let port = details.ports.iter().find(|port| port.name == "STANDALONE");
        let port = port.and_then(|port| port.value.try_into().ok()).unwrap_or(0);
        Self { host: details.host_name.clone(), ip: ip.to_owned(), port }
    }

    /// Whether both have the same IP address and port.
    pub fn has_address_of(&self, other: &Self) -> bool {
        self.ip == other.ip && self.port == other.port
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}, port {})", self.host, self.ip, self.port)
    }
}

/// A process, identified by the RPC client id that Java's and Ozonide's datanodes generate at each start.
type Process = [u8; 16];

/// The sender of a claim, registration or heartbeat.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The datanode id that the caller uses.
    pub id: DatanodeId,
    /// The caller's RPC client id.
    pub process: Process,
    /// The RPC call id and retry count, which one process never repeats.
    pub call: (i32, i32),
    /// The machine on which the caller runs.
    pub machine: Machine,
    /// Whether the caller is starting, is serving, or has withdrawn its claim.
    pub stage: Stage,
}

/// Whether the port of a machine has just accepted a connection.
#[derive(Clone, Debug)]
pub struct Probe {
    /// The machine that [`Admission::NeedsProbe`] has named.
    pub machine: Machine,
    /// Whether the connection succeeded.
    pub is_open: bool,
}

/// What SCM does with a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The caller owns the id, and is reached at this IP address.
    Granted(String),
    /// The id belongs to the process on this machine.
    Rejected(Outcome, Machine),
    /// The decision needs a [`Probe`] of this machine.
    NeedsProbe(Machine),
}

/// A running process that is rejected because another has its id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Duplicate {
    /// The datanode id that both processes use.
    pub id: DatanodeId,
    /// The machine that keeps the id.
    pub owner: Machine,
    /// The machine that is rejected.
    pub rejected: Machine,
    /// For how long the process has been rejected.
    pub for_ms: Millis,
}

struct Owner {
    /// `None` for an owner that only the pipelines name.
    process: Option<Process>,
    machine: Machine,
    is_serving: bool,
    /// When the owner last called.
    heard: Millis,
    /// When the owner last called from the address of `machine`.
    heard_at_address: Millis,
    /// Whether SCM has ever reached the owner's port. Behind a firewall or NAT, a failed probe proves nothing.
    was_reachable: bool,
    /// The owner's latest calls, each with whether it came from the address of `machine`.
    calls: VecDeque<((i32, i32), bool)>,
    /// Whether the owner's virtual machine was cloned while it ran, so that only the address tells the two apart.
    is_forked: bool,
}

impl Owner {
    fn new(process: Option<Process>, machine: Machine, now: Millis) -> Self {
        Self {
            process,
            machine,
            is_serving: false,
            heard: now,
            heard_at_address: now,
            was_reachable: false,
            calls: VecDeque::new(),
            is_forked: false,
        }
    }

    /// Records the call, and returns whether it comes from the owner.
    fn recognize(&mut self, caller: &Caller) -> bool {
        if self.process != Some(caller.process) {
            return false;
        }
        let is_at_address = self.machine.ip == caller.machine.ip;
        self.is_forked |= self.calls.contains(&(caller.call, !is_at_address));
        self.calls.truncate(CALLS_MAX - 1);
        self.calls.push_front((caller.call, is_at_address));
        is_at_address || !self.is_forked
    }

    /// Whether a new process on `machine` can only be a restart, since two cannot listen on one port.
    fn is_on(&self, machine: &Machine) -> bool {
        // The SCM that created a pipeline may see a multi-homed machine at another address.
        (self.machine.ip == machine.ip || self.process.is_none())
            && (&self.machine.host, self.machine.port) == (&machine.host, machine.port)
    }
}

/// A process that has been rejected.
struct Contender {
    process: Process,
    machine: Machine,
    since: Millis,
    heard: Millis,
    /// Whether the process ran while the owner served. Its data are then outdated, so it must not profit from the owner's restart.
    is_duplicate: bool,
}

/// What is known about the processes with one id.
struct Ownership {
    owner: Owner,
    /// The process from which the owner took the id.
    displaced: Option<Process>,
    contenders: Vec<Contender>,
    /// From where and when the last call came.
    last_call: Option<(Machine, Millis)>,
    /// How far the Raft logs went at the last heartbeat of any owner. The next owner finds out from this whether its logs are stale.
    commits: Vec<LogCommit>,
}

/// What a decision needs to know besides the calls.
struct Evidence<'a> {
    rules: &'a Rules,
    now: Millis,
    /// Whether the owner's port is open; `None` without a probe.
    is_open: Option<bool>,
    /// Whether the leader, which is another SCM, creates pipelines with the caller instead of the owner.
    leader_prefers_caller: bool,
}

impl Ownership {
    /// Decides whether the caller gets the id. Returns `None` if the decision needs a probe.
    fn decide(&mut self, caller: &Caller, evidence: &Evidence<'_>) -> Option<Outcome> {
        let Evidence { rules, now, .. } = *evidence;
        self.last_call = Some((caller.machine.clone(), now));
        self.contenders.retain(|it| now.saturating_sub(it.heard) < rules.stale_after_ms);
        if self.owner.recognize(caller) {
            self.follow(caller, evidence)?;
        } else {
            let contender = self.remove_contender(caller, now);
            let takes_over = self.may_take_over(caller, &contender, evidence);
            if takes_over != Some(true) {
                let outcome = match (contender.is_duplicate, self.owner.is_serving) {
                    (true, _) => Outcome::Duplicate,
                    (false, true) => Outcome::InUse,
                    (false, false) => Outcome::Contested,
                };
                self.contenders.truncate(CONTENDERS_MAX - 1);
                self.contenders.push(contender);
                return takes_over.map(|_| outcome);
            }
            self.displaced = self.owner.process;
            self.owner = Owner::new(Some(caller.process), caller.machine.clone(), now);
        }
        self.owner.heard = now;
        self.owner.is_serving |= caller.stage == Stage::Serving;
        Some(Outcome::Granted)
    }

    /// Updates the owner's address, unless the known one still works. Returns `None` if it needs a probe.
    fn follow(&mut self, caller: &Caller, evidence: &Evidence<'_>) -> Option<()> {
        let owner = &mut self.owner;
        if owner.machine.ip != caller.machine.ip {
            // NAT may give each connection another source address, and no client connects to such an address.
            let may_be_translated = evidence.rules.datanodes_by_name && !owner.was_reachable;
            if may_be_translated || evidence.is_open? {
                return Some(());
            }
            owner.calls.clear();
        }
        (owner.machine, owner.heard_at_address) = (caller.machine.clone(), evidence.now);
        Some(())
    }

    /// Removes the caller's record from the list, or creates one, and returns it updated with this call.
    fn remove_contender(&mut self, caller: &Caller, now: Millis) -> Contender {
        let known = self.contenders.iter().position(|it| it.process == caller.process);
        let known = known.map(|at| self.contenders.remove(at));
        let (since, was_duplicate) = known.map_or((now, false), |it| (it.since, it.is_duplicate));
        let is_duplicate = was_duplicate
            || caller.stage == Stage::Withdrawn
            || self.owner.is_serving && self.owner.heard >= since + OVERLAP_MIN_MS;
        let (process, machine) = (caller.process, caller.machine.clone());
        Contender { process, machine, since, heard: now, is_duplicate }
    }

    /// Whether the caller may take the id from its owner. Returns `None` if the decision needs a probe.
    fn may_take_over(
        &self,
        caller: &Caller,
        contender: &Contender,
        evidence: &Evidence<'_>,
    ) -> Option<bool> {
        let (owner, machine, rules) = (&self.owner, &caller.machine, evidence.rules);
        let silence = evidence.now.saturating_sub(owner.heard);
        let waited = evidence.now.saturating_sub(contender.since);
        if caller.stage == Stage::Withdrawn {
            return Some(false);
        }
        let is_ahead = !owner.is_serving && !contender.is_duplicate;
        let is_chosen = evidence.leader_prefers_caller && waited >= rules.silent_after_ms;
        if owner.is_on(machine) || caller.stage == Stage::Serving && (is_ahead || is_chosen) {
            return Some(true);
        }
        // A probe of the caller's own address would say nothing about the owner.
        let shares_address = owner.machine.has_address_of(machine);
        if contender.is_duplicate {
            return Some(silence >= rules.stale_after_ms && (shares_address || !evidence.is_open?));
        }
        if !shares_address && evidence.is_open? {
            // A proxy or another program may have the port, so the owner must also send a heartbeat.
            return Some(silence.min(waited) >= rules.silent_after_ms);
        }
        let has_stopped = owner.was_reachable && !shares_address;
        // A restart is only a guess here, so a displaced process cannot claim it. Otherwise two processes would displace each other in turn.
        let looks_like_restart = (owner.machine.host == machine.host
            || owner.machine.ip == machine.ip)
            && self.displaced != Some(caller.process);
        Some(has_stopped || looks_like_restart || silence >= rules.silent_after_ms)
    }
}

/// The owners of the datanode ids that have been used since this SCM started.
#[derive(Default)]
pub(crate) struct Owners(BTreeMap<DatanodeId, Ownership>);

impl Owners {
    /// Whether a datanode with another id has got the address of this id's owner, as when two swap theirs.
    fn is_address_reused(&self, id: DatanodeId) -> bool {
        let Some(Ownership { owner, .. }) = self.0.get(&id) else { return false };
        let others = self.0.iter().filter(|(other, _)| **other != id);
        let mut calls = others.filter_map(|(_, ownership)| ownership.last_call.as_ref());
        calls.any(|(from, at)| from.has_address_of(&owner.machine) && *at > owner.heard_at_address)
    }
}

impl Core {
    /// Decides whether the caller may use its datanode id. Its registration or heartbeat is processed only if so.
    pub fn admit_caller(
        &mut self,
        caller: &Caller,
        probe: Option<&Probe>,
        now: Millis,
    ) -> Admission {
        let id = caller.id;
        let is_owner = self.owners.0.get(&id).is_some_and(|Ownership { owner, .. }| {
            owner.process == Some(caller.process) && owner.machine.ip == caller.machine.ip
        });
        let recorded = if is_owner { None } else { self.recorded_machine(id) };
        let is_unowned = recorded.is_none() && !self.owners.0.contains_key(&id);
        if caller.stage == Stage::Withdrawn && (is_owner || is_unowned) {
            self.owners.0.remove(&id);
            return Admission::Rejected(Outcome::Duplicate, caller.machine.clone());
        }
        let is_reused = probe.is_some_and(|it| it.is_open) && self.owners.is_address_reused(id);
        let ownership = self.owners.0.entry(id).or_insert_with(|| {
            let owner = match recorded.clone() {
                Some(machine) => Owner {
                    is_serving: true,
                    was_reachable: true,
                    heard_at_address: 0,
                    ..Owner::new(None, machine, now)
                },
                None => Owner::new(Some(caller.process), caller.machine.clone(), now),
            };
            let (contenders, commits) = Default::default();
            Ownership { owner, displaced: None, contenders, last_call: None, commits }
        });
        let owner = &mut ownership.owner;
        let probe = probe.filter(|it| it.machine == owner.machine);
        owner.was_reachable |= probe.is_some_and(|it| it.is_open);
        let evidence = Evidence {
            rules: &self.rules,
            now,
            is_open: probe.map(|it| it.is_open && !is_reused),
            leader_prefers_caller: self.leader_term.is_none()
                && recorded.as_ref() == Some(&caller.machine),
        };
        let is_exposed = |it: &Contender| it.process == caller.process && it.is_duplicate;
        let was_exposed = ownership.contenders.iter().any(is_exposed);
        let outcome = ownership.decide(caller, &evidence);
        let owner = ownership.owner.machine.clone();
        if outcome == Some(Outcome::Duplicate) && !was_exposed {
            self.note(format!(
                "rejected {}: the datanode id {id} is in use by {owner}",
                caller.machine
            ));
        }
        match outcome {
            None => Admission::NeedsProbe(owner),
            Some(Outcome::Granted) => Admission::Granted(owner.ip),
            Some(outcome) => Admission::Rejected(outcome, owner),
        }
    }

    /// Records that SCM can reach the port of a datanode, so that a failed probe means that it has stopped.
    pub fn note_reachable(&mut self, id: DatanodeId) {
        if let Some(ownership) = self.owners.0.get_mut(&id) {
            ownership.owner.was_reachable = true;
        }
    }

    /// Records the commit indexes in a heartbeat of the id's owner.
    pub fn note_log_commits(&mut self, id: DatanodeId, commits: Vec<LogCommit>) {
        if let Some(ownership) = self.owners.0.get_mut(&id) {
            ownership.commits = commits;
        }
    }

    /// Returns the commit indexes that were last reported under an id, also by an earlier process.
    pub fn log_commits(&self, id: DatanodeId) -> &[LogCommit] {
        self.owners.0.get(&id).map_or(&[], |ownership| &ownership.commits)
    }

    /// Returns the rejected processes that keep calling.
    pub fn duplicate_datanodes(&self, now: Millis) -> Vec<Duplicate> {
        let keeps_calling = |contender: &&Contender| {
            contender.heard >= contender.since + OVERLAP_MIN_MS
                && now.saturating_sub(contender.heard) < self.rules.silent_after_ms
        };
        let mut duplicates = Vec::new();
        for (id, Ownership { owner, contenders, .. }) in &self.owners.0 {
            let others = contenders.iter().filter(|it| it.machine != owner.machine);
            duplicates.extend(others.filter(keeps_calling).map(|contender| Duplicate {
                id: *id,
                owner: owner.machine.clone(),
                rejected: contender.machine.clone(),
                for_ms: now.saturating_sub(contender.since),
            }));
        }
        duplicates
    }

    /// Returns the machine that the newest unclosed pipeline of a datanode names.
    fn recorded_machine(&self, id: DatanodeId) -> Option<Machine> {
        let pipelines = self.ledger.pipelines_of(id).filter(|it| it.state != PipelineState::Closed);
        let members = &pipelines.max_by_key(|it| it.created_ms)?.wire.members;
        let member = members.iter().find(|it| convert::datanode_id(it) == Some(id))?;
        Some(Machine::new(member, &member.ip_address))
    }
}
