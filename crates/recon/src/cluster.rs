//! The state of the cluster that all requests share.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use cluster_status::{Datanode, Member, Prober, Report, Role, Storage};
use futures_util::future::join;
use futures_util::{StreamExt, stream};
use hadoop_auth::Login;
use ozone_config::Configuration;
use ozone_http::PageClient;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Sampling;
use crate::beans::{Disk, OmMetrics};
use crate::cache::Cache;
use crate::inventory::Inventory;
use crate::reply::Failure;
use crate::traffic::Traffic;

const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
const CONNECTIONS_MAX: usize = 128;

pub struct Cluster {
    conf: Configuration,
    user: String,
    pub http: PageClient,
    pub traffic: Mutex<Traffic>,
    snapshot: Cache<Result<Arc<Snapshot>, Failure>>,
    disks: Cache<Arc<Disks>>,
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

/// The disks of all datanodes that are not dead.
#[derive(Default)]
pub struct Disks {
    pub found: Vec<Disk>,
    /// The ids of the datanodes that did not report theirs.
    pub unreachable: Vec<String>,
}

impl Snapshot {
    /// What the leading SCM returned.
    pub fn block_layer(&self) -> Result<(&Storage, &Inventory), Failure> {
        let inventory = self.inventory.as_ref().map_err(Failure::clone)?;
        let storage = self.report.storage.as_ref();
        Ok((storage.context("failed to list datanodes and containers")?, inventory))
    }

    pub fn datanodes(&self) -> &[Datanode] {
        self.report.storage.as_ref().map(|it| it.datanodes.as_slice()).unwrap_or_default()
    }
}

impl Cluster {
    pub fn new(conf: Configuration) -> anyhow::Result<Self> {
        let login = hadoop_auth::is_proven(&conf)?.then(|| Login::shared(&conf)).transpose()?;
        Ok(Self {
            http: PageClient::read(&conf, login)?,
            conf,
            user: ozone_client::user::current(),
            traffic: Mutex::default(),
            snapshot: Cache::new(Duration::from_secs(2), Duration::from_secs(10)),
            disks: Cache::new(Duration::from_secs(10), Duration::from_secs(30)),
            visited: Notify::new(),
        })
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
        let (inventory, om_metrics) =
            join(inventory, self.sample(&report.members.ozone_managers)).await;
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
        self.traffic.lock().record(now_ms(), metrics.clone());
        metrics
    }

    /// Continues the history while no page is open. It contacts only the OMs.
    pub async fn keep_sampling(&self, sampling: Sampling) {
        if sampling == Sampling::FromFirstVisit {
            self.visited.notified().await;
        }
        loop {
            let oms = async { Prober::new(&self.conf, &self.user)?.ozone_managers(None).await };
            let oms = Box::pin(oms).await.unwrap_or_default();
            self.sample(&oms).await;
            tokio::time::sleep(IDLE_SAMPLE_INTERVAL).await;
        }
    }

    pub async fn disks(&self, snapshot: Arc<Snapshot>) -> Arc<Disks> {
        self.disks.get(fetch_disks(self.http.clone(), snapshot)).await
    }
}

async fn fetch_disks(http: PageClient, snapshot: Arc<Snapshot>) -> Arc<Disks> {
    let (http, mut disks) = (&http, Disks::default());
    let nodes = snapshot.datanodes().iter().filter(|node| node.health != "DEAD");
    let fetches: Vec<_> =
        nodes.map(|node| async move { (&node.id, Disk::fetch(http, node).await) }).collect();
    let mut fetches = stream::iter(fetches).buffer_unordered(CONNECTIONS_MAX);
    while let Some((id, fetched)) = fetches.next().await {
        match fetched {
            Ok(found) => disks.found.extend(found),
            Err(_) => disks.unreachable.push(id.clone()),
        }
    }
    Arc::new(disks)
}

fn leader(members: &[Member]) -> Option<&Member> {
    members.iter().find(|member| member.role == Role::Leader)
}

pub fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or_default()
}
