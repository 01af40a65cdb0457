//! Flushes applied rows to RocksDB asynchronously, after the responses are sent.
//!
//! One thread writes all unflushed rows as one batch, together with the last (term, index). Only a
//! snapshot or a shutdown waits for it, so it accumulates rows for [`GATHER`]: a bucket that a
//! thousand commits changed is then written once.
//!
//! While the database is slow, rows stay in memory and requests still complete, up to
//! [`BACKLOG_MAX`]. Beyond that, apply and hence every writer waits for a flush.
//!
//! The thread also derives the rows of [`om_core::usage`] for each batch, and rebuilds them in
//! steps between batches.
//!
//! While the database cannot be written, new writes are rejected: see [`DoubleBuffer::check`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use om_core::Applied;
use om_core::cache::Backlog;
use ozone_db::{DbError, Durability};
use ozone_metrics::{Gauge, Rate, Records, Timer};
use parking_lot::{Condvar, Mutex};

use crate::current::CurrentTables;
use crate::kept_replies::KeptReplies;

/// How long rows gather before they are written: long enough that most keys are opened and committed
/// meanwhile, whose open rows the database then never sees; a crash replays no more than that.
const GATHER: Duration = Duration::from_millis(100);
/// The number of unflushed rows above which a flush starts without delay.
const ROWS_GATHERED_MAX: usize = 20_000;
/// The delay before a failed batch is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The unflushed backlog above which apply blocks. It holds some seconds of the fastest deletion.
const BACKLOG_MAX: Backlog = Backlog { rows: 200_000, bytes: 256 << 20 };
/// Rows in one step of a rebuild of the usage tables; a flush may have to wait for it.
const REBUILD_STEP_ROWS: usize = 10_000;
/// The pause between two steps of a usage table rebuild.
const REBUILD_PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Signals {
    dirty: bool,
    stopping: bool,
}

struct Shared {
    tables: CurrentTables,
    replies: KeptReplies,
    signals: Mutex<Signals>,
    wake: Condvar,
    /// Held while a batch is written; apply waits on `flushed` when too much has gathered.
    writing: Mutex<()>,
    flushed: Condvar,
    /// Why the last batch could not be written.
    write_error: Mutex<Option<String>>,
    is_failing: AtomicBool,
    metrics: BufferMetrics,
}

/// The metrics of the flush thread.
#[derive(Default)]
struct BufferMetrics {
    flush: Timer,
    /// The number of log entries per flushed batch.
    transactions: Rate,
    transactions_max: Gauge,
    rows: Rate,
    /// The time that apply was blocked by [`BACKLOG_MAX`].
    waits: Timer,
}

/// Flushes applied rows from the table cache to RocksDB on a background thread.
pub struct DoubleBuffer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl DoubleBuffer {
    /// Starts the flush thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(tables: CurrentTables) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            tables,
            replies: KeptReplies::default(),
            signals: Mutex::default(),
            wake: Condvar::new(),
            writing: Mutex::new(()),
            flushed: Condvar::new(),
            write_error: Mutex::default(),
            is_failing: AtomicBool::new(false),
            metrics: BufferMetrics::default(),
        });
        let worker = shared.clone();
        let thread =
            std::thread::Builder::new().name("om-double-buffer".to_owned()).spawn(move || {
                worker.run();
            })?;
        Ok(Self { shared, thread: Mutex::new(Some(thread)) })
    }

    /// Adds the flush metrics, exported as `ozone_manager_double_buffer_metrics_*`.
    pub fn collect(&self, records: &mut Records) {
        let metrics = &self.shared.metrics;
        let mut record = records.record("OzoneManagerDoubleBufferMetrics");
        record.counter("TotalNumOfFlushOperations", metrics.transactions.count());
        record.counter("TotalNumOfFlushedTransactions", metrics.transactions.sum());
        record.gauge("AvgFlushTransactionsInOneIteration", metrics.transactions.average());
        let max = metrics.transactions_max.get();
        record.gauge("MaxNumberOfTransactionsFlushedInOneIteration", max);
        record.timer_ms("FlushTime", &metrics.flush).summary("flushSeconds", &metrics.flush);
        record.sizes("QueueSize", "Size", &metrics.transactions);
        record.sizes("FlushedRows", "Size", &metrics.rows);
        let backlog = self.shared.tables.get().backlog();
        record.gauge("UnflushedRows", backlog.rows).gauge("UnflushedBytes", backlog.bytes);
        record.timer_ms("ApplyWaitTime", &metrics.waits);
    }

    /// The replies that are written with the rows.
    pub fn replies(&self) -> &KeptReplies {
        &self.shared.replies
    }

    /// Checks that the last flush succeeded. Otherwise no write may begin, because its rows would
    /// accumulate in memory.
    ///
    /// # Errors
    /// The cause of the flush failure, as a message for the client.
    pub fn check(&self) -> Result<(), String> {
        if !self.shared.is_failing.load(Ordering::Acquire) {
            return Ok(());
        }
        let write_error = self.shared.write_error.lock();
        write_error.as_ref().map_or(Ok(()), |reason| {
            Err(format!(
                "The Ozone Manager rejects writes because its database cannot be written: {reason}. Writes resume automatically \
                 when the disk recovers"
            ))
        })
    }

    /// Wakes the flush thread after an apply, and blocks while the backlog exceeds [`BACKLOG_MAX`].
    pub fn applied(&self) {
        let backlog = self.shared.tables.get().backlog();
        {
            let mut signals = self.shared.signals.lock();
            if !signals.dirty || backlog.rows > ROWS_GATHERED_MAX {
                signals.dirty = true;
                self.shared.wake.notify_one();
            }
        }
        if is_too_long(backlog) {
            let begun = Instant::now();
            let mut writing = self.shared.writing.lock();
            while is_too_long(self.shared.tables.get().backlog()) {
                self.shared.flushed.wait(&mut writing);
            }
            self.shared.metrics.waits.took(begun.elapsed());
        }
    }

    /// Writes everything that is applied now to the database, without flushing its memtables.
    ///
    /// # Errors
    /// RocksDB failed.
    pub fn write_applied(&self) -> Result<(), DbError> {
        // A batch that could not be written before comes first.
        for _ in 0..2 {
            self.shared.flush()?;
        }
        Ok(())
    }

    /// Brings the usage tables up to what is applied now. A rebuild gets one step further, which completes a small one.
    ///
    /// # Errors
    /// RocksDB failed.
    pub fn write_for_usage(&self) -> Result<(), DbError> {
        if self.shared.is_failing.load(Ordering::Acquire) {
            self.shared.flush()?;
        }
        self.shared.flush()?;
        if self.shared.rebuild()? {
            // The database of an installed Raft snapshot may need a rebuild that the thread does not know of yet.
            self.shared.signals.lock().dirty = true;
            self.shared.wake.notify_one();
        }
        Ok(())
    }

    /// Makes all rows applied before the call durable, and returns the last durable log position.
    ///
    /// # Errors
    /// RocksDB failed.
    pub fn flush_all(&self) -> Result<Option<Applied>, DbError> {
        self.write_applied()?;
        // Batches that are written during the flush below are not part of it.
        let tables = self.shared.tables.get();
        let at = tables.flushed()?;
        tables.store().flush()?;
        Ok(at)
    }

    /// Stops the flush thread, and flushes the remaining rows.
    ///
    /// # Errors
    /// RocksDB failed.
    pub fn stop(&self) -> Result<(), DbError> {
        self.shared.signals.lock().stopping = true;
        self.shared.wake.notify_all();
        if let Some(thread) = self.thread.lock().take() {
            // A panic of the thread was printed; the rows it left are written below.
            let _ = thread.join();
        }
        self.flush_all().map(drop)
    }
}

fn is_too_long(backlog: Backlog) -> bool {
    backlog.rows > BACKLOG_MAX.rows || backlog.bytes > BACKLOG_MAX.bytes
}

impl Shared {
    fn run(&self) {
        // When the rebuild that may be under way was noticed.
        let mut rebuilding = Some(Instant::now());
        let mut steps = 0;
        loop {
            {
                let mut signals = self.signals.lock();
                while !signals.dirty && !signals.stopping && rebuilding.is_none() {
                    self.wake.wait(&mut signals);
                }
                if signals.stopping {
                    return;
                }
                if self.tables.get().backlog().rows <= ROWS_GATHERED_MAX {
                    let pause = if steps > 0 { REBUILD_PAUSE } else { GATHER };
                    self.wake.wait_for(&mut signals, pause);
                }
                signals.dirty = false;
            }
            let stepped = self.flush().and_then(|_| self.rebuild());
            match stepped {
                Ok(true) => {
                    rebuilding.get_or_insert_with(Instant::now);
                    steps += 1;
                    if steps == 2 {
                        tracing::info!("rebuilding the usage tables in the background");
                    }
                }
                Ok(false) => {
                    if let Some(begun) = rebuilding.take().filter(|_| steps > 1) {
                        tracing::info!(took = ?begun.elapsed(), "rebuilt the usage tables");
                    }
                    steps = 0;
                }
                Err(_) => {}
            }
            if let Err(error) = stepped {
                // The rows stay in memory and are tried again; the Raft log still has them.
                tracing::error!(%error, "failed to flush transactions to om.db; check its disk");
                if error.is_lasting() {
                    tracing::error!(
                        %error,
                        "unrecoverable write error in om.db; this Ozone Manager stops. A restart replays the Raft log; if it fails again, \
                         replace this member or restore a backup (docs/recover/recovery.md)"
                    );
                    std::process::abort();
                }
                std::thread::sleep(RETRY_INTERVAL);
                self.signals.lock().dirty = true;
            }
        }
    }

    /// Records the result of a flush for [`DoubleBuffer::check`].
    fn note(&self, written: &Result<(), DbError>) {
        if written.is_ok() && !self.is_failing.load(Ordering::Acquire) {
            return;
        }
        let mut write_error = self.write_error.lock();
        *write_error = written.as_ref().err().map(ToString::to_string);
        self.is_failing.store(write_error.is_some(), Ordering::Release);
        if write_error.is_some() {
            // Wake the flush thread to retry: writes are now rejected, so no apply would wake it.
            self.signals.lock().dirty = true;
            self.wake.notify_one();
        }
    }

    /// Writes one step of a rebuild of the usage tables; false if they need none.
    fn rebuild(&self) -> Result<bool, DbError> {
        let _writing = self.writing.lock();
        let Some(tables) = self.tables.open() else { return Ok(false) };
        let Some(batch) = tables.rebuild_step(REBUILD_STEP_ROWS)? else { return Ok(false) };
        tables.store().write(batch, Durability::Synced)?;
        Ok(true)
    }

    /// Writes one batch; false if there was nothing.
    fn flush(&self) -> Result<bool, DbError> {
        let _writing = self.writing.lock();
        let tables = self.tables.get();
        let before = tables.flushed()?.map_or(0, |at| at.index);
        let Some(mut flush) = tables.begin_flush() else { return Ok(false) };
        self.replies.put(&mut flush.batch, flush.applied.index);
        let (begun, rows) = (Instant::now(), flush.batch.edits.len());
        let transactions = flush.applied.index.saturating_sub(before);
        // Synced, though the Raft log replays a lost tail: after a power cut RocksDB does not notice that the end of one
        // WAL file is missing if the next one has batches, and Recon must not see sequence numbers that are used again.
        let written = tables
            .derive(&mut flush)
            .and_then(|()| tables.store().write(flush.batch, Durability::Synced));
        self.note(&written);
        written?;
        tables.finish_flush();
        self.replies.written(flush.applied.index);
        self.metrics.flush.took(begun.elapsed());
        self.metrics.transactions.record(transactions);
        self.metrics.transactions_max.raise(i64::try_from(transactions).unwrap_or(i64::MAX));
        self.metrics.rows.record(rows as u64);
        self.flushed.notify_all();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;
    use std::path::Path;

    use bytes::Bytes;
    use om_core::TableCache;
    use om_core::cache::Change;
    use ozone_db::{Batch, MemoryStore, Range, Store};

    use super::*;

    /// A store in memory on a disk that takes as long as a test wishes.
    #[derive(Default)]
    struct SlowStore {
        memory: MemoryStore,
        writes: Gate,
        flushes: Gate,
        is_broken: AtomicBool,
    }

    /// Where calls wait while it is held.
    #[derive(Default)]
    struct Gate {
        state: Mutex<(bool, usize)>,
        changed: Condvar,
    }

    impl Gate {
        fn hold(&self, held: bool) {
            self.state.lock().0 = held;
            self.changed.notify_all();
        }

        fn pass(&self) {
            let mut state = self.state.lock();
            state.1 += 1;
            self.changed.notify_all();
            while state.0 {
                self.changed.wait(&mut state);
            }
            state.1 -= 1;
        }

        fn await_waiter(&self) {
            let mut state = self.state.lock();
            while state.1 == 0 {
                self.changed.wait(&mut state);
            }
        }
    }

    impl Store for SlowStore {
        fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
            self.memory.get(table, key)
        }

        fn visit(
            &self,
            table: &'static str,
            range: Range<'_>,
            visitor: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
        ) -> Result<(), DbError> {
            self.memory.visit(table, range, visitor)
        }

        fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
            assert_eq!(durability, Durability::Synced, "a power cut could leave a gap");
            self.writes.pass();
            if self.is_broken.load(Ordering::Acquire) {
                let message = "IO error: Input/output error".to_owned();
                return Err(DbError::Engine { path: "om.db".to_owned(), message });
            }
            self.memory.write(batch, durability)
        }

        fn flush(&self) -> Result<(), DbError> {
            self.flushes.pass();
            Ok(())
        }

        fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
            self.memory.checkpoint(target)
        }

        fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
            self.memory.estimated_rows(table)
        }
    }

    fn start() -> (Arc<SlowStore>, Arc<TableCache>, Arc<DoubleBuffer>) {
        let store = Arc::new(SlowStore::default());
        let tables = CurrentTables::new(TableCache::new(store.clone()));
        let buffer = Arc::new(DoubleBuffer::start(tables.clone()).unwrap());
        let cache = tables.get();
        (store, cache, buffer)
    }

    /// Rows of their own for the entry at `index`.
    fn apply(cache: &TableCache, buffer: &DoubleBuffer, index: u64, rows: usize, value: &Bytes) {
        let row = |n| {
            let key = format!("/volume/{index}/{n}").into_bytes();
            Change::new(om_core::tables::KEY.slot, key, Some(value.clone()))
        };
        cache.apply(Applied { term: 1, index }, (0..rows).map(row).collect());
        buffer.applied();
    }

    #[test]
    fn a_stop_leaves_every_applied_row_and_the_index_in_the_store() {
        let tables = CurrentTables::new(TableCache::new(Arc::new(MemoryStore::default())));
        let buffer = DoubleBuffer::start(tables.clone()).unwrap();
        let cache = tables.get();
        for index in 1..=1000 {
            let key = format!("/volume{}", index % 10).into_bytes();
            let value = index.to_string().into_bytes().into();
            let change = Change::new(om_core::tables::VOLUME.slot, key, Some(value));
            cache.apply(Applied { term: 1, index }, vec![change]);
            buffer.applied();
        }
        buffer.stop().unwrap();
        assert_eq!(cache.flushed().unwrap(), Some(Applied { term: 1, index: 1000 }));
        let row = cache.store().get(om_core::tables::VOLUME.def.name, b"/volume0").unwrap();
        assert_eq!(row.as_deref(), Some(&b"1000"[..]));
        assert_eq!(cache.backlog(), Backlog::default());
    }

    #[test]
    fn rows_are_applied_and_written_while_the_database_flushes_and_do_not_count_as_flushed() {
        let (store, cache, buffer) = start();
        let value = Bytes::from_static(b"value");
        apply(&cache, &buffer, 1, 10, &value);
        store.flushes.hold(true);
        let flusher = std::thread::spawn({
            let buffer = buffer.clone();
            move || buffer.flush_all()
        });
        store.flushes.await_waiter();
        for index in 2..100 {
            apply(&cache, &buffer, index, 10, &value);
        }
        // Nothing but the disk is waited for, or this does not end.
        while cache.backlog().rows > 0 {
            std::thread::yield_now();
        }
        assert_eq!(cache.flushed().unwrap(), Some(Applied { term: 1, index: 99 }));
        store.flushes.hold(false);
        assert_eq!(flusher.join().unwrap().unwrap(), Some(Applied { term: 1, index: 1 }));
        buffer.stop().unwrap();
    }

    #[test]
    fn a_broken_disk_rejects_new_writes_until_it_is_well_and_loses_no_old_one() {
        let (store, cache, buffer) = start();
        let value = Bytes::from_static(b"value");
        apply(&cache, &buffer, 1, 1, &value);
        store.is_broken.store(true, Ordering::Release);
        apply(&cache, &buffer, 2, 1, &value);
        while buffer.check().is_ok() {
            // The first batch may have been written before the disk broke.
            apply(&cache, &buffer, 3, 1, &value);
            std::thread::yield_now();
        }
        assert!(buffer.check().unwrap_err().contains("Input/output error"));
        store.is_broken.store(false, Ordering::Release);
        while buffer.check().is_err() {
            std::thread::yield_now();
        }
        buffer.stop().unwrap();
        assert!(cache.flushed().unwrap() >= Some(Applied { term: 1, index: 2 }));
        for index in 1..=2 {
            let row = cache
                .store()
                .get(om_core::tables::KEY.def.name, format!("/volume/{index}/0").as_bytes());
            assert_eq!(row.unwrap(), Some(value.clone()));
        }
    }

    #[test]
    fn a_disk_that_is_behind_holds_up_apply_at_a_bound_only() {
        const ROW_BYTES: usize = 1 << 20;
        let (store, cache, buffer) = start();
        store.writes.hold(true);
        let entries = (2 * BACKLOG_MAX.bytes / ROW_BYTES) as u64;
        // All rows share it.
        let value = Bytes::from(vec![7; ROW_BYTES]);
        let applier = std::thread::spawn({
            let (cache, buffer) = (cache.clone(), buffer.clone());
            move || {
                for index in 1..=entries {
                    apply(&cache, &buffer, index, 1, &value);
                    assert!(!is_too_long(cache.backlog()), "apply went on at entry {index}");
                }
            }
        });
        // As far as that nobody waited for the disk.
        while !is_too_long(cache.backlog()) && !applier.is_finished() {
            std::thread::yield_now();
        }
        assert!(!applier.is_finished());
        store.writes.hold(false);
        applier.join().unwrap();
        assert!(buffer.shared.metrics.waits.summary().count > 0);
        buffer.stop().unwrap();
        let last = cache.flushed().unwrap();
        assert_eq!(last, Some(Applied { term: 1, index: entries }));
    }
}
