//! Which datanodes do not respond. A machine that loses power closes no port, so only a probe distinguishes it from a busy one.
//!
//! ```text
//!  a request waits ─► probe ─┬─ response ─► forgotten soon
//!                            └─ none ─────► silent: probed in the background until it responds
//!  a second replica was much faster ──────► slow: read in the background until it is fast again
//! ```
//! Probes have a connection of their own, so that they do not queue behind data. Silent and slow datanodes are asked last, but are
//! never left out. While no request waits, this module costs one atomic load per call.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use hdds_proto::datanode::ContainerCommandRequestProto as Request;
use ozone_transport::Channel;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::Inner;
use crate::{BlockSettings, Datanodes, Node};

/// How long a request waits before its datanode is probed, and between two probes.
pub(crate) const PROBE_AFTER: Duration = Duration::from_millis(100);
/// Waits are counted in ticks, so that a pause of this process counts as one.
pub(crate) const TICK: Duration = Duration::from_millis(50);
/// A datanode is silent if a probe takes this long, or [`SILENT_FACTOR`] times as long as recent probes.
const SILENT_AFTER: Duration = Duration::from_millis(200);
const SILENT_FACTOR: u32 = 8;
/// How long the latency of probes counts as recent.
const RECENT: Duration = Duration::from_secs(5);
/// The timeout of a probe. It covers the retransmission of a lost SYN.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The shortest interval between two probes of a silent datanode.
const SILENT_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between two test reads from a slow datanode.
const SLOW_INTERVAL: Duration = Duration::from_secs(5);
/// A datanode is lost after this much silence, but only for a caller that has itself waited [`LOST_WAIT_MIN`].
const LOST_AFTER: Duration = Duration::from_secs(5);
const LOST_WAIT_MIN: Duration = Duration::from_millis(1500);
/// How long a healthy and an avoided datanode are remembered after their last use.
const HEALTHY_IDLE_MAX: Duration = Duration::from_secs(2);
const AVOIDED_IDLE_MAX: Duration = Duration::from_secs(600);
/// The maximum number of datanodes that are watched at a time.
const WATCHED_MAX: usize = 1024;

/// A datanode's UUID and address.
type Key = (String, String);

/// The watched datanodes. Each has a [`Watcher`].
#[derive(Default)]
pub(super) struct Health {
    watched: Mutex<HashMap<Key, State>>,
    count: AtomicUsize,
    /// The moving average of the latency of probes, and when it was last updated.
    probe_latency: Mutex<Option<(Duration, Instant)>>,
}

struct State {
    used: Instant,
    wants_probe: bool,
    /// Whether a command has got a response since the last tick of a probe.
    was_heard: bool,
    silent_since: Option<Instant>,
    /// For a slow datanode, the next test read and its time.
    test_read: Option<(Request, Instant)>,
    /// Wakes the [`Watcher`].
    wake: watch::Sender<()>,
}

impl State {
    fn is_avoided(&self) -> bool {
        self.silent_since.is_some() || self.test_read.is_some()
    }
}

impl Health {
    fn recent_latency(&self) -> Duration {
        let recent = self.probe_latency.lock().filter(|(_, at)| at.elapsed() < RECENT);
        recent.map(|(latency, _)| latency).unwrap_or_default()
    }

    fn record_latency(&self, latency: Duration) {
        let average = (self.recent_latency() * 7 + latency) / 8;
        *self.probe_latency.lock() = Some((average, Instant::now()));
    }
}

impl Datanodes {
    /// Whether a datanode has failed to respond to a probe, and has not responded since.
    pub fn is_silent(&self, node: &Node) -> bool {
        self.silence(node).is_some()
    }

    /// Probes a datanode in the background; see [`Self::is_silent`]. Must be called within a runtime.
    pub fn probe(&self, node: &Node) {
        self.watch(node, |state| state.wants_probe = true);
    }

    /// Completes once a datanode has not responded to probes for five seconds. Use it to end work that has an alternative.
    pub async fn until_lost(&self, node: &Node) {
        let began = Instant::now();
        while !self.is_lost(node, began.elapsed()) {
            sleep(SILENT_INTERVAL).await;
            self.probe(node);
        }
    }

    pub(crate) fn is_lost(&self, node: &Node, waited: Duration) -> bool {
        waited >= LOST_WAIT_MIN && self.silence(node).is_some_and(|time| time >= LOST_AFTER)
    }

    /// Completes once one of `nodes` has been silent for `time`.
    pub(crate) async fn until_silent(&self, nodes: &[Node], time: Duration) {
        while !nodes.iter().any(|node| self.silence(node).is_some_and(|own| own >= time)) {
            sleep(PROBE_AFTER).await;
            nodes.iter().for_each(|node| self.probe(node));
        }
    }

    /// Whether readers should prefer other datanodes.
    pub(crate) fn is_avoided(&self, node: &Node) -> bool {
        self.with_state(node, |state| state.is_avoided()).unwrap_or(false)
    }

    /// Avoids a datanode until it responds to `test_read` in good time.
    pub(crate) fn mark_slow(&self, node: &Node, test_read: Request) {
        self.watch(node, |state| {
            if !state.is_avoided() {
                state.test_read = Some((test_read, Instant::now() + SLOW_INTERVAL));
            }
        });
    }

    pub(super) fn heard_from(&self, node: &Node) {
        if let Some(key) = self.key_if_watching(node)
            && let Some(state) = self.health().watched.lock().get_mut(&key)
        {
            (state.was_heard, state.silent_since) = (true, None);
        }
    }

    fn silence(&self, node: &Node) -> Option<Duration> {
        Some(self.with_state(node, |state| state.silent_since)??.elapsed())
    }

    fn health(&self) -> &Health {
        &self.root().health
    }

    fn root(&self) -> &Arc<Inner> {
        self.inner.parent.as_ref().unwrap_or(&self.inner)
    }

    fn key_if_watching(&self, node: &Node) -> Option<Key> {
        let is_watching = self.health().count.load(Ordering::Relaxed) > 0;
        is_watching.then(|| (node.uuid.clone(), self.address(node)))
    }

    fn with_state<T>(&self, node: &Node, look: impl FnOnce(&State) -> T) -> Option<T> {
        let key = self.key_if_watching(node)?;
        let mut watched = self.health().watched.lock();
        let state = watched.get_mut(&key)?;
        if state.is_avoided() {
            state.used = Instant::now();
        }
        Some(look(state))
    }

    fn watch(&self, node: &Node, change: impl FnOnce(&mut State)) {
        let (key, used) = ((node.uuid.clone(), self.address(node)), Instant::now());
        let mut watched = self.health().watched.lock();
        if let Some(state) = watched.get_mut(&key) {
            state.used = used;
            state.wake.send_replace(());
            return change(state);
        }
        if watched.len() >= WATCHED_MAX {
            return;
        }
        let (wants_probe, was_heard, silent_since, test_read) = Default::default();
        let (wake, woken) = watch::channel(());
        let state = State { used, wants_probe, was_heard, silent_since, test_read, wake };
        change(watched.entry(key.clone()).or_insert(state));
        self.health().count.store(watched.len(), Ordering::Relaxed);
        drop(watched);
        let (pool, settings) = (Arc::downgrade(self.root()), self.settings.clone());
        Watcher { pool, settings, node: node.clone(), key, channel: None, woken }.spawn();
    }
}

/// The task that probes one datanode. It ends with the connection pool.
struct Watcher {
    pool: Weak<Inner>,
    settings: Arc<BlockSettings>,
    node: Node,
    key: Key,
    channel: Option<Channel>,
    woken: watch::Receiver<()>,
}

impl Watcher {
    fn spawn(self) {
        tokio::spawn(self.run());
    }

    async fn run(mut self) -> Option<()> {
        let is_idle = |state: &mut State| {
            state.used.elapsed()
                > if state.is_avoided() { AVOIDED_IDLE_MAX } else { HEALTHY_IDLE_MAX }
        };
        while !self.update(is_idle)? {
            let began = Instant::now();
            if self.update(|it| std::mem::take(&mut it.wants_probe) || it.silent_since.is_some())?
                && !self.probe().await?
            {
                sleep_until(began + SILENT_INTERVAL).await;
                continue;
            }
            self.test_read().await?;
            let rested = Instant::now() + PROBE_AFTER;
            if let Some(used) = self.update(|it| (!it.is_avoided()).then_some(it.used))? {
                // A healthy datanode needs nothing until a caller asks, or it is forgotten.
                let _ = timeout_at(used + HEALTHY_IDLE_MAX, self.woken.changed()).await;
            }
            sleep_until(rested).await;
        }
        None
    }

    /// Returns whether the datanode has responded.
    async fn probe(&mut self) -> Option<bool> {
        let (pool, began) = (self.pool()?, Instant::now());
        let was_silent = self.update(|state| {
            state.was_heard = false;
            state.silent_since.is_some()
        })?;
        let (mut response, mut quiet) = (self.send_probe(&pool), Duration::ZERO);
        let has_responded = loop {
            if let Ok(has_responded) = timeout(TICK, &mut response).await {
                break has_responded;
            }
            if self.update(|it| std::mem::take(&mut it.was_heard))? {
                // The probe's own connection may be broken.
                self.channel = self.channel.take().filter(|_| began.elapsed() < PROBE_TIMEOUT);
                if began.elapsed() >= PROBE_TIMEOUT {
                    return Some(true);
                }
                quiet = Duration::ZERO;
            }
            quiet += TICK;
            if quiet >= PROBE_TIMEOUT {
                break false;
            }
            if quiet >= SILENT_AFTER.max(pool.health().recent_latency() * SILENT_FACTOR) {
                self.mark_silent(began)?;
            }
        };
        if !has_responded {
            self.mark_silent(began)?;
            // TCP retransmits ever less often, so an old connection would stay silent long after the datanode's return.
            self.channel = None;
            pool.inner.channels.lock().remove(&self.key);
            pool.inner.ratis.forget(&pool.ratis_address(&self.node));
        } else if self.update(|it| it.silent_since.take())?.is_some() && was_silent {
            tracing::debug!(datanode = self.key.1, "datanode responds again");
        } else {
            pool.health().record_latency(began.elapsed());
        }
        Some(has_responded)
    }

    fn send_probe(&mut self, pool: &Datanodes) -> BoxFuture<'static, bool> {
        if let Some(transport) = pool.inner.transport.get() {
            return transport.probe(&self.node);
        }
        self.channel = self.channel.take().or_else(|| pool.channel(&self.node, &self.key.1).ok());
        match self.channel.clone() {
            Some(channel) => ratis::call::responds(channel).boxed(),
            None => async { false }.boxed(),
        }
    }

    fn mark_silent(&self, since: Instant) -> Option<()> {
        self.update(|state| {
            if state.silent_since.is_none() {
                tracing::debug!(datanode = self.key.1, "datanode does not respond; avoiding it");
                (state.silent_since, state.test_read) = (Some(since), None);
            }
        })
    }

    async fn test_read(&self) -> Option<()> {
        let due =
            self.update(|state| state.test_read.clone().filter(|(_, at)| *at <= Instant::now()))?;
        let Some((request, _)) = due else { return Some(()) };
        let pool = self.pool()?;
        let read = timeout(pool.hedging().slow_after(), pool.exchange(&self.node, request.clone()));
        let next = read.await.is_err().then(|| (request, Instant::now() + SLOW_INTERVAL));
        self.update(|it| it.test_read = next)
    }

    fn pool(&self) -> Option<Datanodes> {
        Some(Datanodes {
            reserve: None,
            settings: self.settings.clone(),
            inner: self.pool.upgrade()?,
        })
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        self.pool.upgrade()?.health.watched.lock().get_mut(&self.key).map(change)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.upgrade() {
            let mut watched = pool.health.watched.lock();
            watched.remove(&self.key);
            pool.health.count.store(watched.len(), Ordering::Relaxed);
        }
    }
}
