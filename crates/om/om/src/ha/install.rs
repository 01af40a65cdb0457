//! Installs a Raft snapshot: replaces `om.db` with the leader's checkpoint while the OM runs.
//!
//! ```text
//!  fetched files ─► om.db.fetched/om.db, checksums verified ─► exchanged with om.db ─► opened
//!                        (a crash here leaves the old one)
//! ```
//! Nothing is applied meanwhile, and reads are redirected to the other members. After a crash in
//! the middle, the OM starts with the old database and installs a snapshot again.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use multiraft::TermIndex;
use om_core::Applied;
use ozone_daemon::discard::{Reason, discard};
use ozone_daemon::durable;
use ozone_daemon::exchange::sync_directory;
use ozone_daemon::{install, tasks};
use ozone_http::PageClient;
use ozone_http::checkpoint::{self, Fetched, FileMap, SOURCE};
use ozone_http::digests::{self, Other};
use parking_lot::Mutex;

use super::member::Member;
use crate::archive::Recording;
use crate::current::CurrentTables;
use crate::database;
use crate::snapshots::{self, SnapshotCheckpoints};
use crate::takeover::position;
use crate::upgrade::Upgrade;

/// The download directory for the leader's checkpoint, beside `om.db`.
const FOLDER: &str = "om.db.fetched";
/// The file that records which SST files came from which leader, to avoid downloading them again.
pub(crate) const ORIGIN: &str = "om.db.origin";

/// Replaces this OM's database with a checkpoint from the leader.
pub(crate) struct Installer {
    pub tables: CurrentTables,
    pub upgrade: Arc<Upgrade>,
    /// With the archive enabled.
    pub recording: Option<Recording>,
    pub members: Vec<Member>,
    pub checkpoints: Arc<SnapshotCheckpoints>,
    /// The directory that contains `om.db`.
    pub directory: PathBuf,
    /// The size of its block cache.
    pub cache_bytes: usize,
    /// The client for the HTTP endpoints of the other OMs.
    pub pages: PageClient,
    /// The last applied log position. The lock is held while entries are applied.
    pub last_applied: Mutex<Option<TermIndex>>,
}

impl Installer {
    /// Downloads and installs the checkpoint of `leader`, and returns its log position.
    ///
    /// # Errors
    /// The checkpoint cannot be downloaded or opened. The local database is then unchanged.
    pub async fn install(self: Arc<Self>, leader: &str) -> anyhow::Result<TermIndex> {
        install::attempt(leader, self.try_install(leader)).await
    }

    async fn try_install(self: Arc<Self>, leader: &str) -> anyhow::Result<(TermIndex, u64)> {
        let source =
            self.members.iter().find(|member| member.node == leader).with_context(|| {
                format!(
                    "the leader {leader} is not in this node's configuration; add it to ozone.om.nodes.<service>"
                )
            })?;
        let folder = self.directory.join(FOLDER);
        let source = source.pages(&self.pages).to_string();
        recall(&self.directory, &folder, &source)?;
        prepare_download(&source, &folder)?;
        let leader_pages = vec![Other { name: leader.to_owned(), address: source.clone() }];
        let may_be_java =
            !digests::silent(&self.pages, leader_pages, &Default::default()).await.is_empty();
        let Fetched { file_map, received } =
            checkpoint::fetch(&self.pages, &source, &folder, false).await?;
        let at = tasks::spawn_blocking(move || self.exchange(&file_map, &source, may_be_java));
        Ok((at.await??, received))
    }

    fn exchange(
        &self,
        file_map: &FileMap,
        source: &str,
        may_be_java: bool,
    ) -> anyhow::Result<TermIndex> {
        let folder = self.directory.join(FOLDER);
        let new = database::path(&folder);
        let own = database::path(&self.directory);
        discard(&new, Reason::Download, &own)?;
        let (received, aside) =
            (folder.join(snapshots::FOLDER), folder.join("db.snapshots.replaced"));
        discard(&received, Reason::Download, &own)?;
        discard(&aside, Reason::Superseded, &own)?;
        assemble(file_map, &folder, &new)?;
        let at = inspect_or_discard(&self.directory, may_be_java)?;
        let mut last_applied = self.last_applied.lock();
        if let Some(own) = *last_applied
            && own >= at
        {
            tracing::info!(%own, leader = %at, "the leader's checkpoint is not newer than om.db");
            discard_download(&folder)?;
            return Ok(own);
        }
        // Remove the origin record first: the new `om.db` may have different files with the same
        // names.
        durable::remove(&self.directory.join(ORIGIN))?;
        self.upgrade.before_install(&database::look(&new)?)?;
        // Install bucket snapshots first, so that no crash leaves the new database without them.
        // The old database is too far behind to lead.
        self.checkpoints.install(&received, &aside)?;
        let open = || database::open(&self.directory, self.cache_bytes, self.recording.as_ref());
        install::replace(
            self.tables.close(),
            (&own, &new),
            || Ok(Arc::new(open()?)),
            |tables| self.tables.put(tables),
            |error| stop(error),
        )?;
        *last_applied = Some(at);
        self.upgrade.follow(&**self.tables.get().store())?;
        drop(last_applied);
        note_origin(&self.directory, file_map, source)?;
        discard_download(&folder)?;
        Ok(at)
    }
}

/// Empties the download directory unless its files came from `source`.
fn prepare_download(source: &str, folder: &Path) -> anyhow::Result<()> {
    let mark = folder.join(SOURCE);
    if fs::read_to_string(&mark).ok().as_deref() != Some(source) {
        discard_download(folder)?;
        fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
        fs::write(&mark, source)?;
    }
    Ok(())
}

/// Removes the download directory beside `om.db`.
fn discard_download(folder: &Path) -> io::Result<()> {
    discard(folder, Reason::Download, &folder.with_file_name(database::path(Path::new(""))))
}

/// Aborts the process when neither the old nor the new database is open. The next start recovers
/// one of them.
fn stop(error: &anyhow::Error) -> ! {
    tracing::error!(
        error = format!("{error:#}"),
        "failed to replace om.db; this Ozone Manager stops"
    );
    std::process::abort();
}

/// Checks the assembled database. If it is corrupt, its files are dropped: otherwise every retry would reuse them.
fn inspect_or_discard(directory: &Path, may_be_java: bool) -> anyhow::Result<TermIndex> {
    let folder = directory.join(FOLDER);
    let inspected = inspect(&folder, may_be_java);
    if inspected.is_err() {
        durable::remove(&directory.join(ORIGIN))?;
        discard_download(&folder)?;
    }
    inspected.context("failed to load the leader's checkpoint")
}

/// Makes the database, and the snapshots in Java Ozone's format, of the files that arrived, by hard links.
fn assemble(file_map: &FileMap, folder: &Path, new: &Path) -> anyhow::Result<()> {
    let mut directories = std::collections::BTreeSet::from([folder.to_owned(), new.to_owned()]);
    fs::create_dir_all(new)?;
    for (relative_path, file) in file_map {
        let target = match relative_path.strip_prefix("om.db/") {
            Some(name) if !name.contains('/') => new.join(name),
            _ if Path::new(relative_path).starts_with(snapshots::FOLDER) => {
                folder.join(relative_path)
            }
            _ => continue,
        };
        for directory in target.ancestors().skip(1) {
            if !directories.insert(directory.to_owned()) {
                break;
            }
            fs::create_dir_all(directory)?;
        }
        fs::hard_link(file, &target).with_context(|| {
            format!("{relative_path} is missing from the download: expected {}", file.display())
        })?;
    }
    for directory in directories {
        sync_directory(&directory)?;
    }
    Ok(())
}

/// Verifies all checksums of the database downloaded to `folder`, and returns its log position, corrected if Java wrote it.
fn inspect(folder: &Path, may_be_java: bool) -> anyhow::Result<TermIndex> {
    let store = database::look(&database::path(folder))?;
    store.verify()?;
    let at = Applied::in_store(&store)?.context("the checkpoint has no transaction info")?;
    drop(store);
    let at = if may_be_java { position::correct_by_scan(folder, at)? } else { at };
    tracing::debug!(?at, "verified the leader's checkpoint");
    Ok(TermIndex::new(at.term, at.index))
}

/// Records the source of the installed SST files in [`ORIGIN`].
fn note_origin(directory: &Path, file_map: &FileMap, source: &str) -> io::Result<()> {
    let mut text = format!("{source}\n");
    for (relative_path, file) in file_map {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if relative_path.ends_with(".sst") {
            // Relative to `om.db`.
            let own = relative_path
                .strip_prefix("om.db/")
                .map_or_else(|| format!("../{relative_path}"), str::to_owned);
            text.push_str(&format!("{own}\t{name}\n"));
        }
    }
    durable::replace(&directory.join(ORIGIN), text.as_bytes())
}

/// Hard-links SST files that came from `source` earlier into the download directory. File numbers
/// are never reused, so equal names mean equal contents.
fn recall(directory: &Path, folder: &Path, source: &str) -> anyhow::Result<()> {
    let Ok(text) = fs::read_to_string(directory.join(ORIGIN)) else { return Ok(()) };
    let mut lines = text.lines();
    if lines.next() != Some(source) {
        return Ok(());
    }
    prepare_download(source, folder)?;
    let own = database::path(directory);
    for (file, name) in lines.filter_map(|line| line.split_once('\t')) {
        match fs::hard_link(own.join(file), folder.join(name)) {
            Err(error)
                if !matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists
                ) =>
            {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use om_core::command::volume::s3_volume;
    use om_core::tables;
    use om_proto::{KeyInfo, RepeatedKeyInfo};
    use ozone_db::{Batch, Durability, Store};
    use prost::Message;

    use super::*;

    /// The position at which a checkpoint of Java is installed that records `3#10` and has this row.
    fn position_with(table: &'static str, row: &impl Message) -> TermIndex {
        let (folder, mut batch) = (tempfile::tempdir().unwrap(), Batch::default());
        batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, "3#10");
        batch.put("volumeTable", "/s3v", s3_volume("s3v", "om", None, 0).encode_to_vec());
        batch.put(table, "/s3v/bucket/key", row.encode_to_vec());
        let store = database::open_store(folder.path(), Default::default()).unwrap();
        store.write(batch, Durability::Synced).unwrap();
        drop(store);

        let at = inspect(folder.path(), true).unwrap();
        let stored = database::applied(folder.path()).unwrap();
        assert_eq!(stored, Some(Applied { term: at.term, index: at.index }));
        at
    }

    fn key(update_id: u64) -> KeyInfo {
        KeyInfo { update_id: Some(update_id), ..KeyInfo::default() }
    }

    #[test]
    fn a_checkpoint_of_java_is_installed_after_the_last_entry_that_it_contains() {
        assert_eq!(position_with("keyTable", &key(12)), TermIndex::new(3, 12));
        let deleted = RepeatedKeyInfo { key_info: vec![key(4), key(13)], bucket_id: None };
        assert_eq!(position_with("deletedTable", &deleted), TermIndex::new(3, 13));
    }

    #[test]
    fn update_ids_that_no_last_batch_can_have_written_leave_the_position() {
        for id in [7, 10, 1_000_000] {
            assert_eq!(position_with("keyTable", &key(id)), TermIndex::new(3, 10), "{id}");
        }
    }

    #[test]
    fn the_files_of_a_corrupt_download_are_not_reused() {
        let home = tempfile::tempdir().unwrap();
        let (directory, folder) = (home.path(), home.path().join(FOLDER));
        drop(database::open_store(directory, Default::default()).unwrap());
        fs::write(database::path(directory).join("000099.sst"), "of another leader").unwrap();
        fs::write(directory.join(ORIGIN), "om1\n000099.sst\tinode-7\n").unwrap();
        recall(directory, &folder, "om1").unwrap();
        let file_map = FileMap::from([("om.db/CURRENT".to_owned(), folder.join("inode-7"))]);
        assemble(&file_map, &folder, &database::path(&folder)).unwrap();

        inspect_or_discard(directory, false).unwrap_err();

        recall(directory, &folder, "om1").unwrap();
        assert!(!folder.join("inode-7").exists());
        database::open_store(directory, Default::default()).unwrap();
    }
}
