//! Problems of the archive in which Ozone Managers keep their namespace.

use ozone_http::diagnosis::ArchiveState;

use super::{Problem, Severity, problem};
use crate::{Member, Role};

/// The lag from which a member's archive is a problem, and from which that of the leader is critical if it fails.
const LAG_WARNING_SECONDS: u64 = 30;
const LAG_CRITICAL_SECONDS: u64 = 120;

pub(super) fn of(members: &[Member]) -> Vec<Problem> {
    let is_archived = members.iter().any(|member| member.findings.diagnosis.archive.is_some());
    let of_member = |member: &Member| {
        let (subject, leads) = (format!("archive of {}", member.id), member.role == Role::Leader);
        match &member.findings.diagnosis.archive {
            Some(state) => of_state(&subject, state, leads),
            None => (leads && is_archived).then(|| {
                problem(
                    Severity::Warning,
                    &subject,
                    "the leader reports none, but other members do",
                    "it frees blocks without waiting for them, so a rebuild may bring back keys without their data",
                    "run this release with ozonide.om.archive.enabled on all Ozone Managers",
                )
            }),
        }
    };
    members.iter().flat_map(|member| [of_member(member), unreadable(member)]).flatten().collect()
}

fn unreadable(member: &Member) -> Option<Problem> {
    let state = member.findings.diagnosis.archive.as_ref()?;
    let (count, cause) = (state.unreadable_blocks, state.unreadable_cause.as_ref()?);
    Some(problem(
        Severity::Warning,
        &format!("archive of {}", member.id),
        &format!("{count} of its blocks cannot be read: {cause}"),
        "their states cannot be restored; they are kept for the window, and at least for a day",
        "if a key is missing, add it under any name as the last line of ozonide.om.archive.keys.file, and restart the Ozone Manager",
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
    Some(found.lasting(Some(state.lag_seconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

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
