//! `ozone admin recovery`: the hold after a restore, and the protection of backups.

use std::time::Duration;

use chrono::DateTime;
use clap::{Args, Subcommand};
use fsck::FsckError;
use hdds_client::scm::ScmClient;
use hdds_proto::recovery::{Command, METHOD, Request, Response, Unprotect};
use indicatif::HumanBytes;
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::fsck::{Target, failure};

/// `ozone admin recovery`.
#[derive(Args, Debug)]
pub struct RecoveryArgs {
    #[command(subcommand)]
    command: RecoveryCommand,
}

#[derive(Subcommand, Debug)]
enum RecoveryCommand {
    /// Show holds, the newest backup, and protected backups
    Status(Target),
    /// End the hold after a restore or recovery; queued deletions of blocks that keys refer to are cancelled first
    Release(Target),
    /// Drop the protection of a backup, so that the blocks which only it needs are deleted
    Unprotect {
        /// As `ozone admin recovery status` lists it
        #[arg(value_name = "ID", required_unless_present = "all")]
        id: Option<u64>,
        /// Drop all protections, also those for the archive's window, and stop keeping the old blocks of converted keys for the newest backup
        #[arg(long, conflicts_with = "id")]
        all: bool,
        #[command(flatten)]
        target: Target,
    },
}

pub(super) fn run(session: &Session, args: &RecoveryArgs) -> Result<(), Failure> {
    match &args.command {
        RecoveryCommand::Status(target) => {
            let scm = target.scm.client(session)?;
            session.print(&status(&session.block_on(require(&scm, None))?).join("\n"))
        }
        RecoveryCommand::Release(target) => release(session, target),
        RecoveryCommand::Unprotect { id, target, .. } => {
            let command = Command::Unprotect(Unprotect { protection: *id });
            session.block_on(require(&target.scm.client(session)?, Some(command)))?;
            session.print(&id.map_or("Dropped all protections".to_owned(), |id| {
                format!("Dropped protection {id}")
            }))
        }
    }
}

/// `None` if SCM lacks the method.
pub(super) async fn send(
    scm: &ScmClient,
    command: Option<Command>,
) -> Result<Option<Response>, Failure> {
    scm.call_extension(METHOD, &Request { command }).await.map_err(super::scm::failed)
}

pub(super) async fn require(
    scm: &ScmClient,
    command: Option<Command>,
) -> Result<Response, Failure> {
    let message = "the leading SCM is Java Ozone or an earlier release, which neither holds deletions nor protects backups";
    send(scm, command).await?.ok_or_else(|| Failure::new(message))
}

fn release(session: &Session, target: &Target) -> Result<(), Failure> {
    let (client, scm, _) = target.connect(session, None)?;
    let released = session.block_on_transfer(async {
        fsck::release(&client, &scm).await.map_err(|error| match error {
            FsckError::Scm(error) => super::scm::failed(error),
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

/// In UTC, to the second.
pub(super) fn time(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(|| "never".to_owned(), |time| time.format("%Y-%m-%d %H:%M:%S UTC").to_string())
}

fn status(response: &Response) -> Vec<String> {
    let (state, mut lines) = (&response.state, Vec::new());
    for (cause, since_ms) in cluster_status::hold_causes(state) {
        lines.push(format!("Hold since {}: {cause}", time(since_ms)));
    }
    lines.push(match state.holds.is_empty() {
        true => "No hold".to_owned(),
        false => "  Nothing is deleted until `ozone admin recovery release`".to_owned(),
    });
    let backups = state.services.iter().filter_map(|it| Some((&it.id, it.newest_backup.as_ref()?)));
    let backups = backups.filter(|(_, backup)| backup.taken_ms > 0).map(|(service, backup)| {
        let age = Duration::from_millis(response.now_ms.saturating_sub(backup.taken_ms));
        let (taken, age) = (time(backup.taken_ms), indicatif::HumanDuration(age));
        format!("Newest backup of {service}: {taken} ({age} ago) in {}", backup.directory)
    });
    let backups: Vec<_> = backups.collect();
    lines.extend(backups.is_empty().then(|| "No backup".to_owned()));
    lines.extend(backups);
    for service in state.services.iter().filter(|service| service.window_ms > 0) {
        let window = indicatif::HumanDuration(Duration::from_millis(service.window_ms));
        lines.push(format!(
            "Deleted blocks are kept for {window}, the window of the archive of {}",
            service.id
        ));
    }
    for it in state.protections.iter().filter(|it| !it.is_window) {
        let (since, until) = (time(it.since_ms), time(it.until_ms));
        lines.push(format!(
            "Protection {}: backup of {since} in {}, until {until}",
            it.id, it.directory
        ));
    }
    if !state.protections.is_empty() {
        let (blocks, bytes) = (response.protected_blocks, HumanBytes(response.protected_bytes));
        lines.push(format!("Protections keep {blocks} deleted blocks, {bytes} on all replicas"));
    }
    lines
}
