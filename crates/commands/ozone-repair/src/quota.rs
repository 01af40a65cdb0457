//! `ozone repair om quota`: recounts the usage of buckets and volumes on running Ozone Managers (`QuotaRepair`).

use clap::{Args, Subcommand};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::service::ServiceOrHost;

/// Verbs of `ozone repair om quota`.
#[derive(Subcommand, Debug)]
pub enum QuotaCommand {
    /// Recalculate quota usage in the background
    Start(QuotaArgs),
    /// Print the status of the last quota repair
    Status(ServiceOrHost),
}

/// Options of `ozone repair om quota start`.
#[derive(Args, Debug)]
pub struct QuotaArgs {
    #[command(flatten)]
    om: ServiceOrHost,
    /// Only these buckets: /volume/bucket,/volume/bucket…
    #[arg(long, value_delimiter = ',', value_name = "buckets")]
    buckets: Vec<String>,
    /// Only print what would be done
    #[arg(long = "dry-run")]
    dry_run: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long, hide = true)]
    force: bool,
}

pub(crate) fn run(session: &Session, command: &QuotaCommand) -> Result<(), Failure> {
    match command {
        QuotaCommand::Start(args) => start(session, args),
        QuotaCommand::Status(om) => {
            let client = session.client_of(&om.address(session)?)?;
            let status = session.block_on(async { Ok(client.quota_repair_status().await?) })?;
            session.print(&status)
        }
    }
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
