//! Sends RPC calls to the SCM leader, with retries and failover.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use ozone_config::{ConfigError, Configuration};
use parking_lot::RwLock;
use tracing::{debug, info, warn};

use super::cluster::{self, Mismatches};
use super::{Advice, Observer, ScmClientSettings, ScmError};
use crate::RpcTransport;
use crate::addresses::{self, AddressError, HostPort, ScmPort};
use crate::leader_search::{self, LeaderSearch};
use crate::moved_server;

/// The first pause after all SCMs were tried. It doubles up to [`PAUSE_SOON`].
const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The longest retry pause during the first [`SOON`] of a call, when a starting SCM or an election
/// may finish at any moment.
const PAUSE_SOON: Duration = Duration::from_millis(200);
/// How long a call retries with short pauses before it uses the configured retry interval.
const SOON: Duration = Duration::from_secs(5);
/// A call that has waited less than this is not logged or reported to the observer.
const REPORTED_WAIT_MIN: Duration = Duration::from_millis(500);

/// The timeout for each SCM in a broadcast request, after one SCM has served the request.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(3);

/// The RPC client for one protocol on all SCMs of a service. It remembers which SCM responded last,
/// and clones share that state.
#[derive(Clone)]
pub(crate) struct Channel {
    shared: Arc<Shared>,
}

struct Shared {
    rpc: RpcClient,
    protocol: &'static str,
    method: &'static str,
    nodes: Vec<HostPort>,
    /// Index of the SCM to try first.
    current: AtomicUsize,
    search: LeaderSearch,
    settings: ScmClientSettings,
    /// Whether the current SCM outage has been reported, so that it is reported only once.
    away: AtomicBool,
    observer: RwLock<Option<Observer>>,
    mismatches: Mismatches,
    /// If set, calls use this transport instead of `rpc`.
    transport: OnceLock<Arc<dyn RpcTransport>>,
}

impl Channel {
    pub fn new(
        protocol: &'static str,
        method: &'static str,
        nodes: Vec<HostPort>,
        settings: ScmClientSettings,
        user: &str,
    ) -> Self {
        Self::with_ipc(protocol, method, nodes, settings, ClientSettings::default(), user)
    }

    /// A channel to one port of every SCM in the configuration.
    pub fn from_conf(
        protocol: &'static str,
        method: &'static str,
        port: ScmPort,
        conf: &Configuration,
        user: &str,
    ) -> Result<Self, AddressError> {
        let nodes = addresses::scm_nodes(conf)?;
        let nodes: Result<_, _> = nodes.iter().map(|node| node.require(port)).collect();
        Ok(Self::configured(protocol, method, nodes?, conf, user)?)
    }

    /// As [`Self::new`], with the retry settings and `ipc.*` keys of a configuration.
    pub fn configured(
        protocol: &'static str,
        method: &'static str,
        nodes: Vec<HostPort>,
        conf: &Configuration,
        user: &str,
    ) -> Result<Self, ConfigError> {
        Self::chosen(protocol, method, nodes, ScmClientSettings::read(conf)?, conf, user)
    }

    /// Creates a channel with explicit retry and timeout `settings`, and the `ipc.*` settings of
    /// `conf`.
    pub fn chosen(
        protocol: &'static str,
        method: &'static str,
        nodes: Vec<HostPort>,
        settings: ScmClientSettings,
        conf: &Configuration,
        user: &str,
    ) -> Result<Self, ConfigError> {
        let ipc = ClientSettings::read(conf)?;
        Ok(Self::with_ipc(protocol, method, nodes, settings, ipc, user))
    }

    fn with_ipc(
        protocol: &'static str,
        method: &'static str,
        nodes: Vec<HostPort>,
        settings: ScmClientSettings,
        ipc: ClientSettings,
        user: &str,
    ) -> Self {
        let rpc = ClientSettings {
            call_timeout: settings.call_timeout,
            connect_timeout: settings.connect_timeout,
            ..ipc
        };
        let rpc = RpcClient::new(rpc, user);
        let current = AtomicUsize::new(0);
        let (away, observer) = (AtomicBool::new(false), RwLock::new(None));
        let mismatches = Mismatches::default();
        let shared = Shared {
            rpc,
            protocol,
            method,
            nodes,
            current,
            search: LeaderSearch::default(),
            settings,
            away,
            observer,
            mismatches,
            transport: OnceLock::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    pub fn set_transport(&self, transport: Arc<dyn RpcTransport>) {
        self.shared.transport.get_or_init(|| transport);
    }

    /// Reports SCM outages to `observer` instead of the log.
    pub fn observe(&self, observer: Observer) {
        *self.shared.observer.write() = Some(observer);
    }

    /// Skips the SCMs of other clusters from now on: see [`cluster::check`].
    pub fn expect_cluster(
        &self,
        id: &str,
        request: Vec<u8>,
        cluster_of: fn(Bytes) -> Option<String>,
    ) {
        let Shared { rpc, protocol, method, .. } = &*self.shared;
        rpc.check_servers(cluster::check((protocol, method), request, cluster_of, id));
    }

    /// The SCMs that were recently skipped for their cluster id, with the error.
    pub fn mismatches(&self) -> Vec<(HostPort, String)> {
        let recent = self.shared.mismatches.recent().into_iter();
        recent.map(|(at, message)| (self.shared.nodes[at].clone(), message)).collect()
    }

    /// Sends the request to every SCM once.
    pub async fn call_each(
        &self,
        request: Bytes,
        timeout: Duration,
    ) -> Vec<(HostPort, Option<Result<Bytes, CallError>>)> {
        let (shared, request) = (&*self.shared, &request);
        let calls = (0..shared.nodes.len()).map(|at| async move {
            let call = shared.try_once(at, shared.method, shared.rpc.next_call(), request.clone());
            (shared.nodes[at].clone(), tokio::time::timeout(timeout, call).await.ok())
        });
        futures_util::future::join_all(calls).await
    }

    /// Sends the request to the presumed leader, and retries or fails over depending on the error.
    /// All attempts use the same call id.
    pub fn call(&self, request: Bytes) -> BoxFuture<'_, Result<Bytes, ScmError>> {
        self.call_method(self.shared.method, request)
    }

    /// Sends an idempotent request to every SCM. One must serve it; a failure of the others, which may be down, is a warning.
    pub async fn call_all(&self, request: Bytes) -> Result<Bytes, ScmError> {
        let (shared, request) = (&*self.shared, &request);
        let response = self.call(request.clone()).await?;
        let calls =
            (0..shared.nodes.len()).filter(|_| shared.nodes.len() > 1).map(|at| async move {
                let call =
                    shared.try_once(at, shared.method, shared.rpc.next_call(), request.clone());
                let error = match tokio::time::timeout(BROADCAST_TIMEOUT, call).await {
                    Ok(Ok(_)) => return,
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "timed out".to_owned(),
                };
                shared.warn(&format!("the request failed on SCM {}: {error}", shared.nodes[at]));
            });
        futures_util::future::join_all(calls).await;
        Ok(response)
    }

    /// Calls another RPC method of the protocol on the leader, with the retries of [`Self::call`].
    pub fn call_method(
        &self,
        method: &'static str,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, ScmError>> {
        // Boxed: compiled here once, and not again in every crate that awaits it.
        Box::pin(self.exchange(method, request, leader_search::DELAY))
    }

    /// As [`Self::call`], for a request that changes the leader. The new leader would execute it again, so it goes to one SCM at a time.
    pub async fn call_exclusively(&self, request: Bytes) -> Result<Bytes, ScmError> {
        self.exchange(self.shared.method, request, Duration::MAX).await
    }

    async fn exchange(
        &self,
        method: &'static str,
        request: Bytes,
        search_delay: Duration,
    ) -> Result<Bytes, ScmError> {
        let shared = &*self.shared;
        if shared.nodes.is_empty() {
            return Err(ScmError::Unavailable { tries: 0, last: "no SCM is configured".into() });
        }
        let mut id = shared.rpc.next_call();
        let (began, retries) = (Instant::now(), shared.settings.retries());
        // Tries since the last pause: each SCM is asked once before waiting, and that counts as one retry.
        let (mut round, mut pauses) = (0, 0);
        loop {
            let first = shared.current.load(Ordering::Relaxed) % shared.nodes.len();
            let next_id = leader_search::attempts(id);
            let call = |at| shared.try_once(at, method, next_id(), request.clone());
            let is_final = |error: &CallError| Advice::after(error) == Advice::Fail;
            let members = (first, shared.nodes.len());
            let (at, response) = shared.search.call(members, search_delay, call, is_final).await;
            if at != first {
                shared.current.store(at, Ordering::Relaxed);
            }
            let error = match response {
                Ok(response) => {
                    shared.mismatches.note(at, None);
                    shared.is_back(at);
                    return Ok(response);
                }
                Err(error) => error,
            };
            if let Some(message) = shared.mismatches.note(at, Some(&error))
                && shared.mismatches.recent().len() == shared.nodes.len()
            {
                let (class, message) = ("java.io.IOException".to_owned(), message.to_owned());
                return Err(ScmError::Remote { class, message });
            }
            let advice = Advice::after(&error);
            if advice == Advice::Fail {
                return Err(final_error(error));
            }
            if let (Advice::FailOver { suggested: Some(_) }, CallError::Remote { message, .. }) =
                (&advice, &error)
            {
                ozone_transport::resolver::take_hint(message);
            }
            let tries = id.retry.cast_unsigned() + 1;
            let ends_round = advice == Advice::RetryHere || round + 1 >= shared.nodes.len();
            let is_over = began.elapsed() >= shared.settings.retry_interval * retries;
            if ends_round && pauses >= retries && is_over {
                return Err(ScmError::Unavailable { tries, last: error.to_string() });
            }
            debug!(node = %shared.nodes[at], %error, tries, "SCM request failed; retrying");
            id.retry += 1;
            round += 1;
            if advice != Advice::RetryHere {
                shared.fail_over(at, &advice);
            }
            if ends_round {
                round = 0;
                // Former members may suggest each other, so later rounds begin at each SCM in turn.
                if pauses > 0 && advice != Advice::RetryHere {
                    shared.current.store(pauses as usize % shared.nodes.len(), Ordering::Relaxed);
                }
                let waited = began.elapsed();
                if waited >= REPORTED_WAIT_MIN.min(shared.settings.retry_interval) {
                    shared.is_away(at, &error);
                }
                let soon = (PAUSE_MIN * 2_u32.saturating_pow(pauses.min(16))).min(PAUSE_SOON);
                let pause = if waited < SOON { soon } else { shared.settings.retry_interval };
                pauses += 1;
                tokio::time::sleep(pause.min(shared.settings.retry_interval)).await;
            }
        }
    }
}

impl Shared {
    /// Reports, once per outage, that SCM is unavailable and why.
    fn is_away(&self, at: usize, error: &CallError) {
        if self.away.swap(true, Ordering::Relaxed) {
            return;
        }
        let (node, most) = (&self.nodes[at], self.settings.retry_timeout);
        let text = error.to_string();
        let reason = text.lines().next().unwrap_or_default();
        let reason = format!("SCM at {node} is unavailable: {reason}; retrying for {most:?}");
        self.warn(&reason);
    }

    fn warn(&self, message: &str) {
        match self.observer.read().clone() {
            Some(observer) => observer(message),
            None => warn!("{message}"),
        }
    }

    fn is_back(&self, at: usize) {
        if self.away.load(Ordering::Relaxed) && self.away.swap(false, Ordering::Relaxed) {
            info!(node = %self.nodes[at], "SCM is available again");
        }
    }

    async fn try_once(
        &self,
        at: usize,
        method: &'static str,
        id: hadoop_rpc::client::CallId,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        if let Some(transport) = self.transport.get() {
            return transport.call(method, id, request).await;
        }
        let node = &self.nodes[at];
        let address = match node.resolve().await {
            Ok(address) => address,
            Err(error) => {
                // A DNS failure is reported as a remote error, because a connection error needs a
                // socket address.
                return Err(CallError::Remote {
                    class: "java.net.UnknownHostException".to_owned(),
                    message: format!("{node}: {error}"),
                    fatal: false,
                });
            }
        };
        let call = |address, id| self.rpc.call(address, self.protocol, method, id, request.clone());
        moved_server::call((node, address), id, call).await
    }

    /// Fails over from the SCM at index `at` to the suggested leader or the next SCM, unless a
    /// concurrent call has already done so.
    fn fail_over(&self, at: usize, advice: &Advice) {
        let suggested = match advice {
            Advice::FailOver { suggested: Some(leader) } => {
                self.nodes.iter().position(|node| node.to_string() == *leader)
            }
            _ => None,
        };
        // The follower of another cluster suggests its own leader.
        let foreign = self.mismatches.recent();
        let next = suggested
            .filter(|next| *next != at && !foreign.contains_key(next))
            .unwrap_or((at + 1) % self.nodes.len());
        let _ = self.current.compare_exchange(at, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}

fn final_error(error: CallError) -> ScmError {
    match error {
        CallError::Remote { class, message, .. } => ScmError::Remote { class, message },
        other => ScmError::Unavailable { tries: 1, last: other.to_string() },
    }
}
