//! Process 1 of the run, which lives in real time. It passes the turn for a process that a signal has ended, and ends a run that hangs.

use std::fmt::Arguments;
use std::fs::{self, File};
use std::io::Write;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use crate::trap::kernel;
use crate::trap::shared::{self, world};
use crate::turn;
use crate::world::Pid;

/// The exit code of a run in which the library has failed (`EX_SOFTWARE`).
const FAILED: i32 = 70;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a thread may keep the turn before the run counts as hung. This is real time, and long enough for an overloaded machine.
const TURN_DURATION_MAX: Duration = Duration::from_secs(300);

/// Watches the run, and exits with the exit code of the first process. The kernel then kills the rest of the PID namespace.
pub fn supervise(first: Pid) -> ! {
    let turn = shared::turn();
    let (mut switches, mut last_switch) = (0, Instant::now());
    loop {
        std::thread::sleep(POLL_INTERVAL);
        if turn.has_failed.load(SeqCst) {
            kernel::exit(FAILED);
        }
        while let Some((pid, status)) = kernel::reap() {
            if pid == first {
                let signal = libc::WIFSIGNALED(status).then(|| 128 + libc::WTERMSIG(status));
                kernel::exit(signal.unwrap_or(libc::WEXITSTATUS(status)));
            }
        }
        if std::mem::replace(&mut switches, turn.switches.load(SeqCst)) != switches {
            last_switch = Instant::now();
            continue;
        }
        let pid = turn.pid.load(SeqCst);
        // The process may have passed the turn just before it ended.
        if pid != first && kernel::has_ended(pid, 0) && turn.pid.load(SeqCst) == pid {
            world().remove_process(pid);
            turn::grant(turn::choose_successor());
        } else if last_switch.elapsed() > TURN_DURATION_MAX {
            report_hang(pid, turn.tid.load(SeqCst));
        }
    }
}

fn report_hang(pid: Pid, tid: Pid) -> ! {
    let read =
        |name| fs::read_to_string(format!("/proc/{pid}/task/{tid}/{name}")).unwrap_or_default();
    let [thread, command, call] =
        ["comm", "cmdline", "syscall"].map(|name| read(name).replace(['\0', '\n'], " "));
    exit_with(format_args!(
        "thread {thread}of {command}has kept the turn for {TURN_DURATION_MAX:?}; system call: {call}"
    ))
}

/// Ends the run from any of its processes.
pub fn fail_run(reason: Arguments) -> ! {
    if let Ok(mut output) = File::options().append(true).open("/proc/1/fd/2") {
        let command =
            fs::read_to_string("/proc/self/cmdline").unwrap_or_default().replace('\0', " ");
        let _ = writeln!(output, "lockstep: {command}{reason}");
    }
    shared::turn().has_failed.store(true, SeqCst);
    kernel::exit(FAILED)
}

pub fn exit_with(reason: Arguments) -> ! {
    eprintln!("lockstep: {reason}");
    kernel::exit(FAILED)
}
