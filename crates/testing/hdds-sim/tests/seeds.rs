//! The seeds that every test run covers. `hdds-sim --seed N` prints the trace of one.

use hdds_sim::TEST_SEEDS as SEEDS;

fn assert_clean(seeds: impl Iterator<Item = u64>) {
    let run = |seed| hdds_sim::run(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    let summaries: Vec<_> = seeds.map(run).collect();
    let reclaims = summaries.iter().filter(|summary| summary.needed_reclaim).count();
    assert!(reclaims <= 2, "{reclaims} runs needed fsck --reclaim");
    let acknowledged: u64 = summaries.iter().map(|summary| summary.acknowledged).sum();
    assert!(acknowledged > 10 * SEEDS, "only {acknowledged} blocks were acknowledged");
}

#[test]
fn even_seeds_lose_nothing_and_leave_nothing() {
    assert_clean((0..SEEDS).step_by(2));
}

#[test]
fn odd_seeds_lose_nothing_and_leave_nothing() {
    assert_clean((1..SEEDS).step_by(2));
}

#[test]
fn erasure_coded_seeds_lose_nothing_and_leave_nothing() {
    let run = |seed| {
        hdds_sim::run_erasure_coded(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"))
    };
    let acknowledged: u64 = (0..SEEDS / 2).map(|seed| run(seed).acknowledged).sum();
    assert!(acknowledged > 3 * SEEDS, "only {acknowledged} blocks were acknowledged");
}

fn assert_progress(first: u64) {
    for seed in (first..(SEEDS / 10).max(10)).step_by(2) {
        hdds_sim::run_outage(seed)
            .unwrap_or_else(|error| panic!("--outage --seed {seed}: {error}"));
    }
}

#[test]
fn three_datanodes_keep_writing_and_deleting_with_one_away() {
    assert_progress(0);
}

#[test]
fn a_lost_delete_command_delays_no_repair() {
    for seed in [1_632_066_384, 1_632_066_428, 77_000_018, 77_000_276] {
        assert_eq!(hdds_sim::run_outage(seed).err(), None, "--outage --seed {seed}");
    }
}

#[test]
fn a_silent_datanode_delays_neither_new_pipelines_nor_replication() {
    assert_progress(1);
}

#[test]
fn small_disks_take_writes_until_they_are_full_and_again_after_deletions() {
    for seed in 0..(SEEDS / 20).max(6) {
        hdds_sim::run_small_disks(seed)
            .unwrap_or_else(|error| panic!("--small-disks --seed {seed}: {error}"));
    }
}

#[test]
fn a_seed_decides_the_whole_run() {
    for seed in 0..SEEDS / 20 {
        assert_eq!(hdds_sim::run(seed), hdds_sim::run(seed), "seed {seed}");
    }
}

#[test]
fn a_seed_decides_the_real_writer_and_reconstruction_too() {
    for seed in 0..SEEDS / 20 {
        assert_eq!(
            hdds_sim::run_erasure_coded(seed),
            hdds_sim::run_erasure_coded(seed),
            "seed {seed}"
        );
    }
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_are_found() {
    use clap::ValueEnum;
    use hdds_sim::bugs::Bug;

    for &bug in Bug::value_variants() {
        let run = match bug {
            Bug::RejectedWriteReserves
            | Bug::IncompleteReplicasCount
            | Bug::CorruptReplicaMakesRoom
            | Bug::CorruptReplicasAreNoSources
            | Bug::OneBlockFailsReconstruction => hdds_sim::run_erasure_coded,
            _ => hdds_sim::run,
        };
        // A bug stays in its thread.
        let find = std::thread::spawn(move || {
            bug.plant();
            (0..10_000).find_map(|seed| Some((seed, run(seed).err()?)))
        });
        let (seed, violation) =
            find.join().unwrap().unwrap_or_else(|| panic!("{bug:?} is not found"));
        println!("{bug:?}: seed {seed}: {violation:.150}");
        assert_eq!(run(seed).err(), None, "seed {seed} fails without {bug:?}");
    }
}
