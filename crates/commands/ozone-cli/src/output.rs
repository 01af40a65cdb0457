//! Output to stdout and stderr. A closed pipe ends the command quietly instead of causing a panic.

use std::io::{self, Write};

use crate::failure::Failure;

/// Prints a line on stderr, ignoring write errors.
#[macro_export]
macro_rules! stderr_line {
    ($($text:tt)*) => {
        $crate::output::to_stderr(format_args!("{}\n", format_args!($($text)*)))
    };
}
pub use stderr_line;

/// Like [`stderr_line`], but without a trailing newline.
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
