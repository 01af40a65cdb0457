//! What a program learns about its machine. Whatever differs between two runs is replaced.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::trap::call::{Call, Outcome};
use crate::trap::shared::world;
use crate::world::Machine;
use crate::world::clocks::{Clock, SECOND};

const MEMORY_BYTES: u64 = 8 << 30;
/// The resident memory that is reported for every process.
const RESIDENT_BYTES: u64 = 64 << 20;

/// The network namespace of the calling thread.
pub fn namespace() -> u64 {
    std::fs::metadata("/proc/thread-self/ns/net").expect("a run has /proc").ino()
}

pub fn change_namespace(call: &Call) -> Outcome {
    call.forward()?;
    let (mut world, namespace) = (world(), namespace());
    if call.number() == libc::SYS_unshare && call.int(0) & libc::CLONE_NEWNET != 0 {
        let machine =
            Machine { namespace, boot_id: world.random.uuid(), ..world.machine().clone() };
        world.machines.push(machine);
    }
    // The kernel reuses the inode numbers of namespaces, so the newest machine with this number is the right one.
    let machine = world.machines.iter().rposition(|machine| machine.namespace == namespace);
    world.thread().machine = machine.expect("the namespace belongs to the run");
    Ok(0)
}

pub fn fill_randomly(buffer: &mut [u8]) -> usize {
    world().process().random.fill(buffer);
    buffer.len()
}

pub fn cores(call: &Call) -> Outcome {
    call.pointer(2).write(u64::MAX >> (u64::BITS - world().machine().cores.clamp(1, u64::BITS)));
    Ok(size_of::<u64>())
}

pub fn system_information(call: &Call) -> Outcome {
    call.pointer(0).bytes_mut(size_of::<libc::sysinfo>()).fill(0);
    call.pointer(0).update(|information: &mut libc::sysinfo| {
        information.uptime = (world().read_clock(Clock::SinceBoot) / SECOND).cast_signed();
        (information.totalram, information.freeram, information.mem_unit) =
            (MEMORY_BYTES, MEMORY_BYTES / 2, 1);
    })?;
    Ok(0)
}

/// Returns the content that a program gets in place of a file in `/proc` or `/sys`, or `None` if the file is not replaced.
pub fn substitute(path: &Path) -> Option<String> {
    let mut world = world();
    let (total, free, resident) = (MEMORY_BYTES >> 10, MEMORY_BYTES >> 11, RESIDENT_BYTES >> 10);
    Some(match path.to_str()? {
        "/proc/sys/kernel/random/uuid" => world.process().random.uuid(),
        "/proc/sys/kernel/random/boot_id" => world.machine().boot_id.clone(),
        "/proc/uptime" => format!("{}.00 0.00\n", world.read_clock(Clock::SinceBoot) / SECOND),
        "/proc/loadavg" => "0.00 0.00 0.00 1/1 1\n".to_owned(),
        "/proc/stat" => "cpu  0 0 0 0 0 0 0 0 0 0\n".to_owned(),
        "/proc/meminfo" => {
            format!("MemTotal: {total} kB\nMemFree: {free} kB\nMemAvailable: {free} kB\n")
        }
        "/proc/self/statm" => format!("{0} {0} 0 0 0 0 0\n", RESIDENT_BYTES >> 12),
        "/proc/self/status" => {
            let pid = world.thread().pid;
            let threads = world.scheduler.threads_of(pid).len();
            format!(
                "Pid:\t{pid}\nVmSize:\t{resident} kB\nVmRSS:\t{resident} kB\nThreads:\t{threads}\n"
            )
        }
        "/proc/self/cgroup" => String::new(),
        "/sys/devices/system/cpu/online" | "/sys/devices/system/cpu/possible" => {
            format!("0-{}\n", world.machine().cores.max(1) - 1)
        }
        _ => return None,
    })
}
