//! A trapped system call, and the ways to let the kernel execute it.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, RawFd};
use std::sync::atomic::AtomicU32;

use libc::{REG_R8, REG_R9, REG_R10, REG_RAX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP};

use super::gate::{self, syscall};
use super::kernel::{self, SignalAction};
use super::memory::Pointer;
use crate::world::{Errno, scheduler::ThreadId};

pub type Outcome = Result<usize, Errno>;

const SYSCALL_INSTRUCTION_BYTES: usize = 2;
const STACK_ALIGNMENT: usize = 16;

/// The kernel's `struct ucontext`, from which the thread continues when the handler returns.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Context {
    flags: u64,
    link: usize,
    pub signal_stack: libc::stack_t,
    registers: [usize; 23],
    floating_point_state: usize,
    reserved: [u64; 8],
    pub signal_mask: u64,
}

pub struct Call<'handler> {
    pub context: &'handler mut Context,
    number: i64,
    arguments: [usize; 6],
}

impl<'handler> Call<'handler> {
    pub(super) fn new(context: &'handler mut Context) -> Self {
        let register = |name: i32| context.registers[name as usize];
        let arguments = [REG_RDI, REG_RSI, REG_RDX, REG_R10, REG_R8, REG_R9].map(register);
        Self { number: register(REG_RAX) as i64, arguments, context }
    }

    pub fn number(&self) -> i64 {
        self.number
    }

    pub fn size(&self, index: usize) -> usize {
        self.arguments[index]
    }

    pub fn int(&self, index: usize) -> i32 {
        self.arguments[index] as i32
    }

    pub fn pointer(&self, index: usize) -> Pointer {
        Pointer(self.arguments[index])
    }

    pub fn fd(&self) -> RawFd {
        self.int(0)
    }

    /// Borrows one of the program's descriptors as a `File`, without closing it afterwards.
    pub fn file(&self, fd: RawFd) -> Result<ManuallyDrop<File>, Errno> {
        // SAFETY: The number is not -1, and the file is never dropped.
        (fd >= 0).then(|| ManuallyDrop::new(unsafe { File::from_raw_fd(fd) })).ok_or(libc::EBADF)
    }

    pub fn finish(self, outcome: Outcome) {
        self.context.registers[REG_RAX as usize] = outcome.unwrap_or_else(|errno| -errno as usize);
    }

    /// Makes the program repeat the call after its signal handlers have run.
    pub fn restart(self) {
        self.context.registers[REG_RIP as usize] -= SYSCALL_INSTRUCTION_BYTES;
    }

    /// `rt_sigreturn` needs the program's stack pointer, so the program repeats it from the gate.
    pub fn return_from_signal(self) {
        self.context.registers[REG_RIP as usize] = gate::sigreturn();
    }

    pub fn forward(&self) -> Outcome {
        // SAFETY: The program has asked for exactly this call.
        unsafe { syscall(self.number, self.arguments) }
    }

    /// Forwards the call with one integer argument replaced: the flags, the timeout, or a command with the same layout.
    pub fn forward_with(&self, index: usize, value: i32) -> Outcome {
        let mut arguments = self.arguments;
        arguments[index] = value as usize;
        // SAFETY: The addresses and lengths are the program's own.
        unsafe { syscall(self.number, arguments) }
    }

    /// Forwards `rt_sigaction` with a copy of the program's action that has another mask, or with none.
    pub fn forward_signal_action(&self, action: Option<&SignalAction>) -> Outcome {
        let [signal, _, old, size, ..] = self.arguments;
        // SAFETY: The action lives during the call, and its handler is the program's choice.
        unsafe {
            syscall(
                libc::SYS_rt_sigaction,
                [signal, action.map_or(0, |action| std::ptr::from_ref(action) as usize), old, size],
            )
        }
    }

    /// Forwards `execve` with another environment. It returns only if it fails.
    pub fn forward_exec(&self, kept: &[&CStr], added: &[CString]) -> Outcome {
        let variables = kept.iter().copied().chain(added.iter().map(CString::as_c_str));
        let environment: Vec<_> = variables.map(CStr::as_ptr).chain([std::ptr::null()]).collect();
        let blocked = kernel::set_signal_mask(self.context.signal_mask);
        // SAFETY: The environment is an array of strings that ends with null. The rest is the program's.
        let failure = unsafe {
            syscall(libc::SYS_execve, [self.size(0), self.size(1), environment.as_ptr() as usize])
        };
        kernel::set_signal_mask(blocked);
        failure
    }

    /// Creates a thread or a process, which continues in the program once `child` has the turn.
    ///
    /// A child without a stack of its own returns 0 from here, so the caller must own nothing on the shared heap.
    pub fn forward_clone(&self, flags: i32, child: ThreadId) -> Outcome {
        let is_clone = self.number == libc::SYS_clone;
        let [_, stack, parent_tid, child_tid, tls, _] =
            if is_clone { self.arguments } else { [0; 6] };
        let clone_flags = flags.cast_unsigned() as usize;
        if stack == 0 {
            assert_eq!(flags & libc::CLONE_VM, 0, "two threads cannot share a stack");
            // SAFETY: The child gets a copy of the memory, and touches nothing shared before its turn.
            let pid =
                unsafe { syscall(libc::SYS_clone, [clone_flags, 0, parent_tid, child_tid, tls]) }?;
            if pid == 0 {
                super::handler::start_child(child);
            }
            return Ok(pid);
        }
        let mut context = *self.context;
        context.registers[REG_RSP as usize] = stack;
        context.registers[REG_RAX as usize] = 0;
        context.floating_point_state = 0;
        context.signal_stack.ss_flags = libc::SS_DISABLE;
        let top = (stack - size_of::<Context>()) / STACK_ALIGNMENT * STACK_ALIGNMENT;
        // SAFETY: The memory below the new stack pointer is unused, and `lockstep_clone` expects the context there.
        gate::decode(unsafe {
            (top as *mut Context).write(context);
            gate::lockstep_clone(clone_flags, top, parent_tid, child_tid, tls, child)
        })
    }

    /// Forwards the `exit` of a thread, for which the program has registered `exit_futex`.
    /// The kernel clears and wakes `successor` instead, when the thread no longer uses its stack.
    pub fn forward_thread_exit(&self, exit_futex: usize, successor: &'static AtomicU32) -> Outcome {
        Pointer(exit_futex).write(0u32);
        // SAFETY: The word is an atomic that is never unmapped.
        unsafe { syscall(libc::SYS_set_tid_address, [successor.as_ptr() as usize]) }?;
        self.forward()
    }
}
