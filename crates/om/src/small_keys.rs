//! A small key with one request.
//!
//! ```text
//!  CommitKey(reserve) ─► reply with a block for the client's next small key ─► data written there
//!  CommitKey(create, reserve) ─► CreateKey with that block, CommitKey ─► in the log one after the other, one sync
//! ```
//! The log has the two requests of Java, so that any member applies them. Which blocks are out is known to the leader alone:
//! whoever comes with another is told that the key is not open, and writes it in the usual way. Blocks that nobody came
//! back with become an open key, which is cleaned up like those of any client that went away.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::convert;
use hdds_types::ReplicationConfig;
use om_core::{OmError, key};
use om_proto::{
    CommitKeyRequest, CreateKeyRequest, KeyArgs, KeyLocation, OmRequest, OmResponse, Status, Type,
};
use parking_lot::Mutex;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use tokio_util::sync::CancellationToken;

use crate::server::Service;
use crate::submit::{encode, is_refusal, refusal};

/// A client may take so long until it commits a block that it got ahead.
const PATIENCE: Duration = Duration::from_secs(600);
/// How often it is looked for blocks that nobody came back with.
const INTERVAL: Duration = Duration::from_secs(60);
/// Blocks that are out at most.
const BLOCKS_MAX: usize = 100_000;
/// The fields of the reply that a reserved block is in, and that of its pipeline.
const COMMIT_KEY_RESPONSE: u32 = 36;
const RESERVED_BLOCK: u32 = 1001;
const PIPELINE: u32 = 7;

/// A block that a client got before its key.
#[derive(Clone)]
pub(crate) struct Reserved {
    pub location: KeyLocation,
    pub replication: ReplicationConfig,
    user: Arc<str>,
    volume: String,
    bucket: String,
    /// Until then his client may come back with it.
    until: Instant,
}

/// The blocks that clients have, by local id.
#[derive(Clone, Default)]
pub(crate) struct ReservedBlocks(Arc<Mutex<HashMap<i64, Reserved>>>);

impl ReservedBlocks {
    /// The blocks that clients may still commit.
    pub(crate) fn references(&self) -> Vec<om_proto::fsck::BlockReference> {
        let blocks = self.0.lock();
        let ids = blocks.values().map(|block| key::block_of(&block.location));
        ids.map(|(container, local_id)| om_proto::fsck::BlockReference {
            container,
            local_id,
            ..Default::default()
        })
        .collect()
    }

    fn add(&self, reserved: Reserved) {
        let local_id = reserved.location.block_id.container_block_id.local_id;
        self.0.lock().insert(local_id, reserved);
    }

    /// The one block that a commit names, if it was reserved for this user.
    fn take(&self, user: &str, args: &KeyArgs) -> Option<Reserved> {
        let [block] = args.key_locations.as_slice() else { return None };
        let id = &block.block_id.container_block_id;
        let mut blocks = self.0.lock();
        let known = blocks.get(&id.local_id)?;
        let is_his = *known.user == *user
            && known.location.block_id.container_block_id.container_id == id.container_id
            && block.length <= known.location.length;
        if is_his { blocks.remove(&id.local_id) } else { None }
    }

    /// It is used up, though there is no key: the data may be there.
    fn give_back(&self, reserved: Reserved) {
        self.add(Reserved { until: Instant::now(), ..reserved });
    }

    fn expired(&self, now: Instant) -> Vec<Reserved> {
        let mut blocks = self.0.lock();
        let is_old = |_: &i64, block: &mut Reserved| block.until <= now;
        blocks.extract_if(is_old).map(|(_, block)| block).collect()
    }
}

/// Whether a commit is more than that.
pub(crate) fn is_more(request: &OmRequest) -> bool {
    let commit = request.commit_key_request.as_ref();
    commit.is_some_and(|commit| commit.create_key() || commit.reserve_block())
}

impl Service {
    /// A commit that also opens its key, or wants a block for the next.
    pub(crate) async fn commit_more(
        &self,
        context: &CallContext,
        client: [u8; 16],
        call: u64,
        mut request: Box<OmRequest>,
    ) -> Result<Bytes, RpcError> {
        let Some(commit) = request.commit_key_request.as_mut() else {
            return self.prepare_and_propose(context, client, call, request).await;
        };
        let creates = commit.create_key.take().unwrap_or(false);
        let reserves = commit.reserve_block.take().unwrap_or(false);
        let args = &commit.key_args;
        let take = || self.reserved.take(&context.user, args);
        let reserved = if creates { take() } else { None };
        if creates && reserved.is_none() {
            return Ok(refusal(&request, not_open()));
        }
        let (volume, bucket) = (args.volume_name.clone(), args.bucket_name.clone());
        let replication = args.r#type.and_then(|kind| {
            convert::replication(kind, args.factor, args.ec_replication_config.as_ref())
        });
        let replication = reserved.as_ref().map(|block| block.replication).or(replication);
        let next = async {
            match replication {
                Some(replication) if reserves => {
                    self.reserve(&context.user, volume, bucket, replication).await
                }
                _ => None,
            }
        };
        let write = async {
            match reserved {
                Some(block) => self.create_and_commit(context, client, call, request, block).await,
                None => self.prepare_and_propose(context, client, call, request).await,
            }
        };
        let (reply, next) = tokio::join!(write, next);
        let reply = reply?;
        match next {
            Some(block) if !is_refusal(&reply) => Ok(with_reserved(&reply, &block)),
            _ => Ok(reply),
        }
    }

    /// A block for the client's next key, encoded.
    async fn reserve(
        &self,
        user: &str,
        volume: String,
        bucket: String,
        replication: ReplicationConfig,
    ) -> Option<Vec<u8>> {
        if self.reserved.0.lock().len() >= BLOCKS_MAX {
            return None;
        }
        // Without one the client goes on as ever.
        let (mut location, pipeline) = self.blocks.take_ahead(replication).await?;
        if let Some(secured) = &self.security {
            secured.security.let_write(user, std::slice::from_mut(&mut location));
        }
        let block = with_field(&location.encode_to_vec(), PIPELINE, &pipeline.encoded);
        key::compact(&mut location);
        let (user, until) = (Arc::from(user), Instant::now() + PATIENCE);
        self.reserved.add(Reserved { location, replication, user, volume, bucket, until });
        Some(block)
    }

    async fn create_and_commit(
        &self,
        context: &CallContext,
        client: [u8; 16],
        call: u64,
        mut request: Box<OmRequest>,
        reserved: Reserved,
    ) -> Result<Bytes, RpcError> {
        let (user, principal, begun) = (&context.user, &context.principal, Instant::now());
        let create = match self.open_with(user, principal, &mut request, &reserved).await {
            Ok(create) => create,
            Err(error) => {
                self.reserved.give_back(reserved);
                return Ok(refusal(&request, error));
            }
        };
        if let (Some(commit), Some(created)) =
            (request.commit_key_request.as_mut(), &create.create_key_request)
        {
            close(commit, created);
        }
        request.layout_version.clone_from(&create.layout_version);
        let proposed = Instant::now();
        self.metrics.prepare.took(proposed - begun);
        let own_call = self.own_calls.fetch_add(1, Ordering::Relaxed);
        // Each gets its place in the log when it is first polled, and the first comes first.
        let (created, committed) = tokio::join!(
            biased;
            self.propose(self.own_client, own_call, create),
            self.propose(client, call, request),
        );
        self.metrics.submit.took(proposed.elapsed());
        let created = created?;
        if !is_refusal(&created) {
            return committed;
        }
        self.reserved.give_back(reserved);
        let refused =
            OmResponse::decode(created).map_err(|error| RpcError::io(error.to_string()))?;
        Ok(encode(&OmResponse { cmd_type: Type::CommitKey.into(), ..refused }))
    }

    /// The request that opens the key of a commit with a reserved block, ready for the log.
    async fn open_with(
        &self,
        user: &str,
        principal: &str,
        request: &mut OmRequest,
        reserved: &Reserved,
    ) -> Result<Box<OmRequest>, OmError> {
        let commit = request.commit_key_request.take();
        let mut key_args =
            commit.as_ref().map(|commit| commit.key_args.clone()).unwrap_or_default();
        key_args.key_locations.clear();
        let mut create = Box::new(request.clone());
        request.commit_key_request = commit;
        create.set_cmd_type(Type::CreateKey);
        create.create_key_request =
            Some(Box::new(CreateKeyRequest { key_args, ..CreateKeyRequest::default() }));
        self.prepare_with(user, principal, &mut create, Some(reserved)).await?;
        let args = create.create_key_request.as_ref().map(|create| &create.key_args);
        if args.is_none_or(|args| args.file_encryption_info.is_some()) {
            // What is written is not encrypted.
            return Err(not_open());
        }
        Ok(create)
    }

    /// Lets blocks that nobody came back with be cleaned up, as open keys.
    pub(crate) async fn give_up_reserved(self: Arc<Self>, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            for reserved in self.reserved.expired(Instant::now()) {
                if let Err(error) = self.give_up(&reserved).await {
                    tracing::debug!(%error, "a block that nobody used stays with its container");
                }
            }
        }
    }

    async fn give_up(&self, reserved: &Reserved) -> Result<(), OmError> {
        let id = reserved.location.block_id.container_block_id.local_id;
        let mut key_args = KeyArgs {
            volume_name: reserved.volume.clone(),
            bucket_name: reserved.bucket.clone(),
            key_name: format!(".unused-block-{id}"),
            data_size: Some(1),
            ..KeyArgs::default()
        };
        let (kind, factor, ec) = convert::replication_proto(reserved.replication);
        key_args.r#type = Some(kind.into());
        (key_args.factor, key_args.ec_replication_config) = (factor, ec);
        let commit = CommitKeyRequest { key_args, ..CommitKeyRequest::default() };
        let mut request = OmRequest {
            cmd_type: Type::CommitKey.into(),
            commit_key_request: Some(Box::new(commit)),
            ..OmRequest::default()
        };
        let create = self.open_with(&reserved.user, &reserved.user, &mut request, reserved).await?;
        let written = self.write_own(*create).await;
        let refused = |error: RpcError| OmError::new(Status::InternalError, error.to_string());
        written.map(drop).map_err(refused)
    }
}

/// Makes a commit one of the key that the other request opens.
fn close(commit: &mut CommitKeyRequest, created: &CreateKeyRequest) {
    commit.client_id = created.client_id.unwrap_or(0);
    let (args, of_created) = (&mut commit.key_args, &created.key_args);
    args.volume_name.clone_from(&of_created.volume_name);
    args.bucket_name.clone_from(&of_created.bucket_name);
    args.key_name.clone_from(&of_created.key_name);
    args.modification_time = of_created.modification_time;
    key::forget_places(args);
    // What was asked of the key that is replaced is asked when the new one is opened.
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

/// A reply with a block in it: fields of a message may come in pieces.
fn with_reserved(reply: &Bytes, block: &[u8]) -> Bytes {
    with_field(reply, COMMIT_KEY_RESPONSE, &with_field(&[], RESERVED_BLOCK, block)).into()
}

/// A message with another in a field, both encoded.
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
    use om_proto::CommitKeyResponse;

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

    #[test]
    fn a_block_is_used_once_and_by_him_who_got_it() {
        let blocks = ReservedBlocks::default();
        let now = Instant::now();
        let reserved = Reserved {
            location: location(7),
            replication: ReplicationConfig::parse("RATIS", "THREE").unwrap(),
            user: "ann".into(),
            volume: String::new(),
            bucket: String::new(),
            until: now + PATIENCE,
        };
        blocks.add(reserved.clone());
        let named = |local_id, length| KeyArgs {
            key_locations: vec![KeyLocation { length, ..location(local_id) }],
            ..KeyArgs::default()
        };
        assert!(blocks.take("bob", &named(7, 5)).is_none());
        assert!(blocks.take("ann", &named(8, 5)).is_none());
        assert!(blocks.take("ann", &named(7, 101)).is_none());
        assert!(blocks.take("ann", &KeyArgs::default()).is_none());
        assert!(blocks.take("ann", &named(7, 5)).is_some());
        assert!(blocks.take("ann", &named(7, 5)).is_none());
        blocks.add(reserved);
        assert!(blocks.expired(now).is_empty());
        assert_eq!(blocks.expired(now + PATIENCE).len(), 1);
    }
}
