//! `ozone local run`: SCM, OM and datanodes in this process; every port is on `--host`, which is loopback unless another is named.
//!
//! ```text
//!  RunArgs ─► directory (held by one process) ─► plan (ports, kept over restarts) ─► site (one configuration per daemon,
//!             conf/*-site.xml for clients) ─► cluster (init where needed, start, wait, stop) ─► welcome (what to try)
//! ```
//! The daemons are those of `ozone scm|om|datanode`: real RPC, real Raft, real disks.

mod budgets;
pub mod cluster;
mod control;
mod directory;
mod free_space;
mod listeners;
mod plan;
mod secure;
mod site;
mod trial;
mod welcome;

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::{Args, Subcommand, ValueEnum};
use ozone_cli::GlobalArgs;
use ozone_config::{Configuration, Daemon};
use ozone_daemon::limits;
use ozone_daemon::stop::Stop;
use s3_identities::manifest::{Environment, Manifest};

use crate::daemon::RUNTIME_SHUTDOWN_TIMEOUT;
use crate::local::cluster::LocalCluster;
use crate::local::control::MemberArgs;

/// `ozone local`.
#[derive(Args, Debug)]
pub struct LocalArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: LocalCommand,
}

/// Commands of `ozone local`.
#[derive(Subcommand, Debug)]
pub enum LocalCommand {
    /// Start a cluster and keep it running until Ctrl-C
    Run(RunArgs),
    /// Stop one daemon of the running cluster, for example to test failover
    Stop(MemberArgs),
    /// Start a stopped daemon of the running cluster
    Start(MemberArgs),
}

/// What happens to a data directory that exists or does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum Format {
    /// Create a cluster if none exists
    #[default]
    IfNeeded,
    /// Delete all existing data and create a new cluster
    Always,
    /// Only start a cluster that exists
    Never,
}

/// Options of `ozone local run`.
#[derive(Args, Clone, Debug)]
pub struct RunArgs {
    /// Data directory of the cluster [default: ~/.ozone/local]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Whether to create a cluster
    #[arg(long, value_enum, default_value_t, num_args = 0..=1, default_missing_value = "always")]
    pub format: Format,
    /// Number of datanodes [default: all that the cluster has, or 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=50))]
    pub datanodes: Option<u16>,
    /// Number of Ozone Managers; 3 tolerate one failure [default: as in the previous run, or 1]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT")]
    pub om: Option<u16>,
    /// Number of SCMs; 3 tolerate one failure [default: as in the previous run, or 1]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT")]
    pub scm: Option<u16>,
    /// Address or name of this machine that all daemons listen on and advertise
    #[arg(long, default_value = "127.0.0.1")]
    pub host: String,
    /// Client port of the first SCM (0: any free port)
    #[arg(long, default_value_t = 9860)]
    pub scm_port: u16,
    /// Port of the first Ozone Manager (0: any free port)
    #[arg(long, default_value_t = 9862)]
    pub om_port: u16,
    /// Enable key-based authentication, TLS, tokens and ACLs. The cluster stays secure in later runs
    #[arg(long)]
    pub secure: bool,
    /// Also start an NBD server for block volumes
    #[arg(long)]
    pub nbd: bool,
    /// Delete the data directory on exit
    #[arg(long)]
    pub ephemeral: bool,
    /// How long to wait until the cluster is ready, in seconds
    #[arg(long, default_value_t = 60, value_name = "SECONDS")]
    pub startup_timeout: u64,
    /// Store an object as soon as the cluster is ready, and read it back
    #[arg(long = "try")]
    pub trial: bool,
}

/// `ozone local …`.
///
/// # Errors
/// The cluster could not be started.
pub fn run(global: &GlobalArgs, args: LocalArgs) -> anyhow::Result<ExitCode> {
    crate::daemon::begin_log(global, "warn");
    let args = match args.command {
        LocalCommand::Run(args) => args,
        LocalCommand::Stop(member) => return switch(&member, "stop"),
        LocalCommand::Start(member) => return switch(&member, "start"),
    };
    let (mut asked, environment) =
        (Configuration::from_environment(&global.set)?, Environment::default());
    let manifest = environment.manifest()?;
    if manifest.is_some() && args.secure && !asked.is_set(secure::ADMINISTRATORS) {
        asked.set(secure::ADMINISTRATORS, secure::administrators(&ozone_client::user::current()));
    }
    environment.configure(&mut asked)?;
    let needs_keys = trust_only_this_machine(&mut asked)?;
    Daemon::ALL.iter().try_for_each(|daemon| asked.reject_unsupported_security(*daemon))?;
    crate::daemon::report_guards(&mut asked, &["scm", "om", "datanode", "s3g", "hdfs", "httpfs"])?;
    limits::raise();
    crate::memory::tend();
    let started = Instant::now();
    let runtime =
        aligned_timers::build_runtime(tokio::runtime::Builder::new_multi_thread().enable_all())?;
    let ended = runtime.block_on(async {
        let mut stop = Stop::listen()?;
        let overrides: Vec<_> =
            asked.written().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let start = LocalCluster::start(&args, &overrides);
        let cluster = if args.ephemeral {
            // Only one that runs can be ended without a trace; any other may be left as by a crash.
            start.await?
        } else {
            match stop.before(start).await {
                Ok(cluster) => cluster?,
                Err(asked) => return Ok(ExitCode::from(asked.exit_code)),
            }
        };
        let ended = match Box::pin(
            stop.before(open(&cluster, &args, manifest, needs_keys, started)),
        )
        .await
        {
            Ok(Ok(())) => tokio::select! {
                _ = stop.requested() => Ok(ExitCode::SUCCESS),
                () = control::serve(&cluster) => Ok(ExitCode::SUCCESS),
                reason = cluster.failed() => {
                    Err(anyhow!("{reason} (the data stays in {})", cluster.directory().display()))
                }
            },
            Ok(Err(error)) => Err(error),
            Err(asked) => Ok(ExitCode::from(asked.exit_code)),
        };
        let directory = cluster.shutdown().await;
        let code = ended?;
        if args.ephemeral {
            directory?.delete()?;
        } else {
            directory?;
        }
        Ok(code)
    });
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    ended
}

/// Sets the trusted networks, unless the user has. Returns whether S3 was opened to other machines nevertheless, as in a container.
fn trust_only_this_machine(asked: &mut Configuration) -> anyhow::Result<bool> {
    if !asked.trusted_networks()?.is_empty() {
        return Ok(false);
    }
    asked.set("ozonide.trusted.networks", "127.0.0.1");
    let host = asked.get("ozone.s3g.http-bind-host")?.and_then(|host| host.parse::<IpAddr>().ok());
    Ok(host.is_some_and(|host| host.is_unspecified()))
}

fn switch(member: &MemberArgs, verb: &str) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    println!("{}", runtime.block_on(control::ask(member, verb))?);
    Ok(ExitCode::SUCCESS)
}

/// Waits until keys can be written, says so, and tries it where that is wanted.
async fn open(
    cluster: &LocalCluster,
    args: &RunArgs,
    manifest: Option<Manifest>,
    needs_keys: bool,
    started: Instant,
) -> anyhow::Result<()> {
    cluster.ready(Duration::from_secs(args.startup_timeout)).await?;
    crate::first_guards::store(
        cluster.gateway_configuration(),
        needs_keys && cluster.keys().is_none(),
    )
    .await?;
    cluster.exchange_guards(Duration::from_secs(args.startup_timeout)).await?;
    if let Some(manifest) = manifest {
        crate::entrypoint::apply(&manifest, cluster.gateway_configuration()).await?;
    }
    welcome::announce(cluster, started.elapsed());
    if args.trial {
        trial::store_and_read(cluster).await?;
    }
    Ok(())
}

#[cfg(test)]
impl RunArgs {
    /// These words of a command line, the rest by default.
    fn of(words: &[&str]) -> Self {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            run: RunArgs,
        }
        <Line as clap::Parser>::parse_from(std::iter::once("run").chain(words.iter().copied())).run
    }
}
