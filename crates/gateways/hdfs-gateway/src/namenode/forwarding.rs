//! Decides which calls a gateway in an Ozone Manager forwards, and where to. These are the calls that need the process with a file's data.
//!
//! The gateway in the Ozone Manager opens a file itself, and closes one that got no data. With the first block, a gateway in a datanode
//! resumes the file, as after a failover between gateways. The lease records that gateway, so any later leader finds it.

use bytes::Bytes;
use hadoop_rpc::server::RpcError;

use super::{NamenodeCall, decode};
use crate::exception::Result;
use crate::forwarder::Route;
use crate::open_file::FileRef;
use crate::proto::{
    AddBlockRequest, AdditionalNodeRequest, CompleteRequest, FsyncRequest, UpdateBlockRequest,
};

/// What a call does with an open file.
enum Purpose {
    /// The call continues the file. The list has the UUIDs of the ports that the client has failed to reach.
    Data(Vec<String>),
    /// The call recovers from a failed pipeline.
    Recovery,
    /// The call shows that the client has written nothing, or it needs none of the file's data.
    NoData,
}

impl NamenodeCall<'_> {
    pub(super) async fn serve(&self, request: Bytes) -> std::result::Result<Bytes, RpcError> {
        if let Some(forwarder) = &self.shared.forwarder
            && let Some(route) = self.route(request.clone()).await?
        {
            return Box::pin(forwarder.call(&route, self.context, self.method, request)).await;
        }
        Ok(self.dispatch(self.method, request)?.await?)
    }

    /// Returns where to forward the call, or `None` if it is served here.
    async fn route(&self, request: Bytes) -> Result<Option<Route>> {
        let Some((file, purpose)) = self.open_file_of(request).await? else { return Ok(None) };
        let mut route = Route { client: file.holder.client.clone(), ..Route::default() };
        if let Some(opened_here) = self.shared.leases.find(&file.holder, file.id) {
            if matches!(purpose, Purpose::NoData) {
                return Ok(None);
            }
            self.shared.leases.forget(&opened_here);
        }
        if let Some(last_seen) = &file.leased
            && let Some(writer) = Box::pin(self.namespace.writer_of(last_seen, file.id)).await?
        {
            route.gateway = writer.gateway;
            route.is_bound = writer.is_bound && !matches!(purpose, Purpose::Recovery);
        }
        if let Purpose::Data(excluded) = purpose {
            route.excluded = excluded;
        }
        Ok(Some(route))
    }

    async fn open_file_of(&self, request: Bytes) -> Result<Option<(FileRef, Purpose)>> {
        let method = self.method;
        let data_if = |has_data| if has_data { Purpose::Data(Vec::new()) } else { Purpose::NoData };
        let (client, path, id, purpose) = match method {
            "addBlock" => {
                let it: AddBlockRequest = decode(method, request)?;
                let excluded = it.excluded.into_iter().map(|node| node.id.uuid).collect();
                (it.client, it.path, it.file_id, Purpose::Data(excluded))
            }
            "fsync" => {
                let it: FsyncRequest = decode(method, request)?;
                let purpose = data_if(it.last_block_length() >= 0);
                (it.client, it.path, it.file_id, purpose)
            }
            "complete" => {
                let it: CompleteRequest = decode(method, request)?;
                (it.client, it.path, it.file_id, data_if(it.last.is_some()))
            }
            "updateBlockForPipeline" => {
                let it: UpdateBlockRequest = decode(method, request)?;
                return Ok(Some((it.block.file(self.holder(&it.client))?, Purpose::Recovery)));
            }
            "getAdditionalDatanode" => {
                let it: AdditionalNodeRequest = decode(method, request)?;
                return Ok(Some((it.block.file(self.holder(&it.client))?, Purpose::Recovery)));
            }
            _ => return Ok(None),
        };
        Ok(Some((Box::pin(self.file_ref(&client, &path, id.unwrap_or(0))).await?, purpose)))
    }
}
