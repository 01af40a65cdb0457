//! `ozone admin recovery status`: prints the holds, backups and protections that SCM has, and the histories in the archive.

use std::collections::BTreeMap;
use std::time::Duration;

use hdds_proto::recovery::{Backup, Response, State};
use indicatif::{HumanBytes, HumanDuration};
use om_proto::archive::{self, History};
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::{OM_TIMEOUT, ask_scm, points, time};
use crate::fsck::Target;

pub(super) fn run(session: &Session, target: &Target) -> Result<(), Failure> {
    let response = ask_scm(session, target, None)?;
    session.print(
        &[holds(&response.state), backups(&response), protections(&response)].concat().join("\n"),
    )?;
    let points = points(session, target, OM_TIMEOUT);
    session.print(&summary(&points))?;
    points.iter().flat_map(|it| &it.histories).try_for_each(|it| session.print(&history(it)))
}

pub(super) fn summary(points: &Result<archive::Response, Failure>) -> String {
    match points {
        Ok(points) => format!("Recovery: {}", points.summary),
        Err(error) => format!("Recovery: cannot check the archive: {error}"),
    }
}

/// Returns the id and the newest backup of each OM service that has a complete one.
pub(super) fn newest_backups(state: &State) -> impl Iterator<Item = (&String, &Backup)> {
    let begun = state.services.iter().filter_map(|it| Some((&it.id, it.newest_backup.as_ref()?)));
    begun.filter(|(_, backup)| backup.taken_ms > 0)
}

fn history(history: &History) -> String {
    let name = match history {
        History { is_current: true, .. } => "The current history",
        History { is_abandoned: true, .. } => "An abandoned history",
        _ => "A former history",
    };
    let mut lines = vec![format!("  {name}: last change at {}", time(history.end_ms))];
    let spans = history.spans.iter().map(|it| (it.from_ms.next_multiple_of(1_000), it.to_ms));
    lines.extend(
        spans
            .filter(|(from, to)| from <= to)
            .map(|(from, to)| format!("    from {} to {}", time(from), time(to))),
    );
    lines.join("\n")
}

fn holds(state: &State) -> Vec<String> {
    let causes = cluster_status::hold_causes(state).into_iter();
    let last = match state.holds.is_empty() {
        true => "No hold",
        false => "  Nothing is deleted until `ozone admin recovery release`",
    };
    causes
        .map(|(cause, since_ms)| format!("Hold since {}: {cause}", time(since_ms)))
        .chain([last.to_owned()])
        .collect()
}

fn backups(Response { state, kept, now_ms, .. }: &Response) -> Vec<String> {
    let mut lines = Vec::new();
    for (service, Backup { taken_ms, directory, .. }) in newest_backups(state) {
        let age = HumanDuration(Duration::from_millis(now_ms.saturating_sub(*taken_ms)));
        lines.push(format!(
            "Newest backup of {service}: {} ({age} ago) in {directory}",
            time(*taken_ms)
        ));
        if kept.as_ref().is_some_and(|kept| kept.contains(*taken_ms)) {
            lines.push("  The data of the keys that were deleted since is kept".to_owned());
        }
    }
    lines.extend(lines.is_empty().then(|| "No backup".to_owned()));
    lines
}

fn protections(response: &Response) -> Vec<String> {
    let (state, mut lines) = (&response.state, Vec::new());
    for service in state.services.iter().filter(|service| service.window_ms > 0) {
        let window = HumanDuration(Duration::from_millis(service.window_ms));
        lines.push(format!(
            "Deleted blocks are kept for {window}, the window of the archive of {}",
            service.id
        ));
    }
    for it in state.protections.iter().filter(|it| it.is_backup()) {
        let (since, until) = (time(it.since_ms), time(it.until_ms));
        lines.push(format!(
            "Protection {}: backup of {since} in {}, until {until}",
            it.id, it.directory
        ));
    }
    // An earlier retention time leaves a series of protections. One line stands for the series, with the expiry of its last protection.
    let spans = state.protections.iter().filter(|it| it.from_ms.is_some());
    for ((to_ms, cause), until_ms) in
        spans.map(|it| ((it.since_ms, &it.directory), it.until_ms)).collect::<BTreeMap<_, _>>()
    {
        lines.push(format!(
            "States up to {} are kept for {cause}, the last until {}",
            time(to_ms),
            time(until_ms)
        ));
    }
    if !state.protections.is_empty() {
        let (blocks, bytes) = (response.protected_blocks, HumanBytes(response.protected_bytes));
        lines.push(format!("Protections keep {blocks} deleted blocks, {bytes} on all replicas"));
    }
    lines
}
