//! `ozone admin reconfig`: changes settings of running daemons.

use std::fmt::Write as _;

use anyhow::Context;
use clap::{Args, Subcommand, ValueEnum};
use futures_util::{StreamExt, stream};
use hdds_client::addresses::{self, HostPort};
use hdds_proto::hdds::{GetReconfigureStatusResponseProto, NodeOperationalState, NodeState};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_reconfig::Client;

use super::scm::{ScmOption, failed};
use super::shapes::java_date;

/// Datanodes that are called at a time.
const PARALLEL_CALLS_MAX: usize = 5;

/// `ozone admin reconfig`.
#[derive(Args, Debug)]
pub struct ReconfigArgs {
    /// The kind of daemon
    #[arg(long, value_name = "service", ignore_case = true)]
    service: Service,
    /// The daemon's RPC address: host or host:port
    #[arg(long, value_name = "address")]
    address: Option<String>,
    /// All datanodes that are in service and not dead
    #[arg(long)]
    in_service_datanodes: bool,
    #[command(subcommand)]
    command: ReconfigCommand,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
#[value(rename_all = "UPPER")]
enum Service {
    Om,
    Scm,
    Datanode,
}

#[derive(Subcommand, Clone, Copy, Debug)]
enum ReconfigCommand {
    /// Reread the site files and apply the reconfigurable properties
    Start,
    /// Show the result of the last reconfiguration
    Status,
    /// List the reconfigurable properties
    Properties,
}

/// Runs `ozone admin reconfig …`. Unlike the Java tool, it fails if a call fails.
pub(crate) fn run(session: &Session, args: &ReconfigArgs) -> Result<(), Failure> {
    let addresses = match args.address.as_deref() {
        _ if args.in_service_datanodes => datanodes(session)?,
        Some(address) if !address.is_empty() => vec![address.to_owned()],
        _ => {
            let line = "Error: --address must be specified if --in-service-datanodes is not given.";
            return Err(Failure::usage(line));
        }
    };
    let failures = session.block_on(async {
        let mut outcomes = stream::iter(&addresses)
            .map(|address| async move { (address, call(session, args, address).await) })
            .buffered(PARALLEL_CALLS_MAX);
        let mut failures = 0;
        while let Some((address, outcome)) = outcomes.next().await {
            match outcome {
                Ok(text) => session.print(&text)?,
                Err(error) => {
                    failures += 1;
                    session.print(&format!(
                        "An error occurred while executing the command for :{address}"
                    ))?;
                    stderr_line!("{}", format!("{error:#}").lines().next().unwrap_or_default());
                }
            }
        }
        Ok(failures)
    })?;
    if args.in_service_datanodes {
        let done = addresses.len() - failures;
        session.print(&format!("Reconfig successfully {done} nodes, failure {failures} nodes."))?;
    }
    if failures == 0 { Ok(()) } else { Err(Failure::Said) }
}

/// The client RPC addresses of the datanodes that are in service and not dead.
fn datanodes(session: &Session) -> Result<Vec<String>, Failure> {
    let client = ScmOption::default().client(session)?;
    let in_service = Some(NodeOperationalState::InService);
    let nodes = async { client.query_nodes(None, in_service).await.map_err(failed) };
    let mut addresses = Vec::new();
    for node in session.block_on(nodes)? {
        if node.node_states.first() == Some(&NodeState::Dead.into()) {
            continue;
        }
        let (host, ip) = (&node.node_id.host_name, &node.node_id.ip_address);
        match node.node_id.ports.iter().find(|port| port.name == "CLIENT_RPC") {
            Some(port) => addresses.push(format!("{ip}:{}", port.value)),
            None => session.print(&format!("host: {host}({ip}) CLIENT_RPC port not found"))?,
        }
    }
    Ok(addresses)
}

/// Runs the command on one daemon and returns its output.
async fn call(session: &Session, args: &ReconfigArgs, address: &str) -> anyhow::Result<String> {
    let default_port = match args.service {
        Service::Om => addresses::OM_PORT,
        Service::Scm => 9860,
        Service::Datanode => hdds_client::disk_balancer::PORT,
    };
    let parsed = HostPort::parse(address, default_port)
        .with_context(|| format!("--address must be host or host:port, got {address:?}"))?;
    let resolved = parsed.resolve().await.with_context(|| format!("failed to resolve {parsed}"))?;
    let client = Client::new(resolved, &session.conf, &ozone_client::user::current())?;
    let name = client.server_name().await?;
    Ok(match args.command {
        ReconfigCommand::Start => {
            client.start().await?;
            format!("{name}: Started reconfiguration task on node [{address}].")
        }
        ReconfigCommand::Status => {
            let status = describe(&client.status().await?);
            format!("{name}: Reconfiguring status for node [{address}]: {status}")
        }
        ReconfigCommand::Properties => {
            let mut lines = vec![format!("{name}: Node [{address}] Reconfigurable properties:")];
            lines.extend(client.properties().await?);
            lines.join("\n")
        }
    })
}

fn describe(status: &GetReconfigureStatusResponseProto) -> String {
    if status.start_time <= 0 {
        return "no task was found.".to_owned();
    }
    let started = java_date(status.start_time);
    if status.end_time() <= 0 {
        return format!("started at {started} and is still running.");
    }
    let mut text =
        format!("started at {started} and finished at {}.", java_date(status.end_time()));
    for change in &status.changes {
        let (name, from, to) = (&change.name, &change.old_value, change.new_value());
        let (outcome, error) = match &change.error_message {
            None => ("SUCCESS: Changed", String::new()),
            Some(error) => ("FAILED: Change", format!("\n\tError: {error}.")),
        };
        let _ =
            write!(text, "\n{outcome} property {name}\n\tFrom: \"{from}\"\n\tTo: \"{to}\"{error}");
    }
    text
}
