//! How a command goes over its paths (`Command` of Hadoop's shell).
//!
//! ```text
//!  arguments ─ expand ─► items ─► argument ─┬ exists ─► path_argument ─► path, enter … leave, after
//!                                           └ not ────► missing
//! ```
//! Each step can be replaced; the functions in this file are the defaults. An error
//! on one path is reported, and the walk continues. Deep trees use heap memory, not stack:
//! [`Walk`] keeps the directories that it is in.

use std::fs;
use std::path::Path;
use std::vec;

use super::command_error::CommandError;
use super::local;
use super::shell::{Item, Shell};

/// The result of one step of a command.
pub type Outcome = Result<(), CommandError>;

/// Lets the default methods of [`Command`] share one compiled walk.
pub trait AsCommand {
    /// The command as a trait object.
    fn as_command(&mut self) -> &mut dyn Command;
}

impl<C: Command> AsCommand for C {
    fn as_command(&mut self) -> &mut dyn Command {
        self
    }
}

/// One command of the shell.
pub trait Command: AsCommand {
    /// Parses and removes the options from `arguments`, leaving the paths.
    ///
    /// # Errors
    /// [`CommandError::Illegal`] for an invalid command line.
    fn options(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome;

    /// Expands one argument to the items that it matches.
    fn expand(&mut self, shell: &mut Shell, argument: &str) -> Result<Vec<Item>, CommandError> {
        expand(shell, argument)
    }

    /// Processes the items of all expanded arguments.
    fn arguments(&mut self, shell: &mut Shell, items: Vec<Item>) -> Outcome {
        arguments(self.as_command(), shell, items)
    }

    /// Processes an argument whose path exists.
    fn path_argument(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        path_argument(self.as_command(), shell, item)
    }

    /// Handles an argument whose path does not exist. By default this is an error.
    fn missing(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        Err(CommandError::missing(&item.text))
    }

    /// Receives a batch of directory entries, or one argument, before they are processed, and may
    /// reorder them.
    fn arrange(&mut self, _: &mut Shell, _parent: Option<&Item>, _: &mut [Item]) -> Outcome {
        Ok(())
    }

    /// Processes one path, before any of its children.
    fn path(&mut self, shell: &mut Shell, item: &Item) -> Outcome;

    /// Processes one path after all of its children.
    fn after(&mut self, _shell: &mut Shell, _item: &Item) -> Outcome {
        Ok(())
    }

    /// Called before the entries of a directory are processed.
    fn enter(&mut self, _shell: &mut Shell, _item: &Item) -> Outcome {
        Ok(())
    }

    /// Called after the entries of a directory are processed. `whole` is true if the listing
    /// completed.
    fn leave(&mut self, _shell: &mut Shell, _item: &Item, _whole: bool) -> Outcome {
        Ok(())
    }

    /// Whether the command descends into directories.
    fn is_recursive(&self) -> bool {
        false
    }

    /// Whether the command needs a directory's complete listing at once, sorted by path.
    fn is_sorted(&self) -> bool {
        false
    }

    /// The batch size in which [`Command::arrange`] receives the entries of an unsorted directory.
    fn group(&self) -> usize {
        1
    }

    /// If this command is deprecated, returns the command to use instead.
    fn replacement(&self) -> Option<&'static str> {
        None
    }
}

/// Runs a command with its arguments.
pub fn run(command: &mut dyn Command, shell: &mut Shell, mut arguments: Vec<String>) -> Outcome {
    if let Some(other) = command.replacement() {
        shell.warn(&format!("DEPRECATED: Please use '{other}' instead."));
    }
    let outcome = command.options(shell, &mut arguments).and_then(|()| {
        let mut items = Vec::new();
        for argument in &arguments {
            match command.expand(shell, argument) {
                Ok(found) => items.extend(found),
                Err(command_error) => shell.report(command_error)?,
            }
        }
        command.arguments(shell, items)
    });
    outcome.or_else(|command_error| shell.report(command_error))
}

/// Expands a glob argument to the matching items. It is an error if a wildcard matches nothing.
pub fn expand(shell: &mut Shell, argument: &str) -> Result<Vec<Item>, CommandError> {
    let items = shell.glob(argument)?;
    if items.is_empty() { Err(CommandError::missing(argument)) } else { Ok(items) }
}

/// Processes the items in sequence, reporting non-fatal errors and continuing.
pub fn arguments(command: &mut dyn Command, shell: &mut Shell, items: Vec<Item>) -> Outcome {
    for item in &items {
        let done = if item.exists() {
            command.path_argument(shell, item)
        } else {
            command.missing(shell, item)
        };
        done.or_else(|command_error| shell.report(command_error))?;
    }
    Ok(())
}

/// Processes one existing argument, and the tree below it if the command is recursive.
pub fn path_argument(command: &mut dyn Command, shell: &mut Shell, item: &Item) -> Outcome {
    shell.depth = 0;
    let mut items = Vec::from([item.clone()]);
    command.arrange(shell, None, &mut items)?;
    Walk::new(Level::of_items(items)).run(command, shell)
}

/// Processes the entries of a directory, but not the directory itself, and recurses if the command
/// is recursive.
pub fn descend(command: &mut dyn Command, shell: &mut Shell, item: &Item) -> Outcome {
    command.enter(shell, item)?;
    shell.depth += 1;
    let level = Level { is_first: true, ..Level::of_directory(item.clone()) };
    Walk::new(level).run(command, shell)
}

/// An iterative depth-first traversal of a directory tree.
struct Walk {
    /// The stack of open directories; each is a child of the previous one.
    levels: Vec<Level>,
    /// Device and inode of each ancestor of the first local directory, to detect symlink loops.
    above: Vec<(u64, u64)>,
}

/// The unprocessed entries of one directory, or the unprocessed arguments.
struct Level {
    /// The directory; `None` for arguments.
    directory: Option<Item>,
    /// Device and inode of a local directory, to detect symlink loops.
    id: Option<(u64, u64)>,
    /// Whether the walk started at this level, in which case the command does not process the
    /// directory itself.
    is_first: bool,
    /// Entries that have passed through [`Command::arrange`] and are ready to process.
    items: vec::IntoIter<Item>,
    /// The remaining entries of the current listing page, not yet arranged.
    page: vec::IntoIter<Item>,
    next: Next,
}

/// Where a paginated directory listing continues, or that it has ended.
enum Next {
    Page(Option<String>),
    End,
}

impl Level {
    fn of_items(items: Vec<Item>) -> Self {
        Self {
            directory: None,
            id: None,
            is_first: true,
            items: items.into_iter(),
            page: Vec::new().into_iter(),
            next: Next::End,
        }
    }

    fn of_directory(item: Item) -> Self {
        let id = identity(&item);
        let next = Next::Page(None);
        Self { directory: Some(item), id, is_first: false, next, ..Self::of_items(Vec::new()) }
    }

    /// Loads and arranges the next batch of entries. Returns `false` if none are left.
    fn advance(
        &mut self,
        command: &mut dyn Command,
        shell: &mut Shell,
    ) -> Result<bool, CommandError> {
        let Some(directory) = &self.directory else { return Ok(false) };
        if !directory.is_directory() {
            return Err(CommandError::is_not_directory(&directory.text));
        }
        while self.page.len() == 0 {
            let Next::Page(start) = &self.next else { return Ok(false) };
            if command.is_sorted() {
                let mut found = directory.system.list(&directory.path)?;
                found.sort_by(|a, b| a.path.cmp(&b.path));
                self.page = directory.entries(shell, found)?.into_iter();
                self.next = Next::End;
            } else {
                let page = directory.system.list_page(&directory.path, start.as_deref())?;
                self.page = directory.entries(shell, page.entries)?.into_iter();
                self.next = page.next.map_or(Next::End, |next| Next::Page(Some(next)));
            }
        }
        let count = if command.is_sorted() { usize::MAX } else { command.group().max(1) };
        let mut items: Vec<Item> = self.page.by_ref().take(count).collect();
        command.arrange(shell, Some(directory), &mut items)?;
        self.items = items.into_iter();
        Ok(true)
    }
}

impl Walk {
    fn new(first: Level) -> Self {
        let above = first.directory.as_ref().map(ancestors).unwrap_or_default();
        Self { levels: vec![first], above }
    }

    /// Whether a directory is one of its own ancestors, reached through a symlink.
    fn is_loop(&mut self, level: &Level) -> bool {
        let Some(id) = level.id else { return false };
        if self.levels.iter().all(|above| above.id.is_none()) {
            self.above = level.directory.as_ref().map(ancestors).unwrap_or_default();
        }
        self.above.contains(&id) || self.levels.iter().any(|above| above.id == Some(id))
    }

    fn run(mut self, command: &mut dyn Command, shell: &mut Shell) -> Outcome {
        while let Some(level) = self.levels.last_mut() {
            let done = match level.items.next() {
                Some(item) => self.one(command, shell, item),
                None => match level.advance(command, shell) {
                    Ok(true) => Ok(()),
                    Ok(false) => self.up(command, shell, Ok(())),
                    Err(command_error) => self.up(command, shell, Err(command_error)),
                },
            };
            done.or_else(|command_error| shell.report(command_error))?;
        }
        Ok(())
    }

    /// Processes one path. If the command descends into it, pushes it so that its entries come
    /// next.
    fn one(&mut self, command: &mut dyn Command, shell: &mut Shell, item: Item) -> Outcome {
        command.path(shell, &item)?;
        if !command.is_recursive() || !item.is_directory() {
            return command.after(shell, &item);
        }
        let level = Level::of_directory(item);
        let is_loop = self.is_loop(&level);
        let Some(item) = &level.directory else { return Ok(()) };
        if is_loop {
            let what = "Symbolic link loop: skipped a link to one of its parent directories";
            return Err(CommandError::path(&item.text, what));
        }
        command.enter(shell, item)?;
        shell.depth += 1;
        self.levels.push(level);
        Ok(())
    }

    /// Pops the current directory and runs the command's `leave` and `after` steps for it.
    fn up(&mut self, command: &mut dyn Command, shell: &mut Shell, listed: Outcome) -> Outcome {
        let Some(level) = self.levels.pop() else { return listed };
        let Some(directory) = level.directory else { return listed };
        shell.depth -= 1;
        let listed = match listed {
            // Another client deleted the directory after it was listed.
            Err(CommandError::NotFound(text)) => {
                tracing::debug!(text, "a directory was deleted during the listing");
                Ok(())
            }
            other => other,
        };
        let left = command.leave(shell, &directory, listed.is_ok());
        listed.and(left)?;
        if level.is_first { Ok(()) } else { command.after(shell, &directory) }
    }
}

/// Returns the device and inode of a local directory, which identify it under any symlink name.
fn identity(item: &Item) -> Option<(u64, u64)> {
    local::identity(Path::new(item.system.local_path(&item.path)?))
}

fn ancestors(item: &Item) -> Vec<(u64, u64)> {
    let Some(path) = item.system.local_path(&item.path) else { return Vec::new() };
    let Ok(real) = fs::canonicalize(path) else { return Vec::new() };
    real.ancestors().skip(1).filter_map(local::identity).collect()
}
