//! Lines on stdout and stderr. A reader that goes away ends the command quietly instead of with a panic.

use std::io::{self, Write};

use crate::failure::Failure;

/// Prints a line on stderr. Whether anybody reads it makes no difference.
#[macro_export]
macro_rules! stderr_line {
    ($($text:tt)*) => {
        $crate::output::to_stderr(format_args!("{}\n", format_args!($($text)*)))
    };
}
pub use stderr_line;

/// As [`stderr_line`], without an end of the line.
#[macro_export]
macro_rules! stderr_text {
    ($($text:tt)*) => { $crate::output::to_stderr(format_args!($($text)*)) };
}
pub use stderr_text;

/// Writes to stderr for [`stderr_line`]. Unlike `eprint!`, it does not panic if stderr is closed.
pub fn to_stderr(text: std::fmt::Arguments<'_>) {
    let _ = io::stderr().lock().write_fmt(text);
}

/// Prints one line on stdout.
///
/// # Errors
/// Stdout cannot be written.
pub fn line(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.write_all(b"\n")?;
    out.flush()?;
    Ok(())
}
