//! The OM's Ranger plugin: the current engine, the audit, and their health.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::diagnosis::{Finding, Kind};
use ozone_metrics::Records;
use parking_lot::Mutex;
use ranger_policy::{Decision, Engine, Request};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Settings;
use crate::admin::{Admin, Document};
use crate::audit::Audit;
use crate::refresh::Refresher;

/// How long a start waits for the first download, so that it does not serve with outdated cached policies.
const FIRST_POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The poll interval while the plugin has no policies at all.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// How long a stop waits for the audit, whose disk may hang.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of unsupported features that `ozone admin status` lists.
const UNSUPPORTED_SHOWN_MAX: usize = 10;

#[derive(Default, Debug)]
struct Health {
    /// When Ranger Admin last confirmed all documents.
    confirmed: Option<Instant>,
    /// The failures of the last poll.
    failures: Vec<String>,
    failed_polls: u64,
    cache_failure: Option<String>,
    unsupported: Vec<String>,
}

/// The tasks of a [`Plugin`], which end when this value is dropped.
pub struct Running {
    guard: DropGuard,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    /// Waits until the last audit records are written.
    pub async fn stop(self) {
        drop(self.guard);
        let deadline = Instant::now() + STOP_TIMEOUT;
        for task in self.tasks {
            drop(timeout_at(deadline, task).await);
        }
    }
}

/// Ranger, as one OM sees it.
#[derive(Debug)]
pub struct Plugin {
    pub(crate) settings: Settings,
    engine: ArcSwap<Engine>,
    audit: OnceLock<Audit>,
    health: Mutex<Health>,
}

impl Plugin {
    /// Creates a plugin, which has no policies until it is started.
    pub fn new(settings: Settings) -> Self {
        let mut engine = Engine::default();
        (engine.superusers, engine.unaudited) =
            (settings.superusers.clone(), settings.unaudited.clone());
        Self {
            settings,
            engine: ArcSwap::from_pointee(engine),
            audit: OnceLock::new(),
            health: Mutex::default(),
        }
    }

    /// Loads the policies, and begins to poll for changes. `site` configures the daemon's Kerberos login.
    ///
    /// # Errors
    /// The files for TLS cannot be used. An unreachable Ranger Admin is no error.
    pub async fn start(self: &Arc<Self>, site: &Configuration) -> anyhow::Result<Running> {
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let mut refresher = Refresher::new(self.clone(), Admin::new(site, &self.settings)?);
        let (audit, mut running) = Audit::start(site, &self.settings, &stop)?;
        self.audit.get_or_init(|| audit);
        for setting in &self.settings.audit.unsupported {
            tracing::warn!("no Ranger audit records are sent to {setting}");
        }
        refresher.load_cache().await;
        let (polled, first_poll) = oneshot::channel();
        let plugin = self.clone();
        let follow = async move {
            let (mut polls, mut polled) = (interval(plugin.settings.poll_interval), Some(polled));
            polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                polls.tick().await;
                refresher.poll().await;
                drop(polled.take());
                if !plugin.has_policies() {
                    polls.reset_after(RETRY_INTERVAL.min(plugin.settings.poll_interval));
                }
            }
        };
        running.push(tasks::spawn(async move {
            stop.run_until_cancelled(follow).await.unwrap_or_default()
        }));
        let _: Result<Result<(), _>, _> = timeout(FIRST_POLL_TIMEOUT, first_poll).await;
        Ok(Running { guard, tasks: running })
    }

    /// The policies in force.
    pub fn engine(&self) -> Arc<Engine> {
        self.engine.load_full()
    }

    /// Whether policies were downloaded or found in the cache.
    pub fn has_policies(&self) -> bool {
        !self.engine.load().policies.service_name().is_empty()
    }

    /// Whether the plugin has the policies, and also the roles and tags that they depend on.
    pub fn is_complete(&self) -> bool {
        self.has_policies() && self.missing().is_none()
    }

    /// Whether Ranger Admin has confirmed all documents in the last poll, and that poll is not overdue.
    pub fn is_current(&self) -> bool {
        let health = self.health.lock();
        let age_max = self.settings.poll_interval + FIRST_POLL_TIMEOUT;
        health.failures.is_empty() && health.confirmed.is_some_and(|it| it.elapsed() <= age_max)
    }

    /// A document that the policies depend on, and that has never been downloaded.
    fn missing(&self) -> Option<Document> {
        let engine = self.engine.load();
        if engine.roles.version().is_none() && !engine.missing_roles().is_empty() {
            return Some(Document::Roles);
        }
        engine.lacks_tags().then_some(Document::Tags)
    }

    /// Queues the audit record of a decision, without blocking.
    pub fn record(&self, request: &Request<'_>, decision: &Decision<'_>) {
        if let Some(audit) = self.audit.get() {
            audit.record(request, decision, || self.engine.load().policies.service_type_id());
        }
    }

    pub(crate) fn activate(&self, engine: Engine) {
        let unsupported: Vec<String> =
            engine.unsupported().iter().map(ToString::to_string).collect();
        self.engine.store(Arc::new(engine));
        let mut health = self.health.lock();
        if unsupported != health.unsupported {
            for what in unsupported.iter().take(UNSUPPORTED_SHOWN_MAX) {
                tracing::warn!("in Ranger, {what}, which is not supported");
            }
        }
        health.unsupported = unsupported;
    }

    pub(crate) fn note_poll(&self, failures: Vec<String>) {
        let mut health = self.health.lock();
        if failures.is_empty() {
            health.confirmed = Some(Instant::now());
        } else {
            health.failed_polls += 1;
        }
        if failures != health.failures {
            match failures.is_empty() {
                true => tracing::info!("the downloads from Ranger Admin succeed again"),
                false => tracing::warn!("{}; will retry", failures.join("; ")),
            }
        }
        health.failures = failures;
    }

    pub(crate) fn note_cache(&self, failure: Option<String>) {
        let mut health = self.health.lock();
        if let Some(failure) = failure.as_ref().filter(|_| health.cache_failure.is_none()) {
            tracing::warn!("{failure}; will retry");
        }
        health.cache_failure = failure;
    }

    /// What `ozone admin status` should show.
    pub fn findings(&self) -> Vec<Finding> {
        let (health, mut found) = (self.health.lock(), Vec::new());
        let age = health.confirmed.map(|it| it.elapsed()).unwrap_or_default();
        let is_overdue = health.confirmed.is_none()
            || age > 2 * self.settings.poll_interval + FIRST_POLL_TIMEOUT;
        if !health.failures.is_empty() || is_overdue {
            let cause =
                health.failures.first().map_or("Ranger Admin does not respond", String::as_str);
            let finding = match self.missing() {
                Some(document) => Finding::new(Kind::RangerIncomplete, document.to_string()),
                None if self.has_policies() => Finding::new(Kind::RangerOutdated, ""),
                None => Finding::new(Kind::RangerMissing, ""),
            };
            found.push(finding.because(cause).lasting(age));
        }
        found.extend(
            health
                .cache_failure
                .iter()
                .map(|it| Finding::new(Kind::RangerUncached, "").because(it)),
        );
        let shown = health.unsupported.iter().take(UNSUPPORTED_SHOWN_MAX).cloned();
        let more = health.unsupported.len().checked_sub(UNSUPPORTED_SHOWN_MAX + 1);
        let more = more.map(|count| format!("{} more policies or tags have something", count + 1));
        found.extend(shown.chain(more).map(|what| Finding::new(Kind::RangerUnsupported, what)));
        let unsupported = self.settings.audit.unsupported.iter();
        found.extend(unsupported.map(|it| Finding::new(Kind::RangerAudit, it.as_str())));
        found.extend(self.audit.get().into_iter().flat_map(Audit::findings));
        found
    }

    /// Adds the plugin's metrics.
    pub fn collect(&self, records: &mut Records) {
        let (health, engine) = (self.health.lock(), self.engine.load());
        let version = |version: Option<i64>| version.unwrap_or(-1) as f64;
        let (written, dropped) = self.audit.get().map(Audit::counts).unwrap_or_default();
        (records.record("RangerMetrics"))
            .gauge("PolicyVersion", version(engine.policies.version()))
            .gauge("RoleVersion", version(engine.roles.version()))
            .gauge("TagVersion", version(engine.tags.as_ref().and_then(|tags| tags.version())))
            .gauge("Policies", engine.policies.count() as u64)
            .gauge("UnsupportedFeatures", health.unsupported.len() as u64)
            .gauge(
                "SecondsSinceLastPoll",
                health.confirmed.map_or(-1.0, |it| it.elapsed().as_secs_f64()),
            )
            .counter("FailedPolls", health.failed_polls)
            .counter("AuditRecordsWritten", written)
            .counter("AuditRecordsDropped", dropped);
    }
}
