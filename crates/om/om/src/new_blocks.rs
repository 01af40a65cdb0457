//! Adds the pipelines to a response that gives a writer blocks; see [`om_core::command::key::new_blocks`].

use std::sync::Arc;

use bytes::Bytes;
use hadoop_rpc::server::RpcError;
use invariant::invariant;
use om_core::command::key::new_blocks::NewBlocks;
use om_core::leader::Located;
use om_proto::gateways::{log_index, with_log_index};
use om_proto::{KeyLocation, OmResponse};

use crate::locations::Known;
use crate::parts::Service;
use crate::submit::encode;

/// Pipelines with the ids of their containers.
pub(crate) type Pipelines = Vec<(i64, Arc<Known>)>;

impl Service {
    /// Adds the pipelines to a response. `pipelines` are those that this attempt of the call has allocated; the pipelines of an earlier
    /// attempt are fetched from SCM.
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
        if unknown.is_empty() {
            return Ok(Located::Response(located));
        }
        Ok(with_writable_blocks(&located).map_or(Located::Unwritable(unknown), Located::Response))
    }
}

/// The response to a create with only the blocks that have a pipeline; `None` for another response.
///
/// The writer allocates the blocks that it lacks, and its commit frees the omitted ones. Opening a second key instead would leave the first
/// to expire: the first cannot be aborted, since another attempt of the call may have reached the client.
fn with_writable_blocks(located: &Bytes) -> Option<Bytes> {
    let mut response = OmResponse::decoded(located.clone()).ok()?;
    let key = match &mut response.create_key_response {
        Some(created) => &mut created.key_info,
        None => &mut response.create_file_response.as_mut()?.key_info,
    };
    key.as_mut()?.key_location_list.last_mut()?.key_locations.retain(|it| it.pipeline.is_some());
    let encoded = encode(&response);
    Some(match log_index(located) {
        Some(index) => with_log_index(&encoded, index),
        None => encoded,
    })
}

pub(crate) fn add_pipelines(blocks: &mut [KeyLocation], pipelines: &Pipelines) {
    for block in blocks {
        let container = block.block_id.container_block_id.container_id;
        let found = pipelines.iter().find(|it| it.0 == container);
        block.pipeline = found.map(|it| it.1.pipeline.clone());
    }
}

/// Checks that each new block has a pipeline. A block without one would be dropped from the response, or make its writer retry without end.
pub(crate) fn check_located(blocks: &[KeyLocation], pipelines: &Pipelines) {
    let is_located = |block: &KeyLocation| {
        pipelines.iter().any(|it| it.0 == block.block_id.container_block_id.container_id)
    };
    invariant!(blocks.iter().all(is_located), "each new block has a pipeline");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "has a pipeline")]
    fn a_new_block_without_a_pipeline_breaks_an_invariant() {
        check_located(&[KeyLocation::default()], &Vec::new());
    }
}
