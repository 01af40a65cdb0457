//! Random runs. `om-sim --seed N` repeats one.

use std::collections::BTreeSet;

const SEEDS: u64 = if cfg!(debug_assertions) { 80 } else { 600 };

#[test]
fn random_steps_break_no_rule_and_every_action_succeeds_sometimes() {
    let (mut tried, mut succeeded) = (BTreeSet::new(), BTreeSet::new());
    for seed in 0..SEEDS {
        let report = om_sim::run(seed, &[]);
        assert!(report.violation.is_none(), "seed {seed}: {}", om_sim::shrink(report));
        for (action, error) in report.outcomes {
            tried.insert(action.name());
            succeeded.extend(error.is_none().then(|| action.name()));
        }
    }
    // The oracle accepts rejections, so a product that rejects everything would break no rule.
    assert_eq!(succeeded, tried);
}

#[test]
fn the_steps_of_a_seed_replay_with_the_same_outcomes() {
    for seed in 0..5 {
        let report = om_sim::run(seed, &[]);
        assert_eq!(om_sim::run(seed, &[]), report, "seed {seed}");
        assert_eq!(om_sim::replay(report.setup, &report.steps), report, "seed {seed}");
    }
}

#[test]
fn guests_keep_their_writes_through_crashes_takeovers_and_the_other_features() {
    for seed in 0..SEEDS / 20 {
        om_sim::run_disks(seed)
            .unwrap_or_else(|violation| panic!("--disks --seed {seed}: {violation:#}"));
    }
}

#[test]
fn a_reader_during_the_recovery_of_a_journal_leaves_the_disk_in_use() {
    om_sim::run_disks(1_765_042_921).unwrap();
}

#[test]
fn erasure_coded_and_restored_files_are_concatenated_converted_and_truncated() {
    use om_sim::Action::*;
    use om_sim::Replication::{Ec, Three};
    let actions = [
        Put("a", 5, Ec),
        Put("b", 13, Three),
        Convert(Ec),
        CreateSnapshot,
        Concat("a", "b", None),
        Flush,
        CreateSnapshot,
        Convert(Three),
        RestoreSnapshot(0, "b", false),
        Convert(Three),
        Concat("b", "a", None),
        Truncate("b", 14),
        AppendInode(0, "b"),
        Hsync(0, 1),
        Close(0),
        RestoreSnapshot(1, "", true),
        DeleteSnapshot(0),
        Reclaim,
    ];
    let setup = om_sim::Setup { layout: om_sim::Layout::Fso, unit_bytes: 256 << 10 };
    let report = om_sim::replay(setup, &actions.map(om_sim::Step::Do));
    assert_eq!(report.violation, None);
    assert_eq!(report.outcomes[..actions.len()], actions.map(|it| (it, None)));
}
