//! Clocks and sleeps.

use libc::{timespec, timeval};

use crate::trap::call::{Call, Outcome};
use crate::trap::memory::Pointer;
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::clocks::{Clock, MICROSECOND, MILLISECOND, Nanos, SECOND};

/// Computing takes no virtual time, so a thread that reads a clock more often than this in one turn is assumed to be busy-waiting, and must yield.
const READINGS_PER_TURN_MAX: u32 = 1000;
/// The unit of `times`.
const TICK: Nanos = 10 * MILLISECOND;

pub fn to_timespec(nanos: Nanos) -> timespec {
    timespec { tv_sec: (nanos / SECOND).cast_signed(), tv_nsec: (nanos % SECOND).cast_signed() }
}

pub fn to_timeval(nanos: Nanos) -> timeval {
    timeval {
        tv_sec: (nanos / SECOND).cast_signed(),
        tv_usec: (nanos % SECOND / MICROSECOND).cast_signed(),
    }
}

pub fn from_timespec(time: timespec) -> Nanos {
    time.tv_sec.max(0).cast_unsigned().saturating_mul(SECOND).saturating_add_signed(time.tv_nsec)
}

pub fn from_timeval(time: timeval) -> Nanos {
    from_timespec(timespec {
        tv_sec: time.tv_sec,
        tv_nsec: time.tv_usec * MICROSECOND.cast_signed(),
    })
}

/// Returns the deadline for a `timespec` that is a duration. A null pointer means no deadline.
pub fn timeout(pointer: Pointer) -> Deadline {
    pointer.read().map(from_timespec).map_or(Deadline::NEVER, Deadline::after)
}

/// Counts a reading of a clock, and returns whether the thread appears to be busy-waiting.
pub fn is_spinning() -> bool {
    let mut world = world();
    world.clock_readings += 1;
    world.clock_readings > READINGS_PER_TURN_MAX
}

/// Uncounts the clock reading for the timestamp of a log line, so that a replay with more verbose logs keeps its schedule.
pub fn excuse_timestamp() {
    let mut world = world();
    world.clock_readings = world.clock_readings.saturating_sub(1);
}

pub fn read(clock: libc::clockid_t) -> Nanos {
    Clock::from_id(clock).map_or(0, |clock| world().read_clock(clock))
}

pub fn read_clock(call: &Call) -> Outcome {
    if is_spinning() {
        turn::yield_now();
    }
    match call.number() {
        libc::SYS_clock_gettime => call.pointer(1).write(to_timespec(read(call.int(0)))),
        libc::SYS_gettimeofday => call.pointer(0).write(to_timeval(read(libc::CLOCK_REALTIME))),
        _ => {
            let seconds = (read(libc::CLOCK_REALTIME) / SECOND) as usize;
            call.pointer(0).write(seconds);
            return Ok(seconds);
        }
    }
    Ok(0)
}

pub fn read_cpu_time(call: &Call) -> Outcome {
    if call.number() == libc::SYS_times {
        call.pointer(0).bytes_mut(size_of::<libc::tms>()).fill(0);
        return Ok((read(libc::CLOCK_BOOTTIME) / TICK) as usize);
    }
    call.pointer(1).bytes_mut(size_of::<libc::rusage>()).fill(0);
    Ok(0)
}

pub fn sleep(call: &Call) -> Outcome {
    let (deadline, rest) = match call.number() {
        libc::SYS_nanosleep => (timeout(call.pointer(0)), Some(call.pointer(1))),
        _ if call.int(1) & libc::TIMER_ABSTIME == 0 => {
            (timeout(call.pointer(2)), Some(call.pointer(3)))
        }
        _ => {
            let clock = Clock::from_id(call.int(0)).ok_or(libc::EINVAL)?;
            (Deadline::at(clock, from_timespec(call.pointer(2).read()?)), None)
        }
    };
    if turn::wait(call, &[], deadline) != Err(libc::EINTR) {
        return Ok(0);
    }
    if let Some(rest) = rest {
        rest.write(to_timespec(deadline.remaining().unwrap_or(Nanos::MAX)));
    }
    Err(libc::EINTR)
}
