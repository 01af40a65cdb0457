//! Threads and processes. They are real, and wait for each other in virtual time.

use libc::{CLONE_CHILD_CLEARTID, CLONE_THREAD, CLONE_VFORK, CLONE_VM, WNOHANG};

use super::time;
use crate::start;
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::memory::Pointer;
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::scheduler::Channel;
use crate::world::{Pid, clocks::Clock};

/// Where `si_pid` is in a `siginfo_t` that is read as integers.
const SIGINFO_PID_INDEX: usize = 4;

/// Serves `futex`. Every futex is treated as private to its process.
pub fn futex(call: &Call) -> Outcome {
    let (word, operation) = (call.pointer(0), call.int(1));
    let channel = Channel::Futex(world().thread().pid, word.address());
    let deadline = match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAIT => time::timeout(call.pointer(3)),
        libc::FUTEX_WAIT_BITSET => {
            let clock = if operation & libc::FUTEX_CLOCK_REALTIME == 0 {
                Clock::Monotonic
            } else {
                Clock::TimeOfDay
            };
            call.pointer(3)
                .read()
                .map_or(Deadline::NEVER, |end| Deadline::at(clock, time::from_timespec(end)))
        }
        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
            let count = world().scheduler.wake(channel, call.int(2) as usize);
            if count > 0 {
                turn::preempt_sometimes();
            }
            return Ok(count);
        }
        other => panic!("futex operation {other} is not implemented"),
    };
    if word.read::<i32>()? != call.int(2) {
        return Err(libc::EAGAIN);
    }
    turn::wait(call, &[channel], deadline).map(|()| 0)
}

/// Serves `clone`, `fork` and `vfork`. The last becomes `fork`, since the parent must not wait in the kernel.
/// As a result, `posix_spawn` reports a missing program as exit code 127.
pub fn clone(call: &Call) -> Outcome {
    let asked = if call.number() == libc::SYS_clone { call.int(0) } else { libc::SIGCHLD };
    let is_thread = asked & CLONE_THREAD != 0;
    let flags = if is_thread { asked } else { asked & !(CLONE_VM | CLONE_VFORK) };
    let child = world().scheduler.add();
    turn::reset(child);
    let tid =
        call.forward_clone(flags, child).inspect_err(|_| world().scheduler.remove(child))? as Pid;
    if tid != 0 {
        let mut world = world();
        let (pid, machine) = (world.thread().pid, world.thread().machine);
        let thread = world.scheduler.thread(child);
        (thread.pid, thread.tid, thread.machine) =
            (if is_thread { pid } else { tid }, tid, machine);
        thread.exit_futex = if flags & CLONE_CHILD_CLEARTID == 0 { 0 } else { call.size(3) };
        if !is_thread {
            world.fork(tid);
        }
    }
    Ok(tid as usize)
}

pub fn exec(call: &Call) -> Outcome {
    let variables = (0..).map_while(|index| {
        call.pointer(2).element::<Pointer>(index).read::<Pointer>().ok()?.non_null()
    });
    let mut environment = variables.map(Pointer::string).collect();
    let added = start::inherited_variables(&mut environment);
    call.forward_exec(&environment, &added)
}

pub fn exit_thread(call: &Call) -> Outcome {
    let pid = world().thread().pid;
    if world().scheduler.threads_of(pid).len() == 1 {
        return exit(call);
    }
    let mut world = world();
    let (me, exit_futex) = (world.scheduler.running, world.thread().exit_futex);
    world.scheduler.wake_all(Channel::Futex(pid, exit_futex));
    world.scheduler.remove(me);
    drop(world);
    call.forward_thread_exit(exit_futex, turn::choose_successor())
}

pub fn exit(call: &Call) -> Outcome {
    let pid = world().thread().pid;
    if pid != world().first {
        world().remove_process(pid);
        world().exiting = Some(pid);
        turn::grant(turn::choose_successor());
    }
    kernel::exit(call.int(0))
}

pub fn wait_for_child(call: &Call) -> Outcome {
    let is_wait4 = call.number() == libc::SYS_wait4;
    let options = if is_wait4 { 2 } else { 3 };
    loop {
        let result = call.forward_with(options, call.int(options) | WNOHANG)?;
        let child = if is_wait4 {
            result as Pid
        } else {
            call.pointer(2).element::<i32>(SIGINFO_PID_INDEX).read()?
        };
        if child != 0 || call.int(options) & WNOHANG != 0 {
            return Ok(result);
        }
        turn::wait(call, &[Channel::Kernel], Deadline::NEVER)?;
    }
}
