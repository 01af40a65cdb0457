//! The Raft group of the OMs as its users see it: who leads, and how an entry gets into the log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use cluster_clock::ClusterClock;
use hadoop_rpc::server::RpcError;
use hdds_proto::recovery::Cause;
use multiraft::{ClientRequest, GroupId, Leadership, MultiRaft, PeerId, RaftError, Reply, Role};
use om_core::epoch;
use om_core::leader::RetryKey;
use om_core::{OmError, command};
use om_proto::{LayoutVersion, OmRequest, OmResponse, Status, Type};
use ozone_http::rivals::Leader;
use ozone_http::suspension::Suspension;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::current::CurrentTables;
use crate::double_buffer::DoubleBuffer;
use crate::ha::feature_level::FeatureLevels;
use crate::ha::install::Installer;
use crate::service::Stopped;
use crate::settings::Settings;
use crate::submit::encode;
use crate::upgrade::Upgrade;

pub(crate) const NOT_LEADER: &str = "org.apache.hadoop.ozone.om.exceptions.OMNotLeaderException";
pub(crate) const NOT_READY: &str =
    "org.apache.hadoop.ozone.om.exceptions.OMLeaderNotReadyException";
const UNFIT_AFTER_FAILED_READ: Duration = Duration::from_secs(5);

/// This OM's member of the Raft group.
pub(crate) struct RaftHandle {
    pub server: MultiRaft,
    pub group: GroupId,
    pub leadership: watch::Receiver<Leadership>,
    /// The settings and the feature level that this OM stamps on its entries.
    pub levels: Arc<FeatureLevels>,
    pub suspension: Suspension,
    node: String,
    /// The node ids in the settings.
    configured: Vec<String>,
    tables: CurrentTables,
    upgrade: Arc<Upgrade>,
    buffer: Arc<DoubleBuffer>,
    /// Client id of the OM's own writes in the log.
    own_client: Uuid,
    own_calls: AtomicU64,
}

/// Whether a client lets the leader rely on its lease, and so on a clock that a pause of its machine may have stopped.
#[derive(Clone, Copy)]
pub(crate) enum ReadLease {
    Accepted,
    Declined,
}

impl ReadLease {
    pub fn of(request: &OmRequest) -> Self {
        let hint = request.read_consistency_hint.as_ref();
        match hint.and_then(|it| it.local_lease_context.as_ref()?.lease_time_ms) {
            Some(1..) => Self::Accepted,
            // A client that says nothing, such as Java's, would not notice a pause.
            Some(0) | None => Self::Declined,
        }
    }
}

impl RaftHandle {
    /// # Errors
    /// `server` has not opened the group.
    pub fn new(
        settings: &Settings,
        server: MultiRaft,
        group: GroupId,
        installer: &Installer,
        buffer: Arc<DoubleBuffer>,
    ) -> anyhow::Result<Self> {
        let (upgrade, tables) = (installer.upgrade.clone(), installer.tables.clone());
        let configured: Vec<_> = settings.members.iter().map(|it| it.node.clone()).collect();
        let others = other_members(&settings.node, &configured, peer_ids(&server, group));
        let leadership = server.leadership(group).context("the OM's Raft group is not open")?;
        Ok(Self {
            levels: Arc::new(FeatureLevels::new(settings, installer, leadership.clone(), others)),
            leadership,
            node: settings.node.clone(),
            configured,
            tables,
            suspension: settings.suspension.clone(),
            own_client: Uuid::new_v4(),
            own_calls: AtomicU64::new(1),
            server,
            group,
            upgrade,
            buffer,
        })
    }

    /// The current Raft term.
    pub fn term(&self) -> u64 {
        self.leadership.borrow().term
    }

    /// Node ids of the members.
    pub fn peer_ids(&self) -> Vec<String> {
        peer_ids(&self.server, self.group)
    }

    /// The other nodes that apply this group's log.
    pub fn other_members(&self) -> BTreeSet<String> {
        other_members(&self.node, &self.configured, self.peer_ids())
    }

    /// What other members need to recognize a rival, if this OM leads and is not restored for inspection.
    pub fn as_leader(&self) -> Option<Leader> {
        let led = self.server.led_group(self.group)?;
        let epoch = epoch::read(&**self.tables.get().store(), "").ok()?;
        (epoch.cause() != Cause::Inspection).then(|| Leader::new(self.group, led))
    }

    /// Raft address of a peer, for "not the leader" messages.
    fn address_of(&self, peer: &PeerId) -> String {
        let peers = self.server.info(self.group).map(|info| info.peers).unwrap_or_default();
        let found = peers.into_iter().find(|other| other.id == peer.to_string().as_bytes());
        found.map(|peer| peer.address).unwrap_or_default()
    }

    /// Only the ready leader serves clients (`OzoneManagerRatisServer.checkLeaderStatus`).
    pub fn check_leader(&self) -> Result<(), RpcError> {
        self.suspension.check().map_err(|reason| {
            RpcError::new(
                NOT_LEADER,
                format!("{} It is {reason}", not_leader_message(&self.node, None)),
            )
        })?;
        // The Raft loop is blocked then, and cannot learn that another member leads.
        if self.server.is_waiting_for_space()
            && let Some(redirect) = self.giving_way("The disk of its Raft log is full")
        {
            return Err(redirect);
        }
        let (role, leader) = {
            let leadership = self.leadership.borrow();
            (leadership.role, leadership.leader.clone())
        };
        let node = &self.node;
        match role {
            Role::Leader { ready: true } => Ok(()),
            Role::Leader { ready: false } => Err(RpcError::new(
                NOT_READY,
                format!("{node} is Leader but not ready to process request yet."),
            )),
            _ => Err(match leader {
                Some(leader) => {
                    not_leader(node, Some((&leader.to_string(), &self.address_of(&leader))))
                }
                None => not_leader(node, None),
            }),
        }
    }

    /// Whether background services may write: this OM is the ready leader, knows the feature level, and is not
    /// prepared for an upgrade.
    pub fn accepts_writes(&self) -> bool {
        self.check_leader().is_ok()
            && self.levels.check().is_ok()
            && self.upgrade.prepared.check(Type::UnknownCommand).is_ok()
    }

    /// Waits on the leader until a read of its tables is linearizable.
    pub async fn await_readable(&self, lease: ReadLease) -> Result<(), RpcError> {
        // No pause costs a sole OM its leadership, and it must serve reads while a barrier would wait for its disk.
        let may_rely_on_lease =
            matches!(lease, ReadLease::Accepted) || !self.server.has_other_voters(self.group);
        if may_rely_on_lease && self.server.can_read_locally(self.group) {
            return Ok(());
        }
        // The barriers are boxed, to keep the future of other reads small.
        let read = match lease {
            ReadLease::Accepted => Box::pin(self.server.read_barrier(self.group)).await,
            ReadLease::Declined => {
                Box::pin(self.server.read_barrier_without_lease(self.group)).await
            }
        };
        read.map(drop).map_err(|error| self.rpc_error(&error))
    }

    /// Confirms that this member has led since `term`. A rejection that is not logged rests on its tables alone, and those are
    /// stale if another leader was elected without its knowledge.
    pub async fn confirm_leadership(&self, term: u64, lease: ReadLease) -> Result<(), RpcError> {
        self.check_leader()?;
        // A barrier would wait for the disk.
        if let Err(reason) = self.check_disks() {
            return self.giving_way(&reason).map_or(Ok(()), Err);
        }
        self.await_readable(lease).await?;
        if self.term() == term {
            return Ok(());
        }
        Err(RpcError::new(NOT_READY, format!("{} was elected again during the call.", self.node)))
    }

    /// Checks that `om.db` and the Raft log can be written.
    ///
    /// # Errors
    /// The cause, as a message for the client.
    pub fn check_disks(&self) -> Result<(), String> {
        self.buffer.check().and_then(|()| self.server.check_log_space())
    }

    /// Transfers leadership away while `om.db` cannot be written or read, Ranger's policies, roles or tags are missing, or
    /// the `credentials_clock` of a secure cluster is too wrong.
    pub async fn give_way_while_unfit(
        self: Arc<Self>,
        tables: CurrentTables,
        ranger: Option<Arc<ranger_plugin::Plugin>>,
        credentials_clock: Option<ClusterClock>,
        stop: CancellationToken,
    ) {
        let is_unfit = || {
            self.buffer.check().is_err()
                || tables.read_failure(UNFIT_AFTER_FAILED_READ).is_some()
                || ranger.as_ref().is_some_and(|it| !it.is_complete())
                || credentials_clock.as_ref().is_some_and(ClusterClock::rejects_credentials)
        };
        stop.run_until_cancelled(self.server.give_way_while(self.group, is_unfit)).await;
    }

    /// Returns the exception that makes clients fail over from this OM, or `None` if no other
    /// member can lead.
    pub fn giving_way(&self, reason: &str) -> Option<RpcError> {
        let message = format!("{} {reason}", not_leader_message(&self.node, None));
        self.server.has_other_voters(self.group).then(|| RpcError::new(NOT_LEADER, message))
    }

    /// Client id and a new call id for an entry of the OM itself.
    pub fn own_call(&self) -> RetryKey {
        (*self.own_client.as_bytes(), self.own_calls.fetch_add(1, Ordering::Relaxed))
    }

    /// A write of the OM itself.
    ///
    /// # Errors
    /// Not the ready leader; a rejection is in the response.
    pub async fn write_own(&self, mut request: OmRequest) -> Result<OmResponse, RpcError> {
        self.check_leader()?;
        self.check_disks().map_err(RpcError::io)?;
        request.client_id = format!("om-{}", self.own_client);
        stamp_layout_version(&mut request);
        let bytes = self.propose(self.own_call(), Box::new(request)).await?;
        OmResponse::decoded(bytes).map_err(|error| {
            RpcError::new(
                "java.io.IOException",
                format!("failed to decode the response to an internal request: {error}"),
            )
        })
    }

    /// A write of the OM itself whose rejection is an error.
    pub async fn must_write(&self, request: OmRequest) -> Result<(), Stopped> {
        let reply = self.write_own(request).await?;
        if reply.status == i32::from(Status::Ok) {
            return Ok(());
        }
        Err(Stopped::Rejected(reply.message.unwrap_or_default()))
    }

    /// Logs a prepared request, and returns its response once it is applied.
    pub async fn propose(
        &self,
        call: RetryKey,
        request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        self.check_level()?;
        let (kind, is_s3) = (kind_of(&request), request.s3_authentication.is_some());
        let entries = [self.entry(call, request)];
        match self.upgrade.prepared.pass(kind, || self.server.propose_all(self.group, entries)) {
            Ok([outcome]) => self.response(kind, is_s3, outcome.await),
            Err(error) => Ok(unlogged_response(kind, error)),
        }
    }

    /// Logs two prepared writes of keys in this order, without waiting for the first: they can share a sync.
    pub async fn propose_pair(
        &self,
        writes: [(RetryKey, Box<OmRequest>); 2],
    ) -> [Result<Bytes, RpcError>; 2] {
        if let Err(error) = self.check_level() {
            return [Err(error.clone()), Err(error)];
        }
        let kinds = writes.each_ref().map(|(_, request)| kind_of(request));
        let is_s3 = writes[1].1.s3_authentication.is_some();
        let entries = writes.map(|(call, request)| self.entry(call, request));
        match self.upgrade.prepared.pass(kinds[0], || self.server.propose_all(self.group, entries))
        {
            Ok([first, second]) => {
                let (first, second) = (first.await, second.await);
                [self.response(kinds[0], false, first), self.response(kinds[1], is_s3, second)]
            }
            Err(error) => kinds.map(|kind| Ok(unlogged_response(kind, error.clone()))),
        }
    }

    /// Makes clients wait while a member could not apply their entries.
    fn check_level(&self) -> Result<(), RpcError> {
        self.levels.check().or_else(|reason| {
            self.check_leader()?;
            Err(RpcError::new(NOT_READY, format!("{} cannot write: {reason}", self.node)))
        })
    }

    /// The log entry of a request, with the leader's stamp.
    fn entry(&self, (client, call): RetryKey, mut request: Box<OmRequest>) -> ClientRequest {
        let stamp = self.levels.agreed().stamp();
        request.agreed = Some(match &request.agreed {
            Some(extension) => [&stamp[..], &extension[..]].concat().into(),
            None => stamp,
        });
        let message = Bytes::from(request.encoded());
        let context: multiraft::Context = request;
        ClientRequest { client, call, message, context: Some(context) }
    }

    fn response(
        &self,
        kind: Type,
        is_s3: bool,
        outcome: Result<Reply, RaftError>,
    ) -> Result<Bytes, RpcError> {
        if kind == Type::Prepare && outcome.is_err() {
            self.upgrade.prepared.reopen();
        }
        match outcome {
            Ok(reply) => Ok(crate::submit::logged_response(reply, is_s3)),
            Err(RaftError::StateMachine(error)) => {
                Ok(unlogged_response(kind, OmError::new(Status::InternalError, error.message)))
            }
            Err(error) => Err(self.rpc_error(&error)),
        }
    }

    /// The exception for clients while the state of the leader is being installed.
    pub fn installing(&self) -> RpcError {
        not_leader(&self.node, None)
    }

    /// The exception that a client of the OM understands (`createOmResponseImpl`).
    fn rpc_error(&self, error: &RaftError) -> RpcError {
        let node = &self.node;
        match error {
            RaftError::NotLeader { leader: Some(leader), .. } => {
                not_leader(node, Some((&String::from_utf8_lossy(&leader.id), &leader.address)))
            }
            RaftError::NotLeader { leader: None, .. } => not_leader(node, None),
            RaftError::LeaderNotReady(_) => RpcError::new(NOT_READY, error.to_string()),
            RaftError::SteppingDown(_) | RaftError::AlreadyClosed(_) => {
                RpcError::new(NOT_LEADER, error.to_string())
            }
            _ => RpcError::new("java.io.IOException", error.to_string()),
        }
    }
}

fn peer_ids(server: &MultiRaft, group: GroupId) -> Vec<String> {
    let peers = server.info(group).map(|info| info.peers).unwrap_or_default();
    peers.iter().map(|peer| String::from_utf8_lossy(&peer.id).into_owned()).collect()
}

/// A node that is only configured applies nothing until it is added. An OM that is still joining knows only the configuration.
fn other_members(own: &str, configured: &[String], peers: Vec<String>) -> BTreeSet<String> {
    let mut members = BTreeSet::from_iter(peers);
    if !members.contains(own) {
        members.extend(configured.iter().cloned());
    }
    members.remove(own);
    members
}

/// Records the layout version that the leader works with; every member dispatches by it.
pub(crate) fn stamp_layout_version(request: &mut OmRequest) {
    let version = crate::init::LAYOUT_VERSION.into();
    request.layout_version = Some(Box::new(LayoutVersion { version }));
}

/// The type of a request; [`Type::UnknownCommand`] for an unknown number.
pub(crate) fn kind_of(request: &OmRequest) -> Type {
    Type::try_from(request.cmd_type).unwrap_or(Type::UnknownCommand)
}

/// The response to a write that did not enter the log.
fn unlogged_response(kind: Type, error: OmError) -> Bytes {
    let mut reply = OmResponse { cmd_type: kind.into(), ..OmResponse::default() };
    command::set_error(&mut reply, error);
    encode(&reply)
}

/// `suggested` has the node id and the Raft address of the leader.
fn not_leader(node: &str, suggested: Option<(&str, &str)>) -> RpcError {
    RpcError::new(NOT_LEADER, not_leader_message(node, suggested))
}

fn not_leader_message(node: &str, suggested: Option<(&str, &str)>) -> String {
    match suggested {
        Some((leader, address)) => {
            let hint = ozone_transport::resolver::hint(address);
            format!(
                "OM:{node} is not the leader. Suggested leader is OM:{leader}[{address}].{hint}"
            )
        }
        None => format!("OM:{node} is not the leader. Could not determine the leader node."),
    }
}
