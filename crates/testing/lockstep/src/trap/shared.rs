//! The memory that all processes of a run map at one address: the turn, the world, and the library's heap.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::{Cell, RefCell, RefMut};
use std::ffi::CStr;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, AtomicU64, Ordering::Relaxed};

use crate::world::World;

/// The address of the mapping, far from where the kernel, glibc, mimalloc and a JVM put theirs.
const ADDRESS: usize = 0x6000_0000_0000;
/// The size of the mapping. Its file is sparse, so only the used part takes memory.
const BYTES: usize = 64 << 30;
const THREADS_MAX: usize = 1 << 15;
const ALIGNMENT: usize = 16;

static IS_MAPPED: AtomicBool = AtomicBool::new(false);

/// The part of the shared memory that may be used without the turn.
pub struct Turn {
    /// The futex on which each thread waits for the turn.
    pub words: [AtomicU32; THREADS_MAX],
    /// The process and the thread that have the turn.
    pub pid: AtomicI32,
    pub tid: AtomicI32,
    pub switches: AtomicU64,
    /// The library has failed, and has written the reason to the supervisor's standard error.
    pub has_failed: AtomicBool,
}

/// The start of the shared memory. All zeros are a valid value, so a new file needs no initialization.
#[repr(align(4096))]
struct Header {
    turn: Turn,
    world: Cell<Option<&'static RefCell<World>>>,
    used_bytes: Cell<usize>,
    /// The first free block of each power of two. A free block begins with the address of the next.
    free: [Cell<usize>; usize::BITS as usize],
}

/// Maps the file, which is created if necessary. Nothing can be allocated before this.
pub fn map(path: &CStr) -> io::Result<()> {
    let flags = libc::MAP_SHARED | libc::MAP_FIXED_NOREPLACE | libc::MAP_NORESERVE;
    // SAFETY: The mapping replaces nothing, and the descriptor is this function's own.
    unsafe {
        let fd = libc::open(path.as_ptr(), libc::O_RDWR | libc::O_CREAT, 0o666);
        if fd < 0
            || libc::lseek(fd, 0, libc::SEEK_END) == 0 && libc::ftruncate(fd, BYTES as i64) != 0
            || libc::mmap(
                ADDRESS as *mut _,
                BYTES,
                libc::PROT_READ | libc::PROT_WRITE,
                flags,
                fd,
                0,
            ) == libc::MAP_FAILED
        {
            return Err(io::Error::last_os_error());
        }
        libc::close(fd);
    }
    IS_MAPPED.store(true, Relaxed);
    Ok(())
}

fn header() -> &'static Header {
    assert!(IS_MAPPED.load(Relaxed));
    // SAFETY: The mapping is never removed. Only the thread with the turn uses the cells, and passing the turn orders memory.
    unsafe { &*(ADDRESS as *const Header) }
}

pub fn turn() -> &'static Turn {
    &header().turn
}

pub fn has_world() -> bool {
    header().world.get().is_some()
}

pub fn set_world(world: World) {
    header().world.set(Some(Box::leak(Box::new(RefCell::new(world)))));
}

/// Borrows the world. The caller must have the turn, and must drop the result before it passes the turn.
#[track_caller]
pub fn world() -> RefMut<'static, World> {
    header().world.get().expect("the first process creates the world").borrow_mut()
}

/// The library's allocator, in the shared memory.
/// The program's `malloc` cannot be used: other processes cannot see its memory, and a trapped call may come from within it.
struct Heap;

#[global_allocator]
static HEAP: Heap = Heap;

fn size_class(layout: Layout) -> usize {
    layout.size().max(ALIGNMENT).next_power_of_two().ilog2() as usize
}

// SAFETY: A block is aligned, lies in the mapping, and is either in use or in one list. Only the thread with the turn gets here.
unsafe impl GlobalAlloc for Heap {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (header, class) = (header(), size_class(layout));
        let (free, start) =
            (header.free[class].get(), size_of::<Header>() + header.used_bytes.get());
        if layout.align() > ALIGNMENT || start + (1 << class) > BYTES {
            return std::ptr::null_mut();
        }
        if free == 0 {
            header.used_bytes.update(|used| used + (1 << class));
            return (ADDRESS + start) as *mut u8;
        }
        // SAFETY: `dealloc` has written the link.
        header.free[class].set(unsafe { *(free as *const usize) });
        free as *mut u8
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let next = header().free[size_class(layout)].replace(block as usize);
        // SAFETY: The block is unused now, and is large and aligned enough for an address.
        unsafe { block.cast::<usize>().write(next) }
    }
}
