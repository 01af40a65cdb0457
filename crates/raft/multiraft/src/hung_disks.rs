//! The disks on which the creation of a log could wait forever. A new group tries them last.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::engine::MultiRaft;
use crate::types::GroupId;

#[derive(Default)]
pub(crate) struct HungDisks {
    reported: Mutex<Vec<PathBuf>>,
    /// The logs that are being opened. Additions take turns, so the next one finds an entry here only if it has stopped waiting for its turn.
    opening: Mutex<FxHashMap<GroupId, PathBuf>>,
}

impl HungDisks {
    pub fn contains(&self, disk: &Path) -> bool {
        self.reported.lock().iter().any(|directory| disk.starts_with(directory))
            || self.opening.lock().values().any(|path| path == disk)
    }

    /// Counts `disk` as hung until `open` has returned.
    pub async fn watch<T>(&self, id: GroupId, disk: &Path, open: impl Future<Output = T>) -> T {
        self.opening.lock().insert(id, disk.to_owned());
        let opened = open.await;
        self.opening.lock().remove(&id);
        opened
    }
}

impl MultiRaft {
    /// Reports the directories whose disks have stalled or failed, which an idle log cannot notice by itself.
    pub fn set_hung_directories(&self, directories: Vec<PathBuf>) {
        *self.engine.hung.reported.lock() = directories;
    }
}
