//! The files of snapshots in Java Ozone's format, in `db.snapshots/checkpointState` beside `om.db`.
//!
//! ```text
//!  om.db-<id>.yaml      names the snapshot before it, and the version of its directory
//!  om.db-<id>[-<n>]/    a RocksDB database; defragmentation makes version n
//! ```

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use om_core::snapshots::checkpoints::{CheckpointEdit, CheckpointEffect};
use om_core::{Applied, TableCache, tables};
use ozone_daemon::discard::{Reason, discard};
use ozone_daemon::durable;
use ozone_db::{Durability, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};
use parking_lot::Mutex;

use crate::database;
use crate::double_buffer::DoubleBuffer;

/// The directory of snapshot checkpoints, beside `om.db`.
pub(crate) const FOLDER: &str = "db.snapshots";
const CHECKPOINTS: &str = "checkpointState";
/// The maximum number of open checkpoints. The least recently used one is closed.
const OPEN_MAX: usize = 10;
/// Memory for blocks of one checkpoint, in bytes.
const BLOCK_CACHE_BYTES: usize = 8 << 20;
/// The maximum number of open files per checkpoint.
const OPEN_FILES_MAX: i32 = 128;

/// The checkpoints of one Ozone Manager.
pub(crate) struct SnapshotCheckpoints {
    /// The directory that contains `om.db`.
    directory: PathBuf,
    /// The open checkpoints by id, most recently used last. The lock is held while files change.
    open: Mutex<Vec<(String, Arc<TableCache>)>>,
}

/// Java Ozone's YAML lists the files of a checkpoint, so they must not be compacted.
fn settings() -> RocksSettings {
    RocksSettings {
        block_cache_bytes: BLOCK_CACHE_BYTES,
        open_files_max: OPEN_FILES_MAX,
        compacts: false,
        ..RocksSettings::default()
    }
}

/// A top-level field of a YAML file.
fn field<'a>(yaml: &'a str, name: &str) -> Option<&'a str> {
    yaml.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .map(|it| it.trim().trim_matches('\''))
}

impl SnapshotCheckpoints {
    /// Creates the checkpoint cache of the OM whose database is in `directory`.
    pub fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), open: Mutex::default() }
    }

    /// The tables of a snapshot, read-only. Blocks on the disk.
    ///
    /// # Errors
    /// Its directory is missing or corrupt.
    pub fn open(&self, id: &str) -> Result<Arc<TableCache>, String> {
        let mut open = self.open.lock();
        let found = match open.iter().position(|(known, _)| known == id) {
            Some(at) => open.remove(at).1,
            None => {
                let store = self.path(id).and_then(|path| {
                    Ok(RocksStore::open_read_only(&path, &tables::ALL, &settings())?)
                });
                Arc::new(TableCache::new(Arc::new(store.map_err(|error| format!("{error:#}"))?)))
            }
        };
        if open.len() >= OPEN_MAX {
            open.remove(0);
        }
        open.push((id.to_owned(), found.clone()));
        Ok(found)
    }

    /// Runs `read` while no checkpoint is edited or removed.
    pub fn while_unchanged<T>(&self, read: impl FnOnce() -> T) -> T {
        let _open = self.open.lock();
        read()
    }

    fn folder(&self) -> PathBuf {
        self.directory.join(FOLDER).join(CHECKPOINTS)
    }

    fn yaml_path(&self, id: &str) -> PathBuf {
        self.folder().join(format!("om.db-{id}.yaml"))
    }

    /// Reads the YAML file of a snapshot. Returns an empty string if the file does not exist.
    fn yaml(&self, id: &str) -> anyhow::Result<String> {
        let path = self.yaml_path(id);
        match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            text => text.with_context(|| format!("failed to read {}", path.display())),
        }
    }

    fn version(&self, id: &str) -> anyhow::Result<u32> {
        let yaml = self.yaml(id)?;
        field(&yaml, "version")
            .map_or(Ok(0), str::parse)
            .with_context(|| format!("{} is corrupt", self.yaml_path(id).display()))
    }

    fn path(&self, id: &str) -> anyhow::Result<PathBuf> {
        Ok(self.folder().join(match self.version(id)? {
            0 => format!("om.db-{id}"),
            version => format!("om.db-{id}-{version}"),
        }))
    }

    /// Creates a checkpoint in place of any that has its id. `write` makes the database at the path that it gets.
    pub fn create(
        &self,
        id: &str,
        previous: Option<&str>,
        write: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (own, draft) = (database::path(&self.directory), self.folder().join("draft"));
        durable::create_directory(&self.folder())?;
        discard(&draft, Reason::Draft, &own)?;
        discard(&draft.with_extension("tmp"), Reason::Draft, &own)?;
        write(&draft)?;
        discard(&self.path(id)?, Reason::Superseded, &own)?;
        durable::replace(&self.yaml_path(id), self.new_yaml(id, previous)?.as_bytes())?;
        Ok(durable::rename(&draft, &self.path(id)?)?)
    }

    /// Builds the YAML file of a new checkpoint. It lists SST files that no other snapshot has, so
    /// that Java Ozone runs a full diff. With an empty list, every diff would be empty.
    fn new_yaml(&self, id: &str, previous: Option<&str>) -> anyhow::Result<String> {
        let mut yaml = "!<OmSnapshotLocalData>\ndbTxSequenceNumber: 0\n".to_owned();
        if let Some(previous) = previous {
            writeln!(yaml, "previousSnapshotId: {previous}")?;
        }
        let version = previous.map_or(Ok(0), |previous| self.version(previous))?;
        writeln!(yaml, "snapshotId: {id}\nversion: 0\nversionSstFileInfos:\n  0: !<VersionMeta>")?;
        writeln!(yaml, "    previousSnapshotVersion: {version}\n    sstFiles:")?;
        for table in [tables::KEY.def.name, tables::FILE.def.name, tables::DIRECTORY.def.name] {
            writeln!(yaml, "    - !<SstFileInfo>\n      fileName: none-{table}-{id}")?;
            writeln!(yaml, "      startKey: /\n      endKey: '0'\n      columnFamily: {table}")?;
        }
        Ok(yaml)
    }

    /// The part of an effect that must be durable before the rows of its entry are. A replay does it again.
    pub fn before_rows(
        &self,
        effect: &CheckpointEffect,
        live: &TableCache,
        buffer: &DoubleBuffer,
    ) -> anyhow::Result<()> {
        match effect {
            CheckpointEffect::Create { id, .. } if self.path(id)?.exists() => Ok(()),
            CheckpointEffect::Create { id, previous } => {
                buffer.write_applied()?;
                self.create(id, previous.as_deref(), |path| Ok(live.store().checkpoint(path)?))
            }
            CheckpointEffect::Edit(edits) => edits.iter().try_for_each(|edit| self.edit(edit)),
            CheckpointEffect::Purge(_) | CheckpointEffect::Migrated(_) => Ok(()),
        }
    }

    fn edit(&self, edit: &CheckpointEdit) -> anyhow::Result<()> {
        let mut open = self.open.lock();
        open.retain(|(id, _)| *id != edit.id);
        let path = self.path(&edit.id)?;
        if !path.join("CURRENT").exists() {
            tracing::error!(path = %path.display(), "failed to update a snapshot: its checkpoint is missing");
            return Ok(());
        }
        let store = RocksStore::open(&path, &tables::ALL[..tables::JAVA_TABLES], &settings())?;
        store.write(edit.batch(&store)?, Durability::Synced)?;
        Ok(store.flush()?)
    }

    /// Removes purged or migrated checkpoints once the entry's rows are durable. Until then a
    /// replay would need the files.
    pub fn after_rows(
        &self,
        effect: &CheckpointEffect,
        at: Applied,
        buffer: &DoubleBuffer,
    ) -> anyhow::Result<()> {
        let (CheckpointEffect::Purge(ids) | CheckpointEffect::Migrated(ids)) = effect else {
            return Ok(());
        };
        buffer.flush_all()?;
        let mut open = self.open.lock();
        open.retain(|(id, _)| !ids.contains(id));
        for id in ids {
            discard(&self.path(id)?, Reason::Superseded, &database::path(&self.directory))?;
        }
        if matches!(effect, CheckpointEffect::Migrated(_)) {
            return self.remove_yaml_chain(ids);
        }
        // Mark the YAML file as purged. Java Ozone removes it once no other snapshot refers to it.
        for id in ids {
            let yaml = self.yaml(id)?;
            if !yaml.is_empty() && field(&yaml, "transactionInfo").is_none() {
                let yaml = format!("{}\ntransactionInfo: {}\n", yaml.trim_end(), at.to_row());
                durable::replace(&self.yaml_path(id), yaml.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Removes the YAML files of a bucket, with those of its purged snapshots: Java Ozone does not start if one names a missing file.
    fn remove_yaml_chain(&self, ids: &[String]) -> anyhow::Result<()> {
        let mut links = Vec::new();
        for entry in fs::read_dir(self.folder())? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if let Some(id) =
                name.strip_prefix("om.db-").and_then(|rest| rest.strip_suffix(".yaml"))
            {
                links.extend(
                    field(&self.yaml(id)?, "previousSnapshotId")
                        .map(|previous| [id.to_owned(), previous.to_owned()]),
                );
            }
        }
        let mut chain: BTreeSet<String> = ids.iter().cloned().collect();
        while let Some(at) = links.iter().position(|link| link.iter().any(|id| chain.contains(id)))
        {
            chain.extend(links.swap_remove(at));
        }
        for id in chain {
            durable::remove(&self.yaml_path(&id))?;
        }
        Ok(())
    }

    /// Puts the leader's folder in place of the own one; `received` does not exist if the leader has none. The own one moves to `aside`.
    pub fn install(&self, received: &Path, aside: &Path) -> anyhow::Result<()> {
        let mut open = self.open.lock();
        open.clear();
        let own = self.directory.join(FOLDER);
        if own.exists() {
            durable::rename(&own, aside)?;
        }
        if received.exists() {
            durable::rename(received, &own)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_migration_removes_the_yaml_files_of_its_own_chain_only() {
        let home = tempfile::tempdir().unwrap();
        drop(database::open_store(home.path(), Default::default()).unwrap());
        let checkpoints = SnapshotCheckpoints::new(home.path());
        let chains = [
            ("purged", None),
            ("a", Some("purged")),
            ("b", Some("a")),
            ("last", Some("b")),
            ("x", None),
            ("y", Some("x")),
        ];
        for (id, previous) in chains {
            checkpoints.create(id, previous, |path| Ok(fs::create_dir(path)?)).unwrap();
        }
        checkpoints.remove_yaml_chain(&["a".to_owned(), "b".to_owned()]).unwrap();
        let left: Vec<_> = chains
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| checkpoints.yaml_path(id).exists())
            .collect();
        assert_eq!(left, ["x", "y"]);
    }
}
