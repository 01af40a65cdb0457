//! A small key with one request.
//!
//! ```text
//!  CommitKey(reserve) ─► reply with a block for the client's next small key ─► data written there
//!  CommitKey(create, reserve) ─► CreateKey with that block, CommitKey ─► in the log one after the other, one sync
//! ```
//! The log has the two requests of Java, so that any member applies them. Only the leader that reserved a block accepts
//! it: a client that comes with another gets KEY_NOT_FOUND, and writes it in the usual way. The
//! reservation rides in the entry of the commit (`om_core::reserved`), so any later leader can delete an unused block.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::convert;
use hdds_proto::hdds::ContainerBlockId;
use hdds_types::ReplicationConfig;
use om_core::command::key::abort;
use om_core::leader::{RetryKey, Write, WriteKind};
use om_core::reserved::ReservationChange;
use om_core::{Failure, OmError, Operation, key, rights};
use om_proto::abort::OpenKeyId;
use om_proto::fields::commit_key_response::RESERVED_BLOCK;
use om_proto::fields::key_location::PIPELINE;
use om_proto::fields::om_response::COMMIT_KEY_RESPONSE;
use om_proto::partial::is_rejection;
use om_proto::{CommitKeyRequest, CreateKeyRequest, OmRequest, OmResponse, Status, Type};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::parts::Service;
use crate::prepare::{Origin, Prepared};
use crate::reserved_blocks::{Reserved, Taken};
use crate::submit::{encode, error_response};

/// How long a client may take to commit a reserved block, unless open keys expire sooner. Ozonide's
/// client starts no write to one after 60 s.
const RESERVATION_LIFETIME: Duration = Duration::from_secs(120);

fn plain_commit(request: Box<OmRequest>) -> Write {
    Write { operation: Operation::Ozone(Type::CommitKey), kind: WriteKind::Commit, request }
}

impl Service {
    /// Handles a commit that also creates its key, or reserves a block for the client's next key.
    pub(crate) async fn commit_more(
        &self,
        context: &CallContext,
        call: RetryKey,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let Some(commit) = request.commit_key_request.as_mut() else {
            return self.prepare_and_propose(context, call, plain_commit(request)).await;
        };
        let creates = commit.create_key.take().unwrap_or(false);
        let reserves = commit.reserve_block.take().unwrap_or(false);
        let args = &commit.key_args;
        let take = || self.blocks.reserved.take(&context.user, self.raft.term(), args);
        let taken = if creates { take() } else { None };
        if creates && taken.is_none() {
            return Ok(error_response(&request, not_open()));
        }
        let replication = args.r#type.and_then(|kind| {
            convert::replication(kind, args.factor, args.ec_replication_config.as_ref())
        });
        let next = match taken.as_ref().map(|taken| taken.block.replication).or(replication) {
            Some(replication @ ReplicationConfig::Ratis(_)) if reserves => {
                self.reserve(&context.user, replication).await
            }
            _ => None,
        };
        if let Some((id, _)) = &next {
            let change = ReservationChange { reserve: Some(*id), release: Vec::new() };
            request.agreed = Some(change.encoded());
        }
        let reply = match taken {
            Some(taken) => self.create_and_commit(context, call, request, taken).await,
            None => self.prepare_and_propose(context, call, plain_commit(request)).await,
        };
        match (reply, next) {
            (Ok(reply), Some((_, block))) if !is_rejection(&reply) => {
                Ok(with_reserved(&reply, &block))
            }
            (reply, next) => {
                if let Some((id, _)) = next {
                    self.blocks.reserved.remove(id.local_id);
                }
                reply
            }
        }
    }

    /// A block for the client's next key: its id, and its encoded location.
    async fn reserve(
        &self,
        user: &Arc<str>,
        replication: ReplicationConfig,
    ) -> Option<(ContainerBlockId, Vec<u8>)> {
        if self.blocks.reserved.is_full() {
            return None;
        }
        // Without a reserved block, the client opens its next key in the usual way.
        let (mut location, pipeline) = self.blocks.pool.take_ahead(replication).await?;
        self.access.let_write(user, std::slice::from_mut(&mut location)).await;
        let block = with_field(&location.encode_to_vec(), PIPELINE, &pipeline.encoded);
        key::compact(&mut location);
        let (id, user, term) =
            (location.block_id.container_block_id, user.clone(), self.raft.term());
        let until = Instant::now() + RESERVATION_LIFETIME.min(self.settings.open_key_expiry);
        self.blocks.reserved.add(Reserved { location, replication, user, term, until });
        Some((id, block))
    }

    async fn create_and_commit(
        &self,
        context: &CallContext,
        call: RetryKey,
        mut request: Box<OmRequest>,
        taken: Taken<'_>,
    ) -> Result<Bytes, RpcError> {
        let (user, begun) = (&context.user, Instant::now());
        let (mut create, _prepared) =
            match self.open_with(context, &mut request, &taken.block).await {
                Ok(create) => create,
                Err(error) => return Ok(error_response(&request, error)),
            };
        // Nothing is awaited from here until the entry has its place in the log.
        if self.raft.term() != taken.block.term {
            return Ok(error_response(&request, not_open()));
        }
        let change = ReservationChange { reserve: None, release: vec![taken.block.local_id()] };
        create.agreed = Some(change.encoded());
        if let (Some(commit), Some(created)) =
            (request.commit_key_request.as_mut(), &create.create_key_request)
        {
            close(commit, created);
        }
        request.layout_version.clone_from(&create.layout_version);
        let proposed = Instant::now();
        self.metrics.prepare.took(proposed - begun);
        let writes = [(self.raft.own_call(), create), (call, request)];
        let [created, committed] = self.raft.propose_pair(writes).await;
        self.metrics.submit.took(proposed.elapsed());
        let created = created?;
        if !is_rejection(&created) {
            if committed.as_deref().is_ok_and(is_rejection) {
                Box::pin(self.abort_created(user, created)).await;
            }
            return committed;
        }
        let rejected =
            OmResponse::decoded(created).map_err(|error| RpcError::io(error.to_string()))?;
        Ok(encode(&OmResponse { cmd_type: Type::CommitKey.into(), ..rejected }))
    }

    /// The request that opens the key of a commit with a reserved block, ready for the log.
    async fn open_with(
        &self,
        context: &CallContext,
        request: &mut OmRequest,
        reserved: &Reserved,
    ) -> Result<(Box<OmRequest>, Prepared), OmError> {
        let commit = request.commit_key_request.take();
        let mut key_args =
            commit.as_ref().map(|commit| commit.key_args.clone()).unwrap_or_default();
        key_args.key_locations.clear();
        let mut create = Box::new(request.clone());
        request.commit_key_request = commit;
        create.set_cmd_type(Type::CreateKey);
        create.create_key_request =
            Some(Box::new(CreateKeyRequest { key_args, ..CreateKeyRequest::default() }));
        let prepared = self
            .preparer
            .prepare_with(
                Origin::Client(context),
                &mut Operation::Ozone(Type::CreateKey),
                &mut create,
                Some(reserved),
            )
            .await?;
        let args = create.create_key_request.as_ref().map(|create| &create.key_args);
        // If the key needs encryption, the client has already written plain data.
        let args = args.filter(|args| args.file_encryption_info.is_none()).ok_or_else(not_open)?;
        let caller = self.access.sender(&create, context);
        if caller.rules.ranger().is_some() {
            let checked = self.tables.look(|ns| rights::check_joint_commit(args, ns, &caller));
            checked.map_err(Failure::into_error)?;
        }
        Ok((create, prepared))
    }

    /// Aborts the open key of a commit that was rejected: the client does not know its id. It expires if this fails.
    async fn abort_created(&self, user: &str, created: Bytes) {
        let created = OmResponse::decoded(created).ok().and_then(|reply| reply.create_key_response);
        let id = created.and_then(|open| Some(OpenKeyId::new(open.key_info.as_ref()?, open.id?)));
        let Some(id) = id else { return };
        if let Ok(Some(plan)) = self.tables.look(|ns| abort::plan(ns, &id, user, Some(user)))
            && let Err(error) = self.delete_open_key(&id, plan).await
        {
            tracing::debug!(%error, key = id.key, "failed to abort a small key");
        }
    }
}

/// Rewrites `commit` to refer to the key that `created` opens.
fn close(commit: &mut CommitKeyRequest, created: &CreateKeyRequest) {
    commit.client_id = created.client_id.unwrap_or(0);
    let (args, of_created) = (&mut commit.key_args, &created.key_args);
    args.volume_name.clone_from(&of_created.volume_name);
    args.bucket_name.clone_from(&of_created.bucket_name);
    args.key_name.clone_from(&of_created.key_name);
    args.modification_time = of_created.modification_time;
    key::strip_pipelines_and_tokens(args);
    // Conditions on the replaced key are checked by the `CreateKey` request.
    args.expected_data_generation = None;
    args.expected_e_tag = None;
    args.owner_name = None;
    args.acls.clear();
    args.tags.clear();
    args.metadata.clear();
}

fn not_open() -> OmError {
    OmError::new(Status::KeyNotFound, "The block is not reserved here: open the key first")
}

/// Appends a reserved block to an encoded response. Protobuf merges repeated occurrences of a
/// message field.
fn with_reserved(reply: &Bytes, block: &[u8]) -> Bytes {
    with_field(reply, COMMIT_KEY_RESPONSE, &with_field(&[], RESERVED_BLOCK, block)).into()
}

/// Appends the encoded message `inner` to `message` as field `tag`.
fn with_field(message: &[u8], tag: u32, inner: &[u8]) -> Vec<u8> {
    let mut whole = Vec::with_capacity(message.len() + inner.len() + 8);
    whole.extend_from_slice(message);
    encode_key(tag, WireType::LengthDelimited, &mut whole);
    encode_varint(inner.len() as u64, &mut whole);
    whole.extend_from_slice(inner);
    whole
}

#[cfg(test)]
mod tests {
    use om_proto::{CommitKeyResponse, KeyLocation};

    use super::*;

    fn location(local_id: i64) -> KeyLocation {
        let mut location = KeyLocation { length: 100, ..KeyLocation::default() };
        location.block_id.container_block_id.local_id = local_id;
        location
    }

    #[test]
    fn a_reply_that_names_a_version_gets_a_block_as_well() {
        let response = CommitKeyResponse { version_id: Some("v".to_owned()), reserved_block: None };
        let reply =
            OmResponse { commit_key_response: Some(Box::new(response)), ..OmResponse::default() };
        for reply in [reply, OmResponse::default()] {
            let whole =
                OmResponse::decode(with_reserved(&encode(&reply), &location(7).encode_to_vec()))
                    .unwrap();
            let found = whole.commit_key_response.unwrap();
            assert_eq!(found.reserved_block, Some(location(7)));
            assert_eq!(found.version_id, reply.commit_key_response.and_then(|r| r.version_id));
        }
    }
}
