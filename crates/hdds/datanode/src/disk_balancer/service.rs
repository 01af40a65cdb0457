//! Starts the disk balancer's RPC server and runs the rounds in which containers are moved.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::Context;
use container_store::Container;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use hdds_proto::hdds::DiskBalancerRunningStatus as Status;
use hdds_types::OperationalState;

use super::choose::Move;
use super::{DiskBalancer, Leftover, PROTOCOL_NAME, protocol};
use crate::background::every;
use crate::node::{Node, Services};
use crate::throttle::DiskThrottle;

/// Opens the client RPC port and starts the disk balancer, unless it is disabled. Datanodes that share a host without a
/// configured port get a random one.
///
/// # Errors
/// The port is taken.
pub async fn start(node: &Arc<Node>, services: &Arc<Services>) -> anyhow::Result<RpcServer> {
    let settings = &node.disk_balancer.settings;
    let on = |port| SocketAddr::from((node.settings.client_bind_address, port));
    let security = node.security.as_ref().and_then(|security| security.server_security.clone());
    let audience = node.settings.audience.clone();
    let limits = ServerSettings { io_threads: 1, security, audience, ..ServerSettings::default() };
    let mut protocols: Vec<(&'static str, Arc<dyn Protocol>)> = Vec::new();
    protocols.extend(node.reconfig.get().map(|server| (ozone_reconfig::PROTOCOL, server.clone())));
    if settings.is_on {
        protocols
            .push((PROTOCOL_NAME, Arc::new(protocol::DiskBalancerProtocol::new(node, services))));
    }
    let listen = RpcServer::start(on(settings.port), limits.clone(), protocols.clone()).await;
    let server = match listen {
        Err(error) if error.kind() == ErrorKind::AddrInUse && !settings.insists_on_port => {
            RpcServer::start(on(0), limits, protocols).await?
        }
        listening => listening.with_context(|| port_is_taken(settings.port))?,
    };
    if settings.is_on {
        every(node, services, settings.interval, turn);
    }
    Ok(server)
}

/// Fails if [`start`] would not get its port.
pub(crate) async fn check_port(node: &Node) -> anyhow::Result<()> {
    let settings = &node.disk_balancer.settings;
    if settings.insists_on_port {
        let bound =
            tokio::net::TcpListener::bind((node.settings.client_bind_address, settings.port)).await;
        bound.with_context(|| port_is_taken(settings.port))?;
    }
    Ok(())
}

fn port_is_taken(port: u16) -> String {
    format!("cannot listen on port {port} (hdds.datanode.client.port)")
}

/// Runs one round: removes expired source replicas, pauses or resumes with the operational state,
/// and moves containers while that makes progress.
fn turn(node: &Node, services: &Services) {
    let balancer = &node.disk_balancer;
    remove_left(balancer, services);
    let serves = node.identity.lock().state == OperationalState::InService;
    let status = balancer.config.lock().status;
    match (status, serves) {
        (Status::Running, false) => balancer.set_status(Status::Paused),
        (Status::Paused, true) => balancer.set_status(Status::Running),
        _ => {}
    }
    while balancer.runs() && !node.stop.is_cancelled() {
        let config = balancer.config.lock().clone();
        let mut disks = balancer.disks(&services.store);
        let moves = disks.choose(&services.store, &config);
        if moves.is_empty() {
            if config.stops_when_even && disks.are_even(&config) {
                tracing::info!("the volumes are balanced; stopping the disk balancer");
                balancer.set_status(Status::Stopped);
            }
            return;
        }
        if !carry_out(node, services, &moves, config.megabytes_per_second << 20) {
            // All moves failed; retry in the next round.
            return;
        }
    }
}

/// Runs moves concurrently at `rate` bytes per second in total. Returns whether at least one
/// succeeded.
fn carry_out(node: &Node, services: &Services, moves: &[Move], rate: u64) -> bool {
    let balancer = &node.disk_balancer;
    let pace = DiskThrottle::new(rate);
    let pace = |bytes: u64| pace.wait(bytes, || balancer.runs() && !node.stop.is_cancelled());
    let worked = std::thread::scope(|scope| {
        let started: Vec<_> = moves
            .iter()
            .map(|one| scope.spawn(|| services.store.relocate(&one.container, &one.to, &pace)))
            .collect();
        let ended = started.into_iter().map(|one| one.join().ok());
        ended.zip(moves).filter(|(ended, one)| note(balancer, one, ended.as_ref())).count()
    });
    worked > 0
}

fn note(
    balancer: &DiskBalancer,
    one: &Move,
    ended: Option<&Result<Arc<Container>, container_store::StoreError>>,
) -> bool {
    match ended {
        Some(Ok(moved)) => {
            balancer.moved.fetch_add(1, Ordering::Relaxed);
            balancer.bytes.fetch_add(moved.bytes_used(), Ordering::Relaxed);
            let until = Instant::now() + balancer.settings.deletion_delay;
            let (source, moved) = (one.container.clone(), moved.clone());
            balancer.left.lock().push(Leftover { until, source, moved });
            true
        }
        other => {
            balancer.failed.fetch_add(1, Ordering::Relaxed);
            let error = other.and_then(|ended| ended.as_ref().err()).map(ToString::to_string);
            tracing::warn!(container = %one.container.id(), error, "the disk balancer failed to move a container");
            false
        }
    }
}

fn remove_left(balancer: &DiskBalancer, services: &Services) {
    let now = Instant::now();
    let due: Vec<_> = balancer.left.lock().extract_if(.., |it| it.until <= now).collect();
    for Leftover { source, moved, .. } in due {
        if let Err(error) = services.store.remove_moved(&source, &moved) {
            tracing::warn!(container = %source.id(), %error, "failed to delete the source replica of a moved container; the next start retries");
        }
    }
}
