//! Explains to operators how many pipelines exist and why there are not more.

use hdds_types::{PipelineState, ReplicationConfig, ReplicationFactor};

use super::create::PlacementError;
use crate::Core;

impl Core {
    /// Describes the pipeline counts and limits of the cluster and of each datanode, one fact per
    /// line.
    pub fn explain_pipelines(&mut self) -> Vec<String> {
        let three = ReplicationConfig::Ratis(ReplicationFactor::Three);
        let one = ReplicationConfig::Ratis(ReplicationFactor::One);
        let mut cluster_load = self.measure_load();
        let (threes, ones) = cluster_load.totals();
        let mut lines = vec![format!("{threes} pipelines of {three} and {ones} of {one}")];
        lines.push(self.explain_limit());
        for node in self.nodes.iter() {
            let (carried, limit, led) = cluster_load.of_node(node.index);
            let why = if !node.is_usable() {
                format!(
                    " pipelines; no more, because it is {} and {}",
                    node.health, node.operational
                )
            } else if limit == 0 {
                " pipelines; no more, because it has no free space for a container".to_owned()
            } else {
                format!(" of {limit}, leads {led}")
            };
            lines.push(format!(
                "  {} ({}) in {}, {} data volumes, {} Raft log volumes: {carried}{why}",
                node.details.host_name,
                node.id,
                node.location(),
                node.healthy_volumes(),
                node.healthy_log_volumes()
            ));
        }
        for pipeline in self.ledger.pipelines().filter(|it| it.state == PipelineState::Allocated) {
            let members = pipeline.members.iter().filter_map(|id| self.nodes.get(*id));
            let hosts: Vec<&str> = members.map(|node| node.details.host_name.as_str()).collect();
            lines.push(format!(
                "Pipeline {} is ALLOCATED. If it does not open, check that its members ({}) can resolve and reach each other",
                pipeline.id,
                hosts.join(", ")
            ));
        }
        if let Err(error) = self.place(&mut cluster_load, three) {
            let why = match error {
                // The error's own text is Java Ozone's, which blames the health of datanodes that
                // are only at their limit.
                PlacementError::Nodes { required, found } if found < required => format!(
                    "a pipeline needs {required} datanodes below their pipeline limit, and there are {found}"
                ),
                PlacementError::Nodes { .. } => {
                    "the datanodes below their pipeline limit do not span two racks".to_owned()
                }
                error => error.to_string(),
            };
            lines.push(format!("Why there are no more: {why}"));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use crate::pipeline::PipelineLimit;
    use crate::test_world::World;

    #[test]
    fn the_number_of_pipelines_has_a_reason() {
        let mut world = World::ready(3);
        let lines = world.core.explain_pipelines();
        assert_eq!(lines[0], "2 pipelines of RATIS/THREE and 3 of RATIS/ONE");
        assert!(
            lines[2].contains(": 2 of 2, leads 1") || lines[3].contains(": 2 of 2, leads 1"),
            "{lines:?}"
        );
        assert!(lines.last().unwrap().contains("exceed the limit"), "{lines:?}");
    }

    #[test]
    fn datanodes_that_carry_all_they_may_are_not_called_unhealthy() {
        let mut world = World::ready(3);
        world.core.rules.pipeline_limit = PipelineLimit::Automatic;
        let lines = world.core.explain_pipelines();
        assert!(
            lines.last().unwrap().ends_with("below their pipeline limit, and there are 0"),
            "{lines:?}"
        );
    }

    #[test]
    fn a_pipeline_that_has_not_opened_names_its_members() {
        let mut world = World::new(crate::Rules::default());
        (1..=3).for_each(|number| world.register(number));
        let lines = world.core.explain_pipelines();
        let names_all =
            |line: &String| ["ALLOCATED", "dn1", "dn2", "dn3"].iter().all(|it| line.contains(it));
        assert!(lines.iter().any(names_all), "{lines:?}");
    }
}
