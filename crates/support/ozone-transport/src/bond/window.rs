//! The receive window of a new subflow.
//!
//! Linux grows a window with what the application reads in a round trip. Stripes are read in turn, so the windows of subflows lag behind
//! their senders. BBR takes that for the capacity of the link, ends its start-up, and then needs half a minute to fill a long link.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};

use libc::{SO_RCVLOWAT, SOL_SOCKET, c_int, socklen_t};

/// A subflow's share of the window of a reader or a writer. This is only a limit: just the unread data take memory.
pub(super) const WINDOW_BYTES: c_int = 2 << 20;

/// Enlarges the receive buffer. A raised low-water mark makes the kernel enlarge the buffer, which stays large when the mark is lowered
/// again. `SO_RCVBUF` would end the automatic tuning, and is capped at about 200 KB without privileges.
pub(super) fn enlarge(subflow: impl AsFd) -> io::Result<()> {
    set_low_water_mark(subflow.as_fd(), WINDOW_BYTES)?;
    set_low_water_mark(subflow.as_fd(), 1)
}

#[allow(unsafe_code)]
fn set_low_water_mark(socket: BorrowedFd<'_>, bytes: c_int) -> io::Result<()> {
    let (value, length) = ((&raw const bytes).cast(), size_of::<c_int>() as socklen_t);
    // SAFETY: the descriptor is open while it is borrowed, and the kernel reads only the `length` bytes of `bytes`.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), SOL_SOCKET, SO_RCVLOWAT, value, length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
