//! The gateways that have sent heartbeats to the Ozone Managers. One that never ran is unknown, whatever the configuration says.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use om_proto::gateways::{self, Kind};
use om_proto::hdfs_peers::Unverified;
use ozone_http::diagnosis::Release;
use prost::Message;
use serde::Serialize;
use tokio::net::TcpStream;

use crate::Member;

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
const PROBES_MAX: usize = 128;

/// The process in which an HDFS gateway runs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HdfsHost {
    Own,
    OzoneManager,
    /// The datanode with this UUID.
    Datanode(String),
}

impl HdfsHost {
    /// Returns `None` for another kind of gateway, and for a gateway whose release does not report its process.
    pub fn of(gateway: &gateways::Gateway) -> Option<Self> {
        if gateway.kind() != Kind::Hdfs || gateway.advertisement.is_empty() {
            return None;
        }
        let advertised = Unverified::decode(&*gateway.advertisement).ok()?.advertisement;
        Some(match advertised.is_in_om {
            Some(_) => Self::OzoneManager,
            None => advertised.datanode.map_or(Self::Own, Self::Datanode),
        })
    }
}

/// Whether a gateway serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum GatewayState {
    /// The gateway serves clients.
    Up,
    /// The gateway was shut down cleanly.
    Stopped,
    /// The gateway's heartbeats have ended without a clean shutdown.
    Down,
}

/// A gateway for S3, HDFS, WebHDFS or NBD.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Gateway {
    /// `S3`, `HDFS`, `HttpFS` or `NBD`.
    pub kind: &'static str,
    /// The name of its machine.
    pub host: String,
    /// Where it serves clients.
    pub address: String,
    /// Whether it serves.
    pub state: GatewayState,
    /// The age of the gateway's newest heartbeat at any Ozone Manager.
    pub seconds_since_heartbeat: u64,
    /// What the probe of the gateway's port has found, if the gateway is not up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(skip)]
    pub(crate) command: &'static str,
    #[serde(skip)]
    pub(crate) release: Option<Release>,
    #[serde(skip)]
    pub(crate) unenforced: Vec<u32>,
}

impl Gateway {
    fn of(reported: &gateways::Gateway) -> Option<Self> {
        let (kind, command) = match reported.kind() {
            Kind::S3 => ("S3", "s3g"),
            Kind::Hdfs => ("HDFS", "hdfs"),
            Kind::HttpFs => ("HttpFS", "httpfs"),
            Kind::Nbd => ("NBD", "nbd"),
            _ => return None,
        };
        let state = match (reported.is_running(), reported.is_stopped) {
            (true, _) => GatewayState::Up,
            (_, true) => GatewayState::Stopped,
            _ => GatewayState::Down,
        };
        let (host, address) = (reported.host.clone(), reported.address.clone());
        let seconds_since_heartbeat = reported.silence_ms / 1_000;
        // Whatever listens at the address of a stopped gateway is another program.
        let release = reported.release.as_ref().filter(|_| reported.is_running());
        let release = release
            .map(|it| Release::new(&it.version, &it.commit, it.data_format, it.feature_level));
        Some(Self {
            kind,
            host,
            address,
            state,
            seconds_since_heartbeat,
            error: None,
            command,
            release,
            unenforced: reported.unenforced_settings.clone(),
        })
    }

    async fn probe(&mut self) {
        let connected =
            tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(&self.address)).await;
        match connected {
            // A gateway of Java Ozone or of an earlier release, which sends no heartbeats, has replaced the stopped one.
            Ok(Ok(_)) if self.state == GatewayState::Stopped => self.state = GatewayState::Up,
            Ok(Ok(_)) => {
                self.error =
                    Some("its port is open, but it hangs or reaches no Ozone Manager".to_owned())
            }
            Ok(Err(error)) => self.error = Some(error.to_string()),
            Err(_) => self.error = Some("timed out".to_owned()),
        }
    }
}

/// Lists the gateways. Only those without heartbeats are probed, since the operator's machine may be unable to reach a gateway that serves.
pub(crate) async fn examine(ozone_managers: &[Member]) -> Vec<Gateway> {
    let mut newest = BTreeMap::new();
    for gateway in ozone_managers.iter().flat_map(|om| &om.gateways) {
        let known = newest.entry(gateway.id()).or_insert(gateway);
        if gateway.silence_ms < known.silence_ms {
            *known = gateway;
        }
    }
    let mut all: Vec<Gateway> = newest.into_values().filter_map(Gateway::of).collect();
    let probes: Vec<_> = all
        .iter_mut()
        .filter(|it| it.state != GatewayState::Up)
        .take(PROBES_MAX)
        .map(Gateway::probe)
        .collect();
    join_all(probes).await;
    all
}
