//! A queue for the writes or trims of a connection that wait for the cluster, so that they do not block its other requests.
//! They run one at a time, in order.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;

use ozone_gateway::{MemoryBudget, Share};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The most queued writes, which is the queue depth of Linux's client. It leaves half of a connection's request slots to other requests.
const WRITES_MAX: usize = 128;
const BYTES_MAX: u64 = 64 << 20;
/// Backlogs may fill the server's budget up to this percentage. Writes queue up when disks are stuck, whose windows then hold half of the
/// budget. The rest is left for reads and other disks.
const BUDGET_PERCENT_MAX: u64 = 80;

/// A future that performs a write or a trim, and replies to it.
pub type Write<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

struct Unfinished {
    range: Range<u64>,
    payload_bytes: u64,
    _memory: Share,
}

pub struct Backlog<'a> {
    budget: &'a MemoryBudget,
    writes: Mutex<VecDeque<Write<'a>>>,
    /// The write in progress, followed by the queued ones.
    unfinished: watch::Sender<VecDeque<Unfinished>>,
}

impl<'a> Backlog<'a> {
    pub fn new(budget: &'a MemoryBudget) -> Self {
        Self { budget, writes: Mutex::default(), unfinished: watch::Sender::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.unfinished.borrow().is_empty()
    }

    pub fn overlaps(&self, range: &Range<u64>) -> bool {
        self.unfinished
            .borrow()
            .iter()
            .any(|it| it.range.start < range.end && range.start < it.range.end)
    }

    /// Queues a write. If that exceeds a limit, this returns only when the write and all earlier ones are done.
    pub async fn push(&self, range: Range<u64>, payload_bytes: u64, write: Write<'a>) {
        let (mut memory, mut fits) = (self.budget.share(), false);
        self.writes.lock().push_back(write);
        self.unfinished.send_modify(|unfinished| {
            let held: u64 = unfinished.iter().map(|it| it.payload_bytes).sum();
            fits = unfinished.len() < WRITES_MAX
                && held + payload_bytes <= BYTES_MAX
                && memory.try_grow(payload_bytes, BUDGET_PERCENT_MAX);
            unfinished.push_back(Unfinished { range, payload_bytes, _memory: memory });
        });
        if !fits {
            self.drained().await;
        }
    }

    pub async fn drained(&self) {
        drop(self.unfinished.subscribe().wait_for(VecDeque::is_empty).await);
    }

    /// Performs the queued writes until the future is dropped.
    pub async fn run(&self) {
        let mut unfinished = self.unfinished.subscribe();
        while unfinished.wait_for(|it| !it.is_empty()).await.is_ok() {
            let write = self.writes.lock().pop_front().expect("each unfinished write is queued");
            write.await;
            self.unfinished.send_modify(|it| drop(it.pop_front()));
        }
    }
}
