//! `ozone repair om fso-tree`: deletes the files and directories that their bucket does not reach (`FSORepairTool`).
//!
//! Orphans go through the Ozone Manager's own `PurgeDirectories`, which also updates the bucket's usage. The result depends
//! on the database alone, so members that have applied the same entries stay equal if each is repaired.

mod survey;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, ensure};
use clap::Args;
use om_core::layout::folder_as_key;
use om_core::{Agreed, Applied, At, Namespace, TableCache, command, tables};
use om_proto::{
    BucketInfo, BucketLayoutProto, BucketNameInfo, OmRequest, PurgeDirectoriesRequest,
    PurgePathRequest, Type,
};
use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_daemon::recovery::Repair;
use ozone_db::{Batch, Durability, Store};
use ozone_db_rocks::RocksStore;

use super::{database, transaction_info};
use crate::Mode;
use survey::{Orphans, Report, Tree, scan};

/// Files that one write deletes at most.
const BATCH_FILES_MAX: usize = 10_000;

/// Options of `fso-tree`.
#[derive(Args, Debug)]
pub struct FsoTreeArgs {
    /// The directory of om.db
    #[arg(long, value_name = "omDBPath")]
    db: PathBuf,
    /// Only this volume
    #[arg(short = 'v', long, value_name = "volumeFilter")]
    volume: Option<String>,
    /// Only this bucket of the volume
    #[arg(short = 'b', long, value_name = "bucketFilter", requires = "volume")]
    bucket: Option<String>,
    #[command(flatten)]
    mode: Mode,
}

pub(crate) fn run(session: &Session, args: &FsoTreeArgs) -> Result<(), Failure> {
    args.mode.run(session, |repair| repair_trees(args, repair))
}

fn repair_trees(args: &FsoTreeArgs, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let required = tables::DIRECTORY.def.name;
    let store = Arc::new(database::open(args.mode, "OM", &args.db, required, &tables::ALL)?);
    let applied = Applied::in_store(&*store)?.context("om.db has no transaction info")?;
    let (mut report, mut is_changed, mut conflicts) = (Report::default(), false, 0);
    for (volume, volume_id) in volumes(&*store, args.volume.as_deref())? {
        repair.note(&format!("Processing volume: /{volume}"));
        for bucket in buckets(&*store, &volume, args.bucket.as_deref())? {
            let name = format!("{volume}/{}", bucket.bucket_name);
            if bucket.bucket_layout != Some(BucketLayoutProto::FileSystemOptimized.into()) {
                repair.note(&format!("Skipping non-FSO bucket /{name}"));
                continue;
            }
            if has_snapshot(&*store, &name)? {
                repair.note(&format!(
                    "Skipping repair for bucket '{name}' due to snapshot presence."
                ));
                continue;
            }
            repair.note(&format!("Processing bucket: {name}"));
            let bucket_id = bucket.object_id.with_context(|| format!("{name} has no object id"))?;
            let tree = Tree { volume_id, bucket_id };
            let orphans = tree.survey(&*store, &mut report)?;
            if let Some(conflict) = &orphans.conflict {
                repair.note(&format!("Skipping repair for bucket '{name}': {conflict}"));
                conflicts += 1;
            } else if !orphans.files.is_empty() || !orphans.directories.is_empty() {
                if !std::mem::replace(&mut is_changed, true) {
                    database::keep(&store, repair)?;
                }
                Purge { store: &store, applied, tree, bucket: &bucket }.run(&orphans, repair)?;
            }
        }
    }
    repair.note(&format!("\n{report}"));
    if is_changed {
        repair.note(&format!(
            "This changes the tables of one OM, at transaction {}. Before you start any, run the same command on every other OM, \
             and `ozone repair restore --om` on those that report another transaction (docs/recover/repair.md).",
            transaction_info::text(applied)
        ));
    }
    ensure!(
        conflicts == 0,
        "{conflicts} buckets were not repaired: that would delete reachable data"
    );
    Ok(())
}

/// Names and object ids.
fn volumes(store: &dyn Store, filter: Option<&str>) -> anyhow::Result<Vec<(String, u64)>> {
    let (filter, mut found) = (filter.map(|name| name.trim_start_matches('/')), Vec::new());
    scan(store, &tables::VOLUME, b"/", |_, volume| {
        if filter.is_none_or(|name| name == volume.volume) {
            let id =
                volume.object_id.with_context(|| format!("{} has no object id", volume.volume))?;
            found.push((volume.volume, id));
        }
        Ok(())
    })?;
    if let Some(name) = filter {
        ensure!(!found.is_empty(), "Volume '/{name}' does not exist.");
    }
    Ok(found)
}

fn buckets(
    store: &dyn Store,
    volume: &str,
    filter: Option<&str>,
) -> anyhow::Result<Vec<BucketInfo>> {
    let mut found = Vec::new();
    scan(store, &tables::BUCKET, &tables::bucket_key(volume, ""), |_, bucket| {
        if filter.is_none_or(|name| name == bucket.bucket_name) {
            found.push(bucket);
        }
        Ok(())
    })?;
    if let Some(name) = filter {
        ensure!(!found.is_empty(), "Bucket '{name}' does not exist in volume '/{volume}'.");
    }
    Ok(found)
}

fn has_snapshot(store: &dyn Store, bucket: &str) -> anyhow::Result<bool> {
    let (prefix, mut found) = (format!("/{bucket}/").into_bytes(), false);
    store.visit(tables::SNAPSHOT_INFO, ozone_db::Range::from(&prefix), &mut |row, _| {
        found = row.starts_with(&prefix);
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// Moves the orphans of one bucket to the deleted tables.
struct Purge<'a> {
    store: &'a Arc<RocksStore>,
    applied: Applied,
    tree: Tree,
    bucket: &'a BucketInfo,
}

impl Purge<'_> {
    /// The directories go last and together: what is below a deleted one is no orphan for the repetition of an interrupted run.
    fn run(&self, orphans: &Orphans, repair: &mut Repair<'_>) -> anyhow::Result<()> {
        let lines = |kind: &str, rows: &[String]| -> Vec<String> {
            rows.iter().map(|row| format!("Deleting orphaned {kind} {row}")).collect()
        };
        for rows in orphans.files.chunks(BATCH_FILES_MAX) {
            Self::step(&lines("file", rows), repair, || self.apply(self.files(rows)?))?;
        }
        let rows = &orphans.directories;
        Self::step(&lines("directory", rows), repair, || self.apply(self.directories(rows)?))
    }

    /// A step with several lines; nothing without any.
    fn step(
        lines: &[String],
        repair: &mut Repair<'_>,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let Some((last, others)) = lines.split_last() else { return Ok(()) };
        others.iter().for_each(|line| repair.note(line));
        repair.step(last, work)
    }

    fn files(&self, rows: &[String]) -> anyhow::Result<PurgePathRequest> {
        let mut path = PurgePathRequest::default();
        for row in rows {
            let file = tables::FILE.def.get(&**self.store, &row.clone().into_bytes())?;
            let mut file = file.context("row not found")?;
            // The purge derives the row from these fields, and must not remove another if they are corrupt.
            let (parent, name) = self.tree.split(row)?;
            (file.parent_id, file.key_name) = (Some(parent), name.to_owned());
            path.deleted_sub_files.push(file);
        }
        Ok(path)
    }

    fn directories(&self, rows: &[String]) -> anyhow::Result<PurgePathRequest> {
        let mut path = PurgePathRequest::default();
        let names = (self.bucket.volume_name.as_str(), self.bucket.bucket_name.as_str());
        for row in rows {
            let directory = tables::DIRECTORY.def.get(&**self.store, &row.clone().into_bytes())?;
            let mut directory = directory.context("row not found")?;
            let (parent, name) = self.tree.split(row)?;
            directory.parent_id = parent;
            path.mark_deleted_sub_dirs.push(folder_as_key(
                names,
                directory,
                name,
                &Agreed::default(),
            ));
        }
        Ok(path)
    }

    fn apply(&self, path: PurgePathRequest) -> anyhow::Result<()> {
        let Tree { volume_id, bucket_id } = self.tree;
        let purge = PurgeDirectoriesRequest {
            deleted_path: vec![PurgePathRequest { volume_id, bucket_id, ..path }],
            bucket_name_infos: vec![BucketNameInfo {
                volume_id: Some(volume_id),
                bucket_id: Some(bucket_id),
                volume_name: Some(self.bucket.volume_name.clone()),
                bucket_name: Some(self.bucket.bucket_name.clone()),
            }],
            ..PurgeDirectoriesRequest::default()
        };
        let request = OmRequest {
            cmd_type: Type::PurgeDirectories.into(),
            purge_directories_request: Some(Box::new(purge)),
            ..OmRequest::default()
        };
        let (cache, agreed) = (TableCache::new(self.store.clone()), Agreed::default());
        let at = At { term: self.applied.term, index: self.applied.index };
        let outcome = command::apply(Box::new(request), at, Namespace::new(&cache, &agreed))?;
        let reason = outcome.reply.message.as_deref().unwrap_or_default();
        ensure!(outcome.reply.success != Some(false), "failed to delete orphans: {reason}");
        let mut batch = Batch::default();
        om_core::usage::invalidate(&mut batch);
        for change in outcome.changes {
            match change.value {
                Some(value) => batch.put(tables::ALL[change.slot], change.key, value),
                None => batch.delete(tables::ALL[change.slot], change.key),
            }
        }
        Ok(self.store.write(batch, Durability::Synced)?)
    }
}
