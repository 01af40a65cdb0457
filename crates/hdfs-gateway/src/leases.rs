//! The files that are being written through this gateway, and the leases of their clients.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use ozone_gateway::{CHECK_INTERVAL, Upload};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::exception::{Class, Exception, Result};
use crate::proto::Block;

/// After this time without a renewal another client may take a file. Clients renew after half of it.
pub const SOFT_LIMIT: Duration = Duration::from_secs(60);
const OPEN_FILES_MAX: usize = 65_536;
const CLOSED_AT_ONCE: usize = 64;

/// Who writes: the user, and the name that the client object has chosen.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Holder {
    pub user: Arc<str>,
    pub client: String,
}

pub struct OpenFile {
    pub id: u64,
    /// When it was opened.
    pub path: String,
    holder: Holder,
    state: tokio::sync::Mutex<State>,
}

struct State {
    /// `None` once it is closed or a write has failed.
    writer: Option<Upload>,
    length: u64,
    is_synced: bool,
    /// Since when the gateway has waited for the client.
    idle_since: Instant,
    block: Option<OpenBlock>,
}

/// The block that the client is filling.
#[derive(Clone, Copy)]
pub struct OpenBlock {
    pub id: u64,
    /// Its offset in the file.
    pub start: u64,
}

fn random_id() -> u64 {
    rand::random_range(1 << 32..1 << 62)
}

impl OpenFile {
    fn lost(&self) -> Exception {
        Class::LeaseExpired
            .with(format!("No lease on {}: it was recovered, or a write has failed", self.path))
    }

    /// Checks that the gateway has all that the client has sent for its last block.
    fn check_last(&self, state: &State, last: Option<&Block>) -> Result<()> {
        let received = state.block.map(|block| (block.id, state.length - block.start));
        if state.writer.is_none() {
            return Err(self.lost());
        }
        match (received, last) {
            (None, _) => Ok(()),
            (Some(received), Some(last)) if received == (last.id, last.length()) => Ok(()),
            _ => Err(Class::Io.with(format!(
                "The last block of {} is not what the gateway has received",
                self.path
            ))),
        }
    }

    /// Begins a block. A repeated call gets the same one.
    pub async fn add_block(&self, previous: Option<&Block>) -> Result<OpenBlock> {
        let mut state = self.state.lock().await;
        if let Some(unused) = state.block.filter(|block| block.start == state.length) {
            return Ok(unused);
        }
        self.check_last(&state, previous)?;
        let block = OpenBlock { id: random_id(), start: state.length };
        state.block = Some(block);
        Ok(block)
    }

    pub async fn abandon_block(&self, id: u64) -> Result<()> {
        let mut state = self.state.lock().await;
        let length = state.length;
        match state.block.take_if(|block| block.id == id && block.start == length) {
            None if state.block.is_some_and(|block| block.id == id) => {
                Err(Class::Io
                    .with(format!("Failed to abandon a block of {}: it has data", self.path)))
            }
            _ => Ok(()),
        }
    }

    /// The block with this id, if it is the current one.
    pub async fn block(&self, id: u64) -> Result<OpenBlock> {
        self.state.lock().await.block.filter(|block| block.id == id).ok_or_else(|| self.lost())
    }

    /// Appends the bytes that are new. After a flush, clients send their last partial chunk again.
    pub async fn write(&self, block: OpenBlock, offset: u64, mut data: Bytes) -> Result<()> {
        let mut state = self.state.lock().await;
        let known = (state.length - block.start).checked_sub(offset);
        let Some(known) =
            known.filter(|_| state.block.is_some_and(|current| current.id == block.id))
        else {
            return Err(Class::Io.with(format!("A packet of {} is out of order", self.path)));
        };
        data.advance(data.len().min(usize::try_from(known).unwrap_or(usize::MAX)));
        let (mut writer, count) =
            (state.writer.take().ok_or_else(|| self.lost())?, data.len() as u64);
        writer.note_wait(state.idle_since.elapsed()).await?;
        writer.write(data).await?;
        state.idle_since = Instant::now();
        (state.writer, state.length) = (Some(writer), state.length + count);
        state.is_synced &= count == 0;
        Ok(())
    }

    /// Writes out what an idle client has left in memory, as far as the budget needs it.
    pub async fn release_memory(&self) {
        let mut state = self.state.lock().await;
        let Some(mut writer) = state.writer.take() else { return };
        match writer.note_wait(state.idle_since.elapsed()).await {
            Ok(()) => (state.writer, state.idle_since) = (Some(writer), Instant::now()),
            Err(error) => {
                tracing::warn!(path = self.path, %error, "failed to write the data of an idle client")
            }
        }
    }

    /// Makes the file and all its data durable and visible. As in HDFS, this does nothing for an erasure-coded file.
    pub async fn sync(&self) -> Result<()> {
        let mut state = self.state.lock().await;
        let mut writer = state.writer.take().ok_or_else(|| self.lost())?;
        if !state.is_synced && !writer.is_striped() {
            writer.hsync().await?;
            state.idle_since = Instant::now();
        }
        (state.writer, state.is_synced) = (Some(writer), true);
        Ok(())
    }
}

#[derive(Default)]
struct Table {
    files: HashMap<u64, Arc<OpenFile>>,
    /// When each holder last renewed, and how many files it has.
    holders: HashMap<Holder, (Instant, usize)>,
}

#[derive(Default)]
pub struct Leases(Mutex<Table>);

impl Leases {
    pub fn count(&self) -> usize {
        self.0.lock().files.len()
    }

    pub fn check_capacity(&self) -> Result<()> {
        match self.count() < OPEN_FILES_MAX {
            true => Ok(()),
            false => Err(Class::Io
                .with(format!("This gateway already has {OPEN_FILES_MAX} files open for writing"))),
        }
    }

    /// Takes a writer that is at `length`, makes its file visible, and returns the file's id.
    pub async fn open(
        &self,
        holder: Holder,
        path: &str,
        writer: Upload,
        length: u64,
    ) -> Result<u64> {
        let state = State {
            writer: Some(writer),
            length,
            is_synced: false,
            idle_since: Instant::now(),
            block: None,
        };
        let file = Arc::new(OpenFile {
            id: random_id(),
            path: path.to_owned(),
            holder: holder.clone(),
            state: state.into(),
        });
        file.sync().await.map_err(|error| match error.class {
            Class::Unsupported => Class::Io.with(
                "Writing over hdfs:// requires ozone.fs.hsync.enabled and ozone.hbase.enhancements.allowed on the Ozone Managers",
            ),
            _ => error,
        })?;
        let mut table = self.0.lock();
        let lease = table.holders.entry(holder).or_insert((Instant::now(), 0));
        *lease = (Instant::now(), lease.1 + 1);
        let id = file.id;
        table.files.insert(id, file);
        Ok(id)
    }

    pub fn renew(&self, holder: &Holder) {
        if let Some((renewed, _)) = self.0.lock().holders.get_mut(holder) {
            *renewed = Instant::now();
        }
    }

    pub fn by_id(&self, id: u64) -> Option<Arc<OpenFile>> {
        self.0.lock().files.get(&id).cloned()
    }

    /// The holder's file. Old clients send no id.
    pub fn held(&self, holder: &Holder, path: &str, id: u64) -> Result<Arc<OpenFile>> {
        let file = match id {
            0 => self.matching(|file, _| file.path == path && file.holder == *holder).pop(),
            id => self.by_id(id).filter(|file| file.holder == *holder),
        };
        self.renew(holder);
        file.ok_or_else(|| {
            Class::LeaseExpired
                .with(format!("No lease on {path}: it is not open for writing at this gateway"))
        })
    }

    /// The files for which `is_wanted` holds, given the time since their lease was renewed.
    pub fn matching(&self, is_wanted: impl Fn(&OpenFile, Duration) -> bool) -> Vec<Arc<OpenFile>> {
        let table = self.0.lock();
        let age = |file: &OpenFile| {
            table.holders.get(&file.holder).map_or(Duration::MAX, |lease| lease.0.elapsed())
        };
        table.files.values().filter(|file| is_wanted(file, age(file))).cloned().collect()
    }

    /// The files that hold a share of the budget while they wait for their clients.
    pub fn idle_with_memory(&self) -> Vec<Arc<OpenFile>> {
        let is_idle = |state: &State| {
            state.writer.as_ref().is_some_and(Upload::holds_memory)
                && state.idle_since.elapsed() >= CHECK_INTERVAL
        };
        self.0
            .lock()
            .files
            .values()
            .filter(|file| file.state.try_lock().is_ok_and(|it| is_idle(&it)))
            .cloned()
            .collect()
    }

    pub fn forget(&self, file: &OpenFile) {
        let mut table = self.0.lock();
        if table.files.remove(&file.id).is_some()
            && let Some((_, count)) = table.holders.get_mut(&file.holder)
        {
            *count -= 1;
            if *count == 0 {
                table.holders.remove(&file.holder);
            }
        }
    }

    /// Closes a file for its client.
    pub async fn complete(&self, file: &OpenFile, last: Option<&Block>) -> Result<()> {
        let mut state = file.state.lock().await;
        file.check_last(&state, last)?;
        self.forget(file);
        state.writer.take().ok_or_else(|| file.lost())?.close().await?;
        Ok(())
    }

    /// Closes files without their clients, with the data that has arrived. An erasure-coded file has promised nothing and is not
    /// visible yet, so it is aborted.
    pub async fn revoke(&self, files: Vec<Arc<OpenFile>>) {
        let close = |file: Arc<OpenFile>| async move {
            let mut state = file.state.lock().await;
            self.forget(&file);
            let writer = state.writer.take().filter(|writer| !writer.is_striped());
            if let Some(writer) = writer
                && let Err(error) = writer.close().await
            {
                tracing::warn!(path = file.path, %error, "failed to close a file whose lease has ended");
            }
        };
        futures_util::stream::iter(files).for_each_concurrent(CLOSED_AT_ONCE, close).await;
    }
}
