//! Writes: prepared on the leader, through the log, answered when applied.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use hadoop_rpc::name_uuid_of_client;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_client::scm::ScmError;
use multiraft::{ClientRequest, RaftError, Role};
use om_core::OmError;
use om_core::command::server::delegation_token;
use om_core::command::{self, BlocksWanted, Caller};
use om_proto::abort::Abort;
use om_proto::{LayoutVersion, OmRequest, OmResponse, Status, Type, UserInfo};
use prost::Message;

use crate::reserved_blocks::Reserved;
use crate::ring::agreement;
use crate::server::Service;
use crate::small_keys;

/// Layout that the leader works with; every replica dispatches by it.
const LAYOUT_VERSION: u64 = crate::init::LAYOUT_VERSION as u64;
const NOT_LEADER: &str = "org.apache.hadoop.ozone.om.exceptions.OMNotLeaderException";
const NOT_READY: &str = "org.apache.hadoop.ozone.om.exceptions.OMLeaderNotReadyException";

impl Service {
    /// Only the ready leader serves clients (`OzoneManagerRatisServer.checkLeaderStatus`).
    pub(crate) fn check_leader(&self) -> Result<(), RpcError> {
        let (role, leader) = {
            let leadership = self.leadership.borrow();
            (leadership.role, leadership.leader.clone())
        };
        let node = &self.settings.node;
        match role {
            Role::Leader { ready: true } => Ok(()),
            Role::Leader { ready: false } => Err(RpcError::new(
                NOT_READY,
                format!("{node} is Leader but not ready to process request yet."),
            )),
            _ => Err(match leader {
                Some(leader) => {
                    let address = self.address_of(&leader);
                    not_leader(node, Some(&format!("OM:{leader}[{address}]")))
                }
                None => not_leader(node, None),
            }),
        }
    }

    /// A client's write.
    ///
    /// # Errors
    /// Not the ready leader; everything else is in the reply.
    pub(crate) async fn write(
        &self,
        context: &CallContext,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        self.check_leader()?;
        if let Err(reason) = self.buffer.check() {
            if self.raft.has_other_voters(self.group) {
                // Leadership is being transferred: clients fail over.
                let node = &self.settings.node;
                let message = format!("{} {reason}", not_leader_message(node, None));
                return Err(RpcError::new(NOT_LEADER, message));
            }
            return Ok(refusal(&request, OmError::new(Status::MetadataError, reason)));
        }
        if let Some(abort) = Abort::from_request(&request) {
            return Box::pin(self.abort(&context.user, &request, abort)).await;
        }
        // Only the leader writes this field.
        request.agreed = None;
        request.user_info = Some(Box::new(UserInfo {
            user_name: Some(context.user.to_string()),
            remote_address: Some(context.remote_ip.to_string()),
            host_name: Some(context.remote_ip.to_string()),
        }));
        let client = name_uuid_of_client(context.client_id);
        let call = u64::from(context.call_id.cast_unsigned());
        // A repetition must not be prepared again: what it asks for may be done already.
        if context.retry_count > 0
            && let Some(Ok(reply)) = self.raft.repeated(self.group, client, call).await
        {
            return Ok(reply.message);
        }
        if small_keys::is_more(&request) {
            // Boxed, as all that few writes do: the others do not pay for its size.
            return Box::pin(self.commit_more(context, client, call, request)).await;
        }
        self.prepare_and_propose(context, client, call, request).await
    }

    pub(crate) async fn prepare_and_propose(
        &self,
        context: &CallContext,
        client: [u8; 16],
        call: u64,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let begun = Instant::now();
        let prepared = match &self.security {
            Some(secured) if delegation_token::is_about(&request) => {
                secured.security.prepare_token(&secured.tokens, context, &mut request)
            }
            _ => self.prepare(&context.user, &context.principal, &mut request).await,
        };
        let proposed = Instant::now();
        self.metrics.prepare.took(proposed - begun);
        if let Err(error) = prepared {
            return Ok(refusal(&request, error));
        }
        let is_recovery = request.cmd_type == i32::from(Type::RecoverLease);
        let (opening, closing) = (session_that_opens(&request), session_that_ends(&request));
        let reply = self.propose(client, call, request).await;
        match (opening, closing, reply.as_ref().map(is_refusal)) {
            (Some(session), _, Ok(true)) => self.blocks.ended(session),
            (Some(session), _, _) => self.writers.opened(session, &context.user),
            (_, Some(session), Ok(false)) => self.writers.closed(session),
            _ => {}
        }
        self.metrics.submit.took(proposed.elapsed());
        match reply {
            Ok(reply) if is_recovery => {
                Ok(Box::pin(self.with_pipelines(&context.user, reply)).await)
            }
            reply => reply,
        }
    }

    /// Where the last blocks of a file under recovery are; a client without that cannot go on, but may
    /// ask again.
    async fn with_pipelines(&self, user: &str, bytes: Bytes) -> Bytes {
        let Ok(mut reply) = OmResponse::decode(bytes.clone()) else { return bytes };
        let blocks = command::blocks_under_recovery(&mut reply);
        if blocks.is_empty() {
            return bytes;
        }
        match self.locations.fill_blocks(blocks, true).await {
            Ok(()) => {
                if let Some(secured) = &self.security {
                    secured.security.let_recover(user, &mut reply);
                }
                encode(&reply)
            }
            Err(error) => {
                let error = OmError::new(Status::ScmGetPipelineException, error.to_string());
                reply.recover_lease_response = None;
                command::refuse(&mut reply, error);
                encode(&reply)
            }
        }
    }

    /// A write of the OM itself.
    ///
    /// # Errors
    /// Not the ready leader; a refusal is in the reply.
    pub(crate) async fn write_own(&self, mut request: OmRequest) -> Result<OmResponse, RpcError> {
        self.check_leader()?;
        self.buffer.check().map_err(RpcError::io)?;
        request.client_id.clone_from(&self.own_client_name);
        request.layout_version = Some(Box::new(LayoutVersion { version: LAYOUT_VERSION }));
        let call = self.own_calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let bytes = self.propose(self.own_client, call, Box::new(request)).await?;
        OmResponse::decode(bytes).map_err(|error| {
            RpcError::new("java.io.IOException", format!("own reply does not decode: {error}"))
        })
    }

    /// Names, ids, time, data keys, blocks.
    pub(crate) async fn prepare(
        &self,
        user: &str,
        principal: &str,
        request: &mut OmRequest,
    ) -> Result<(), OmError> {
        self.prepare_with(user, principal, request, None).await
    }

    /// The same with a block that the client has already.
    pub(crate) async fn prepare_with(
        &self,
        user: &str,
        principal: &str,
        request: &mut OmRequest,
        reserved: Option<&Reserved>,
    ) -> Result<(), OmError> {
        request.layout_version = Some(Box::new(LayoutVersion { version: LAYOUT_VERSION }));
        self.upgrade.check(request)?;
        agreement::check_members(self, request).await?;
        let caller = self.sender(request, user, principal);
        let wanted = self
            .look(|ns| command::prepare(request, ns, &caller))
            .map_err(om_core::error::Failure::into_error)?;
        self.upgrade.prepared.check(kind_of(request))?;
        self.provide_keys(request).await?;
        crate::vault::seal(&self.settings.rules, request)?;
        if let Some(commit) = &request.commit_key_request {
            self.blocks.committed(&commit.key_args.key_locations);
        }
        if let Some(session) = session_that_ends(request) {
            self.blocks.ended(session);
        }
        if let Some(reserved) = reserved {
            let fits = |wanted: &BlocksWanted| {
                wanted.count == 1 && wanted.replication == reserved.replication
            };
            if !wanted.as_ref().is_some_and(fits) {
                let message = "The reserved block does not fit the key: open it first";
                return Err(OmError::new(Status::KeyNotFound, message));
            }
            command::provide(request, vec![reserved.location.clone()]);
        } else if let Some(wanted) = wanted {
            let session = session_that_writes(request).unwrap_or(0);
            let mut blocks = self.blocks.take(&wanted, session).await.map_err(allocation_error)?;
            if let Some(secured) = &self.security {
                secured.security.let_write(user, &mut blocks);
            }
            command::provide(request, blocks);
        }
        Ok(())
    }

    pub(crate) async fn propose(
        &self,
        client: [u8; 16],
        call: u64,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let stamp = self.levels.stamp();
        request.agreed = Some(match &request.agreed {
            Some(extension) => [&stamp[..], &extension[..]].concat().into(),
            None => stamp,
        });
        let message = Bytes::from(request.encode_to_vec());
        let kind = kind_of(&request);
        let context: multiraft::Context = request;
        let request = ClientRequest { client, call, message, context: Some(context) };
        let mut write = pin!(self.raft.write(self.group, request));
        // The first poll gives the write its place in the log.
        let first = poll_fn(|task| {
            Poll::Ready(self.upgrade.prepared.pass(kind, || write.as_mut().poll(task)))
        });
        let outcome = match first.await {
            Ok(Poll::Ready(outcome)) => outcome,
            Ok(Poll::Pending) => write.await,
            Err(refusal) => return Ok(refused(kind, refusal)),
        };
        if kind == Type::Prepare && outcome.is_err() {
            self.upgrade.prepared.reopen();
        }
        match outcome {
            Ok(reply) => Ok(reply.message),
            Err(RaftError::StateMachine(error)) => {
                Ok(refused(kind, OmError::new(Status::InternalError, error.message)))
            }
            Err(error) => Err(self.rpc_error(&error)),
        }
    }

    /// What a client is told while the state of the leader is put in place here.
    pub(crate) fn installing(&self) -> RpcError {
        not_leader(&self.settings.node, None)
    }

    /// The exception that a client of the OM understands (`createOmResponseImpl`).
    pub(crate) fn rpc_error(&self, error: &RaftError) -> RpcError {
        let node = &self.settings.node;
        match error {
            RaftError::NotLeader { leader, .. } => {
                let suggested = leader.as_ref().map(|leader| {
                    let id = String::from_utf8_lossy(&leader.id);
                    format!("OM:{id}[{}]", leader.address)
                });
                not_leader(node, suggested.as_deref())
            }
            RaftError::LeaderNotReady(_) => RpcError::new(NOT_READY, error.to_string()),
            RaftError::SteppingDown(_) | RaftError::AlreadyClosed(_) => {
                RpcError::new(NOT_LEADER, error.to_string())
            }
            _ => RpcError::new("java.io.IOException", error.to_string()),
        }
    }

    /// The caller of a request that a client sent.
    pub(crate) fn sender<'a>(
        &'a self,
        request: &OmRequest,
        user: &'a str,
        principal: &'a str,
    ) -> Caller<'a> {
        let is_judged = request.s3_authentication.as_ref().is_some_and(|signed| signed.proven());
        Caller { principal, is_judged, ..self.caller(user) }
    }

    pub(crate) fn caller<'a>(&'a self, user: &'a str) -> Caller<'a> {
        Caller {
            user,
            principal: user,
            is_judged: false,
            rules: &self.settings.rules,
            groups: &*self.groups,
            now: crate::ids::now_ms(),
            unique_id: self.ids.next(),
            random: crate::ids::random_bytes,
        }
    }
}

/// What a client gets when SCM allocates no block. `SCM_IN_SAFE_MODE` is the only status on which Java clients wait and
/// retry, so it also stands for a missing pipeline, and the message names the cause.
fn allocation_error(error: ScmError) -> OmError {
    let is_no_pipeline = error.is_no_pipeline();
    match error {
        ScmError::Refused { message, .. } if is_no_pipeline => {
            OmError::new(Status::ScmInSafeMode, message)
        }
        _ if error.is_safe_mode() => OmError::new(Status::ScmInSafeMode, error.to_string()),
        _ => OmError::new(Status::InternalError, error.to_string()),
    }
}

/// The answer to a request that is refused.
pub(crate) fn refusal(request: &OmRequest, error: OmError) -> Bytes {
    let mut reply = command::reply_to(request);
    command::refuse(&mut reply, error);
    encode(&reply)
}

/// The answer to a write that did not enter the log.
fn refused(kind: Type, error: OmError) -> Bytes {
    let mut reply = OmResponse { cmd_type: kind.into(), ..OmResponse::default() };
    command::refuse(&mut reply, error);
    encode(&reply)
}

/// What a request asks for; of one that is not known, nothing.
fn kind_of(request: &OmRequest) -> Type {
    Type::try_from(request.cmd_type).unwrap_or(Type::UnknownCommand)
}

/// The session of a new key.
fn session_that_opens(request: &OmRequest) -> Option<u64> {
    let key = request.create_key_request.as_ref().and_then(|create| create.client_id);
    key.or_else(|| request.create_file_request.as_ref().and_then(|create| create.client_id))
}

/// The session that gets blocks.
fn session_that_writes(request: &OmRequest) -> Option<u64> {
    let more = request.allocate_block_request.as_ref().map(|allocate| allocate.client_id);
    more.or_else(|| session_that_opens(request))
}

/// The session that writes nothing more after this request.
fn session_that_ends(request: &OmRequest) -> Option<u64> {
    let key = request.commit_key_request.as_ref().filter(|commit| !commit.hsync());
    let part = request.commit_multi_part_upload_request.as_ref();
    key.map(|commit| commit.client_id).or_else(|| part.map(|commit| commit.client_id))
}

/// The one field of a reply that says whether it is a refusal.
#[derive(Clone, PartialEq, Message)]
struct Verdict {
    #[prost(bool, optional, tag = "3")]
    success: Option<bool>,
}

pub(crate) fn is_refusal(reply: &Bytes) -> bool {
    Verdict::decode(reply.as_ref()).is_ok_and(|verdict| verdict.success == Some(false))
}

fn not_leader(node: &str, suggested: Option<&str>) -> RpcError {
    RpcError::new(NOT_LEADER, not_leader_message(node, suggested))
}

fn not_leader_message(node: &str, suggested: Option<&str>) -> String {
    match suggested {
        Some(leader) => {
            format!("OM:{node} is not the leader. Suggested leader is {leader}.")
        }
        None => format!("OM:{node} is not the leader. Could not determine the leader node."),
    }
}

pub(crate) fn encode(reply: &OmResponse) -> Bytes {
    Bytes::from(reply.encode_to_vec())
}
