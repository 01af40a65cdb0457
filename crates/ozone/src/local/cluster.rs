//! Starts, awaits and stops the daemons of a local cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use datanode::Datanode;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use hdfs_gateway::{HdfsGateway, HttpFs};
use nbd::NbdServer;
use om::{Om, Start};
use ozone_config::Configuration;
use recon::{Console, Sampling};
use s3_gateway::Gateway;
use scm::Scm;
use tokio::sync::Mutex;

use crate::local::directory::{CLUSTER_KEYS, Directory};
use crate::local::plan::Plan;
use crate::local::{RunArgs, free_space, secure, site};

/// How often readiness is asked for while the cluster starts.
const READY_POLL: Duration = Duration::from_millis(20);
/// How often SCMs are asked whether they can go on.
const FAILURE_POLL: Duration = Duration::from_secs(1);

/// SCM, Ozone Managers, datanodes and an S3 gateway in this process.
pub struct LocalCluster {
    /// Holds the data directory, and the ports of stopped daemons.
    plan: Plan,
    scms: Vec<Member<Scm>>,
    oms: Vec<Member<Om>>,
    datanodes: Vec<Member<Datanode>>,
    /// The S3 gateway reads its replicas without a socket.
    first_datanode: Arc<datanode::Local>,
    s3: Gateway,
    s3_conf: Configuration,
    nbd: Option<NbdServer>,
    hdfs: Option<(HdfsGateway, HttpFs)>,
    console: Option<Console>,
    client: Configuration,
}

/// A daemon that can be stopped and started while the others run.
struct Member<D> {
    name: String,
    conf: Configuration,
    /// Where it answers clients, and its HTTP port, if it has one.
    addresses: (SocketAddr, Option<SocketAddr>),
    running: Mutex<Option<D>>,
}

impl LocalCluster {
    /// Initializes what is new and starts every daemon; returns when all listen.
    ///
    /// # Errors
    /// The directory, a port or a setting does not do, or a daemon cannot start; the text says which and why.
    pub async fn start(args: &RunArgs, overrides: &[(String, String)]) -> anyhow::Result<Self> {
        let mut plan = Plan::new(args, Directory::claim(args)?)?;
        let secure = secure::prepare(plan.directory(), args.secure)?;
        let sites = site::prepare(&mut plan, secure.as_ref(), args.nbd, overrides)?;
        crate::timeouts::report(&sites.gateway);
        free_space::check(plan.directory(), &sites.client)?;
        site::save(&plan, &sites.client)?;
        let s3 = Gateway::start(&sites.gateway).await.context("failed to start the S3 gateway")?;
        let nbd = match &sites.nbd {
            Some(conf) => {
                Some(NbdServer::start(conf).await.context("failed to start the NBD server")?)
            }
            None => None,
        };
        let hdfs = match &sites.hdfs {
            Some(conf) => Some((
                HdfsGateway::start(conf).await.context("failed to start the HDFS gateway")?,
                HttpFs::start(conf).await.context("failed to start the HttpFS gateway")?,
            )),
            None => None,
        };
        let console = match &sites.console {
            Some(conf) => {
                let console = Console::start(conf, Sampling::FromFirstVisit).await;
                Some(console.context("failed to start the console")?)
            }
            None => None,
        };
        let scms = start_scms(sites.scms, plan.scms.before.into()).await?;
        let members =
            usize::from(if plan.oms.before == 0 { plan.oms.now } else { plan.oms.before });
        plan.record_oms(members)?;
        for conf in &sites.oms {
            om::init(conf).await.context("failed to initialize the Ozone Manager")?;
        }
        let (mut datanodes, first_datanode) = (Vec::new(), Arc::new(datanode::Local::default()));
        for (n, conf) in sites.datanodes.into_iter().enumerate() {
            let name = format!("dn{}", n + 1);
            let datanode = Datanode::start(&conf).await;
            let datanode = datanode.with_context(|| format!("failed to start {name}"))?;
            if n == 0 {
                s3.read_locally(first_datanode.connect(&datanode), first_datanode.clone());
            }
            let addresses = (datanode.rpc_address(), datanode.http_address());
            datanodes.push(Member { name, conf, addresses, running: Mutex::new(Some(datanode)) });
        }
        let mut oms = Vec::new();
        for (n, conf) in sites.oms.into_iter().enumerate() {
            let name = format!("om{}", n + 1);
            // Those that ran before take in who comes new.
            let is_new = n + 1 > members;
            let start = if is_new { Start::Bootstrap { force: true } } else { Start::Member };
            let om = Om::start_as(&conf, start).await;
            let om = om.with_context(|| format!("failed to start the Ozone Manager {name}"))?;
            if is_new {
                plan.record_oms(n + 1)?;
            }
            let addresses = (om.rpc_address(), om.http_address());
            oms.push(Member { name, conf, addresses, running: Mutex::new(Some(om)) });
        }
        let client = sites.client;
        Ok(Self {
            plan,
            scms,
            oms,
            datanodes,
            first_datanode,
            s3,
            s3_conf: s3_gateway::logged_in(&sites.gateway)?,
            nbd,
            hdfs,
            console,
            client,
        })
    }

    /// Waits until keys can be written.
    ///
    /// # Errors
    /// Not within `timeout`; the text says what is missing.
    pub async fn ready(&self, timeout: Duration) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + timeout;
        loop {
            let mut missing = "no SCM runs".to_owned();
            for member in &self.scms {
                let running = member.running.lock().await;
                match running.as_ref().map(Scm::missing) {
                    Some(None) => return Ok(()),
                    Some(Some(what)) => missing = what,
                    None => {}
                }
            }
            if tokio::time::Instant::now() > deadline {
                bail!("startup timed out: the cluster is not ready after {timeout:?}: {missing}");
            }
            tokio::time::sleep(READY_POLL).await;
        }
    }

    /// Waits until the S3 gateway has stored its setting and knows the cluster's guards.
    ///
    /// # Errors
    /// No Ozone Manager leads within `timeout`.
    pub async fn exchange_guards(&self, timeout: Duration) -> anyhow::Result<()> {
        let exchanged = tokio::time::timeout(timeout, self.s3.exchange_guards()).await;
        Ok(exchanged.context("startup timed out: no Ozone Manager leads")??)
    }

    /// Ends when a daemon cannot go on, with the reason. (A failed Ozone Manager ends the process itself, a datanode goes on
    /// without the disk or pipeline that failed.)
    pub async fn failed(&self) -> String {
        loop {
            for member in &self.scms {
                let running = member.running.lock().await;
                let failed = running.as_ref().and_then(|scm| scm.failed().now_or_never());
                if let Some(reason) = failed {
                    return format!("{} failed: {reason}", member.name);
                }
            }
            aligned_timers::tick(FAILURE_POLL).await;
        }
    }

    /// Stops a daemon, or starts it again; says what became of it.
    ///
    /// # Errors
    /// There is none of this name, or it cannot be started or stopped.
    pub async fn switch(&self, name: &str, on: bool) -> anyhow::Result<String> {
        if let Some(member) = self.scms.iter().find(|member| member.name == name) {
            let mut running = member.running.lock().await;
            match (running.take(), on) {
                (None, true) => *running = Some(Scm::start(&member.conf).await?),
                (Some(scm), false) => scm.shutdown().await?,
                (same, _) => *running = same,
            }
        } else if let Some(member) = self.oms.iter().find(|member| member.name == name) {
            let mut running = member.running.lock().await;
            match (running.take(), on) {
                (None, true) => *running = Some(Om::start(&member.conf).await?),
                (Some(om), false) => om.shutdown().await?,
                (same, _) => *running = same,
            }
        } else if let Some(member) = self.datanodes.iter().find(|member| member.name == name) {
            let mut running = member.running.lock().await;
            match (running.take(), on) {
                (None, true) => {
                    let datanode = running.insert(start_serving(&member.conf).await?);
                    if std::ptr::eq(member, &self.datanodes[0]) {
                        self.first_datanode.connect(datanode);
                    }
                }
                (Some(datanode), false) => datanode.shutdown().await?,
                (same, _) => *running = same,
            }
        } else {
            let names = self.scms.iter().map(|member| member.name.as_str());
            let names = names.chain(self.oms.iter().map(|member| member.name.as_str()));
            let names = names.chain(self.datanodes.iter().map(|member| member.name.as_str()));
            let names: Vec<&str> = names.collect();
            bail!("there is no {name} in this cluster, only {}", names.join(", "));
        }
        Ok(format!("{name} {}", if on { "runs" } else { "is stopped" }))
    }

    /// The data directory.
    pub fn directory(&self) -> &Path {
        self.plan.directory().path()
    }

    /// Settings for clients of this cluster.
    pub fn client_conf(&self) -> &Configuration {
        &self.client
    }

    /// The settings of the SCM or Ozone Manager with this name.
    pub fn conf_of(&self, name: &str) -> Option<&Configuration> {
        let scms = self.scms.iter().map(|it| (&it.name, &it.conf));
        let mut members = scms.chain(self.oms.iter().map(|it| (&it.name, &it.conf)));
        members.find(|(own, _)| *own == name).map(|(_, conf)| conf)
    }

    /// Name, address and HTTP port of each Ozone Manager.
    pub fn oms(&self) -> impl Iterator<Item = (&str, SocketAddr, Option<SocketAddr>)> {
        self.oms.iter().map(|om| (om.name.as_str(), om.addresses.0, om.addresses.1))
    }

    /// The same of each SCM.
    pub fn scms(&self) -> impl Iterator<Item = (&str, SocketAddr, Option<SocketAddr>)> {
        self.scms.iter().map(|scm| (scm.name.as_str(), scm.addresses.0, scm.addresses.1))
    }

    /// Where S3 clients go.
    pub fn s3(&self) -> SocketAddr {
        self.s3.address()
    }

    /// The gateways for HDFS clients, unless the cluster is secure.
    pub fn hdfs(&self) -> Option<&(HdfsGateway, HttpFs)> {
        self.hdfs.as_ref()
    }

    /// The address of the web console, unless the cluster uses Kerberos.
    pub fn console_url(&self) -> Option<String> {
        self.console.as_ref()?.url()
    }

    /// The NBD server, with `--nbd`.
    pub fn nbd(&self) -> Option<&NbdServer> {
        self.nbd.as_ref()
    }

    /// Whether the gateway and the web ports serve no plain HTTP.
    pub fn is_https_only(&self) -> bool {
        self.s3.secure_address() == Some(self.s3.address())
    }

    /// The configuration with which the gateway logs in.
    pub fn gateway_configuration(&self) -> &Configuration {
        &self.s3_conf
    }

    /// Whether that takes only keys that `ozone s3 getsecret` has made.
    pub fn checks_s3_keys(&self) -> bool {
        self.s3.checks_keys()
    }

    /// HTTP ports of the datanodes.
    pub fn datanode_pages(&self) -> impl Iterator<Item = SocketAddr> {
        self.datanodes.iter().filter_map(|datanode| datanode.addresses.1)
    }

    /// Returns the path of the cluster key file, if the cluster requires key authentication.
    pub fn keys(&self) -> Option<PathBuf> {
        Some(self.plan.directory().path().join(CLUSTER_KEYS)).filter(|keys| keys.exists())
    }

    /// Number of datanodes.
    pub fn datanodes(&self) -> usize {
        self.datanodes.len()
    }

    /// Stops every daemon, the ones that others need last, and gives the data directory back.
    ///
    /// # Errors
    /// A daemon could not close its files properly.
    pub async fn shutdown(self) -> anyhow::Result<Directory> {
        if let Some(console) = self.console {
            console.shutdown().await;
        }
        if let Some(nbd) = self.nbd {
            nbd.shutdown().await;
        }
        if let Some((hdfs, httpfs)) = self.hdfs {
            tokio::join!(hdfs.shutdown(), httpfs.shutdown());
        }
        self.s3.shutdown().await;
        for member in self.oms {
            if let Some(om) = member.running.into_inner() {
                om.shutdown().await.with_context(|| format!("failed to stop {}", member.name))?;
            }
        }
        for member in self.datanodes {
            if let Some(datanode) = member.running.into_inner() {
                datanode
                    .shutdown()
                    .await
                    .with_context(|| format!("failed to stop {}", member.name))?;
            }
        }
        for member in self.scms {
            if let Some(scm) = member.running.into_inner() {
                scm.shutdown().await.with_context(|| format!("failed to stop {}", member.name))?;
            }
        }
        Ok(self.plan.into_directory())
    }
}

/// Those that ran before come up together, since one of several leads nothing alone. The others join them.
async fn start_scms(confs: Vec<Configuration>, before: usize) -> anyhow::Result<Vec<Member<Scm>>> {
    if let Some(first) = confs.first() {
        scm::init(first).context("initializing SCM")?;
    }
    let members = before.clamp(1, confs.len());
    let mut started = try_join_all(confs[..members].iter().map(Scm::start)).await;
    if let Ok(started) = &mut started {
        for conf in &confs[members..] {
            scm::bootstrap(conf).await.context("failed to bootstrap an additional SCM")?;
            started.push(Scm::start(conf).await.context("failed to start an additional SCM")?);
        }
    }
    let started = started.context("starting SCM")?;
    let named = (1..).zip(confs).zip(started);
    Ok(named
        .map(|((n, conf), scm)| Member {
            name: format!("scm{n}"),
            conf,
            addresses: (scm.rpc_address(), scm.http_address()),
            running: Mutex::new(Some(scm)),
        })
        .collect())
}

/// Starts a datanode and waits until it serves, which it does once an SCM has admitted it. The wait is short, since all SCMs may be stopped.
async fn start_serving(conf: &Configuration) -> anyhow::Result<Datanode> {
    const WAIT_MAX: Duration = Duration::from_secs(10);
    let datanode = Datanode::start(conf).await?;
    let serving = async {
        while datanode.node().services().is_none() {
            tokio::time::sleep(READY_POLL).await;
        }
    };
    let _ = tokio::time::timeout(WAIT_MAX, serving).await;
    Ok(datanode)
}
