//! The cases in which log entries below [`FeatureLevel::INTEGRITY`] change a bucket's usage by a different amount than their rows do.
//!
//! These are mistakes of Java Ozone and earlier releases, which all members of a group must make alike. Nothing is to be added here.

use om_proto::KeyInfo;
use ozone_db::DbError;

use super::{Amount, with_account};
use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::key;
use crate::rows::summary::{KeySummary, Role};

pub(super) fn applies(ns: &Namespace<'_>) -> bool {
    !ns.has_level(FeatureLevel::INTEGRITY)
}

fn add_excess(ns: &Namespace<'_>, bucket: &Bucket, excess: impl FnOnce() -> Amount) {
    if applies(ns) {
        with_account(ns, |it| it.names() == bucket.names(), |account| account.excess += excess());
    }
}

/// A part counts by the size that its client stated.
pub(super) fn of_row(role: Role, keys: &[KeySummary]) -> Amount {
    match role {
        Role::Parts => Amount::new(keys.iter().map(KeySummary::replicated_size).sum(), 0),
        _ => Amount::of_row(role, keys),
    }
}

/// A new key is charged `bytes`, which follow from the stated size, although it will be released by its blocks.
pub(crate) fn key_added(ns: &Namespace<'_>, bucket: &Bucket, key: &KeyInfo, bytes: u64) {
    add_excess(ns, bucket, || Amount::new(bytes, 1) - Amount::of_key(key));
}

/// The previous hsync of a key is released by its stated size.
pub(crate) fn hsync_replaced(ns: &Namespace<'_>, bucket: &Bucket, old: &KeyInfo) {
    add_excess(ns, bucket, || Amount::of_key(old) - Amount::new(key::replicated_size(old), 1));
}

/// With Ozone's block versioning a replaced key is not released. Otherwise it is released first, and the usage stops at zero
/// before the new key is charged.
pub(crate) fn key_replaced(ns: &Namespace<'_>, bucket: &Bucket, old: &KeyInfo) {
    add_excess(ns, bucket, || {
        let (used, old) = (Amount::live(&bucket.info), Amount::of_key(old));
        if bucket.info.is_version_enabled { old } else { used.clamped_add(-old) - (used - old) }
    });
}

/// A row is about to be removed or replaced unread, and `released` is subtracted whatever the row holds. That is wrong for a repeated
/// directory purge, for a rename into the root that replaces a name, and for a second version `null`.
pub(crate) fn row_dropped(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    (slot, row): (usize, &[u8]),
    released: Amount,
) -> Result<(), DbError> {
    if applies(ns) {
        let keys = KeySummary::of_row(slot, row, ns.get_bytes(slot, row)?.as_deref())?;
        add_excess(ns, bucket, || Amount::of_row(Role::Key, &keys) - released);
    }
    Ok(())
}
