//! The table of the files that are being written through this gateway, grouped by client. The renewal times matter only for files whose
//! leases the Ozone Manager does not keep.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use invariant::invariant;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::exception::{Class, Result};
use crate::gateway::Shared;
use crate::open_file::{FileRef, Holder, OpenFile};

/// After this time without a renewal another client may take a file. Clients renew after half of it.
pub const SOFT_LIMIT: Duration = Duration::from_secs(60);
const OPEN_FILES_MAX: usize = 65_536;
const CLOSED_AT_ONCE: usize = 64;

struct Lease {
    renewed: Instant,
    files: HashMap<u64, Arc<OpenFile>>,
}

#[derive(Default)]
struct Table {
    leases: HashMap<Holder, Lease>,
    count: usize,
}

impl Table {
    fn get(&self, holder: &Holder, id: u64) -> Option<&Arc<OpenFile>> {
        self.leases.get(holder)?.files.get(&id)
    }

    fn insert(&mut self, file: OpenFile) -> Arc<OpenFile> {
        let (file, renewed) = (Arc::new(file), Instant::now());
        let lease = self
            .leases
            .entry(file.reference.holder.clone())
            .or_insert_with(|| Lease { renewed, files: HashMap::new() });
        lease.renewed = renewed;
        self.count += usize::from(lease.files.insert(file.reference.id, file.clone()).is_none());
        file
    }

    fn check_capacity(&self) -> Result<()> {
        invariant!(
            self.count == self.leases.values().map(|it| it.files.len()).sum::<usize>(),
            "each open file is counted once"
        );
        match self.count < OPEN_FILES_MAX {
            true => Ok(()),
            false => Err(Class::Io
                .with(format!("This gateway already has {OPEN_FILES_MAX} files open for writing"))),
        }
    }
}

#[derive(Default)]
pub struct Leases(Mutex<Table>);

impl Leases {
    pub fn count(&self) -> usize {
        self.0.lock().count
    }

    pub fn check_capacity(&self) -> Result<()> {
        self.0.lock().check_capacity()
    }

    pub fn insert(&self, file: OpenFile) {
        self.0.lock().insert(file);
    }

    pub fn renew(&self, holder: &Holder) {
        if let Some(lease) = self.0.lock().leases.get_mut(holder) {
            lease.renewed = Instant::now();
        }
    }

    pub fn find(&self, holder: &Holder, id: u64) -> Option<Arc<OpenFile>> {
        self.0.lock().get(holder, id).cloned()
    }

    /// Returns an open file, and adds it if this gateway does not have it. An added file is resumed when it is first used.
    pub fn file(&self, shared: &Shared, reference: FileRef) -> Result<Arc<OpenFile>> {
        let mut table = self.0.lock();
        if let Some(file) = table.get(&reference.holder, reference.id) {
            return Ok(file.clone());
        }
        table.check_capacity()?;
        Ok(table.insert(OpenFile::new(shared, reference, None)))
    }

    /// The files for which `is_wanted` holds, given the time since their lease was renewed here.
    pub fn matching(
        &self,
        is_wanted: impl Fn(&Arc<OpenFile>, Duration) -> bool,
    ) -> Vec<Arc<OpenFile>> {
        let table = self.0.lock();
        let wanted = table.leases.values().flat_map(|lease| {
            lease.files.values().filter(|file| is_wanted(file, lease.renewed.elapsed()))
        });
        wanted.cloned().collect()
    }

    pub fn forget(&self, file: &Arc<OpenFile>) {
        let (table, FileRef { holder, id, .. }) = (&mut *self.0.lock(), &file.reference);
        if table.get(holder, *id).is_some_and(|it| Arc::ptr_eq(it, file))
            && let Some(lease) = table.leases.get_mut(holder)
        {
            lease.files.remove(id);
            table.count -= 1;
            if lease.files.is_empty() {
                table.leases.remove(holder);
            }
        }
    }

    /// Revokes the leases of these files, and closes the files without their clients.
    pub async fn revoke(&self, files: Vec<Arc<OpenFile>>) {
        let close = |file: Arc<OpenFile>| async move {
            self.forget(&file);
            file.revoke().await;
        };
        futures_util::stream::iter(files).for_each_concurrent(CLOSED_AT_ONCE, close).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "counted once")]
    fn a_count_without_a_file_breaks_an_invariant() {
        drop(Table { count: 1, ..Table::default() }.check_capacity());
    }
}
