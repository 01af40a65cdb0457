//! Merging the blocks that appends add, and rewriting erasure-coded files for a truncate or concat.

use std::collections::BTreeSet;

use hdds_types::ReplicationConfig;
use om_proto::extended::Extended;
use om_proto::inode::{Action, Change, Names};
use om_proto::object::{self, ETAG};

use super::append::append;
use super::keys::recover;
use super::open_keys::local_ids;
use super::*;
use crate::rows::{attributes, key, replication};
use crate::rules::conversion::{Goal, Run, Step, Task};

const TREE: BucketLayoutProto = BucketLayoutProto::FileSystemOptimized;

fn rs_3_2() -> ReplicationConfig {
    ReplicationConfig::parse("EC", "rs-3-2-1024k").unwrap()
}

fn change(path: &str, action: Action) -> OmRequest {
    Extended::ChangeInode(Change::new("vol", "buck", path, action)).into_request()
}

fn lengths(file: &KeyInfo) -> Vec<u64> {
    key::blocks(file).map(|block| block.length).collect()
}

impl Om {
    /// A bucket with the file `log`, which has 1,000 bytes and then this many appends of 100.
    fn with_log(appends: usize) -> Self {
        let mut om = Self::with_hsync(TREE);
        om.put("log", 1_000);
        om.add_lines(appends);
        om
    }

    fn add_lines(&mut self, count: usize) {
        for _ in 0..count {
            let close = self.begin_append("log", 100);
            self.ok(close);
        }
    }

    /// Copies the next run of a task, and returns the entry that puts the copy in its place.
    fn copy_run(&mut self, task: &Task) -> Option<OmRequest> {
        let run = task.next_run(&self.ns()).unwrap()?;
        let Run { key, target, boundary, .. } = run.clone();
        let first = boundary.unwrap_or(key.data_size);
        let mut blocks = Vec::new();
        for length in [first, key.data_size - first].into_iter().filter(|it| *it > 0) {
            let block = KeyLocation { length, ..self.block() };
            self.write_own(
                Step::allocate(&key, (0, self.now), target, block.clone()).into_request(),
            );
            blocks.push(block);
        }
        Some(run.step((0, self.now), blocks).into_request())
    }

    fn reach(&mut self, name: &str, goal: Goal) {
        while let Some(step) = self.copy_run(&Task::new("vol", "buck", name, goal)) {
            self.write_own(step);
        }
    }

    /// Applies a truncate or concat, with the rewrites that it needs first, as the leader and a client together do.
    fn change_content(&mut self, path: &str, action: Action) {
        let tasks = Task::before(&Change::new("vol", "buck", path, action.clone()), &self.ns());
        for task in tasks.unwrap() {
            assert_eq!(self.rejected(change(path, action.clone())).0, Status::AtomicWriteConflict);
            self.reach(&task.name, task.goal);
        }
        self.ok(change(path, action));
    }
}

#[test]
fn a_merge_changes_only_the_blocks_that_appends_have_added_before_the_last() {
    let mut om = Om::with_log(9);
    let (before, usage) = (om.file("log").unwrap(), om.bucket());
    om.reach("log", Goal::Merge);
    let after = om.file("log").unwrap();
    assert_eq!(lengths(&after), [1_000, 800, 100]);
    assert_eq!(om.deleted_blocks(), BTreeSet::from_iter(local_ids(&before)[1..9].to_vec()));
    assert_eq!(KeyInfo { key_location_list: before.key_location_list.clone(), ..after }, before);
    assert_eq!(om.bucket(), usage);
}

#[test]
fn a_writer_goes_on_with_the_blocks_that_it_knew_before_a_merge() {
    let mut om = Om::with_log(9);
    let close = om.begin_append("log", 7);
    om.reach("log", Goal::Merge);
    let merged = om.deleted_blocks();
    om.ok(close);
    assert_eq!(lengths(&om.file("log").unwrap()), [1_000, 800, 100, 7]);
    assert!(om.deleted_blocks() == merged && om.rows(&tables::OPEN_FILE).is_empty());
}

#[test]
fn a_merge_gives_way_to_a_lease_recovery_and_to_a_truncate() {
    let interruptions: [fn(&mut Om); 2] = [
        |om| drop((om.ok(append("log")), om.ok(recover("log", true)))),
        |om| om.change_content("log", Action::Truncate(1_750)),
    ];
    for interrupt in interruptions {
        let mut om = Om::with_log(9);
        let step = om.copy_run(&Task::new("vol", "buck", "log", Goal::Merge)).unwrap();
        interrupt(&mut om);
        let before = om.file("log");
        assert_eq!(om.append(step).status(), Status::AtomicWriteConflict);
        assert_eq!(om.file("log"), before);
    }
}

#[test]
fn a_file_has_another_growth_once_it_has_lost_bytes() {
    let mut om = Om::with_log(1);
    let first = om.file("log").unwrap();
    om.add_lines(1);
    assert!(attributes::have_same_growth(&first, &om.file("log").unwrap()));
    om.change_content("log", Action::Truncate(1_050));
    om.add_lines(1);
    assert!(!attributes::have_same_growth(&first, &om.file("log").unwrap()));
}

#[test]
fn a_file_that_consists_of_small_blocks_is_merged_from_its_start() {
    let mut om = Om::with_hsync(TREE);
    let names = Vec::from_iter((0..40).map(|number| format!("part{number}")));
    for name in names.iter().map(String::as_str).chain(["log"]) {
        om.put(name, 100);
    }
    om.change_content("log", Action::Concat(Names { names }));
    om.add_lines(1);
    om.reach("log", Goal::Merge);
    assert_eq!(lengths(&om.file("log").unwrap()), [4_100, 100]);
}

#[test]
fn an_erasure_coded_file_is_truncated_between_two_block_groups() {
    let mut om = Om::with_log(0);
    om.reach("log", Goal::Convert(rs_3_2()));
    let group = local_ids(&om.file("log").unwrap())[0];
    om.change_content("log", Action::Truncate(600));
    let file = om.file("log").unwrap();
    assert_eq!((lengths(&file), replication::of_stored(&file)), (vec![600], rs_3_2()));
    assert!(om.deleted_blocks().contains(&group));
}

#[test]
fn a_trim_frees_the_block_that_a_truncate_has_cut_unless_it_was_cut_again() {
    for second_cut in [None, Some(980)] {
        let mut om = Om::with_log(0);
        let (block, action) = (local_ids(&om.file("log").unwrap())[0], Action::Truncate(990));
        let trim = Task::behind(&Change::new("vol", "buck", "log", action.clone()), &om.ns());
        om.change_content("log", action);
        let step = om.copy_run(&trim.unwrap().unwrap()).unwrap();
        second_cut.inspect(|length| om.change_content("log", Action::Truncate(*length)));
        om.append(step);
        assert_eq!(lengths(&om.file("log").unwrap()), [second_cut.unwrap_or(990)]);
        assert_eq!(om.deleted_blocks().contains(&block), second_cut.is_none());
    }
}

#[test]
fn a_concat_gives_its_files_the_replication_of_most_bytes() {
    for (size, expected) in [(10, rs_3_2()), (5_000, ReplicationConfig::DEFAULT)] {
        let mut om = Om::with_log(0);
        om.reach("log", Goal::Convert(rs_3_2()));
        om.put("more", size);
        om.change_content("log", Action::Concat(Names { names: vec!["more".into()] }));
        let file = om.file("log").unwrap();
        assert_eq!((lengths(&file), replication::of_stored(&file)), (vec![1_000, size], expected));
    }
}

#[test]
fn only_new_bytes_take_its_etag_from_a_file() {
    let mut om = Om::with_log(0);
    let written = om.file("log").unwrap();
    let times = om_proto::inode::Times { modification: Some(5), access: None };
    om.ok(change("log", Action::SetTimes(times)));
    let etag = |om: &Om| key::metadata(&om.file("log").unwrap(), ETAG).map(str::to_owned);
    let derived = object::derive_etag(written.creation_time, written.modification_time, 1_000);
    assert_eq!(etag(&om), Some(derived.clone()));
    let open = om.ok(append("log")).create_file_response.unwrap();
    om.ok(commit("log", open.id(), 1_000, key::blocks(&written).cloned().collect()));
    assert_eq!(etag(&om), Some(derived));
    om.add_lines(1);
    assert_eq!(etag(&om), None);
}
