//! Runs many seeds, or one with its trace.

use std::panic::catch_unwind;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use clap::Parser;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates the block layer under faults.
#[derive(Parser)]
struct Options {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of seeds. A single one prints its trace.
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// Seeds that run at a time.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Stop after so many violations.
    #[arg(long, default_value_t = 1)]
    violations: u64,
    /// Write erasure-coded blocks too.
    #[arg(long)]
    erasure_coded: bool,
    /// Instead of random faults: one long outage, with time limits for writes and repairs.
    #[arg(long, conflicts_with = "erasure_coded")]
    outage: bool,
    /// Instead of random faults: small disks that fill up, with time limits for getting the space back.
    #[arg(long, conflicts_with_all = ["erasure_coded", "outage"])]
    small_disks: bool,
    /// Plant a bug.
    #[cfg(feature = "planted-bugs")]
    #[arg(long)]
    bug: Option<hdds_sim::bugs::Bug>,
}

fn main() -> ExitCode {
    let (options, began) = (Options::parse(), Instant::now());
    if options.runs == 1 {
        hdds_sim::print_trace();
    }
    let [started, runs, blocks, reclaims, violations] = [0; 5].map(AtomicU64::new);
    let run = if options.erasure_coded { hdds_sim::run_erasure_coded } else { hdds_sim::run };
    let run = if options.outage { hdds_sim::run_outage } else { run };
    let run = if options.small_disks { hdds_sim::run_small_disks } else { run };
    let work = || {
        #[cfg(feature = "planted-bugs")]
        options.bug.into_iter().for_each(hdds_sim::bugs::Bug::plant);
        while violations.load(Ordering::Relaxed) < options.violations
            && let number = started.fetch_add(1, Ordering::Relaxed)
            && number < options.runs
        {
            let seed = options.seed + number;
            match catch_unwind(|| run(seed)).unwrap_or_else(|_| Err("a panic".to_owned())) {
                Ok(summary) => {
                    blocks.fetch_add(summary.acknowledged, Ordering::Relaxed);
                    reclaims.fetch_add(summary.needed_reclaim.into(), Ordering::Relaxed);
                }
                Err(violation) => {
                    println!("seed {seed}: {violation}");
                    violations.fetch_add(1, Ordering::Relaxed);
                }
            }
            runs.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| (0..options.threads).for_each(|_| drop(scope.spawn(work))));
    let [runs, blocks, reclaims, violations] =
        [runs, blocks, reclaims, violations].map(AtomicU64::into_inner);
    let seconds = began.elapsed().as_secs();
    println!(
        "{runs} seeds, {blocks} acknowledged blocks, {reclaims} needed fsck --reclaim, {violations} violations, {seconds} s"
    );
    if violations == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
