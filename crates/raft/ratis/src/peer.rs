//! Calling other servers: votes, append streams, administration.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream;
use ozone_transport::Channel;
use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, GroupAddRequestProto,
    GroupManagementRequestProto, GroupRemoveRequestProto, InstallSnapshotReplyProto,
    InstallSnapshotRequestProto, RaftClientReplyProto, RaftGroupProto, RaftPeerProto,
    RaftRpcRequestProto, ReadIndexReplyProto, ReadIndexRequestProto, RequestVoteReplyProto,
    RequestVoteRequestProto, SetConfigurationRequestProto, StartLeaderElectionReplyProto,
    StartLeaderElectionRequestProto, group_management_request_proto,
    set_configuration_request_proto::Mode,
};
use ratis_proto::grpc::admin_protocol_service_client::AdminProtocolServiceClient;
use ratis_proto::grpc::raft_server_protocol_service_client::RaftServerProtocolServiceClient;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::{Request, Status};
use uuid::Uuid;

use crate::channel::{Channels, Lane};
use crate::exception::{self, Exception};
use crate::gather;
use crate::ids;

/// The method that append streams call.
const APPEND_ENTRIES_PATH: &str = "/ratis.grpc.RaftServerProtocolService/appendEntries";

/// A client for the server-to-server RPCs of one Raft peer.
#[derive(Clone)]
pub struct PeerClient {
    data: RaftServerProtocolServiceClient<Channel>,
    quick: RaftServerProtocolServiceClient<Channel>,
    /// The data and heartbeat channels, used to open append streams.
    channels: [Channel; 2],
}

impl PeerClient {
    /// Creates a lazily connected client for the peer at `address`.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn new(channels: &Channels, address: &str) -> Result<Self, Exception> {
        let channels =
            [channels.get(address, Lane::Data)?, channels.get(address, Lane::Heartbeat)?];
        let [data, quick] = channels.clone().map(|channel| {
            RaftServerProtocolServiceClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .max_encoding_message_size(usize::MAX)
        });
        Ok(Self { data, quick, channels })
    }

    /// `requestVote`.
    ///
    /// # Errors
    /// The peer does not answer, or does not know the group.
    pub async fn vote(
        &self,
        request: RequestVoteRequestProto,
    ) -> Result<RequestVoteReplyProto, Status> {
        self.quick.clone().request_vote(request).await.map(tonic::Response::into_inner)
    }

    /// `startLeaderElection`.
    ///
    /// # Errors
    /// The peer does not answer.
    pub async fn start_election(
        &self,
        request: StartLeaderElectionRequestProto,
    ) -> Result<StartLeaderElectionReplyProto, Status> {
        self.quick.clone().start_leader_election(request).await.map(tonic::Response::into_inner)
    }

    /// `readIndex`.
    ///
    /// # Errors
    /// The peer does not answer.
    pub async fn read_index(
        &self,
        request: ReadIndexRequestProto,
    ) -> Result<ReadIndexReplyProto, Status> {
        self.quick.clone().read_index(request).await.map(tonic::Response::into_inner)
    }

    /// `installSnapshot`, one notification.
    ///
    /// # Errors
    /// The peer does not answer.
    pub async fn snapshot(
        &self,
        request: InstallSnapshotRequestProto,
    ) -> Result<InstallSnapshotReplyProto, Status> {
        let requests = stream::iter([request]);
        let mut replies = self.data.clone().install_snapshot(requests).await?.into_inner();
        replies
            .message()
            .await?
            .ok_or_else(|| Status::unavailable("the stream ended without a reply"))
    }

    /// Opens an append stream.
    pub fn append_lane(
        &self,
        lane: Lane,
        events: impl FnMut(LaneEvent) + Send + 'static,
    ) -> AppendLane {
        let [data, quick] = &self.channels;
        let channel = match lane {
            Lane::Data => data.clone(),
            Lane::Heartbeat => quick.clone(),
        };
        let (queue, requests) = mpsc::unbounded_channel();
        let task = tokio::spawn(drive(channel, requests, events));
        AppendLane { queue, task }
    }
}

/// What happens on an append stream.
#[derive(Debug)]
pub enum LaneEvent {
    /// A reply came.
    Reply(AppendEntriesReplyProto),
    /// The stream broke; it is the last event.
    Failed {
        /// The call id of the failed request, if the peer reported it.
        call: Option<u64>,
        /// The gRPC status that ended the stream.
        status: Status,
    },
}

/// An append stream to a peer; dropping it closes the stream. What is in flight is bounded by the
/// Raft core, which stops at a number of outstanding requests.
#[derive(Debug)]
pub struct AppendLane {
    queue: mpsc::UnboundedSender<AppendEntriesRequestProto>,
    task: JoinHandle<()>,
}

impl AppendLane {
    /// Sends a request. On a broken stream it is lost, and a failure event is on its way.
    pub fn send(&self, request: AppendEntriesRequestProto) {
        // A closed stream is reported through `LaneEvent::Failed`.
        let _ = self.queue.send(request);
    }
}

impl Drop for AppendLane {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn drive(
    channel: Channel,
    requests: mpsc::UnboundedReceiver<AppendEntriesRequestProto>,
    mut events: impl FnMut(LaneEvent),
) {
    let called = gather::call(channel, APPEND_ENTRIES_PATH, requests, usize::MAX).await;
    let status = match called {
        Ok(mut replies) => loop {
            match replies.next().await {
                Some(Ok(reply)) => events(LaneEvent::Reply(reply)),
                Some(Err(status)) => break status,
                None => break Status::unavailable("the peer closed the stream"),
            }
        },
        Err(status) => status,
    };
    events(LaneEvent::Failed { call: exception::call_of(&status), status });
}

/// Another server's admin port.
#[derive(Clone)]
pub struct AdminClient {
    client: AdminProtocolServiceClient<Channel>,
    peer: Bytes,
}

impl AdminClient {
    /// Creates a client for the admin service of `peer`.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn new(channels: &Channels, peer: &RaftPeerProto) -> Result<Self, Exception> {
        let address =
            if peer.admin_address.is_empty() { &peer.address } else { &peer.admin_address };
        let client = AdminProtocolServiceClient::new(channels.get(address, Lane::Data)?);
        Ok(Self { client, peer: peer.id.clone() })
    }

    /// Creates a Raft group on the peer.
    ///
    /// # Errors
    /// The peer is unreachable or rejects the request, e.g. with [`Exception::AlreadyExists`].
    pub async fn add_group(&self, group: Uuid, peers: Vec<RaftPeerProto>) -> Result<(), Exception> {
        let add = GroupAddRequestProto {
            group: Some(RaftGroupProto { group_id: Some(ids::group_to(group)), peers }),
            format: true,
        };
        self.manage(group, group_management_request_proto::Op::GroupAdd(add)).await
    }

    /// Removes a Raft group and its directory from the peer.
    ///
    /// # Errors
    /// The peer is unreachable or rejects the request.
    pub async fn remove_group(&self, group: Uuid) -> Result<(), Exception> {
        let remove = GroupRemoveRequestProto {
            group_id: Some(ids::group_to(group)),
            delete_directory: true,
            rename_directory: false,
        };
        self.manage(group, group_management_request_proto::Op::GroupRemove(remove)).await
    }

    /// Adds a voter to the group that the peer leads, or replaces the one with the same id.
    ///
    /// # Errors
    /// The peer is unreachable or rejects the request, e.g. with [`Exception::NotLeader`].
    pub async fn put_peer(&self, group: Uuid, voter: RaftPeerProto) -> Result<(), Exception> {
        let request = SetConfigurationRequestProto {
            rpc_request: Some(self.header(group)),
            peers: vec![voter],
            mode: Some(Mode::Add.into()),
            ..Default::default()
        };
        outcome(self.client.clone().set_configuration(Request::new(request)).await)
    }

    async fn manage(
        &self,
        group: Uuid,
        op: group_management_request_proto::Op,
    ) -> Result<(), Exception> {
        let rpc_request = Some(self.header(group));
        let request = GroupManagementRequestProto { rpc_request, op: Some(op) };
        outcome(self.client.clone().group_management(Request::new(request)).await)
    }

    fn header(&self, group: Uuid) -> RaftRpcRequestProto {
        RaftRpcRequestProto {
            requestor_id: Bytes::copy_from_slice(&rand::random::<[u8; 16]>()),
            reply_id: self.peer.clone(),
            raft_group_id: Some(ids::group_to(group)),
            call_id: 1,
            ..Default::default()
        }
    }
}

fn outcome(reply: Result<tonic::Response<RaftClientReplyProto>, Status>) -> Result<(), Exception> {
    let reply = reply.map_err(|status| {
        Exception::from_status(&status)
            .unwrap_or_else(|| Exception::io(format!("admin request failed: {}", status.message())))
    })?;
    Exception::from_reply(reply.get_ref()).map_or(Ok(()), Err)
}
