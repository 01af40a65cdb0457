//! `ozone repair om snapshot export`.

use clap::Subcommand;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::recovery::Repair;

/// `ozone repair om snapshot`.
#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Convert the snapshots of this machine's Ozone Manager to Java Ozone's format, which a Java Ozone Manager requires
    Export {
        /// Export even if keys have blocks from a restore, which Java Ozone may free too early
        #[arg(long)]
        allow_restored: bool,
        /// Only print the steps
        #[arg(long)]
        dry_run: bool,
    },
}

pub(crate) fn run(session: &Session, command: &SnapshotCommand) -> Result<(), Failure> {
    let SnapshotCommand::Export { allow_restored, dry_run } = *command;
    // A repair goes on if the reader of its output has gone.
    let mut print = |line: &str| drop(session.print(line));
    Ok(om::recovery::export_snapshots(
        &session.conf,
        allow_restored,
        &mut Repair::new(dry_run, &mut print),
    )?)
}
