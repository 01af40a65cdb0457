//! The cache in front of a group mapping (Hadoop's `Groups`).
//!
//! Lookups run on threads of their own, and only the callers that need the result wait for one. A request handler first awaits
//! [`Groups::resolve`]; the synchronous checks that follow then get the same result at once.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ozone_config::{ConfigError, Configuration};
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use crate::ldap::{self, Ldap};
use crate::{LookupError, overrides, system};

const MAPPING: &str = "hadoop.security.group.mapping";
/// Users cached at most; then expired entries are evicted.
const USERS_MAX: usize = 10_000;
/// Lookups that run at the same time.
const THREADS_MAX: usize = 64;
/// Lookups that run or wait for a thread; further ones fail.
const PENDING_MAX: usize = 4096;
/// How long callers wait for a lookup.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The same if the user's expired groups can be used instead.
const REFRESH_WAIT_MAX: Duration = Duration::from_millis(250);
/// How long the result of [`Groups::resolve`] serves synchronous callers.
const RESOLVED_LIFE: Duration = Duration::from_secs(5);
/// While lookups fail, an entry is used for this many times its expiry, as in Hadoop.
const STALE_FACTOR: u32 = 10;
/// Lookups of one user that [`Groups::wait_for`] lets fail while the server is available.
const USER_FAILURES_MAX: u32 = 3;

/// The groups of one user, the primary one first.
pub type Names = Arc<[Arc<str>]>;

type LookUp = Box<dyn Fn(&str) -> Result<Vec<String>, LookupError> + Send + Sync>;

/// The resolved settings of a mapping.
type Settings = Vec<(String, Option<String>)>;

/// The LDAP mappings in use. Each RPC port and list of administrators reads the configuration itself; with equal settings
/// they share a cache, so that they agree during an outage and wait for a slow server only once.
static IN_USE: Mutex<Vec<(Settings, Weak<Shared>)>> = Mutex::new(Vec::new());

/// Looks up the groups of users, and caches them. Clones share the cache.
#[derive(Clone)]
pub struct Groups(Arc<Shared>);

struct Shared {
    look_up: LookUp,
    overrides: HashMap<String, Names>,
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
    users: HashMap<Arc<str>, User>,
    pending: HashMap<Arc<str>, Pending>,
    /// Pending lookups that have no thread yet, with the caller's time at their start.
    queue: VecDeque<(Arc<str>, Instant)>,
    threads: usize,
    /// The server is unavailable: no lookup starts before this time.
    retry_at: Option<Instant>,
}

#[derive(Default)]
struct User {
    found: Option<Found>,
    /// The last lookup failed for this user alone: the next one does not start before this time.
    retry_at: Option<Instant>,
    /// The last result of [`Groups::resolve`], and the end of its life.
    resolved: Option<(Option<Names>, Instant)>,
}

struct Found {
    names: Names,
    at: Instant,
    life: Duration,
}

struct Pending {
    begun: Instant,
    /// Dropped at the end of the lookup, which wakes its asynchronous callers.
    running: watch::Sender<()>,
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").finish_non_exhaustive()
    }
}

impl Groups {
    /// From LDAP or the system's accounts, as `hadoop.security.group.mapping` says.
    ///
    /// # Errors
    /// The mapping is not supported, a value is malformed, or a password or store of LDAP cannot be read.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let class = conf.string(MAPPING, "")?;
        if class.is_empty() || system::is_class(class.trim()) {
            return Self::of_system(conf);
        }
        if class.trim() != ldap::CLASS {
            return Err(conf.malformed(MAPPING, &class, "the operating system's mapping or LDAP"));
        }
        let ldap = Ldap::read(conf).map_err(|error| {
            conf.malformed(MAPPING, ldap::CLASS, &format!("usable LDAP settings ({error:#})"))
        })?;
        let keys = conf
            .written()
            .filter(|(key, _)| key.starts_with("hadoop.security.group") || *key == overrides::KEY);
        let settings: Settings =
            keys.map(|(key, _)| (key.to_owned(), conf.get(key).ok().flatten())).collect();
        let mut in_use = IN_USE.lock();
        in_use.retain(|(_, shared)| shared.strong_count() > 0);
        let found = in_use.iter().find(|(other, _)| *other == settings);
        if let Some(shared) = found.and_then(|(_, shared)| shared.upgrade()) {
            return Ok(Self(shared));
        }
        let groups = Self::new(conf, Box::new(move |user: &str| ldap.groups_of(user)), WAIT_MAX)?;
        in_use.push((settings, Arc::downgrade(&groups.0)));
        Ok(groups)
    }

    /// From the system's accounts, whatever the mapping is.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn of_system(conf: &Configuration) -> Result<Self, ConfigError> {
        Self::new(conf, Box::new(system::groups_of), WAIT_MAX)
    }

    fn new(conf: &Configuration, look_up: LookUp, wait_max: Duration) -> Result<Self, ConfigError> {
        // Zero and less turn a cache off.
        let seconds = |key, default: i64| {
            let seconds = conf.integer(key, default)?.clamp(0, i64::from(u32::MAX));
            Ok::<_, ConfigError>(Duration::from_secs(seconds.cast_unsigned()))
        };
        Ok(Self(Arc::new(Shared {
            look_up,
            overrides: overrides::read(conf)?,
            expiry: seconds("hadoop.security.groups.cache.secs", 300)?,
            negative_expiry: seconds("hadoop.security.groups.negative-cache.secs", 30)?,
            wait_max,
            state: Mutex::default(),
            finished: Condvar::new(),
        })))
    }

    /// The groups of a user, by the short name; `None` if the lookup fails, which is logged. For the next seconds,
    /// [`Self::try_of`] returns this result without blocking.
    pub async fn resolve(&self, user: &str) -> Option<Names> {
        if let Some(names) = self.0.overrides.get(user) {
            return Some(names.clone());
        }
        let now = Instant::now();
        let (mut running, deadline) = {
            let mut state = self.0.state.lock();
            match self.request(&mut state, now, user) {
                Some((pending, deadline)) => (pending.running.subscribe(), deadline),
                None => return state.settle(now, user),
            }
        };
        // Boxed, so that callers that find their groups in the cache do not pay for its size.
        let _ = Box::pin(tokio::time::timeout_at(deadline.into(), running.changed())).await;
        self.0.state.lock().settle(Instant::now(), user)
    }

    /// As [`Self::try_of`], with no groups if the lookup fails. Not for a rule that denies.
    pub fn of(&self, user: &str) -> Names {
        self.try_of(user).unwrap_or_default()
    }

    /// As [`Self::resolve`], but blocks for a lookup unless that has just returned for this user.
    pub fn try_of(&self, user: &str) -> Option<Names> {
        let now = Instant::now();
        if let Some(User { resolved: Some((names, until)), .. }) =
            self.0.state.lock().users.get(user)
            && now < *until
        {
            return names.clone();
        }
        self.at(now, user)
    }

    /// The groups of a user, however long the server is unavailable; `on_failure` is called before each retry. A user whose own
    /// lookup keeps failing has no groups, as in Hadoop. Not for request handlers.
    pub fn wait_for(&self, user: &str, on_failure: impl Fn()) -> Names {
        let mut failures = 0;
        loop {
            if let Some(names) = self.at(Instant::now(), user) {
                return names;
            }
            on_failure();
            std::thread::sleep(self.0.wait_max);
            let mut state = self.0.state.lock();
            state.retry_at = None;
            let failed = state.users.get_mut(user).and_then(|it| it.retry_at.take());
            failures += u32::from(failed.is_some());
            if failures == USER_FAILURES_MAX {
                tracing::error!(user, "failed to look up the groups of one user; assuming none");
                return Names::default();
            }
        }
    }

    /// Blocks for the groups that a user has at the time `now`.
    fn at(&self, now: Instant, user: &str) -> Option<Names> {
        if let Some(names) = self.0.overrides.get(user) {
            return Some(names.clone());
        }
        let mut state = self.0.state.lock();
        if let Some((_, deadline)) = self.request(&mut state, now, user) {
            let is_pending = |state: &mut State| state.pending.contains_key(user);
            self.0.finished.wait_while_until(&mut state, is_pending, deadline);
        }
        state.users.get(user)?.usable(now)
    }

    /// Starts a lookup if one is due. Returns the one that the caller must wait for, and until when.
    fn request<'a>(
        &self,
        state: &'a mut State,
        now: Instant,
        user: &str,
    ) -> Option<(&'a Pending, Instant)> {
        let known = state.users.get(user);
        let is_within = |share: fn(Duration) -> Duration| {
            known.and_then(|it| it.found.as_ref()).is_some_and(|it| now < it.at + share(it.life))
        };
        // An entry that is in use is refreshed before it expires.
        if is_within(|life| life - life / 4) {
            return None;
        }
        let (is_fresh, is_usable) = (is_within(|life| life), is_within(|life| life * STALE_FACTOR));
        let mut pauses = state.retry_at.into_iter().chain(known.and_then(|it| it.retry_at));
        if !pauses.any(|retry_at| now < retry_at) && !state.pending.contains_key(user) {
            self.start(state, now, user);
        }
        let pending = state.pending.get(user).filter(|_| !is_fresh)?;
        let wait = if is_usable { REFRESH_WAIT_MAX } else { self.0.wait_max };
        let deadline = pending.begun + wait;
        (Instant::now() < deadline).then_some((pending, deadline))
    }

    fn start(&self, state: &mut State, now: Instant, user: &str) {
        if state.pending.len() >= PENDING_MAX {
            return tracing::warn!(user, "failed to look up groups: too many lookups are pending");
        }
        if state.threads < THREADS_MAX {
            let (shared, thread) = (self.0.clone(), std::thread::Builder::new());
            if let Err(error) = thread.name("group-lookup".to_owned()).spawn(move || shared.work())
            {
                return tracing::warn!(user, %error, "failed to start a group lookup");
            }
            state.threads += 1;
        }
        let user = Arc::<str>::from(user);
        state.queue.push_back((user.clone(), now));
        state
            .pending
            .insert(user, Pending { begun: Instant::now(), running: watch::Sender::new(()) });
    }
}

impl Shared {
    /// Runs lookups until none waits.
    fn work(&self) {
        let mut state = self.state.lock();
        while let Some((user, now)) = state.queue.pop_front() {
            let found = parking_lot::MutexGuard::unlocked(&mut state, || {
                // The LDAP library panics on some malformed responses.
                let look_up = std::panic::AssertUnwindSafe(|| (self.look_up)(&user));
                std::panic::catch_unwind(look_up).unwrap_or_else(|_| {
                    Err(LookupError::User(anyhow::anyhow!("malformed response")))
                })
            });
            let took = state.pending.remove(&user).map(|it| it.begun.elapsed()).unwrap_or_default();
            if took > self.wait_max {
                tracing::warn!(
                    user = &*user,
                    ?took,
                    "group lookup was slow; its callers timed out"
                );
            }
            self.store(&mut state, now + took, &user, found);
            self.finished.notify_all();
        }
        state.threads -= 1;
    }

    fn store(
        &self,
        state: &mut State,
        now: Instant,
        user: &str,
        found: Result<Vec<String>, LookupError>,
    ) {
        let retry_at = Some(now + self.negative_expiry);
        match found {
            Ok(names) => {
                let names: Names = names.into_iter().map(Arc::from).collect();
                let life = if names.is_empty() { self.negative_expiry } else { self.expiry };
                let entry = state.entry(now, user);
                if let Some((resolved, _)) = &mut entry.resolved {
                    *resolved = Some(names.clone());
                }
                (entry.found, entry.retry_at) = (Some(Found { names, at: now, life }), None);
            }
            Err(LookupError::User(error)) => {
                tracing::warn!(user, "failed to look up the groups of one user: {error:#}");
                state.entry(now, user).retry_at = retry_at;
            }
            Err(LookupError::Unavailable(error)) => {
                tracing::warn!(user, "failed to look up groups in LDAP: {error:#}");
                state.retry_at = retry_at;
            }
        }
    }
}

impl State {
    /// Keeps the user's current groups for synchronous callers, and returns them.
    fn settle(&mut self, now: Instant, user: &str) -> Option<Names> {
        let entry = match self.users.get_mut(user) {
            Some(entry) => entry,
            None => self.entry(now, user),
        };
        let names = entry.usable(now);
        entry.resolved = Some((names.clone(), now + RESOLVED_LIFE));
        names
    }

    fn entry(&mut self, now: Instant, user: &str) -> &mut User {
        let users = &mut self.users;
        if users.len() >= USERS_MAX && !users.contains_key(user) {
            users.retain(|_, entry| {
                entry.found.as_ref().is_some_and(|found| now < found.at + found.life)
            });
            if users.len() >= USERS_MAX
                && let Some(evicted) = users.keys().next().cloned()
            {
                users.remove(&evicted);
            }
        }
        users.entry(user.into()).or_default()
    }
}

impl User {
    /// Even with the cache turned off, a result is good for the callers that waited for it.
    fn usable(&self, now: Instant) -> Option<Names> {
        let is_usable = |it: &&Found| now <= it.at + (it.life * STALE_FACTOR).max(RESOLVED_LIFE);
        self.found.as_ref().filter(is_usable).map(|it| it.names.clone())
    }
}
