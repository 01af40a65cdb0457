//! Cleanup when a signal ends the program: a running critical step finishes first, then temporary
//! files are removed (like Hadoop's `deleteOnExit`).
//!
//! ```text
//!  Ctrl-C, SIGTERM, SIGHUP ─► wait for a running Step ─► remove every Temporary ─► exit 128 + signal
//!            second signal ─► remove, and exit at once
//! ```
//! Handlers are installed when the first [`Step`] or [`Temporary`] is created. Until then, signals
//! have their default effect.

#![expect(unsafe_code, reason = "no safe call reads a signal's disposition")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How long the signal handler waits for a running [`Step`] before it exits.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

static FILES: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static STEP: Mutex<()> = Mutex::new(());
static ELSEWHERE: AtomicBool = AtomicBool::new(false);

/// A temporary file that is removed on drop, or when a signal ends the program.
#[derive(Debug)]
pub struct Temporary(PathBuf);

impl Temporary {
    /// Creates a file at `path` with `make` and registers it as temporary. Signal cleanup cannot
    /// run between the two.
    ///
    /// # Errors
    /// The error of `make`; anything at `path` is then left alone.
    pub fn new<T, E>(
        path: PathBuf,
        make: impl FnOnce(&Path) -> Result<T, E>,
    ) -> Result<(T, Self), E> {
        listen();
        let mut files = FILES.lock();
        let made = make(&path)?;
        files.insert(path.clone());
        Ok((made, Self(path)))
    }

    /// Returns the path of the temporary file.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Runs `last`, such as a rename into place, and then cancels the file's removal. Signal
    /// cleanup cannot run between the two.
    ///
    /// # Errors
    /// The error of `last`; the file then remains temporary.
    pub fn settle<E>(&self, last: impl FnOnce(&Path) -> Result<(), E>) -> Result<(), E> {
        let mut files = FILES.lock();
        last(&self.0)?;
        files.remove(&self.0);
        Ok(())
    }

    /// Cancels the file's removal, so that it stays at its temporary path.
    pub fn keep(&self) {
        FILES.lock().remove(&self.0);
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if FILES.lock().remove(&self.0) {
            // Ignore the error: any earlier failure has been reported, and a leftover file is
            // harmless.
            let _ = fs::remove_file(&self.0);
        }
    }
}

/// A guard for a critical step. Exit on a signal is delayed until the guard is dropped or a timeout
/// expires.
pub struct Step(#[expect(dead_code, reason = "held, not read")] MutexGuard<'static, ()>);

impl Step {
    /// Begins a step that a signal must not interrupt. Only one step runs at a time.
    pub fn begin() -> Self {
        listen();
        Self(STEP.lock())
    }
}

/// A guard that marks signals as handled by other code until it is dropped.
pub struct Elsewhere;

impl Elsewhere {
    /// Makes this module ignore signals until the guard is dropped, so that the caller can handle
    /// them.
    pub fn begin() -> Self {
        ELSEWHERE.store(true, Ordering::Relaxed);
        Self
    }
}

impl Drop for Elsewhere {
    fn drop(&mut self) {
        ELSEWHERE.store(false, Ordering::Relaxed);
    }
}

fn listen() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // Install the handlers on this thread, before any temporary file exists, because the
        // listener thread may start late.
        let started = Listener::new().and_then(|listener| {
            std::thread::Builder::new().name("signals".to_owned()).spawn(move || listener.serve())
        });
        if let Err(error) = started {
            tracing::debug!(%error, "failed to install signal handlers; an interrupt will skip the cleanup");
        }
    });
}

/// Receives SIGINT, SIGTERM and SIGHUP, and cleans up before exiting.
struct Listener {
    runtime: Runtime,
    streams: Vec<(i32, Signal)>,
}

impl Listener {
    /// Installs the signal handlers, which replaces the default action of ending the process.
    fn new() -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let streams = {
            let _context = runtime.enter();
            // Signals that the parent process set to ignored (`nohup`, a background job) stay
            // ignored.
            [libc::SIGINT, libc::SIGTERM, libc::SIGHUP]
                .into_iter()
                .filter(|number| !is_ignored(*number))
                .map(|number| Ok((number, signal(SignalKind::from_raw(number))?)))
                .collect::<std::io::Result<Vec<_>>>()
        };
        match streams {
            Ok(streams) => Ok(Self { runtime, streams }),
            Err(error) => {
                // Dropping a runtime can block, which is not allowed in an async caller.
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// Handles signals until the process exits.
    fn serve(self) {
        let Self { runtime, mut streams } = self;
        runtime.block_on(async {
            let mut is_exiting = false;
            loop {
                let number = std::future::poll_fn(|cx| {
                    let came = |(number, stream): &mut (i32, Signal)| {
                        stream.poll_recv(cx).is_ready().then_some(*number)
                    };
                    streams
                        .iter_mut()
                        .find_map(came)
                        .map_or(std::task::Poll::Pending, std::task::Poll::Ready)
                })
                .await;
                if ELSEWHERE.load(Ordering::Relaxed) {
                    continue;
                }
                if std::mem::replace(&mut is_exiting, true) {
                    leave(number);
                }
                std::thread::spawn(move || {
                    let _step = STEP.try_lock_for(STEP_TIMEOUT);
                    leave(number);
                });
            }
        })
    }
}

/// Removes all temporary files and exits with 128 plus the signal number, as shells expect.
fn leave(number: i32) -> ! {
    // Hold the lock until exit, so that no temporary file is created or moved into place meanwhile.
    let files = FILES.lock();
    for file in &*files {
        let _ = fs::remove_file(file);
    }
    std::process::exit(128 + number)
}

fn is_ignored(number: i32) -> bool {
    handler(number) == Some(libc::SIG_IGN)
}

/// Returns the process's current handler for a signal, or `None` if it cannot be queried.
fn handler(number: i32) -> Option<libc::sighandler_t> {
    // SAFETY: all-zero is a valid `sigaction`: integers, and no handler.
    let mut old: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: nothing is changed, and `old` lives through the call.
    let asked = unsafe { libc::sigaction(number, std::ptr::null(), &raw mut old) };
    (asked == 0).then_some(old.sa_sigaction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_signal_ends_the_program_by_itself_once_a_temporary_file_exists() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let (caught, temporary) = Temporary::new(path.clone(), |path| {
            fs::write(path, "half")?;
            Ok::<_, std::io::Error>([libc::SIGINT, libc::SIGTERM, libc::SIGHUP].map(handler))
        })
        .unwrap();
        assert!(!caught.contains(&Some(libc::SIG_DFL)), "{caught:?}");
        drop(temporary);
        assert!(!path.exists());
    }
}
