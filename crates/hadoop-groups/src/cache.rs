//! The cache in front of a group mapping (Hadoop's `Groups`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ozone_config::{ConfigError, Configuration};
use parking_lot::Mutex;

use crate::system;

/// Users cached at most; then expired entries are evicted.
const USERS_MAX: usize = 10_000;

/// The groups of one user, the primary one first.
pub type Names = Arc<[Arc<str>]>;

/// Looks up the groups of users, and caches them.
#[derive(Debug)]
pub struct Groups {
    /// `hadoop.security.groups.cache.secs`, 300 s.
    expiry: Duration,
    /// `hadoop.security.groups.negative-cache.secs`, 30 s: for a user without groups.
    negative_expiry: Duration,
    cached: Mutex<HashMap<Arc<str>, Entry>>,
}

#[derive(Debug)]
struct Entry {
    names: Names,
    until: Instant,
}

impl Groups {
    /// Reads the settings.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let seconds = |key, default: u32| conf.integer(key, default).map(u64::from);
        Ok(Self {
            expiry: Duration::from_secs(seconds("hadoop.security.groups.cache.secs", 300)?),
            negative_expiry: Duration::from_secs(seconds(
                "hadoop.security.groups.negative-cache.secs",
                30,
            )?),
            cached: Mutex::default(),
        })
    }

    /// The groups of a user, by the short name.
    pub fn of(&self, user: &str) -> Names {
        self.at(Instant::now(), user, system::groups_of)
    }

    /// Whether a user is in one of `groups`.
    pub fn is_in_any(&self, user: &str, groups: &[String]) -> bool {
        !groups.is_empty() && self.of(user).iter().any(|own| groups.iter().any(|it| **own == *it))
    }

    fn at(&self, now: Instant, user: &str, look_up: impl FnOnce(&str) -> Vec<String>) -> Names {
        if let Some(entry) = self.cached.lock().get(user)
            && now < entry.until
        {
            return entry.names.clone();
        }
        let names: Names = look_up(user).into_iter().map(Arc::from).collect();
        let until = now + if names.is_empty() { self.negative_expiry } else { self.expiry };
        let mut cached = self.cached.lock();
        if cached.len() >= USERS_MAX {
            cached.retain(|_, entry| now < entry.until);
        }
        if cached.len() < USERS_MAX || cached.contains_key(user) {
            cached.insert(user.into(), Entry { names: names.clone(), until });
        }
        names
    }
}
