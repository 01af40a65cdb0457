//! Signals. A signal stays pending in the kernel until a thread with the turn returns to the program. SIGSTOP and SIGCONT are only simulated.

use libc::{SIGCHLD, SIGCONT, SIGKILL, SIGSTOP, SIGSYS, SIGURG, SIGWINCH};

use crate::trap::call::{Call, Outcome};
use crate::trap::kernel::{self, SignalAction};
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::Pid;

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns the action of a pending signal that would interrupt the call, if there is one.
pub fn deliverable(call: &Call) -> Option<SignalAction> {
    let pending = kernel::pending_signals() & !call.context.signal_mask;
    (1..=64).filter(|signal| pending & bit(*signal) != 0).find_map(|signal| {
        let action = kernel::signal_action(signal);
        let is_ignored = action.handler == libc::SIG_IGN
            || action.handler == libc::SIG_DFL && matches!(signal, SIGCHLD | SIGURG | SIGWINCH);
        (!is_ignored).then_some(action)
    })
}

/// Whether an interrupted call is repeated, by the rules of signal(7).
pub fn restarts(call: &Call) -> bool {
    use libc::*;
    let transfers = [
        SYS_read,
        SYS_readv,
        SYS_recvfrom,
        SYS_recvmsg,
        SYS_write,
        SYS_writev,
        SYS_sendto,
        SYS_sendmsg,
    ];
    let waits = [SYS_wait4, SYS_waitid, SYS_accept, SYS_accept4];
    (transfers.contains(&call.number()) || waits.contains(&call.number()))
        && deliverable(call).is_some_and(|action| action.flags & SA_RESTART as u64 != 0)
}

/// Serves `rt_sigaction`. The program can neither handle nor block SIGSYS, with which the library traps its calls.
pub fn set_action(call: &Call) -> Outcome {
    let mut action = call.pointer(1).read::<SignalAction>().ok().filter(|_| call.int(0) != SIGSYS);
    if let Some(action) = &mut action {
        action.mask &= !bit(SIGSYS);
    }
    call.forward_signal_action(action.as_ref())
}

pub fn set_mask(call: &mut Call) -> Outcome {
    let old = call.context.signal_mask;
    if let Ok(given) = call.pointer(1).read::<u64>() {
        let mask = match call.int(0) {
            libc::SIG_BLOCK => old | given,
            libc::SIG_UNBLOCK => old & !given,
            libc::SIG_SETMASK => given,
            _ => return Err(libc::EINVAL),
        };
        call.context.signal_mask = mask & !bit(SIGSYS);
    }
    call.pointer(2).write(old);
    Ok(0)
}

pub fn set_stack(call: &mut Call) -> Outcome {
    let given = call.pointer(0).read();
    call.forward()?;
    call.context.signal_stack = given.unwrap_or(call.context.signal_stack);
    Ok(0)
}

/// Serves `pause` and `sigsuspend`. Unlike in Linux, the mask of `sigsuspend` stays in force afterwards. Shells set their own mask next anyway.
pub fn suspend(call: &mut Call) -> Outcome {
    if call.number() == libc::SYS_rt_sigsuspend {
        call.context.signal_mask = call.pointer(0).read::<u64>()? & !bit(SIGSYS);
    }
    while deliverable(call).is_none() {
        turn::wait(call, &[], Deadline::NEVER)?;
    }
    Err(libc::EINTR)
}

pub fn kill(call: &Call) -> Outcome {
    let (target, signal) = (call.int(0), call.int(1));
    // With signal 0, the kernel only checks that the target exists and may be signalled.
    kernel::kill(target, 0)?;
    let me = world().thread().pid;
    let group = if target == 0 { kernel::process_group(me) } else { Some(-target) };
    let is_target =
        |pid: &Pid| if target > 0 { *pid == target } else { kernel::process_group(*pid) == group };
    let mut targets: Vec<Pid> = world().processes.keys().copied().filter(is_target).collect();
    targets.sort_by_key(|pid| *pid == me);
    targets.into_iter().try_fold(0, |_, pid| send(pid, pid, signal, || kernel::kill(pid, signal)))
}

pub fn kill_thread(call: &Call) -> Outcome {
    send(call.int(0), call.int(1), call.int(2), || call.forward())
}

fn send(pid: Pid, tid: Pid, signal: i32, send_really: impl FnOnce() -> Outcome) -> Outcome {
    match signal {
        0 => return send_really(),
        SIGSTOP => {
            world().scheduler.stop(pid);
            if world().thread().pid == pid {
                turn::yield_now();
            }
        }
        SIGCONT => world().scheduler.resume(pid),
        SIGKILL => {
            send_really()?;
            kernel::has_ended(pid, -1);
            world().remove_process(pid);
        }
        _ => {
            send_really()?;
            world().scheduler.interrupt(tid);
        }
    }
    Ok(0)
}
