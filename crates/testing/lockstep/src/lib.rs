//! Runs unchanged programs in virtual time, one thread of all processes at a time, so that a seed replays the run.
//!
//! ```text
//! program ─ system call ─► trap ─► calls ─┬─► world: scheduler, clocks, TCP, page caches (shared by all processes)
//!                                         └─► kernel: memory, files, pipes, processes
//! ```
//!
//! The library is preloaded, and asks Linux to turn each system call of the process into a signal. That also catches the calls within
//! glibc and those that bypass it. A call that would block records what it waits for, and passes the *turn* to the thread that is due
//! first. The clock jumps there. `tests/lockstep` starts a run, and injects faults through `control`.
//!
//! Invariants:
//! - Only the thread with the turn runs program code, reads the world or allocates.
//! - No call blocks in the kernel on another thread of the run, and an unknown call ends the run.
//! - Only `trap` has unsafe code.
//!
//! Start reading at `calls/mod.rs`.
#![cfg(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu"))]

mod calls;
mod control;
mod start;
mod supervisor;
#[expect(unsafe_code, reason = "it stands between a program and the kernel")]
mod trap;
mod turn;
mod world;
