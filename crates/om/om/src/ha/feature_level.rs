//! Finds the feature level of the Raft group: the lowest that any member reports at `/featureLevel`.
//!
//! A member that is down counts with its last report, which is kept on disk: neither its failure nor a restart of the
//! leader lowers the level. A member that has never reported, or has no such page, counts as [`FeatureLevel::BASE`].
//! An OM that has seen a member of an older release reports that member's level too, until the upgrade is finalized.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use om_core::{Agreed, FeatureLevel};
use ozone_daemon::durable;
use ozone_http::PageClient;
use ozone_http::axum::{Router, routing::get};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::sync::watch::Sender;
use tokio_util::sync::CancellationToken;

use super::change::Membership;
use super::members;
use crate::settings::Settings;
use crate::upgrade::Upgrade;

const PATH: &str = "/featureLevel";
/// The response header with the highest level of the member's release, whatever it reports. Releases up to
/// [`FeatureLevel::OBJECT_MODEL`] lack it.
const RELEASE_LEVEL: &str = "x-ozonide-release-level";
/// The last reports as JSON, beside `om.db`.
const FILE: &str = "om.feature-levels";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The grace period after startup before members with a lower feature level are logged.
const WARNING_DELAY: Duration = Duration::from_secs(60);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 64;

/// The levels of the members, and the stamp that follows from them.
pub(crate) struct FeatureLevels {
    node: String,
    file: PathBuf,
    members: Mutex<Members>,
    stamped: ArcSwap<(Agreed, Bytes)>,
    upgrade: Arc<Upgrade>,
    /// The number of completed polls.
    polls: Sender<u64>,
    first_use: OnceCell<()>,
}

/// What a member responded when it was last asked for its level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Report {
    /// The member lacks the `/featureLevel` endpoint, so it runs an older release.
    OlderRelease,
    /// The member rejected the request, as during a key rotation. The level is lowered only while
    /// that lasts.
    Rejected,
    Level(u32),
}

impl Report {
    fn from_number(number: u32) -> Self {
        match number {
            0 => Self::OlderRelease,
            u32::MAX => Self::Rejected,
            level => Self::Level(level),
        }
    }

    /// Returns the number that represents the report in [`FILE`].
    fn number(self) -> u32 {
        match self {
            Self::OlderRelease => 0,
            Self::Rejected => u32::MAX,
            Self::Level(level) => level,
        }
    }
}

struct Members {
    /// The feature level that this OM reports.
    own: FeatureLevel,
    /// Node ids of the other members.
    others: BTreeSet<String>,
    /// Nodes that are being added to the group.
    joining: Vec<String>,
    reports: BTreeMap<String, Report>,
    /// The members that have responded as an older release when they were last asked.
    older: BTreeSet<String>,
}

impl Members {
    fn level_of(&self, node: &str) -> FeatureLevel {
        FeatureLevel::from_number(self.reported_level(node).unwrap_or(0))
    }

    fn reported_level(&self, node: &str) -> Option<u32> {
        match self.reports.get(node)? {
            Report::Level(level) => Some(*level),
            Report::OlderRelease | Report::Rejected => None,
        }
    }

    fn level(&self) -> FeatureLevel {
        let levels = self.others.iter().chain(&self.joining).map(|node| self.level_of(node));
        levels.fold(self.own, Ord::min)
    }

    fn is_older(&self, node: &str) -> bool {
        self.older.contains(node) || self.reports.get(node) == Some(&Report::OlderRelease)
    }

    /// The lowest level of the members that run an older release.
    fn level_of_older_releases(&self) -> Option<FeatureLevel> {
        let older = self.others.iter().filter(|node| self.is_older(node));
        older.map(|node| self.level_of(node)).min()
    }

    fn record(&mut self, node: String, report: Report, is_older: bool) {
        if is_older {
            self.older.insert(node.clone());
        } else {
            self.older.remove(&node);
        }
        self.reports.insert(node, report);
    }

    fn awaits_finalization(&self) -> bool {
        let is_upgraded =
            |node: &String| self.reported_level(node).is_some() && !self.is_older(node);
        self.level() < FeatureLevel::CURRENT
            && self.others.iter().chain(&self.joining).all(is_upgraded)
    }
}

/// Counts a node as a member while it is added to the group.
pub(crate) struct Joining<'a>(&'a FeatureLevels, String);

impl Drop for Joining<'_> {
    fn drop(&mut self) {
        self.0.update(|members| {
            members.joining.retain(|node| *node != self.1);
            // The next poll removes the node if it has not joined.
            members.others.insert(self.1.clone());
        });
    }
}

impl FeatureLevels {
    /// Loads the reports that the `others` gave in the previous run.
    pub fn restore(settings: &Settings, others: BTreeSet<String>, upgrade: Arc<Upgrade>) -> Self {
        let file = settings.directory.join(FILE);
        let stored: Option<BTreeMap<String, u32>> =
            std::fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let members = Members {
            own: upgrade.finalization.hold.level(),
            others,
            joining: Vec::new(),
            reports: stored
                .into_iter()
                .flatten()
                .map(|(node, number)| (node, Report::from_number(number)))
                .collect(),
            older: BTreeSet::new(),
        };
        let agreed = Agreed { level: members.level(), ..settings.rules.agreed };
        Self {
            node: settings.node.clone(),
            file,
            members: Mutex::new(members),
            stamped: ArcSwap::from_pointee((agreed, agreed.stamp())),
            upgrade,
            polls: Sender::new(0),
            first_use: OnceCell::new(),
        }
    }

    /// Whether [`Self::settle`] has completed.
    pub fn is_settled(&self) -> bool {
        self.first_use.initialized()
    }

    /// Waits until each member has reported, or has been asked once more. A new group elects its leader between two polls, and that
    /// leader would serve its first requests at [`FeatureLevel::BASE`].
    pub async fn settle(&self) {
        let have_all_reported = || {
            let members = self.members.lock();
            members.others.iter().all(|node| members.reports.contains_key(node))
        };
        let wait = async || {
            let mut polls = self.polls.subscribe();
            // The next poll may have begun too early.
            let enough = *polls.borrow() + 2;
            let polled = polls.wait_for(|count| *count >= enough || have_all_reported());
            let _ = tokio::time::timeout(2 * (POLL_INTERVAL + RESPONSE_TIMEOUT), polled).await;
        };
        self.first_use.get_or_init(wait).await;
    }

    /// The settings of this OM, at the level of the group.
    pub fn agreed(&self) -> Agreed {
        self.stamped.load().0
    }

    /// Returns the encoded settings and feature level that the leader adds to each log entry.
    pub fn stamp(&self) -> Bytes {
        self.stamped.load().1.clone()
    }

    fn update(&self, change: impl FnOnce(&mut Members)) {
        let mut members = self.members.lock();
        change(&mut members);
        members.others.remove(&self.node);
        let hold = &self.upgrade.finalization.hold;
        members.own = hold.level();
        hold.set_awaits_finalization(members.awaits_finalization());
        let (before, level) = (self.agreed(), members.level());
        if level != before.level {
            tracing::info!(%level, reports = ?members.reports, "OM feature level changed");
            let agreed = Agreed { level, ..before };
            self.stamped.store(Arc::new((agreed, agreed.stamp())));
        }
    }

    fn warn_if_behind(&self) {
        let members = self.members.lock();
        let is_behind = |node: &&String| members.level_of(node) < FeatureLevel::CURRENT;
        let nodes: Vec<&String> = members.others.iter().filter(is_behind).collect();
        if !nodes.is_empty() && !members.awaits_finalization() {
            tracing::warn!(
                level = %members.level(),
                ?nodes,
                "OM feature level is below that of this release: these members are older, or their HTTP port is unreachable"
            );
        }
    }

    async fn hold_beside_older_release(&self) -> anyhow::Result<()> {
        let needed = {
            let members = self.members.lock();
            members.level_of_older_releases().filter(|level| *level < members.own)
        };
        if let Some(level) = needed {
            let upgrade = self.upgrade.clone();
            tokio::task::spawn_blocking(move || upgrade.finalization.hold.hold(level)).await??;
        }
        Ok(())
    }

    async fn save(&self, reports: &BTreeMap<String, Report>) -> anyhow::Result<()> {
        let stored: BTreeMap<_, _> = reports.iter().map(|(node, it)| (node, it.number())).collect();
        let (file, text) = (self.file.clone(), serde_json::to_vec(&stored)?);
        Ok(tokio::task::spawn_blocking(move || durable::replace(&file, &text)).await??)
    }
}

/// Returns the HTTP route that reports this OM's feature level.
pub(crate) fn route(upgrade: Arc<Upgrade>) -> Router {
    let page = move || {
        let header = [(RELEASE_LEVEL, FeatureLevel::CURRENT.to_string())];
        std::future::ready((header, upgrade.finalization.hold.level().to_string()))
    };
    Router::new().route(PATH, get(page))
}

/// Polls the other members until stopped.
pub(crate) async fn watch(membership: Arc<Membership>, stop: CancellationToken) {
    let levels = &membership.raft.levels;
    let mut saved = levels.members.lock().reports.clone();
    let mut warning = Some(Instant::now() + WARNING_DELAY);
    while stop.run_until_cancelled(poll(&membership)).await.is_some() {
        levels.polls.send_modify(|count| *count += 1);
        if let Err(error) = levels.hold_beside_older_release().await {
            tracing::warn!(%error, "failed to record that the upgrade is not finalized");
        }
        if warning.take_if(|due| *due <= Instant::now()).is_some() {
            levels.warn_if_behind();
        }
        let reports = levels.members.lock().reports.clone();
        if reports != saved {
            if let Err(error) = levels.save(&reports).await {
                tracing::warn!(%error, "failed to save the feature levels of the other OMs");
            }
            saved = reports;
        }
        stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await;
    }
}

/// Counts a node with what it reports now, so that the level does not drop while it joins. An earlier node of this id may have
/// run any release.
pub(crate) async fn joining<'a>(membership: &'a Membership, node: &str) -> Joining<'a> {
    let (levels, reports) =
        (&*membership.raft.levels, ask_all(membership, [node.to_owned()].into()).await);
    levels.update(|members| {
        members.reports.remove(node);
        members.older.remove(node);
        members.joining.push(node.to_owned());
        for (node, (report, is_older)) in reports {
            members.record(node, report, is_older);
        }
    });
    Joining(levels, node.to_owned())
}

async fn poll(membership: &Membership) {
    let mut nodes = membership.raft.other_members();
    nodes.extend(membership.raft.levels.members.lock().joining.clone());
    let reports = ask_all(membership, nodes).await;
    membership.raft.levels.update(|members| {
        members.others = membership.raft.other_members();
        for (node, (report, is_older)) in reports {
            members.record(node, report, is_older);
        }
    });
}

/// The results of [`ask`] for the nodes that respond.
async fn ask_all(
    membership: &Membership,
    nodes: BTreeSet<String>,
) -> Vec<(String, (Report, bool))> {
    let settings = &*membership.settings;
    let mut known = settings.members.clone();
    if nodes.iter().any(|node| known.iter().all(|member| member.node != *node)) {
        // A member that joined after the start has its address in the site file only.
        let (conf, name) = (membership.conf.clone(), settings.service.clone());
        let reloaded = move || members(&conf.reloaded().ok()?, &name).ok();
        known
            .extend(tokio::task::spawn_blocking(reloaded).await.ok().flatten().unwrap_or_default());
    }
    let asked = nodes.iter().filter_map(|node| known.iter().find(|member| member.node == *node));
    let reports = join_all(asked.map(|member| async {
        let address = member.pages(&membership.pages).to_string();
        let report = tokio::time::timeout(RESPONSE_TIMEOUT, ask(&membership.pages, &address)).await;
        Some((member.node.clone(), report.ok()??))
    }))
    .await;
    reports.into_iter().flatten().collect()
}

/// The member's report, and whether it runs an older release; `None` if it does not respond.
async fn ask(pages: &PageClient, address: &str) -> Option<(Report, bool)> {
    let response = pages.send(address, PATH, Request::default()).await.ok()?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND => return Some((Report::OlderRelease, true)),
        _ => return Some((Report::Rejected, false)),
    }
    let number = |text: &[u8]| String::from_utf8_lossy(text).trim().parse::<u32>().ok();
    let release = response.headers().get(RELEASE_LEVEL).and_then(|value| number(value.as_bytes()));
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.ok()?;
    let report = number(&body.to_bytes()).map_or(Report::OlderRelease, Report::from_number);
    Some((report, release < Some(FeatureLevel::CURRENT.number())))
}
