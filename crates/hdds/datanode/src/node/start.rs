//! How the services of a datanode start and stop.
//!
//! As in Java Ozone, the first reply of an SCM opens the disks and starts the services: only then is it known which cluster
//! the disks must belong to.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use container_store::{ContainerStore, StoreSettings};
use multiraft::MultiRaft;
use ozone_daemon::permissions;
use ozone_daemon::tasks;
use ozone_transport::{Addressee, Listener, Peers};
use tokio::net::TcpListener;

use super::{Node, Services};
use crate::background;
use crate::disk_balancer;
use crate::dispatch::Dispatcher;
use crate::grpc;
use crate::known_volumes::{self, KnownVolumes};
use crate::layout::{self, LayoutHints};
use crate::pipeline::Pipelines;
use crate::pipeline::stream::Streams;
use crate::replication;
use crate::scanner;
use crate::security::Audiences;

impl Node {
    /// Opens the disks for this cluster and starts the services; later calls only check that it is
    /// the same cluster.
    ///
    /// # Errors
    /// The disks belong to another cluster, none is usable, or a port is taken.
    pub async fn start_services(
        self: &Arc<Self>,
        cluster_id: &str,
        cluster_layout: Option<u32>,
    ) -> anyhow::Result<Arc<Services>> {
        // In a task, because a start that is cancelled half way would leave Raft running and the disks open.
        let (node, cluster_id) = (self.clone(), cluster_id.to_owned());
        tasks::spawn_tracked(&self.tasks, async move {
            node.start_once(&cluster_id, cluster_layout).await
        })
        .await?
    }

    async fn start_once(
        self: &Arc<Self>,
        cluster_id: &str,
        cluster_layout: Option<u32>,
    ) -> anyhow::Result<Arc<Services>> {
        let _one = self.starting.lock().await;
        if let Some(services) = self.services() {
            anyhow::ensure!(
                services.cluster_id == cluster_id,
                "cluster id mismatch: this SCM has {cluster_id}, the first one had {}",
                services.cluster_id
            );
            return Ok(services);
        }
        anyhow::ensure!(!self.stop.is_cancelled(), "the datanode is shutting down");
        let volumes = self.check_volumes().await?;
        let mut logs = self.settings.ratis_storage.clone();
        logs.retain(|log| !volumes.is_absent(log));
        anyhow::ensure!(!logs.is_empty(), "every volume with Raft logs is empty; check the mounts");
        // Ports first: once Raft runs, the disks stay open, and a second attempt could not lock them.
        let Audiences { clients, daemons } =
            Audiences::new(&self.settings, self.security.as_deref());
        let replication = Listener::new(self.listen_for_copies().await?, daemons)?;
        let replication_port = replication.local_addr()?.port();
        let streams = self.listen_for_streams().await?;
        let streams = streams.map(|socket| Listener::new(socket, clients.clone())).transpose()?;
        disk_balancer::check_port(self).await?;
        let (store, layout) = self.open_disks(cluster_id, cluster_layout, volumes).await?;
        self.open_container_log(&store);
        let store = Arc::new(store);
        let close_threshold = self.settings.close_threshold;
        let dispatcher = Dispatcher::new(store.clone(), self.outbox.clone(), close_threshold);
        let dispatcher = dispatcher.with_audit(self.audit.clone());
        let dispatcher = Arc::new(dispatcher.with_security(self.security.clone()));
        let own = self.identity.lock().id;
        let pipelines = Pipelines::new(own, dispatcher.clone(), self.outbox.clone());
        let pipelines = Arc::new(pipelines.with_reported(self.claim.reported_commits()));
        let mut raft_settings = self.settings.raft(&self.identity.lock());
        (raft_settings.storage, raft_settings.cluster_id) = (logs, Some(cluster_id.to_owned()));
        raft_settings.tls = self.security.as_ref().and_then(|security| security.tls());
        // Every daemon has the signing keys of tokens, so a datanode's peers need no role of their own.
        raft_settings.peers = Peers::Daemons;
        (raft_settings.trusted, raft_settings.clients) = (self.settings.audience.clone(), clients);
        let port = |peers| match &self.security {
            Some(security) => security.port(peers),
            None => Ok(None),
        };
        let (for_clients, for_replication) = (port(Peers::Anybody)?, port(Peers::Daemons)?);
        // Replayed and new writes could fill a small disk before the periodic job runs.
        let reserving = store.clone();
        tasks::spawn_blocking(move || {
            reserving.volumes().iter().for_each(|it| it.fill_space_reserve())
        })
        .await?;
        let raft = MultiRaft::start(raft_settings, pipelines).await?;
        self.restrict_directories().await?;
        let services = Arc::new(Services {
            replication_port,
            streams_port: streams
                .as_ref()
                .map(Listener::local_addr)
                .transpose()?
                .map(|at| at.port()),
            operators: OnceLock::new(),
            store,
            dispatcher,
            raft,
            cluster_id: cluster_id.to_owned(),
            layout: AtomicU32::new(layout),
        });
        let weak = Arc::downgrade(&services);
        services.dispatcher.follow_logs(move |group| weak.upgrade()?.raft.progress(group));
        if let Some(listener) = streams {
            let handler = Arc::new(Streams { own, services: services.clone() });
            let (tls, stop) = (for_clients.clone(), self.stop.clone());
            tasks::spawn_tracked(
                &self.tasks,
                ratis::data_stream::serve(listener, tls, self.dialer()?, handler, stop),
            );
        }
        if let Some(listener) = self.listener.lock().take() {
            let dispatcher = services.dispatcher.clone();
            let own = Addressee::datanode(&own.to_string());
            let served = grpc::serve(listener, for_clients, own, dispatcher, self.stop.clone());
            tasks::spawn_tracked(&self.tasks, served);
        }
        let settings = &self.settings;
        tasks::spawn_tracked(
            &self.tasks,
            replication::serve(
                replication,
                for_replication,
                Addressee::cluster(cluster_id),
                services.store.clone(),
                &self.replication,
                settings.store.container_bytes_max,
                self.stop.clone(),
            ),
        );
        background::start(self, &services);
        scanner::start(self, &services);
        let _ = services.operators.set(disk_balancer::start(self, &services).await?);
        tracing::info!(cluster = cluster_id, address = %self.address, "datanode is serving requests");
        Ok(self.services.get_or_init(|| services).clone())
    }

    /// Waits for a start in progress, then stops Raft and closes the volumes.
    pub(crate) async fn close_services(self: Arc<Self>) -> anyhow::Result<()> {
        drop(self.starting.lock().await);
        let Some(services) = self.services() else { return Ok(()) };
        services.raft.shutdown().await;
        Ok(tasks::spawn_blocking(move || services.store.close()).await??)
    }

    async fn restrict_directories(&self) -> anyhow::Result<()> {
        let (settings, mode) = (&self.settings, self.settings.data_mode);
        let disks = settings.disks().into_iter().chain(settings.store.database_dirs.clone());
        let mut directories: Vec<PathBuf> =
            disks.map(|disk| disk.join("hdds")).chain(settings.ratis_storage.clone()).collect();
        directories.retain(|it| !self.absent_volumes.lock().contains(it));
        let restrict = move || directories.iter().for_each(|it| permissions::restrict(it, mode));
        Ok(tasks::spawn_blocking(restrict).await?)
    }

    async fn listen_for_streams(&self) -> anyhow::Result<Option<TcpListener>> {
        let Some(port) = self.settings.ports.streams else { return Ok(None) };
        let listening = TcpListener::bind((self.settings.bind_address, port)).await;
        listening.map(Some).with_context(|| {
            format!("cannot listen on port {port} (hdds.container.ratis.datastream.port)")
        })
    }

    /// Opens the replication port, or a free one if the default is in use. Older versions did not
    /// open this port, so datanodes that share a host may not have configured it.
    async fn listen_for_copies(&self) -> anyhow::Result<TcpListener> {
        let settings = &self.settings.replication;
        let on = |port| SocketAddr::from((self.settings.bind_address, port));
        let listening = TcpListener::bind(on(settings.port)).await;
        match listening {
            Err(error) if error.kind() == ErrorKind::AddrInUse && !settings.insists_on_port => {
                let port = settings.port;
                tracing::info!(
                    port,
                    "the replication port is in use by another process; using a free port"
                );
                Ok(TcpListener::bind(on(0)).await?)
            }
            listening => listening.with_context(|| {
                format!("cannot listen on port {} (hdds.datanode.replication.port)", settings.port)
            }),
        }
    }

    /// The container log is written beside the audit log. The datanode can serve without it.
    fn open_container_log(&self, store: &ContainerStore) {
        let Some(audit) = &self.audit else { return };
        let file = format!("dn-container-{}.log", self.settings.host_name);
        match audit.sibling(&file, "ContainerLog") {
            Ok(log) => store.log_events_to(Box::new(move |level, fields| log.event(level, fields))),
            Err(error) => tracing::error!(file, "failed to open the container log: {error:#}"),
        }
    }

    async fn check_volumes(&self) -> anyhow::Result<KnownVolumes> {
        let settings = self.settings.clone();
        let volumes = tasks::spawn_blocking(move || KnownVolumes::check(&settings)).await??;
        let before = std::mem::replace(&mut *self.absent_volumes.lock(), volumes.absent().to_vec());
        for directory in volumes.absent().iter().filter(|it| !before.contains(it)) {
            tracing::error!("{}", known_volumes::describe(directory));
        }
        Ok(volumes)
    }

    async fn open_disks(
        &self,
        cluster_id: &str,
        cluster_layout: Option<u32>,
        volumes: KnownVolumes,
    ) -> anyhow::Result<(ContainerStore, u32)> {
        let settings = self.settings.clone();
        let cluster = cluster_id.to_owned();
        let datanode = self.identity.lock().id.to_string();
        let (outbox, open_database) = (self.outbox.clone(), self.open_database.clone());
        let opened = tasks::spawn_blocking(move || {
            let around = LayoutHints {
                datanode: &datanode,
                disks: &settings.disks(),
                databases: &settings.store.database_dirs,
                cluster_layout,
            };
            let layout = layout::open(&settings.metadata, &cluster, &around)?;
            let changes = Arc::new(move |replica| outbox.container_changed(&replica));
            let store = ContainerStore::open(
                StoreSettings {
                    layout,
                    absent_dirs: volumes.absent().to_vec(),
                    ..settings.store.clone()
                },
                &cluster,
                &datanode,
                &open_database,
                changes,
            )?;
            volumes.record()?;
            store.set_layout(layout);
            anyhow::Ok((store, layout))
        });
        opened.await?
    }
}
