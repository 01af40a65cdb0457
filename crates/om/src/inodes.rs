//! Serves the queries of [`om_proto::inode`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::{Failure, Namespace, command};
use om_proto::OmRequest;
use om_proto::extended::write_result;
use om_proto::inode::Query;

use crate::parts::Service;
use crate::submit::encode;

impl Service {
    pub(crate) async fn read_inode(
        self: &Arc<Self>,
        context: &CallContext,
        request: Box<OmRequest>,
        query: Query,
    ) -> Result<Bytes, RpcError> {
        self.raft.check_leader()?;
        if !self.raft.server.can_read_locally(self.raft.group) {
            self.raft.read_barrier().await?;
        }
        let (service, user, principal) =
            (self.clone(), context.user.clone(), context.principal.clone());
        let is_slow = query.is_slow();
        let answer = move || {
            let Service { tables, access, raft, .. } = &*service;
            let flushed =
                if query.needs_flush() { tables.buffer.write_for_usage() } else { Ok(()) };
            let cache = tables.current.open().ok_or_else(|| raft.installing())?;
            let (agreed, caller) = (tables.agreed(), access.sender(&request, &user, &principal));
            let mut reply = command::reply_to(&request);
            match flushed.map_err(Failure::Store).and_then(|()| {
                command::inode::read(&query, &Namespace::new(&cache, &agreed), &caller)
            }) {
                Ok(result) => write_result(&result, &mut reply),
                Err(failure) => command::set_error(&mut reply, failure.into_error()),
            }
            Ok(encode(&reply))
        };
        if !is_slow {
            return answer();
        }
        tokio::task::spawn_blocking(answer)
            .await
            .map_err(|error| RpcError::io(format!("failed to read an inode: {error}")))?
    }
}
