//! Containers that nobody reads are read from time to time.

mod common;

use std::fs;
use std::sync::Once;

use bytes::Bytes;
use common::{BLOCKS, ID, Node, block_id, content, filled, put};
use container_store::{
    BlockDiff, Container, Missing, NewContainer, ReplicaDeletion, ReplicaState, Scanned,
};
use hdds_proto::hdds::DeletedBlocksTransaction;

/// Turns one bit of a block file.
fn flip(container: &Container, local_id: i64) {
    let path = container.block_path(local_id);
    let mut bytes = fs::read(&path).unwrap();
    bytes[100] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_sound_container_gets_a_checksum_that_its_copies_share() {
    let (one, other) = (Node::new(), Node::new());
    let source = one.start("dn-1");
    let container = filled(&source, ID);
    assert_eq!(container.data_checksum(), None);
    assert_eq!(source.scan_data(&container, &|_| true).unwrap(), Scanned::Sound);
    let sum = container.data_checksum().unwrap();
    assert!(sum > 0 && container.last_scan() > 0);
    assert_eq!(one.reports.lock().last().unwrap().data_checksum, Some(sum));
    // What the rows say is what the data are.
    assert_eq!(source.plant_tree(&container).unwrap().data_checksum, Some(sum));

    let mut archive = Vec::new();
    source.export(&container, &mut archive).unwrap();
    let copy = other.start("dn-2").import(ID, 1, archive.as_slice()).unwrap();
    assert_eq!(copy.data_checksum(), Some(sum));
    drop((source, container));
    assert_eq!(one.start("dn-1").get(ID).unwrap().data_checksum(), Some(sum));
}

#[test]
fn one_flipped_bit_makes_a_replica_unhealthy_and_a_scan_can_be_stopped() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    flip(&container, 7);
    assert_eq!(store.scan_data(&container, &|_| false).unwrap(), Scanned::Stopped);
    assert_eq!(container.state(), ReplicaState::Closed);
    let Scanned::Corrupt(what) = store.scan_data(&container, &|_| true).unwrap() else {
        panic!("the damage was not seen");
    };
    assert!(what.contains("block 7") && what.contains("checksum"), "{what}");
    assert_eq!(container.state(), ReplicaState::Unhealthy);
}

#[test]
fn the_deletion_of_a_replica_stops_its_scan() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let deleted = Once::new();
    let delete = |_| {
        let reason = ReplicaDeletion::Redundant { kept_bcsid: None };
        deleted.call_once(|| store.delete_container(&container, reason).unwrap());
        true
    };
    assert_eq!(store.scan_data(&container, &delete).unwrap(), Scanned::Stopped);
}

#[test]
fn what_a_replica_lacks_is_taken_over_from_a_sound_one() {
    let (one, other) = (Node::new(), Node::new());
    let (sound, corrupt) = (one.start("dn-1"), other.start("dn-2"));
    let (from, to) = (filled(&sound, ID), filled(&corrupt, ID));
    flip(&to, 3);
    fs::remove_file(to.block_path(9)).unwrap();
    assert!(matches!(corrupt.scan_data(&to, &|_| true).unwrap(), Scanned::Corrupt(_)));
    let theirs = sound.tree(&from).unwrap();
    let lacks = BlockDiff::between(&corrupt.tree(&to).unwrap(), &theirs);
    let wanted: Vec<_> = lacks.iter().map(|lack| (lack.local_id, lack.missing.clone())).collect();
    let all = Missing::Chunks(vec![0]);
    assert_eq!(wanted, [(3, all.clone()), (9, all)]);
    for BlockDiff { local_id, .. } in lacks {
        let block = sound.get_block(&from, &block_id(ID, local_id)).unwrap();
        let info = block.chunks[0].clone();
        let wrong = [(info.clone(), Bytes::from(vec![0; info.len as usize]))];
        corrupt.repair_block(&to, &block, &wrong).unwrap_err();
        let right = [(info, Bytes::from(content(local_id)))];
        corrupt.repair_block(&to, &block, &right).unwrap();
    }
    assert_eq!(corrupt.scan_data(&to, &|_| true).unwrap(), Scanned::Sound);
    assert_eq!(to.data_checksum(), theirs.data_checksum);
    assert_eq!((to.blocks(), to.bytes_used()), (BLOCKS, from.bytes_used()));
}

#[test]
fn a_replica_without_the_file_of_a_block_does_not_vouch_for_a_peer_that_lacks_it() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let mut of_peer = store.tree(&container).unwrap();
    of_peer.block_merkle_tree.retain(|block| block.block_id() != 9);
    fs::remove_file(container.block_path(9)).unwrap();
    store.scan_data(&container, &|_| true).unwrap();
    assert!(BlockDiff::is_unrepairable(&of_peer, &store.tree(&container).unwrap()));
}

#[test]
fn removed_blocks_do_not_make_replicas_differ() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let before = store.tree(&container).unwrap().data_checksum;
    let transaction = DeletedBlocksTransaction {
        tx_id: 9,
        container_id: ID.0.cast_signed(),
        local_id: vec![1, 2],
        ..DeletedBlocksTransaction::default()
    };
    store.accept_deletion(&transaction).unwrap();
    assert_eq!(store.delete_blocks(&|_| true).blocks, 2);
    assert_eq!(store.scan_data(&container, &|_| true).unwrap(), Scanned::Sound);
    assert_eq!(container.data_checksum(), before);
}

#[test]
fn a_deletion_stays_pending_until_the_tree_records_it() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let transaction = DeletedBlocksTransaction {
        tx_id: 9,
        container_id: ID.0.cast_signed(),
        local_id: vec![1],
        ..DeletedBlocksTransaction::default()
    };
    store.accept_deletion(&transaction).unwrap();
    let obstacle = container.dir().join(format!("metadata/{ID}.tree.tmp"));
    fs::create_dir(&obstacle).unwrap();
    assert_eq!(store.delete_blocks(&|_| true).blocks, 0);

    fs::remove_dir(&obstacle).unwrap();
    assert_eq!(store.delete_blocks(&|_| true).blocks, 1);
    let blocks = store.tree(&container).unwrap().block_merkle_tree;
    let deleted: Vec<_> = blocks.iter().filter(|it| it.deleted()).map(|it| it.block_id()).collect();
    assert_eq!((deleted, blocks.len()), (vec![1], BLOCKS as usize));
}

#[test]
fn a_descriptor_that_was_corrupt_on_the_disk_is_rewritten() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = filled(&store, ID);
    let path = container.dir().join(format!("metadata/{ID}.container"));
    let whole = fs::read_to_string(&path).unwrap();
    for corruption in ["", "nonsense", &whole[..whole.len() / 2]] {
        fs::write(&path, corruption).unwrap();
        assert_eq!(store.scan_metadata(&container).unwrap(), Scanned::Sound);
        assert_eq!(fs::read_to_string(&path).unwrap(), whole);
    }
    fs::remove_dir_all(container.block_path(1).parent().unwrap()).unwrap();
    assert!(matches!(store.scan_metadata(&container).unwrap(), Scanned::Corrupt(_)));
    assert_eq!(container.state(), ReplicaState::Unhealthy);
}

#[test]
fn a_replica_passes_over_a_commit_only_once_it_is_unhealthy_on_the_disk() {
    let node = Node::new();
    let store = node.start("dn-1");
    let container = store.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap().0;
    put(&store, &container, 1, &content(1));
    let obstacle = container.dir().join(format!("metadata/{ID}.container.tmp"));
    fs::create_dir(&obstacle).unwrap();
    store.mark_unhealthy(&container, "a chunk is missing").unwrap_err();
    store.skip_commit(&container, 5).unwrap_err();
    assert_eq!(container.bcsid(), 1);

    fs::remove_dir(&obstacle).unwrap();
    store.skip_commit(&container, 5).unwrap();
    drop((store, container));
    assert_eq!(node.start("dn-1").get(ID).unwrap().state(), ReplicaState::Unhealthy);
}
