//! Builds the error that explains to clients why too few datanodes are available for a pipeline.

use std::collections::BTreeMap;

use hdds_proto::block::Status;
use hdds_types::{NodeHealth, OperationalState, ReplicationConfig};

use crate::node::Node;
use crate::{Core, Millis, ScmError};

/// The maximum hosts that the error message lists for each cause.
const HOSTS_NAMED_MAX: usize = 3;

/// Why a datanode takes no new data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    OutOfSpace,
    FailedVolumes,
    SlowLog,
    StaleOrDead,
    NotFinalized,
    NotInService,
}

impl Cause {
    fn text(self) -> &'static str {
        match self {
            Self::OutOfSpace => "out of space",
            Self::FailedVolumes => "without a healthy volume",
            Self::SlowLog => "too slow to write the Raft log",
            Self::StaleOrDead => "stale or dead",
            Self::NotFinalized => "read-only until finalized",
            Self::NotInService => "in decommissioning or maintenance",
        }
    }
}

impl Core {
    /// The error that counts unavailable datanodes by cause; `None` if enough are available for `replication`.
    pub fn datanode_shortage(
        &self,
        replication: ReplicationConfig,
        now: Millis,
    ) -> Option<ScmError> {
        let mut causes = BTreeMap::<Cause, Vec<&str>>::new();
        for node in self.nodes.iter() {
            if let Some(cause) = self.why_unavailable(node, now) {
                causes.entry(cause).or_default().push(node.details.host_name.as_str());
            }
        }
        let (required, registered) = (replication.required_nodes(), self.nodes.len());
        let available = registered - causes.values().map(Vec::len).sum::<usize>();
        if available >= required {
            return None;
        }
        let mut text =
            format!("Datanodes: {required} required, {available} of {registered} available");
        for (cause, hosts) in &causes {
            let named = hosts[..hosts.len().min(HOSTS_NAMED_MAX)].join(", ");
            let more = if hosts.len() > HOSTS_NAMED_MAX { ", ..." } else { "" };
            text += &format!(", {} {} ({named}{more})", hosts.len(), cause.text());
        }
        let code = if causes.contains_key(&Cause::OutOfSpace) {
            Status::FailedToFindNodesWithSpace
        } else {
            Status::FailedToFindHealthyNodes
        };
        Some(ScmError::new(code, text))
    }

    /// Why no block with this replication can be allocated, if the cause is a lack of space.
    pub fn space_shortage(&self, replication: ReplicationConfig, now: Millis) -> Option<String> {
        let shortage = self.datanode_shortage(replication, now)?;
        let size = self.rules.block_bytes.min(self.rules.container_bytes);
        let open = self.ledger.open_pipelines(replication).iter();
        let open = open.filter(|id| !self.has_full_member(**id));
        let is_writable = open.filter_map(|id| self.ledger.pipeline(*id)).any(|pipeline| {
            let containers = self.ledger.open_containers(pipeline.id);
            let mut containers = containers.filter_map(|id| self.ledger.container(id));
            containers.any(|it| !it.is_archive() && self.takes_block(pipeline, it, size))
                || self.has_space_for_container(pipeline.id, now)
        });
        (shortage.code == Status::FailedToFindNodesWithSpace && !is_writable)
            .then_some(shortage.message)
    }

    /// Whether a datanode can take a new container.
    pub(crate) fn is_available(&self, node: &Node, now: Millis) -> bool {
        self.why_unavailable(node, now).is_none()
    }

    fn why_unavailable(&self, node: &Node, now: Millis) -> Option<Cause> {
        if node.operational != OperationalState::InService {
            Some(Cause::NotInService)
        } else if node.health == NodeHealth::HealthyReadonly {
            Some(Cause::NotFinalized)
        } else if !node.is_alive() {
            Some(Cause::StaleOrDead)
        } else if node.healthy_volumes() == 0 || node.healthy_log_volumes() == 0 {
            Some(Cause::FailedVolumes)
        } else if !node.has_space_for_pipeline(&self.rules)
            || !node.has_space_for_container(&self.rules, now)
        {
            Some(Cause::OutOfSpace)
        } else {
            (!node.has_disks_for_pipeline(&self.rules)).then_some(Cause::SlowLog)
        }
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::container_replica_proto::State;
    use hdds_proto::hdds::scm_command_proto::Type;
    use hdds_proto::hdds::{NodeReportProto, ScmCommandProto};
    use hdds_types::PipelineState;

    use super::*;
    use crate::block::Allocation;
    use crate::test_world::{World, block_request, kinds, node_id, node_report, replica};

    const PLENTY: u64 = 1 << 40;

    fn report(world: &mut World, number: u8, report: NodeReportProto) -> Vec<ScmCommandProto> {
        let mut heartbeat = world.heartbeat(number);
        heartbeat.node_report = Some(report);
        world.beat(&heartbeat)
    }

    fn close_pipelines(world: &mut World) {
        for id in world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open) {
            world.core.close_pipeline(id, world.now);
        }
        world.settle();
    }

    fn rejection(world: &mut World) -> ScmError {
        match world.core.allocate_blocks(&block_request(1), &mut Vec::new(), world.now) {
            Allocation::NoPipeline(error) => error,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn open_containers_of_a_full_datanode_get_no_blocks_until_it_has_space_again() {
        let mut world = World::ready(3);
        world.core.rules.degraded_pipelines = false;
        world.allocate(20);
        report(&mut world, 2, node_report(0));
        let error = rejection(&mut world);
        assert_eq!(error.code, Status::FailedToFindNodesWithSpace);
        let cause = "Datanodes: 3 required, 2 of 3 available, 1 out of space (dn2)";
        assert!(error.message.ends_with(cause), "{error}");
        report(&mut world, 2, node_report(PLENTY));
        assert_eq!(world.allocate(1).len(), 1);
    }

    #[test]
    fn blocks_go_to_the_pipelines_without_the_full_datanode() {
        let mut world = World::ready(6);
        world.allocate(50);
        report(&mut world, 2, node_report(0));
        for block in world.allocate(50) {
            let mut members = block.pipeline.members.iter().map(crate::convert::datanode_id);
            assert!(members.all(|member| member != Some(node_id(2))));
        }
    }

    #[test]
    fn failed_volumes_and_stale_datanodes_are_counted_by_cause() {
        let mut world = World::ready(3);
        let mut failed = node_report(PLENTY);
        failed.storage_report[0].failed = Some(true);
        report(&mut world, 1, failed);
        world.core.nodes.get_mut(node_id(3)).unwrap().health = NodeHealth::Stale;
        close_pipelines(&mut world);
        let error = rejection(&mut world);
        assert_eq!(error.code, Status::FailedToFindHealthyNodes);
        let cause = "1 of 3 available, 1 without a healthy volume (dn1), 1 stale or dead (dn3)";
        assert!(error.message.ends_with(cause), "{error}");
    }

    #[test]
    fn the_heartbeat_that_reports_free_space_is_answered_with_new_pipelines() {
        let mut world = World::ready(3);
        report(&mut world, 2, node_report(0));
        close_pipelines(&mut world);
        let commands = report(&mut world, 2, node_report(PLENTY));
        assert!(kinds(&commands).contains(&Type::CreatePipelineCommand), "{commands:?}");
    }

    #[test]
    fn containers_that_close_before_their_first_write_reserve_no_space() {
        let mut world = World::ready(3);
        world.allocate(20);
        let with_space = node_report(world.core.rules.container_bytes + 1);
        report(&mut world, 2, with_space);
        close_pipelines(&mut world);
        world.open_pipelines();
        assert_eq!(world.allocate(1).len(), 1);
    }

    #[test]
    fn a_container_that_a_member_lacks_space_to_create_gets_no_blocks() {
        let mut world = World::ready(3);
        world.core.rules.degraded_pipelines = false;
        let shortage =
            |world: &World| world.core.space_shortage(ReplicationConfig::DEFAULT, world.now);
        let written = world.allocate(1)[0].container;
        world.allocate(20);
        let too_little = node_report(world.core.rules.container_bytes - 1);
        report(&mut world, 2, too_little);
        assert_eq!(rejection(&mut world).code, Status::FailedToFindNodesWithSpace);
        assert!(shortage(&world).unwrap().contains("1 out of space (dn2)"));

        world.report(2, replica(written.0, State::Open, 1, 1));
        assert_eq!(shortage(&world), None);
        assert!(world.allocate(20).iter().all(|block| block.container == written));

        report(&mut world, 2, node_report(0));
        assert!(shortage(&world).is_some(), "a pipeline is open, but a member is full");
    }
}
