//! Decodes the response to `CommitKey`. Most of it is the pipeline of the reserved block, and
//! pipelines repeat, so each is decoded once and cached.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use hdds_client::{BlockLocation, Pipeline};
use hdds_proto::hdds;
use om_proto::Status;
use om_proto::partial::CommitResponse;
use parking_lot::Mutex;
use prost::Message;

use crate::ClientError;
use crate::om::{decode, status_error};

/// The most decoded pipelines in the cache, which is cleared when it is full.
const PIPELINES_MAX: usize = 1024;

/// A decoder of `CommitKey` responses that caches pipelines by their encoded bytes.
#[derive(Default)]
pub(super) struct Answers(Mutex<HashMap<Bytes, Arc<Pipeline>>>);

impl Answers {
    /// Decodes a response into the key's version id and the block reserved for the next key.
    pub fn read(
        &self,
        answer: Bytes,
    ) -> Result<(Option<String>, Option<BlockLocation>), ClientError> {
        let CommitResponse { message, status, committed, .. } = decode(answer)?;
        if status != i32::from(Status::Ok) {
            return Err(status_error(status, message));
        }
        let block = committed.reserved.and_then(|block| {
            let bare =
                BlockLocation::from_wire(&block.id, 0, block.length, block.token.as_ref(), None);
            Some(BlockLocation { pipeline: Some(self.pipeline(&block.pipeline)?), ..bare })
        });
        Ok((committed.version_id, block))
    }

    fn pipeline(&self, encoded: &[u8]) -> Option<Arc<Pipeline>> {
        let mut known = self.0.lock();
        if let Some(pipeline) = known.get(encoded) {
            return Some(Arc::clone(pipeline));
        }
        let pipeline = Arc::new(Pipeline::from_wire(&hdds::Pipeline::decode(encoded).ok()?)?);
        if known.len() >= PIPELINES_MAX {
            known.clear();
        }
        known.insert(Bytes::copy_from_slice(encoded), Arc::clone(&pipeline));
        Some(pipeline)
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::common::TokenProto;
    use om_proto::{CommitKeyResponse, KeyLocation, OmResponse};

    use super::*;

    #[test]
    fn an_answer_says_what_the_whole_message_says() {
        let answers = Answers::default();
        for leader in ["one", "one", "another"] {
            let id = hdds::PipelineId { id: Some("0".repeat(32)), ..Default::default() };
            let pipeline =
                Some(hdds::Pipeline { id, leader_id: Some(leader.into()), ..Default::default() });
            let mut block = KeyLocation {
                length: 9,
                pipeline,
                token: Some(TokenProto::default()),
                ..Default::default()
            };
            block.block_id.container_block_id.local_id = 7;
            let expected = (Some("v".to_owned()), Some(super::super::location(&block)));
            let committed =
                CommitKeyResponse { version_id: Some("v".into()), reserved_block: Some(block) };
            let answer =
                OmResponse { commit_key_response: Some(committed.into()), ..Default::default() };
            assert_eq!(answers.read(answer.encode_to_vec().into()).unwrap(), expected);
        }
        let rejected = OmResponse { status: Status::KeyNotFound.into(), ..Default::default() };
        let error = answers.read(rejected.encode_to_vec().into()).unwrap_err();
        assert_eq!(error.status(), Some(Status::KeyNotFound));
    }
}
