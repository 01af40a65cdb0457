//! The RPC client of the Ozone Manager, with leader failover and follower reads.

pub mod cluster;
mod contacts;
mod failover;
mod follower;
mod gateways;
mod job;
mod targets;
mod time;

use compile_once::compile_once;
use hadoop_rpc::trace;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId, ClientSettings as RpcSettings, RpcClient};
use hadoop_rpc::server::LocalServer;
use hdds_client::RpcTransport;
use hdds_client::addresses::om_services;
use hdds_client::leader_search::{self, LeaderSearch};
use hdds_client::moved_server;
use om_proto::disks::CLIENT_SUFFIX;
use om_proto::disks::DiskRequest;
use om_proto::extended::{self, Extended};
use om_proto::inode::CallOrigin;
use om_proto::{
    OmRequest, OmResponse, ReadConsistencyHint, ReadConsistencyProto, S3Authentication, Status,
    Type,
};
use ozone_config::Configuration;
use parking_lot::RwLock;
use prost::Message;

use crate::settings::FailoverSettings;
use crate::{ClientError, OmError};
use failover::{Failover, Next, Outcome};
pub use gateways::LogObserver;
pub use job::Job;
pub use targets::{OmAddress, OmTarget};

/// A method of a protocol on the wire.
#[derive(Clone, Copy)]
pub(crate) struct Method {
    protocol: &'static str,
    name: &'static str,
    /// How long a call waits for one OM before it also goes to the others.
    search_delay: Duration,
}

/// The RPC method that carries regular client requests.
const SUBMIT: Method = Method {
    protocol: "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol",
    name: "submitRequest",
    search_delay: leader_search::DELAY,
};

const SUBMIT_EXTENDED: Method = Method { name: extended::METHOD, ..SUBMIT };

impl Method {
    /// Returns the method `name` of `OMAdminProtocol`.
    pub(crate) const fn of_admins(name: &'static str) -> Self {
        Self {
            protocol: "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol",
            name,
            search_delay: ADMIN_SEARCH_DELAY,
        }
    }
}
/// `ClientVersion.BUCKET_LAYOUT_SUPPORT`, the current one.
const CLIENT_VERSION: u32 = 3;
/// How long a create or allocate is retried while SCM is in safe mode or has no pipeline, as by Java's client.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(90);
/// How long an allocation is retried while datanodes are full. That covers writes that were only queued, whereas deletions take minutes to free space.
const OUT_OF_SPACE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between allocation retries while SCM is in safe mode or has no pipeline.
const ALLOCATION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout of the readiness check, which is below the default timeout of a Kubernetes probe.
const READINESS_TIMEOUT: Duration = Duration::from_millis(900);

/// Retry waits shorter than this are not reported to the observer.
const REPORTED_WAIT_MIN: Duration = Duration::from_millis(500);
/// How long an administrative call waits before it also goes to the other OMs. It may itself change the leader.
const ADMIN_SEARCH_DELAY: Duration = Duration::from_secs(1);

const FOLLOWER_READS: &str = "ozone.client.follower.read.enabled";

/// Reads that any member may answer (`OmUtils.shouldSendToFollower`).
const READS: [Type; 17] = [
    Type::InfoVolume,
    Type::ListVolume,
    Type::InfoBucket,
    Type::ListBuckets,
    Type::LookupKey,
    Type::GetKeyInfo,
    Type::ListKeys,
    Type::ListKeysLight,
    Type::GetFileStatus,
    Type::LookupFile,
    Type::ListStatus,
    Type::ListStatusLight,
    Type::GetAcl,
    Type::GetObjectTagging,
    Type::ListMultiPartUploadParts,
    Type::ListMultipartUploads,
    Type::GetS3VolumeContext,
];

/// A callback that receives the reason whenever a call has to wait for a retry.
pub type Observer = Arc<dyn Fn(&str) + Send + Sync>;

/// A client of the Ozone Managers of one service. Clones share the connections and the last known
/// leader.
#[derive(Clone)]
pub struct OmClient {
    inner: Arc<Inner>,
    /// The S3 identity on whose behalf requests are sent, if any.
    s3: Option<Arc<S3Authentication>>,
    log_observer: Option<LogObserver>,
    pub(crate) disk_request: Option<DiskRequest>,
    /// Whether this is a gateway's own client, which looks up buckets for the requests of the gateway's users.
    pub(crate) looks_up_buckets: bool,
    origin: Option<CallOrigin>,
    /// The address of the client for whom a gateway sends the requests.
    pub(crate) client_address: Option<IpAddr>,
    job: Option<Arc<Job>>,
}

struct Inner {
    rpc: RpcClient,
    /// If set, calls use this transport instead of `rpc`.
    transport: OnceLock<Arc<dyn RpcTransport>>,
    /// The configured ones, with which `members` begins.
    targets: Vec<OmTarget>,
    members: Arc<targets::Members>,
    epochs: Arc<gateways::Epochs>,
    /// The node id of the OM in this process, and its server.
    local: OnceLock<(String, LocalServer)>,
    /// Whether the host name that the user gave has never resolved. A resolution failure is then
    /// more likely a typo than an outage, and is not retried.
    doubtful: AtomicBool,
    /// The configured OM service ids (`ozone.om.service.ids`), for error messages.
    services: Vec<String>,
    /// The index in `members` of the last known leader.
    leader: Arc<AtomicUsize>,
    search: Arc<LeaderSearch>,
    contacts: Arc<contacts::Contacts>,
    follower: Arc<follower::Follower>,
    /// Whether reads may go to followers (`ozone.client.follower.read.enabled`). Cleared once a
    /// follower rejects a read.
    follower_reads: AtomicBool,
    /// Free text that identifies this client in OM's logs (`OMRequest.clientId`).
    name: String,
    settings: FailoverSettings,
    observer: RwLock<Option<Observer>>,
    /// How long an allocation is retried while there is no pipeline.
    pipeline_timeout: RwLock<Duration>,
}

impl OmClient {
    /// Returns a client that shares these connections and acts as an S3 access id whose signature
    /// the caller has verified.
    #[must_use]
    pub fn for_access_id(&self, id: &str) -> Self {
        self.for_s3(S3Authentication {
            access_id: Some(id.to_owned()),
            proven: Some(true),
            ..S3Authentication::default()
        })
    }

    /// Returns a client that shares these connections and acts as an S3 access id, whose
    /// `signature` of `text` the Ozone Manager verifies itself.
    #[must_use]
    pub fn for_signed_text(&self, id: &str, text: &str, signature: &str) -> Self {
        self.for_s3(S3Authentication {
            s3_action: None,
            access_id: Some(id.to_owned()),
            string_to_sign: Some(text.to_owned()),
            signature: Some(signature.to_owned()),
            proven: None,
        })
    }

    /// A client of the same Ozone Managers with other connections, made from this one's.
    pub(crate) fn with_rpc(&self, other: impl FnOnce(&RpcClient) -> RpcClient) -> Self {
        let own = &*self.inner;
        let inner = Inner {
            rpc: other(&own.rpc),
            transport: own.transport.clone(),
            targets: own.targets.clone(),
            members: own.members.clone(),
            epochs: own.epochs.clone(),
            local: own.local.clone(),
            doubtful: own.doubtful.load(Ordering::Relaxed).into(),
            services: own.services.clone(),
            leader: own.leader.clone(),
            search: own.search.clone(),
            contacts: own.contacts.clone(),
            follower: own.follower.clone(),
            follower_reads: own.follower_reads.load(Ordering::Relaxed).into(),
            name: own.name.clone(),
            settings: own.settings.clone(),
            observer: RwLock::new(own.observer.read().clone()),
            pipeline_timeout: RwLock::new(*own.pipeline_timeout.read()),
        };
        Self {
            inner: Arc::new(inner),
            s3: None,
            log_observer: None,
            disk_request: None,
            looks_up_buckets: false,
            origin: None,
            client_address: None,
            job: self.job.clone(),
        }
    }

    /// Checks that a leader responds within a second, for a gateway's readiness probe. Both results
    /// carry a message for the operator.
    ///
    /// # Errors
    /// No leader responded in time.
    pub async fn check_leader(&self) -> Result<String, String> {
        let request = OmRequest {
            cmd_type: Type::ServiceList.into(),
            service_list_request: Some(Box::default()),
            ..OmRequest::default()
        };
        match tokio::time::timeout(READINESS_TIMEOUT, self.exchange(request)).await {
            Ok(Ok(_)) => Ok("the Ozone Manager leader responds".to_owned()),
            Ok(Err(error)) => {
                tracing::warn!(%error, "the readiness probe failed");
                Err("the request to the Ozone Manager failed; see the log".to_owned())
            }
            Err(_) => Err("timed out waiting for an Ozone Manager leader".to_owned()),
        }
    }

    pub(crate) fn for_call(&self, origin: Option<CallOrigin>) -> Self {
        Self { origin, ..self.clone() }
    }

    fn for_s3(&self, caller: S3Authentication) -> Self {
        Self { s3: Some(Arc::new(caller)), ..self.clone() }
    }

    /// A client of the service at `address`. Connects on first use.
    ///
    /// # Errors
    /// The configuration names no such service.
    pub fn new(
        conf: &Configuration,
        address: &OmAddress,
        user: &str,
        settings: &FailoverSettings,
    ) -> Result<Self, ClientError> {
        let mut targets = targets::find(conf, address)?;
        let services = om_services(conf)?;
        let doubtful = matches!(address, OmAddress::Named(name, _) if !services.contains(name))
            && targets.iter().all(OmTarget::is_name);
        // Different clients begin at different members, so that no follower gets all first calls.
        let first = rand::random_range(0..targets.len().max(1));
        targets.rotate_left(first);
        let rpc = RpcSettings { call_timeout: settings.call_timeout, ..RpcSettings::read(conf)? };
        Ok(Self {
            inner: Arc::new(Inner {
                rpc: RpcClient::new(rpc, user),
                transport: OnceLock::new(),
                members: Arc::new(targets::Members::new(&targets)),
                epochs: Arc::default(),
                targets,
                local: OnceLock::new(),
                doubtful: AtomicBool::new(doubtful),
                services,
                leader: Arc::default(),
                search: Arc::default(),
                contacts: Arc::default(),
                follower: Arc::new(follower::Follower::new(conf.is_set(FOLLOWER_READS))),
                follower_reads: AtomicBool::new(conf.boolean(FOLLOWER_READS, true)?),
                name: format!(
                    "client-{:012X}{CLIENT_SUFFIX}",
                    rand::random::<u64>() & 0xffff_ffff_ffff
                ),
                settings: settings.clone(),
                observer: RwLock::new(None),
                pipeline_timeout: RwLock::new(ALLOCATION_TIMEOUT),
            }),
            s3: None,
            log_observer: None,
            disk_request: None,
            looks_up_buckets: false,
            origin: None,
            client_address: None,
            job: None,
        })
    }

    pub(crate) fn set_transport(&self, transport: Arc<dyn RpcTransport>) {
        self.inner.transport.get_or_init(|| transport);
    }

    /// Makes a new client reach the OM `node`, or its only one, within this process.
    #[doc(hidden)]
    pub fn set_local(&self, node: &str, server: LocalServer) {
        let Inner { targets, local, leader, follower_reads, .. } = &*self.inner;
        let own = targets.iter().position(|it| it.node == node || targets.len() == 1);
        if let Some(own) = own {
            local.get_or_init(|| (targets[own].node.clone(), server));
            leader.store(own, Ordering::Relaxed);
            follower_reads.store(false, Ordering::Relaxed);
        }
    }

    /// Calls `observer` whenever a call has to wait before it is tried again.
    pub fn observe(&self, observer: Observer) {
        *self.inner.observer.write() = Some(observer);
    }

    /// Sets how long this client and its clones retry a write while SCM has no pipeline; 90 seconds by default. If datanodes are out of
    /// space, it retries for at most 5 seconds.
    pub fn set_pipeline_timeout(&self, timeout: Duration) {
        *self.inner.pipeline_timeout.write() = timeout;
    }

    /// The configured Ozone Managers, and those that they have named in response to [`Self::report_gateway`].
    pub fn members(&self) -> Arc<[OmTarget]> {
        self.inner.members.get()
    }

    /// The configured Ozone Managers.
    pub fn targets(&self) -> &[OmTarget] {
        &self.inner.targets
    }

    /// Sends one request to the leader and returns its answer if the status is OK. Fills in what
    /// every request carries.
    ///
    /// # Errors
    /// [`ClientError::Om`] for another status, [`ClientError::Rpc`] if no leader answered.
    #[compile_once]
    pub async fn submit(&self, request: OmRequest) -> Result<OmResponse, ClientError> {
        let response = self.exchange(request).await?;
        if response.status == i32::from(Status::Ok) {
            return Ok(response);
        }
        Err(status_error(response.status, response.message))
    }

    /// Submits a request for a page of `rows` rows, and halves the page size while the response
    /// exceeds the client's size limit. A few long names therefore do not fail a listing.
    ///
    /// # Errors
    /// See [`Self::submit`].
    pub(crate) async fn submit_page(
        &self,
        mut rows: u32,
        request: impl Fn(u32) -> OmRequest,
    ) -> Result<OmResponse, ClientError> {
        loop {
            match self.submit(request(rows)).await {
                Err(ClientError::Rpc(_, Some(error))) if rows > 1 && error.is_answer_too_long() => {
                    tracing::debug!(rows, %error, "retrying with a smaller page size");
                    rows /= 2;
                }
                other => return other,
            }
        }
    }

    /// As [`Self::submit`], but retries while SCM is in safe mode or has no pipeline, for up to 90 seconds: for
    /// requests that allocate blocks. Both have the status `SCM_IN_SAFE_MODE`; the message names the cause.
    ///
    /// # Errors
    /// See [`Self::submit`].
    #[compile_once]
    pub async fn submit_patiently(&self, request: OmRequest) -> Result<OmResponse, ClientError> {
        let mut waits_since = None;
        loop {
            let error = match self.submit(request.clone()).await {
                Err(ClientError::Om(error)) if error.status == Status::ScmInSafeMode => error,
                other => return other,
            };
            let is_out_of_space = hdds_client::reserve::is_out_of_space(&error.message);
            // A block volume frees space instead of waiting for it.
            if self.disk_request.is_some() && is_out_of_space {
                return Err(error.into());
            }
            let (reason, timeout) = if error.message.contains("SafeModePrecheck") {
                ("SCM is in safe mode: not enough datanodes have reported yet", ALLOCATION_TIMEOUT)
            } else if is_out_of_space {
                (&*error.message, OUT_OF_SPACE_TIMEOUT.min(*self.inner.pipeline_timeout.read()))
            } else {
                (&*error.message, *self.inner.pipeline_timeout.read())
            };
            if waits_since.get_or_insert_with(tokio::time::Instant::now).elapsed() >= timeout {
                return Err(error.into());
            }
            self.notify_observer(reason);
            tokio::time::sleep(ALLOCATION_RETRY_INTERVAL).await;
        }
    }

    /// Sends one request to the leader and returns its answer whatever the status.
    ///
    /// # Errors
    /// [`ClientError::Rpc`] if no leader answered.
    #[compile_once]
    pub async fn exchange(&self, request: OmRequest) -> Result<OmResponse, ClientError> {
        decode_response(self.ask(request).await?)
    }

    /// Sends a request and returns the undecoded response. The future is boxed so that it is
    /// compiled once here, not in every crate that awaits it.
    pub(crate) fn ask(&self, request: OmRequest) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        let response = self.send(request);
        match &self.job {
            Some(job) => Box::pin(async { job.receive(response.await?) }),
            None => response,
        }
    }

    fn send(&self, mut request: OmRequest) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        request.trace_id = Some(trace::current());
        request.client_id =
            [self.disk_request.map_or("", DiskRequest::prefix), &self.inner.name].concat();
        if self.looks_up_buckets {
            request.client_id.insert_str(0, om_proto::guards::BUCKET_LOOKUP);
        }
        if let Some(origin) = self.origin {
            request.client_id.insert_str(0, &origin.to_string());
        }
        request.version = Some(CLIENT_VERSION);
        if let Some(caller) = &self.s3 {
            request.s3_authentication = Some(Box::new(S3Authentication::clone(caller)));
        }
        if let Some(address) = self.client_address {
            request.user_info.get_or_insert_default().remote_address = Some(address.to_string());
        }
        // Signed requests go to the leader, because Java OMs lose the signer's identity on follower
        // reads.
        let is_signed = self.s3.as_ref().is_some_and(|caller| caller.signature.is_some());
        let is_for_any_member = self.inner.targets.len() > 1
            && !is_signed
            && self.inner.follower_reads.load(Ordering::Relaxed)
            && READS.contains(&request.cmd_type());
        let read = is_for_any_member.then(|| self.inner.follower.begin_read());
        let anywhere = read.as_ref().is_some_and(follower::Read::is_for_follower);
        let consistency = if anywhere {
            ReadConsistencyProto::LinearizableAllowFollower
        } else {
            ReadConsistencyProto::Default
        };
        request.read_consistency_hint = hint(consistency);
        if Extended::from_request(&request).is_some() {
            request.set_cmd_type(Type::UnknownCommand);
            return Box::pin(self.ask_extended(self.encode(&request)));
        }
        let body = self.encode(&request);
        let method = match request.cmd_type() {
            Type::TransferLeadership => Method { search_delay: ADMIN_SEARCH_DELAY, ..SUBMIT },
            _ => SUBMIT,
        };
        let response = self.ask_leader(method, body, read);
        match &self.log_observer {
            Some(observer) => Box::pin(gateways::observed(observer, request, response)),
            None => Box::pin(response),
        }
    }

    async fn ask_extended(&self, body: Bytes) -> Result<Bytes, ClientError> {
        self.call_if_supported(SUBMIT_EXTENDED, body).await?.ok_or_else(|| {
            let message =
                "The Ozone Manager is Java Ozone or an earlier release, which lacks this operation";
            status_error(Status::NotSupportedOperation.into(), Some(message.to_owned()))
        })
    }

    /// Returns `None` if the leader lacks the method, as Java Ozone and earlier releases may.
    async fn call_if_supported(
        &self,
        method: Method,
        body: Bytes,
    ) -> Result<Option<Bytes>, ClientError> {
        match Box::pin(self.ask_leader_as(method, body)).await {
            Err(ClientError::Rpc(_, Some(CallError::Remote { class, .. })))
                if class.ends_with("RpcNoSuchMethodException") =>
            {
                Ok(None)
            }
            response => response.map(Some),
        }
    }

    async fn ask_leader(
        &self,
        method: Method,
        body: Bytes,
        read: Option<follower::Read<'_>>,
    ) -> Result<Bytes, ClientError> {
        self.check_name().await?;
        let id = self.inner.rpc.next_call();
        if read.as_ref().is_some_and(follower::Read::is_for_follower) {
            self.read_anywhere(id, body).await
        } else {
            self.call(method, id, body).await
        }
    }

    /// Calls the given RPC method on the leader, with failover.
    #[compile_once]
    pub(crate) async fn ask_leader_as(
        &self,
        method: Method,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        self.call(method, self.inner.rpc.next_call(), body).await
    }

    /// Calls a method of `OMAdminProtocol` on the leader, with an encoded request.
    ///
    /// # Errors
    /// [`ClientError::Rpc`] if no leader answered, or it lacks the method.
    pub async fn call_admin(
        &self,
        method: &'static str,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        self.check_name().await?;
        self.ask_leader_as(Method::of_admins(method), body).await
    }

    /// Calls one specific Ozone Manager, whether or not it is the leader, without failover.
    #[compile_once]
    pub(crate) async fn ask_member(
        &self,
        target: &OmTarget,
        method: Method,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let answer = self.call_one(target, method, self.inner.rpc.next_call(), body).await;
        answer.map_err(|error| ClientError::Rpc(first_line(&error), Some(error)))
    }

    /// Fails at once if a user-supplied host name cannot be resolved, instead of retrying it.
    async fn check_name(&self) -> Result<(), ClientError> {
        let inner = &*self.inner;
        if !inner.doubtful.load(Ordering::Relaxed) {
            return Ok(());
        }
        for target in &inner.targets {
            target.rpc.resolve().await.map_err(|error| {
                let services = inner.services.join(",");
                let text = format!(
                    "Cannot resolve OM host {} in the URI\n{error}; no service of \
                     ozone.om.service.ids ({services}) has this name",
                    target.rpc.host
                );
                ClientError::Rpc(text, None)
            })?;
        }
        inner.doubtful.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Calls the target `at`, and while it is silent sends the same call to the other OMs. A
    /// follower rejects it, and a new leader knows what the old one has done. Returns the
    /// result with the index of the OM that responded.
    async fn call_or_find(
        &self,
        (at, targets): (usize, &[OmTarget]),
        method: Method,
        call: CallId,
        body: &Bytes,
    ) -> (usize, Result<Bytes, CallError>) {
        let next_id = leader_search::attempts(call);
        let ask = |to: usize| {
            // The search drops the followers' redirects, although their hints may be the only way to a leader that has moved.
            self.call_one(&targets[to], method, next_id(), body.clone()).inspect_err(|error| {
                if let CallError::Remote { message, .. } = error
                    && matches!(failover::classify(error, targets), Outcome::NotLeader { .. })
                {
                    ozone_transport::resolver::take_hint(message);
                }
            })
        };
        let is_final = |error: &CallError| {
            matches!(failover::classify(error, targets), Outcome::Denied | Outcome::Unsupported)
        };
        self.inner.search.call((at, targets.len()), method.search_delay, ask, is_final).await
    }

    async fn call(&self, method: Method, id: CallId, body: Bytes) -> Result<Bytes, ClientError> {
        let inner = &*self.inner;
        let first = inner.leader.load(Ordering::Relaxed);
        let mut failover = Failover::new(inner.targets.len(), first, &inner.settings);
        let mut retry = id.retry;
        let mut unreachable = Vec::new();
        loop {
            let call = CallId { retry, ..id };
            let members = self.members();
            failover.extend_to(members.len());
            let (at, answer) =
                self.call_or_find((failover.target(), &members), method, call, &body).await;
            let target = &members[at];
            failover.move_to(at);
            let error = match answer {
                Ok(answer) => {
                    inner.leader.store(failover.target(), Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            retry = retry.saturating_add(1);
            let outcome = failover::classify(&error, &members);
            unreachable.resize(members.len(), false);
            unreachable[at] = outcome == failover::Outcome::Unreachable;
            match failover.on(outcome) {
                Next::Retry { wait } => {
                    if wait >= REPORTED_WAIT_MIN.min(inner.settings.wait) {
                        let quorum = inner.missing_quorum(&unreachable);
                        self.notify_observer(&(quorum + &inner.waiting(target, &error)));
                    }
                    tokio::time::sleep(wait).await;
                }
                Next::Fail => return Err(ClientError::Rpc(first_line(&error), Some(error))),
                Next::GiveUp => {
                    let text =
                        inner.retries_exhausted(retry, &inner.missing_quorum(&unreachable), &error);
                    return Err(ClientError::Rpc(text, Some(error)));
                }
            }
        }
    }

    async fn call_one(
        &self,
        target: &OmTarget,
        method: Method,
        call: CallId,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        if let Some(transport) = self.inner.transport.get() {
            return transport.call(method.name, call, body).await;
        }
        let Inner { rpc, local, contacts, .. } = &*self.inner;
        let is_request = [SUBMIT.name, SUBMIT_EXTENDED.name].contains(&method.name);
        let guarded = |body| {
            let now = tokio::time::Instant::now();
            (now, if is_request { contacts.guard(&target.node, now, body) } else { body })
        };
        let (sent, response) = match local.get().filter(|(node, _)| *node == target.node) {
            Some((_, server)) => {
                let (sent, body) = guarded(body);
                let response = rpc.call_local(server, method.protocol, method.name, call, body);
                (sent, Box::pin(response).await?)
            }
            None => {
                let address = target.address().await?;
                let (sent, body) = guarded(body);
                let send =
                    |address, id| rpc.call(address, method.protocol, method.name, id, body.clone());
                (sent, moved_server::call((&target.rpc, address), call, send).await?)
            }
        };
        if is_request {
            contacts.note_served(&target.node, sent);
        }
        Ok(response)
    }

    pub(crate) fn notify_observer(&self, reason: &str) {
        tracing::debug!(reason, "Ozone Manager request failed; waiting to retry");
        let observer = self.inner.observer.read().clone();
        if let Some(observer) = observer {
            observer(reason);
        }
    }
}

impl Inner {
    /// Formats the retry notice: which OM failed, why, and how long the retries may take.
    fn waiting(&self, target: &OmTarget, error: &CallError) -> String {
        let tries = self.settings.attempts_max;
        let rounds = tries / u32::try_from(self.targets.len()).unwrap_or(u32::MAX).max(1);
        let most = self.settings.wait * rounds;
        let text = first_line(error);
        let place = target.rpc.to_string();
        // A connection error already starts with the address, so strip the duplicate.
        let text = text.strip_prefix(&format!("{place}: ")).unwrap_or(&text);
        let node = if target.node == place { place } else { format!("{} ({place})", target.node) };
        format!(
            "Ozone Manager {node}: {text}; up to {tries} attempts in {} s \
             (ozone.client.failover.max.attempts)",
            most.as_secs()
        )
    }

    /// Returns a message if too many members of an HA service are unreachable to form a quorum, and
    /// otherwise an empty string.
    fn missing_quorum(&self, unreachable: &[bool]) -> String {
        let down = self.targets.iter().zip(unreachable).filter(|(_, is_down)| **is_down);
        let mut down: Vec<&str> = down.map(|(target, _)| target.node.as_str()).collect();
        if self.targets.len() == 1 || 2 * down.len() < self.targets.len() {
            return String::new();
        }
        down.sort_unstable();
        format!("No quorum of Ozone Managers: {} not reachable. ", down.join(", "))
    }

    fn retries_exhausted(&self, tries: i32, quorum: &str, error: &CallError) -> String {
        let places: Vec<String> =
            self.targets.iter().map(|target| target.rpc.to_string()).collect();
        format!(
            "Could not determine or connect to OM Leader. {quorum}{tries} attempts at {}; last error: {}",
            places.join(", "),
            first_line(error)
        )
    }
}

fn hint(consistency: ReadConsistencyProto) -> Option<Box<ReadConsistencyHint>> {
    let read_consistency = Some(consistency.into());
    Some(Box::new(ReadConsistencyHint { read_consistency, local_lease_context: None }))
}

/// Decodes an OM response, or the subset of its fields that `T` declares.
pub(crate) fn decode<T: Message + Default>(answer: Bytes) -> Result<T, ClientError> {
    T::decode(answer).map_err(|error| undecodable(&error))
}

pub(crate) fn decode_response(response: Bytes) -> Result<OmResponse, ClientError> {
    OmResponse::decoded(response).map_err(|error| undecodable(&error))
}

fn undecodable(error: &prost::DecodeError) -> ClientError {
    ClientError::Rpc(format!("failed to decode the Ozone Manager's response: {error}"), None)
}

/// Converts a status other than OK and its message into an error.
pub(crate) fn status_error(status: i32, message: Option<String>) -> ClientError {
    let status = Status::try_from(status).unwrap_or(Status::InternalError);
    OmError::new(status, message.unwrap_or_default()).into()
}

/// Returns the first line of an RPC error, which is the part to show to a user.
fn first_line(error: &CallError) -> String {
    let text = match error {
        CallError::Remote { message, .. } => message.clone(),
        other => other.to_string(),
    };
    text.lines().next().unwrap_or_default().to_owned()
}
