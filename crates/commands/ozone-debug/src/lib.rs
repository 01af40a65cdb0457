//! `ozone debug`: shows what databases, Raft logs, containers and replicas hold (`docs/recover/debug.md`).
//!
//! Invariant: no command changes what it reads, and none takes a daemon's lock.

#[cfg(feature = "daemons")]
mod database;
#[cfg(feature = "daemons")]
mod datanode;
#[cfg(feature = "daemons")]
mod descriptors;
#[cfg(feature = "daemons")]
mod ldb;
#[cfg(feature = "daemons")]
mod logs;
#[cfg(feature = "daemons")]
mod om;
#[cfg(feature = "daemons")]
mod om_entry;
#[cfg(feature = "daemons")]
mod ranger;
#[cfg(feature = "daemons")]
mod ratis;
mod replicas;
#[cfg(feature = "daemons")]
mod text_format;

use clap::{Args, Subcommand};
use ozone_cli::{Failure, GlobalArgs, Session, json, output};
use serde_json::json;

#[cfg(feature = "daemons")]
pub use self::datanode::count_packed_blocks;
#[cfg(feature = "daemons")]
pub use self::ranger::Files as RangerFiles;

/// `ozone debug`.
#[derive(Args, Debug)]
pub struct DebugArgs {
    /// What to inspect.
    #[command(subcommand)]
    pub command: DebugCommand,
}

/// The subcommands of `ozone debug`.
#[derive(Subcommand, Debug)]
#[non_exhaustive]
pub enum DebugCommand {
    /// Inspect the tables of om.db, scm.db or a datanode's container.db
    #[cfg(feature = "daemons")]
    Ldb(ldb::LdbArgs),
    /// Inspect the namespace in an om.db
    #[cfg(feature = "daemons")]
    Om(om::OmArgs),
    /// Inspect the volumes of the datanode on this host
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Datanode(datanode::DatanodeCommand),
    /// Inspect Raft log segments
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Ratis(ratis::RatisCommand),
    /// Load audit logs into a SQLite database and query them
    #[cfg(feature = "daemons")]
    Auditparser(logs::audit::AuditArgs),
    /// Analyze the container logs of datanodes
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Log(logs::container::LogCommand),
    /// Evaluate the policies of Apache Ranger from files
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Ranger(ranger::RangerCommand),
    /// Verify and locate the replicas of keys in a running cluster
    #[command(subcommand)]
    Replicas(replicas::ReplicasCommand),
    /// Print the protocol versions of this program
    Version,
}

/// Runs `ozone debug …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: DebugCommand) -> Result<(), Failure> {
    match command {
        #[cfg(feature = "daemons")]
        DebugCommand::Ldb(args) => ldb::run(&args),
        #[cfg(feature = "daemons")]
        DebugCommand::Om(args) => om::run(&args),
        #[cfg(feature = "daemons")]
        DebugCommand::Datanode(command) => datanode::run(global, &command),
        #[cfg(feature = "daemons")]
        DebugCommand::Ratis(command) => ratis::run(&command),
        #[cfg(feature = "daemons")]
        DebugCommand::Auditparser(args) => logs::to_stdout(|out| logs::audit::run(&args, out)),
        #[cfg(feature = "daemons")]
        DebugCommand::Log(command) => {
            let conf = global.configuration()?;
            logs::to_stdout(|out| logs::container::run(&conf, &command, out))
        }
        #[cfg(feature = "daemons")]
        DebugCommand::Ranger(command) => logs::to_stdout(|out| ranger::run(&command, out)),
        DebugCommand::Replicas(command) => {
            replicas::run(&Session::new(global.configuration()?, global.verbose), &command)
        }
        DebugCommand::Version => version(),
    }
}

/// `ClientVersion`, `DatanodeVersion` and `OzoneManagerVersion` are those of Apache Ozone 2.2.0.
fn version() -> Result<(), Failure> {
    let component =
        |name: &str, value: u32| json!({"componentVersion": {"name": name, "protoValue": value}});
    output::line(&json::pretty(&json!({
        "components": {
            "client": component("BUCKET_LAYOUT_SUPPORT", 3),
            "datanode": component("STREAM_BLOCK_SUPPORT", 3),
            "om": component("ATOMIC_CREATE_IF_NOT_EXISTS", 12),
        },
        "ozone": {"version": "2.2.0"},
        "ozonide": {"version": env!("CARGO_PKG_VERSION")},
    })))
}
