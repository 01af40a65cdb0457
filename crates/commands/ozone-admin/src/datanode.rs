//! `ozone admin datanode`: the machines with the data, what they hold, and how they leave.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use hdds_client::scm::ScmClient;
use hdds_proto::container::{
    DatanodeAdminErrorResponseProto, DatanodeUsageInfoRequestProto, DecommissionNodesRequestProto,
    RecommissionNodesRequestProto, StartMaintenanceNodesRequestProto,
};
use hdds_proto::hdds::{DatanodeUsageInfoProto, Node, NodeOperationalState, NodeState, Pipeline};
use hdds_types::DatanodeId;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use serde_json::{Value, json};

use super::decommission::{self, StatusArgs};
use super::disk_balancer::{self, DiskBalancerCommand};
use super::scm::{ScmOption, failed};
use super::topology::{health, operational, state_of};
use super::{items, shapes};

/// `ozone admin datanode`.
#[derive(Args, Debug)]
pub struct DatanodeAdminArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: DatanodeCommand,
}

/// Verbs of `ozone admin datanode`.
#[derive(Subcommand, Debug)]
pub enum DatanodeCommand {
    /// List datanodes with their state and pipelines
    List(ListArgs),
    /// Decommission datanodes: re-replicate their containers, so that they can be removed
    Decommission(LeaveArgs),
    /// Put datanodes into maintenance mode
    Maintenance(MaintenanceArgs),
    /// Return datanodes to service after decommissioning or maintenance
    Recommission(HostArgs),
    /// Show the progress of decommissioning
    Status(StatusArgs),
    /// Show the capacity and usage of datanodes
    #[command(name = "usageinfo")]
    UsageInfo(UsageArgs),
    /// Balance the utilization of the disks within a datanode
    #[command(name = "diskbalancer", subcommand)]
    DiskBalancer(DiskBalancerCommand),
}

/// A datanode, by what names it.
#[derive(Args, Debug, Clone)]
#[group(multiple = false)]
pub struct Selection {
    /// UUID of the datanode
    #[arg(long, aliases = ["id", "uuid"], value_name = "UUID")]
    pub(super) node_id: Option<String>,
    /// Host name of the datanode
    #[arg(long)]
    pub(super) hostname: Option<String>,
    /// IP address of the datanode
    #[arg(long)]
    pub(super) ip: Option<String>,
}

impl Selection {
    /// Whether a datanode is meant; every one if nothing was said.
    pub(super) fn test(&self, node: &Node) -> bool {
        let is = |wanted: &Option<String>, own: &str| {
            wanted.as_ref().is_none_or(|wanted| wanted.eq_ignore_ascii_case(own))
        };
        is(&self.node_id, &shapes::id(&node.node_id))
            && is(&self.hostname, &node.node_id.host_name)
            && is(&self.ip, &node.node_id.ip_address)
    }
}

/// Options of `list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    selection: Selection,
    /// Only those that are IN_SERVICE, DECOMMISSIONING, DECOMMISSIONED, ENTERING_MAINTENANCE or IN_MAINTENANCE
    #[arg(long, value_name = "STATE", value_parser = operational)]
    operational_state: Option<NodeOperationalState>,
    /// Only those that are HEALTHY, STALE or DEAD
    #[arg(long, value_name = "STATE", value_parser = health)]
    node_state: Option<NodeState>,
    /// Only datanodes with a failed volume
    #[arg(long)]
    nodes_with_failed_volumes: bool,
    /// Sort by utilization, highest first
    #[arg(long, conflicts_with_all = ["node_id", "hostname", "ip", "least_used"])]
    most_used: bool,
    /// Sort by utilization, lowest first
    #[arg(long, conflicts_with_all = ["node_id", "hostname", "ip"])]
    least_used: bool,
    /// Maximum number of datanodes
    #[arg(short, long, value_name = "limit", default_value_t = 100)]
    length: usize,
    /// List all datanodes
    #[arg(short, long, conflicts_with = "length")]
    all: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Hosts of datanodes.
#[derive(Args, Debug)]
pub struct HostArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Hosts or addresses, with a port where several datanodes run on one; or - for those on standard input
    #[arg(required = true, value_name = "host name")]
    hosts: Vec<String>,
}

/// Options of `decommission`.
#[derive(Args, Debug)]
pub struct LeaveArgs {
    #[command(flatten)]
    hosts: HostArgs,
    /// Proceed even if too few datanodes remain for the replication factor
    #[arg(long)]
    force: bool,
}

/// Options of `maintenance`.
#[derive(Args, Debug)]
pub struct MaintenanceArgs {
    #[command(flatten)]
    leave: LeaveArgs,
    /// End maintenance after this many hours; 0 for no limit
    #[arg(long, value_name = "HOURS", default_value_t = 0)]
    end: u32,
}

/// Options of `usageinfo`.
#[derive(Args, Debug)]
pub struct UsageArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    selection: Selection,
    /// Same as --ip or --hostname
    #[arg(long, hide = true)]
    address: Option<String>,
    /// Show the datanodes with the highest utilization
    #[arg(short, long, conflicts_with = "least_used")]
    most_used: bool,
    /// Show the datanodes with the lowest utilization
    #[arg(short, long)]
    least_used: bool,
    /// Maximum number of datanodes
    #[arg(short, long, default_value_t = 3)]
    count: u32,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Runs `ozone admin datanode …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: DatanodeCommand) -> Result<(), Failure> {
    match command {
        DatanodeCommand::List(args) => list(session, &args),
        DatanodeCommand::DiskBalancer(command) => disk_balancer::run(session, command),
        DatanodeCommand::Decommission(LeaveArgs { hosts, force }) => {
            let heading = "Started decommissioning datanode(s):";
            let error = "Some nodes could not enter the decommission workflow";
            change_state(session, &hosts, heading, error, async |client, hosts| {
                let request = DecommissionNodesRequestProto { hosts, force: Some(force) };
                Ok(client.decommission_nodes(request).await.map_err(failed)?.failed_hosts)
            })
        }
        DatanodeCommand::Maintenance(MaintenanceArgs { leave, end }) => {
            let heading = "Entering maintenance mode on datanode(s):";
            let error = "Some nodes could not start the maintenance workflow";
            change_state(session, &leave.hosts, heading, error, async |client, hosts| {
                let (end_in_hours, force) = (Some(end.into()), Some(leave.force));
                let request = StartMaintenanceNodesRequestProto { hosts, end_in_hours, force };
                Ok(client.start_maintenance_nodes(request).await.map_err(failed)?.failed_hosts)
            })
        }
        DatanodeCommand::Recommission(hosts) => {
            let heading = "Started recommissioning datanode(s):";
            let error = "Some nodes could be recommissioned";
            change_state(session, &hosts, heading, error, async |client, hosts| {
                let request = RecommissionNodesRequestProto { hosts };
                Ok(client.recommission_nodes(request).await.map_err(failed)?.failed_hosts)
            })
        }
        DatanodeCommand::Status(args) => decommission::run(session, &args),
        DatanodeCommand::UsageInfo(args) => usage(session, &args),
    }
}

/// Sends a request that changes the operational state of datanodes, and reports the result under Java's heading and error.
fn change_state(
    session: &Session,
    args: &HostArgs,
    heading: &str,
    error: &str,
    send: impl AsyncFnOnce(
        &ScmClient,
        Vec<String>,
    ) -> Result<Vec<DatanodeAdminErrorResponseProto>, Failure>,
) -> Result<(), Failure> {
    let (client, hosts) = (args.scm.client(session)?, items::hosts(&args.hosts)?);
    // SCM rejects some requests as a whole and others host by host; its response does not say which.
    let (failures, is_unchanged) = session.block_on(async {
        let before = out_of_service(&client).await?;
        let failures = send(&client, hosts.clone()).await?;
        let is_unchanged = !failures.is_empty()
            && out_of_service(&client).await.is_ok_and(|after| after == before);
        Ok((failures, is_unchanged))
    })?;
    if !is_unchanged {
        session.print(&format!("{heading}\n{}", hosts.join("\n")))?;
    }
    for failure in &failures {
        stderr_line!("Error: {}: {}", failure.host, failure.error);
    }
    if is_unchanged {
        stderr_line!("Nothing was started: no datanode has changed its operational state");
    }
    if failures.is_empty() { Ok(()) } else { Err(Failure::new(error)) }
}

/// The ids of the datanodes that are not in service.
async fn out_of_service(client: &ScmClient) -> Result<BTreeSet<String>, Failure> {
    let nodes = client.query_nodes(None, None).await.map_err(failed)?;
    let in_service = Some(NodeOperationalState::InService);
    let others = nodes.iter().filter(|node| node.node_operational_states().next() != in_service);
    Ok(others.map(|node| shapes::id(&node.node_id)).collect())
}

/// A datanode, and if asked how full it is.
struct Listed {
    node: Node,
    usage: Option<DatanodeUsageInfoProto>,
}

fn list(session: &Session, args: &ListArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let (pipelines, mut nodes) = session.block_on(async {
        let pipelines = client.list_pipelines().await.map_err(failed)?;
        Ok((pipelines, listed(&client, args).await?))
    })?;
    nodes.retain(|Listed { node, .. }| {
        args.selection.test(node)
            && args.node_state.is_none_or(|state| node.node_states().next() == Some(state))
            && (!args.nodes_with_failed_volumes || !node.failed_volumes.is_empty())
    });
    if !args.all {
        nodes.truncate(args.length);
    }
    if args.json {
        return session.print_json(&nodes.iter().map(as_json).collect::<Value>());
    }
    nodes.iter().try_for_each(|node| session.print(&as_lines(node, &pipelines)))
}

async fn listed(client: &ScmClient, args: &ListArgs) -> Result<Vec<Listed>, Failure> {
    let nodes = client.query_nodes(None, args.operational_state).await.map_err(failed)?;
    let mut nodes: Vec<Listed> =
        nodes.into_iter().map(|node| Listed { node, usage: None }).collect();
    if !args.most_used && !args.least_used {
        nodes.sort_by_key(|listed| listed.node.node_states.first().copied());
        return Ok(nodes);
    }
    let request = DatanodeUsageInfoRequestProto {
        ipaddress: None,
        uuid: None,
        most_used: Some(args.most_used),
        count: Some(i32::MAX.unsigned_abs()),
    };
    let order = client.datanode_usage(request).await.map_err(failed)?.info;
    let mut sorted = Vec::with_capacity(order.len());
    for usage in order {
        let id = usage.node.as_ref().map(shapes::id);
        let same = |listed: &Listed| Some(shapes::id(&listed.node.node_id)) == id;
        if let Some(at) = nodes.iter().position(same) {
            sorted.push(Listed { usage: Some(usage), ..nodes.swap_remove(at) });
        }
    }
    Ok(sorted)
}

/// Bytes of a datanode, those that are taken, and how much that is of a hundred.
fn fullness(usage: &DatanodeUsageInfoProto) -> (i64, i64, f64) {
    let capacity = usage.capacity.unwrap_or(0);
    let used = capacity - usage.remaining.unwrap_or(0);
    (capacity, used, 100.0 * share(used, capacity))
}

#[allow(clippy::cast_precision_loss, reason = "shown with two digits")]
fn share(part: i64, whole: i64) -> f64 {
    if whole > 0 { part as f64 / whole as f64 } else { 0.0 }
}

fn as_json(Listed { node, usage }: &Listed) -> Value {
    let details = &node.node_id;
    let (id, rack) = (shapes::id(details), shapes::location(details));
    let (state, path) = (state_of(node), format!("{}/{id}", rack.trim_end_matches('/')));
    let mut row = json!({
        "id": id,
        "hostName": details.host_name,
        "ipAddress": details.ip_address,
        "ports": shapes::ports(&details.ports),
        "setupTime": 0,
        "currentVersion": details.current_version.unwrap_or(0),
        "opState": state,
        "persistedOpState": shapes::persisted(details),
        "persistedOpStateExpiryEpochSec": details.persisted_op_state_expiry.unwrap_or(0),
        "healthState": node.node_states().next().map(|state| state.as_str_name()),
        "decommissioned": state.starts_with("DECOMMISSION"),
        "maintenance": state.ends_with("MAINTENANCE"),
        "level": path.matches('/').count() + 1,
        "cost": 0,
        "numOfLeaves": 1,
        "networkFullPath": path,
        "networkLocation": rack,
        "networkName": id,
    });
    if let (Some(all), Some(healthy)) = (node.total_volume_count, node.healthy_volume_count) {
        (row["totalVolumeCount"], row["healthyVolumeCount"]) = (json!(all), json!(healthy));
    }
    if !node.failed_volumes.is_empty() {
        row["failedVolumes"] = json!(node.failed_volumes);
    }
    if let Some(usage) = usage {
        let (capacity, used, percent) = fullness(usage);
        (row["used"], row["capacity"], row["percentUsed"]) =
            (json!(used), json!(capacity), json!(percent));
    }
    row
}

fn as_lines(Listed { node, usage }: &Listed, pipelines: &[Pipeline]) -> String {
    let details = &node.node_id;
    let id = shapes::id(details);
    let own: Vec<&Pipeline> = pipelines
        .iter()
        .filter(|pipeline| pipeline.members.iter().any(|member| shapes::id(member) == id))
        .collect();
    let mut text = format!(
        "Datanode: {id} ({}/{}/{}/{} pipelines)\nOperational State: {}\nHealth State: {}\n",
        shapes::location(details),
        details.ip_address,
        details.host_name,
        own.len(),
        state_of(node),
        node.node_states().next().map_or("", |state| state.as_str_name()),
    );
    if let (Some(all), Some(healthy)) = (node.total_volume_count, node.healthy_volume_count) {
        text.push_str(&format!("Total volume count: {all}\nHealthy volume count: {healthy}\n"));
    }
    if !node.failed_volumes.is_empty() {
        text.push_str("Failed volumes:\n");
        node.failed_volumes.iter().for_each(|volume| text.push_str(&format!("  {volume}\n")));
    }
    text.push_str("Related pipelines:\n");
    text.push_str(match (pipelines, &own[..]) {
        ([], _) => "No pipelines in cluster.\n",
        (_, []) => "No related pipelines or the node is not in Healthy state.\n",
        _ => "",
    });
    for pipeline in own {
        let role =
            if shapes::leader(pipeline).as_ref() == Some(&id) { "Leader" } else { "Follower" };
        text.push_str(&format!(
            "{}/{}/{}/{}/{role}\n",
            shapes::pipeline_id(pipeline),
            shapes::replication(shapes::replication_of(pipeline)),
            pipeline.r#type().as_str_name(),
            shapes::pipeline_state(pipeline)
        ));
    }
    if let Some((capacity, used, percent)) = usage.as_ref().map(fullness) {
        text.push_str(&format!(
            "\nCapacity: {capacity}\nUsed: {used}\nPercentage Used : {percent:.2}%\n"
        ));
    }
    text
}

fn usage(session: &Session, args: &UsageArgs) -> Result<(), Failure> {
    if args.count == 0 {
        return Err(Failure::usage("Count must be an integer greater than 0."));
    }
    let selection = &args.selection;
    let host = selection.ip.as_ref().or(selection.hostname.as_ref()).or(args.address.as_ref());
    if host.is_none() && selection.node_id.is_none() && !args.most_used && !args.least_used {
        return Err(Failure::usage(
            "Error: Missing required argument (specify one of these): (--most-used | --least-used | --node-id=<nodeId> \
             | --hostname=<hostname> | --ip=<ip>)",
        ));
    }
    if let Some(id) = &selection.node_id {
        id.parse::<DatanodeId>().map_err(|_| {
            Failure::new(format!(
                "Invalid UUID string: {id}; `ozone admin datanode list` shows the IDs"
            ))
        })?;
    }
    let of_all = host.is_none() && selection.node_id.is_none();
    let request = DatanodeUsageInfoRequestProto {
        ipaddress: host.cloned().or_else(|| (!of_all).then(String::new)),
        uuid: selection.node_id.clone().or_else(|| (!of_all).then(String::new)),
        most_used: of_all.then_some(args.most_used),
        count: of_all.then_some(args.count),
    };
    let client = args.scm.client(session)?;
    let found = session.block_on(async { client.datanode_usage(request).await.map_err(failed) })?;
    if args.json {
        return session.print_json(&found.info.iter().map(usage_json).collect::<Value>());
    }
    session.print(&format!("Usage Information ({} Datanodes)\n", found.info.len()))?;
    found.info.iter().try_for_each(|info| session.print(&usage_lines(info)))
}

/// The figures of one datanode.
struct Usage {
    of_disks: [i64; 3],
    of_ozone: [i64; 3],
    committed: i64,
    spare: i64,
    reserved: i64,
}

impl Usage {
    fn read(info: &DatanodeUsageInfoProto) -> Self {
        let (capacity, free) = (info.capacity.unwrap_or(0), info.remaining.unwrap_or(0));
        let (disks, disks_free) =
            (info.fs_capacity.unwrap_or(capacity), info.fs_available.unwrap_or(free));
        Self {
            of_disks: [disks, disks - disks_free, disks_free],
            of_ozone: [capacity, info.used.unwrap_or(0), free],
            committed: info.committed.unwrap_or(0),
            spare: info.free_space_to_spare.unwrap_or(0),
            reserved: info.reserved.unwrap_or(0),
        }
    }
}

fn usage_json(info: &DatanodeUsageInfoProto) -> Value {
    let Usage { of_disks, of_ozone, committed, spare, reserved } = Usage::read(info);
    let percent = |part: i64, whole: i64| json!((10_000.0 * share(part, whole)).round() / 100.0);
    json!({
        "datanodeDetails": info.node.as_ref().map(shapes::datanode),
        "filesystemCapacity": of_disks[0],
        "filesystemAvailable": of_disks[2],
        "filesystemUsed": of_disks[1],
        "ozoneCapacity": of_ozone[0],
        "ozoneUsed": of_ozone[1],
        "ozoneAvailable": of_ozone[2],
        "committed": committed,
        "freeSpaceToSpare": spare,
        "containerCount": info.container_count.unwrap_or(0),
        "pipelineCount": info.pipeline_count.unwrap_or(0),
        "reserved": reserved,
        "filesystemUsedPercent": percent(of_disks[1], of_disks[0]),
        "filesystemAvailablePercent": percent(of_disks[2], of_disks[0]),
        "ozoneUsedPercent": percent(of_ozone[1], of_ozone[0]),
        "ozoneAvailablePercent": percent(of_ozone[2], of_ozone[0]),
    })
}

fn usage_lines(info: &DatanodeUsageInfoProto) -> String {
    let Usage { of_disks, of_ozone, committed, spare, reserved } = Usage::read(info);
    let mut text = String::new();
    let mut row = |name: &str, value: String| text.push_str(&format!("{name:<24}: {value} \n"));
    let bytes = |bytes: i64| format!("{bytes} B ({})", shapes::size(bytes));
    let percent =
        |part: i64, whole: i64, what: &str| format!("{:.2}% ({what})", 100.0 * share(part, whole));
    let node = info.node.clone().unwrap_or_default();
    row("ID", shapes::id(&node));
    row("IP Address", node.ip_address);
    row("Hostname", node.host_name);
    for (name, [whole, used, free]) in [("Filesystem", of_disks), ("Ozone", of_ozone)] {
        row(&format!("{name} Capacity"), bytes(whole));
        row(&format!("{name} Used"), bytes(used));
        let what = format!("{name} Used/{name} Capacity");
        row(&format!("{name} Used %"), percent(used, whole, &what));
        row(&format!("{name} Available"), bytes(free));
        // Java writes it small in one of the two.
        let capacity = if name == "Ozone" { "capacity" } else { "Capacity" };
        let what = format!("{name} Available/{name} {capacity}");
        row(&format!("{name} Available %"), percent(free, whole, &what));
    }
    row("Pipeline(s)", info.pipeline_count.unwrap_or(0).to_string());
    row("Container(s)", info.container_count.unwrap_or(0).to_string());
    row("Container Pre-allocated", bytes(committed));
    row("Remaining Allocatable", bytes(of_ozone[2] - committed));
    row("Free Space To Spare", bytes(spare));
    row("Reserved", bytes(reserved));
    text
}
