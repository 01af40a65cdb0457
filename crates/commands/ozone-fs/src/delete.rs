//! `-rm`, `-rmdir`, `-expunge`.

use std::io::{self, Write};

use ozone_cli::output::{stderr_line, stderr_text};
use ozone_client::fs::Expunged;

use super::command_error::CommandError;
use super::options::{Format, MANY};
use super::path::FsPath;
use super::shell::{Item, Shell, log};
use super::walk::{self, Command, Outcome};

/// `-rm`, and `-rmr` which is `-rm -r`.
#[derive(Default)]
pub struct Remove {
    deprecated: bool,
    recursive: bool,
    ignore_missing: bool,
    skip_trash: bool,
    safely: bool,
    trailing: bool,
}

impl Remove {
    /// `-rmr`.
    pub fn recursive() -> Self {
        Self { deprecated: true, ..Self::default() }
    }

    /// With `-safely`, asks the user to confirm deleting many files. Returns whether to proceed.
    fn confirmed(&self, shell: &mut Shell, item: &Item) -> Result<bool, CommandError> {
        /// Default for the number of files that `-safely` deletes without confirmation.
        const FILES_MAX: u64 = 100;
        if !self.safely {
            return Ok(true);
        }
        let limit = shell.conf.integer("hadoop.shell.safely.delete.limit.num.files", FILES_MAX)?;
        let files = item.system.summary(&item.path)?.files;
        if limit == 0 || files <= limit {
            return Ok(true);
        }
        shell.out.flush()?;
        let mut answer = String::new();
        loop {
            stderr_text!("Proceed deleting {files} files? (Y or N) ");
            answer.clear();
            if io::stdin().read_line(&mut answer)? == 0 {
                break;
            }
            match answer.trim() {
                "Y" | "y" | "Yes" | "yes" | "YES" => return Ok(true),
                "N" | "n" | "No" | "no" | "NO" => break,
                _ => stderr_line!("Invalid input: {}", answer.trim()),
            }
        }
        stderr_line!("Delete aborted at user request.\n");
        Ok(false)
    }
}

impl Command for Remove {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let given =
            Format::new(1, MANY, &["f", "r", "R", "skipTrash", "safely"]).parse(arguments)?;
        self.ignore_missing = given.has("f");
        self.recursive = self.deprecated || given.has("r") || given.has("R");
        self.skip_trash = given.has("skipTrash");
        self.safely = given.has("safely");
        Ok(())
    }

    fn expand(&mut self, shell: &mut Shell, argument: &str) -> Result<Vec<Item>, CommandError> {
        self.trailing |= argument.ends_with('/');
        match walk::expand(shell, argument) {
            Err(CommandError::NotFound(_)) if self.ignore_missing => Ok(Vec::new()),
            other => other,
        }
    }

    fn missing(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        if self.ignore_missing { Ok(()) } else { Err(CommandError::missing(&item.text)) }
    }

    fn path(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        let link = item.is_directory() && item.system.is_link(&item.path)?;
        if item.is_directory() && !self.recursive && !link {
            return Err(CommandError::is_directory(&item.text));
        }
        if !self.skip_trash {
            match item.system.move_to_trash(&item.path).map_err(CommandError::from) {
                Ok(Some(target)) => {
                    log("INFO", &format!("Moved: '{}' to trash at: {target}", item.path));
                    return Ok(());
                }
                Ok(None) => {}
                Err(CommandError::Message(text) | CommandError::AlreadyExists(text)) => {
                    return Err(CommandError::Message(format!(
                        "{text}. Consider using -skipTrash option"
                    )));
                }
                Err(other) => return Err(other),
            }
        }
        if !self.confirmed(shell, item)? {
            return Ok(());
        }
        // As with a POSIX symlink, a trailing slash on a link bucket refers to the target's
        // contents.
        let deleted = if link && self.trailing {
            item.system.delete_entries(&item.path)?
        } else {
            item.system.delete(&item.path, self.recursive)?
        };
        if !deleted {
            // Without `-skipTrash`, a file that has disappeared is reported as missing, as the
            // trash lookup would.
            if !self.skip_trash && !item.system.exists(&item.path)? {
                let name = item.path.name();
                return Err(CommandError::NotFound(format!("{name}: No such file or directory!")));
            }
            return Err(CommandError::failed(&item.text));
        }
        let slash = if self.trailing { "/" } else { "" };
        shell.line(&format!("Deleted {}{slash}", item.text))
    }

    fn replacement(&self) -> Option<&'static str> {
        self.deprecated.then_some("-rm -r")
    }
}

/// `-rmdir`.
#[derive(Default)]
pub struct RemoveDirectory {
    ignore_full: bool,
}

impl Command for RemoveDirectory {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let given = Format::new(1, MANY, &["-ignore-fail-on-non-empty"]).parse(arguments)?;
        self.ignore_full = given.has("-ignore-fail-on-non-empty");
        Ok(())
    }

    fn path(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        if !item.is_directory() {
            return Err(CommandError::is_not_directory(&item.text));
        }
        if !item.system.list(&item.path)?.is_empty() {
            let not_empty = Err(CommandError::path(&item.text, "Directory is not empty"));
            return if self.ignore_full { Ok(()) } else { not_empty };
        }
        if !item.system.delete(&item.path, false)? {
            return Err(CommandError::failed(&item.text));
        }
        Ok(())
    }
}

/// `-expunge`.
#[derive(Default)]
pub struct Expunge {
    immediately: bool,
    system: Option<String>,
}

impl Command for Expunge {
    fn options(&mut self, _shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let given = Format::new(0, 2, &["immediate"]).with_values(&["fs"]).parse(arguments)?;
        self.immediately = given.has("immediate");
        self.system = given.value("fs").filter(|uri| !uri.is_empty()).map(str::to_owned);
        Ok(())
    }

    fn arguments(&mut self, shell: &mut Shell, _items: Vec<Item>) -> Outcome {
        let uri = match &self.system {
            Some(uri) => uri.clone(),
            None => shell.conf.string("fs.defaultFS", "file:///")?,
        };
        let system = shell.system(&FsPath::parse(&uri))?;
        let uri = system.uri();
        Ok(system.expunge(self.immediately, |outcome, path| match outcome {
            Expunged::Created => log("INFO", &format!("Created trash checkpoint: {path}")),
            Expunged::Deleted => log("INFO", &format!("Deleted trash checkpoint: {path}")),
            Expunged::NotDeleted => {
                log("WARN", &format!("Couldn't delete checkpoint: {uri}{path} Ignoring."))
            }
            _ => log("WARN", &format!("Unexpected item in trash: {uri}{path}. Ignoring.")),
        })?)
    }

    fn path(&mut self, _shell: &mut Shell, _item: &Item) -> Outcome {
        Ok(())
    }
}
