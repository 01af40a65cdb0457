//! `SafeModeMetrics`: the progress of each exit rule.

use ozone_metrics::Records;
use scm_core::Core;
use scm_core::safe_mode::RuleStatus;

/// A rule, the name of its count, and the name of its threshold.
const NAMES: [(&str, &str, &str); 5] = [
    (
        "RatisContainerSafeModeRule",
        "ContainersWithOneReplicaReported",
        "ContainerWithOneReplicaReported",
    ),
    (
        "ECContainerSafeModeRule",
        "ContainersWithECDataReplicaReported",
        "ContainerWithECDataReplicaReported",
    ),
    ("DataNodeSafeModeRule", "RegisteredDatanodes", "RequiredDatanodes"),
    ("HealthyPipelineSafeModeRule", "HealthyPipelines", "HealthyPipelines"),
    (
        "OneReplicaPipelineSafeModeRule",
        "PipelinesWithAtleastOneReplicaReported",
        "PipelinesWithAtleastOneReplicaReported",
    ),
];

pub struct SafeMode {
    is_active: bool,
    duration_ms: u64,
    rules: Vec<RuleStatus>,
}

impl SafeMode {
    pub fn new(core: &Core) -> Self {
        Self {
            is_active: core.safe_mode.is_active(),
            duration_ms: core.safe_mode.duration_ms(),
            rules: core.safe_mode_rules(),
        }
    }

    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("SafeModeMetrics");
        record.gauge("ScmInSafeMode", self.is_active);
        record.gauge("ScmSafeModeExitDurationMs", self.duration_ms);
        for (name, count, threshold) in NAMES {
            // The pipeline rules can be disabled.
            let rule = self.rules.iter().find(|rule| rule.name == name);
            record.gauge(&format!("Current{count}Count"), rule.map_or(0, |rule| rule.count));
            record.gauge(&format!("Num{threshold}Threshold"), rule.map_or(0, |rule| rule.required));
        }
    }
}
