//! `ozone admin guard`: the guards of S3 access, which the cluster stores for all gateways and consoles.

use clap::{Args, Subcommand, ValueEnum};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use ozone_client::guards::{Change, Guards};
use s3_gateway::explain::Explainer;
use serde_json::json;

use super::Service;

/// `ozone admin guard`.
#[derive(Args, Debug)]
pub struct GuardArgs {
    #[command(flatten)]
    service: Service,
    #[command(subcommand)]
    command: GuardCommand,
}

#[derive(Subcommand, Debug)]
enum GuardCommand {
    /// Show which guards are enabled
    Show {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Enable a guard; gateways follow within a second
    Enable(Switch),
    /// Disable a guard; gateways follow within a second
    Disable(Switch),
}

#[derive(Args, Debug)]
struct Switch {
    /// The guard to change
    guard: Guard,
    /// List the access that users would lose or gain, but change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Guard {
    /// Signatures are verified, and buckets are private
    AccessControl,
    /// Nothing is allowed without an Allow, and objects belong to their bucket; implies access-control
    SingleAccount,
}

fn state(is_enabled: bool) -> &'static str {
    if is_enabled { "enabled" } else { "disabled" }
}

pub fn run(session: &Session, args: &GuardArgs) -> Result<(), Failure> {
    let client = session.client_of(&args.service.address(session)?)?;
    session.block_on(async {
        let stored = client.guards().await?.guards.unwrap_or_default();
        match &args.command {
            GuardCommand::Show { json } => show(session, &stored, *json),
            GuardCommand::Enable(it) => switch(session, &client, &stored, it, true).await,
            GuardCommand::Disable(it) => switch(session, &client, &stored, it, false).await,
        }
    })
}

fn show(session: &Session, stored: &Guards, json: bool) -> Result<(), Failure> {
    let administrator = Some(&stored.administrator).filter(|name| !name.is_empty());
    if json {
        return session.print_json(&json!({
            "accessControl": stored.access_control(),
            "singleAccount": stored.single_account(),
            "administrator": administrator,
        }));
    }
    session.print(&format!("access-control  {}", state(stored.access_control())))?;
    session.print(&format!("single-account  {}", state(stored.single_account())))?;
    administrator.map_or(Ok(()), |name| session.print(&format!("administrator   {name}")))
}

async fn switch(
    session: &Session,
    client: &OzoneClient,
    stored: &Guards,
    &Switch { guard, dry_run }: &Switch,
    enables: bool,
) -> Result<(), Failure> {
    let mut change = Change::default();
    let (name, is_enabled, field) = match guard {
        Guard::AccessControl => {
            ("access-control", stored.access_control(), &mut change.access_control)
        }
        Guard::SingleAccount => {
            ("single-account", stored.single_account(), &mut change.single_account)
        }
    };
    *field = Some(enables);
    if !dry_run {
        client.change_guards(change).await?;
        return session.print(&format!("{name} is {}", state(enables)));
    }
    if is_enabled == enables {
        return session.print(&format!("{name} is already {}", state(enables)));
    }
    if !enables && guard == Guard::AccessControl && stored.single_account() {
        return Err(Failure::new("Access control cannot be disabled before single-account"));
    }
    if guard == Guard::AccessControl || !stored.access_control() {
        let verb = if enables { "lose" } else { "gain" };
        session.print(&format!(
            "clients without a valid access key would {verb} all buckets, at each gateway that does not verify signatures anyway"
        ))?;
    }
    match guard {
        Guard::AccessControl => Ok(()),
        Guard::SingleAccount => print_effects(session, client, enables).await,
    }
}

async fn print_effects(
    session: &Session,
    client: &OzoneClient,
    enables: bool,
) -> Result<(), Failure> {
    let found = async { Explainer::new(&session.conf, client.clone())?.account_effects().await };
    let effects = Box::pin(found).await.map_err(|error| Failure::new(format!("{error:#}")))?;
    let (of_users, of_administrators) = if enables { ("lose", "gain") } else { ("gain", "lose") };
    for (who, rights) in &effects.losses {
        for right in rights {
            session.print(&format!("{who} would {of_users} {right}"))?;
        }
    }
    if effects.losses.is_empty() {
        session.print(&format!("no user would {of_users} anything"))?;
    }
    for who in &effects.administrators {
        session
            .print(&format!("{who} would {of_administrators} all buckets as an administrator"))?;
    }
    for (who, buckets) in &effects.owners {
        session.print(&format!(
            "{who} would keep full control as the owner of {}",
            buckets.join(", ")
        ))?;
    }
    Ok(())
}
