//! Serves `om.db` to other members, to Recon and to backups.

use std::path::Path;
use std::sync::Arc;

use ozone_daemon::archive::Copy;
use ozone_http::checkpoint::Source;

use crate::raft_handle::{NOT_READY, RaftHandle};
use crate::tables::Tables;
use crate::upgrade::LevelHold;

pub(crate) struct Checkpoints {
    pub raft: Arc<RaftHandle>,
    pub tables: Arc<Tables>,
}

impl Source for Checkpoints {
    const NAME: &'static str = "om";
    const SNAPSHOTS: Option<&'static str> = Some(crate::snapshots::FOLDER);

    fn directory(&self) -> &Path {
        &self.tables.directory
    }

    fn backup_files(&self) -> Vec<String> {
        let held = LevelHold::find(|name| self.directory().join(name).exists());
        held.into_iter().map(|(_, name)| name).collect()
    }

    fn check_leader(&self, is_for_member: bool) -> Result<(), String> {
        match self.raft.check_leader() {
            Err(error) if is_for_member && error.class == NOT_READY => Ok(()),
            checked => checked.map_err(|error| error.message),
        }
    }

    fn checkpoint(&self) -> anyhow::Result<Copy> {
        self.tables.checkpoint()
    }
}
