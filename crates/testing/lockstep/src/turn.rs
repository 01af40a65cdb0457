//! Passing the turn, and waiting in virtual time.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use crate::calls::signals;
use crate::trap::call::Call;
use crate::trap::kernel;
use crate::trap::shared::{self, world};
use crate::world::Errno;
use crate::world::clocks::{Clock, Nanos};
use crate::world::scheduler::{Channel, ThreadId, Wakeup};

/// The values of a thread's futex. `GRANTED` is zero so that the kernel can grant the turn, by clearing the word when the previous thread exits.
const GRANTED: u32 = 0;
const WAITING: u32 = 1;
/// On average, a thread is preempted at one in this many of the calls that other threads can observe.
const CALLS_PER_PREEMPTION: u64 = 16;

/// The end of a wait, as a reading of the monotonic clock of the waiting thread's machine. Suspending the machine therefore prolongs the wait.
#[derive(Clone, Copy)]
pub struct Deadline(Option<Nanos>);

impl Deadline {
    pub const NEVER: Self = Self(None);

    pub fn after(duration: Nanos) -> Self {
        Self(world().read_clock(Clock::Monotonic).checked_add(duration))
    }

    pub fn at(clock: Clock, reading: Nanos) -> Self {
        let now = world().read_clock(clock);
        Self::after(reading.saturating_sub(now))
    }

    pub fn remaining(self) -> Option<Nanos> {
        Some(self.0?.saturating_sub(world().read_clock(Clock::Monotonic)))
    }
}

/// Prepares the futex of a new thread.
pub fn reset(thread: ThreadId) {
    shared::turn().words[thread].store(WAITING, SeqCst);
}

/// Chooses the next thread, and returns its futex.
pub fn choose_successor() -> &'static AtomicU32 {
    let (mut world, turn) = (world(), shared::turn());
    let next = world.next_thread().expect("deadlock: every thread waits without a timeout");
    turn.pid.store(world.thread().pid, SeqCst);
    turn.tid.store(world.thread().tid, SeqCst);
    turn.switches.fetch_add(1, SeqCst);
    &turn.words[next]
}

/// Passes the turn to the thread with this futex. The caller must not use the world afterwards.
pub fn grant(successor: &AtomicU32) {
    successor.store(GRANTED, SeqCst);
    kernel::futex_wake(successor);
}

/// Sleeps in real time until the thread has the turn.
pub fn receive(thread: ThreadId) {
    let word = &shared::turn().words[thread];
    while word.swap(WAITING, SeqCst) != GRANTED {
        kernel::futex_wait(word, WAITING);
    }
    // The kernel must have released the pipes and locks of an exiting process before anything else happens.
    if let Some(pid) = world().exiting.take() {
        kernel::has_ended(pid, -1);
    }
}

/// Lets other threads run until this one is woken by an event, a signal or the timeout.
pub fn pass(channels: &[Channel], timeout: Option<Nanos>) -> Wakeup {
    let me = world().scheduler.running;
    world().scheduler.wait(channels, timeout);
    let successor = choose_successor();
    if world().scheduler.running != me {
        grant(successor);
        receive(me);
    }
    world().thread().wakeup
}

/// Waits for an event on one of the channels. Fails with `ETIMEDOUT` or `EINTR`.
pub fn wait(call: &Call, channels: &[Channel], deadline: Deadline) -> Result<(), Errno> {
    loop {
        match pass(channels, deadline.remaining()) {
            Wakeup::Event => return Ok(()),
            Wakeup::Signal if signals::deliverable(call).is_some() => return Err(libc::EINTR),
            _ if deadline.remaining() == Some(0) => return Err(libc::ETIMEDOUT),
            _ => {}
        }
    }
}

/// Sleeps in virtual time. No signal interrupts the sleep.
pub fn sleep(duration: Nanos) {
    let deadline = Deadline::after(duration);
    while let remaining @ Some(1..) = deadline.remaining() {
        pass(&[], remaining);
    }
}

pub fn yield_now() {
    pass(&[], Some(0));
}

pub fn preempt_sometimes() {
    if world().random.one_in(CALLS_PER_PREEMPTION) {
        yield_now();
    }
}
