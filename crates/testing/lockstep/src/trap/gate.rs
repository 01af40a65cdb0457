//! The few instructions whose system calls always reach the kernel.

use std::arch::global_asm;

use crate::world::Errno;

global_asm!(
    ".macro lockstep_label name",
    ".globl \\name",
    ".hidden \\name",
    "\\name:",
    ".endm",
    "lockstep_label lockstep_syscall",
    "mov rax, rdi",
    "mov rdi, [rsi]",
    "mov rdx, [rsi + 16]",
    "mov r10, [rsi + 24]",
    "mov r8, [rsi + 32]",
    "mov r9, [rsi + 40]",
    "mov rsi, [rsi + 8]",
    "syscall",
    "ret",
    "lockstep_label lockstep_clone",
    "mov eax, {clone}",
    "mov r10, rcx",
    "syscall",
    "test rax, rax",
    "jz 2f",
    "ret",
    // The child waits for its turn, and then loads the context that is on top of its stack.
    "2:",
    "mov rdi, r9",
    "call {start_child}",
    "lockstep_label lockstep_sigreturn",
    "mov rax, {sigreturn}",
    "syscall",
    "ud2",
    "lockstep_label lockstep_gate_end",
    clone = const libc::SYS_clone,
    sigreturn = const libc::SYS_rt_sigreturn,
    start_child = sym super::handler::start_child,
);

unsafe extern "C" {
    fn lockstep_syscall(number: i64, arguments: &[usize; 6]) -> isize;
    pub fn lockstep_clone(
        flags: usize,
        stack: usize,
        parent_tid: usize,
        child_tid: usize,
        tls: usize,
        thread: usize,
    ) -> isize;
    fn lockstep_sigreturn();
    fn lockstep_gate_end();
}

/// The address range of the gate's instructions, whose system calls the kernel does not trap.
pub fn range() -> std::ops::Range<usize> {
    lockstep_syscall as *const () as usize..lockstep_gate_end as *const () as usize
}

/// The address of the code that returns from a signal handler.
pub fn sigreturn() -> usize {
    lockstep_sigreturn as *const () as usize
}

pub fn decode(result: isize) -> Result<usize, Errno> {
    if (-4095..0).contains(&result) { Err(-result as Errno) } else { Ok(result as usize) }
}

/// Makes a system call through the gate. Unlike a call through libc, this also works without the turn.
///
/// # Safety
/// The arguments must be what the call's manual page demands.
pub unsafe fn syscall<const N: usize>(number: i64, arguments: [usize; N]) -> Result<usize, Errno> {
    let all = std::array::from_fn(|index| arguments.get(index).copied().unwrap_or(0));
    // SAFETY: The function follows the C calling convention, and the caller vouches for the call.
    decode(unsafe { lockstep_syscall(number, &all) })
}
