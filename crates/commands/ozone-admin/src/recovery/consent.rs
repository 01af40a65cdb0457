//! Names the recovery points that a command gives up, and gets the operator's consent.

use std::io::{self, IsTerminal, Write};

use clap::Args;
use ozone_cli::failure::Failure;

#[derive(Args, Debug)]
pub(crate) struct Consent {
    /// Do not ask for confirmation before states are given up
    #[arg(long)]
    force: bool,
}

impl Consent {
    /// Asks for consent at the terminal. Without a terminal, only `--force` gives consent.
    pub(super) fn require(&self) -> Result<(), Failure> {
        if self.force {
            return Ok(());
        }
        if !has_terminal() {
            return Err(Failure::new(
                "nothing was changed; to give these states up, repeat the command with --force",
            ));
        }
        write!(io::stderr(), "Continue? [y/N] ")?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        let agrees = matches!(&*answer.trim().to_ascii_lowercase(), "y" | "yes");
        if agrees { Ok(()) } else { Err(Failure::new("nothing was changed")) }
    }

    /// Prints the losses to stderr, and asks for consent only at a terminal, so that scripts written for earlier releases keep working.
    pub(crate) fn confirm(&self, losses: &[String]) -> Result<(), Failure> {
        losses.iter().try_for_each(|line| writeln!(io::stderr(), "{line}"))?;
        if losses.is_empty() || !has_terminal() { Ok(()) } else { self.require() }
    }
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal()
}
