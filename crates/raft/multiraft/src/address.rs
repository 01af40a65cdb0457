//! Lets a member that has moved announce its new address to its Raft group.

use futures_util::FutureExt;
use futures_util::future::select_ok;
use ratis::exception::Exception;
use ratis_proto::common::RaftPeerProto;

use crate::engine::MultiRaft;
use crate::error::RaftError;
use crate::handlers::from_exception;
use crate::types::GroupId;

impl MultiRaft {
    /// Asks the leader to list this member as `own`, and leaves the other members as they are. A Java leader ignores addresses when it
    /// compares configurations, so it agrees without changing anything.
    ///
    /// A member that has moved hears from no leader, so it asks all members. A silent member keeps this call waiting unless another succeeds.
    ///
    /// # Errors
    /// The group does not run on this node, or no member leads it.
    pub async fn announce_address(
        &self,
        id: GroupId,
        own: &RaftPeerProto,
    ) -> Result<(), RaftError> {
        let peers = self.group(id)?.peers();
        let ask = async |peer: &RaftPeerProto| self.admin_of(peer)?.put_peer(id, own.clone()).await;
        let others = peers.iter().filter(|peer| peer.id != own.id);
        let requests = others.chain([own]).map(|peer| {
            async move {
                match ask(peer).await {
                    // The leader may have moved too.
                    Err(Exception::NotLeader { leader: Some(leader), .. }) => ask(&leader).await,
                    done => done,
                }
            }
            .boxed()
        });
        select_ok(requests).await.map(drop).map_err(|error| from_exception(id, error))
    }
}
