//! `ozone admin recovery`: what can be restored, the hold on deletions, and the expiry of old states.

mod consent;
mod expire;
mod hold;
mod records;
mod status;

use std::time::Duration;

use chrono::DateTime;
use clap::{Args, Subcommand};
use fsck::FsckError;
use hdds_client::scm::ScmClient;
use hdds_proto::recovery::{Command, METHOD, Request, Response};
use om_proto::archive::{self, Action};
use ozone_cli::Session;
use ozone_cli::failure::Failure;

pub(super) use consent::Consent;
pub(super) use records::Records;

use super::fsck::{Target, failure};

/// The longest protection that a backup can have.
pub(super) const PROTECTION_MAX: Duration = Duration::from_secs(36_500 * 86_400);
/// How long a command that needs only SCM waits for the Ozone Manager.
const OM_TIMEOUT: Duration = Duration::from_secs(10);

/// `ozone admin recovery`.
#[derive(Args, Debug)]
pub struct RecoveryArgs {
    #[command(subcommand)]
    command: RecoveryCommand,
}

#[derive(Subcommand, Debug)]
enum RecoveryCommand {
    /// Show what can be restored, the holds and backups, and the space that deleted data takes
    Status(Target),
    /// Check that the archive or a backup is intact, and that the cluster has the blocks of all its keys
    #[cfg(feature = "daemons")]
    Test {
        /// A backup (default: the archive, which needs an Ozone Manager's machine and user)
        #[arg(value_name = "DIR")]
        backup: Option<std::path::PathBuf>,
        /// Where to download the archive, which takes the size of om.db (default: beside om.db)
        #[arg(long, value_name = "DIR", conflicts_with = "backup")]
        directory: Option<std::path::PathBuf>,
        #[command(flatten)]
        target: Target,
    },
    /// Stop freeing deleted data at once, until the release; the first step after a deletion by mistake
    Hold(Target),
    /// End the hold; queued deletions of blocks that keys refer to are cancelled first
    Release {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Give up the oldest states before their retention time ends, to free their space
    Expire(expire::ExpireArgs),
    /// Drop the protection of a backup, so that the blocks which only it needs are deleted
    #[command(hide = true)]
    Unprotect {
        /// The id of the protection, as `ozone admin recovery status` lists it
        #[arg(value_name = "ID", required_unless_present = "all")]
        id: Option<u64>,
        /// Drop all protections, also those for the archive's window, and stop keeping the old blocks of converted keys for the newest backup
        #[arg(long, conflicts_with = "id")]
        all: bool,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
}

pub(super) fn run(session: &Session, args: &RecoveryArgs) -> Result<(), Failure> {
    match &args.command {
        RecoveryCommand::Status(target) => status::run(session, target),
        #[cfg(feature = "daemons")]
        RecoveryCommand::Test { backup, directory, target } => match backup {
            Some(backup) => super::backup::test(session, backup, target),
            None => super::archive::rehearsal::run(session, directory.clone(), target),
        },
        RecoveryCommand::Hold(target) => hold::begin(session, target),
        RecoveryCommand::Release { consent, target } => hold::release(session, consent, target),
        RecoveryCommand::Expire(args) => expire::run(session, args),
        RecoveryCommand::Unprotect { id, consent, target, .. } => {
            expire::unprotect(session, *id, consent, target)
        }
    }
}

/// Sends a recovery request to SCM. Returns `None` if SCM does not implement the method.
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

/// Sends one request to SCM. It creates a new client each time, because connections end with the runtime that has opened them.
fn ask_scm(
    session: &Session,
    target: &Target,
    command: Option<Command>,
) -> Result<Response, Failure> {
    session.block_on(require(&target.scm.client(session)?, command))
}

/// Sends a command that an SCM of an earlier release would ignore, and fails if the response comes from such an SCM.
fn ask_current_scm(
    session: &Session,
    target: &Target,
    command: Command,
) -> Result<Response, Failure> {
    let response = Some(ask_scm(session, target, Some(command))?).filter(|it| it.kept.is_some());
    response.ok_or_else(|| Failure::new("the leading SCM runs an earlier release, which lacks this command. Nothing was changed"))
}

/// Asks the leading Ozone Manager for the recovery points. Before it responds, the Ozone Manager learns of any change at SCM.
fn points(
    session: &Session,
    target: &Target,
    timeout: Duration,
) -> Result<archive::Response, Failure> {
    unchecked_points(session, target, timeout).and_then(checked)
}

fn checked(response: archive::Response) -> Result<archive::Response, Failure> {
    match &response.error {
        None => Ok(response),
        // This is the decoder's error for an action that it does not know.
        Some(error) if error.starts_with("unknown enumeration value") => Err(Failure::new(
            "the leading Ozone Manager runs an earlier release, which cannot list the states of its archive",
        )),
        Some(error) => Err(failure(FsckError::Scan(error.clone()))),
    }
}

/// As [`points`], but returns the response even if the Ozone Manager has failed to list the archive.
fn unchecked_points(
    session: &Session,
    target: &Target,
    timeout: Duration,
) -> Result<archive::Response, Failure> {
    let (client, ..) = target.connect(session, None)?;
    let request = archive::Request { action: Action::ListPoints.into(), ..Default::default() };
    session.block_on(async {
        let response =
            tokio::time::timeout(timeout, fsck::ask_archive_unchecked(client.om(), &request)).await;
        response
            .map_err(|_| Failure::new("timed out waiting for the leading Ozone Manager"))?
            .map_err(failure)
    })
}

/// Formats a time in UTC, to the second.
pub(super) fn time(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::from_timestamp_millis);
    time.map_or_else(|| "never".to_owned(), |time| time.format("%Y-%m-%d %H:%M:%S UTC").to_string())
}
