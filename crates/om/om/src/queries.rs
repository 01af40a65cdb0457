//! Serves the extended reads that need nothing but the leader's tables.

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command::{self, Caller};
use om_core::{Failure, Namespace};
use om_proto::{OmRequest, extended};
use prost::Message;

use crate::parts::Service;
use crate::raft_handle::ReadLease;
use crate::submit::{encode, error_response};

impl Service {
    pub(crate) async fn query<T: Message>(
        &self,
        context: &CallContext,
        request: &OmRequest,
        read: impl FnOnce(&Namespace<'_>, &Caller<'_>) -> Result<T, Failure>,
    ) -> Result<Bytes, RpcError> {
        self.raft.check_leader()?;
        self.raft.await_readable(ReadLease::of(request)).await?;
        let cache = self.tables.current.open().ok_or_else(|| self.raft.installing())?;
        let (agreed, caller) = (self.tables.agreed(), self.access.sender(request, context));
        Ok(match read(&Namespace::new(&cache, &agreed), &caller) {
            Ok(result) => {
                let mut reply = command::reply_to(request);
                extended::write_result(&result, &mut reply);
                encode(&reply)
            }
            Err(failure) => error_response(request, failure.into_error()),
        })
    }
}
