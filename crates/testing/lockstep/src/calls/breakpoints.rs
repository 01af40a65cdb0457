//! Stops a process at its nth send, sync or log line.

use crate::trap::call::Call;
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::process::{Breakpoint, Event};
use crate::world::scheduler::Channel;
use crate::world::{Pid, clocks::Nanos};

/// Sets a breakpoint, and returns whether the process has reached it within `timeout`. If so, it is stopped as by SIGSTOP.
pub fn run_until(call: &Call, pid: Pid, breakpoint: Breakpoint, timeout: Nanos) -> bool {
    match world().processes.get_mut(&pid) {
        Some(process) => process.breakpoint = Some(breakpoint),
        None => return false,
    }
    let _ = turn::wait(call, &[Channel::Breakpoint(pid)], Deadline::after(timeout));
    let mut world = world();
    let is_used =
        world.processes.get_mut(&pid).is_some_and(|process| process.breakpoint.take().is_none());
    is_used && world.scheduler.is_stopped(pid)
}

/// Counts an event of the running process if its breakpoint `matches`, and stops the process at the last one.
pub fn count(matches: impl FnOnce(&Event) -> bool) {
    let mut world = world();
    let reached = world.process().breakpoint.take_if(|breakpoint| {
        breakpoint.events_left =
            breakpoint.events_left.saturating_sub(matches(&breakpoint.event).into());
        breakpoint.events_left == 0
    });
    if reached.is_some() {
        let pid = world.thread().pid;
        world.scheduler.stop(pid);
        world.scheduler.wake_all(Channel::Breakpoint(pid));
        drop(world);
        turn::yield_now();
    }
}
