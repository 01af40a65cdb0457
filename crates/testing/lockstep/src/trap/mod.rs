//! All unsafe code: the interception of system calls, the program's memory, the shared memory, and calls to the kernel.

pub mod call;
mod gate;
pub mod handler;
pub mod kernel;
pub mod memory;
pub mod shared;
pub mod symbols;
