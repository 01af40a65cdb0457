//! `ozone scm --init` and `--bootstrap`: an empty directory never begins a new cluster beside an existing one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::server::{CallContext, Protocol, RpcError, RpcServer, ServerSettings};
use hdds_client::addresses::{HostPort, ScmPort};
use hdds_client::scm::cluster::{NOT_INITIALIZED, ScmStatus};
use hdds_client::scm::{ScmBlockClient, ScmClientSettings, block};
use hdds_client::security::{SecuritySettings, Service};
use ozone_config::Configuration;
use ozone_daemon::location::Location;
use ozone_daemon::{directories, properties};
use tokio::time::Instant;

use crate::authorization::RULES;
use crate::settings::ScmSettings;
use crate::storage::{self, CLUSTER_ID, DB_DIRS, Initialized};

const PROBE_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// How an SCM's directory is to be initialized, as requested at startup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Preparation<'a> {
    /// `--init`, with or without a cluster id.
    Init(Option<&'a str>),
    /// `ENSURE_SCM_INITIALIZED`. No operator has stated that the cluster is new, so the other SCMs must confirm it.
    AutomaticInit,
    /// `--bootstrap`: join the SCMs of an existing cluster.
    Bootstrap,
}

/// The probed status of each other configured SCM.
struct Peers(Vec<(HostPort, ScmStatus)>);

impl Peers {
    fn have_leader(&self) -> bool {
        self.0.iter().any(|(_, status)| matches!(status, ScmStatus::Leader(_)))
    }

    fn have_cluster(&self) -> bool {
        let is_unknown =
            |it: &ScmStatus| matches!(it, ScmStatus::Unreachable | ScmStatus::NotInitialized);
        !self.0.iter().all(|(_, status)| is_unknown(status))
    }

    fn unreachable(&self) -> Vec<String> {
        let silent = self.0.iter().filter(|(_, status)| *status == ScmStatus::Unreachable);
        silent.map(|(scm, _)| scm.to_string()).collect()
    }
}

/// Initializes this SCM's directory. An empty SCM joins running peers, whichever command was given.
/// Returns `None` if `ozone.scm.primordial.node.id` assigns this SCM the other command, since
/// scripts run both on every node.
///
/// # Errors
/// The cluster exists and cannot be joined, or the directory cannot be written.
pub fn prepare<'a>(
    conf: &'a Configuration,
    asked: Preparation<'a>,
) -> BoxFuture<'a, anyhow::Result<Option<Initialized>>> {
    Box::pin(async move {
        let cluster_id = match (asked, storage::begins_service(conf)?) {
            (Preparation::Init(_) | Preparation::AutomaticInit, Some(false)) => return Ok(None),
            (Preparation::Init(cluster_id), _) => cluster_id,
            (Preparation::AutomaticInit, _) => None,
            (Preparation::Bootstrap, Some(true))
                if !is_empty(conf)? || !peers(conf).await?.have_cluster() =>
            {
                return Ok(None);
            }
            (Preparation::Bootstrap, _) => return storage::bootstrap(conf).await.map(Some),
        };
        if is_empty(conf)? {
            let peers = match asked {
                Preparation::AutomaticInit => await_peers(|| peers(conf)).await?,
                _ => peers(conf).await?,
            };
            if peers.have_leader() {
                return storage::bootstrap(conf).await.map(Some);
            }
            if peers.have_cluster() {
                bail!("{WITHOUT_LEADER}");
            }
            reject_existing_cluster(conf, cluster_id)?;
        }
        let initialized = storage::init_with(conf, cluster_id)?;
        if let Some(other) = cluster_id.filter(|id| !is_same_cluster(id, &initialized.cluster_id)) {
            // This is only a warning, because start scripts repeat `--init`, some with a new id
            // each time.
            tracing::warn!(
                "this SCM already belongs to the cluster {}, not to {other}. If that was a mistake, move the directories whose \
                 names begin with `scm` out of its metadata directory, and repeat this command",
                initialized.cluster_id
            );
        }
        Ok(Some(initialized))
    })
}

/// Fails if this SCM, which a repair has made the only member of its service, would lead beside another one.
pub(crate) async fn reject_rival(conf: &Configuration) -> anyhow::Result<()> {
    let Peers(peers) = peers(conf).await?;
    match peers.iter().find(|(_, status)| matches!(status, ScmStatus::Leader(_))) {
        Some((leader, _)) => bail!(
            "a repair has made this SCM the only member of its service, but the SCM at {leader} leads it. Stop that one, or join it \
             with `ozone repair restore --scm`"
        ),
        None => Ok(()),
    }
}

const WITHOUT_LEADER: &str = "another SCM of this service is running without a leader, so no new cluster is created. Bring a \
                              majority back, or run `ozone repair restore --scm` on the survivor (docs/recover/recovery.md)";

fn is_empty(conf: &Configuration) -> anyhow::Result<bool> {
    Ok(storage::read(conf, &directories::metadata_directory(conf, DB_DIRS)?)?.is_none())
}

/// Probes until the peers have a leader, or have confirmed that there is no cluster.
async fn await_peers<F>(probe: impl Fn() -> F) -> anyhow::Result<Peers>
where
    F: Future<Output = anyhow::Result<Peers>>,
{
    let mut logged = None::<Instant>;
    loop {
        let peers = probe().await?;
        let unreachable = peers.unreachable();
        // An unreachable peer may be the survivor of an existing cluster.
        let is_new = !peers.have_cluster() && unreachable.is_empty();
        if is_new || peers.have_leader() {
            return Ok(peers);
        }
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            logged = Some(Instant::now());
            if peers.have_cluster() {
                tracing::warn!("waiting: {WITHOUT_LEADER}");
            } else {
                tracing::warn!(
                    "waiting for the SCMs at {}, which may have the cluster's data. Start them; if the cluster is new, \
                     `ozone scm --init` creates it without them",
                    unreachable.join(", ")
                );
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn peers(conf: &Configuration) -> anyhow::Result<Peers> {
    if !conf.is_set("ozone.scm.service.ids") {
        return Ok(Peers(Vec::new()));
    }
    let settings = ScmSettings::read(conf)?;
    let others = settings.members.iter().filter(|it| it.node.node != settings.own.node.node);
    let others: Vec<HostPort> =
        others.map(|it| it.node.require(ScmPort::BlockClient)).collect::<Result<_, _>>()?;
    if others.is_empty() {
        return Ok(Peers(Vec::new()));
    }
    let conf = &SecuritySettings::logged_in(conf, Service::Scm, &settings.host)?;
    let user = storage::process_user();
    let client = ScmBlockClient::of_nodes(others, ScmClientSettings::default(), conf, &user)?;
    Ok(Peers(client.probe().await))
}

/// Holds the block port of an SCM that waits to be initialized, so that its peers can distinguish it from one that is down.
pub struct Uninitialized(Option<RpcServer>);

impl Uninitialized {
    /// Listens on the block port if this SCM has peers and an empty directory. If that fails, the
    /// peers see it as unreachable.
    pub async fn announce(conf: &Configuration) -> Self {
        Self(Box::pin(Self::listen(conf)).await.unwrap_or_else(|error| {
            tracing::warn!("failed to announce that this SCM is not initialized: {error:#}");
            None
        }))
    }

    async fn listen(conf: &Configuration) -> anyhow::Result<Option<RpcServer>> {
        if !conf.is_set("ozone.scm.service.ids") || !is_empty(conf)? {
            return Ok(None);
        }
        let settings = ScmSettings::read(conf)?;
        let conf = &SecuritySettings::logged_in(conf, Service::Scm, &settings.host)?;
        let security =
            SecuritySettings::server_security(conf, Service::Scm, &settings.host, &RULES, None)?;
        let limits = ServerSettings { security, ..ServerSettings::read(conf)? };
        let protocol: Arc<dyn Protocol> = Arc::new(NotInitialized);
        let server =
            crate::parts::listen(settings.block, limits, vec![(block::PROTOCOL, protocol)]);
        Ok(Some(server.await?))
    }

    /// Stops listening, so that the initialized SCM can bind the block port.
    pub async fn close(self) {
        if let Some(server) = self.0 {
            server.shutdown().await;
        }
    }
}

struct NotInitialized;

#[async_trait]
impl Protocol for NotInitialized {
    fn methods(&self) -> &'static [&'static str] {
        &[block::METHOD]
    }

    async fn call(&self, _: CallContext, _: &str, _: Bytes) -> Result<Bytes, RpcError> {
        Err(RpcError::new(NOT_INITIALIZED, "this SCM is not initialized; it waits for its peers"))
    }
}

fn is_same_cluster(one: &str, other: &str) -> bool {
    let bare = |id: &str| id.trim_start_matches("CID-").to_ascii_lowercase();
    bare(one) == bare(other)
}

/// Fails if an Ozone Manager or a datanode volume on this host belongs to another cluster than the `given` one: SCM's disk may be
/// lost or not mounted, or the id mistyped.
fn reject_existing_cluster(conf: &Configuration, given: Option<&str>) -> anyhow::Result<()> {
    for (version, cluster) in local_clusters(conf)? {
        if !given.is_some_and(|given| is_same_cluster(given, &cluster)) {
            bail!(
                "{} belongs to the cluster {cluster}, so no new cluster is created. Mount SCM's metadata disk, start the other SCMs and retry, or run `ozone repair restore --clusterid {cluster}`",
                version.display()
            );
        }
    }
    Ok(())
}

/// The `VERSION` files of the Ozone Manager, and then of the datanode's volumes, on this host, with their cluster ids.
pub(crate) fn local_clusters(conf: &Configuration) -> anyhow::Result<Vec<(PathBuf, String)>> {
    const OM_VERSION: &str = "om/current/VERSION";
    let places = [
        (DB_DIRS, OM_VERSION),
        ("ozone.metadata.dirs", OM_VERSION),
        ("ozone.om.db.dirs", OM_VERSION),
        ("hdds.datanode.dir", "hdds/VERSION"),
    ];
    let mut found = Vec::new();
    for (key, file) in places {
        for location in conf.list(key)?.iter().filter_map(|entry| Location::parse(entry)) {
            let version = location.path.join(file);
            // Another daemon may run as another user, or have a failed disk.
            let pairs = properties::read_torn(&version).unwrap_or_else(|error| {
                tracing::warn!(path = %version.display(), %error, "failed to check for an existing cluster");
                None
            });
            found.extend(pairs.unwrap_or_default().remove(CLUSTER_ID).map(|id| (version, id)));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn init_creates_no_cluster_beside_the_data_of_a_local_om_or_datanode() {
        const CLUSTER: &str = "CID-11111111-2222-3333-4444-555555555555";
        for file in ["meta/om/current/VERSION", "om/om/current/VERSION", "d2/hdds/VERSION"] {
            let home = tempfile::tempdir().unwrap();
            let (mut conf, root) = (Configuration::default(), home.path().display());
            conf.set("ozone.metadata.dirs", format!("{root}/meta"));
            conf.set(DB_DIRS, format!("{root}/scm"));
            conf.set("ozone.om.db.dirs", format!("{root}/om"));
            conf.set("hdds.datanode.dir", format!("{root}/d1,[SSD]file://{root}/d2"));
            reject_existing_cluster(&conf, None).unwrap();

            let pairs = [(CLUSTER_ID.to_owned(), CLUSTER.to_owned())].into();
            properties::write(&home.path().join(file), &pairs).unwrap();
            for given in [None, Some("CID-11111111-2222-3333-4444-555555555556")] {
                let error = prepare(&conf, Preparation::Init(given))
                    .await
                    .map(drop)
                    .unwrap_err()
                    .to_string();
                assert!(error.contains(file) && error.contains(CLUSTER), "{error}");
            }
            assert!(prepare(&conf, Preparation::Init(Some(CLUSTER))).await.unwrap().is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_automatic_init_waits_until_its_peers_lead_or_confirm_that_they_are_empty() {
        use ScmStatus::{Leader, NotInitialized, Unreachable, WithoutLeader};
        for (statuses, expected) in [
            (vec![], Some(Duration::ZERO)),
            (vec![NotInitialized, NotInitialized], Some(Duration::ZERO)),
            (vec![Unreachable, Leader("CID-1".to_owned())], Some(Duration::ZERO)),
            (vec![NotInitialized, Unreachable], None),
            (vec![Unreachable], None),
            (vec![Unreachable, Unreachable], None),
            (vec![NotInitialized, WithoutLeader], None),
            (vec![NotInitialized, Unreachable, Unreachable], None),
        ] {
            let scm = HostPort { host: "scm".to_owned(), port: 1 };
            let peers = || Peers(statuses.iter().map(|it| (scm.clone(), it.clone())).collect());
            let probe = || std::future::ready(Ok(peers()));
            let began = Instant::now();
            let decided = tokio::time::timeout(10 * LOG_INTERVAL, await_peers(probe)).await;
            assert_eq!(decided.ok().map(|_| began.elapsed()), expected, "{statuses:?}");
        }
    }
}
