//! The space and namespace quotas of buckets, and their usage.
//!
//! No handler changes a usage. The live usage follows the rows that a transaction has changed, and the pending usage follows the
//! deletion queue; [`settle`] writes both at the end. Handlers only [`check`] whether a write may begin.

pub mod directories;
pub(crate) mod legacy;

use om_proto::disks::DiskRequest;
use om_proto::{BucketInfo, Status};
use ozone_db::DbError;

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::journal::{Account, ChangedRow};
use crate::namespace::layout::Bucket;
pub use crate::rows::amount::Amount;
use crate::rows::summary::Role;
use crate::rows::tables;

/// The quota value that means no limit.
pub const UNLIMITED: i64 = -1;
/// While block volumes free space, they may exceed a quota by one eighth of it plus this amount.
const DISK_RESERVE: Amount = Amount { bytes: 512 << 20, names: 4_096 };

/// The limit that a quota of a bucket or directory sets for a request. `reserve` is its part of [`DISK_RESERVE`].
fn limit_for(request: Option<DiskRequest>, quota: Option<i64>, reserve: i64) -> Option<i64> {
    match quota {
        Some(quota @ 0..) if request == Some(DiskRequest::WithReserve) => {
            Some(quota.saturating_add(quota / 8 + reserve))
        }
        quota => quota,
    }
}

/// Rejects a write if the bucket's usage plus `more`, minus `freed`, would exceed a quota. A write
/// that does not increase the usage is always accepted.
///
/// Deleted blocks that wait to be reclaimed count only where a snapshot may hold them.
///
/// # Errors
/// QUOTA_EXCEEDED; the store failed.
pub fn check(
    ns: &Namespace<'_>,
    bucket: &BucketInfo,
    more: Amount,
    freed: Amount,
) -> Result<(), Failure> {
    Headroom::of(ns, bucket)?.check(more, freed)
}

/// The quotas and usage of a bucket at one point of a transaction.
pub(crate) struct Headroom<'a> {
    bucket: &'a str,
    quota: Amount,
    used: Amount,
    has_snapshots: bool,
}

impl<'a> Headroom<'a> {
    pub fn of(ns: &Namespace<'_>, info: &'a BucketInfo) -> Result<Self, Failure> {
        let limit = |quota: Option<i64>, reserve: i64| {
            let quota = quota.filter(|_| !ns.is_quota_waived);
            limit_for(ns.disk_request, quota, reserve).unwrap_or(UNLIMITED)
        };
        let quota = Amount {
            bytes: limit(info.quota_in_bytes, DISK_RESERVE.bytes),
            names: limit(info.quota_in_namespace, DISK_RESERVE.names),
        };
        let is_limited = quota.bytes > UNLIMITED || quota.names > UNLIMITED;
        let (used, has_snapshots) = if is_limited {
            (used(ns, info)?, has_snapshots(ns, info)?)
        } else {
            Default::default()
        };
        Ok(Self { bucket: &info.bucket_name, quota, used, has_snapshots })
    }

    /// See [`check`].
    pub fn check(&self, more: Amount, freed: Amount) -> Result<(), Failure> {
        let Self { bucket, quota, used, has_snapshots } = *self;
        let more = if has_snapshots { more } else { more - freed };
        let exceeds = |quota: i64, used: i64, more: i64| {
            quota > UNLIMITED && more > 0 && used.saturating_add(more) > quota
        };
        if exceeds(quota.bytes, used.bytes, more.bytes) {
            return Err(Failure::new(
                Status::QuotaExceeded,
                format!(
                    "The DiskSpace quota of bucket:{} exceeded quotaInBytes: {} Bytes but diskspace \
                 consumed: {} Bytes.",
                    bucket,
                    quota.bytes,
                    used.bytes.saturating_add(more.bytes)
                ),
            ));
        }
        if exceeds(quota.names, used.names, more.names) {
            return Err(Failure::new(
                Status::QuotaExceeded,
                format!(
                    "The namespace quota of Bucket:{} exceeded: quotaInNamespace: {} but namespace \
                 consumed: {}.",
                    bucket,
                    quota.names,
                    used.names + more.names
                ),
            ));
        }
        Ok(())
    }
}

/// What counts towards the quotas of a bucket, with the edits of the transaction so far.
///
/// # Errors
/// The store failed.
pub fn used(ns: &Namespace<'_>, info: &BucketInfo) -> Result<Amount, Failure> {
    let (mut live, mut pending) = (Amount::live(info), Amount::pending(info));
    let names = (&*info.volume_name, &*info.bucket_name);
    let count = |account: &mut Account| {
        let (edits, before) = account.counted;
        let growth = before + growth(ns, &account.bucket, &ChangedRow::all(ns, edits)?);
        account.counted = (ns.edits().len(), growth);
        live = live.clamped_add(growth + account.excess);
        pending = account.pending.unwrap_or(pending);
        Ok::<_, DbError>(())
    };
    with_account(ns, |bucket| bucket.names() == names, count).transpose()?;
    Ok(if has_snapshots(ns, info)? { live + pending } else { live })
}

fn has_snapshots(ns: &Namespace<'_>, bucket: &BucketInfo) -> Result<bool, Failure> {
    let below = tables::flat_key(&bucket.volume_name, &bucket.bucket_name, "");
    Ok(ns.has_snapshots() && ns.cache().snapshots.read()?.chain(&below).next().is_some())
}

/// Edits the account of the bucket that `is_wanted` accepts; `None` outside apply, or if the bucket is gone.
fn with_account<T>(
    ns: &Namespace<'_>,
    is_wanted: impl Fn(&Bucket) -> bool,
    edit: impl FnOnce(&mut Account) -> T,
) -> Option<T> {
    let mut accounts = ns.journal.as_ref()?.accounts.borrow_mut();
    accounts.iter_mut().find(|account| is_wanted(&account.bucket)).map(edit)
}

/// Changes the pending usage of the bucket that `is_wanted` accepts. Only [`crate::rules::reclaim`] calls this.
///
/// The pending usage is not derived from rows, because part of the deletion queue may be in the checkpoints of Java Ozone's snapshots.
pub(crate) fn add_pending(ns: &Namespace<'_>, is_wanted: impl Fn(&Bucket) -> bool, amount: Amount) {
    with_account(ns, is_wanted, |account| {
        let before = account.pending.unwrap_or_else(|| Amount::pending(&account.bucket.info));
        account.pending = Some(before.clamped_add(amount));
    });
}

/// What changed rows add to the live usage of a bucket.
fn growth(ns: &Namespace<'_>, bucket: &Bucket, changes: &[ChangedRow]) -> Amount {
    let of_row = if legacy::applies(ns) { legacy::of_row } else { Amount::of_row };
    let is_counted = |change: &&ChangedRow| match change.role {
        Role::OpenKey | Role::Queued => false,
        _ if change.is_in_tree() => bucket.has_tree_row(&change.row),
        _ => bucket.has_flat_row(&change.row),
    };
    let counted = changes.iter().filter(is_counted);
    counted.map(|it| of_row(it.role, &it.new_keys) - of_row(it.role, &it.old_keys)).sum()
}

/// Writes the new usage of the buckets that a transaction has changed.
pub(crate) fn settle(ns: &mut Namespace<'_>, changes: &[ChangedRow]) -> Result<(), Failure> {
    let Some(journal) = ns.journal.take() else { return Ok(()) };
    let has_edited_buckets = ns.edits().iter().any(|edit| edit.slot == tables::BUCKET.slot);
    for Account { mut bucket, pending, excess, .. } in journal.accounts.into_inner() {
        let growth = growth(ns, &bucket, changes) + excess;
        if growth == Amount::default() && pending.is_none() {
            continue;
        }
        if has_edited_buckets {
            bucket.info = ns.bucket_row(&bucket.info.volume_name, &bucket.info.bucket_name)?;
        }
        let info = bucket.info_mut();
        (info.used_bytes, info.used_namespace) = Amount::live(info).clamped_add(growth).fields();
        if let Some(pending) = pending {
            (info.snapshot_used_bytes, info.snapshot_used_namespace) = pending.fields();
        }
        ns.keep_bucket(&bucket.info);
    }
    Ok(())
}
