//! The write path: the leader prepares a request, logs it, and responds once it is applied.

use std::time::Instant;

use bytes::Bytes;
use hadoop_rpc::name_uuid_of_client;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command;
use om_core::command::server::delegation_token;
use om_core::{OmError, Operation};
use om_proto::partial::is_rejection;
use om_proto::{OmRequest, OmResponse, Status, Type, UserInfo, conversion};
use prost::Message;

use crate::allocator::{session_that_ends, session_that_opens};
use crate::parts::Service;
use crate::raft_handle::RetryKey;
use crate::small_keys;
use crate::write_metrics::Counted;

impl Service {
    /// Handles a client's write request, and returns the encoded response.
    ///
    /// # Errors
    /// This OM is not the ready leader. Other failures are in the response.
    pub(crate) async fn write(
        &self,
        context: &CallContext,
        operation: Operation,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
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
        if let Operation::Abort(abort) = operation {
            return Box::pin(self.abort(&context.user, &request, *abort)).await;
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
        // A retry must not be prepared again, because the first attempt may already be applied.
        if context.retry_count > 0
            && let Some(Ok(reply)) = self.raft.server.repeated(self.raft.group, client, call).await
        {
            return Ok(logged_response(reply, request.s3_authentication.is_some()));
        }
        let counted = Counted::of(&request, &self.tables);
        let reply = if small_keys::is_more(&request) {
            // Boxed, like other rare paths, to keep the future of ordinary writes small.
            Box::pin(self.commit_more(context, (client, call), request)).await
        } else {
            self.prepare_and_propose(context, (client, call), operation, request).await
        };
        if let Some(counted) = counted {
            self.metrics.writes.count(counted, reply.as_ref().is_ok_and(|it| !is_rejection(it)));
        }
        reply
    }

    pub(crate) async fn prepare_and_propose(
        &self,
        context: &CallContext,
        call: RetryKey,
        mut operation: Operation,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let begun = Instant::now();
        let prepared = match &self.access.secured {
            Some(secured) if delegation_token::is_about(&request) => {
                secured.security.prepare_token(&secured.tokens, context, &mut request)
            }
            _ => {
                self.preparer
                    .prepare(&context.user, &context.principal, &mut operation, &mut request)
                    .await
            }
        };
        let proposed = Instant::now();
        self.metrics.prepare.took(proposed - begun);
        if let Err(error) = prepared {
            return Ok(error_response(&request, error));
        }
        let is_recovery = request.cmd_type == i32::from(Type::RecoverLease);
        let (opening, closing) = (session_that_opens(&request), session_that_ends(&request));
        let changes_conversion = changes_conversion(&request);
        let snapshot_signal = self.snapshot_signals.of(&operation, &request);
        let reply = self.raft.propose(call, request).await;
        snapshot_signal.into_iter().for_each(tokio::sync::Notify::notify_one);
        if changes_conversion {
            self.conversions_changed.notify_one();
        }
        match (opening, closing, reply.as_deref().map(is_rejection)) {
            (Some(session), _, Ok(true)) => self.blocks.pool.ended(session),
            (Some(session), _, _) => self.blocks.writers.opened(session, &context.user),
            (_, Some(session), Ok(false)) => self.blocks.writers.closed(session),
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

    /// Adds pipelines and tokens to the last blocks in a lease recovery response. If the lookup
    /// fails, the client gets an error and may retry.
    async fn with_pipelines(&self, user: &str, bytes: Bytes) -> Bytes {
        let Ok(mut reply) = OmResponse::decode(bytes.clone()) else { return bytes };
        let blocks = command::blocks_under_recovery(&mut reply);
        if blocks.is_empty() {
            return bytes;
        }
        let filled = blocks.into_iter().map(|block| self.preparer.lengths.guard(block));
        match futures_util::future::try_join_all(filled).await {
            Ok(_) => {
                if let Some(secured) = &self.access.secured {
                    secured.security.let_recover(user, &mut reply);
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

fn changes_conversion(request: &OmRequest) -> bool {
    let args = request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref());
    args.is_some_and(|args| args.metadata.iter().any(|pair| pair.key == conversion::PROPERTY))
}

/// The response to a logged request. An S3 gateway also gets the log index, which orders its event notifications.
pub(crate) fn logged_response(reply: multiraft::Reply, is_s3: bool) -> Bytes {
    if is_s3 {
        om_proto::gateways::with_log_index(&reply.message, reply.index)
    } else {
        reply.message
    }
}

/// Encodes the response that rejects `request` with `error`.
pub(crate) fn error_response(request: &OmRequest, error: OmError) -> Bytes {
    let mut reply = command::reply_to(request);
    command::set_error(&mut reply, error);
    encode(&reply)
}

pub(crate) fn encode(reply: &OmResponse) -> Bytes {
    Bytes::from(reply.encode_to_vec())
}
