//! When HDFS clients last renewed their leases. Only the leader knows this, so a new leader counts every lease from the start of its leadership.

use md5::{Digest, Md5};
use om_proto::open_file::Holder;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// The maximum number of clients that are tracked. At this limit the map is cleared, and all leases count as renewed.
const CLIENTS_MAX: usize = 1 << 20;
/// The longest time between two searches for abandoned files.
const SEARCH_INTERVAL_MS_MAX: u64 = 300_000;
/// A time that is further than this in the future comes from a clock that was ahead.
const SKEW_MS_MAX: u64 = 30_000;
/// If the clock's uncertainty grows by more than this between two readings, the clock has jumped.
const DRIFT_MS_MAX: u64 = 1_000;

/// The last renewal of each client. All times are milliseconds since 1970. Apply must not read them.
#[derive(Default)]
pub struct Renewals(Mutex<State>);

#[derive(Default)]
struct State {
    term: u64,
    /// The time from which the leases without a known renewal count.
    since: u64,
    /// The latest time that the leader has seen since then.
    latest: u64,
    /// The uncertainty of the clock at the last reading.
    doubt_ms: u64,
    /// The time of the first reading after the last jump of the clock.
    jumped_to: u64,
    next_search: u64,
    by_client: FxHashMap<[u8; 16], u64>,
}

fn client_key(user: &str, client: &str) -> [u8; 16] {
    Md5::new().chain_update(user).chain_update([0]).chain_update(client).finalize().into()
}

impl Renewals {
    /// Notes that this member leads in `term`. The leader calls it before it judges a lease.
    /// If the clock was set back, all leases count from `now`, as in a new term.
    pub fn lead(&self, term: u64, now: u64) {
        let mut state = self.0.lock();
        if state.term != term || state.latest > now.saturating_add(SKEW_MS_MAX) {
            *state = State { term, since: now, ..State::default() };
        }
        state.latest = state.latest.max(now);
    }

    /// Notes a reading of the clock, whose earliest time is `doubt_ms` before `now`. Returns the time since which `now` has
    /// advanced without a jump that left a doubt.
    pub fn note_doubt(&self, now: u64, doubt_ms: u64) -> u64 {
        let mut state = self.0.lock();
        if doubt_ms > state.doubt_ms.saturating_add(DRIFT_MS_MAX) {
            state.jumped_to = now;
        }
        state.doubt_ms = doubt_ms;
        state.jumped_to
    }

    /// Counts all leases from `now`, after a time in which no client could renew one.
    pub fn renew_all(&self, now: u64) {
        let mut state = self.0.lock();
        *state = State { term: state.term, since: now, latest: now, ..State::default() };
    }

    /// The time from which a lease counts if its file was written at `time`. A timestamp from a clock that was ahead must not keep the file locked.
    pub(crate) fn counted_from(&self, time: u64, now: u64) -> u64 {
        let state = self.0.lock();
        if time > state.latest.max(now).saturating_add(SKEW_MS_MAX) { state.since } else { time }
    }

    pub(crate) fn renew(&self, user: &str, client: &str, now: u64) {
        let mut state = self.0.lock();
        if state.by_client.len() >= CLIENTS_MAX {
            (state.since, state.by_client) = (now, FxHashMap::default());
        }
        state.latest = state.latest.max(now);
        state.by_client.insert(client_key(user, client), now);
    }

    pub(crate) fn last(&self, holder: &Holder<'_>) -> u64 {
        let state = self.0.lock();
        state.by_client.get(&client_key(holder.user, holder.client)).copied().unwrap_or(state.since)
    }

    /// The time from which a lease counts if it is never renewed.
    pub(crate) fn since(&self) -> u64 {
        self.0.lock().since
    }

    /// Schedules a search no later than `time`, at which a lease may expire.
    pub(crate) fn search_at(&self, time: u64) {
        let mut state = self.0.lock();
        state.next_search = state.next_search.min(time);
    }

    /// Whether a lease may have expired.
    pub fn is_search_due(&self, now: u64) -> bool {
        self.0.lock().next_search <= now
    }

    pub(crate) fn begin_search(&self, now: u64) {
        self.0.lock().next_search = now + SEARCH_INTERVAL_MS_MAX;
    }

    pub(crate) fn forget_before(&self, time: u64) {
        self.0.lock().by_client.retain(|_, renewed| *renewed >= time);
    }
}
