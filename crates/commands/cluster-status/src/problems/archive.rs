//! Problems of the archive in which Ozone Managers keep their namespace.

use ozone_http::diagnosis::{ArchiveState, NoArchive};

use super::{Problem, Severity, problem};
use crate::{Datanode, Member, Role, recovery};

/// From the first lag, a member's archive causes a warning. From the second, a failing archive of the leader is critical.
const LAG_WARNING_SECONDS: u64 = 30;
const LAG_CRITICAL_SECONDS: u64 = 120;

pub(super) fn of(members: &[Member], datanodes: Option<&[Datanode]>) -> Vec<Problem> {
    let is_archived = members.iter().any(|member| member.findings.diagnosis.archive.is_some());
    if !is_archived {
        return Vec::from_iter(recovery::absence(members).and_then(|it| absent(it, datanodes)));
    }
    let of_member = |member: &Member| {
        let (subject, leads) = (format!("archive of {}", member.id), member.role == Role::Leader);
        match &member.findings.diagnosis.archive {
            // No OM can check its archive without SCM, and the absence of SCM is reported separately.
            Some(state) if datanodes.is_none() && state.lag_seconds < LAG_WARNING_SECONDS && !state.suspended => None,
            Some(state) => of_state(&subject, state, leads),
            None => leads.then(|| {
                problem(
                    Severity::Warning,
                    &subject,
                    "the leader reports none, but other members do",
                    "it frees blocks without waiting for them, so a rebuild may bring back keys without their data",
                    match member.readiness {
                        Some(_) => "run this release with ozonide.om.archive.enabled on all Ozone Managers",
                        None => "check that its web port responds under this machine's ozone.http.policy; if it does, run this release with ozonide.om.archive.enabled on all Ozone Managers",
                    },
                )
            }),
        }
    };
    members.iter().flat_map(|member| [of_member(member), unreadable(member)]).flatten().collect()
}

fn absent(absence: &NoArchive, datanodes: Option<&[Datanode]>) -> Option<Problem> {
    // The OMs find new datanodes at their next check. A datanode that is down is reported separately.
    let in_service = datanodes.map(|all| all.iter().filter(|it| !it.is_out_of_service()).count());
    if absence.needed_datanodes.is_some_and(|needed| in_service.is_none_or(|count| count >= needed))
    {
        return None;
    }
    let (severity, effect) = match absence.has_retention {
        true => (
            Severity::Critical,
            "clients are served; despite the retention time, only backups can be restored",
        ),
        false => (
            Severity::Warning,
            "clients are served; if all Ozone Managers are lost, only a backup brings keys back",
        ),
    };
    Some(problem(
        severity,
        "archive",
        &format!("there is none: {}", absence.cause),
        effect,
        absence.advice.as_ref()?,
    ))
}

fn unreadable(member: &Member) -> Option<Problem> {
    let state = member.findings.diagnosis.archive.as_ref()?;
    let (count, cause) = (state.unreadable_blocks, state.unreadable_cause.as_ref()?);
    Some(problem(
        Severity::Warning,
        &format!("archive of {}", member.id),
        &format!("{count} of its blocks cannot be read: {cause}"),
        "their states cannot be restored; they are kept for the retention time, and at least for a day",
        "if a key is missing, add it under any name as the last line of ozonide.om.archive.keys.file, or a cluster key to its file, and restart the Ozone Manager",
    ))
}

fn of_state(subject: &str, state: &ArchiveState, leads: bool) -> Option<Problem> {
    let effect = match leads {
        true => "clients are served; no space is freed, and a rebuild could lose the changes since",
        false => "a rebuild uses the archive of another member",
    };
    let found = match &state.error {
        _ if state.suspended => problem(
            Severity::Critical,
            subject,
            &state
                .error
                .as_ref()
                .map_or("suspended".to_owned(), |error| format!("suspended: {error}")),
            "blocks are freed although it refers to them; it resumes once it can be written",
            "remove the cause, or set ozonide.om.archive.enabled to false",
        ),
        Some(error)
            if state.lag_seconds < LAG_WARNING_SECONDS
                && state.unchecked_seconds >= LAG_WARNING_SECONDS =>
        {
            problem(
                Severity::Warning,
                subject,
                &format!("failed to check it: {error}"),
                "its log goes on, but gets no checkpoint and is not freed; a restore may fail",
                "remove the cause, or set ozonide.om.archive.enabled to false",
            )
        }
        _ if state.lag_seconds < LAG_WARNING_SECONDS => return None,
        Some(error) => problem(
            if leads && state.lag_seconds >= LAG_CRITICAL_SECONDS {
                Severity::Critical
            } else {
                Severity::Warning
            },
            subject,
            &format!("failing: {error}"),
            effect,
            "remove the cause. If that takes deleting keys: `ozone admin archive suspend`",
        ),
        None if state.restorable => problem(
            Severity::Warning,
            subject,
            "lagging",
            effect,
            "check the latency of the datanodes",
        ),
        None => problem(
            Severity::Warning,
            subject,
            "no complete checkpoint yet",
            effect,
            "wait; ozonide.om.archive.bandwidth limits the upload",
        ),
    };
    Some(found.lasting(Some(state.lag_seconds.max(state.unchecked_seconds))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_that_cannot_be_checked_is_a_problem_although_it_does_not_lag() {
        let mut state = ArchiveState::default();
        (state.restorable, state.error) = (true, Some("the leading SCM is Java Ozone".to_owned()));
        assert!(of_state("om1", &state, true).is_none());
        state.unchecked_seconds = 60;
        assert!(of_state("om1", &state, true).unwrap().message.contains("Java Ozone"));
    }

    #[test]
    fn a_failing_archive_becomes_critical_only_where_deletions_wait_for_it() {
        let severity = |lag_seconds, leads| {
            let mut state = ArchiveState::default();
            (state.lag_seconds, state.error) = (lag_seconds, Some("out of space".to_owned()));
            of_state("om1", &state, leads).map(|problem| problem.severity)
        };
        assert_eq!(severity(5, true), None);
        assert_eq!(severity(60, true), Some(Severity::Warning));
        assert_eq!(severity(600, true), Some(Severity::Critical));
        assert_eq!(severity(600, false), Some(Severity::Warning));
    }
}
