//! Starting and stopping an SCM.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use futures_util::future::BoxFuture;
use hadoop_rpc::server::RpcServer;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::HttpServer;
use scm_core::{Core, Identity};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::ha::HaManager;
use crate::http;
use crate::machine::Machine;
use crate::parts::{Parts, Servers};
use crate::rpc::Service;
use crate::security::Security;
use crate::settings::ScmSettings;
use crate::shared::Shared;
use crate::state::State;

/// A running SCM.
pub struct Scm {
    identity: Identity,
    pub(crate) shared: Arc<Shared>,
    machine: Arc<Machine>,
    ha: HaManager,
    client: RpcServer,
    datanode: RpcServer,
    block: RpcServer,
    /// The server of the security port, which exists only in a secure cluster.
    certificates: Option<RpcServer>,
    http: HttpServer,
    pages: http::Pages,
    /// Stops the background services, which must end before the driver does.
    stop_services: CancellationToken,
    stop_driver: CancellationToken,
    tasks: TaskTracker,
    driver: tokio::task::JoinHandle<()>,
}

impl Scm {
    /// Starts an SCM that was initialized; returns when its ports are listening.
    ///
    /// # Errors
    /// Not initialized, a setting is malformed, the database or a port cannot be opened.
    pub fn start(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Self>> {
        // Boxed so that the future is compiled here once, not in every crate that awaits it.
        Box::pin(Self::open(conf, false))
    }

    /// As [`Self::start`], for the duration of a repair: it fences no other SCM on the datanodes.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn start_provisional(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Self>> {
        Box::pin(Self::open(conf, true))
    }

    async fn open(conf: &Configuration, is_provisional: bool) -> anyhow::Result<Self> {
        let mut settings = ScmSettings::read(conf)?;
        settings.rules.is_provisional = is_provisional;
        let conf = &SecuritySettings::logged_in(conf, Daemon::Scm, &settings.host)?;
        let (state, origin, proposals) = State::load(conf, &settings).await?;
        let security =
            Security::open(conf, &settings, &state.identity, origin, &state.version_file).await?;
        let parts = Parts::join(conf, &settings, state, security, proposals).await?;
        let (servers, http) = match Self::serve(&parts).await {
            Ok(ports) => ports,
            Err(error) => {
                // Otherwise the Raft group would keep writing to a directory that its caller considers closed.
                parts.stop_services.cancel();
                parts.stop_driver.cancel();
                parts.service.ha.raft().shutdown().await;
                return Err(error);
            }
        };

        let Parts { state, service, tasks, stop_services, driver, stop_driver, .. } = parts;
        let State { identity, shared, machine, .. } = state;
        let Service { ha, pages, .. } = service;
        let Servers { client, datanode, block, certificates, .. } = servers;
        let (ratis, ..) = ha.raft().addresses();
        tracing::info!(
            scm = %identity.scm_id,
            cluster = %identity.cluster_id,
            clients = %client.address(),
            datanodes = %datanode.address(),
            om = %block.address(),
            ratis = %ratis,
            http = ?http.address(),
            "SCM started"
        );
        Ok(Self {
            identity,
            shared,
            machine,
            ha,
            client,
            datanode,
            block,
            certificates,
            http,
            pages,
            stop_services,
            stop_driver,
            tasks,
            driver,
        })
    }

    async fn serve(parts: &Parts<'_>) -> anyhow::Result<(Servers, HttpServer)> {
        parts.await_leader().await?;
        parts.resume_finalization();
        let servers = parts.listen().await?;
        let http = parts.serve_http(&servers).await?;
        parts.run()?;
        Ok((servers, http))
    }

    /// Returns the bound RPC address for clients and administrators (default port 9860).
    pub fn rpc_address(&self) -> SocketAddr {
        self.client.address()
    }

    /// Returns the bound RPC address for datanodes (default port 9861).
    pub fn datanode_address(&self) -> SocketAddr {
        self.datanode.address()
    }

    /// Returns the bound RPC address for OMs (default port 9863).
    pub fn block_address(&self) -> SocketAddr {
        self.block.address()
    }

    /// HTTP port (9876); `None` when it is switched off.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    /// Returns the bound Raft address (default port 9894).
    pub fn ratis_address(&self) -> SocketAddr {
        self.ha.raft().addresses().0
    }

    /// Returns the cluster id, in the form `CID-<uuid>`.
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// UUID of this SCM.
    pub fn scm_id(&self) -> &str {
        &self.identity.scm_id
    }

    /// Describes what the cluster still lacks before keys can be written, or returns `None` if it
    /// is ready. The call is cheap.
    pub fn missing(&self) -> Option<String> {
        self.shared.read(Core::missing_for_writes)
    }

    /// Completes with the reason when this SCM has a fatal error, such as an unwritable log or an
    /// unsupported entry. The caller must then shut it down.
    pub async fn failed(&self) -> String {
        let mut failure = self.machine.failure();
        let reason = failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| "the state machine has stopped".to_owned())
    }

    /// Returns the digests of the changes applied to `scm.db`.
    #[cfg(test)]
    pub(crate) fn digests(&self) -> ozone_db::digest::Digests {
        self.machine.digests()
    }

    /// Returns the handle to this SCM's Raft group.
    #[cfg(test)]
    pub(crate) fn ha(&self) -> &HaManager {
        &self.ha
    }

    /// Completes when this SCM is removed from its Raft group. The caller must then shut it down.
    pub async fn removed(&self) {
        self.machine.removal().await;
    }

    /// Stops accepting calls, finishes those in flight, flushes `scm.db` and closes the Raft log.
    ///
    /// # Errors
    /// The flush failed. The Raft log still has all changes.
    pub fn shutdown(self) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(self.close())
    }

    async fn close(self) -> anyhow::Result<()> {
        self.stop_services.cancel();
        tokio::join!(self.client.shutdown(), self.datanode.shutdown(), self.block.shutdown());
        if let Some(certificates) = self.certificates {
            certificates.shutdown().await;
        }
        self.http.shutdown().await;
        *self.pages.lock() = None;
        self.tasks.close();
        self.tasks.wait().await;
        self.stop_driver.cancel();
        self.driver.await.context("the SCM background task failed")?;
        self.ha.raft().shutdown().await;
        let machine = self.machine;
        machine.leave();
        tasks::spawn_blocking(move || machine.flush())
            .await?
            .context("failed to flush scm.db at shutdown; the next start replays the Raft log")?;
        tracing::info!(scm = %self.identity.scm_id, "SCM stopped");
        Ok(())
    }
}
