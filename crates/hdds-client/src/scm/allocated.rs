//! Decodes the response to `AllocateScmBlock`. Hundreds of blocks share a few pipelines, which make
//! up most of the bytes, so each distinct pipeline is decoded only once.

use std::sync::Arc;

use bytes::Bytes;
use hdds_proto::block::{AllocateBlockResponse, Status};
use hdds_proto::hdds::{ContainerBlockId, Pipeline};
use prost::Message;

use super::ScmError;
use super::block::{check, missing};

/// The fields of `SCMBlockLocationResponse` that a block allocation needs.
#[derive(Clone, PartialEq, prost::Message)]
struct Reply {
    #[prost(string, optional, tag = "4")]
    message: Option<String>,
    #[prost(enumeration = "Status", required, tag = "5")]
    status: i32,
    #[prost(message, optional, tag = "11")]
    allocated: Option<Allocated>,
}

/// The block list of an `AllocateScmBlockResponseProto`, with pipelines left encoded.
#[derive(Clone, PartialEq, prost::Message)]
struct Allocated {
    #[prost(message, repeated, tag = "3")]
    blocks: Vec<Block>,
}

/// An `AllocateBlockResponse` whose pipeline is still encoded.
#[derive(Clone, PartialEq, prost::Message)]
struct Block {
    #[prost(message, optional, tag = "1")]
    id: Option<ContainerBlockId>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pipeline: Option<Bytes>,
}

/// A new block, which shares its pipeline with others.
pub type SharingBlock<P> = (Option<ContainerBlockId>, Option<Arc<P>>);

/// Decodes the allocated blocks from SCM's response.
///
/// # Errors
/// SCM rejected the request, or the response is malformed.
pub(super) fn blocks(reply: Bytes) -> Result<Vec<AllocateBlockResponse>, ScmError> {
    let blocks = sharing(reply, |pipeline| pipeline)?.into_iter();
    let own = |(container_block_id, pipeline): SharingBlock<Pipeline>| AllocateBlockResponse {
        container_block_id,
        pipeline: pipeline.map(Arc::unwrap_or_clone),
    };
    Ok(blocks.map(own).collect())
}

/// Decodes the allocated blocks, calling `convert` once per distinct pipeline and sharing the
/// result among its blocks.
pub(super) fn sharing<P>(
    reply: Bytes,
    convert: fn(Pipeline) -> P,
) -> Result<Vec<SharingBlock<P>>, ScmError> {
    let malformed = |error: prost::DecodeError| ScmError::Malformed(error.to_string());
    let reply = Reply::decode(reply).map_err(malformed)?;
    check(reply.status, reply.message.as_deref())?;
    let allocated = reply.allocated.ok_or_else(|| missing("allocateScmBlockResponse"))?;
    let mut known: Vec<(Bytes, Arc<P>)> = Vec::new();
    let mut decoded = |encoded: Bytes| match known.iter().find(|(bytes, _)| *bytes == encoded) {
        Some((_, pipeline)) => Ok(pipeline.clone()),
        None => {
            let pipeline = Arc::new(convert(Pipeline::decode(encoded.clone()).map_err(malformed)?));
            known.push((encoded, pipeline.clone()));
            Ok(pipeline)
        }
    };
    let block = |block: Block| {
        let pipeline = block.pipeline.map(&mut decoded).transpose()?;
        Ok((block.id, pipeline))
    };
    allocated.blocks.into_iter().map(block).collect()
}

#[cfg(test)]
mod tests {
    use hdds_proto::block::{AllocateScmBlockResponseProto, ScmBlockLocationResponse};

    use super::*;

    fn reply(blocks: Vec<AllocateBlockResponse>) -> ScmBlockLocationResponse {
        ScmBlockLocationResponse {
            status: Status::Ok.into(),
            allocate_scm_block_response: Some(Box::new(AllocateScmBlockResponseProto { blocks })),
            ..Default::default()
        }
    }

    #[test]
    fn blocks_are_those_of_the_whole_message() {
        let block = |local_id, leader: Option<&str>| AllocateBlockResponse {
            container_block_id: Some(ContainerBlockId { container_id: 3, local_id }),
            pipeline: leader
                .map(|leader| Pipeline { leader_id: Some(leader.into()), ..Default::default() }),
        };
        let sent =
            vec![block(1, Some("a")), block(2, Some("b")), block(3, Some("a")), block(4, None)];
        let bytes = Bytes::from(reply(sent.clone()).encode_to_vec());
        assert_eq!(blocks(bytes).unwrap(), sent);
    }

    #[test]
    fn rejections_and_torn_replies_are_errors() {
        let mut rejection = reply(Vec::new());
        rejection.status = Status::SafeModeException.into();
        rejection.message = Some("still".into());
        let error = blocks(rejection.encode_to_vec().into()).unwrap_err();
        assert!(error.is_safe_mode(), "{error}");
        let mut empty = reply(Vec::new());
        empty.allocate_scm_block_response = None;
        assert!(blocks(empty.encode_to_vec().into()).is_err());
        let block =
            AllocateBlockResponse { pipeline: Some(Pipeline::default()), ..Default::default() };
        let whole = Bytes::from(reply(vec![block]).encode_to_vec());
        assert!(blocks(whole.slice(..whole.len() - 1)).is_err());
    }
}
