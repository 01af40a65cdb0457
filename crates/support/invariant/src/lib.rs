//! Assertions that tests and simulations always check, also in optimized builds.
//!
//! `debug_assert!` would not do, because tests and simulations run the release build. In production, [`invariant!`] costs one branch
//! and evaluates nothing. Where a check is cheap and stopping is safer than continuing, use `assert!` instead.
//!
//! Neither may depend on input from a client, a peer or a disk: invalid input is an error, not a panic.
//!
//! A server may catch a panic, and a test may restart a daemon that died of one. So a violation is also appended to the file that
//! [`FILE_VARIABLE`] names, and the test runner (`tools/checked`) fails unless that file stays empty.

use std::fs::OpenOptions;
use std::io::Write;
use std::panic::{self, Location};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// The environment variable that enables the checks of a process if it is `1`.
pub const VARIABLE: &str = "OZONIDE_CHECK_INVARIANTS";
/// The environment variable that names an existing file, to which violations are appended.
pub const FILE_VARIABLE: &str = "OZONIDE_VIOLATIONS_FILE";

static IS_SIMULATION: AtomicBool = AtomicBool::new(false);
static IS_ENABLED: LazyLock<AtomicBool> =
    LazyLock::new(|| AtomicBool::new(std::env::var_os(VARIABLE).is_some_and(|value| value == "1")));

/// Enables the checks for the rest of this process, and stops recording violations in the file. This is for simulations, which report the
/// panics themselves, and whose planted bugs violate invariants on purpose. Other tests need no call.
pub fn enable() {
    IS_SIMULATION.store(true, Ordering::Relaxed);
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// Whether [`enable`] or [`VARIABLE`] has enabled the checks.
#[inline]
pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Records integer overflows as violations too, in a build that checks for them. Does nothing without [`FILE_VARIABLE`].
pub fn record_overflows() {
    if std::env::var_os(FILE_VARIABLE).is_none() {
        return;
    }
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if let (Some(message), Some(at)) = (panic.payload_as_str(), panic.location())
            && message.ends_with("with overflow")
        {
            record(at, message);
        }
        print(panic);
    }));
}

fn record(at: &Location<'_>, message: &str) {
    let Some(path) = std::env::var_os(FILE_VARIABLE) else { return };
    let line = format!("invariant violated at {at}: {message}\n");
    let file = OpenOptions::new().append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        eprintln!("failed to record a violation in {}: {error}", path.display());
    }
}

/// The failure of an [`invariant!`]. A crate's unit tests violate its invariants on purpose, which is not recorded.
#[doc(hidden)]
#[cold]
#[track_caller]
pub fn violated(is_unit_test: bool, message: std::fmt::Arguments<'_>) -> ! {
    if !is_unit_test && !IS_SIMULATION.load(Ordering::Relaxed) {
        record(Location::caller(), &message.to_string());
    }
    panic!("{message}")
}

/// Whether the calling crate checks its invariants: in its unit tests, in a dev build, or if [`is_enabled`].
#[macro_export]
macro_rules! is_checked {
    () => {
        cfg!(any(test, debug_assertions)) || $crate::is_enabled()
    };
}

/// `assert!` with a message, evaluated only if [`is_checked!`].
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        if $crate::is_checked!() {
            let holds: bool = $condition;
            if !holds {
                $crate::violated(cfg!(test), format_args!($($message)+));
            }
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

    #[test]
    fn cargo_enables_the_checks_of_all_crates_in_a_test() {
        assert!(super::is_enabled(), "run the tests with Cargo, or with tools/checked");
    }

    #[test]
    #[ignore = "runs in a child process"]
    fn catch_panics() {
        super::record_overflows();
        std::panic::catch_unwind(|| super::violated(false, format_args!("lost a block")))
            .unwrap_err();
        std::panic::catch_unwind(|| std::hint::black_box(0_u8).strict_sub(1)).unwrap_err();
    }

    #[test]
    fn a_caught_violation_or_overflow_fails_the_test_program() {
        let mut command = std::process::Command::new("../../../tools/checked");
        command.arg(std::env::current_exe().unwrap()).args(["--ignored", "catch_panics"]);
        let output = command.output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
        assert!(errors.contains("lost a block") && errors.contains("with overflow"), "{errors}");
        assert_eq!(output.status.code(), Some(1));
    }
}
