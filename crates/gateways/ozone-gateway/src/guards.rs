//! Tracks the guards of S3 access, which the Ozone Managers store: whether access control and the single account are in force.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use om_proto::Status;
use ozone_client::guards::{self, Change, Guards, Mode};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::{ConfigError, Configuration};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Refresher;

/// How long a change of the guards can go unnoticed.
const GUARDS_LIFETIME: Duration = Duration::from_secs(1);
/// The lifetime of the answer that an Ozone Manager has no guards. It is longer, since Java Ozone logs every such call.
const UNSUPPORTED_LIFETIME: Duration = Duration::from_secs(10);
/// How long a former administrator keeps that role, as with a revoked access key.
const ADMINISTRATOR_LIFETIME: Duration = Duration::from_secs(10);
/// The name under which the guards are refreshed.
const ENTRY: &str = "guards";
const ADMINISTRATORS_CACHED_MAX: usize = 10_000;
/// How long a daemon waits at its start to learn that access control is on.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(2);
const STORE_UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
struct State {
    /// The last known guards, the time when they were requested, and how long they are valid from then.
    known: Option<(Guards, Instant, Duration)>,
    is_refreshing: bool,
    uses_ranger: bool,
    relay_key: Vec<u8>,
    /// A change that the cluster should store, but has not stored yet.
    unstored: Option<Change>,
    administrators: HashMap<String, (Instant, bool)>,
}

struct Inner {
    client: OzoneClient,
    setting: Option<bool>,
    state: Mutex<State>,
    has_unstored: Notify,
    refresher: Refresher,
}

fn enabling() -> Change {
    let mut change = Change::default();
    change.access_control = Some(true);
    change
}

/// A cache of the guards, from which a gateway or console gets its mode. An idle watch sends no requests.
#[derive(Clone)]
pub struct GuardWatch(Arc<Inner>);

impl GuardWatch {
    /// Creates a watch. `client` has the daemon's own identity.
    ///
    /// # Errors
    /// `ozonide.s3.access.control` is malformed.
    pub fn new(client: OzoneClient, conf: &Configuration) -> Result<Self, ConfigError> {
        Ok(Self::with_setting(client, guards::setting(conf)?))
    }

    /// As [`Self::new`], for this value of `ozonide.s3.access.control`.
    pub fn with_setting(client: OzoneClient, setting: Option<bool>) -> Self {
        let state = State { unstored: (setting == Some(true)).then(enabling), ..State::default() };
        let (has_unstored, refresher) = (Notify::new(), Refresher::new(GUARDS_LIFETIME));
        Self(Arc::new(Inner { client, setting, state: state.into(), has_unstored, refresher }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The value of `ozonide.s3.access.control`, if it is set.
    pub fn setting(&self) -> Option<bool> {
        self.0.setting
    }

    /// The mode that [`Self::current`] has last returned, or the strictest mode before its first call.
    pub fn known(&self) -> Mode {
        if let Some((guards, ..)) = &self.state().known {
            return guards.mode(self.0.setting);
        }
        let mut strictest = Guards::default();
        strictest.single_account = Some(true);
        strictest.mode(self.0.setting)
    }

    /// Whether the Ozone Managers authorize with Ranger, as of the last [`Self::current`].
    pub fn uses_ranger(&self) -> bool {
        self.state().uses_ranger
    }

    /// The key of the [`relay`](crate::relay) header, as of the last [`Self::current`].
    pub fn relay_key(&self) -> Vec<u8> {
        self.state().relay_key.clone()
    }

    /// Takes the result of checking a port's audience. Access control authenticates clients, so with it the port may open anyway.
    ///
    /// # Errors
    /// The same, if no Ozone Manager confirms access control.
    pub async fn excuse(&self, audience: io::Result<()>) -> io::Result<()> {
        let is_on = async {
            self.0.setting == Some(true)
                || matches!(timeout(START_TIMEOUT, self.current()).await, Ok(Ok(mode)) if mode.access_control)
        };
        match audience {
            Err(error) if !is_on.await => {
                let message = format!(
                    "{error}.\nFor this port, `ozone admin guard enable access-control` is enough too"
                );
                Err(io::Error::new(error.kind(), message))
            }
            _ => Ok(()),
        }
    }

    /// The mode as it was at most a second ago.
    ///
    /// # Errors
    /// No Ozone Manager has responded. The caller must then serve nothing.
    pub async fn current(&self) -> Result<Mode, ClientError> {
        if let Some(mode) = self.fresh() {
            self.0.refresher.note_use(ENTRY);
            return Ok(mode);
        }
        let watch = self.clone();
        let look_up = move || watch.clone().refresh_unless_unsupported();
        Box::pin(self.0.refresher.load(ENTRY, look_up)).await?;
        Ok(self.known())
    }

    /// Returns the cached mode unless it has expired. It starts a refresh ahead of the expiry, so that the requests of a busy gateway never wait.
    fn fresh(&self) -> Option<Mode> {
        let mut state = self.state();
        let (guards, asked, kept) = state.known.as_ref()?;
        let (mode, left) = (guards.mode(self.0.setting), kept.checked_sub(asked.elapsed())?);
        if left < GUARDS_LIFETIME / 2 && !std::mem::replace(&mut state.is_refreshing, true) {
            let watch = self.clone();
            tokio::spawn(async move {
                // The error is dropped: once the entry has expired, a request makes its own lookup and reports the error.
                drop(watch.refresh().await);
                watch.state().is_refreshing = false;
            });
        }
        Some(mode)
    }

    /// Refreshes the guards, except that an Ozone Manager without guards is asked again only when its answer is about to expire.
    async fn refresh_unless_unsupported(self) -> Result<(), ClientError> {
        let known = self
            .state()
            .known
            .as_ref()
            .map(|(_, asked, kept)| kept.saturating_sub(asked.elapsed()));
        if known.is_some_and(|left| left > GUARDS_LIFETIME) { Ok(()) } else { self.refresh().await }
    }

    async fn refresh(&self) -> Result<(), ClientError> {
        let asked = Instant::now();
        let before = self.state().known.as_ref().map(|it| it.0.clone()).unwrap_or_default();
        let found = self.0.client.guards().await?;
        let mut state = self.state();
        if found.is_provisional && found.can_change && state.unstored.is_none() {
            state.unstored = Some(enabling());
            self.0.has_unstored.notify_one();
        }
        if state.known.as_ref().is_some_and(|(_, other, _)| *other > asked) {
            return Ok(());
        }
        if found.guards.is_some() {
            (state.uses_ranger, state.relay_key) = (found.uses_ranger, found.relay_key.to_vec());
        }
        let (guards, kept) = match found.guards {
            // The leader runs a release without guards, so the known ones stay in force.
            None => (before, UNSUPPORTED_LIFETIME),
            Some(stored) => match stored.lacking(&before) {
                Some(lost) if stored.changed < before.changed => {
                    if state.unstored.replace(lost).is_none() {
                        tracing::warn!(
                            "a restore of the Ozone Manager has lost guards; they stay in force"
                        );
                    }
                    self.0.has_unstored.notify_one();
                    (before, GUARDS_LIFETIME)
                }
                _ => (stored, GUARDS_LIFETIME),
            },
        };
        state.known = Some((guards, asked, kept));
        Ok(())
    }

    /// Whether the Ozone Manager counts this S3 user as an administrator.
    ///
    /// # Errors
    /// No Ozone Manager has responded.
    pub async fn is_administrator(&self, user: &str) -> Result<bool, ClientError> {
        let known = self.state().administrators.get(user).copied();
        if let Some((_, verdict)) = known.filter(|it| it.0.elapsed() < ADMINISTRATOR_LIFETIME) {
            return Ok(verdict);
        }
        let (asked, client) = (Instant::now(), self.0.client.for_access_id(user));
        let verdict = !user.is_empty() && Box::pin(client.guards()).await?.is_administrator;
        let mut state = self.state();
        if state.administrators.len() >= ADMINISTRATORS_CACHED_MAX {
            state.administrators.clear();
        }
        state.administrators.insert(user.to_owned(), (asked, verdict));
        Ok(verdict)
    }

    /// Stores access control if the setting enables it, and the guards that a restore has lost. Returns the pause before the next
    /// attempt if the cluster cannot store them yet.
    pub async fn store(&self) -> Option<Duration> {
        let (change, client) = (self.state().unstored.clone()?, &self.0.client);
        let stored = match client.guards().await {
            Ok(found) if found.guards.is_none() => return Some(STORE_UNSUPPORTED_INTERVAL),
            Ok(found) if found.can_change && found.is_provisional => Guards::default(),
            Ok(found) if found.can_change => found.guards.unwrap_or_default(),
            _ => return Some(STORE_RETRY_INTERVAL),
        };
        if !stored.access_control() || change.single_account() && !stored.single_account() {
            match client.change_guards(change.clone()).await {
                Ok(()) => tracing::info!("stored the guards of the cluster: {}", change.audited()),
                Err(error) if error.status() == Some(Status::PermissionDenied) => {
                    tracing::warn!("failed to store the guards of the cluster: {error}");
                }
                Err(_) => return Some(STORE_RETRY_INTERVAL),
            }
        }
        self.state().unstored.take_if(|unstored| *unstored == change);
        None
    }

    /// Calls [`Self::store`] whenever there is something to store, until the keeper is dropped.
    pub fn keep_stored(self) -> GuardKeeper {
        let watch = self.clone();
        let task = tokio::spawn(async move {
            loop {
                match watch.store().await {
                    Some(pause) => sleep(pause).await,
                    None => watch.0.has_unstored.notified().await,
                }
            }
        });
        GuardKeeper { watch: self, _task: AbortOnDropHandle::new(task) }
    }

    /// What the heartbeats of an S3 gateway report to `ozone admin status`.
    pub fn advertisement(&self, is_secure: bool) -> Vec<u8> {
        om_proto::guards::Advertisement::encoded(self.0.setting, is_secure)
    }
}

/// A watch with a background task that stores the guards which the cluster lacks.
pub struct GuardKeeper {
    /// The watch itself.
    pub watch: GuardWatch,
    _task: AbortOnDropHandle<()>,
}
