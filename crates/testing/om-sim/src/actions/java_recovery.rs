//! A lease recovery as Java Ozone's client performs it. That client chooses the blocks to measure by comparing the block counts of the key and the open key.

use anyhow::{Context, Result};
use hdds_client::{Replicas, finalize_in_pipeline, longest_replica};
use om_proto::{CommitKeyRequest, KeyArgs, KeyLocation, OmRequest, RecoverLeaseRequest, Type};

use crate::cluster::located;
use crate::step::Path;
use crate::world::{BUCKET, VOLUME, World};

impl World {
    pub(super) async fn recover_as_java(&self, path: Path) -> Result<()> {
        let [volume_name, bucket_name, key_name] =
            [VOLUME, BUCKET, path].map(|it| Some(it.to_owned()));
        let body = RecoverLeaseRequest { volume_name, bucket_name, key_name, force: Some(true) };
        let request = OmRequest {
            cmd_type: Type::RecoverLease.into(),
            recover_lease_request: Some(body.into()),
            ..OmRequest::default()
        };
        let reply =
            self.owner.om().submit(request).await?.recover_lease_response.unwrap_or_default();
        let [mut blocks, open] = [reply.key_info, reply.open_key_info].map(|key| {
            key.and_then(|mut key| key.key_location_list.pop()).unwrap_or_default().key_locations
        });
        if let Some(mut last) = blocks.pop() {
            let (has_more, id) = (open.len() > blocks.len() + 1, last.block_id.container_block_id);
            let is_penultimate =
                open.iter().nth_back(1).is_some_and(|it| it.block_id.container_block_id == id);
            let added = match open.last().filter(|_| has_more) {
                Some(block) => self.finalized(block).await?,
                None => None,
            };
            anyhow::ensure!(
                !has_more || added.is_some() || is_penultimate,
                "a block was never written"
            );
            if is_penultimate || open.len() <= blocks.len() + 2 {
                last = self.finalized(&last).await?.context("the last block is missing")?;
            }
            blocks.extend([last].into_iter().chain(added));
        }
        let [volume_name, bucket_name, key_name] = [VOLUME, BUCKET, path].map(str::to_owned);
        let data_size = Some(blocks.iter().map(|block| block.length).sum());
        let key_args = KeyArgs {
            volume_name,
            bucket_name,
            key_name,
            data_size,
            key_locations: blocks,
            ..KeyArgs::default()
        };
        let body =
            CommitKeyRequest { key_args, recovery: Some(true), ..CommitKeyRequest::default() };
        let request = OmRequest {
            cmd_type: Type::CommitKey.into(),
            commit_key_request: Some(body.into()),
            ..OmRequest::default()
        };
        Ok(self.owner.om().submit(request).await.map(drop)?)
    }

    /// The block with its length on the datanodes; `None` if it was never written.
    async fn finalized(&self, block: &KeyLocation) -> Result<Option<KeyLocation>> {
        let (datanodes, location) = (self.cluster.datanodes(), located(block));
        let length = match finalize_in_pipeline(&datanodes, &location).await {
            Ok(length) => length,
            Err(_) => longest_replica(&datanodes, &location, Replicas::Reachable).await?,
        };
        Ok(length.map(|length| {
            let mut block = KeyLocation { length: 0, ..block.clone() };
            length.extend(&mut block.length, &mut block.block_id);
            block
        }))
    }
}
