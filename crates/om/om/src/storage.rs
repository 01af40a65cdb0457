//! Opens what an Ozone Manager has on disk: `om.db` behind its state machine, and the Raft log.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use hadoop_rpc::name_uuid_from_bytes;
use multiraft::{GroupId, Leadership, MultiRaft, PeerId, RaftSettings, Role, TermIndex};
use om_core::{TableCache, command, tables};
use ozone_daemon::{diverged, durable, permissions};
use ozone_http::PageClient;
use ozone_transport::Credentials;
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use crate::archive::Recording;
use crate::current::CurrentTables;
use crate::double_buffer::DoubleBuffer;
use crate::ha::Member;
use crate::ha::install::Installer;
use crate::ids::now_ms;
use crate::raft_handle::RaftHandle;
use crate::server::Start;
use crate::settings::Settings;
use crate::snapshots::SnapshotCheckpoints;
use crate::state_machine::{OmStateMachine, OneGroup};
use crate::upgrade::Upgrade;
use crate::users::{self, Groups};
use crate::{database, identity, init, takeover};

/// How long a start waits until the only member of the Raft group leads it.
const LEADER_WAIT: Duration = Duration::from_secs(30);

/// How long writes of several clients may wait for each other, to share a sync of the log.
const GATHER_MAX: Duration = Duration::from_millis(1);

/// Finishes what a crash has interrupted, and rejects directories that this OM must not run on.
pub(crate) fn recover(settings: &Settings) -> anyhow::Result<()> {
    let group = group_id(&settings.service);
    diverged::check(&settings.directory, "om")?;
    ozone_daemon::removed::check(&settings.directory, "om")?;
    ozone_daemon::recovery::check(&settings.directory, "om")?;
    database::recover(&settings.directory)?;
    keep_log(settings, group)?;
    takeover::prepare_replay(settings, group)?;
    Ok(())
}

/// The id of the Raft group of an HA service.
pub(crate) fn group_id(service: &str) -> GroupId {
    Uuid::from_bytes(name_uuid_from_bytes(service.as_bytes()))
}

/// `om.db` and what writes to it.
pub(crate) struct Storage {
    pub groups: Arc<Groups>,
    pub buffer: Arc<DoubleBuffer>,
    pub installer: Arc<Installer>,
    pub machine: Arc<OmStateMachine>,
}

impl Storage {
    pub fn open(
        settings: &Settings,
        version: &init::Version,
        pages: PageClient,
    ) -> anyhow::Result<Self> {
        let recording = Recording::of(settings);
        let cache_bytes = settings.database_cache_bytes;
        let tables = database::open(&settings.directory, cache_bytes, recording.as_ref())?;
        let tables = CurrentTables::new(tables);
        create_s3_volume(&tables.get(), settings)?;
        let upgrade = Upgrade::restore(settings, version, &**tables.get().store())?;
        let buffer = Arc::new(DoubleBuffer::start(tables.clone())?);
        let last_applied = tables.get().flushed()?.map(|at| TermIndex::new(at.term, at.index));
        let installer = Arc::new(Installer {
            tables,
            upgrade: Arc::new(upgrade),
            recording,
            members: settings.members.clone(),
            checkpoints: Arc::new(SnapshotCheckpoints::new(&settings.directory)),
            directory: settings.directory.clone(),
            cache_bytes,
            pages,
            last_applied: Mutex::new(last_applied),
        });
        let groups = settings.groups.clone();
        let machine = Arc::new(OmStateMachine::new(
            settings.rules.agreed,
            groups.clone(),
            buffer.clone(),
            installer.clone(),
            settings.node.clone(),
        ));
        Ok(Self { groups, buffer, installer, machine })
    }

    /// Opens the log and takes part in the Raft group. The only member of a group leads it when this returns.
    pub async fn start_raft(
        &self,
        settings: &Settings,
        cluster_id: &str,
        rpc: SocketAddr,
        tls: Option<Credentials>,
        start: Start,
    ) -> anyhow::Result<RaftHandle> {
        let group = group_id(&settings.service);
        let server =
            start_server(settings, cluster_id, rpc, tls, self.machine.clone(), group, start)
                .await?;
        let raft = RaftHandle::new(settings, server, group, &self.installer, self.buffer.clone())?;
        if start == Start::Member && settings.members.len() == 1 {
            await_leader(raft.leadership.clone()).await?;
        }
        Ok(raft)
    }
}

/// An Ozone Manager that ran alone, without a service, gets one when others join it. Its log goes on under the
/// new name.
fn keep_log(settings: &Settings, group: GroupId) -> anyhow::Result<()> {
    let lone = group_id(identity::SERVICE_DEFAULT);
    let (old, new) = (
        settings.ratis_directory.join(lone.to_string()),
        settings.ratis_directory.join(group.to_string()),
    );
    if old.exists() && !new.exists() {
        tracing::info!(
            service = settings.service,
            "moving the Raft log to the group of the configured service id"
        );
        durable::rename(&old, &new).with_context(|| format!("renaming {}", old.display()))?;
    }
    Ok(())
}

async fn start_server(
    settings: &Settings,
    cluster_id: &str,
    rpc: SocketAddr,
    tls: Option<Credentials>,
    machine: Arc<OmStateMachine>,
    group: GroupId,
    start: Start,
) -> anyhow::Result<MultiRaft> {
    let log = &settings.ratis_directory;
    durable::create_directory(log).with_context(|| format!("creating {}", log.display()))?;
    permissions::restrict(log, settings.directory_mode);
    let id = PeerId::from(settings.node.as_str());
    let raft_settings = RaftSettings {
        server_address: SocketAddr::new(rpc.ip(), settings.ratis_port),
        own_thread: true,
        waits_for_space: true,
        tls,
        trusted: settings.audience.clone(),
        cluster_id: Some(cluster_id.to_owned()),
        gather_max: GATHER_MAX,
        ..RaftSettings::new(id, vec![settings.ratis_directory.clone()])
    };
    let raft_settings = settings.raft.apply(raft_settings);
    let raft = MultiRaft::start(raft_settings, Arc::new(OneGroup { group, machine })).await?;
    if raft.info(group).is_none() {
        // A newcomer learns from the leader who the members are.
        let peers = match start {
            Start::Member => settings.members.iter().map(Member::peer).collect(),
            Start::Bootstrap { .. } | Start::Replacement => Vec::new(),
        };
        // Adding a group that exists but failed to open retries it and returns the cause.
        raft.add_group(group, peers).await.with_context(|| {
            format!(
                "the Raft log in {} cannot be used with {}; run `ozone repair restore --om` (docs/recover/recovery.md)",
                settings.ratis_directory.display(),
                settings.directory.join("om.db").display()
            )
        })?;
    }
    Ok(raft)
}

/// Leadership of a group of one comes at once; a larger group elects while the port is open already, and reports
/// that to callers.
async fn await_leader(mut leadership: watch::Receiver<Leadership>) -> anyhow::Result<()> {
    let ready = leadership.wait_for(|now| now.role == Role::Leader { ready: true });
    match tokio::time::timeout(LEADER_WAIT, ready).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => bail!("the OM's Raft group closed while it started; see the log"),
        Err(_) => bail!("the OM's Raft group has no leader after {LEADER_WAIT:?}"),
    }
}

/// Creates the S3 volume if it is missing. Each OM writes it directly, outside the Raft log.
fn create_s3_volume(cache: &TableCache, settings: &Settings) -> anyhow::Result<()> {
    let user: Arc<str> = users::process_user().into();
    let group = users::primary_group(&user);
    let changes =
        command::volume::s3_volume_rows(cache, &settings.rules, &user, group.as_deref(), now_ms())?;
    if changes.is_empty() {
        return Ok(());
    }
    let mut batch = ozone_db::Batch::default();
    for change in changes {
        if let Some(value) = change.value {
            batch.put(tables::ALL[change.slot], change.key, value);
        }
    }
    om_core::usage::invalidate(&mut batch);
    cache.store().write(batch, ozone_db::Durability::Synced)?;
    Ok(())
}
