//! `ozone admin recovery expire`, and `unprotect`, the form of that command in earlier releases.

use clap::Args;
use hdds_proto::recovery::{Command, Expire, Hold, Response, Unprotect};
use indicatif::HumanBytes;
use om_proto::archive::History;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::status::{newest_backups, summary};
use super::{Consent, OM_TIMEOUT, ask_current_scm, ask_scm, points, time};
use crate::fsck::Target;

/// The value of `--before now`. SCM replaces any time in the future by its current time.
const NOW: u64 = u64::MAX;

#[derive(Args, Debug)]
pub(super) struct ExpireArgs {
    /// Give up the states before this time, such as "6h ago", "2027-01-31 14:05:00" (local time) or now
    #[arg(long, value_name = "TIME", value_parser = before)]
    before: u64,
    /// Also give up the backups before that time that have a protection of their own
    #[arg(long)]
    backups: bool,
    /// Only list what would be given up
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    target: Target,
}

fn before(text: &str) -> Result<u64, &'static str> {
    if text == "now" { Ok(NOW) } else { ozone_cli::time::parse(text) }
}

pub(super) fn run(session: &Session, args: &ExpireArgs) -> Result<(), Failure> {
    let target = &args.target;
    let expire =
        Expire { before_ms: args.before, includes_backups: args.backups, protection: None };
    let present = ask_scm(session, target, None)?;
    if args.before != NOW && args.before > present.now_ms {
        return Err(Failure::new(format!(
            "--before {} is in the future; check its time zone",
            time(args.before)
        )));
    }
    let preview = ask_current_scm(session, target, Command::Preview(expire))?;
    let losses = losses(session, target, &present, &preview);
    let nothing =
        losses.is_empty().then(|| "This gives up no state that can be restored".to_owned());
    session.print(&nothing.unwrap_or_else(|| losses.join("\n")))?;
    session.print(&space(&present, &preview))?;
    if args.dry_run {
        return Ok(());
    }
    if !losses.is_empty() {
        args.consent.require()?;
    }
    let done = ask_current_scm(session, target, Command::Expire(expire))?;
    session.print(&format!("Expired the states before {}", time(done.state.window_dropped_ms)))?;
    session.print(&summary(&points(session, target, OM_TIMEOUT)))
}

pub(super) fn unprotect(
    session: &Session,
    protection: Option<u64>,
    consent: &Consent,
    target: &Target,
) -> Result<(), Failure> {
    let unprotect = Unprotect { protection };
    let present = ask_scm(session, target, None)?;
    let preview = ask_scm(session, target, Some(Command::Preview(unprotect.into())))?;
    consent.confirm(&losses(session, target, &present, &preview))?;
    ask_scm(session, target, Some(Command::Unprotect(unprotect)))?;
    if protection.is_none() {
        // SCM has also dropped the retention time. The leading OM sends it again when it gets this request, or else when it starts.
        drop(points(session, target, OM_TIMEOUT));
    }
    session.print(
        &protection
            .map_or("Dropped all protections".to_owned(), |id| format!("Dropped protection {id}")),
    )
}

/// Returns a line for each recovery point that SCM's present state has and the preview lacks.
fn losses(
    session: &Session,
    target: &Target,
    present: &Response,
    preview: &Response,
) -> Vec<String> {
    let (before_ms, mut lost) = (preview.state.window_dropped_ms, Vec::new());
    if before_ms > present.state.window_dropped_ms {
        match points(session, target, OM_TIMEOUT) {
            Ok(points) => {
                lost.extend(
                    points
                        .histories
                        .iter()
                        .rev()
                        .flat_map(|it| lost_states(it, before_ms, points.is_enabled)),
                );
            }
            Err(_) => lost.push(format!("all states of the archive before {}", time(before_ms))),
        }
        let kept = present
            .kept
            .iter()
            .flat_map(|kept| kept.spans.iter().map(|span| span.from_ms).chain([kept.since_ms]));
        // SCM understates what it keeps after the loss of its history, and beyond the release if that has failed to read the archive.
        let may_understate =
            lost.is_empty() || present.state.holds.iter().any(Hold::is_for_lost_history);
        let kept_ms = kept.chain(retention_start_ms(present).filter(|_| may_understate)).min();
        if let Some(kept_ms) = kept_ms.filter(|ms| *ms < before_ms.min(present.now_ms)) {
            let times = format!("from {} to {}", time(kept_ms), time(before_ms));
            // The OM's list lacks the states whose datanodes or encryption key are unavailable, but SCM keeps their data too.
            if lost.is_empty() {
                lost.push(format!(
                    "the data that was deleted {times}, and any state of the archive that needs it but cannot be read now"
                ));
            }
            if newest_backups(&present.state).any(|(_, it)| it.taken_ms >= kept_ms) {
                lost.push(format!("the deleted data of any backup without a protection {times}"));
            }
        }
    }
    let backups = present.state.protections.iter().filter(|it| it.is_backup());
    let dropped = backups
        .filter(|protection| preview.state.protections.iter().all(|kept| kept.id != protection.id));
    lost.extend(dropped.map(|protection| {
        format!(
            "the deleted data of the backup of {} in {}",
            time(protection.since_ms),
            protection.directory
        )
    }));
    let is_remembered = |service| newest_backups(&preview.state).any(|(id, _)| id == service);
    let forgotten = newest_backups(&present.state).filter(|(service, _)| !is_remembered(*service));
    lost.extend(forgotten.map(|(_, backup)| {
        let taken = time(backup.taken_ms);
        format!(
            "the old blocks of any key converted since the backup of {taken} in {}",
            backup.directory
        )
    }));
    lost.into_iter().map(|what| format!("This gives up {what}")).collect()
}

/// Returns the earliest time whose deleted data SCM may keep for the retention time.
fn retention_start_ms(Response { state, kept, now_ms, .. }: &Response) -> Option<u64> {
    let kept = kept.as_ref()?;
    Some(now_ms.saturating_sub(kept.retention_ms).max(state.window_dropped_ms))
}

fn lost_states(history: &History, before_ms: u64, is_archiving: bool) -> Vec<String> {
    let spans = history.spans.iter().filter(|span| span.from_ms < before_ms);
    let spans = spans.map(|span| {
        format!("the states from {} to {}", time(span.from_ms), time(span.to_ms.min(before_ms)))
    });
    let goes_on = history.is_current && is_archiving || history.end_ms >= before_ms;
    spans
        .chain((!goes_on).then(|| format!("the history that ended at {}", time(history.end_ms))))
        .collect()
}

fn space(present: &Response, preview: &Response) -> String {
    let freed = HumanBytes(present.protected_bytes.saturating_sub(preview.protected_bytes));
    let when =
        if present.state.holds.is_empty() { "" } else { " after `ozone admin recovery release`" };
    let kept = match preview.state.protections.iter().filter(|it| it.is_backup()).count() {
        0 => "later states".to_owned(),
        count => format!("later states and {count} protected backups (see --backups)"),
    };
    format!(
        "It frees {freed} of deleted data on all replicas{when}; {} stay for {kept}",
        HumanBytes(preview.protected_bytes)
    )
}
