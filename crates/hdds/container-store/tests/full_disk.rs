//! Deletions and imports on a full disk whose file system cannot punch holes.

#[allow(dead_code, reason = "these tests open their store on another host")]
mod common;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use common::{ID, Node, put};
use container_store::{
    Code, ContainerStore, NewContainer, OpenDatabase, Scanned, StorageType, StoreSettings,
    VolumeSettings,
};
use hdds_proto::hdds::DeletedBlocksTransaction;
use ozone_db::{Batch, DbError, Durability, MemoryStore, Range, Store, Visitor};
use ozone_host::{Capacity, Entry, File, FileHandle, Host, Kind, Metadata, OpenMode, Platform};

const BLOCKS: i64 = 600;
const BLOCK_BYTES: u64 = 3_000;
const CAPACITY: u64 = 40 << 20;

struct Disk {
    dir: tempfile::TempDir,
    /// Bytes that other software uses.
    others: AtomicU64,
    /// The process is killed after this many changes.
    changes_left: AtomicI64,
    rows: Arc<MemoryStore>,
    /// The scans of a range of rows so far.
    visits: AtomicU64,
}

fn bytes_below(dir: &Path) -> u64 {
    let size = |entry: Entry| match entry.kind {
        Kind::Directory => bytes_below(&entry.path),
        _ => fs::metadata(entry.path).map_or(0, |file| file.len()),
    };
    Host::default().entries(dir).into_iter().map(size).sum()
}

impl Disk {
    fn new() -> Arc<Self> {
        let (dir, changes_left) = (tempfile::tempdir().unwrap(), AtomicI64::new(-1));
        let (others, rows, visits) = Default::default();
        Arc::new(Self { dir, others, changes_left, rows, visits })
    }

    fn free(&self) -> u64 {
        CAPACITY.saturating_sub(self.others.load(SeqCst) + bytes_below(self.dir.path()))
    }

    fn leave_free(&self, bytes: u64) {
        self.others.fetch_add(self.free() - bytes, SeqCst);
    }

    fn change(&self) {
        if self.changes_left.fetch_sub(1, SeqCst) == 0 {
            std::panic::resume_unwind(Box::new("killed"));
        }
    }

    fn start(self: &Arc<Self>) -> ContainerStore {
        let root = self.dir.path().join("d1");
        let rows = Arc::new(On(self.rows.clone(), self.clone()));
        let volume = VolumeSettings { root, storage_type: StorageType::Disk, reserved_bytes: None };
        let settings = StoreSettings {
            host: Host::new(Arc::new(On(Host::default(), self.clone()))),
            container_bytes_max: 4 << 20,
            ..StoreSettings::new(vec![volume], self.dir.path().join("meta"))
        };
        let open: OpenDatabase = Arc::new(move |path, _| {
            fs::create_dir_all(path).and_then(|()| fs::write(path.join("CURRENT"), "")).unwrap();
            Ok(rows.clone() as Arc<dyn Store>)
        });
        let store = ContainerStore::open(settings, "CID-1", "dn", &open, Arc::new(drop)).unwrap();
        store.pack_small_blocks(true);
        store
    }
}

/// A host, a file or a database on a [`Disk`].
struct On<T>(T, Arc<Disk>);

macro_rules! delegate {
    ($($name:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $kind),*) -> $result { self.0.$name($($argument),*) })*
    };
}

impl Platform for On<Host> {
    delegate! {
        metadata(path: &Path) -> io::Result<Metadata>;
        read_dir(dir: &Path) -> io::Result<Vec<Entry>>;
        create_dir(dir: &Path) -> io::Result<()>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        remove_dir_all(dir: &Path) -> io::Result<()>;
        now() -> Instant;
        wall_clock() -> SystemTime;
        sleep(duration: Duration) -> ();
        random() -> u64;
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        Ok(Box::new(On(self.0.open(path, mode)?, self.1.clone())))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.1.change();
        Ok(())
    }

    fn capacity(&self, _: &Path) -> io::Result<Capacity> {
        Ok(Capacity { capacity: CAPACITY, available: self.1.free() })
    }
}

impl FileHandle for On<File> {
    delegate! {
        read_at(buffer: &mut [u8], offset: u64) -> io::Result<usize>;
        size() -> io::Result<u64>;
        drop_cache() -> io::Result<()>;
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let room = (self.size()? + self.1.free()).saturating_sub(offset) as usize;
        self.0.write_all_at(&bytes[..room.min(bytes.len())], offset)?;
        if room < bytes.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.change();
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.1.change();
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn sync_file_system(&self) -> io::Result<()> {
        self.sync_data()
    }
}

impl Store for On<Arc<MemoryStore>> {
    delegate! {
        get(table: &'static str, key: &[u8]) -> Result<Option<bytes::Bytes>, DbError>;
        write(batch: Batch, durability: Durability) -> Result<(), DbError>;
        flush() -> Result<(), DbError>;
        checkpoint(target: &Path) -> Result<(), DbError>;
        estimated_rows(table: &'static str) -> Result<u64, DbError>;
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError> {
        self.1.visits.fetch_add(1, SeqCst);
        self.0.visit(table, range, visitor)
    }
}

fn content(local_id: i64) -> Vec<u8> {
    local_id.to_be_bytes().repeat(BLOCK_BYTES as usize / 8)
}

/// A store with a closed container, and the directory of its packs.
fn filled() -> (Arc<Disk>, ContainerStore, PathBuf) {
    let disk = Disk::new();
    let store = disk.start();
    let container = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap().0;
    (1..=BLOCKS).for_each(|local_id| put(&store, &container, local_id, &content(local_id)));
    store.close_container(&container).unwrap();
    (disk, store, container.dir().join("chunks"))
}

/// Deletes every `nth` block.
fn delete(store: &ContainerStore, nth: i64) {
    let transaction = DeletedBlocksTransaction {
        tx_id: 1,
        container_id: ID.0.cast_signed(),
        local_id: (1..=BLOCKS).filter(|id| id % nth == 0).collect(),
        ..DeletedBlocksTransaction::default()
    };
    store.accept_deletion(&transaction).unwrap();
    run_round(store);
}

fn run_round(store: &ContainerStore) {
    store.volumes()[0].space.forget_measurement();
    store.delete_blocks(&|_| true);
}

fn assert_readable(store: &ContainerStore, nth: i64) {
    let container = store.get(ID).unwrap();
    for id in (1..=BLOCKS).filter(|id| id % nth != 0) {
        assert!(store.read_chunk(&container, id, 0, BLOCK_BYTES).unwrap() == content(id), "{id}");
    }
}

fn assert_compacted(store: &ContainerStore, chunks: &Path, nth: i64) {
    assert_readable(store, nth);
    let live = (BLOCKS - BLOCKS / nth).unsigned_abs() * (BLOCK_BYTES + 16);
    assert!(bytes_below(chunks) <= live + (64 << 10), "{} for {live}", bytes_below(chunks));
    let scanned = store.scan_data(&store.get(ID).unwrap(), &|_| true);
    assert!(matches!(scanned, Ok(Scanned::Sound)));
}

#[test]
fn compaction_needs_far_less_space_than_the_live_blocks_and_disturbs_no_reader() {
    let (disk, store, chunks) = filled();
    disk.leave_free(150_000);
    std::thread::scope(|scope| {
        let deleting = scope.spawn(|| delete(&store, 3));
        while !deleting.is_finished() {
            assert_readable(&store, 3);
        }
    });
    assert!(store.take_suspects().is_empty());
    assert_compacted(&store, &chunks, 3);
}

#[test]
fn a_few_deleted_blocks_are_compacted_once_the_disk_is_full() {
    let (disk, store, chunks) = filled();
    let before = bytes_below(&chunks);
    delete(&store, 10);
    assert_eq!(bytes_below(&chunks), before);
    disk.leave_free(500_000);
    run_round(&store);
    assert_compacted(&store, &chunks, 10);
}

#[test]
fn partial_copies_and_empty_packs_are_removed_from_a_disk_without_a_free_byte() {
    let (disk, store, chunks) = filled();
    fs::write(chunks.join("1.pack"), vec![1; 200_000]).unwrap();
    (2..20).for_each(|number| fs::write(chunks.join(format!("{number}.pack")), "").unwrap());
    disk.leave_free(0);
    delete(&store, 3);
    assert_compacted(&store, &chunks, 3);
    assert_eq!(fs::read_dir(chunks).unwrap().count(), 1);
}

#[test]
fn a_compaction_that_is_killed_at_any_step_loses_nothing_and_is_resumed() {
    for changes in 0.. {
        let (disk, store, chunks) = filled();
        disk.leave_free(1 << 20);
        disk.changes_left.store(changes, SeqCst);
        let was_killed = std::thread::spawn(move || delete(&store, 3)).join().is_err();
        disk.changes_left.store(-1, SeqCst);
        let store = disk.start();
        assert_readable(&store, 3);
        run_round(&store);
        assert_compacted(&store, &chunks, 3);
        if !was_killed {
            break;
        }
    }
}

#[test]
fn the_reserve_is_released_for_a_deletion_and_filled_when_there_is_room() {
    let (disk, store, chunks) = filled();
    let volume = &store.volumes()[0];
    volume.fill_space_reserve();
    disk.leave_free(0);
    delete(&store, 3);
    assert_compacted(&store, &chunks, 3);
    disk.others.store(0, SeqCst);
    let before = disk.free();
    volume.fill_space_reserve();
    assert_eq!(before - disk.free(), CAPACITY / 100);
}

#[test]
fn a_failing_deletion_takes_no_space_and_is_reported_until_it_succeeds() {
    let (disk, store, chunks) = filled();
    let volume = &store.volumes()[0];
    disk.leave_free(1_000);
    delete(&store, 3);
    assert!(volume.deletion_error().unwrap().contains("container 513"));
    assert_eq!((volume.failed_deletions(), disk.free()), (1, 1_000));
    disk.others.fetch_sub(200_000, SeqCst);
    run_round(&store);
    assert_eq!(volume.deletion_error(), None);
    assert_compacted(&store, &chunks, 3);
}

#[test]
fn a_scan_does_not_list_the_pending_deletions_for_each_missing_block() {
    let (disk, store, chunks) = filled();
    drop(store);
    Host::default().entries(&chunks).iter().for_each(|pack| fs::write(&pack.path, "").unwrap());
    let store = disk.start();
    disk.visits.store(0, SeqCst);
    let scanned = store.scan_data(&store.get(ID).unwrap(), &|_| true);
    assert!(matches!(scanned, Ok(Scanned::Corrupt(_))), "{scanned:?}");
    assert!(disk.visits.load(SeqCst) < 20, "{:?} scans of rows", disk.visits);
}

/// An archive that calls a function before each read.
struct Watched<'a, F>(&'a [u8], F);

impl<F: FnMut()> io::Read for Watched<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1();
        self.0.read(buffer)
    }
}

#[test]
fn an_import_stops_at_the_hard_limit_if_clients_take_its_space() {
    const BYTES: usize = 2_000_000;
    for block_bytes in [BYTES, 20_000] {
        let (node, mut archive) = (Node::new(), Vec::new());
        let source = node.start("source");
        let container = source.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap().0;
        for (local_id, block) in (1..).zip(vec![7; BYTES].chunks(block_bytes)) {
            put(&source, &container, local_id, block);
        }
        source.close_container(&container).unwrap();
        source.export(&container, &mut archive).unwrap();

        let (disk, mut least) = (Disk::new(), CAPACITY);
        let store = disk.start();
        let watch = || {
            if least == CAPACITY {
                disk.leave_free(1_500_000);
                store.volumes()[0].space.forget_measurement();
            }
            least = least.min(disk.free());
        };
        let imported = store.import(ID, BYTES as u64, Watched(&archive, watch));
        assert_eq!(imported.err().map(|error| error.code), Some(Code::DiskOutOfSpace));
        assert!(least > CAPACITY / 80, "blocks of {block_bytes} bytes left {least}");
        assert_eq!(store.volumes()[0].usage().unwrap().committed, 0);
    }
}
