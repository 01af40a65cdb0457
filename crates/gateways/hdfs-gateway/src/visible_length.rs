//! The one call of a DataNode's `ClientDatanodeProtocol` that readers need.
//!
//! The Go client asks for the length of the last block of every open file, although that block is marked as complete. It sends the block as
//! it was located, whose length covers all data that were synced then, so the reply repeats that length.

use async_trait::async_trait;
use bytes::Bytes;
use hadoop_rpc::server::{CallContext, Protocol, RpcError};
use prost::Message;

use crate::proto::{Number, VisibleLengthRequest};

pub const PROTOCOL: &str = "org.apache.hadoop.hdfs.protocol.ClientDatanodeProtocol";

pub struct VisibleLength;

#[async_trait]
impl Protocol for VisibleLength {
    fn methods(&self) -> &'static [&'static str] {
        &["getReplicaVisibleLength"]
    }

    async fn call(&self, _: CallContext, method: &str, request: Bytes) -> Result<Bytes, RpcError> {
        let request = VisibleLengthRequest::decode(request)
            .map_err(|error| RpcError::io(format!("Malformed {method} request: {error}")))?;
        Ok(Number { value: request.block.length() }.encode_to_vec().into())
    }
}
