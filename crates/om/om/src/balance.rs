//! Spreads bytes evenly over pipelines, and over the containers of each. Disks have equally many open containers, so they follow.
//!
//! Equal numbers of writers are not enough, because pipelines differ in speed. A block is charged with its expected size when it is handed
//! out, and corrected when it is committed, so no report is waited for.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// An account without a new block for this long is dropped.
const IDLE: Duration = Duration::from_secs(600);
/// A pipeline or container with this many blocks allocated since its last commit gets no more
/// writers than the least busy candidate.
const UNCONFIRMED_MAX: usize = 5;

/// Blocks of each class are balanced separately. Otherwise all small blocks would go to whichever pipeline is one full block behind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum SizeClass {
    /// Less than 1/32 of the block size, or unknown. These are many, so their bytes are not counted.
    Small,
    /// Less than a quarter of the block size.
    Medium,
    Large,
}

impl SizeClass {
    pub const COUNT: usize = 3;

    pub fn of(bytes: u64, block_bytes: u64) -> Self {
        match bytes.saturating_mul(32) / block_bytes.max(1) {
            0 => Self::Small,
            1..8 => Self::Medium,
            _ => Self::Large,
        }
    }

    pub fn bytes_max(self, block_bytes: u64) -> u64 {
        match self {
            Self::Small => block_bytes / 32,
            Self::Medium => block_bytes / 4,
            Self::Large => block_bytes,
        }
    }
}

/// The bytes written and expected per pipeline or container, by size class.
pub(crate) struct Accounts<K>(HashMap<(K, SizeClass), Account>);

struct Account {
    /// The number of blocks that are being written.
    open: usize,
    /// Blocks handed out since one was last finished.
    unconfirmed: usize,
    /// Bytes written or expected. Only the difference between accounts is meaningful.
    bytes: u64,
    used: Instant,
}

impl Account {
    fn new(bytes: u64, now: Instant) -> Self {
        Self { open: 0, unconfirmed: 0, bytes, used: now }
    }
}

impl<K> Default for Accounts<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Copy + Eq + Hash> Accounts<K> {
    /// Charges a newly allocated block of the expected size `bytes` to the account of `key`.
    pub fn open(&mut self, key: K, class: SizeClass, bytes: u64, now: Instant) {
        let account = self.0.entry((key, class)).or_insert(Account::new(0, now));
        account.open += 1;
        account.unconfirmed += 1;
        account.bytes = account.bytes.saturating_add(bytes);
        account.used = now;
    }

    /// Reverses [`Self::open`].
    pub fn close(&mut self, key: K, class: SizeClass, bytes: u64) {
        let Some(account) = self.0.get_mut(&(key, class)) else { return };
        account.open = account.open.saturating_sub(1);
        account.bytes = account.bytes.saturating_sub(bytes);
        if class == SizeClass::Small && account.open == 0 {
            self.0.remove(&(key, class));
        }
    }

    /// Charges the actual length of a written block to the account of `key`.
    pub fn written(&mut self, key: K, class: SizeClass, bytes: u64) {
        if class != SizeClass::Small
            && let Some(account) = self.0.get_mut(&(key, class))
        {
            account.bytes = account.bytes.saturating_add(bytes);
            account.unconfirmed = 0;
        }
    }

    /// Returns the number of blocks of `class` that are being written to `key`.
    pub fn writers(&self, key: K, class: SizeClass) -> usize {
        self.0.get(&(key, class)).map_or(0, |account| account.open)
    }

    /// The candidate with the fewest bytes; of equal ones, the first. To catch up, it may have about 1.5 times the average number of
    /// writers, so a slow disk cannot attract all of them.
    ///
    /// A new candidate starts level with the last one, and one that was unavailable makes up for `lag_bytes_max` at most.
    pub fn choose(
        &mut self,
        candidates: &[K],
        class: SizeClass,
        lag_bytes_max: u64,
        now: Instant,
    ) -> Option<K> {
        let known = || candidates.iter().filter_map(|key| self.0.get(&(*key, class)));
        let floor = known().map(|it| it.bytes).max().unwrap_or(0).saturating_sub(lag_bytes_max);
        let start = known().map(|it| it.bytes).min().unwrap_or(0);
        let (mut writers, mut writers_min) = (0, usize::MAX);
        for key in candidates {
            let account = self.0.entry((*key, class)).or_insert(Account::new(start, now));
            account.bytes = account.bytes.max(floor);
            writers += account.open;
            writers_min = writers_min.min(account.open);
        }
        let count = candidates.len();
        let may_take = |account: &Account| {
            account.open == writers_min
                || account.unconfirmed < UNCONFIRMED_MAX
                    && 2 * account.open * count < 3 * writers + count
        };
        let accounts = candidates.iter().filter_map(|key| Some((key, self.0.get(&(*key, class))?)));
        let eligible = accounts.filter(|(_, account)| may_take(account));
        eligible.min_by_key(|(_, account)| (account.bytes, account.open)).map(|(key, _)| *key)
    }

    /// Drops the accounts of closed containers and pipelines.
    pub fn expire(&mut self, now: Instant) {
        self.0.retain(|_, account| account.open > 0 || now - account.used < IDLE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: u64 = 100;
    const LARGE: SizeClass = SizeClass::Large;

    /// Writes blocks one after the other, with the length that each candidate's blocks turn out to have; returns the candidates.
    fn write(accounts: &mut Accounts<usize>, lengths: &[u64], blocks: usize) -> Vec<usize> {
        let (candidates, now) = ((0..lengths.len()).collect::<Vec<_>>(), Instant::now());
        let one = |_| {
            let key = accounts.choose(&candidates, LARGE, 3 * BLOCK, now).unwrap();
            accounts.open(key, LARGE, BLOCK, now);
            accounts.close(key, LARGE, BLOCK);
            accounts.written(key, LARGE, lengths[key]);
            key
        };
        (0..blocks).map(one).collect()
    }

    fn count(keys: &[usize], key: usize) -> usize {
        keys.iter().filter(|other| **other == key).count()
    }

    #[test]
    fn blocks_count_with_their_committed_length() {
        assert_eq!(count(&write(&mut Accounts::default(), &[BLOCK, BLOCK / 2], 30), 1), 20);
    }

    #[test]
    fn a_new_or_returning_candidate_does_not_take_all_blocks() {
        let mut accounts = Accounts::default();
        write(&mut accounts, &[BLOCK; 2], 100);
        assert_eq!(count(&write(&mut accounts, &[BLOCK; 3], 9), 2), 3);
        write(&mut accounts, &[BLOCK; 2], 100);
        assert_eq!(count(&write(&mut accounts, &[BLOCK; 3], 12), 2), 3 + 3);
    }

    #[test]
    fn a_slow_candidate_attracts_a_limited_share_of_the_writers() {
        for (finishes_every, writers_max) in [(usize::MAX, 10), (20, 16)] {
            let (mut accounts, now) = (Accounts::default(), Instant::now());
            let mut open = Vec::new();
            for step in 1..1_000 {
                while open.len() < 40 {
                    let key = accounts.choose(&[0, 1, 2, 3], LARGE, 8 * BLOCK, now).unwrap();
                    accounts.open(key, LARGE, BLOCK, now);
                    open.push(key);
                }
                assert!(accounts.writers(0, LARGE) <= writers_max);
                let is_slow_due = step % finishes_every == 0;
                let key =
                    open.remove(open.iter().position(|it| (*it == 0) == is_slow_due).unwrap());
                accounts.close(key, LARGE, BLOCK);
                accounts.written(key, LARGE, BLOCK);
            }
        }
    }

    #[test]
    fn idle_accounts_are_dropped() {
        let mut accounts = Accounts::default();
        write(&mut accounts, &[BLOCK; 2], 2);
        accounts.expire(Instant::now() + IDLE);
        assert!(accounts.0.is_empty());
    }
}
