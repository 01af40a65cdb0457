//! Asks the leader how far it has archived, so that a follower can append less often.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hdds_client::addresses::{HostPort, OM_PORT};
use parking_lot::Mutex;
use prost::Message;
use tokio::time::Instant;

use crate::admin::INTER_SERVICE;
use crate::ha::change::Membership;
use crate::users;

/// The method of [`INTER_SERVICE`]. The request is empty, and the response is the log index as a `google.protobuf.UInt64Value`,
/// or 0 if the OM has no complete archive.
pub(crate) const ARCHIVED_INDEX: &str = "archivedIndex";
/// The pause after the leader has rejected the request. Java Ozone lacks the method, and logs every call of it.
const REJECTION_PAUSE: Duration = Duration::from_secs(600);

pub(super) struct LeaderClient {
    membership: Arc<Membership>,
    rpc: RpcClient,
    /// The term and the address of the leader, if it has responded to the last request.
    responded: Mutex<Option<(u64, SocketAddr)>>,
    /// The term and the time of the last rejection.
    rejected: Mutex<Option<(u64, Instant)>>,
}

impl LeaderClient {
    pub fn new(membership: Arc<Membership>) -> anyhow::Result<Self> {
        let rpc = RpcClient::new(ClientSettings::read(&membership.conf)?, users::process_user());
        Ok(Self { membership, rpc, responded: Mutex::default(), rejected: Mutex::default() })
    }

    /// The term and the node id of the leader, if that is another member.
    pub fn leader(&self) -> Option<(u64, String)> {
        let leadership = self.membership.raft.leadership.borrow();
        let node = leadership.leader.as_ref()?.to_string();
        (node != self.membership.settings.node).then_some((leadership.term, node))
    }

    pub async fn archived_index(&self) -> Option<u64> {
        let (term, node) = self.leader()?;
        if self.rejected.lock().is_some_and(|(of, at)| of == term && at.elapsed() < REJECTION_PAUSE)
        {
            return None;
        }
        let known = self.responded.lock().take().filter(|(of, _)| *of == term);
        let address = match known {
            Some((_, address)) => address,
            None => self.resolve(&node).await?,
        };
        let call = self.rpc.next_call();
        match self.rpc.call(address, INTER_SERVICE, ARCHIVED_INDEX, call, Bytes::new()).await {
            Ok(response) => {
                *self.responded.lock() = Some((term, address));
                u64::decode(response).ok().filter(|index| *index > 0)
            }
            Err(error) => {
                tracing::debug!(leader = node, %error, "failed to ask how far the leader has archived");
                if matches!(error, CallError::Remote { .. }) {
                    *self.rejected.lock() = Some((term, Instant::now()));
                }
                None
            }
        }
    }

    async fn resolve(&self, node: &str) -> Option<SocketAddr> {
        let member = self.membership.voters().into_iter().find(|member| member.node == node)?;
        HostPort::parse(&member.address, OM_PORT)?.resolve().await.ok()
    }
}
