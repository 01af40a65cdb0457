//! The leader's background services: the loops of `om::service` around the planners of `om-core`.

use std::time::Duration;

use anyhow::{Result, ensure};
use hdds_client::{Replicas, finalize_in_pipeline, longest_replica};
use hdds_types::ContainerId;
use om_core::snapshots::migration::Migration;
use om_core::snapshots::purge;
use om_core::{deleted_keys, deletion, key, lease};
use om_proto::{KeyLocation, OmRequest, Type};
use scm_core::block::DeletedKeyBlock;

use super::{request, succeeded};
use crate::cluster::{ADMIN, SERVICE, located};
use crate::pause;
use crate::world::{BUCKET, VOLUME, World};

/// A limit on rows that is higher than any run reaches.
const ROWS_MAX: usize = 1_000;
pub const CONVERSION_GRACE: Duration = Duration::from_secs(60);

/// How often the service of snapshots looks for a migration.
const MIGRATION_POLL: Duration = Duration::from_millis(10);

/// A round of a background service. Only one round of a service runs at a time, and its writes fail once the leader has changed.
pub(super) struct Round<'a> {
    world: &'a World,
    service: &'static str,
    term: u64,
}

impl Drop for Round<'_> {
    fn drop(&mut self) {
        self.world.running.borrow_mut().remove(self.service);
    }
}

impl Round<'_> {
    pub async fn write(&self, entry: OmRequest) -> Result<()> {
        succeeded(&self.world.cluster.propose(self.term, entry).await?)
    }

    /// Writes as a client of the OM's own user.
    pub async fn write_as_self(&self, own: OmRequest) -> Result<()> {
        let own = OmRequest { version: request(own.cmd_type()).version, ..own };
        succeeded(&self.world.cluster.write(ADMIN, own).await?)
    }
}

impl World {
    pub(super) fn exclusively(&self, service: &'static str) -> Result<Round<'_>> {
        ensure!(self.running.borrow_mut().insert(service), "another task is busy with {service}");
        Ok(Round { world: self, service, term: self.cluster.lock().om.last.term })
    }

    pub(super) fn begin_round(&self, service: &'static str) -> Result<Round<'_>> {
        ensure!(!self.cluster.lock().is_on_hold(), "deletions are on hold");
        self.exclusively(service)
    }

    pub(super) async fn reclaim(&self) -> Result<()> {
        self.purge_snapshots(ROWS_MAX).await?;
        self.purge_directories(ROWS_MAX).await?;
        self.purge_keys(ROWS_MAX).await?;
        self.delete_blocks();
        Ok(())
    }

    pub(super) async fn purge_directories(&self, rows: usize) -> Result<()> {
        let (round, mut walk) = (self.begin_round("directories")?, deletion::TreeWalk::default());
        while let Some(plan) = self.cluster.with_ns(|ns| walk.next(ns, rows))? {
            round
                .write(OmRequest {
                    purge_directories_request: Some(Box::new(plan)),
                    ..request(Type::PurgeDirectories)
                })
                .await?;
        }
        Ok(())
    }

    /// Begins a round of the snapshot service. A hold does not stop this service, which frees no block by itself.
    pub(super) fn begin_snapshot_round(&self) -> Result<Round<'_>> {
        self.exclusively("snapshots")
    }

    /// Runs the migration, again on each new leader, until no snapshot is in Java Ozone's format.
    pub(super) async fn complete_migration(&self, mut round: Option<Round<'_>>) {
        while let Some(round) = round.as_mut().filter(|_| self.awaits_migration()) {
            tokio::time::sleep(MIGRATION_POLL).await;
            round.term = self.cluster.lock().om.last.term;
            let _ = self.migrate(round, ROWS_MAX).await;
        }
    }

    async fn migrate(&self, round: &Round<'_>, rows: usize) -> Result<()> {
        let bucket = self.cluster.with_ns(|ns| ns.bucket(VOLUME, BUCKET))?;
        while let Some(mut migration) =
            self.cluster.with_ns(|ns| Migration::plan(ns, bucket.clone()))?
        {
            let mut next = || {
                let servers = self.cluster.lock();
                migration.next(&servers.ns(), &|id| servers.om.open_snapshot(id), rows)
            };
            while let Some(step) = next()? {
                round.write(step.into_request()).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn purge_snapshots(&self, rows: usize) -> Result<()> {
        let (round, mut cursor) = (self.begin_snapshot_round()?, purge::Cursor::default());
        self.migrate(&round, rows).await?;
        let bucket = self.cluster.with_ns(|ns| ns.bucket(VOLUME, BUCKET))?;
        while let Some(step) = self.cluster.with_ns(|ns| cursor.next(ns, &bucket, rows))? {
            round.write(step.into_request()).await?;
        }
        Ok(())
    }

    pub(super) async fn purge_keys(&self, rows: usize) -> Result<()> {
        let round = self.begin_round("keys")?;
        let state = self.cluster.lock().announce().state;
        let backup_index =
            state.service(SERVICE).and_then(|it| Some(it.newest_backup.as_ref()?.om_index));
        let mut next = Some(Vec::new());
        while let Some(start) = next {
            let now = self.cluster.now();
            let found = self.cluster.with_ns(|ns| {
                deleted_keys::next_rows(ns, &start, rows, now, CONVERSION_GRACE, backup_index)
            })?;
            if found.rows.is_empty() {
                break;
            }
            let keys = found.rows.iter().flat_map(|row| &row.info.key_info);
            let ids = keys.flat_map(key::blocks).map(|block| block.block_id.container_block_id);
            let blocks = ids.map(|id| DeletedKeyBlock {
                container: ContainerId(id.container_id.cast_unsigned()),
                local: id.local_id,
                sizes: None,
            });
            pause::point().await;
            ensure!(self.cluster.lock().om.last.term == round.term, "the leader has changed");
            if self.archived.borrow().is_some() {
                self.archive();
            }
            let now = self.cluster.now();
            self.cluster.lock().scm.queue_deletion(&blocks.collect::<Vec<_>>(), now);
            let purge_keys_request = Some(Box::new(deleted_keys::purge(found.rows)));
            round.write(OmRequest { purge_keys_request, ..request(Type::PurgeKeys) }).await?;
            next = found.next;
        }
        Ok(())
    }

    pub(super) fn delete_blocks(&self) {
        let (now, mut servers) = (self.cluster.now(), self.cluster.lock());
        for transaction in servers.scm.delete_blocks(now) {
            servers.blocks.delete(transaction.container_id(), &transaction.local_id);
        }
    }

    pub(super) async fn expire_open_keys(&self) -> Result<()> {
        let (round, now) = (self.begin_round("open keys")?, self.cluster.now());
        for plan in self.cluster.with_ns(|ns| deletion::expired_open_keys(ns, now, ROWS_MAX))? {
            round
                .write(OmRequest {
                    delete_open_keys_request: Some(Box::new(plan)),
                    ..request(Type::DeleteOpenKeys)
                })
                .await?;
        }
        Ok(())
    }

    pub(super) async fn expire_leases(&self, of_hdfs: bool) -> Result<()> {
        let service = if of_hdfs { "abandoned files" } else { "open keys" };
        let (round, now) = (self.begin_round(service)?, self.cluster.now());
        self.cluster.lock().lead_leases();
        let files = self.cluster.with_ns(|ns| {
            if of_hdfs { lease::abandoned(ns, now) } else { lease::expired(ns, now, ROWS_MAX) }
        })?;
        let mut result = Ok(());
        for file in files {
            // A file that fails does not hold up the others.
            result = result.and(self.close_expired(&round, file).await);
        }
        result
    }

    async fn close_expired(&self, round: &Round<'_>, file: lease::ExpiredLease) -> Result<()> {
        let mut last = file.last_block().cloned();
        if let Some(block) = &mut last {
            self.finalize(block).await?;
        }
        let commit_key_request = Some(Box::new(file.commit(last)));
        round.write(OmRequest { commit_key_request, ..request(Type::CommitKey) }).await
    }

    async fn finalize(&self, block: &mut KeyLocation) -> Result<()> {
        self.cluster.lock().blocks.locate(block);
        let (datanodes, location) = (self.admin.datanodes(), located(block));
        let length = match finalize_in_pipeline(datanodes, &location).await {
            Ok(length) => length,
            Err(_) => longest_replica(datanodes, &location, Replicas::All).await?,
        };
        ensure!(length.map_or(0, |it| it.bytes) >= block.length, "the block lacks synced bytes");
        length.into_iter().for_each(|length| length.extend(&mut block.length, &mut block.block_id));
        Ok(())
    }

    pub(super) async fn expire_uploads(&self) -> Result<()> {
        let (round, now) = (self.begin_round("uploads")?, self.cluster.now());
        let expired = self.oracle().bucket.uploads.clone();
        if let Some(plan) =
            self.cluster.with_ns(|ns| deletion::expired_uploads(ns, now, ROWS_MAX))?
        {
            let multipart_uploads_expired_abort_request = Some(Box::new(plan.request));
            round
                .write(OmRequest {
                    multipart_uploads_expired_abort_request,
                    ..request(Type::AbortExpiredMultiPartUploads)
                })
                .await?;
        }
        self.oracle().bucket.uploads.retain(|id, _| !expired.contains_key(id));
        Ok(())
    }
}
