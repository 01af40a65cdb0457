//! What a member does while its disk is stalled or full: it leaves the group to the other members, and returns when the disk works again.

use std::sync::atomic::Ordering;

use ratis_core::{Millis, Role};

use crate::actor::Actor;
use crate::group::{Event, Group};
use crate::{GroupId, MultiRaft};

/// The error that such a member returns to its peers. The leader then stops waiting for the member.
pub(crate) const DISK_UNAVAILABLE: &str = "the disk of this member is stalled or full";

/// With fewer free bytes, the disk of a log counts as full.
const FREE_BYTES_MIN: u64 = 1 << 20;

impl MultiRaft {
    /// Reports whether a disk that the group needs has stalled. A stalled leader hands over if the others can do without it.
    /// Repeat the call while the stall lasts.
    pub fn set_stalled(&self, id: GroupId, is_stalled: bool) {
        if let Ok(group) = self.group(id) {
            group.send(Event::Stalled(is_stalled));
        }
    }

    /// Checks that the Raft log has free space, as far as [`Self::give_way_while`] has measured it.
    ///
    /// # Errors
    /// A message for clients, with the directory and the remedy.
    pub fn check_log_space(&self) -> Result<(), String> {
        let Some(full) = self.disks().iter().find(|it| it.space().is_full()) else { return Ok(()) };
        Err(format!(
            "Writes are rejected because the disk of the Raft log {} is full: No space left on device. They resume \
             automatically when space is freed",
            full.path().display()
        ))
    }

    /// Whether a write to the Raft log is waiting for space, so that this member makes no progress at all.
    pub fn is_waiting_for_space(&self) -> bool {
        self.disks().iter().any(|disk| disk.space().is_waiting())
    }

    pub(crate) fn measure_log_space(&self) -> tokio::task::JoinHandle<()> {
        let disks = self.disks().to_vec();
        let measure = move || disks.iter().for_each(|disk| disk.measure_space(FREE_BYTES_MIN));
        tokio::task::spawn_blocking(measure)
    }
}

impl Group {
    /// Whether this member has led during a stall that still lasts. It then rejects the requests of its peers: with the highest
    /// priority, it would veto its successor.
    pub fn has_withdrawn(&self) -> bool {
        self.withdrawn.load(Ordering::Acquire)
    }
}

impl Actor {
    pub fn set_stalled(&mut self, now: Millis, is_stalled: bool) {
        self.stalled = is_stalled;
        self.core.set_stalled(now, is_stalled);
        let leads = matches!(self.core.leadership().role, Role::Leader { .. });
        let has_led = leads || self.group.has_withdrawn();
        self.group.withdrawn.store(is_stalled && has_led, Ordering::Release);
    }

    /// Redirects the clients of a former leader whose disk is stalled or full to its successor. With a working disk, the redirect waits
    /// until the new term is synced, and committed writes are still applied.
    pub fn redirect_clients_without_disk(&mut self) {
        if !self.stalled && !self.log.space().is_full() {
            return;
        }
        let (now, published) = (self.core.leadership(), self.group.leadership.borrow().role);
        if matches!(now.role, Role::Leader { .. }) {
            return;
        }
        if matches!(published, Role::Leader { .. }) {
            self.leadership(now);
        }
        if self.stalled {
            for waiter in self.group.retry.lock().abort_all() {
                // The client may have disconnected.
                let _ = waiter.send(Err(self.group.not_leader()));
            }
        }
    }
}
