//! Caches the pipeline of each container (`ScmClient.containerLocationCache`).

mod cache;
mod nodes;
mod synced;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_proto::hdds::{ContainerWithPipeline, LifeCycleState, Pipeline};
use hdds_types::ContainerId;
use hdds_types::network::{DEFAULT_RACK, Schema};
use om_proto::{KeyInfo, KeyLocation};
use ozone_config::Configuration;
use ozone_daemon::racks::{ClientRacks, Racks};
use parking_lot::Mutex;
use prost::Message;

use cache::Cache;
use nodes::NodeTable;
pub(crate) use synced::set_members;

/// Ports of a datanode that clients need (`DatanodeDetails.IO_PORTS`).
const CLIENT_PORTS: [&str; 3] = ["RATIS", "STANDALONE", "RATIS_DATASTREAM"];

/// How long a read waits for containers that an SCM in safe mode cannot place yet. With the default heartbeat interval, SCM waits 45 s
/// for a datanode, and S3 clients time out after 60 s.
const SAFE_MODE_WAIT: Duration = Duration::from_secs(50);
/// The interval at which a waiting read polls an SCM in safe mode.
const SAFE_MODE_POLL: Duration = Duration::from_millis(250);
/// How long a read waits for SCM if the cache has a location that may lack a replica.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// A cache from container id to pipeline, filled from SCM.
pub struct Locations {
    scm: ScmClient,
    entries_max: usize,
    ttl: Duration,
    cache: Mutex<Cache>,
}

/// The network topology, as far as it places clients.
pub(crate) struct Topology {
    racks: ClientRacks,
    network: Arc<Schema>,
}

impl Topology {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        Ok(Self {
            racks: ClientRacks::new(Racks::read(conf)?, DEFAULT_RACK),
            network: Arc::new(Schema { costs: ozone_daemon::topology_schema::costs(conf)? }),
        })
    }

    /// Returns the position of the client at `ip` in the network topology.
    pub async fn client_location(&self, ip: &Arc<str>, nodes: Arc<NodeTable>) -> ClientLocation {
        ClientLocation {
            nodes,
            ip: ip.clone(),
            rack: self.racks.of(ip).await,
            network: self.network.clone(),
        }
    }
}

/// A container's pipeline, both as a message and encoded.
#[derive(PartialEq, Debug)]
pub(crate) struct Known {
    pub pipeline: Pipeline,
    pub encoded: Bytes,
}

impl Known {
    /// Removes the ports that clients do not need from `pipeline`, and encodes it.
    pub fn new(mut pipeline: Pipeline) -> Self {
        for_clients(&mut pipeline);
        Self { encoded: pipeline.encode_to_vec().into(), pipeline }
    }
}

impl Locations {
    /// Remembers up to `entries_max` containers for `ttl`.
    pub fn new(scm: ScmClient, entries_max: usize, ttl: Duration) -> Self {
        Self { scm, entries_max, ttl, cache: Mutex::default() }
    }

    /// Fills in the pipelines of all blocks from the cache. Returns false on a miss, which needs
    /// [`Self::fill`].
    pub fn fill_known(&self, keys: Vec<&mut KeyInfo>) -> bool {
        let now = Instant::now();
        let mut cache = self.cache.lock();
        blocks_of(keys).all(|block| {
            let found = cache.get(container_of(block), self.ttl, now);
            found.is_some_and(|known| {
                block.pipeline = Some(known.pipeline.clone());
                true
            })
        })
    }

    /// Fills in the pipelines of all blocks. `refresh` asks SCM even for what is known. An SCM that has
    /// just started learns from the datanodes where its containers are: a read waits for that.
    ///
    /// # Errors
    /// SCM does not answer, or does not know a container.
    pub async fn fill(&self, keys: Vec<&mut KeyInfo>, refresh: bool) -> Result<(), ScmError> {
        self.fill_blocks(blocks_of(keys).collect(), refresh).await
    }

    /// Like [`Self::fill`], for individual blocks.
    ///
    /// # Errors
    /// SCM is unreachable, or does not know a container.
    pub async fn fill_blocks(
        &self,
        mut blocks: Vec<&mut KeyLocation>,
        refresh: bool,
    ) -> Result<(), ScmError> {
        let containers: BTreeSet<i64> = blocks.iter().map(|block| container_of(block)).collect();
        let found = self.find(containers, refresh).await?;
        for block in &mut blocks {
            if let Some(pipeline) = found.get(&container_of(block)) {
                block.pipeline = Some(pipeline.pipeline.clone());
            }
        }
        Ok(())
    }

    /// The encoded pipelines of containers, if all are remembered.
    pub fn encoded_known(&self, containers: &BTreeSet<i64>) -> Option<HashMap<i64, Bytes>> {
        if containers.is_empty() {
            return Some(HashMap::new());
        }
        let now = Instant::now();
        let mut cache = self.cache.lock();
        let pipeline = |container: &i64| {
            cache.get(*container, self.ttl, now).map(|known| (*container, known.encoded.clone()))
        };
        containers.iter().map(pipeline).collect()
    }

    /// The encoded pipelines of containers.
    ///
    /// # Errors
    /// As of [`Self::fill`].
    pub async fn encoded(
        &self,
        containers: &BTreeSet<i64>,
    ) -> Result<HashMap<i64, Bytes>, ScmError> {
        if containers.is_empty() {
            return Ok(HashMap::new());
        }
        let found = self.find(containers.clone(), false).await?;
        Ok(found.into_iter().map(|(container, known)| (container, known.encoded.clone())).collect())
    }

    /// The write pipelines of those containers that SCM has open; none if it is unreachable.
    pub(crate) async fn of_open(&self, containers: &[i64]) -> Vec<(i64, Arc<Known>)> {
        let ids = containers.iter().map(|id| ContainerId(id.cast_unsigned()));
        let found = self.scm.get_existing_containers_with_pipeline(ids).await;
        let found = found.inspect_err(|error| tracing::debug!(%error, "failed to locate blocks"));
        let open = found.into_iter().flatten().filter(|container| {
            container.container_info.state() == LifeCycleState::Open
                && container.container_info.pipeline_id.as_ref() == Some(&container.pipeline.id)
        });
        open.map(|it| (it.container_info.container_id, Known::new(it.pipeline).into())).collect()
    }

    /// The current health of the datanodes.
    pub(crate) fn nodes(&self) -> Arc<NodeTable> {
        self.cache.lock().nodes.clone()
    }

    async fn find(
        &self,
        containers: BTreeSet<i64>,
        refresh: bool,
    ) -> Result<HashMap<i64, Arc<Known>>, ScmError> {
        let now = Instant::now();
        let due = self.cache.lock().due_for_recheck(&containers, now);
        if !refresh && !due.is_empty() {
            Box::pin(self.recheck(&due, now)).await;
        }
        let mut found = HashMap::with_capacity(containers.len());
        let mut missing = Vec::new();
        {
            let mut cache = self.cache.lock();
            for container in containers {
                match cache.get(container, self.ttl, now).filter(|_| !refresh) {
                    Some(pipeline) => {
                        found.insert(container, pipeline.clone());
                    }
                    None => missing.push(ContainerId(container.cast_unsigned())),
                }
            }
        }
        if missing.is_empty() {
            return Ok(found);
        }
        let answers = self.ask(missing).await?;
        let mut cache = self.cache.lock();
        if cache.entries.len() + answers.len() > self.entries_max {
            // Clearing the cache is rare, and one call to SCM restores the entries still in use.
            cache.entries.clear();
        }
        for answer in answers {
            let container = answer.container_info.container_id;
            // A client asks for a refresh after a failed read, and then needs every replica that may exist.
            found.insert(container, cache.insert(answer, now, refresh));
        }
        Ok(found)
    }

    /// Updates cached locations if SCM responds soon. Otherwise readers get them as they are.
    async fn recheck(&self, containers: &[i64], now: Instant) {
        let outcome = tokio::time::timeout(RECHECK_TIMEOUT, self.refetch(containers, now)).await;
        if !matches!(outcome, Ok(Ok(()))) {
            tracing::debug!(?outcome, "failed to update container locations");
        }
        self.cache.lock().note_rechecked(containers, Instant::now());
    }

    async fn ask(&self, wanted: Vec<ContainerId>) -> Result<Vec<ContainerWithPipeline>, ScmError> {
        let mut deadline = None;
        // Only a response after safe mode is final. An earlier one omits containers that the
        // datanodes had not reported yet.
        let mut is_last_word = false;
        loop {
            let ids = wanted.iter().copied();
            let answers = self.scm.get_existing_containers_with_pipeline(ids).await?;
            let unplaced = wanted.iter().find(|id| !answers.iter().any(|a| is_placed(a, **id)));
            let Some(unplaced) = unplaced else { return Ok(answers) };
            // The wait starts at the first response, because the call may have waited for SCM to
            // restart.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + SAFE_MODE_WAIT);
            if is_last_word || Instant::now() > deadline {
                let is_known = answers.iter().any(|answer| is_of(answer, *unplaced));
                let error = if is_last_word { not_found } else { not_reported };
                return if is_known { Ok(answers) } else { Err(error(*unplaced)) };
            }
            if self.scm.in_safe_mode().await? {
                tokio::time::sleep(SAFE_MODE_POLL).await;
            } else {
                is_last_word = true;
            }
        }
    }
}

fn blocks_of(keys: Vec<&mut KeyInfo>) -> impl Iterator<Item = &mut KeyLocation> {
    keys.into_iter()
        .flat_map(|key| key.key_location_list.iter_mut())
        .flat_map(|list| list.key_locations.iter_mut())
}

fn is_of(answer: &ContainerWithPipeline, container: ContainerId) -> bool {
    answer.container_info.container_id.cast_unsigned() == container.0
}

fn is_placed(answer: &ContainerWithPipeline, container: ContainerId) -> bool {
    is_of(answer, container) && !answer.pipeline.members.is_empty()
}

fn not_found(container: ContainerId) -> ScmError {
    ScmError::Refused {
        status: hdds_proto::block::Status::ContainerNotFound,
        message: format!("Container with id #{container} not found."),
    }
}

fn not_reported(container: ContainerId) -> ScmError {
    ScmError::Refused {
        status: hdds_proto::block::Status::SafeModeException,
        message: format!(
            "SCM is in safe mode, and cannot locate container {container} until its datanodes have reported."
        ),
    }
}

/// A client's position in the network topology.
pub struct ClientLocation {
    /// The client's IP address.
    pub ip: Arc<str>,
    /// The client's rack. A datanode with the client's address overrides it.
    pub rack: Arc<str>,
    /// The topology costs from which distances between racks are computed.
    pub network: Arc<Schema>,
    /// The health of the datanodes, which counts more than their distance.
    pub nodes: Arc<NodeTable>,
}

/// Sorts the members of every pipeline by distance from the client, in `memberOrders`
/// (`KeyManagerImpl.sortDatanodes`). The random bytes in `draw` break ties.
pub fn nearest_first(keys: Vec<&mut KeyInfo>, client: &ClientLocation, draw: [u8; 32]) {
    let latest = keys.into_iter().filter_map(|key| key.key_location_list.last_mut());
    for block in latest.flat_map(|list| list.key_locations.iter_mut()) {
        if let Some(pipeline) = &mut block.pipeline {
            order_members(pipeline, client, draw);
        }
    }
}

/// [`nearest_first`] of a pipeline that is encoded already.
pub fn encoded_nearest_first(pipeline: Bytes, client: &ClientLocation, draw: [u8; 32]) -> Bytes {
    let Ok(mut decoded) = Pipeline::decode(pipeline.clone()) else { return pipeline };
    order_members(&mut decoded, client, draw);
    Bytes::from(decoded.encode_to_vec())
}

fn order_members(pipeline: &mut Pipeline, client: &ClientLocation, draw: [u8; 32]) {
    let members = &pipeline.members;
    let rack_of = |at: usize| members[at].network_location.as_deref().unwrap_or(DEFAULT_RACK);
    let here = members.iter().position(|member| member.ip_address == *client.ip);
    let rack = here.map_or(&*client.rack, rack_of);
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|&at| {
        let distance =
            if here == Some(at) { 0 } else { client.network.distance(rack, rack_of(at)) };
        (client.nodes.health(&members[at]), distance, draw[at % draw.len()])
    });
    pipeline.member_orders = order.into_iter().filter_map(|at| u32::try_from(at).ok()).collect();
}

/// Leaves out the ports that only daemons use among themselves.
fn for_clients(pipeline: &mut Pipeline) {
    for node in &mut pipeline.members {
        node.ports.retain(|port| CLIENT_PORTS.contains(&port.name.as_str()));
    }
}

fn container_of(block: &KeyLocation) -> i64 {
    block.block_id.container_block_id.container_id
}
