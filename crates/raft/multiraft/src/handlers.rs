//! Implements the Ratis client, peer and admin gRPC services on top of the engine.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use prost::Message;
use ratis::Exception;
use ratis::ids;
use ratis::server::admin_service::AdminReply;
use ratis::server::peer_service::PeerReply;
use ratis::server::{AdminHandler, Answer, ClientHandler, PeerHandler, Submitted};
use ratis_core::PeerId;
use ratis_proto::common::log_entry_proto::LogEntryBody;
use ratis_proto::common::state_machine_log_entry_proto::Type as EntryKind;
use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, CommitInfoProto, GroupInfoReplyProto,
    InstallSnapshotReplyProto, InstallSnapshotRequestProto, RaftClientRequestProto,
    RaftGroupMemberIdProto, RaftPeerProto, RaftRpcRequestProto, ReadIndexReplyProto,
    ReadIndexRequestProto, ReplicationLevel, RequestVoteReplyProto, RequestVoteRequestProto,
    SetConfigurationRequestProto, StartLeaderElectionReplyProto, StartLeaderElectionRequestProto,
    raft_client_request_proto, set_configuration_request_proto::Mode,
};
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::disk_trouble::DISK_UNAVAILABLE;
use crate::engine::Engine;
use crate::error::RaftError;
use crate::group::{Event, Group, PeerRequest, Sink};
use crate::types::{ClientRequest, GroupId, Reply};

/// The timeout, in milliseconds, of a leadership transfer whose request specifies none.
const TRANSFER_TIMEOUT_MS: u64 = 60_000;

/// The Java exception for a stale read whose minimum index this member has not committed yet.
const STALE_READ: &str = "org.apache.ratis.protocol.exceptions.StaleReadException";

/// The Java exception for a membership change or transfer that is requested while another is in
/// progress.
const IN_PROGRESS: &str = "org.apache.ratis.protocol.exceptions.ReconfigurationInProgressException";

/// Converts an engine error to the exception that a Ratis server would return.
fn to_exception(server: &Bytes, call: u64, error: RaftError) -> Exception {
    let message = error.to_string();
    match error {
        RaftError::NotLeader { leader, peers, .. } => Exception::NotLeader { leader, peers },
        RaftError::LeaderNotReady(group) => Exception::LeaderNotReady {
            server: RaftGroupMemberIdProto {
                peer_id: server.clone(),
                group_id: Some(ids::group_to(group)),
            },
        },
        RaftError::SteppingDown(_) => Exception::SteppingDown(message),
        RaftError::TransferFailed { .. } => Exception::TransferLeadership(message),
        RaftError::Busy(_) => Exception::Other { class: IN_PROGRESS.to_owned(), message },
        RaftError::StateMachine(error) => error.into(),
        RaftError::NotReplicated { index, level, commits } => {
            Exception::NotReplicated { call, level, index, commits }
        }
        RaftError::GroupMismatch(_) => Exception::GroupMismatch(message),
        RaftError::AlreadyExists(_) => Exception::AlreadyExists(message),
        RaftError::AlreadyClosed(_) => Exception::AlreadyClosed(message),
        RaftError::ResourceUnavailable(_) => Exception::ResourceUnavailable(message),
        RaftError::Log { .. } => Exception::io(message),
    }
}

/// Converts an exception from another Ratis server to an engine error.
pub(crate) fn from_exception(group: GroupId, exception: Exception) -> RaftError {
    match exception {
        Exception::AlreadyExists(_) => RaftError::AlreadyExists(group),
        Exception::GroupMismatch(_) => RaftError::GroupMismatch(group),
        other => RaftError::Log { group, message: other.to_string() },
    }
}

/// What a member tells its peers once it has stopped a group.
pub(crate) fn group_closed(id: GroupId) -> String {
    format!("group {id} is closed or being closed")
}

impl Group {
    /// Waits until a written entry reaches `level`, for clients that require more than a majority.
    async fn replicated(
        &self,
        written: Reply,
        level: ReplicationLevel,
    ) -> Result<Reply, RaftError> {
        let index = written.index;
        let watched = self.ask(|waiter| Event::Watch(index, level, waiter)).await??;
        Ok(Reply { commits: watched.commits, ..written })
    }
}

fn answer(reply: Reply) -> Answer {
    Answer { index: reply.index, message: Some(reply.message), commits: reply.commits }
}

/// Appends the log entry that ends a Ratis data stream. The entry has the client id and call id of
/// the stream's header, by which Java members find the streamed data.
fn forward(group: &Group, server: Bytes, header: Bytes) -> Result<Submitted, Exception> {
    let malformed = || Exception::illegal_argument("only the header of a stream can be forwarded");
    let header = RaftClientRequestProto::decode(header).map_err(|_| malformed())?;
    let (Some(raft_client_request_proto::Type::DataStream(_)), Some(stream)) =
        (header.r#type, header.rpc_request)
    else {
        return Err(malformed());
    };
    let client = stream.requestor_id.as_ref().try_into().map_err(|_| malformed())?;
    let (id, call, message) =
        (group.id, stream.call_id, header.message.unwrap_or_default().content);
    let reply = group
        .write_as(EntryKind::Datastream, ClientRequest { client, call, message, context: None })
        .map_err(|e| to_exception(&server, call, e))?;
    Ok(async move {
        let reply = reply.await.unwrap_or(Err(RaftError::AlreadyClosed(id)));
        reply.map(answer).map_err(|e| to_exception(&server, call, e))
    }
    .boxed())
}

impl Engine {
    fn group_of(&self, header: Option<&RaftRpcRequestProto>) -> Result<Arc<Group>, Exception> {
        let Some(id) = ids::group_of(header) else {
            return Err(Exception::illegal_argument("the request has no group id"));
        };
        self.group(id).map_err(|e| to_exception(&self.server(), 0, e))
    }

    fn server(&self) -> Bytes {
        self.settings.id.to_wire()
    }

    /// Queues a peer's request for its group before returning, and returns a future for the reply.
    fn peer_request<T: Send + 'static>(
        &self,
        header: Option<&RaftRpcRequestProto>,
        request: impl FnOnce(Sink<T>) -> PeerRequest,
    ) -> PeerReply<T> {
        let group = match self.group_of(header) {
            Ok(group) => group,
            Err(exception) => return future::ready(Err(exception)).boxed(),
        };
        // A replacement at the address of a lost member must not vote or acknowledge for both.
        if let Some(meant) = header.map(|header| &header.reply_id)
            && !meant.is_empty()
            && *meant != self.settings.id.0.as_bytes()
        {
            let message = format!(
                "peer id mismatch: this is {}, not {}",
                self.settings.id,
                meant.escape_ascii()
            );
            return future::ready(Err(Exception::GroupMismatch(message))).boxed();
        }
        if group.has_withdrawn() || self.disks.iter().any(|disk| disk.space().is_waiting()) {
            return future::ready(Err(Exception::io(DISK_UNAVAILABLE))).boxed();
        }
        let (sink, reply) = oneshot::channel();
        group.send(Event::Request(Box::new(request(sink))));
        async move {
            reply.await.unwrap_or_else(|_| Err(Exception::ServerNotReady(group_closed(group.id))))
        }
        .boxed()
    }

    fn admin<T: Send + 'static>(&self, group: Uuid, work: impl AsyncAdmin<T>) -> AdminReply<T> {
        let server = self.server();
        let group = self.group(group);
        async move {
            let done = match group {
                Ok(group) => work.run(group).await,
                Err(error) => Err(error),
            };
            done.map_err(|e| to_exception(&server, 0, e))
        }
        .boxed()
    }
}

/// An asynchronous admin operation on one Raft group.
trait AsyncAdmin<T>: Send + 'static {
    fn run(self, group: Arc<Group>) -> BoxFuture<'static, Result<T, RaftError>>;
}

impl<T, F> AsyncAdmin<T> for F
where
    F: FnOnce(Arc<Group>) -> BoxFuture<'static, Result<T, RaftError>> + Send + 'static,
{
    fn run(self, group: Arc<Group>) -> BoxFuture<'static, Result<T, RaftError>> {
        self(group)
    }
}

impl ClientHandler for Engine {
    fn server_id(&self) -> Bytes {
        self.server()
    }

    fn detour(&self, header: Option<&RaftRpcRequestProto>) -> Option<Bytes> {
        let group = self.group_of(header).ok()?;
        if let Err(RaftError::NotLeader { leader, .. }) = group.check_leader() {
            return leader.map(|leader| leader.id);
        }
        caught_up_follower(&group.commits())
    }

    fn submit(&self, request: RaftClientRequestProto) -> Result<Submitted, Exception> {
        use raft_client_request_proto::Type;
        let header = request.rpc_request.unwrap_or_default();
        let group = self.group_of(Some(&header))?;
        let server = self.server();
        let call = header.call_id;
        let message = request.message.map(|m| m.content).unwrap_or_default();
        let client = <[u8; 16]>::try_from(header.requestor_id.as_ref())
            .map_err(|_| Exception::illegal_argument("the client id must be 16 bytes"))?;
        if !header.replied_call_ids.is_empty() {
            group.retry.lock().forget(u128::from_be_bytes(client), &header.replied_call_ids);
        }
        match request.r#type {
            Some(Type::Write(write)) => {
                let level = write.replication();
                // Queue the write here, not in the future, so that the log order matches the stream
                // order.
                let reply = group
                    .write(ClientRequest { client, call, message, context: None })
                    .map_err(|e| to_exception(&server, call, e))?;
                Ok(async move {
                    let reply = reply.await.unwrap_or(Err(RaftError::AlreadyClosed(group.id)));
                    let written = match reply {
                        Ok(reply) if level != ReplicationLevel::Majority => {
                            group.replicated(reply, level).await
                        }
                        other => other,
                    };
                    written.map(answer).map_err(|e| to_exception(&server, call, e))
                }
                .boxed())
            }
            Some(Type::Forward(_)) => forward(&group, server, message),
            Some(Type::Watch(watch)) => {
                let level = watch.replication();
                let (waiter, reply) = oneshot::channel();
                group.send(Event::Watch(watch.index, level, waiter));
                Ok(async move {
                    let reply = reply.await.unwrap_or(Err(RaftError::AlreadyClosed(group.id)));
                    reply
                        .map(|r| Answer { index: r.index, message: None, commits: r.commits })
                        .map_err(|e| to_exception(&server, call, e))
                }
                .boxed())
            }
            Some(Type::StaleRead(read)) => Ok(async move {
                let least = read.min_index;
                let commit = group.info().commit.unwrap_or(0);
                if commit < least {
                    return Err(Exception::StateMachine {
                        class: STALE_READ.to_owned(),
                        message: format!("the commit index here is {commit}, below {least}"),
                    });
                }
                let applied = group.ask(|waiter| Event::ReadAt(least, waiter)).await;
                applied.and_then(|applied| applied).map_err(|e| to_exception(&server, call, e))?;
                let message = group.machine.query(message).await.map_err(Exception::from)?;
                Ok(Answer { index: 0, message: Some(message), commits: group.commits() })
            }
            .boxed()),
            Some(Type::Read(_)) => {
                group.check_leader().map_err(|e| to_exception(&server, call, e))?;
                Ok(async move {
                    let message = group.machine.query(message).await.map_err(Exception::from)?;
                    Ok(Answer { index: 0, message: Some(message), commits: group.commits() })
                }
                .boxed())
            }
            _ => Err(Exception::Other {
                class: "java.lang.UnsupportedOperationException".to_owned(),
                message: "unsupported request type: only write, read and watch are supported"
                    .to_owned(),
            }),
        }
    }
}

impl PeerHandler for Engine {
    fn vote(&self, request: RequestVoteRequestProto) -> PeerReply<RequestVoteReplyProto> {
        let header = request.server_request.clone();
        self.peer_request(header.as_ref(), |sink| PeerRequest::Vote(request, sink))
    }

    fn append(&self, request: AppendEntriesRequestProto) -> PeerReply<AppendEntriesReplyProto> {
        let header = request.server_request.clone();
        if !request.entries.is_empty()
            && let Ok(group) = self.group_of(header.as_ref())
            && let Err(error) =
                request.entries.iter().try_for_each(|entry| match &entry.log_entry_body {
                    Some(LogEntryBody::StateMachineLogEntry(it)) => {
                        group.machine.verify_received(it)
                    }
                    _ => Ok(()),
                })
        {
            return future::ready(Err(Exception::io(error.message))).boxed();
        }
        self.peer_request(header.as_ref(), |sink| PeerRequest::Append(request, sink))
    }

    fn append_stream_ended(&self, group: Uuid, peer: &Bytes) {
        if let Ok(group) = self.group(group) {
            group.send(Event::LeaderStreamEnded(PeerId::from_wire(peer)));
        }
    }

    fn snapshot(
        &self,
        request: InstallSnapshotRequestProto,
    ) -> PeerReply<InstallSnapshotReplyProto> {
        let header = request.server_request.clone();
        self.peer_request(header.as_ref(), |sink| PeerRequest::Snapshot(request, sink))
    }

    fn start_election(
        &self,
        request: StartLeaderElectionRequestProto,
    ) -> PeerReply<StartLeaderElectionReplyProto> {
        let header = request.server_request.clone();
        self.peer_request(header.as_ref(), |sink| PeerRequest::StartElection(request, sink))
    }

    fn read_index(&self, request: ReadIndexRequestProto) -> PeerReply<ReadIndexReplyProto> {
        let header = request.server_request.clone();
        self.peer_request(header.as_ref(), |sink| PeerRequest::ReadIndex(request, sink))
    }
}

impl AdminHandler for Engine {
    fn server_id(&self) -> Bytes {
        self.server()
    }

    fn add_group(&self, group: Uuid, peers: Vec<RaftPeerProto>) -> AdminReply<()> {
        let (engine, server) = (self.shared(), self.server());
        // A replacement at the address of a lost member would get SCM's command to close the group,
        // and would then remove it from the real members.
        if !peers.is_empty() && peers.iter().all(|peer| peer.id != server) {
            let message = format!("{} is not a member of group {group}", self.settings.id);
            return future::ready(Err(Exception::GroupMismatch(message))).boxed();
        }
        async move {
            let added = match engine {
                Some(engine) => engine.add_group(group, peers).await,
                None => Err(RaftError::AlreadyClosed(group)),
            };
            added.map_err(|e| to_exception(&server, 0, e))
        }
        .boxed()
    }

    fn remove_group(&self, group: Uuid, delete: bool) -> AdminReply<()> {
        let (engine, server) = (self.shared(), self.server());
        async move {
            let removed = match engine {
                Some(engine) => engine.remove_group(group, delete).await,
                None => Err(RaftError::AlreadyClosed(group)),
            };
            removed.map_err(|e| to_exception(&server, 0, e))
        }
        .boxed()
    }

    fn groups(&self) -> Vec<Uuid> {
        self.group_ids()
    }

    fn group_info(&self, group: Uuid) -> AdminReply<GroupInfoReplyProto> {
        self.admin(group, |group: Arc<Group>| async move { group.ask(Event::Info).await }.boxed())
    }

    fn set_configuration(
        &self,
        group: Uuid,
        request: SetConfigurationRequestProto,
    ) -> AdminReply<Answer> {
        self.admin(group, |group: Arc<Group>| {
            async move {
                group.check_leader()?;
                let (peers, listeners) = match request.mode() {
                    Mode::SetUnconditionally => (request.peers, request.listeners),
                    Mode::Add => add_to(group.ask(Event::Info).await?, request),
                    Mode::CompareAndSet => {
                        let now = group.ask(Event::Info).await?.conf.unwrap_or_default();
                        let same = same_ids(&now.peers, &request.current_peers)
                            && same_ids(&now.listeners, &request.current_listeners);
                        if !same {
                            let message =
                                "the current configuration does not match the expected one"
                                    .to_owned();
                            return Err(RaftError::Log { group: group.id, message });
                        }
                        (request.peers, request.listeners)
                    }
                };
                group.set_configuration(peers, listeners).await?;
                Ok(Answer { commits: group.commits(), ..Default::default() })
            }
            .boxed()
        })
    }

    fn transfer_leadership(
        &self,
        group: Uuid,
        to: Option<Bytes>,
        timeout_ms: u64,
    ) -> AdminReply<Answer> {
        let timeout = if timeout_ms == 0 { TRANSFER_TIMEOUT_MS } else { timeout_ms };
        self.admin(group, move |group: Arc<Group>| {
            async move {
                group.transfer(to.map(|id| PeerId::from_wire(&id)), timeout).await?;
                Ok(Answer { commits: group.commits(), ..Default::default() })
            }
            .boxed()
        })
    }

    fn snapshot(&self, group: Uuid, gap: u64) -> AdminReply<Answer> {
        self.admin(group, move |group: Arc<Group>| {
            async move {
                let at = group.ask(|waiter| Event::Snapshot(gap, waiter)).await??;
                let index = at.map_or(0, |at| at.index);
                Ok(Answer { index, message: None, commits: group.commits() })
            }
            .boxed()
        })
    }

    fn pause_elections(&self, group: Uuid, paused: bool) -> AdminReply<Answer> {
        self.admin(group, move |group: Arc<Group>| {
            group.send(Event::PauseElections(paused));
            async move { Ok(Answer { commits: group.commits(), ..Default::default() }) }.boxed()
        })
    }
}

/// A follower that has the commit index of the leader, which comes first in `commits`. That excludes a former leader that is down, because it
/// lacks the commit of this leader's first entry.
fn caught_up_follower(commits: &[CommitInfoProto]) -> Option<Bytes> {
    // An unknown index is -1.
    let index = |member: &CommitInfoProto| member.commit_index.cast_signed();
    let (leader, followers) = commits.split_first()?;
    let follower = followers.iter().find(|follower| index(follower) >= index(leader))?;
    Some(follower.server.as_ref()?.id.clone())
}

fn same_ids(a: &[RaftPeerProto], b: &[RaftPeerProto]) -> bool {
    a.len() == b.len() && a.iter().all(|p| b.iter().any(|q| q.id == p.id))
}

/// Merges the request's peers and listeners into the current configuration, replacing those with
/// equal ids.
fn add_to(
    info: GroupInfoReplyProto,
    request: SetConfigurationRequestProto,
) -> (Vec<RaftPeerProto>, Vec<RaftPeerProto>) {
    let now = info.conf.unwrap_or_default();
    let merge = |mut old: Vec<RaftPeerProto>, new: Vec<RaftPeerProto>| {
        old.retain(|p| !new.iter().any(|n| n.id == p.id));
        old.extend(new);
        old
    };
    (merge(now.peers, request.peers), merge(now.listeners, request.listeners))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detour_avoids_followers_that_are_behind_or_have_never_responded() {
        let follower = |indexes: [i64; 3]| {
            let commit = |(id, index): (&'static str, i64)| CommitInfoProto {
                server: Some(RaftPeerProto { id: id.into(), ..RaftPeerProto::default() }),
                commit_index: index.cast_unsigned(),
            };
            let members = ["leader", "b", "c"].into_iter().zip(indexes);
            caught_up_follower(&members.map(commit).collect::<Vec<_>>())
        };
        assert_eq!(follower([9, 8, 9]), Some("c".into()));
        assert_eq!(follower([9, -1, 9]), Some("c".into()));
        assert_eq!(follower([9, -1, 8]), None);
    }
}
