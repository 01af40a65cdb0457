//! A progress bar on stderr for interactive transfers.

use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Minimum transfer size that gets a progress bar. Smaller transfers finish before the bar could be
/// read.
const SHOWN_BYTES_MIN: u64 = 8 << 20;
/// How often the bar is drawn, per second.
const DRAWS_PER_SECOND: u8 = 10;
/// Interval at which the bar is redrawn without progress, so that a stall is visible.
const TICK: Duration = Duration::from_millis(500);

/// A progress bar that is shown only for large transfers, and only if stderr is a terminal.
pub struct Progress {
    bar: Option<ProgressBar>,
}

impl Progress {
    /// Starts the progress bar for a transfer of `bytes` bytes, labelled with `verb`.
    pub fn new(bytes: u64, verb: &'static str) -> Self {
        if bytes < SHOWN_BYTES_MIN || !io::stderr().is_terminal() {
            return Self { bar: None };
        }
        let target = ProgressDrawTarget::stderr_with_hz(DRAWS_PER_SECOND);
        let bar = ProgressBar::with_draw_target(Some(bytes), target).with_message(verb);
        let template = "{msg} [{bar:30}] {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("=> "));
        }
        bar.enable_steady_tick(TICK);
        Self { bar: Some(bar) }
    }

    /// Advances the bar by `bytes` transferred bytes.
    pub fn add(&self, bytes: u64) {
        if let Some(bar) = &self.bar {
            bar.inc(bytes);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
