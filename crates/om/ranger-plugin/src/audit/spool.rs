//! The batches of audit records that Solr has not accepted yet, in a directory or else in memory.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

const DISK_BYTES_MAX: u64 = 1 << 30;
const MEMORY_BYTES_MAX: u64 = 64 << 20;
/// The batches have a subdirectory of their own, because Ranger's plugin keeps other files in the spool directory.
const SUBDIRECTORY: &str = "ozonide";

#[derive(Clone, Debug)]
pub(super) struct Batch {
    number: u64,
    pub records: usize,
    bytes: u64,
    /// The content of the batch; `None` if it is in a file.
    json: Option<Bytes>,
}

impl Batch {
    fn file_name(&self) -> String {
        format!("{:020}-{}.json", self.number, self.records)
    }

    fn of_file(entry: &std::fs::DirEntry) -> Option<Self> {
        let name = entry.file_name().into_string().ok()?;
        let (number, records) = name.strip_suffix(".json")?.split_once('-')?;
        let bytes = entry.metadata().ok()?.len();
        let batch = Self {
            number: number.parse().ok()?,
            records: records.parse().ok()?,
            bytes,
            json: None,
        };
        (batch.file_name() == name).then_some(batch)
    }
}

#[derive(Default)]
struct Batches {
    oldest_first: VecDeque<Batch>,
    next_number: u64,
    disk_bytes: u64,
    memory_bytes: u64,
}

impl Batches {
    fn used_by(&mut self, batch: &Batch) -> &mut u64 {
        if batch.json.is_some() { &mut self.memory_bytes } else { &mut self.disk_bytes }
    }

    fn push(&mut self, batch: Batch) {
        *self.used_by(&batch) += batch.bytes;
        self.next_number = batch.number.saturating_add(1);
        self.oldest_first.push_back(batch);
    }
}

/// A queue of batches, which one task fills and another empties. All methods but [`Self::oldest`] block.
pub(super) struct Spool {
    directory: Option<PathBuf>,
    batches: Mutex<Batches>,
    arrived: Notify,
}

impl Spool {
    /// Opens the spool, with the batches that an earlier run has left.
    pub fn open(directory: Option<&Path>) -> Self {
        let directory = directory.map(|it| it.join(SUBDIRECTORY));
        let entries = directory.iter().filter_map(|it| it.read_dir().ok()).flatten().flatten();
        let mut found: Vec<Batch> = entries.filter_map(|entry| Batch::of_file(&entry)).collect();
        found.sort_by_key(|batch| batch.number);
        let mut batches = Batches::default();
        found.into_iter().for_each(|batch| batches.push(batch));
        Self { directory, batches: batches.into(), arrived: Notify::new() }
    }

    /// Adds a batch. If it cannot be written to the directory, it stays in memory.
    pub fn push(&self, json: Vec<u8>, records: usize) -> anyhow::Result<()> {
        let Batches { next_number, disk_bytes, memory_bytes, .. } = *self.batches.lock();
        let mut batch =
            Batch { number: next_number, records, bytes: json.len() as u64, json: None };
        let directory =
            self.directory.as_ref().filter(|_| disk_bytes + batch.bytes <= DISK_BYTES_MAX);
        if !directory.is_some_and(|it| write(it, &batch, &json)) {
            ensure!(memory_bytes + batch.bytes <= MEMORY_BYTES_MAX, "the spool is full");
            batch.json = Some(json.into());
        }
        self.batches.lock().push(batch);
        self.arrived.notify_one();
        Ok(())
    }

    /// Waits for a batch, which stays in the spool.
    pub async fn oldest(&self) -> Batch {
        loop {
            if let Some(batch) = self.batches.lock().oldest_first.front() {
                return batch.clone();
            }
            self.arrived.notified().await;
        }
    }

    pub fn read(&self, batch: &Batch) -> anyhow::Result<Bytes> {
        let path = self.path(batch);
        let read =
            || std::fs::read(&path).with_context(|| format!("failed to read {}", path.display()));
        batch.json.clone().map_or_else(|| read().map(Bytes::from), Ok)
    }

    /// Removes the oldest batch. If its file cannot be deleted, it is sent again after a restart, which is harmless.
    pub fn remove_oldest(&self) {
        let mut batches = self.batches.lock();
        let Some(batch) = batches.oldest_first.pop_front() else { return };
        *batches.used_by(&batch) -= batch.bytes;
        drop(batches);
        if batch.json.is_none()
            && let Err(error) = std::fs::remove_file(self.path(&batch))
        {
            tracing::debug!(%error, "failed to remove a spooled batch of audit records");
        }
    }

    fn path(&self, batch: &Batch) -> PathBuf {
        self.directory.clone().unwrap_or_default().join(batch.file_name())
    }
}

fn write(directory: &Path, batch: &Batch, json: &[u8]) -> bool {
    let path = directory.join(batch.file_name());
    let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&path, json));
    if let Err(error) = &written {
        tracing::debug!(%error, path = %path.display(), "failed to spool audit records; they stay in memory");
        drop(std::fs::remove_file(&path));
    }
    written.is_ok()
}
