//! A cluster over the network.

mod datanodes;
mod listing;
pub(crate) mod namespace;

use hdds_client::scm::location::ContainerFilter;
use hdds_client::scm::{ScmBlockClient, ScmClient, ScmError};
use hdds_proto::block::KeyBlocks;
use hdds_proto::block::delete_scm_block_result::Result as DeleteResult;
use hdds_proto::hdds::{BlockId, ContainerBlockId, LifeCycleState};
use hdds_proto::recovery::{Epoch, Sender};
use hdds_types::ContainerId;
use om_proto::fsck::{Referrer, Scope};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;
use prost::Message;

use crate::cluster::{BlockKey, Cluster, Datanode, Holdings, View};
use crate::{FsckError, Namespace};
use datanodes::Replicas;

/// Containers in one request to SCM; Java Ozone allows 4,096.
const CONTAINERS_PER_PAGE: u32 = 4_000;

pub(crate) struct Remote<'a> {
    client: &'a OzoneClient,
    scm: &'a ScmClient,
    conf: &'a Configuration,
    replicas: Replicas<'a>,
    /// Replaces that of the OM.
    namespace: Option<Namespace<'a>>,
}

impl<'a> Remote<'a> {
    pub fn new(
        client: &'a OzoneClient,
        scm: &'a ScmClient,
        conf: &'a Configuration,
        namespace: Option<Namespace<'a>>,
    ) -> Result<Self, FsckError> {
        let is_secure = conf.boolean("ozone.security.enabled", false).map_err(ClientError::from)?;
        Ok(Self {
            client,
            scm,
            conf,
            replicas: Replicas::new(client.datanodes(), scm, is_secure),
            namespace,
        })
    }
}

impl Cluster for Remote<'_> {
    async fn scan(
        &self,
        scope: &Scope,
        visit: &mut dyn FnMut(Referrer),
    ) -> Result<View, FsckError> {
        if let Some(scan) = self.namespace {
            let problems = scan(visit)?.iter().map(|one| format!("failed to read {one}")).collect();
            return Ok(View { problems, ..View::default() });
        }
        match namespace::scan(self.client.om(), scope, visit).await? {
            Some(view) => Ok(view),
            None => listing::scan(self.client, scope, visit).await,
        }
    }

    async fn cluster_id(&self) -> Result<String, FsckError> {
        let id = self.scm.get_scm_info().await?.cluster_id;
        self.scm.expect_cluster(&id);
        Ok(id)
    }

    async fn is_in_safe_mode(&self) -> Result<bool, FsckError> {
        Ok(self.scm.in_safe_mode().await?)
    }

    async fn containers(&self, visit: &mut dyn FnMut(i64, &str)) -> Result<(), FsckError> {
        let (mut start, all) = (ContainerId(0), ContainerFilter::default());
        loop {
            let (page, _) = self.scm.list_containers(start, CONTAINERS_PER_PAGE, &all).await?;
            let last = page.iter().map(|container| container.container_id.cast_unsigned()).max();
            let Some(last) = last.filter(|last| (start.0..u64::MAX).contains(last)) else {
                return Ok(());
            };
            for container in &page {
                if !matches!(container.state(), LifeCycleState::Deleting | LifeCycleState::Deleted)
                {
                    visit(container.container_id, &container.owner);
                }
            }
            start = ContainerId(last + 1);
        }
    }

    async fn pending_deletions(&self, visit: &mut dyn FnMut(BlockKey)) -> Result<bool, FsckError> {
        pending_transactions(self.scm, &mut |_, block| visit(block)).await
    }

    async fn probe(&self) -> Result<Vec<(Datanode, String)>, FsckError> {
        Ok(self.replicas.probe().await?)
    }

    async fn holdings(&self, container: i64, everywhere: bool) -> Result<Holdings, FsckError> {
        Ok(self.replicas.holdings(container, everywhere).await?)
    }

    async fn delete(&self, blocks: &[(BlockKey, u64)], epoch: u64) -> Result<(), String> {
        // The scan has only the number. SCM knows the service by the name that it was created with.
        let current = crate::epoch(self.client.om(), false).await.map_err(|it| it.to_string())?;
        let sender = Sender { epoch: current.map(|it| Epoch { number: epoch, ..it.epoch }) };
        let text = |error: ScmError| error.to_string();
        let scm = ScmBlockClient::from_conf(self.conf, self.client.user());
        let scm = scm.map_err(|error| error.to_string())?;
        // The two ports of SCM have separate settings.
        let checked = self.scm.get_scm_info().await.map_err(text)?.cluster_id;
        let asked = scm.get_scm_info().await.map_err(text)?.cluster_id;
        if asked != checked {
            return Err(format!("SCM's block port belongs to cluster {asked}, not to {checked}"));
        }
        scm.expect_cluster(&checked);
        let mut key = KeyBlocks { key: "fsck".to_owned(), ..KeyBlocks::default() };
        for &((container_id, local_id), length) in blocks {
            let container_block_id = ContainerBlockId { container_id, local_id };
            key.blocks.push(BlockId { container_block_id, block_commit_sequence_id: None });
            // Only SCM's statistics use the sizes.
            key.size.push(length);
            key.replicated_size.push(length);
            key.size_per_replica.push(length);
        }
        let results =
            scm.delete_key_blocks_with(vec![key], &sender.encode_to_vec()).await.map_err(text)?;
        let results: Vec<_> = results.iter().flat_map(|key| &key.block_results).collect();
        match results.iter().find(|block| block.result() != DeleteResult::Success) {
            Some(block) => Err(format!("SCM answered {}", block.result().as_str_name())),
            None if results.len() < blocks.len() => Err("SCM did not confirm them".to_owned()),
            None => Ok(()),
        }
    }
}

/// Shows each block of SCM's deleted block log with its transaction; false if this SCM cannot list them.
pub(crate) async fn pending_transactions(
    scm: &ScmClient,
    visit: &mut dyn FnMut(i64, BlockKey),
) -> Result<bool, FsckError> {
    let mut start = 0;
    loop {
        let page = match scm.pending_deletions(start).await {
            Err(error) if is_class(&error, "RpcNoSuchMethodException") => return Ok(false),
            page => page?,
        };
        for it in &page {
            it.local_id.iter().for_each(|id| visit(it.tx_id(), (it.container_id(), *id)));
        }
        match page.last().and_then(|last| last.tx_id().checked_add(1)) {
            Some(next) if next > start => start = next,
            _ => return Ok(true),
        }
    }
}

/// Whether SCM failed with the Java exception of this simple name.
fn is_class(error: &ScmError, name: &str) -> bool {
    error.class().rsplit('.').next() == Some(name)
}
