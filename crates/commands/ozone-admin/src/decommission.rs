//! `ozone admin datanode status decommission`: how far datanodes are that leave for good.

use clap::{Args, Subcommand};
use hdds_client::scm::ScmClient;
use hdds_proto::container::{ContainersOnDecomNodeProto, GetContainersOnDecomNodeRequestProto};
use hdds_proto::hdds::{Node, NodeOperationalState};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use serde_json::{Map, Value, json};

use super::datanode::Selection;
use super::scm::{ScmOption, failed};
use super::{explain, shapes};

/// Where SCM keeps the figures.
const METRICS: &str = "Hadoop:service=StorageContainerManager,name=NodeDecommissionMetrics";

/// `ozone admin datanode status`.
#[derive(Args, Debug)]
pub struct StatusArgs {
    /// Of what.
    #[command(subcommand)]
    command: StatusCommand,
}

/// Verbs of `ozone admin datanode status`.
#[derive(Subcommand, Debug)]
enum StatusCommand {
    /// Show the datanodes that are being decommissioned
    Decommission(DecommissionStatusArgs),
}

/// Options of `decommission`.
#[derive(Args, Debug)]
struct DecommissionStatusArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    selection: Selection,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Estimate the remaining time, and explain what blocks progress
    #[arg(long, conflicts_with = "json")]
    explain: bool,
}

/// Figures of a datanode that leaves.
#[derive(Default)]
struct Figures {
    started: i64,
    pipelines: u64,
    lacking: f64,
    unclosed: f64,
}

/// Runs `ozone admin datanode status …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: &StatusArgs) -> Result<(), Failure> {
    let StatusCommand::Decommission(args) = &args.command;
    if args.selection.hostname.is_some() {
        return Err(Failure::usage("--hostname option not supported for this command"));
    }
    let client = args.scm.client(session)?;
    session.block_on(async { status(session, &client, args).await })
}

async fn status(
    session: &Session,
    client: &ScmClient,
    args: &DecommissionStatusArgs,
) -> Result<(), Failure> {
    let decommissioning = client.query_nodes(None, Some(NodeOperationalState::Decommissioning));
    let mut decommissioning = decommissioning.await.map_err(failed)?;
    decommissioning.retain(|node| args.selection.test(node));
    let named = args.selection.node_id.as_ref().or(args.selection.ip.as_ref());
    match named {
        Some(named) if decommissioning.is_empty() => {
            stderr_line!("Datanode: {named} is not in DECOMMISSIONING");
            return Ok(());
        }
        None if !args.json => session.print(&format!(
            "\nDecommission Status: DECOMMISSIONING - {} node(s)",
            decommissioning.len()
        ))?,
        _ => {}
    }
    let metrics = client.metrics(METRICS).await.map_err(failed)?;
    let metrics: Value = serde_json::from_str(&metrics).unwrap_or_default();
    let metrics = metrics.pointer("/beans/0").cloned().unwrap_or_default();
    let mut rows = Vec::new();
    for node in &decommissioning {
        if args.explain {
            let lines = explain::datanode(client, &shapes::id(&node.node_id)).await;
            lines.map_err(failed)?.iter().try_for_each(|line| session.print(line))?;
            continue;
        }
        let request =
            GetContainersOnDecomNodeRequestProto { datanode_details: node.node_id.clone() };
        let containers =
            client.containers_on_decommissioning_node(request).await.map_err(failed)?;
        let containers = containers.containers_on_decom_node;
        let figures = figures(&metrics, &node.node_id.host_name);
        if args.json {
            rows.push(row(node, &figures, &containers));
        } else {
            session.print(&lines(node, &figures, &containers))?;
        }
    }
    if args.json { session.print_json(&json!(rows)) } else { Ok(()) }
}

/// SCM numbers the datanodes in its metrics, and each has its host under its number.
fn figures(metrics: &Value, host: &str) -> Figures {
    let count = metrics.get("DecommissioningMaintenanceNodesTotal").and_then(Value::as_u64);
    let is_it = |number: &u64| metrics[format!("tag.datanode.{number}")] == json!(host);
    let Some(number) = (1..=count.unwrap_or(0)).find(is_it) else { return Figures::default() };
    let of = |name: &str| &metrics[format!("{name}.{number}")];
    Figures {
        started: of("StartTimeDN").as_i64().unwrap_or(0),
        pipelines: of("PipelinesWaitingToCloseDN").as_u64().unwrap_or(0),
        lacking: of("UnderReplicatedDN").as_f64().unwrap_or(0.0),
        unclosed: of("UnclosedContainersDN").as_f64().unwrap_or(0.0),
    }
}

fn started(figures: &Figures) -> String {
    let time = chrono::DateTime::from_timestamp_millis(figures.started).unwrap_or_default();
    time.format("%d/%m/%Y %H:%M:%S UTC").to_string()
}

fn ids(group: &ContainersOnDecomNodeProto) -> Vec<String> {
    group.id.iter().map(|id| format!("#{}", id.id)).collect()
}

fn lines(node: &Node, figures: &Figures, containers: &[ContainersOnDecomNodeProto]) -> String {
    let details = &node.node_id;
    let groups: Vec<String> = containers
        .iter()
        .map(|group| format!("{}=[{}]", group.name, ids(group).join(", ")))
        .collect();
    format!(
        "\nDatanode: {} ({}/{}/{})\nDecommission Started At : {}\nNo. of Unclosed Pipelines: {}\n\
         No. of UnderReplicated Containers: {:.1}\nNo. of Unclosed Containers: {:.1}\n{{{}}}",
        shapes::id(details),
        shapes::location(details),
        details.ip_address,
        details.host_name,
        started(figures),
        figures.pipelines,
        figures.lacking,
        figures.unclosed,
        groups.join(", ")
    )
}

fn row(node: &Node, figures: &Figures, containers: &[ContainersOnDecomNodeProto]) -> Value {
    let groups = containers.iter().map(|group| (group.name.clone(), json!(ids(group))));
    json!({
        "datanodeDetails": shapes::datanode(&node.node_id),
        "metrics": {
            "decommissionStartTime": started(figures),
            "numOfUnclosedPipelines": figures.pipelines,
            "numOfUnderReplicatedContainers": figures.lacking,
            "numOfUnclosedContainers": figures.unclosed,
        },
        "containers": groups.collect::<Map<_, _>>(),
    })
}
