//! The operation queue of a disk's writer. The writer sleeps as soon as the queue is empty:
//! spinning first costs more than it saves, because a sync follows each wake-up.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

/// A blocking queue whose clones share the items. It has no limit of its own: each group limits the
/// requests that its clients and its leader have in flight.
pub(crate) struct Queue<T>(Arc<Shared<T>>);

struct Shared<T> {
    items: Mutex<Items<T>>,
    added: Condvar,
}

struct Items<T> {
    waiting: VecDeque<T>,
    closed: bool,
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let items = Mutex::new(Items { waiting: VecDeque::new(), closed: false });
        Self(Arc::new(Shared { items, added: Condvar::new() }))
    }
}

impl<T> Queue<T> {
    /// Adds an item. If the queue is closed, returns false and drops the item, which wakes any
    /// waiter on it.
    pub fn push(&self, item: T) -> bool {
        let mut items = self.0.items.lock();
        if items.closed {
            return false;
        }
        items.waiting.push_back(item);
        drop(items);
        self.0.added.notify_one();
        true
    }

    /// Removes and returns the next item, blocking until there is one.
    pub fn wait(&self) -> T {
        let mut items = self.0.items.lock();
        loop {
            match items.waiting.pop_front() {
                Some(item) => return item,
                None => self.0.added.wait(&mut items),
            }
        }
    }

    /// Removes and returns the next item, if any, without blocking.
    pub fn pop(&self) -> Option<T> {
        self.0.items.lock().waiting.pop_front()
    }

    pub fn len(&self) -> usize {
        self.0.items.lock().waiting.len()
    }

    /// Closes the queue: drops the remaining items and rejects further ones.
    pub fn close(&self) {
        let mut items = self.0.items.lock();
        items.closed = true;
        let left = std::mem::take(&mut items.waiting);
        drop(items);
        drop(left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_pushed_comes_out_in_order_and_wakes_who_waits() {
        let queue = Queue::default();
        std::thread::scope(|scope| {
            let taken = scope.spawn(|| (0..3).map(|_| queue.wait()).collect::<Vec<i32>>());
            (1..=4).for_each(|item| assert!(queue.push(item)));
            assert_eq!(taken.join().unwrap(), [1, 2, 3]);
        });
        assert_eq!((queue.len(), queue.pop(), queue.pop()), (1, Some(4), None));
        queue.push(5);
        queue.close();
        assert!(!queue.push(6) && queue.pop().is_none());
    }
}
