//! Reports a gateway to every Ozone Manager, so that `ozone admin status` knows it.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use om_proto::Status;
use om_proto::gateways::{Gateway, HEARTBEAT_INTERVAL, Kind};
use ozone_client::om::OmClient;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for an Ozone Manager that lacks the method. It is long, because that logs every such call.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(600);
const STOP_TIMEOUT: Duration = Duration::from_millis(500);

static UNENFORCED_SETTINGS: OnceLock<Vec<u32>> = OnceLock::new();

/// Sends heartbeats until it is stopped or dropped.
pub struct Heartbeats {
    om: OmClient,
    gateway: Gateway,
    task: AbortOnDropHandle<()>,
}

impl Heartbeats {
    /// Sets [`Gateway::unenforced_settings`] for the gateway that this process runs. Only the first call counts.
    pub fn declare_unenforced_settings(positions: Vec<u32>) {
        UNENFORCED_SETTINGS.get_or_init(|| positions);
    }

    /// Starts the heartbeats of a gateway that serves its clients at `address`.
    pub fn start(om: &OmClient, kind: Kind, address: SocketAddr) -> Self {
        Self::advertising(om, kind, address, Vec::new(), false)
    }

    /// As [`Self::start`], with an `advertisement` of what the other gateways of its kind need to know.
    /// `is_routed_to` means that clients reach the gateway only while the leader receives its heartbeats. It then keeps the normal interval
    /// for members that lack the method, and so notices their upgrade at once.
    pub fn advertising(
        om: &OmClient,
        kind: Kind,
        address: SocketAddr,
        advertisement: Vec<u8>,
        is_routed_to: bool,
    ) -> Self {
        let unsupported = if is_routed_to { HEARTBEAT_INTERVAL } else { UNSUPPORTED_INTERVAL };
        let mut gateway = Gateway::new(kind, ozone_daemon::host_name(), address);
        gateway.advertisement = advertisement;
        cluster_clock::machine_id().clone_into(&mut gateway.machine);
        gateway.unenforced_settings = UNENFORCED_SETTINGS.get().cloned().unwrap_or_default();
        if let Some(running) = ozone_daemon::release::Release::running() {
            let release = gateway.release.get_or_insert_default();
            (release.version, release.commit) = (running.version.clone(), running.commit.clone());
            (release.data_format, release.feature_level) =
                (running.data_format, running.feature_level);
        }
        let task =
            AbortOnDropHandle::new(tokio::spawn(run_all(om.clone(), gateway.clone(), unsupported)));
        Self { om: om.clone(), gateway, task }
    }

    /// Reports that the gateway was stopped on purpose.
    pub async fn stop(self) {
        let Self { om, mut gateway, task } = self;
        task.abort();
        let _ = task.await;
        gateway.is_stopped = true;
        let members = om.members();
        let reports: Vec<_> =
            members.iter().map(|target| om.report_gateway(target, &gateway)).collect();
        let _ = timeout(STOP_TIMEOUT, join_all(reports)).await;
    }
}

/// Sends heartbeats to each member, including those that later responses name.
async fn run_all(om: OmClient, gateway: Gateway, unsupported_interval: Duration) {
    let mut running = FuturesUnordered::new();
    loop {
        let known = om.members().len();
        running.extend(
            (running.len()..known).map(|member| run(&om, member, &gateway, unsupported_interval)),
        );
        let _ = timeout_at(aligned_timers::next_tick(RETRY_INTERVAL), running.next()).await;
    }
}

async fn run(om: &OmClient, member: usize, gateway: &Gateway, unsupported_interval: Duration) {
    loop {
        let (began, target) = (Instant::now(), om.members()[member].clone());
        let pause = match timeout(HEARTBEAT_INTERVAL, om.report_gateway(&target, gateway)).await {
            Ok(Err(error)) if error.status() == Some(Status::NotSupportedOperation) => {
                unsupported_interval
            }
            Ok(Err(error)) => {
                tracing::debug!(om = target.node, %error, "failed to send a gateway heartbeat");
                RETRY_INTERVAL
            }
            _ => HEARTBEAT_INTERVAL,
        };
        sleep_until(began + pause).await;
    }
}
