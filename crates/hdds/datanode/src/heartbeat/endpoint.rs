//! One SCM (or Recon): GETVERSION → REGISTER → HEARTBEAT, and back to the start on `reregister`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use hdds_client::scm::{ScmDatanodeClient, ScmError};
use hdds_proto::hdds::{
    CommandStatusReportsProto, ContainerActionsProto, ExtendedDatanodeDetailsProto,
    IncrementalContainerReportProto, PipelineActionsProto, ScmCommandProto,
    ScmHeartbeatRequestProto, ScmRegisterRequestProto, scm_command_proto::Type,
    scm_registered_response_proto::ErrorCode,
};
use hdds_types::node::{CLUSTER_LAYOUT, PACKS_SMALL_BLOCKS};
use ozone_daemon::release::Release;
use rand::Rng;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::queue::QueuedCommand;
use super::{Mail, Mailbox, reports};
use crate::node::{Network, Node, Services};

/// Between urgent heartbeats, so that a burst of changes travels together.
const URGENT_PAUSE: Duration = Duration::from_millis(20);
/// Between heartbeats while a pipeline of this datanode is impaired.
const IMPAIRED_INTERVAL: Duration = Duration::from_secs(3);

/// After this, a datanode registers without its certificate, so that operators see it.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(10);

/// SCM gives a datanode pipelines as soon as it registers, and their TLS handshakes would fail.
async fn await_certificate(node: &Node) {
    let Some(tls) = node.security.as_ref().and_then(|security| security.tls()) else { return };
    let deadline = Instant::now() + CERTIFICATE_TIMEOUT;
    while tls.own_chain().is_empty() && Instant::now() < deadline {
        sleep(URGENT_PAUSE).await;
    }
}

enum State {
    GetVersion,
    Register(Arc<Services>),
    Heartbeat(Arc<Services>),
}

/// When each report is due.
struct Schedule {
    node: Instant,
    containers: Instant,
    pipelines: Instant,
}

/// The registration and heartbeat state for one SCM or Recon.
pub struct Endpoint {
    node: Arc<Node>,
    client: ScmDatanodeClient,
    mailbox: Arc<Mailbox>,
    interval: Duration,
    /// Set for Recon, which only receives reports: its cluster id and commands are not used.
    passive: bool,
    schedule: Schedule,
    /// The number of consecutive failed calls, which limits how often failures are logged.
    failures: u32,
    /// The id of the SCM that last responded at this address.
    scm_id: Option<String>,
    registered_at: Instant,
    remembering: Option<JoinHandle<()>>,
}

/// Ozonide's console opens the port of Java's Recon, but serves no protocol there.
fn is_of_console(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(ScmError::Remote { class, .. }) if class.ends_with("RpcNoSuchProtocolException"))
}

impl Endpoint {
    /// Creates an endpoint that has not contacted its SCM yet.
    pub fn new(
        node: Arc<Node>,
        client: ScmDatanodeClient,
        mailbox: Arc<Mailbox>,
        interval: Duration,
        passive: bool,
    ) -> Self {
        let now = Instant::now();
        let schedule = Schedule { node: now, containers: now, pipelines: now };
        Self {
            node,
            client,
            mailbox,
            interval,
            passive,
            schedule,
            failures: 0,
            scm_id: None,
            registered_at: now,
            remembering: None,
        }
    }

    /// Registers and sends heartbeats until `stop`.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut state = State::GetVersion;
        loop {
            let registered = matches!(state, State::Heartbeat(_));
            let tried = stop.run_until_cancelled(self.step(state)).await;
            let Some((next, outcome)) = tried else { return };
            let moved_on = !registered && matches!(next, State::Register(_) | State::Heartbeat(_));
            state = next;
            if outcome.is_ok() && !self.passive && matches!(state, State::Heartbeat(_)) {
                self.node.heartbeats.reached_scm();
            }
            if let Err(error) = &outcome
                && let Some(ScmError::Remote { .. }) = error.downcast_ref::<ScmError>()
                && !self.passive
            {
                // SCM may have given the id to another process.
                self.node.claim.repeat();
            }
            if self.passive && outcome.as_ref().is_err_and(is_of_console) {
                tracing::debug!("ozone.recon.address leads to a console, which takes no reports");
                stop.run_until_cancelled(sleep(self.interval)).await;
                continue;
            }
            self.log(&outcome);
            if outcome.is_ok() && moved_on {
                continue;
            }
            // An SCM that has restarted stays in safe mode until it gets the next heartbeats.
            let retry = self.node.settings.heartbeat_initial_interval.min(self.interval);
            let pause = match state {
                State::Heartbeat(_) if outcome.is_ok() => self.interval,
                State::GetVersion if outcome.is_ok() => {
                    retry.saturating_sub(self.registered_at.elapsed())
                }
                _ => retry,
            };
            // Urgent reports trigger an early heartbeat, with a longer pause if SCM is unreachable.
            let urgent = async {
                self.mailbox.urgent().await;
                if outcome.is_err() {
                    sleep(self.node.settings.heartbeat_initial_interval).await;
                } else {
                    sleep(URGENT_PAUSE).await;
                }
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep(pause) => {}
                () = self.pipeline_is_impaired(&state) => {}
                () = urgent, if matches!(state, State::Heartbeat(_)) => {}
            }
        }
    }

    /// Completes once a pipeline has a silent follower, or only two members. SCM is then likely to
    /// create another, and writes should not wait a whole interval for that command.
    async fn pipeline_is_impaired(&self, state: &State) {
        let (State::Heartbeat(services), false) = (state, self.passive) else {
            return std::future::pending().await;
        };
        let raft = &services.raft;
        loop {
            aligned_timers::tick(IMPAIRED_INTERVAL).await;
            let is_degraded = |group| raft.info(group).is_some_and(|info| info.peers.len() == 2);
            if raft.groups().into_iter().any(is_degraded)
                || !raft.silent_followers().await.is_empty()
            {
                return;
            }
        }
    }

    async fn step(&mut self, state: State) -> (State, anyhow::Result<()>) {
        match state {
            State::GetVersion => match self.get_version().await {
                Ok(services) => (State::Register(services), Ok(())),
                Err(error) => (State::GetVersion, Err(error)),
            },
            State::Register(services) => {
                await_certificate(&self.node).await;
                match self.register(&services).await {
                    Ok(()) => (State::Heartbeat(services), Ok(())),
                    Err(error) => (State::GetVersion, Err(error)),
                }
            }
            State::Heartbeat(services) => match self.heartbeat(&services).await {
                Ok(true) => (State::Heartbeat(services), Ok(())),
                Ok(false) => (State::GetVersion, Ok(())),
                Err(error) => (State::Heartbeat(services), Err(error)),
            },
        }
    }

    /// Asks SCM for its version and cluster id. The first response from any SCM opens the volumes
    /// and starts the services.
    async fn get_version(&mut self) -> anyhow::Result<Arc<Services>> {
        let version = self.client.get_version().await?;
        if self.passive {
            return self.node.services().context("waiting for SCM before Recon");
        }
        let value = |key: &str| {
            let pair = version.keys.iter().find(|pair| pair.key == key);
            pair.and_then(|pair| pair.value.clone()).filter(|value| !value.is_empty())
        };
        let cluster = value("clusterID").context("the version response of SCM has no clusterID")?;
        let scm_id = value("scmUuid").context("the version response of SCM has no scmUuid")?;
        let layout = value(CLUSTER_LAYOUT).and_then(|text| text.parse().ok());
        if self.node.services().is_none() {
            self.node.claim.granted().await;
        }
        let services = self.node.start_services(&cluster, layout).await?;
        // Pin the cluster before any heartbeat, since another cluster's SCM could have a higher
        // term.
        self.client.expect_cluster(&cluster);
        if let Some(before) = self.scm_id.replace(scm_id.clone()) {
            if before != scm_id {
                self.node.leadership.forget();
            }
            // Even the same SCM has another root if one that was rebuilt elsewhere ran meanwhile.
            self.node.security.iter().for_each(|security| security.scm_changed.notify_one());
        }
        let packs = match self.node.settings.packs_small_blocks {
            Some(packs) => packs,
            None => value(PACKS_SMALL_BLOCKS).is_some_and(|value| value == "true"),
        };
        if packs
            || services
                .store
                .containers()
                .iter()
                .any(|it| it.layout() == container_store::ChunkLayout::Packed)
        {
            let metadata = self.node.settings.metadata.clone();
            ozone_daemon::tasks::spawn_blocking(move || {
                crate::layout::set_has_packs(&metadata, true)
            })
            .await??;
        }
        services.store.pack_small_blocks(packs);
        Ok(services)
    }

    async fn register(&mut self, services: &Services) -> anyhow::Result<()> {
        let om_services =
            self.node.om_services.remember(Vec::new()).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to read the list of OM services");
                Vec::new()
            });
        // The full reports below supersede the queued changes.
        self.mailbox.clear_changes();
        let request = ScmRegisterRequestProto {
            extended_datanode_details: ExtendedDatanodeDetailsProto {
                datanode_details: reports::details(&self.node, Some(services)),
                version: Some(env!("CARGO_PKG_VERSION").to_owned()),
                setup_time: Some(self.node.started_ms),
                revision: Some(Release::running().map(|it| it.commit.clone()).unwrap_or_default()),
                build_date: Some(String::new()),
            },
            node_report: reports::node_report(&self.node, services),
            container_report: reports::container_report(services),
            pipeline_reports: reports::pipeline_report(services),
            data_node_layout_version: Some(reports::layout(services)),
        };
        let response = self.client.register(request, om_services).await?;
        if response.error_code() != ErrorCode::Success {
            bail!(
                "SCM rejected the registration of this datanode; check that both have the same software layout version"
            );
        }
        let own = self.node.identity.lock().id.to_string();
        if response.datanode_uuid != own {
            bail!("SCM registered {} instead of {own}", response.datanode_uuid);
        }
        if response.cluster_id != services.cluster_id {
            bail!(
                "cluster id mismatch: SCM has {}, this datanode has {}",
                response.cluster_id,
                services.cluster_id
            );
        }
        if !self.passive {
            self.node.adopt(
                response.hostname,
                response.ip_address,
                Network { name: response.network_name, location: response.network_location },
            );
        }
        let now = Instant::now();
        self.registered_at = now;
        let settings = &self.node.settings;
        // Spread over the first interval, so that a restarted cluster does not report in step.
        let spread = rand::rng().random_range(0.0..1.0);
        self.schedule = Schedule {
            // Report at once, because a Java SCM that knew this datanode at another version has
            // forgotten its free space.
            node: now,
            containers: now + settings.container_report_interval.mul_f64(spread),
            pipelines: now + settings.pipeline_report_interval,
        };
        tracing::info!(scm = %self.client.address(), "registered");
        Ok(())
    }

    /// Sends one heartbeat and queues the commands in the response. Returns `false` if SCM requests
    /// re-registration.
    async fn heartbeat(&mut self, services: &Arc<Services>) -> anyhow::Result<bool> {
        let settings = self.node.settings.clone();
        let mail = self.mailbox.take(settings.container_actions_max, settings.pipeline_actions_max);
        let now = Instant::now();
        let due = |at: &mut Instant, every: Duration, asked: bool| {
            let due = asked || *at <= now;
            if due {
                *at = now + every;
            }
            due
        };
        let schedule = &mut self.schedule;
        let node = due(&mut schedule.node, settings.node_report_interval, mail.node_due);
        let containers =
            due(&mut schedule.containers, settings.container_report_interval, mail.containers_due);
        let pipelines =
            due(&mut schedule.pipelines, settings.pipeline_report_interval, mail.pipelines_due);
        let mut request = to_request(&mail);
        request.datanode_details = reports::details(&self.node, Some(services));
        // Java's SCM ends its own reservation for a replica that is reported, so it needs the usage that includes it.
        let reports_usage = node || containers || !request.incremental_container_report.is_empty();
        request.node_report = reports_usage.then(|| reports::node_report(&self.node, services));
        request.container_report = containers.then(|| reports::container_report(services));
        if node && !containers {
            request.incremental_container_report.extend(reports::open_containers(services));
        }
        request.pipeline_reports = pipelines.then(|| reports::pipeline_report(services));
        request.data_node_layout_version = Some(reports::layout(services));
        request.command_queue_report =
            Some(self.node.commands.queue_report(self.node.replication.count()));
        let begun = Instant::now();
        let commits = reports::log_commits(services);
        let answer = self.client.send_heartbeat(request, &commits).await;
        self.node.heartbeats.done(begun.elapsed(), answer.is_err());
        let mut undelivered = mail;
        undelivered.node_due |= node;
        undelivered.containers_due |= containers;
        undelivered.pipelines_due |= pipelines;
        let (response, om_services) = match answer {
            Ok(answer) => answer,
            Err(error) => {
                self.mailbox.put_back(undelivered);
                return Err(error.into());
            }
        };
        if self.passive {
            return Ok(true);
        }
        self.node.leadership.heard(self.client.address(), response.term, &response.commands);
        let reregister =
            |command: &ScmCommandProto| command.command_type() == Type::ReregisterCommand;
        let registered = !response.commands.iter().any(reregister);
        if !registered {
            // An SCM that does not know this datanode, as after a restart, has ignored the
            // heartbeat's reports.
            tracing::info!(scm = %self.client.address(), "SCM requested re-registration");
            self.mailbox.put_back(undelivered);
        }
        for command in response.commands {
            if !reregister(&command) {
                self.node.commands.add(QueuedCommand { command, services: services.clone() });
            }
        }
        self.remember(om_services);
        Ok(registered)
    }

    /// Stores the names in the background, since a stalled metadata disk must not stop the heartbeats.
    fn remember(&mut self, om_services: Vec<String>) {
        if self.remembering.as_ref().is_none_or(JoinHandle::is_finished) {
            let node = self.node.clone();
            self.remembering = Some(self.node.tasks.spawn(async move {
                if let Err(error) = node.om_services.remember(om_services).await {
                    tracing::warn!(%error, "failed to store the list of OM services; will retry");
                }
            }));
        }
    }

    fn log(&mut self, outcome: &anyhow::Result<()>) {
        let scm = self.client.address();
        match outcome {
            Ok(()) => {
                if self.failures > 0 {
                    tracing::info!(%scm, failures = self.failures, "connection restored");
                }
                self.failures = 0;
            }
            Err(error) => {
                self.failures += 1;
                // Log at exponentially growing intervals.
                if self.failures.is_power_of_two() {
                    tracing::warn!(%scm, failures = self.failures, "{error:#}");
                }
            }
        }
    }
}

/// Builds a heartbeat from the queued changes, statuses and actions, omitting empty parts.
pub fn to_request(mail: &Mail) -> ScmHeartbeatRequestProto {
    let mut request = ScmHeartbeatRequestProto::default();
    if !mail.changes.is_empty() {
        let report = mail.changes.iter().cloned().collect();
        request.incremental_container_report.push(IncrementalContainerReportProto { report });
    }
    if !mail.statuses.is_empty() {
        let cmd_status = mail.statuses.iter().cloned().collect();
        request.command_status_reports.push(CommandStatusReportsProto { cmd_status });
    }
    if !mail.container_actions.is_empty() {
        let container_actions = mail.container_actions.iter().cloned().collect();
        request.container_actions = Some(ContainerActionsProto { container_actions });
    }
    if !mail.pipeline_actions.is_empty() {
        let pipeline_actions = mail.pipeline_actions.iter().cloned().collect();
        request.pipeline_actions = Some(PipelineActionsProto { pipeline_actions });
    }
    request
}
