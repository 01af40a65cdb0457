//! `ozone admin clock`: resumes expiry after a jump of the clock.

use clap::{Args, Subcommand};
use cluster_status::Prober;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::user;

use super::scm::ScmOption;

/// `ozone admin clock`.
#[derive(Args, Debug)]
pub struct ClockArgs {
    #[command(subcommand)]
    command: ClockCommand,
}

#[derive(Subcommand, Debug)]
enum ClockCommand {
    /// Confirm that the clock is right after a jump. What has expired by that time is then deleted or unlocked
    Accept {
        /// Service id of the Ozone Managers (default: the only one)
        #[arg(long = "om-service-id", value_name = "serviceID")]
        om_service: Option<String>,
        #[command(flatten)]
        scm: ScmOption,
    },
}

pub(super) fn run(session: &Session, args: &ClockArgs) -> Result<(), Failure> {
    let ClockCommand::Accept { om_service, scm } = &args.command;
    let (conf, user) = (scm.configuration(session), user::current());
    session.block_on(async {
        let (prober, mut result) = (Prober::new(&conf, &user)?, Ok(()));
        for (member, outcome) in Box::pin(prober.accept_clocks(om_service.as_deref())).await? {
            let name = format!("{} ({})", member.id, member.rpc);
            match outcome {
                Ok(()) => session.print(&format!("{name}: expiry is active"))?,
                Err(error) => {
                    stderr_line!("{name}: failed to accept the clock: {error:#}");
                    result = Err(Failure::Said);
                }
            }
        }
        result
    })
}
