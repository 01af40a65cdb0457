//! `ozone admin containerbalancer`: moves containers from full datanodes to empty ones.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use hdds_proto::container::{
    ContainerBalancerStatusInfoRequestProto, ContainerBalancerTaskIterationStatusInfoProto,
    NodeTransferInfoProto, StartContainerBalancerRequestProto, StopContainerBalancerRequestProto,
};
use hdds_proto::hdds::ContainerBalancerConfigurationProto;
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;

use super::scm::{ScmOption, failed};
use super::shapes::size;

const MINUTE_MS: i64 = 60_000;

/// `ozone admin containerbalancer`.
#[derive(Args, Debug)]
pub struct BalancerArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: BalancerCommand,
}

/// Verbs of `ozone admin containerbalancer`.
#[derive(Subcommand, Debug)]
pub enum BalancerCommand {
    /// Start moving containers from over-utilized to under-utilized datanodes
    Start(Box<StartArgs>),
    /// Stop the balancer; moves in progress are completed
    Stop(ScmOption),
    /// Show whether the balancer is running; with --verbose, its progress
    Status(StatusArgs),
}

/// Options of `start`; without one, SCM's configuration says it.
#[derive(Args, Debug)]
pub struct StartArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// A datanode is balanced within this many percent of the cluster's utilization [default: 10]
    #[arg(short, long)]
    threshold: Option<f64>,
    /// Maximum number of iterations, or -1 for no limit [default: 10]
    #[arg(short, long, allow_negative_numbers = true)]
    iterations: Option<i32>,
    /// Maximum percentage of datanodes involved in one iteration [default: 20]
    #[arg(
        short = 'd',
        long,
        alias = "maxDatanodesPercentageToInvolvePerIteration",
        value_name = "PERCENT"
    )]
    max_datanodes_percentage_to_involve_per_iteration: Option<i32>,
    /// Maximum GB moved in one iteration [default: 500]
    #[arg(short = 's', long, alias = "maxSizeToMovePerIterationInGB", value_name = "GB")]
    max_size_to_move_per_iteration_in_gb: Option<i64>,
    /// Maximum GB moved to one datanode in one iteration [default: 26]
    #[arg(short = 'e', long, alias = "maxSizeEnteringTargetInGB", value_name = "GB")]
    max_size_entering_target_in_gb: Option<i64>,
    /// Maximum GB moved from one datanode in one iteration [default: 26]
    #[arg(short = 'l', long, alias = "maxSizeLeavingSourceInGB", value_name = "GB")]
    max_size_leaving_source_in_gb: Option<i64>,
    /// Minutes between two iterations [default: 70]
    #[arg(long, value_name = "MINUTES")]
    balancing_iteration_interval_minutes: Option<i32>,
    /// Timeout for moving one container, in minutes [default: 65]
    #[arg(long, value_name = "MINUTES")]
    move_timeout_minutes: Option<i32>,
    /// Timeout for the replication step of a move, in minutes [default: 50]
    #[arg(long, value_name = "MINUTES")]
    move_replication_timeout_minutes: Option<i32>,
    /// Prefer datanodes in the same rack
    #[arg(long)]
    move_network_topology_enable: bool,
    /// Only these containers: 1,2,3
    #[arg(long, value_name = "IDS")]
    include_containers: Option<String>,
    /// Exclude these containers
    #[arg(long, value_name = "IDS")]
    exclude_containers: Option<String>,
    /// Only these hosts or addresses: dn1,dn2
    #[arg(long, value_name = "HOSTS")]
    include_datanodes: Option<String>,
    /// Exclude these hosts or addresses
    #[arg(long, value_name = "HOSTS")]
    exclude_datanodes: Option<String>,
}

/// Options of `status`.
#[derive(Args, Debug)]
pub struct StatusArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// With --verbose, also show earlier iterations
    #[arg(short = 'H', long)]
    history: bool,
}

/// Runs `ozone admin containerbalancer …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: BalancerCommand) -> Result<(), Failure> {
    match command {
        BalancerCommand::Start(args) => start(session, *args),
        BalancerCommand::Stop(scm) => {
            let client = scm.client(session)?;
            session.print("Sending stop command. Waiting for Container Balancer to stop...")?;
            let request = StopContainerBalancerRequestProto { trace_id: None };
            session.block_on(async {
                client.stop_container_balancer(request).await.map_err(failed)
            })?;
            session.print("Container Balancer stopped.")
        }
        BalancerCommand::Status(args) => status(session, &args),
    }
}

fn start(session: &Session, args: StartArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let request = StartContainerBalancerRequestProto {
        threshold: args.threshold,
        iterations: args.iterations,
        max_datanodes_percentage_to_involve_per_iteration: args
            .max_datanodes_percentage_to_involve_per_iteration,
        max_size_to_move_per_iteration_in_gb: args.max_size_to_move_per_iteration_in_gb,
        max_size_entering_target_in_gb: args.max_size_entering_target_in_gb,
        max_size_leaving_source_in_gb: args.max_size_leaving_source_in_gb,
        balancing_interval: args.balancing_iteration_interval_minutes,
        move_timeout: args.move_timeout_minutes,
        move_replication_timeout: args.move_replication_timeout_minutes,
        network_topology_enable: args.move_network_topology_enable.then_some(true),
        include_nodes: args.include_datanodes,
        exclude_nodes: args.exclude_datanodes,
        include_containers: args.include_containers,
        exclude_containers: args.exclude_containers,
        ..StartContainerBalancerRequestProto::default()
    };
    let answer = async { client.start_container_balancer(request).await.map_err(failed) };
    let answer = session.block_on(answer)?;
    if answer.start {
        return session.print("Container Balancer started successfully.");
    }
    stderr_line!("Failed to start Container Balancer.");
    if let Some(reason) = answer.message {
        stderr_line!("Failure reason: {reason}");
    }
    Err(Failure::Said)
}

fn status(session: &Session, args: &StatusArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let request = ContainerBalancerStatusInfoRequestProto { trace_id: None };
    let answer = async { client.container_balancer_status(request).await.map_err(failed) };
    let answer = session.block_on(answer)?;
    if !answer.is_running.unwrap_or(false) {
        return session.print("ContainerBalancer is Not Running.");
    }
    session.print("ContainerBalancer is Running.")?;
    let Some(info) = answer.container_balancer_status_info.filter(|_| session.verbose) else {
        return Ok(());
    };
    let started = i64::try_from(info.started_at.unwrap_or(0)).unwrap_or(0);
    let started = chrono::DateTime::from_timestamp(started, 0).unwrap_or_default();
    let taken = chrono::Utc::now().signed_duration_since(started).num_seconds();
    let mut text = format!(
        "Started at: {}\nBalancing duration: {}\n\n",
        started.with_timezone(&chrono::Local).format("%Y-%m-%d %H:%M:%S"),
        duration(taken)
    );
    if let Some(rules) = &info.configuration {
        text.push_str("Container Balancer Configuration values:\n");
        text.push_str(&table(&configuration(rules)));
    }
    let mut iterations = info.iterations_status_info;
    let current = iterations.pop();
    text.push_str("\nCurrent iteration info:\n");
    text.push_str(&current.as_ref().map_or_else(|| "-\n".to_owned(), |it| table(&iteration(it))));
    if args.history {
        text.push_str("\nIteration history list:\n");
        iterations.iter().rev().for_each(|it| text.push_str(&(table(&iteration(it)) + "\n")));
    }
    session.print(text.trim_end())
}

type Rows = Vec<(&'static str, String)>;

fn table(rows: &Rows) -> String {
    let mut text = format!("{:<50} {}\n", "Key", "Value");
    for (key, value) in rows {
        let _ = writeln!(text, "{key:<50} {value}");
    }
    text
}

/// `1h 2m 3s`, without what is zero in front.
fn duration(seconds: i64) -> String {
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m {seconds}s"),
        _ => format!("{hours}h {minutes}m {seconds}s"),
    }
}

fn configuration(rules: &ContainerBalancerConfigurationProto) -> Rows {
    let minutes = |ms: Option<i64>| format!("{}min", ms.unwrap_or(0) / MINUTE_MS);
    let bytes = |bytes: Option<i64>| size(bytes.unwrap_or(0)).replace(' ', "");
    let list = |text: &Option<String>| match text.as_deref() {
        None | Some("") => "None".to_owned(),
        Some(text) => text.to_owned(),
    };
    let flag = |flag: Option<bool>| flag.unwrap_or(false).to_string();
    let percent = rules.datanodes_involved_max_percentage_per_iteration.unwrap_or(0);
    vec![
        ("Threshold", rules.utilization_threshold.clone().unwrap_or_default()),
        ("Max Datanodes to Involve per Iteration(percent)", percent.to_string()),
        ("Max Size to Move per Iteration", bytes(rules.size_moved_max_per_iteration)),
        ("Max Size Entering Target per Iteration", bytes(rules.size_entering_target_max)),
        ("Max Size Leaving Source per Iteration", bytes(rules.size_leaving_source_max)),
        ("Number of Iterations", rules.iterations.unwrap_or(0).to_string()),
        ("Time Limit for Single Container's Movement", minutes(rules.move_timeout)),
        ("Time Limit for Single Container's Replication", minutes(rules.move_replication_timeout)),
        ("Interval between each Iteration", minutes(rules.balancing_iteration_interval)),
        ("Whether to Enable Network Topology", flag(rules.move_network_topology_enable)),
        (
            "Whether to Trigger Refresh Datanode Usage Info",
            flag(rules.trigger_du_before_move_enable),
        ),
        ("Container IDs to Include in Balancing", list(&rules.include_containers)),
        ("Container IDs to Exclude from Balancing", list(&rules.exclude_containers)),
        ("Datanodes Specified to be Balanced", list(&rules.include_datanodes)),
        ("Datanodes Excluded from Balancing", list(&rules.exclude_datanodes)),
    ]
}

fn iteration(it: &ContainerBalancerTaskIterationStatusInfoProto) -> Rows {
    let count = |number: Option<i64>| number.unwrap_or(0).to_string();
    let result = it.iteration_result.clone().filter(|result| !result.is_empty());
    let nodes = |nodes: &[NodeTransferInfoProto], arrow: &str| {
        let rows = nodes.iter().map(|node| {
            let id = node.uuid.as_deref().unwrap_or_default();
            format!("\n{id} {arrow} {}", size(node.data_volume.unwrap_or(0)))
        });
        rows.collect::<String>()
    };
    vec![
        ("Iteration number", it.iteration_number.unwrap_or(0).to_string()),
        ("Iteration duration", duration(it.iteration_duration.unwrap_or(0))),
        ("Iteration result", result.unwrap_or_else(|| "-".to_owned())),
        ("Size scheduled to move", size(it.size_scheduled_for_move.unwrap_or(0))),
        ("Moved data size", size(it.data_size_moved.unwrap_or(0))),
        ("Scheduled to move containers", count(it.container_moves_scheduled)),
        ("Already moved containers", count(it.container_moves_completed)),
        ("Failed to move containers", count(it.container_moves_failed)),
        ("Failed to move containers by timeout", count(it.container_moves_timeout)),
        ("Entered data to nodes", nodes(&it.size_entering_nodes, "<-")),
        ("Exited data from nodes", nodes(&it.size_leaving_nodes, "->")),
    ]
}
