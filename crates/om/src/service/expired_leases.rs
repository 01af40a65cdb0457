//! Closes hsynced files whose lease has passed the hard limit, with all data that was synced.
//!
//! The length of the last block comes from the datanodes. A file stays open for as long as that is uncertain.

use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use futures_util::{StreamExt, stream};
use hdds_client::scm::ScmClient;
use hdds_client::{BlockLocation, Datanodes, Replicas, finalize_in_pipeline, longest_replica};
use hdds_proto::hdds::LifeCycleState;
use om_core::lease::{self, ExpiredLease};
use om_core::replication;
use om_proto::{KeyLocation, OmRequest, Type};

use super::{Context, Stopped};
use crate::security::AccessControl;

/// Files whose datanodes are asked at the same time.
const CONCURRENT_FILES: usize = 16;

/// The clients that lease recovery needs to find the length of a file's last block.
pub(crate) struct LeaseRecovery {
    pub scm: ScmClient,
    pub datanodes: Datanodes,
    pub access: Arc<AccessControl>,
}

/// Closes up to `limit` files whose writers have been silent since `before` (ms since 1970); returns how many.
pub(super) async fn close(
    context: &Context,
    leases: &LeaseRecovery,
    before: u64,
    limit: usize,
) -> Result<usize, Stopped> {
    let files = context.tables.plan(move |ns| lease::expired(ns, before, limit)).await?;
    let closed = stream::iter(files).map(|file| async move {
        let key = &file.visible;
        let key = format!("/{}/{}/{}", key.volume_name, key.bucket_name, key.key_name);
        let closed = close_file(context, leases, file).await;
        if let Err(error) = &closed {
            tracing::warn!(key, "failed to close a file whose lease expired: {error:#}");
        }
        usize::from(closed.is_ok())
    });
    Ok(closed.buffer_unordered(CONCURRENT_FILES).collect::<Vec<_>>().await.into_iter().sum())
}

async fn close_file(
    context: &Context,
    leases: &LeaseRecovery,
    file: ExpiredLease,
) -> anyhow::Result<()> {
    let mut last = file.last_block().cloned();
    if let Some(block) = &mut last {
        let replicas = replication::of_stored(&file.visible).required_nodes();
        finalize(leases, block, replicas).await?;
    }
    let request = OmRequest {
        cmd_type: Type::CommitKey.into(),
        commit_key_request: Some(Box::new(file.commit(last))),
        ..OmRequest::default()
    };
    Ok(context.raft.must_write(request).await?)
}

/// Finalizes a block on its datanodes and sets its final length. `replicas` is the required replica
/// count.
async fn finalize(
    leases: &LeaseRecovery,
    block: &mut KeyLocation,
    replicas: usize,
) -> anyhow::Result<()> {
    let id = block.block_id.container_block_id.container_id;
    let container = hdds_types::ContainerId(id.cast_unsigned());
    let found = leases.scm.get_existing_containers_with_pipeline([container]).await?;
    let found = found.into_iter().find(|found| !found.pipeline.members.is_empty());
    let found = found.with_context(|| format!("SCM has no location of container {id}"))?;
    leases.access.let_write(&crate::users::process_user(), std::slice::from_mut(block));
    let (token, pipeline) = (block.token.as_ref(), Some(&found.pipeline));
    let location = BlockLocation::from_wire(&block.block_id, 0, block.length, token, pipeline);
    let datanodes = &leases.datanodes;
    let length = match found.container_info.state() {
        LifeCycleState::Open | LifeCycleState::Closing => {
            finalize_in_pipeline(datanodes, &location).await?
        }
        // The replicas of a quasi-closed container may differ, and the missing one may be the
        // longest.
        LifeCycleState::QuasiClosed if found.pipeline.members.len() < replicas => {
            bail!("container {id} is QUASI_CLOSED and under-replicated")
        }
        _ => longest_replica(datanodes, &location, Replicas::All).await?,
    };
    let bytes = length.map_or(0, |length| length.bytes);
    let reported = block.length;
    ensure!(bytes >= reported, "block {} has {bytes} of {reported} synced bytes", location.block);
    if let Some(length) = length {
        length.extend(&mut block.length, &mut block.block_id);
    }
    Ok(())
}
