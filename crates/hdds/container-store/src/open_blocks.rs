//! The block files that a volume keeps open between the chunks of a block.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdds_types::ContainerId;
use invariant::invariant;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::block_file::BlockFile;

/// The maximum number of block files that a disk keeps open for writing. At the limit, the least recently used file is closed.
const OPEN_BLOCKS_MAX: usize = 256;
/// A file that is idle for this long is closed when another is opened, since many writers never mark the end of a block.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The block files that are open for writing, each with the time of its last use.
#[derive(Default)]
pub(crate) struct OpenBlocks {
    files: Mutex<FxHashMap<(ContainerId, i64), (Instant, Arc<BlockFile>)>>,
}

impl OpenBlocks {
    /// The file of a block; `open` is called unless it is open already.
    pub(crate) fn get(
        &self,
        container: ContainerId,
        local_id: i64,
        now: Instant,
        open: impl FnOnce() -> io::Result<BlockFile>,
    ) -> io::Result<Arc<BlockFile>> {
        let key = (container, local_id);
        if let Some((used, file)) = self.files.lock().get_mut(&key) {
            *used = now;
            return Ok(file.clone());
        }
        let file = Arc::new(open()?);
        let mut files = self.files.lock();
        files.retain(|_, (used, _)| now.saturating_duration_since(*used) < IDLE_MAX);
        if files.len() >= OPEN_BLOCKS_MAX
            && let Some(oldest) =
                files.iter().min_by_key(|(_, (used, _))| *used).map(|(key, _)| *key)
        {
            files.remove(&oldest);
        }
        files.insert(key, (now, file.clone()));
        invariant!(files.len() <= OPEN_BLOCKS_MAX, "the open block files of a volume are bounded");
        Ok(file)
    }

    /// Returns a block's file if it is open. With `close`, also removes it from the cache.
    pub(crate) fn find(
        &self,
        container: ContainerId,
        local_id: i64,
        close: bool,
    ) -> Option<Arc<BlockFile>> {
        let mut files = self.files.lock();
        let key = (container, local_id);
        match close {
            true => files.remove(&key).map(|(_, file)| file),
            false => files.get(&key).map(|(_, file)| file.clone()),
        }
    }

    /// Removes the file of a completed or deleted block from the cache.
    pub(crate) fn close(&self, container: ContainerId, local_id: i64) -> Option<Arc<BlockFile>> {
        self.files.lock().remove(&(container, local_id)).map(|(_, file)| file)
    }

    /// Removes all files of a closed or deleted container from the cache.
    pub(crate) fn close_all(&self, container: ContainerId) {
        self.files.lock().retain(|(id, _), _| *id != container);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_sync::SharedSync;

    #[test]
    fn an_idle_file_is_closed_when_another_is_opened() {
        let (dir, host) = (tempfile::tempdir().unwrap(), ozone_host::Host::default());
        let open = || BlockFile::open(&host, dir.path().join("1.block"), &SharedSync::default());
        let (blocks, container, began) = (OpenBlocks::default(), ContainerId(1), host.now());
        for (id, seconds) in [(1, 0), (2, 0), (1, 30), (3, 70)] {
            blocks.get(container, id, began + Duration::from_secs(seconds), open).unwrap();
        }
        let is_open = [1, 2, 3].map(|id| blocks.find(container, id, false).is_some());
        assert_eq!(is_open, [true, false, true]);
    }

    #[test]
    #[should_panic(expected = "are bounded")]
    fn exceeding_the_limit_of_open_files_breaks_an_invariant() {
        let (dir, host) = (tempfile::tempdir().unwrap(), ozone_host::Host::default());
        let open = || BlockFile::open(&host, dir.path().join("1.block"), &SharedSync::default());
        let (blocks, file) = (OpenBlocks::default(), Arc::new(open().unwrap()));
        let files = (0..).map(|id| ((ContainerId(1), id), (host.now(), file.clone())));
        blocks.files.lock().extend(files.take(OPEN_BLOCKS_MAX + 1));
        let _ = blocks.get(ContainerId(2), 0, host.now(), open);
    }
}
