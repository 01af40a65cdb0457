//! The library's own system calls for which `std` has no function, or which must work without the turn.

use std::ffi::CStr;
use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::ops::Range;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::sync::atomic::AtomicU32;

use super::call::Outcome;
use super::gate::syscall;
use super::memory::Plain;
use crate::world::{Errno, Pid};

/// The kernel's `struct sigaction`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct SignalAction {
    pub handler: usize,
    pub flags: u64,
    pub(super) restorer: usize,
    pub mask: u64,
}

const MASK_BYTES: usize = size_of::<u64>();

/// Makes a system call whose arguments are all integers, not addresses.
fn with_integers<const N: usize>(number: i64, arguments: [i64; N]) -> Outcome {
    // SAFETY: Such a call touches no memory.
    unsafe { syscall(number, arguments.map(|argument| argument as usize)) }
}

/// Makes a call that writes a `T` to the address that `arguments` is given.
///
/// # Safety
/// The call must write nothing else.
unsafe fn fetch<T: Plain, const N: usize>(
    number: i64,
    arguments: impl FnOnce(usize) -> [usize; N],
) -> T {
    // SAFETY: Any bytes are a `T`, also the zeros that a failed call leaves.
    unsafe {
        let mut value: T = std::mem::zeroed();
        let _ = syscall(number, arguments((&raw mut value) as usize));
        value
    }
}

/// Reads an environment variable without allocating.
pub fn variable(name: &CStr) -> Option<&'static CStr> {
    // SAFETY: It is called before `main`, when the strings are those on the first stack, which are never freed.
    unsafe { libc::getenv(name.as_ptr()).as_ref().map(|value| CStr::from_ptr(value)) }
}

pub fn futex_wait(word: &AtomicU32, value: u32) {
    // SAFETY: The kernel only reads the word.
    let _ = unsafe {
        syscall(
            libc::SYS_futex,
            [word.as_ptr() as usize, libc::FUTEX_WAIT as usize, value as usize],
        )
    };
}

pub fn futex_wake(word: &AtomicU32) {
    // SAFETY: The kernel uses the address only as a key.
    let _ =
        unsafe { syscall(libc::SYS_futex, [word.as_ptr() as usize, libc::FUTEX_WAKE as usize, 1]) };
}

pub fn fork_before_main() -> Pid {
    // SAFETY: The process has one thread, and has not allocated from the shared heap.
    unsafe { libc::fork() }
}

pub fn exit(code: i32) -> ! {
    let _ = with_integers(libc::SYS_exit_group, [code.into()]);
    unreachable!("the process has ended")
}

pub fn kill(pid: Pid, signal: i32) -> Outcome {
    with_integers(libc::SYS_kill, [pid.into(), signal.into()])
}

pub fn process_group(pid: Pid) -> Option<Pid> {
    with_integers(libc::SYS_getpgid, [pid.into()]).ok().map(|group| group as Pid)
}

/// Waits in real time. A negative timeout means forever.
pub fn has_ended(pid: Pid, timeout_ms: i32) -> bool {
    match with_integers(libc::SYS_pidfd_open, [pid.into(), 0]) {
        Ok(fd) => {
            let fd = fd as RawFd;
            let ready =
                poll(&mut [libc::pollfd { fd, events: libc::POLLIN, revents: 0 }], timeout_ms);
            close(fd);
            ready == Ok(1)
        }
        Err(errno) => errno == libc::ESRCH,
    }
}

/// Reaps a child that has ended, and returns its process id and wait status.
pub fn reap() -> Option<(Pid, i32)> {
    let mut status = 0;
    // SAFETY: The call writes one integer.
    let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
    (pid > 0).then_some((pid, status))
}

/// Sets the signal mask of the calling thread, and returns the previous one.
pub fn set_signal_mask(mask: u64) -> u64 {
    // SAFETY: The call reads one mask and writes one.
    unsafe {
        fetch(libc::SYS_rt_sigprocmask, |old| {
            [libc::SIG_SETMASK as usize, (&raw const mask) as usize, old, MASK_BYTES]
        })
    }
}

pub fn pending_signals() -> u64 {
    // SAFETY: The call writes one mask.
    unsafe { fetch(libc::SYS_rt_sigpending, |mask| [mask, MASK_BYTES]) }
}

pub fn signal_action(signal: i32) -> SignalAction {
    // SAFETY: Without a new action, the call only writes the old one.
    unsafe { fetch(libc::SYS_rt_sigaction, |old| [signal as usize, 0, old, MASK_BYTES]) }
}

pub fn close(fd: RawFd) {
    let _ = with_integers(libc::SYS_close, [fd.into()]);
}

/// The `O_` flags of an open descriptor.
pub fn status_flags(fd: RawFd) -> Result<i32, Errno> {
    with_integers(libc::SYS_fcntl, [fd.into(), libc::F_GETFL.into()]).map(|flags| flags as i32)
}

pub fn tcp_socket(flags: i32) -> Outcome {
    with_integers(libc::SYS_socket, [libc::AF_INET.into(), (libc::SOCK_STREAM | flags).into()])
}

/// Reads `SO_RCVTIMEO` or `SO_SNDTIMEO`. The result is zero if the descriptor is not a socket.
pub fn socket_timeout(fd: RawFd, option: i32) -> libc::timeval {
    let mut length = size_of::<libc::timeval>() as u32;
    // SAFETY: The call writes at most `length` bytes, and the length.
    unsafe {
        fetch(libc::SYS_getsockopt, |value| {
            [
                fd as usize,
                libc::SOL_SOCKET as usize,
                option as usize,
                value,
                (&raw mut length) as usize,
            ]
        })
    }
}

pub fn poll(entries: &mut [libc::pollfd], timeout_ms: i32) -> Outcome {
    // SAFETY: The address and the length are those of a slice.
    unsafe {
        syscall(libc::SYS_poll, [entries.as_mut_ptr() as usize, entries.len(), timeout_ms as usize])
    }
}

pub fn memory_file() -> Result<File, Errno> {
    // SAFETY: The name ends with a zero, and nothing else owns the new descriptor.
    unsafe {
        syscall(libc::SYS_memfd_create, [c"lockstep".as_ptr() as usize, libc::MFD_CLOEXEC as usize])
            .map(|fd| File::from_raw_fd(fd as RawFd))
    }
}

pub fn file_system(file: &File) -> libc::statfs {
    // SAFETY: The call writes one `statfs`.
    unsafe { fetch(libc::SYS_fstatfs, |result| [file.as_raw_fd() as usize, result]) }
}

/// Returns the parts of a range of bytes that are not holes. The file keeps its position.
pub fn extents(mut file: &File, mut bytes: Range<u64>) -> Vec<Range<u64>> {
    let fd = file.as_raw_fd();
    let seek = |offset: u64, whence: i32| {
        with_integers(libc::SYS_lseek, [fd.into(), offset.cast_signed(), whence.into()])
            .map(|found| found as u64)
    };
    let position = file.stream_position().unwrap_or(0);
    let mut found = Vec::new();
    while let Ok(start) = seek(bytes.start, libc::SEEK_DATA)
        && start < bytes.end
        && let Ok(end) = seek(start, libc::SEEK_HOLE)
    {
        found.push(start..end.min(bytes.end));
        bytes.start = end;
    }
    let _ = file.seek(SeekFrom::Start(position));
    found
}
