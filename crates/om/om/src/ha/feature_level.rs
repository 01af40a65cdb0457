//! Finds the feature level of the Raft group: the lowest that any member reports at `/featureLevel`.
//!
//! A member that is down counts with its last report, which is kept on disk: neither its failure nor a restart of the
//! leader lowers the level. An OM that has no report of it, such as a new one, takes the others'. A member that has never
//! reported to any, or has no such page, counts as [`FeatureLevel::BASE`].
//! An OM that has seen a member of an older release reports that member's level too, until the upgrade is finalized.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::join_all;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use om_core::{Agreed, FeatureLevel};
use ozone_daemon::durable;
use ozone_daemon::tasks;
use ozone_http::PageClient;
use ozone_http::axum::{Router, routing::get};
use ozone_http::health::Readiness;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::sync::watch::Sender;
use tokio_util::sync::CancellationToken;

use super::change::Membership;
use super::members;
use crate::settings::Settings;
use crate::upgrade::Upgrade;

const PATH: &str = "/featureLevel";
/// The page with the last reports of the other members, in the format of [`FILE`].
const REPORTS_PATH: &str = "/featureLevel/reports";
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
const REPORTS_BYTES_MAX: usize = 64 << 10;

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
    /// The member may run Java Ozone: it rejects the request and has no health probes, or it has not responded since it joined.
    /// The level is lowered only while that lasts.
    Unknown,
    Level(u32),
}

impl Report {
    fn from_number(number: u32) -> Self {
        match number {
            0 => Self::OlderRelease,
            u32::MAX => Self::Unknown,
            level => Self::Level(level),
        }
    }

    fn level(self) -> Option<u32> {
        match self {
            Self::Level(level) => Some(level),
            Self::OlderRelease | Self::Unknown => None,
        }
    }

    /// Returns the number that represents the report in [`FILE`].
    fn number(self) -> u32 {
        match self {
            Self::OlderRelease => 0,
            Self::Unknown => u32::MAX,
            Self::Level(level) => level,
        }
    }
}

/// The last report of each member, by node id.
type Reports = BTreeMap<String, Report>;

fn encode(reports: &Reports) -> Vec<u8> {
    let numbers: serde_json::Map<_, _> =
        reports.iter().map(|(node, it)| (node.clone(), it.number().into())).collect();
    serde_json::Value::from(numbers).to_string().into_bytes()
}

fn decode(json: &[u8]) -> Option<Reports> {
    let numbers: BTreeMap<String, u32> = serde_json::from_slice(json).ok()?;
    Some(numbers.into_iter().map(|(node, number)| (node, Report::from_number(number))).collect())
}

struct Members {
    /// The feature level that this OM reports.
    own: FeatureLevel,
    /// Node ids of the other members.
    others: BTreeSet<String>,
    /// Nodes that are being added to the group.
    joining: Vec<String>,
    reports: Reports,
    /// The members that have responded as an older release when they were last asked.
    older: BTreeSet<String>,
}

impl Members {
    fn level_of(&self, node: &str) -> FeatureLevel {
        FeatureLevel::from_number(self.reported_level(node).unwrap_or(0))
    }

    fn reported_level(&self, node: &str) -> Option<u32> {
        self.reports.get(node)?.level()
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

    fn without_report(&self) -> impl Iterator<Item = &String> {
        self.others.iter().filter(|node| !self.reports.contains_key(*node))
    }

    /// Fills the gaps in this OM's reports with the lowest levels that other members have recorded.
    fn adopt(&mut self, recorded: &[Reports]) {
        for node in self.without_report().cloned().collect::<Vec<_>>() {
            let levels = recorded.iter().filter_map(|it| it.get(&node)).map(|it| it.level());
            if let Some(Some(level)) = levels.min() {
                self.reports.insert(node, Report::Level(level));
            }
        }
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
        let members = Members {
            own: upgrade.finalization.hold.level(),
            others,
            joining: Vec::new(),
            reports: std::fs::read(&file).ok().and_then(|json| decode(&json)).unwrap_or_default(),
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
        let wait = async || {
            let mut polls = self.polls.subscribe();
            // The next poll may have begun too early.
            let enough = *polls.borrow() + 2;
            let polled = polls.wait_for(|count| *count >= enough || self.have_all_reported());
            let _ = tokio::time::timeout(2 * (POLL_INTERVAL + RESPONSE_TIMEOUT), polled).await;
        };
        self.first_use.get_or_init(wait).await;
    }

    fn have_all_reported(&self) -> bool {
        self.members.lock().without_report().next().is_none()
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
            tasks::spawn_blocking(move || upgrade.finalization.hold.hold(level)).await??;
        }
        Ok(())
    }

    async fn save(&self, reports: &Reports) -> anyhow::Result<()> {
        let (file, text) = (self.file.clone(), encode(reports));
        Ok(tasks::spawn_blocking(move || durable::replace(&file, &text)).await??)
    }
}

/// Returns the HTTP routes with this OM's feature level, and with the reports of the others.
pub(crate) fn routes(levels: Arc<FeatureLevels>) -> Router {
    let upgrade = levels.upgrade.clone();
    let reports = move || {
        let json = encode(&levels.members.lock().reports);
        std::future::ready(([(CONTENT_TYPE, "application/json")], json))
    };
    let page = move || {
        let header = [(RELEASE_LEVEL, FeatureLevel::CURRENT.to_string())];
        std::future::ready((header, upgrade.finalization.hold.level().to_string()))
    };
    Router::new().route(PATH, get(page)).route(REPORTS_PATH, get(reports))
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
///
/// Returns `None` if it would lower the level below what modes and directory quotas need: as a leader it would ignore them.
pub(crate) async fn joining<'a>(membership: &'a Membership, node: &str) -> Option<Joining<'a>> {
    let (levels, mut reports) =
        (&*membership.raft.levels, ask_all(membership, [node.to_owned()].into(), ask).await);
    let (report, is_older) = reports.pop().map_or((Report::Unknown, false), |(_, it)| it);
    if report.level() < Some(FeatureLevel::INTEGRITY.number())
        && levels.agreed().level >= FeatureLevel::INTEGRITY
        && membership.tables.current.get().has_inode_settings()
    {
        return None;
    }
    levels.update(|members| {
        members.record(node.to_owned(), report, is_older);
        members.joining.push(node.to_owned());
    });
    Some(Joining(levels, node.to_owned()))
}

async fn poll(membership: &Membership) {
    let (levels, mut nodes) = (&membership.raft.levels, membership.raft.other_members());
    nodes.extend(levels.members.lock().joining.clone());
    let reports = ask_all(membership, nodes, ask).await;
    let responding = reports.iter().map(|(node, _)| node.clone()).collect();
    levels.update(|members| {
        members.others = membership.raft.other_members();
        for (node, (report, is_older)) in reports {
            members.record(node, report, is_older);
        }
    });
    if !levels.have_all_reported() {
        let recorded = ask_all(membership, responding, ask_for_reports).await;
        let recorded: Vec<Reports> = recorded.into_iter().map(|(_, reports)| reports).collect();
        levels.update(|members| members.adopt(&recorded));
    }
}

/// The results of `ask` for the nodes that respond.
async fn ask_all<T, F: Future<Output = Option<T>>>(
    membership: &Membership,
    nodes: BTreeSet<String>,
    ask: fn(PageClient, String) -> F,
) -> Vec<(String, T)> {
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
        let report =
            tokio::time::timeout(RESPONSE_TIMEOUT, ask(membership.pages.clone(), address)).await;
        Some((member.node.clone(), report.ok()??))
    }))
    .await;
    reports.into_iter().flatten().collect()
}

async fn ask_for_reports(pages: PageClient, address: String) -> Option<Reports> {
    decode(&pages.get(&address, REPORTS_PATH, REPORTS_BYTES_MAX).await.ok()?)
}

/// The member's report, and whether it runs an older release; `None` if its last report still counts.
async fn ask(pages: PageClient, address: String) -> Option<(Report, bool)> {
    let response = pages.send(&address, PATH, Request::default()).await.ok()?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND => return Some((Report::OlderRelease, true)),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            // Ozonide rejects a request during a key rotation, or with an outdated keytab. Its probes need no authentication.
            let is_ozonide = Readiness::fetch(&pages, &address, RESPONSE_TIMEOUT).await.is_some();
            return (!is_ozonide).then_some((Report::Unknown, false));
        }
        // A proxy responds in the place of a dead member.
        _ => return None,
    }
    let number = |text: &[u8]| String::from_utf8_lossy(text).trim().parse::<u32>().ok();
    let release = response.headers().get(RELEASE_LEVEL).and_then(|value| number(value.as_bytes()));
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.ok()?;
    let report = number(&body.to_bytes()).map_or(Report::OlderRelease, Report::from_number);
    Some((report, release < Some(FeatureLevel::CURRENT.number())))
}
