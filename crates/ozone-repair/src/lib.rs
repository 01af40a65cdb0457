//! `ozone repair`: recovery of Ozone Managers and SCMs, quota usage (`QuotaRepair`), and datanodes for Java Ozone.

#[cfg(feature = "daemons")]
mod members;

use clap::{Args, Subcommand};
use ozone_cli::GlobalArgs;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::service::ServiceOrHost;
#[cfg(feature = "daemons")]
use {datanode::unpack::Unpacked, ozone_config::Configuration};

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
    Member(members::MemberCommand),
    /// Ozone Managers
    Om {
        /// What to mend.
        #[command(subcommand)]
        command: OmRepairCommand,
    },
    /// Datanodes, which must not run
    #[cfg(feature = "daemons")]
    Datanode {
        /// What to mend.
        #[command(subcommand)]
        command: DatanodeRepairCommand,
    },
}

/// What can be done with the disks of a datanode.
#[cfg(feature = "daemons")]
#[derive(Subcommand, Debug)]
pub enum DatanodeRepairCommand {
    /// Give small blocks a file each, as Java Ozone needs them, before its datanode takes over
    Unpack {
        /// Only say which containers have them in packs
        #[arg(long = "dry-run")]
        dry_run: bool,
    },
}

/// What can be mended at an Ozone Manager.
#[derive(Subcommand, Debug)]
pub enum OmRepairCommand {
    /// What buckets and volumes say they use
    Quota {
        /// What to do.
        #[command(subcommand)]
        command: QuotaCommand,
    },
}

/// Verbs of `ozone repair om quota`.
#[derive(Subcommand, Debug)]
pub enum QuotaCommand {
    /// Count anew, in the background
    Start(QuotaArgs),
    /// How the last count went
    Status(ServiceOrHost),
}

/// Options of `ozone repair om quota start`.
#[derive(Args, Debug)]
pub struct QuotaArgs {
    #[command(flatten)]
    om: ServiceOrHost,
    /// Only these: /volume/bucket,/volume/bucket…
    #[arg(long, value_delimiter = ',', value_name = "buckets")]
    buckets: Vec<String>,
    /// Only say what would be done
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// Accepted as by the Java tool; there is nothing to force
    #[arg(long, hide = true)]
    force: bool,
}

/// Runs `ozone repair …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(global: &GlobalArgs, command: RepairCommand) -> Result<(), Failure> {
    let session = Session::new(global.configuration()?, global.verbose);
    let command = match command {
        RepairCommand::Om { command: OmRepairCommand::Quota { command } } => command,
        #[cfg(feature = "daemons")]
        RepairCommand::Member(command) => return members::run(&session, &command),
        #[cfg(feature = "daemons")]
        RepairCommand::Datanode { command: DatanodeRepairCommand::Unpack { dry_run } } => {
            return unpack(&session, &global.configuration()?, dry_run);
        }
    };
    match command {
        QuotaCommand::Start(args) => start(&session, &args),
        QuotaCommand::Status(om) => {
            let client = session.client_of(&om.address(&session)?)?;
            let status = session.block_on(async { Ok(client.quota_repair_status().await?) })?;
            session.print(&status)
        }
    }
}

#[cfg(feature = "daemons")]
fn unpack(session: &Session, conf: &Configuration, dry_run: bool) -> Result<(), Failure> {
    let (mut containers, mut printed) = (0_u64, Ok(()));
    let verb = if dry_run { "[dry run] has" } else { "unpacked:" };
    let done = datanode::unpack::unpack(conf, dry_run, |Unpacked { id, blocks }| {
        containers += 1;
        let line = format!("container {id} {verb} {blocks} blocks");
        if printed.is_ok() {
            printed = session.print(&line);
        }
    });
    done?;
    printed?;
    session.print(&format!("{containers} containers had packs"))
}

fn start(session: &Session, args: &QuotaArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.om.address(session)?)?;
    let which = match args.buckets.as_slice() {
        [] => "all buckets".to_owned(),
        buckets => format!("buckets {}", buckets.join(",")),
    };
    let dry = if args.dry_run { "[dry run] " } else { "" };
    session.print(&format!("{dry}Triggering quota repair for {which}"))?;
    if args.dry_run {
        return Ok(());
    }
    let status = session.block_on(async {
        client.start_quota_repair(&args.buckets).await?;
        Ok(client.quota_repair_status().await?)
    })?;
    session.print(&status)
}
