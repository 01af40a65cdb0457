//! `ozone fs`: files and directories of `ofs://`, `o3fs://` and this machine.
//!
//! ```text
//!  words ─► generic options ─► table: name ─► Command ─► walk: options, globbing, paths, recursion
//!                                                            │ errors are reported; the walk continues
//!                                                            ▼
//!                                              system: Ozone or local, called from plain code
//! ```
//! Output, messages and exit codes are those of Hadoop's shell, recorded in `golden/transcripts/fs.txt`;
//! help texts are our own. Start reading at [`run`], then [`walk`].

mod attributes;
mod command_error;
mod copy;
mod crc;
mod delete;
mod display;
mod find;
mod local;
mod ls;
mod many;
mod merge;
mod options;
mod path;
mod permissions;
mod preserve;
mod sequence;
mod shell;
mod small;
mod snapshot;
mod system;
mod table;
mod text;
mod usage;
mod walk;

use std::io::Write;
use std::process::ExitCode;

use clap::Args;
use ozone_client::fs::NOT_A_FILE_SYSTEM;
use ozone_config::Configuration;

use command_error::CommandError;
use ozone_cli::GlobalArgs;
use ozone_cli::failure::{EXIT_FAILED, Failure};
use ozone_cli::output::{stderr_line, stderr_text};
use shell::Shell;

/// Exit code of a command that told of an error.
const EXIT_ERRORS: u8 = 1;
/// Follows the error about an OBJECT_STORE bucket.
const LAYOUT_HINT: &str = "Use `ozone sh key` or S3 for this bucket. The setting \
                           ozone.s3g.default.bucket.layout chooses the layout of new S3 buckets.";

/// `ozone fs`.
#[derive(Args, Debug)]
#[command(disable_help_flag = true, disable_version_flag = true)]
pub struct FsArgs {
    /// A command with a dash, its options and paths; `-help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "-COMMAND ...")]
    pub words: Vec<String>,
}

/// Runs `ozone fs …`.
pub fn run(global: &GlobalArgs, args: FsArgs) -> ExitCode {
    let mut global = global.clone();
    let mut words = args.words;
    if let Err(text) = take_generic_options(&mut global, &mut words) {
        stderr_line!("{text}");
        return ExitCode::from(EXIT_FAILED);
    }
    if words.is_empty() {
        stderr_text!("{}", table::usage());
        return ExitCode::from(EXIT_FAILED);
    }
    let word = words.remove(0);
    match word.strip_prefix('-') {
        Some("help") => return help("help", &words, table::help),
        Some("usage") => return help("usage", &words, table::usage_of),
        _ => {}
    }
    let name = word.strip_prefix('-').unwrap_or_default();
    let Some(mut command) = table::command(name) else { return unknown(&word) };
    let outcome = global
        .configuration()
        .map_err(|error| error.to_string())
        .and_then(|conf| Shell::new(conf, name).map_err(|error| error.to_string()));
    match outcome {
        Ok(mut shell) => execute(&mut *command, &mut shell, words),
        Err(text) => {
            stderr_line!("{word}: {text}");
            ExitCode::from(EXIT_FAILED)
        }
    }
}

/// Recovers the lease of a file whose writer is gone, and closes the file.
///
/// # Errors
/// The file does not exist, or a client may still be writing it.
pub fn recover_lease(conf: &Configuration, path: &str) -> Result<(), Failure> {
    let recover = || {
        let mut shell = Shell::new(conf.clone(), "recover")?;
        let path = shell.item(path)?.path;
        shell.system(&path)?.recover_lease(&path)
    };
    recover().map_err(|command_error: CommandError| Failure::new(command_error.text()))
}

fn execute(command: &mut dyn walk::Command, shell: &mut Shell, words: Vec<String>) -> ExitCode {
    let outcome = walk::run(command, shell, words);
    let flushed = shell.out.flush();
    let name = shell.name.clone();
    match outcome {
        Ok(()) if shell.errors > 0 => ExitCode::from(EXIT_ERRORS),
        Ok(()) if flushed.is_err() => ExitCode::from(EXIT_ERRORS),
        Ok(()) => ExitCode::from(shell.exit_code),
        Err(CommandError::BrokenPipe) => ExitCode::from(EXIT_ERRORS),
        Err(CommandError::Illegal(text)) => {
            for line in text.lines() {
                stderr_line!("-{name}: {line}");
            }
            let usage = table::usage_of(&name).unwrap_or_default();
            if text.ends_with(NOT_A_FILE_SYSTEM) {
                stderr_line!("{usage}{LAYOUT_HINT}");
            } else {
                stderr_text!("{}{usage}", table::usage());
            }
            ExitCode::from(EXIT_FAILED)
        }
        Err(other) => {
            stderr_line!("-{name}: Fatal internal error");
            stderr_line!("{}", other.text());
            ExitCode::from(EXIT_FAILED)
        }
    }
}

fn unknown(word: &str) -> ExitCode {
    if word != "-" {
        stderr_line!("{word}: Unknown command");
    }
    if table::command(word).is_some() {
        stderr_line!("Did you mean -{word}?  This command begins with a dash.");
    }
    stderr_text!("{}", table::usage());
    ExitCode::from(EXIT_FAILED)
}

fn help(command: &str, names: &[String], one: fn(&str) -> Option<String>) -> ExitCode {
    if names.is_empty() {
        return shown(&table::usage());
    }
    let mut texts = String::new();
    for name in names {
        match one(name.trim_start_matches('-')) {
            Some(text) => texts.push_str(&text),
            None => {
                let _ = shown(&texts);
                stderr_line!("-{command}: `{name}': Unknown command");
                stderr_text!("{}", table::usage());
                return ExitCode::from(EXIT_FAILED);
            }
        }
    }
    shown(&texts)
}

/// Prints help; who stops reading has seen enough.
fn shown(text: &str) -> ExitCode {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    ExitCode::SUCCESS
}

/// Options for all of Hadoop's tools, in front of the command.
fn take_generic_options(global: &mut GlobalArgs, words: &mut Vec<String>) -> Result<(), String> {
    while let Some(first) = words.first().cloned() {
        if let Some(pair) = first.strip_prefix("-D").filter(|pair| pair.contains('=')) {
            global.set.push(pair.to_owned());
            words.remove(0);
            continue;
        }
        let option = first.trim_start_matches('-');
        if !matches!(option, "D" | "conf" | "fs" | "jt" | "files" | "libjars" | "archives") {
            return Ok(());
        }
        if words.len() < 2 {
            return Err(format!("Missing argument for option: {option}"));
        }
        let value = words.remove(1);
        words.remove(0);
        match option {
            "D" => global.set.push(value),
            "conf" => global.conf = Some(value.into()),
            "fs" => global.set.push(format!("fs.defaultFS={value}")),
            // These are about jobs; the shell runs none.
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generic_options_come_before_the_command() {
        let mut global = GlobalArgs::default();
        let text = "-D a=b -Dc=d -fs ofs://s/ -files x -ls -D e=f";
        let mut words: Vec<String> = text.split(' ').map(str::to_owned).collect();
        take_generic_options(&mut global, &mut words).unwrap();
        assert_eq!(global.set, ["a=b", "c=d", "fs.defaultFS=ofs://s/"]);
        assert_eq!(words, ["-ls", "-D", "e=f"]);
        let mut words = vec!["-D".to_owned()];
        assert!(take_generic_options(&mut global, &mut words).is_err());
    }
}
