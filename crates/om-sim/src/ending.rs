//! The end of a run: all that can be freed is freed, then everything is deleted, and nothing may stay.

use anyhow::Result;
use om_core::tables;

use crate::oracle::{Rule, require};
use crate::step::Action::{self, *};
use crate::world::{BUCKET, VOLUME, World};

/// Ends every hold, so that a block that is wrongly queued for deletion is missed.
pub const SETTLE: [Action; 8] = [
    Wait(86_400),
    Release,
    Unprotect,
    ExpireLeases,
    CloseAbandoned,
    ExpireOpenKeys,
    Reclaim,
    Flush,
];

impl World {
    /// After [`SETTLE`], no file or version can grow any more.
    pub fn check_all_closed(&self) -> Result<()> {
        let bucket = &self.oracle().bucket;
        let versions = bucket.versions.iter().map(|((name, _), file)| (name, file));
        for (name, file) in bucket.live.files.iter().chain(versions) {
            require!(
                file.stream.is_none() || file.is_lost,
                Rule::EverythingIsFreed,
                "{name} stays open"
            );
        }
        Ok(())
    }

    pub async fn delete_everything(&self) -> Result<()> {
        while !self.oracle().bucket.snapshots.is_empty() {
            Box::pin(self.perform(DeleteSnapshot(0))).await?;
        }
        if self.oracle().bucket.versioning.is_some() {
            self.owner.delete_all_versions(VOLUME, BUCKET).await?;
        } else {
            let live = self.observe("").await?;
            let directories = live.directories.iter().rev().map(|name| format!("{name}/"));
            for name in live.files.into_keys().chain(directories) {
                self.delete(&name).await?;
            }
        }
        for action in [Wait(86_400), ExpireUploads, Reclaim, ExpireOpenKeys, Reclaim, Failover] {
            Box::pin(self.perform(action)).await?;
        }
        self.check_servers()?;
        let rule = Rule::EverythingIsFreed;
        let leaked = &self.cluster.lock().blocks.stored() - &self.orphans.borrow();
        require!(leaked.is_empty(), rule, "the blocks {leaked:?} stay");
        let bucket = self.owner.bucket(VOLUME, BUCKET).await?;
        let usage = [
            bucket.used_bytes,
            bucket.used_namespace,
            bucket.pending_delete_bytes,
            bucket.pending_delete_namespace,
        ];
        require!(
            usage == [0; 4],
            Rule::UsageIsRight,
            "the empty bucket has the used and pending bytes and names {usage:?}"
        );
        self.owner.delete_bucket(VOLUME, BUCKET).await?;
        for (slot, table) in tables::ALL.iter().enumerate() {
            let stays = [tables::USER.slot, tables::VOLUME.slot, tables::META_SLOT].contains(&slot);
            require!(
                stays || self.cluster.lock().om.count(slot) == 0,
                rule,
                "rows stay in {table}"
            );
        }
        Ok(())
    }
}
