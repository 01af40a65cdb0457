//! The commands with which a test injects faults. `tests/lockstep/control.py` sends them as a system call that Linux does not have.
//!
//! The call has four arguments: the command's words, separated by zero bytes; their length; a buffer for the response or the error; and its length.

use std::error::Error;
use std::fmt::Write;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::Ordering::SeqCst;

use crate::calls::breakpoints;
use crate::trap::call::{Call, Outcome};
use crate::trap::shared::{self, world};
use crate::world::clocks::Clock;
use crate::world::disk::{Device, Disk, Fault};
use crate::world::process::{Breakpoint, Event};
use crate::world::scheduler::Channel;
use crate::world::tcp::Loss;
use crate::world::{MachineId, Pid, World};

pub const SYSTEM_CALL: i64 = 0x10c5;
/// The minor device number from which simulated disks count. It is above those that the kernel gives to file systems without a device.
const FIRST_DISK_MINOR: u32 = 100_000;
/// The number of connections that `backlogs` lists at most, so that the response fits into the caller's buffer.
const BACKLOGS_MAX: usize = 500;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

pub fn serve(call: &Call) -> Outcome {
    let request = String::from_utf8_lossy(call.pointer(0).bytes(call.size(1)));
    let (text, outcome) = match execute(call, &request.split('\0').collect::<Vec<_>>()) {
        Ok(response) => (response, Ok(0)),
        Err(error) => (error.to_string(), Err(libc::EINVAL)),
    };
    let buffer = call.pointer(2).bytes_mut(call.size(3));
    buffer.get_mut(..text.len()).ok_or(libc::ERANGE)?.copy_from_slice(text.as_bytes());
    outcome
}

fn execute(call: &Call, words: &[&str]) -> Result<String> {
    match words {
        ["progress"] => return Ok(progress(&world())),
        ["backlogs"] => {
            return Ok(world()
                .network
                .backlogs()
                .take(BACKLOGS_MAX)
                .collect::<Vec<_>>()
                .join("\n"));
        }
        ["waits"] => return waits(&world()),
        ["machine-of", pid] => return Ok(machine_of(&world(), pid.parse()?)?.to_string()),
        ["processes-on", machine] => return Ok(processes_on(&world(), machine.parse()?)),
        ["stop-at", pid, event, text, count, timeout] => {
            let event = match *event {
                "send" => Event::Send,
                "sync" => Event::Sync,
                "output" => Event::Output((*text).to_owned()),
                _ => return Err("no such event".into()),
            };
            let breakpoint = Breakpoint { event, events_left: count.parse()? };
            return Ok(breakpoints::run_until(call, pid.parse()?, breakpoint, timeout.parse()?)
                .to_string());
        }
        ["machine", id, words @ ..] => change_machine(&mut world(), id.parse()?, words)?,
        ["link", from, to, words @ ..] => {
            change_link(&mut world(), (from.parse()?, to.parse()?), words)?
        }
        ["disk", root, words @ ..] => change_disk(&mut world(), root, words)?,
        _ => return Err("no such command".into()),
    }
    Ok(String::new())
}

fn progress(world: &World) -> String {
    let switches = shared::turn().switches.load(SeqCst);
    format!(
        "{} {switches} {:016x} {:016x}",
        world.scheduler.now, world.scheduler.digest.0, world.network.digest.0
    )
}

fn waits(world: &World) -> Result<String> {
    let mut lines = String::new();
    for (_, thread) in world.scheduler.threads() {
        writeln!(lines, "{} {} {}", thread.pid, thread.tid, thread.waits)?;
    }
    Ok(lines)
}

fn machine_of(world: &World, tid: Pid) -> Result<MachineId> {
    let mut threads = world.scheduler.threads();
    Ok(threads.find(|(_, thread)| thread.tid == tid).ok_or("no such process")?.1.machine)
}

fn processes_on(world: &World, machine: MachineId) -> String {
    let there = world
        .processes
        .keys()
        .filter(|pid| machine_of(world, **pid).is_ok_and(|own| own == machine));
    there.map(Pid::to_string).collect::<Vec<_>>().join(" ")
}

fn change_machine(world: &mut World, id: MachineId, words: &[&str]) -> Result<()> {
    let machine = world.machines.get_mut(id).ok_or("no such machine")?;
    match words {
        ["address", address] => drop(world.network.addresses.insert(id, address.parse()?)),
        ["cores", count] => machine.cores = count.parse()?,
        ["shift-clocks", shifts @ ..] => {
            for (clock, shift) in Clock::ALL.into_iter().zip(shifts) {
                machine.clocks.shift(clock, shift.parse()?);
            }
        }
        ["reboot"] => {
            machine.clocks.reboot(world.scheduler.now);
            machine.boot_id = world.random.uuid();
            world.with_network(|network| network.cut_power(id));
        }
        _ => return Err("no such command".into()),
    }
    Ok(())
}

fn change_link(world: &mut World, ends: (MachineId, MachineId), words: &[&str]) -> Result<()> {
    let link = world.network.links.entry(ends).or_default();
    match words {
        ["loss", "none"] => link.loss = None,
        ["loss", "silent"] => link.loss = Some(Loss::Silent),
        ["loss", "unreachable"] => link.loss = Some(Loss::Unreachable),
        ["flip", count, port] => link.flips = (count.parse()?, port.parse()?),
        ["delay", delay] => link.delay = delay.parse()?,
        ["speed", latency, rate] => {
            link.latency = latency.parse()?;
            link.bytes_per_second = rate.parse::<std::num::NonZeroU64>()?.get();
        }
        _ => return Err("no such command".into()),
    }
    Ok(())
}

fn change_disk(world: &mut World, root: &str, words: &[&str]) -> Result<()> {
    let device: Device = std::fs::metadata(root)?.dev();
    if let ["add", capacity, has_cache] = words {
        let minor = FIRST_DISK_MINOR + world.new_id() as u32;
        world
            .disks
            .insert(device, Disk::new(root.into(), minor, capacity.parse()?, has_cache.parse()?));
        world.modified.retain(|file, _| file.device != device);
        return Ok(());
    }
    let disk = world.disks.get_mut(&device).ok_or("no such disk")?;
    match words {
        ["remove"] => drop(world.disks.remove(&device)),
        ["capacity", bytes] => disk.capacity_bytes = bytes.parse()?,
        ["sync-latency", latency] => disk.sync_latency = latency.parse()?,
        ["sync"] => disk.sync_all(),
        ["cut-power"] => disk.cut_power(&mut world.random)?,
        ["faults", faults @ ..] => {
            for (fault, word) in disk.faults.iter_mut().zip(faults) {
                *fault = match *word {
                    "0" => None,
                    "hang" => Some(Fault::Hang),
                    errno => Some(Fault::Error(errno.parse()?)),
                };
            }
        }
        _ => return Err("no such command".into()),
    }
    world.scheduler.wake_all(Channel::Disk(device));
    Ok(())
}
