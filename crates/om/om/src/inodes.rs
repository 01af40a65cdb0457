//! Serves the queries of [`om_proto::inode`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::{Failure, Namespace, command};
use om_proto::extended::{Extended, write_result};
use om_proto::inode::{Action, Change, Query, Question};
use om_proto::{OmRequest, fields, partial};
use ozone_daemon::tasks;
use prost::encoding::{decode_key, decode_varint};

use crate::parts::Service;
use crate::raft_handle::ReadLease;
use crate::submit::encode;

/// The size limit of a quick request. A longer request may name many paths.
const QUICK_BYTES_MAX: usize = 2048;

/// Decodes only the extension of an `OMRequest`. The rest is skipped, since it is large when decoded and has no type yet.
fn envelope(request: &[u8]) -> Option<Extended> {
    let mut field = &request[partial::find_field(request, fields::om_request::AGREED)?];
    decode_key(&mut field).and_then(|_| decode_varint(&mut field)).ok()?;
    Extended::decode(field)
}

/// Whether an encoded request reads only the rows along its paths, so that its connection can serve it without a task.
/// Most recursive deletions name a file, which `is_file` finds out.
pub(crate) fn is_quick(request: &[u8], is_file: impl FnOnce(&Change) -> bool) -> bool {
    let request = Some(request).filter(|it| it.len() <= QUICK_BYTES_MAX);
    match request.and_then(envelope) {
        Some(Extended::ReadInode(query)) => {
            !query.is_slow() && !matches!(query.question, Some(Question::List(_)))
        }
        Some(Extended::ChangeInode(change)) => match &change.action {
            Some(Action::Delete(it)) => !it.is_recursive || is_file(&change),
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
        self.raft.await_readable(ReadLease::of(&request)).await?;
        let (service, context) = (self.clone(), context.clone());
        let is_slow = query.is_slow();
        let answer = move || {
            let Service { tables, access, raft, .. } = &*service;
            let flushed =
                if query.needs_flush() { tables.buffer.write_for_usage() } else { Ok(()) };
            let cache = tables.current.open().ok_or_else(|| raft.installing())?;
            let (agreed, caller) = (tables.agreed(), access.sender(&request, &context));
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
        tasks::spawn_blocking(answer)
            .await
            .map_err(|error| RpcError::io(format!("failed to read an inode: {error}")))?
    }
}

#[cfg(test)]
mod tests {
    use om_proto::inode::{Delete, Empty};
    use prost::Message;

    use super::*;

    #[test]
    fn only_calls_about_many_rows_get_a_task() {
        let is_quick = |extended: Extended| {
            let request = OmRequest { cmd_type: 0, ..extended.into_request() }.encode_to_vec();
            is_quick(&request, |change| change.path == "file")
        };
        let query = |question| Extended::ReadInode(Query::new("v", "b", "k", question));
        let delete = |path, is_recursive| {
            let action = Action::Delete(Delete { is_recursive });
            Extended::ChangeInode(Change::new("v", "b", path, action))
        };
        assert!(is_quick(query(Question::Status(Empty {}))) && is_quick(delete("tree", false)));
        assert!(!is_quick(query(Question::List(String::new()))) && !is_quick(delete("tree", true)));
        assert!(is_quick(delete("file", true)));
    }
}
