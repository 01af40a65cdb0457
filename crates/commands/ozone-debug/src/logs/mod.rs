//! Loads audit logs and container logs into SQLite databases, and queries them.
//!
//! The tables are those of Java Ozone's tools. Text from a log reaches SQL only as a bound parameter.

pub(crate) mod audit;
pub(crate) mod container;
mod records;
#[cfg(test)]
mod tests;

use std::io::{self, BufWriter, Write};
use std::path::Path;

use anyhow::Context;
use ozone_cli::Failure;
use rusqlite::{Connection, OpenFlags};

/// Runs a command with buffered standard output.
pub(crate) fn to_stdout(
    command: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>,
) -> Result<(), Failure> {
    let mut out = BufWriter::new(io::stdout().lock());
    command(&mut out).and_then(|()| Ok(out.flush()?)).map_err(|error| {
        match error.downcast_ref::<io::Error>() {
            Some(error) if error.kind() == io::ErrorKind::BrokenPipe => Failure::BrokenPipe,
            _ => {
                // SQLite's error code repeats its message.
                let causes = error.chain().filter(|cause| !cause.is::<rusqlite::ffi::Error>());
                let causes: Vec<_> = causes.map(ToString::to_string).collect();
                Failure::new(format!("Error: {}", causes.join(": ")))
            }
        }
    })
}

fn open_or_create(path: &Path) -> anyhow::Result<Connection> {
    open(path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE)
}

/// Opens a database for queries; `loader` is the subcommand that creates it.
fn open_for_queries(path: &Path, loader: &str) -> anyhow::Result<Connection> {
    anyhow::ensure!(
        path.exists(),
        "database {} not found; create it with `{loader}`",
        path.display()
    );
    // A read-only connection could not roll an interrupted load back. SQLite falls back to one for a read-only file.
    let database = open(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    database.execute_batch("PRAGMA query_only = ON")?;
    Ok(database)
}

fn open(path: &Path, flags: OpenFlags) -> anyhow::Result<Connection> {
    // SQLite gives `:memory:` and `file:…` a meaning of their own, but not an absolute path.
    let flags = flags | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let opened =
        Connection::open_with_flags(std::path::absolute(path)?, flags).and_then(|database| {
            // The first read detects a file that is no database.
            database.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
            Ok(database)
        });
    opened.with_context(|| format!("failed to open database {}", path.display()))
}
