//! What has to be in order when a signal ends the program: temporary files go, and a step that must not be left
//! half done is finished first (Hadoop has `deleteOnExit` for it).
//!
//! ```text
//!  Ctrl-C, SIGTERM, SIGHUP ─► wait for a Step that is under way ─► remove every Temporary ─► exit 128 + signal
//!                    again ─► remove, and exit at once
//! ```
//! Nothing listens before the first of them is made: until then a signal ends the program as ever.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How long a signal waits for a step that is under way.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

static FILES: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static STEP: Mutex<()> = Mutex::new(());
static ELSEWHERE: AtomicBool = AtomicBool::new(false);

/// A file that is to go if the program ends before it is whole.
#[derive(Debug)]
pub struct Temporary(PathBuf);

impl Temporary {
    /// What `make` makes at `path` is of no use to anybody else. No signal comes between.
    ///
    /// # Errors
    /// Those of `make`; what is at `path` then stays.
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

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Does with it what makes it another file; from then on it stays. No signal comes between.
    ///
    /// # Errors
    /// Those of `last`; the file is still temporary then.
    pub fn settle<E>(&self, last: impl FnOnce(&Path) -> Result<(), E>) -> Result<(), E> {
        let mut files = FILES.lock();
        last(&self.0)?;
        files.remove(&self.0);
        Ok(())
    }

    /// Leaves the file where it is.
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

/// A signal waits until this is dropped.
pub struct Step(#[expect(dead_code, reason = "held, not read")] MutexGuard<'static, ()>);

impl Step {
    /// Begins a step that must not be left half done. One at a time.
    pub fn begin() -> Self {
        listen();
        Self(STEP.lock())
    }
}

/// A guard that marks signals as handled by other code until it is dropped.
pub struct Elsewhere;

impl Elsewhere {
    /// Hands signals over.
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
        // Before anything temporary exists: a thread of its own may begin late.
        let started = Listener::new().and_then(|listener| {
            std::thread::Builder::new().name("signals".to_owned()).spawn(move || listener.serve())
        });
        if let Err(error) = started {
            tracing::debug!(%error, "failed to install signal handlers; an interrupt will skip the cleanup");
        }
    });
}

/// Has the signals that end the program.
struct Listener {
    runtime: Runtime,
    streams: Vec<(i32, Signal)>,
}

impl Listener {
    /// From now on the signals end nothing by themselves.
    fn new() -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let streams = {
            let _context = runtime.enter();
            // What the caller has us ignore (`nohup`, a job in the background) stays ignored.
            [libc::SIGINT, libc::SIGTERM, libc::SIGHUP]
                .into_iter()
                .filter(|number| !is_ignored(*number))
                .map(|number| Ok((number, signal(SignalKind::from_raw(number))?)))
                .collect::<std::io::Result<Vec<_>>>()
        };
        match streams {
            Ok(streams) => Ok(Self { runtime, streams }),
            Err(error) => {
                // Dropping it may wait, which an async caller must not.
                runtime.shutdown_background();
                Err(error)
            }
        }
    }

    /// Acts upon signals for as long as the process lives.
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

/// Removes what is temporary, and ends the process as shells expect it after a signal.
fn leave(number: i32) -> ! {
    // Held until the end: no other file becomes temporary, and none is moved into place.
    let files = FILES.lock();
    for file in &*files {
        let _ = fs::remove_file(file);
    }
    std::process::exit(128 + number)
}

fn is_ignored(number: i32) -> bool {
    handler(number) == Some(libc::SIG_IGN)
}

/// What the process does on a signal.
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
