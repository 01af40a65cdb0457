//! Finds what clients can read and write at present, for `ozone admin status`, the console and alerts.
//!
//! A datanode stays HEALTHY for minutes after it has stopped, so every SCM probes the datanodes. The only result that reaches SCM's core is
//! which ports SCM can connect to.

mod probes;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use hdds_types::{
    ContainerId, ContainerState, DatanodeId, NodeHealth, OperationalState, PipelineState,
    ReplicationConfig,
};
use ozone_config::{Configuration, Unit};
use ozone_daemon::tasks;
use ozone_metrics::Registry;
use scm_core::ledger::Container;
use scm_core::node::{Duplicate, Node};
use scm_core::{Core, Millis};
use serde_json::{Value, json};
use tokio::time::Instant;

use self::probes::History;
use crate::shared::Shared;

/// The query of `GetMetrics` that returns [`Availability::bean`].
pub const BEAN: &str = "Ozonide:name=Availability";
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_AT_ONCE: usize = 2_048;
/// While the same datanodes are unreachable, the pause between two assessments is this many times the duration of one.
const PAUSE_FACTOR: u32 = 50;
const CONTAINERS_PER_LOCK: usize = 1_000;
/// An assessment stops once it has found this many unreadable containers.
const UNREADABLE_MAX: usize = 10_000;
const SAMPLES_MAX: usize = 100;

/// The unreachable datanodes, and what follows for clients.
#[derive(Default)]
pub struct Availability {
    unreachable: BTreeSet<DatanodeId>,
    unreadable: BTreeSet<ContainerId>,
    /// The replication configs whose writes fail.
    unwritable: Vec<ReplicationConfig>,
}

/// Probes the datanodes until `shared` is dropped.
pub fn start(
    shared: &Arc<Shared>,
    registry: &Registry,
    conf: &Configuration,
) -> anyhow::Result<()> {
    let heartbeat =
        conf.duration("hdds.heartbeat.interval", Duration::from_secs(30), Unit::Milliseconds)?;
    tasks::spawn(watch(Arc::downgrade(shared), (heartbeat.as_millis() * 3 / 2) as Millis + 1_000));
    let shared = Arc::clone(shared);
    registry.register(move |records| {
        let found = shared.availability.lock().clone();
        records
            .record("ScmAvailability")
            .gauge("UnreachableDatanodes", found.unreachable.len() as u64)
            .gauge("UnreadableContainers", found.unreadable.len() as u64)
            .gauge("UnwritableReplications", found.unwritable.len() as u64);
    });
    Ok(())
}

async fn watch(scm: Weak<Shared>, overdue_ms: Millis) {
    let (mut histories, mut next_assessment) =
        (HashMap::<DatanodeId, History>::new(), Instant::now());
    loop {
        aligned_timers::tick(ROUND_INTERVAL).await;
        let Some(shared) = scm.upgrade() else { return };
        let (mut unreachable, mut probes) = (BTreeSet::new(), Vec::new());
        shared.with(|core, now| {
            for node in core.nodes.iter() {
                let (id, history) = (node.id, histories.entry(node.id).or_default());
                history.note_heartbeat(node.last_heartbeat, overdue_ms);
                let is_dead = node.health == NodeHealth::Dead;
                unreachable
                    .extend((is_dead || history.is_unreachable(now, overdue_ms)).then_some(id));
                if !is_dead
                    && history.is_due(now)
                    && let Some((host, port)) = client_address(node)
                {
                    probes.push(async move { (id, probes::responds(&host, port).await, now) });
                }
            }
        });
        let began = Instant::now();
        if began >= next_assessment || unreachable != shared.availability.lock().unreachable {
            let found = Availability::assess(&shared, unreachable).await;
            *shared.availability.lock() = Arc::new(found);
            next_assessment = began + (began.elapsed() * PAUSE_FACTOR).min(Duration::from_secs(20));
        }
        drop(shared);
        let mut probes = stream::iter(probes).buffer_unordered(PROBES_AT_ONCE);
        while let Some((id, responds, at)) = probes.next().await {
            histories.entry(id).or_default().note_probe(responds, at);
            if responds == Some(true)
                && let Some(shared) = scm.upgrade()
            {
                shared.with(|core, _| core.note_reachable(id));
            }
        }
    }
}

/// The address at which clients read from a datanode.
fn client_address(node: &Node) -> Option<(String, u16)> {
    let port = node.details.ports.iter().find(|port| port.name == "STANDALONE")?;
    Some((node.details.ip_address.clone(), port.value.try_into().ok()?))
}

impl Availability {
    async fn assess(shared: &Shared, unreachable: BTreeSet<DatanodeId>) -> Self {
        if unreachable.is_empty() {
            let has_stalls = |core: &Core| core.nodes.iter().any(Node::is_stalled);
            let unwritable =
                shared.read(|core| has_stalls(core).then(|| Self::default().find_unwritable(core)));
            return Self { unwritable: unwritable.unwrap_or_default(), ..Self::default() };
        }
        let mut unreadable = shared.availability.lock().unreadable.clone();
        let this = Self { unreachable, ..Self::default() };
        // Start from the previous result, since SCM forgets which containers a dead datanode had.
        shared.read(|core| {
            unreadable.retain(|id| {
                core.ledger.container(*id).is_some_and(|it| this.is_unreadable(core, it))
            });
        });
        for id in &this.unreachable {
            let held: Vec<ContainerId> = shared.read(|core| {
                core.nodes.get(*id).iter().flat_map(|it| &it.containers).copied().collect()
            });
            for ids in held.chunks(CONTAINERS_PER_LOCK) {
                shared.read(|core| {
                    let containers = ids.iter().filter_map(|id| core.ledger.container(*id));
                    unreadable.extend(
                        containers.filter(|it| this.is_unreadable(core, it)).map(|it| it.id),
                    );
                });
                tokio::task::yield_now().await;
            }
            if unreadable.len() >= UNREADABLE_MAX {
                break;
            }
        }
        Self { unreadable, unwritable: shared.read(|core| this.find_unwritable(core)), ..this }
    }

    fn count_reachable(&self, nodes: &[DatanodeId]) -> usize {
        nodes.iter().filter(|id| !self.unreachable.contains(id)).count()
    }

    /// Whether unreachable datanodes leave too few replicas of a container that may have data.
    fn is_unreadable(&self, core: &Core, container: &Container) -> bool {
        let needed = match container.replication {
            ReplicationConfig::Ec(ec) => ec.data as usize,
            _ => 1,
        };
        let is_away = |node| core.nodes.id(node).is_some_and(|id| self.unreachable.contains(&id));
        let replicas = || container.replicas.iter();
        let indexes: BTreeSet<u8> =
            replicas().filter(|it| !is_away(it.node)).map(|it| it.index).collect();
        if indexes.len() >= needed {
            return false;
        }
        if !replicas().any(|it| is_away(it.node)) {
            // The container's datanodes are dead. The replication manager reports it as MISSING once it is closed.
            let has_blocks = container.keys > 0 || replicas().any(|it| it.keys > 0);
            return container.state == ContainerState::Closing && has_blocks;
        }
        match container.state {
            ContainerState::Deleting | ContainerState::Deleted => false,
            // The blocks of an open container, and some of its replicas, may not be reported yet.
            ContainerState::Open => {
                let pipeline = container.pipeline.and_then(|id| core.ledger.pipeline(id));
                pipeline.is_none_or(|it| self.count_reachable(&it.members) < needed)
            }
            ContainerState::Closed => replicas().any(|it| it.keys > 0),
            _ => true,
        }
    }

    /// The replication configs whose writes fail. A config that needs more datanodes than are in service is left out.
    fn find_unwritable(&self, core: &Core) -> Vec<ReplicationConfig> {
        let in_service =
            core.nodes.iter().filter(|it| it.operational == OperationalState::InService);
        let in_service: Vec<DatanodeId> = in_service.map(|it| it.id).collect();
        let open = || core.ledger.pipelines().filter(|it| it.state == PipelineState::Open);
        let is_writable = |id: &&DatanodeId| {
            !self.unreachable.contains(id) && !core.nodes.get(**id).is_some_and(Node::is_stalled)
        };
        let count_writable = |nodes: &[DatanodeId]| nodes.iter().filter(is_writable).count();
        let mut configs = Vec::new();
        for config in core.ledger.replications().chain(open().map(|it| it.replication)) {
            if !configs.contains(&config) {
                configs.push(config);
            }
        }
        configs.retain(|config| match config {
            ReplicationConfig::Ec(ec) => {
                let needed = ec.data as usize + ec.parity as usize;
                (count_writable(&in_service) + 1..=in_service.len()).contains(&needed)
            }
            // SCM creates these pipelines on demand.
            ReplicationConfig::StandAlone(_) => count_writable(&in_service) == 0,
            _ => {
                let mut own = open().filter(|it| it.replication == *config).peekable();
                own.peek().is_some()
                    && own.all(|it| 2 * count_writable(&it.members) <= it.members.len())
            }
        });
        configs
    }

    pub fn bean(&self, duplicates: &[Duplicate]) -> Value {
        let duplicates = duplicates.iter().map(|duplicate| {
            json!({
                "id": duplicate.id.to_string(),
                "host": duplicate.owner.host,
                "owner": duplicate.owner.to_string(),
                "rejected": duplicate.rejected.to_string(),
                "forSeconds": duplicate.for_ms / 1_000,
            })
        });
        json!({
            "name": BEAN,
            "duplicateDatanodes": Vec::from_iter(duplicates),
            "unreachableDatanodes": Vec::from_iter(self.unreachable.iter().map(ToString::to_string)),
            "unreadableContainers": self.unreadable.len(),
            "hasMoreUnreadable": self.unreadable.len() >= UNREADABLE_MAX,
            "unreadableSamples": Vec::from_iter(self.unreadable.iter().take(SAMPLES_MAX).map(|id| id.0)),
            "unwritableReplications": Vec::from_iter(self.unwritable.iter().map(ToString::to_string)),
        })
    }

    /// Returns the replication manager's explanation, which counts unreachable replicas as present, and
    /// adds whether clients cannot read the container.
    pub fn explain_container(
        &self,
        core: &Core,
        id: ContainerId,
        now: Millis,
    ) -> Option<Vec<String>> {
        let mut lines = core.explain_container(id, now)?;
        if self.is_unreadable(core, core.ledger.container(id)?) {
            lines.retain(|line| line != "It is HEALTHY" && line != "No action is needed");
            lines.push("It is UNREADABLE: too few of its datanodes respond. Start them, or check their network".to_owned());
        }
        Some(lines)
    }
}
