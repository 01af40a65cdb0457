//! Takes a backup.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail, ensure};
use ozone_daemon::exchange::sync_directory;
use ozone_daemon::recovery::lock_private_directory;
use ozone_daemon::{durable, properties};
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use ozone_http::PageClient;
use ozone_http::checkpoint::{self, FileMap};

use crate::manifest::{self, Files, Manifest, Stored};
use crate::{Daemon, now};

/// Marks the directory as ours, and is locked while a backup is taken.
const LOCK: &str = "backup.lock";
/// Rounds over the members, which outlast an election.
const ROUNDS: u32 = 3;
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// Files are read for their checksums this many times as fast as they are downloaded: the backup may share a machine
/// with a daemon.
const HASH_SPEEDUP: u64 = 4;

/// Where the members serve HTTP, each as `host:port`. The leader is best named first.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Sources {
    /// The Ozone Managers.
    pub om: Vec<String>,
    /// The SCMs.
    pub scm: Vec<String>,
    /// The id of the OM service, which a restore under another id keeps its place by.
    pub om_service: Option<String>,
    /// Limits the download, so that the leaders keep their latency; 0 means no limit.
    pub bytes_per_second: u64,
}

/// What a backup has of one database.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Taken {
    /// Whose it is.
    pub daemon: Daemon,
    /// The leader that it came from.
    pub source: String,
    /// The last log entry in it, as `term#index`.
    pub transaction: String,
    /// Its size.
    pub bytes: u64,
    /// What came over the network.
    pub transferred_bytes: u64,
}

impl Taken {
    /// The index of [`Self::transaction`].
    pub fn index(&self) -> Option<u64> {
        self.transaction.split_once('#')?.1.parse().ok()
    }
}

/// Takes a backup of the cluster `cluster_id` into `directory`, which is new, empty, or holds an earlier backup of that
/// cluster. Blocks on the disk: for a runtime that does nothing else.
///
/// # Errors
/// The earlier backup is still complete then.
pub fn take<'a>(
    directory: &'a Path,
    cluster_id: &'a str,
    client: &'a PageClient,
    sources: &'a Sources,
) -> Pin<Box<dyn Future<Output = anyhow::Result<Vec<Taken>>> + 'a>> {
    // Boxed, so that it is compiled here and not in its unoptimized caller.
    Box::pin(update(directory, cluster_id, client, sources))
}

async fn update(
    directory: &Path,
    cluster_id: &str,
    client: &PageClient,
    sources: &Sources,
) -> anyhow::Result<Vec<Taken>> {
    let _lock = lock(directory).with_context(|| format!("cannot use {}", directory.display()))?;
    let previous = Manifest::read(directory)?;
    if let Some(previous) = previous.as_ref().filter(|it| it.cluster_id != cluster_id) {
        bail!("{} holds a backup of another cluster, {}", directory.display(), previous.cluster_id);
    }
    let (taken_millis, none) = (now().as_millis() as u64, Files::new());
    let part_of = |daemon| {
        let known = previous.as_ref().map_or(&none, |previous| previous.files(daemon));
        Part { directory, daemon, known }
    };
    // What a failed or killed backup has left may fill the disk.
    let remove_leftovers = || {
        [Daemon::OzoneManager, Daemon::Scm]
            .into_iter()
            .try_for_each(|it| part_of(it).remove_others())
    };
    remove_leftovers()?;
    let part = async |daemon, members| {
        let taken = part_of(daemon).take(client, members, sources.bytes_per_second).await;
        // The next attempt retries a removal that fails here.
        let taken = taken.inspect_err(|_| drop(remove_leftovers()));
        taken.with_context(|| format!("failed to back up {}.db", daemon.name()))
    };
    let (om, of_om) = part(Daemon::OzoneManager, &sources.om).await?;
    let (scm, of_scm) = part(Daemon::Scm, &sources.scm).await?;
    for (relative_path, file) in
        om.iter().chain(&scm).filter(|(relative_path, _)| relative_path.ends_with("/VERSION"))
    {
        let pairs = properties::read(&directory.join(&file.path))?.unwrap_or_default();
        ensure!(
            pairs.get("clusterID").is_some_and(|id| id == cluster_id),
            "the downloaded {relative_path} belongs to another cluster; check the HTTP addresses in the configuration"
        );
    }
    let manifest = Manifest {
        format: manifest::FORMAT,
        cluster_id: cluster_id.to_owned(),
        taken_millis,
        om_service: sources.om_service.clone(),
        om,
        scm,
    };
    manifest.write(directory)?;
    for daemon in [Daemon::OzoneManager, Daemon::Scm] {
        Part { directory, daemon, known: manifest.files(daemon) }.remove_others()?;
    }
    Ok(vec![of_om, of_scm])
}

fn lock(directory: &Path) -> anyhow::Result<File> {
    durable::create_directory(directory)?;
    let path = directory.join(LOCK);
    let mut entries = fs::read_dir(directory)?.flatten().map(|entry| entry.file_name());
    ensure!(
        path.exists()
            || directory.join(manifest::NAME).exists()
            || entries.all(|name| name == "lost+found"),
        "it is neither empty nor a backup"
    );
    lock_private_directory(directory, LOCK)?.context("another backup is writing to it")
}

fn modified(path: &Path) -> std::io::Result<SystemTime> {
    path.metadata()?.modified()
}

/// The files of one daemon.
struct Part<'a> {
    directory: &'a Path,
    daemon: Daemon,
    /// Those that the manifest on the disk names.
    known: &'a Files,
}

impl Part<'_> {
    async fn take(
        &self,
        client: &PageClient,
        members: &[String],
        bytes_per_second: u64,
    ) -> anyhow::Result<(Files, Taken)> {
        let (hash_rate, mut intact) =
            (bytes_per_second.saturating_mul(HASH_SPEEDUP), HashMap::new());
        for file in self.known.values() {
            if file.is_intact(self.directory, hash_rate)? {
                intact
                    .insert(file.path.clone(), (file, modified(&self.directory.join(&file.path))?));
            } else {
                durable::remove(&self.directory.join(&file.path))?;
            }
        }
        let (source, checkpoint::Fetched { file_map, received }) =
            self.download(client, members, bytes_per_second).await?;
        let unverified = || format!("the checkpoint of {source} failed verification");
        let transaction = self.verify(&file_map).with_context(unverified)?;
        let mut files = Files::new();
        for (relative_path, path) in file_map {
            let relative = path.strip_prefix(self.directory)?;
            let stored = match intact.get(relative) {
                // Unless the leader has sent it again.
                Some(&(file, time)) if time == modified(&path)? => file.clone(),
                _ => Stored::of(self.directory, relative.to_owned(), hash_rate)?,
            };
            files.insert(relative_path, stored);
        }
        let (daemon, bytes) = (self.daemon, files.values().map(|file| file.bytes).sum());
        Ok((files, Taken { daemon, source, transaction, bytes, transferred_bytes: received }))
    }

    /// From whichever member leads.
    async fn download(
        &self,
        client: &PageClient,
        members: &[String],
        bytes_per_second: u64,
    ) -> anyhow::Result<(String, checkpoint::Fetched)> {
        let mut failures = Vec::new();
        for round in 0..ROUNDS {
            tokio::time::sleep(ROUND_PAUSE * round.min(1)).await;
            failures.clear();
            for source in members {
                let name = source.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
                let folder = self.directory.join(self.daemon.name()).join(name);
                durable::create_directory(&folder)?;
                match checkpoint::fetch_throttled(client, source, &folder, true, bytes_per_second)
                    .await
                {
                    Ok(fetched) => {
                        sync_directory(&folder)?;
                        return Ok((source.clone(), fetched));
                    }
                    Err(error) => failures.push(format!("{error:#}")),
                }
            }
        }
        bail!("{}", failures.join("; "))
    }

    /// Opens the database and reads every block of it. Returns its last transaction.
    fn verify(&self, file_map: &FileMap) -> anyhow::Result<String> {
        let (links, prefix) = (tempfile::tempdir()?, format!("{}.db/", self.daemon.name()));
        for (relative_path, path) in file_map {
            if let Some(name) =
                relative_path.strip_prefix(&prefix).filter(|name| !name.contains('/'))
            {
                std::os::unix::fs::symlink(path.canonicalize()?, links.path().join(name))?;
            }
        }
        let table = match self.daemon {
            Daemon::OzoneManager => "transactionInfoTable",
            Daemon::Scm => "scmTransactionInfos",
        };
        let store = RocksStore::open_read_only(links.path(), &[table], &RocksSettings::default())?;
        store.verify()?;
        let row = store.get(table, b"#TRANSACTIONINFO")?.context("it has no transaction yet")?;
        Ok(String::from_utf8_lossy(&row).into_owned())
    }

    /// Removes the downloads that the manifest does not name.
    fn remove_others(&self) -> anyhow::Result<()> {
        let needed: HashSet<PathBuf> =
            self.known.values().map(|file| self.directory.join(&file.path)).collect();
        let own = self.directory.join(self.daemon.name());
        if !own.try_exists()? {
            return Ok(());
        }
        for folder in fs::read_dir(own)? {
            let folder = folder?.path();
            for entry in fs::read_dir(&folder).into_iter().flatten() {
                let entry = entry?;
                let is_download = entry.file_name().to_string_lossy().starts_with("(dev=");
                if is_download && !needed.contains(&entry.path()) {
                    fs::remove_file(entry.path())?;
                }
            }
            // It stays unless it is empty.
            let _ = fs::remove_dir(&folder);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_with_other_files_is_not_used() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("notes"), "").unwrap();
        assert_eq!(
            lock(directory.path()).unwrap_err().to_string(),
            "it is neither empty nor a backup"
        );
    }

    #[test]
    fn two_backups_do_not_write_to_one_directory() {
        let directory = tempfile::tempdir().unwrap();
        let first = lock(directory.path()).unwrap();
        lock(directory.path()).unwrap_err();
        drop(first);
        lock(directory.path()).unwrap();
    }
}
