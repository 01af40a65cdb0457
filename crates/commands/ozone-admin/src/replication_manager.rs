//! `ozone admin replicationmanager`: what replaces lost copies of containers.

use clap::{Args, Subcommand};
use hdds_proto::container::{
    StartReplicationManagerRequestProto, StopReplicationManagerRequestProto,
};
use ozone_cli::Session;
use ozone_cli::failure::Failure;

use super::scm::{ScmOption, failed};

/// `ozone admin replicationmanager`.
#[derive(Args, Debug)]
pub struct ReplicationManagerArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: ReplicationManagerCommand,
}

/// Verbs of `ozone admin replicationmanager`.
#[derive(Subcommand, Debug)]
pub enum ReplicationManagerCommand {
    /// Start the replication manager
    Start(ScmOption),
    /// Stop the replication manager; lost replicas are then not replaced
    Stop(ScmOption),
    /// Show whether the replication manager is running
    Status(ScmOption),
}

/// Runs `ozone admin replicationmanager …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: &ReplicationManagerCommand) -> Result<(), Failure> {
    match command {
        ReplicationManagerCommand::Start(scm) => {
            let client = scm.client(session)?;
            session.print("Starting ReplicationManager...")?;
            let request = StartReplicationManagerRequestProto { trace_id: None };
            let start =
                async { client.start_replication_manager_raw(request).await.map_err(failed) };
            session.block_on(start).map(drop)
        }
        ReplicationManagerCommand::Stop(scm) => {
            let client = scm.client(session)?;
            session.print("Stopping ReplicationManager...")?;
            let request = StopReplicationManagerRequestProto { trace_id: None };
            let stop = async { client.stop_replication_manager_raw(request).await.map_err(failed) };
            session.block_on(stop)?;
            session.print(
                "Requested SCM to stop ReplicationManager, it might take sometime for the ReplicationManager to stop.",
            )
        }
        ReplicationManagerCommand::Status(scm) => {
            let client = scm.client(session)?;
            let look = async { client.is_replication_manager_running().await.map_err(failed) };
            let not = if session.block_on(look)? { "" } else { "Not " };
            session.print(&format!("ReplicationManager is {not}Running."))
        }
    }
}
