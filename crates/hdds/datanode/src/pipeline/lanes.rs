//! Applies the log entries of different containers side by side, if they create or close several.
//!
//! Each creation and each closing takes about six syncs, for which all writers of the pipeline wait. Only the entries of one
//! container depend on each other, so a batch need not take longer than its slowest container.

use std::thread;

use bytes::Bytes;
use container_store::ContainerStore;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_types::ContainerId;
use parking_lot::Mutex;

/// The maximum number of lanes, each of which is a thread. Further containers of a batch share a lane.
const LANES_MAX: usize = 8;

/// A committed log entry.
pub(super) struct Entry {
    /// The entry's position in the batch.
    pub position: usize,
    pub index: u64,
    pub request: Box<Request>,
    pub bulk: Bytes,
}

/// The containers that the entries create or close.
fn slow_containers(store: &ContainerStore, entries: &[Entry]) -> Vec<i64> {
    let (mut slow, mut last) = (Vec::new(), None);
    for Entry { request, .. } in entries {
        let id = request.container_id;
        let is_new = last.replace(id) != Some(id)
            && store.get(ContainerId(id.cast_unsigned())).is_none_or(|it| !it.is_on_disk());
        if (is_new || request.cmd_type() == Type::CloseContainer) && !slow.contains(&id) {
            slow.push(id);
        }
    }
    slow
}

/// Takes the entries that are worth a lane of their own out of a batch. Usually there are none.
pub(super) fn split_off(store: &ContainerStore, entries: &mut Vec<Entry>) -> Vec<Vec<Entry>> {
    if entries.len() < 2 {
        return Vec::new();
    }
    let slow = slow_containers(store, entries).into_iter().take(LANES_MAX).skip(1);
    slow.map(|id| entries.extract_if(.., |it| it.request.container_id == id).collect()).collect()
}

/// Applies each lane, and returns the results in any order.
pub(super) fn run<T: Send>(
    store: &ContainerStore,
    lanes: Vec<Vec<Entry>>,
    apply: impl Fn(Vec<Entry>) -> T + Sync,
) -> Vec<T> {
    // A simulated host has only one thread.
    let threads = if store.host().scheduler().is_some() { 1 } else { lanes.len() };
    let (lanes, results) = (Mutex::new(lanes), Mutex::new(Vec::new()));
    let work = || {
        for result in std::iter::from_fn(|| lanes.lock().pop()).map(&apply) {
            results.lock().push(result);
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            // If no thread can be started, the others take its lane.
            let _ = thread::Builder::new().name("apply-lane".to_owned()).spawn_scoped(scope, work);
        }
        work();
    });
    results.into_inner()
}
