//! `ozone scm --init` and `--bootstrap`: an empty directory never begins a new cluster beside an existing one.

use std::time::Duration;

use anyhow::bail;
use futures_util::future::{BoxFuture, join_all};
use hdds_client::addresses::ScmPort;
use hdds_client::scm::{ScmBlockClient, ScmClientSettings, ScmError};
use hdds_client::security::{SecuritySettings, Service};
use ozone_config::Configuration;
use ozone_daemon::location::Location;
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

/// Fails if an Ozone Manager or a datanode volume on this host belongs to a cluster: SCM's disk may be lost, or not mounted.
fn reject_existing_cluster(conf: &Configuration) -> anyhow::Result<()> {
    const OM_VERSION: &str = "om/current/VERSION";
    let places = [
        (DB_DIRS, OM_VERSION),
        ("ozone.metadata.dirs", OM_VERSION),
        ("ozone.om.db.dirs", OM_VERSION),
        ("hdds.datanode.dir", "hdds/VERSION"),
    ];
    for (key, file) in places {
        for location in conf.list(key)?.iter().filter_map(|entry| Location::parse(entry)) {
            let version = location.path.join(file);
            // Another daemon may run as another user, or have a failed disk.
            let pairs = properties::read_torn(&version).unwrap_or_else(|error| {
                tracing::warn!(path = %version.display(), %error, "failed to check for an existing cluster");
                None
            });
            if let Some(cluster) = pairs.unwrap_or_default().get(CLUSTER_ID) {
                bail!(
                    "{} belongs to the cluster {cluster}, so no new cluster is created. Mount SCM's metadata disk, start the other SCMs and retry, or run `ozone repair restore DIR --scm`. To start with an empty scm.db anyway, add --clusterid {cluster}",
                    version.display()
                );
            }
        }
    }
    Ok(())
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
            reject_existing_cluster(&conf).unwrap();

            let pairs = [(CLUSTER_ID.to_owned(), CLUSTER.to_owned())].into();
            properties::write(&home.path().join(file), &pairs).unwrap();
            let error =
                prepare(&conf, Preparation::Init(None)).await.map(drop).unwrap_err().to_string();
            assert!(error.contains(file) && error.contains(CLUSTER), "{error}");
            assert!(prepare(&conf, Preparation::Init(Some(CLUSTER))).await.unwrap().is_some());
        }
    }
}
