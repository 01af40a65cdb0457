//! The round trip of a connection, as the kernel has measured it.
//!
//! A task that times a handshake also measures its own wait for a core, so on a busy machine it would take every link for a long one.

use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use libc::{IPPROTO_TCP, TCP_INFO, socklen_t, tcp_info};

/// Returns `None` if the kernel has no sample, as after a retransmitted handshake or in a sandbox that keeps none.
#[allow(unsafe_code)]
pub(super) fn of(socket: impl AsFd) -> Option<Duration> {
    // SAFETY: all fields of `tcp_info` are integers.
    let mut info: tcp_info = unsafe { std::mem::zeroed() };
    let (value, mut length) = ((&raw mut info).cast(), size_of::<tcp_info>() as socklen_t);
    let fd = socket.as_fd().as_raw_fd();
    // SAFETY: the descriptor is open while `socket` lives, and the kernel writes at most the `length` bytes of `info`.
    let status = unsafe { libc::getsockopt(fd, IPPROTO_TCP, TCP_INFO, value, &raw mut length) };
    (status == 0 && info.tcpi_rtt > 0).then(|| Duration::from_micros(info.tcpi_rtt.into()))
}
