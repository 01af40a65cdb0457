//! `ozone repair restore|recover|reset`: the state of a stopped Ozone Manager or SCM.

use std::path::PathBuf;

use backup::Daemon;
use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::recovery::Repair;

use super::archive::{self, Selection};

/// Each keeps what it replaces, as `NAME.before-TIME`.
#[derive(Subcommand, Debug)]
pub enum MemberCommand {
    /// Restore a stopped OM or SCM from a backup or the archive, as the only member of its Raft group
    Restore {
        /// Directory written by `ozone admin backup`
        #[arg(value_name = "DIR", required_unless_present = "from_datanodes", conflicts_with_all = ["at", "epoch", "stream", "service", "force"])]
        directory: Option<PathBuf>,
        /// Restore the Ozone Manager from its archive; SCM and the datanodes must be running
        #[arg(long, conflicts_with_all = ["directory", "scm"])]
        from_datanodes: bool,
        /// Which state of the archive.
        #[command(flatten)]
        selection: Selection,
        /// Restore a read-only Ozone Manager that changes nothing in SCM, to look at that state beside the running service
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
                let directory =
                    directory.as_ref().ok_or_else(|| Failure::usage("--scm requires DIR"))?;
                scm::recovery::restore(conf, &backup::open(directory, Daemon::Scm)?, repair)?;
            }
            Recover(_) => scm::recovery::recover(conf, repair)?,
            Reset(_) => scm::recovery::reset(conf, repair)?,
        }
    }
    if target.om {
        match command {
            Restore { directory: None, inspect, selection, .. } => {
                let mut query = selection.query(target.dry_run);
                (query.accepts_any_service, query.extends_window) = (*inspect, !*inspect);
                session.block_on_transfer(async {
                    let archived = archive::fetch(session, &query, repair).await?;
                    Ok(om::recovery::restore_archived(conf, archived, *inspect, None, repair)?)
                })?;
            }
            Restore { directory: Some(directory), inspect, .. } => {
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
