//! Containers as older versions of Ozone left them, and what a start finds that it does not understand.
//! `golden/datanode/containers` was written by Java Ozone; the databases are RocksDB's.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use container_store::{
    ChunkLayout, ChunkWrite, Code, Container, ContainerStore, DeleteOutcome, NewContainer,
    OpenDatabase, PutBlock, ReplicaDeletion, ReplicaState, Schema, StorageType, StoreSettings,
    VolumeSettings,
};
use hdds_proto::datanode::{BlockData, ChunkInfo, ContainerChecksumInfo, DatanodeBlockId};
use hdds_proto::hdds::{DeletedBlocksTransaction, container_replica_proto::State};
use hdds_types::ContainerId;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use prost::Message;
use sha2::{Digest, Sha256};

const REDUNDANT: ReplicaDeletion = ReplicaDeletion::Redundant { kept_bcsid: None };
const PIPELINE: &str = "11111111-2222-3333-4444-555555555555";
const SMALL: &str = "d1c36fa27608";
const FILE: &str = "ab336d8ad145";

/// A container that Java wrote.
struct Old {
    folder: &'static str,
    id: ContainerId,
    schema: Schema,
    layout: ChunkLayout,
    bcsid: u64,
    /// Blocks in its table.
    blocks: usize,
    /// Some of them, with their length and the start of their SHA-256.
    known: [(i64, u64, &'static str); 2],
}

const OLD: [Old; 3] = [
    Old {
        folder: "schema1",
        id: ContainerId(3),
        schema: Schema::One,
        layout: ChunkLayout::FilePerBlock,
        bcsid: 0,
        blocks: 4,
        known: [(117_883_640_217_600_011, 10240, SMALL), (117_883_640_217_600_013, 10240, FILE)],
    },
    Old {
        folder: "schema1-per-chunk",
        id: ContainerId(3),
        schema: Schema::One,
        layout: ChunkLayout::FilePerChunk,
        bcsid: 0,
        blocks: 2,
        known: [(117_883_640_217_600_011, 10240, SMALL), (117_883_640_217_600_013, 10240, FILE)],
    },
    Old {
        folder: "schema2",
        id: ContainerId(1001),
        schema: Schema::Two,
        layout: ChunkLayout::FilePerBlock,
        bcsid: 0,
        blocks: 11,
        known: [(117_883_640_217_601_001, 10240, SMALL), (117_883_640_217_601_003, 10240, FILE)],
    },
];

struct Node {
    dir: tempfile::TempDir,
}

impl Node {
    /// Formatted, and without containers.
    fn new() -> Self {
        let node = Self { dir: tempfile::tempdir().unwrap() };
        node.start().close().unwrap();
        node
    }

    fn with(old: &Old) -> Self {
        let node = Self::new();
        let golden =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../golden/datanode/containers");
        copy(&golden.join(old.folder).join(old.id.to_string()), &node.container_dir("d1", old.id));
        node
    }

    fn start(&self) -> ContainerStore {
        let volume = |name: &str| VolumeSettings {
            root: self.dir.path().join(name),
            storage_type: StorageType::Disk,
            reserved_bytes: None,
        };
        let settings = StoreSettings {
            volumes: vec![volume("d1"), volume("d2")],
            metadata: self.dir.path().join("meta"),
            container_bytes_max: 1 << 20,
            sync_chunks: false,
            direct_bytes_min: 512 << 10,
            verify_descriptors: true,
            reserved_fraction: 0.0001,
            min_free_bytes: 0,
            min_free_fraction: 0.0,
            min_free_hard_fraction: 0.0,
            write_threads_per_volume: 2,
            read_threads_per_volume: 2,
            deletions_per_round_max: 100,
            ..StoreSettings::new(Vec::new(), std::path::PathBuf::new())
        };
        let open: OpenDatabase = Arc::new(|path: &Path, tables: &[&'static str]| {
            let store = RocksStore::open(path, tables, &RocksSettings::default())?;
            Ok(Arc::new(store) as Arc<dyn Store>)
        });
        ContainerStore::open(settings, "CID-1", "dn-1", &open, Arc::new(|_| {})).unwrap()
    }

    fn container_dir(&self, disk: &str, id: ContainerId) -> PathBuf {
        let folder = format!("{disk}/hdds/CID-1/current/containerDir{}/{id}", id.0 >> 9);
        self.dir.path().join(folder)
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).unwrap()),
        }
    }
}

/// Every file below, with its bytes.
fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut pending = vec![root.to_owned()];
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(dir).unwrap().flatten() {
            match entry.file_type().unwrap().is_dir() {
                true => pending.push(entry.path()),
                false => drop(found.insert(entry.path(), fs::read(entry.path()).unwrap())),
            }
        }
    }
    found
}

fn id(container: ContainerId, local_id: i64) -> DatanodeBlockId {
    let container_id = container.0.cast_signed();
    DatanodeBlockId { container_id, local_id, ..DatanodeBlockId::default() }
}

/// All bytes of a block, chunk by chunk, each held against its checksums.
fn read(store: &ContainerStore, container: &Container, local_id: i64) -> Vec<u8> {
    let block = store.get_block(container, &id(container.id(), local_id)).unwrap();
    let mut data = Vec::new();
    for info in block.chunks {
        let (offset, len) = (info.offset, info.len);
        let plain = store.read_chunk(container, local_id, offset, len).unwrap();
        let write = ChunkWrite { local_id, info, data: Bytes::new() };
        assert_eq!(store.read_chunk_verified(container, &write).unwrap(), plain);
        data.extend_from_slice(&plain);
    }
    data
}

fn sum(data: &[u8]) -> String {
    hex::encode(Sha256::digest(data)).chars().take(12).collect()
}

fn assert_known_blocks(store: &ContainerStore, old: &Old) {
    let container = store.get(old.id).unwrap();
    for (local_id, length, wanted) in old.known {
        let data = read(store, &container, local_id);
        assert_eq!((data.len() as u64, sum(&data).as_str()), (length, wanted), "{}", old.folder);
    }
}

fn chunk(local_id: i64, number: u32, offset: u64, data: &[u8]) -> ChunkWrite {
    let info = ChunkInfo {
        chunk_name: format!("{local_id}_chunk_{number}"),
        offset,
        len: data.len() as u64,
        checksum_data: chunk_checksum::compute(Algorithm::Crc32, 1024, data),
        ..ChunkInfo::default()
    };
    ChunkWrite { local_id, info, data: Bytes::copy_from_slice(data) }
}

fn put(container: &Container, local_id: i64, chunks: Vec<ChunkInfo>, index: u64) -> PutBlock {
    let data = BlockData { block_id: id(container.id(), local_id), chunks, ..BlockData::default() };
    PutBlock { data, eof: true, index }
}

fn delete(store: &ContainerStore, container: &Container, blocks: &[i64]) {
    let transaction = DeletedBlocksTransaction {
        tx_id: 900,
        container_id: container.id().0.cast_signed(),
        local_id: blocks.to_vec(),
        ..DeletedBlocksTransaction::default()
    };
    assert_eq!(store.accept_deletion(&transaction), Ok(DeleteOutcome::Accepted));
    assert_eq!(store.accept_deletion(&transaction), Ok(DeleteOutcome::Accepted), "a repetition");
}

/// The state in which the container is reported.
fn reported(store: &ContainerStore, id: ContainerId) -> Option<State> {
    let reports = store.container_reports();
    let line = reports.iter().find(|line| line.container_id == id.0.cast_signed())?;
    assert!(!line.is_empty(), "{line:?}");
    Some(line.state())
}

#[test]
fn containers_of_every_older_form_are_read() {
    for old in OLD {
        let node = Node::with(&old);
        let store = node.start();
        let container = store.get(old.id).unwrap();
        assert_eq!((container.schema(), container.layout()), (old.schema, old.layout));
        assert_known_blocks(&store, &old);
        let listed = store.list_blocks(&container, None, 100).unwrap();
        assert_eq!((listed.len(), container.blocks()), (old.blocks, old.blocks as i64));
        let from = store.list_blocks(&container, Some(old.known[1].0), 1).unwrap();
        assert_eq!(from[0].block_id.local_id, old.known[1].0);
        let bytes: i64 = listed.iter().flat_map(|b| &b.chunks).map(|c| c.len.cast_signed()).sum();
        assert_eq!(container.bytes_used().cast_signed(), bytes, "{}", old.folder);
        assert!(container.bcsid() > old.bcsid, "{}", container.bcsid());
        let part = store.read_chunk(&container, old.known[0].0, 1000, 24).unwrap();
        assert_eq!(part, read(&store, &container, old.known[0].0)[1000..1024]);
        let unknown = store.get_block(&container, &id(old.id, 5)).unwrap_err();
        assert_eq!(unknown.code, Code::NoSuchBlock);
        assert!(reported(&store, old.id).is_some());
    }
}

#[test]
fn blocks_of_every_older_form_are_deleted_with_their_files_and_rows() {
    for old in OLD {
        let node = Node::with(&old);
        let (gone, kept) = (old.known[0], old.known[1]);
        let store = node.start();
        let container = store.get(old.id).unwrap();
        let used = container.bytes_used();
        pad_blocks_without_data(&store, &container);
        delete(&store, &container, &[gone.0, 5]);
        store.close_container(&container).unwrap();
        store.close().unwrap();
        drop((container, store));

        // What was noted is carried out by the next process.
        let store = node.start();
        let container = store.get(old.id).unwrap();
        assert_eq!(container.state(), ReplicaState::Closed);
        store.delete_blocks(&|_| true);
        let check = |store: &ContainerStore| {
            let container = store.get(old.id).unwrap();
            assert_eq!(container.blocks(), old.blocks as i64 - 1, "{}", old.folder);
            assert_eq!(container.bytes_used(), used - gone.1);
            let error = store.get_block(&container, &id(old.id, gone.0)).unwrap_err();
            assert_eq!(error.code, Code::NoSuchBlock);
            assert_eq!(sum(&read(store, &container, kept.0)), kept.2);
        };
        check(&store);
        let names = files(container.dir()).into_keys();
        let left = names.filter(|path| path.to_string_lossy().contains(&gone.0.to_string()));
        assert_eq!(left.count(), 0);
        assert_eq!(store.delete_blocks(&|_| true).blocks, 0);
        store.close().unwrap();
        drop((container, store));
        check(&node.start());
    }
}

#[test]
fn an_open_container_of_an_older_form_is_written_in_that_form_until_it_closes() {
    for old in OLD {
        let node = Node::with(&old);
        let descriptor =
            node.container_dir("d1", old.id).join(format!("metadata/{}.container", old.id));
        let text = fs::read_to_string(&descriptor).unwrap();
        let mut opened =
            container_store::descriptor::Descriptor::parse(&descriptor, &text, true).unwrap();
        opened.state = ReplicaState::Open;
        opened.write(&ozone_host::Host::default(), &descriptor).unwrap();
        let store = node.start();
        let container = store.get(old.id).unwrap();
        let before = (container.blocks(), container.bytes_used());
        let index = container.bcsid() + 7;
        let (first, second) = (chunk(7, 1, 0, &[1; 3000]), chunk(7, 2, 3000, &[2; 500]));
        for write in [&first, &second, &second] {
            store.write_chunk(&container, write).unwrap();
        }
        let chunks = vec![first.info, second.info];
        store.put_block(&container, put(&container, 7, chunks, index)).unwrap();
        // Not stopped: what is acknowledged is in the log of its database.
        drop((container, store));

        let store = node.start();
        let container = store.get(old.id).unwrap();
        let after = (container.blocks(), container.bytes_used());
        assert_eq!(after, (before.0 + 1, before.1 + 3500), "{}", old.folder);
        assert_eq!(container.bcsid(), index);
        assert_eq!(store.read_chunk(&container, 7, 2999, 3).unwrap()[..], [1, 2, 2]);
        let file = match old.layout {
            ChunkLayout::FilePerChunk => "chunks/7_chunk_2",
            _ => "chunks/7.block",
        };
        assert!(container.dir().join(file).is_file());
        delete_blocks_without_data(&store, &container);
        store.mark_closing(&container).unwrap();
        store.quasi_close(&container).unwrap();
        store.close_container(&container).unwrap();
        assert_known_blocks(&store, &old);
        store.delete_container(&container, REDUNDANT).unwrap();
        assert!(!container.dir().exists());
    }
}

#[test]
fn a_datanode_that_is_not_finalized_makes_containers_as_the_version_before() {
    for (layout, schema) in [(0, Schema::One), (3, Schema::Two), (4, Schema::Three)] {
        let node = Node::new();
        let store = node.start();
        store.set_layout(layout);
        let new = NewContainer::open(PIPELINE, 0);
        let container = store.create(ContainerId(5), &new).unwrap();
        let write = chunk(7, 1, 0, b"hello");
        store.write_chunk(&container, &write).unwrap();
        store.put_block(&container, put(&container, 7, vec![write.info], 9)).unwrap();
        drop((container, store));
        let store = node.start();
        let container = store.get(ContainerId(5)).unwrap();
        assert_eq!((container.schema(), container.blocks(), container.bcsid()), (schema, 1, 9));
        let own = container.dir().join("metadata/5-dn-container.db").exists();
        assert_eq!(own, schema != Schema::Three);
        assert_eq!(container.descriptor().schema_version, schema.version());
    }
}

#[test]
fn what_a_start_does_not_understand_stays_as_it_is() {
    let replace = |from: &'static str, to: &'static str| {
        move |path: &Path| {
            let text = fs::read_to_string(path).unwrap();
            assert!(text.contains(from));
            let text = text.replace(from, to);
            let unsigned = container_store::descriptor::Descriptor::parse(path, &text, false);
            fs::write(path, unsigned.map_or(text, |descriptor| descriptor.to_text())).unwrap();
        }
    };
    let spoil: [(&str, Box<dyn Fn(&Path)>); 5] = [
        ("descriptor lost", Box::new(|path| fs::remove_file(path).unwrap())),
        (
            "descriptor changed",
            Box::new(|path| {
                fs::write(path, fs::read_to_string(path).unwrap().replace("OPEN", "CLOSED"))
                    .unwrap();
            }),
        ),
        ("newer schema", Box::new(replace("schemaVersion: '2'", "schemaVersion: '4'"))),
        ("newer layout", Box::new(replace("layOutVersion: 2", "layOutVersion: 3"))),
        ("unknown state", Box::new(replace("state: OPEN", "state: FROZEN"))),
    ];
    let old = &OLD[2];
    for (what, spoil) in spoil {
        let node = Node::with(old);
        let dir = node.container_dir("d1", old.id);
        spoil(&dir.join("metadata/1001.container"));
        let before = files(&dir);
        let store = node.start();
        assert!(store.get(old.id).is_none(), "{what}");
        // Nor is a second one made elsewhere under its id.
        let error = store.reserve(old.id, &NewContainer::open(PIPELINE, 0)).unwrap_err();
        assert_eq!(error.code, Code::ContainerMissing, "{what}");
        store.close().unwrap();
        assert_eq!(files(&dir), before, "{what}");
    }
}

#[test]
fn a_container_whose_rows_are_gone_is_unhealthy_and_not_empty() {
    for old in OLD {
        for replaced in [false, true] {
            let node = Node::with(&old);
            let name = format!("metadata/{}-dn-container.db", old.id);
            let database = node.container_dir("d1", old.id).join(name);
            let aside = node.dir.path().join("aside");
            fs::rename(&database, &aside).unwrap();
            if replaced {
                drop(
                    RocksStore::open(&database, &["block_data"], &RocksSettings::default())
                        .unwrap(),
                );
            }
            let data = files(&node.container_dir("d1", old.id).join("chunks"));
            let store = node.start();
            let container = store.get(old.id).unwrap();
            assert_eq!(reported(&store, old.id), Some(State::Unhealthy));
            let error = store.get_block(&container, &id(old.id, old.known[0].0)).unwrap_err();
            assert_ne!(error.code, Code::NoSuchBlock, "{error}");
            store.list_blocks(&container, None, 1).unwrap_err();
            store.delete_container(&container, ReplicaDeletion::Empty).unwrap_err();
            store.delete_blocks(&|_| true);
            store.close().unwrap();
            assert_eq!(database.exists(), replaced, "no new database is made");
            assert_eq!(files(&node.container_dir("d1", old.id).join("chunks")), data);
            drop((container, store));

            // With the rows it is as it was.
            let _ = fs::remove_dir_all(&database);
            fs::rename(&aside, &database).unwrap();
            let store = node.start();
            assert_ne!(reported(&store, old.id), Some(State::Unhealthy));
            assert_known_blocks(&store, &old);
        }
    }
}

#[test]
fn a_closed_container_without_rows_in_the_disks_database_is_unhealthy() {
    let node = Node::new();
    let store = node.start();
    let container = store.create(ContainerId(5), &NewContainer::open(PIPELINE, 0)).unwrap();
    let disk = container.volume().root().to_owned();
    store.write_chunk(&container, &chunk(7, 1, 0, b"not committed yet")).unwrap();
    drop((container, store));
    let store = node.start();
    let container = store.get(ContainerId(5)).unwrap();
    assert_eq!(container.state(), ReplicaState::Open, "its first block is under way");
    let write = chunk(7, 1, 0, b"not committed yet");
    store.put_block(&container, put(&container, 7, vec![write.info], 9)).unwrap();
    store.close_container(&container).unwrap();
    store.close().unwrap();
    drop((container, store));
    // The rows alone, as a new database would be.
    let databases = fs::read_dir(disk.join("hdds/CID-1")).unwrap().flatten();
    let home = databases.map(|e| e.path()).find(|path| path.join("container.db").exists()).unwrap();
    {
        let tables = container_store::tables::ALL;
        let settings = RocksSettings::default();
        let rows = RocksStore::open(&home.join("container.db"), &tables, &settings).unwrap();
        let mut batch = ozone_db::Batch::default();
        tables.iter().for_each(|table| batch.delete_range(table, vec![0], vec![255]));
        rows.write(batch, ozone_db::Durability::Synced).unwrap();
    }
    let store = node.start();
    assert_eq!(reported(&store, ContainerId(5)), Some(State::Unhealthy));
}

#[test]
fn a_coded_copy_that_was_being_rebuilt_stays_and_a_full_copy_goes() {
    for (replica_index, stays) in [(2, true), (0, false)] {
        let node = Node::new();
        let store = node.start();
        let new = NewContainer {
            state: ReplicaState::Recovering,
            ..NewContainer::open(PIPELINE, replica_index)
        };
        let container = store.create(ContainerId(5), &new).unwrap();
        let write = chunk(7, 1, 0, b"rebuilt");
        store.write_chunk(&container, &write).unwrap();
        store.put_block(&container, put(&container, 7, vec![write.info], 0)).unwrap();
        let dir = container.dir().to_owned();
        drop((container, store));
        let store = node.start();
        assert_eq!(dir.join("chunks/7.block").exists(), stays);
        assert_eq!(reported(&store, ContainerId(5)), stays.then_some(State::Unhealthy));
        let index = store.get(ContainerId(5)).map(|container| container.replica_index());
        assert_eq!(index, stays.then_some(2));
    }
}

#[test]
fn a_chunk_that_java_wrote_and_had_not_applied_gets_its_name_with_its_block() {
    let old = &OLD[1];
    let node = Node::with(old);
    let dir = node.container_dir("d1", old.id);
    let descriptor = dir.join("metadata/3.container");
    let mut opened = container_store::descriptor::Descriptor::read(
        &ozone_host::Host::default(),
        &descriptor,
        true,
    )
    .unwrap();
    opened.state = ReplicaState::Open;
    opened.write(&ozone_host::Host::default(), &descriptor).unwrap();
    let write = chunk(7, 1, 0, b"in the log");
    fs::write(dir.join("chunks/7_chunk_1.tmp.2.30"), b"given up!!").unwrap();
    fs::write(dir.join("chunks/7_chunk_1.tmp.3.31"), b"in the log").unwrap();
    let store = node.start();
    let container = store.get(old.id).unwrap();
    let index = container.bcsid() + 1;
    store.read_chunk_verified(&container, &write).unwrap();
    store.put_block(&container, put(&container, 7, vec![write.info], index)).unwrap();
    assert_eq!(fs::read(dir.join("chunks/7_chunk_1")).unwrap(), b"in the log");
    let missing = put(&container, 8, vec![chunk(8, 1, 0, b"never written").info], index + 1);
    let error = store.put_block(&container, missing).unwrap_err();
    assert_eq!(error.code, Code::UnableToFindChunk);
    let outside = ChunkWrite { local_id: 9, ..chunk(9, 1, 0, b"x") };
    let name = "../../../escaped".to_owned();
    let outside = ChunkWrite { info: ChunkInfo { chunk_name: name, ..outside.info }, ..outside };
    let error = store.write_chunk(&container, &outside).unwrap_err();
    assert_eq!(error.code, Code::MalformedRequest);
}

#[test]
fn a_file_that_no_datanode_made_keeps_its_container_from_being_deleted() {
    let old = &OLD[2];
    let node = Node::with(old);
    let note = node.container_dir("d1", old.id).join("metadata/README");
    fs::write(&note, "do not delete").unwrap();
    let store = node.start();
    let container = store.get(old.id).unwrap();
    pad_blocks_without_data(&store, &container);
    store.close_container(&container).unwrap();
    let error = store.delete_container(&container, REDUNDANT).unwrap_err();
    assert!(error.message.contains("README"), "{error}");
    assert_known_blocks(&store, old);
    fs::remove_file(note).unwrap();
    store.delete_container(&container, REDUNDANT).unwrap();
}

#[test]
fn of_a_container_on_two_disks_the_closed_one_is_served_and_the_other_left() {
    let old = &OLD[2];
    let node = Node::with(old);
    let (first, second) = (node.container_dir("d1", old.id), node.container_dir("d2", old.id));
    copy(&first, &second);
    let descriptor = second.join("metadata/1001.container");
    let mut closed = container_store::descriptor::Descriptor::read(
        &ozone_host::Host::default(),
        &descriptor,
        true,
    )
    .unwrap();
    closed.state = ReplicaState::Closed;
    closed.write(&ozone_host::Host::default(), &descriptor).unwrap();
    let store = node.start();
    assert_eq!(store.get(old.id).unwrap().dir(), second);
    let unfilled = store.volumes().iter().map(|volume| volume.usage().unwrap().unfilled);
    assert_eq!(unfilled.sum::<u64>(), 0, "the one that is left does not count as open");
    assert!(first.join("metadata/1001.container").exists());
}

/// The samples lack the files of their largest blocks: these get one of the right size.
fn pad_blocks_without_data(store: &ContainerStore, container: &Container) {
    for block in store.list_blocks(container, None, usize::MAX).unwrap() {
        let path = container.block_path(block.block_id.local_id);
        if container.state().takes_writes() && !path.exists() {
            fs::File::create(path).unwrap().set_len(block.size.unwrap().unsigned_abs()).unwrap();
        }
    }
}

/// The samples lack the files of their largest blocks: these are deleted with the next round.
fn delete_blocks_without_data(store: &ContainerStore, container: &Container) {
    let blocks = store.list_blocks(container, None, usize::MAX).unwrap();
    let is_gone = |block: &&BlockData| {
        let (id, chunk) = (block.block_id.local_id, &block.chunks[0]);
        store.read_chunk(container, id, chunk.offset, chunk.len).is_err()
    };
    let transaction = DeletedBlocksTransaction {
        tx_id: 1 << 40,
        container_id: container.id().0.cast_signed(),
        local_id: blocks.iter().filter(is_gone).map(|block| block.block_id.local_id).collect(),
        ..DeletedBlocksTransaction::default()
    };
    if !transaction.local_id.is_empty() {
        store.accept_deletion(&transaction).unwrap();
    }
}

#[test]
fn containers_of_every_older_form_can_be_copied_to_another_datanode() {
    for old in OLD {
        let (node, to) = (Node::with(&old), Node::new());
        let from = node.start();
        let container = from.get(old.id).unwrap();
        delete_blocks_without_data(&from, &container);
        from.close_container(&container).unwrap();
        from.delete_blocks(&|_| true);
        let mut archive = Vec::new();
        from.export(&container, &mut archive).unwrap();
        {
            let store = to.start();
            store.import(old.id, container.bytes_used(), archive.as_slice()).unwrap();
            assert_known_blocks(&store, &old);
            store.close().unwrap();
        }
        let store = to.start();
        assert_known_blocks(&store, &old);
        assert_eq!(store.get(old.id).unwrap().schema(), old.schema);
    }
}

#[test]
fn the_checksums_of_a_container_are_those_that_java_has_written() {
    let old = &OLD[1];
    let node = Node::with(old);
    let store = node.start();
    let container = store.get(old.id).unwrap();
    let path = container.dir().join(format!("metadata/{}.tree", old.id));
    let java = fs::read(&path).unwrap();
    let java = ContainerChecksumInfo::decode(&java[..]).unwrap().container_merkle_tree.unwrap();
    // Two blocks are removed: their sums stay.
    let own = store.plant_tree(&container).unwrap();
    assert!(!own.block_merkle_tree.is_empty());
    assert_eq!(own, java);
}
