//! The reserved blocks that this leader accepts in a commit. `om_core::reserved` has their rows.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use hdds_types::ReplicationConfig;
use om_proto::{KeyArgs, KeyLocation};
use parking_lot::Mutex;

/// The maximum number of reserved blocks that clients hold at a time.
const BLOCKS_MAX: usize = 100_000;

/// A block that a client got before its key.
pub(crate) struct Reserved {
    pub location: KeyLocation,
    pub replication: ReplicationConfig,
    pub user: Arc<str>,
    /// The only Raft term in which the reservation is valid. A later leader deletes the block.
    pub term: u64,
    /// The deadline for committing the block.
    pub until: Instant,
}

impl Reserved {
    pub fn local_id(&self) -> i64 {
        self.location.block_id.container_block_id.local_id
    }
}

/// Reserved blocks by local id. A value is `None` while a commit uses the block. A removed block is
/// never added again.
#[derive(Clone, Default)]
pub(crate) struct ReservedBlocks(Arc<Mutex<HashMap<i64, Option<Reserved>>>>);

/// A guard for a reserved block that a commit is using. The block is not deleted until the guard is
/// dropped.
pub(crate) struct Taken<'a> {
    pub block: Reserved,
    of: &'a ReservedBlocks,
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.of.remove(self.block.local_id());
    }
}

impl ReservedBlocks {
    pub fn is_full(&self) -> bool {
        self.0.lock().len() >= BLOCKS_MAX
    }

    /// Registers a reservation. This must happen before the reservation is logged.
    pub fn add(&self, reserved: Reserved) {
        self.0.lock().insert(reserved.local_id(), Some(reserved));
    }

    pub fn remove(&self, local_id: i64) {
        self.0.lock().remove(&local_id);
    }

    /// Whether the block may still become part of a key.
    pub fn holds(&self, local_id: i64) -> bool {
        self.0.lock().contains_key(&local_id)
    }

    /// The one block that a commit names, if it was reserved for this user in this term.
    pub fn take(&self, user: &str, term: u64, args: &KeyArgs) -> Option<Taken<'_>> {
        let [block] = args.key_locations.as_slice() else { return None };
        let id = &block.block_id.container_block_id;
        let block = self.0.lock().get_mut(&id.local_id)?.take_if(|known| {
            *known.user == *user
                && known.term == term
                && known.location.block_id.container_block_id == *id
                && block.length <= known.location.length
        })?;
        Some(Taken { block, of: self })
    }

    /// Ends the reservations of `user` among `local_ids`, and leaves only those in the list.
    pub fn cancel(&self, user: &str, local_ids: &mut Vec<i64>) {
        let mut blocks = self.0.lock();
        local_ids.retain(|id| {
            let is_own = matches!(blocks.get(id), Some(Some(known)) if *known.user == *user);
            is_own && blocks.remove(id).is_some()
        });
    }

    /// Ends the reservations that are too old, or of a term before this one.
    pub fn expire(&self, term: u64, now: Instant) {
        let is_valid = |block: &Reserved| block.term >= term && block.until > now;
        self.0.lock().retain(|_, block| block.as_ref().is_none_or(is_valid));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const TERM: u64 = 3;

    fn location(local_id: i64, length: u64) -> KeyLocation {
        let mut location = KeyLocation { length, ..KeyLocation::default() };
        location.block_id.container_block_id.local_id = local_id;
        location
    }

    fn named(local_id: i64, length: u64) -> KeyArgs {
        KeyArgs { key_locations: vec![location(local_id, length)], ..KeyArgs::default() }
    }

    fn with_block_7(until: Instant) -> ReservedBlocks {
        let blocks = ReservedBlocks::default();
        let (location, replication) = (location(7, 100), ReplicationConfig::DEFAULT);
        blocks.add(Reserved { location, replication, user: "ann".into(), term: TERM, until });
        blocks
    }

    #[test]
    fn a_block_is_used_once_by_its_user_and_in_its_term() {
        let blocks = with_block_7(Instant::now());
        assert!(blocks.take("bob", TERM, &named(7, 5)).is_none());
        assert!(blocks.take("ann", TERM + 1, &named(7, 5)).is_none());
        assert!(blocks.take("ann", TERM, &named(8, 5)).is_none());
        assert!(blocks.take("ann", TERM, &named(7, 101)).is_none());
        assert!(blocks.take("ann", TERM, &KeyArgs::default()).is_none());
        assert!(blocks.take("ann", TERM, &named(7, 5)).is_some());
        assert!(blocks.take("ann", TERM, &named(7, 5)).is_none());
    }

    #[test]
    fn a_block_expires_with_time_or_term_but_not_while_it_is_committed() {
        let now = Instant::now();
        let until = now + Duration::from_secs(1);
        for (term, at, stays) in [(TERM, now, true), (TERM, until, false), (TERM + 1, now, false)] {
            let blocks = with_block_7(until);
            blocks.expire(term, at);
            assert_eq!(blocks.holds(7), stays);
        }
        let blocks = with_block_7(until);
        let taken = blocks.take("ann", TERM, &named(7, 5));
        blocks.expire(TERM + 1, until);
        blocks.cancel("ann", &mut vec![7]);
        assert!(blocks.holds(7));
        drop(taken);
        assert!(!blocks.holds(7));
    }
}
