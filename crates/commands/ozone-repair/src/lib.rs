//! `ozone repair`: the command line of all repairs (`docs/recover/repair.md`).
//!
//! `quota` and `compact` ask running Ozone Managers. Everything in `offline` works on the files of a stopped daemon.

mod compact;
#[cfg(feature = "daemons")]
mod offline;
mod quota;

use clap::{Args, Subcommand};
use ozone_cli::failure::Failure;
use ozone_cli::{GlobalArgs, Session};

#[cfg(feature = "daemons")]
use crate::offline::{
    certificates, fso_tree, ldb, restore, skip_transaction, snapshot, transaction_info, unpack,
};

/// `ozone repair`.
#[derive(Args, Debug)]
pub struct RepairArgs {
    /// Of which kind of daemon.
    #[command(subcommand)]
    pub command: RepairCommand,
}

/// Kinds of daemons.
#[derive(Subcommand, Debug)]
pub enum RepairCommand {
    /// The state of a stopped Ozone Manager or SCM.
    #[cfg(feature = "daemons")]
    #[command(flatten)]
    Restore(restore::Command),
    /// Repair an Ozone Manager
    #[command(subcommand)]
    Om(OmCommand),
    /// Repair a stopped SCM
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Scm(ScmCommand),
    /// Repair a stopped datanode
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Datanode(DatanodeCommand),
    /// Compact a RocksDB database of a stopped daemon
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Ldb(LdbCommand),
}

/// `ozone repair om`.
#[derive(Subcommand, Debug)]
pub enum OmCommand {
    /// Repair the quota usage of buckets and volumes
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Compact a column family of a running Ozone Manager, in the background
    Compact(compact::CompactArgs),
    /// Delete orphaned files and directories of FSO buckets; the Ozone Manager must be stopped
    #[cfg(feature = "daemons")]
    FsoTree(fso_tree::FsoTreeArgs),
    /// Convert snapshots; the Ozone Manager must be stopped
    #[cfg(feature = "daemons")]
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Set the last applied term and index; the Ozone Manager must be stopped
    #[cfg(feature = "daemons")]
    UpdateTransaction(transaction_info::UpdateArgs),
    /// Replace a Raft log entry with a no-op; the Ozone Manager must be stopped
    #[cfg(feature = "daemons")]
    #[command(visible_alias = "srt")]
    SkipRatisTransaction(skip_transaction::SkipArgs),
}

/// `ozone repair scm`.
#[cfg(feature = "daemons")]
#[derive(Subcommand, Debug)]
pub enum ScmCommand {
    /// Repair the certificates of this SCM
    #[command(subcommand)]
    Cert(CertCommand),
    /// Set the last applied term and index
    UpdateTransaction(transaction_info::UpdateArgs),
}

/// `ozone repair scm cert`.
#[cfg(feature = "daemons")]
#[derive(Subcommand, Debug)]
pub enum CertCommand {
    /// Restore lost certificate files from scm.db
    Recover(certificates::RecoverArgs),
}

/// `ozone repair datanode`.
#[cfg(feature = "daemons")]
#[derive(Subcommand, Debug)]
pub enum DatanodeCommand {
    /// Convert packed small blocks to one file per block, which a Java datanode requires
    Unpack {
        /// Only list the containers with packs and count their packed blocks
        #[arg(long = "dry-run")]
        dry_run: bool,
    },
}

/// `ozone repair ldb`.
#[cfg(feature = "daemons")]
#[derive(Subcommand, Debug)]
pub enum LdbCommand {
    /// Compact a column family
    Compact(ldb::CompactArgs),
}

/// The options that every tool has (`RepairTool`).
#[derive(Args, Clone, Copy, Debug, Default)]
struct Mode {
    /// Only print what would be changed
    #[arg(long)]
    dry_run: bool,
    /// Accepted for compatibility; the files of a running daemon are never changed
    #[arg(long)]
    force: bool,
}

/// Runs `ozone repair …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: RepairCommand) -> Result<(), Failure> {
    let session = &Session::new(global.configuration()?, global.verbose);
    match command {
        RepairCommand::Om(command) => run_om(session, &command),
        #[cfg(feature = "daemons")]
        RepairCommand::Restore(command) => restore::run(session, command),
        #[cfg(feature = "daemons")]
        RepairCommand::Scm(ScmCommand::Cert(CertCommand::Recover(args))) => {
            certificates::run(session, &args)
        }
        #[cfg(feature = "daemons")]
        RepairCommand::Scm(ScmCommand::UpdateTransaction(args)) => {
            transaction_info::run(session, &transaction_info::SCM, &args)
        }
        #[cfg(feature = "daemons")]
        RepairCommand::Datanode(DatanodeCommand::Unpack { dry_run }) => {
            unpack::run(session, dry_run)
        }
        #[cfg(feature = "daemons")]
        RepairCommand::Ldb(LdbCommand::Compact(args)) => ldb::run(session, &args),
    }
}

fn run_om(session: &Session, command: &OmCommand) -> Result<(), Failure> {
    match command {
        OmCommand::Quota(command) => quota::run(session, command),
        OmCommand::Compact(args) => compact::run(session, args),
        #[cfg(feature = "daemons")]
        OmCommand::FsoTree(args) => fso_tree::run(session, args),
        #[cfg(feature = "daemons")]
        OmCommand::Snapshot(command) => snapshot::run(session, command),
        #[cfg(feature = "daemons")]
        OmCommand::UpdateTransaction(args) => {
            transaction_info::run(session, &transaction_info::OM, args)
        }
        #[cfg(feature = "daemons")]
        OmCommand::SkipRatisTransaction(args) => skip_transaction::run(session, args),
    }
}
