//! Opens a Raft group: recovers its log and state machine, and builds its core and event loop.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ratis_core::{Core, HardState, Millis, PeerId, Settings, TermIndex};
use ratis_log::{Disk, GroupLog, LogListener, LogSettings};
use ratis_proto::common::{
    LogEntryProto, RaftConfigurationProto, RaftPeerProto, RaftPeerRole,
    log_entry_proto::LogEntryBody,
};
use tokio::sync::mpsc;

use crate::actor::{Actor, DiskReports};
use crate::apply::Applier;
use crate::engine::Engine;
use crate::error::RaftError;
use crate::group::{Bounds, Group};
use crate::links::Links;
use crate::removal::read_transactions;
use crate::retry_cache::RetryCache;
use crate::snapshots::Snapshots;
use crate::state_machine::{StateMachine, StateMachines};
use crate::types::GroupId;

/// The lower bound of the timeout of a vote request, which is otherwise the shortest election
/// timeout.
const VOTE_TIMEOUT_MIN: Duration = Duration::from_millis(200);

fn millis(duration: Duration) -> Millis {
    duration.as_millis() as Millis
}

/// The log and state machine of a Raft group member, as recovered from disk.
pub struct Stored {
    /// The member's open Raft log.
    pub log: GroupLog,
    /// The member's open state machine.
    pub machine: Arc<dyn StateMachine>,
    /// The persistent state from which the member's Raft core starts.
    pub recovered: ratis_core::Recovered,
    /// The last entry of the log.
    pub last: Option<TermIndex>,
}

/// Opens the log and the state machine of a group; `peers` are its first members if it is new. Blocks while the log is read.
///
/// # Errors
/// One of them cannot be opened, they do not fit together, or the group is being removed.
pub fn open_stored(
    disk: &Disk,
    id: GroupId,
    peers: &[RaftPeerProto],
    log_settings: LogSettings,
    reports: Arc<dyn LogListener>,
    machines: &dyn StateMachines,
) -> Result<Stored, RaftError> {
    let log_error = |message: String| RaftError::Log { group: id, message };
    if disk.is_marked_removed(id).map_err(|e| log_error(e.to_string()))? {
        return Err(RaftError::AlreadyClosed(id));
    }
    let members = (!peers.is_empty()).then(|| first_configuration(peers));
    let (mut log, found) = disk
        .open_group(id, log_settings, reports, members.as_ref())
        .map_err(|e| log_error(e.to_string()))?;
    let machine = match machines.open(id, log.state_machine_directory()) {
        Ok(machine) => machine,
        Err(error) => {
            log.close();
            return Err(error.into());
        }
    };
    let durable = machine.durable();

    let mut terms = found.terms.clone();
    let (mut first, mut next) = (found.first, found.next);
    let wanted = durable.map_or(0, |d| d.index + 1);
    if wanted > next {
        // The state machine is ahead of the log, as when a snapshot was installed but the log not
        // reset.
        log.reset(wanted);
        terms.clear();
        (first, next) = (wanted, wanted);
    } else if wanted < first {
        log.close();
        let message = format!(
            "the state machine is at {durable:?}, but the log starts at {first}; install a snapshot, or remove the group here and add it again"
        );
        return Err(log_error(message));
    }
    if machines.is_stale(id, next) {
        log.close();
        disk.mark_removed(id).map_err(|e| log_error(e.to_string()))?;
        return Err(RaftError::AlreadyClosed(id));
    }
    if wanted < next && machine.recovers_bulk() {
        let recovered = read_transactions(log.reader(), wanted, |entries| {
            entries.iter().for_each(|entry| machine.recover(entry.at, &entry.entry));
        });
        if let Err(error) = recovered {
            log.close();
            return Err(log_error(error.to_string()));
        }
    }
    let last = terms.last().and_then(|(_, term)| Some(TermIndex::new(*term, next.checked_sub(1)?)));
    let configuration =
        found.stored_configuration.clone().unwrap_or_else(|| first_configuration(peers));
    // If the log is lost or older than the state machine, continue from the applied term. Java
    // Ratis rejects a log whose term is below the applied one, and an old leader could return.
    let applied_term = durable.map_or(0, |at| at.term);
    let is_behind = found.metadata.term < applied_term;
    let recovered = ratis_core::Recovered {
        hard_state: HardState {
            term: found.metadata.term.max(applied_term),
            voted_for: found.metadata.voted_for.as_deref().filter(|_| !is_behind).map(PeerId::from),
            initializing: found.metadata.initializing,
        },
        configuration,
        configurations: found.configurations,
        snapshot: durable,
        log_start: first,
        terms: runs(&terms, next),
        commit: found.noted_commit,
    };
    Ok(Stored { log, machine, recovered, last })
}

/// Opens a group; `peers` are its first members if it is new. Blocks while the log is read.
pub(crate) fn open(
    engine: &Arc<Engine>,
    id: GroupId,
    disk: &Disk,
    peers: &[RaftPeerProto],
) -> Result<Actor, RaftError> {
    let settings = engine.settings.clone();
    let (mailbox, events) = mpsc::unbounded_channel();
    let log_settings = LogSettings {
        segment_bytes_max: settings.segment_bytes_max,
        preallocated_bytes: settings.segment_preallocated_bytes,
    };
    let reports = Arc::new(DiskReports(mailbox.clone()));
    let Stored { log, machine, recovered, last } =
        open_stored(disk, id, peers, log_settings, reports, engine.machines.as_ref())?;
    let durable = recovered.snapshot;
    let core = Core::new(core_settings(&settings, id), recovered, engine.clock.now());

    let directory = log.directory().to_owned();
    let mut retry = RetryCache::new(settings.retry_cache_bytes_max, settings.retry_cache_expiry);
    retry.restore(machine.known_replies(), std::time::Instant::now());
    let bounds = Bounds {
        pending_requests_max: settings.pending_requests_max,
        pending_bytes_max: settings.pending_bytes_max,
    };
    let group = Arc::new(Group::new(id, machine, directory, retry, mailbox, bounds));
    // Publish the state at once, since the group's owner may ask for the members before the actor has run.
    group.show(&core);
    if let Some(durable) = durable {
        group.show_applied(durable.index);
    }
    let beside = group.machine.snapshots_beside_apply();
    let snapshots =
        Snapshots::new(settings.snapshot_after_entries, settings.log_bytes_max, beside, durable);
    let applier = Arc::new(Applier::new(
        Arc::downgrade(&group),
        log.reader().clone(),
        snapshots,
        durable,
        settings.own_thread,
    ));
    let vote_timeout = settings.election_timeout_min.max(VOTE_TIMEOUT_MIN);
    let links = Links::new(group.clone(), engine.channels.clone(), vote_timeout);
    let clock = engine.clock.clone();
    Ok(Actor::new(group, settings, core, log, applier, links, events, clock, durable, last))
}

/// Converts (first index, term) pairs to (term, number of entries) runs, for a log that ends before
/// `next`.
fn runs(terms: &[(u64, u64)], next: u64) -> Vec<(u64, u64)> {
    let ends = terms.iter().skip(1).map(|(first, _)| *first).chain([next]);
    terms.iter().zip(ends).map(|((first, term), end)| (*term, end.saturating_sub(*first))).collect()
}

/// Builds a new group's initial configuration entry. It has index -1, because it is not part of the
/// log.
pub(crate) fn first_configuration(peers: &[RaftPeerProto]) -> LogEntryProto {
    let is_listener =
        |p: &&RaftPeerProto| p.startup_role() == RaftPeerRole::Listener && p.startup_role.is_some();
    // Java always writes the role of a peer.
    let with_role = |p: &RaftPeerProto| {
        let startup_role = p.startup_role.or(Some(RaftPeerRole::Follower.into()));
        RaftPeerProto { startup_role, ..p.clone() }
    };
    let configuration = RaftConfigurationProto {
        peers: peers.iter().filter(|p| !is_listener(p)).map(with_role).collect(),
        listeners: peers.iter().filter(is_listener).map(with_role).collect(),
        ..Default::default()
    };
    LogEntryProto {
        term: 0,
        index: u64::MAX,
        log_entry_body: Some(LogEntryBody::ConfigurationEntry(configuration)),
    }
}

fn core_settings(settings: &crate::RaftSettings, id: GroupId) -> Settings {
    let group = Bytes::copy_from_slice(id.as_bytes());
    Settings {
        election_timeout_min: millis(settings.election_timeout_min),
        election_timeout_max: millis(settings.election_timeout_max),
        promised_heartbeat: settings.promised_heartbeat.map(millis),
        slow_write: settings.slow_write.map(millis),
        lease: millis(settings.lease),
        pace: millis(settings.pace),
        commit_news_delay: millis(settings.commit_news_delay),
        request_timeout: millis(settings.request_timeout),
        slowness_timeout: millis(settings.slowness_timeout),
        append_outstanding_max: settings.append_outstanding_max,
        append_entries_max: settings.append_entries_max,
        append_bytes_max: settings.append_bytes_max,
        ..Settings::new(settings.id.clone(), group, rand::random())
    }
}
