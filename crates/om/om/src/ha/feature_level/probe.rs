//! The pages at which members report the feature level that they can apply, and their client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::future::join_all;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use om_core::FeatureLevel;
use ozone_daemon::tasks;
use ozone_http::axum::routing::get;
use ozone_http::health::Readiness;
use ozone_http::{Callers, PageClient, Pages};

use super::migration::{self, Levels};
use super::rule::Report;
use crate::ha::change::Membership;
use crate::ha::members;
use crate::raft_handle::RaftHandle;

const PATH: &str = "/featureLevel";
/// The page that lists a level that each other member is known to apply. Members without the row read it.
const REPORTS_PATH: &str = "/featureLevel/reports";
/// The response header with the highest level of the member's release, whatever it reports. Releases up to
/// [`FeatureLevel::OBJECT_MODEL`] lack it.
const RELEASE_LEVEL: &str = "x-ozonide-release-level";
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 64;
const REPORTS_BYTES_MAX: usize = 64 << 10;

/// Returns the HTTP routes with this OM's feature level, and with those of the others.
pub(crate) fn routes(raft: Arc<RaftHandle>) -> Pages {
    let levels = raft.levels.clone();
    let page = move || {
        let header = [(RELEASE_LEVEL, FeatureLevel::CURRENT.to_string())];
        std::future::ready((header, levels.accepted().to_string()))
    };
    let reports = move || {
        let known: Levels = match raft.levels.row() {
            Some(row) => raft.other_members().into_iter().map(|node| (node, row.level)).collect(),
            None => raft.levels.estimate.read().reported.clone(),
        };
        let json: serde_json::Value =
            known.into_iter().map(|(node, level)| (node, level.number())).collect();
        std::future::ready(([(CONTENT_TYPE, "application/json")], json.to_string()))
    };
    Pages::one(PATH, Callers::Users, get(page)).merge(Pages::one(
        REPORTS_PATH,
        Callers::Users,
        get(reports),
    ))
}

/// The reports of the `nodes` that respond. A node that rejects the request and may run Java Ozone has `None`.
pub(super) async fn reports(
    membership: &Membership,
    nodes: &BTreeSet<String>,
) -> BTreeMap<String, Option<Report>> {
    reports_within(membership, nodes, RESPONSE_TIMEOUT).await
}

/// As [`reports`], but only of the nodes that respond within `timeout`.
pub(super) async fn reports_within(
    membership: &Membership,
    nodes: &BTreeSet<String>,
    timeout: Duration,
) -> BTreeMap<String, Option<Report>> {
    ask_all(membership, nodes, timeout, ask).await
}

/// Checks that an OM responds at the RPC port of `node`, and does not state a level above `release` there.
pub(super) async fn confirm(
    membership: &Membership,
    node: &str,
    release: FeatureLevel,
) -> anyhow::Result<()> {
    let stated = tokio::time::timeout(RESPONSE_TIMEOUT, membership.stated_level(node)).await;
    match stated.context("the request to its RPC port timed out")?? {
        Some(level) if level > release => {
            bail!("its RPC port reports {level}; check ozone.om.http-address")
        }
        _ => Ok(()),
    }
}

/// What the `nodes` that respond know of the other members.
pub(super) async fn recorded(
    membership: &Membership,
    nodes: &BTreeSet<String>,
) -> BTreeMap<String, Levels> {
    ask_all(membership, nodes, RESPONSE_TIMEOUT, ask_for_reports).await
}

async fn ask_all<T, F: Future<Output = Option<T>>>(
    membership: &Membership,
    nodes: &BTreeSet<String>,
    timeout: Duration,
    ask: fn(PageClient, String) -> F,
) -> BTreeMap<String, T> {
    let settings = &*membership.settings;
    let mut known = settings.members.clone();
    if nodes.iter().any(|node| known.iter().all(|member| member.node != *node)) {
        // A member that joined after the start has its address in the site file only.
        let (conf, name) = (membership.conf.clone(), settings.service.clone());
        let reloaded = move || members(&conf.reloaded().ok()?, &name).ok();
        known.extend(tasks::spawn_blocking(reloaded).await.ok().flatten().unwrap_or_default());
    }
    let asked = nodes.iter().filter_map(|node| known.iter().find(|member| member.node == *node));
    let reports = join_all(asked.map(|member| async {
        let address = member.pages(&membership.pages).to_string();
        let report = tokio::time::timeout(timeout, ask(membership.pages.clone(), address)).await;
        Some((member.node.clone(), report.ok()??))
    }))
    .await;
    reports.into_iter().flatten().collect()
}

async fn ask_for_reports(pages: PageClient, address: String) -> Option<Levels> {
    migration::decode(&pages.get(&address, REPORTS_PATH, REPORTS_BYTES_MAX).await.ok()?)
}

async fn ask(pages: PageClient, address: String) -> Option<Option<Report>> {
    let response = pages.send(&address, PATH, Request::default()).await.ok()?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND => return Some(Some(Report::JAVA)),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            // Ozonide also rejects requests, during a key rotation or with an outdated keytab. Its readiness probe, which needs no
            // authentication, tells it from Java Ozone.
            let is_ozonide = Readiness::fetch(&pages, &address, RESPONSE_TIMEOUT).await.is_some();
            return (!is_ozonide).then_some(None);
        }
        // Any other status may come from a proxy that responds in place of a dead member.
        _ => return None,
    }
    let level = |text: &[u8]| {
        String::from_utf8_lossy(text).trim().parse().ok().map(FeatureLevel::from_number)
    };
    let release = response.headers().get(RELEASE_LEVEL).and_then(|value| level(value.as_bytes()));
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.ok()?;
    let accepted = level(&body.to_bytes()).unwrap_or(FeatureLevel::BASE);
    Some(Some(Report { accepted, release: release.unwrap_or(accepted) }))
}
