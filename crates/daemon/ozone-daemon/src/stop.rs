//! Daemon shutdown, triggered by a signal or by a fatal error in a component.

#![expect(unsafe_code, reason = "_exit")]

use std::future::Future;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ozone_config::{ConfigError, Configuration, Unit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// The exit code of a daemon that stops after a fatal error.
const EXIT_CODE_FAILED: u8 = 255;

static GAVE_UP: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

static HAS_BEGUN: AtomicBool = AtomicBool::new(false);

/// Whether this process is shutting down, so that its clients should turn to another.
pub fn has_begun() -> bool {
    HAS_BEGUN.load(Ordering::Relaxed)
}

/// How long an HTTP gateway goes on after the signal.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct Drain {
    /// How long the gateway keeps accepting connections, so that the load balancer has time to remove it.
    pub delay: Duration,
    /// How long the requests in progress may take after that. `None` leaves them the few seconds of any shutdown.
    pub timeout: Option<Duration>,
}

impl Drain {
    /// # Errors
    /// A setting is no duration.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let read = |key| conf.duration(key, Duration::ZERO, Unit::Seconds);
        let timeout = Some(read("ozonide.gateway.drain.timeout")?).filter(|it| !it.is_zero());
        Ok(Self { delay: read("ozonide.gateway.drain.delay")?, timeout })
    }

    /// By how much it prolongs a shutdown at most.
    pub fn total(self) -> Duration {
        self.delay.saturating_add(self.timeout.unwrap_or_default())
    }
}

/// Reports a fatal error. [`Stop::requested`] then returns, so that the process exits and its
/// supervisor restarts it.
pub fn give_up(reason: &str) {
    tracing::error!(reason, "fatal error; shutting down");
    GAVE_UP.send_replace(true);
}

/// Listens for SIGTERM and SIGINT. Create it once at process start, so that a signal that arrives
/// before the wait is remembered. Once a handler is installed, or if the process is PID 1 in a
/// container, signals do not terminate the process by themselves.
pub struct Stop {
    terminate: Signal,
    interrupt: Signal,
    asked: Option<Asked>,
    deadline: Option<Duration>,
}

/// The process was asked to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asked {
    /// The process exit code: 128 plus the signal number, or 255 after a fatal error.
    pub exit_code: u8,
}

impl Stop {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            asked: None,
            deadline: None,
        })
    }

    /// Forces the process to exit if shutdown takes longer than `deadline`.
    #[must_use]
    pub fn within(self, deadline: Duration) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    fn begin(&mut self, exit_code: u8) -> Asked {
        HAS_BEGUN.store(true, Ordering::Relaxed);
        if let Some(deadline) = self.deadline {
            std::thread::spawn(move || {
                std::thread::sleep(deadline);
                tracing::warn!(
                    ?deadline,
                    "shutdown timed out; the next start replays the Raft log"
                );
                // SAFETY: `_exit` has no preconditions. `exit` would run RocksDB's destructors under its running threads.
                unsafe { libc::_exit(exit_code.into()) }
            });
        }
        *self.asked.insert(Asked { exit_code })
    }

    /// Returns when the process is asked to stop; at once if it was before.
    pub async fn requested(&mut self) -> Asked {
        if let Some(asked) = self.asked {
            return asked;
        }
        let mut gave_up = GAVE_UP.subscribe();
        let number = tokio::select! {
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            Ok(_) = gave_up.wait_for(|gave_up| *gave_up) => return self.begin(EXIT_CODE_FAILED),
        };
        tracing::info!("received a signal; shutting down");
        let exit_code = u8::try_from(128 + number.as_raw_value()).unwrap_or(u8::MAX);
        self.begin(exit_code)
    }

    /// Runs `work`, cancelling it if shutdown is requested first.
    ///
    /// # Errors
    /// Shutdown was requested.
    pub async fn before<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Asked> {
        tokio::select! {
            biased;
            asked = self.requested() => Err(asked),
            done = work => Ok(done),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_that_comes_while_no_task_waits_is_not_lost() {
        let mut stop = Stop::listen().unwrap();
        assert_eq!(stop.before(async { 7 }).await, Ok(7));
        let me = std::process::id().to_string();
        let sent = std::process::Command::new("kill").arg(me).status().unwrap();
        assert!(sent.success());
        let asked = stop.requested().await;
        assert_eq!(asked.exit_code, 143);
        assert_eq!(stop.before(std::future::pending::<()>()).await, Err(asked));
    }
}
