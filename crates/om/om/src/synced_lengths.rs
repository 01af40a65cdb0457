//! Asks datanodes how long the last blocks of hsynced files are, for snapshots, readers and lease recovery.

#[cfg(test)]
mod model;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use futures_util::future::select_ok;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hdds_client::command::BlockCommands;
use hdds_client::{
    BlockError, BlockLength, BlockLocation, Datanodes, Node, Replicas, finalize_in_pipeline,
    inventory, longest_replica,
};
use hdds_proto::datanode::Result as Code;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::hdds::{ContainerInfoProto, LifeCycleState, PipelineState};
use hdds_types::BlockId;
use om_core::snapshots::open_files::{self, OpenFile, Query};
use om_core::{Failure, OmError};
use om_proto::{KeyLocation, OmRequest, RecoverLeaseResponse, Status, blocks};

use crate::locations::{Locations, set_members};
use crate::security::Security;
use crate::tables::Tables;

/// The number of files whose datanodes are asked at the same time.
pub(crate) const CONCURRENT_FILES: usize = 16;
/// How long a request waits for the length of one file.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the response to a lease recovery waits for the final lengths. After that, the client asks the datanodes itself.
const SETTLE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a reader waits for SCM before the datanodes of a closed container are asked too.
const SCM_WAIT: Duration = Duration::from_millis(500);
/// How much longer a reader waits for an SCM that does not respond at all. A failover takes less.
const SCM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a reader waits for further replicas once one is known to be complete.
const REPLICAS_WAIT: Duration = Duration::from_millis(200);

/// The clients that find the length of a block.
pub(crate) struct SyncedLengths {
    pub locations: Arc<Locations>,
    pub datanodes: Datanodes,
    /// Issues block tokens in a secure cluster.
    pub security: Option<Arc<Security>>,
}

impl SyncedLengths {
    /// Adds the lengths of the open files that a prepared request copies into or out of a snapshot.
    pub async fn provide(
        &self,
        tables: &Arc<Tables>,
        query: Query,
        request: &mut OmRequest,
    ) -> Result<(), OmError> {
        let verb = if matches!(query, Query::Restore(_)) { "restore" } else { "create" };
        let files = tables.plan(move |ns| Ok(query.files(ns))).await;
        let files =
            files.map_err(|error| OmError::new(Status::InternalError, error.to_string()))?;
        let measured = stream::iter(files.map_err(Failure::into_error)?).map(|mut file| async move {
            let Err(error) = within(MEASURE_TIMEOUT, self.measure(&mut file)).await else { return Ok(file) };
            let message = format!(
                "Failed to {verb} the snapshot: the synced length of the open file {} is unknown: {error:#}. Retry when its \
                 datanodes are reachable",
                file.name()
            );
            Err(OmError::new(Status::InternalError, message))
        });
        let files = measured.buffer_unordered(CONCURRENT_FILES).try_collect().await?;
        open_files::provide(request, files);
        Ok(())
    }

    /// Sets the length that a file has now. Its writer may continue.
    async fn measure(&self, file: &mut OpenFile) -> anyhow::Result<()> {
        let Some(block) = &mut file.growing else { return Ok(()) };
        let (container, location, _) = self.locate(block).await?;
        let needed = match container.state() {
            // For a suppressed container, an operator has accepted that the remaining replicas may be behind.
            LifeCycleState::Closed if container.suppressed() => Replicas::Reachable,
            LifeCycleState::Closed => Replicas::Any,
            // An hsync is acknowledged by a majority, so a minority may lack it.
            _ => Replicas::Majority,
        };
        let length = longest_replica(&self.datanodes, &location, needed).await?;
        extend(block, &location, length)
    }

    /// Locates a block whose length a client will take from any replica that responds. Fails if the responding replicas may be behind. The
    /// block gets the latest BCSID, so that a replica that is behind rejects the client's request.
    pub async fn guard(&self, block: &mut KeyLocation) -> anyhow::Result<()> {
        let state = self.locations.fill_complete(block).await?.state();
        let replicas = block.pipeline.as_ref().map_or(0, |it| it.members.len());
        // No length is taken from an erasure-coded block.
        let is_striped =
            block.pipeline.as_ref().is_some_and(|it| it.ec_replication_config.is_some());
        if state == LifeCycleState::Closed || replicas < 2 || is_striped {
            return Ok(());
        }
        let location = self.authorized(block).await;
        let length = longest_replica(&self.datanodes, &location, Replicas::Majority);
        let length = within(MEASURE_TIMEOUT, length).await.with_context(|| {
            let id = location.block.container.0;
            format!(
                "the hsynced length is unknown: most datanodes of container {id} do not respond"
            )
        })?;
        let bcsid = &mut block.block_id.block_commit_sequence_id;
        *bcsid = length.map(|it| it.bcsid).max(*bcsid);
        Ok(())
    }

    /// Like [`Self::guard`], but a failure only leaves the block without replicas: the caller may just want the file's status.
    pub async fn guard_reader(&self, block: &mut KeyLocation) {
        let by_scm = self.guard_by_scm(block.clone()).boxed();
        let by_datanodes =
            self.locations.final_bcsid(block).map(|bcsid| self.guard_closed(block, bcsid).boxed());
        let first = select_ok([by_scm].into_iter().chain(by_datanodes));
        match within(MEASURE_TIMEOUT, first).await.map(|(guarded, _)| guarded) {
            Ok(guarded) => *block = guarded,
            Err(error) => {
                tracing::debug!("withholding the location of an open file: {error:#}");
                block.pipeline.iter_mut().for_each(|it| set_members(it, Vec::new()));
            }
        }
    }

    /// Like [`Self::guard`], but fails soon if SCM is down.
    async fn guard_by_scm(&self, mut block: KeyLocation) -> anyhow::Result<KeyLocation> {
        let is_scm_up = async {
            tokio::time::sleep(SCM_WAIT).await;
            self.locations.scm_responds_within(SCM_TIMEOUT).await
        };
        tokio::select! {
            guarded = self.guard(&mut block) => guarded?,
            false = is_scm_up => bail!("SCM does not respond"),
        }
        Ok(block)
    }

    /// Guards the cached location of a container that was closed at `bcsid`, without SCM: the datanodes themselves report
    /// the state of their replicas. That does not work for a quasi-closed container, whose replicas prove nothing without
    /// their origins, which datanodes do not report.
    async fn guard_closed(&self, cached: &KeyLocation, bcsid: u64) -> anyhow::Result<KeyLocation> {
        tokio::time::sleep(SCM_WAIT).await;
        let mut block = cached.clone();
        let pipeline = block.pipeline.clone().unwrap_or_default();
        // No length is taken from an erasure-coded block.
        if pipeline.ec_replication_config.is_some() {
            return Ok(block);
        }
        let location = &self.authorized(&block).await;
        let asked = pipeline.members.into_iter().map(|member| async move {
            let node = Node::from_wire(&member)?;
            self.is_complete(&node, location, bcsid).await.then_some(member)
        });
        let mut found = FuturesUnordered::from_iter(asked).filter_map(std::future::ready);
        let mut complete = vec![found.next().await.context("no complete replica responds")?];
        complete
            .extend(found.take_until(tokio::time::sleep(REPLICAS_WAIT)).collect::<Vec<_>>().await);
        self.locations.set_complete(&mut block, bcsid, complete);
        Ok(block)
    }

    /// Whether a datanode confirms that its replica is closed and has reached `bcsid`.
    async fn is_complete(&self, node: &Node, location: &BlockLocation, bcsid: u64) -> bool {
        let (container, user) = (location.block.container, crate::users::process_user());
        let token = self.security.as_ref().and_then(|it| it.container_token(&user, container));
        let describe =
            inventory::read_container(container.0.cast_signed(), &node.uuid, token.as_deref());
        // No command returns a replica's BCSID. GetBlock rejects a higher one with UNKNOWN_BCSID, before it looks for the block.
        let commands = BlockCommands {
            block: BlockId { bcsid, ..location.block },
            replica_index: 0,
            node: node.uuid.clone(),
            token: location.token.clone(),
        };
        let (described, found) = tokio::join!(
            self.datanodes.send(node, describe),
            self.datanodes.send(node, commands.get_block())
        );
        let replica = described.ok().and_then(|it| it.read_container?.container_data);
        let has_reached = matches!(
            found,
            Ok(_) | Err(BlockError::Refused { code: Code::BcsidMismatch | Code::NoSuchBlock, .. })
        );
        has_reached && replica.is_some_and(|it| it.state() == State::Closed)
    }

    /// Finalizes a block on its datanodes and sets its final length. `replicas` is the required replica count.
    pub async fn finalize(&self, block: &mut KeyLocation, replicas: usize) -> anyhow::Result<()> {
        let (container, location, found) = self.locate(block).await?;
        let state = container.state();
        let length = if matches!(state, LifeCycleState::Open | LifeCycleState::Closing) {
            finalize_in_pipeline(&self.datanodes, &location).await?
        } else {
            // The replicas of a quasi-closed container may differ, and the missing one may be the longest.
            ensure!(
                state != LifeCycleState::QuasiClosed || found >= replicas,
                "container {} is QUASI_CLOSED and under-replicated",
                block.block_id.container_block_id.container_id
            );
            longest_replica(&self.datanodes, &location, Replicas::All).await?
        };
        extend(block, &location, length)
    }

    /// Finalizes the blocks of a recovery in both its visible and its open key, if the pipeline is open and responds. The OM does that
    /// because only the pipeline's leader can fence the writer, and the recovering client may be cut off from that datanode.
    pub async fn settle(&self, recovery: &mut RecoverLeaseResponse) {
        let (Some(visible), Some(open)) = (&mut recovery.key_info, &mut recovery.open_key_info)
        else {
            return;
        };
        let finalize = |mut block: KeyLocation| async move {
            let state = block.pipeline.as_ref().map(|it| it.state());
            ensure!(state == Some(PipelineState::PipelineOpen), "the pipeline is closed");
            let location = self.authorized(&block).await;
            let length = finalize_in_pipeline(&self.datanodes, &location).await?;
            let Some(length) = length else { return Ok(None) };
            length.extend(&mut block.length, &mut block.block_id);
            Ok(Some(block))
        };
        match within(SETTLE_TIMEOUT, blocks::written(visible, open, finalize)).await {
            Ok(written) if written.is_empty() => {}
            Ok(written) => {
                visible.set_latest_blocks(written.clone());
                open.set_latest_blocks(written);
            }
            Err(error) => tracing::debug!("leaving a block for the client to finalize: {error:#}"),
        }
    }

    /// A block's container, the block's location, and its number of replicas.
    async fn locate(
        &self,
        block: &mut KeyLocation,
    ) -> anyhow::Result<(ContainerInfoProto, BlockLocation, usize)> {
        let id = block.block_id.container_block_id.container_id;
        let container = self.locations.fill_complete(block).await?;
        let location = self.authorized(block).await;
        let found = block.pipeline.take().map_or(0, |it| it.members.len());
        ensure!(found > 0, "SCM has no location of container {id}");
        Ok((container, location, found))
    }

    /// The location of a block, with a token for this OM.
    async fn authorized(&self, block: &KeyLocation) -> BlockLocation {
        let mut block = block.clone();
        if let Some(security) = &self.security {
            security
                .let_write(&crate::users::process_user(), std::slice::from_mut(&mut block))
                .await;
        }
        let (token, pipeline) = (block.token.as_ref(), block.pipeline.as_ref());
        BlockLocation::from_wire(&block.block_id, 0, block.length, token, pipeline)
    }
}

async fn within<T, E: Into<anyhow::Error>>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T> {
    tokio::time::timeout(limit, work).await.context("timed out")?.map_err(Into::into)
}

fn extend(
    block: &mut KeyLocation,
    location: &BlockLocation,
    length: Option<BlockLength>,
) -> anyhow::Result<()> {
    let (bytes, reported) = (length.map_or(0, |length| length.bytes), block.length);
    ensure!(bytes >= reported, "block {} has {bytes} of {reported} synced bytes", location.block);
    if let Some(length) = length {
        length.extend(&mut block.length, &mut block.block_id);
    }
    Ok(())
}
