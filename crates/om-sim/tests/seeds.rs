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
