//! The I/O around the real write path of `om-core`.

use bytes::Bytes;
use hadoop_rpc::client::CallError;
use hdds_client::{Replicas, longest_replica};
use om_core::command::key::new_blocks::NewBlocks;
use om_core::command::{self, key::abort};
use om_core::leader::{self, Leader, Located, Needs, RetryKey, Sender, Write};
use om_core::quota::Amount;
use om_core::snapshots::open_files::{self, OpenFile, Query};
use om_core::{Failure, Namespace, Operation};
use om_proto::abort::Abort;
use om_proto::recovery::JobStep;
use om_proto::{OmRequest, OmResponse, Status, Type};
use prost::Message;

use super::om::{encode, leader_lost};
use super::{Cluster, Servers, located};
use crate::pause;

/// The leader, as it serves one write.
struct Serving<'a> {
    cluster: &'a Cluster,
    user: &'a str,
}

impl Leader for Serving<'_> {
    type Error = CallError;

    fn look<T>(&self, look: impl FnOnce(&Namespace<'_>) -> T) -> T {
        self.cluster.with_ns(look)
    }

    fn own_call(&self) -> RetryKey {
        (self.cluster.lock().new_client(), 0)
    }

    async fn repeated(&self, call: RetryKey) -> Option<Bytes> {
        self.cluster.lock().retry_cache.get(&call).cloned()
    }

    async fn abort(&self, request: &OmRequest, what: Abort) -> Result<Bytes, CallError> {
        let Abort::Key(id) = what else { unreachable!("no blocks are reserved here") };
        let plan = match self.look(|ns| abort::plan(ns, &id, self.user, Some(self.user))) {
            Ok(plan) => plan.unwrap_or_default(),
            Err(failure) => return Ok(leader::rejection(request, failure.into_error())),
        };
        let entry = OmRequest {
            cmd_type: Type::DeleteOpenKeys.into(),
            delete_open_keys_request: Some(Box::new(plan)),
            ..OmRequest::default()
        };
        let term = self.cluster.lock().om.last.term;
        Ok(encode(&self.cluster.propose(term, entry).await?))
    }

    async fn execute(&self, call: RetryKey, mut write: Write) -> Result<Bytes, CallError> {
        let term = self.cluster.lock().om.last.term;
        if let Err(failure) = self.prepare(&mut write).await {
            return Ok(leader::rejection(&write.request, failure.into_error()));
        }
        let response = encode(&self.cluster.propose(term, *write.request).await?);
        self.cluster.lock().retry_cache.insert(call, response.clone());
        Ok(response)
    }

    /// Returns the response unchanged, because in this simulation the logged blocks already have their pipelines.
    async fn locate_new_blocks(
        &self,
        _: NewBlocks,
        response: &Bytes,
    ) -> Result<Located, CallError> {
        Ok(Located::Response(response.clone()))
    }

    async fn locate_recovered(&self, response: Bytes) -> Bytes {
        let (mut response, servers) = (decode(response), self.cluster.lock());
        let blocks = command::blocks_under_recovery(&mut response);
        blocks.into_iter().for_each(|it| servers.blocks.locate(it));
        encode(&response)
    }
}

impl Serving<'_> {
    async fn prepare(&self, write: &mut Write) -> Result<(), Failure> {
        let lengths = self.cluster.lock().prepare(self.user, write)?;
        if let Some(query) = lengths {
            open_files::provide(&mut write.request, self.measure(&query).await?);
        }
        Ok(())
    }

    /// Asks the datanodes for the lengths of the open files that a request copies.
    async fn measure(&self, query: &Query) -> Result<Vec<OpenFile>, Failure> {
        let (mut files, datanodes) = (self.look(|ns| query.files(ns))?, self.cluster.datanodes());
        for block in files.iter_mut().filter_map(|file| file.growing.as_mut()) {
            self.cluster.lock().blocks.locate(block);
            let length = longest_replica(&datanodes, &located(block), Replicas::Majority).await;
            let missing = || Failure::new(Status::InternalError, "the block is missing");
            length
                .ok()
                .flatten()
                .ok_or_else(missing)?
                .extend(&mut block.length, &mut block.block_id);
        }
        Ok(files)
    }
}

impl Servers {
    /// Prepares a write as far as that needs no call to a datanode. Returns the query for the lengths of open files, if the write needs them.
    fn prepare(&mut self, user: &str, write: &mut Write) -> Result<Option<Query>, Failure> {
        // The ids of open keys derive from the time, so each write gets a millisecond of its own.
        self.skipped_ms += 1;
        let (Write { operation, request, .. }, term) = (write, self.om.last.term);
        let Needs { blocks, quota, lengths } =
            leader::prepare(operation, request, &self.ns(), &self.caller(user), term)?;
        for demand in quota {
            self.om.flush();
            demand.check(&self.ns(), Amount::default())?;
        }
        if let Some(wanted) = blocks {
            self.outages.check_space(&request.client_id)?;
            let blocks = (0..wanted.count).map(|_| self.allocate(wanted.replication));
            command::provide(request, blocks.collect());
        }
        Ok(lengths)
    }

    /// Returns a new, unique client id.
    pub(super) fn new_client(&mut self) -> [u8; 16] {
        self.clients += 1;
        self.clients.to_be_bytes()
    }
}

impl Cluster {
    /// Handles a write that is sent once.
    pub async fn write(&self, user: &str, request: OmRequest) -> Result<OmResponse, CallError> {
        let call = (self.lock().new_client(), 0);
        self.submit(user, (call, false), None, request).await
    }

    /// Handles an attempt of a call, which may be a retry.
    pub(super) async fn submit(
        &self,
        user: &str,
        (call, is_retry): (RetryKey, bool),
        step: Option<JobStep>,
        request: OmRequest,
    ) -> Result<OmResponse, CallError> {
        let (address, operation) = (String::new(), Operation::of_request(&request));
        let sender = Sender { user, address, call, is_retry, is_trusted_proxy: false, step };
        let serving = Serving { cluster: self, user };
        leader::submit(&serving, sender, operation, request.into()).await.map(decode)
    }

    /// Logs an entry, unless the leader of `term` is gone by then.
    pub async fn propose(&self, term: u64, request: OmRequest) -> Result<OmResponse, CallError> {
        pause::point().await;
        let mut servers = self.lock();
        if servers.om.last.term != term {
            return Err(leader_lost());
        }
        let reply = servers.om.append(request);
        if reply.status() == Status::InternalError {
            servers.internal_errors.push(format!("{:?}: {}", reply.cmd_type(), reply.message()));
        }
        Ok(reply)
    }
}

fn decode(response: Bytes) -> OmResponse {
    OmResponse::decode(response).expect("it was encoded here")
}
