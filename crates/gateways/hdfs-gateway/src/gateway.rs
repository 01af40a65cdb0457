//! `ozone hdfs`: the ports and background work of the gateway.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use compile_once::compile_once;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use ozone_config::Configuration;
use ozone_gateway::{Heartbeats, Kind};
use ozone_http::{HttpServer, Ports};
use ozone_metrics::{Counter, Records};
use ozone_transport::{BoundAddress, Listener};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::blocks::Blocks;
use crate::forwarder::Forwarder;
use crate::host::{Host, StandbyReason};
use crate::leases::Leases;
use crate::memory::Memory;
use crate::namenode::{self, NameNode};
use crate::open_file::{FileRef, OpenFile};
use crate::ports::{DataPorts, DatanodePorts, OwnPort};
use crate::security::{self, Security};
use crate::settings::{self, Hdfs, View};
use crate::users::Users;
use crate::visible_length::{self, VisibleLength};
use crate::{pages, transfer};

const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const ADVERTISEMENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a shutdown waits for open files to be closed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);
/// The largest RPC request. It can be small, because no call of the client protocol carries file data.
const RPC_FRAME_BYTES_MAX: usize = 1 << 20;

/// The state that the RPC port and the data port share.
pub struct Shared {
    pub users: Arc<Users>,
    pub blocks: Blocks,
    /// Forwards the calls of writers to datanodes. Only a gateway in an Ozone Manager has one.
    pub forwarder: Option<Arc<Forwarder>>,
    standby_reason: Option<StandbyReason>,
    pub leases: Leases,
    pub memory: Memory,
    pub bytes_read: Counter,
    pub bytes_written: Counter,
    pub failed_transfers: Counter,
    pub resumed_files: Counter,
    /// Identifies this process in block tokens.
    pub instance: u64,
}

/// A running gateway for `hdfs://`.
pub struct HdfsGateway {
    shared: Arc<Shared>,
    rpc: RpcServer,
    web: HttpServer,
    heartbeats: AbortOnDropHandle<()>,
    stop: CancellationToken,
}

impl HdfsGateway {
    /// Starts the gateway. Its default ports are 8020 for RPC, 9866 for data, and 19870 for the web pages.
    ///
    /// # Errors
    /// A setting is invalid, or a port is in use.
    pub async fn start(conf: &Configuration) -> anyhow::Result<Self> {
        Self::start_in(conf, Host::Own).await
    }

    /// As [`Self::start`], for a gateway that runs in `host`, which decides the ports that it opens.
    ///
    /// # Errors
    /// A setting is invalid, or a port is in use.
    #[compile_once]
    pub async fn start_in(conf: &Configuration, host: Host) -> anyhow::Result<Self> {
        let (view, settings) = (View::read(conf)?, Hdfs::read(conf)?);
        let security = Security::read(conf, settings::PRINCIPAL, settings::KEYTAB)?;
        let host = host.calling_from_machine(&settings.address).await;
        let users = Arc::new(Users::new(conf, view, security.as_ref(), &host)?);
        let (in_datanode, standby_reason) = match host {
            Host::Own => (None, None),
            Host::Datanode(it) => (Some(it), None),
            Host::OzoneManager { standby_reason, .. } => (None, Some(standby_reason)),
        };
        let rpc_address = match in_datanode {
            Some(_) => (&settings.datanode_rpc_address, settings::DATANODE_RPC_ADDRESS),
            None => (&settings.address, settings::ADDRESS),
        };
        let (ports, data, forwarder) = if standby_reason.is_some() {
            let ports = Arc::new(DatanodePorts::default());
            let logged_in = security.as_ref().map_or(conf, |it| &it.logged_in);
            let forwarder = Forwarder::new(logged_in, users.client.user(), ports.clone())?;
            (DataPorts::OfDatanodes(ports), None, Some(Arc::new(forwarder)))
        } else {
            let data = TcpListener::bind(&settings.data_address).await;
            let data = data
                .with_context(|| cannot_listen((&settings.data_address, settings::DATA_ADDRESS)))?;
            let address = data.local_addr()?;
            let sasl = transfer::Sasl::read(conf, security.is_some(), address.port())?;
            ozone_transport::follow_host(&settings.data_address, address.ip());
            let address = BoundAddress::new(address);
            let audience = settings.http.audience.unless(security.is_some());
            let data = Listener::new(data, audience)?.publishing(address.clone());
            let port = OwnPort::new(Arc::clone(&users), address, &settings, in_datanode);
            (DataPorts::Own(Box::new(port)), Some((data, sasl)), None)
        };
        let shared =
            Arc::new(Shared { forwarder, standby_reason, ..Shared::new(conf, users, ports)? });
        let rpc = serve_rpc(conf, security.as_ref(), &shared, rpc_address).await?;
        if let DataPorts::Own(port) = &shared.blocks.ports {
            port.rpc_port.get_or_init(|| rpc.address().port());
        }

        let daemon =
            pages::daemon(conf, ("HdfsGateway", "HDFS Gateway"), shared.users.client.clone(), {
                let shared = Arc::clone(&shared);
                move || shared.standby_reason().is_none()
            });
        daemon.registry.register(rpc.source("HdfsGateway"));
        let counted = Arc::clone(&shared);
        daemon.registry.register(move |records| counted.collect(records));
        // A web port that is in use is not fatal, because several gateways may share a host.
        let ports = Ports::open(&settings.http).await.unwrap_or_else(|error| {
            tracing::warn!("failed to open the web port; this HDFS gateway has no metrics or health endpoints: {error:#}");
            Ports::default()
        });
        let web = HttpServer::serve(ports, &settings.http, daemon, ozone_http::Pages::default());

        let stop = CancellationToken::new();
        if let Some((data, sasl)) = data {
            let limit = settings.connections_max;
            tokio::spawn(transfer::accept(Arc::clone(&shared), data, sasl, limit, stop.clone()));
        }
        let expiry = Arc::clone(&shared).expire_leases();
        tokio::spawn(stop.clone().run_until_cancelled_owned(expiry));
        let idle = Arc::clone(&shared).release_idle_memory();
        tokio::spawn(stop.clone().run_until_cancelled_owned(idle));
        if let DataPorts::OfDatanodes(ports) = &shared.blocks.ports {
            let watch = Arc::clone(ports).watch(Arc::clone(&shared.users));
            tokio::spawn(stop.clone().run_until_cancelled_owned(watch));
        }
        let heartbeats = Arc::clone(&shared).send_heartbeats(rpc.bound_address(), stop.clone());
        let heartbeats = AbortOnDropHandle::new(tokio::spawn(heartbeats));
        Ok(Self { shared, rpc, web, heartbeats, stop })
    }

    /// The address of the RPC port, which `hdfs://` URIs name.
    pub fn address(&self) -> SocketAddr {
        self.rpc.address()
    }

    /// The address of the web pages, if their port could be opened.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.web.address()
    }

    /// Closes the gateway's ports, and the open files that no other gateway can continue.
    pub async fn shutdown(self) {
        self.stop.cancel();
        let _ = self.heartbeats.await;
        let leases = &self.shared.leases;
        let closed = async {
            self.rpc.shutdown().await;
            // The files that a gateway in an Ozone Manager has open hold no data here, and any gateway can continue them.
            let Ok(port) = self.shared.blocks.ports.own() else { return };
            let has_peer = leases.count() > 0 && port.peers.current_successor().await.is_some();
            leases.revoke(leases.matching(|file, _| !(has_peer && file.is_resumable()))).await;
        };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, closed).await.is_err() {
            tracing::warn!(
                "timed out closing files; they stay open until their leases are recovered"
            );
        }
        self.web.shutdown().await;
    }
}

fn cannot_listen((address, key): (&String, &str)) -> String {
    format!("failed to listen on {address} ({key})")
}

/// Starts the RPC server. `address` is the address to listen on, and the key of its setting for error messages.
async fn serve_rpc(
    conf: &Configuration,
    security: Option<&Security>,
    shared: &Arc<Shared>,
    address: (&String, &str),
) -> anyhow::Result<RpcServer> {
    let mut limits = ServerSettings {
        security: security::of_rpc(conf, security)?,
        frame_bytes_max: RPC_FRAME_BYTES_MAX,
        ..ServerSettings::read(conf)?
    };
    // Calls run on this runtime, because those of writers share the data port's connections to datanodes, which belong to it.
    if shared.forwarder.is_none() {
        limits.io_threads = 0;
    }
    let protocols: Vec<(_, Arc<dyn Protocol>)> = vec![
        (namenode::PROTOCOL, Arc::new(NameNode::new(Arc::clone(shared)))),
        (visible_length::PROTOCOL, Arc::new(VisibleLength)),
    ];
    let rpc = async {
        let resolved = tokio::net::lookup_host(address.0).await?.next();
        let resolved = resolved.context("the host has no address")?;
        ozone_transport::follow_host(address.0, resolved.ip());
        anyhow::Ok(RpcServer::start(resolved, limits, protocols).await?)
    };
    rpc.await.with_context(|| cannot_listen(address))
}

impl Shared {
    /// Creates the state of a gateway outside an Ozone Manager.
    pub fn new(conf: &Configuration, users: Arc<Users>, ports: DataPorts) -> anyhow::Result<Self> {
        Ok(Self {
            blocks: Blocks::new(Arc::clone(&users), ports),
            memory: Memory::new(conf, users.client.clone())?,
            users,
            forwarder: None,
            standby_reason: None,
            leases: Leases::default(),
            bytes_read: Counter::default(),
            bytes_written: Counter::default(),
            failed_transfers: Counter::default(),
            resumed_files: Counter::default(),
            instance: rand::random(),
        })
    }

    /// Why clients must fail over to another NameNode; `None` if this gateway serves them.
    pub fn standby_reason(&self) -> Option<String> {
        self.standby_reason.as_ref().and_then(|reason| reason())
    }

    /// The id by which leases name this gateway; 0 unless it runs in a datanode.
    pub fn id(&self) -> u64 {
        self.blocks.ports.own().map_or(0, OwnPort::id)
    }

    async fn send_heartbeats(self: Arc<Self>, bound: BoundAddress, stop: CancellationToken) {
        let mut current: Option<(Vec<u8>, Heartbeats)> = None;
        while !stop.is_cancelled() {
            let rpc = bound.get();
            let wanted = self.blocks.ports.advertisement(rpc);
            if let Some(wanted) = wanted.filter(|advertisement| {
                current.as_ref().is_none_or(|(sent, _)| sent != advertisement)
            }) {
                let om = self.users.client.om();
                current = Some((
                    wanted.clone(),
                    Heartbeats::advertising(om, Kind::Hdfs, rpc, wanted, self.id() != 0),
                ));
            }
            stop.run_until_cancelled(aligned_timers::tick(ADVERTISEMENT_CHECK_INTERVAL)).await;
        }
        if let Some((_, heartbeats)) = current {
            heartbeats.stop().await;
        }
    }

    /// Whether the Ozone Manager still names this gateway as the writer of a file. A gateway in a datanode sees no lease renewals, so it
    /// keeps a file until the lease in the Ozone Manager has ended.
    async fn still_has(&self, FileRef { holder, id, leased, .. }: &FileRef) -> bool {
        let Some(last_seen) = leased.as_ref().filter(|_| self.id() != 0) else { return false };
        let writer = self.users.namespace(&holder.user).writer_of(last_seen, *id).await;
        writer.map_or(true, |writer| writer.is_some_and(|it| it.gateway == self.id()))
    }

    async fn expire_leases(self: Arc<Self>) {
        loop {
            aligned_timers::tick(LEASE_CHECK_INTERVAL).await;
            let is_expired = |age| age >= self.users.view.lease_hard_limit;
            // A file with a data connection is in use, and that connection holds another reference.
            let is_unused = |file: &Arc<OpenFile>, age| {
                Arc::strong_count(file) == 1
                    && (file.is_disposable() || file.is_resumable() && is_expired(age))
            };
            self.leases.matching(is_unused).iter().for_each(|file| self.leases.forget(file));
            let mut expired = Vec::new();
            for file in self.leases.matching(|file, age| !file.is_resumable() && is_expired(age)) {
                if self.still_has(&file.reference).await {
                    self.leases.renew(&file.reference.holder);
                    continue;
                }
                tracing::info!(
                    path = file.reference.path,
                    "closing a file whose client has stopped renewing its lease"
                );
                expired.push(file);
            }
            self.leases.revoke(expired).await;
        }
    }

    async fn release_idle_memory(self: Arc<Self>) {
        loop {
            aligned_timers::tick(IDLE_CHECK_INTERVAL).await;
            for file in self.leases.matching(|file, _| file.is_idle_with_memory()) {
                tokio::spawn(async move { file.release_memory().await });
            }
        }
    }

    fn collect(&self, records: &mut Records) {
        self.memory.collect(records);
        records
            .record("HdfsGatewayMetrics")
            .gauge("OpenFiles", self.leases.count() as u64)
            .counter("ReadBytes", self.bytes_read.get())
            .counter("WrittenBytes", self.bytes_written.get())
            .counter("ResumedFiles", self.resumed_files.get())
            .counter("FailedTransfers", self.failed_transfers.get());
    }
}

#[cfg(test)]
mod tests {
    use om_proto::gateways::HEARTBEAT_INTERVAL;
    use tokio::time::sleep;

    use super::*;
    use crate::fake_cluster::{ADDRESS, FakeCluster, Place};

    #[tokio::test(start_paused = true)]
    async fn only_the_gateway_of_a_datanode_reports_at_once_to_an_upgraded_om() {
        for (place, is_prompt) in [(Place::InDatanode, true), (Place::Alone, false)] {
            let (cluster, stop) = (FakeCluster::default(), CancellationToken::new());
            cluster.lock().lacks_heartbeats = true;
            let heartbeats =
                Arc::new(cluster.gateway(place)).send_heartbeats(BoundAddress::new(ADDRESS), stop);
            let _running = AbortOnDropHandle::new(tokio::spawn(heartbeats));
            sleep(Duration::from_secs(31)).await;
            cluster.lock().lacks_heartbeats = false;
            sleep(HEARTBEAT_INTERVAL).await;
            assert_eq!(!cluster.lock().gateways.is_empty(), is_prompt, "{place:?}");
        }
    }
}
