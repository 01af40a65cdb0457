//! Datanodes that take no part in the cluster, although SCM lists none of them as STALE or DEAD.

use std::collections::BTreeSet;

use ozone_http::diagnosis::Kind;

use super::{Problem, START_DATANODE, Severity, datanode_subject, problem};
use crate::Storage;
use crate::findings::Findings;

pub(super) fn of(storage: &Storage, scm: &Findings) -> Vec<Problem> {
    of_duplicates(storage)
        .chain(of_unregistered(storage, scm))
        .chain(of_third_replicas(storage))
        .collect()
}

fn of_duplicates(storage: &Storage) -> impl Iterator<Item = Problem> {
    storage.availability.iter().flat_map(|it| &it.duplicate_datanodes).map(|duplicate| {
        problem(
            Severity::Warning,
            &datanode_subject(&duplicate.host, &duplicate.id),
            &format!(
                "duplicate id: it is used by {} and by {}",
                duplicate.owner, duplicate.rejected
            ),
            "SCM keeps the first, and rejects the second",
            "stop the one that is a clone; see docs/operate/datanodes.md#cloned-machines",
        )
        .lasting(Some(duplicate.for_seconds))
    })
}

fn of_unregistered(storage: &Storage, scm: &Findings) -> Vec<Problem> {
    let of_datanode = |(id, host): (&String, &String)| {
        let subject = datanode_subject(host, id);
        let warning = |action: &str, advice: &str| {
            problem(
                Severity::Warning,
                &subject,
                "has not registered since SCM started",
                action,
                advice,
            )
        };
        if storage.safe_mode.is_some() {
            return Some(
                warning("SCM waits for it", START_DATANODE)
                    .lasting(scm.seconds(Kind::SafeMode, "")),
            );
        }
        // SCM knows such a datanode only by its open pipelines.
        let closes = storage.pipelines_of_absent.get(id)?.iter();
        let closes: Vec<_> =
            closes.map(|id| format!("`ozone admin pipeline close {id}`")).collect();
        let advice = format!("{START_DATANODE}. If it is permanently gone: {}", closes.join(", "));
        Some(warning("its replicas count as lost, and are replaced where possible", &advice))
    };
    storage.unregistered_datanodes.iter().filter_map(of_datanode).collect()
}

/// Warns of pipelines with an unreachable member. SCM keeps the pipelines of a datanode that sends heartbeats, even if no write reaches it.
fn of_third_replicas(storage: &Storage) -> Option<Problem> {
    let running = || storage.datanodes.iter().filter(|node| node.is_running());
    let findings = running().flat_map(|node| node.findings.of(Kind::Unreachable));
    let unreachable: BTreeSet<&String> = findings.map(|finding| &finding.object).collect();
    let cut_off: BTreeSet<_> =
        running().map(|node| &node.id).filter(|id| unreachable.contains(id)).collect();
    let pipelines = &storage.replicated_pipelines;
    let degraded =
        pipelines.iter().filter(|members| members.iter().any(|id| cut_off.contains(id))).count();
    (degraded > 0 && !storage.open_pipelines.contains_key(&2)).then(|| {
        problem(
            Severity::Warning,
            "writes",
            &format!("degraded: {degraded} of {} pipelines have a datanode that is not reachable, so new blocks may get only two replicas", pipelines.len()),
            "writes continue; that datanode catches up once it is reachable",
            match running().any(|node| cut_off.contains(&node.id) && !node.failed_volumes.is_empty()) {
                true => "this ends once the pipelines on its failed volume are closed; if not, check the network and firewall between the datanodes",
                false => "check its address, and the network and firewall between the datanodes",
            },
        )
    })
}
