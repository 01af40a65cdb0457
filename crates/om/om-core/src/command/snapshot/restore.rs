//! Restores keys and directories from a snapshot.
//!
//! ```text
//!  begin: pin ─► plan: compare and check everything ─► batches of restores ─► batches of deletions ─► open directories ─► end: unpin
//! ```
//! Each batch is atomic and is checked again, and sending one twice changes nothing. Earlier clients send batches of listed names
//! without a session.

mod level_3;
mod plan;
mod restorer;

use std::collections::BTreeSet;

use om_proto::disks::DIRECTORY;
use om_proto::snapshot::{RESTORE_NAMES_MAX, Restore, Restored};
use om_proto::{KeyArgs, KeyInfo, Status};

pub use plan::{needs_flush, plan};
use restorer::Restorer;

use super::bucket_to_change;
use crate::FeatureLevel;
use crate::command::{Caller, Transaction};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::View;
use crate::namespace::layout::Bucket;
use crate::rows::names;
use crate::rules::disks::DiskRestore;
use crate::rules::rights::{self, needs};
use crate::rules::snapshots::restore::{Comparison, Difference, Growth, Node, as_written};
use crate::rules::snapshots::{self, BucketState, Snapshot, migration, pins};

/// Checks a client's request, and returns it for the log.
pub(in crate::command) fn prepare(
    mut restore: Restore,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Restore, Failure> {
    if restore.names.len() > RESTORE_NAMES_MAX {
        let message = format!(
            "A restore request may have at most {RESTORE_NAMES_MAX} names, got {}",
            restore.names.len()
        );
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    if (restore.begins || restore.ends) && !restore.names.is_empty() {
        let message = "A restore request that begins or ends a session must have no names";
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    let (bucket, snapshot) =
        open((&restore.volume, &restore.bucket), &restore.snapshot, ns, caller)?;
    if restore.session != 0 {
        check_planning_level("Continuing the restore", ns)?;
    }
    let view = ns.with_view(View::History(snapshot.epoch()));
    let comparison = Comparison { live: ns, view: &view, bucket: &bucket };
    // Nothing can be checked before the snapshot is migrated. The client sends the names again.
    let names = restore.names.iter().filter(|_| !snapshot.is_checkpoint);
    // A plan has selected the keys of disks already.
    let lists_disks = restore.session == 0 && names.clone().any(|name| name.contains(DIRECTORY));
    let disks = lists_disks.then(|| DiskRestore::new(comparison, |_| true)).transpose()?;
    let mut authorized = BTreeSet::new();
    let names = names.map(|name| {
        prepare_name(&restore, name, comparison, disks.as_ref(), caller, &mut authorized)
    });
    restore.names = names.collect::<Result<_, _>>()?;
    if restore.begins && !pins::has_sessions(ns, &bucket, caller.now)? {
        ns.cache().restore_peaks.forget(bucket.id());
    }
    // Apply waives the quotas for a session.
    if restore.session != 0
        && !restore.deletes
        && let Some(mut growth) = Growth::new(ns, &bucket)?
    {
        comparison.of_batch(&restore.names)?.iter().for_each(|it| growth.add(it));
        growth.check_batch()?;
    }
    let (volume, name) = bucket.names();
    (restore.volume, restore.bucket, restore.now) =
        (volume.to_owned(), name.to_owned(), caller.now);
    Ok(restore)
}

/// Looks up the snapshot of a restore, for the bucket's owner or an administrator.
fn open(
    bucket: (&str, &str),
    snapshot: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(Bucket, Snapshot), Failure> {
    let bucket = bucket_to_change(bucket, "restore", ns, caller)?;
    Snapshot::open(ns, &bucket, snapshot).map(|snapshot| (bucket, snapshot))
}

/// Returns the directory that a deletion step stands for, if it stands for one. A deleting restore widens the access to a directory only once
/// its newer files are gone. That step is encoded as the deletion of the directory's name with a trailing slash, which no entry of a tree has.
fn directory_to_open<'n>(bucket: &Bucket, deleted: &'n str) -> Option<&'n str> {
    deleted.strip_suffix('/').filter(|_| bucket.layout.is_tree())
}

fn check_planning_level(operation: &str, ns: &Namespace<'_>) -> Result<(), Failure> {
    if ns.has_level(FeatureLevel::INTEGRITY) {
        return Ok(());
    }
    let message = format!(
        "{operation} requires all Ozone Managers to run this release of Ozonide. After an upgrade, run \
         `ozone admin om finalizeupgrade`"
    );
    Err(Failure::new(Status::NotSupportedOperation, message))
}

/// Authorizes one name of a batch, and returns it for the log. A name that needs no change needs no permission, so it is logged as
/// the empty name, which apply skips. `authorized` has the names in a tree that have passed together with their parents.
fn prepare_name(
    restore: &Restore,
    name: &str,
    comparison: Comparison<'_>,
    disks: Option<&DiskRestore<'_>>,
    caller: &Caller<'_>,
    authorized: &mut BTreeSet<String>,
) -> Result<String, Failure> {
    let Comparison { live: ns, bucket, .. } = comparison;
    let name = match restore.session == 0 && bucket.layout.normalizes() {
        true => names::normalize(name, !bucket.layout.is_tree()),
        false => name.to_owned(),
    };
    let opened = directory_to_open(bucket, &name).filter(|_| restore.deletes);
    let own = comparison.of_name(opened.unwrap_or(&name))?;
    if let Some((disks, own)) = disks.zip(own.as_ref())
        && disks.covers(&name)?
        && !disks.admits_listed(own)?
    {
        return Ok(String::new());
    }
    let differences = match own {
        Some(own) if opened.is_some() => vec![own],
        Some(own) if restore.deletes && own.extraneous().is_some() => {
            vec![Difference { old: None, ..own }]
        }
        Some(own) if !restore.deletes && own.old.is_some() => {
            if own.old.as_ref().is_some_and(Node::is_open) {
                check_planning_level(
                    &format!("Restoring {name}, which was open for writing,"),
                    ns,
                )?;
            }
            let is_known = bucket.layout.is_tree()
                && names::parent(&name).is_some_and(|parent| !authorized.insert(parent.to_owned()));
            // In a session, the plan has already checked the owners along the whole path.
            if !is_known && restore.session == 0 && !restore.replaces {
                comparison.check_same_owners_above(&name)?;
            }
            let parents = if is_known { Vec::new() } else { comparison.missing_parents(&name)? };
            authorized.insert(name.clone());
            parents.into_iter().chain([own]).collect()
        }
        _ => return Ok(String::new()),
    };
    for difference in &differences {
        authorize((&restore.volume, &restore.bucket), bucket, difference, ns, caller)?;
    }
    Ok(if ns.has_level(FeatureLevel::INTEGRITY) { name } else { bucket.key_name(&name) })
}

/// Checks the permissions of the deletion and the write that undo a difference. The owner too is bound by an explicit Deny.
/// `named` is the bucket as the client names it, which may be a link.
fn authorize(
    named: (&str, &str),
    bucket: &Bucket,
    difference: &Difference,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    difference.old.iter().try_for_each(|old| check_public_access(bucket, &old.info))?;
    if difference.extraneous().is_some_and(|it| it.is_directory) {
        caller.rules.protected.check(ns, bucket, [difference.name.as_str()])?;
    }
    if !caller.rules.acls_enforced {
        return Ok(());
    }
    let (volume_name, bucket_name) = (named.0.to_owned(), named.1.to_owned());
    let args = KeyArgs {
        volume_name,
        bucket_name,
        key_name: difference.name.clone(),
        ..KeyArgs::default()
    };
    let deletion =
        difference.extraneous().map(|_| vec![needs::to_delete(named.0, named.1, &difference.name)]);
    let written = difference.old.as_ref().map(|old| {
        let KeyInfo { metadata, tags, .. } = as_written(old.info.clone());
        KeyArgs { metadata, tags, ..args }
    });
    let live_tags = difference.live.as_ref().map_or(&[][..], |live| &live.info.tags);
    let untagging =
        written.as_ref().filter(|args| live_tags.iter().any(|tag| !args.tags.contains(tag)));
    for needs in
        [deletion, written.as_ref().map(needs::to_create), untagging.map(needs::to_revert_tags)]
            .into_iter()
            .flatten()
    {
        match rights::require_links(&needs, ns, caller)
            .and_then(|()| rights::require(&needs, ns, caller))
        {
            Err(Failure::Rejected(error)) if error.status != Status::PermissionDenied => {}
            checked => checked?,
        }
    }
    Ok(())
}

/// Rejects a key whose S3 ACL the gateway would reject in a write.
fn check_public_access(bucket: &Bucket, key: &KeyInfo) -> Result<(), Failure> {
    if !rights::blocks_acl_of(bucket, key) {
        return Ok(());
    }
    let message = format!(
        "Failed to restore {}: it had a public ACL, which Block Public Access denies on this bucket. Copy it out of the snapshot instead",
        key.key_name
    );
    Err(Failure::new(Status::PermissionDenied, message))
}

pub(in crate::command) fn apply(
    restore: &Restore,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let bucket = tx.ns.bucket(&restore.volume, &restore.bucket)?;
    Snapshot::open_unverified(tx.ns, &bucket, &restore.snapshot)?;
    let state = migration::begin(tx, &bucket)?;
    // The start of a migration may renumber the epochs.
    let epoch = snapshots::epoch_of(&snapshots::find(tx.ns, &bucket, &restore.snapshot)?);
    let (mut done, is_literal) = (Restored::default(), tx.ns.has_level(FeatureLevel::INTEGRITY));
    done.is_migrating = state.is_migrating;
    if is_literal {
        done.session = update_pin(restore, tx, (&bucket, state), epoch)?;
        tx.ns.is_quota_waived = restore.session != 0;
    }
    let view = tx.ns.with_view(View::History(epoch));
    let (when, open_files) = ((restore.now, tx.at), tx.extension().open_files.unwrap_or_default());
    let mut restorer = Restorer { ns: tx.ns, view, bucket, when, open_files, ids: 0, done };
    let mut seen = BTreeSet::new();
    for name in restore.names.iter().filter(|_| !done.is_migrating) {
        let is_done = match (restore.deletes, is_literal) {
            // A name can have one new version in a transaction.
            _ if name.is_empty() || !seen.insert(name) => true,
            (true, true) => restorer.delete(name).map(|()| true)?,
            (false, true) => restorer.restore(name, restore.replaces, tx.user)?,
            (true, false) => restorer.delete_by_path(name).map(|()| true)?,
            (false, false) => restorer.restore_by_path(name)?,
        };
        if !is_done {
            break;
        }
        restorer.done.processed += 1;
    }
    restorer.done.write_to(tx.reply);
    Ok(())
}

/// Begins, renews or ends the pin of a restore, and returns its session.
fn update_pin(
    restore: &Restore,
    tx: &mut Transaction<'_, '_>,
    (bucket, mut state): (&Bucket, BucketState),
    epoch: u64,
) -> Result<u64, Failure> {
    let session = if restore.begins { tx.at.index } else { restore.session };
    if (1..epoch).contains(&session) {
        let message = format!(
            "Failed to restore snapshot {}: it was deleted and created again since the restore began",
            restore.snapshot
        );
        return Err(Failure::new(Status::FileNotFound, message));
    }
    crate::epoch::check_restore(tx.ns, restore, session)?;
    let is_known =
        session == 0 || restore.begins || state.pins.iter().any(|pin| pin.session == session);
    if !is_known && !restore.ends {
        let message = format!(
            "Failed to restore snapshot {}: this restore has timed out, or began in another bucket behind the same link. Run it again",
            restore.snapshot
        );
        return Err(Failure::new(Status::InvalidSnapshotError, message));
    }
    if restore.ends {
        state.unpin(epoch, session, restore.now);
    } else {
        state.pin(epoch, session, restore.now)?;
    }
    snapshots::put_state(tx.ns, &bucket.rows(), &state, true);
    Ok(session)
}
