//! Taking a lease with `append`, and passing it from one gateway to another.

use om_proto::extended::{Append, write_result};
use om_proto::inode::{Access, Lease, Reply, Resume};
use om_proto::open_file::{self, Event, Holder, State};
use om_proto::{KeyInfo, Status};

use super::{Call, Edit, existing_file, reads, rejected};
use crate::command::Caller;
use crate::command::file::append;
use crate::command::key::recover_lease;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::{attributes, key, tables};
use crate::rules::quota::directories::quota_of;
use crate::rules::{epoch, lease};

const CLIENT_NAME_BYTES_MAX: usize = 512;

/// Validates a new lease on the leader, and schedules the search for its expiry.
pub(super) fn grant(lease: &Lease, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<(), Failure> {
    if !caller.rules.hsync {
        let message = "Writing over hdfs:// and appending require ozone.fs.hsync.enabled and ozone.hbase.enhancements.allowed on the Ozone Managers";
        return rejected(Status::FeatureNotEnabled, message);
    }
    if lease.client.len() > CLIENT_NAME_BYTES_MAX {
        return rejected(
            Status::InvalidRequest,
            format!("The name of a client must not exceed {CLIENT_NAME_BYTES_MAX} bytes"),
        );
    }
    ns.cache().renewals.search_at(caller.now.saturating_add(lease.hard_limit_ms));
    Ok(())
}

/// Whether an open key is bound to its gateway: no other can continue it, because stripes may be buffered in that gateway's memory.
fn is_bound(open: &KeyInfo) -> bool {
    attributes::lacks_hsync(open) && key::blocks(open).next().is_some()
}

/// Answers [`om_proto::inode::Question::Writer`]. The user needs no permission other than holding the lease.
pub(super) fn writer(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    (name, id): (&str, u64),
    user: &str,
) -> Result<Reply, Failure> {
    let path = InodePath::resolve(ns, bucket, name)?;
    let file = path.file().filter(|it| it.object_id() == id);
    let Some((file, holder)) = file.zip(file.and_then(Holder::of).filter(|it| it.user == user))
    else {
        return rejected(Status::FileNotFound, format!("No lease on {path}"));
    };
    let is_bound = lease::open_half(ns, bucket, file)?.is_some_and(|(_, open)| is_bound(&open));
    Ok(Reply { gateway: holder.gateway, is_bound, ..Reply::default() })
}

impl Call<'_> {
    /// Rejects a file that is open for writing. KEY_UNDER_LEASE_RECOVERY tells the gateway to recover the lease and retry.
    pub(super) fn check_closed(&self, path: &InodePath, verb: &str) -> Result<(), Failure> {
        let file = existing_file(path)?;
        if open_file::writer(file).is_none() {
            return Ok(());
        }
        let open = lease::open_half(self.ns, self.bucket, file)?;
        if let Some((leader, (_, open))) = self.leader.zip(open)
            && lease::may_take_over(self.ns, &open, leader)?
        {
            return rejected(
                Status::KeyUnderLeaseRecovery,
                format!(
                    "Failed to {verb} {path} because lease recovery is in progress. Try again later."
                ),
            );
        }
        let client = Holder::of(file).map_or("an Ozone client", |it| it.client);
        rejected(
            Status::KeyUnderLeaseSoftLimitPeriod,
            format!(
                "Failed to {verb} {path} because this file lease is currently owned by {client}"
            ),
        )
    }

    pub(super) fn check_append(&self, name: &str, lease: &Lease) -> Result<InodePath, Failure> {
        let path = self.resolve(name)?;
        if path.leaf().is_some_and(Inode::is_directory) {
            return rejected(
                Status::FileAlreadyExists,
                format!("Cannot append to directory {path}; already exists as a directory."),
            );
        }
        self.may.leaf(&path, Access::WRITE)?;
        let file = existing_file(&path)?;
        let is_unsafe = file.ec_replication_config.is_some() && !lease.syncs_block_groups;
        let outdated = || is_unsafe.then(|| "it is erasure-coded; upgrade the gateway".to_owned());
        if let Some(reason) = append::obstacle(self.ns, self.bucket, file).or_else(outdated) {
            return rejected(
                Status::FeatureNotEnabled,
                format!("Failed to append to {path}: {reason}"),
            );
        }
        if self.leader.is_some() {
            crate::rules::server_side_encryption::check_write(self.bucket, name, &[])?;
        }
        self.check_closed(&path, "APPEND_FILE")?;
        self.leader.iter().try_for_each(|leader| grant(lease, self.ns, leader))?;
        Ok(path)
    }

    /// Checks that the client may resume its file. It needs no permission other than holding the lease.
    pub(super) fn check_resume(&self, name: &str, resume: &Resume) -> Result<InodePath, Failure> {
        let path = InodePath::resolve(self.ns, self.bucket, name)?;
        let Some(file) = path.file().filter(|it| it.object_id() == resume.id) else {
            return rejected(Status::FileNotFound, format!("File does not exist: {path}"));
        };
        let is_held = Holder::of(file).is_some_and(|holder| {
            (holder.user, holder.client) == (self.user, &resume.client)
                && [0, holder.epoch].contains(&resume.lease_epoch)
        });
        let open = lease::open_half(self.ns, self.bucket, file)?;
        let writer = open_file::writer(file).unwrap_or_default();
        let is_writable = |open: &KeyInfo| State::of(open, writer).after(Event::Sync).is_some();
        let Some((_, open)) = open.filter(|(_, open)| is_held && is_writable(open)) else {
            return rejected(
                Status::KeyAlreadyClosed,
                format!("No lease on {path}: it is not open for writing by {:.512}", resume.client),
            );
        };
        // Only the leader checks this, so that apply has the same result on older members.
        if let Some(holder) =
            Holder::of(file).filter(|_| resume.is_first_block && self.leader.is_some())
        {
            epoch::check_first_block(self.ns, &holder, &path)?;
        }
        if is_bound(&open) {
            return rejected(
                Status::KeyAlreadyClosed,
                format!("No lease on {path}: an erasure-coded file is written through one gateway"),
            );
        }
        Ok(path)
    }
}

impl Edit<'_, '_, '_> {
    pub(super) fn holder<'h>(&'h self, lease: &'h Lease, start: u64) -> Holder<'h> {
        Holder {
            user: self.tx.user,
            client: &lease.client,
            hard_limit_ms: lease.hard_limit_ms,
            epoch: self.tx.at.index,
            start,
            gateway: 0,
        }
    }

    pub(super) fn reply_opened(&mut self, path: &InodePath, file: &KeyInfo, nonce: u64) {
        let quotas = path
            .ancestors()
            .iter()
            .filter_map(|it| quota_of(it).bytes)
            .chain(self.bucket.info.quota_in_bytes);
        let space_quota = quotas.filter_map(|it| u64::try_from(it).ok()).min();
        let entries = vec![reads::entry(&Inode::File(file.clone().into()), self.tx.user)];
        let (lease_epoch, lease_start) = Holder::of(file).map_or((0, 0), |it| (it.epoch, it.start));
        write_result(
            &Reply { entries, nonce, space_quota, lease_epoch, lease_start, ..Reply::default() },
            self.tx.reply,
        );
    }

    pub(super) fn append(&mut self, path: &InodePath, lease: &Lease) -> Result<(), Failure> {
        let mut file = existing_file(path)?.clone();
        self.holder(lease, file.data_size).write_to(&mut file.metadata);
        self.reply_opened(path, &file, lease.nonce);
        Inode::File(file.into()).put(self.tx.ns, &self.bucket);
        let (volume, bucket) = self.bucket.names();
        let mut request = Append::new(volume, bucket, &path.name);
        (request.client_id, request.now) = (self.stamp.writer, self.stamp.now);
        append::apply(&request, self.tx)
    }

    /// Hands an open file over to another gateway. The open key gets a new client id, so the previous gateway can neither allocate nor commit.
    /// The new gateway then finalizes the last block as a lease recovery does.
    pub(super) fn resume(&mut self, path: &InodePath, resume: &Resume) -> Result<(), Failure> {
        let mut file = existing_file(path)?.clone();
        let Some((row, mut open)) = lease::open_half(self.tx.ns, &self.bucket, &file)? else {
            return super::conflict(path);
        };
        let holder = Holder::of(existing_file(path)?).map(|former| {
            let is_new_stream = resume.is_first_block && former.start == file.data_size;
            let epoch = if is_new_stream { self.tx.at.index } else { former.epoch };
            Holder { epoch, gateway: resume.gateway, ..former }
        });
        for half in [&mut file, &mut open] {
            holder.iter().for_each(|it| it.write_to(&mut half.metadata));
            open_file::record(half, Event::Sync, self.stamp.writer);
        }
        (file.update_id, open.modification_time) = (Some(self.tx.at.index), self.stamp.now);
        self.tx.ns.remove(&tables::OPEN_FILE, row);
        let row = self.bucket.row_of(&file);
        self.tx.ns.put_new(&tables::OPEN_FILE, tables::with_id(&row, self.stamp.writer), &open);
        self.tx.ns.put(&tables::FILE, row, &file);
        self.reply_opened(path, &file, 0);
        self.tx.reply.recover_lease_response = Some(recover_lease::response(file, open));
        Ok(())
    }
}
