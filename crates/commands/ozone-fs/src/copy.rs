//! Commands with a destination: `-put`, `-get`, `-cp`, `-mv`, `-moveFromLocal`.
//!
//! A new file is written as `NAME._COPYING_` and then renamed, so that readers never see a partial
//! file. The rename is skipped with `-d` and on the small-file path (`many.rs`). An existing file
//! is kept until its replacement is complete.

use std::collections::HashSet;

use ozone_cli::progress::Progress;
use ozone_cli::signals::Step;
use ozone_client::fs::FileStatus;
use ozone_client::key::many::IN_FLIGHT;

use super::command_error::CommandError;
use super::many::{Arrived, CopyOptions, UnderWay};
use super::options::{Format, MANY, ParsedOptions};
use super::preserve::Preserve;
use super::shell::{Item, Shell};
use super::system::{Reader, Writer};
use super::walk::{self, Command, Outcome};

/// Minimum number of source arguments for copying them concurrently.
const TOGETHER_MIN: usize = 8;
/// Suffix of the temporary name of a file while it is being copied.
const COPYING: &str = "._COPYING_";

/// The copy or move command that a [`Transfer`] performs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// `-put`: copies from the local file system.
    Put,
    /// `-moveFromLocal`: copies from the local file system and deletes the source.
    MoveFromLocal,
    /// `-get`: copies to the local file system.
    Get,
    /// `-cp`: copies within or between file systems.
    Copy,
    /// `-mv`: renames within one file system.
    Move,
}

/// The options and state of a copy or move command.
pub struct Transfer {
    verb: Verb,
    /// The destination for the entries of the directory that is being walked.
    target: Option<Item>,
    /// The saved `target` and `is_new` values of the enclosing directories.
    above: Vec<(Option<Item>, bool)>,
    overwrite: bool,
    direct: bool,
    write_crc: bool,
    preserve: Preserve,
    single: bool,
    /// Maximum number of files in flight.
    threads: usize,
    /// Whether the target directory was just created, so that checks for existing files can be
    /// skipped.
    is_new: bool,
    /// Whether the arguments are copied concurrently: there are many, and they cannot conflict.
    together: bool,
    under_way: UnderWay,
}

impl Transfer {
    /// Creates the command with default options.
    pub fn new(verb: Verb) -> Self {
        Self {
            verb,
            target: None,
            above: Vec::new(),
            overwrite: false,
            direct: false,
            write_crc: false,
            preserve: Preserve::default(),
            single: false,
            threads: IN_FLIGHT,
            is_new: false,
            together: false,
            under_way: UnderWay::default(),
        }
    }

    /// Parses and removes `-p`, which may be followed by letters for the attributes to preserve.
    fn take_preserve(&mut self, arguments: &mut Vec<String>) -> Outcome {
        let end = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
        let Some(at) = arguments[..end].iter().position(|word| word.starts_with("-p")) else {
            return Ok(());
        };
        self.preserve = Preserve::parse(&arguments.remove(at)[2..])?;
        Ok(())
    }

    fn remote_target(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let text = match arguments.len() {
            0 | 1 => ".".to_owned(),
            _ => arguments.pop().unwrap_or_default(),
        };
        let mut items = shell.glob(&text)?;
        self.target = Some(match (items.pop(), items.is_empty()) {
            (None, _) => return Err(CommandError::missing(&text)),
            (Some(only), true) => only,
            (Some(_), false) => return Err(CommandError::path(&text, "Too many matches")),
        });
        Ok(())
    }

    fn local_target(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let text = match arguments.len() {
            0 | 1 => ".".to_owned(),
            _ => arguments.pop().unwrap_or_default(),
        };
        self.target = Some(shell.local_item(&text)?);
        Ok(())
    }

    fn target(&self) -> Result<&Item, CommandError> {
        self.target
            .as_ref()
            .ok_or_else(|| CommandError::Fatal("missing destination argument".to_owned()))
    }

    /// Returns the destination of `source`: a child of the target directory, or the target itself.
    fn target_of(&self, shell: &Shell, source: &Item) -> Result<Item, CommandError> {
        let target = self.target()?;
        let inside = shell.depth > 0
            || target.is_directory()
            || (target.looks_like_directory() && !target.exists());
        if !inside {
            return Ok(target.clone());
        }
        if !target.exists() {
            return Err(CommandError::missing(&target.text));
        }
        if !target.is_directory() {
            return Err(CommandError::is_not_directory(&target.text));
        }
        if self.is_new {
            return Ok(target.new_child(source.path.name()));
        }
        target.child(source.path.name())
    }

    /// Waits until at most `count` files are in flight, and reports those that failed.
    fn wait(&mut self, shell: &mut Shell, count: usize) -> Outcome {
        while let Some(arrived) = self.under_way.next_beyond(count) {
            let done = arrived.and_then(|arrived| match arrived {
                Arrived::Copied(source, target) => self.complete(&source, &target),
                Arrived::Left(source, mut target) => {
                    target.refresh().and_then(|()| self.copy_file(&source, &target))
                }
                Arrived::Made => Ok(()),
            });
            done.or_else(|command_error| shell.report(command_error))?;
        }
        Ok(())
    }

    /// Keeps errors in file order: an error is reported only after the errors of earlier files.
    fn in_turn<T>(
        &mut self,
        shell: &mut Shell,
        outcome: Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        self.wait(shell, if outcome.is_ok() { self.threads - 1 } else { 0 })?;
        outcome
    }

    fn send(&mut self, shell: &Shell, source: &Item) -> Outcome {
        let Self { overwrite, is_new, single, .. } = *self;
        let options = CopyOptions { overwrite, is_new, single, mode: self.preserve.file_mode() };
        if self.verb == Verb::Move {
            return self.move_to(source, &self.target_of(shell, source)?);
        }
        if (shell.depth > 0 || self.together)
            && let Some(directory) = &self.target
            && self.under_way.copy(source, directory, options)
        {
            return Ok(());
        }
        let target = self.target_of(shell, source)?;
        if source.is_directory() { Ok(()) } else { self.copy_file(source, &target) }
    }

    /// Creates the destination directory for `source` if needed. Returns it and whether it is new.
    fn directory_for(
        &mut self,
        shell: &Shell,
        source: &Item,
    ) -> Result<(Item, bool), CommandError> {
        let mut target = self.target_of(shell, source)?;
        if target.is_directory() {
            self.preserve.narrow(source, &target)?;
            return Ok((target, false));
        }
        if target.exists() {
            return Err(CommandError::is_not_directory(&target.text));
        }
        let mode = self.preserve.directory_mode();
        let is_under_way = self.is_new && self.under_way.make(&target, mode);
        if !is_under_way && !target.system.mkdirs_with_mode(&target.path, mode)? {
            return Err(CommandError::failed_to("mkdir", &target.text, None));
        }
        target.status = Some(FileStatus { is_directory: true, ..FileStatus::default() });
        Ok((target, true))
    }

    fn copy_file(&self, source: &Item, target: &Item) -> Outcome {
        if target.is_directory() || (target.exists() && !self.overwrite) {
            return Err(CommandError::exists(&target.text));
        }
        let reader = source.system.read(&source.path, 0, u64::MAX)?;
        self.write(reader, source.length(), target)?;
        self.complete(source, target)
    }

    /// Finishes a copied file: writes the CRC file, preserves attributes and removes a moved
    /// source, as requested.
    fn complete(&self, source: &Item, target: &Item) -> Outcome {
        if self.write_crc && target.system.is_local() {
            super::crc::write_beside(&target.path.path)?;
        }
        self.preserve.apply(source, target)?;
        self.remove_moved(source)
    }

    fn remove_moved(&self, source: &Item) -> Outcome {
        if self.verb == Verb::MoveFromLocal && !source.system.delete(&source.path, false)? {
            return Err(CommandError::failed_to("remove", &source.text, None));
        }
        Ok(())
    }

    /// Writes all of `reader` to `target`. An existing file is kept until the new one is complete.
    fn write(&self, mut reader: Reader, size: u64, target: &Item) -> Outcome {
        let verb = if self.verb == Verb::Get { "get" } else { "put" };
        // Skip the temporary name in these cases. A local file already gets one. Overwriting an
        // Ozone key is atomic, whereas delete and rename would leave a gap. With Object Lock,
        // default retention would prevent renaming the temporary key.
        let (system, path) = (&target.system, &target.path);
        if self.direct || target.exists() || system.is_local() || system.has_object_lock(path) {
            let mut writer = self.create(target, size)?;
            pour(&mut reader, &mut writer, verb)?;
            return writer.close();
        }
        let aside = target.with_suffix(COPYING);
        let mut writer = self.create(&aside, size)?;
        pour(&mut reader, &mut writer, verb)?;
        // From here on the file exists on the cluster. An interrupt must leave it either under its
        // final name or absent.
        let _step = Step::begin();
        let written = writer.close().and_then(|()| {
            if target.system.rename(&aside.path, &target.path)? {
                return Ok(());
            }
            Err(CommandError::failed_to("rename", &aside.text, Some(&target.text)))
        });
        if written.is_err() {
            // The error is returned; the partial copy is of no use.
            let _ = target.system.delete(&aside.path, false);
        }
        written
    }

    fn create(&self, item: &Item, size: u64) -> Result<Writer, CommandError> {
        item.system.create_with(&item.path, size, true, self.single, self.preserve.file_mode())
    }

    fn move_to(&self, source: &Item, target: &Item) -> Outcome {
        if source.system.root.scheme != target.system.root.scheme || host(source) != host(target) {
            return Err(CommandError::path(&source.text, "Does not match target filesystem"));
        }
        if target.exists() {
            return Err(CommandError::exists(&target.text));
        }
        if !target.system.rename(&source.path, &target.path)? {
            return Err(CommandError::failed(&source.text));
        }
        Ok(())
    }
}

fn host(item: &Item) -> Option<&str> {
    let authority = item.system.root.authority.as_deref()?;
    authority.split(':').next()
}

/// Copies all data from `reader` to `writer` and shows progress.
pub fn pour(reader: &mut Reader, writer: &mut Writer, verb: &'static str) -> Outcome {
    let progress = Progress::new(reader.length(), verb);
    while let Some(piece) = reader.next()? {
        let length = piece.len() as u64;
        writer.write(piece)?;
        progress.add(length);
    }
    Ok(())
}

/// Checks that the values of `-t` and `-q` are integers, and returns the number of files to keep in
/// flight.
fn check_threads(given: &ParsedOptions) -> Result<usize, CommandError> {
    for text in ["t", "q"].into_iter().filter_map(|option| given.value(option)) {
        if !text.is_empty() && text.parse::<i32>().is_err() {
            return Err(CommandError::Illegal(format!("For input string: \"{text}\"")));
        }
    }
    let threads = given.value("t").and_then(|text| text.parse().ok());
    Ok(threads.filter(|threads| *threads > 0).unwrap_or(IN_FLIGHT).min(IN_FLIGHT))
}

impl Command for Transfer {
    fn options(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let values: &'static [&'static str] = &["t", "q"];
        match self.verb {
            Verb::Put | Verb::MoveFromLocal => {
                if self.verb == Verb::MoveFromLocal && arguments.iter().any(|word| word == "-t") {
                    return Err(CommandError::Illegal("Illegal option -t".to_owned()));
                }
                let format = Format::new(1, MANY, &["f", "p", "l", "d"]).with_values(values);
                let given = format.parse(arguments)?;
                self.threads = check_threads(&given)?;
                self.overwrite = given.has("f");
                self.direct = given.has("d");
                // `-l` (lazy persist) writes a single replica.
                self.single = given.has("l");
                if given.has("p") {
                    self.preserve = Preserve::WITHOUT_LETTERS;
                }
                self.remote_target(shell, arguments)
            }
            Verb::Get => {
                let flags: &'static [&'static str] = &["crc", "ignoreCrc", "p", "f"];
                let given = Format::new(1, MANY, flags).with_values(values).parse(arguments)?;
                self.threads = check_threads(&given)?;
                self.overwrite = given.has("f");
                self.write_crc = given.has("crc");
                if given.has("p") {
                    self.preserve = Preserve::WITHOUT_LETTERS;
                }
                self.local_target(shell, arguments)
            }
            Verb::Copy => {
                self.take_preserve(arguments)?;
                let given =
                    Format::new(2, MANY, &["f", "d"]).with_values(values).parse(arguments)?;
                self.threads = check_threads(&given)?;
                self.overwrite = given.has("f");
                self.direct = given.has("d");
                self.remote_target(shell, arguments)
            }
            Verb::Move => {
                Format::new(2, MANY, &[]).parse(arguments)?;
                self.remote_target(shell, arguments)
            }
        }
    }

    fn expand(&mut self, shell: &mut Shell, argument: &str) -> Result<Vec<Item>, CommandError> {
        match self.verb {
            Verb::Put | Verb::MoveFromLocal => Ok(vec![shell.local_item(argument)?]),
            _ => walk::expand(shell, argument),
        }
    }

    fn arguments(&mut self, shell: &mut Shell, items: Vec<Item>) -> Outcome {
        let puts = matches!(self.verb, Verb::Put | Verb::MoveFromLocal);
        if puts && matches!(&items[..], [only] if only.text == "-") {
            let target = self.target_of(shell, &items[0])?;
            if target.is_directory() || (target.exists() && !self.overwrite) {
                return Err(CommandError::exists(&target.text));
            }
            return self.write(Reader::stdin(), 0, &target);
        }
        let target = self.target()?;
        if items.len() > 1 {
            if !target.exists() {
                return Err(CommandError::missing(&target.text));
            }
            if !target.is_directory() {
                return Err(CommandError::is_not_directory(&target.text));
            }
        } else if target.is_file() && !self.overwrite {
            return Err(CommandError::exists(&target.text));
        } else if !target.exists() && !target.parent_exists()? {
            let full = target.path.to_string();
            return Err(CommandError::missing_in_full(&target.text, &full));
        }
        let mut names = HashSet::new();
        // A source directory on the same file system may contain the target.
        let may_hold = |item: &Item| item.is_directory() && item.system.root == target.system.root;
        self.together = items.len() >= TOGETHER_MIN
            && items
                .iter()
                .all(|item| item.exists() && !may_hold(item) && names.insert(item.path.name()));
        walk::arguments(self, shell, items)?;
        self.wait(shell, 0)
    }

    fn path_argument(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        let target = self.target()?;
        if source.is_directory() && source.system.root == target.system.root {
            shell.depth = 0;
            let target = self.target_of(shell, source)?;
            let (from, to) = (source.path.to_string(), target.path.to_string());
            if from == to {
                return Err(CommandError::Message(format!(
                    "`{}' to `{to}': are identical",
                    source.text
                )));
            }
            let below = format!("{}/", from.trim_end_matches('/'));
            if to.starts_with(&below) {
                return Err(CommandError::Message(format!(
                    "`{}' to `{}': is a subdirectory of itself",
                    source.text, target.text
                )));
            }
        }
        walk::path_argument(self, shell, source)?;
        if self.together { Ok(()) } else { self.wait(shell, 0) }
    }

    fn path(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        let sent = self.send(shell, source);
        self.in_turn(shell, sent)
    }

    fn after(&mut self, _shell: &mut Shell, source: &Item) -> Outcome {
        if source.is_directory() { self.remove_moved(source) } else { Ok(()) }
    }

    fn enter(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        let found = self.directory_for(shell, source);
        let (target, is_new) = self.in_turn(shell, found)?;
        self.above.push((self.target.replace(target), std::mem::replace(&mut self.is_new, is_new)));
        Ok(())
    }

    fn leave(&mut self, shell: &mut Shell, source: &Item, whole: bool) -> Outcome {
        // Finish the entries before setting attributes on the directory or removing it.
        if !whole || self.preserve != Preserve::default() || self.verb == Verb::MoveFromLocal {
            self.wait(shell, 0)?;
        }
        let (above, was_new) = self.above.pop().unwrap_or_default();
        let target = std::mem::replace(&mut self.target, above);
        self.is_new = was_new;
        match target {
            Some(target) if whole => self.preserve.apply(source, &target),
            _ => Ok(()),
        }
    }

    fn is_recursive(&self) -> bool {
        self.verb != Verb::Move
    }
}
