//! `ozone repair om snapshot export`: puts the snapshots of a stopped Ozone Manager into Java Ozone's format.
//!
//! The checkpoints are written first and `om.db` changes in one batch at the end, so an interrupted export can be run again.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use anyhow::{anyhow, ensure};
use om_core::snapshots::export::{self, Export};
use om_core::{Failure, Namespace, TableCache, snapshots, tables};
use ozone_config::Configuration;
use ozone_daemon::recovery::Repair;
use ozone_db::{Batch, Durability, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};

use super::SnapshotCheckpoints;
use crate::database;
use crate::settings::Settings;
use crate::storage::group_id;

/// The maximum number of keys with restored blocks that the export lists.
const NAMED_KEYS_MAX: usize = 100;

fn error(failure: Failure) -> anyhow::Error {
    anyhow!(failure.into_error().message.unwrap_or_default())
}

/// Exports the snapshots of all buckets.
///
/// # Errors
/// An Ozone Manager of the service is running, work is pending, keys have restored blocks and `allows_restored` is not set, or the disk
/// failed.
pub fn export(
    conf: &Configuration,
    allows_restored: bool,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let settings = Settings::read(conf)?;
    crate::recovery::member(conf)?.require_all_stopped()?;
    let path = database::path(&settings.directory);
    let cache = TableCache::new(Arc::new(database::look(&path)?));
    let applied = cache.flushed()?.map(|at| at.index);
    check_log_is_applied(&settings, applied)?;

    let ns = Namespace::new(&cache, &settings.rules.agreed);
    let (mut exports, mut restored) = (Vec::new(), Vec::new());
    for state in snapshots::buckets(&ns)? {
        let export = Export::new(&ns, &state).map_err(error)?;
        for name in export.iter().map(Export::restored_keys).next().transpose()?.unwrap_or_default()
        {
            restored.push(format!("/{}/{}/{name}", state.volume, state.bucket));
        }
        exports.extend(export);
    }
    if exports.is_empty() {
        repair.note("There are no snapshots to export.");
        return Ok(());
    }
    check_restored(&restored, allows_restored, repair)?;

    let (checkpoints, mut batch) =
        (SnapshotCheckpoints::new(&settings.directory), Batch::default());
    for export in &exports {
        write_checkpoints(export, &checkpoints, &mut batch, repair)?;
    }
    export::clear(&mut batch);
    repair.step(&format!("Updating {}", path.display()), || {
        let store = RocksStore::open(&path, &tables::ALL, &RocksSettings::default())?;
        om_core::usage::invalidate(&mut batch);
        store.write(batch, Durability::Synced)?;
        store.flush()?;
        crate::upgrade::java_guard::lift(&settings, &TableCache::new(Arc::new(store))).map(drop)
    })?;
    if settings.members.len() > 1 {
        let index = applied.unwrap_or(0);
        repair.note(&format!("Run this on every Ozone Manager before one is started. Each must report the same index: {index}."));
    }
    Ok(())
}

/// Fails if the Raft log has unapplied entries, since Java Ozone could not apply those in Ozonide's
/// format.
fn check_log_is_applied(settings: &Settings, applied: Option<u64>) -> anyhow::Result<()> {
    let mut pending = None;
    multiraft::look_behind(
        &settings.ratis_directory,
        group_id(&settings.service),
        applied,
        &mut |at, _| {
            pending = Some(at.index);
            ControlFlow::Break(())
        },
    )?;
    ensure!(
        pending.is_none(),
        "the Raft log has entries that om.db lacks, from {} on. Start the Ozone Manager and stop it cleanly. Nothing was changed",
        pending.unwrap_or(0)
    );
    Ok(())
}

fn check_restored(
    keys: &[String],
    is_allowed: bool,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    repair.note(&format!(
        "{} keys have blocks from a restore or an edit. When Java Ozone deletes or overwrites one, it frees blocks that a snapshot or another key \
         still has:",
        keys.len()
    ));
    keys.iter().take(NAMED_KEYS_MAX).for_each(|key| repair.note(&format!("  {key}")));
    ensure!(
        is_allowed,
        "give them blocks of their own with `ozone sh key rewrite`, delete the named snapshots, or add --allow-restored. Nothing was changed"
    );
    Ok(())
}

/// Writes a checkpoint for each snapshot of a bucket, and adds the changes for `om.db` to `live`.
fn write_checkpoints(
    export: &Export<'_>,
    checkpoints: &SnapshotCheckpoints,
    live: &mut Batch,
    repair: &mut Repair<'_>,
) -> anyhow::Result<()> {
    let mut placed = BTreeSet::new();
    let mut waiting_after = |position: Option<usize>| match position {
        Some(position) => export.waiting_rows(position, &mut placed).map_err(error),
        None => Ok(Batch::default()),
    };
    live.append(waiting_after(export.snapshots.len().checked_sub(1))?);
    export.reset_properties(live);
    for (position, info) in export.snapshots.iter().enumerate().rev() {
        let previous = position.checked_sub(1);
        let waiting = waiting_after(previous)?;
        let previous = previous.map(|at| snapshots::id_of(&export.snapshots[at]));
        repair.step(&format!("Exporting /{}/{}", info.snapshot_path(), info.name()), || {
            checkpoints.create(&snapshots::id_of(info), previous.as_deref(), |path| {
                let store = RocksStore::open(
                    path,
                    &tables::ALL[..tables::JAVA_TABLES],
                    &RocksSettings::default(),
                )?;
                export.write_rows(info, &store).map_err(error)?;
                store.write(waiting, Durability::Memory)?;
                Ok(store.flush()?)
            })
        })?;
    }
    Ok(())
}
