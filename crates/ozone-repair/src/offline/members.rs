//! `ozone repair restore|recover|reset`: the state of a stopped Ozone Manager or SCM.

use std::path::PathBuf;

use backup::Daemon;
use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::recovery::Repair;

/// Each keeps what it replaces, as `NAME.before-TIME`.
#[derive(Subcommand, Debug)]
pub enum MemberCommand {
    /// Restore a stopped OM or SCM from a backup, as the only member of its Raft group
    Restore {
        /// Directory written by `ozone admin backup`
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Restore a read-only Ozone Manager that changes nothing in SCM, to look at the backup beside the running service
        #[arg(long, conflicts_with = "scm")]
        inspect: bool,
        /// Whose state.
        #[command(flatten)]
        target: Target,
    },
    /// Recover from the loss of quorum: make this stopped OM or SCM the only member of its Raft group
    Recover(Target),
    /// Move the state of a stopped OM or SCM aside, so that it installs the leader's snapshot
    Reset(Target),
}

/// Which daemon of this machine.
#[derive(Args, Debug)]
pub struct Target {
    /// The Ozone Manager of this machine
    #[arg(long, required_unless_present = "scm")]
    om: bool,
    /// The SCM of this machine
    #[arg(long)]
    scm: bool,
    /// Only print the steps
    #[arg(long = "dry-run")]
    dry_run: bool,
}

pub(crate) fn run(session: &Session, command: &MemberCommand) -> Result<(), Failure> {
    use MemberCommand::{Recover, Reset, Restore};
    let (Restore { target, .. } | Recover(target) | Reset(target)) = command;
    // A repair goes on if the reader of its output has gone.
    let mut print = |line: &str| drop(session.print(line));
    let (conf, repair) = (&session.conf, &mut Repair::new(target.dry_run, &mut print));
    if target.scm {
        match command {
            Restore { directory, .. } => {
                scm::recovery::restore(conf, &backup::open(directory, Daemon::Scm)?, repair)?;
            }
            Recover(_) => scm::recovery::recover(conf, repair)?,
            Reset(_) => scm::recovery::reset(conf, repair)?,
        }
    }
    if target.om {
        match command {
            Restore { directory, inspect, .. } => {
                om::recovery::restore(
                    conf,
                    &backup::open(directory, Daemon::OzoneManager)?,
                    *inspect,
                    repair,
                )?;
            }
            Recover(_) => om::recovery::recover(conf, repair)?,
            Reset(_) => om::recovery::reset(conf, repair)?,
        }
    }
    Ok(())
}
