use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hdds_types::ReplicationConfig;
use om_proto::conversion::{Count, Job, PROPERTY};
use seeded::{Random, seeds};

use super::open_keys::local_ids;
use super::snapshots::cluster::{Cluster, delete_snapshot};
use super::versions::{self, set_bucket};
use super::*;
use crate::FeatureLevel;
use crate::rows::{key, replication};
use crate::rules::conversion::{self, Candidate, Selection, Step, Work};
use crate::rules::deletion;

const MB: u64 = 1 << 20;
const LAYOUTS: [BucketLayoutProto; 3] = [
    BucketLayoutProto::ObjectStore,
    BucketLayoutProto::Legacy,
    BucketLayoutProto::FileSystemOptimized,
];

fn rs_3_2() -> ReplicationConfig {
    ReplicationConfig::parse("EC", "rs-3-2-1024k").unwrap()
}

fn job_request(target: ReplicationConfig, prefix: &str) -> OmRequest {
    set_bucket(&[(PROPERTY, &Job::new(target, prefix.to_owned(), 0).to_text())])
}

/// A key whose data were copied.
struct Copied {
    key: KeyInfo,
    slot: u32,
    blocks: Vec<KeyLocation>,
}

impl Om {
    fn start_job(&mut self, target: ReplicationConfig, prefix: &str) -> Selection {
        self.ok(job_request(target, prefix));
        match conversion::work(&self.ns()).unwrap().pop() {
            Some(Work::Job(selection, _)) => selection,
            other => panic!("{other:?}"),
        }
    }

    fn candidates(&self, job: &Selection) -> Vec<Candidate> {
        let (mut all, mut cursor) = conversion::page(&self.ns(), job, None).unwrap();
        while cursor.is_some() {
            let (page, next) = conversion::page(&self.ns(), job, cursor).unwrap();
            all.extend(page);
            cursor = next;
        }
        all
    }

    fn discard(&mut self, slot: u32) {
        if let Some(step) = Step::discard(&self.ns(), slot).unwrap() {
            self.write_own(step.into_request());
        }
    }

    /// One block for each old one, and one more that fails.
    fn copy(&mut self, job: &Selection, candidate: &Candidate, slot: u32) -> Copied {
        let key = candidate.find(&self.ns(), ("vol", "buck"), job.target).unwrap().unwrap();
        self.discard(slot);
        let mut allocate = |like: &KeyLocation| {
            let block =
                KeyLocation { length: like.length, part_number: like.part_number, ..self.block() };
            let step = Step::allocate(&key, (slot, self.now), job.target, block.clone());
            self.write_own(step.into_request());
            block
        };
        let blocks = key::blocks(&key).map(&mut allocate).collect();
        allocate(&KeyLocation::default());
        Copied { key, slot, blocks }
    }

    fn swap(&mut self, job: &Selection, copied: &Copied) -> Status {
        let step =
            Step::swap(&copied.key, (copied.slot, self.now), copied.blocks.clone(), job.started);
        self.append(step.into_request()).status()
    }

    fn all_rows(&self, tables: &[&Table<KeyInfo>]) -> Vec<KeyInfo> {
        let of = |table| self.rows(table).into_iter().filter_map(move |row| self.row(table, &row));
        tables.iter().copied().flat_map(of).collect()
    }

    fn versions(&self) -> Vec<KeyInfo> {
        self.all_rows(&[&tables::KEY, &tables::FILE, &tables::VERSION])
    }
}

fn without_data(key: &KeyInfo) -> KeyInfo {
    let mut key = key.clone();
    key.key_location_list.iter_mut().for_each(|list| list.key_locations.clear());
    replication::write_to(ReplicationConfig::DEFAULT, &mut key);
    key
}

#[test]
fn a_conversion_is_no_change_to_a_diff_or_a_restore() {
    for om in LAYOUTS.map(Om::with_bucket).into_iter().chain([versions::with_versions()]) {
        let mut cluster = super::snapshots::cluster::Cluster::of(om);
        for name in ["edited", "rewritten", "same"] {
            cluster.om.put(name, 3 * MB);
        }
        cluster.snapshot("one");
        let om = &mut cluster.om;
        om.put("rewritten", 3 * MB);
        om.grant(ozone_obj::ObjectType::Key, "/vol/buck/edited", super::authorizer::bob_may(1));
        let job = om.start_job(rs_3_2(), "");
        for candidate in om.candidates(&job) {
            let copied = om.copy(&job, &candidate, 0);
            assert_eq!(om.swap(&job, &copied), Status::Ok);
        }
        cluster.snapshot("two");
        for entries in [cluster.diff("one", "two"), cluster.diff("two", "one")] {
            assert_eq!(
                Vec::from_iter(entries.into_iter().map(|it| it.path)),
                ["edited", "rewritten"]
            );
        }
        assert_eq!(cluster.restore_path("one", "", true), Ok(2));
        let (old, converted, live) =
            (cluster.contents("one"), cluster.contents("two"), cluster.live());
        assert_eq!(live["same"], converted["same"]);
        assert_eq!(live["edited"].acls, old["edited"].acls);
        assert_eq!(local_ids(&live["edited"]), local_ids(&converted["edited"]));
        assert_eq!(local_ids(&live["rewritten"]), local_ids(&old["rewritten"]));
    }
}

#[test]
fn a_swap_changes_only_blocks_and_replication_and_counts_towards_its_job() {
    for layout in LAYOUTS {
        let mut om = Om::with_bucket(layout);
        let old = om.put("a/b/key", 3 * MB);
        let job = om.start_job(rs_3_2(), "");
        let (rows, bucket) = (om.versions(), om.bucket());
        om.now += 5;
        let copied = om.copy(&job, &om.candidates(&job)[0], 0);
        assert_eq!(om.swap(&job, &copied), Status::Ok);

        assert!(om.versions().iter().map(without_data).eq(rows.iter().map(without_data)));
        let new = om.info("a/b/key").get_key_info_response.unwrap().key_info.unwrap();
        assert_eq!((replication::of_stored(&new), local_ids(&new)), (rs_3_2(), vec![2]));
        assert_eq!(om.deleted_blocks(), BTreeSet::from([local_ids(&old)[0], 3]));
        let after = om.bucket();
        assert_eq!((after.used_bytes(), after.snapshot_used_bytes()), (5 * MB, 9 * MB));
        assert_eq!(after.used_namespace, bucket.used_namespace);
        assert_eq!(after.modification_time, bucket.modification_time);
        assert_eq!(conversion::job_of(&after).unwrap().converted, Count::new(1, 3 * MB));
        assert_eq!((om.candidates(&job), om.rows(&tables::OPEN_KEY)), (vec![], vec![]));

        let deleted = om.row(&tables::DELETED, &om.rows(&tables::DELETED)[0]).unwrap();
        let grace = Duration::from_millis(100);
        let waits = |now| conversion::is_in_grace_period(&deleted.key_info[0], now, grace);
        assert_eq!([waits(om.now + 99), waits(om.now + 100), waits(0)], [true, false, false]);
    }
}

/// Converts the first key with this prefix, and returns the log index of the swap.
fn convert(om: &mut Om, prefix: &str) -> u64 {
    let job = om.start_job(rs_3_2(), prefix);
    let copied = om.copy(&job, &om.candidates(&job)[0], 0);
    assert_eq!(om.swap(&job, &copied), Status::Ok);
    om.index
}

/// Asserts that the deleted table holds back block 1, and no other, as that of a key that was converted at this index.
fn assert_held_since(cluster: &mut Cluster, swap: u64) {
    let om = &cluster.om;
    let held = |holds: &dyn Fn(&KeyInfo) -> bool| {
        let rows = om.rows(&tables::DELETED).into_iter();
        let rows = rows.map(|row| om.row(&tables::DELETED, &row).unwrap().key_info);
        rows.filter(|keys| keys.iter().any(holds))
            .flatten()
            .flat_map(|key| local_ids(&key))
            .collect::<Vec<_>>()
    };
    let grace = Duration::from_millis(100);
    assert_eq!(held(&|key| conversion::is_needed_by_backup(key, swap - 1)), [1]);
    assert_eq!(held(&|key| conversion::is_in_grace_period(key, om.now + 99, grace)), [1]);
    assert!(held(&|key| conversion::is_needed_by_backup(key, swap)).is_empty());
    assert!(held(&|key| conversion::is_in_grace_period(key, om.now + 100, grace)).is_empty());
    cluster.settle();
    let rows =
        [tables::SNAPSHOT_BLOCK.slot, tables::SNAPSHOT_BUCKET.slot].map(|slot| cluster.count(slot));
    assert_eq!((rows, cluster.om.bucket().snapshot_used_bytes()), ([0, 0], 0));
}

#[test]
fn converted_blocks_stay_for_backups_and_readers_after_their_snapshot_is_purged() {
    for layout in LAYOUTS {
        let mut cluster = Cluster::new(layout);
        cluster.om.put("converted", MB);
        cluster.om.put("deleted", MB);
        cluster.snapshot("one");
        cluster.om.ok(delete_key("deleted", false));
        let swap = convert(&mut cluster.om, "");
        assert_eq!(crate::rules::snapshots::retained_keys(&cluster.om.ns(), 100).unwrap(), 2);
        cluster.om.ok(delete_snapshot("one"));
        while cluster.snapshot_step(100) {}
        assert_held_since(&mut cluster, swap);
    }
}

#[test]
fn converted_blocks_stay_for_backups_and_readers_after_a_key_that_shared_them_is_deleted() {
    for is_purged_first in [true, false] {
        let mut cluster = Cluster::new(BucketLayoutProto::ObjectStore);
        cluster.om.put("twin", MB);
        cluster.snapshot("one");
        cluster.om.ok(rename_key("twin", "converted"));
        cluster.restore("one", &["twin".to_owned()], false).unwrap();
        cluster.om.ok(delete_snapshot("one"));
        while is_purged_first && cluster.snapshot_step(100) {}
        let swap = convert(&mut cluster.om, "converted");
        while cluster.snapshot_step(100) {}
        cluster.om.ok(delete_key("twin", false));
        assert_held_since(&mut cluster, swap);
    }
}

#[test]
fn a_job_selects_the_large_keys_of_its_prefix_that_existed_at_its_start() {
    for layout in LAYOUTS {
        let mut om = Om::with_bucket(layout);
        let wanted = ["a/b", "a/bc/1", "a/bc/2", "a/bc/3", "a/bc/4", "a/bd/e/f", "a/bd/g/h"];
        for name in wanted.iter().chain(&["a/c", "a/d/b", "b/b", "top"]) {
            om.put(name, MB);
        }
        om.put("a/bc/small", 64 << 10);
        let job = om.start_job(rs_3_2(), "a/b");
        om.now += 1;
        om.put("a/bc/later", MB);
        let found: BTreeSet<_> = om.candidates(&job).into_iter().map(|key| key.name).collect();
        assert_eq!(found.iter().collect::<Vec<_>>(), wanted);
    }
}

#[test]
fn a_job_is_rejected_with_its_cause_and_no_client_can_log_a_step() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    for (kind, text) in [("EC", "xor-3-2-1024k"), ("EC", "rs-2-1-1024k"), ("STAND_ALONE", "ONE")] {
        let request = job_request(ReplicationConfig::parse(kind, text).unwrap(), "");
        assert_eq!(om.rejected(request).0, Status::InvalidRequest, "{text}");
    }
    assert_eq!(om.rejected(set_bucket(&[(PROPERTY, "{")])).0, Status::InvalidRequest);
    let job = om.start_job(rs_3_2(), "");
    assert!(om.start_job(rs_3_2(), "").started > job.started);
    let step = Step::report(&job, None, None, None).into_request();
    assert_eq!(om.rejected(step).0, Status::InvalidRequest);
    om.ok(set_bucket(&[(PROPERTY, "")]));
    assert_eq!(conversion::work(&om.ns()).unwrap(), []);
    om.rules.agreed.level = FeatureLevel::BASE;
    assert!(om.rejected(job_request(rs_3_2(), "")).1.contains("older version"));
}

#[test]
fn a_copy_of_another_size_or_with_foreign_blocks_is_rejected() {
    let mut om = Om::with_bucket(BucketLayoutProto::ObjectStore);
    om.put("a", MB);
    let other = om.put("b", MB);
    let job = om.start_job(rs_3_2(), "");
    let mut copied = om.copy(&job, &om.candidates(&job)[0], 0);
    copied.blocks[0].length -= 1;
    assert_eq!(om.swap(&job, &copied), Status::InternalError);
    copied.blocks = key::blocks(&other).cloned().collect();
    assert_eq!(om.swap(&job, &copied), Status::AtomicWriteConflict);
    assert_eq!(om.deleted_blocks(), BTreeSet::new());
}

/// Conversions in two slots, between writes, deletes, renames, cleanups and crashes. The size of a key identifies its data.
#[test]
fn no_interleaving_loses_a_write_or_leaks_a_block() {
    for seed in seeds(1..41) {
        let mut random = Random::new(seed);
        let mut om = match LAYOUTS.get(seed as usize % 4) {
            Some(layout) => Om::with_bucket(*layout),
            None => versions::with_versions(),
        };
        om.flush();
        om.log = Some(Vec::new());
        let mut job = om.start_job(rs_3_2(), "");
        let (mut sizes, mut under_way) = (BTreeMap::new(), BTreeMap::new());
        let mut swaps = 0;
        for step in 0..300 {
            let [name, other] = [(); 2].map(|()| format!("d/{}", random.below(4)));
            let slot = random.below(2) as u32;
            match random.below(16) {
                0..=2 => drop(sizes.insert(name.clone(), om.put(&name, MB + step).data_size)),
                3 if sizes.remove(&name).is_some() => drop(om.ok(delete_key(&name, false))),
                4 if om.write(rename_key(&name, &other)).status() == Status::Ok => {
                    sizes.remove(&name).and_then(|size| sizes.insert(other, size));
                }
                5..=8 => {
                    let found = om.candidates(&job);
                    if let Some(key) = found.get(random.below(found.len() as u64 + 1) as usize) {
                        under_way.insert(slot, (om.copy(&job, key, slot), job.clone()));
                    }
                }
                // An entry may also arrive twice, or after its slot was discarded.
                9..=11 => {
                    let copied = under_way.get(&slot);
                    swaps +=
                        copied.map_or(0, |(it, job)| u32::from(om.swap(job, it) == Status::Ok));
                }
                12 => om.discard(slot),
                13 => {
                    for plan in deletion::expired_open_keys(&om.ns(), om.now + 1, 1).unwrap() {
                        let body = Some(Box::new(plan));
                        om.write_own(OmRequest {
                            delete_open_keys_request: body,
                            ..kind(Type::DeleteOpenKeys)
                        });
                    }
                }
                14 => job = om.start_job([rs_3_2(), ReplicationConfig::DEFAULT][slot as usize], ""),
                _ if slot == 0 => om.flush(),
                _ => om.crash(),
            }
            for (name, size) in &sizes {
                let key = om.info(name).get_key_info_response.unwrap().key_info.unwrap();
                assert_eq!(key::blocks(&key).map(|block| block.length).sum::<u64>(), *size);
            }
            let (versions, open) = (om.versions(), om.all_rows(&[&tables::OPEN_KEY]));
            let mut blocks: Vec<_> = versions.iter().chain(&open).flat_map(local_ids).collect();
            blocks.extend(om.deleted_blocks());
            blocks.sort_unstable();
            assert!(blocks.into_iter().eq(1..=om.blocks), "each block has one place, step {step}");
            let used: u64 = versions.iter().map(key::replicated_blocks).sum();
            assert_eq!(om.bucket().used_bytes(), used, "step {step}");
        }
        assert!(swaps > 0);
    }
}
