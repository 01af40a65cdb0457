//! The cache in front of a group mapping (Hadoop's `Groups`).
//!
//! Callers are request handlers, so none waits long for LDAP: a lookup runs on a thread of its own, and a server that fails or is
//! slow is not waited for again until it has had time to recover.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ozone_config::{ConfigError, Configuration};
use parking_lot::{Condvar, Mutex};

use crate::ldap::{self, Ldap};
use crate::system;

const MAPPING: &str = "hadoop.security.group.mapping";
/// Users cached at most; then expired entries are evicted.
const USERS_MAX: usize = 10_000;
/// How long a caller waits for LDAP.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// While lookups fail, an entry is used for this many times its expiry, as in Hadoop.
const STALE_FACTOR: u32 = 10;

/// The groups of one user, the primary one first.
pub type Names = Arc<[Arc<str>]>;

type LookUp = Box<dyn Fn(&str) -> anyhow::Result<Vec<String>> + Send + Sync>;

/// The resolved settings of a mapping.
type Settings = Vec<(String, Option<String>)>;

/// The LDAP mappings in use. Each RPC port and list of administrators reads the configuration itself; with equal settings
/// they share a cache, so that they agree during an outage and wait for a slow server only once.
static IN_USE: Mutex<Vec<(Settings, Weak<Shared>)>> = Mutex::new(Vec::new());

/// Looks up the groups of users, and caches them. Clones share the cache.
#[derive(Clone)]
pub struct Groups(Arc<Shared>);

struct Shared {
    /// `None` for the system's accounts.
    remote: Option<LookUp>,
    /// `hadoop.security.groups.cache.secs`, 300 s.
    expiry: Duration,
    /// `hadoop.security.groups.negative-cache.secs`, 30 s: for a user without groups, and after a failure.
    negative_expiry: Duration,
    wait_max: Duration,
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    entries: HashMap<Arc<str>, Entry>,
    /// Lookups in progress, with the time after which they are overdue.
    pending: HashMap<Arc<str>, Instant>,
    /// No lookup starts before this time.
    retry_at: Option<Instant>,
}

struct Entry {
    names: Names,
    fresh_until: Instant,
    usable_until: Instant,
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.remote.is_some() { "Groups(LDAP)" } else { "Groups(system)" })
    }
}

impl Groups {
    /// From LDAP if `hadoop.security.group.mapping` names it, else from the system's accounts.
    ///
    /// # Errors
    /// A value is malformed, or a password or store of LDAP cannot be read.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        if conf.get(MAPPING)?.is_none_or(|class| class.trim() != ldap::CLASS) {
            return Self::of_system(conf);
        }
        let ldap = Ldap::read(conf).map_err(|error| {
            conf.malformed(MAPPING, ldap::CLASS, &format!("usable LDAP settings ({error:#})"))
        })?;
        let keys = conf.written().filter(|(key, _)| key.starts_with("hadoop.security.group"));
        let settings: Settings =
            keys.map(|(key, _)| (key.to_owned(), conf.get(key).ok().flatten())).collect();
        let mut in_use = IN_USE.lock();
        in_use.retain(|(_, shared)| shared.strong_count() > 0);
        let found = in_use.iter().find(|(other, _)| *other == settings);
        if let Some(shared) = found.and_then(|(_, shared)| shared.upgrade()) {
            return Ok(Self(shared));
        }
        let groups =
            Self::new(conf, Some(Box::new(move |user: &str| ldap.groups_of(user))), WAIT_MAX)?;
        in_use.push((settings, Arc::downgrade(&groups.0)));
        Ok(groups)
    }

    /// Whether lookups go to LDAP.
    pub fn is_remote(&self) -> bool {
        self.0.remote.is_some()
    }

    /// From the system's accounts, whatever the mapping is.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn of_system(conf: &Configuration) -> Result<Self, ConfigError> {
        Self::new(conf, None, WAIT_MAX)
    }

    fn new(
        conf: &Configuration,
        remote: Option<LookUp>,
        wait_max: Duration,
    ) -> Result<Self, ConfigError> {
        // Zero and less turn a cache off.
        let seconds = |key, default: i64| {
            let seconds = conf.integer(key, default)?.clamp(0, i64::from(u32::MAX));
            Ok::<_, ConfigError>(Duration::from_secs(seconds.cast_unsigned()))
        };
        Ok(Self(Arc::new(Shared {
            remote,
            expiry: seconds("hadoop.security.groups.cache.secs", 300)?,
            negative_expiry: seconds("hadoop.security.groups.negative-cache.secs", 30)?,
            wait_max,
            state: Mutex::default(),
            finished: Condvar::new(),
        })))
    }

    /// The groups of a user, by the short name; none if the lookup fails. A rule that denies must use [`Self::try_of`].
    pub fn of(&self, user: &str) -> Names {
        self.try_of(user).unwrap_or_default()
    }

    /// The groups of a user; `None` if the lookup fails, which is logged.
    pub fn try_of(&self, user: &str) -> Option<Names> {
        self.at(Instant::now(), user)
    }

    /// The groups of a user, however long it takes; `on_failure` is called before each retry. Not for request handlers.
    pub fn wait_for(&self, user: &str, on_failure: impl Fn()) -> Names {
        loop {
            if let Some(names) = self.try_of(user) {
                return names;
            }
            on_failure();
            std::thread::sleep(self.0.wait_max);
            self.0.state.lock().retry_at = None;
        }
    }

    /// Whether a user is in one of `groups`.
    pub fn is_in_any(&self, user: &str, groups: &[String]) -> bool {
        !groups.is_empty() && self.of(user).iter().any(|own| groups.iter().any(|it| **own == *it))
    }

    fn at(&self, now: Instant, user: &str) -> Option<Names> {
        let shared = &self.0;
        let mut state = shared.state.lock();
        if let Some(entry) = state.entries.get(user).filter(|entry| now < entry.fresh_until) {
            return Some(entry.names.clone());
        }
        if shared.remote.is_none() {
            drop(state);
            let names = system::groups_of(user);
            return Some(shared.store(&mut shared.state.lock(), now, user, names));
        }
        let is_down = state.retry_at.is_some_and(|retry_at| now < retry_at)
            || state.pending.values().any(|overdue| *overdue <= Instant::now());
        if !is_down {
            if !state.pending.contains_key(user) {
                self.start(&mut state, now, user);
            }
            if let Some(overdue) = state.pending.get(user).copied() {
                let is_pending = |state: &mut State| state.pending.contains_key(user);
                if shared.finished.wait_while_until(&mut state, is_pending, overdue).timed_out() {
                    tracing::warn!(
                        user,
                        "LDAP group lookup timed out; it continues in the background"
                    );
                }
            }
        }
        let entry = state.entries.get(user).filter(|entry| now <= entry.usable_until);
        entry.map(|entry| entry.names.clone())
    }

    fn start(&self, state: &mut State, now: Instant, user: &str) {
        let (shared, name, begun) = (self.0.clone(), Arc::<str>::from(user), Instant::now());
        let look_up = move || {
            let Some(remote) = &shared.remote else { return };
            // The LDAP library panics on some malformed responses.
            let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| remote(&name)));
            let found = found.unwrap_or_else(|_| Err(anyhow::anyhow!("malformed response")));
            let (mut state, now) = (shared.state.lock(), now + begun.elapsed());
            match found {
                Ok(names) => drop(shared.store(&mut state, now, &name, names)),
                Err(error) => {
                    tracing::warn!(user = &*name, "failed to look up groups in LDAP: {error:#}");
                    state.retry_at = Some(now + shared.negative_expiry);
                }
            }
            state.pending.remove(&name);
            shared.finished.notify_all();
        };
        match std::thread::Builder::new().name("ldap-groups".to_owned()).spawn(look_up) {
            Ok(_) => drop(state.pending.insert(user.into(), begun + self.0.wait_max)),
            Err(error) => tracing::warn!(%error, "failed to start an LDAP group lookup"),
        }
    }
}

impl Shared {
    fn store(&self, state: &mut State, now: Instant, user: &str, names: Vec<String>) -> Names {
        let names: Names = names.into_iter().map(Arc::from).collect();
        let life = if names.is_empty() { self.negative_expiry } else { self.expiry };
        let entries = &mut state.entries;
        if entries.len() >= USERS_MAX {
            entries.retain(|_, entry| now < entry.fresh_until);
        }
        if entries.len() >= USERS_MAX
            && let Some(evicted) = entries.keys().next().cloned()
        {
            entries.remove(&evicted);
        }
        let (fresh_until, usable_until) = (now + life, now + life * STALE_FACTOR);
        entries.insert(user.into(), Entry { names: names.clone(), fresh_until, usable_until });
        names
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    /// A mapping whose lookups wait for their results; `None` is a failure.
    fn scripted(wait_max: Duration) -> (Groups, Sender<Option<&'static str>>) {
        let (results, received) = channel::<Option<&'static str>>();
        let received = Mutex::new(received);
        let remote: LookUp = Box::new(move |_| {
            let names = received.lock().recv()?.ok_or_else(|| anyhow::anyhow!("down"))?;
            Ok(names.split_whitespace().map(str::to_owned).collect())
        });
        (Groups::new(&Configuration::default(), Some(remote), wait_max).unwrap(), results)
    }

    fn after(groups: &Groups, begin: Instant, seconds: u64, user: &str) -> Option<String> {
        Some(groups.at(begin + Duration::from_secs(seconds), user)?.join(" "))
    }

    #[test]
    fn groups_expire_and_so_does_having_none() {
        let ((groups, results), begin) = (scripted(Duration::from_secs(60)), Instant::now());
        ["", "staff admins", "staff"].into_iter().for_each(|it| results.send(Some(it)).unwrap());
        let found = [0, 29, 50, 349, 400].map(|at| after(&groups, begin, at, "alice").unwrap());
        assert_eq!(found, ["", "", "staff admins", "staff admins", "staff"]);
    }

    #[test]
    fn during_an_outage_known_groups_are_used_for_a_while_and_the_server_is_spared() {
        let ((groups, results), begin) = (scripted(Duration::from_secs(60)), Instant::now());
        [Some("staff"), None, None, Some("ops")]
            .into_iter()
            .for_each(|it| results.send(it).unwrap());
        assert_eq!(after(&groups, begin, 0, "alice").as_deref(), Some("staff"));
        assert_eq!(after(&groups, begin, 400, "alice").as_deref(), Some("staff"));
        assert_eq!(after(&groups, begin, 410, "bob"), None, "no lookup so soon after a failure");
        assert_eq!(after(&groups, begin, 3100, "alice"), None);
        assert_eq!(after(&groups, begin, 3200, "alice").as_deref(), Some("ops"));
    }

    #[test]
    fn a_server_that_hangs_gets_one_lookup_and_blocks_no_caller() {
        let (groups, _results) = scripted(Duration::from_millis(1));
        assert!(["alice", "alice", "bob"].iter().all(|user| groups.try_of(user).is_none()));
        assert_eq!(groups.0.state.lock().pending.len(), 1);
    }

    #[test]
    fn readers_of_equal_ldap_settings_share_one_cache() {
        let read = |base: &str| {
            let mut conf = Configuration::default();
            conf.set(MAPPING, ldap::CLASS);
            conf.set(format!("{MAPPING}.ldap.url"), "ldap://ldap.invalid");
            conf.set(format!("{MAPPING}.ldap.base"), base);
            Groups::read(&conf).unwrap().0
        };
        let first = read("dc=a");
        assert!(Arc::ptr_eq(&first, &read("dc=a")));
        assert!(!Arc::ptr_eq(&first, &read("dc=b")));
    }

    #[test]
    fn a_caller_that_waits_does_not_take_a_failure_for_having_no_groups() {
        let (groups, results) = scripted(Duration::from_millis(5));
        [None, None, Some("staff")].into_iter().for_each(|it| results.send(it).unwrap());
        assert_eq!(groups.wait_for("alice", || ()).join(" "), "staff");
    }
}
