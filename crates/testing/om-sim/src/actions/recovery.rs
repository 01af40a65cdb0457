//! Backups, the archive, OM restores and the release of their hold.

use anyhow::{Context, Result, ensure};
use hdds_proto::recovery::{Backup, BeginBackup, Command, EndBackup, Unprotect};

use super::index_of;
use crate::cluster::{Database, SERVICE, Servers};
use crate::pause;
use crate::step::Nth;
use crate::world::World;

/// How long a backup is protected, which is longer than any run.
const PROTECTION_MS: u64 = 365 * 24 * 3_600_000;
const ANNOUNCEMENT_INTERVAL_MS: u64 = 5_000;
const ANNOUNCEMENTS_BEFORE_RELEASE: u32 = 6;
/// The name of the lock that serializes backups, restores, unprotects and changes of identities, as one administrator would.
pub(super) const BACKUPS: &str = "backups";

impl World {
    pub(super) async fn back_up(&self, is_protected: bool) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        let (service, protect_ms) =
            (SERVICE.to_owned(), if is_protected { PROTECTION_MS } else { 0 });
        let begin = BeginBackup { service: service.clone(), protect_ms, ..BeginBackup::default() };
        let protection = self.cluster.lock().recovery(Command::BeginBackup(begin))?.protection;
        pause::point().await;
        self.backups.borrow_mut().push(self.cluster.lock().om.checkpoint());
        self.oracle().back_up(is_protected);
        let (taken_ms, om_index) = (self.cluster.now(), self.cluster.lock().om.last.index);
        pause::point().await;
        let backup = Some(Backup { taken_ms, om_index, ..Backup::default() });
        self.cluster.lock().recovery(Command::EndBackup(EndBackup {
            service,
            protection,
            backup,
        }))?;
        Ok(())
    }

    pub(super) fn restore_om(&self, nth: Nth) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        let backups = self.backups.borrow();
        let index = index_of(nth, backups.len())?;
        self.replace_oms(&backups[index], |_| ())?;
        self.oracle().restore_backup(index);
        // The new epoch has no archive yet.
        self.archived.take();
        Ok(())
    }

    pub(super) fn archive(&self) {
        self.archived.replace(Some(self.cluster.lock().om.archived()));
        self.oracle().archive();
    }

    pub(super) fn lose_metadata(&self) -> Result<()> {
        let (_round, archived) = (self.exclusively(BACKUPS)?, self.archived.borrow());
        self.replace_oms(archived.as_ref().context("there is no archive")?, Servers::rebuild_scm)?;
        self.oracle().restore_archive();
        Ok(())
    }

    fn replace_oms(&self, database: &Database, before: fn(&mut Servers)) -> Result<()> {
        let waits = !database.snapshots.is_empty() && !self.oracle().restores.is_empty();
        ensure!(!waits, "a snapshot restore would wait for the migration");
        self.reads.take();
        let mut servers = self.cluster.lock();
        before(&mut servers);
        servers.restore(database);
        let referenced = servers.scan_references().referrers.into_iter().flat_map(|it| it.blocks);
        self.orphans
            .replace(&servers.blocks.allocated() - &referenced.map(|it| it.local_id).collect());
        Ok(())
    }

    pub(super) async fn release(&self) -> Result<()> {
        // Before a release, SCM must have received announcements of only the new epoch for a while.
        for _ in 0..ANNOUNCEMENTS_BEFORE_RELEASE {
            let mut servers = self.cluster.lock();
            servers.skipped_ms += ANNOUNCEMENT_INTERVAL_MS;
            servers.announce();
        }
        self.oracle().expire_pins();
        fsck::release(&self.admin, &self.cluster.scm_client(), Default::default()).await?;
        Ok(())
    }

    pub(super) fn unprotect(&self) -> Result<()> {
        let _round = self.exclusively(BACKUPS)?;
        self.cluster.lock().recovery(Command::Unprotect(Unprotect { protection: None }))?;
        self.oracle().unprotect();
        Ok(())
    }
}
