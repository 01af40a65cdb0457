//! The leases of HDFS clients. Both rows of such a file name the holder of its lease. The holder renews the lease, and its gateway finds the
//! file by its id after a rename.

use om_proto::open_file::{self, Holder};
use om_proto::{CommitKeyRequest, KeyInfo};
use ozone_db::DbError;

use super::{ExpiredLease, each_open_key, lease_of, open_half};
use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::{attributes, tables};
use crate::rules::caller::Caller;
use crate::rules::epoch;

/// After this time, the leader tries again to close an abandoned file.
const RETRY_MS: u64 = 30_000;

/// The time at which the lease of an open key was last renewed. Only the leader knows it, since renewals are not logged.
fn last_renewal(ns: &Namespace<'_>, open: &KeyInfo, now: u64) -> Result<u64, DbError> {
    let renewed = match Holder::of(open) {
        Some(_) if epoch::is_lease_unconfirmed(ns, open)? => ns.cache().renewals.since(),
        Some(holder) => ns.cache().renewals.last(&holder),
        None => 0,
    };
    Ok(renewed.max(ns.cache().renewals.counted_from(open.modification_time, now)))
}

/// Whether another client may recover the lease of an open key without force.
pub(crate) fn may_take_over(
    ns: &Namespace<'_>,
    open: &KeyInfo,
    caller: &Caller<'_>,
) -> Result<bool, DbError> {
    if open_file::is_recovering(open) {
        return Ok(true);
    }
    // A jump of the clock must neither end a lease from before it, nor prolong one from after it.
    let renewed = last_renewal(ns, open, caller.now)?;
    let has_ended =
        |since: u64, now: u64| since.saturating_add(caller.rules.lease_soft_limit_ms) <= now;
    let steady_since = ns.cache().renewals.note_doubt(caller.now, caller.doubt_ms);
    Ok(has_ended(renewed, caller.earliest()) || has_ended(renewed.max(steady_since), caller.now))
}

/// Whether an HDFS gateway writes the file under this client id. A gateway checks quotas by reporting lengths before it acknowledges data.
pub(crate) fn is_reported(visible: &KeyInfo, client: u64) -> bool {
    open_file::writer(visible) == Some(client)
        && Holder::of(visible).is_some()
        && !attributes::lacks_hsync(visible)
}

/// Whether a commit only closes a file with data that its HDFS client already considers stored. No quota rejects such a commit.
pub(crate) fn closes_acknowledged(commit: &CommitKeyRequest, visible: &KeyInfo) -> bool {
    !commit.hsync() && is_reported(visible, commit.client_id)
}

pub(crate) fn follows_renames(ns: &Namespace<'_>, visible: &KeyInfo) -> bool {
    ns.has_level(FeatureLevel::INTEGRITY) && Holder::of(visible).is_some()
}

/// Gives the open key of a file that is about to be renamed its new parent and full name.
pub(crate) fn move_open_half(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    visible: &KeyInfo,
    (parent, key_name): (u64, String),
) -> Result<(), DbError> {
    let Some((row, open)) = open_half(ns, bucket, visible)? else { return Ok(()) };
    ns.remove(&tables::OPEN_FILE, row);
    let open = KeyInfo { parent_id: Some(parent), key_name, ..open };
    let client = open_file::writer(visible).unwrap_or_default();
    ns.put(&tables::OPEN_FILE, tables::with_id(&bucket.row_of(&open), client), &open);
    Ok(())
}

/// Finds the files whose holders have not renewed their leases within the hard limit, and schedules the next search.
///
/// # Errors
/// The store failed.
pub fn abandoned(ns: &Namespace<'_>, now: u64) -> Result<Vec<ExpiredLease>, DbError> {
    let (renewals, mut due, mut longest) = (&ns.cache().renewals, Vec::new(), 0);
    renewals.begin_search(now);
    each_open_key(ns, true, b"/", |open| {
        let holder = Holder::of(open.info).filter(|_| !open_file::is_displaced(open.info));
        let Some(limit) = holder.map(|it| it.hard_limit_ms) else { return Ok(true) };
        let expiry = last_renewal(ns, open.info, now)?.saturating_add(limit);
        renewals.search_at(if expiry > now { expiry } else { now + RETRY_MS });
        longest = longest.max(limit);
        if expiry <= now {
            due.extend(lease_of(ns, &open)?);
        }
        Ok(true)
    })?;
    renewals.forget_before(now.saturating_sub(longest));
    Ok(due)
}
