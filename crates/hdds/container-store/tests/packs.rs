//! Small blocks that share a file.

mod common;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use common::{BLOCKS, ID, Node, block_id, content, filled, put};
use container_store::{
    ChunkLayout, Code, Container, ContainerStore, NewContainer, ReplicaDeletion, Scanned,
};
use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::{ContainerId, SMALL_BLOCK_BYTES_MAX};

fn start(node: &Node) -> ContainerStore {
    let store = node.start("dn-1");
    store.pack_small_blocks(true);
    store
}

/// Files with data.
fn files(container: &Container) -> Vec<PathBuf> {
    let chunks = container.dir().join("chunks");
    let mut files: Vec<_> =
        fs::read_dir(chunks).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

fn names(container: &Container) -> Vec<String> {
    let name = |path: PathBuf| path.file_name().unwrap().to_string_lossy().into_owned();
    files(container).into_iter().map(name).collect()
}

fn assert_whole(store: &ContainerStore, container: &Container, blocks: impl Iterator<Item = i64>) {
    let mut count = 0;
    for local_id in blocks {
        let wanted = content(local_id);
        let found = store.get_block(container, &block_id(container.id(), local_id)).unwrap();
        assert_eq!(found.chunks[0].len, wanted.len() as u64);
        let read = |from: usize, to: usize| {
            store.read_chunk(container, local_id, from as u64, (to - from) as u64).unwrap()
        };
        assert_eq!(read(0, wanted.len()), wanted);
        assert_eq!(read(100, 299), wanted[100..299]);
        count += 1;
    }
    assert_eq!(container.blocks(), count);
}

fn delete(store: &ContainerStore, container: &Container, tx_id: i64, blocks: Vec<i64>) {
    let transaction = DeletedBlocksTransaction {
        tx_id,
        container_id: container.id().0.cast_signed(),
        local_id: blocks,
        ..DeletedBlocksTransaction::default()
    };
    store.accept_deletion(&transaction).unwrap();
    store.delete_blocks(&|_| true);
}

#[test]
fn small_blocks_share_a_file_and_large_ones_have_their_own() {
    let node = Node::new();
    {
        let store = start(&node);
        let (container, _) = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap();
        for local_id in 1..=BLOCKS {
            put(&store, &container, local_id, &content(local_id));
        }
        let large = vec![7; SMALL_BLOCK_BYTES_MAX + 1];
        put(&store, &container, BLOCKS + 1, &large);
        assert_eq!(names(&container), ["0.pack", "41.block"]);
        assert_eq!(store.read_chunk(&container, BLOCKS + 1, 0, large.len() as u64).unwrap(), large);
        let past = store.read_chunk(&container, 1, 0, 301).unwrap_err();
        assert_eq!(past.code, Code::UnableToFindChunk, "the next block begins there");
        store.flush().unwrap();
        // The process ends without a word.
    }
    let store = start(&node);
    let container = store.get(ID).unwrap();
    assert_eq!((container.layout(), container.blocks()), (ChunkLayout::Packed, BLOCKS + 1));
    put(&store, &container, BLOCKS + 2, &content(BLOCKS + 2));
    store.close_container(&container).unwrap();
    assert_eq!(names(&container), ["0.pack", "41.block"]);
    delete(&store, &container, 1, vec![BLOCKS + 1]);
    assert_eq!(names(&container), ["0.pack"]);
    assert_whole(&store, &container, (1..=BLOCKS).chain([BLOCKS + 2]));
}

#[test]
fn a_block_that_is_committed_again_stays_where_it_is() {
    let node = Node::new();
    let store = start(&node);
    let container = filled(&store, ContainerId(7));
    assert_whole(&store, &container, 1..=BLOCKS);
    let (open, _) = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap();
    put(&store, &open, 5, &content(5));
    let data = store.get_block(&open, &block_id(ID, 5)).unwrap();
    let again = container_store::PutBlock { data, eof: true, index: 6 };
    store.put_block(&open, again).unwrap();
    assert_whole(&store, &open, [5].into_iter());
}

#[test]
fn what_removed_blocks_held_is_given_back() {
    let node = Node::new();
    let store = start(&node);
    let (container, _) = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap();
    let size = |container: &Container| -> u64 {
        files(container).iter().map(|file| fs::metadata(file).unwrap().len()).sum()
    };
    let data = |local_id: i64| vec![local_id as u8; 50_000];
    for local_id in 1..=100 {
        put(&store, &container, local_id, &data(local_id));
    }
    store.close_container(&container).unwrap();
    let full = size(&container);
    delete(&store, &container, 1, (1..=10).collect());
    assert_eq!(size(&container), full, "a tenth is not worth the work");
    delete(&store, &container, 2, (11..=60).collect());
    assert!(size(&container) < full * 41 / 100, "{} of {full}", size(&container));
    assert_eq!(names(&container), ["1.pack"]);
    let check = |container: &Container| {
        for local_id in 61..=100 {
            let read = store.read_chunk(container, local_id, 0, 50_000).unwrap();
            assert_eq!(read, data(local_id));
        }
    };
    check(&container);
    delete(&store, &container, 3, (61..=100).collect());
    assert!(names(&container).is_empty());
    store.delete_container(&container, ReplicaDeletion::Empty).unwrap();
}

#[test]
fn a_single_deleted_block_leaves_its_pack_within_a_week_despite_restarts() {
    let node = Node::new();
    let pack = {
        let store = start(&node);
        let container = filled(&store, ID);
        delete(&store, &container, 1, vec![1]);
        store.flush().unwrap();
        files(&container).remove(0)
    };
    for (days, expected) in [(6, "0.pack"), (8, "1.pack")] {
        let written = SystemTime::now() - Duration::from_secs(days * 86_400);
        fs::File::open(&pack).unwrap().set_modified(written).unwrap();
        let store = start(&node);
        let container = store.get(ID).unwrap();
        store.delete_blocks(&|_| true);
        assert_eq!(names(&container), [expected], "after {days} days");
        assert_whole(&store, &container, 2..=BLOCKS);
    }
    let store = start(&node);
    let container = store.get(ID).unwrap();
    delete(&store, &container, 2, vec![2]);
    assert_eq!(names(&container), ["1.pack"], "the next block waits for another week");
}

#[test]
fn a_deletion_that_names_a_block_again_and_again_costs_no_other() {
    let node = Node::new();
    let store = start(&node);
    let container = filled(&store, ID);
    delete(&store, &container, 1, vec![BLOCKS; 1000]);
    let wanted = content(7);
    assert_eq!(store.read_chunk(&container, 7, 0, wanted.len() as u64).unwrap(), wanted);
}

#[test]
fn a_replica_that_missed_a_deletion_learns_it_from_the_tree_of_a_peer() {
    let (node, away) = (Node::new(), Node::new());
    let (store, late_store) = (start(&node), start(&away));
    let (container, late) = (filled(&store, ID), filled(&late_store, ID));
    delete(&store, &container, 1, vec![3, 4]);
    delete(&store, &container, 2, vec![5]);
    delete(&late_store, &late, 2, vec![5]);
    let tree = store.tree(&container).unwrap();
    assert_eq!(tree.data_checksum, late_store.tree(&late).unwrap().data_checksum);
    assert_eq!(late_store.accept_deletions_of_peer(&late, &tree).unwrap(), 2);
    late_store.delete_blocks(&|_| true);
    assert_whole(&late_store, &late, (1..=BLOCKS).filter(|id| !(3..=5).contains(id)));
    assert_eq!(container_store::report::replica(&late).unwrap().delete_transaction_id, Some(2));
    assert_eq!(late_store.accept_deletions_of_peer(&late, &tree).unwrap(), 0);
}

#[test]
fn scans_and_deletions_at_once_lose_no_deletion_from_the_tree() {
    let node = Node::new();
    let store = start(&node);
    let container = filled(&store, ID);
    std::thread::scope(|scope| {
        scope.spawn(|| (0..BLOCKS).for_each(|_| drop(store.plant_tree(&container).unwrap())));
        (1..=BLOCKS).for_each(|block| delete(&store, &container, block, vec![block]));
    });
    let tree = store.tree(&container).unwrap().block_merkle_tree;
    assert_eq!(tree.iter().filter(|block| block.deleted()).count() as i64, BLOCKS);
}

#[test]
fn copies_are_in_the_form_of_java_and_each_side_keeps_its_own() {
    let (from, to, back) = (Node::new(), Node::new(), Node::new());
    let source = start(&from);
    let container = filled(&source, ID);
    delete(&source, &container, 1, vec![3]);
    let left = || (1..=BLOCKS).filter(|id| *id != 3);
    let archive = |store: &ContainerStore, container: &Container| {
        let mut archive = Vec::new();
        store.export(container, &mut archive).unwrap();
        archive
    };
    let packed = archive(&source, &container);
    let plain = to.start("dn-2");
    let copy = plain.import(ID, 1, packed.as_slice()).unwrap();
    assert_eq!((copy.layout(), names(&copy).len()), (ChunkLayout::FilePerBlock, 39));
    assert!(copy.dir().join("chunks/1.block").exists());
    let text = fs::read_to_string(copy.dir().join("metadata/513.container")).unwrap();
    assert!(text.contains("layOutVersion: 2"), "{text}");
    assert_whole(&plain, &copy, left());

    let third = start(&back);
    // Its rows still tell where the data were packed once.
    let again = third.import(ID, 1, archive(&plain, &copy).as_slice()).unwrap();
    assert_eq!((again.layout(), names(&again)), (ChunkLayout::Packed, vec!["0.pack".to_owned()]));
    assert_whole(&third, &again, left());
    delete(&third, &again, 9, left().collect());
    assert!(names(&again).is_empty());
}

#[test]
fn unpacked_containers_are_as_java_has_them() {
    let node = Node::new();
    {
        let store = start(&node);
        let container = filled(&store, ID);
        assert_eq!(store.unpack(&container).unwrap(), BLOCKS as u64);
    }
    let store = node.start("dn-1");
    let container = store.get(ID).unwrap();
    assert_eq!(container.layout(), ChunkLayout::FilePerBlock);
    assert_eq!(names(&container).len(), BLOCKS as usize);
    assert_whole(&store, &container, 1..=BLOCKS);
    assert_eq!(store.unpack(&container).unwrap(), 0);
}

#[test]
fn a_corrupt_block_in_a_pack_is_found_and_repaired() {
    let (one, two) = (Node::new(), Node::new());
    let (corrupt, sound) = (start(&one), start(&two));
    let (here, there) = (filled(&corrupt, ID), filled(&sound, ID));
    let pack: &Path = &here.dir().join("chunks/0.pack");
    let mut content_of_pack = fs::read(pack).unwrap();
    // Data of block 2 begin after block 1 and two headers.
    content_of_pack[16 + 300 + 16 + 5] ^= 1;
    fs::write(pack, content_of_pack).unwrap();
    let Scanned::Corrupt(text) = corrupt.scan_data(&here, &|_| true).unwrap() else { panic!() };
    assert!(text.contains("block 2"), "{text}");
    let block = sound.get_block(&there, &block_id(ID, 2)).unwrap();
    let data: Bytes = sound.read_chunk(&there, 2, 0, 600).unwrap();
    corrupt.repair_block(&here, &block, &[(block.chunks[0].clone(), data)]).unwrap();
    assert_whole(&corrupt, &here, 1..=BLOCKS);
    assert!(Arc::ptr_eq(&corrupt.get(ID).unwrap(), &here));
}

#[test]
fn small_files_of_a_closed_container_are_packed_unless_they_are_corrupt_or_unknown() {
    let node = Node::new();
    let store = node.start("dn-1");
    let (container, _) = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap();
    (1..=150).chain([300]).for_each(|block| put(&store, &container, block, &content(block)));
    store.pack_small_blocks(true);
    assert_eq!(store.sweep(&|| true), 0, "it is open");
    store.close_container(&container).unwrap();
    store.pack_small_blocks(false);
    assert_eq!(store.sweep(&|| true), 0, "packs are off");

    let chunks = container.dir().join("chunks");
    fs::write(chunks.join("7.block"), vec![1; content(7).len()]).unwrap();
    fs::write(chunks.join("999.block"), "no row").unwrap();
    store.pack_small_blocks(true);
    assert_eq!(store.sweep(&|| true), 149);
    assert_eq!(names(&container), ["0.pack", "300.block", "7.block", "999.block"]);

    // One is repaired, and a crash kept the file of another whose row was written.
    fs::write(chunks.join("7.block"), content(7)).unwrap();
    fs::write(chunks.join("8.block"), content(8)).unwrap();
    drop((container, store));
    let store = start(&node);
    let container = store.get(ID).unwrap();
    assert_eq!(store.sweep(&|| true), 2);
    assert_eq!(names(&container), ["0.pack", "300.block", "999.block"]);
    assert_whole(&store, &container, (1..=150).chain([300]));
}
