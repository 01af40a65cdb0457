//! The block layer in one thread, on simulated disks, network and clock. One seed decides a run.
//!
//! ```text
//!  clients ─► scm-core (1 or 2 SCMs) ◄─ heartbeats, commands ─► datanodes (3 to 9)
//!     └─────────────── writes ──────────────────────────────────► ratis-core ─► ratis-log ──────┐
//!                                                                  └► state machine ─► container-store ─► simulated disks
//!  faults ─► power cuts, kills, failed syncs, full and lost disks, partitions, failovers, settings
//!  oracle ─► every acknowledged block, and the disks that have had it
//! ```
//! A run has three phases: clients write while faults occur; faults end and the cluster must recover; everything is deleted and no
//! data may remain. What is simulated instead of real: RocksDB (`database`), the threads and sockets of `multiraft` (`member`) and of
//! the datanode (`process`, `heartbeat`, `commands`), SCM's own Raft log (`scm`), and the writer of replicated blocks
//! (`client`). Erasure-coded blocks are written, read, reconstructed and repaired by the real code (`striped`, `tasks`).
//!
//! Start reading at [`run`], then `faults`, `oracle` and `ending`.

#[cfg(feature = "planted-bugs")]
pub mod bugs;
mod client;
mod commands;
mod database;
mod disk;
mod ending;
mod erasure_faults;
mod faults;
mod heartbeat;
mod lengths;
mod machine;
mod member;
mod oracle;
mod process;
mod progress;
mod random;
mod reclaim;
mod scm;
mod small_disks;
mod striped;
mod tasks;
mod trace;
mod world;

pub use trace::print_trace;

use world::{Event, World};

/// The seeds that `cargo test` runs. Decided here, since tests themselves are never optimised.
pub const TEST_SEEDS: u64 = if cfg!(debug_assertions) { 20 } else { 1_000 };

/// What a run has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Summary {
    /// Events that it processed.
    pub events: u64,
    /// Blocks that were acknowledged.
    pub acknowledged: u64,
    /// Only `fsck --reclaim` could free a deleted block.
    pub needed_reclaim: bool,
}

/// Runs one seed.
///
/// # Errors
/// The violation that the oracle found.
pub fn run(seed: u64) -> Result<Summary, String> {
    simulate(World::new(seed, false, scm::rules))
}

/// Runs one seed in which most blocks are erasure coded.
///
/// # Errors
/// The violation that the oracle found.
pub fn run_erasure_coded(seed: u64) -> Result<Summary, String> {
    simulate(World::new(seed, true, scm::rules))
}

/// Runs one seed in which a datanode falls silent, and writes and repairs must go on in time.
///
/// # Errors
/// The violation that the oracle found.
pub fn run_outage(seed: u64) -> Result<Summary, String> {
    invariant::enable();
    let mut world = World::new(seed, false, progress::rules);
    match seed % 2 {
        0 => world.lose_one_of_three(),
        _ => world.decommission_beside_silent_node(),
    }
    conclude(world)
}

/// Runs one seed in which clients fill small disks. Every third is erasure coded.
///
/// # Errors
/// The violation that the oracle found.
pub fn run_small_disks(seed: u64) -> Result<Summary, String> {
    invariant::enable();
    let mut world = World::new(seed, seed % 3 == 2, small_disks::rules);
    world.fill_small_disks();
    conclude(world)
}

fn simulate(mut world: World) -> Result<Summary, String> {
    invariant::enable();
    let more = if world.is_erasure_coded { 2 } else { 0 };
    for _ in 0..world.random.within(3..=6) + more {
        let settings = world.draw_settings();
        world.add_node(settings);
    }
    for writer in 0..1 + world.random.below(3) {
        world.writers.push(client::Writer::default());
        world.after(1_000, Event::Writer(writer));
    }
    world.after(6_000, Event::Fault);
    let duration = world.random.within(20_000..=120_000);
    world.run(duration);
    conclude(world)
}

fn conclude(mut world: World) -> Result<Summary, String> {
    for phase in
        [World::end_faults, World::verify_recovery, World::verify_reads, World::verify_deletion]
    {
        if world.oracle.violation.is_none() {
            phase(&mut world);
        }
    }
    let summary = Summary {
        events: world.steps,
        acknowledged: world.oracle.acknowledged,
        needed_reclaim: world.missed.was_reclaimed,
    };
    world.oracle.violation.take().map_or(Ok(summary), Err)
}
