//! The state of a run. It lives in memory that all processes share, so it must not point to code or statics.

pub mod clocks;
pub mod disk;
pub mod epoll;
pub mod process;
pub mod random;
pub mod scheduler;
pub mod tcp;

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;

use clocks::{Clock, Clocks, Nanos};
use disk::{Device, Disk, FileId};
use epoll::{Epoll, EpollId};
use process::{Descriptor, Process};
use random::Random;
use scheduler::{Channel, Scheduler, Thread, ThreadId};
use tcp::{Network, SocketId};

pub type Pid = libc::pid_t;
pub type MachineId = usize;
/// An error number of the kernel.
pub type Errno = i32;

const DEFAULT_CORES: u32 = 2;

/// A machine is a network namespace.
#[derive(Clone)]
pub struct Machine {
    /// The inode number of the namespace.
    pub namespace: u64,
    pub clocks: Clocks,
    pub boot_id: String,
    pub cores: u32,
}

pub struct World {
    pub scheduler: Scheduler,
    pub random: Random,
    pub machines: Vec<Machine>,
    pub processes: BTreeMap<Pid, Process>,
    pub network: Network,
    pub epolls: BTreeMap<EpollId, Epoll>,
    pub watchers: BTreeSet<(SocketId, EpollId)>,
    pub disks: BTreeMap<Device, Disk>,
    /// The modification times of what the run has written, on any file system.
    pub modified: BTreeMap<FileId, Nanos>,
    /// The run ends with this process.
    pub first: Pid,
    /// A process that has passed the turn for the last time, and that the kernel may not have removed yet.
    pub exiting: Option<Pid>,
    /// Readings of a clock since the turn was last passed.
    pub clock_readings: u32,
    /// How many descriptors refer to each socket and epoll instance.
    references: BTreeMap<Descriptor, usize>,
    last_id: u64,
}

impl World {
    pub fn new(seed: u64, first: Pid, namespace: u64) -> Self {
        let mut random = Random(seed);
        let process = Process {
            descriptors: BTreeMap::new(),
            random: Random(random.next()),
            breakpoint: None,
            parent: 0,
        };
        Self {
            scheduler: Scheduler::new(first, Random(random.next())),
            machines: vec![Machine {
                namespace,
                clocks: Clocks::default(),
                boot_id: random.uuid(),
                cores: DEFAULT_CORES,
            }],
            processes: BTreeMap::from([(first, process)]),
            network: Network::new(Random(random.next())),
            random,
            epolls: BTreeMap::new(),
            watchers: BTreeSet::new(),
            disks: BTreeMap::new(),
            modified: BTreeMap::new(),
            first,
            exiting: None,
            clock_readings: 0,
            references: BTreeMap::new(),
            last_id: 0,
        }
    }

    pub fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// The thread that has the turn.
    pub fn thread(&mut self) -> &mut Thread {
        self.scheduler.thread(self.scheduler.running)
    }

    pub fn process(&mut self) -> &mut Process {
        let pid = self.thread().pid;
        self.processes.get_mut(&pid).expect("a process outlives its threads")
    }

    pub fn machine(&mut self) -> &mut Machine {
        let id = self.thread().machine;
        &mut self.machines[id]
    }

    pub fn read_clock(&mut self, clock: Clock) -> Nanos {
        let now = self.scheduler.now;
        self.machine().clocks.read(clock, now)
    }

    pub fn touch(&mut self, file: FileId) {
        let now = self.read_clock(Clock::TimeOfDay);
        self.modified.insert(file, now);
    }

    /// Advances time until a thread can run. `None` means that none ever will.
    pub fn next_thread(&mut self) -> Option<ThreadId> {
        self.clock_readings = 0;
        loop {
            let thread_due = self.scheduler.next_due();
            if let Some(due) = self.network.next_due()
                && thread_due.is_none_or(|thread_due| due <= thread_due)
            {
                self.scheduler.now = self.scheduler.now.max(due);
                self.with_network(Network::fire_next_timer);
                continue;
            }
            thread_due?;
            if let Some(id) = self.scheduler.advance() {
                return Some(id);
            }
        }
    }

    /// Acts on the network, and wakes the threads that wait for the sockets that this has changed.
    pub fn with_network<T>(&mut self, act: impl FnOnce(&mut Network) -> T) -> T {
        self.network.now = self.scheduler.now;
        let result = act(&mut self.network);
        while let Some(socket) = self.network.changed.pop() {
            self.scheduler.wake_all(Channel::Socket(socket));
            for (_, id) in self.watchers.range((socket, 0)..=(socket, EpollId::MAX)) {
                if let Some(epoll) = self.epolls.get_mut(id) {
                    epoll.candidates.insert(socket);
                    self.scheduler.wake_all(Channel::Epoll(*id));
                }
            }
        }
        result
    }

    pub fn open(&mut self, fd: RawFd, descriptor: Descriptor) {
        self.retain(descriptor);
        if let Some(replaced) = self.process().descriptors.insert(fd, descriptor) {
            self.release(replaced);
        }
    }

    pub fn close(&mut self, fd: RawFd) {
        if let Some(descriptor) = self.process().descriptors.remove(&fd) {
            self.release(descriptor);
        }
    }

    /// Adds a child of the running process.
    pub fn fork(&mut self, child: Pid) {
        let descriptors = self.process().descriptors.clone();
        descriptors.values().for_each(|descriptor| self.retain(*descriptor));
        let (random, parent) = (Random(self.random.next()), self.thread().pid);
        self.processes.insert(child, Process { descriptors, random, breakpoint: None, parent });
    }

    pub fn remove_process(&mut self, pid: Pid) {
        let Some(process) = self.processes.remove(&pid) else { return };
        for id in self.scheduler.threads_of(pid) {
            self.scheduler.remove(id);
        }
        self.scheduler.resume(pid);
        process.descriptors.into_values().for_each(|descriptor| self.release(descriptor));
        self.scheduler.wake_all(Channel::Kernel);
        self.scheduler.wake_all(Channel::Breakpoint(pid));
        self.scheduler.interrupt(process.parent);
    }

    fn retain(&mut self, descriptor: Descriptor) {
        if matches!(descriptor, Descriptor::Socket(_) | Descriptor::Epoll(_)) {
            *self.references.entry(descriptor).or_default() += 1;
        }
    }

    fn release(&mut self, descriptor: Descriptor) {
        if let Some(count @ 2..) = self.references.get_mut(&descriptor) {
            *count -= 1;
            return;
        }
        self.references.remove(&descriptor);
        match descriptor {
            Descriptor::Socket(socket) => {
                for (_, id) in
                    self.watchers.extract_if((socket, 0)..=(socket, EpollId::MAX), |_| true)
                {
                    if let Some(epoll) = self.epolls.get_mut(&id) {
                        epoll.interests.remove(&socket);
                    }
                }
                self.with_network(|network| network.close(socket));
            }
            Descriptor::Epoll(id) => drop(self.epolls.remove(&id)),
            Descriptor::Stream(channel) => self.scheduler.wake_all(channel),
            _ => {}
        }
    }
}
