//! Problems after a restore or recovery.

use ozone_http::diagnosis::Kind;

use super::{Problem, Severity, member_subject, problem};
use crate::findings::Findings;
use crate::{Member, Members, Role, Storage};

fn hold(cause: &str) -> Problem {
    problem(
        Severity::Warning,
        "deletions",
        &format!("on hold: {cause}"),
        "clients are served; lifecycle rules, trash, expiry, conversions and block deletion wait",
        "check the keys with `ozone admin fsck`, repeat the changes that were lost, then `ozone admin recovery release`",
    )
}

pub(super) fn of_ozone_managers(members: &[Member]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for leader in members.iter().filter(|member| member.role == Role::Leader) {
        if let Some(seconds) = leader.findings.seconds(Kind::OnHold, "") {
            problems.push(hold("the OM service was restored or recovered").lasting(Some(seconds)));
        }
        if let Some(seconds) = leader.findings.seconds(Kind::ReadOnly, "") {
            let subject = member_subject("Ozone Manager", leader);
            let (message, advice) = ("restored for inspection", "stop it when you are done");
            let found =
                problem(Severity::Critical, &subject, message, "writes are rejected", advice);
            problems.push(found.lasting(Some(seconds)));
        }
    }
    problems
}

/// Outside a hold, two leaders are only a failover between two probes.
pub(super) fn of_rivals(members: &Members, storage: &Storage) -> Vec<Problem> {
    let is_on_hold = storage.recovery.as_ref().is_some_and(|it| it.on_hold);
    let of_service = |(subject, members): (&str, &Vec<Member>)| {
        let leaders: Vec<_> =
            members.iter().filter(|it| it.role == Role::Leader).map(|it| &*it.id).collect();
        (is_on_hold && leaders.len() > 1).then(|| {
            problem(
                Severity::Critical,
                subject,
                &format!("several leaders: {}", leaders.join(", ")),
                "each was restored or rebuilt, and has a state of its own",
                "stop all but one, and replace them (docs/recover/recovery.md)",
            )
        })
    };
    [("Ozone Manager", &members.ozone_managers), ("SCM", &members.scms)]
        .into_iter()
        .filter_map(of_service)
        .collect()
}

pub(super) fn of_scm(storage: &Storage, scm: &Findings) -> Vec<Problem> {
    let holds = storage.recovery.iter().flat_map(|recovery| &recovery.holds);
    let has_lost_history = storage.recovery.as_ref().is_some_and(|it| it.has_lost_history);
    let holds = holds.map(|(cause, seconds)| {
        let mut found = hold(cause).lasting(Some(*seconds));
        if storage.recovery.as_ref().is_some_and(|it| it.awaits_restore) {
            found.advice = "get the deleted keys back with `ozone repair restore --at TIME` (docs/recover/recovery.md); only then run `ozone admin recovery release`".to_owned();
        }
        if has_lost_history {
            found.cluster_action += ". SCM may have forgotten protections, so states before the retention time, and without an archive also backups, may lose data after the release";
        }
        found
    });
    let unknown = scm.of(Kind::UnknownContainers).map(|finding| {
        problem(
            Severity::Critical,
            "containers",
            &format!("datanodes have {} that SCM does not know; keys in them are unreadable", finding.error),
            "the Ozone Manager scans its keys, and SCM adopts the containers that they refer to",
            "wait for the scan. Under a Java Ozone Manager: stop SCM, and `ozone repair restore --scm --state 1`",
        )
        .lasting(Some(finding.for_seconds))
    });
    let unreferenced = scm.of(Kind::UnreferencedContainers).map(|finding| {
        problem(
            Severity::Warning,
            "containers",
            &format!("datanodes have {} that neither SCM nor any key refers to", finding.error),
            "their replicas are kept",
            "to free their space: `ozone admin recovery release`, then `ozone admin fsck --reclaim`",
        )
        .lasting(Some(finding.for_seconds))
    });
    holds.chain(unknown).chain(unreferenced).collect()
}
