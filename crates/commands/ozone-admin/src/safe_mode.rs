//! `ozone admin safemode`: the start of SCM, during which nothing can be written.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use hdds_client::addresses::{self, HostPort, ScmNode};
use hdds_client::scm::{ScmClient, ScmClientSettings, ScmError};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;

use super::scm::{ScmOption, client_of, failed};

/// `ozone admin safemode`.
#[derive(Args, Debug)]
pub struct SafeModeArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: SafeModeCommand,
}

/// Verbs of `ozone admin safemode`.
#[derive(Subcommand, Debug)]
pub enum SafeModeCommand {
    /// Show whether SCM is in safe mode; with --verbose, the state of each rule
    Status(StatusArgs),
    /// Force SCM to exit safe mode
    Exit(ScmOption),
    /// Wait until SCM has left safe mode
    Wait(WaitArgs),
}

/// Options of `wait`.
#[derive(Args, Debug)]
pub struct WaitArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Timeout in seconds
    #[arg(short, long, default_value_t = 30)]
    timeout: u64,
}

/// Options of `status`.
#[derive(Args, Debug)]
pub struct StatusArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Query every SCM of the service, not only the leader
    #[arg(short, long)]
    all: bool,
}

/// Runs `ozone admin safemode …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: SafeModeCommand) -> Result<(), Failure> {
    match command {
        SafeModeCommand::Status(args) => status(session, &args),
        SafeModeCommand::Exit(scm) => {
            let client = scm.client(session)?;
            if session.block_on(async { client.force_exit_safe_mode().await.map_err(failed) })? {
                session.print("SCM exit safe mode successfully.")?;
            }
            Ok(())
        }
        SafeModeCommand::Wait(args) => wait(session, &args),
    }
}

fn wait(session: &Session, args: &WaitArgs) -> Result<(), Failure> {
    let (client, end) =
        (args.scm.client(session)?, Instant::now() + Duration::from_secs(args.timeout));
    session.block_on(async {
        loop {
            let rest = || end.saturating_duration_since(Instant::now());
            let Ok(answer) = tokio::time::timeout(rest(), client.in_safe_mode()).await else {
                break;
            };
            let state = match answer {
                Ok(false) => return session.print("SCM is out of safe mode."),
                Ok(true) => "SCM is in safe mode.".to_owned(),
                Err(error) => format!("SCM is not available (yet?). Error is {error}."),
            };
            if rest().is_zero() {
                break;
            }
            let seconds = rest().as_secs();
            session
                .print(&format!("{state} Will retry in 1 sec. Remaining time (sec): {seconds}"))?;
            tokio::time::sleep(rest().min(Duration::from_secs(1))).await;
        }
        Err(Failure::new("Safe mode is not ended within the timeout period."))
    })
}

fn status(session: &Session, args: &StatusArgs) -> Result<(), Failure> {
    let conf = args.scm.configuration(session);
    let to_failure = |error: addresses::AddressError| Failure::new(error.to_string());
    let service = addresses::scm_service(&conf).map_err(to_failure)?;
    let nodes = addresses::scm_nodes(&conf).map_err(to_failure)?;
    if let Some(service) = &service {
        session.print(&format!("Service ID: {service}"))?;
    }
    let chosen = match args.scm.address() {
        _ if args.all => nodes,
        Some(address) if service.is_some() => vec![named(nodes, address)?],
        _ if nodes.len() > 1 => vec![leader(session, &args.scm.client(session)?, nodes)?],
        _ => nodes,
    };
    let mut settings = ScmClientSettings::read(&conf)?;
    if args.all {
        // One that does not answer must not hold up the others.
        (settings.retry_timeout, settings.retries_min) = (Duration::ZERO, 0);
    }
    let (asked, mut failures) = (chosen.len(), Vec::new());
    for node in chosen {
        let client = client_of(&node, &settings, &conf)?;
        match session.block_on(async { Ok(look(&client, session.verbose).await) })? {
            Ok((is_in, rules)) => {
                let state = if is_in { "in" } else { "out of" };
                session.print(&match &service {
                    Some(_) => format!("{}: {state} safe mode", name(&node)),
                    None => format!("SCM is {state} safe mode."),
                })?;
                rules.iter().try_for_each(|rule| session.print(rule))?;
            }
            Err(error) => failures.push((node, error)),
        }
    }
    if failures.len() == asked
        && let Some((_, error)) = failures.pop()
    {
        return Err(failed(error));
    }
    for (node, error) in failures {
        stderr_line!("{}: {error}", name(&node));
    }
    Ok(())
}

/// The SCM that `--scm` means.
fn named(nodes: Vec<ScmNode>, address: &str) -> Result<ScmNode, Failure> {
    let wanted = HostPort::parse(address, addresses::SCM_CLIENT_PORT);
    let known = nodes.iter().map(name).collect::<Vec<_>>().join(", ");
    nodes.into_iter().find(|node| node.client == wanted).ok_or_else(|| {
        Failure::new(format!("--scm {address} does not match any SCM of the service: {known}"))
    })
}

/// The SCM that says it leads.
fn leader(session: &Session, any: &ScmClient, nodes: Vec<ScmNode>) -> Result<ScmNode, Failure> {
    let info = session.block_on(async { any.get_scm_info().await.map_err(failed) })?;
    // Each is `host:port of Ratis:role:id:address`.
    let roles = info.peer_roles.iter().map(|role| role.split(':').collect::<Vec<_>>());
    let leads = roles.into_iter().find(|role| role.get(2) == Some(&"LEADER")).unwrap_or_default();
    let is_leader = |node: &ScmNode| {
        let host = node.client.as_ref().map(|address| address.host.as_str());
        host.is_some() && (host == leads.first().copied() || host == leads.get(4).copied())
    };
    let none = || Failure::new("Could not determine leader node; use --all to query every SCM");
    nodes.into_iter().find(is_leader).ok_or_else(none)
}

/// Whether an SCM is in safe mode, and if wanted a line for each rule.
async fn look(client: &ScmClient, with_rules: bool) -> Result<(bool, Vec<String>), ScmError> {
    let rules = if with_rules { client.safe_mode_rules().await? } else { Vec::new() };
    let lines = rules.into_iter().map(|rule| {
        format!("validated:{}, {}, {}", rule.validate, rule.rule_name, rule.status_text)
    });
    let lines = lines.collect();
    Ok((client.in_safe_mode().await?, lines))
}

fn name(node: &ScmNode) -> String {
    let address = node.client.as_ref().map(HostPort::to_string).unwrap_or_default();
    format!("{address} [{}]", node.node)
}
