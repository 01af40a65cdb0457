//! `ozone admin`: what operators ask of a running cluster.

#[cfg(feature = "daemons")]
mod backup;
pub mod balancer;
mod cert;
pub mod container;
pub mod datanode;
mod disk_balancer;
mod explain;
mod fsck;
pub mod group;
mod items;
mod leaving;
pub mod om;
mod open_files;
pub mod pipeline;
#[cfg(feature = "daemons")]
pub mod policy;
mod reconcile;
mod reconfig;
pub mod replication_manager;
mod ring;
pub mod safe_mode;
pub mod scm;
mod scm_ring;
mod shapes;
mod status;
mod table;
pub mod topology;
mod upgrade;
pub mod user;

use clap::{Args, Subcommand};
use ozone_cli::GlobalArgs;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::service::{Service, ServiceOrHost};

/// `ozone admin`.
#[derive(Args, Debug)]
pub struct AdminArgs {
    /// Which kind of daemon.
    #[command(subcommand)]
    pub command: Option<AdminCommand>,
}

/// Kinds of daemons.
#[derive(Subcommand, Debug)]
pub enum AdminCommand {
    /// The whole cluster on one screen, problems first
    Status(status::StatusArgs),
    /// Copy the metadata of the Ozone Managers and SCMs to a directory
    #[cfg(feature = "daemons")]
    Backup(backup::BackupArgs),
    /// Ozone Managers
    Om(om::OmAdminArgs),
    /// Storage Container Managers
    Scm(scm::ScmAdminArgs),
    /// The start of SCM, during which nothing can be written
    #[command(name = "safemode")]
    SafeMode(safe_mode::SafeModeArgs),
    /// What replaces lost copies of containers
    #[command(name = "replicationmanager")]
    ReplicationManager(replication_manager::ReplicationManagerArgs),
    /// What moves containers from full datanodes to empty ones
    #[command(name = "containerbalancer")]
    ContainerBalancer(balancer::BalancerArgs),
    /// Units of replication, 5 GB each: where they are, and why
    Container(container::ContainerArgs),
    /// The machines with the data: what they hold, and how they leave
    Datanode(datanode::DatanodeAdminArgs),
    /// Groups of datanodes that take data together
    Pipeline(pipeline::PipelineArgs),
    /// Compare the namespace with the datanodes: missing, under-replicated and unreferenced blocks
    Fsck(fsck::FsckArgs),
    /// Which datanode stands in which rack
    #[command(name = "printTopology")]
    PrintTopology(topology::TopologyArgs),
    /// Change settings of a running daemon
    Reconfig(reconfig::ReconfigArgs),
    /// Certificates that SCM has issued
    Cert(cert::CertArgs),
    /// Users of S3 and their keys
    User(user::UserArgs),
    /// Groups of such users
    Group(group::GroupArgs),
    /// What users of S3 may do in all buckets
    #[cfg(feature = "daemons")]
    Policy(policy::PolicyArgs),
}

/// Runs `ozone admin …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: AdminCommand) -> Result<(), Failure> {
    let session = Session::new(global.configuration()?, global.verbose);
    match command {
        AdminCommand::Status(args) => status::run(&session, &args),
        #[cfg(feature = "daemons")]
        AdminCommand::Backup(args) => backup::run(&session, &args),
        AdminCommand::Om(args) => om::run(&session, args.command),
        AdminCommand::Scm(args) => scm::run(&session, args.command),
        AdminCommand::SafeMode(args) => safe_mode::run(&session, args.command),
        AdminCommand::ReplicationManager(args) => replication_manager::run(&session, &args.command),
        AdminCommand::ContainerBalancer(args) => balancer::run(&session, args.command),
        AdminCommand::Container(args) => container::run(&session, args.command),
        AdminCommand::Datanode(args) => datanode::run(&session, args.command),
        AdminCommand::Pipeline(args) => pipeline::run(&session, args.command),
        AdminCommand::Fsck(args) => fsck::run(&session, &args),
        AdminCommand::PrintTopology(args) => topology::run(&session, &args),
        AdminCommand::Reconfig(args) => reconfig::run(&session, &args),
        AdminCommand::Cert(args) => cert::run(&session, &args),
        AdminCommand::Group(args) => group::run(&session, args),
        AdminCommand::User(args) => user::run(&session, args.command),
        #[cfg(feature = "daemons")]
        AdminCommand::Policy(args) => policy::run(&session, args),
    }
}
