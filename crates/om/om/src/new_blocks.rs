//! Adds the pipelines to a response that gives a writer blocks; see [`om_core::command::key::new_blocks`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::RpcError;
use om_core::command::key::new_blocks::NewBlocks;
use om_proto::{KeyLocation, OmRequest};

use crate::locations::Known;
use crate::parts::Service;

/// Pipelines with the ids of their containers.
pub(crate) type Pipelines = Vec<(i64, Arc<Known>)>;

pub(crate) enum Located {
    Response(Bytes),
    /// The response is that of an earlier attempt, and SCM no longer has these of its containers open.
    Unwritable(Vec<i64>),
}

impl Service {
    /// `pipelines` are those that this attempt of the call has allocated. SCM knows those of an earlier one.
    pub(crate) async fn locate_new_blocks(
        &self,
        blocks: NewBlocks,
        response: &Bytes,
        mut pipelines: Pipelines,
    ) -> Result<Located, RpcError> {
        let locate = |pipelines: &Pipelines| {
            let of = |id| pipelines.iter().find(|it| it.0 == id).map(|it| it.1.encoded.clone());
            let located = blocks.locate(response, &of);
            located.map_err(|error| RpcError::io(format!("failed to decode a response: {error}")))
        };
        let (mut located, mut unknown) = locate(&pipelines)?;
        if !unknown.is_empty() {
            pipelines.extend(Box::pin(self.locations.of_open(&unknown)).await);
            (located, unknown) = locate(&pipelines)?;
        }
        Ok(if unknown.is_empty() {
            Located::Response(located)
        } else {
            Located::Unwritable(unknown)
        })
    }
}

pub(crate) fn add_pipelines(blocks: &mut [KeyLocation], pipelines: &Pipelines) {
    for block in blocks {
        let container = block.block_id.container_block_id.container_id;
        let found = pipelines.iter().find(|it| it.0 == container);
        block.pipeline = found.map(|it| it.1.pipeline.clone());
    }
}

/// Makes an allocation that of a writer who has failed on a block, so that a lease recovery expects that block to be empty.
pub(crate) fn exclude(request: &mut OmRequest, containers: Vec<i64>) {
    if let Some(allocate) = &mut request.allocate_block_request {
        allocate.exclude_list.get_or_insert_default().container_ids.extend(containers);
    }
}
