//! `ozone completion SHELL`: a script that completes commands and options.

use clap::{Args, CommandFactory, ValueEnum};
use clap_complete::Shell;
use ozone_cli::failure::Failure;
use ozone_cli::output;

use crate::cli::Cli;

/// `ozone completion`.
#[derive(Args, Debug)]
pub struct CompletionArgs {
    /// The shell; e.g. `source <(ozone completion bash)`
    #[arg(value_enum, value_name = "SHELL")]
    pub shell: Target,
}

/// Shells with completion.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Target {
    /// bash
    Bash,
    /// zsh
    Zsh,
    /// fish
    Fish,
}

/// Prints the shell completion script.
///
/// # Errors
/// Stdout cannot be written.
pub fn run(args: &CompletionArgs) -> Result<(), Failure> {
    let shell = match args.shell {
        Target::Bash => Shell::Bash,
        Target::Zsh => Shell::Zsh,
        Target::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ozone", &mut script);
    output::line(String::from_utf8_lossy(&script).trim_end())
}
