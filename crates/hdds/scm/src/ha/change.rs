//! Adds SCMs to the Raft group, removes them, and transfers leadership.

use std::sync::Arc;
use std::time::Duration;

use cluster_clock::ClusterClock;
use hdds_client::scm::ScmBlockClient;
use hdds_proto::hdds::AddScmRequestProto;
use ratis_proto::common::{RaftPeerProto, RaftPeerRole};
use tokio_util::sync::CancellationToken;

use super::{HaManager, Member, spelling};
use crate::machine::Machine;

/// The pause between attempts to join the Raft group.
const JOIN_PAUSE: Duration = Duration::from_secs(1);

impl HaManager {
    /// Adds a running SCM to the Raft group. A member at the same address has lost its disk, and is
    /// replaced.
    ///
    /// # Errors
    /// This SCM is not the leader, or the new member does not respond.
    pub async fn add_member(&self, id: &str, address: &str) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        let mut peers = self.peers();
        peers.retain(|peer| peer.id != id.as_bytes());
        let silent = self.raft().silent_followers().await;
        for old in std::mem::take(&mut peers) {
            let is_silent = silent.iter().any(|it| old.id == it.id.as_bytes());
            if !spelling::is_replaced(&old.address, address, is_silent).await {
                peers.push(old);
                continue;
            }
            if old.id == self.own_id().as_bytes() {
                return Err(format!("{address} is the address of the leader"));
            }
            tracing::info!(old = %old.id.escape_ascii(), new = id, address, "replacing an SCM");
        }
        peers.push(peer(id, address));
        tracing::info!(scm = id, address, "adding an SCM to the Raft group");
        self.set(peers).await
    }

    /// Removes an SCM from the Raft group permanently.
    ///
    /// # Errors
    /// `id` is the leader or no member, or the remaining members lack a quorum.
    pub async fn remove_member(&self, id: &str) -> Result<(), String> {
        if id == self.own_id() {
            return Err("Cannot remove current leader.".to_owned());
        }
        let _changing = self.changing.lock().await;
        let mut peers = self.peers();
        let before = peers.len();
        peers.retain(|peer| peer.id != id.as_bytes());
        if peers.len() == before {
            return Err(format!("ScmId {id} supplied for scm removal not in Ratis Peer list"));
        }
        tracing::info!(scm = id, "removing an SCM from the Raft group");
        self.set(peers).await
    }

    async fn set(&self, peers: Vec<RaftPeerProto>) -> Result<(), String> {
        let (listeners, voters) =
            peers.into_iter().partition(|peer| peer.startup_role() == RaftPeerRole::Listener);
        let done = self.raft().set_configuration(self.group(), voters, listeners).await;
        done.map_err(|error| error.to_string())
    }

    /// Transfers leadership to the member `to`, or to any other member if `to` is empty.
    ///
    /// # Errors
    /// There is no such member, or it did not become the leader.
    pub async fn transfer_leadership(&self, to: &str) -> Result<(), String> {
        self.raft().hand_over(self.group(), to).await
    }

    /// Transfers leadership away while `scm.db` cannot be written, since this SCM would reject
    /// every change, or while the `credentials_clock` of a secure cluster is too wrong.
    pub async fn give_way_while_unfit(
        self,
        machine: Arc<Machine>,
        credentials_clock: Option<ClusterClock>,
        stop: CancellationToken,
    ) {
        let is_unfit = || {
            machine.is_in_trouble()
                || credentials_clock.as_ref().is_some_and(ClusterClock::rejects_credentials)
        };
        stop.run_until_cancelled(self.raft().give_way_while(self.group(), is_unfit)).await;
    }

    /// Asks the leader to add this SCM to the Raft group, and retries until it is a member.
    pub async fn join(
        self,
        own: Member,
        cluster_id: String,
        client: ScmBlockClient,
        stop: CancellationToken,
    ) {
        while !self.is_member() {
            let request = AddScmRequestProto {
                cluster_id: cluster_id.clone(),
                scm_id: self.own_id().to_owned(),
                ratis_addr: own.ratis.to_string(),
            };
            let asked = tokio::select! {
                () = stop.cancelled() => return,
                asked = client.add_scm(request) => asked,
            };
            match asked {
                Ok(_) => {
                    tracing::info!("joined the SCM Raft group");
                    return;
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to join the SCM Raft group; retrying");
                }
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }
}

/// Returns the Raft peer of the SCM with this id and Raft address.
pub fn peer(id: &str, address: &str) -> RaftPeerProto {
    RaftPeerProto {
        id: id.as_bytes().to_vec().into(),
        address: address.to_owned(),
        startup_role: Some(RaftPeerRole::Follower.into()),
        ..RaftPeerProto::default()
    }
}
