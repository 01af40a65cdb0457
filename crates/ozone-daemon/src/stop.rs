//! What ends a daemon: a signal, or a part of it that gives up.

use std::future::Future;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// What shells are told by a daemon that gave up.
const EXIT_CODE_FAILED: u8 = 255;

static GAVE_UP: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// A part of this process cannot go on: whoever waits in [`Stop::requested`] ends the whole, so that its supervisor
/// starts it again.
pub fn give_up(reason: &str) {
    tracing::error!(reason, "fatal error; shutting down");
    GAVE_UP.send_replace(true);
}

/// SIGTERM, and SIGINT from the keyboard. Made once, when the process starts: a signal that comes while
/// nobody waits is remembered. (Once anybody has listened, signals no longer end the process by themselves,
/// and in a container, where it is the first one, they never do.)
pub struct Stop {
    terminate: Signal,
    interrupt: Signal,
    asked: Option<Asked>,
    deadline: Option<Duration>,
}

/// The process was asked to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asked {
    /// What shells expect of a process that a signal interrupted.
    pub exit_code: u8,
}

impl Stop {
    /// Listens from now on.
    ///
    /// # Errors
    /// Signals cannot be listened to.
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            asked: None,
            deadline: None,
        })
    }

    /// Ends the process if it is still there so long after it was asked to stop.
    #[must_use]
    pub fn within(self, deadline: Duration) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    fn begin(&mut self, exit_code: u8) -> Asked {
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

    /// Does something, unless the process is asked to stop first: then it is left as it stands.
    ///
    /// # Errors
    /// Asked to stop.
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
