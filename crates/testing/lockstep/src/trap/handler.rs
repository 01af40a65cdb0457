//! Syscall user dispatch: the kernel answers each system call of the program with SIGSYS.
//!
//! The handler blocks all signals. A thread without the turn is always in it, so the program's handlers run only with the turn.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::call::{Call, Context};
use super::gate::{self, syscall};
use super::kernel::SignalAction;
use crate::world::{Errno, scheduler::ThreadId};
use crate::{calls, turn};

const PR_SET_SYSCALL_USER_DISPATCH: usize = 59;
const PR_SYS_DISPATCH_ON: usize = 1;
const SA_RESTORER: u64 = 0x0400_0000;

/// The selector that the kernel reads at each system call. It is false while the library runs, so that the library can use `std`.
static IS_TRAPPING: AtomicBool = AtomicBool::new(false);

/// Prepares a new program, whose calls are trapped from `start_trapping` on.
pub fn install() -> Result<(), Errno> {
    let action = SignalAction {
        handler: handle as *const () as usize,
        flags: libc::SA_SIGINFO as u64 | SA_RESTORER,
        restorer: gate::sigreturn(),
        mask: u64::MAX,
    };
    // SAFETY: The handler has the signature that `SA_SIGINFO` demands, and the restorer calls `rt_sigreturn`.
    unsafe {
        syscall(
            libc::SYS_rt_sigaction,
            [libc::SIGSYS as usize, (&raw const action) as usize, 0, size_of::<u64>()],
        )
    }?;
    enable_for_thread()
}

pub fn start_trapping() {
    IS_TRAPPING.store(true, Relaxed);
}

/// Enables trapping for the calling thread. Neither a new thread nor a new process inherits that setting.
fn enable_for_thread() -> Result<(), Errno> {
    let gate = gate::range();
    let arguments = [
        PR_SET_SYSCALL_USER_DISPATCH,
        PR_SYS_DISPATCH_ON,
        gate.start,
        gate.len(),
        IS_TRAPPING.as_ptr() as usize,
    ];
    // SAFETY: The selector is a static byte that is 0 or 1.
    unsafe { syscall(libc::SYS_prctl, arguments) }.map(drop)
}

/// The first thing that a new thread or process does.
pub(super) extern "C" fn start_child(thread: ThreadId) {
    enable_for_thread().expect("it has worked for the parent");
    turn::receive(thread);
    start_trapping();
}

extern "C" fn handle(_signal: i32, _info: usize, context: &mut Context) {
    IS_TRAPPING.store(false, Relaxed);
    // SAFETY: glibc returns the address of this thread's `errno`, which the library's own calls must not change.
    let (errno, saved) = unsafe { (libc::__errno_location(), *libc::__errno_location()) };
    calls::serve(Call::new(context));
    // SAFETY: As above.
    unsafe { *errno = saved };
    start_trapping();
}
