//! Serves the reads of [`om_proto::usage`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::container::DatanodeUsageInfoRequestProto;
use om_core::error::Failure;
use om_core::{Namespace, command};
use om_proto::OmRequest;
use om_proto::extended::Extended;
use om_proto::usage::{Capacity, Response};
use ozone_daemon::tasks;

use crate::parts::Service;
use crate::raft_handle::ReadLease;
use crate::submit::{encode, error_response};

/// How long a client waits for the capacity while SCM is unreachable.
const SCM_TIMEOUT: Duration = Duration::from_secs(5);

impl Service {
    pub(crate) async fn read_usage(
        self: &Arc<Self>,
        context: &CallContext,
        request: Box<OmRequest>,
        query: Extended,
    ) -> Result<Bytes, RpcError> {
        self.raft.check_leader()?;
        if matches!(query, Extended::Capacity(_)) {
            let mut response = Response::default();
            response.capacity = self.capacity().await;
            return Ok(reply(&request, Ok(response)));
        }
        self.raft.await_readable(ReadLease::of(&request)).await?;
        let (service, context) = (self.clone(), context.clone());
        let answered = tasks::spawn_blocking(move || {
            let Service { tables, access, raft, .. } = &*service;
            // Flush first, because usage totals cover only flushed rows.
            let flushed = tables.buffer.write_for_usage();
            let cache = tables.current.open().ok_or_else(|| raft.installing())?;
            let (agreed, caller) = (tables.agreed(), access.sender(&request, &context));
            let read = |()| om_core::usage::read(&query, &Namespace::new(&cache, &agreed), &caller);
            Ok(reply(&request, flushed.map_err(Failure::Store).and_then(read)))
        });
        answered
            .await
            .map_err(|error| RpcError::io(format!("failed to read the usage: {error}")))?
    }

    /// The sum over the healthy datanodes, if SCM reports it to this Ozone Manager.
    async fn capacity(&self) -> Option<Capacity> {
        let all = DatanodeUsageInfoRequestProto {
            most_used: Some(true),
            count: Some(i32::MAX.unsigned_abs()),
            ..DatanodeUsageInfoRequestProto::default()
        };
        let asked = tokio::time::timeout(SCM_TIMEOUT, self.scm.datanode_usage(all)).await.ok()?;
        let nodes = asked
            .inspect_err(|error| tracing::debug!(%error, "failed to get the capacity"))
            .ok()?;
        let mut sum = Capacity::default();
        for node in nodes.info {
            sum.bytes += node.capacity().max(0).cast_unsigned();
            sum.used_bytes += node.used().max(0).cast_unsigned();
            sum.remaining_bytes += node.remaining().max(0).cast_unsigned();
        }
        Some(sum)
    }
}

fn reply(request: &OmRequest, response: Result<Response, Failure>) -> Bytes {
    match response {
        Ok(response) => {
            let mut reply = command::reply_to(request);
            response.write_to(&mut reply);
            encode(&reply)
        }
        Err(failure) => error_response(request, failure.into_error()),
    }
}
