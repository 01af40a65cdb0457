//! `ozone admin status`: the whole cluster on one screen.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use cluster_status::{Prober, Report, Severity};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::user;

use super::scm::ScmOption;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// `ozone admin status`.
#[derive(Args, Debug)]
#[command(after_help = "Exit status: 0 OK, 1 WARNING, 2 CRITICAL, 255 the configuration is wrong")]
pub struct StatusArgs {
    /// Print the report as JSON; with --watch, one report on each line
    #[arg(long)]
    json: bool,
    /// Repeat until interrupted, with this pause
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    watch: Option<u64>,
    /// First forget the gateways that are stopped or down, because they were removed on purpose
    #[arg(long)]
    forget_gateways: bool,
    /// Service id of the Ozone Managers (default: the only one)
    #[arg(long = "om-service-id", value_name = "serviceID")]
    om_service: Option<String>,
    #[command(flatten)]
    scm: ScmOption,
}

pub(super) fn run(session: &Session, args: &StatusArgs) -> Result<(), Failure> {
    let (conf, user) = (args.scm.configuration(session), user::current());
    session.block_on(async {
        if args.forget_gateways {
            Box::pin(Prober::new(&conf, &user)?.forget_gateways(args.om_service.as_deref()))
                .await?;
        }
        loop {
            let report = cluster_status::report(&conf, args.om_service.as_deref(), &user);
            let report = Box::pin(report).await?;
            let printed = session.print(&render(&report, args)?);
            match args.watch {
                Some(seconds) => {
                    printed.map(|()| tokio::time::sleep(Duration::from_secs(seconds)))?.await
                }
                // The exit code counts even if the reader of the output has gone.
                None if report.status == Severity::Ok => return printed,
                None => return Err(Failure::Status(report.status as u8)),
            }
        }
    })
}

fn render(report: &Report, args: &StatusArgs) -> anyhow::Result<String> {
    Ok(match (args.json, args.watch.is_some()) {
        (true, true) => serde_json::to_string(report)?,
        (true, false) => serde_json::to_string_pretty(report)?,
        (false, true) => {
            let clear = if std::io::stdout().is_terminal() { CLEAR_SCREEN } else { "\n" };
            format!("{clear}{}  {report}", chrono::Local::now().format("%F %T"))
        }
        (false, false) => report.to_string(),
    })
}
