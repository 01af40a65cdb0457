//! Data leave a volume only for a reason that holds.

mod common;

use std::fs;
use std::sync::Arc;

use bytes::Bytes;
use common::{BLOCKS, ID, Node, block_id, content, filled, put};
use container_store::tables::{BLOCK_DATA, number_key};
use container_store::{
    ChunkWrite, Code, Container, ContainerStore, NewContainer, ReplicaDeletion, ReplicaState,
};
use hdds_proto::datanode::ChunkInfo;
use hdds_proto::hdds::DeletedBlocksTransaction;
use ozone_db::{Batch, Durability};

fn open(store: &ContainerStore) -> Arc<Container> {
    store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap().0
}

fn kept(bcsid: u64) -> ReplicaDeletion {
    ReplicaDeletion::Redundant { kept_bcsid: Some(bcsid) }
}

fn assert_readable(store: &ContainerStore, container: &Container, blocks: i64) {
    for local_id in 1..=blocks {
        let wanted = content(local_id);
        store.get_block(container, &block_id(ID, local_id)).unwrap();
        assert_eq!(store.read_chunk(container, local_id, 0, wanted.len() as u64).unwrap(), wanted);
    }
}

#[test]
fn a_replica_that_is_ahead_of_those_that_stay_is_not_deleted() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let rejected = store.delete_container(&container, kept(container.bcsid() - 1)).unwrap_err();
    assert_eq!(rejected.code, Code::DeleteOnNonEmptyContainer);
    assert_readable(&store, &container, BLOCKS);
    store.delete_container(&container, kept(container.bcsid())).unwrap();
    assert!(!container.dir().exists());
}

#[test]
fn an_scm_that_knows_nothing_of_a_replayed_tail_cannot_delete_it() {
    let node = Node::new();
    {
        let store = node.start("dn-1");
        let container = open(&store);
        put(&store, &container, 1, &content(1));
        store.mark_in_doubt(&container).unwrap();
        put(&store, &container, 2, &content(2));
        store.end_replay(&container, Some(7)).unwrap();
    }
    let store = node.start("dn-1");
    let container = store.get(ID).unwrap();
    assert_eq!(container.state(), ReplicaState::QuasiClosed);
    let recorded = (container.committed_bcsid(), container.tail_bcsid(), container.last_log_term());
    assert_eq!(recorded, (1, Some(2), Some(7)));
    let from_java = ReplicaDeletion::Redundant { kept_bcsid: None };
    assert!(store.delete_container(&container, from_java).is_err());
    assert_readable(&store, &container, 2);
}

#[test]
fn a_replica_that_has_lost_its_metadata_directory_can_be_deleted() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    fs::remove_dir_all(container.dir().join("metadata")).unwrap();
    store.delete_container(&container, kept(container.bcsid())).unwrap();
    assert!(!container.dir().exists() && store.get(ID).is_none());
}

#[test]
fn pack_offsets_of_another_datanode_do_not_cost_the_block_files() {
    let (from, to) = (Node::new(), Node::new());
    let source = from.start("dn-1");
    source.pack_small_blocks(true);
    let (packed, store) = (open(&source), to.start("dn-2"));
    let plain = open(&store);
    let mut batch = Batch::default();
    for local_id in 1..=150 {
        put(&source, &packed, local_id, &content(local_id));
        put(&store, &plain, local_id, &content(local_id));
    }
    source.close_container(&packed).unwrap();
    store.close_container(&plain).unwrap();
    // The rows as data format 2 imported them.
    for key in (1..=150).map(|local_id| number_key(ID, local_id)) {
        let row = packed.volume().database().get(BLOCK_DATA, &key).unwrap().unwrap();
        batch.put(BLOCK_DATA, key, row);
    }
    plain.volume().database().write(batch, Durability::Synced).unwrap();
    store.pack_small_blocks(true);
    assert_eq!(store.sweep(&|| true), 150);
    assert!(!plain.block_path(1).exists());
    assert_readable(&store, &plain, 150);
}

#[test]
fn the_file_of_a_block_that_was_never_committed_is_freed_after_the_close() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = open(&store);
    put(&store, &container, 1, &content(1));
    let info = ChunkInfo { len: 5, ..ChunkInfo::default() };
    let write = ChunkWrite { local_id: 2, info, data: Bytes::from_static(b"hello") };
    store.write_chunk(&container, &write).unwrap();
    store.quasi_close(&container).unwrap();
    store.delete_blocks(&|_| true);
    assert!(container.block_path(2).exists(), "another replica may have its commit");
    store.close_container(&container).unwrap();
    store.delete_blocks(&|_| true);
    assert!(!container.block_path(2).exists());
    assert_eq!(container.bytes_used(), content(1).len() as u64);
    assert_readable(&store, &container, 1);
}

/// A store with one replica on each of two volumes, with so many blocks.
fn with_two_replicas(node: &Node, blocks: [i64; 2]) -> ContainerStore {
    for (disk, blocks) in ["d1", "d2"].into_iter().zip(blocks) {
        let store = node.start_on("dn-1", &[disk]);
        let container = open(&store);
        (1..=blocks).for_each(|local_id| put(&store, &container, local_id, &content(local_id)));
        if disk == "d1" {
            store.close_container(&container)
        } else {
            store.quasi_close(&container)
        }
        .unwrap();
        store.close().unwrap();
        drop((container, store));
        // The next start knows nothing of this volume.
        fs::remove_dir_all(node.dir.path().join("meta")).unwrap();
    }
    node.start_on("dn-1", &["d1", "d2"])
}

#[test]
fn an_empty_replica_does_not_hide_a_second_one_with_later_blocks() {
    for is_unhealthy in [false, true] {
        let node = Node::new();
        let store = with_two_replicas(&node, [0, 2]);
        let first = store.get(ID).unwrap();
        assert_eq!(first.blocks(), 0);
        if is_unhealthy {
            store.mark_unhealthy(&first, "a test").unwrap();
        }
        store.delete_blocks(&|_| true);
        assert!(store.delete_container(&first, kept(2)).is_err());
        assert_readable(&store, &store.get(ID).unwrap(), 2);
    }
}

#[test]
fn a_second_replica_is_removed_once_the_first_has_deleted_all_its_blocks() {
    let node = Node::new();
    let store = with_two_replicas(&node, [3, 2]);
    let replicas =
        || store.volumes().iter().filter(|volume| volume.container_dir(ID).exists()).count();
    for (tx_id, local_id, left) in [(1, vec![1, 2], 2), (2, vec![3], 1)] {
        let container_id = ID.0.cast_signed();
        let deletion =
            DeletedBlocksTransaction { tx_id, container_id, local_id, ..Default::default() };
        store.accept_deletion(&deletion).unwrap();
        store.delete_blocks(&|_| true);
        store.delete_blocks(&|_| true);
        assert_eq!(replicas(), left);
    }
    assert_eq!(store.get(ID).unwrap().bcsid(), 3);
}

#[test]
fn a_replica_that_became_unhealthy_before_its_first_commit_has_not_lost_its_rows() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = open(&store);
    store.mark_unhealthy(&container, "a test").unwrap();
    fs::create_dir_all(container.block_path(1).parent().unwrap()).unwrap();
    fs::write(container.block_path(1), "not committed").unwrap();
    drop((container, store));
    let store = node.start("dn-1");
    let container = store.get(ID).unwrap();
    assert_eq!((container.state(), container.doubt()), (ReplicaState::Unhealthy, None));
}

#[test]
fn a_second_replica_on_another_volume_is_served_once_the_first_is_deleted() {
    let node = Node::new();
    let store = with_two_replicas(&node, [3, 2]);
    let first = store.get(ID).unwrap();
    assert_eq!(first.bcsid(), 3);
    store.delete_container(&first, kept(3)).unwrap();
    let second = store.get(ID).unwrap();
    assert_readable(&store, &second, 2);
    store.delete_container(&second, kept(3)).unwrap();
    assert!(store.get(ID).is_none());
}

#[test]
fn a_replica_with_an_earlier_index_is_served_once_the_later_one_is_deleted() {
    let node = Node::new();
    for (disk, index) in [("d1", 5), ("d2", 3)] {
        let _ = fs::remove_dir_all(node.dir.path().join("meta"));
        let store = node.start_on("dn-1", &[disk]);
        let container = store.create(ID, &NewContainer::open("pipeline", index)).unwrap();
        store.close_container(&container).unwrap();
        store.close().unwrap();
    }
    let store = node.start_on("dn-1", &["d1", "d2"]);
    for index in [3, 5] {
        let served = store.get(ID).unwrap();
        assert_eq!(served.replica_index(), index);
        store.delete_container(&served, ReplicaDeletion::Empty).unwrap();
    }
    assert!(store.get(ID).is_none());
}

#[test]
fn an_interrupted_repair_does_not_raise_the_bcsid() {
    let (one, two) = (Node::new(), Node::new());
    let (behind, peer) = (one.start("dn-1"), two.start("dn-2"));
    let (here, there) = (open(&behind), filled(&peer, ID));
    put(&behind, &here, 1, &content(1));
    behind.quasi_close(&here).unwrap();
    let repair = |local_id| {
        let block = peer.get_block(&there, &block_id(ID, local_id)).unwrap();
        let chunks = [(block.chunks[0].clone(), content(local_id).into())];
        behind.repair_block(&here, &block, &chunks).unwrap();
    };
    repair(BLOCKS);
    assert_eq!(here.bcsid(), 1);
    (2..BLOCKS).for_each(repair);
    behind.finish_repair(&here, there.bcsid()).unwrap();
    assert_eq!((here.bcsid(), here.bytes_used()), (there.bcsid(), there.bytes_used()));
    assert_readable(&behind, &here, BLOCKS);
}

#[test]
fn blocks_whose_files_a_replay_finds_in_place_count_as_used() {
    let node = Node::new();
    {
        let store = node.start("dn-1");
        put(&store, &open(&store), 1, &content(1));
        store.close().unwrap();
    }
    let store = node.start("dn-1");
    let container = store.get(ID).unwrap();
    for local_id in 2..=3 {
        fs::write(container.block_path(local_id), content(local_id)).unwrap();
        put(&store, &container, local_id, &content(local_id));
    }
    store.close_container(&container).unwrap();
    assert_eq!(container.bytes_used(), 300 + 600 + 900);
}

#[test]
fn of_two_replicas_with_one_index_the_complete_one_is_served() {
    for complete in ["d1", "d2"] {
        let node = Node::new();
        for disk in ["d1", "d2"] {
            let _ = fs::remove_dir_all(node.dir.path().join("meta"));
            let store = node.start_on("dn-1", &[disk]);
            let container = store.create(ID, &NewContainer::open("pipeline", 3)).unwrap();
            if disk == complete {
                put(&store, &container, 1, &content(1));
                store.close_container(&container).unwrap();
            } else {
                store.mark_unhealthy(&container, "undecodable").unwrap();
            }
            store.close().unwrap();
        }
        assert_eq!(node.start_on("dn-1", &["d1", "d2"]).get(ID).unwrap().blocks(), 1);
    }
}

#[test]
fn a_reconstruction_that_was_interrupted_in_its_first_block_is_removed() {
    let node = Node::new();
    let store = node.start("dn-1");
    let new = NewContainer { state: ReplicaState::Recovering, ..NewContainer::open("", 3) };
    let path = store.create(ID, &new).unwrap().block_path(1);
    fs::write(&path, "one cell").unwrap();
    drop(store);
    assert!(node.start("dn-1").get(ID).is_none());
    assert!(!path.exists());
}
