//! The start of an Ozone Manager that has neither a database nor a log.
//!
//! Two such members would be a majority, and serve an empty namespace. So where the service has existed before, an empty
//! member neither votes nor campaigns until a leader has brought it up to date.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::future::{BoxFuture, join_all};
use hdds_client::scm::location::ContainerFilter;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_client::security::{SecuritySettings, Service};
use hdds_types::ContainerId;
use ozone_config::Configuration;
use ozone_daemon::recovery::Repair;
use ozone_http::PageClient;
use ozone_http::health::Readiness;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::change::{Bootstrapper, Membership};
use crate::server::Start;
use crate::settings::Settings;
use crate::storage::group_id;
use crate::{database, identity, init, users};

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The time within which a leader contacts this OM if it is already in the Raft configuration.
const LEADER_WAIT: Duration = Duration::from_secs(3);
const CONTAINERS_PER_PAGE: u32 = 1_000;
const ADVICE: &str = "Bring a majority of the Ozone Managers back; or stop them all, and run `ozone repair restore --om` on one, \
                      if possible one that has its disk (docs/recover/recovery.md)";

/// Chooses the start mode of an OM without `--bootstrap`. Unless `may_be_empty`, an empty OM first
/// asks its peers and SCM whether the service has data.
///
/// # Errors
/// The OM is empty and the only member of a service that has data, or the query to SCM fails.
pub fn choose_start(
    conf: &Configuration,
    may_be_empty: bool,
) -> BoxFuture<'_, anyhow::Result<Start>> {
    Box::pin(async move {
        let settings = Settings::read(conf)?;
        if !init::version_path(&settings.directory).exists() || has_state(&settings)? {
            return Ok(Start::Member);
        }
        if may_be_empty {
            // An earlier start may have created the group without members.
            let group = settings.ratis_directory.join(group_id(&settings.service).to_string());
            Repair::new(false, &mut |line| tracing::info!("{line}")).set_aside(&group)?;
            return Ok(Start::Member);
        }
        let Some(evidence) = evidence_of_service(conf, &settings).await? else {
            return Ok(Start::Member);
        };
        if settings.members.len() == 1 {
            bail!(
                "{} has no namespace, but {evidence}. Mount its disk, or run `ozone repair restore --om`. To start \
                 with an empty namespace, in which the existing blocks are unreferenced, run `ozone om --empty` once",
                settings.directory.display()
            );
        }
        tracing::info!(
            "this Ozone Manager is empty and {evidence}; it waits for the leader's state"
        );
        Ok(Start::Replacement)
    })
}

fn has_state(settings: &Settings) -> anyhow::Result<bool> {
    for service in [&*settings.service, identity::SERVICE_DEFAULT] {
        if multiraft::has_log(&settings.ratis_directory, group_id(service))? {
            return Ok(true);
        }
    }
    database::recover(&settings.directory)?;
    Ok(database::applied(&settings.directory)?.is_some())
}

/// Another configured member whose readiness is as wanted.
pub(super) async fn find_other<'a>(
    settings: &'a Settings,
    pages: &PageClient,
    is_wanted: fn(Readiness) -> bool,
) -> Option<&'a str> {
    let others = settings.members.iter().filter(|member| member.node != settings.node);
    let asking = others.map(|member| async move {
        let readiness =
            Readiness::fetch(pages, &member.pages(pages).to_string(), PEER_TIMEOUT).await;
        is_wanted(readiness?).then_some(&*member.node)
    });
    join_all(asking).await.into_iter().flatten().next()
}

async fn evidence_of_service(
    conf: &Configuration,
    settings: &Settings,
) -> anyhow::Result<Option<String>> {
    let pages = PageClient::read(conf, None)?;
    if let Some(other) = find_other(settings, &pages, |it| it.applied_index.is_some()).await {
        return Ok(Some(format!("{other} has the service's state")));
    }
    let conf = SecuritySettings::logged_in(conf, Service::OzoneManager, &settings.rpc.host)?;
    let scm = ScmClient::from_conf(&conf, &users::process_user())?;
    if !init::is_torn(settings)?
        && let Some(version) = init::read_version(settings)?
    {
        scm.expect_cluster(&version.cluster_id);
    }
    let found = has_containers(&scm, &settings.service).await.context(
        "failed to ask SCM whether the cluster has data. If the cluster is new, run `ozone om --empty` once",
    )?;
    Ok(found.then(|| "SCM has containers of this service".to_owned()))
}

pub(crate) async fn has_containers(scm: &ScmClient, service: &str) -> Result<bool, ScmError> {
    // The service may have run without an id. Older versions of Java Ozone then name the Ozone Manager's UUID.
    let is_own = |owner: &str| {
        let owner = hdds_types::archive::service_of(owner).unwrap_or(owner);
        [service, identity::SERVICE_DEFAULT, hdds_types::container::UNKNOWN_OWNER].contains(&owner)
            || Uuid::try_parse(owner).is_ok()
    };
    let (mut start, all) = (0, ContainerFilter::default());
    loop {
        let (page, _) = scm.list_containers(ContainerId(start), CONTAINERS_PER_PAGE, &all).await?;
        if page.iter().any(|container| is_own(&container.owner)) {
            return Ok(true);
        }
        match page.last().map(|last| last.container_id.cast_unsigned()) {
            Some(last) if last >= start => start = last + 1,
            _ => return Ok(false),
        }
    }
}

/// Asks to be added, unless a leader has this member in its configuration anyway.
pub(crate) async fn rejoin(membership: Arc<Membership>, stop: CancellationToken) {
    let Membership { settings, conf, raft, pages, .. } = &*membership;
    let is_member = || {
        raft.peer_ids().contains(&settings.node)
            && raft.server.info(raft.group).is_some_and(|it| it.readiness(&settings.node).is_ok())
    };
    let rejoining = async {
        loop {
            tokio::time::sleep(LEADER_WAIT).await;
            if is_member() {
                return;
            }
            match async { Bootstrapper::of(conf, settings)?.join(pages).await }.await {
                Ok(()) => return,
                Err(_) if is_member() => return,
                Err(error) => tracing::error!("failed to join the service: {error:#}. {ADVICE}"),
            }
        }
    };
    stop.run_until_cancelled(rejoining).await;
}
