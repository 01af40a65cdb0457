//! The `ozone` command: every daemon, shell and tool.
//!
//! ```text
//!  argv ─► cli (clap tree) ─┬─► sh::…        volumes, buckets, keys
//!                           ├─► s3::…        secrets of S3 users
//!                           ├─► interactive  lines of commands, each run as if it came from argv
//!                           ├─► freon::…     load generators (a crate of its own)
//!                           ├─► fs::…        files and directories
//!                           ├─► admin, repair: what operators need
//!                           ├─► getconf, version, completion
//!                           ├─► daemon::…    scm, om, datanode; daemonlog: their log levels
//!                           └─► local::…     a whole cluster in this process
//! ```
//!
//! What goes to which stream, and with which exit code, follows the Java commands (picocli: 2 for a
//! wrong command line, 255 for a failed command); see [`failure`]. Start reading at [`cli`].

use std::ffi::OsString;
use std::process::ExitCode;

#[cfg(feature = "daemons")]
mod background;
#[cfg(feature = "daemons")]
pub mod check_migration;
pub mod cli;
pub mod completion;
#[cfg(feature = "daemons")]
pub mod daemon;
pub mod daemonlog;
pub mod disk;
#[cfg(feature = "daemons")]
mod embedded;
#[cfg(feature = "daemons")]
mod entrypoint;
#[cfg(feature = "daemons")]
mod first_guards;
pub mod genconf;
pub mod getconf;
#[cfg(feature = "daemons")]
pub mod import;
pub mod interactive;
pub mod keys;
#[cfg(feature = "daemons")]
pub mod local;
mod memory;
#[cfg(feature = "daemons")]
mod own_name;
pub mod s3;
pub mod sh;
pub mod tenant;
#[cfg(feature = "daemons")]
mod timeouts;
pub mod version;

use cli::{Cli, Command};
use freon::FreonError;
use interactive::Tool;
use ozone_cli::failure::{self, EXIT_INTERRUPTED, Failure};
use ozone_cli::{GlobalArgs, signals};

/// Runs one command line; the first argument is the name of the program.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    memory::keep_while_busy();
    #[cfg(feature = "daemons")]
    version::release().declare();
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    match cli::parse(arguments.iter().cloned()) {
        #[cfg(feature = "daemons")]
        Ok(ref cli @ Cli { daemon: Some(ref mode), .. }) => background::run(mode, cli, &arguments),
        Ok(cli) => execute(cli),
        Err(code) => code,
    }
}

fn execute(cli: Cli) -> ExitCode {
    let global = cli.global;
    let leave = |outcome: Result<(), Failure>| match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage { line, hint }) if hint.is_empty() => {
            Failure::Usage { line, hint: cli::usage(&cli.arguments) }.report(global.verbose)
        }
        Err(failure) => failure.report(global.verbose),
    };
    match cli.command {
        Command::Sh(args) => match args.command {
            Some(command) => leave(sh::run(&global, command)),
            None => interactive::run(&global, Tool::Sh, &args.many.execute),
        },
        Command::S3(args) => match args.command {
            Some(command) => leave(s3::run(&global, &command)),
            None => interactive::run(&global, Tool::S3, &args.many.execute),
        },
        Command::Tenant(args) => leave(tenant::run(&global, args)),
        #[cfg(feature = "daemons")]
        Command::Import(args) => leave(import::run(&global, args)),
        Command::Interactive => interactive::run(&global, Tool::All, &[]),
        Command::Freon(args) => leave(load(&global, args)),
        Command::Fs(args) => ozone_fs::run(&global, args),
        Command::Disk(args) => leave(disk::run(&global, args)),
        #[cfg(feature = "daemons")]
        Command::CheckMigration(args) => leave(check_migration::run(&global, args)),
        Command::Getconf(args) => leave(getconf::run(&global, &args)),
        Command::Genconf(args) => leave(genconf::run(&args)),
        Command::Admin { args, many } => match args.command {
            Some(command) => leave(ozone_admin::run(&global, command)),
            None => interactive::run(&global, Tool::Admin, &many.execute),
        },
        Command::Repair(args) => leave(ozone_repair::run(&global, args.command)),
        Command::Debug(args) => leave(ozone_debug::run(&global, args.command)),
        Command::Keys(args) => leave(keys::run(&global, &args.command)),
        Command::Version => leave(version::run()),
        Command::Completion(args) => leave(completion::run(&args)),
        Command::Daemonlog(args) => leave(daemonlog::run(&global, &args)),
        #[cfg(feature = "daemons")]
        Command::Scm(args) => served(daemon::scm(&global, args)),
        #[cfg(feature = "daemons")]
        Command::Om(args) => served(daemon::om(&global, args)),
        #[cfg(feature = "daemons")]
        Command::Datanode(args) => served(daemon::datanode(&global, args)),
        #[cfg(feature = "daemons")]
        Command::S3g(args) => served(daemon::s3g(&global, args)),
        #[cfg(feature = "daemons")]
        Command::Nbd(_) => served(daemon::nbd(&global)),
        #[cfg(feature = "daemons")]
        Command::Hdfs(_) => served(daemon::hdfs(&global)),
        #[cfg(feature = "daemons")]
        Command::Httpfs(_) => served(daemon::httpfs(&global)),
        #[cfg(feature = "daemons")]
        Command::Recon(_) => served(daemon::recon(&global)),
        #[cfg(feature = "daemons")]
        Command::Local(args) => served(local::run(&global, args)),
    }
}

fn load(global: &GlobalArgs, args: freon::FreonArgs) -> Result<(), Failure> {
    // It ends its run by itself, and reports.
    let _elsewhere = signals::Elsewhere::begin();
    let outcome = match global.configuration() {
        Ok(conf) => freon::run(&conf, args),
        Err(error) => Err(error.into()),
    };
    match outcome {
        // As a process that the signal ended.
        Err(FreonError::Interrupted) => Err(Failure::Status(EXIT_INTERRUPTED)),
        Err(FreonError::Usage(line)) => Err(Failure::usage(line)),
        other => other.map_err(|error| failure::with_causes(&error)),
    }
}

#[cfg(feature = "daemons")]
fn served(outcome: anyhow::Result<ExitCode>) -> ExitCode {
    outcome.unwrap_or_else(|error| {
        ozone_cli::stderr_line!("{error:#}");
        ExitCode::from(failure::EXIT_FAILED)
    })
}
