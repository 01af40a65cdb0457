//! The threads of all processes, what they wait for, and when each is due.

use std::collections::{BTreeMap, BTreeSet};

use super::clocks::{MICROSECOND, MILLISECOND, Nanos};
use super::random::{Digest, Random};
use super::{MachineId, Pid, disk::Device, epoll::EpollId, tcp::SocketId};

/// A small number, which is used again after its thread has ended.
pub type ThreadId = usize;

/// The mean time from a wake-up until the thread runs, on an idle machine and on a busy one.
const LATENCY: Nanos = 20 * MICROSECOND;
const BUSY_LATENCY: Nanos = 2 * MILLISECOND;
/// One in so many wake-ups finds the machine busy.
const WAKEUPS_PER_BUSY_ONE: u64 = 200;

/// What a thread can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    Futex(Pid, usize),
    Socket(SocketId),
    Epoll(EpollId),
    EventFd(u64),
    /// A pipe, by its inode number.
    Pipe(u64),
    /// Any rare event in the kernel: a process has ended, or a Unix socket was used.
    Kernel,
    /// Any UDP socket was used. This is separate from `Kernel`, because it is frequent, and would wake every tokio runtime, which waits for a Unix socket.
    Udp,
    /// The faults of a disk have changed.
    Disk(Device),
    /// A process has reached its breakpoint, or has ended.
    Breakpoint(Pid),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wakeup {
    #[default]
    Timeout,
    Event,
    Signal,
}

#[derive(Default)]
pub struct Thread {
    pub pid: Pid,
    pub tid: Pid,
    pub machine: MachineId,
    /// The futex on which `pthread_join` waits.
    pub exit_futex: usize,
    /// Why the thread's last wait has ended.
    pub wakeup: Wakeup,
    /// How often the thread has waited, which Linux counts as voluntary context switches.
    pub waits: u64,
    due: Option<Nanos>,
    channels: Vec<Channel>,
}

pub struct Scheduler {
    /// The time since the start of the run.
    pub now: Nanos,
    pub running: ThreadId,
    pub digest: Digest,
    threads: Vec<Option<Thread>>,
    queue: BTreeSet<(Nanos, ThreadId)>,
    /// The threads that wait on each channel, in the order of their arrival.
    waiters: BTreeMap<Channel, Vec<ThreadId>>,
    /// Stopped processes, with their threads that have become due since.
    stopped: BTreeMap<Pid, Vec<ThreadId>>,
    random: Random,
}

impl Scheduler {
    /// Creates a scheduler in which the main thread of `first` has the turn.
    pub fn new(first: Pid, random: Random) -> Self {
        Self {
            now: 0,
            running: 0,
            digest: Digest::default(),
            threads: vec![Some(Thread { pid: first, tid: first, ..Thread::default() })],
            queue: BTreeSet::new(),
            waiters: BTreeMap::new(),
            stopped: BTreeMap::new(),
            random,
        }
    }

    pub fn thread(&mut self, id: ThreadId) -> &mut Thread {
        self.threads[id].as_mut().expect("an ended thread is in no queue")
    }

    pub fn threads(&self) -> impl Iterator<Item = (ThreadId, &Thread)> {
        self.threads.iter().enumerate().filter_map(|(id, thread)| Some((id, thread.as_ref()?)))
    }

    pub fn threads_of(&self, pid: Pid) -> Vec<ThreadId> {
        self.threads().filter(|(_, thread)| thread.pid == pid).map(|(id, _)| id).collect()
    }

    /// Adds a thread that is due soon.
    pub fn add(&mut self) -> ThreadId {
        let id = self.threads.iter().position(Option::is_none).unwrap_or_else(|| {
            self.threads.push(None);
            self.threads.len() - 1
        });
        self.threads[id] = Some(Thread::default());
        self.enqueue(id, 0);
        id
    }

    pub fn remove(&mut self, id: ThreadId) {
        self.dequeue(id);
        self.stopped.values_mut().for_each(|held| held.retain(|other| *other != id));
        self.threads[id] = None;
    }

    /// Makes the running thread wait for an event on one of the channels, or for the timeout.
    pub fn wait(&mut self, channels: &[Channel], timeout: Option<Nanos>) {
        let id = self.running;
        for channel in channels {
            self.waiters.entry(*channel).or_default().push(id);
        }
        let thread = self.thread(id);
        thread.channels.extend(channels);
        thread.wakeup = Wakeup::Timeout;
        thread.waits += u64::from(timeout != Some(0));
        if let Some(timeout) = timeout {
            self.enqueue(id, timeout);
        }
    }

    /// Wakes up to `count_max` threads that wait on a channel, and returns their number.
    pub fn wake(&mut self, channel: Channel, count_max: usize) -> usize {
        let mut count = 0;
        while count < count_max
            && let Some(id) = self.waiters.get(&channel).map(|waiters| waiters[0])
        {
            self.dequeue(id);
            self.thread(id).wakeup = Wakeup::Event;
            self.enqueue(id, 0);
            count += 1;
        }
        count
    }

    pub fn wake_all(&mut self, channel: Channel) {
        self.wake(channel, usize::MAX);
    }

    /// Makes a thread due, so that it checks its signals. It keeps waiting for events until it runs, so that it misses none.
    pub fn interrupt(&mut self, tid: Pid) {
        let Some((id, _)) = self.threads().find(|(_, thread)| thread.tid == tid) else { return };
        if id == self.running || self.thread(id).wakeup != Wakeup::Timeout {
            return;
        }
        self.thread(id).wakeup = Wakeup::Signal;
        self.set_due(id, self.now);
    }

    pub fn stop(&mut self, pid: Pid) {
        self.stopped.entry(pid).or_default();
    }

    pub fn is_stopped(&self, pid: Pid) -> bool {
        self.stopped.contains_key(&pid)
    }

    pub fn resume(&mut self, pid: Pid) {
        for id in self.stopped.remove(&pid).unwrap_or_default() {
            self.enqueue(id, 0);
        }
    }

    pub fn next_due(&self) -> Option<Nanos> {
        self.queue.first().map(|(due, _)| *due)
    }

    /// Advances to the thread that is due first, and returns it unless its process is stopped.
    pub fn advance(&mut self) -> Option<ThreadId> {
        let (due, id) = self.queue.pop_first()?;
        self.now = self.now.max(due);
        let thread = self.thread(id);
        thread.due = None;
        let pid = thread.pid;
        if let Some(held) = self.stopped.get_mut(&pid) {
            held.push(id);
            return None;
        }
        self.dequeue(id);
        self.digest.add(self.now);
        self.digest.add(id as u64);
        self.running = id;
        Some(id)
    }

    fn enqueue(&mut self, id: ThreadId, delay: Nanos) {
        let is_busy = self.random.one_in(WAKEUPS_PER_BUSY_ONE);
        let latency = self.random.around(if is_busy { BUSY_LATENCY } else { LATENCY });
        self.set_due(id, (self.now + latency).saturating_add(delay));
    }

    fn set_due(&mut self, id: ThreadId, due: Nanos) {
        if let Some(earlier) = self.thread(id).due.replace(due) {
            self.queue.remove(&(earlier, id));
        }
        self.queue.insert((due, id));
    }

    fn dequeue(&mut self, id: ThreadId) {
        if let Some(due) = self.thread(id).due.take() {
            self.queue.remove(&(due, id));
        }
        while let Some(channel) = self.thread(id).channels.pop() {
            let Some(waiters) = self.waiters.get_mut(&channel) else { continue };
            waiters.retain(|other| *other != id);
            if waiters.is_empty() {
                self.waiters.remove(&channel);
            }
        }
    }
}
