//! Snapshot diff jobs and their reports, in the leader's memory. A report can be computed again, so none is stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use om_core::snapshots::diff::{self, Entry, Limits, Pair};
use ozone_config::{Configuration, Unit};
use ozone_daemon::tasks;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::ids::now_ms;
use crate::tables::Tables;

/// Finished jobs beyond these limits are forgotten, the oldest first. The newest stays whatever its size.
const JOBS_MAX: usize = 1000;
const ENTRIES_MAX: usize = 2_000_000;

/// The settings that begin with `ozone.om.snapshot.diff.`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiffSettings {
    /// `thread.pool.size`: jobs that run at once; as many may wait.
    threads: usize,
    /// `max.allowed.keys.changed.per.job`.
    changes_max: usize,
    /// `job.report.persistent.time`.
    retention: Duration,
    /// `max.page.size`, in entries.
    pub page_max: usize,
    /// `job.default.wait.time`: how long a client should wait after submitting a job.
    pub wait: Duration,
}

impl DiffSettings {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let duration =
            |key, seconds| conf.duration(key, Duration::from_secs(seconds), Unit::Milliseconds);
        Ok(Self {
            threads: conf
                .integer("ozone.om.snapshot.diff.thread.pool.size", 10_usize)?
                .clamp(1, JOBS_MAX),
            changes_max: conf
                .integer("ozone.om.snapshot.diff.max.allowed.keys.changed.per.job", 10_000_000)?,
            retention: duration(
                "ozone.om.snapshot.diff.job.report.persistent.time",
                7 * 24 * 3600,
            )?,
            page_max: conf.integer("ozone.om.snapshot.diff.max.page.size", 1000_usize)?.max(1),
            wait: duration("ozone.om.snapshot.diff.job.default.wait.time", 60)?,
        })
    }
}

/// The result of a job.
#[derive(Debug)]
pub(super) struct Report {
    /// The diff entries, in Java Ozone's order.
    pub entries: Vec<Entry>,
    /// The entries sorted so that they can be replayed, if that differs from `entries`.
    reordered: Option<Vec<Entry>>,
}

impl Report {
    pub fn replayable(&self) -> &[Entry] {
        self.reordered.as_deref().unwrap_or(&self.entries)
    }
}

#[derive(Clone, Debug)]
pub(super) enum State {
    InProgress,
    Done(Arc<Report>),
    Failed(String),
    Cancelled,
    Rejected,
}

pub(super) struct Job {
    pub pair: Pair,
    /// The job's creation time, in milliseconds since 1970.
    pub created: u64,
    state: watch::Sender<State>,
    is_cancelled: AtomicBool,
}

impl Job {
    pub fn state(&self) -> State {
        self.state.borrow().clone()
    }

    /// Waits until the job ends or `timeout` passes, and returns its state.
    pub async fn wait(&self, timeout: Duration) -> State {
        let mut states = self.state.subscribe();
        let _ = tokio::time::timeout(
            timeout,
            states.wait_for(|state| !matches!(state, State::InProgress)),
        )
        .await;
        self.state()
    }

    /// Cancels the job, and returns whether it was in progress.
    pub fn cancel(&self) -> bool {
        let was_running = self.end(State::Cancelled);
        self.is_cancelled.fetch_or(was_running, Ordering::Relaxed);
        was_running
    }

    fn end(&self, end: State) -> bool {
        self.state.send_if_modified(|state| {
            let is_running = matches!(state, State::InProgress);
            if is_running {
                *state = end;
            }
            is_running
        })
    }

    fn is_running(&self) -> bool {
        matches!(*self.state.borrow(), State::InProgress)
    }

    fn entries(&self) -> usize {
        match &*self.state.borrow() {
            State::Done(report) => report.entries.len(),
            _ => 0,
        }
    }

    /// Computes the diff and returns the job's final state. Does blocking I/O.
    fn run(&self, tables: &Tables, changes_max: usize) -> State {
        let limits =
            Limits { changes_max, is_cancelled: &|| self.is_cancelled.load(Ordering::Relaxed) };
        match tables.look(|ns| self.pair.compare(ns, &|id| tables.checkpoints.open(id), limits)) {
            Ok(entries) => {
                let reordered = Some(diff::replayable(&entries, self.pair.bucket.layout.is_tree()))
                    .filter(|it| *it != entries);
                State::Done(Arc::new(Report { entries, reordered }))
            }
            Err(failure) => State::Failed(failure.into_error().message.unwrap_or_default()),
        }
    }
}

/// The jobs of this Ozone Manager.
pub(crate) struct DiffJobs {
    pub settings: DiffSettings,
    tables: Arc<Tables>,
    threads: Arc<Semaphore>,
    /// By `<id of the first snapshot>-<id of the second>`.
    jobs: Mutex<BTreeMap<String, Arc<Job>>>,
}

fn key_of(pair: &Pair) -> String {
    format!("{}-{}", pair.from.id(), pair.to.id())
}

impl DiffJobs {
    pub fn new(settings: DiffSettings, tables: Arc<Tables>) -> Self {
        Self {
            settings,
            tables,
            threads: Arc::new(Semaphore::new(settings.threads)),
            jobs: Mutex::default(),
        }
    }

    pub(super) fn find(&self, pair: &Pair) -> Option<Arc<Job>> {
        self.jobs.lock().get(&key_of(pair)).cloned()
    }

    /// The jobs of a bucket after the key `after`, with their keys.
    pub(super) fn of_bucket(&self, names: (&str, &str), after: &str) -> Vec<(String, Arc<Job>)> {
        let jobs = self.jobs.lock();
        let wanted = jobs
            .iter()
            .filter(|(key, job)| key.as_str() > after && job.pair.bucket.names() == names);
        wanted.map(|(key, job)| (key.clone(), job.clone())).collect()
    }

    /// Starts a job, unless one is in progress or done. Returns the job, and the state of the previous one.
    pub(super) fn submit(&self, pair: Pair) -> (Arc<Job>, Option<State>) {
        let (key, mut jobs) = (key_of(&pair), self.jobs.lock());
        let previous = jobs.get(&key).map(|job| (job.clone(), job.state()));
        if let Some((job, state @ (State::InProgress | State::Done(_)))) = previous {
            return (job, Some(state));
        }
        self.forget_old(&mut jobs);
        let is_full =
            jobs.values().filter(|job| job.is_running()).count() >= 2 * self.settings.threads;
        let state = watch::Sender::new(if is_full { State::Rejected } else { State::InProgress });
        let job =
            Arc::new(Job { pair, created: now_ms(), state, is_cancelled: AtomicBool::new(false) });
        jobs.insert(key, job.clone());
        if !is_full {
            tasks::spawn(run(
                job.clone(),
                self.tables.clone(),
                self.threads.clone(),
                self.settings.changes_max,
            ));
        }
        (job, previous.map(|(_, state)| state))
    }

    fn forget_old(&self, jobs: &mut BTreeMap<String, Arc<Job>>) {
        let ended = jobs.iter().filter(|(_, job)| !job.is_running());
        let mut ended: Vec<_> =
            ended.map(|(key, job)| (job.created, job.entries(), key.clone())).collect();
        ended.sort_unstable();
        let (now, mut entries) = (now_ms(), 0);
        for (newer, (created, count, key)) in ended.into_iter().rev().enumerate() {
            entries += count;
            let is_expired =
                Duration::from_millis(now.saturating_sub(created)) > self.settings.retention;
            if is_expired || newer >= JOBS_MAX || newer > 0 && entries > ENTRIES_MAX {
                jobs.remove(&key);
            }
        }
    }
}

async fn run(job: Arc<Job>, tables: Arc<Tables>, threads: Arc<Semaphore>, changes_max: usize) {
    let _thread = threads.acquire().await;
    let running = job.clone();
    let state = tasks::spawn_blocking(move || running.run(&tables, changes_max)).await;
    let state = state.unwrap_or_else(|error| State::Failed(error.to_string()));
    if job.end(state.clone())
        && let State::Failed(reason) = state
    {
        tracing::warn!(
            from = job.pair.from.info.name(),
            to = job.pair.to.info.name(),
            reason,
            "snapshot diff failed"
        );
    }
}
