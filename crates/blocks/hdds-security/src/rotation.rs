//! Decides when secret keys and certificates are rotated. The module reads no clock: callers pass
//! times, in milliseconds since 1970.

use std::time::Duration;

/// The rotation schedule of the secret keys that sign tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyRotation {
    /// How long a secret key is used for signing before SCM generates the next
    /// (`hdds.secret.key.rotate.duration`).
    pub interval: Duration,
    /// How often SCM checks whether a key rotation is due
    /// (`hdds.secret.key.rotate.check.duration`).
    pub check: Duration,
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether `time` is ahead of `now` by more than the tolerated clock skew, which means that one of
/// the two clocks is wrong.
pub fn is_in_future(time: u64, now: u64) -> bool {
    const CLOCK_SKEW_MAX_MS: u64 = 5 * 60_000;
    time.saturating_sub(now) > CLOCK_SKEW_MAX_MS
}

impl KeyRotation {
    /// Whether SCM must generate a new secret key. `newest` is the creation time of the newest key,
    /// if any.
    pub fn is_due(&self, newest: Option<u64>, now: u64) -> bool {
        newest.is_none_or(|made| {
            now.saturating_sub(made) >= ms(self.interval) || is_in_future(made, now)
        })
    }

    /// Returns how long a daemon waits before it requests the next secret key from SCM. `made` is
    /// the creation time of its current key.
    pub fn next_look(&self, made: u64, now: u64) -> Duration {
        // SCM generates the next key at its first check after the rotation interval.
        let left = made.saturating_add(ms(self.interval)).saturating_sub(now);
        let left = if is_in_future(made, now) { 0 } else { left };
        Duration::from_millis(left).max(self.check.min(self.interval))
    }
}

/// Whether a certificate that expires at `ends` is due for renewal, which begins the duration
/// `before` earlier.
pub fn is_certificate_due(ends: u64, now: u64, before: Duration) -> bool {
    ends.saturating_sub(now) <= ms(before)
}

/// The rotation schedule of the root CA certificate. All daemons trust a new root before it signs
/// anything:
///
/// ```text
///  two grace periods before expiry   the new root is announced; SCMs and daemons fetch it at their next poll
///  some polls later                  SCMs sign with the new root
///  one grace period before expiry    daemons that still depend on the old root renew
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RootRotation {
    /// How long before its expiry a certificate is renewed (`hdds.x509.renew.grace.duration`).
    pub grace: Duration,
    /// The configured interval between polls for root certificates
    /// (`hdds.x509.rootca.certificate.polling.interval`).
    pub poll: Duration,
}

/// The progress of distributing a new root certificate to the SCMs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// When the new root was announced, in milliseconds since 1970.
    pub at: u64,
    /// The number of SCMs that trust the new root.
    pub trusting: usize,
    /// The total number of SCMs.
    pub members: usize,
}

impl RootRotation {
    /// Returns how often SCMs and daemons poll for root certificates: at least 12 times per grace
    /// period, but at most once a second.
    pub fn look(&self) -> Duration {
        self.poll.min(self.grace / 12).max(Duration::from_secs(1))
    }

    /// Whether an SCM's certificate chain, whose earliest expiry is `ends`, is due for rotation.
    pub fn is_due(&self, ends: u64, now: u64) -> bool {
        is_certificate_due(ends, now, self.grace.saturating_mul(2))
    }

    /// Whether the new root may start signing. All SCMs must trust it; once the expiry at `ends` is
    /// near, a majority is enough.
    pub fn may_sign(&self, news: Announcement, ends: u64, now: u64) -> bool {
        let is_late = is_certificate_due(ends, now, self.grace.saturating_add(self.grace / 4));
        let needed = if is_late { news.members / 2 + 1 } else { news.members };
        now.saturating_sub(news.at) >= 4 * ms(self.look()) && news.trusting >= needed
    }

    /// Whether a daemon must renew its certificate because a CA in its chain expires at `ends`.
    /// Renewing early helps only if a root that expires later exists.
    pub fn is_outlived(&self, ends: u64, last_root_ends: u64, now: u64) -> bool {
        ends <= now || (is_certificate_due(ends, now, self.grace) && last_root_ends > ends)
    }
}
