//! The log of one run, stamped with its virtual time.

use std::cell::Cell;
use std::fmt;

use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

thread_local! {
    static ELAPSED_MS: Cell<u64> = const { Cell::new(0) };
}

/// The run of this thread has lasted so long.
pub(crate) fn set_time(elapsed_ms: u64) {
    ELAPSED_MS.set(elapsed_ms);
}

struct VirtualTime;

impl FormatTime for VirtualTime {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        write!(writer, "{:.3}", ELAPSED_MS.get() as f64 / 1000.0)
    }
}

/// Prints what the simulation and the daemons log, from now on.
pub fn print_trace() {
    tracing_subscriber::fmt().with_timer(VirtualTime).with_target(false).with_ansi(false).init();
}
