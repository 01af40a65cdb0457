//! Assertions that tests and simulations always check, also in optimized builds.
//!
//! `debug_assert!` would not do, because tests and simulations run the release build. In production, [`invariant!`] costs one branch
//! and evaluates nothing. Where a check is cheap and stopping is safer than continuing, use `assert!` instead.
//!
//! Neither may depend on input from a client, a peer or a disk: invalid input is an error, not a panic.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The environment variable that enables the checks of a process if it is `1`.
pub const VARIABLE: &str = "OZONIDE_CHECK_INVARIANTS";

static IS_ENABLED: LazyLock<AtomicBool> =
    LazyLock::new(|| AtomicBool::new(std::env::var_os(VARIABLE).is_some_and(|value| value == "1")));

/// Enables the checks for the rest of this process.
pub fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Whether [`enable`] or [`VARIABLE`] has enabled the checks.
#[inline]
pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Whether the calling crate checks its invariants: in its unit tests, in a dev build, or if [`is_enabled`].
#[macro_export]
macro_rules! is_checked {
    () => {
        cfg!(any(test, debug_assertions)) || $crate::is_enabled()
    };
}

/// `assert!`, evaluated only if [`is_checked!`].
#[macro_export]
macro_rules! invariant {
    ($($arguments:tt)+) => {
        if $crate::is_checked!() {
            assert!($($arguments)+);
        }
    };
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "the commit index 2 exceeds the log")]
    fn a_broken_invariant_fails_a_test_in_every_profile() {
        let (commit, last) = std::hint::black_box((2, 1));
        invariant!(commit <= last, "the commit index {commit} exceeds the log");
    }
}
