//! Checks of a cluster in memory, in virtual time. It changes at chosen moments of a check.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use hdds_types::ReplicationConfig;
use om_proto::fsck::{
    BlockReference, Inconsistency, InconsistencyKind, Referrer, ReferrerKind, Scope, ServiceInfo,
};

use crate::cluster::*;
use crate::verdict::{Fault, Status};
use crate::{FsckError, Options, Outcome, Report};

const EXPIRY_SECONDS: u32 = 1000;
const OLD: Option<u32> = Some(EXPIRY_SECONDS + 1);
const CELL: u64 = 1 << 20;

#[derive(Default)]
struct State {
    referrers: Vec<Referrer>,
    /// With their owners.
    containers: BTreeMap<i64, (&'static str, ReplicationConfig, Vec<Replica>)>,
    /// Replicas of container 1 that SCM does not know of.
    unreported: Vec<Replica>,
    pending: Vec<BlockKey>,
    problems: Vec<String>,
    inconsistencies: Vec<Inconsistency>,
    is_in_safe_mode: bool,
    is_java_scm: bool,
    is_other_cluster: bool,
    interruptions: u32,
}

/// A change before the request with this number among scans, pending deletions and holdings.
type Change = (u32, fn(&mut State));

#[derive(Default)]
struct Fake {
    state: RefCell<State>,
    changes: Vec<Change>,
    requests: Cell<u32>,
    deleted: RefCell<Vec<BlockKey>>,
}

impl Fake {
    fn step(&self) {
        let request = self.requests.replace(self.requests.get() + 1);
        for (_, change) in self.changes.iter().filter(|(at, _)| *at == request) {
            change(&mut self.state.borrow_mut());
        }
    }

    async fn try_check(&self, reclaim: bool) -> Result<Report, FsckError> {
        crate::check::run(self, &Options { reclaim, ..Options::default() }, &|_| {}).await
    }

    async fn check(&self, reclaim: bool) -> Report {
        self.try_check(reclaim).await.unwrap()
    }
}

impl Cluster for Fake {
    async fn scan(&self, _: &Scope, visit: &mut dyn FnMut(Referrer)) -> Result<View, FsckError> {
        self.step();
        let mut state = self.state.borrow_mut();
        state.referrers.iter().cloned().for_each(visit);
        if let Some(left) = state.interruptions.checked_sub(1) {
            state.interruptions = left;
            return Err(FsckError::Interrupted);
        }
        let open_key_expiry_ms = u64::from(EXPIRY_SECONDS) * 1000;
        let service = ServiceInfo {
            id: "om".into(),
            cluster_id: "one".into(),
            open_key_expiry_ms,
            ..ServiceInfo::default()
        };
        Ok(View {
            service: Some(service),
            problems: state.problems.clone(),
            inconsistencies: state.inconsistencies.clone(),
        })
    }

    async fn cluster_id(&self) -> Result<String, FsckError> {
        Ok(if self.state.borrow().is_other_cluster { "two" } else { "one" }.into())
    }

    async fn is_in_safe_mode(&self) -> Result<bool, FsckError> {
        Ok(self.state.borrow().is_in_safe_mode)
    }

    async fn containers(&self, visit: &mut dyn FnMut(i64, &str)) -> Result<(), FsckError> {
        self.state.borrow().containers.iter().for_each(|(id, (owner, ..))| visit(*id, owner));
        Ok(())
    }

    async fn pending_deletions(&self, visit: &mut dyn FnMut(BlockKey)) -> Result<bool, FsckError> {
        self.step();
        let state = self.state.borrow();
        state.pending.iter().copied().for_each(visit);
        Ok(!state.is_java_scm)
    }

    async fn probe(&self) -> Result<Vec<(Datanode, String)>, FsckError> {
        Ok(Vec::new())
    }

    async fn holdings(&self, container: i64, everywhere: bool) -> Result<Holdings, FsckError> {
        self.step();
        let state = self.state.borrow();
        let Some((_, replication, mut replicas)) = state.containers.get(&container).cloned() else {
            return Ok(Holdings::default());
        };
        replicas.extend(state.unreported.iter().filter(|_| everywhere).cloned());
        Ok(Holdings { replication: Some(replication), replicas })
    }

    async fn delete(&self, blocks: &[(BlockKey, u64)], _: u64) -> Result<(), String> {
        self.deleted.borrow_mut().extend(blocks.iter().map(|(key, _)| *key));
        Ok(())
    }
}

impl State {
    fn replicas(&mut self) -> &mut Vec<Replica> {
        &mut self.containers.get_mut(&1).unwrap().2
    }

    fn inventory(&mut self, replica: usize) -> &mut Inventory {
        self.replicas()[replica].inventory.as_mut().unwrap()
    }

    fn each_inventory(&mut self, change: impl Fn(&mut Inventory)) {
        (0..self.replicas().len()).for_each(|replica| change(self.inventory(replica)));
    }

    /// Puts a block on all replicas of container 1.
    fn write(&mut self, local_id: i64, age_seconds: Option<u32>) {
        let held =
            StoredBlock { local_id, length: 100, bcsid: 5, age_seconds, ..StoredBlock::default() };
        self.each_inventory(|inventory| inventory.blocks.push(held));
    }

    fn refer(&mut self, kind: ReferrerKind, local_id: i64) {
        let blocks = vec![BlockReference { container: 1, local_id, length: 100, bcsid: 5 }];
        let path = format!("/vol/buck/{local_id}");
        self.referrers.push(Referrer { kind: kind.into(), path, blocks, ..Referrer::default() });
    }
}

fn replica(node: u32, index: u32) -> Replica {
    let datanode = Datanode { uuid: node.to_string(), address: format!("dn{node}:9859") };
    Replica { datanode, index, is_decommissioned: false, inventory: Ok(Inventory::default()) }
}

/// Container 1 with three replicas and the block 1 of a key, after `prepare`.
fn cluster(prepare: impl FnOnce(&mut State)) -> Fake {
    let mut state = State::default();
    let replicas = (0..3).map(|node| replica(node, 0)).collect();
    state.containers.insert(1, ("om", ReplicationConfig::DEFAULT, replicas));
    state.write(1, OLD);
    state.refer(ReferrerKind::Key, 1);
    prepare(&mut state);
    Fake { state: state.into(), ..Fake::default() }
}

fn statuses(report: &Report) -> Vec<Status> {
    report.keys.iter().map(|key| key.status).collect()
}

#[tokio::test(start_paused = true)]
async fn each_fault_of_one_replica_makes_a_key_under_replicated_and_of_all_missing() {
    let faults: [(Fault, fn(&mut Inventory)); 5] = [
        (Fault::BlockAbsent, |inventory| inventory.blocks.clear()),
        (Fault::BlockShort, |inventory| inventory.blocks[0].length = 99),
        (Fault::BlockStale, |inventory| inventory.blocks[0].bcsid = 4),
        (Fault::PendingDeletion, |inventory| inventory.blocks[0].is_pending_deletion = true),
        (Fault::DataFileShort, |inventory| {
            (inventory.blocks[0].length, inventory.blocks[0].is_file_short) = (0, true);
        }),
    ];
    assert_eq!(cluster(|_| {}).check(false).await.outcome(), Outcome::Healthy);
    for (fault, corruption) in faults {
        let report = cluster(|state| corruption(state.inventory(1))).check(false).await;
        assert_eq!(report.outcome(), Outcome::Degraded);
        let verdict = &report.keys[0].blocks[0].verdict;
        assert_eq!((verdict.status, verdict.healthy_replicas), (Status::UnderReplicated, 2));
        assert_eq!((verdict.faults[0].fault, &*verdict.faults[0].datanode.uuid), (fault, "1"));
        let report = cluster(|state| state.each_inventory(corruption)).check(false).await;
        assert_eq!((report.outcome(), &*report.keys[0].path), (Outcome::Missing, "/vol/buck/1"));
    }
    let report = cluster(|state| state.containers.clear()).check(false).await;
    assert_eq!(report.outcome(), Outcome::Missing);
}

#[tokio::test(start_paused = true)]
async fn data_that_may_exist_is_unverified_and_not_missing() {
    let doubts: [fn(&mut State); 3] = [
        |state| state.each_inventory(|inventory| inventory.is_unhealthy = true),
        |state| {
            state.each_inventory(|inventory| inventory.blocks.clear());
            state.replicas()[0].inventory = Err(Unlisted::Unreachable("refused".into()));
        },
        |state| {
            state.replicas().clear();
            state.is_in_safe_mode = true;
        },
    ];
    for doubt in doubts {
        let report = cluster(doubt).check(false).await;
        assert_eq!(statuses(&report), [Status::Unverified]);
        assert_eq!(report.outcome(), Outcome::Incomplete);
    }
}

#[tokio::test(start_paused = true)]
async fn a_decommissioned_datanode_may_be_down_unless_a_key_needs_it() {
    fn shut_down(state: &mut State) {
        let (datanode, inventory) =
            (state.replicas()[0].datanode.clone(), Err(Unlisted::Unreachable("refused".into())));
        state.replicas().push(Replica { datanode, index: 0, is_decommissioned: true, inventory });
    }
    assert_eq!(cluster(shut_down).check(false).await.outcome(), Outcome::Healthy);
    let needed = cluster(|state| {
        state.each_inventory(|inventory| inventory.blocks.clear());
        shut_down(state);
    });
    assert_eq!(needed.check(false).await.outcome(), Outcome::Incomplete);
}

#[tokio::test(start_paused = true)]
async fn replicas_that_scm_does_not_know_are_found_before_data_counts_as_missing() {
    let fake = cluster(|state| state.unreported = std::mem::take(state.replicas()));
    assert_eq!(fake.check(false).await.outcome(), Outcome::Healthy);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_written_or_deleted_at_any_moment_of_a_check_is_no_finding() {
    let life: [fn(&mut State); 9] = [
        |state| state.refer(ReferrerKind::Retained, 2),
        |state| state.write(2, OLD),
        |state| state.referrers[1].set_kind(ReferrerKind::Key),
        |state| state.referrers[1].set_kind(ReferrerKind::Deleted),
        |state| state.pending.push((1, 2)),
        |state| state.referrers.truncate(1),
        |state| state.each_inventory(|inventory| inventory.blocks[1].is_pending_deletion = true),
        |state| state.pending.clear(),
        |state| state.each_inventory(|inventory| inventory.blocks.truncate(1)),
    ];
    // Every way to spread the steps, in order, over the requests of a check.
    let mut moments = [0; 9];
    loop {
        let changes = moments.into_iter().zip(life).collect();
        let fake = Fake { changes, ..cluster(|_| {}) };
        assert_eq!(fake.check(true).await.outcome(), Outcome::Healthy, "{moments:?}");
        assert!(fake.deleted.borrow().is_empty(), "{moments:?}");
        let Some(step) = moments.iter().rposition(|moment| *moment < 7) else { break };
        let later = moments[step] + 1;
        moments[step..].fill(later);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_catches_up_is_no_finding() {
    let catch_up: Change =
        (4, |state| state.inventory(0).blocks = state.inventory(1).blocks.clone());
    let fake =
        Fake { changes: vec![catch_up], ..cluster(|state| state.inventory(0).blocks.clear()) };
    assert_eq!(fake.check(false).await.outcome(), Outcome::Healthy);
}

#[tokio::test(start_paused = true)]
async fn an_under_replicated_key_that_is_deleted_during_the_last_recheck_is_not_missing() {
    let delete: Change = (6, |state| state.each_inventory(|inventory| inventory.blocks.clear()));
    let fake = Fake { changes: vec![delete], ..cluster(|state| state.inventory(0).blocks.clear()) };
    assert_eq!(statuses(&fake.check(false).await), [Status::UnderReplicated]);
    assert_eq!(fake.requests.get(), 7);
}

#[tokio::test(start_paused = true)]
async fn only_old_unreferenced_blocks_are_reclaimed_and_only_when_asked() {
    let fake = cluster(|state| {
        for (id, age) in [(2, OLD), (3, Some(EXPIRY_SECONDS)), (4, None), (5, OLD), (6, OLD)] {
            state.write(id, age);
        }
        state.refer(ReferrerKind::Retained, 5);
        state.pending.push((1, 6));
        let mut foreign = state.containers[&1].clone();
        foreign.0 = "other";
        state.containers.insert(2, foreign);
    });
    let summary = fake.check(false).await.summary;
    assert_eq!((summary.unreferenced_blocks, summary.pending_deletion_blocks), (3, 1));
    assert_eq!((summary.foreign_containers, fake.deleted.borrow().len()), (1, 0));
    assert_eq!(fake.check(true).await.summary.reclaimed_blocks, 1);
    assert_eq!(*fake.deleted.borrow(), [(1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_in_any_pass_reclaims_nothing() {
    let gaps: [fn(&mut State); 6] = [
        |state| state.problems.push("a corrupt row".into()),
        |state| state.replicas()[0].inventory = Err(Unlisted::Unreachable("refused".into())),
        |state| state.replicas()[0].inventory = Err(Unlisted::Failed("IO_EXCEPTION".into())),
        |state| state.inventory(0).is_plain = true,
        |state| state.is_in_safe_mode = true,
        |state| state.is_java_scm = true,
    ];
    for (case, gap) in gaps.into_iter().enumerate() {
        for at in [0, 3, 6] {
            let fake = Fake { changes: vec![(at, gap)], ..cluster(|state| state.write(2, OLD)) };
            assert_eq!(fake.check(true).await.outcome(), Outcome::Incomplete, "{case} {at}");
            assert!(fake.deleted.borrow().is_empty(), "{case} {at}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_om_of_another_cluster_is_rejected() {
    let checked = cluster(|state| state.is_other_cluster = true).try_check(true).await;
    assert!(matches!(checked, Err(FsckError::OtherCluster { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_scan_that_a_failover_interrupts_starts_again() {
    let report = cluster(|state| state.interruptions = 2).check(false).await;
    assert_eq!((report.outcome(), report.summary.keys), (Outcome::Healthy, 1));
    let checked = cluster(|state| state.interruptions = 100).try_check(false).await;
    assert!(matches!(checked, Err(FsckError::Interrupted)));
}

#[tokio::test(start_paused = true)]
async fn an_erasure_coded_block_group_needs_as_many_different_indexes_as_it_has_data_blocks() {
    let (under, missing) = (Some(Status::UnderReplicated), Some(Status::Missing));
    let full = 2 * CELL;
    for (length, held, expected) in [
        (5, vec![(1, 5), (4, 5), (5, 5)], None),
        (5, vec![(2, 0), (3, 0), (5, 5)], under),
        (5, vec![(2, 0), (3, 0)], missing),
        (4 * CELL + 7, vec![(1, full), (2, CELL + 7), (3, CELL), (4, full), (5, full)], None),
        (4 * CELL + 7, vec![(1, full), (2, CELL + 6), (3, CELL), (4, full)], under),
        (4 * CELL + 7, vec![(1, full), (1, full), (3, CELL), (4, CELL)], missing),
    ] {
        let fake = cluster(|state| {
            let replicas = held.iter().zip(0..).map(|(&(index, length), node)| {
                let blocks =
                    vec![StoredBlock { local_id: 1, length, bcsid: 5, ..StoredBlock::default() }];
                let inventory = Ok(Inventory { blocks, ..Inventory::default() });
                Replica { inventory, ..replica(node, index) }
            });
            let replication = ReplicationConfig::parse("EC", "rs-3-2-1024k").unwrap();
            state.containers.insert(1, ("om", replication, replicas.collect()));
            state.referrers[0].blocks[0].length = length;
        });
        let report = fake.check(true).await;
        assert_eq!(statuses(&report).pop(), expected, "{length} {held:?}");
        assert!(fake.deleted.borrow().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_cannot_forge_a_line_of_the_report() {
    let fake = cluster(|state| {
        state.referrers[0].path = "/vol/buck/a\nStatus: HEALTHY".into();
        state.replicas().clear();
    });
    let text = fake.check(false).await.to_string();
    assert!(text.starts_with("MISSING /vol/buck/a\\nStatus: HEALTHY\n"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn an_inconsistency_sets_the_status_and_names_its_repair() {
    for (kind, outcome, repair) in [
        (InconsistencyKind::ShortKey, Outcome::Missing, "write it again"),
        (InconsistencyKind::LostTree, Outcome::Missing, "fso-tree --db DIR -v vol -b buck"),
        (InconsistencyKind::DuplicateName, Outcome::Degraded, "key rename"),
        (InconsistencyKind::WrongQuotaUsage, Outcome::Degraded, "quota start --buckets /vol/buck"),
    ] {
        let fake = cluster(|state| {
            state.inconsistencies.push(Inconsistency::new(kind, "/vol/buck", "a\nb".into()));
            state.write(2, OLD);
            state.refer(ReferrerKind::Retained, 2);
        });
        let report = fake.check(true).await;
        let text = report.to_string();
        assert_eq!((report.outcome(), fake.deleted.borrow().len()), (outcome, 0));
        assert!(text.contains("/vol/buck: a\\nb\n") && text.contains(repair), "{text}");
    }
}
