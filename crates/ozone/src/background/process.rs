//! A process that is not a child of this one, as `/proc` shows it.

use std::ffi::OsStr;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};

/// A process. Its start time distinguishes it from a later one with the same pid.
pub struct Process {
    pub pid: i32,
    start_time: u64,
}

impl Process {
    /// The process with this pid, unless it has exited.
    pub fn find(pid: i32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok().filter(|_| pid > 0)?;
        let stat = String::from_utf8_lossy(&stat);
        // The fields of proc_pid_stat(5) from the third on; the name before them may contain blanks.
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let (state, threads, start_time) = (*fields.first()?, *fields.get(17)?, fields.get(19)?);
        // The main thread may be a zombie while other threads still hold locks and ports.
        let has_exited = matches!(state, "Z" | "X") && matches!(threads, "0" | "1");
        (!has_exited).then_some(Self { pid, start_time: start_time.parse().ok()? })
    }

    pub fn has_argument(&self, argument: &OsStr) -> bool {
        let line = fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        line.split(|byte| *byte == 0).any(|word| word == argument.as_encoded_bytes())
    }

    fn is_alive(&self) -> bool {
        Self::find(self.pid).is_some_and(|now| now.start_time == self.start_time)
    }

    /// Sends a signal and returns whether the process exited within `timeout`.
    pub fn end(&self, signal: Signal, timeout: Duration) -> io::Result<bool> {
        if let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.is_alive())
            && let Err(error) = kill_process(pid, signal)
        {
            return if self.is_alive() { Err(error.into()) } else { Ok(true) };
        }
        let began = Instant::now();
        while self.is_alive() && began.elapsed() < timeout {
            std::thread::sleep(super::POLL);
        }
        Ok(!self.is_alive())
    }
}
