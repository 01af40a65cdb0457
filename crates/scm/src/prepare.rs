//! `ozone scm --init` and `--bootstrap`: an empty directory never begins a new cluster beside an existing one.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use futures_util::future::{BoxFuture, join_all};
use hdds_client::addresses::ScmPort;
use hdds_client::scm::{ScmBlockClient, ScmClientSettings, ScmError};
use hdds_client::security::{SecuritySettings, Service};
use ozone_config::Configuration;
use ozone_daemon::{directories, properties};

use crate::rpc::class;
use crate::settings::ScmSettings;
use crate::storage::{self, CLUSTER_ID, DB_DIRS, Initialized};

const PEER_TIMEOUT: Duration = Duration::from_secs(3);

/// What the command line asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Preparation<'a> {
    /// `--init`, with or without a cluster id.
    Init(Option<&'a str>),
    /// `--bootstrap`.
    Bootstrap,
}

/// What the other SCMs of the configuration do.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Peers {
    Unreachable,
    WithoutLeader,
    Serving,
}

/// Prepares the directory of this SCM. An empty one joins the others where they serve, whichever command asks. `None` if
/// `ozone.scm.primordial.node.id` gives this SCM the other command: scripts run both on every node.
///
/// # Errors
/// The cluster exists and cannot be joined, or the directory cannot be written.
pub fn prepare<'a>(
    conf: &'a Configuration,
    asked: Preparation<'a>,
) -> BoxFuture<'a, anyhow::Result<Option<Initialized>>> {
    Box::pin(async move {
        let is_primordial = storage::begins_service(conf)?;
        let is_empty = async || {
            anyhow::Ok(
                storage::read(conf, &directories::metadata_directory(conf, DB_DIRS)?)?.is_none(),
            )
        };
        let cluster_id = match (asked, is_primordial) {
            (Preparation::Init(_), Some(false)) => return Ok(None),
            (Preparation::Init(cluster_id), _) => cluster_id,
            (Preparation::Bootstrap, Some(true))
                if !is_empty().await? || peers(conf).await? == Peers::Unreachable =>
            {
                return Ok(None);
            }
            (Preparation::Bootstrap, _) => return storage::bootstrap(conf).await.map(Some),
        };
        if is_empty().await? {
            match peers(conf).await? {
                Peers::Serving => return storage::bootstrap(conf).await.map(Some),
                Peers::WithoutLeader => bail!(
                    "another SCM of this service is running without a leader, so no new cluster is created. Bring a majority \
                     back, or run `ozone repair recover --scm` on the survivor (docs/recovery.md)"
                ),
                Peers::Unreachable if cluster_id.is_none() => reject_existing_cluster(conf)?,
                Peers::Unreachable => {}
            }
        }
        storage::init_with(conf, cluster_id).map(Some)
    })
}

async fn peers(conf: &Configuration) -> anyhow::Result<Peers> {
    if !conf.is_set("ozone.scm.service.ids") {
        return Ok(Peers::Unreachable);
    }
    let settings = ScmSettings::read(conf)?;
    let mut clients = Vec::new();
    for other in settings.members.iter().filter(|it| it.node.node != settings.own.node.node) {
        let conf = &SecuritySettings::logged_in(conf, Service::Scm, &settings.host)?;
        let once = ScmClientSettings {
            retry_timeout: Duration::ZERO,
            retries_min: 0,
            ..Default::default()
        };
        let address = vec![other.node.require(ScmPort::BlockClient)?];
        clients.push(ScmBlockClient::of_nodes(address, once, conf, &storage::process_user())?);
    }
    let asked = clients.iter().map(async |client| {
        match tokio::time::timeout(PEER_TIMEOUT, client.get_scm_info()).await {
            Ok(Ok(_)) => Peers::Serving,
            Ok(Err(ScmError::Unavailable { last, .. })) if !last.contains(class::NOT_LEADER) => {
                Peers::Unreachable
            }
            Ok(Err(_)) => Peers::WithoutLeader,
            Err(_) => Peers::Unreachable,
        }
    });
    Ok(join_all(asked).await.into_iter().max().unwrap_or(Peers::Unreachable))
}

/// An Ozone Manager that shares the metadata directory knows the cluster.
fn reject_existing_cluster(conf: &Configuration) -> anyhow::Result<()> {
    let version: PathBuf =
        directories::metadata_directory(conf, DB_DIRS)?.join("om/current/VERSION");
    let pairs = properties::read_torn(&version)?.unwrap_or_default();
    let Some(cluster) = pairs.get(CLUSTER_ID) else { return Ok(()) };
    bail!(
        "{} belongs to the cluster {cluster}, so no new cluster is created. Start the other SCMs and retry, or run `ozone repair restore DIR --scm`. To start with an empty scm.db anyway, add --clusterid {cluster}",
        version.display()
    )
}
