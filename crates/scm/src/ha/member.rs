//! Who belongs to a ring of SCMs.

use std::sync::Arc;

use hdds_client::addresses::{HostPort, ScmNode, ScmPort};
use multiraft::{GroupId, GroupInfo, MultiRaft, Role};
use ratis_proto::common::{RaftPeerProto, RaftPeerRole};

/// An SCM of the configuration.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its ports for clients, Ozone Managers and datanodes.
    pub node: ScmNode,
    /// `ozone.scm.ratis.port`: where the others replicate to.
    pub ratis: HostPort,
    /// `ozone.scm.grpc.port`: where it hands out its tables.
    pub grpc: HostPort,
    /// `ozone.scm.http-address`: its pages.
    pub http: HostPort,
    /// `ozone.scm.https-address`: its pages by HTTPS.
    pub https: HostPort,
}

/// The ring, as this SCM takes part in it.
#[derive(Clone)]
pub struct HaManager {
    raft: MultiRaft,
    group: GroupId,
    /// UUID of this SCM.
    own_id: Arc<str>,
    own: Arc<Member>,
    members: Arc<[Member]>,
    /// Held during a change of the members: each starts from the result of the last.
    pub(super) changing: Arc<tokio::sync::Mutex<()>>,
}

impl HaManager {
    /// Of the SCM `own_id`, which is `own` among `members`.
    pub fn new(
        raft: MultiRaft,
        group: GroupId,
        own_id: &str,
        own: Member,
        members: Vec<Member>,
    ) -> Self {
        let (own_id, own, members) = (own_id.into(), Arc::new(own), members.into());
        Self { raft, group, own_id, own, members, changing: Arc::default() }
    }

    /// The engine.
    pub fn raft(&self) -> &MultiRaft {
        &self.raft
    }

    /// The group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Its name in the Raft group: the id of this SCM.
    pub fn own_id(&self) -> &str {
        &self.own_id
    }

    fn info(&self) -> Option<GroupInfo> {
        self.raft.info(self.group)
    }

    /// Who is in the ring, each with the address that the configuration has: an SCM that was alone may have
    /// had one that nobody else can reach.
    pub fn peers(&self) -> Vec<RaftPeerProto> {
        let mut peers = self.info().map(|info| info.peers).unwrap_or_default();
        for peer in &mut peers {
            if peer.id == self.own_id.as_bytes() {
                peer.address = self.own.ratis.to_string();
            }
        }
        peers
    }

    /// Whether this SCM has been taken in.
    pub fn is_member(&self) -> bool {
        self.peers().iter().any(|peer| peer.id == self.own_id.as_bytes())
    }

    /// Whether this SCM believes that it leads.
    pub fn is_leader(&self) -> bool {
        self.info().is_some_and(|info| matches!(info.leadership.role, Role::Leader { .. }))
    }

    /// Whether this SCM knows of a leader.
    pub fn has_leader(&self) -> bool {
        self.info().is_some_and(|info| info.leadership.leader.is_some())
    }

    /// Whether another SCM could lead.
    pub fn has_other_voters(&self) -> bool {
        self.raft.has_other_voters(self.group)
    }

    /// The member at an address of the Raft group.
    pub fn at(&self, ratis: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.ratis.to_string() == ratis)
    }

    /// Where the leader listens on this port, if it is known.
    pub fn leader(&self, port: ScmPort) -> Option<HostPort> {
        let info = self.info()?;
        let leader = info.leadership.leader?.to_string();
        let peer = info.peers.into_iter().find(|peer| peer.id == leader.as_bytes())?;
        self.at(&peer.address)?.node.require(port).ok()
    }

    /// A line for each member: `host:port:ROLE:id:host`.
    pub fn roles(&self) -> Vec<String> {
        let leader = self.info().and_then(|info| info.leadership.leader).map(|id| id.to_string());
        let describe = |peer: RaftPeerProto| {
            let id = String::from_utf8_lossy(&peer.id).into_owned();
            let role = match &leader {
                Some(leader) if *leader == id => "LEADER",
                _ if peer.startup_role() == RaftPeerRole::Listener => "LISTENER",
                _ => "FOLLOWER",
            };
            let host = peer.address.rsplit_once(':').map_or(&*peer.address, |(host, _)| host);
            format!("{}:{role}:{id}:{host}", peer.address)
        };
        self.peers().into_iter().map(describe).collect()
    }
}
