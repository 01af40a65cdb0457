//! `ozone scm|om|datanode|s3g|nbd|hdfs|httpfs|recon`: initializes a daemon's directory, or runs one
//! daemon until it is asked to stop.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use cluster_status::unenforced::{self, UnenforcedSetting};
use datanode::Datanode;
use hdfs_gateway::{HdfsGateway, HttpFs};
use nbd::NbdServer;
use om::Om;
use ozone_cli::GlobalArgs;
use ozone_config::{ConfigError, Configuration, Daemon};
use ozone_daemon::stop::{Drain, Stop};
use ozone_daemon::{limits, logging};
use ozone_gateway::Heartbeats;
use recon::{Console, Sampling};
use s3_gateway::Gateway;
use s3_identities::manifest::Environment;
use scm::{Preparation, Scm, Uninitialized};

use crate::embedded::{self, Embedded};
use crate::entrypoint;

/// Options of `ozone scm`.
#[derive(Args, Debug)]
pub struct ScmArgs {
    /// Initialize the metadata directory of a new cluster, then exit
    #[arg(long)]
    pub init: bool,
    /// Initialize the metadata directory of an SCM that joins a running HA service, then exit
    #[arg(long, conflicts_with = "init")]
    pub bootstrap: bool,
    /// Cluster id to use with --init (default: a new one)
    #[arg(long, visible_alias = "clusterid", requires = "init", value_name = "ID")]
    pub cluster_id: Option<String>,
}

/// Options of `ozone om`.
#[derive(Args, Debug)]
pub struct OmArgs {
    /// Initialize the metadata directory with the cluster id from SCM, then exit
    #[arg(long)]
    pub init: bool,
    /// Start, and serve writes again after `ozone admin om prepare`
    #[arg(long, visible_alias = "downgrade", conflicts_with = "init")]
    pub upgrade: bool,
    /// Start and join a running HA service, as a new member or in place of a lost one
    #[arg(long, conflicts_with_all = ["init", "upgrade"])]
    pub bootstrap: bool,
    /// With --bootstrap: skip the check that the other members' configuration lists this one
    #[arg(long, requires = "bootstrap")]
    pub force: bool,
    /// Start with an empty namespace although the cluster has data
    #[arg(long, conflicts_with_all = ["init", "bootstrap"])]
    pub empty: bool,
}

/// Options of `ozone s3g`.
#[derive(Args, Debug)]
pub struct S3gArgs {}

/// Options of `ozone nbd`, `hdfs`, `httpfs` and `recon`.
#[derive(Args, Debug)]
pub struct GatewayArgs {}

/// Options of `ozone datanode`.
#[derive(Args, Debug)]
pub struct DatanodeArgs {}

/// `ozone scm`.
///
/// # Errors
/// The daemon could not be prepared or started.
pub fn scm(global: &GlobalArgs, args: ScmArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        if args.init || args.bootstrap {
            let asked = match args.init {
                true => Preparation::Init(args.cluster_id.as_deref()),
                false => Preparation::Bootstrap,
            };
            let uninitialized = Uninitialized::announce(&conf).await;
            entrypoint::wait().await?;
            let prepared = scm::prepare(&conf, asked).await?;
            uninitialized.close().await;
            match prepared {
                None => tracing::info!(
                    "nothing to do: ozone.scm.primordial.node.id names the SCM that runs --init; all others run --bootstrap"
                ),
                Some(initialized) if args.init && initialized.first_scm == initialized.scm_id => {
                    let (cluster, scm) = (initialized.cluster_id, initialized.scm_id);
                    tracing::info!(%cluster, %scm, "SCM is initialized");
                }
                Some(initialized) => {
                    tracing::info!(
                    cluster = %initialized.cluster_id, scm = %initialized.scm_id,
                                            "SCM is bootstrapped; start it to join the HA service"
                                        );
                }
            }
            return Ok(None);
        }
        entrypoint::await_own_name(&conf, "scm").await?;
        entrypoint::ensure_scm(&conf).await?;
        let scm = Scm::start(&conf).await.context("failed to start SCM")?;
        tracing::info!(address = %scm.rpc_address(), http = ?scm.http_address(), "SCM is running");
        Ok(Some(scm))
    };
    run(
        global,
        "scm",
        few_workers(),
        |conf| conf.reject_unsupported_security(Daemon::Scm),
        start,
        async |scm, stop| {
            tokio::select! {
                _ = stop.requested() => {}
                () = scm.removed() => {}
                reason = scm.failed() => anyhow::bail!("SCM failed: {reason}"),
            }
            scm.shutdown().await
        },
    )
}

/// `ozone om`.
///
/// # Errors
/// The daemon could not be prepared or started.
pub fn om(global: &GlobalArgs, args: OmArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        entrypoint::wait().await?;
        if args.init {
            let initialized = om::init(&conf).await?;
            let (cluster, om) = (initialized.cluster_id, initialized.om_id);
            tracing::info!(%cluster, %om, "Ozone Manager is initialized");
            return Ok(None);
        }
        entrypoint::await_own_name(&conf, "om").await?;
        entrypoint::ensure_om(&conf).await?;
        if args.upgrade {
            om::cancel_prepare(&conf)?;
        }
        let start = if args.bootstrap {
            om::Start::Bootstrap { force: args.force }
        } else {
            om::choose_start(&conf, args.empty).await?
        };
        let om = Om::start_as(&conf, start).await.context("failed to start the Ozone Manager")?;
        tracing::info!(
            address = %om.rpc_address(),
            http = ?om.http_address(),
            "Ozone Manager is running"
        );
        match Embedded::in_om(&conf, &om).await {
            Ok(gateways) => Ok(Some((om, gateways))),
            Err(error) => om.shutdown().await.and(Err(error)),
        }
    };
    run(
        global,
        "om",
        few_workers(),
        |conf| conf.reject_unsupported_security(Daemon::OzoneManager),
        start,
        async |(om, mut gateways), stop| {
            tokio::select! {
                _ = stop.requested() => {}
                () = om.removed() => {}
            }
            gateways.shutdown().await;
            om.shutdown().await
        },
    )
}

/// `ozone datanode`.
///
/// # Errors
/// The daemon could not be started.
pub fn datanode(global: &GlobalArgs, DatanodeArgs {}: DatanodeArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        entrypoint::wait().await?;
        entrypoint::await_own_name(&conf, "datanode").await?;
        let datanode = Datanode::start(&conf).await.context("failed to start the datanode")?;
        tracing::info!(
            address = %datanode.rpc_address(),
            http = ?datanode.http_address(),
            "datanode is running"
        );
        match Embedded::in_datanode(&conf, &datanode).await {
            Ok(gateways) => Ok(Some((datanode, gateways))),
            Err(error) => datanode.shutdown().await.and(Err(error)),
        }
    };
    run(
        global,
        "datanode",
        few_workers(),
        |conf| conf.reject_unsupported_security(Daemon::Datanode),
        start,
        async |(datanode, mut gateways), stop| {
            stop.requested().await;
            gateways.shutdown().await;
            datanode.shutdown().await
        },
    )
}

/// `ozone s3g`.
///
/// # Errors
/// The gateway could not be started.
pub fn s3g(global: &GlobalArgs, S3gArgs {}: S3gArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        // A mistake in the variables need not wait for the cluster.
        Environment::default().manifest()?;
        entrypoint::wait().await?;
        entrypoint::await_own_name(&conf, "s3g").await?;
        start_s3g(conf).await.map(Some)
    };
    run(
        global,
        "s3g",
        None,
        Configuration::reject_unsupported_gateway_security,
        start,
        async |gateway, stop| {
            stop.requested().await;
            gateway.shutdown().await;
            Ok(())
        },
    )
}

/// Starts the S3 gateway, once the guards, users and buckets of the `OZONIDE_*` variables are stored.
pub(crate) async fn start_s3g(conf: Configuration) -> anyhow::Result<Gateway> {
    crate::first_guards::store(&s3_gateway::logged_in(&conf)?, false).await?;
    if let Some(manifest) = Environment::default().manifest()? {
        entrypoint::apply(&manifest, &s3_gateway::logged_in(&conf)?).await?;
    }
    let gateway = Gateway::start(&conf).await.context("failed to start the S3 gateway")?;
    tracing::info!(address = %gateway.address(), "S3 gateway is running");
    Ok(gateway)
}

/// `ozone nbd`.
///
/// # Errors
/// The server could not be started.
pub fn nbd(global: &GlobalArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        entrypoint::await_own_name(&conf, "nbd").await?;
        let server = NbdServer::start(&conf).await.context("failed to start the NBD server")?;
        tracing::info!(address = %server.address(), http = ?server.http_address(), "NBD server is running");
        Ok(Some(server))
    };
    run(
        global,
        "nbd",
        None,
        Configuration::reject_unsupported_gateway_security,
        start,
        async |server, stop| {
            stop.requested().await;
            server.shutdown().await;
            Ok(())
        },
    )
}

/// `ozone hdfs`.
///
/// # Errors
/// The gateway could not be started.
pub fn hdfs(global: &GlobalArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        entrypoint::await_own_name(&conf, "hdfs").await?;
        let gateway =
            HdfsGateway::start(&conf).await.context("failed to start the HDFS gateway")?;
        tracing::info!(address = %gateway.address(), http = ?gateway.http_address(), "HDFS gateway is running");
        Ok(Some(gateway))
    };
    run(
        global,
        "hdfs",
        None,
        Configuration::reject_unsupported_gateway_security,
        start,
        async |gateway, stop| {
            stop.requested().await;
            gateway.shutdown().await;
            Ok(())
        },
    )
}

/// `ozone httpfs`.
///
/// # Errors
/// The gateway could not be started.
pub fn httpfs(global: &GlobalArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        let gateway = HttpFs::start(&conf).await.context("failed to start the HttpFS gateway")?;
        tracing::info!(address = ?gateway.address(), "HttpFS gateway is running");
        Ok(Some(gateway))
    };
    run(
        global,
        "httpfs",
        None,
        Configuration::reject_unsupported_gateway_security,
        start,
        async |gateway, stop| {
            stop.requested().await;
            gateway.shutdown().await;
            Ok(())
        },
    )
}

/// `ozone recon`.
///
/// # Errors
/// The console could not be started.
pub fn recon(global: &GlobalArgs) -> anyhow::Result<ExitCode> {
    let start = async |conf| {
        entrypoint::await_own_name(&conf, "recon").await?;
        let console = Console::start(&conf, Sampling::FromStart).await;
        let console = console.context("failed to start the console")?;
        tracing::info!(url = %console.url().unwrap_or_default(), "console is running");
        Ok(Some(console))
    };
    let check = Configuration::reject_unsupported_gateway_security;
    run(global, "recon", few_workers(), check, start, async |console, stop| {
        stop.requested().await;
        console.shutdown().await;
        Ok(())
    })
}

/// Docker kills a process 10 s after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(9);

/// Cores for which a daemon has one thread that serves connections.
const CORES_PER_WORKER: usize = 4;

/// Logging, configuration, signals and a runtime around one daemon.
///
/// * `name` is its subcommand.
/// * `workers` is how many threads serve its connections; `None`: one for each core.
/// * `check` refuses what it cannot guard.
/// * `start` gives none where there was only something to prepare.
/// * `serve` ends it when it is asked to stop.
fn run<D>(
    global: &GlobalArgs,
    name: &str,
    workers: Option<usize>,
    check: impl FnOnce(&Configuration) -> Result<(), ConfigError>,
    start: impl AsyncFnOnce(Configuration) -> anyhow::Result<Option<D>>,
    serve: impl AsyncFnOnce(D, &mut Stop) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    begin_log(global, "info");
    limits::raise();
    crate::memory::tend();
    let mut conf = global.configuration()?;
    Environment::default().configure(&mut conf)?;
    if matches!(name, "hdfs" | "httpfs") {
        adopt_hadoop_http_policy(&mut conf)?;
    }
    check(&conf)?;
    let daemons = [vec![name], embedded::names(&conf, name)?].concat();
    let unenforced = report_guards(&mut conf, &daemons)?;
    if daemons.len() == 1 {
        Heartbeats::declare_unenforced_settings(unenforced.iter().map(|it| it.position).collect());
    }
    report(&conf, &unenforced);
    let is_secure = conf.boolean("ozone.security.enabled", false)?;
    let drain = if daemons.contains(&"s3g") || name == "httpfs" {
        Drain::read(&conf)?
    } else {
        Drain::default()
    };
    let runtime = runtime(workers)?;
    let ended = runtime.block_on(async {
        let mut stop = Stop::listen()?.within(SHUTDOWN_TIMEOUT.saturating_add(drain.total()));
        match stop.before(Box::pin(start(conf))).await {
            Ok(Ok(Some(daemon))) => {
                crate::background::report_started();
                if !is_secure {
                    tracing::info!(
                        "security is disabled: this machine and ozonide.trusted.networks can read, change and delete \
                         everything (docs/deploy/security.md)"
                    );
                }
                if !drain.delay.is_zero() {
                    stop.requested().await;
                    tokio::time::sleep(drain.delay).await;
                }
                serve(daemon, &mut stop).await?;
            }
            Ok(started) => drop(started?),
            // What a start leaves half done is what a crash leaves.
            Err(asked) => return Ok(ExitCode::from(asked.exit_code)),
        }
        Ok(ExitCode::SUCCESS)
    });
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    ended
}

/// A thread that wakes for one message wakes the next to look after the others: with two, a lone request costs a datanode
/// twice the processor time and half as long again as with one. So there are few where others do the heavy work.
fn few_workers() -> Option<usize> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    Some(cores.div_ceil(CORES_PER_WORKER))
}

/// `TOKIO_WORKER_THREADS` says another number of workers.
fn runtime(workers: Option<usize>) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(workers) = workers
        && std::env::var_os("TOKIO_WORKER_THREADS").is_none()
    {
        builder.worker_threads(workers);
    }
    aligned_timers::build_runtime(builder.enable_all())
}

/// How long work that was left on the way may hold up the end of the process.
pub const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Applies `dfs.http.policy=HTTPS_ONLY` of Hadoop's files, which Ozone's default for its other name would override.
fn adopt_hadoop_http_policy(conf: &mut Configuration) -> Result<(), ConfigError> {
    const POLICY: &str = "ozone.http.policy";
    for name in ["hdfs-site.xml", "core-site.xml"] {
        let policy = conf.of_file(name)?.map(|file| file.get(POLICY)).transpose()?.flatten();
        if !conf.is_set(POLICY) && policy.is_some_and(|it| it.eq_ignore_ascii_case("HTTPS_ONLY")) {
            conf.set(POLICY, "HTTPS_ONLY");
        }
    }
    Ok(())
}

/// Names the guards that the `daemons` of this process do not enforce, and records them for `ozone admin status`. It fails
/// for one that would keep somebody out.
pub(crate) fn report_guards(
    conf: &mut Configuration,
    daemons: &[&str],
) -> Result<Vec<UnenforcedSetting>, ConfigError> {
    let found = unenforced::record(conf, daemons)?;
    let fatal: Vec<_> =
        found.iter().filter(|it| it.prevents_start).map(ToString::to_string).collect();
    if !fatal.is_empty() {
        return Err(ConfigError::Unguarded(fatal.join("\n  ")));
    }
    for setting in &found {
        if !setting.is_for_oms {
            tracing::warn!("{setting}");
        } else if !daemons.contains(&"om") {
            tracing::info!("{setting}");
        }
    }
    Ok(found)
}

/// Names the settings that do not do what their writer expects.
fn report(conf: &Configuration, named: &[UnenforcedSetting]) {
    logging::report_unknown_keys(conf);
    crate::timeouts::report(conf);
    for setting in conf.not_yet() {
        if named.iter().all(|it| it.key != setting.key) {
            tracing::warn!("{setting}");
        }
    }
    for (key, place) in conf.overridden_by_defaults().filter(|(key, _)| !conf.is_set(key)) {
        tracing::warn!(
            "{key} has no effect in {place}: Ozone's defaults override that file; set it in \
             ozone-site.xml"
        );
    }
}

/// Starts the log of a daemon; `default` is the level where none is named.
pub(crate) fn begin_log(global: &GlobalArgs, default: &str) {
    ozone_daemon::logging::init_with(ozone_daemon::logging::Options {
        level: global.log_level.as_deref(),
        default,
        json: global.log_json,
    });
}
