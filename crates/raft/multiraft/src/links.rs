//! A group's connections to its peers: append streams, vote requests, and log reads for lagging
//! followers.

use std::sync::Arc;
use std::time::Duration;

use ozone_transport::resolver;
use prost::Message as _;
use ratis::Status;
use ratis::channel::{Channels, Lane};
use ratis::peer::{AppendLane, LaneEvent, PeerClient};
use ratis_core::{Core, Message, Millis, PeerId, TermIndex};
use ratis_log::{GroupLog, LogReader};
use ratis_proto::common::{
    AppendEntriesRequestProto, LogEntryProto, RaftPeerProto, RequestVoteRequestProto,
    log_entry_proto::LogEntryBody,
};
use rustc_hash::FxHashMap;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::error::RaftError;
use crate::group::{Event, Group, PeerAnswer};
use crate::handlers::group_closed;

/// The initial back-off after an append stream fails, in milliseconds; it doubles with each
/// failure.
const BACKOFF_MIN_MS: Millis = 10;
/// The maximum back-off after an append stream fails, in milliseconds.
const BACKOFF_MAX_MS: Millis = 1_000;
/// One in this many consecutive stream failures is logged: about every half minute at the maximum
/// back-off.
const FAILURES_PER_LOG_LINE: u32 = 32;

/// The pauses, in milliseconds, before the first TCP probes that check whether a peer's process is
/// down.
const GONE_PAUSES_MS: [u64; 5] = [0, 50, 100, 200, 500];
/// The pause, in milliseconds, before each later TCP probe of a peer.
const GONE_PAUSE_MS: u64 = 1_000;
const GONE_QUESTIONS: usize = 16;
/// The connect timeout of a TCP probe. A probe that times out does not show that the peer's process
/// is down.
const GONE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between the lookups of a member's name until one has succeeded.
const LOOKUP_PAUSE: Duration = Duration::from_secs(10);

/// The client and append streams for one peer.
struct Link {
    address: String,
    client: PeerClient,
    /// The stream for entries and its number, by which replies from closed streams are recognized.
    data: Option<(u64, AppendLane)>,
    heartbeat: Option<(u64, AppendLane)>,
    failures: u32,
    /// The last stream ended with the peer's response that it does not have the group, or has stopped it.
    lacks_group: bool,
    /// Closes when the last vote request of an election has its result.
    last_vote: Option<watch::Receiver<()>>,
}

/// A Raft group's connections to all its peers.
pub(crate) struct Links {
    group: Arc<Group>,
    channels: Channels,
    vote_timeout: Duration,
    links: FxHashMap<PeerId, Link>,
    /// Entries read from disk for each peer's next append request. They are kept outside `links`,
    /// because a new peer has no link yet.
    loaded: FxHashMap<PeerId, Vec<LogEntryProto>>,
    opened: u64,
    lookups: JoinSet<()>,
}

impl Links {
    pub fn new(group: Arc<Group>, channels: Channels, vote_timeout: Duration) -> Self {
        Self {
            group,
            channels,
            vote_timeout,
            links: FxHashMap::default(),
            loaded: FxHashMap::default(),
            opened: 0,
            lookups: JoinSet::new(),
        }
    }

    /// Drops the connections to peers that are not in `peers` or whose address has changed, and returns those peers. The requests
    /// in flight to them end without an event.
    pub fn keep(&mut self, peers: &[RaftPeerProto]) -> Vec<PeerId> {
        let is_listed = |id: &PeerId, link: &Link| {
            peers.iter().any(|p| *p.id == *id.0.as_bytes() && p.address == link.address)
        };
        let dropped =
            self.links.extract_if(|id, link| !is_listed(id, link)).map(|(id, _)| id).collect();
        // A follower calls nobody until its leader is gone, and DNS may have gone with that machine.
        self.lookups = JoinSet::new();
        for address in peers.iter().map(|peer| peer.address.clone()) {
            self.lookups.spawn(async move {
                while look_up(&address).await.is_err() {
                    tokio::time::sleep(LOOKUP_PAUSE).await;
                }
            });
        }
        dropped
    }

    fn link(&mut self, peer: &PeerId, address: Option<String>) -> Option<&mut Link> {
        if !self.links.contains_key(peer) {
            let address = address?;
            let client = match PeerClient::new(&self.channels, &address) {
                Ok(client) => client,
                Err(error) => {
                    tracing::warn!(group = %self.group.id, %peer, %error, "failed to connect to raft peer");
                    return None;
                }
            };
            // Connections are lazy and failed votes are not logged, so nothing else would report a wrong name.
            let (group, name) = (self.group.id, address.clone());
            tokio::spawn(async move {
                if let Err(error) = look_up(&name).await {
                    tracing::warn!(%group, address = %name, %error, "failed to resolve the address of a raft peer");
                }
            });
            let link = Link {
                address,
                client,
                data: None,
                heartbeat: None,
                failures: 0,
                lacks_group: false,
                last_vote: None,
            };
            self.links.insert(peer.clone(), link);
        }
        self.links.get_mut(peer)
    }

    /// Sends a request to the peer at `address`. A request that cannot be sent counts as lost,
    /// which the core learns from a failure event or its own timeout.
    pub fn send(
        &mut self,
        peer: &PeerId,
        message: Message,
        log: &GroupLog,
        address: Option<String>,
    ) {
        let group = self.group.clone();
        if let Message::Append { request, entries } = message {
            return self.send_append(peer, request, entries, log, address);
        }
        if let Message::Vote(request) = message {
            return self.send_vote(peer, request, address);
        }
        let Some(link) = self.link(peer, address) else { return };
        let (client, peer) = (link.client.clone(), peer.clone());
        tokio::spawn(async move {
            let lost = |status: Status| {
                tracing::debug!(group = %group.id, %peer, error = status.message(), "request to peer failed");
            };
            let answer = match message {
                Message::Snapshot(request) => {
                    Some(PeerAnswer::Snapshot(client.snapshot(request).await.map_err(lost).ok()))
                }
                Message::StartElection(request) => client
                    .start_election(request)
                    .await
                    .map_err(lost)
                    .ok()
                    .map(PeerAnswer::StartElection),
                Message::ReadIndex(request) => {
                    client.read_index(request).await.map_err(lost).ok().map(PeerAnswer::ReadIndex)
                }
                Message::Append { .. } | Message::Vote(_) => None,
            };
            if let Some(answer) = answer {
                group.send(Event::Answer(peer, answer));
            }
        });
    }

    /// A pre-vote waits for the result of the vote request before it. If its reply overtook a late vote, the candidate would raise
    /// the term of an election that it is about to win.
    fn send_vote(
        &mut self,
        peer: &PeerId,
        request: RequestVoteRequestProto,
        address: Option<String>,
    ) {
        let (group, vote_timeout) = (self.group.clone(), self.vote_timeout);
        let Some(link) = self.link(peer, address) else {
            group.send(Event::Answer(peer.clone(), PeerAnswer::Vote(Box::new(request), None)));
            return;
        };
        let (in_flight, result) = watch::channel(());
        let earlier = if request.pre_vote {
            link.last_vote.clone()
        } else {
            link.last_vote = Some(result);
            None
        };
        let (client, peer) = (link.client.clone(), peer.clone());
        tokio::spawn(async move {
            let vote = async {
                if let Some(mut earlier) = earlier {
                    // Nothing is ever sent, so this returns when the channel closes.
                    let _ = earlier.changed().await;
                }
                let reply = client.vote(request.clone()).await.inspect_err(|status| {
                    tracing::debug!(group = %group.id, %peer, error = status.message(), "vote request failed");
                });
                let mut absent = group.absent_voters.lock();
                absent.retain(|other| *other != peer);
                if reply.as_ref().is_err_and(|status| means_no_group(status.message(), group.id)) {
                    absent.push(peer.clone());
                }
                reply
            };
            let reply = tokio::time::timeout(vote_timeout, vote).await.ok().and_then(Result::ok);
            group.send(Event::Answer(peer, PeerAnswer::Vote(Box::new(request), reply)));
            drop(in_flight);
        });
    }

    fn send_append(
        &mut self,
        peer: &PeerId,
        mut request: AppendEntriesRequestProto,
        entries: std::ops::Range<u64>,
        log: &GroupLog,
        address: Option<String>,
    ) {
        self.opened += 1;
        let (group, number) = (self.group.clone(), self.opened);
        let cold = (!entries.is_empty()).then(|| self.loaded.remove(peer)).flatten();
        let Some(link) = self.link(peer, address) else { return };
        if !entries.is_empty() {
            let count = (entries.end - entries.start) as usize;
            let found = cold
                .filter(|cold| cold.first().is_some_and(|entry| entry.index == entries.start))
                .or_else(|| log.cache().range(entries.start, entries.end, count, usize::MAX));
            let Some(mut found) = found.filter(|f| f.len() >= count) else {
                tracing::error!(group = %group.id, %peer, ?entries, "failed to load log entries for a peer");
                debug_assert!(false, "entries {entries:?} were evicted before they were sent");
                let failure =
                    PeerAnswer::StreamFailed(0, None, "log entries are unavailable".into());
                group.send(Event::Answer(peer.clone(), failure));
                return;
            };
            found.truncate(count);
            request.entries = found;
        }
        let (slot, lane) = if entries.is_empty() {
            (&mut link.heartbeat, Lane::Heartbeat)
        } else {
            (&mut link.data, Lane::Data)
        };
        let (_, stream) = slot.get_or_insert_with(|| {
            let peer = peer.clone();
            let events = move |event| {
                let answer = match event {
                    LaneEvent::Reply(reply) => PeerAnswer::Append(number, Box::new(reply)),
                    LaneEvent::Failed { call, status } => {
                        PeerAnswer::StreamFailed(number, call, status.message().to_owned())
                    }
                };
                group.send(Event::Answer(peer.clone(), answer));
            };
            (number, link.client.append_lane(lane, events))
        });
        stream.send(request);
    }

    /// After an append stream to or from a peer ended, probes its port and reports the peer as down
    /// if connections are rejected. The probe is repeated, because a graceful shutdown closes the
    /// port slightly after the streams.
    pub fn ask_whether_gone(&self, peer: PeerId, core: &Core) {
        let before = core.leadership().leader;
        let peers = &core.configuration().peers;
        let Some(address) = peers.iter().find(|p| *p.id == *peer.0.as_bytes()) else { return };
        // Hold a weak reference, so that the probe does not keep a closed group or its state
        // machine alive.
        let (address, group) = (address.address.clone(), Arc::downgrade(&self.group));
        tokio::spawn(async move {
            let later = std::iter::repeat(GONE_PAUSE_MS);
            for pause in GONE_PAUSES_MS.into_iter().chain(later).take(GONE_QUESTIONS) {
                tokio::time::sleep(Duration::from_millis(pause)).await;
                let leader = group.upgrade().map(|group| group.leadership.borrow().leader.clone());
                if leader != Some(before.clone()) {
                    return;
                }
                let connecting = resolver::connect(&address);
                let Ok(connected) = tokio::time::timeout(GONE_TIMEOUT, connecting).await else {
                    return;
                };
                if connected.is_err_and(|e| e.kind() == std::io::ErrorKind::ConnectionRefused) {
                    if let Some(group) = group.upgrade() {
                        group.send(Event::PeerGone(peer));
                    }
                    return;
                }
            }
        });
    }

    /// Whether the append stream with this number is still open to the peer.
    pub fn is_current(&mut self, peer: &PeerId, number: u64) -> bool {
        let Some(link) = self.links.get_mut(peer) else { return false };
        let is =
            |lane: &Option<(u64, AppendLane)>| lane.as_ref().is_some_and(|(n, _)| *n == number);
        is(&link.data) || is(&link.heartbeat)
    }

    /// Records a reply from the peer, which resets the back-off.
    pub fn answered(&mut self, peer: &PeerId) {
        if let Some(link) = self.links.get_mut(peer) {
            link.failures = 0;
            link.lacks_group = false;
        }
    }

    /// Closes both append streams to a peer after a failure, and returns the back-off in
    /// milliseconds.
    pub fn broken(&mut self, peer: &PeerId, reason: &str) -> Millis {
        let Some(link) = self.links.get_mut(peer) else { return BACKOFF_MAX_MS };
        link.data = None;
        link.heartbeat = None;
        let pause = BACKOFF_MIN_MS.saturating_mul(1 << link.failures.min(10)).min(BACKOFF_MAX_MS);
        link.failures += 1;
        link.lacks_group = means_no_group(reason, self.group.id);
        if link.failures.is_multiple_of(FAILURES_PER_LOG_LINE) {
            tracing::warn!(
                group = %self.group.id, %peer, reason, failures = link.failures,
                "failed to send log entries to a peer; retrying"
            );
        }
        pause
    }

    /// The peers that are reachable but do not run the group, as after the loss of their Raft logs or with a full disk.
    pub fn peers_without_group(&self) -> Vec<PeerId> {
        self.links.iter().filter(|(_, link)| link.lacks_group).map(|(id, _)| id.clone()).collect()
    }

    /// Whether the peer has had exactly one stream failure since its last reply.
    pub fn is_first_failure(&self, peer: &PeerId) -> bool {
        self.links.get(peer).is_some_and(|link| link.failures == 1)
    }

    /// Closes the streams to a peer.
    pub fn reset(&mut self, peer: &PeerId) {
        if let Some(link) = self.links.get_mut(peer) {
            link.data = None;
            link.heartbeat = None;
        }
    }

    /// Stores entries read from disk for the append request that follows, even if the stream fails first.
    pub fn keep_loaded(&mut self, peer: &PeerId, entries: Vec<LogEntryProto>) {
        self.loaded.insert(peer.clone(), entries);
    }

    /// Reads entries and their state machine data from disk for a lagging peer, in the background.
    pub fn load(
        &mut self,
        peer: PeerId,
        ticket: u64,
        first: u64,
        entries_max: usize,
        bytes_max: usize,
        reader: LogReader,
    ) {
        let group = self.group.clone();
        tokio::spawn(async move {
            let read = tokio::task::spawn_blocking(move || {
                let to = first.saturating_add(entries_max as u64).min(reader.next());
                reader.read(first, to, entries_max, bytes_max)
            });
            let mut entries = match read.await {
                Ok(Ok(entries)) => entries,
                Ok(Err(error)) => {
                    tracing::warn!(group = %group.id, %peer, first, %error, "failed to read log entries for a slow follower");
                    Vec::new()
                }
                Err(_) => Vec::new(),
            };
            fill_bulk(&group, &mut entries, bytes_max).await;
            group.send(Event::Answer(peer, PeerAnswer::Loaded(ticket, entries)));
        });
    }
}

async fn look_up(address: &str) -> std::io::Result<()> {
    resolver::resolve(resolver::split(address)?.0).await.map(drop)
}

/// Reads the state machine data back into entries. Truncates the list at the first failed read, or
/// before it exceeds `bytes_max`; the size limit never removes the first entry.
async fn fill_bulk(group: &Group, entries: &mut Vec<LogEntryProto>, bytes_max: usize) {
    let mut bytes = 0_usize;
    let mut count = 0;
    for entry in entries.iter_mut() {
        let at = TermIndex::new(entry.term, entry.index);
        if let Some(LogEntryBody::StateMachineLogEntry(body)) = &mut entry.log_entry_body
            && body.state_machine_entry.as_ref().is_some_and(|e| e.state_machine_data.is_empty())
        {
            let read = group.machine.read_bulk(at, body).await;
            match (read, &mut body.state_machine_entry) {
                (Ok(bulk), Some(place)) => {
                    place.state_machine_data = bulk;
                    place.log_entry_proto_serialized_size = 0;
                }
                (Err(error), _) => {
                    tracing::warn!(group = %group.id, %at, %error, "failed to read state machine data for a slow follower");
                    break;
                }
                _ => {}
            }
        }
        bytes = bytes.saturating_add(entry.encoded_len());
        if count > 0 && bytes > bytes_max {
            break;
        }
        count += 1;
    }
    entries.truncate(count);
}

/// Whether a peer's error says that it is reachable, but does not run the group.
fn means_no_group(reason: &str, id: crate::GroupId) -> bool {
    reason == RaftError::GroupMismatch(id).to_string() || reason == group_closed(id)
}
