//! The system calls that go to the kernel unchanged, because they neither wait for another thread, nor show real time, nor change what a disk holds.

use libc::*;

#[rustfmt::skip]
pub fn contains(number: i64) -> bool {
    matches!(
        number,
        // Memory. A write through a shared mapping is durable at once.
        SYS_brk | SYS_mmap | SYS_munmap | SYS_mremap | SYS_mprotect | SYS_madvise | SYS_mincore | SYS_msync
        | SYS_mlock | SYS_munlock | SYS_membarrier | SYS_get_mempolicy | SYS_mbind | SYS_memfd_create
        // The process and its user.
        | SYS_getpid | SYS_gettid | SYS_getppid | SYS_getpgid | SYS_getpgrp | SYS_getsid | SYS_setpgid | SYS_setsid
        | SYS_getuid | SYS_geteuid | SYS_getresuid | SYS_getgid | SYS_getegid | SYS_getresgid | SYS_getgroups
        | SYS_setuid | SYS_setreuid | SYS_setresuid | SYS_setgid | SYS_setregid | SYS_setresgid | SYS_setgroups
        | SYS_setfsuid | SYS_setfsgid | SYS_capget | SYS_capset | SYS_keyctl | SYS_add_key
        | SYS_prctl | SYS_arch_prctl | SYS_personality | SYS_set_robust_list | SYS_rt_sigpending | SYS_umask
        | SYS_getrlimit | SYS_setrlimit | SYS_prlimit64 | SYS_getpriority | SYS_ioprio_get
        | SYS_sched_getparam | SYS_sched_getscheduler | SYS_sched_get_priority_min | SYS_sched_get_priority_max
        // QEMU opens a signalfd at its start. It is not simulated: a signal does not wake a thread that waits on it.
        | SYS_signalfd4
        // The machine, which has namespaces of its own.
        | SYS_uname | SYS_sethostname | SYS_clock_getres | SYS_mount | SYS_umount2 | SYS_chroot
        | SYS_fsopen | SYS_fsconfig | SYS_fsmount | SYS_fspick | SYS_open_tree | SYS_move_mount | SYS_mount_setattr
        // Lookups, and advice.
        | SYS_access | SYS_faccessat | SYS_faccessat2 | SYS_readlink | SYS_readlinkat | SYS_name_to_handle_at
        | SYS_getcwd | SYS_chdir | SYS_fchdir | SYS_lseek | SYS_readahead | SYS_sync_file_range
        // Attributes, which are durable at once.
        | SYS_chmod | SYS_fchmod | SYS_fchmodat | SYS_chown | SYS_fchown | SYS_lchown | SYS_fchownat
        | SYS_getxattr | SYS_lgetxattr | SYS_fgetxattr | SYS_listxattr | SYS_llistxattr | SYS_flistxattr
        | SYS_setxattr | SYS_lsetxattr | SYS_fsetxattr | SYS_removexattr | SYS_lremovexattr | SYS_fremovexattr
    )
}
