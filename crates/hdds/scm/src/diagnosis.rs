//! What SCM reports at `/health/diagnosis`.

use std::path::PathBuf;

use hdds_security::certificate;
use hdds_types::{PipelineState, ReplicationConfig, ReplicationFactor};
use ozone_http::Pages;
use ozone_http::diagnosis::{self, Check, Finding, Kind, Observation};
use ozone_http::health::Probe;
use ozone_transport::Credentials;
use scm_core::replication::Health;
use scm_core::{Core, Millis};

use crate::http::About;

/// Returns the route of `/health/diagnosis`. `disks` are the directories of the database and the
/// Raft log.
pub fn routes(
    about: About,
    readiness: Probe,
    disks: [PathBuf; 2],
    tls: Option<Credentials>,
) -> Pages {
    let checks = disks.map(Check::Directory);
    diagnosis::routes(move || {
        let (readiness, raft, checks) = (readiness(), about.raft.clone(), checks.to_vec());
        let mut findings = about.shared.with(|core, now| findings(core, now));
        findings.extend(about.shared.clock().finding());
        let invalid = tls
            .as_ref()
            .and_then(|tls| certificate::why_invalid(&tls.own_chain(), ozone_daemon::now_ms()));
        findings.extend(invalid.map(|why| Finding::new(Kind::CertificateInvalid, "").because(why)));
        let cluster_id = about.shared.read(|core| core.identity.cluster_id.clone());
        async move {
            let mut seen = Observation::new(&readiness.await, checks);
            seen.findings.extend(findings);
            seen.cluster_id = Some(cluster_id);
            for follower in raft.silent_followers().await {
                seen.unreachable(follower.address, follower.silence);
            }
            seen
        }
    })
}

fn findings(core: &Core, now: Millis) -> Vec<Finding> {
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
    let factors = [ReplicationFactor::One, ReplicationFactor::Three];
    let replicated = factors.map(|it| (ReplicationConfig::Ratis(it), it.count().to_string()));
    let erasure_coded =
        core.ledger.replications().filter(|it| matches!(it, ReplicationConfig::Ec(_)));
    let configs = replicated.into_iter().chain(erasure_coded.map(|it| (it, it.to_string())));
    let no_space = configs.filter_map(|(config, name)| {
        Some(Finding::new(Kind::NoSpace, name).because(core.space_shortage(config, now)?))
    });
    let (unknown, unreferenced) = core.unknown_containers();
    let counted = [
        (Kind::UnknownContainers, unknown),
        (Kind::UnreferencedContainers, unreferenced),
        (Kind::ClosingDegraded, core.degraded_closing_containers()),
    ];
    let counted = counted.into_iter().filter(|(_, count)| *count > 0);
    let counted = counted.map(|(kind, count)| Finding::new(kind, "").because(count.to_string()));
    pipelines.chain(containers).chain(stopped).chain(no_space).chain(counted).collect()
}
