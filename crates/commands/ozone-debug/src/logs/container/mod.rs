//! `ozone debug log container`: the history of replicas, from the datanodes' container logs (`ContainerLogController`).

mod event;
mod history;
mod report;
mod tables;

use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::Context;
use clap::{ArgGroup, Args, Subcommand};
use ozone_config::Configuration;

use self::history::Health;

const DEFAULT_DATABASE: &str = "container_datanode.db";

/// The subcommands of `ozone debug log`.
#[derive(Subcommand, Debug)]
pub enum LogCommand {
    /// Query the state changes of container replicas in datanode logs
    Container(ContainerArgs),
}

/// `ozone debug log container`.
#[derive(Args, Debug)]
pub struct ContainerArgs {
    /// SQLite file for the parsed logs (default: container_datanode.db)
    #[arg(long, global = true, value_name = "dbPath")]
    db: Option<PathBuf>,
    #[command(subcommand)]
    command: ContainerCommand,
}

#[derive(Subcommand, Debug)]
enum ContainerCommand {
    /// Replace the contents of the database by the container logs in a directory
    Parse {
        /// Directory with files named dn-container-HOST.log or NAME.log.DATANODE, plain or gzip
        #[arg(long, value_name = "path")]
        path: PathBuf,
        /// Accepted for compatibility; SQLite has a single writer
        #[arg(long = "thread-count", value_name = "threadCount", allow_negative_numbers = true)]
        _thread_count: Option<i32>,
    },
    #[command(flatten)]
    Query(Query),
}

#[derive(Subcommand, Debug)]
enum Query {
    /// Print the state changes of a container's replicas, and its health
    Info {
        /// Container ID
        #[arg(value_name = "containerId", value_parser = clap::value_parser!(i64).range(0..))]
        container: i64,
    },
    /// List replicas by state, or containers by health
    #[command(group(ArgGroup::new("filter").required(true)))]
    List {
        /// List the replicas whose latest state is this
        #[arg(long, group = "filter", value_name = "lifecycleState", value_parser = event::STATES)]
        lifecycle: Option<String>,
        /// List the containers with this problem
        #[arg(long, group = "filter", value_name = "healthState")]
        health: Option<Health>,
        /// Maximum number of results
        #[arg(short, long, value_name = "limit", default_value = "100")]
        length: NonZeroUsize,
        /// List all results
        #[arg(short, long, conflicts_with = "length")]
        all: bool,
    },
    /// List the containers that were opened twice on a datanode, or on too many datanodes
    DuplicateOpen,
}

pub(crate) fn run(
    conf: &Configuration,
    command: &LogCommand,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let LogCommand::Container(ContainerArgs { db, command }) = command;
    let file = db.clone().map_or_else(|| std::path::absolute(DEFAULT_DATABASE), Ok)?;
    let name = file.display();
    let query = match command {
        ContainerCommand::Query(query) => query,
        ContainerCommand::Parse { path, .. } => {
            let logs = event::find_logs(path)?;
            if db.is_none() {
                writeln!(out, "No database path provided. Creating new database at: {name}")?;
            }
            tables::replace(&mut super::open_or_create(&file)?, &logs)
                .with_context(|| format!("failed to load into {name}"))?;
            writeln!(out, "Successfully parsed the log files and updated the respective tables")?;
            return Ok(());
        }
    };
    let database = super::open_for_queries(&file, "parse")?;
    if db.is_none() {
        writeln!(out, "Using default database file found in current directory: {name}")?;
    }
    // Only Ratis containers are loaded, which have one replica or three.
    let default = conf.string("ozone.server.default.replication", "3")?;
    let factor = if matches!(default.trim().to_uppercase().as_str(), "1" | "ONE") { 1 } else { 3 };
    let printed = match query {
        Query::Info { container } => report::info(&database, *container, factor, out),
        Query::DuplicateOpen => report::duplicate_open(&database, factor, out),
        Query::List { lifecycle, health, length, all } => {
            let limit = if *all { usize::MAX } else { length.get() };
            match health {
                Some(health) => report::by_health(&database, *health, factor, limit, out),
                None => report::by_state(
                    &database,
                    lifecycle.as_deref().unwrap_or_default(),
                    limit,
                    out,
                ),
            }
        }
    };
    printed.with_context(|| format!("failed to query {name}"))
}
