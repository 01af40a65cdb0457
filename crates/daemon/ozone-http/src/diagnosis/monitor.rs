//! Samples a daemon's state, runs its checks, and remembers when each finding began.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::routing::get;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use http::StatusCode;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Check, Diagnosis, Finding, Kind, PATH, time_seconds};
use crate::health::{Condition, Readiness};
use crate::page::typed;
use crate::{Callers, Pages};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Requests cannot make a check run more often.
pub(super) const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// How long a request waits for running checks before it reports their previous results.
const REQUEST_WAIT: Duration = Duration::from_millis(400);
/// A check that takes longer has failed. It is not started again before it ends.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
const CLOCK_JUMP_SECONDS_MIN: u64 = 5;

/// A daemon's state at one moment.
#[derive(Debug, Default)]
pub struct Observation {
    /// The problems that the daemon already knows of.
    pub findings: Vec<Finding>,
    /// The disk and connection checks to run.
    pub checks: Vec<Check>,
    /// See [`Diagnosis::cluster_id`].
    pub cluster_id: Option<String>,
    /// See [`Diagnosis::archive`].
    pub archive: Option<super::ArchiveState>,
    /// See [`Diagnosis::no_archive`].
    pub no_archive: Option<super::NoArchive>,
}

impl Observation {
    /// Begins with what a daemon's readiness shows.
    pub fn new(readiness: &Readiness, checks: Vec<Check>) -> Self {
        let kinds = [
            (!readiness.ready).then_some(Kind::NotReady),
            readiness.conditions.contains(&Condition::SafeMode).then_some(Kind::SafeMode),
            readiness.conditions.contains(&Condition::NotFinalized).then_some(Kind::NotFinalized),
        ];
        let findings = kinds.into_iter().flatten().map(|kind| Finding::new(kind, ""));
        Self {
            findings: findings.collect(),
            checks,
            cluster_id: None,
            archive: None,
            no_archive: None,
        }
    }

    /// Adds a daemon that has not responded for this long.
    pub fn unreachable(&mut self, name: String, silence: Duration) {
        self.findings.push(Finding::new(Kind::Unreachable, name).lasting(silence));
    }
}

/// The endpoint. `observe` is also called periodically, until the router is dropped.
pub fn routes<F>(observe: impl Fn() -> F + Send + Sync + 'static) -> Pages
where
    F: Future<Output = Observation> + Send + 'static,
{
    let observe = Box::new(move || observe().boxed());
    let monitor = Arc::new(Monitor { observe, history: Mutex::default() });
    tokio::spawn(sample(Arc::downgrade(&monitor)));
    let respond = move || {
        let monitor = monitor.clone();
        async move {
            let Observation { findings, checks, cluster_id, archive, no_archive } =
                (monitor.observe)().await;
            let running = monitor.history.lock().start(checks, CHECK_INTERVAL_MIN);
            let _ = tokio::time::timeout(REQUEST_WAIT, join_all(running)).await;
            let diagnosis = monitor.history.lock().record(findings, time_seconds());
            let json =
                serde_json::to_string(&Diagnosis { cluster_id, archive, no_archive, ..diagnosis })
                    .unwrap_or_default();
            typed(StatusCode::OK, "application/json", json + "\n")
        }
    };
    Pages::one(PATH, Callers::Users, get(respond))
}

struct Monitor {
    observe: Box<dyn Fn() -> BoxFuture<'static, Observation> + Send + Sync>,
    history: Mutex<History>,
}

async fn sample(monitor: Weak<Monitor>) {
    loop {
        aligned_timers::tick(SAMPLE_INTERVAL).await;
        let Some(monitor) = monitor.upgrade() else { return };
        let Observation { findings, checks, .. } = (monitor.observe)().await;
        let mut history = monitor.history.lock();
        history.start(checks, CHECK_INTERVAL);
        history.record(findings, time_seconds());
    }
}

type Outcome = Shared<BoxFuture<'static, Option<Finding>>>;

/// The latest run of a check.
struct Run {
    started: Instant,
    outcome: Outcome,
    previous: Option<Finding>,
}

impl Run {
    fn start(check: Check, previous: Option<Finding>) -> Self {
        let outcome = async move { check.run().await }.boxed().shared();
        tokio::spawn(outcome.clone());
        Self { started: Instant::now(), outcome, previous }
    }

    fn finding(&self, check: &Check) -> Option<Finding> {
        let elapsed = self.started.elapsed();
        match self.outcome.peek() {
            Some(finding) => finding.clone(),
            None if elapsed > CHECK_TIMEOUT => Some(check.failed("timed out").lasting(elapsed)),
            None => self.previous.clone(),
        }
    }
}

#[derive(Default)]
pub(super) struct History {
    runs: BTreeMap<Check, Run>,
    first_seen: BTreeMap<(Kind, String), Instant>,
    /// The last wall clock reading, in seconds, with its monotonic time. It is used to detect clock
    /// jumps.
    clock: Option<(Instant, u64)>,
    clock_jumped: Option<Instant>,
}

impl History {
    /// Starts the checks whose last run has ended, and began at least `interval` ago.
    fn start(&mut self, checks: Vec<Check>, interval: Duration) -> Vec<Outcome> {
        self.runs.retain(|check, _| checks.contains(check));
        for check in checks {
            let previous = match self.runs.get(&check).map(|run| (run.started, run.outcome.peek()))
            {
                None => None,
                Some((started, Some(finding))) if started.elapsed() >= interval => finding.clone(),
                Some(_) => continue,
            };
            self.runs.insert(check.clone(), Run::start(check, previous));
        }
        self.runs.values().map(|run| run.outcome.clone()).collect()
    }

    pub(super) fn record(&mut self, mut findings: Vec<Finding>, time_seconds: u64) -> Diagnosis {
        let now = Instant::now();
        findings.extend(self.runs.iter().filter_map(|(check, run)| run.finding(check)));
        let before = std::mem::take(&mut self.first_seen);
        findings.retain_mut(|finding| {
            let key = (finding.kind, finding.object.clone());
            let known = now.checked_sub(Duration::from_secs(finding.for_seconds));
            let began = before.get(&key).copied().or(known).unwrap_or(now);
            finding.for_seconds = (now - began).as_secs();
            self.first_seen.insert(key, began).is_none()
        });
        if let Some((at, read)) = self.clock.replace((now, time_seconds))
            && time_seconds.abs_diff(read + (now - at).as_secs()) >= CLOCK_JUMP_SECONDS_MIN
        {
            self.clock_jumped = Some(now);
        }
        let seconds_since_clock_jump = self.clock_jumped.map(|at| (now - at).as_secs());
        Diagnosis {
            time_seconds,
            seconds_since_clock_jump,
            cluster_id: None,
            archive: None,
            no_archive: None,
            release: super::Release::running().cloned(),
            findings,
        }
    }
}
