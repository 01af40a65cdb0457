//! Performs actions, and records their acknowledged effects in the oracle.
//!
//! An error other than a [`crate::Violation`] only means that the action was rejected.

mod conversion;
mod identities;
mod inodes;
mod java_recovery;
mod names;
mod recovery;
mod services;
mod snapshots;
mod uploads;
mod writers;

use anyhow::{Context, Result, ensure};
use om_proto::{OmRequest, OmResponse, Status, Type};

pub use self::identities::GROUP;
pub use self::writers::Writer;
use crate::step::{Action, Nth};
use crate::world::World;

/// A request of a current client, without its body.
pub fn request(kind: Type) -> OmRequest {
    OmRequest { cmd_type: kind.into(), version: Some(3), ..OmRequest::default() }
}

fn succeeded(reply: &OmResponse) -> Result<()> {
    ensure!(reply.status() == Status::Ok, "{:?} {}", reply.status(), reply.message());
    Ok(())
}

fn index_of(nth: Nth, count: usize) -> Result<usize> {
    nth.checked_rem(count).context("there is none")
}

impl Action {
    /// Whether the holder of a lease may legitimately fail after this action. That includes the actions that let time pass, since the soft limit may expire.
    pub(crate) fn endangers_writers(&self) -> bool {
        use Action::*;
        matches!(
            self,
            Resume(..)
                | RecoverLease(_)
                | RecoverAsJava(_)
                | CloseAbandoned
                | SetQuota(..)
                | DenyWrites(_)
                | RestoreOm(_)
                | LoseMetadata
                | Wait(_)
                | Release
        )
    }

    /// Whether a concurrent snapshot restore must succeed, with the same result as without this action.
    pub(crate) fn leaves_restores_alone(&self) -> bool {
        use Action::*;
        matches!(
            self,
            CreateSnapshot
                | SetSchedule(_)
                | FollowSchedule
                | PurgeDirectories(_)
                | PurgeSnapshots(_)
                | PurgeKeys(_)
                | DeleteBlocks
                | Reclaim
                | Backup(_)
                | Archive
                | Unprotect
                | Flush
                | Read(_)
                | CompareSnapshots(..)
                | Failover
                | LoseReply
                | CloseContainers
        )
    }
}

impl World {
    pub async fn perform(&self, action: Action) -> Result<()> {
        use Action::*;
        match action {
            Put(path, size, replication) => self.put(path, size, replication).await?,
            Open(slot, path) => self.open(slot, path).await?,
            Append(slot, path) => self.append(slot, path).await?,
            Write(slot, size) => self.write(slot, size, false).await?,
            Hsync(slot, size) => self.write(slot, size, true).await?,
            Close(slot) => self.close(self.take_writer(slot)?).await?,
            Abandon(slot) => drop(self.take_writer(slot)?),
            RecoverAsJava(path) => self.recover_as_java(path).await?,
            RecoverLease(path) => self.recover_lease(path).await?,
            Read(path) => self.read_slowly(path).await?,

            CreateInode(slot, path, replication, is_leased) => {
                self.create_inode(slot, path, replication, is_leased).await?
            }
            AppendInode(slot, path) => self.append_inode(slot, path).await?,
            Resume(slot, nth) => self.resume(slot, nth).await?,
            AddBlock(slot) => self.add_block(slot).await?,
            Truncate(path, size) => self.truncate(path, size * self.setup.unit_bytes).await?,
            TruncateBeforeBlock(path, nth) => self.truncate_before_block(path, nth).await?,
            Concat(target, first, second) => self.concat(target, first, second).await?,
            RenameInode(from, to, overwrites) => self.rename_inode(from, to, overwrites).await?,
            DeleteInode(path) => self.delete_inode(path).await?,
            SetMode(path, mode) => self.set_mode(path, mode).await?,
            SetOwner(path) => self.set_owner(path).await?,
            SetAcl(path, bits) => self.set_acl(path, bits).await?,
            EnforceModes(enforces) => self.enforce_modes(enforces).await?,
            SetXattr(path, value) => self.set_xattr(path, value).await?,

            BeginUpload(slot, path) => self.begin_upload(slot, path, false).await?,
            BeginPublicUpload(slot, path) => self.begin_upload(slot, path, true).await?,
            UploadPart(slot, number, size) => self.upload_part(slot, number, size).await?,
            CompleteUpload(slot, parts) => self.complete_upload(slot, parts).await?,
            AbortUpload(slot) => self.abort_upload(slot).await?,

            MakeDirectory(path) => self.make_directory(path).await?,
            Rename(from, to) => self.rename(from, to, false).await?,
            Move(from, to) => self.rename(from, to, true).await?,
            Delete(path) => self.delete(path).await?,
            DeleteBatch(first, second) => self.delete_batch([first, second]).await?,
            SetVersioning(is_enabled) => self.set_versioning(is_enabled).await?,
            DeleteVersion(nth) => self.delete_version(nth).await?,
            Grant(path) => self.share(path, true).await?,
            Revoke(path) => self.share(path, false).await?,
            DenyWrites(prefix) => self.deny_writes(prefix).await?,
            SetQuota(space, names) => self.set_quota(space, names).await?,
            SetDirectoryQuota(path, more) => self.limit_names(path, more).await?,
            SetDirectorySpaceQuota(path, more) => self.limit_space(path, more).await?,
            ClearDirectoryQuota(path) => self.clear_directory_quota(path).await?,
            BlockPublicAcls(blocks) => self.block_public_acls(blocks).await?,

            PutUser(user) => self.put_user(user).await?,
            RemoveUser(user, listing_fails) => self.remove_user(user, listing_fails).await?,
            DenyUser(user, through_group) => self.deny_user(user, through_group).await?,
            AddKey(user, expires) => self.add_key(user, expires).await?,
            DisableKey(nth, is_disabled) => self.disable_key(nth, is_disabled).await?,
            RemoveKey(nth) => self.remove_key(nth).await?,
            PutRole(role) => self.put_role(role).await?,
            RenewRole(role) => self.renew_role(role).await?,
            RemoveRole(role) => self.remove_role(role).await?,

            CreateSnapshot => self.create_snapshot().await?,
            DeleteSnapshot(nth) => self.delete_snapshot(nth).await?,
            RestoreSnapshot(nth, path, deletes) => {
                self.restore_snapshot(nth, path, deletes).await?
            }
            CompareSnapshots(from, to) => self.compare_snapshots(from, to)?,
            RestoreListed(nth) => self.restore_listed(nth).await?,
            ExportSnapshots => self.export_snapshots()?,
            SetSchedule(keep) => self.set_schedule(keep).await?,
            FollowSchedule => self.follow_schedule().await?,

            PurgeDirectories(rows) => self.purge_directories(rows).await?,
            PurgeSnapshots(rows) => self.purge_snapshots(rows).await?,
            PurgeKeys(rows) => self.purge_keys(rows).await?,
            DeleteBlocks => self.delete_blocks(),
            Reclaim => self.reclaim().await?,
            ExpireOpenKeys => self.expire_open_keys().await?,
            ExpireLeases => self.expire_leases(false).await?,
            CloseAbandoned => self.expire_leases(true).await?,
            ExpireUploads => self.expire_uploads().await?,
            Convert(target) => self.convert(target).await?,
            Merge(path) => self.merge(path).await?,

            Backup(is_protected) => self.back_up(is_protected).await?,
            Archive => self.archive(),
            LoseMetadata => self.lose_metadata()?,
            RestoreOm(nth) => self.restore_om(nth)?,
            Release => self.release().await?,
            Unprotect => self.unprotect()?,

            Flush => self.cluster.lock().om.flush(),
            Failover => self.cluster.lock().om.fail_over(),
            LoseReply => self.cluster.lock().loses_reply = true,
            Repeat(nth) => self.repeat(nth).await?,
            CloseContainers => self.cluster.lock().blocks.close_containers(),
            Wait(seconds) => self.wait(seconds),
        }
        Ok(())
    }

    /// Sends an earlier request again. Whatever the response is, the oracle expects no effect.
    async fn repeat(&self, nth: Nth) -> Result<()> {
        let repeated = self.cluster.lock().repeatable.iter().rev().cycle().nth(nth).cloned();
        let (user, request) = repeated.context("there is none")?;
        self.cluster.write(user, request).await?;
        Ok(())
    }

    fn wait(&self, seconds: u64) {
        self.cluster.lock().lead_leases();
        self.cluster.lock().skipped_ms += seconds * 1_000;
        self.oracle().expire_pins();
        if seconds * 1_000 >= self.cluster.lock().rules.lease_soft_limit_ms {
            self.oracle().expire_leases();
        }
    }
}
