//! What SCM reports at `/health/diagnosis`.

use std::path::PathBuf;

use hdds_types::PipelineState;
use ozone_http::axum::Router;
use ozone_http::diagnosis::{self, Check, Finding, Kind, Observation};
use ozone_http::health::Probe;
use scm_core::Core;
use scm_core::replication::Health;

use crate::http::About;

/// `disks` are the directories of the database and of the Raft log.
pub fn routes(about: About, readiness: Probe, disks: [PathBuf; 2]) -> Router {
    let checks = disks.map(Check::Directory);
    diagnosis::routes(move || {
        let (readiness, raft, checks) = (readiness(), about.raft.clone(), checks.to_vec());
        let findings = about.shared.read(findings);
        async move {
            let mut seen = Observation::new(&readiness.await, checks);
            seen.findings.extend(findings);
            for follower in raft.silent_followers().await {
                seen.unreachable(follower.address, follower.silence);
            }
            seen
        }
    })
}

fn findings(core: &Core) -> Vec<Finding> {
    let open = || core.ledger.pipelines().filter(|it| it.state == PipelineState::Open);
    let pipelines = [1_usize, 3]
        .into_iter()
        .filter(|factor| !open().any(|it| it.members.len() == *factor))
        .map(|factor| Finding::new(Kind::NoPipeline, factor.to_string()));
    let containers = Health::ALL
        .into_iter()
        .filter(|health| core.replication.with_health(*health).next().is_some())
        .map(|health| Finding::new(Kind::Containers, health.name()));
    let stopped = (!core.replication.running).then(|| Finding::new(Kind::ReplicationStopped, ""));
    pipelines.chain(containers).chain(stopped).collect()
}
