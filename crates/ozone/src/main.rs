//! The `ozone` program; everything is in the library, so that tests reach it.

use std::process::ExitCode;

/// A third of the time of a small request is memory taken and given back, by threads that come and go:
/// see `docs/adr/2026-11-21-few-threads-per-write.md`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    invariant::record_overflows();
    ozone::run(std::env::args_os())
}
