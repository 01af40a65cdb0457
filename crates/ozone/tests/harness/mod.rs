//! What the test binaries share: `ozone` commands, a [`cluster::Cluster`], and the checks at the end of a test.

pub mod checks;
pub mod cluster;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use walkdir::{DirEntry, WalkDir};

pub const OZONE: &str = env!("CARGO_BIN_EXE_ozone");
/// Longer than [`test_support::TIMEOUT`], because reconstruction and deletion take several heartbeats and scans.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

/// What a command printed, and its exit code.
#[derive(Debug)]
pub struct Outcome {
    command: String,
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Outcome {
    pub fn of(command: &mut Command) -> Self {
        Self::new(command.output().unwrap(), command)
    }

    pub fn with_input(command: &mut Command, input: impl AsRef<[u8]>) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // The write may fail, because the command may exit without reading its input.
        let _ = child.stdin.take().unwrap().write_all(input.as_ref());
        Self::new(child.wait_with_output().unwrap(), command)
    }

    fn new(output: Output, command: &Command) -> Self {
        let code = output.status.code().unwrap_or_else(|| panic!("{command:?}: {output:?}"));
        let [out, err] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        Self { command: format!("{:?}", command.get_args().collect::<Vec<_>>()), code, out, err }
    }

    pub fn is_ok(&self) -> bool {
        self.code == 0
    }

    /// Standard output, then standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.out, self.err)
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert!(self.is_ok(), "{self:#?}");
        self.out
    }

    /// The standard error of a command that must fail.
    #[track_caller]
    pub fn error(self) -> String {
        assert!(!self.is_ok(), "{} succeeded: {}", self.command, self.text());
        self.err
    }

    #[track_caller]
    pub fn fails(&self, code: i32, message: &str) {
        assert!(self.code == code && self.err.contains(message), "{self:#?}");
    }

    #[track_caller]
    pub fn json(self) -> Value {
        serde_json::from_str(&self.ok()).unwrap()
    }

    /// Parses the standard output as a sequence of JSON documents.
    pub fn documents(&self) -> Vec<Value> {
        serde_json::Deserializer::from_str(&self.out).into_iter().map(Result::unwrap).collect()
    }
}

/// An `ozone` command without a configuration.
pub fn command(directory: &Path, words: &str) -> Command {
    let mut command = Command::new(OZONE);
    command.current_dir(directory).env_remove("OZONE_CONF_DIR").args(words.split_whitespace());
    command
}

pub fn ozone(directory: &Path, words: &str) -> Outcome {
    Outcome::of(&mut command(directory, words))
}

/// Repeats an attempt until it succeeds. On a timeout, the test fails with the last error.
#[track_caller]
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "timed out: {error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    retry(|| holds().then_some(()).ok_or_else(|| what.to_owned()));
}

/// The files and directories below a directory, sorted.
pub fn paths(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    WalkDir::new(directory).sort_by_file_name().into_iter().flatten().map(DirEntry::into_path)
}

pub fn files(directory: &Path) -> Vec<PathBuf> {
    paths(directory).filter(|path| path.is_file()).collect()
}

/// The files below a directory, by relative path.
pub fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| {
        (path.strip_prefix(directory).unwrap().to_owned(), std::fs::read(path).unwrap())
    };
    files(directory).into_iter().map(read).collect()
}
