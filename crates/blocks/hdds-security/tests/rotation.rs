//! Years of a cluster whose keys and certificates run out, in a moment. A failure prints its seed.

use std::time::Duration;

use hdds_security::rotation::{Announcement, KeyRotation, RootRotation, is_certificate_due};
use hdds_security::{SecretKey, SecretKeys};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
/// Ozone's defaults.
const KEY_LIFE: u64 = 9 * DAY;
const TOKEN_LIFE: u64 = DAY;
const ROTATION: KeyRotation =
    KeyRotation { interval: Duration::from_secs(86_400), check: Duration::from_secs(600) };

/// SCM, which is away now and then.
struct Scm {
    keys: SecretKeys,
    next_look: u64,
    back_at: u64,
}

impl Scm {
    fn live(&mut self, now: u64) {
        if !self.is_there(now) || now < self.next_look {
            return;
        }
        self.next_look = now + ROTATION.check.as_millis() as u64;
        let newest = self.keys.current().map(|key| key.created_ms);
        if ROTATION.is_due(newest, now) {
            self.keys.add(SecretKey::generate("HmacSHA256", now, KEY_LIFE).unwrap(), now);
        }
    }

    fn is_there(&self, now: u64) -> bool {
        now >= self.back_at
    }
}

/// What an Ozone Manager signs is good until it ends, although SCM is away for days and keys change meanwhile.
#[test]
fn a_token_outlives_the_change_of_keys() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut scm = Scm { keys: SecretKeys::default(), next_look: 0, back_at: 0 };
        let (om, mut om_looks) = (SecretKeys::default(), 0);
        let datanode = SecretKeys::default();
        // Each with its end.
        let mut tokens = Vec::new();
        let (mut now, mut used) = (0, 0);
        while now < 365 * DAY {
            scm.live(now);
            if scm.is_there(now) && now >= om_looks {
                let key = scm.keys.current().unwrap();
                om.add(SecretKey::clone(&key), now);
                om_looks = now + ROTATION.next_look(key.created_ms, now).as_millis() as u64;
            }
            if scm.is_there(now) && random.random_bool(0.001) {
                scm.back_at = now + random.random_range(0..6 * DAY);
            }
            tokens.push((om.current().unwrap().id, now + TOKEN_LIFE));
            tokens.retain(|(_, end)| *end > now);
            let (id, _) = tokens[random.random_range(0..tokens.len())];
            let fetched = || {
                let key = scm.keys.get(id).filter(|_| scm.is_there(now))?;
                Some(datanode.add(SecretKey::clone(&key), now))
            };
            let day = now / DAY;
            match datanode.get(id).or_else(fetched) {
                Some(key) => {
                    assert!(!key.is_expired(now), "seed {seed}: expired on day {day}");
                    used += 1;
                }
                None => assert!(!scm.is_there(now), "seed {seed}: no key on day {day}"),
            }
            now += random.random_range(1..HOUR);
        }
        assert!(used > 10_000, "seed {seed}: {used}");
    }
}

#[test]
fn a_certificate_is_renewed_in_time_although_its_signer_is_away_for_weeks() {
    let (life, grace) = (365 * DAY, Duration::from_millis(28 * DAY));
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut ends, mut back_at, mut now, mut renewed) = (life, 0, 0, 0);
        while now < 20 * 365 * DAY {
            assert!(now < ends, "seed {seed}: expired on day {}", now / DAY);
            if now >= back_at {
                if is_certificate_due(ends, now, grace) {
                    ends = now + life;
                    renewed += 1;
                }
                if random.random_bool(0.01) {
                    back_at = now + random.random_range(0..27 * DAY);
                }
            }
            now += random.random_range(1..12 * HOUR);
        }
        assert!((18..=25).contains(&renewed), "seed {seed}: {renewed}");
    }
}

const ROOTS: RootRotation =
    RootRotation { grace: Duration::from_millis(28 * DAY), poll: Duration::from_millis(2 * HOUR) };

/// Roots are named by their ends.
#[derive(Clone, Copy)]
struct Daemon {
    signed_by: u64,
    trusts_up_to: u64,
    ends: u64,
}

#[test]
fn daemons_trust_each_other_through_twenty_years_of_new_roots() {
    let life = 1865 * DAY;
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut signing, mut announced) = (life, None::<u64>);
        let mut daemon = || Daemon {
            signed_by: life,
            trusts_up_to: life,
            ends: random.random_range(DAY..365 * DAY),
        };
        let mut daemons: [Daemon; 8] = std::array::from_fn(|_| daemon());
        for hour in 0..20 * 365 * 24 {
            let now = hour * HOUR;
            if ROOTS.is_due(signing, now) {
                let at = *announced.get_or_insert(now);
                // With every second seed, one SCM of three never answers.
                let news = Announcement { at, trusting: 2 + seed as usize % 2, members: 3 };
                if ROOTS.may_sign(news, signing, now) {
                    (signing, announced) = (at + life, None);
                }
            }
            for daemon in daemons.iter_mut().skip(hour as usize % 2).step_by(2) {
                daemon.trusts_up_to = announced.map_or(signing, |at| at + life);
                if is_certificate_due(daemon.ends, now, ROOTS.grace)
                    || ROOTS.is_outlived(daemon.signed_by, daemon.trusts_up_to, now)
                {
                    (daemon.signed_by, daemon.ends) = (signing, now + 365 * DAY);
                }
            }
            let is_sound =
                |daemon: &Daemon| now < daemon.signed_by && signing <= daemon.trusts_up_to;
            assert!(daemons.iter().all(is_sound), "seed {seed}: day {}", now / DAY);
        }
    }
}

#[test]
fn a_root_that_most_scms_do_not_trust_signs_nothing() {
    let news = Announcement { at: 0, trusting: 1, members: 3 };
    assert!(!ROOTS.may_sign(news, 56 * DAY, 55 * DAY));
}

#[test]
fn a_key_from_a_clock_that_was_ahead_gets_a_successor_at_once() {
    let (now, ahead) = (1_000 * DAY, 1_400 * DAY);
    assert!(ROTATION.is_due(Some(ahead), now));
    assert!(!ROTATION.is_due(Some(now + 1_000), now), "clocks differ a little");
    assert_eq!(ROTATION.next_look(ahead, now), ROTATION.check);

    let keys = SecretKeys::default();
    let [future, _] = [ahead, ahead + 1]
        .map(|at| keys.add(SecretKey::generate("HmacSHA256", at, KEY_LIFE).unwrap(), now));
    let successor = keys.add(SecretKey::generate("HmacSHA256", now, KEY_LIFE).unwrap(), now);
    assert_eq!(keys.current().unwrap().id, successor.id);
    assert!(keys.get(future.id).is_some(), "its tokens stay valid");
}
