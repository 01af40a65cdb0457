//! The end of a run: all that can be freed is freed, then everything is deleted, and no block or row may remain.

use anyhow::Result;
use om_core::tables;

use crate::actions::GROUP;
use crate::oracle::{Rule, require};
use crate::step::Action::{self, *};
use crate::world::{BUCKET, VOLUME, World};

/// The actions that end every hold and protection and then free all they can, so that the loss of a block that is wrongly queued for deletion shows.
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
    /// Checks that [`SETTLE`] has closed every file and version.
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

    async fn delete_identities(&self) -> Result<()> {
        let known = self.oracle().bucket.identities.clone();
        let users = known.users.into_iter().rev().map(|user| RemoveUser(user, false));
        for action in users.chain(known.roles.into_keys().map(RemoveRole)) {
            Box::pin(self.perform(action)).await?;
        }
        if !self.admin.all_s3_identities(true).await?.is_empty() {
            self.admin.set_s3_group_policy(GROUP, "deny", None).await?;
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
        Box::pin(self.delete_identities()).await?;
        let known = self.oracle().bucket.identities.clone();
        let tombstones = known.deleted_roles.len() + known.removed.len();
        for (slot, table) in tables::ALL.iter().enumerate() {
            let stays = [tables::USER.slot, tables::VOLUME.slot, tables::META_SLOT].contains(&slot);
            let kept = if slot == tables::IDENTITY.slot { tombstones } else { 0 };
            require!(
                stays || self.cluster.lock().om.count(slot) == kept,
                rule,
                "rows stay in {table}"
            );
        }
        Ok(())
    }
}
