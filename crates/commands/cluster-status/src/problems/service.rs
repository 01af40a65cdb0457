//! Whether clients are served: by the datanodes together, and by each kind of gateway.

use std::collections::{BTreeMap, BTreeSet};

use ozone_http::diagnosis::Kind;

use super::{Problem, Severity, datanode_subject, problem};
use crate::gateways::HdfsHost;
use crate::{Datanode, Gateway, GatewayState, Member, Role, Storage};

const START_DATANODES: &str = "start the datanodes that are down, or check their network";

pub(super) fn of_availability(storage: &Storage) -> Vec<Problem> {
    let Some(found) = &storage.availability else {
        return of_heartbeats(storage).or_else(|| of_stalls(storage)).into_iter().collect();
    };
    let mut problems = Vec::from_iter(of_stalls(storage));
    if let Some(id) = found.unreadable_samples.first() {
        let more = if found.has_more_unreadable { " or more" } else { "" };
        problems.push(problem(
            Severity::Critical,
            "containers",
            &format!(
                "{}{more} UNREADABLE: too few of their datanodes respond",
                found.unreadable_containers
            ),
            "reads of their keys fail until those datanodes return",
            &format!("{START_DATANODES}; `ozone admin container info --explain {id}`"),
        ));
    }
    if !found.unwritable_replications.is_empty() {
        let configs = found.unwritable_replications.join(", ");
        problems.push(problem(
            Severity::Critical,
            "writes",
            &format!("no writable pipeline for {configs}: too few datanodes respond"),
            "these writes wait and then fail; SCM creates a pipeline if enough datanodes are left",
            &format!("{START_DATANODES} and their disks"),
        ));
    }
    problems
}

/// Returns a problem if stalled disks leave no quorum in any of the pipelines that get new blocks.
fn of_stalls(storage: &Storage) -> Option<Problem> {
    let (members, open) =
        [2, 3, 1].iter().find_map(|it| storage.open_pipelines.get_key_value(it))?;
    let stalls = storage.datanodes.iter().flat_map(|it| it.findings.of(Kind::PipelineStalled));
    let stalls = stalls.filter(|it| storage.open_pipeline_ids.contains(&it.object));
    let mut stalled_members = BTreeMap::<&str, usize>::new();
    for stall in stalls.filter(|it| it.error == members.to_string()) {
        *stalled_members.entry(&stall.object).or_default() += 1;
    }
    let blocked = stalled_members.into_values().filter(|count| 2 * count >= *members).count();
    (blocked as u64 >= *open).then(|| {
        problem(
            Severity::Critical,
            "writes",
            "no writable pipeline: too many disks have stalled",
            "writes wait and then fail",
            "repair the disks that complete no writes, or add a datanode",
        )
    })
}

/// Returns a problem if no datanode sends heartbeats. This is the fallback for an SCM that does not probe the datanodes.
fn of_heartbeats(storage: &Storage) -> Option<Problem> {
    let is_down =
        !storage.datanodes.is_empty() && !storage.datanodes.iter().any(|it| it.is_running());
    is_down.then(|| {
        problem(
            Severity::Critical,
            "datanodes",
            "none sends heartbeats",
            "reads and writes fail",
            START_DATANODES,
        )
    })
}

/// The processes of the HDFS gateways whose heartbeats an OM receives.
fn heard_by(om: &Member) -> impl Iterator<Item = HdfsHost> {
    om.gateways.iter().filter(|it| it.is_running()).filter_map(HdfsHost::of)
}

/// Finds HDFS gateways whose heartbeats miss the leader. A leader with an embedded gateway can send clients only to gateways whose heartbeats it receives.
pub(crate) fn of_unheard_gateways(
    ozone_managers: &[Member],
    datanodes: &[Datanode],
) -> Vec<Problem> {
    // A leader that runs Java Ozone reports neither its readiness nor gateways.
    let leader = ozone_managers.iter().find(|it| it.role == Role::Leader && it.readiness.is_some());
    let Some(leader) = leader else { return Vec::new() };
    if heard_by(leader).any(|it| it == HdfsHost::OzoneManager) {
        return of_embedded_gateways(leader, datanodes);
    }
    let hears = |om: &Member| heard_by(om).any(|it| it != HdfsHost::OzoneManager);
    let unheard = (!hears(leader) && ozone_managers.iter().any(hears)).then(|| {
        problem(
            Severity::Warning,
            &format!("OM {}", leader.id),
            "receives no heartbeats from the HDFS gateways, although other OMs do",
            "reads and writes through embedded gateways fail, and separate ones know no peers",
            "check this OM's address in the configuration of the gateways and datanodes, and restart them",
        )
    });
    Vec::from_iter(unheard)
}

fn of_embedded_gateways(leader: &Member, datanodes: &[Datanode]) -> Vec<Problem> {
    const ADVICE: &str = "check ozonide.hdfs.embedded and the OMs' addresses in the datanode's configuration, and restart it";
    if !heard_by(leader).any(|it| matches!(it, HdfsHost::Datanode(_))) {
        return vec![problem(
            Severity::Critical,
            &format!("OM {}", leader.id),
            "receives no heartbeats from the HDFS gateway of any datanode",
            "reads and writes through embedded gateways fail",
            ADVICE,
        )];
    }
    // A gateway whose heartbeats have ended is reported as down.
    let known = leader.gateways.iter().filter(|it| !it.is_stopped).filter_map(HdfsHost::of);
    let known = BTreeSet::from_iter(known);
    let of_datanode = |node: &Datanode| {
        let is_expected = node.is_running() && !node.is_out_of_service();
        (is_expected && !known.contains(&HdfsHost::Datanode(node.id.clone()))).then(|| {
            problem(
                Severity::Warning,
                &datanode_subject(&node.host, &node.id),
                &format!("OM {} receives no heartbeats from its HDFS gateway", leader.id),
                "HDFS clients use the other datanodes",
                ADVICE,
            )
        })
    };
    datanodes.iter().filter_map(of_datanode).collect()
}

pub(crate) fn of_gateways(gateways: &[Gateway]) -> Vec<Problem> {
    let served: BTreeSet<_> =
        gateways.iter().filter(|it| it.state == GatewayState::Up).map(|it| it.kind).collect();
    let of_gateway = |gateway: &Gateway| {
        let Gateway { kind, address, command, .. } = gateway;
        let message = match gateway.state {
            GatewayState::Down => {
                format!("down: {}", gateway.error.as_deref().unwrap_or("no heartbeat"))
            }
            GatewayState::Stopped if !served.contains(kind) => "stopped".to_owned(),
            _ => return None,
        };
        let (severity, action) = match served.contains(kind) {
            true => (Severity::Warning, format!("the other {kind} gateways serve")),
            false => {
                (Severity::Critical, format!("{kind} requests fail; no other gateway serves them"))
            }
        };
        let advice = format!(
            "start `ozone {command}` there. If it was removed on purpose: `ozone admin status --forget-gateways`"
        );
        let found =
            problem(severity, &format!("{kind} gateway {address}"), &message, &action, &advice);
        Some(found.lasting(Some(gateway.seconds_since_heartbeat)))
    };
    gateways.iter().filter_map(of_gateway).collect()
}
