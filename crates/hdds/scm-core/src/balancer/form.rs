//! Converts the container balancer's settings to and from the protobuf in which Java Ozone stores
//! them, with the flag that says whether it runs.

use std::collections::BTreeSet;

use hdds_proto::hdds::ContainerBalancerConfigurationProto;
use hdds_types::ContainerId;

use super::Balancing;

impl Balancing {
    /// Encodes the balancer settings for `scm.db` and for status responses. `next` is the index of
    /// the next iteration.
    pub fn to_proto(&self, runs: bool, next: u32) -> ContainerBalancerConfigurationProto {
        let signed = |number: u64| Some(number.cast_signed());
        let ids = |ids: &BTreeSet<ContainerId>| {
            Some(ids.iter().map(ContainerId::to_string).collect::<Vec<_>>().join(","))
        };
        ContainerBalancerConfigurationProto {
            utilization_threshold: Some(self.threshold.to_string()),
            datanodes_involved_max_percentage_per_iteration: i32::try_from(self.nodes_percent_max)
                .ok(),
            size_moved_max_per_iteration: signed(self.bytes_max),
            size_entering_target_max: signed(self.entering_bytes_max),
            size_leaving_source_max: signed(self.leaving_bytes_max),
            iterations: Some(
                self.iterations.map_or(-1, |count| i32::try_from(count).unwrap_or(i32::MAX)),
            ),
            exclude_containers: ids(&self.other_containers),
            include_containers: ids(&self.only_containers),
            move_timeout: signed(self.move_timeout_ms),
            move_replication_timeout: signed(self.copy_timeout_ms),
            balancing_iteration_interval: signed(self.pause_ms),
            include_datanodes: Some(self.only_nodes.join(",")),
            exclude_datanodes: Some(self.other_nodes.join(",")),
            move_network_topology_enable: Some(self.near),
            trigger_du_before_move_enable: Some(false),
            should_run: runs,
            next_iteration_index: i32::try_from(next).ok(),
            include_non_standard_containers: Some(false),
        }
    }

    /// Returns these settings overridden by those in `proto`. Absent limits keep their value;
    /// absent lists become empty.
    pub fn with(&self, proto: &ContainerBalancerConfigurationProto) -> Self {
        let unsigned = |number: Option<i64>, default: u64| {
            number.and_then(|number| u64::try_from(number).ok()).unwrap_or(default)
        };
        let words = |text: &Option<String>| text.as_deref().map_or_else(Vec::new, words);
        Self {
            threshold: proto
                .utilization_threshold
                .as_ref()
                .and_then(|text| text.parse().ok())
                .unwrap_or(self.threshold),
            iterations: proto.iterations.map_or(self.iterations, |count| u32::try_from(count).ok()),
            nodes_percent_max: proto
                .datanodes_involved_max_percentage_per_iteration
                .and_then(|percent| u32::try_from(percent).ok())
                .unwrap_or(self.nodes_percent_max),
            bytes_max: unsigned(proto.size_moved_max_per_iteration, self.bytes_max),
            entering_bytes_max: unsigned(proto.size_entering_target_max, self.entering_bytes_max),
            leaving_bytes_max: unsigned(proto.size_leaving_source_max, self.leaving_bytes_max),
            pause_ms: unsigned(proto.balancing_iteration_interval, self.pause_ms),
            move_timeout_ms: unsigned(proto.move_timeout, self.move_timeout_ms),
            copy_timeout_ms: unsigned(proto.move_replication_timeout, self.copy_timeout_ms),
            near: proto.move_network_topology_enable.unwrap_or(self.near),
            only_containers: containers(&words(&proto.include_containers)),
            other_containers: containers(&words(&proto.exclude_containers)),
            only_nodes: words(&proto.include_datanodes),
            other_nodes: words(&proto.exclude_datanodes),
        }
    }
}

/// Splits a comma-separated list into its trimmed, non-empty items.
pub fn words(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// Parses container ids, each with an optional leading `#`, and skips invalid items.
pub fn containers(words: &[String]) -> BTreeSet<ContainerId> {
    let id = |word: &String| word.trim_start_matches('#').parse().ok().map(ContainerId);
    words.iter().filter_map(id).collect()
}
