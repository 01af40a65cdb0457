//! Implements [`Blocks`] on a cluster's SCM and datanodes.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use compile_once::compile_once;
use futures_util::{StreamExt, stream};
use hdds_client::archive::{Container, Contents, Locations, Mark, MarkedBlock};
use hdds_client::block::sync_block;
use hdds_client::scm::{ScmBlockClient, ScmClient};
use hdds_client::{
    BlockLocation, BlockReader, BlockWriter, Datanodes, Exclude, ExcludeList, Pipeline, WatchLevel,
};
use hdds_proto::block::delete_scm_block_result::Result as Deletion;
use hdds_proto::block::{AllocateScmBlockRequestProto, KeyBlocks};
use hdds_proto::recovery::{self, Command, Describe, Description};
use hdds_proto::{convert, hdds};
use hdds_types::{BlockId, ContainerId, LocalId, PipelineId, ReplicationConfig, archive};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::blocks::{Blocks, Listing, NewBlock, Stored, Unsupported};
use crate::format::{BlockRef, Extent};

const CHUNK_BYTES: usize = 1 << 20;
/// An append fails if a request is not acknowledged within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an append waits for the third replica.
const LAST_REPLICA_WAIT: Duration = Duration::from_millis(200);
/// How long an allocation waits for SCM before it uses the spare block. Other calls to SCM wait for [`SCM_TIMEOUT`].
const SPARE_AFTER: Duration = Duration::from_millis(600);
const SCM_TIMEOUT: Duration = Duration::from_secs(15);
/// For how long a container or pipeline is avoided after a failed append.
const EXCLUSION: Duration = Duration::from_secs(120);
const CONTAINERS_AT_ONCE: usize = 64;
/// The maximum number of blocks or containers in one request to SCM.
const BATCH: usize = 2_000;

/// Issues the tokens of a secure cluster, for the user [`archive::OWNER_SUFFIX`].
pub trait Tokens: Send + Sync {
    /// Returns a token to read and write a block.
    fn for_block(&self, block: BlockId) -> Option<String>;
    /// Returns a token to list a container.
    fn for_container(&self, container: ContainerId) -> Option<String>;
}

/// The clients and settings with which an archive is accessed.
#[derive(Clone)]
pub struct HddsSettings {
    /// The id of the OM service.
    pub service: String,
    /// The replication config of new blocks. It must be RATIS.
    pub replication: ReplicationConfig,
    /// The client for SCM's client port.
    pub scm: ScmClient,
    /// The client for SCM's block port.
    pub scm_blocks: ScmBlockClient,
    /// The connections to the datanodes.
    pub datanodes: Datanodes,
    /// The issuer of tokens; `None` unless the cluster is secure.
    pub tokens: Option<Arc<dyn Tokens>>,
    /// Returns the encoded [`recovery::Sender`] of a deletion.
    pub sender: Arc<dyn Fn() -> anyhow::Result<Vec<u8>> + Send + Sync>,
    /// Whether to list also in safe mode, and to ask all datanodes for replicas that SCM does not know yet. A restore sets this.
    pub is_thorough: bool,
}

/// The blocks of one service's archive. Clones share their state.
#[derive(Clone)]
pub struct Hdds(Arc<Inner>);

struct Inner {
    settings: HddsSettings,
    /// An allocated block that lets the log continue while SCM is down.
    spare: Mutex<Option<BlockLocation>>,
    excluded: Mutex<Vec<(Instant, Exclude)>>,
    /// Ownerless containers that were found to belong to no archive.
    unrelated: Mutex<HashSet<u64>>,
}

async fn ask_scm<T, E: Into<anyhow::Error>>(
    call: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T> {
    let response = timeout(SCM_TIMEOUT, Box::pin(call)).await;
    response.map_err(|_| anyhow!("SCM did not respond within {SCM_TIMEOUT:?}"))?.map_err(Into::into)
}

impl Hdds {
    /// Creates the handle, without calling SCM or a datanode.
    pub fn new(mut settings: HddsSettings) -> Self {
        let mut tuned = settings.datanodes.settings().clone();
        // Checksums are part of every listing, so each chunk gets only one.
        (tuned.bytes_per_checksum, tuned.verify_checksum) = (CHUNK_BYTES as u32, true);
        (tuned.chunk_bytes, tuned.piggyback) = (CHUNK_BYTES, true);
        (tuned.watch, tuned.watch_all_wait) = (WatchLevel::Majority, LAST_REPLICA_WAIT);
        tuned.stall_timeout = STALL_TIMEOUT;
        settings.datanodes = settings.datanodes.for_task().with_settings(tuned);
        let (spare, excluded, unrelated) = Default::default();
        Self(Arc::new(Inner { settings, spare, excluded, unrelated }))
    }

    /// The archive of another service in the same cluster.
    #[must_use]
    pub fn of_service(&self, service: &str) -> Self {
        Self::new(HddsSettings { service: service.to_owned(), ..self.0.settings.clone() })
    }

    /// Tells an SCM that has lost its history which containers belong to archives.
    ///
    /// # Errors
    /// SCM failed. A container that cannot be listed stays without an owner.
    #[compile_once]
    pub async fn describe_containers(&self) -> anyhow::Result<()> {
        let scm = &self.0.settings.scm;
        let Some(locations) = ask_scm(Locations::query(scm)).await? else { return Ok(()) };
        let mut by_owner = BTreeMap::<String, Vec<Description>>::new();
        for (container, contents) in self.survey(&locations, None).await {
            let Some(service) = contents.service() else { continue };
            let replication = self.0.settings.replication.to_string();
            let described = Description { container: container.id, replication };
            by_owner.entry(archive::owner(service)).or_default().push(described);
        }
        for (owner, containers) in by_owner {
            for batch in containers.chunks(BATCH) {
                let (owner, containers) = (owner.clone(), batch.to_vec());
                let describe = Describe { owner, containers, adopts_unreferenced: false };
                let request = recovery::Request::from(Command::Describe(describe));
                ask_scm(scm.call_extension::<recovery::Response>(recovery::METHOD, &request))
                    .await?;
            }
        }
        Ok(())
    }

    /// Lists the containers without an owner, and those of `service`.
    async fn survey(
        &self,
        locations: &Locations,
        service: Option<&str>,
    ) -> Vec<(Container, Contents)> {
        let is_wanted = |container: &&Container| match &container.service {
            None => !self.0.unrelated.lock().contains(&container.id),
            known => known.as_deref() == service,
        };
        let wanted: Vec<_> = locations.containers.iter().filter(is_wanted).cloned().collect();
        let list = |container: Container| async move {
            let contents = self.list_container(locations, &container).await;
            (container, contents)
        };
        let mut listed = stream::iter(wanted).map(list).buffer_unordered(CONTAINERS_AT_ONCE);
        let mut found = Vec::new();
        while let Some((container, contents)) = listed.next().await {
            // One replica alone may lack the first block, so it takes two responses to rule a container out.
            if container.service.is_none() && contents.blocks.is_empty() && contents.responses > 1 {
                self.0.unrelated.lock().insert(container.id);
            } else {
                found.push((container, contents));
            }
        }
        found
    }

    async fn list_container(&self, locations: &Locations, container: &Container) -> Contents {
        let HddsSettings { datanodes, tokens, replication, is_thorough, .. } = &self.0.settings;
        let token = tokens.as_ref().and_then(|it| it.for_container(ContainerId(container.id)));
        let list = |nodes| Contents::list(datanodes, container.id, nodes, token.as_deref());
        let contents = list(locations.holders(container)).await;
        if !is_thorough
            || contents.blocks.is_empty()
            || contents.responses >= replication.required_nodes()
        {
            return contents;
        }
        let alive = locations.datanodes.values().filter(|it| it.is_alive);
        let everywhere = list(alive.map(|it| it.node.clone()).collect()).await;
        if everywhere.blocks.len() >= contents.blocks.len() { everywhere } else { contents }
    }

    async fn allocate(&self) -> anyhow::Result<Vec<BlockLocation>> {
        let HddsSettings { service, replication, scm_blocks, .. } = &self.0.settings;
        let mut exclude = ExcludeList::default();
        self.0.excluded.lock().retain(|(since, _)| since.elapsed() < EXCLUSION);
        self.0.excluded.lock().iter().for_each(|(_, item)| exclude.add(item.clone()));
        let (kind, factor, _) = convert::replication_proto(*replication);
        let request = AllocateScmBlockRequestProto {
            size: CHUNK_BYTES as u64,
            num_blocks: if self.0.spare.lock().is_some() { 1 } else { 2 },
            r#type: kind.into(),
            factor,
            owner: archive::owner(service),
            exclude_list: Some(exclude.to_wire()),
            ..Default::default()
        };
        let blocks = ask_scm(scm_blocks.allocate_blocks(request)).await?.into_iter().filter_map(
            |allocated| {
                let id = hdds::BlockId {
                    container_block_id: allocated.container_block_id?,
                    block_commit_sequence_id: None,
                };
                Some(BlockLocation::from_wire(&id, 0, 0, None, allocated.pipeline.as_ref()))
            },
        );
        Ok(blocks.collect())
    }

    fn with_token(&self, location: &BlockLocation) -> BlockLocation {
        let token = self.0.settings.tokens.as_ref().and_then(|it| it.for_block(location.block));
        BlockLocation { token, ..location.clone() }
    }
}

#[async_trait]
impl Blocks for Hdds {
    async fn create(&self, is_urgent: bool) -> anyhow::Result<Box<dyn NewBlock>> {
        let may_use_spare = is_urgent && self.0.spare.lock().is_some();
        let mut blocks = match may_use_spare {
            false => self.allocate().await.context("failed to allocate a block")?,
            true => match timeout(SPARE_AFTER, self.allocate()).await {
                Ok(Ok(blocks)) => blocks,
                _ => self.0.spare.lock().take().into_iter().collect(),
            },
        };
        let location = blocks.pop().context("SCM allocated no block")?;
        let mut spare = self.0.spare.lock();
        *spare = blocks
            .pop()
            .or(spare.take())
            .filter(|it| it.block.container == location.block.container);
        Ok(Box::new(OpenBlock { hdds: self.clone(), location, is_urgent, writer: None }))
    }

    async fn list(&self) -> anyhow::Result<Listing> {
        self.list_of(&self.0.settings.service).await
    }

    async fn list_of(&self, service: &str) -> anyhow::Result<Listing> {
        let HddsSettings { scm, is_thorough, .. } = &self.0.settings;
        // In safe mode, SCM may not know all replicas yet, and the archive would look incomplete.
        ensure!(*is_thorough || !ask_scm(scm.in_safe_mode()).await?, "SCM is in safe mode");
        let locations = ask_scm(Locations::query(scm)).await?.ok_or(Unsupported)?;
        let mut listing = Listing {
            window_dropped_ms: locations.window_dropped_ms,
            kept: locations.kept.clone(),
            ..Listing::default()
        };
        for (id, datanode) in &locations.datanodes {
            if datanode.is_decommissioned {
                listing.decommissioned.insert(id.clone());
            } else if datanode.is_alive {
                listing.datanodes.insert(id.clone());
            }
        }
        if *is_thorough {
            let state = Some(hdds::NodeOperationalState::Decommissioning);
            let nodes = ask_scm(scm.query_nodes(None, state)).await?;
            listing.decommissioning.extend(nodes.iter().map(|it| it.node_id.uuid().to_owned()));
        }
        listing
            .other_services
            .extend(locations.containers.iter().filter_map(|it| it.service.clone()));
        for (Container { id: container, .. }, contents) in
            self.survey(&locations, Some(service)).await
        {
            if contents.responses == 0 {
                let cause = contents.failed.first().map(|(_, error)| error.to_string());
                let cause =
                    cause.unwrap_or_else(|| "no datanode has reported a replica".to_owned());
                listing.unlisted.push(format!("failed to list container {container}: {cause}"));
            }
            for (id, _) in contents.failed.iter().filter(|_| *is_thorough) {
                listing.datanodes.remove(id);
            }
            listing.other_services.extend(contents.service().map(str::to_owned));
            let own = contents.blocks.into_iter().filter(|(_, block)| block.service == *service);
            listing
                .blocks
                .extend(own.map(|(local, block)| stored(BlockRef { container, local }, block)));
        }
        listing.other_services.remove(service);
        Ok(listing)
    }

    async fn read(&self, block: &Stored, bytes: u64) -> anyhow::Result<Bytes> {
        let location = self.with_token(&block.location);
        let mut reader = BlockReader::open(&self.0.settings.datanodes, &location, 0, bytes).await?;
        let mut data = Vec::new();
        while let Some(piece) = reader.next().await? {
            data.extend_from_slice(&piece);
        }
        ensure!(data.len() as u64 == bytes, "it has {} of {bytes} bytes", data.len());
        Ok(data.into())
    }

    async fn delete(&self, blocks: &[Extent]) -> anyhow::Result<()> {
        let HddsSettings { scm_blocks, replication, sender, service, .. } = &self.0.settings;
        for batch in blocks.chunks(BATCH) {
            let mut key = KeyBlocks { key: archive::owner(service), ..KeyBlocks::default() };
            for &Extent { block, bytes } in batch {
                let (container_id, local_id) =
                    (block.container.cast_signed(), block.local.cast_signed());
                let container_block_id = hdds::ContainerBlockId { container_id, local_id };
                key.blocks
                    .push(hdds::BlockId { container_block_id, block_commit_sequence_id: None });
                key.size.push(bytes);
                key.size_per_replica.push(bytes);
                key.replicated_size.push(replication.replicated_size(bytes));
            }
            let sender = sender()?;
            let results = ask_scm(scm_blocks.delete_key_blocks_with(vec![key], &sender)).await?;
            let results = results.iter().flat_map(|key| &key.block_results);
            let accepted = results.filter(|it| it.result() == Deletion::Success).count();
            ensure!(
                accepted == batch.len(),
                "SCM accepted {accepted} of {} deletions",
                batch.len()
            );
        }
        Ok(())
    }
}

fn stored(
    id: BlockRef,
    MarkedBlock { label, length, nodes, .. }: MarkedBlock,
) -> (BlockRef, Stored) {
    let pipeline = Pipeline {
        id: PipelineId(Default::default()),
        kind: hdds::ReplicationType::StandAlone,
        nodes,
        order: Vec::new(),
        leader: None,
        replica_indexes: Vec::new(),
    };
    let location = BlockLocation {
        block: BlockId {
            container: ContainerId(id.container),
            local: LocalId(id.local),
            bcsid: length.bcsid,
        },
        offset: 0,
        length: length.bytes,
        token: None,
        pipeline: Some(Arc::new(pipeline)),
    };
    (id, Stored { label, location })
}

struct OpenBlock {
    hdds: Hdds,
    location: BlockLocation,
    is_urgent: bool,
    /// The mutex only makes the block `Sync`.
    writer: Option<Mutex<BlockWriter>>,
}

#[async_trait]
impl NewBlock for OpenBlock {
    fn id(&self) -> BlockRef {
        BlockRef { container: self.location.block.container.0, local: self.location.block.local.0 }
    }

    async fn append(&mut self, label: &str, data: Bytes) -> anyhow::Result<Stored> {
        let HddsSettings { datanodes, service, .. } = &self.hdds.0.settings;
        let mut location = self.hdds.with_token(&self.location);
        let mut writer = match self.writer.take() {
            Some(writer) => writer.into_inner(),
            None => BlockWriter::new(datanodes, &location)?.marked(Mark::new(
                service.clone(),
                label.to_owned(),
                self.is_urgent,
            )),
        };
        writer.set_token(location.token.clone());
        let appending = async {
            let written = writer.append(&data).await?;
            (location.block, location.length) = (written.block, written.length);
            // After the sync, a majority has applied the commit too, so that a listing finds it.
            sync_block(datanodes, &location).await
        };
        if let Err(error) = appending.await {
            let exclusion = writer.exclusion(&error);
            if matches!(exclusion, Exclude::Pipeline(_)) {
                datanodes.forget_raft_group(writer.pipeline());
            }
            self.hdds.0.excluded.lock().push((Instant::now(), exclusion));
            return Err(error).with_context(|| format!("failed to write {}", self.id()));
        }
        self.writer = Some(Mutex::new(writer));
        Ok(Stored { label: label.to_owned(), location })
    }
}
