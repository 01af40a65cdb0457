//! The methods on port 9860 that Java Ozone lacks: the transactions of the deleted block log, recovery, the location of archives,
//! and the acceptance of a clock jump.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use cluster_clock::ACCEPT_METHOD as ACCEPT_CLOCK;
use hadoop_rpc::server::{CallContext, Placement, Protocol, RpcError};
use hdds_client::addresses::ScmPort;
use hdds_client::scm::location::{METHOD, PENDING_DELETIONS};
use hdds_proto::archive;
use hdds_proto::container::{
    GetFailedDeletedBlocksTxnRequestProto, GetFailedDeletedBlocksTxnResponseProto,
};
use hdds_proto::hdds::DeletedBlocksTransactionInfo;
use hdds_proto::recovery::METHOD as RECOVERY;
use prost::Message;
use scm_core::Core;

use super::{Service, decode};
use crate::authorization;

/// A page ends with the transaction that reaches this many blocks.
const PAGE_BLOCKS_MAX: usize = 20_000;

/// Wraps the container location protocol, and adds Ozonide's methods.
pub struct WithOwnMethods(pub Arc<dyn Protocol>, pub Service);

#[async_trait]
impl Protocol for WithOwnMethods {
    fn version(&self) -> u64 {
        self.0.version()
    }

    fn methods(&self) -> &'static [&'static str] {
        &[METHOD, PENDING_DELETIONS, RECOVERY, archive::METHOD, ACCEPT_CLOCK]
    }

    fn placement(&self, method: &str, request: &Bytes) -> Placement {
        match method {
            PENDING_DELETIONS | RECOVERY | archive::METHOD | ACCEPT_CLOCK => Placement::Task,
            _ => self.0.placement(method, request),
        }
    }

    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let Self(location, service) = self;
        if method == RECOVERY {
            let response = super::recovery::serve(service, &context, decode(request)?).await?;
            return Ok(response.encode_to_vec().into());
        }
        if method == archive::METHOD {
            service.authorize(authorization::ARCHIVES, &context).await?;
            service.require_leader(ScmPort::Client).await?;
            let archive::Request { start } = decode(request)?;
            return Ok(service
                .shared
                .with(|core, now| core.locate_archives(start, now))
                .encode_to_vec()
                .into());
        }
        if method == ACCEPT_CLOCK {
            service.authorize(authorization::ACCEPT_CLOCK, &context).await?;
            let accepted = service.shared.clock().accept().await;
            return accepted.map(|()| Bytes::new()).map_err(|it| RpcError::io(format!("{it:#}")));
        }
        if method != PENDING_DELETIONS {
            return location.call(context, method, request).await;
        }
        service.authorize(authorization::PENDING_DELETIONS, &context).await?;
        service.require_leader(ScmPort::Client).await?;
        let request: GetFailedDeletedBlocksTxnRequestProto = decode(request)?;
        let after = request.start_tx_id().saturating_sub(1);
        let deleted_blocks_transactions = service.shared.read(|core| page(core, after));
        let response = GetFailedDeletedBlocksTxnResponseProto { deleted_blocks_transactions };
        Ok(response.encode_to_vec().into())
    }
}

fn page(core: &Core, after: i64) -> Vec<DeletedBlocksTransactionInfo> {
    let (mut page, mut blocks) = (Vec::new(), 0);
    for transaction in core.ledger.deleted.after(after) {
        page.push(DeletedBlocksTransactionInfo {
            tx_id: Some(transaction.tx_id),
            container_id: Some(transaction.container_id),
            local_id: transaction.local_id.clone(),
            count: None,
        });
        blocks += transaction.local_id.len().max(1);
        if blocks >= PAGE_BLOCKS_MAX {
            break;
        }
    }
    page
}
