//! `ozone admin pipeline`: groups of datanodes that take data together.

use clap::{Args, Subcommand};
use hdds_client::scm::ScmClient;
use hdds_proto::container::{
    ActivatePipelineRequestProto, DeactivatePipelineRequestProto, PipelineRequestProto,
};
use hdds_proto::convert;
use hdds_proto::hdds::{Pipeline, ReplicationFactor, ReplicationType};
use hdds_types::{PipelineId, ReplicationConfig};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use serde_json::Value;

use super::scm::{ScmOption, failed};
use super::{container, explain, shapes};

/// `ozone admin pipeline`.
#[derive(Args, Debug)]
pub struct PipelineArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: PipelineCommand,
}

/// Verbs of `ozone admin pipeline`.
#[derive(Subcommand, Debug)]
pub enum PipelineCommand {
    /// List pipelines
    List(ListArgs),
    /// Activate a dormant pipeline
    Activate(OneArgs),
    /// Deactivate a pipeline, so that no new blocks are allocated on it
    Deactivate(OneArgs),
    /// Create a pipeline
    Create(CreateArgs),
    /// Close one pipeline, or all
    Close(CloseArgs),
}

/// Which pipelines.
#[derive(Args, Debug)]
pub struct Filter {
    /// Only of this type: RATIS or EC
    #[arg(short = 't', long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// Only with this replication: ONE, THREE, rs-3-2-1024k
    #[arg(short, long)]
    replication: Option<String>,
    /// Only with this factor, ONE or THREE
    #[arg(long = "filter-by-factor", alias = "filterByFactor", hide = true)]
    factor: Option<String>,
}

/// Options of `list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    filter: Filter,
    /// Only in this state: ALLOCATED, OPEN, DORMANT, CLOSED
    #[arg(short, long, aliases = ["filter-by-state", "filterByState"])]
    state: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Explain the number of pipelines of each datanode
    #[arg(long, conflicts_with = "json")]
    explain: bool,
}

/// A pipeline.
#[derive(Args, Debug)]
pub struct OneArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// ID of the pipeline
    #[arg(value_name = "pipelineId")]
    id: String,
}

/// Options of `create`.
#[derive(Args, Debug)]
pub struct CreateArgs {
    #[command(flatten)]
    scm: ScmOption,
    /// Replication factor: ONE or THREE
    #[arg(short = 'f', long, alias = "replicationFactor", default_value = "ONE")]
    replication_factor: String,
    /// RATIS
    #[arg(short = 't', long, alias = "replicationType", hide = true, default_value = "RATIS")]
    replication_type: String,
}

/// Options of `close`.
#[derive(Args, Debug)]
pub struct CloseArgs {
    #[command(flatten)]
    scm: ScmOption,
    #[command(flatten)]
    filter: Filter,
    /// Close all pipelines that match the filters
    #[arg(long, required_unless_present = "id", conflicts_with = "id")]
    all: bool,
    /// ID of the pipeline
    #[arg(value_name = "pipelineId")]
    id: Option<String>,
}

impl Filter {
    fn is_set(&self) -> bool {
        self.kind.is_some() || self.replication.is_some() || self.factor.is_some()
    }

    /// What decides whether a pipeline is meant.
    fn test(&self) -> Result<Box<dyn Fn(&Pipeline) -> bool>, Failure> {
        let exactly = |config: ReplicationConfig| {
            Box::new(move |pipeline: &Pipeline| shapes::replication_of(pipeline) == Some(config))
        };
        Ok(match (&self.kind, &self.replication, &self.factor) {
            (_, Some(_), Some(_)) => {
                return Err(Failure::usage("Factor and replication are mutually exclusive"));
            }
            (_, None, Some(factor)) => exactly(container::replication(None, factor)?),
            (None, Some(_), _) => {
                return Err(Failure::new("Replication type is required if replication is set"));
            }
            (Some(kind), Some(text), _) => exactly(container::replication(Some(kind), text)?),
            (Some(kind), None, None) => {
                let kind = kind.to_uppercase();
                Box::new(move |pipeline| pipeline.r#type().as_str_name() == kind)
            }
            (None, None, None) => Box::new(|_| true),
        })
    }
}

/// Runs `ozone admin pipeline …`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: PipelineCommand) -> Result<(), Failure> {
    match command {
        PipelineCommand::List(args) => list(session, &args),
        PipelineCommand::Activate(args) => {
            let (client, id) = (args.scm.client(session)?, named(&args.id)?);
            let pipeline_id = convert::pipeline_id_proto(id);
            let request = ActivatePipelineRequestProto { pipeline_id, trace_id: None };
            session.block_on(async { client.activate_pipeline(request).await.map_err(failed) })?;
            Ok(())
        }
        PipelineCommand::Deactivate(args) => {
            let (client, id) = (args.scm.client(session)?, named(&args.id)?);
            let pipeline_id = convert::pipeline_id_proto(id);
            let request = DeactivatePipelineRequestProto { pipeline_id, trace_id: None };
            session
                .block_on(async { client.deactivate_pipeline(request).await.map_err(failed) })?;
            Ok(())
        }
        PipelineCommand::Create(args) => create(session, &args),
        PipelineCommand::Close(args) => close(session, &args),
    }
}

fn named(id: &str) -> Result<PipelineId, Failure> {
    // As others print it: PipelineID=…
    let id = id.trim().trim_start_matches("PipelineID=");
    id.parse().map_err(|_| {
        Failure::new(format!(
            "Invalid UUID string: {id}; `ozone admin pipeline list` shows the IDs"
        ))
    })
}

fn list(session: &Session, args: &ListArgs) -> Result<(), Failure> {
    let is_meant = args.filter.test()?;
    let client = args.scm.client(session)?;
    if args.explain {
        let lines = async { explain::pipelines(&client).await.map_err(failed) };
        return session.block_on(lines)?.iter().try_for_each(|line| session.print(line));
    }
    let mut pipelines =
        session.block_on(async { client.list_pipelines().await.map_err(failed) })?;
    pipelines.retain(|pipeline| {
        let state = args.state.as_deref();
        is_meant(pipeline)
            && state
                .is_none_or(|state| shapes::pipeline_state(pipeline).eq_ignore_ascii_case(state))
    });
    if args.json {
        return session.print_json(&pipelines.iter().map(shapes::pipeline).collect::<Value>());
    }
    pipelines.iter().try_for_each(|pipeline| session.print(&shapes::pipeline_line(pipeline)))
}

fn create(session: &Session, args: &CreateArgs) -> Result<(), Failure> {
    let kind = args.replication_type.to_uppercase();
    if kind != "RATIS" {
        return Err(Failure::new(format!("{kind} is not supported yet.")));
    }
    let factor = ReplicationFactor::from_str_name(&args.replication_factor.to_uppercase());
    let factor = factor.filter(|factor| *factor != ReplicationFactor::Zero);
    let factor =
        factor.ok_or_else(|| Failure::usage("--replication-factor must be ONE or THREE"))?;
    let request = PipelineRequestProto {
        replication_type: ReplicationType::Ratis.into(),
        replication_factor: factor.into(),
        node_pool: None,
        pipeline_id: None,
        trace_id: None,
    };
    let client = args.scm.client(session)?;
    let answer =
        session.block_on(async { client.allocate_pipeline(request).await.map_err(failed) })?;
    let Some(made) = answer.pipeline else {
        return Err(Failure::new(answer.error_message.unwrap_or_default()));
    };
    session.print(&format!(
        "PipelineID={} is created. {}",
        shapes::pipeline_id(&made),
        shapes::pipeline_line(&made)
    ))
}

fn close(session: &Session, args: &CloseArgs) -> Result<(), Failure> {
    let client = args.scm.client(session)?;
    let Some(id) = &args.id else { return close_all(session, &client, &args.filter) };
    if args.filter.is_set() {
        return Err(Failure::new("Replication filters can only be used with --all"));
    }
    let id = named(id)?;
    session.block_on(async { client.close_pipeline(id).await.map_err(failed) })
}

fn close_all(session: &Session, client: &ScmClient, filter: &Filter) -> Result<(), Failure> {
    let is_meant = filter.test()?;
    session.block_on(async {
        let mut pipelines = client.list_pipelines().await.map_err(failed)?;
        pipelines
            .retain(|pipeline| is_meant(pipeline) && shapes::pipeline_state(pipeline) != "CLOSED");
        session.print(&format!("Sending close command for {} pipelines...", pipelines.len()))?;
        let mut is_whole = true;
        for pipeline in &pipelines {
            let Some(id) = convert::pipeline_id(&pipeline.id) else { continue };
            if let Err(error) = client.close_pipeline(id).await {
                stderr_line!("Error closing pipeline: PipelineID={id}, cause: {error}");
                is_whole = false;
            }
        }
        if is_whole { Ok(()) } else { Err(Failure::Said) }
    })
}
