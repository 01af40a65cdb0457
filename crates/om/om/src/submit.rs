//! The write path: the leader prepares a request, logs it, and responds once it is applied.

use std::time::Instant;

use bytes::Bytes;
use cluster_clock::ClusterClock;
use hadoop_rpc::name_uuid_of_client;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command::key::new_blocks::NewBlocks;
use om_core::command::{self, Caller, Intent};
use om_core::conversion::Task;
pub(crate) use om_core::leader::rejection as error_response;
use om_core::leader::{self, Leader, Located, RetryKey, Sender, Write, WriteKind};
use om_core::{Namespace, OmError, Operation, rights};
use om_proto::abort::Abort;
use om_proto::disks::CLIENT_SUFFIX;
use om_proto::extended::Extended;
use om_proto::partial::is_rejection;
use om_proto::recovery::JobStep;
use om_proto::{OmRequest, OmResponse, Status};

use crate::allocator::{session_that_ends, session_that_opens};
use crate::parts::Service;
use crate::prepare::{Origin, Prepared};
use crate::raft_handle::{NOT_READY, ReadLease};
use crate::write_metrics::Counted;

/// The OM, as it serves one write.
struct Serving<'a> {
    service: &'a Service,
    context: &'a CallContext,
    is_s3: bool,
    /// Whether the client is Ozonide's.
    is_own: bool,
}

impl Leader for Serving<'_> {
    type Error = RpcError;

    fn look<T>(&self, look: impl FnOnce(&Namespace<'_>) -> T) -> T {
        self.service.tables.look(look)
    }

    fn own_call(&self) -> RetryKey {
        self.service.raft.own_call()
    }

    async fn repeated(&self, (client, call): RetryKey) -> Option<Bytes> {
        let raft = &self.service.raft;
        let reply = raft.server.repeated(raft.group, client, call).await?.ok()?;
        Some(logged_response(reply, self.is_s3))
    }

    async fn abort(&self, request: &OmRequest, abort: Abort) -> Result<Bytes, RpcError> {
        self.service.abort(&self.context.user, request, abort).await
    }

    async fn execute(&self, call: RetryKey, write: Write) -> Result<Bytes, RpcError> {
        let Self { service, context, .. } = *self;
        let counted = Counted::of(&write.request, &service.tables);
        let reply = match write.kind {
            WriteKind::SmallKey => {
                Box::pin(service.commit_more(context, call, write.request)).await
            }
            _ => service.prepare_and_propose(context, call, write).await,
        };
        if let Some(counted) = counted {
            service.metrics.writes.count(counted, reply.as_ref().is_ok_and(|it| !is_rejection(it)));
        }
        reply
    }

    async fn locate_new_blocks(
        &self,
        blocks: NewBlocks,
        response: &Bytes,
    ) -> Result<Located, RpcError> {
        self.service.locate_new_blocks(blocks, response, Vec::new()).await
    }

    async fn locate_recovered(&self, response: Bytes) -> Bytes {
        self.service.with_pipelines(self.context, response, self.is_own).await
    }
}

impl Service {
    /// Handles a client's write request, and returns the encoded response.
    ///
    /// # Errors
    /// This OM is not the ready leader. Other failures are in the response.
    pub(crate) async fn write(
        &self,
        context: &CallContext,
        step: Option<JobStep>,
        operation: Operation,
        request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let term = self.raft.term();
        self.raft.check_leader()?;
        if let Err(reason) = self.raft.check_disks() {
            if let Some(redirect) = self.raft.giving_way(&reason) {
                return Err(redirect);
            }
            return Ok(error_response(&request, OmError::new(Status::MetadataError, reason)));
        }
        if self.history.is_read_only {
            let message = "This Ozone Manager was restored for inspection and is read-only";
            return Ok(error_response(
                &request,
                OmError::new(Status::NotSupportedOperation, message),
            ));
        }
        let sender = Sender {
            user: &context.user,
            address: context.remote_ip.to_string(),
            call: (name_uuid_of_client(context.client_id), context.call_id.cast_unsigned().into()),
            is_retry: context.retry_count > 0,
            is_trusted_proxy: is_trusted_proxy(context),
            step,
        };
        let is_s3 = request.s3_authentication.is_some();
        let is_own = request.client_id.ends_with(CLIENT_SUFFIX);
        let lease = ReadLease::of(&request);
        let serving = Serving { service: self, context, is_s3, is_own };
        let reply = leader::submit(&serving, sender, operation, request).await?;
        if is_rejection(&reply) {
            Box::pin(self.raft.confirm_leadership(term, lease)).await?;
        }
        Ok(reply)
    }

    pub(crate) async fn prepare_and_propose(
        &self,
        context: &CallContext,
        call: RetryKey,
        mut write: Write,
    ) -> Result<Bytes, RpcError> {
        let begun = Instant::now();
        let prepared = self.prepare(context, &mut write).await;
        let proposed = Instant::now();
        self.metrics.prepare.took(proposed - begun);
        let Write { kind, request, .. } = write;
        let (prepared, trim) = match prepared {
            Ok(prepared) => prepared,
            Err(error) => {
                return self.unless_misdated(error).map(|it| error_response(&request, it));
            }
        };
        let merge = match kind {
            WriteKind::Commit => request.commit_key_request.as_deref().and_then(Task::after),
            _ => None,
        };
        let (opening, closing) = (session_that_opens(&request), session_that_ends(&request));
        let reply = self.raft.propose(call, request).await;
        self.wake_services(kind);
        if let Some((replacer, merge)) = self.replacer.get().zip(merge) {
            replacer.offer(merge);
        }
        match (opening, closing, reply.as_deref().map(is_rejection)) {
            (Some(session), _, Ok(true)) => self.blocks.pool.ended(session),
            (Some(session), _, _) => self.blocks.writers.opened(session, &context.user),
            (_, Some(session), Ok(false)) => self.blocks.writers.closed(session),
            _ => {}
        }
        self.metrics.submit.took(proposed.elapsed());
        if let Some((replacer, trim)) = self.replacer.get().zip(trim)
            && reply.as_ref().is_ok_and(|it| !is_rejection(it))
        {
            Box::pin(replacer.trim(trim)).await;
        }
        let WriteKind::Allocation(blocks) = kind else { return reply };
        match self.locate_new_blocks(blocks, &reply?, prepared.pipelines).await? {
            Located::Response(reply) => Ok(reply),
            // Another attempt of this call was logged first. The client's next attempt finds that one in the retry cache.
            Located::Unwritable(_) => {
                Err(RpcError::new(NOT_READY, "The blocks of an earlier attempt are closed"))
            }
        }
    }

    /// The clock of a secure cluster, in which a wrong one makes this OM reject tickets and certificates.
    pub(crate) fn credentials_clock(&self) -> Option<&ClusterClock> {
        self.access.secured.as_ref().map(|_| &self.settings.clock)
    }

    /// Makes the client fail over if this OM may have failed to reach another daemon because of its own clock.
    fn unless_misdated(&self, error: OmError) -> Result<OmError, RpcError> {
        if error.status == Status::InternalError
            && self.credentials_clock().is_some_and(ClusterClock::rejects_credentials)
            && let Some(redirect) = self.raft.giving_way(&format!("Its clock is wrong: {error}"))
        {
            return Err(redirect);
        }
        Ok(error)
    }

    /// Prepares a write. For a truncate, also returns the task that trims its last block afterwards.
    async fn prepare(
        &self,
        context: &CallContext,
        Write { operation, kind, request }: &mut Write,
    ) -> Result<(Prepared, Option<Task>), OmError> {
        if let (WriteKind::DelegationToken, Some(secured)) = (*kind, &self.access.secured) {
            Box::pin(secured.security.prepare_token(&secured.tokens, context, request)).await?;
            return Ok((Prepared::default(), None));
        }
        let prepared = self.preparer.prepare(Origin::Client(context), operation, request).await?;
        if let Some(Extended::ChangeIdentity(change)) = operation.extended() {
            self.check_no_gateway_is_disabled(change)?;
        }
        let trim = match (*kind, operation.extended(), self.replacer.get()) {
            (WriteKind::Edit, Some(Extended::ChangeInode(change)), Some(replacer)) => {
                Box::pin(replacer.make_way(change)).await?
            }
            _ => None,
        };
        Ok((prepared, trim))
    }

    fn wake_services(&self, kind: WriteKind) {
        match kind {
            WriteKind::Snapshot => self.snapshot_signals.purge.notify_one(),
            WriteKind::BucketProperties { has_conversion, has_schedule } => {
                if has_conversion {
                    self.conversions_changed.notify_one();
                }
                if has_schedule {
                    self.snapshot_signals.schedules.notify_one();
                }
            }
            _ => {}
        }
    }

    /// Whether a lease recovery also gets read tokens, although it needs only the permission to write. Datanodes of Java Ozone and of older
    /// releases report the length of a block whose pipeline is closed only for a read token. So a user who may read gets one, and a gateway
    /// always does, since it does not pass tokens on.
    fn may_read_recovered(&self, context: &CallContext, reply: &OmResponse) -> bool {
        let file = reply.recover_lease_response.as_ref().and_then(|it| it.key_info.clone());
        let caller = Caller {
            intent: Intent::Inquiry,
            ..self.access.sender(&OmRequest::default(), context)
        };
        is_trusted_proxy(context)
            || file.is_some_and(|file| {
                self.tables.look(|ns| rights::check_readable(file, ns, &caller)).is_ok()
            })
    }

    /// Adds pipelines and tokens to the last blocks in a lease recovery response. If the lookup fails, the client gets an error and may
    /// retry. `settles` also finalizes the blocks; it is set only for Ozonide's client, since Java's finalizes them itself in any case.
    async fn with_pipelines(&self, context: &CallContext, bytes: Bytes, settles: bool) -> Bytes {
        let Ok(mut reply) = OmResponse::decoded(bytes.clone()) else { return bytes };
        let Some(recovery) = &mut reply.recover_lease_response else { return bytes };
        Box::pin(self.locations.omit_unwritten(recovery)).await;
        let blocks = command::blocks_under_recovery(&mut reply);
        let filled = blocks.into_iter().map(|block| self.preparer.lengths.guard(block));
        match futures_util::future::try_join_all(filled).await {
            Ok(_) => {
                if let Some(recovery) = reply.recover_lease_response.as_mut().filter(|_| settles) {
                    self.preparer.lengths.settle(recovery).await;
                }
                if let Some(secured) = &self.access.secured {
                    let may_read = self.may_read_recovered(context, &reply);
                    secured.security.let_recover(&context.user, &mut reply, may_read).await;
                }
                encode(&reply)
            }
            Err(error) => {
                let error = OmError::new(Status::ScmGetPipelineException, format!("{error:#}"));
                reply.recover_lease_response = None;
                command::set_error(&mut reply, error);
                encode(&reply)
            }
        }
    }
}

pub(crate) fn is_trusted_proxy(context: &CallContext) -> bool {
    context.real_user.is_some() && context.proof.is_own()
}

/// The response to a logged request. An S3 gateway also gets the log index, which orders its event notifications.
pub(crate) fn logged_response(reply: multiraft::Reply, is_s3: bool) -> Bytes {
    if is_s3 {
        om_proto::gateways::with_log_index(&reply.message, reply.index)
    } else {
        reply.message
    }
}

pub(crate) fn encode(reply: &OmResponse) -> Bytes {
    Bytes::from(reply.encoded())
}
