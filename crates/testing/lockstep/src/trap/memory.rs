//! The memory that a program has passed to a system call.
//!
//! The library uses it as the kernel would: only during the call, and with the type and length that the call's manual page states.
//! An invalid address other than null crashes the program, where the kernel would return `EFAULT`.

use std::ffi::{CStr, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::world::Errno;

/// A type for which every bit pattern is valid.
pub trait Plain: Copy {}

macro_rules! plain {
    ($($type:ty),*) => { $(impl Plain for $type {})* };
}
plain!(u8, i32, u32, i64, u64, usize, Pointer, Vector, Message, super::kernel::SignalAction);
plain!(
    libc::timespec,
    libc::timeval,
    libc::sockaddr_in,
    libc::pollfd,
    libc::epoll_event,
    libc::linger
);
plain!(libc::stat, libc::statx, libc::statfs, libc::stack_t, libc::sysinfo);

/// An address that the program has passed to the kernel.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(transparent)]
pub struct Pointer(pub(super) usize);

/// `struct iovec`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Vector {
    pub start: Pointer,
    pub length: usize,
}

/// `struct msghdr`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Message {
    name: Pointer,
    pub name_length: u32,
    pub vectors: Pointer,
    pub vector_count: usize,
    control: Pointer,
    pub control_length: usize,
    pub flags: i32,
}

impl Pointer {
    pub fn address(self) -> usize {
        self.0
    }

    pub fn non_null(self) -> Option<Self> {
        (self.0 != 0).then_some(self)
    }

    /// The address of element `index` of the array that begins at this address.
    pub fn element<T>(self, index: usize) -> Self {
        Self(self.0 + index * size_of::<T>())
    }

    pub fn read<T: Plain>(self) -> Result<T, Errno> {
        self.non_null().ok_or(libc::EFAULT)?;
        // SAFETY: The program lets the call read there, and any bytes are a `T`.
        Ok(unsafe { (self.0 as *const T).read_unaligned() })
    }

    pub fn read_array<T: Plain>(self, count: usize) -> Result<Vec<T>, Errno> {
        (0..count).map(|index| self.element::<T>(index).read()).collect()
    }

    /// Writes a result. This does nothing for a null pointer, with which a program declines the result.
    pub fn write<T: Plain>(self, value: T) {
        if self.0 != 0 {
            // SAFETY: The program lets the call write its result there.
            unsafe { (self.0 as *mut T).write_unaligned(value) }
        }
    }

    pub fn write_array<T: Plain>(self, values: &[T]) {
        values.iter().enumerate().for_each(|(index, value)| self.element::<T>(index).write(*value));
    }

    pub fn update<T: Plain>(self, change: impl FnOnce(&mut T)) -> Result<(), Errno> {
        let mut value = self.read()?;
        change(&mut value);
        self.write(value);
        Ok(())
    }

    pub fn bytes<'call>(self, length: usize) -> &'call [u8] {
        if self.0 == 0 {
            return &[];
        }
        // SAFETY: The program leaves its buffer to the call until that returns.
        unsafe { std::slice::from_raw_parts(self.0 as *const u8, length) }
    }

    pub fn bytes_mut<'call>(self, length: usize) -> &'call mut [u8] {
        if self.0 == 0 {
            return &mut [];
        }
        // SAFETY: As in `bytes`.
        unsafe { std::slice::from_raw_parts_mut(self.0 as *mut u8, length) }
    }

    pub fn string<'call>(self) -> &'call CStr {
        if self.0 == 0 {
            return c"";
        }
        // SAFETY: The call takes a string that ends with a zero.
        unsafe { CStr::from_ptr(self.0 as *const _) }
    }

    pub fn path<'call>(self) -> &'call Path {
        Path::new(OsStr::from_bytes(self.string().to_bytes()))
    }
}
