//! The blocks that a response gives to a writer. From [`FeatureLevel::INTEGRITY`](crate::FeatureLevel::INTEGRITY) on, neither the log
//! nor the retry cache has their pipelines, which are most of their size. The leader adds them to the encoded response.

use bytes::Bytes;
use om_proto::Type;
use om_proto::fields::key_info::KEY_LOCATION_LIST;
use om_proto::fields::key_location::PIPELINE;
use om_proto::fields::key_location_list::KEY_LOCATIONS;
use om_proto::fields::om_response::{
    ALLOCATE_BLOCK_RESPONSE, CREATE_FILE_RESPONSE, CREATE_KEY_RESPONSE,
};
use om_proto::fields::{allocate_block_response, create_file_response, create_key_response};
use ozone_db::CodecError;

use super::list::put_bytes;
use crate::command::file::fields::Fields;
use crate::command::file::page::{Pipelines, container_of};

/// Where the response to one type of request has its new blocks, as field numbers.
#[derive(Clone, Copy, Debug)]
pub struct NewBlocks(&'static [u32]);

impl NewBlocks {
    /// `None` if such a request allocates no blocks.
    pub fn of(kind: Type) -> Option<Self> {
        Some(Self(match kind {
            Type::CreateKey => &[
                CREATE_KEY_RESPONSE,
                create_key_response::KEY_INFO,
                KEY_LOCATION_LIST,
                KEY_LOCATIONS,
            ],
            Type::CreateFile => &[
                CREATE_FILE_RESPONSE,
                create_file_response::KEY_INFO,
                KEY_LOCATION_LIST,
                KEY_LOCATIONS,
            ],
            Type::AllocateBlock => {
                &[ALLOCATE_BLOCK_RESPONSE, allocate_block_response::KEY_LOCATION]
            }
            _ => return None,
        }))
    }

    /// Adds to each new block without a pipeline the pipeline of its container. Also returns the containers that `pipelines` does not know.
    ///
    /// # Errors
    /// The response is malformed.
    pub fn locate(
        self,
        response: &Bytes,
        pipelines: Pipelines<'_>,
    ) -> Result<(Bytes, Vec<i64>), CodecError> {
        let mut unknown = Vec::new();
        let located = locate(response, self.0, pipelines, &mut unknown)?;
        Ok((located.map_or_else(|| response.clone(), Bytes::from), unknown))
    }
}

/// Returns `message` with pipelines added to the blocks at `path`; `None` if nothing changes. Of several block lists, only the last is new.
fn locate(
    message: &[u8],
    path: &[u32],
    pipelines: Pipelines<'_>,
    unknown: &mut Vec<i64>,
) -> Result<Option<Vec<u8>>, CodecError> {
    let Some((number, below)) = path.split_first() else {
        return locate_block(message, pipelines, unknown);
    };
    let (mut fields, mut located, mut copied) = (Fields::of(message), Vec::new(), 0);
    while let Some(field) = fields.next() {
        let field = field?;
        if field.number != *number
            || *number == KEY_LOCATION_LIST && has_field(fields.rest(), KEY_LOCATION_LIST)
        {
            continue;
        }
        if let Some(inner) = locate(field.bytes()?, below, pipelines, unknown)? {
            let end = message.len() - fields.rest().len();
            located.reserve(message.len() - copied + inner.len());
            located.extend_from_slice(&message[copied..end - field.whole.len()]);
            put_bytes(&mut located, *number, &inner);
            copied = end;
        }
    }
    Ok((copied > 0).then(|| {
        located.extend_from_slice(&message[copied..]);
        located
    }))
}

fn locate_block(
    block: &[u8],
    pipelines: Pipelines<'_>,
    unknown: &mut Vec<i64>,
) -> Result<Option<Vec<u8>>, CodecError> {
    if has_field(block, PIPELINE) {
        return Ok(None);
    }
    let container = container_of(block)?;
    let Some(pipeline) = pipelines(container) else {
        unknown.push(container);
        return Ok(None);
    };
    let mut located = Vec::with_capacity(block.len() + pipeline.len() + 4);
    located.extend_from_slice(block);
    put_bytes(&mut located, PIPELINE, &pipeline);
    Ok(Some(located))
}

fn has_field(message: &[u8], number: u32) -> bool {
    Fields::of(message).flatten().any(|field| field.number == number)
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::Pipeline;
    use om_proto::{
        AllocateBlockResponse, CreateFileResponse, CreateKeyResponse, KeyInfo, KeyLocation,
        OmResponse,
    };
    use prost::Message;

    use super::*;
    use crate::rows::key::location_list;

    const UNKNOWN: i64 = 9;

    fn pipeline(leader: i64) -> Pipeline {
        Pipeline { leader_id: Some(leader.to_string().repeat(200)), ..Pipeline::default() }
    }

    fn block(container: i64, leader: Option<i64>) -> KeyLocation {
        let mut block = KeyLocation { pipeline: leader.map(pipeline), ..KeyLocation::default() };
        block.block_id.container_block_id.container_id = container;
        block
    }

    /// A response with these new blocks, for a key that has an earlier version in container 1.
    fn response(kind: Type, mut blocks: Vec<KeyLocation>) -> OmResponse {
        let mut response =
            OmResponse { leader_om_node_id: Some("om1".into()), ..Default::default() };
        if kind == Type::AllocateBlock {
            response.allocate_block_response =
                Some(AllocateBlockResponse { key_location: blocks.pop() }.into());
            return response;
        }
        let lists = vec![location_list(0, vec![block(1, None)]), location_list(1, blocks)];
        let key_info = Some(KeyInfo { key_location_list: lists, ..KeyInfo::default() });
        if kind == Type::CreateKey {
            response.create_key_response =
                Some(CreateKeyResponse { key_info, id: Some(5), ..Default::default() }.into());
        } else {
            response.create_file_response =
                Some(CreateFileResponse { key_info, id: Some(5), open_version: None }.into());
        }
        response
    }

    fn located(kind: Type, response: &OmResponse) -> (OmResponse, Vec<i64>) {
        let known = |id| (id != UNKNOWN).then(|| pipeline(id).encode_to_vec().into());
        let blocks = NewBlocks::of(kind).unwrap();
        let (bytes, unknown) = blocks.locate(&response.encode_to_vec().into(), &known).unwrap();
        (OmResponse::decode(bytes).unwrap(), unknown)
    }

    #[test]
    fn only_new_blocks_without_a_pipeline_get_that_of_their_container() {
        for kind in [Type::CreateKey, Type::CreateFile, Type::AllocateBlock] {
            let before = response(kind, vec![block(1, None), block(2, Some(7)), block(3, None)]);
            let after =
                response(kind, vec![block(1, Some(1)), block(2, Some(7)), block(3, Some(3))]);
            assert_eq!(located(kind, &before), (after, vec![]));
            let unknown = response(kind, vec![block(UNKNOWN, None)]);
            assert_eq!(located(kind, &unknown), (unknown, vec![UNKNOWN]));
            assert_eq!(located(kind, &OmResponse::default()), (OmResponse::default(), vec![]));
        }
    }
}
