//! `ozone admin recovery hold` and `release`.

use std::time::Duration;

use fsck::FsckError;
use hdds_proto::recovery::{ABANDONED_HISTORY_MS, Command, Hold, Keep, RequestHold, Response};
use om_proto::archive;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::status::summary;
use super::{
    Consent, OM_TIMEOUT, PROTECTION_MAX, Records, ask_current_scm, checked, points, send, time,
    unchecked_points,
};
use crate::fsck::{Target, failure};

/// How long a release waits for the comparison with the archive. The Ozone Manager may still be starting.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(120);
const SAFE_MODE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn begin(session: &Session, target: &Target) -> Result<(), Failure> {
    ask_current_scm(session, target, Command::Hold(RequestHold {}))?;
    session.print("Deletions are on hold until `ozone admin recovery release`")?;
    session.print(&summary(&points(session, target, OM_TIMEOUT)))
}

pub(super) fn release(
    session: &Session,
    consent: &Consent,
    target: &Target,
) -> Result<(), Failure> {
    let held = session.block_on(send(&target.connect(session, None)?.1, None))?;
    let held = held.filter(|it| !it.state.holds.is_empty());
    let (keep, notes) = match &held {
        Some(held) if held.state.holds.iter().any(Hold::is_for_lost_history) => {
            await_end_of_safe_mode(session, target)?;
            let points = unchecked_points(session, target, COMPARISON_TIMEOUT);
            let conf = target.connect(session, None)?.2;
            let records = session.block_on(async { Ok(Records::collect(&conf, target).await?) })?;
            let (protected_until_ms, note) = forgotten_protections(held.now_ms, &records, &points);
            let (keep, mut notes) = consequences(held, points.and_then(checked));
            notes.extend(note);
            (Keep { protected_until_ms, ..keep }, notes)
        }
        Some(held) => consequences(held, points(session, target, COMPARISON_TIMEOUT)),
        None => Default::default(),
    };
    consent.confirm(&notes)?;
    let (client, scm, _) = target.connect(session, None)?;
    let released = session.block_on_transfer(async {
        fsck::release(&client, &scm, keep).await.map_err(|error| match error {
            FsckError::Scm(error) => crate::scm::failed(error),
            error => failure(error),
        })
    })?;
    let hold = if released.was_on_hold { "Released the hold" } else { "There was no hold" };
    session.print(&match released.kept_blocks {
        Some(blocks) => format!("{hold}; cancelled the deletion of {blocks} blocks that keys refer to"),
        None => format!(
            "{hold} on the leading Ozone Manager. This SCM cannot cancel queued deletions; repeat this command after a failover"
        ),
    })
}

/// Waits for a limited time, because the archive cannot be read while SCM is in safe mode.
fn await_end_of_safe_mode(session: &Session, target: &Target) -> Result<(), Failure> {
    let scm = target.connect(session, None)?.1;
    session.block_on(async {
        let waiting = async {
            while matches!(scm.in_safe_mode().await, Ok(true)) {
                tokio::time::sleep(SAFE_MODE_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(COMPARISON_TIMEOUT, waiting).await;
        Ok(())
    })
}

/// Returns until when an SCM that has lost its history must keep all present data for the protected backups, and a note for the
/// operator. The archive, or the records of a majority of the Ozone Managers, tell when the last protection expires.
fn forgotten_protections(
    now_ms: u64,
    records: &Records,
    points: &Result<archive::Response, Failure>,
) -> (u64, Option<String>) {
    let of_leader = points.as_ref().ok().and_then(|it| it.protected_until_ms);
    let failure = match points {
        _ if records.majority_has(0) => None,
        Ok(archive::Response { is_enabled: false, .. }) => Some("there is no archive".to_owned()),
        Ok(archive::Response { error: Some(error), .. }) => Some(error.clone()),
        Ok(_) if of_leader.is_some() => None,
        Ok(_) => Some("the running datanodes have no block of the archive".to_owned()),
        Err(error) => Some(error.to_string()),
    };
    let Some(cause) = failure else {
        let until_ms = of_leader.max(records.latest_ms()).filter(|until_ms| *until_ms > now_ms);
        let note = |until_ms| {
            let until = time(until_ms);
            format!(
                "To keep the protected backups whole, all data that exists now stays until {until}"
            )
        };
        return (until_ms.unwrap_or(0), until_ms.map(note));
    };
    // The new protection replaces the archive's record, so it must outlast any that a backup can have.
    let until_ms = now_ms.saturating_add(PROTECTION_MAX.as_secs() * 1_000);
    let note = format!(
        "Failed to find out how long the backups are protected: most Ozone Managers have no record of it, and {cause}. \
         All data that exists now stays for 100 years. \
         Once the earlier backups are no longer needed, free it with `ozone admin recovery expire --before TIME --backups` and a time after this release"
    );
    (until_ms, Some(note))
}

/// Returns which deleted data must be kept after the release, and the notes that the operator must see before it.
fn consequences(
    held: &Response,
    points: Result<archive::Response, Failure>,
) -> (Keep, Vec<String>) {
    let is_restored = held.state.holds.iter().any(|hold| hold.epoch.is_some());
    let kept_since_ms = points.as_ref().ok().and_then(|it| it.kept_since_ms);
    let until = time(held.now_ms.saturating_add(ABANDONED_HISTORY_MS));
    let notes = match &points {
        Ok(points) => points.histories.iter().find(|it| it.is_abandoned).map(|history| {
            let end = time(history.end_ms);
            vec![
                format!("The archive has a history that a restore has abandoned, with changes up to {end}"),
                format!("That history stays until {until}. To return to it, stop the Ozone Managers and run `ozone repair restore --dry-run`"),
            ]
        }),
        Err(error) => Some(vec![
            format!("Failed to check whether the archive has a newer state than the restored one: {error}"),
            format!("In case it has one, all data that exists now stays until {until}. Check with `ozone admin recovery status` later"),
        ]),
    };
    if let Some(notes) = notes.filter(|_| is_restored) {
        return (
            Keep { duration_ms: ABANDONED_HISTORY_MS, kept_since_ms, ..Keep::default() },
            notes,
        );
    }
    // A hold after a restore is only a step of that procedure, but a requested hold was meant to keep states, so their loss is named.
    let requested =
        held.state.holds.iter().find(|hold| hold.is_requested).and_then(|hold| hold.from_ms);
    let expired =
        requested.zip(held.kept.as_ref()).filter(|(from_ms, kept)| *from_ms < kept.since_ms);
    let note = expired.map(|(from_ms, kept)| {
        format!(
            "This gives up the states from {} to {} that only the hold has kept",
            time(from_ms),
            time(kept.since_ms)
        )
    });
    (Keep { kept_since_ms, ..Keep::default() }, Vec::from_iter(note))
}
