//! A daemon process under test.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::TIMEOUT;

const TAIL_LINES: usize = 60;
/// What `ozone local run` prints last when it starts.
const BANNER_END: &str = "Press Ctrl-C";

/// The processes that have started and must not exit.
static WATCHED: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

/// A process that is killed when it is dropped. If the test has failed, the end of its standard error is printed.
///
/// If the process exits by itself after [`Self::wait_for_line`], the test program fails at once. Its clients would
/// otherwise retry for minutes, and then report a timeout instead of the cause.
pub struct Daemon {
    child: Child,
    /// The mutex only makes the daemon `Sync`.
    lines: Mutex<Receiver<String>>,
    log: NamedTempFile,
}

impl Daemon {
    /// Starts the command.
    ///
    /// # Panics
    /// It cannot be started.
    pub fn spawn(command: &mut Command) -> Self {
        let log = NamedTempFile::new().expect("a temporary file");
        command.env(invariant::VARIABLE, "1");
        command.stdout(Stdio::piped()).stderr(log.reopen().expect("the log"));
        let mut child = command.spawn().expect("the program");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, lines) = mpsc::channel();
        let (pid, path) = (child.id(), log.path().to_owned());
        let test = thread::current().name().unwrap_or("a test").to_owned();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).for_each(|line| drop(sender.send(line)));
            fail_if_watched(&test, pid, &path);
        });
        Self { child, lines: lines.into(), log }
    }

    /// Starts an `ozone local run` command, and waits until the cluster is ready.
    ///
    /// # Panics
    /// It fails to start.
    #[track_caller]
    pub fn start_cluster(command: &mut Command) -> Self {
        let mut daemon = Self::spawn(command);
        daemon.banner();
        daemon
    }

    /// Waits until `ozone local run` is ready, and returns what it has printed.
    ///
    /// # Panics
    /// It fails to start.
    #[track_caller]
    pub fn banner(&mut self) -> Vec<String> {
        self.wait_for_line(BANNER_END)
    }

    /// Waits for a line of standard output with this prefix, and returns the lines before it.
    ///
    /// # Panics
    /// The process exits first, or the wait times out.
    #[track_caller]
    pub fn wait_for_line(&mut self, prefix: &str) -> Vec<String> {
        let mut before = Vec::new();
        loop {
            match self.lines.get_mut().recv_timeout(TIMEOUT) {
                Ok(line) if line.starts_with(prefix) => break,
                Ok(line) => before.push(line),
                Err(RecvTimeoutError::Timeout) => {
                    panic!("timed out waiting for {prefix:?} after {before:#?}")
                }
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("the daemon exited before it printed {prefix:?}: {before:#?}")
                }
            }
        }
        WATCHED.lock().insert(self.pid());
        before
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Whether the process has not exited.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// What it has written to standard error.
    pub fn log(&self) -> String {
        read_lossy(self.log.path())
    }

    /// Sends SIGTERM and returns the exit code.
    ///
    /// # Panics
    /// The process does not exit in time.
    #[track_caller]
    pub fn stop(&mut self) -> Option<i32> {
        WATCHED.lock().remove(&self.pid());
        assert!(signal("TERM", self.pid()), "failed to send SIGTERM");
        let deadline = Instant::now() + TIMEOUT;
        while self.is_running() {
            assert!(Instant::now() < deadline, "the daemon did not exit after SIGTERM");
            thread::sleep(Duration::from_millis(5));
        }
        self.child.wait().expect("it has exited").code()
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        WATCHED.lock().remove(&self.pid());
        // Both fail only if the process is gone already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            print_log_tail(self.log.path());
        }
    }
}

/// Prints the last lines of a log into the output of the current test.
pub fn print_log_tail(path: &Path) {
    eprintln!("{}", tail(path));
}

fn read_lossy(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn tail(path: &Path) -> String {
    let log = read_lossy(path);
    let lines: Vec<&str> = log.lines().collect();
    let last = &lines[lines.len().saturating_sub(TAIL_LINES)..];
    format!("---- the end of {} ----\n{}", path.display(), last.join("\n"))
}

fn signal(name: &str, pid: u32) -> bool {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("kill -{name} {pid}")]).status().is_ok_and(|it| it.success())
}

/// A process has closed its output. No thread can make the test panic, so this ends the test program.
fn fail_if_watched(test: &str, pid: u32, log: &Path) {
    let mut watched = WATCHED.lock();
    if !watched.remove(&pid) {
        return;
    }
    // `eprintln!` would go to the test harness, which does not get to print it.
    let _ = writeln!(io::stderr(), "\n{test} FAILED: its daemon has exited\n{}", tail(log));
    for other in watched.iter() {
        signal("KILL", *other);
    }
    std::process::exit(101);
}
