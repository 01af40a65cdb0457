//! `ozone admin datanode diskbalancer`: keeps the disks of each datanode evenly full.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use hdds_client::addresses::HostPort;
use hdds_client::disk_balancer::{DiskBalancerClient, PORT};
use hdds_client::scm::ScmError;
use hdds_proto::hdds::{
    DatanodeDetailsProto, DatanodeDiskBalancerInfoProto, DiskBalancerConfigurationProto,
    NodeOperationalState, NodeState, VolumeReportProto,
};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use serde_json::{Map, Value, json};

use super::items;
use super::scm::{ScmOption, failed};
use super::shapes::size;

const MB: f64 = 1_048_576.0;

/// Verbs of `ozone admin datanode diskbalancer`.
#[derive(Subcommand, Debug)]
pub enum DiskBalancerCommand {
    /// Start moving containers from over-utilized to under-utilized disks
    Start(ChangeArgs),
    /// Stop the disk balancer
    Stop(TargetArgs),
    /// Change the configuration of the disk balancer
    Update(ChangeArgs),
    /// Show the state and progress of the disk balancer
    Status(TargetArgs),
    /// Show the utilization of each disk
    Report(TargetArgs),
}

/// Which datanodes.
#[derive(Args, Debug)]
pub struct TargetArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Hosts or addresses, with a port if it is not 19864; or - for those on standard input
    #[arg(value_name = "datanode address")]
    datanodes: Vec<String>,
    /// All datanodes that are HEALTHY and IN_SERVICE
    #[arg(long)]
    in_service_datanodes: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Options of `start` and `update`.
#[derive(Args, Debug)]
pub struct ChangeArgs {
    #[command(flatten)]
    targets: TargetArgs,
    /// A disk is balanced within this many percent of the datanode's utilization [default: 10]
    #[arg(short, long, value_name = "PERCENT")]
    threshold_percentage: Option<f64>,
    /// Maximum bandwidth in MB/s [default: 10]
    #[arg(short, long, value_name = "MB")]
    bandwidth_in_mb: Option<u64>,
    /// Maximum number of parallel moves [default: 5]
    #[arg(short, long, value_name = "COUNT")]
    parallel_thread: Option<i32>,
    /// Stop once the disks are balanced [default: true]
    #[arg(short, long, value_name = "BOOLEAN")]
    stop_after_disk_even: Option<bool>,
    /// Move only containers in these states [default: CLOSED,QUASI_CLOSED]
    #[arg(short, long, value_name = "STATES")]
    container_states: Option<String>,
}

impl ChangeArgs {
    fn to_proto(&self) -> DiskBalancerConfigurationProto {
        DiskBalancerConfigurationProto {
            threshold: self.threshold_percentage,
            disk_bandwidth_in_mb: self.bandwidth_in_mb,
            parallel_thread: self.parallel_thread,
            stop_after_disk_even: self.stop_after_disk_even,
            container_states: self.container_states.clone(),
        }
    }

    fn to_json(&self) -> Map<String, Value> {
        let pairs = [
            ("threshold", self.threshold_percentage.map(Value::from)),
            ("bandwidthInMB", self.bandwidth_in_mb.map(Value::from)),
            ("parallelThread", self.parallel_thread.map(Value::from)),
            ("stopAfterDiskEven", self.stop_after_disk_even.map(Value::from)),
            ("containerStates", self.container_states.clone().map(Value::from)),
        ];
        let said = pairs.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        said.collect()
    }
}

/// What is asked of each datanode.
struct Action {
    name: &'static str,
    /// As in `Started DiskBalancer on nodes: [dn1]`.
    done: &'static str,
    failed: &'static str,
    config: Map<String, Value>,
}

/// Runs `ozone admin datanode diskbalancer …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: DiskBalancerCommand) -> Result<(), Failure> {
    match command {
        DiskBalancerCommand::Start(args) => {
            let action = Action {
                name: "start",
                done: "Started DiskBalancer",
                failed: "start DiskBalancer",
                config: args.to_json(),
            };
            let config = args.to_proto();
            change(session, &args.targets, &action, async |client| {
                client.start(config.clone()).await
            })
        }
        DiskBalancerCommand::Stop(targets) => {
            let action = Action {
                name: "stop",
                done: "Stopped DiskBalancer",
                failed: "stop DiskBalancer",
                config: Map::new(),
            };
            change(session, &targets, &action, async |client| client.stop().await)
        }
        DiskBalancerCommand::Update(args) => {
            let (config, said) = (args.to_proto(), args.to_json());
            if said.is_empty() {
                return Err(Failure::usage(
                    "At least one configuration parameter must be specified for configuration update."
                        .to_owned(),
                ));
            }
            let action = Action {
                name: "update",
                done: "Updated DiskBalancer configuration",
                failed: "update DiskBalancer configuration",
                config: said,
            };
            change(session, &args.targets, &action, async |client| {
                client.update(config.clone()).await
            })
        }
        DiskBalancerCommand::Status(targets) => {
            show(session, &targets, "status", status_json, status)
        }
        DiskBalancerCommand::Report(targets) => {
            show(session, &targets, "report", report_json, report)
        }
    }
}

/// Addresses, each with the name under which it is shown.
fn targets(session: &Session, args: &TargetArgs) -> Result<Vec<(String, String)>, Failure> {
    if !args.in_service_datanodes {
        if args.datanodes.is_empty() {
            return Err(Failure::usage(
                "Error: Either datanode address(es) or --in-service-datanodes must be specified."
                    .to_owned(),
            ));
        }
        let named = items::hosts(&args.datanodes)?;
        return Ok(named.into_iter().map(|name| (name.clone(), name)).collect());
    }
    let client = args.scm.client(session)?;
    let (health, task) = (Some(NodeState::Healthy), Some(NodeOperationalState::InService));
    let nodes = async { client.query_nodes(health, task).await.map_err(failed) };
    let nodes = session.block_on(nodes)?;
    let found = nodes.iter().filter_map(|node| {
        let port = node.node_id.ports.iter().find(|port| port.name == "CLIENT_RPC");
        if port.is_none() {
            stderr_line!(
                "host: {}({}) CLIENT_RPC port not found",
                node.node_id.host_name,
                node.node_id.ip_address
            );
        }
        Some((format!("{}:{}", node.node_id.ip_address, port?.value), name(&node.node_id)))
    });
    Ok(found.collect())
}

fn client(session: &Session, address: &str) -> Result<DiskBalancerClient, Failure> {
    let parsed = HostPort::parse(address, PORT).ok_or_else(|| {
        Failure::usage(format!("invalid address {address:?}: expected host or host:port"))
    })?;
    let user = ozone_client::user::current();
    Ok(DiskBalancerClient::new(parsed, &session.conf, &user)?)
}

fn reason(error: &ScmError) -> String {
    match error {
        ScmError::Remote { message, .. } => message.clone(),
        ScmError::Unavailable { last, .. } => last.clone(),
        other => other.to_string(),
    }
}

fn change(
    session: &Session,
    args: &TargetArgs,
    action: &Action,
    act: impl AsyncFn(&DiskBalancerClient) -> Result<(), ScmError>,
) -> Result<(), Failure> {
    let (mut done, mut failed_nodes, mut results) = (Vec::new(), Vec::new(), Vec::new());
    for (address, name) in targets(session, args)? {
        let client = client(session, &address)?;
        let ended = session.block_on(async { Ok::<_, Failure>(act(&client).await) })?;
        let mut result = json!({ "datanode": name, "action": action.name, "status": "success" });
        match ended {
            Ok(()) => done.push(name),
            Err(error) => {
                let why = reason(&error);
                if !args.json {
                    stderr_line!("Error on node [{name}]: {why}");
                }
                result["status"] = "failure".into();
                result["errorMsg"] = why.into();
                failed_nodes.push(name);
            }
        }
        if !action.config.is_empty() {
            result["configuration"] = Value::Object(action.config.clone());
        }
        results.push(result);
    }
    if args.json {
        session.print_json(&Value::Array(results))?;
    } else if args.in_service_datanodes && failed_nodes.is_empty() {
        session.print(&format!("{} on all IN_SERVICE and HEALTHY nodes.", action.done))?;
    } else if !done.is_empty() && !args.in_service_datanodes {
        session.print(&format!("{} on nodes: [{}]", action.done, done.join(", ")))?;
    }
    if failed_nodes.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "Failed to {} on nodes: [{}]",
        action.failed,
        failed_nodes.join(", ")
    )))
}

fn show(
    session: &Session,
    args: &TargetArgs,
    action: &str,
    to_json: impl Fn(&DatanodeDiskBalancerInfoProto) -> Value,
    to_text: impl Fn(&[DatanodeDiskBalancerInfoProto]) -> String,
) -> Result<(), Failure> {
    let (mut infos, mut results, mut failed_nodes) = (Vec::new(), Vec::new(), Vec::new());
    for (address, name) in targets(session, args)? {
        let client = client(session, &address)?;
        match session.block_on(async { Ok::<_, Failure>(client.info().await) })? {
            Ok(info) => {
                results.push(to_json(&info));
                infos.push(info);
            }
            Err(error) => {
                let why = reason(&error);
                if !args.json {
                    stderr_line!("Error on node [{name}]: {why}");
                }
                results.push(json!({
                    "datanode": name, "action": action, "status": "failure", "errorMsg": why
                }));
                failed_nodes.push(name);
            }
        }
    }
    if args.json {
        session.print_json(&Value::Array(results))?;
    } else if !infos.is_empty() {
        session.print(&to_text(&infos))?;
    }
    if failed_nodes.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "Failed to get DiskBalancer {action} from nodes: [{}]",
        failed_nodes.join(", ")
    )))
}

/// `host (address:port)`.
fn name(node: &DatanodeDetailsProto) -> String {
    let port = node.ports.iter().find(|port| port.name == "CLIENT_RPC");
    let address = format!("{}:{}", node.ip_address, port.map_or(u32::from(PORT), |p| p.value));
    match node.host_name.as_str() {
        host if host.is_empty() || host == node.ip_address => address,
        host => format!("{host} ({address})"),
    }
}

#[allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "shown in megabytes"
)]
fn megabytes(bytes: Option<u64>) -> i64 {
    (bytes.unwrap_or(0) as f64 / MB).ceil() as i64
}

#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, reason = "shown in minutes")]
fn minutes_left(info: &DatanodeDiskBalancerInfoProto) -> Option<i64> {
    let rest = info.bytes_to_move.unwrap_or(0) as f64 / MB;
    let rate = info.disk_balancer_conf.as_ref()?.disk_bandwidth_in_mb? as f64;
    (rate > 0.0).then(|| (rest / rate / 60.0).ceil() as i64)
}

fn state(info: &DatanodeDiskBalancerInfoProto) -> String {
    info.running_status().as_str_name().to_owned()
}

fn status_json(info: &DatanodeDiskBalancerInfoProto) -> Value {
    let conf = info.disk_balancer_conf.clone().unwrap_or_default();
    json!({
        "datanode": name(&info.node),
        "action": "status",
        "status": "success",
        "serviceStatus": state(info),
        "threshold": conf.threshold(),
        "bandwidthInMB": conf.disk_bandwidth_in_mb(),
        "threads": conf.parallel_thread(),
        "stopAfterDiskEven": conf.stop_after_disk_even(),
        "containerStates": conf.container_states(),
        "successMove": info.success_move_count(),
        "failureMove": info.failure_move_count(),
        "bytesMovedMB": megabytes(info.bytes_moved),
        "estBytesToMoveMB": megabytes(info.bytes_to_move),
        "estTimeLeftMin": minutes_left(info),
    })
}

fn status(infos: &[DatanodeDiskBalancerInfoProto]) -> String {
    const WIDTHS: [usize; 12] = [60, 12, 15, 15, 12, 20, 40, 12, 12, 15, 18, 20];
    let row = |cells: [String; 12]| {
        let cells = cells.iter().zip(WIDTHS).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join(" ") + "\n"
    };
    let heads = [
        "Datanode",
        "Status",
        "Threshold(%)",
        "BandwidthInMB",
        "Threads",
        "StopAfterDiskEven",
        "ContainerStates",
        "SuccessMove",
        "FailureMove",
        "BytesMoved(MB)",
        "EstBytesToMove(MB)",
        "EstTimeLeft(min)",
    ];
    let mut text = "Status result:\n".to_owned() + &row(heads.map(str::to_owned));
    for info in infos {
        let conf = info.disk_balancer_conf.clone().unwrap_or_default();
        text += &row([
            name(&info.node),
            state(info),
            format!("{:.4}", conf.threshold()),
            conf.disk_bandwidth_in_mb().to_string(),
            conf.parallel_thread().to_string(),
            conf.stop_after_disk_even().to_string(),
            conf.container_states().to_owned(),
            info.success_move_count().to_string(),
            info.failure_move_count().to_string(),
            megabytes(info.bytes_moved).to_string(),
            megabytes(info.bytes_to_move).to_string(),
            minutes_left(info).map_or_else(|| "N/A".to_owned(), |minutes| minutes.to_string()),
        ]);
    }
    text.push_str("\nEstBytesToMove is what has to leave disks that are too full, and EstTimeLeft what that takes at this bandwidth.");
    text
}

fn percent(part: f64) -> String {
    format!("{:.2}%", part * 100.0)
}

/// Its fullness, and what that differs from the ideal.
fn fullness(info: &DatanodeDiskBalancerInfoProto, volume: &VolumeReportProto) -> (String, String) {
    let part = volume.utilization();
    (percent(part), percent((part - info.ideal_usage()).abs()))
}

fn range(info: &DatanodeDiskBalancerInfoProto) -> (String, String, String) {
    let threshold = info.disk_balancer_conf.as_ref().map_or(0.0, |conf| conf.threshold());
    let ideal = info.ideal_usage();
    (
        format!("{threshold:.2}%"),
        percent(ideal - threshold / 100.0),
        percent(ideal + threshold / 100.0),
    )
}

fn bytes(count: Option<u64>) -> String {
    count.map_or_else(|| "-".to_owned(), |count| size(count.cast_signed()))
}

fn report_json(info: &DatanodeDiskBalancerInfoProto) -> Value {
    let (threshold, low, high) = range(info);
    let volumes = info.volume_info.iter().map(|volume| {
        let (utilization, density) = fullness(info, volume);
        json!({
            "storageId": volume.storage_id,
            "storagePath": volume.storage_path,
            "ozoneCapacity": bytes(volume.total_capacity),
            "ozoneAvailable": bytes(volume.ozone_available),
            "ozoneUsed": bytes(volume.used_space),
            "containerPreAllocatedSpace": bytes(volume.committed_bytes),
            "effectiveUsedSpace": bytes(volume.effective_used_space),
            "utilization": utilization,
            "volumeDensity": density,
        })
    });
    json!({
        "datanode": name(&info.node),
        "action": "report",
        "status": "success",
        "volumeDensity": percent(info.current_volume_density_sum),
        "idealUsage": percent(info.ideal_usage()),
        "threshold %": threshold,
        "thresholdRange": format!("({low}, {high})"),
        "volumes": volumes.collect::<Vec<_>>(),
    })
}

/// The least even first.
fn report(infos: &[DatanodeDiskBalancerInfoProto]) -> String {
    let mut infos: Vec<_> = infos.iter().collect();
    infos.sort_by(|one, other| {
        other.current_volume_density_sum.total_cmp(&one.current_volume_density_sum)
    });
    let mut text = "Report result:\n".to_owned();
    for (at, info) in infos.into_iter().enumerate() {
        if at > 0 {
            text.push_str("\n-------\n\n");
        }
        let (threshold, low, high) = range(info);
        let _ = write!(
            text,
            "Datanode: {}\nAggregate VolumeDataDensity: {}\nIdealUsage: {} | Threshold: {threshold} | \
             ThresholdRange: ({low}, {high})\n\nVolume Details:\n\n",
            name(&info.node),
            percent(info.current_volume_density_sum),
            percent(info.ideal_usage()),
        );
        let mut row = |cells: [&str; 9]| {
            let [id, path, capacity, free, used, promised, effective, part, density] = cells;
            let _ = writeln!(
                text,
                "{id:<45} {path:<40} {capacity:>15} {free:>15} {used:>15} {promised:>30} {effective:>20} {part:>15} {density:>15}"
            );
        };
        row([
            "StorageID",
            "StoragePath",
            "OzoneCapacity",
            "OzoneAvailable",
            "OzoneUsed",
            "ContainerPreAllocatedSpace",
            "EffectiveUsedSpace",
            "Utilization",
            "VolumeDensity",
        ]);
        for volume in &info.volume_info {
            let (part, density) = fullness(info, volume);
            row([
                volume.storage_id(),
                volume.storage_path(),
                &bytes(volume.total_capacity),
                &bytes(volume.ozone_available),
                &bytes(volume.used_space),
                &bytes(volume.committed_bytes),
                &bytes(volume.effective_used_space),
                &part,
                &density,
            ]);
        }
    }
    text.push_str(
        "\nVolumeDensity is what the utilization of a disk differs from IdealUsage; disks within ThresholdRange are left alone.",
    );
    text
}
