//! What a datanode reports at `/health/diagnosis`.

use std::sync::Arc;

use hdds_security::certificate;
use multiraft::SilentFollower;
use ozone_daemon::tasks;
use ozone_http::Pages;
use ozone_http::diagnosis::{self, Check, Finding, Kind, Observation};
use ratis_proto::common::RaftPeerProto;

use crate::heartbeat::reports;
use crate::node::Node;

/// Returns the HTTP route of `/health/diagnosis`.
pub fn routes(node: Arc<Node>) -> Pages {
    diagnosis::routes(move || {
        let node = node.clone();
        async move {
            let raft = node.services().map(|services| services.raft.clone());
            let seen = tasks::spawn_blocking(move || observe(&node));
            let mut seen = seen.await.unwrap_or_default();
            if let Some(raft) = raft {
                let silent = raft.silent_followers().await;
                let groups = raft.groups().into_iter().filter_map(|group| raft.info(group));
                let peers: Vec<RaftPeerProto> = groups.flat_map(|group| group.peers).collect();
                for follower in silent.iter().filter(|it| !has_moved(&it.id, &silent, &peers)) {
                    seen.unreachable(follower.id.clone(), follower.silence);
                }
            }
            seen
        }
    })
}

/// Whether a peer has another address, at which it is not silent. Closed pipelines keep the old one until SCM removes them.
fn has_moved(id: &str, silent: &[SilentFollower], peers: &[RaftPeerProto]) -> bool {
    let is_silent_at = |address: &str| silent.iter().any(|it| it.id == id && it.address == address);
    peers.iter().any(|peer| peer.id == id.as_bytes() && !is_silent_at(&peer.address))
}

/// Collects the datanode's health findings. Blocks, because it queries the free space of the
/// volumes.
fn observe(node: &Node) -> Observation {
    let scms = node.settings.scms.iter().map(|scm| Check::Connection(scm.to_string()));
    let checks = scms.chain([Check::Directory(node.settings.metadata.clone())]);
    let mut seen = Observation::new(&crate::readiness::of(node).into(), checks.collect());
    for directory in node.absent_volumes.lock().iter() {
        seen.findings.push(Finding::new(Kind::VolumeEmpty, directory.to_string_lossy()));
    }
    let tls = node.security.as_ref().and_then(|security| security.tls());
    let now = node.settings.store.host.wall_millis();
    let invalid = tls.and_then(|tls| certificate::why_invalid(&tls.own_chain(), now));
    seen.findings
        .extend(invalid.map(|why| Finding::new(Kind::CertificateInvalid, "").because(why)));
    let Some(services) = node.services() else { return seen };
    for volume in services.store.volumes().iter().filter(|volume| !volume.is_failed()) {
        let failing = Finding::new(Kind::DeletionFailing, volume.root().to_string_lossy());
        seen.findings.extend(volume.deletion_error().map(|error| failing.because(error)));
        let directories = [Some(volume.root()), volume.database_path().parent()];
        seen.checks.extend(directories.into_iter().flatten().map(|it| Check::Directory(it.into())));
    }
    seen.findings.extend(node.stalls.lasting().into_iter().filter_map(|id| {
        let members = services.raft.info(id)?.peers.len();
        Some(Finding::new(Kind::PipelineStalled, id.to_string()).because(members.to_string()))
    }));
    let report = reports::node_report(node, &services);
    for volume in report.storage_report {
        if volume.failed() {
            seen.findings.push(Finding::new(Kind::VolumeFailed, volume.storage_location));
        } else if volume.remaining() <= volume.free_space_to_spare() {
            seen.findings.push(Finding::new(Kind::VolumeFull, volume.storage_location));
        }
    }
    for log in report.metadata_storage_report {
        if log.failed() {
            seen.findings.push(Finding::new(Kind::VolumeFailed, log.storage_location));
        } else {
            seen.checks.push(Check::Directory(log.storage_location.into()));
        }
    }
    seen
}
