//! What is wrong, by the observations alone.

mod archive;
mod daemons;
mod guards;
mod membership;
mod recovery;
mod service;
#[cfg(test)]
mod tests;

use ozone_http::diagnosis::{Finding, Kind};
use ozone_http::health::Condition;
use serde::Serialize;

pub(crate) use self::daemons::Daemons;
pub(crate) use self::guards::of_guards;
pub(crate) use self::service::{of_gateways, of_unheard_gateways};
use crate::findings::Findings;
use crate::members::{common_cluster, leading_scm};
use crate::{Datanode, Member, Members, Role, Storage};

const START_DATANODE: &str = "start `ozone datanode` there, or check its network";

/// How bad it is. Its number is the exit code, as for monitoring plugins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Severity {
    /// Nothing is wrong.
    Ok = 0,
    /// Clients are served, with less redundancy or capacity.
    Warning = 1,
    /// Requests fail or wait, or data is unavailable.
    Critical = 2,
}

/// One thing that is wrong.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Problem {
    /// How bad it is.
    pub severity: Severity,
    /// The service, daemon or kind of container.
    pub subject: String,
    /// What is wrong with it.
    pub message: String,
    /// For how long, where a daemon knows that.
    pub for_seconds: Option<u64>,
    /// What the cluster does about it.
    pub cluster_action: String,
    /// What the operator should do.
    pub advice: String,
}

fn problem(
    severity: Severity,
    subject: &str,
    message: &str,
    action: &str,
    advice: &str,
) -> Problem {
    Problem {
        severity,
        subject: subject.to_owned(),
        message: message.to_owned(),
        for_seconds: None,
        cluster_action: action.to_owned(),
        advice: advice.to_owned(),
    }
}

impl Problem {
    fn lasting(self, for_seconds: Option<u64>) -> Self {
        Self { for_seconds, ..self }
    }
}

fn member_subject(title: &str, member: &Member) -> String {
    format!("{title} {} ({})", member.id, member.rpc)
}

fn datanode_subject(host: &str, id: &str) -> String {
    format!("datanode {host} ({id})")
}

fn disk_full(subject: &str, directory: &str) -> Problem {
    let message = format!("the disk of {directory} is full");
    problem(
        Severity::Warning,
        subject,
        &message,
        "it takes no writes until space is freed",
        "free space there",
    )
}

/// The worst first.
pub(crate) fn of(members: &Members, storage: Option<&anyhow::Result<Storage>>) -> Vec<Problem> {
    let datanodes = storage.and_then(|it| it.as_ref().ok()).map(|it| it.datanodes.as_slice());
    let daemons = Daemons::new(members, datanodes.unwrap_or_default());
    let mut problems = of_clusters(members);
    problems.extend(of_service("om", "Ozone Manager", &members.ozone_managers, &daemons));
    problems.extend(of_service("scm", "SCM", &members.scms, &daemons));
    problems.extend(daemons.problems());
    problems.extend(guards::of_older_members(&members.ozone_managers));
    problems.extend(archive::of(&members.ozone_managers, datanodes));
    problems.extend(recovery::of_ozone_managers(&members.ozone_managers));
    match storage {
        Some(Ok(storage)) => {
            let leader = leading_scm(&members.scms);
            let scm = leader.map(|scm| scm.findings.clone()).unwrap_or_default();
            let datanodes = storage.datanodes.iter().chain(&storage.unregistered);
            problems.extend(datanodes.flat_map(of_empty_volumes));
            problems.extend(service::of_availability(storage));
            problems.extend(of_writes(storage, &scm));
            problems.extend(membership::of(storage, &scm));
            problems.extend(storage.datanodes.iter().flat_map(of_datanode));
            problems.extend(of_containers(storage, &scm));
            problems.extend(recovery::of_rivals(members, storage));
            problems.extend(recovery::of_scm(storage, &scm));
        }
        Some(Err(error)) => {
            let message = format!("failed to list datanodes and containers: {error:#}");
            problems.push(problem(
                Severity::Warning,
                "SCM",
                &message,
                "nothing",
                "repeat this command",
            ));
        }
        None => {}
    }
    problems.sort_by_key(|problem| std::cmp::Reverse(problem.severity));
    problems
}

/// The members that belong to another cluster than most.
fn of_clusters(members: &Members) -> Vec<Problem> {
    let Members { ozone_managers, scms } = members;
    let Some(common) = common_cluster(ozone_managers.iter().chain(scms)) else { return Vec::new() };
    let mut problems = Vec::new();
    for (command, title, members) in [("om", "Ozone Manager", ozone_managers), ("scm", "SCM", scms)]
    {
        for member in members {
            let Some(id) = member.cluster_id.as_deref().filter(|id| *id != common) else {
                continue;
            };
            problems.push(problem(
                // Clients do not know the cluster id, and may be served by it.
                if member.role == Role::Leader { Severity::Critical } else { Severity::Warning },
                &member_subject(title, member),
                &format!("belongs to the cluster {id}, not to {common}"),
                "the other daemons do not work with it",
                &format!("check its address. If it was initialized by mistake: stop it, and `ozone repair restore --{command}` there"),
            ));
        }
    }
    problems
}

fn of_service(
    command: &str,
    title: &str,
    members: &[Member],
    daemons: &Daemons<'_>,
) -> Vec<Problem> {
    let count = |role| members.iter().filter(|member| member.role == role).count();
    let has_leader = count(Role::Leader) > 0;
    let without_leader = members.iter().filter_map(|it| it.readiness.as_ref()?.for_seconds).min();
    let mut problems = Vec::new();
    let is_suspended = members
        .iter()
        .any(|member| member.has(Condition::Diverged) || member.has(Condition::Rival));
    if !has_leader && !is_suspended && count(Role::Follower) > 0 {
        let (running, all) = (members.len() - count(Role::Down), members.len());
        let message = format!("no leader; {running} of {all} members are running");
        let advice = format!(
            "start the members that are down. If a majority has lost its disks: stop the survivor, and `ozone repair restore --{command}` there"
        );
        let action = "requests wait; a leader is elected once a majority with its state is running";
        let no_leader = problem(Severity::Critical, title, &message, action, &advice);
        problems.push(no_leader.lasting(without_leader));
    }
    if members.iter().any(|member| member.has(Condition::NotFinalized)) {
        let action =
            "it serves with the features of the previous release, to which it can still go back";
        let advice = format!("`ozone admin {command} finalizeupgrade`");
        let known = members.iter().filter_map(|it| it.findings.seconds(Kind::NotFinalized, ""));
        problems.push(
            problem(Severity::Warning, title, "the upgrade is not finalized", action, &advice)
                .lasting(known.max()),
        );
    }
    problems.extend(of_group_size(command, title, members));
    let severity = if has_leader { Severity::Warning } else { Severity::Critical };
    for member in members {
        let subject = &member_subject(title, member);
        if member.has(Condition::DiskFull) && member.findings.of(Kind::DiskFull).next().is_none() {
            problems.push(disk_full(subject, "its database or Raft log"));
        }
        let error = member.error.as_deref().unwrap_or_default();
        let unready =
            member.readiness.as_ref().filter(|it| !it.ready && (has_leader || is_suspended));
        problems.extend(match (member.role, unready) {
            (Role::Down, _) => {
                let action = if has_leader { "the other members serve" } else { "requests wait" };
                let advice = format!("start `ozone {command}`. If its disk is lost or it does not start: `ozone repair restore --{command}` there");
                let down = problem(severity, subject, &format!("down: {error}"), action, &advice);
                Some(down.lasting(daemons.seconds_unreachable(&member.peer_names)))
            }
            (Role::Unknown, _) => {
                let message = format!("rejected the probe: {error}");
                Some(problem(severity, subject, &message, "unknown", "check your credentials, then its log"))
            }
            // The leader's safe mode is a problem of its own, with the rules.
            (Role::Leader, Some(_)) if member.has(Condition::SafeMode) => None,
            (_, Some(readiness)) if member.has(Condition::Diverged) => {
                let advice = format!("start the members that are down. If all differ: stop them, and `ozone repair restore --{command} --state 1` on the one to keep");
                let diverged = problem(severity, subject, &readiness.reason, "it rejects requests until a majority agrees", &advice);
                Some(diverged.lasting(member.findings.seconds(Kind::NotReady, "")))
            }
            (_, Some(readiness)) if member.has(Condition::Rival) => {
                let advice = format!("stop it, and `ozone repair restore --{command}` there. To keep it instead, stop the other leader and restart this one");
                let rival = problem(severity, subject, &readiness.reason, "it rejects requests until it is restarted", &advice);
                Some(rival.lasting(member.findings.seconds(Kind::NotReady, "")))
            }
            // The member blames the others, since it cannot know that they have a leader.
            (_, Some(readiness)) if has_leader && readiness.reason.starts_with("no leader") => {
                let advice = "check that its disks complete writes, then the network between it and the leader";
                let cut_off = problem(severity, subject, "not ready: out of contact with the leader", "the other members serve", advice);
                Some(cut_off.lasting(readiness.for_seconds.max(member.findings.seconds(Kind::NotReady, ""))))
            }
            (_, Some(readiness)) => {
                let message = format!("not ready: {}", readiness.reason);
                let severity = if member.role == Role::Leader { Severity::Critical } else { severity };
                let unready = problem(severity, subject, &message, "it retries", "if this lasts, read its log");
                let seen = member.findings.seconds(Kind::NotReady, "");
                Some(unready.lasting(readiness.for_seconds.max(seen)))
            }
            (_, None) => None,
        });
    }
    problems
}

/// A member that the settings lack is not probed, but counts for the quorum. One address may also be a client's way into a larger group.
fn of_group_size(command: &str, title: &str, members: &[Member]) -> Option<Problem> {
    let leader = members.iter().find(|it| it.role == Role::Leader)?;
    let (size, configured) = (leader.readiness.as_ref()?.group_size?, members.len());
    (size > configured && configured > 1).then(|| {
        let message =
            format!("the Raft group has {size} members, but the settings name {configured}");
        let action = "the others count for the quorum, also if they no longer exist";
        let advice = format!(
            "add them to the settings, or remove them with `ozone admin {command} decommission`"
        );
        problem(Severity::Warning, title, &message, action, &advice)
    })
}

fn of_writes(storage: &Storage, scm: &Findings) -> Vec<Problem> {
    let mut problems = Vec::new();
    let copies = if storage.datanodes.len() >= 3 { 3 } else { 1 };
    if let Some(rules) = &storage.safe_mode {
        let seconds = scm.seconds(Kind::SafeMode, "");
        let rules: Vec<&str> = rules.iter().filter_map(|rule| rule.lines().next()).collect();
        problems.push(problem(
            Severity::Critical,
            "SCM",
            &format!("in safe mode, until: {}", rules.join("; ")),
            "writes wait until enough datanodes have reported",
            match storage.datanodes.is_empty() && storage.containers.values().all(|count| *count == 0) {
                true => "start the datanodes. If they have data, SCM was started on an empty disk: stop all OMs and SCMs, and `ozone repair restore` on one machine",
                false => "start the missing datanodes. If they or their containers are permanently lost: `ozone admin safemode exit`",
            },
        ).lasting(seconds));
    } else if let Some(full) = scm.of(Kind::NoSpace).find(|it| it.object == copies.to_string()) {
        problems.push(out_of_space(&format!("replication factor {copies}"), full));
    } else if storage.open_pipelines.contains_key(&2) {
        problems.push(problem(
            Severity::Warning,
            "writes",
            "degraded: only two datanodes are available, so new blocks get two replicas",
            "writes continue; SCM adds the third replica once another datanode is available",
            "start, repair or add a datanode; `ozone admin pipeline list --explain`",
        ));
    } else if !storage.open_pipelines.contains_key(&copies) {
        problems.push(
            problem(
                Severity::Critical,
                "pipelines",
                &format!("none is open with replication factor {copies}"),
                "writes wait; SCM creates one once enough datanodes are healthy and have space",
                "`ozone admin pipeline list --explain`",
            )
            .lasting(scm.seconds(Kind::NoPipeline, &copies.to_string())),
        );
    }
    let erasure_codes = scm.of(Kind::NoSpace).filter(|it| it.object.parse::<usize>().is_err());
    problems.extend(erasure_codes.map(|full| out_of_space(&full.object, full)));
    if !storage.replication_manager_running {
        let (action, advice) =
            ("lost replicas are not replaced", "`ozone admin replicationmanager start`");
        let stopped = problem(Severity::Warning, "replication manager", "stopped", action, advice);
        problems.push(stopped.lasting(scm.seconds(Kind::ReplicationStopped, "")));
    }
    problems
}

fn out_of_space(replication: &str, finding: &Finding) -> Problem {
    problem(
        Severity::Critical,
        "writes",
        &format!("out of space with {replication}. {}", finding.error),
        "writes wait and then fail; they resume once enough datanodes have space",
        "delete data, or add a disk or a datanode; `ozone admin datanode usageinfo --most-used`",
    )
    .lasting(Some(finding.for_seconds))
}

fn of_empty_volumes(node: &Datanode) -> impl Iterator<Item = Problem> {
    node.findings.of(Kind::VolumeEmpty).map(|finding| {
        let directory = &finding.object;
        problem(
            Severity::Warning,
            &datanode_subject(&node.host, &node.id),
            &format!("volume {directory} is empty; its disk may not be mounted"),
            "nothing is written there, and its containers count as lost",
            &format!(
                "mount the disk, or if it was replaced: `touch {directory}/replacement`. Then restart the datanode"
            ),
        )
        .lasting(Some(finding.for_seconds))
    })
}

fn of_datanode(node: &Datanode) -> Vec<Problem> {
    if node.is_out_of_service() {
        return Vec::new();
    }
    let subject = &datanode_subject(&node.host, &node.id);
    let warning = |message: &str, action: &str, advice: &str| {
        problem(Severity::Warning, subject, message, action, advice)
    };
    let absent = match node.health {
        "DEAD" => Some(warning(
            "DEAD",
            "its containers are replicated to other datanodes",
            START_DATANODE,
        )),
        "STALE" => Some(warning(
            "STALE",
            "its pipelines are closed; it counts as DEAD after ozone.scm.dead.node.interval",
            START_DATANODE,
        )),
        _ if node.is_silent => Some(warning(
            if node.is_only_unreachable { "not responding" } else { "missed a heartbeat" },
            "clients use other replicas and pipelines, if there are any",
            START_DATANODE,
        )),
        _ => None,
    };
    if let Some(absent) = absent {
        return vec![absent.lasting(node.seconds_since_heartbeat)];
    }
    // Those have a problem of their own, which names the cause.
    let lacks = |kind| {
        move |volume: &&String| {
            !node.findings.of(kind).any(|it| std::path::Path::new(volume).starts_with(&it.object))
        }
    };
    let failed = node.failed_volumes.iter().filter(lacks(Kind::VolumeEmpty)).map(|volume| {
        let action = "its containers are replicated from other datanodes";
        warning(
            &format!("volume {volume} has failed"),
            action,
            "replace the disk, and restart the datanode",
        )
        .lasting(node.findings.seconds(Kind::VolumeFailed, volume))
    });
    let full = node.full_volumes.iter().filter(lacks(Kind::NoInodes)).map(|volume| {
        let advice =
            "free space, or add a disk or a datanode and run `ozone admin containerbalancer start`";
        warning(&format!("volume {volume} is full"), "new blocks go to other volumes", advice)
            .lasting(node.findings.seconds(Kind::VolumeFull, volume))
    });
    let unhealthy = node.unhealthy_replicas.first().map(|id| {
        warning(
            &format!("its replica of container {id} is UNHEALTHY"),
            "the replication manager replaces it from a healthy replica",
            &format!("`ozone admin container info --explain {id}`; check the disk"),
        )
    });
    failed.chain(full).chain(unhealthy).collect()
}

/// A word in the names of health states, and what it means. The first that fits counts.
const CONTAINER_HEALTH: [(&str, Severity, &str); 5] = [
    (
        "MISSING",
        Severity::Critical,
        "SCM waits for a datanode with a replica; `ozone admin fsck` names the keys",
    ),
    (
        "UNHEALTHY",
        Severity::Warning,
        "the corrupt replicas are kept, and reconciled where possible",
    ),
    ("STUCK", Severity::Warning, "it is readable; SCM waits for a second datanode that wrote it"),
    ("UNDER_REPLICATED", Severity::Warning, "the replication manager adds replicas"),
    ("MIS_REPLICATED", Severity::Warning, "the replication manager moves replicas to other racks"),
];

fn of_containers(storage: &Storage, scm: &Findings) -> impl Iterator<Item = Problem> {
    let closing = scm.of(Kind::ClosingDegraded).map(|finding| {
        let message = format!("{} CLOSING with too few healthy replicas", finding.error);
        let action = "they are re-replicated once they have closed";
        let advice = "wait; `ozone admin container list --state CLOSING`";
        problem(Severity::Warning, "containers", &message, action, advice)
            .lasting(Some(finding.for_seconds))
    });
    let closed = storage.containers.iter().filter_map(|(health, count)| {
        let (_, severity, action) =
            CONTAINER_HEALTH.iter().find(|(word, ..)| health.contains(word))?;
        let excused = if health == "MISSING" { &storage.abandoned_containers[..] } else { &[] };
        let count = count.checked_sub(excused.len() as u64).filter(|count| *count > 0)?;
        let mut samples = storage.container_samples.get(health).into_iter().flatten();
        let advice = match samples.find(|id| !excused.contains(id)) {
            Some(id) => format!("`ozone admin container info --explain {id}`"),
            None => "`ozone admin container report`".to_owned(),
        };
        let found = problem(*severity, "containers", &format!("{count} {health}"), action, &advice);
        Some(found.lasting(scm.seconds(Kind::Containers, health)))
    });
    let abandoned = storage.abandoned_containers.first().map(|id| {
        let count = storage.abandoned_containers.len();
        let message = format!("{count} MISSING, but without the blocks of any key");
        let action = "a failed erasure-coded write leaves such a container; it is deleted after its blocks";
        let advice = format!(
            "`ozone admin fsck` also checks snapshots and uploads; `ozone admin container info --explain {id}`"
        );
        problem(Severity::Warning, "containers", &message, action, &advice)
    });
    closed.chain(closing).chain(abandoned)
}
