//! What is archived of an Ozone Manager: which rows, and which files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use async_trait::async_trait;
use hdds_proto::recovery::Cause;
use om_archive::{Checkpoint, Identity, Notes, Opened, Recorder, Role, Schema};
use om_core::{Applied, FeatureLevel, epoch, tables, usage};
use ozone_db::{Batch, DbError, Edit};
use ozone_db_rocks::RocksStore;

use super::leader::LeaderClient;
use crate::history::History;
use crate::raft_handle::RaftHandle;
use crate::settings::Settings;
use crate::tables::Tables;
use crate::upgrade::Upgrade;
use crate::{database, init, snapshots};

/// The maximum size of the compressed changes that wait for the datanodes, in memory and in the journal: about a million keys.
const QUEUE_BYTES_MAX: usize = 128 << 20;

/// Records the writes to whichever `om.db` is open.
pub(crate) struct Recording {
    pub recorder: Arc<Recorder>,
    service: String,
    node: String,
}

impl Recording {
    /// `None` if the archive is disabled.
    pub fn of(settings: &Settings) -> Option<Self> {
        let clock = settings.clock.clone();
        settings.archive.is_enabled.then(|| Self {
            recorder: Arc::new(Recorder::new(
                Schema { is_archived, index_of },
                QUEUE_BYTES_MAX,
                Arc::new(move || clock.now().recorded_ms()),
            )),
            service: settings.service.clone(),
            node: settings.node.clone(),
        })
    }

    /// Starts to record the writes to `store`. Call this before the first write.
    pub fn attach(&self, store: &mut RocksStore) -> Result<(), DbError> {
        let epoch = epoch::read(store, &self.service)?;
        if epoch.cause() != Cause::Inspection {
            self.recorder.attach(Opened {
                path: store.path(),
                writer: Identity {
                    service: self.service.clone(),
                    node: self.node.clone(),
                    epoch: epoch.number,
                },
                sequence: store.sequence()?,
                index: Applied::in_store(store)?.map_or(0, |at| at.index),
            });
            store.observe_writes(self.recorder.clone());
        }
        Ok(())
    }
}

/// Whether a row is archived. The usage tables are not, since a restore derives them again. The retry
/// cache is, since clients keep retrying through a rebuild.
fn is_archived(table: &str, key: &[u8]) -> bool {
    !usage::is_derived(table, key)
}

fn index_of(batch: &Batch) -> Option<u64> {
    applied_by(batch).map(|at| at.index)
}

/// The last log entry whose rows are in a batch.
pub(super) fn applied_by(batch: &Batch) -> Option<Applied> {
    batch.edits.iter().rev().find_map(|edit| match edit {
        Edit::Put { table: tables::TRANSACTION_INFO, key, value }
            if key == tables::TRANSACTION_INFO_KEY =>
        {
            Applied::from_row(value)
        }
        _ => None,
    })
}

pub(super) struct OwnMember {
    pub settings: Arc<Settings>,
    pub raft: Arc<RaftHandle>,
    pub tables: Arc<Tables>,
    pub history: Arc<History>,
    pub upgrade: Arc<Upgrade>,
    pub leader: LeaderClient,
}

#[async_trait]
impl om_archive::Member for OwnMember {
    fn checkpoint(&self) -> anyhow::Result<Checkpoint> {
        let version = init::read_version(&self.settings)?.context("the VERSION file is missing")?;
        let (copy, mut files) = (self.tables.checkpoint()?, Vec::new());
        for entry in fs::read_dir(copy.path())? {
            let entry = entry?;
            files.push((format!("om.db/{}", entry.file_name().to_string_lossy()), entry.path()));
        }
        self.tables.checkpoints.while_unchanged(|| {
            keep_files(&self.tables.directory, snapshots::FOLDER, copy.path(), &mut files)
        })?;
        // Verify the checkpoint, so that a corrupt file does not replace the last good one.
        database::look(copy.path())?.verify()?;
        Ok(Checkpoint {
            files,
            cluster_id: version.cluster_id,
            layout_version: version.layout,
            guard: Box::new(copy),
        })
    }

    fn earliest_ms(&self) -> Option<u64> {
        Some(self.settings.clock.now().earliest_ms())
    }

    fn is_time_certain(&self) -> bool {
        self.settings.clock.now().certain_ms().is_some()
    }

    fn role(&self) -> Role {
        let raft = &self.raft;
        let is_ready = raft.suspension.check().is_ok()
            && raft
                .server
                .info(raft.group)
                .is_some_and(|it| it.readiness(&self.settings.node).is_ok());
        let is_current_leader = raft.check_leader().is_ok() && self.history.is_confirmed();
        let level = self.upgrade.finalization.hold.level();
        let notes = Notes {
            window_dropped_ms: self.history.window_dropped_ms(),
            protected_until_ms: self.history.protected_until_ms(),
            held_level: (level < FeatureLevel::CURRENT).then(|| level.number()),
        };
        let epoch_began_ms = self.history.origin().began_ms;
        let (members, retention_ms) = (raft.peer_ids(), self.history.retention_ms());
        Role { is_ready, is_current_leader, members, notes, epoch_began_ms, retention_ms }
    }

    fn is_follower(&self) -> bool {
        self.leader.leader().is_some()
    }

    async fn archived_by_leader(&self) -> Option<u64> {
        self.leader.archived_index().await
    }
}

/// Links the SST files below `from/folder` to `to/folder`, and copies the other files that a restore needs.
fn keep_files(
    from: &Path,
    folder: &str,
    to: &Path,
    files: &mut Vec<(String, PathBuf)>,
) -> std::io::Result<()> {
    if !from.join(folder).try_exists()? {
        return Ok(());
    }
    fs::create_dir_all(to.join(folder))?;
    for entry in fs::read_dir(from.join(folder))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if ["draft", "LOG", "LOCK"].iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        let name = format!("{folder}/{name}");
        if entry.file_type()?.is_dir() {
            keep_files(from, &name, to, files)?;
            continue;
        }
        let kept = to.join(&name);
        match name.ends_with(".sst") {
            true => fs::hard_link(entry.path(), &kept)?,
            false => drop(fs::copy(entry.path(), &kept)?),
        }
        files.push((name, kept));
    }
    Ok(())
}
