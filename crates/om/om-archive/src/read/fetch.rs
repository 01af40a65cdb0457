//! Builds a database from an archive.
//!
//! ```text
//!  DIRECTORY/files/CONTAINER-BLOCK    complete downloads, named after their first piece; a later attempt reuses them
//!           /state/om.db/…            the checkpoint, on which the log is replayed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use compile_once::compile_once;
use futures_util::{StreamExt, stream};
use ozone_daemon::durable;
use ozone_daemon::exchange::sync_directory;
use ozone_db::{DbError, Durability, Store};
use tokio::time::Instant;

use super::choice::{Plan, Wanted};
use super::{Reader, Unreadable};
use crate::catalog::Catalog;
use crate::format::{BlockRef, Extent, File, Identity, Point};
use crate::{rows, utc};

/// The number of pieces that are downloaded, and held in memory, at once.
const PIECES_AT_ONCE: usize = 4;
const WAIT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of times that a fetch starts again, each time without a further block that it failed to read.
const UNREADABLE_MAX: usize = 100;

/// Where and how to build the database.
pub struct Target<'a> {
    /// The directory for the downloads and the result. With `None`, the fetch only chooses the state.
    pub directory: Option<&'a Path>,
    /// Opens the database among the files of a checkpoint.
    pub open: &'a dyn Fn(&Path) -> Result<Arc<dyn Store>, DbError>,
    /// The tables of this release.
    pub tables: &'a [&'static str],
    /// How long to wait for datanodes to register.
    pub patience: Duration,
    /// Receives the progress.
    pub report: &'a dyn Fn(Progress<'_>),
}

/// A step of a fetch.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The fetch waits for datanodes, for this reason.
    Waiting(&'a str),
    /// The bytes of the checkpoint that are downloaded, and their total.
    Downloading(u64, u64),
    /// The bytes of the log that are replayed, and their total.
    Replaying(u64, u64),
}

/// A restored state.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The directory with the state's files.
    pub directory: PathBuf,
    /// The member that archived the state.
    pub writer: Identity,
    /// The cluster's id.
    pub cluster_id: String,
    /// The layout version at the time of the checkpoint.
    pub layout_version: u32,
    /// See [`crate::Notes::held_level`].
    pub held_level: Option<u32>,
    /// The state's last change.
    pub end: Point,
    /// Defects of the archive, and doubts that were overruled.
    pub warnings: Vec<String>,
}

impl Reader {
    /// Restores a state. This does blocking disk I/O, so the runtime must have no other work on this thread.
    ///
    /// # Errors
    /// The archive is missing, incomplete or in doubt, or the disk failed. The call can be repeated.
    #[compile_once]
    pub async fn fetch(&self, wanted: &Wanted, target: &Target<'_>) -> anyhow::Result<Fetched> {
        let (began, mut unreadable) = (Instant::now(), BTreeMap::<BlockRef, String>::new());
        let mut relistings = 0..2;
        loop {
            let mut catalog = self.catalog().await?;
            for (id, cause) in &unreadable {
                catalog.blocks.entry(*id).and_modify(|block| block.rejection = Some(cause.clone()));
            }
            let plan = self.plan(&catalog, wanted).await;
            if began.elapsed() < target.patience
                && let Some(reason) = self.awaited(&catalog, plan.as_ref().ok(), wanted).await
            {
                (target.report)(Progress::Waiting(&reason));
                tokio::time::sleep(WAIT_INTERVAL).await;
                continue;
            }
            // A listing is not atomic, and may have a new block without all that was written before it. So list again before reporting a problem.
            if !plan.as_ref().is_ok_and(|it| it.doubts.is_empty()) && relistings.next().is_some() {
                continue;
            }
            let built = match plan {
                Ok(plan) => self.build(&catalog, plan, wanted, target).await,
                Err(error) => Err(error),
            };
            match built.as_ref().err().and_then(|error| error.downcast_ref::<Unreadable>()) {
                Some(it) if unreadable.len() < UNREADABLE_MAX => {
                    unreadable.insert(it.block, it.cause.clone())
                }
                _ => return built,
            };
        }
    }

    /// Returns why it is worth waiting for more datanodes, if they may still change the outcome.
    async fn awaited(
        &self,
        catalog: &Catalog,
        plan: Option<&Plan<'_>>,
        wanted: &Wanted,
    ) -> Option<String> {
        let listing = &catalog.listing;
        if let Some(plan) = plan {
            return plan.awaited.last().cloned();
        }
        let is_early = match catalog.links().max_by_key(|it| it.label.time_ms) {
            Some(newest) => {
                let expected = self.log(catalog, newest).await.ok()?.datanodes.len();
                listing.datanodes.len() + wanted.absent_max < expected
            }
            None => catalog.unknown.is_empty() && catalog.rejected().next().is_none(),
        };
        (is_early || !listing.unlisted.is_empty()).then(|| {
            format!(
                "{} datanodes have registered, without a complete archive of {}",
                listing.datanodes.len(),
                self.service
            )
        })
    }

    async fn build(
        &self,
        catalog: &Catalog,
        plan: Plan<'_>,
        wanted: &Wanted,
        target: &Target<'_>,
    ) -> anyhow::Result<Fetched> {
        let doubts = [&plan.awaited[..], &plan.doubts].concat();
        ensure!(
            doubts.is_empty() || wanted.force,
            "the archive may be incomplete: {}. With --force, the state of {} is restored nevertheless",
            doubts.join("; "),
            utc(plan.end.time_ms)
        );
        let state = target.directory.map(|it| it.join("state")).unwrap_or_default();
        if let Some(directory) = target.directory {
            if state.try_exists()? {
                fs::remove_dir_all(&state)?;
            }
            self.download(catalog, &plan, &directory.join("files"), &state, target).await?;
            self.replay(catalog, &plan, &*(target.open)(&state)?, target).await?;
        }
        Ok(Fetched {
            directory: state,
            writer: plan.writer,
            cluster_id: plan.manifest.cluster_id,
            layout_version: plan.manifest.layout_version,
            held_level: plan.notes.held_level,
            end: plan.end,
            warnings: [doubts, plan.warnings].concat(),
        })
    }

    async fn download(
        &self,
        catalog: &Catalog,
        plan: &Plan<'_>,
        files: &Path,
        state: &Path,
        target: &Target<'_>,
    ) -> anyhow::Result<()> {
        let download =
            |first: &Extent| files.join(format!("{}-{}", first.block.container, first.block.local));
        let needed: BTreeSet<_> = plan.manifest.pieces().map(download).collect();
        durable::create_directory(files)?;
        for entry in fs::read_dir(files)? {
            Some(entry?.path())
                .filter(|it| !needed.contains(it))
                .map(fs::remove_file)
                .transpose()?;
        }
        let (mut done, total) = (0, plan.manifest.files.iter().map(File::stored_bytes).sum());
        (target.report)(Progress::Downloading(0, total));
        let mut directories = BTreeSet::new();
        for file in &plan.manifest.files {
            let is_below =
                Path::new(&file.path).components().all(|it| matches!(it, Component::Normal(_)));
            ensure!(is_below, "the manifest is forged: it names the file {:?}", file.path);
            let path = state.join(&file.path);
            let parent = path.parent().unwrap_or(state);
            if directories.insert(parent.to_owned()) {
                durable::create_directory(parent)?;
            }
            let placing = async {
                match file.pieces.first().map(download) {
                    None => fs::write(&path, &file.inline)?,
                    // RocksDB may change this file, so it is not kept for a later attempt.
                    Some(_) if file.fingerprint.is_empty() => {
                        self.download_file(catalog, &file.pieces, &path).await?
                    }
                    Some(kept) => {
                        self.download_file(catalog, &file.pieces, &kept).await?;
                        fs::hard_link(&kept, &path)?;
                    }
                }
                anyhow::Ok(fs::File::open(&path)?.sync_all()?)
            };
            placing.await.with_context(|| format!("failed to restore {}", path.display()))?;
            if file.stored_bytes() > 0 {
                done += file.stored_bytes();
                (target.report)(Progress::Downloading(done, total));
            }
        }
        Ok(directories.iter().try_for_each(|directory| sync_directory(directory))?)
    }

    async fn download_file(
        &self,
        catalog: &Catalog,
        pieces: &[Extent],
        path: &Path,
    ) -> anyhow::Result<()> {
        if path.try_exists()? {
            return Ok(());
        }
        let draft = path.with_added_extension("part");
        let mut file = fs::File::create(&draft)?;
        let mut pieces =
            stream::iter(pieces).map(|it| self.records(catalog, *it)).buffered(PIECES_AT_ONCE);
        while let Some(records) = pieces.next().await {
            records?.iter().try_for_each(|record| file.write_all(record))?;
        }
        file.sync_all()?;
        Ok(fs::rename(draft, path)?)
    }

    async fn replay(
        &self,
        catalog: &Catalog,
        plan: &Plan<'_>,
        store: &dyn Store,
        target: &Target<'_>,
    ) -> anyhow::Result<()> {
        let (mut done, total) = (0, plan.log.iter().map(|it| it.extent.bytes).sum());
        (target.report)(Progress::Replaying(0, total));
        let mut position = plan.base.from;
        for link in &plan.log {
            for frame in self.log(catalog, *link).await?.frames {
                if frame.end.position <= plan.base.from || frame.end.position > plan.end.position {
                    continue;
                }
                position += 1;
                ensure!(
                    frame.end.position == position,
                    "the log has a gap in {}",
                    link.extent.block
                );
                store.write(rows::decode(&frame.rows, target.tables)?, Durability::Memory)?;
            }
            done += link.extent.bytes;
            (target.report)(Progress::Replaying(done, total));
        }
        ensure!(
            position == plan.end.position,
            "the log ends at frame {position} of {}",
            plan.end.position
        );
        Ok(store.flush()?)
    }
}
