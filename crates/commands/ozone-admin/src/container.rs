//! `ozone admin container`: where data is, and what becomes of it.

use clap::{Args, Subcommand};
use hdds_client::scm::{ScmClient, ScmError};
use hdds_proto::container::{
    ContainerRequestProto, ReplicationManagerReportRequestProto, SuppressContainerRequestProto,
};
use hdds_proto::convert;
use hdds_proto::hdds::{
    ContainerInfoProto, LifeCycleState, ReplicationManagerReportProto, ReplicationType,
};
use hdds_types::{ContainerId, ReplicationConfig, ReplicationFactor};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::json;
use ozone_cli::output::stderr_line;
use ozone_client::OzoneClient;
use ozone_client::usage::CONTAINER_KEYS_MAX;
use serde_json::{Map, Value, json};

use super::reconcile::{self, ReconcileArgs};
use super::scan::{self, ScanArgs};
use super::scm::{ScmOption, failed};
use super::{Service, explain, items, namespace, shapes};

/// States of containers, in the order of the report.
const STATES: [&str; 7] =
    ["OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED", "DELETING", "DELETED", "RECOVERING"];

/// What containers lack, in the order of the report.
const HEALTH: [&str; 16] = [
    "HEALTHY",
    "UNDER_REPLICATED",
    "MIS_REPLICATED",
    "OVER_REPLICATED",
    "MISSING",
    "UNHEALTHY",
    "EMPTY",
    "OPEN_UNHEALTHY",
    "QUASI_CLOSED_STUCK",
    "OPEN_WITHOUT_PIPELINE",
    "UNHEALTHY_UNDER_REPLICATED",
    "UNHEALTHY_OVER_REPLICATED",
    "MISSING_UNDER_REPLICATED",
    "QUASI_CLOSED_STUCK_UNDER_REPLICATED",
    "QUASI_CLOSED_STUCK_OVER_REPLICATED",
    "QUASI_CLOSED_STUCK_MISSING",
];

/// `ozone admin container`.
#[derive(Args, Debug)]
pub struct ContainerArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: ContainerCommand,
}

/// Verbs of `ozone admin container`.
#[derive(Subcommand, Debug)]
pub enum ContainerCommand {
    /// List containers, ordered by ID
    List(ListArgs),
    /// Show the state and replicas of containers
    Info(InfoArgs),
    /// Create an empty container
    Create(CreateArgs),
    /// Close containers, so that they accept no more writes
    Close(CloseArgs),
    /// Count containers by state and health: missing, under-replicated and others
    Report(ReportArgs),
    /// Compare the replicas of containers, and repair them from each other
    Reconcile(ReconcileArgs),
    /// Verify the checksums of all replicas of containers now; corrupt ones are then repaired
    Scan(ScanArgs),
}

/// Options of `list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Container ID at which the list begins
    #[arg(short, long, default_value_t = 0)]
    start: u64,
    /// Maximum number of containers
    #[arg(short, long, default_value_t = 20)]
    count: u32,
    /// List all containers
    #[arg(short, long)]
    all: bool,
    /// Only in this state: OPEN, CLOSING, QUASI_CLOSED, CLOSED, DELETING, DELETED
    #[arg(long, value_parser = state)]
    state: Option<LifeCycleState>,
    /// Only of this type: RATIS, STAND_ALONE or EC
    #[arg(short = 't', long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Only with this replication: ONE, THREE, rs-6-3-1024k
    #[arg(short, long, alias = "factor")]
    replication: Option<String>,
    /// Only containers that are suppressed in reports; with `false`, only the others
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    suppressed: Option<bool>,
}

/// Options of `info`.
#[derive(Args, Debug)]
pub struct InfoArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Print JSON
    #[arg(long, conflicts_with = "explain")]
    json: bool,
    /// Explain the placement, what SCM will do next, and what blocks it
    #[arg(long)]
    explain: bool,
    /// Also list the keys and noncurrent versions with blocks in the container, from the Ozone Manager
    #[arg(long, conflicts_with = "json")]
    keys: bool,
    /// Service id of the Ozone Managers, for --keys (default: the only one)
    #[arg(long, requires = "keys", value_name = "serviceID")]
    om_service_id: Option<String>,
    /// Container IDs, or - to read them from standard input, one per line
    #[arg(required = true, value_name = "container ID", allow_negative_numbers = true)]
    ids: Vec<String>,
}

/// Options of `create`.
#[derive(Args, Debug)]
pub struct CreateArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Owner of the container
    #[arg(short, long, default_value = "OZONE")]
    owner: String,
    /// RATIS or EC (default: STAND_ALONE)
    #[arg(short = 't', long = "type", visible_alias = "replication-type", value_name = "TYPE")]
    kind: Option<String>,
    /// Replication factor (ONE or THREE), or an EC scheme such as rs-3-2-1024k
    #[arg(short, long)]
    replication: Option<String>,
}

/// Options of `close`.
#[derive(Args, Debug)]
pub struct CloseArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Force-close stuck quasi-closed containers: their missing origins will not return. Blocks that only those had are lost
    #[arg(long)]
    origins_lost: bool,
    /// Container IDs, or - to read them from standard input, one per line
    #[arg(required = true, value_name = "containerId")]
    ids: Vec<String>,
}

/// Options of `report`.
#[derive(Args, Debug)]
pub struct ReportArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Suppress these containers in future reports
    #[arg(long, requires = "ids", conflicts_with = "unsuppress")]
    suppress: bool,
    /// Include these containers in reports again
    #[arg(long, requires = "ids")]
    unsuppress: bool,
    /// Container IDs, or - to read them from standard input, one per line
    #[arg(value_name = "container ID", allow_negative_numbers = true)]
    ids: Vec<String>,
}

fn state(text: &str) -> Result<LifeCycleState, String> {
    let state = LifeCycleState::from_str_name(&text.to_uppercase());
    state.ok_or_else(|| format!("expected one of {}", STATES.join(", ")))
}

/// What `--type` and `--replication` say together; RATIS unless the type is given.
pub(super) fn replication(
    kind: Option<&str>,
    replication: &str,
) -> Result<ReplicationConfig, Failure> {
    let kind = kind.unwrap_or("RATIS").to_uppercase();
    let text = if kind == "EC" { replication.to_owned() } else { replication.to_uppercase() };
    ReplicationConfig::parse(&kind, &text).map_err(|error| Failure::new(error.to_string()))
}

/// Runs `ozone admin container …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: ContainerCommand) -> Result<(), Failure> {
    match command {
        ContainerCommand::List(args) => list(session, &args),
        ContainerCommand::Info(args) => info(session, &args),
        ContainerCommand::Create(args) => create(session, &args),
        ContainerCommand::Close(args) if args.origins_lost => force_close(session, &args),
        ContainerCommand::Close(args) => close(session, &args),
        ContainerCommand::Reconcile(args) => reconcile::run(session, &args),
        ContainerCommand::Scan(args) => scan::run(session, &args),
        ContainerCommand::Report(args) if args.suppress || args.unsuppress => {
            suppress(session, &args)
        }
        ContainerCommand::Report(args) => report(session, &args),
    }
}

fn list(session: &Session, args: &ListArgs) -> Result<(), Failure> {
    /// What one call brings when all are wanted.
    const PAGE: u32 = 1000;
    let mut filter = hdds_client::scm::location::ContainerFilter {
        state: args.state,
        suppressed: args.suppressed,
        ..Default::default()
    };
    if let Some(kind) = &args.kind {
        let kind = ReplicationType::from_str_name(&kind.to_uppercase());
        filter.replication_type =
            Some(kind.ok_or_else(|| Failure::usage("--type must be RATIS, STAND_ALONE or EC"))?);
    }
    if let Some(text) = &args.replication {
        let config = replication(args.kind.as_deref(), text)?;
        let (kind, factor, ec) = convert::replication_proto(config);
        filter.replication_type = Some(kind);
        filter.factor = factor.and_then(|factor| factor.try_into().ok());
        filter.ec = ec;
    }
    let client = args.scm.client(session)?;
    session.block_on(async {
        let (mut start, mut shown) = (args.start, 0_u64);
        let most = client_limit(session)?;
        if !args.all && args.count > most {
            stderr_line!(
                "Attempting to list the first {} records of containers. However it exceeds the cluster's current \
                 limit of {most}. The results will be capped at the maximum allowed count.",
                args.count
            );
        }
        let count = if args.all { PAGE.min(most) } else { args.count.min(most) };
        let mut text = String::from("[ ");
        loop {
            let (page, total) =
                client.list_containers(ContainerId(start), count, &filter).await.map_err(failed)?;
            for info in &page {
                text.push_str(if shown == 0 { "" } else { ", " });
                text.push_str(&json::pretty(&shapes::container(info)));
                shown += 1;
            }
            let last = page.last().map(|info| info.container_id.cast_unsigned());
            match last {
                Some(last) if args.all => start = last + 1,
                _ => {
                    session.print(&(text + if shown == 0 { "]" } else { " ]" }))?;
                    if let Some(total) = total.filter(|total| !args.all && *total > shown) {
                        stderr_line!(
                            "Displaying {shown} out of {total} containers. Container list has more containers."
                        );
                    }
                    return Ok(());
                }
            }
        }
    })
}

/// Containers that SCM gives at a time.
fn client_limit(session: &Session) -> Result<u32, Failure> {
    const DEFAULT: u32 = 4096;
    let set = session.conf.get("ozone.scm.container.list.max.count")?;
    Ok(set.and_then(|text| text.trim().parse().ok()).filter(|most| *most > 0).unwrap_or(DEFAULT))
}

fn info(session: &Session, args: &InfoArgs) -> Result<(), Failure> {
    let ids = items::containers(&args.ids)?;
    let client = args.scm.client(session)?;
    let service = Service { id: args.om_service_id.clone() };
    let om = args.keys.then(|| session.client_of(&service.address(session)?)).transpose()?;
    session.block_on(async {
        let (is_list, mut is_first) = (args.json && ids.len() > 1, true);
        if is_list {
            session.print("[")?;
        }
        let mut missing = None;
        for id in ids {
            if !std::mem::take(&mut is_first) {
                session.print(if args.json { "," } else { "" })?;
            }
            let shown = if args.explain {
                explain::container(&client, id).await.map(|lines| lines.join("\n"))
            } else {
                details(&client, id, args.json, session.verbose).await
            };
            match shown {
                Ok(text) => session.print(&text)?,
                Err(error @ ScmError::Remote { .. }) => {
                    let failure = failed(error);
                    failure.report(session.verbose);
                    missing = Some(failure);
                }
                Err(error) => return Err(failed(error)),
            }
            // Keys may name a container that SCM has lost.
            if let Some(om) = &om {
                print_keys(session, om, id).await?;
            }
        }
        if is_list {
            session.print("]")?;
        }
        // Said already; only the exit code is left.
        missing.map_or(Ok(()), |_| Err(Failure::Said))
    })
}

async fn print_keys(session: &Session, om: &OzoneClient, id: u64) -> Result<(), Failure> {
    let (mut start, mut count) = (None, 0);
    session.print("Keys:")?;
    loop {
        let page = om.container_keys(id.cast_signed(), start.as_deref(), CONTAINER_KEYS_MAX).await;
        let page = page.map_err(namespace::failed)?;
        for key in &page.keys {
            let version = key.noncurrent_version.as_ref().map(|id| format!(" (version {id})"));
            let version = version.unwrap_or_default();
            session.print(&format!("  /{}/{}/{}{version}", key.volume, key.bucket, key.key))?;
        }
        count += page.keys.len();
        start = page.next;
        if start.is_none() {
            return session.print(&format!("Total keys: {count}"));
        }
    }
}

async fn details(
    client: &ScmClient,
    id: u64,
    json: bool,
    verbose: bool,
) -> Result<String, ScmError> {
    let found = client.get_container_with_pipeline(ContainerId(id)).await?;
    let (info, pipeline) = (&found.container_info, &found.pipeline);
    let mut replicas = client.get_container_replicas(ContainerId(id)).await?;
    let written = info.pipeline_id.as_ref().and_then(convert::pipeline_id);
    if json {
        let mut whole = Map::new();
        whole.insert("containerInfo".to_owned(), shapes::container(info));
        whole.insert("pipeline".to_owned(), shapes::pipeline(pipeline));
        let replicas: Vec<Value> = replicas.iter().map(shapes::replica).collect();
        whole.insert("replicas".to_owned(), json!(replicas));
        whole.insert(
            "writePipelineID".to_owned(),
            json!({ "id": written.map(|id| id.to_string()) }),
        );
        return Ok(json::pretty(&Value::Object(whole)));
    }
    let state = match written {
        Some(written) => match client.get_pipeline(written).await {
            Ok(pipeline) => shapes::pipeline_state(&pipeline),
            Err(ScmError::Remote { .. }) => "CLOSED",
            Err(error) => return Err(error),
        },
        None => "CLOSED",
    };
    replicas.sort_by_key(|replica| replica.replica_index);
    let place = |details| format!("{}/{}", shapes::id(details), details.host_name);
    let nodes: Vec<String> = pipeline.members.iter().map(place).collect();
    let replicas: Vec<String> = replicas
        .iter()
        .map(|replica| {
            let index = replica.replica_index.filter(|index| *index != -1);
            let index = index.map(|index| format!(" ReplicaIndex: {index};")).unwrap_or_default();
            format!(
                "State: {};{index} SequenceId: {}; Origin: {}; Location: {}",
                replica.state,
                replica.sequence_id,
                replica.place_of_birth,
                place(&replica.datanode_details)
            )
        })
        .collect();
    let pipeline = if verbose {
        format!("Pipeline Info: {}", shapes::pipeline_line(pipeline))
    } else {
        format!("Pipeline id: {}", shapes::pipeline_id(pipeline))
    };
    Ok(format!(
        "Container id: {id}\n{pipeline}\nWrite PipelineId: {}\nWrite Pipeline State: {state}\nContainer State: {}\n\
         SequenceId: {}\nDatanodes: [{}]\nReplicas: [{}]",
        written.map(|id| id.to_string()).unwrap_or_default(),
        info.state().as_str_name(),
        info.sequence_id.unwrap_or(0),
        nodes.join(",\n"),
        replicas.join(",\n")
    ))
}

fn create(session: &Session, args: &CreateArgs) -> Result<(), Failure> {
    let config = match (&args.kind, &args.replication) {
        (None, None) => ReplicationConfig::StandAlone(ReplicationFactor::One),
        (kind, text) => replication(kind.as_deref(), text.as_deref().unwrap_or("THREE"))?,
    };
    let (kind, factor, ec) = convert::replication_proto(config);
    let request = ContainerRequestProto {
        replication_factor: factor,
        replication_type: kind.into(),
        owner: args.owner.clone(),
        trace_id: None,
        ec_replication_config: ec,
    };
    let client = args.scm.client(session)?;
    let made = async { client.allocate_container_raw(request).await.map_err(failed) };
    let info: ContainerInfoProto = session.block_on(made)?.container_with_pipeline.container_info;
    session.print(&format!(
        "Container {} is created with replication config {}.",
        info.container_id,
        shapes::replication(Some(config))
    ))
}

fn close(session: &Session, args: &CloseArgs) -> Result<(), Failure> {
    use hdds_proto::container::scm_close_container_response_proto::Status;
    let ids = items::containers(&args.ids)?;
    let client = args.scm.client(session)?;
    session.block_on(async {
        for id in ids {
            let status = client.close_container(ContainerId(id)).await.map_err(failed)?;
            if status == Status::ContainerAlreadyClosed {
                session.print(&format!("Container {id} already closed"))?;
            }
        }
        Ok(())
    })
}

/// Goes on after a container that cannot be closed.
fn force_close(session: &Session, args: &CloseArgs) -> Result<(), Failure> {
    use hdds_proto::container::{ScmCloseContainerRequestProto, ScmContainerLocationRequest, Type};
    let ids = items::containers(&args.ids)?;
    let client = args.scm.client(session)?;
    session.block_on(async {
        let mut rejected = 0;
        for id in &ids {
            let request = ScmContainerLocationRequest {
                cmd_type: Type::CloseContainer.into(),
                scm_close_container_request: Some(Box::new(ScmCloseContainerRequestProto {
                    container_id: id.cast_signed(),
                    trace_id: None,
                    origins_lost: Some(true),
                })),
                ..ScmContainerLocationRequest::default()
            };
            match client.send(&request).await {
                Ok(_) => session.print(&format!(
                    "Container {id} is being closed with its most complete replica"
                ))?,
                Err(ScmError::Remote { message, .. }) => {
                    stderr_line!("{message}");
                    rejected += 1;
                }
                Err(error) => return Err(failed(error)),
            }
        }
        match rejected {
            0 => Ok(()),
            _ => {
                Err(Failure::new(format!("Failed to close {rejected} of {} containers", ids.len())))
            }
        }
    })
}

fn suppress(session: &Session, args: &ReportArgs) -> Result<(), Failure> {
    let ids = items::containers(&args.ids)?;
    let client = args.scm.client(session)?;
    let request = SuppressContainerRequestProto {
        container_i_ds: ids.iter().map(|id| id.cast_signed()).collect(),
        suppress: Some(args.suppress),
    };
    let answer = async { client.suppress_containers(request).await.map_err(failed) };
    let failures = session.block_on(answer)?.failed_container_i_ds;
    let action = if args.suppress { "suppress" } else { "unsuppress" };
    let verb = if args.suppress { "Suppressed" } else { "Unsuppressed" };
    let mut done = 0;
    for id in ids {
        if failures.contains(&id.cast_signed()) {
            stderr_line!("Failed to {action} container {id}");
        } else {
            session.print(&format!("{verb} container: {id}"))?;
            done += 1;
        }
    }
    if done > 0 {
        session.print(&format!(
            "\n{verb} {done} container(s) successfully.\nContainer report will be updated after the next Replication \
             Manager cycle."
        ))?;
    }
    if failures.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(format!("Failed to {action} {} container(s).", failures.len())))
    }
}

fn report(session: &Session, args: &ReportArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let request = ReplicationManagerReportRequestProto::default();
    let report = async { client.replication_report(request).await.map_err(failed) };
    let report = session.block_on(report)?.report;
    if report.timestamp == 0 {
        stderr_line!(
            "The Container Report is not available until Replication Manager completes its first run after startup or \
             fail over. All values will be zero until that time.\n"
        );
    }
    if args.json {
        session.print_json(&report_json(&report))
    } else {
        session.print(&lines(&report))
    }
}

fn report_json(report: &ReplicationManagerReportProto) -> Value {
    let stats = report.stat.iter().map(|stat| (stat.key.clone(), json!(stat.value.unwrap_or(0))));
    let samples = report.stat_sample.iter().map(|sample| {
        let ids = sample.container.iter().map(|id| json!({ "id": id.id, "protobuf": null }));
        (sample.key.clone(), ids.collect::<Value>())
    });
    json!({
        "sampleLimit": report.sample_limit(),
        "reportTimeStamp": report.timestamp,
        "stats": stats.collect::<Map<_, _>>(),
        "containerHealthState": "HEALTHY",
        "samples": samples.collect::<Map<_, _>>(),
    })
}

fn lines(report: &ReplicationManagerReportProto) -> String {
    let at = if report.timestamp == 0 {
        chrono::Utc::now().timestamp_millis()
    } else {
        report.timestamp
    };
    let mut text = headed(&format!(
        "Container Summary Report generated at {}",
        json::instant(at / 1000 * 1000)
    ));
    for (title, names) in
        [("Container State Summary", &STATES[..]), ("Container Health Summary", &HEALTH[..])]
    {
        text.push('\n');
        text.push_str(&headed(title));
        for name in names {
            let found = report.stat.iter().find(|stat| stat.key == *name);
            let value = found.and_then(|stat| stat.value).unwrap_or(0);
            text.push_str(&format!("{name}: {value}\n"));
        }
    }
    text.push('\n');
    for name in HEALTH {
        let found = report.stat_sample.iter().find(|sample| sample.key == name);
        let Some(sample) = found.filter(|sample| !sample.container.is_empty()) else { continue };
        let ids: Vec<String> = sample.container.iter().map(|id| format!("#{}", id.id)).collect();
        text.push_str(&format!(
            "First {} {name} containers:\n{}\n\n",
            report.sample_limit(),
            ids.join(", ")
        ));
    }
    // The end of the last line is the printer's.
    text.pop();
    text
}

fn headed(title: &str) -> String {
    format!("{title}\n{}\n", "=".repeat(title.chars().count()))
}
