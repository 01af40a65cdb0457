//! Serves the queries of [`om_proto::inode`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::{Failure, Namespace, command};
use om_proto::OmRequest;
use om_proto::extended::{Extended, write_result};
use om_proto::inode::{Action, Query, Question};
use prost::Message;

use crate::parts::Service;
use crate::submit::encode;

/// Longer requests are not worth decoding twice.
const QUICK_BYTES_MAX: usize = 2048;

/// Whether an encoded request reads only the rows along its paths, so that its connection can serve it without a task.
pub(crate) fn is_quick(request: &Bytes) -> bool {
    let request = Some(request)
        .filter(|it| it.len() <= QUICK_BYTES_MAX)
        .and_then(|it| OmRequest::decode(it.clone()).ok());
    match request.as_ref().and_then(Extended::from_request) {
        Some(Extended::ReadInode(query)) => {
            !query.is_slow() && !matches!(query.question, Some(Question::List(_)))
        }
        Some(Extended::ChangeInode(change)) => match change.action {
            Some(Action::Delete(it)) => !it.is_recursive,
            Some(Action::Rename(it)) => !it.is_to_trash,
            _ => true,
        },
        _ => false,
    }
}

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
