//! What all commands share: file systems, globbing, output, errors and the exit code.

use std::collections::HashMap;
use std::io::{self, BufWriter, Stdout, Write};
use std::sync::Arc;

use chrono::Local;
use ozone_cli::output::stderr_line;
use ozone_client::OzoneClient;
use ozone_client::fs::glob::{self, Glob};
use ozone_client::fs::{FileStatus, FsError};
use ozone_config::Configuration;
use tokio::runtime::Runtime;

use super::command_error::CommandError;
use super::local::LocalTree;
use super::path::{self, FsPath};
use super::system::{SharedSystem, System};

/// A path given on the command line or found while walking a directory, with its status.
#[derive(Clone)]
pub struct Item {
    /// The path as it is displayed to the user.
    pub text: String,
    /// The file system that contains the path.
    pub system: SharedSystem,
    /// The absolute path, with scheme and authority.
    pub path: FsPath,
    /// The file status, or `None` if the path does not exist.
    pub status: Option<FileStatus>,
}

impl Item {
    /// Whether the path exists.
    pub fn exists(&self) -> bool {
        self.status.is_some()
    }

    /// Whether the path is an existing directory.
    pub fn is_directory(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.is_directory)
    }

    /// Whether the path is an existing file.
    pub fn is_file(&self) -> bool {
        self.status.as_ref().is_some_and(|status| !status.is_directory)
    }

    /// Returns the length in bytes, or 0 if the path does not exist.
    pub fn length(&self) -> u64 {
        self.status.as_ref().map_or(0, |status| status.length)
    }

    /// Whether the path is written as a directory: it ends with a slash, `.` or `..`.
    pub fn looks_like_directory(&self) -> bool {
        matches!(self.text.rsplit('/').next(), Some("" | "." | ".."))
    }

    /// Returns the display path of the child `name`.
    fn text_of(&self, name: &str) -> String {
        match &self.text[..] {
            "." => name.to_owned(),
            text if text.ends_with('/') => format!("{text}{name}"),
            text => format!("{text}/{name}"),
        }
    }

    /// Returns the item for a child that a directory listing returned.
    pub fn listed(&self, status: FileStatus) -> Self {
        let name = status.path.rsplit('/').next().unwrap_or_default().to_owned();
        Self {
            text: self.text_of(&name),
            system: self.system.clone(),
            path: self.path.child(&name),
            status: Some(status),
        }
    }

    /// Converts the entries of a directory listing to items. A flat bucket layout can hold names
    /// that are not valid paths, such as `a/../b`. Such names would escape the directory, so they
    /// are reported as errors instead.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn entries(
        &self,
        shell: &mut Shell,
        found: Vec<FileStatus>,
    ) -> Result<Vec<Self>, CommandError> {
        let mut entries = Vec::with_capacity(found.len());
        for status in found {
            let name = status.path.rsplit('/').next().unwrap_or_default();
            let is_below = status.path.len() > self.path.path.len();
            if matches!(name, "" | "." | "..") || !is_below {
                let text = self.text_of(if is_below { name } else { "" });
                let what = "Not a valid path name; use `ozone sh key` to access its keys";
                shell.report(CommandError::path(&text, what))?;
                continue;
            }
            entries.push(self.listed(status));
        }
        Ok(entries)
    }

    /// Looks up the child `name`, which need not exist.
    ///
    /// # Errors
    /// The file system cannot return the status of the path.
    pub fn child(&self, name: &str) -> Result<Self, CommandError> {
        let path = self.path.child(name);
        let status = status(&self.system, &path)?;
        Ok(Self { text: self.text_of(name), system: self.system.clone(), path, status })
    }

    /// Returns an item for a child that is assumed not to exist yet.
    pub fn new_child(&self, name: &str) -> Self {
        let (text, path) = (self.text_of(name), self.path.child(name));
        Self { text, system: self.system.clone(), path, status: None }
    }

    /// Returns this item with `suffix` appended to its name, without checking whether that path
    /// exists.
    pub fn with_suffix(&self, suffix: &str) -> Self {
        let trimmed = self.path.path.trim_end_matches('/');
        Self {
            text: format!("{}{suffix}", self.text.trim_end_matches('/')),
            system: self.system.clone(),
            path: self.path.with_path(&format!("{trimmed}{suffix}")),
            status: None,
        }
    }

    /// Reloads the status from the file system.
    ///
    /// # Errors
    /// The file system cannot return the status of the path.
    pub fn refresh(&mut self) -> Result<(), CommandError> {
        self.status = status(&self.system, &self.path)?;
        Ok(())
    }

    /// Whether the parent directory exists. If the path is written as a directory, checks the path
    /// itself.
    ///
    /// # Errors
    /// The file system cannot return the status of the path.
    pub fn parent_exists(&self) -> Result<bool, CommandError> {
        let parent = if self.looks_like_directory() { None } else { self.path.parent() };
        Ok(self.system.exists(parent.as_ref().unwrap_or(&self.path))?)
    }
}

fn status(system: &System, path: &FsPath) -> Result<Option<FileStatus>, CommandError> {
    match system.status(path) {
        Ok(status) => Ok(Some(status)),
        Err(FsError::NotFound(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The state of one `ozone fs` command invocation: file systems, output and error count.
pub struct Shell {
    /// The configuration of this invocation.
    pub conf: Configuration,
    /// Standard output.
    pub out: BufWriter<Stdout>,
    /// The command's name without its dash.
    pub name: String,
    /// The exit code to use if no error was reported.
    pub exit_code: u8,
    /// Number of errors reported so far.
    pub errors: u32,
    /// The current depth of the walk, in directories below the command-line argument.
    pub depth: usize,
    runtime: Runtime,
    systems: HashMap<String, SharedSystem>,
}

impl Drop for Shell {
    /// Writes that failed are aborted before the runtime ends.
    fn drop(&mut self) {
        for fs in self.systems.values().filter_map(|system| system.ozone()) {
            self.runtime.block_on(fs.client().clean_up());
        }
    }
}

impl Shell {
    /// Creates the shell for the command `name`, with no file system open yet.
    ///
    /// # Errors
    /// The runtime's threads cannot be started.
    pub fn new(conf: Configuration, name: &str) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(ozone_cli::transfer_threads())
            .enable_all()
            .build()?;
        Ok(Self {
            conf,
            out: BufWriter::new(io::stdout()),
            name: name.to_owned(),
            exit_code: 0,
            errors: 0,
            depth: 0,
            runtime,
            systems: HashMap::new(),
        })
    }

    /// Prints one line of command output.
    ///
    /// # Errors
    /// The output cannot be written.
    pub fn line(&mut self, text: &str) -> Result<(), CommandError> {
        self.out.write_all(text.as_bytes())?;
        Ok(self.out.write_all(b"\n")?)
    }

    /// Prints and counts a non-fatal error, so that the command can continue.
    ///
    /// # Errors
    /// Returns the given error unchanged if it is fatal.
    pub fn report(&mut self, command_error: CommandError) -> Result<(), CommandError> {
        match command_error {
            CommandError::NotFound(text)
            | CommandError::AlreadyExists(text)
            | CommandError::Message(text) => {
                self.errors += 1;
                self.warn(text.lines().next().unwrap_or_default());
                Ok(())
            }
            other => Err(other),
        }
    }

    /// Prints a line on stderr, prefixed with the command name.
    pub fn warn(&mut self, text: &str) {
        // Flush stdout first, so that earlier output appears before the warning.
        let _ = self.out.flush();
        stderr_line!("{}: {text}", self.name);
    }

    /// Returns the default file system URI (`fs.defaultFS`), used for paths without a scheme.
    fn default_path(&self) -> Result<FsPath, CommandError> {
        let text = self.conf.string("fs.defaultFS", "file:///")?;
        Ok(FsPath::parse(&text))
    }

    /// Returns the file system of a path, opening it on first use.
    ///
    /// # Errors
    /// No file system matches the path, or it cannot be reached.
    pub fn system(&mut self, path: &FsPath) -> Result<SharedSystem, CommandError> {
        let mut wanted = path.clone();
        if path.scheme.is_none() || path.authority.is_none() {
            let default = self.default_path()?;
            if path.scheme.is_none() || path.scheme == default.scheme {
                wanted = default;
            }
        }
        wanted.path = "/".to_owned();
        let id = wanted.to_string();
        if let Some(known) = self.systems.get(&id) {
            return Ok(known.clone());
        }
        if path.scheme.is_none() && self.conf.written().next().is_none() {
            self.warn(
                "no cluster is configured (--config, OZONE_CONF_DIR): using the local file system",
            );
        }
        let handle = self.runtime.handle().clone();
        let system = Arc::new(System::open(&wanted, &self.conf, handle)?);
        self.systems.insert(id, system.clone());
        Ok(system)
    }

    /// Looks up a path literally, without glob expansion.
    ///
    /// # Errors
    /// The file system cannot return the status of the path.
    pub fn item(&mut self, text: &str) -> Result<Item, CommandError> {
        let system = self.system(&given(text)?)?;
        let path = qualified(&system, text);
        let status = status(&system, &path)?;
        Ok(Item { text: text.to_owned(), system, path, status })
    }

    /// Looks up a local path literally. A `file:` prefix is allowed.
    ///
    /// # Errors
    /// The file system cannot return the status of the path.
    pub fn local_item(&mut self, text: &str) -> Result<Item, CommandError> {
        let mut parsed = given(text)?;
        parsed.scheme = Some("file".to_owned());
        let shown = Some(parsed.path.clone()).filter(|path| !path.is_empty());
        let shown = shown.unwrap_or_else(|| ".".to_owned());
        let shown = if text.ends_with('/') && shown != "/" { format!("{shown}/") } else { shown };
        let system = self.system(&FsPath { authority: None, ..parsed })?;
        let path = qualified(&system, &shown);
        let status = status(&system, &path)?;
        Ok(Item { text: shown, system, path, status })
    }

    /// Returns the paths that match a glob pattern, sorted. A pattern without wildcards that
    /// matches nothing yields one item with no status.
    ///
    /// # Errors
    /// The pattern is invalid, or a file system lookup fails.
    pub fn glob(&mut self, text: &str) -> Result<Vec<Item>, CommandError> {
        let parsed = given(text)?;
        let system = self.system(&parsed)?;
        let Some(found) = self.matching(&system, &parsed.path)? else {
            let text = glob::unescape(text);
            let path = qualified(&system, &text);
            return Ok(vec![Item { text, system, path, status: None }]);
        };
        let mut items = Vec::with_capacity(found.len());
        for status in found {
            let path = system.root.with_path(&status.path);
            let text = if let Some(scheme) = &parsed.scheme {
                let authority = parsed.authority.as_deref().unwrap_or_default();
                format!("{scheme}://{authority}{}", path.path)
            } else if parsed.is_absolute() {
                path.path.clone()
            } else {
                path::relative(&system.working_directory, &path.path)
            };
            items.push(Item { text, system: system.clone(), path, status: Some(status) });
        }
        items.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(items)
    }

    /// Returns the statuses of the paths that match a pattern, or `None` if the pattern has no
    /// wildcard and the path does not exist.
    fn matching(
        &self,
        system: &System,
        text: &str,
    ) -> Result<Option<Vec<FileStatus>>, CommandError> {
        let flat = glob::expand(text)?;
        let (mut found, mut has_wildcard) = (Vec::new(), flat.len() > 1);
        for one in &flat {
            let whole = qualified(system, one).path;
            whole.split('/').try_for_each(path::check_colon).map_err(CommandError::Illegal)?;
            let glob = Glob::new(&whole)?;
            has_wildcard |= glob.has_wildcard();
            found.extend(match system.ozone() {
                Some(fs) => self.runtime.block_on(glob.find(fs))?,
                None => self.runtime.block_on(glob.find(&LocalTree))?,
            });
        }
        Ok((has_wildcard || !found.is_empty()).then_some(found))
    }
}

/// Parses a path from the command line. An invalid path is a usage error.
fn given(text: &str) -> Result<FsPath, CommandError> {
    FsPath::given(text).map_err(CommandError::Illegal)
}

/// Resolves `text` to an absolute path in `system`.
fn qualified(system: &System, text: &str) -> FsPath {
    let parsed = FsPath::parse(text);
    if parsed.path.is_empty() && system.ozone().is_some_and(|fs| !fs.is_rooted()) {
        return system.root.clone();
    }
    if parsed.is_absolute() {
        return system.root.with_path(&parsed.path);
    }
    system.root.with_path(&path::resolve(&system.working_directory, &parsed.path))
}

/// Makes the client print the reason for an OM retry on stderr whenever the reason changes.
pub fn report_waits(client: &OzoneClient) {
    let last_reason = parking_lot::Mutex::new(String::new());
    client.om().observe(Arc::new(move |reason| {
        let mut last_reason = last_reason.lock();
        if *last_reason != reason {
            stderr_line!("{reason}; retrying");
            reason.clone_into(&mut last_reason);
        }
    }));
}

/// Prints a line on stderr in the format of Hadoop's log.
pub fn log(level: &str, text: &str) {
    stderr_line!("{} {level} fs: {text}", Local::now().format("%Y-%m-%d %H:%M:%S,%3f"));
}
