//! Virtual time, and the clocks by which a machine reads it.

/// A duration, or a reading of a clock.
pub type Nanos = u64;

pub const MICROSECOND: Nanos = 1000;
pub const MILLISECOND: Nanos = 1000 * MICROSECOND;
pub const SECOND: Nanos = 1000 * MILLISECOND;

/// Every run begins at 2027-01-15T08:00:00Z.
pub const START_OF_RUN: Nanos = 1_800_000_000 * SECOND;
/// The uptime at which a machine starts its first program.
const BOOT_DURATION: Nanos = 20 * SECOND;

#[derive(Clone, Copy)]
pub enum Clock {
    TimeOfDay,
    /// Stands still while the machine is suspended.
    Monotonic,
    SinceBoot,
}

impl Clock {
    pub const ALL: [Self; 3] = [Self::TimeOfDay, Self::Monotonic, Self::SinceBoot];

    /// Maps a clock id of Linux to a clock. Returns `None` for the clocks of CPU time.
    pub fn from_id(id: libc::clockid_t) -> Option<Self> {
        match id {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI => {
                Some(Self::TimeOfDay)
            }
            libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE | libc::CLOCK_MONOTONIC_RAW => {
                Some(Self::Monotonic)
            }
            libc::CLOCK_BOOTTIME => Some(Self::SinceBoot),
            _ => None,
        }
    }
}

/// How far each clock of a machine is ahead of the run's time.
#[derive(Clone, Copy)]
pub struct Clocks([i64; 3]);

impl Default for Clocks {
    fn default() -> Self {
        Self([START_OF_RUN, BOOT_DURATION, BOOT_DURATION].map(Nanos::cast_signed))
    }
}

impl Clocks {
    pub fn read(&self, clock: Clock, now: Nanos) -> Nanos {
        now.saturating_add_signed(self.0[clock as usize])
    }

    pub fn shift(&mut self, clock: Clock, nanos: i64) {
        self.0[clock as usize] += nanos;
    }

    /// Resets the clocks that count from the boot. The time of day keeps its error, as a hardware clock does.
    pub fn reboot(&mut self, now: Nanos) {
        for clock in [Clock::Monotonic, Clock::SinceBoot] {
            self.0[clock as usize] = BOOT_DURATION.cast_signed() - now.cast_signed();
        }
    }
}
