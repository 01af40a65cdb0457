//! What each system call does in a run.
#![expect(
    non_upper_case_globals,
    reason = "the numbers of the calls have the names that Linux gives them"
)]

pub mod breakpoints;
pub mod descriptors;
mod files;
mod forwarded;
pub mod machine;
mod metadata;
mod names;
mod processes;
mod readiness;
pub mod signals;
mod sockets;
pub mod time;
mod transfer;

use std::fs::File;
use std::io::{self, Write};

use libc::*;

use crate::trap::call::{Call, Outcome};
use crate::trap::shared::world;
use crate::world::Errno;
use crate::{control, start, turn};

/// The number of `cachestat`, which the crate `libc` lacks on x86-64.
const SYS_CACHESTAT: c_long = 451;

pub fn serve(mut call: Call) {
    if call.number() == SYS_rt_sigreturn {
        return call.return_from_signal();
    }
    let outcome = execute(&mut call);
    if let Some(path) = start::settings().trace {
        let _ = trace(path, &call, outcome);
    }
    if outcome == Err(EINTR) && signals::restarts(&call) {
        return call.restart();
    }
    call.finish(outcome);
}

fn execute(call: &mut Call) -> Outcome {
    match call.number() {
        SYS_futex => processes::futex(call),
        SYS_clone | SYS_fork | SYS_vfork => processes::clone(call),
        SYS_execve => processes::exec(call),
        SYS_exit => processes::exit_thread(call),
        SYS_exit_group => processes::exit(call),
        SYS_wait4 | SYS_waitid => processes::wait_for_child(call),
        SYS_sched_yield => {
            turn::yield_now();
            Ok(0)
        }

        SYS_rt_sigaction => signals::set_action(call),
        SYS_rt_sigprocmask => signals::set_mask(call),
        SYS_sigaltstack => signals::set_stack(call),
        SYS_kill => signals::kill(call),
        SYS_tgkill => signals::kill_thread(call),
        SYS_pause | SYS_rt_sigsuspend => signals::suspend(call),

        SYS_clock_gettime | SYS_gettimeofday | SYS_time => time::read_clock(call),
        SYS_nanosleep | SYS_clock_nanosleep => time::sleep(call),
        SYS_getrusage | SYS_times => time::read_cpu_time(call),
        SYS_alarm if call.size(0) == 0 => Ok(0),

        SYS_unshare | SYS_setns => machine::change_namespace(call),
        SYS_getrandom => Ok(machine::fill_randomly(call.pointer(0).bytes_mut(call.size(1)))),
        SYS_sched_getaffinity => machine::cores(call),
        SYS_sysinfo => machine::system_information(call),
        // These calls are ignored, so that the run stays on its core and keeps its real priority.
        SYS_sched_setaffinity | SYS_sched_setscheduler | SYS_setpriority | SYS_ioprio_set => Ok(0),

        SYS_close => descriptors::close(call),
        SYS_close_range => descriptors::close_range(call),
        SYS_dup | SYS_dup2 | SYS_dup3 => descriptors::duplicate(call),
        SYS_fcntl => descriptors::control(call),
        SYS_ioctl => descriptors::control_device(call),
        SYS_flock => descriptors::lock(call),
        SYS_eventfd2 => descriptors::create_eventfd(call),
        SYS_pipe | SYS_pipe2 => descriptors::create_pair(call, call.pointer(0)),
        SYS_socketpair => descriptors::create_pair(call, call.pointer(3)),

        SYS_read | SYS_readv | SYS_pread64 | SYS_preadv | SYS_preadv2 | SYS_recvfrom
        | SYS_recvmsg | SYS_getdents64 => transfer::read(call),
        SYS_write | SYS_writev | SYS_pwrite64 | SYS_pwritev | SYS_pwritev2 | SYS_sendto
        | SYS_sendmsg => transfer::write(call),

        SYS_epoll_create | SYS_epoll_create1 => readiness::create_epoll(call),
        SYS_epoll_ctl => readiness::control_epoll(call),
        SYS_epoll_wait | SYS_epoll_pwait => readiness::wait_for_epoll(call),
        SYS_poll | SYS_ppoll => readiness::poll(call),
        SYS_select | SYS_pselect6 => readiness::select(call),

        SYS_socket => sockets::create(call),
        SYS_bind | SYS_listen | SYS_accept | SYS_accept4 | SYS_connect | SYS_shutdown
        | SYS_getsockname | SYS_getpeername | SYS_setsockopt | SYS_getsockopt | SYS_sendmmsg => {
            sockets::serve(call)
        }

        SYS_open | SYS_openat => names::open(call),
        SYS_mkdir | SYS_mkdirat | SYS_link | SYS_linkat | SYS_symlink | SYS_symlinkat
        | SYS_mknodat | SYS_creat => names::create(call),
        SYS_unlink | SYS_unlinkat | SYS_rmdir => names::remove(call),
        SYS_rename | SYS_renameat | SYS_renameat2 => names::rename(call),
        SYS_truncate | SYS_ftruncate => files::truncate(call),
        SYS_fallocate => files::allocate(call),
        SYS_fadvise64 => files::advise(call),
        SYS_fsync | SYS_fdatasync | SYS_syncfs => files::sync(call),
        SYS_sync => files::sync_all_disks(),
        SYS_stat | SYS_lstat | SYS_fstat => metadata::stat(call, call.pointer(1)),
        SYS_newfstatat => metadata::stat(call, call.pointer(2)),
        SYS_statx => metadata::statx(call),
        SYS_statfs | SYS_fstatfs => metadata::statfs(call),
        SYS_utimensat => metadata::set_times(call),

        // These calls fail as on an older kernel or another file system, so that programs fall back on the calls above.
        SYS_clone3 | SYS_rseq | SYS_copy_file_range | SYS_openat2 | SYS_epoll_pwait2
        | SYS_io_uring_setup | SYS_pidfd_open | SYS_getcpu | SYS_CACHESTAT => Err(ENOSYS),
        SYS_sendfile | SYS_splice => Err(EINVAL),

        control::SYSTEM_CALL => control::serve(call),
        number if forwarded::contains(number) => call.forward(),
        number => panic!("system call {number} is not classified"),
    }
}

/// Appends a call to the trace. The first line in which the traces of two runs differ shows the source of nondeterminism.
fn trace(path: &str, call: &Call, outcome: Outcome) -> io::Result<()> {
    let name = match call.number() {
        SYS_openat | SYS_newfstatat | SYS_statx => call.pointer(1).string(),
        // The child of a fork is not traced, because trapping is already on again there, and would catch the library's own calls.
        SYS_clone | SYS_fork | SYS_vfork if outcome == Ok(0) => return Ok(()),
        _ => c"",
    };
    let mut world = world();
    let (now, traffic, arguments) =
        (world.scheduler.now, world.network.digest.0, [0, 1, 2].map(|index| call.size(index)));
    let line = format!(
        "{now} {traffic:x} {} {} {arguments:x?} {name:?} {outcome:?}\n",
        world.thread().tid,
        call.number()
    );
    File::options().append(true).create(true).open(path)?.write_all(line.as_bytes())
}

fn errno(error: io::Error) -> Errno {
    error.raw_os_error().unwrap_or(EINVAL)
}
