//! Which calls a gateway in an Ozone Manager passes on: those that need the process with a file's data.
//!
//! It creates and closes an empty file itself. With the first block, the gateway in a datanode resumes the file, as after a
//! failover between gateways. A file that cannot be resumed is also created there.

use bytes::Bytes;
use hadoop_rpc::server::RpcError;

use super::{NamenodeCall, decode};
use crate::exception::{Class, Result};
use crate::forwarder::Writer;
use crate::proto::{
    AddBlockRequest, AdditionalNodeRequest, AppendRequest, Block, CompleteRequest, CreateRequest,
    FsyncRequest, Text, UpdateBlockRequest,
};

impl NamenodeCall<'_> {
    pub(super) async fn serve(&self, request: Bytes) -> std::result::Result<Bytes, RpcError> {
        let Some(forwarder) = &self.shared.forwarder else {
            return Ok(self.dispatch(self.method, request)?.await?);
        };
        if self.method == "renewLease" {
            let client: Text = decode(self.method, request.clone())?;
            forwarder.notify(
                self.writer(&client.text, 0),
                self.context,
                self.method,
                request.clone(),
            );
        }
        let writer = match self.remote_writer(&request)? {
            Some(writer) => writer,
            None => match self.dispatch(self.method, request.clone())?.await {
                Err(error) if error.class == Class::Unsupported && self.method == "create" => {
                    self.writer(&decode::<CreateRequest>(self.method, request.clone())?.client, 0)
                }
                reply => return Ok(reply?),
            },
        };
        if let Some(file) = self.shared.leases.find(&writer.holder, writer.file_id) {
            self.shared.leases.forget(&file);
        }
        Box::pin(forwarder.call(&writer, self.context, self.method, request)).await
    }

    fn writer(&self, client: &str, file_id: u64) -> Writer {
        Writer { holder: self.holder(client), file_id, excluded: Vec::new() }
    }

    /// The writer whose gateway must serve this call, if any.
    fn remote_writer(&self, request: &Bytes) -> Result<Option<Writer>> {
        let (method, request) = (self.method, request.clone());
        let of_block = |client: &str, block: &Block| {
            block.file(self.holder(client)).map(|file| self.writer(client, file.id))
        };
        let unless_here = |writer: Writer, has_data: bool| {
            let is_here =
                !has_data && self.shared.leases.find(&writer.holder, writer.file_id).is_some();
            (!is_here).then_some(writer)
        };
        Ok(match method {
            "append" => Some(self.writer(&decode::<AppendRequest>(method, request)?.client, 0)),
            "addBlock" => {
                let it: AddBlockRequest = decode(method, request)?;
                let excluded = it.excluded.iter().map(|node| node.id.uuid.clone()).collect();
                Some(Writer { excluded, ..self.writer(&it.client, it.file_id()) })
            }
            "updateBlockForPipeline" => {
                let it: UpdateBlockRequest = decode(method, request)?;
                Some(of_block(&it.client, &it.block)?)
            }
            "getAdditionalDatanode" => {
                let it: AdditionalNodeRequest = decode(method, request)?;
                Some(of_block(&it.client, &it.block)?)
            }
            "fsync" => {
                let it: FsyncRequest = decode(method, request)?;
                unless_here(self.writer(&it.client, it.file_id()), it.last_block_length() >= 0)
            }
            "complete" => {
                let it: CompleteRequest = decode(method, request)?;
                unless_here(self.writer(&it.client, it.file_id()), it.last.is_some())
            }
            _ => None,
        })
    }
}
