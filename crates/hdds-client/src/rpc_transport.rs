//! A replacement for Hadoop RPC connections, for simulations and tests.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};

/// Carries the calls of one client to a server. Retries and failover remain the client's job.
pub trait RpcTransport: Send + Sync {
    /// Makes one attempt of a call, and returns the encoded response.
    fn call(
        &self,
        method: &'static str,
        id: CallId,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>>;
}
