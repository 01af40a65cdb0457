//! The ways into the library other than a system call: the loader, the vDSO, and C++'s source of random numbers.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::memory::Pointer;
use crate::calls::time;
use crate::world::clocks::SECOND;

const JUMP: u8 = 0xe9;
const JUMP_BYTES: usize = 5;

#[used]
// SAFETY: The loader calls the functions in this section once, before `main`.
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = crate::start::join_run;

/// Replaces `std::random_device`, which would get its numbers from the processor. RocksDB makes its session ids with it.
// SAFETY: It has the signature of the function in libstdc++ that it replaces.
#[unsafe(export_name = "_ZNSt13random_device9_M_getvalEv")]
extern "C" fn random_device(_this: usize) -> u32 {
    super::shared::world().process().random.next() as u32
}

/// Makes the functions with which programs read clocks without a system call jump to those below.
pub fn redirect_vdso() -> io::Result<()> {
    let replacements: [(&CStr, *const ()); 5] = [
        (c"__vdso_clock_gettime", clock_gettime as _),
        (c"__vdso_gettimeofday", gettimeofday as _),
        (c"__vdso_time", time as _),
        (c"__vdso_getcpu", getcpu as _),
        (c"__vdso_getrandom", getrandom as _),
    ];
    // SAFETY: The call only looks up what is loaded.
    let vdso =
        unsafe { libc::dlopen(c"linux-vdso.so.1".as_ptr(), libc::RTLD_LAZY | libc::RTLD_NOLOAD) };
    // The code is patched through `/proc/self/mem`, because the vDSO may be sealed against `mprotect`.
    let memory = File::options().write(true).open("/proc/self/mem")?;
    for (name, replacement) in replacements {
        // SAFETY: The handle is valid, or null for the default search.
        let original = unsafe { libc::dlsym(vdso, name.as_ptr()) } as usize;
        if original != 0 {
            let distance = replacement as isize - (original + JUMP_BYTES).cast_signed();
            let [a, b, c, d] = i32::try_from(distance).map_err(io::Error::other)?.to_le_bytes();
            memory.write_all_at(&[JUMP, a, b, c, d], original as u64)?;
        }
    }
    Ok(())
}

/// Reads a clock for the vDSO. This runs as a part of the program, so the `sched_yield` is trapped and passes the turn.
fn read(clock: libc::clockid_t) -> u64 {
    if time::is_spinning() {
        std::thread::yield_now();
    }
    time::read(clock)
}

extern "C" fn clock_gettime(clock: libc::clockid_t, result: Pointer) -> i32 {
    result.write(time::to_timespec(read(clock)));
    0
}

extern "C" fn gettimeofday(result: Pointer, zone: Pointer) -> i32 {
    result.write(time::to_timeval(read(libc::CLOCK_REALTIME)));
    zone.write(0u64);
    0
}

extern "C" fn time(result: Pointer) -> u64 {
    let seconds = read(libc::CLOCK_REALTIME) / SECOND;
    result.write(seconds);
    seconds
}

extern "C" fn getcpu(cpu: Pointer, node: Pointer) -> i32 {
    cpu.write(0u32);
    node.write(0u32);
    0
}

extern "C" fn getrandom(buffer: Pointer, length: usize) -> isize {
    // With a null buffer, the caller asks for the size of its state. The error makes it use the system call instead.
    if buffer.non_null().is_none() {
        return -libc::ENOSYS as isize;
    }
    super::shared::world().process().random.fill(buffer.bytes_mut(length));
    length.cast_signed()
}
