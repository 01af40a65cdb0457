//! `ozone admin printTopology`: which datanode stands in which rack.

use std::collections::BTreeMap;

use clap::Args;
use hdds_proto::hdds::{Node, NodeOperationalState, NodeState};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use serde_json::{Map, Value, json};

use super::scm::{ScmOption, failed};
use super::shapes;

/// `ozone admin printTopology`.
#[derive(Args, Debug)]
pub struct TopologyArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Group the datanodes by rack
    #[arg(short, long)]
    order: bool,
    /// Also print the UUIDs of the datanodes
    #[arg(short, long)]
    full: bool,
    /// Only those that are IN_SERVICE, DECOMMISSIONING, DECOMMISSIONED, ENTERING_MAINTENANCE or IN_MAINTENANCE
    #[arg(long, value_name = "STATE", value_parser = operational)]
    operational_state: Option<NodeOperationalState>,
    /// Only those that are HEALTHY, STALE or DEAD
    #[arg(long, value_name = "STATE", value_parser = health)]
    node_state: Option<NodeState>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Reads an operational state as people type it.
pub(super) fn operational(text: &str) -> Result<NodeOperationalState, String> {
    NodeOperationalState::from_str_name(&text.to_uppercase()).ok_or_else(|| {
        "expected one of IN_SERVICE, DECOMMISSIONING, DECOMMISSIONED, ENTERING_MAINTENANCE, IN_MAINTENANCE".to_owned()
    })
}

/// Reads a state of health as people type it.
pub(super) fn health(text: &str) -> Result<NodeState, String> {
    let state = NodeState::from_str_name(&text.to_uppercase());
    state.ok_or_else(|| "expected one of HEALTHY, STALE, DEAD".to_owned())
}

/// What SCM wants a datanode to do.
pub(super) fn state_of(node: &Node) -> &'static str {
    let state = node.node_operational_states().next();
    state.unwrap_or(NodeOperationalState::InService).as_str_name()
}

/// Runs `ozone admin printTopology`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, args: &TopologyArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let nodes = async { client.query_nodes(None, args.operational_state).await.map_err(failed) };
    let nodes = session.block_on(nodes)?;
    for state in [NodeState::Healthy, NodeState::Stale, NodeState::Dead] {
        if args.node_state.is_some_and(|wanted| wanted != state) {
            continue;
        }
        let nodes: Vec<&Node> =
            nodes.iter().filter(|node| node.node_states().next() == Some(state)).collect();
        if nodes.is_empty() {
            continue;
        }
        let name = state.as_str_name();
        let nodes = if args.order { by_rack(nodes) } else { nodes };
        if args.json {
            let rows = nodes.iter().map(|node| row(node, name, args));
            session.print_json(&rows.collect::<Value>())?;
            continue;
        }
        session.print(&format!("State = {name}"))?;
        let mut rack = None;
        for node in nodes {
            let own = shapes::location(&node.node_id);
            if args.order && rack != Some(own) {
                session.print(&format!("Location: {own}"))?;
                rack = Some(own);
            }
            session.print(&line(node, args, own))?;
        }
    }
    Ok(())
}

fn by_rack(nodes: Vec<&Node>) -> Vec<&Node> {
    let mut racks: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    for node in nodes {
        racks.entry(shapes::location(&node.node_id)).or_default().push(node);
    }
    racks.into_values().flatten().collect()
}

fn line(node: &Node, args: &TopologyArgs, rack: &str) -> String {
    let (details, state) = (&node.node_id, state_of(node));
    let name = format!("{}({})", details.ip_address, details.host_name);
    if args.order {
        return format!(" {name} {state}");
    }
    let id = if args.full { format!("{}/", shapes::id(details)) } else { String::new() };
    let ports = details.ports.iter().map(|port| format!("{}={}", port.name, port.value));
    format!(" {id}{name}:{}    {state}    {rack}", ports.collect::<Vec<_>>().join(","))
}

fn row(node: &Node, health: &str, args: &TopologyArgs) -> Value {
    let details = &node.node_id;
    let mut row = json!({
        "ipAddress": details.ip_address,
        "hostName": details.host_name,
        "nodeState": health,
        "operationalState": state_of(node),
        "networkLocation": shapes::location(details),
    });
    if !args.order {
        let ports = details.ports.iter().map(|port| (port.name.clone(), json!(port.value)));
        row["ports"] = Value::Object(ports.collect::<Map<_, _>>());
        if args.full {
            row["id"] = json!(shapes::id(details));
        }
    }
    row
}
