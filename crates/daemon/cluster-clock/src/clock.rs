//! A daemon's handle to the cluster time, and the task that keeps it current.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use chrono::{DateTime, SecondsFormat};
use ozone_http::diagnosis::{Finding, Kind};
use ozone_http::{PageClient, Pages};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Now;
use crate::machine::{self, Local, Offset};
use crate::pause;
use crate::poll::{self, Peer};
use crate::record::Record;
use crate::uptimes::Uptimes;
use crate::vote::{Basis, Estimate, Outcome, Sample};

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval during [`STARTUP`], while the other daemons may still be starting too.
const STARTUP_INTERVAL: Duration = Duration::from_secs(1);
const STARTUP: Duration = Duration::from_secs(30);

/// The cluster time as one OM or SCM knows it. Clones share the state.
#[derive(Clone, Debug)]
pub struct ClusterClock(Arc<State>);

#[derive(Debug)]
struct State {
    estimate: RwLock<Estimate>,
    /// The samples of the last vote.
    samples: Mutex<Vec<Sample>>,
    uptimes: Mutex<Uptimes>,
    file: tokio::sync::Mutex<Option<File>>,
    vote_wanted: Notify,
    voted: Notify,
}

#[derive(Debug)]
struct File {
    path: PathBuf,
    written: Option<Record>,
}

impl Default for ClusterClock {
    /// Starts at this machine's time.
    fn default() -> Self {
        let local = Local::read();
        Self(Arc::new(State {
            estimate: RwLock::new(Estimate::new(local.wall, Basis::Local, local)),
            samples: Mutex::default(),
            uptimes: Mutex::default(),
            file: Default::default(),
            vote_wanted: Notify::new(),
            voted: Notify::new(),
        }))
    }
}

impl ClusterClock {
    /// Reads the time. A jump of this machine's clock does not affect the result until the other machines have been asked.
    pub fn now(&self) -> Now {
        let (estimate, local) = (self.estimate(), Local::read());
        if estimate.is_outdated(local) {
            self.0.vote_wanted.notify_one();
        }
        estimate.now(local)
    }

    /// Whether this machine's clock is known to be too wrong for a leader of a secure cluster. Tickets and certificates are checked by that
    /// clock and not by the cluster time, whose sources are not authenticated.
    pub fn rejects_credentials(&self) -> bool {
        self.estimate().rejects_credentials(Local::read())
    }

    /// Waits for a vote, for 2 s at most, if this machine's clock has just jumped. The jump is correct if a virtual machine was paused, and
    /// a write that is dated without the jump would then expire early.
    pub async fn catch_up(&self) {
        let voted = self.0.voted.notified();
        if self.estimate().is_outdated(Local::read()) {
            self.0.vote_wanted.notify_one();
            // The future is boxed to keep that of `catch_up` small, since it is part of every write.
            let _ = Box::pin(timeout(2 * poll::TIMEOUT, voted)).await;
        }
    }

    /// Sleeps for `duration`, and counts the time in which the machine is asleep or paused. Use it to renew something that expires.
    pub async fn sleep(&self, duration: Duration) {
        pause::sleep(duration, || self.now().latest_ms()).await;
    }

    fn estimate(&self) -> Estimate {
        *self.0.estimate.read()
    }

    /// Continues from the time in the file at `path`, and holds the first vote. It takes 1 s if a peer is silent.
    pub async fn start(&self, path: PathBuf, client: &PageClient, peers: &[Peer]) {
        let source = path.clone();
        let record = spawn_blocking(move || Record::read(&source)).await;
        match record.unwrap_or_else(|error| Err(error.into())) {
            Ok(None) => {}
            Ok(Some(record)) => {
                *self.0.estimate.write() = record.resume(machine::id(), Local::read());
            }
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to read the last cluster time; starting from the current clocks");
            }
        }
        *self.0.file.lock().await = Some(File { path, written: None });
        self.vote(client, peers).await;
    }

    /// Compares the clocks, and saves the time, for as long as it is polled.
    pub async fn run(self, client: PageClient, peers: impl Fn() -> Vec<Peer>) {
        let (started, mut logged, mut is_saved) = (Instant::now(), Outcome::Agreed, true);
        loop {
            let estimate = self.estimate();
            if std::mem::replace(&mut logged, estimate.outcome) != estimate.outcome {
                log(&estimate);
            }
            let saved = self.save().await;
            if std::mem::replace(&mut is_saved, saved.is_ok())
                && let Err(error) = saved
            {
                tracing::warn!("failed to save the cluster time; will retry: {error:#}");
            }
            let interval = if started.elapsed() < STARTUP { STARTUP_INTERVAL } else { INTERVAL };
            let _ = timeout_at(aligned_timers::next_tick(interval), self.0.vote_wanted.notified())
                .await;
            let peers = peers();
            self.vote(&client, &peers).await;
        }
    }

    async fn vote(&self, client: &PageClient, peers: &[Peer]) {
        // If the machine is paused during a poll, the samples from before would outvote the right time.
        let (local, samples) = loop {
            let before = Local::read();
            let samples = Box::pin(poll::samples(&client.anonymous(), peers)).await;
            let local = Local::read();
            if local.wall.agrees(before.wall) {
                break (local, samples);
            }
        };
        self.0.samples.lock().clone_from(&samples);
        if self.0.uptimes.lock().show_pause(&samples) {
            self.0.estimate.write().note_pause();
        }
        self.0.estimate.write().vote(local, machine::id(), &samples);
        self.0.voted.notify_waiters();
    }

    async fn save(&self) -> anyhow::Result<()> {
        let mut file = self.0.file.lock().await;
        let Some(File { path, written }) = &mut *file else { return Ok(()) };
        let record = Record::new(&self.estimate(), machine::id(), machine::uptime_ms());
        if written.as_ref().is_none_or(|old| record.supersedes(old)) {
            let target = path.clone();
            let done = spawn_blocking(move || record.write(&target).map(|()| record)).await?;
            *written = Some(done.with_context(|| format!("failed to write {}", path.display()))?);
        }
        Ok(())
    }

    /// Ends a doubt in favor of this machine's clock, on an administrator's word. It does nothing if there is no doubt.
    ///
    /// # Errors
    /// Another machine contradicts the clock, or the time cannot be saved.
    pub async fn accept(&self) -> anyhow::Result<()> {
        self.catch_up().await;
        {
            let mut estimate = self.0.estimate.write();
            match estimate.outcome {
                Outcome::Agreed | Outcome::Outvoted => {}
                Outcome::Disputed => bail!("{}; synchronize them with NTP", describe(&estimate)),
                Outcome::Probation | Outcome::Jumped => {
                    tracing::warn!("an administrator has accepted that {}", describe(&estimate));
                    estimate.accept();
                }
            }
        }
        self.save().await
    }

    /// Returns the finding for a doubt that only an administrator can end.
    pub fn finding(&self) -> Option<Finding> {
        let estimate = self.estimate();
        matches!(estimate.outcome, Outcome::Jumped | Outcome::Disputed)
            .then(|| Finding::new(Kind::TimeInDoubt, "").because(describe(&estimate)))
    }

    /// As [`crate::routes`], for a daemon that others use as a [`Peer::Relay`].
    pub fn relaying_routes(&self) -> Pages {
        let clock = self.clone();
        poll::relaying_routes(move || clock.clone().current_samples())
    }

    /// The samples to relay; none after a jump of the clock. Samples from before a jump are worthless, because they are continued by the
    /// uptime, which lacks the pause of a virtual machine.
    async fn current_samples(self) -> Vec<Sample> {
        let _ = timeout(poll::TIMEOUT / 2, self.catch_up()).await;
        if self.estimate().is_outdated(Local::read()) {
            return Vec::new();
        }
        let mut samples = self.0.samples.lock().clone();
        samples.retain(poll::may_relay);
        samples
    }
}

fn describe(estimate: &Estimate) -> String {
    let local = Local::read();
    let text = |time_ms: u64| {
        let time = i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis);
        time.unwrap_or(DateTime::<chrono::Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Secs, true)
    };
    if estimate.outcome == Outcome::Disputed {
        let now = estimate.now(local);
        let (earliest, latest) = (text(now.earliest_ms()), text(now.latest_ms()));
        return format!("the clocks of the machines disagree, between {earliest} and {latest}");
    }
    let shown = |clock: Offset| text(clock.at(local.uptime_ms));
    format!("the clock shows {} instead of {}", shown(local.wall), shown(estimate.reference))
}

fn log(estimate: &Estimate) {
    let cause = describe(estimate);
    match estimate.outcome {
        Outcome::Agreed => tracing::info!("this machine's clock agrees with the cluster time"),
        Outcome::Outvoted => {
            tracing::warn!("clock skew: {cause}; using the time of the other machines");
        }
        Outcome::Probation if estimate.has_peers => {
            tracing::info!("expiry is suspended until another machine confirms the time: {cause}");
        }
        Outcome::Probation => tracing::info!(
            "expiry is suspended for 10 minutes, or until another machine confirms the time: {cause}"
        ),
        Outcome::Jumped => tracing::warn!(
            "expiry is suspended after a clock jump: {cause}. Correct the clock, or run `ozone admin clock accept` if it is right"
        ),
        Outcome::Disputed => {
            tracing::warn!("expiry is suspended: {cause}. Synchronize them with NTP");
        }
    }
}
