//! A daemon's in-memory set of the secret keys that sign and verify tokens.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use uuid::Uuid;

use crate::SecretKey;
use crate::rotation::is_in_future;

/// The known secret keys by id, and the current signing key. Clones share the same set.
#[derive(Clone, Debug, Default)]
pub struct SecretKeys(Arc<RwLock<Known>>);

#[derive(Debug, Default)]
struct Known {
    current: Option<Arc<SecretKey>>,
    all: HashMap<Uuid, Arc<SecretKey>>,
}

impl SecretKeys {
    /// Returns the key that new tokens are signed with; `None` until the first key is added.
    pub fn current(&self) -> Option<Arc<SecretKey>> {
        self.0.read().current.clone()
    }

    /// Returns the secret key with this id, if it is known.
    pub fn get(&self, id: Uuid) -> Option<Arc<SecretKey>> {
        self.0.read().all.get(&id).cloned()
    }

    /// Adds a key and drops the expired ones. The newest key whose creation time is not in the
    /// future becomes the signing key.
    pub fn add(&self, key: SecretKey, now_ms: u64) -> Arc<SecretKey> {
        let key = Arc::new(key);
        let mut known = self.0.write();
        // This machine's clock may be ahead, so a key must also have expired by SCM's time.
        known.all.retain(|_, old| !old.is_expired(now_ms.min(key.created_ms)));
        known.all.insert(key.id, key.clone());
        let rank = |key: &SecretKey| (!is_in_future(key.created_ms, now_ms), key.created_ms);
        if known.current.as_ref().is_none_or(|current| rank(current) < rank(&key)) {
            known.current = Some(key.clone());
        }
        key
    }

    /// Returns all known keys, newest first.
    pub fn all(&self) -> Vec<Arc<SecretKey>> {
        let mut all: Vec<_> = self.0.read().all.values().cloned().collect();
        all.sort_by_key(|key| std::cmp::Reverse(key.created_ms));
        all
    }

    /// Replaces all known keys with `keys`. The newest becomes the signing key.
    pub fn replace(&self, keys: Vec<SecretKey>) {
        let all: HashMap<_, _> = keys.into_iter().map(|key| (key.id, Arc::new(key))).collect();
        let current = all.values().max_by_key(|key| key.created_ms).cloned();
        *self.0.write() = Known { current, all };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_key_signs_and_old_ones_are_known_until_they_expire() {
        let keys = SecretKeys::default();
        assert!(keys.current().is_none());
        let make = |now| SecretKey::generate("HmacSHA256", now, 100).unwrap();
        let (first, second) = (keys.add(make(0), 0), keys.add(make(50), 50));
        assert_eq!(keys.current().unwrap().id, second.id);
        assert!(keys.get(first.id).is_some());
        let asked_late = keys.add(make(20), 60);
        assert_eq!(keys.current().unwrap().id, second.id);
        keys.add(make(110), 110);
        assert!(keys.get(first.id).is_none() && keys.get(asked_late.id).is_some());
    }

    #[test]
    fn a_clock_that_is_ahead_drops_no_key() {
        let keys = SecretKeys::default();
        let make = |now| SecretKey::generate("HmacSHA256", now, 100).unwrap();
        let first = keys.add(make(0), 0);
        keys.add(make(50), 1_000_000);
        assert!(keys.get(first.id).is_some());
    }
}
