//! What tests need to run daemons reliably: ports without a race, and processes that explain a failure.

mod daemon;
mod ports;

use std::time::Duration;

pub use daemon::{Daemon, print_log_tail};
pub use ports::reserve_port;

/// No condition that a test waits for takes this long, on the slowest machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);
