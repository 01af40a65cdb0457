//! Lines on stdout and stderr. A reader that goes away ends the command quietly instead of with a panic.

use std::io::{self, Write};

use crate::failure::Failure;

/// Prints a line on stderr. Whether anybody reads it makes no difference.
#[macro_export]
macro_rules! tell {
    ($($text:tt)*) => {
        $crate::output::to_stderr(format_args!("{}\n", format_args!($($text)*)))
    };
}
pub use tell;

/// As [`tell`], without an end of the line.
#[macro_export]
macro_rules! tell_part {
    ($($text:tt)*) => { $crate::output::to_stderr(format_args!($($text)*)) };
}
pub use tell_part;

/// Writes to stderr, as [`tell`] does; unlike `eprint!` it does not panic when nobody reads it.
pub fn to_stderr(text: std::fmt::Arguments<'_>) {
    let _ = io::stderr().lock().write_fmt(text);
}

/// Prints one line.
///
/// # Errors
/// Nobody reads it.
pub fn line(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.write_all(b"\n")?;
    out.flush()?;
    Ok(())
}
