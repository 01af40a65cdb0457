//! Containers that go from one datanode to another.

mod common;

use std::io::Read;
use std::sync::Arc;

use common::{BLOCKS, ID, Node, block_id, content, filled};
use container_store::{
    Code, Container, ContainerStore, NewContainer, ReplicaDeletion, ReplicaState,
};
use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::ContainerId;

/// Directories of the container on both disks.
fn locations(node: &Node) -> usize {
    let disks = ["d1", "d2"].map(|disk| node.dir.path().join(disk));
    let dirs = disks.map(|disk| disk.join("hdds/CID-1/current/containerDir1/513"));
    dirs.iter().filter(|dir| dir.exists()).count()
}

/// Entries of a folder of the disk.
fn folder(node: &Node, name: &str) -> usize {
    let path = node.dir.path().join("d1/hdds/CID-1").join(name);
    std::fs::read_dir(path).map_or(0, Iterator::count)
}

fn packed(store: &ContainerStore, container: &Container) -> Vec<u8> {
    let mut archive = Vec::new();
    store.export(container, &mut archive).unwrap();
    archive
}

fn assert_whole(store: &ContainerStore) {
    let container = store.get(ID).unwrap();
    assert_eq!((container.state(), container.blocks()), (ReplicaState::Closed, BLOCKS));
    for local_id in 1..=BLOCKS {
        let wanted = content(local_id);
        let found = store.get_block(&container, &block_id(ID, local_id)).unwrap();
        assert_eq!(found.chunks[0].len, wanted.len() as u64);
        assert_eq!(store.read_chunk(&container, local_id, 0, wanted.len() as u64).unwrap(), wanted);
    }
}

#[test]
fn a_copy_has_all_blocks_and_the_origin_of_the_first_one_also_after_a_restart() {
    let (from, to) = (Node::new(), Node::new());
    let source = from.start("dn-1");
    let container = filled(&source, ID);
    let archive = packed(&source, &container);
    assert_eq!(folder(&from, "tmp/container-copy"), 0, "nothing is left of packing");
    {
        let target = to.start("dn-2");
        let copy = target.import(ID, container.bytes_used(), archive.as_slice()).unwrap();
        assert_eq!((copy.origin_node(), copy.bcsid()), ("dn-1", BLOCKS as u64));
        assert_eq!(copy.bytes_used(), container.bytes_used());
        let reports = to.reports.lock();
        assert_eq!((reports.len(), reports[0].key_count), (1, Some(BLOCKS)));
        drop(reports);
        assert_whole(&target);
        let again = target.import(ID, 1, archive.as_slice()).unwrap_err();
        assert_eq!(again.code, Code::ContainerExists);
        target.close().unwrap();
    }
    assert_whole(&to.start("dn-2"));
}

/// Calls a function before its first read.
struct Interrupted<'a, F>(Option<F>, &'a [u8]);

impl<F: FnOnce()> Read for Interrupted<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if let Some(interruption) = self.0.take() {
            interruption();
        }
        self.1.read(buffer)
    }
}

#[test]
fn an_import_leaves_a_container_alone_that_the_pipeline_creates_meanwhile() {
    let from = Node::new();
    let source = from.start("dn-1");
    let archive = packed(&source, &filled(&source, ID));
    for disks in [&["d1"][..], &["d1", "d2"]] {
        let to = Node::new();
        let target = to.start_on("dn-2", disks);
        let reserve = || drop(target.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap());
        let imported = target.import(ID, 1 << 20, Interrupted(Some(reserve), &archive));
        assert_eq!(imported.unwrap_err().code, Code::ContainerExists);
        assert_eq!(filled(&target, ID).origin_node(), "dn-2");
        assert_eq!(locations(&to), 1);
        assert_whole(&target);
    }
}

#[test]
fn a_creation_takes_the_place_of_an_import_whose_files_are_there_already() {
    let (from, to) = (Node::new(), Node::new());
    let source = from.start("dn-1");
    let archive = packed(&source, &filled(&source, ID));
    let target = to.start("dn-2");
    std::thread::scope(|scope| {
        let import = scope.spawn(|| target.import(ID, 1, archive.as_slice()).map(drop));
        while locations(&to) == 0 && !import.is_finished() {
            std::thread::yield_now();
        }
        let (_, is_new) = target.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap();
        if is_new {
            filled(&target, ID);
        }
        let imported = import.join().unwrap().map_err(|error| error.code);
        assert_eq!(imported, if is_new { Err(Code::ContainerExists) } else { Ok(()) });
    });
    assert_whole(&target);
    target.close().unwrap();
    drop(target);
    assert_whole(&to.start("dn-2"));
}

#[test]
fn a_container_moves_to_another_disk_and_nothing_is_left_on_the_old_one() {
    let node = Node::new();
    for restarts in [false, true] {
        let store = node.start_on("dn-1", &["d1", "d2"]);
        let container = store.get(ID).unwrap_or_else(|| filled(&store, ID));
        let reports = node.reports.lock().len();
        let old = container.volume().clone();
        let other = store.volumes().iter().find(|volume| !Arc::ptr_eq(volume, &old)).unwrap();
        let moved = store.relocate(&container, other, &|_| true).unwrap();
        assert!(Arc::ptr_eq(moved.volume(), other));
        assert_whole(&store);
        assert_eq!(node.reports.lock().len(), reports, "SCM has no need to know");
        // Who had it before still reads it.
        assert_eq!(store.read_chunk(&container, 3, 0, 900).unwrap(), content(3));
        assert!(store.relocate(&container, other, &|_| true).is_err(), "it is there already");
        if !restarts {
            store.remove_moved(&container, &moved).unwrap();
            assert_eq!((locations(&node), old.report().scm_used), (1, Some(0)));
        }
        store.close().unwrap();
    }
    assert_eq!(locations(&node), 2, "the datanode stopped before the old copy was removed");
    let store = node.start_on("dn-1", &["d1", "d2"]);
    assert_whole(&store);
    assert_eq!(locations(&node), 1);
    assert!(!store.is_missing(ID));
}

#[test]
fn the_source_of_a_move_is_removed_although_the_replica_was_deleted_meanwhile() {
    for replica_index in [0, 1] {
        let node = Node::new();
        let store = node.start_on("dn-1", &["d1", "d2"]);
        store.create(ID, &NewContainer::open("pipeline", replica_index)).unwrap();
        let old = store.get(ID).unwrap();
        store.close_container(&old).unwrap();
        let other = store.volumes().iter().find(|volume| !Arc::ptr_eq(volume, old.volume()));
        let moved = store.relocate(&old, other.unwrap(), &|_| true).unwrap();
        store.delete_container(&moved, ReplicaDeletion::Empty).unwrap();
        store.remove_moved(&old, &moved).unwrap();
        assert_eq!(locations(&node), 0);
    }
}

#[test]
fn a_move_that_is_stopped_or_overtaken_changes_nothing() {
    let node = Node::new();
    let store = node.start_on("dn-1", &["d1", "d2"]);
    let container = filled(&store, ID);
    let volumes = store.volumes();
    let other = volumes.iter().find(|volume| !Arc::ptr_eq(volume, container.volume())).unwrap();
    let error = store.relocate(&container, other, &|_| false).unwrap_err();
    assert!(error.message.contains("the move was stopped"), "{error}");
    let deletion = DeletedBlocksTransaction {
        tx_id: 9,
        container_id: ID.0.cast_signed(),
        local_id: vec![1, 2],
        ..DeletedBlocksTransaction::default()
    };
    let delete = |_| store.accept_deletion(&deletion).is_ok();
    let error = store.relocate(&container, other, &delete).unwrap_err();
    assert!(error.message.contains("was modified during the move"), "{error}");
    assert_eq!((locations(&node), folder(&node, "tmp/container-copy")), (1, 0));
    assert!(Arc::ptr_eq(&store.get(ID).unwrap(), &container));
    assert_eq!(store.delete_blocks(&|_| true).blocks, 2);
    store.relocate(&container, other, &|_| true).unwrap();
    assert_eq!(store.get(ID).unwrap().blocks(), BLOCKS - 2);
}

#[test]
fn what_does_not_arrive_whole_leaves_nothing() {
    let (from, to) = (Node::new(), Node::new());
    let source = from.start("dn-1");
    let archive = packed(&source, &filled(&source, ID));
    let target = to.start("dn-2");
    let rejected = |archive: &[u8], what: &str| {
        let error = target.import(ID, 1, archive).unwrap_err();
        assert!(target.get(ID).is_none() && folder(&to, "tmp/container-copy") == 0, "{what}");
        assert_eq!(folder(&to, "current/containerDir1"), 0, "{what}: {error}");
        error
    };
    for part in [0, 100, 512, 5_000, archive.len() / 2, archive.len() - 20_000] {
        rejected(&archive[..part], &format!("{part} bytes"));
    }
    // One bit of the data, which come last.
    let mut corrupt = archive.clone();
    let at = archive.len() - 6_000;
    corrupt[at] ^= 4;
    assert_eq!(rejected(&corrupt, "a flipped bit").code, Code::ChecksumMismatch);
    let other = packed(&source, &filled(&source, ContainerId(514)));
    assert!(rejected(&other, "another container").message.contains("container 514"));
    // After all that, the right one.
    target.import(ID, 1, archive.as_slice()).unwrap();
    assert_whole(&target);
}

#[test]
fn an_archive_cannot_write_elsewhere() {
    let node = Node::new();
    let store = node.start("dn-1");
    let hostile = |name: &str| {
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        // Past the checks of the library that writes it.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(1);
        header.set_cksum();
        archive.append(&header, &b"x"[..]).unwrap();
        archive.into_inner().unwrap()
    };
    for name in ["../evil", "/evil", "chunks/../../evil", "chunks/a/b", "db/..", "evil", "a/1.tree"]
    {
        let error = store.import(ID, 1, hostile(name).as_slice()).unwrap_err();
        assert!(error.message.contains("has an unexpected file"), "{name}: {error}");
    }
    let found = std::process::Command::new("find").arg(node.dir.path()).output().unwrap();
    assert!(!String::from_utf8_lossy(&found.stdout).contains("evil"));
}

#[test]
fn only_what_takes_no_writes_is_packed_and_blocks_stay_meanwhile() {
    let node = Node::new();
    let store = node.start("dn-1");
    let (open, _) = store.reserve(ContainerId(7), &NewContainer::open("pipeline", 0)).unwrap();
    store.ensure_on_disk(&open).unwrap();
    let error = store.export(&open, Vec::new()).unwrap_err();
    assert_eq!(error.code, Code::InvalidContainerState);

    let container = filled(&store, ID);
    let transaction = DeletedBlocksTransaction {
        tx_id: 9,
        container_id: ID.0.cast_signed(),
        local_id: vec![1, 2],
        ..DeletedBlocksTransaction::default()
    };
    store.accept_deletion(&transaction).unwrap();
    let (archive, pieces) = std::io::pipe().unwrap();
    std::thread::scope(|scope| {
        // It blocks on the pipe, which nobody reads yet.
        let packing = scope.spawn(|| store.export(&container, pieces));
        let mut archive = archive;
        let mut first = [0; 1];
        archive.read_exact(&mut first).unwrap();
        assert_eq!(store.delete_blocks(&|_| true).blocks, 0);
        std::io::copy(&mut archive, &mut std::io::sink()).unwrap();
        packing.join().unwrap().unwrap();
    });
    assert_eq!(store.delete_blocks(&|_| true).blocks, 2);
}

#[test]
fn an_empty_block_is_read_scanned_replicated_and_deleted() {
    for packs in [false, true] {
        let (from, to) = (Node::new(), Node::new());
        let (source, target) = (from.start("dn-1"), to.start("dn-2"));
        source.pack_small_blocks(packs);
        target.pack_small_blocks(packs);
        let original = source.reserve(ID, &NewContainer::open("pipeline", 0)).unwrap().0;
        common::put(&source, &original, 1, b"");
        common::put(&source, &original, 2, b"data");
        source.close_container(&original).unwrap();
        source.scan_data(&original, &|_| true).unwrap();
        assert_eq!(original.state(), ReplicaState::Closed);

        let replica = target.import(ID, 4, packed(&source, &original).as_slice()).unwrap();
        target.scan_data(&replica, &|_| true).unwrap();
        assert_eq!((replica.state(), replica.blocks()), (ReplicaState::Closed, 2));
        assert_eq!(replica.data_checksum(), original.data_checksum());
        assert!(target.read_chunk(&replica, 1, 0, 0).unwrap().is_empty());

        let (container_id, local_id) = (ID.0.cast_signed(), vec![1]);
        let deletion =
            DeletedBlocksTransaction { tx_id: 1, container_id, local_id, ..Default::default() };
        target.accept_deletion(&deletion).unwrap();
        assert_eq!(target.deletion_backlog().blocks, 1);
        target.delete_blocks(&|_| true);
        assert_eq!((replica.blocks(), target.deletion_backlog().blocks), (1, 0));
    }
}

#[test]
fn the_container_log_has_each_event_of_a_replica_once() {
    let node = Node::new();
    let store = node.start("dn-1");
    let (sender, events) = std::sync::mpsc::channel();
    store.log_events_to(Box::new(move |level, fields| {
        sender
            .send(format!("{level} {} {}", fields[2..4].join(" "), fields[6..].concat()))
            .unwrap();
    }));
    let container = filled(&store, ID);
    store.close_container(&container).unwrap();
    let archive = packed(&store, &container);
    store.mark_unhealthy(&container, "bad checksum").unwrap();
    let reason = container_store::ReplicaDeletion::Redundant { kept_bcsid: Some(40) };
    store.delete_container(&container, reason).unwrap();
    store.import(ID, 1, archive.as_slice()).unwrap();
    let expected = [
        "INFO BCSID=0 State=OPEN ",
        "INFO BCSID=40 State=CLOSED ",
        "INFO BCSID=40 State=CLOSED Container exported",
        "ERROR BCSID=40 State=UNHEALTHY bad checksum",
        "INFO BCSID=40 State=DELETED Container force deleted",
        "INFO BCSID=40 State=CLOSED Container imported",
    ];
    assert_eq!(events.try_iter().collect::<Vec<_>>(), expected);
}
