//! What is wrong, by the observations alone.

use ozone_http::health::Condition;
use serde::Serialize;

use crate::{Datanode, Member, Members, Role, Storage};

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

/// The worst first.
pub(crate) fn of(members: &Members, storage: Option<&anyhow::Result<Storage>>) -> Vec<Problem> {
    let mut problems = of_service("om", "Ozone Manager", &members.ozone_managers);
    problems.extend(of_service("scm", "SCM", &members.scms));
    match storage {
        Some(Ok(storage)) => {
            problems.extend(of_writes(storage));
            problems.extend(storage.datanodes.iter().flat_map(of_datanode));
            problems.extend(of_containers(storage));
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

fn of_service(command: &str, title: &str, members: &[Member]) -> Vec<Problem> {
    let count = |role| members.iter().filter(|member| member.role == role).count();
    let has_leader = count(Role::Leader) > 0;
    let mut problems = Vec::new();
    if !has_leader && count(Role::Follower) > 0 {
        let (running, all) = (members.len() - count(Role::Down), members.len());
        let message = format!("no leader; {running} of {all} members are running");
        let advice = format!(
            "start the members that are down. If a majority has lost its disks: `ozone repair recover --{command}` on the survivor"
        );
        let action = "requests wait; a leader is elected once a majority with its state is running";
        let known = members.iter().filter_map(|it| it.readiness.as_ref()?.for_seconds);
        let no_leader = problem(Severity::Critical, title, &message, action, &advice);
        problems.push(Problem { for_seconds: known.min(), ..no_leader });
    }
    if members.iter().any(|member| member.has(Condition::NotFinalized)) {
        let action =
            "it serves with the features of the previous release, to which it can still go back";
        let advice = format!("`ozone admin {command} finalizeupgrade`");
        problems.push(problem(
            Severity::Warning,
            title,
            "the upgrade is not finalized",
            action,
            &advice,
        ));
    }
    let severity = if has_leader { Severity::Warning } else { Severity::Critical };
    for member in members {
        let subject = &format!("{title} {} ({})", member.id, member.rpc);
        if member.has(Condition::DiskFull) {
            let message = "the disk of its database or Raft log is full";
            let action = "it stops serving when a write fails";
            problems.push(problem(Severity::Warning, subject, message, action, "free space there"));
        }
        let error = member.error.as_deref().unwrap_or_default();
        let unready = member.readiness.as_ref().filter(|it| !it.ready && has_leader);
        problems.extend(match (member.role, unready) {
            (Role::Down, _) => {
                let action = if has_leader { "the other members serve" } else { "requests wait" };
                let advice = match members.len() {
                    1 => format!("start `ozone {command}`. If its disk is lost: `ozone repair restore DIR --{command}`"),
                    _ => format!("start `ozone {command}`. If its disk is lost: `ozone {command} --bootstrap`"),
                };
                Some(problem(severity, subject, &format!("down: {error}"), action, &advice))
            }
            (Role::Unknown, _) => {
                let message = format!("rejected the probe: {error}");
                Some(problem(severity, subject, &message, "unknown", "check your credentials, then its log"))
            }
            // The leader's safe mode is a problem of its own, with the rules.
            (Role::Leader, Some(_)) if member.has(Condition::SafeMode) => None,
            (_, Some(readiness)) => {
                let message = format!("not ready: {}", readiness.reason);
                let unready = problem(severity, subject, &message, "it retries", "if this lasts, read its log");
                Some(Problem { for_seconds: readiness.for_seconds, ..unready })
            }
            (_, None) => None,
        });
    }
    problems
}

fn of_writes(storage: &Storage) -> Vec<Problem> {
    let mut problems = Vec::new();
    let copies = if storage.datanodes.len() >= 3 { 3 } else { 1 };
    if let Some(rules) = &storage.safe_mode {
        let rules: Vec<&str> = rules.iter().filter_map(|rule| rule.lines().next()).collect();
        problems.push(problem(
            Severity::Critical,
            "SCM",
            &format!("in safe mode, until: {}", rules.join("; ")),
            "writes wait until enough datanodes have reported",
            "start the missing datanodes. If they or their containers are gone for good: `ozone admin safemode exit`",
        ));
    } else if !storage.open_pipelines.contains_key(&copies) {
        problems.push(problem(
            Severity::Critical,
            "pipelines",
            &format!("none is open with replication factor {copies}"),
            "writes wait; SCM creates one once enough datanodes are healthy and have space",
            "`ozone admin pipeline list --explain`",
        ));
    }
    if !storage.replication_manager_running {
        let (action, advice) =
            ("lost replicas are not replaced", "`ozone admin replicationmanager start`");
        problems.push(problem(Severity::Warning, "replication manager", "stopped", action, advice));
    }
    problems
}

fn of_datanode(node: &Datanode) -> Vec<Problem> {
    if matches!(node.operational_state, "DECOMMISSIONED" | "IN_MAINTENANCE") {
        return Vec::new();
    }
    let subject = &format!("datanode {} ({})", node.host, node.id);
    let warning = |message: &str, action, advice| {
        problem(Severity::Warning, subject, message, action, advice)
    };
    let start = "start `ozone datanode` there, or check its network";
    let absent = match node.health {
        "DEAD" => Some(warning("DEAD", "its containers are replicated to other datanodes", start)),
        "STALE" => Some(warning(
            "STALE",
            "its pipelines are closed; it counts as DEAD after ozone.scm.dead.node.interval",
            start,
        )),
        _ if node.is_silent => {
            Some(warning("missed a heartbeat", "clients use other replicas and pipelines", start))
        }
        _ => None,
    };
    if let Some(absent) = absent {
        return vec![Problem { for_seconds: node.seconds_since_heartbeat, ..absent }];
    }
    let failed = node.failed_volumes.iter().map(|volume| {
        let action = "its containers are replicated from other datanodes";
        warning(
            &format!("volume {volume} has failed"),
            action,
            "replace the disk, and restart the datanode",
        )
    });
    let full = node.full_volumes.iter().map(|volume| {
        let advice =
            "free space, or add a disk or a datanode and run `ozone admin containerbalancer start`";
        warning(&format!("volume {volume} is full"), "new blocks go to other volumes", advice)
    });
    failed.chain(full).collect()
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

fn of_containers(storage: &Storage) -> impl Iterator<Item = Problem> {
    storage.containers.iter().filter_map(|(health, count)| {
        let (_, severity, action) =
            CONTAINER_HEALTH.iter().find(|(word, ..)| health.contains(word))?;
        let advice = match storage.container_samples.get(health).and_then(|ids| ids.first()) {
            Some(id) => format!("`ozone admin container info --explain {id}`"),
            None => "`ozone admin container report`".to_owned(),
        };
        Some(problem(*severity, "containers", &format!("{count} {health}"), action, &advice))
    })
}

#[cfg(test)]
mod tests {
    use hdds_client::addresses::HostPort;

    use super::*;

    fn service(roles: &[Role]) -> Vec<Member> {
        let member = |(role, n): (&Role, u16)| Member {
            id: format!("m{n}"),
            rpc: HostPort { host: "host".to_owned(), port: n },
            http: String::new(),
            role: *role,
            error: None,
            readiness: None,
        };
        roles.iter().zip(1..).map(member).collect()
    }

    fn healthy() -> Storage {
        let node =
            Datanode { health: "HEALTHY", operational_state: "IN_SERVICE", ..Datanode::default() };
        Storage {
            datanodes: vec![node; 3],
            open_pipelines: [(3, 1)].into(),
            containers: [("CLOSED".to_owned(), 9), ("OVER_REPLICATED".to_owned(), 1)].into(),
            replication_manager_running: true,
            ..Storage::default()
        }
    }

    fn found(oms: &[Role], storage: Storage) -> Vec<(Severity, String)> {
        let members = Members { ozone_managers: service(oms), scms: service(&[Role::Leader]) };
        of(&members, Some(&Ok(storage))).into_iter().map(|it| (it.severity, it.message)).collect()
    }

    #[test]
    fn a_healthy_cluster_has_no_problem() {
        assert_eq!(found(&[Role::Follower, Role::Leader], healthy()), []);
    }

    #[test]
    fn a_member_that_is_down_is_critical_only_without_a_leader() {
        assert_eq!(
            found(&[Role::Leader, Role::Follower, Role::Down], healthy())[0].0,
            Severity::Warning
        );
        let worst = &found(&[Role::Follower, Role::Down, Role::Down], healthy())[0];
        assert_eq!(
            *worst,
            (Severity::Critical, "no leader; 1 of 3 members are running".to_owned())
        );
    }

    #[test]
    fn an_upgrade_that_is_not_finalized_is_one_warning_with_its_command() {
        let mut members = service(&[Role::Leader, Role::Follower]);
        for member in &mut members {
            let ready = ozone_http::health::Readiness::from(Ok(String::new()));
            member.readiness = Some(ready.with(Some(Condition::NotFinalized)));
        }
        let [problem] = &of_service("om", "Ozone Manager", &members)[..] else { panic!() };
        assert_eq!(problem.advice, "`ozone admin om finalizeupgrade`");
    }

    #[test]
    fn a_dead_datanode_is_a_problem_unless_it_was_decommissioned() {
        let mut storage = healthy();
        storage.datanodes[0].health = "DEAD";
        assert_eq!(
            found(&[Role::Leader], storage.clone()),
            [(Severity::Warning, "DEAD".to_owned())]
        );
        storage.datanodes[0].operational_state = "DECOMMISSIONED";
        assert_eq!(found(&[Role::Leader], storage), []);
    }

    #[test]
    fn missing_containers_come_before_a_failed_volume() {
        let mut storage = healthy();
        storage.datanodes[1].failed_volumes.push("/data/2".to_owned());
        storage.containers.insert("MISSING".to_owned(), 2);
        let messages: Vec<String> =
            found(&[Role::Leader], storage).into_iter().map(|it| it.1).collect();
        assert_eq!(messages, ["2 MISSING", "volume /data/2 has failed"]);
    }
}
