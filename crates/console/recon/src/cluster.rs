//! The state of the cluster that all requests share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use cluster_status::{Datanode, Gateway, GatewayState, Member, Prober, Report, Role, Storage};
use futures_util::future::join3;
use hadoop_auth::Login;
use hdds_client::addresses::HostPort;
use ozone_config::Configuration;
use ozone_daemon::now_ms;
use ozone_http::PageClient;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Sampling;
use crate::beans::{self, Disk, OmMetrics, Scans};
use crate::cache::Cache;
use crate::forecast::{Growth, Space};
use crate::gateway::configured_address;
use crate::guards::Guards;
use crate::inventory::{self, Inventory};
use crate::local::LocalDatanodes;
use crate::manager::Manager;
use crate::reply::Failure;
use crate::survey::{Results, Survey};
use crate::traffic::Traffic;

const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
const S3_GATEWAYS_SAMPLED_MAX: usize = 128;

pub struct Cluster {
    pub conf: Configuration,
    user: String,
    pub http: PageClient,
    pub traffic: Mutex<Traffic>,
    pub s3_traffic: Mutex<Traffic>,
    /// The web port of the S3 gateways, as the configuration has it.
    s3_web: HostPort,
    /// The web ports of the S3 gateways that ran at the last examination.
    s3_gateways: Mutex<Vec<String>>,
    pub local: LocalDatanodes,
    pub growth: Mutex<Growth>,
    pub manager: Manager,
    pub guards: Guards,
    snapshot: Cache<Result<Arc<Snapshot>, Failure>>,
    disks: Survey<Vec<Disk>>,
    scans: Survey<Scans>,
    visited: Notify,
}

/// The cluster at one time.
pub struct Snapshot {
    pub time_ms: u64,
    pub report: Report,
    /// `None` unless the HTTP port of a leading OM responds.
    pub om_metrics: Option<OmMetrics>,
    inventory: Result<Inventory, Failure>,
}

impl Snapshot {
    /// What the leading SCM returned.
    pub fn block_layer(&self) -> Result<(&Storage, &Inventory), Failure> {
        let inventory = self.inventory.as_ref().map_err(Failure::clone)?;
        let storage = self.report.storage.as_ref();
        Ok((storage.context("failed to list datanodes and containers")?, inventory))
    }
}

impl Cluster {
    pub fn new(conf: Configuration) -> anyhow::Result<Self> {
        let login = hadoop_auth::is_proven(&conf)?.then(|| Login::shared(&conf)).transpose()?;
        let http = PageClient::read(&conf, login)?;
        let keys = match http.is_secure() {
            true => {
                ("ozone.s3g.webadmin.https-address", "ozone.s3g.webadmin.https-bind-host", 19879)
            }
            false => {
                ("ozone.s3g.webadmin.http-address", "ozone.s3g.webadmin.http-bind-host", 19878)
            }
        };
        let s3_web = configured_address(&conf, keys, &ozone_daemon::host_name())?;
        let manager = Manager::new(&conf);
        Ok(Self {
            http,
            s3_traffic: Mutex::default(),
            s3_gateways: Mutex::new(vec![s3_web.to_string()]),
            s3_web,
            local: LocalDatanodes::read(&conf)?,
            guards: Guards::new(manager.own().ok(), &conf)?,
            manager,
            conf,
            user: ozone_client::user::current(),
            traffic: Mutex::default(),
            growth: Mutex::default(),
            snapshot: Cache::new(Duration::from_secs(2), Duration::from_secs(10)),
            disks: Survey::new(),
            scans: Survey::new(),
            visited: Notify::new(),
        })
    }

    /// The volume of the S3 gateway's buckets.
    pub fn s3_volume(&self) -> String {
        self.conf.get("ozone.s3g.volume.name").ok().flatten().unwrap_or_else(|| "s3v".to_owned())
    }

    /// Whether the S3 gateway verifies signatures, as far as the console knows. The gateway decides for itself.
    pub async fn checks_access_keys(&self) -> bool {
        self.conf.boolean("ozone.security.enabled", false).unwrap_or_default()
            || self.guards.presumes_access_control().await
    }

    /// Fails only if the configuration is malformed.
    pub async fn snapshot(self: &Arc<Self>) -> Result<Arc<Snapshot>, Failure> {
        self.visited.notify_one();
        let this = Arc::clone(self);
        self.snapshot.get(async move { Ok(Arc::new(Box::pin(this.examine()).await?)) }).await
    }

    async fn examine(&self) -> anyhow::Result<Snapshot> {
        let report = Box::pin(cluster_status::report(&self.conf, None, &self.user)).await?;
        let inventory = async {
            let scm = leader(&report.members.scms);
            let scm = scm.context("no SCM leader responds; the overview lists the problems")?;
            Inventory::query(&self.conf, &scm.rpc, &self.user).await
        };
        self.find_s3_gateways(&report.gateways);
        let (inventory, om_metrics, ()) =
            join3(inventory, self.sample(&report.members.ozone_managers), self.sample_s3()).await;
        if let Ok(inventory) = &inventory {
            self.growth.lock().record(now_ms(), Space::of(inventory.usage.values(), &self.local));
        }
        let inventory = inventory.map_err(Failure::from);
        Ok(Snapshot { time_ms: now_ms(), report, om_metrics, inventory })
    }

    /// Reads the counters of the leader, and adds them to the history.
    async fn sample(&self, oms: &[Member]) -> Option<OmMetrics> {
        let metrics = match leader(oms) {
            Some(om) => OmMetrics::fetch(&self.http, om).await,
            None => Err(anyhow::anyhow!("no leader responds")),
        };
        if let Err(error) = &metrics {
            tracing::debug!(%error, "failed to read the metrics of the Ozone Manager");
        }
        let metrics = metrics.ok();
        self.traffic.lock().record(now_ms(), metrics.as_ref().map(|it| it.counters.clone()));
        metrics
    }

    /// Gateways of Java Ozone send no heartbeats, so without any the list stays as it is.
    fn find_s3_gateways(&self, gateways: &[Gateway]) {
        let running = gateways.iter().filter(|it| it.kind == "S3" && it.state == GatewayState::Up);
        let hosts = running.filter_map(|it| HostPort::split(&it.address));
        let port = self.s3_web.port;
        let found: BTreeSet<_> =
            hosts.map(|(host, _)| HostPort { host, port }.to_string()).collect();
        if !found.is_empty() {
            *self.s3_gateways.lock() = found.into_iter().take(S3_GATEWAYS_SAMPLED_MAX).collect();
        }
    }

    async fn sample_s3(&self) {
        let addresses = self.s3_gateways.lock().clone();
        let counters = beans::s3_counters(&self.http, &addresses).await;
        self.s3_traffic.lock().record(now_ms(), counters);
    }

    /// Continues the histories while no page is open. It contacts no datanode.
    pub async fn keep_sampling(&self, sampling: Sampling) {
        if sampling == Sampling::FromFirstVisit {
            self.visited.notified().await;
        }
        loop {
            let oms = async { Prober::new(&self.conf, &self.user)?.ozone_managers(None).await };
            let oms = Box::pin(oms).await.unwrap_or_default();
            self.sample(&oms).await;
            self.sample_s3().await;
            if let Err(error) = Box::pin(self.sample_space()).await {
                tracing::debug!(%error, "failed to read the used space");
            }
            tokio::time::sleep(IDLE_SAMPLE_INTERVAL).await;
        }
    }

    async fn sample_space(&self) -> anyhow::Result<()> {
        let scms = Prober::new(&self.conf, &self.user)?.scms().await?;
        let scm = leader(&scms).context("no SCM leader responds")?;
        let usage = inventory::usage(&inventory::client(&self.conf, &scm.rpc, &self.user)?).await?;
        self.growth.lock().record(now_ms(), Space::of(usage.iter(), &self.local));
        Ok(())
    }

    pub async fn disks(&self, nodes: &[Datanode]) -> Results<Vec<Disk>> {
        let fetch = |http, node| async move { Disk::fetch(&http, &node).await };
        self.disks.get(nodes, |node| fetch(self.http.clone(), node)).await
    }

    pub async fn scans(&self, nodes: &[Datanode]) -> Results<Scans> {
        let fetch = |http, node| async move { Scans::fetch(&http, &node).await };
        self.scans.get(nodes, |node| fetch(self.http.clone(), node)).await
    }
}

pub fn leader(members: &[Member]) -> Option<&Member> {
    members.iter().find(|member| member.role == Role::Leader)
}
