//! Ranger's audit. Each destination has its own bounded queue and task, so that a slow one delays neither requests nor the other destinations.
//!
//! ```text
//!  decision ─► Event ─┬─► queue ─► file.rs
//!                     ├─► queue ─► the daemon's log
//!                     └─► queue ─► spool.rs ─► solr.rs
//! ```
//! Records that a queue or the spool has no space for are dropped, counted and reported.

mod event;
mod file;
mod settings;
mod solr;
mod spool;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::diagnosis::{Finding, Kind};
use parking_lot::Mutex;
use ranger_policy::{Decision, Request};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::event::{Event, Source};
use self::file::AuditFile;
pub(crate) use self::settings::Settings;
use self::spool::Spool;
use crate::refresh::blocking;

const QUEUE_RECORDS_MAX: usize = 100_000;
/// A batch is written when it has this many records, or after [`BATCH_DELAY`].
const BATCH_RECORDS: usize = 1000;
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// How long a loss of records stays in `ozone admin status`.
const LOSS_SHOWN: Duration = Duration::from_secs(600);

/// The queue and the health of one destination.
#[derive(Default, Debug)]
struct Destination {
    name: &'static str,
    queue: Mutex<Vec<Arc<Event>>>,
    /// Signals the first record in the queue, and a full batch.
    arrived: Notify,
    written: AtomicU64,
    dropped: AtomicU64,
    last_loss: Mutex<Option<Instant>>,
    failure: Mutex<Option<String>>,
}

impl Destination {
    fn push(&self, event: Arc<Event>) {
        let mut queue = self.queue.lock();
        if queue.len() >= QUEUE_RECORDS_MAX {
            return self.lose(1);
        }
        queue.push(event);
        if matches!(queue.len(), 1 | BATCH_RECORDS) {
            self.arrived.notify_one();
        }
    }

    fn lose(&self, records: usize) {
        self.dropped.fetch_add(records as u64, Relaxed);
        *self.last_loss.lock() = Some(Instant::now());
    }

    fn note(&self, result: &anyhow::Result<()>) {
        let failure = result.as_ref().err().map(|error| format!("{error:#}"));
        let old = std::mem::replace(&mut *self.failure.lock(), failure.clone());
        if let (None, Some(failure)) = (old, failure) {
            tracing::warn!("failed to write Ranger audit records to {}: {failure}", self.name);
        }
    }

    /// Passes batches to `write` on a blocking thread until `stop` is cancelled, and then the remaining records. A batch whose write fails is lost.
    async fn drain(
        self: Arc<Self>,
        write: impl FnMut(&[Arc<Event>]) -> anyhow::Result<()> + Send + 'static,
        stop: CancellationToken,
    ) {
        let write = Arc::new(Mutex::new(write));
        loop {
            let gather = async {
                self.arrived.notified().await;
                if self.queue.lock().len() < BATCH_RECORDS {
                    drop(timeout(BATCH_DELAY, self.arrived.notified()).await);
                }
            };
            let is_last = stop.run_until_cancelled(gather).await.is_none();
            let (events, write) = (std::mem::take(&mut *self.queue.lock()), write.clone());
            let count = events.len();
            if count > 0
                && let Err(error) = blocking(move || write.lock()(&events)).await
            {
                self.lose(count);
                self.note(&Err(error));
            }
            if is_last {
                return;
            }
        }
    }

    fn delivered(&self, records: usize) {
        self.written.fetch_add(records as u64, Relaxed);
        self.note(&Ok(()));
    }

    fn finding(&self) -> Option<Finding> {
        let has_lost = self.last_loss.lock().is_some_and(|it| it.elapsed() < LOSS_SHOWN);
        let loss = has_lost.then(|| format!("{} records were dropped", self.dropped.load(Relaxed)));
        let causes: Vec<String> = self.failure.lock().clone().into_iter().chain(loss).collect();
        (!causes.is_empty())
            .then(|| Finding::new(Kind::RangerAudit, self.name).because(causes.join("; ")))
    }
}

#[derive(Debug)]
pub(crate) struct Audit {
    destinations: Vec<Arc<Destination>>,
    sequence: AtomicU64,
}

impl Audit {
    pub fn start(
        site: &Configuration,
        plugin: &crate::Settings,
        stop: &CancellationToken,
    ) -> anyhow::Result<(Self, Vec<JoinHandle<()>>)> {
        let (settings, source) = (&plugin.audit, Arc::new(Source::new(plugin)));
        let (mut destinations, mut running) = (Vec::new(), Vec::new());
        let mut add = |name| {
            let destination = Arc::new(Destination { name, ..Destination::default() });
            destinations.push(destination.clone());
            (destination.clone(), destination, source.clone())
        };
        if let Some(settings) = &settings.file {
            let ((queue, health, source), mut file) =
                (add("the audit file"), AuditFile::new(settings.clone()));
            let write = move |events: &[Arc<Event>]| {
                file.append(events, &source).map(|()| health.delivered(events.len()))
            };
            running.push(tasks::spawn(queue.drain(write, stop.clone())));
        }
        if settings.is_logged {
            let (queue, health, source) = add("the log");
            let write = move |events: &[Arc<Event>]| {
                for event in events {
                    tracing::info!(target: "xaaudit", "{}", serde_json::to_string(&event.record(&source))?);
                }
                health.delivered(events.len());
                Ok(())
            };
            running.push(tasks::spawn(queue.drain(write, stop.clone())));
        }
        if let Some(settings) = &settings.solr {
            let (queue, health, source) = add("Solr");
            let spool = Arc::new(Spool::open(settings.spool_directory.as_deref()));
            let sender = solr::Sender::new(site, plugin, settings, spool.clone(), health)?;
            let write = move |events: &[Arc<Event>]| {
                events
                    .chunks(BATCH_RECORDS)
                    .try_for_each(|batch| spool.push(solr::documents(batch, &source)?, batch.len()))
            };
            running.push(tasks::spawn(queue.drain(write, stop.clone())));
            running.push(tasks::spawn(sender.run(stop.clone())));
        }
        Ok((Self { destinations, sequence: AtomicU64::new(0) }, running))
    }

    pub fn record(
        &self,
        request: &Request<'_>,
        decision: &Decision<'_>,
        service_type: impl FnOnce() -> Option<i64>,
    ) {
        if self.destinations.is_empty() {
            return;
        }
        let event = Arc::new(Event::new(
            request,
            decision,
            service_type(),
            self.sequence.fetch_add(1, Relaxed),
        ));
        self.destinations.iter().for_each(|destination| destination.push(event.clone()));
    }

    pub fn findings(&self) -> impl Iterator<Item = Finding> {
        self.destinations.iter().filter_map(|destination| destination.finding())
    }

    /// How many records were written and dropped, summed over the destinations.
    pub fn counts(&self) -> (u64, u64) {
        let sum = |count: fn(&Destination) -> &AtomicU64| {
            self.destinations.iter().map(|it| count(it).load(Relaxed)).sum()
        };
        (sum(|it| &it.written), sum(|it| &it.dropped))
    }
}
