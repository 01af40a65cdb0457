//! `-getmerge`, and commands that do nothing yet.

use bytes::Bytes;

use super::command_error::CommandError;
use super::copy::pour;
use super::options::{Format, MANY};
use super::shell::{Item, Shell};
use super::walk::{self, Command, Outcome};

/// `-getmerge`: files, and those of directories, one after the other into a local file.
#[derive(Default)]
pub struct Merge {
    newline: bool,
    skip_empty: bool,
    target: Option<Item>,
    sources: Vec<Item>,
    missing: bool,
}

impl Command for Merge {
    fn options(&mut self, shell: &mut Shell, arguments: &mut Vec<String>) -> Outcome {
        let given = Format::new(2, MANY, &["nl", "skip-empty-file"]).parse(arguments)?;
        self.newline = given.has("nl");
        self.skip_empty = given.has("skip-empty-file");
        let target = shell.local_item(&arguments.pop().unwrap_or_default())?;
        if target.is_directory() {
            return Err(CommandError::is_directory(&target.text));
        }
        self.target = Some(target);
        Ok(())
    }

    fn arguments(&mut self, shell: &mut Shell, items: Vec<Item>) -> Outcome {
        walk::arguments(self, shell, items)?;
        let Some(target) = self.target.as_ref().filter(|_| !self.missing) else { return Ok(()) };
        let mut writer = target.system.create(&target.path, 0, true)?;
        for source in &self.sources {
            if source.length() > 0 {
                let mut reader = source.system.read(&source.path, 0, u64::MAX)?;
                pour(&mut reader, &mut writer, "getmerge")?;
            }
            if self.newline && (source.length() > 0 || !self.skip_empty) {
                writer.write(Bytes::from_static(b"\n"))?;
            }
        }
        writer.close()
    }

    fn missing(&mut self, _shell: &mut Shell, item: &Item) -> Outcome {
        self.missing = true;
        Err(CommandError::missing(&item.text))
    }

    fn path(&mut self, shell: &mut Shell, item: &Item) -> Outcome {
        if !item.is_directory() {
            self.sources.push(item.clone());
            return Ok(());
        }
        // Directories within directories are left out.
        if shell.depth == 0 { walk::descend(self, shell, item) } else { Ok(()) }
    }

    fn is_sorted(&self) -> bool {
        true
    }
}

/// `-moveToLocal`, which Hadoop never had either.
pub struct MoveToLocal;

impl Command for MoveToLocal {
    fn options(&mut self, _shell: &mut Shell, _arguments: &mut Vec<String>) -> Outcome {
        Err(CommandError::Message("Option '-moveToLocal' is not implemented yet.".to_owned()))
    }

    fn path(&mut self, _shell: &mut Shell, _item: &Item) -> Outcome {
        Ok(())
    }
}
