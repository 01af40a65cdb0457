//! The engine's public interface, and the disks, connections, listeners and clock that its groups
//! share.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use compile_once::compile_once;
use futures_util::future::BoxFuture;
use ozone_transport::{Addressee, Dialer};
use parking_lot::{Mutex, RwLock};
use ratis::Channels;
use ratis::exception::Exception;
use ratis::peer::AdminClient;
use ratis::server::{Access, Addresses, Limits, PEER_USER_TIMEOUT, Services};
use ratis_core::{Millis, PeerId, Role, TermIndex};
use ratis_log::{Disk, Workload};
use ratis_proto::common::{RaftPeerProto, ReplicationLevel};
use rustc_hash::FxHashMap;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::actor::Actor;
use crate::clock::Clock;
use crate::durability::Durability;
use crate::error::{RaftError, StartError};
use crate::group::{Event, Group};
use crate::group_changes::GroupChanges;
use crate::hung_disks::HungDisks;
use crate::removal;
use crate::settings::RaftSettings;
use crate::state_machine::StateMachines;
use crate::types::{ClientRequest, GroupId, GroupInfo, Leadership, LogProgress, Reply};

/// The period of early ticks if no heartbeat interval is promised.
const TICK_PERIOD: Duration = Duration::from_secs(1);

/// How long a membership change or leadership transfer waits for the previous one to end.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between attempts to start a membership change or leadership transfer while another
/// runs.
const PAUSE: Duration = Duration::from_millis(50);

/// A disk whose write latency reaches this value is the last choice for a new group's log.
const SLOW: Duration = Duration::from_secs(1);

/// A running Raft group, with the disk of its log and the task of its event loop.
struct Running {
    group: Arc<Group>,
    disk: Disk,
    task: JoinHandle<()>,
}

/// The running Raft groups of a process, and the resources that they share.
pub(crate) struct Engine {
    pub settings: Arc<RaftSettings>,
    pub machines: Arc<dyn StateMachines>,
    pub channels: Channels,
    /// A weak reference to this engine, for tasks that outlive the call that spawns them.
    this: Weak<Engine>,
    pub clock: Arc<Clock>,
    pub disks: Vec<Disk>,
    groups: RwLock<FxHashMap<GroupId, Running>>,
    /// Groups that have a directory but do not run: their log failed to open, or their removal has not finished.
    stopped: Mutex<FxHashMap<GroupId, Disk>>,
    changes: GroupChanges,
    pub hung: HungDisks,
    stopping: AtomicBool,
    services: Mutex<Option<Services>>,
    ticker: Mutex<Option<JoinHandle<()>>>,
}

/// The engine: all Raft groups of one process. Clones share it.
#[derive(Clone)]
pub struct MultiRaft {
    pub(crate) engine: Arc<Engine>,
    addresses: (SocketAddr, SocketAddr, SocketAddr),
}

impl MultiRaft {
    /// Opens every group found in the storage directories and starts the gRPC services.
    ///
    /// A group whose log cannot be opened is logged and skipped; adding it again returns the cause.
    /// An unusable directory is skipped too, if another one works.
    ///
    /// # Errors
    /// A port is in use, or no directory can be used.
    pub fn start(
        settings: RaftSettings,
        machines: Arc<dyn StateMachines>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // The future is boxed so that it is compiled once here, not in every crate that awaits it.
        Box::pin(Self::open(settings, machines))
    }

    async fn open(
        settings: RaftSettings,
        machines: Arc<dyn StateMachines>,
    ) -> Result<Self, StartError> {
        let (mut disks, mut found, mut failure) = (Vec::new(), Vec::new(), None);
        for path in &settings.storage {
            let open = if settings.own_thread { Disk::open_without_thread } else { Disk::open };
            let opened = open(path).and_then(|disk| Ok((disk.groups()?, disk)));
            let (groups, disk) = match opened {
                Ok(opened) => opened,
                Err(error) => {
                    tracing::error!(%error, path = %path.display(), "failed to open a raft storage directory; it is not used");
                    failure = Some((path.clone(), error.to_string()));
                    continue;
                }
            };
            for group in groups {
                if machines.owns(group, &path.join(group.to_string())) {
                    machines.found(group, &disk.state_machine_directory(group));
                    found.push((group, disk.clone()));
                } else {
                    tracing::info!(%group, path = %path.display(), "skipped a raft group of another daemon");
                }
            }
            disk.space().set_waits(settings.waits_for_space);
            disks.push(disk);
        }
        if disks.is_empty() {
            let none = || (PathBuf::new(), "no raft storage directory is set".to_owned());
            let (path, message) = failure.unwrap_or_else(none);
            return Err(StartError::Storage { path, message });
        }
        let tls = settings.tls.clone();
        let dialer = match tls.as_ref().map(|tls| tls.client(settings.peers)).transpose() {
            Ok(tls) => tls.map(Dialer::secure).unwrap_or_default(),
            Err(error) => {
                let (address, source) = (settings.server_address, std::io::Error::other(error));
                return Err(StartError::Listen { address, source });
            }
        };
        let cluster = settings.cluster_id.as_deref().map(Addressee::cluster);
        let dialer = cluster.iter().cloned().fold(dialer, Dialer::to);
        let engine = Arc::new_cyclic(|this| Engine {
            this: this.clone(),
            settings: Arc::new(settings),
            machines,
            channels: Channels::new(dialer.with_user_timeout(PEER_USER_TIMEOUT)),
            clock: Arc::new(Clock::new()),
            disks,
            groups: RwLock::default(),
            stopped: Mutex::default(),
            changes: GroupChanges::default(),
            hung: HungDisks::default(),
            stopping: AtomicBool::new(false),
            services: Mutex::new(None),
            ticker: Mutex::new(None),
        });
        engine.open_found(found).await;
        engine.resume_removals().await;
        let settings = &engine.settings;
        let addresses = Addresses {
            server: settings.server_address,
            client: settings.client_address,
            admin: settings.admin_address,
        };
        let limits = Limits { message_bytes_max: settings.message_bytes_max };
        let (trusted, clients) = (settings.trusted.clone(), settings.clients.clone());
        let access = Access { tls, peers: settings.peers, trusted, clients };
        let services =
            match Services::start(addresses, limits, &access, cluster, engine.clone()).await {
                Ok(services) => services,
                Err((address, source)) => {
                    engine.stop().await;
                    return Err(StartError::Listen { address, source });
                }
            };
        let addresses = services.addresses;
        *engine.services.lock() = Some(services);
        let period = engine.settings.promised_heartbeat.unwrap_or(TICK_PERIOD);
        *engine.ticker.lock() =
            Some(tokio::spawn(tick(Arc::downgrade(&engine), engine.clock.clone(), period)));
        Ok(Self { engine, addresses })
    }

    /// The bound addresses of the server, client and admin services, in that order.
    pub fn addresses(&self) -> (SocketAddr, SocketAddr, SocketAddr) {
        self.addresses
    }

    /// Creates a group with these peers (ids, addresses, priorities), or reports that it exists.
    ///
    /// # Errors
    /// [`RaftError::AlreadyExists`], or the log cannot be created.
    pub async fn add_group(&self, id: GroupId, peers: Vec<RaftPeerProto>) -> Result<(), RaftError> {
        self.engine.clone().add_group(id, peers).await
    }

    /// Stops a group, has its state machine drain the log, and removes its directory.
    ///
    /// # Errors
    /// [`RaftError::GroupMismatch`] where there is none; else the log is kept for [`Self::resume_removals`].
    pub async fn remove_group(&self, id: GroupId) -> Result<(), RaftError> {
        let delete = self.engine.settings.delete_removed_groups;
        self.engine.clone().remove_group(id, delete).await
    }

    /// For how long the addition or removal of a group has been in progress; zero if there is none. A further one would wait for it.
    pub fn change_duration(&self, id: GroupId) -> Duration {
        self.engine.changes.duration(id)
    }

    /// Retries the removals that failed or that a crash interrupted.
    pub async fn resume_removals(&self) {
        self.engine.resume_removals().await;
    }

    /// Asks another node's admin service to add the group. Errors are meant only for logging.
    ///
    /// # Errors
    /// The peer is unreachable or rejects the request.
    pub async fn add_group_on_peer(
        &self,
        peer: &RaftPeerProto,
        id: GroupId,
        peers: &[RaftPeerProto],
    ) -> Result<(), RaftError> {
        let request = async { self.admin_of(peer)?.add_group(id, peers.to_vec()).await };
        request.await.map_err(|e| crate::handlers::from_exception(id, e))
    }

    /// Asks another node's admin service to remove the group, like [`Self::add_group_on_peer`].
    ///
    /// # Errors
    /// The peer is unreachable or rejects the request.
    pub async fn remove_group_on_peer(
        &self,
        peer: &RaftPeerProto,
        id: GroupId,
    ) -> Result<(), RaftError> {
        let request = async { self.admin_of(peer)?.remove_group(id).await };
        request.await.map_err(|e| crate::handlers::from_exception(id, e))
    }

    /// Replicates and applies a write; answers once it is applied here. Writes enter the log in the
    /// order in which their futures are first polled.
    ///
    /// # Errors
    /// See [`RaftError`].
    pub async fn write(&self, id: GroupId, request: ClientRequest) -> Result<Reply, RaftError> {
        let reply = self.engine.group(id)?.write(request)?;
        reply.await.map_err(|_| RaftError::AlreadyClosed(id))?
    }

    /// Proposes writes in this order before it returns; entries of other callers may come between them. Each future
    /// yields what [`Self::write`] would. If one is not admitted, those after it fail with its error and are not proposed.
    pub fn propose_all<const N: usize>(
        &self,
        id: GroupId,
        requests: [ClientRequest; N],
    ) -> [impl Future<Output = Result<Reply, RaftError>> + use<N>; N] {
        let mut group = self.engine.group(id);
        requests.map(|request| {
            let proposed = group.as_ref().map_err(Clone::clone).and_then(|it| it.write(request));
            if let Err(error) = &proposed {
                group = Err(error.clone());
            }
            async move { proposed?.await.map_err(|_| RaftError::AlreadyClosed(id))? }
        })
    }

    /// Looks up a write in the retry cache and waits for its reply; `None` if the request is new.
    /// Callers that prepare requests before [`Self::write`] use this to avoid preparing a retry
    /// again.
    pub async fn repeated(
        &self,
        id: GroupId,
        client: [u8; 16],
        call: u64,
    ) -> Option<Result<Reply, RaftError>> {
        let reply = self.engine.group(id).ok()?.repeated(client, call)?;
        Some(reply.await.unwrap_or(Err(RaftError::AlreadyClosed(id))))
    }

    /// Waits until `index` is replicated to `level`.
    ///
    /// # Errors
    /// [`RaftError::NotReplicated`] after the watch timeout.
    pub async fn watch(
        &self,
        id: GroupId,
        index: u64,
        level: ReplicationLevel,
    ) -> Result<Reply, RaftError> {
        self.engine.group(id)?.ask(|waiter| Event::Watch(index, level, waiter)).await?
    }

    /// On the leader, waits until everything that was committed at the time of the call is applied,
    /// and returns that index.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], or another error if the leader is not ready or the group has
    /// stopped.
    pub async fn read_barrier(&self, id: GroupId) -> Result<u64, RaftError> {
        let group = self.engine.group(id)?;
        group.check_leader()?;
        group.ask(Event::Read).await?
    }

    /// Like [`Self::read_barrier`], but on any member: a follower gets the read index from the
    /// leader.
    ///
    /// # Errors
    /// There is no leader, or it does not reply.
    pub async fn read_barrier_anywhere(&self, id: GroupId) -> Result<u64, RaftError> {
        self.engine.group(id)?.ask(Event::Read).await?
    }

    /// Takes a snapshot now and purges the log as configured.
    ///
    /// # Errors
    /// The state machine could not make its state durable.
    pub async fn snapshot(&self, id: GroupId) -> Result<Option<TermIndex>, RaftError> {
        let group = self.engine.group(id)?;
        Ok(group.ask(|waiter| Event::Snapshot(0, waiter)).await??)
    }

    /// Takes a snapshot and purges what all members have committed, however small the log is. Entries that share a segment
    /// with later ones are left to the next call.
    ///
    /// # Errors
    /// As [`Self::snapshot`].
    pub async fn purge(&self, id: GroupId) -> Result<(), RaftError> {
        // A follower lists only the members that it has heard of.
        if let Some(snapshot) = self.snapshot(id).await?
            && let Some(info) = self.info(id).filter(|it| it.commits.len() >= it.peers.len())
            && let limit @ 1.. = Durability::purge_limit(snapshot, &info.commits)
        {
            self.engine.group(id)?.send(Event::Purge(limit));
        }
        Ok(())
    }

    /// Hands leadership to a member, which must have the highest priority; `None` only steps down.
    ///
    /// # Errors
    /// Not the leader, or the member is unreachable or did not take over within `timeout`.
    pub async fn transfer_leadership(
        &self,
        id: GroupId,
        to: Option<PeerId>,
        timeout: Duration,
    ) -> Result<(), RaftError> {
        let group = self.engine.group(id)?;
        once_free(|| group.transfer(to.clone(), timeout.as_millis() as Millis)).await
    }

    /// Replaces the voters and listeners, after any change in progress has ended. New members must
    /// already run the group, and catch up with the log first.
    ///
    /// # Errors
    /// This node is not the leader, or a new member did not catch up.
    pub async fn set_configuration(
        &self,
        id: GroupId,
        peers: Vec<RaftPeerProto>,
        listeners: Vec<RaftPeerProto>,
    ) -> Result<(), RaftError> {
        let group = self.engine.group(id)?;
        once_free(|| group.set_configuration(peers.clone(), listeners.clone())).await
    }

    /// The role, members and log indexes of a group; `None` if it does not run on this node.
    pub fn info(&self, id: GroupId) -> Option<GroupInfo> {
        self.engine.group(id).ok().map(|group| group.info())
    }

    /// How far a group has applied its log; `None` if it does not run on this node.
    pub fn progress(&self, id: GroupId) -> Option<LogProgress> {
        self.engine.group(id).ok().map(|group| group.progress())
    }

    /// The term and the number of members of a group that this node leads.
    pub fn led_group(&self, id: GroupId) -> Option<(u64, usize)> {
        let GroupInfo { leadership, peers, .. } = self.info(id)?;
        matches!(leadership.role, crate::Role::Leader { .. })
            .then(|| (leadership.term, peers.len()))
    }

    /// The ids of all groups that run on this node, sorted.
    pub fn groups(&self) -> Vec<GroupId> {
        self.engine.group_ids()
    }

    /// The peer id of this node.
    pub(crate) fn id(&self) -> &PeerId {
        &self.engine.settings.id
    }

    /// The load on the log writer of a storage directory; `None` if the directory is not in use.
    pub fn workload_of(&self, path: &Path) -> Option<Workload> {
        self.engine.disks.iter().find(|disk| disk.path() == path).map(Disk::workload)
    }

    /// The load on the log writer of the disk that holds a group's log.
    pub fn workload(&self, id: GroupId) -> Option<Workload> {
        self.engine.groups.read().get(&id).map(|running| running.disk.workload())
    }

    /// A client of the admin service of `peer`.
    pub(crate) fn admin_of(&self, peer: &RaftPeerProto) -> Result<AdminClient, Exception> {
        AdminClient::new(&self.engine.channels, peer)
    }

    /// The storage directories that hold the Raft logs.
    pub(crate) fn disks(&self) -> &[Disk] {
        &self.engine.disks
    }

    /// Looks up a running group.
    ///
    /// # Errors
    /// The group does not run on this node.
    pub(crate) fn group(&self, id: GroupId) -> Result<Arc<Group>, RaftError> {
        self.engine.group(id)
    }

    /// Subscribes to changes of a group's role, term and leader.
    pub fn leadership(&self, id: GroupId) -> Option<watch::Receiver<Leadership>> {
        self.engine.group(id).ok().map(|group| group.leadership.subscribe())
    }

    /// Stops all groups with a final snapshot, closes their logs and releases the ports.
    pub async fn shutdown(&self) {
        self.engine.stop().await;
    }
}

impl Engine {
    /// The group, if it runs here.
    pub fn group(&self, id: GroupId) -> Result<Arc<Group>, RaftError> {
        let groups = self.groups.read();
        match groups.get(&id) {
            Some(running) => Ok(running.group.clone()),
            // A client must not mistake a shutdown for the removal of the group.
            None if self.stopping.load(Ordering::Relaxed) => Err(RaftError::AlreadyClosed(id)),
            None => Err(RaftError::GroupMismatch(id)),
        }
    }

    /// The ids of all running groups, sorted.
    pub fn group_ids(&self) -> Vec<GroupId> {
        let mut ids: Vec<_> = self.groups.read().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// Opens the groups found on disk at startup, concurrently.
    async fn open_found(self: &Arc<Self>, found: Vec<(GroupId, Disk)>) {
        self.stopped.lock().extend(found.iter().cloned());
        let opening: Vec<_> = found
            .into_iter()
            .map(|(id, disk)| (id, tokio::spawn(self.clone().open(id, disk, Vec::new()))))
            .collect();
        for (id, task) in opening {
            match task.await {
                Ok(Ok(())) => self.machines.added(id),
                Ok(Err(RaftError::AlreadyClosed(_))) => {}
                Ok(Err(error)) => {
                    tracing::error!(group = %id, %error, "failed to open raft group");
                }
                Err(_) => tracing::error!(group = %id, "opening the raft group panicked"),
            }
        }
    }

    /// Creates a group. Like a removal, this continues if the caller is cancelled.
    pub async fn add_group(
        self: Arc<Self>,
        id: GroupId,
        peers: Vec<RaftPeerProto>,
    ) -> Result<(), RaftError> {
        tokio::spawn(self.create(id, peers)).await.map_err(|_| RaftError::AlreadyClosed(id))?
    }

    #[compile_once]
    async fn create(
        self: Arc<Self>,
        id: GroupId,
        peers: Vec<RaftPeerProto>,
    ) -> Result<(), RaftError> {
        let _adding = self.changes.adding(id).await;
        if self.stopping.load(Ordering::Relaxed) {
            return Err(RaftError::AlreadyClosed(id));
        }
        if self.group(id).is_ok() {
            return Err(RaftError::AlreadyExists(id));
        }
        let disks = {
            let groups = self.groups.read();
            let used =
                |disk: &Disk| groups.values().filter(|r| r.disk.path() == disk.path()).count();
            // Not even a lookup may touch a hung disk.
            let has = |disk: &&Disk| match self.hung.contains(disk.path()) {
                true => self.stopped.lock().get(&id).is_some_and(|it| it.path() == disk.path()),
                false => disk.path().join(id.to_string()).exists(),
            };
            let is_slow = |disk: &Disk| disk.workload().delay >= SLOW;
            let is_full = |disk: &Disk| disk.is_nearly_full(self.settings.new_log_free_bytes_min);
            let mut disks = self.disks.clone();
            disks.sort_by_cached_key(|disk| {
                let is_hung = self.hung.contains(disk.path());
                (is_hung, is_hung || is_full(disk), is_slow(disk), used(disk))
            });
            // If the group has a directory that failed to open at startup, retry it instead of
            // creating a second one.
            match self.disks.iter().find(has) {
                Some(disk) => vec![disk.clone()],
                None if self.machines.may_create(id) => disks,
                None => return Err(RaftError::AlreadyClosed(id)),
            }
        };
        let mut opened = Err(RaftError::AlreadyClosed(id));
        for disk in disks {
            let path = disk.path().to_owned();
            opened = self.hung.watch(id, &path, self.clone().open(id, disk, peers.clone())).await;
            match &opened {
                Ok(()) => {
                    self.machines.added(id);
                    break;
                }
                Err(error) => {
                    tracing::warn!(group = %id, %error, path = %path.display(), "failed to create a raft group on this disk");
                }
            }
        }
        opened
    }

    async fn open(
        self: Arc<Self>,
        id: GroupId,
        disk: Disk,
        peers: Vec<RaftPeerProto>,
    ) -> Result<(), RaftError> {
        let engine = self.clone();
        let log_disk = disk.clone();
        let opened =
            tokio::task::spawn_blocking(move || crate::open::open(&engine, id, &log_disk, &peers));
        let actor = opened.await.map_err(|_| RaftError::Log {
            group: id,
            message: "opening the raft group panicked".to_owned(),
        })??;
        let group = actor.group.clone();
        let task = if self.settings.own_thread {
            run_on_thread(id, actor)?
        } else {
            tokio::spawn(actor.run())
        };
        self.groups.write().insert(id, Running { group, disk, task });
        self.stopped.lock().remove(&id);
        self.clock.nudge();
        Ok(())
    }

    /// Stops a group and removes its directory. The removal continues if the caller is cancelled: its disk work cannot be, and
    /// must not overlap with another removal.
    pub async fn remove_group(self: Arc<Self>, id: GroupId, delete: bool) -> Result<(), RaftError> {
        let removal = tokio::spawn(self.stop_and_remove(id, delete));
        removal.await.map_err(|_| RaftError::AlreadyClosed(id))?
    }

    async fn stop_and_remove(self: Arc<Self>, id: GroupId, delete: bool) -> Result<(), RaftError> {
        let _removing = self.changes.of_group(id).await;
        let running = self.groups.write().remove(&id);
        if let Some(running) = running {
            self.stopped.lock().insert(id, running.disk.clone());
            // The snapshot records what is known to be committed.
            running.close().await;
        }
        let disk = self.stopped.lock().get(&id).cloned().ok_or(RaftError::GroupMismatch(id))?;
        let machines = self.machines.clone();
        let remove = move || removal::remove(&disk, id, machines.as_ref(), delete);
        tokio::task::spawn_blocking(remove).await.map_err(|_| RaftError::AlreadyClosed(id))??;
        self.stopped.lock().remove(&id);
        Ok(())
    }

    async fn resume_removals(self: &Arc<Self>) {
        let stopped = self.stopped.lock().clone();
        let marked = tokio::task::spawn_blocking(move || {
            let is_marked = |id, disk: Disk| disk.is_marked_removed(id).unwrap_or(false);
            stopped.into_iter().filter_map(|(id, disk)| is_marked(id, disk).then_some(id)).collect()
        });
        for id in marked.await.unwrap_or_else(|_| Vec::new()) {
            // A failure is logged where it happens, and the next call retries.
            let _ = self.clone().remove_group(id, self.settings.delete_removed_groups).await;
        }
    }

    /// Stops all groups, the gRPC services, the ticker and the log writers.
    async fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.disks.iter().for_each(|disk| disk.space().set_waits(false));
        let _stopping = self.changes.exclude_all().await;
        let services = self.services.lock().take();
        let ticker = self.ticker.lock().take();
        let running: Vec<_> = self.groups.write().drain().map(|(_, running)| running).collect();
        futures_util::future::join_all(running.into_iter().map(Running::close)).await;
        if let Some(services) = services {
            services.stop().await;
        }
        if let Some(ticker) = ticker {
            ticker.abort();
        }
        let disks = self.disks.clone();
        let stopped =
            tokio::task::spawn_blocking(move || disks.iter().for_each(Disk::shutdown)).await;
        if stopped.is_err() {
            tracing::error!("stopping the raft log writers panicked");
        }
    }

    /// A strong reference to this engine, for tasks that outlive a call; `None` while it is being
    /// dropped.
    pub fn shared(&self) -> Option<Arc<Self>> {
        self.this.upgrade()
    }
}

impl Running {
    async fn close(self) {
        let (done, closed) = tokio::sync::oneshot::channel();
        self.group.send(Event::Close { done });
        // An error means that the loop has ended already.
        let _ = closed.await;
        if self.task.await.is_err() {
            tracing::error!(group = %self.group.id, "the raft group panicked");
        }
    }
}

/// Runs a group's loop on a thread of its own; the task ends with it.
fn run_on_thread(id: GroupId, actor: Actor) -> Result<JoinHandle<()>, RaftError> {
    let runtime = tokio::runtime::Handle::current();
    let (running, ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::Builder::new()
        .name("raft-group".to_owned())
        .spawn(move || {
            let _running = running;
            runtime.block_on(actor.run());
        })
        .map_err(|e| RaftError::Log {
            group: id,
            message: format!("failed to start a thread: {e}"),
        })?;
    Ok(tokio::spawn(async move {
        // Nothing is ever sent: the channel closes when the thread ends.
        let _ = ended.await;
    }))
}

/// The ticker task: sends a tick to each group whose deadline has passed, and once per `period` an early one to each leader.
/// Heartbeats keep the deadlines of idle groups beyond the next period, so that they cause no other wake-up.
async fn tick(engine: Weak<Engine>, clock: Arc<Clock>, period: Duration) {
    // A follower's deadline is at least four heartbeats away.
    let follower_period = TICK_PERIOD.min(4 * period);
    let (mut period_end, mut due) = (aligned_timers::next_tick(period), Vec::new());
    loop {
        let is_new_period = tokio::time::Instant::now() >= period_end;
        let (mut next, mut leads) = (Millis::MAX, false);
        {
            let Some(engine) = engine.upgrade() else { return };
            clock.look();
            let now = clock.now();
            for Running { group, .. } in engine.groups.read().values() {
                let deadline = group.deadline.load(Ordering::SeqCst);
                let is_early =
                    is_new_period && matches!(group.leadership.borrow().role, Role::Leader { .. });
                leads |= is_early;
                if deadline > now && !is_early {
                    next = next.min(deadline);
                } else if !group.ticking.swap(true, Ordering::AcqRel) {
                    due.push((group.clone(), is_early));
                }
            }
        }
        if is_new_period {
            period_end = aligned_timers::next_tick(if leads { period } else { follower_period });
        }
        // The scan ends first, or a group on another thread would cut the sleep short with its next deadline.
        let sleep = clock.sleep_until(next, period_end);
        due.drain(..).for_each(|(group, is_early)| group.send(Event::Tick { is_early }));
        sleep.await;
    }
}

/// Runs `change`, retrying for up to [`CHANGE_TIMEOUT`] while another change is in progress.
async fn once_free<F>(change: impl Fn() -> F) -> Result<(), RaftError>
where
    F: Future<Output = Result<(), RaftError>>,
{
    let end = tokio::time::Instant::now() + CHANGE_TIMEOUT;
    loop {
        match change().await {
            Err(RaftError::Busy(_)) if tokio::time::Instant::now() < end => {
                tokio::time::sleep(PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}
