//! When keys and certificates get successors. Nothing here knows the time: who asks says it, in milliseconds since 1970.

use std::time::Duration;

/// Of the keys that sign tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyRotation {
    /// `hdds.secret.key.rotate.duration`: how long the newest key is signed with.
    pub interval: Duration,
    /// `hdds.secret.key.rotate.check.duration`: how often SCM looks whether it is time.
    pub check: Duration,
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether a stored time lies further ahead than clocks differ, so that one of the two clocks is wrong.
pub fn is_in_future(time: u64, now: u64) -> bool {
    const CLOCK_SKEW_MAX_MS: u64 = 5 * 60_000;
    time.saturating_sub(now) > CLOCK_SKEW_MAX_MS
}

impl KeyRotation {
    /// Whether SCM makes another key. `newest`: when the newest one was made.
    pub fn is_due(&self, newest: Option<u64>, now: u64) -> bool {
        newest.is_none_or(|made| {
            now.saturating_sub(made) >= ms(self.interval) || is_in_future(made, now)
        })
    }

    /// How long a daemon with a key that was made at `made` waits before it asks for the next.
    pub fn next_look(&self, made: u64, now: u64) -> Duration {
        // The successor is made when SCM next looks.
        let left = made.saturating_add(ms(self.interval)).saturating_sub(now);
        let left = if is_in_future(made, now) { 0 } else { left };
        Duration::from_millis(left).max(self.check.min(self.interval))
    }
}

/// Whether a certificate that `ends` then is renewed now, `before` its end.
pub fn is_certificate_due(ends: u64, now: u64, before: Duration) -> bool {
    ends.saturating_sub(now) <= ms(before)
}

/// Of the root certificate. Everybody trusts a new one before anything is signed by it:
///
/// ```text
///  two grace periods before the end   announced; SCMs and daemons learn it with their next look
///  some looks later                   SCMs sign by it
///  one grace period before the end    daemons that still depend on the old one renew
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RootRotation {
    /// `hdds.x509.renew.grace.duration`.
    pub grace: Duration,
    /// `hdds.x509.rootca.certificate.polling.interval`.
    pub poll: Duration,
}

/// How far the news of a root has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// When it was made.
    pub at: u64,
    /// SCMs that trust it.
    pub trusting: usize,
    /// All SCMs.
    pub members: usize,
}

impl RootRotation {
    /// How often SCMs and daemons ask for roots.
    pub fn look(&self) -> Duration {
        self.poll.min(self.grace / 12).max(Duration::from_secs(1))
    }

    /// Whether the certificates of an SCM, the first of which `ends` then, need successors.
    pub fn is_due(&self, ends: u64, now: u64) -> bool {
        is_certificate_due(ends, now, self.grace.saturating_mul(2))
    }

    /// Whether the new root may sign. SCMs that are away are waited for as long as there is time, a majority always.
    pub fn may_sign(&self, news: Announcement, ends: u64, now: u64) -> bool {
        let is_late = is_certificate_due(ends, now, self.grace.saturating_add(self.grace / 4));
        let needed = if is_late { news.members / 2 + 1 } else { news.members };
        now.saturating_sub(news.at) >= 4 * ms(self.look()) && news.trusting >= needed
    }

    /// Whether a daemon renews because of those who signed for it, the first of whom `ends` then. That helps only if there
    /// is a root which lasts longer.
    pub fn is_outlived(&self, ends: u64, last_root_ends: u64, now: u64) -> bool {
        ends <= now || (is_certificate_due(ends, now, self.grace) && last_root_ends > ends)
    }
}
