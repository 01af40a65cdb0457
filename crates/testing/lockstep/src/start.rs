//! How a program becomes a part of the run, before its `main`.

use std::ffi::{CStr, CString};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;

use crate::calls::{descriptors, machine};
use crate::trap::shared::{self, world};
use crate::trap::{handler, kernel, symbols};
use crate::world::clocks::{MILLISECOND, Nanos};
use crate::world::{Pid, World};
use crate::{supervisor, turn};

/// The file that holds the shared memory. It is empty at the start of a run.
const WORLD: &CStr = c"LOCKSTEP_WORLD";
const SEED: &CStr = c"LOCKSTEP_SEED";
/// If a program has this variable, its system calls are appended to the file that it names.
const TRACE: &CStr = c"LOCKSTEP_TRACE";
/// The path of this library, which `LD_PRELOAD` may name among others.
const LIBRARY: &CStr = c"LOCKSTEP_LIBRARY";
/// With restartable sequences, glibc would learn the real number of the core.
const TUNABLES: &str = "glibc.pthread.rseq=0";
/// The virtual time that loading a program takes. The delay lets the parent set a breakpoint before the program does anything.
const LOAD_DURATION: Nanos = 10 * MILLISECOND;

pub struct Settings {
    world: &'static str,
    library: &'static str,
    pub trace: Option<&'static str>,
}

static SETTINGS: OnceLock<Settings> = OnceLock::new();

pub fn settings() -> &'static Settings {
    SETTINGS.get().expect("no call is trapped before they are set")
}

fn variable(name: &CStr) -> Option<&'static str> {
    kernel::variable(name)?.to_str().ok()
}

pub extern "C" fn join_run() {
    let (Some(path), Some(library)) = (variable(WORLD), variable(LIBRARY)) else { return };
    SETTINGS.get_or_init(|| Settings { world: path, library, trace: variable(TRACE) });
    if let Some(Err(error)) = kernel::variable(WORLD).map(shared::map) {
        supervisor::exit_with(format_args!("failed to map {path}: {}", error.kind()));
    }
    std::panic::set_hook(Box::new(|panic| supervisor::fail_run(format_args!("{panic}"))));
    if !shared::has_world() {
        begin_run();
    }
    let blocked = kernel::set_signal_mask(u64::MAX);
    handler::install().expect("the kernel lacks syscall user dispatch, which came with Linux 5.11");
    symbols::redirect_vdso().expect("failed to redirect the vDSO");
    finish_exec();
    turn::sleep(LOAD_DURATION);
    kernel::set_signal_mask(blocked);
    handler::start_trapping();
}

/// Starts a run. The calling process becomes the supervisor, and this function returns only in its child.
fn begin_run() {
    let first = kernel::fork_before_main();
    assert!(first >= 0, "failed to start the first process");
    if first > 0 {
        supervisor::supervise(first);
    }
    let seed =
        variable(SEED).and_then(|seed| seed.parse().ok()).expect("LOCKSTEP_SEED must be a number");
    shared::set_world(World::new(seed, std::process::id().cast_signed(), machine::namespace()));
    turn::reset(0);
}

/// Updates the world after `execve`, which has ended the other threads and closed descriptors. The calling thread has kept the turn meanwhile.
fn finish_exec() {
    let pid: Pid = std::process::id().cast_signed();
    descriptors::forget_closed();
    let mut world = world();
    assert_eq!(world.thread().pid, pid, "a program without the library has started this one");
    for other in world.scheduler.threads_of(pid) {
        if other != world.scheduler.running {
            world.scheduler.remove(other);
        }
    }
    world.thread().tid = pid;
    world.thread().exit_futex = 0;
    shared::turn().tid.store(pid, SeqCst);
}

/// Removes the library's variables from an environment, and returns their replacements, with which a new program joins the run.
pub fn inherited_variables(environment: &mut Vec<&CStr>) -> Vec<CString> {
    let Settings { world, library, .. } = *settings();
    let lists = [
        (WORLD, world),
        (LIBRARY, library),
        (c"LD_PRELOAD", library),
        (c"GLIBC_TUNABLES", TUNABLES),
    ];
    let mut added = Vec::new();
    for (name, item) in lists {
        let prefix = [name.to_bytes(), b"="].concat();
        let given =
            environment.extract_if(.., |variable| variable.to_bytes().starts_with(&prefix)).last();
        let given = given.map_or(&[][..], |variable| &variable.to_bytes()[prefix.len()..]);
        let others = given
            .split(|byte| *byte == b':')
            .filter(|other| !other.is_empty() && *other != item.as_bytes());
        let items: Vec<_> = others.chain([item.as_bytes()]).collect();
        added.extend(CString::new([prefix, items.join(&b':')].concat()));
    }
    added
}
