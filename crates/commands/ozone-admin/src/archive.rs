//! `ozone admin archive`: the copy of the namespace on the datanodes.

#[cfg(feature = "daemons")]
mod rehearsal;

use std::time::Duration;

use clap::{Args, Subcommand};
use indicatif::{HumanBytes, HumanDuration};
use om_proto::archive::{Action, Request, Response, Stream};
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::fsck::{Target, failure};
use super::recovery::time;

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
    /// On an Ozone Manager's machine: download the archive, and check that the cluster has the blocks of all its keys
    #[cfg(feature = "daemons")]
    Test {
        /// Where to download it, which takes the size of om.db (default: beside om.db)
        #[arg(long, value_name = "DIR")]
        directory: Option<std::path::PathBuf>,
        #[command(flatten)]
        target: Target,
    },
    /// Free the blocks of deleted keys while the archive cannot be written; ends when it has caught up
    Suspend(Target),
    /// Free all blocks of an archive that is no longer written
    Delete {
        /// The id of the OM service whose archive it is
        #[arg(id = "archived_service", value_name = "SERVICE")]
        service: String,
        #[command(flatten)]
        target: Target,
    },
}

pub(super) fn run(session: &Session, args: &ArchiveArgs) -> Result<(), Failure> {
    let send = |target: &Target, action: Action, service: &str| {
        let (client, ..) = target.connect(session, None)?;
        let request = Request { action: action.into(), service: service.to_owned() };
        session.block_on(async { fsck::ask_archive(client.om(), &request).await.map_err(failure) })
    };
    match &args.command {
        ArchiveCommand::Status(target) => {
            session.print(&status(&send(target, Action::Check, "")?).join("\n"))
        }
        #[cfg(feature = "daemons")]
        ArchiveCommand::Test { directory, target } => {
            let service = send(target, Action::Flush, "")?.service;
            rehearsal::run(session, service, directory.clone(), target)
        }
        ArchiveCommand::Suspend(target) => {
            send(target, Action::Suspend, "")?;
            session.print(
                "Suspended on the leader. Until the archive has caught up, a rebuild would bring back keys without their data",
            )
        }
        ArchiveCommand::Delete { service, target } => {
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
    // What is left of an ended stream that is being freed is of no interest.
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
