//! `ozone admin archive`: the copy of the namespace on the datanodes.

#[cfg(feature = "daemons")]
pub(super) mod rehearsal;

use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::{HumanBytes, HumanDuration};
use om_proto::archive::{Action, Request, Response, Stream};
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::fsck::{Target, failure};
use super::recovery::{Consent, time};

/// `ozone admin archive`.
#[derive(Args, Debug)]
pub struct ArchiveArgs {
    #[command(subcommand)]
    command: ArchiveCommand,
}

#[derive(Subcommand, Debug)]
enum ArchiveCommand {
    /// List the streams of the archive, and check that each has all its blocks
    Status(Target),
    /// The same as `ozone admin recovery test`
    #[cfg(feature = "daemons")]
    #[command(hide = true)]
    Test {
        /// Where to download the archive, which takes the size of om.db (default: beside om.db)
        #[arg(long, value_name = "DIR")]
        directory: Option<std::path::PathBuf>,
        #[command(flatten)]
        target: Target,
    },
    /// Free the blocks of deleted keys although the archive cannot be written; the suspension ends when the archive has caught up
    Suspend {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
    /// Free all blocks of an archive that is no longer written
    Delete {
        /// The id of the OM service whose archive it is
        #[arg(id = "archived_service", value_name = "SERVICE")]
        service: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        target: Target,
    },
}

pub(super) fn send(
    session: &Session,
    target: &Target,
    action: Action,
    service: &str,
) -> Result<Response, Failure> {
    let (client, ..) = target.connect(session, None)?;
    let request = Request { action: action.into(), service: service.to_owned() };
    session.block_on(async { fsck::ask_archive(client.om(), &request).await.map_err(failure) })
}

pub(super) fn run(session: &Session, args: &ArchiveArgs) -> Result<(), Failure> {
    let send = |target, action, service| send(session, target, action, service);
    match &args.command {
        ArchiveCommand::Status(target) => {
            session.print(&status(&send(target, Action::Check, "")?).join("\n"))
        }
        #[cfg(feature = "daemons")]
        ArchiveCommand::Test { directory, target } => {
            rehearsal::run(session, directory.clone(), target)
        }
        ArchiveCommand::Suspend { consent, target } => {
            consent.confirm(&[
                "This gives up the last state of the archive, once the retention time has passed"
                    .to_owned(),
            ])?;
            send(target, Action::Suspend, "")?;
            session.print(
                "Suspended on the leader. Until the archive has caught up, a rebuild would bring back keys without their data",
            )
        }
        ArchiveCommand::Delete { service, consent, target } => {
            consent.confirm(&[format!("This gives up all states in the archive of {service}")])?;
            let blocks = send(target, Action::Delete, service)?.deleted_blocks;
            session.print(&format!(
                "Queued the {blocks} blocks of the archive of {service} for deletion"
            ))
        }
    }
}

fn status(response: &Response) -> Vec<String> {
    let state = match (response.is_enabled, response.window_ms) {
        (false, _) => "not enabled on the leader (ozonide.om.archive.enabled)".to_owned(),
        (true, 0) => "enabled, without a window for --at".to_owned(),
        (true, ms) => {
            format!("enabled, with a window of {}", HumanDuration(Duration::from_millis(ms)))
        }
    };
    let mut lines = vec![format!("Archive of {}: {state}", response.service)];
    // An ended stream with a problem is omitted, because it is the remainder of a stream that is being freed.
    lines.extend(
        response.streams.iter().filter(|it| it.is_live || it.problem.is_none()).map(describe),
    );
    lines.extend(
        response.other_services.iter().map(|it| format!("The OM service {it} has an archive too")),
    );
    lines
}

fn describe(stream: &Stream) -> String {
    let Stream { id, node, epoch, index, .. } = stream;
    let size =
        if stream.is_live { HumanBytes(stream.bytes).to_string() } else { "ended".to_owned() };
    let state = match (&stream.problem, stream.since_ms) {
        (None, Some(since_ms)) => format!("complete from the checkpoint of {}", time(since_ms)),
        (Some(problem), _) if stream.has_checkpoint => format!("INCOMPLETE: {problem}"),
        _ => "no checkpoint yet".to_owned(),
    };
    format!(
        "{node}, epoch {epoch}, stream {id:016x} ({size})\n  {state}; last change {} (log entry {index})",
        time(stream.until_ms)
    )
}
