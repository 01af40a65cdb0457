//! Repairs of the files of a stopped daemon, and what they share (`RepairTool`).

pub mod certificates;
mod database;
pub mod fso_tree;
pub mod ldb;
pub mod restore;
pub mod skip_transaction;
pub mod snapshot;
pub mod transaction_info;
pub mod unpack;

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use ozone_cli::failure::Failure;
use ozone_cli::{Session, output};
use ozone_daemon::recovery::Repair;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::Mode;

impl Mode {
    /// Runs a tool, after the user has confirmed it. In a dry run every line is marked as such.
    fn run(
        self,
        session: &Session,
        tool: impl FnOnce(&mut Repair<'_>) -> anyhow::Result<()>,
    ) -> Result<(), Failure> {
        const MARK: &str = "[dry run] ";
        if !self.dry_run {
            let user = ozone_client::user::process_user();
            confirm(&format!(
                "ATTENTION: Running as user {user}. Make sure this is the same user used to run the Ozone \
                 process. Are you sure you want to continue (y/N)? "
            ))?;
            session.print(&format!("Run as user: {user}"))?;
        }
        let mut print = |line: &str| {
            let mark = if self.dry_run && !line.starts_with(MARK) { MARK } else { "" };
            // A repair goes on if the reader of its output has gone.
            drop(session.print(&format!("{mark}{line}")));
        };
        Ok(tool(&mut Repair::new(self.dry_run, &mut print))?)
    }

    /// Takes the lock file that `daemon` holds while it runs, ours or Java's. A dry run only reads, and takes none.
    fn lock(self, path: &Path, daemon: &str) -> anyhow::Result<Option<File>> {
        if self.dry_run {
            return Ok(None);
        }
        let file = match File::options().write(true).open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.with_context(|| format!("failed to open {}", path.display()))?,
        };
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(file)),
            Err(Errno::AGAIN | Errno::ACCESS) => bail!(
                "Error: {daemon} is currently running: {} is locked. Stop the service before running the repair tool.",
                path.display()
            ),
            Err(error) => Err(error).with_context(|| format!("failed to lock {}", path.display())),
        }
    }
}

fn confirm(question: &str) -> anyhow::Result<()> {
    output::to_stderr(format_args!("{question}"));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    ensure!(answer.trim().eq_ignore_ascii_case("y"), "Aborting command.");
    Ok(())
}

/// Runs a tool, and returns its output.
#[cfg(test)]
fn output_of(
    mode: Mode,
    tool: impl FnOnce(&mut Repair<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    let mut lines = Vec::new();
    tool(&mut Repair::new(mode.dry_run, &mut |line| lines.push(line.to_owned())))?;
    Ok(lines.join("\n"))
}
