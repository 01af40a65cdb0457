//! Commands with a destination: `-put`, `-get`, `-cp`, `-mv`, `-moveFromLocal`.
//!
//! A new file is written beside its name (`NAME._COPYING_`) and then renamed, so that nobody sees half of it,
//! unless `-d` says that it is not needed. One that is there stays until the new one is whole.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use ozone_client::key::SMALL_BYTES_MAX;
use ozone_client::key::many::IN_FLIGHT;
use parking_lot::Mutex;

use super::many::{self, Manner};
use super::options::{Format, Given, MANY};
use super::shell::{Item, Shell};
use super::system::{Reader, Writer};
use super::trouble::Trouble;
use super::walk::{self, Command, Outcome};
use crate::leaving::Step;
use crate::progress::Progress;

/// Files of a directory that are copied at once although they are not small: each has a thread.
const THREADS_MAX: usize = 64;
/// Entries of a directory among which such files are looked for.
const GROUP: usize = 8192;
/// Larger files go one after the other: each fills the network.
const TOGETHER_BYTES_MAX: u64 = 4 << 20;
/// What a file is called while it is copied.
const COPYING: &str = "._COPYING_";

/// Which of the commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// From this machine.
    Put,
    /// From this machine, deleting what was copied.
    MoveFromLocal,
    /// To this machine.
    Get,
    /// Within or between file systems.
    Copy,
    /// Within a file system, by renaming.
    Move,
}

/// One of the commands.
pub struct Transfer {
    verb: Verb,
    /// Where the entries of the directory go that the walk is in.
    target: Option<Item>,
    /// The targets before it entered those.
    above: Vec<(Option<Item>, bool)>,
    overwrite: bool,
    direct: bool,
    write_crc: bool,
    keep_times: bool,
    keep_mode: bool,
    keep_attributes: bool,
    single: bool,
    /// Files on their way at once.
    threads: usize,
    /// The directory of the target is new: nothing can be in the way there.
    is_new: bool,
    /// Files that were copied together with others, by their path, and what became of them.
    copied: HashMap<String, Outcome>,
}

impl Transfer {
    /// A command that has not read its options.
    pub fn new(verb: Verb) -> Self {
        Self {
            verb,
            target: None,
            above: Vec::new(),
            overwrite: false,
            direct: false,
            write_crc: false,
            keep_times: false,
            keep_mode: false,
            keep_attributes: false,
            single: false,
            threads: IN_FLIGHT,
            is_new: false,
            copied: HashMap::new(),
        }
    }

    fn keep_all(&mut self) {
        self.keep_times = true;
        self.keep_mode = true;
    }

    /// `-p`, or `-p` with letters for what to keep.
    fn take_preserve(&mut self, arguments: &mut Vec<String>) -> Outcome {
        let end = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
        let Some(at) = arguments[..end].iter().position(|word| word.starts_with("-p")) else {
            return Ok(());
        };
        let word = arguments.remove(at);
        if word.len() == 2 {
            self.keep_all();
        }
        for letter in word.chars().skip(2) {
            match letter.to_ascii_uppercase() {
                'T' => self.keep_times = true,
                'P' | 'A' => self.keep_mode = true,
                'X' => self.keep_attributes = true,
                // Ozone has no owners to set through a file system.
                'O' => {}
                _ => return Err(Trouble::Fatal(format!("No attribute for {letter}"))),
            }
        }
        Ok(())
    }

    fn remote_target(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let text = match arguments.len() {
            0 | 1 => ".".to_owned(),
            _ => arguments.pop().unwrap_or_default(),
        };
        let mut items = shell.glob(&text)?;
        self.target = Some(match (items.pop(), items.is_empty()) {
            (None, _) => return Err(Trouble::missing(&text)),
            (Some(only), true) => only,
            (Some(_), false) => return Err(Trouble::path(&text, "Too many matches")),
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

    fn target(&self) -> Result<&Item, Trouble> {
        self.target.as_ref().ok_or_else(|| Trouble::Fatal("there is no destination".to_owned()))
    }

    /// Where this source goes: into a directory, or to the destination itself.
    fn target_of(&self, shell: &Shell, source: &Item) -> Result<Item, Trouble> {
        let target = self.target()?;
        let inside = shell.depth > 0
            || target.is_directory()
            || (target.looks_like_directory() && !target.exists());
        if !inside {
            return Ok(target.clone());
        }
        if !target.exists() {
            return Err(Trouble::missing(&target.text));
        }
        if !target.is_directory() {
            return Err(Trouble::is_not_directory(&target.text));
        }
        target.child(source.path.name())
    }

    /// Copies small files of one directory together.
    fn copy_together(&mut self, sources: &[Item]) -> Outcome {
        let Self { threads: count, overwrite, is_new, single, .. } = *self;
        let manner = Manner { count, overwrite, is_new, single };
        for (source, target) in many::copy(sources, self.target()?, manner) {
            let outcome = target.and_then(|target| self.complete(source, &target));
            self.copied.insert(source.path.path.clone(), outcome);
        }
        let is_left = |item: &&Item| {
            item.is_file()
                && item.length() <= TOGETHER_BYTES_MAX
                && !self.copied.contains_key(&item.path.path)
        };
        let sources: Vec<&Item> = sources.iter().filter(is_left).collect();
        if sources.len() < 2 || self.threads < 2 {
            return Ok(());
        }
        let (next, copied) = (AtomicUsize::new(0), Mutex::new(HashMap::new()));
        let this = &*self;
        std::thread::scope(|scope| {
            for _ in 0..self.threads.min(THREADS_MAX).min(sources.len()) {
                scope.spawn(|| {
                    while let Some(source) = sources.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let target = this.target_in_directory(source);
                        let outcome = target.and_then(|target| this.copy_file(source, &target));
                        copied.lock().insert(source.path.path.clone(), outcome);
                    }
                });
            }
        });
        // Files of the directories above may still wait for their turn in the walk.
        self.copied.extend(copied.into_inner());
        Ok(())
    }

    fn target_in_directory(&self, source: &Item) -> Result<Item, Trouble> {
        let target = self.target()?;
        if self.is_new {
            return Ok(target.new_child(source.path.name()));
        }
        target.child(source.path.name())
    }

    fn copy_file(&self, source: &Item, target: &Item) -> Outcome {
        if target.is_directory() || (target.exists() && !self.overwrite) {
            return Err(Trouble::exists(&target.text));
        }
        let reader = source.system.read(&source.path, 0, u64::MAX)?;
        self.write(reader, source.length(), target)?;
        self.complete(source, target)
    }

    /// What follows the data of a file.
    fn complete(&self, source: &Item, target: &Item) -> Outcome {
        if self.write_crc && target.system.is_local() {
            super::crc::write_beside(&target.path.path)?;
        }
        self.preserve(source, target)
    }

    /// Writes all of `reader` to `target`. What is there stays until the new file is whole.
    fn write(&self, mut reader: Reader, size: u64, target: &Item) -> Outcome {
        let verb = if self.verb == Verb::Get { "get" } else { "put" };
        // A local file is put together beside its place anyhow; one of Ozone that is replaced changes at once
        // when the new one is whole, while it would be gone between deleting and renaming.
        // A small one is written and committed at once, and in a new directory nothing is in its way.
        let is_small = self.is_new && (1..=SMALL_BYTES_MAX as u64).contains(&size);
        if self.direct || is_small || target.exists() || target.system.is_local() {
            let mut writer = self.create(target, size)?;
            pour(&mut reader, &mut writer, verb)?;
            return writer.close();
        }
        let aside = target.with_suffix(COPYING);
        let mut writer = self.create(&aside, size)?;
        pour(&mut reader, &mut writer, verb)?;
        // From here on there is something on the cluster: whoever stops us gets it under its name, or not at all.
        let _step = Step::begin();
        let written = writer.close().and_then(|()| {
            if target.system.rename(&aside.path, &target.path)? {
                return Ok(());
            }
            Err(Trouble::failed_to("rename", &aside.text, Some(&target.text)))
        });
        if written.is_err() {
            // The trouble is told; what is left of the copy is of no use.
            let _ = target.system.delete(&aside.path, false);
        }
        written
    }

    fn create(&self, item: &Item, size: u64) -> Result<Writer, Trouble> {
        if self.single {
            return item.system.create_single(&item.path, size);
        }
        item.system.create(&item.path, size, true)
    }

    fn preserve(&self, source: &Item, target: &Item) -> Outcome {
        let Some(status) = &source.status else { return Ok(()) };
        if self.keep_times {
            let (modified, accessed) = (status.modification_time, status.access_time);
            target.system.set_times(&target.path, modified, accessed)?;
        }
        if self.keep_mode {
            target.system.set_mode(&target.path, status.mode)?;
        }
        if self.keep_attributes && !source.system.is_local() {
            let text = "Ozone's file systems do not support extended attributes";
            return Err(Trouble::Fatal(text.to_owned()));
        }
        Ok(())
    }

    fn move_to(&self, source: &Item, target: &Item) -> Outcome {
        if source.system.root.scheme != target.system.root.scheme || host(source) != host(target) {
            return Err(Trouble::path(&source.text, "Does not match target filesystem"));
        }
        if target.exists() {
            return Err(Trouble::exists(&target.text));
        }
        if !target.system.rename(&source.path, &target.path)? {
            return Err(Trouble::failed(&source.text));
        }
        Ok(())
    }
}

fn host(item: &Item) -> Option<&str> {
    let authority = item.system.root.authority.as_deref()?;
    authority.split(':').next()
}

/// All of one into the other.
pub fn pour(reader: &mut Reader, writer: &mut Writer, verb: &'static str) -> Outcome {
    let progress = Progress::new(reader.length(), verb);
    while let Some(piece) = reader.next()? {
        let length = piece.len() as u64;
        writer.write(piece)?;
        progress.add(length);
    }
    Ok(())
}

/// The numbers behind `-t` and `-q` have to be numbers, whatever they are.
fn check_threads(given: &Given) -> Result<usize, Trouble> {
    for text in ["t", "q"].into_iter().filter_map(|option| given.value(option)) {
        if !text.is_empty() && text.parse::<i32>().is_err() {
            return Err(Trouble::Illegal(format!("For input string: \"{text}\"")));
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
                    return Err(Trouble::Illegal("Illegal option -t".to_owned()));
                }
                let format = Format::new(1, MANY, &["f", "p", "l", "d"]).with_values(values);
                let given = format.parse(arguments)?;
                self.threads = check_threads(&given)?;
                self.overwrite = given.has("f");
                self.direct = given.has("d");
                // What may be written to disk later is kept once.
                self.single = given.has("l");
                if given.has("p") {
                    self.keep_all();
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
                    self.keep_all();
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

    fn expand(&mut self, shell: &mut Shell, argument: &str) -> Result<Vec<Item>, Trouble> {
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
                return Err(Trouble::exists(&target.text));
            }
            return self.write(Reader::stdin(), 0, &target);
        }
        let target = self.target()?;
        if items.len() > 1 {
            if !target.exists() {
                return Err(Trouble::missing(&target.text));
            }
            if !target.is_directory() {
                return Err(Trouble::is_not_directory(&target.text));
            }
        } else if target.is_file() && !self.overwrite {
            return Err(Trouble::exists(&target.text));
        } else if !target.exists() && !target.parent_exists()? {
            let full = target.path.to_string();
            return Err(Trouble::missing_in_full(&target.text, &full));
        }
        walk::arguments(self, shell, items)
    }

    fn path_argument(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        let target = self.target()?;
        if source.is_directory() && source.system.root == target.system.root {
            shell.depth = 0;
            let target = self.target_of(shell, source)?;
            let (from, to) = (source.path.to_string(), target.path.to_string());
            if from == to {
                return Err(Trouble::Message(format!(
                    "`{}' to `{to}': are identical",
                    source.text
                )));
            }
            let below = format!("{}/", from.trim_end_matches('/'));
            if to.starts_with(&below) {
                return Err(Trouble::Message(format!(
                    "`{}' to `{}': is a subdirectory of itself",
                    source.text, target.text
                )));
            }
        }
        walk::path_argument(self, shell, source)
    }

    fn arrange(&mut self, _: &mut Shell, parent: Option<&Item>, items: &mut [Item]) -> Outcome {
        if parent.is_some() && self.verb != Verb::Move { self.copy_together(items) } else { Ok(()) }
    }

    fn group(&self) -> usize {
        if self.verb == Verb::Move { 1 } else { GROUP }
    }

    fn path(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        if let Some(outcome) = self.copied.remove(&source.path.path) {
            return outcome;
        }
        let target = self.target_of(shell, source)?;
        if self.verb == Verb::Move {
            return self.move_to(source, &target);
        }
        if self.verb == Verb::MoveFromLocal && target.is_directory() && source.is_file() {
            return Err(Trouble::exists(&target.text));
        }
        if source.is_directory() { Ok(()) } else { self.copy_file(source, &target) }
    }

    fn after(&mut self, _shell: &mut Shell, source: &Item) -> Outcome {
        if self.verb == Verb::MoveFromLocal && !source.system.delete(&source.path, false)? {
            return Err(Trouble::failed_to("remove", &source.text, None));
        }
        Ok(())
    }

    fn enter(&mut self, shell: &mut Shell, source: &Item) -> Outcome {
        let mut target = self.target_of(shell, source)?;
        let mut is_new = false;
        if target.exists() {
            if !target.is_directory() {
                return Err(Trouble::is_not_directory(&target.text));
            }
        } else {
            if !target.system.mkdirs(&target.path)? {
                return Err(Trouble::failed_to("mkdir", &target.text, None));
            }
            target.refresh()?;
            is_new = true;
        }
        self.above.push((self.target.replace(target), std::mem::replace(&mut self.is_new, is_new)));
        Ok(())
    }

    fn leave(&mut self, _shell: &mut Shell, source: &Item, whole: bool) -> Outcome {
        let (above, was_new) = self.above.pop().unwrap_or_default();
        let target = std::mem::replace(&mut self.target, above);
        self.is_new = was_new;
        match target {
            Some(target) if whole => self.preserve(source, &target),
            _ => Ok(()),
        }
    }

    fn is_recursive(&self) -> bool {
        self.verb != Verb::Move
    }
}
