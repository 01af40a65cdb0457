//! Amounts of quota usage.

use std::iter::Sum;
use std::ops::{Add, AddAssign, Neg, Sub};

use om_proto::{BucketInfo, KeyInfo};

use crate::rows::key;
use crate::rows::summary::{KeySummary, Role};

/// An amount of quota usage: space and namespace.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Amount {
    /// Bytes, including replicas and parity.
    pub bytes: i64,
    /// The number of keys and directories.
    pub names: i64,
}

impl Amount {
    /// What a directory uses.
    pub(crate) const NAME: Self = Self { bytes: 0, names: 1 };

    /// Converts the unsigned fields of a message, which Java Ozone reads as signed.
    pub(crate) fn new(bytes: u64, names: u64) -> Self {
        Self { bytes: bytes.cast_signed(), names: names.cast_signed() }
    }

    /// What a committed key uses.
    pub(crate) fn of_key(key: &KeyInfo) -> Self {
        Self::new(key::replicated_blocks(key), 1)
    }

    /// What a row uses. The usage of a bucket is the sum over its rows.
    pub(crate) fn of_row(role: Role, keys: &[KeySummary]) -> Self {
        let names = match role {
            Role::Key | Role::Directory => 1,
            Role::Parts => 0,
            Role::OpenKey | Role::Queued => return Self::default(),
        };
        keys.iter().map(|key| Self::new(key.replicated_blocks(), names)).sum()
    }

    /// The recorded usage of a bucket's keys, directories and parts.
    pub(crate) fn live(bucket: &BucketInfo) -> Self {
        Self::new(bucket.used_bytes(), bucket.used_namespace())
    }

    /// The recorded usage of what is deleted, but still queued or held by a snapshot.
    pub(crate) fn pending(bucket: &BucketInfo) -> Self {
        Self::new(bucket.snapshot_used_bytes(), bucket.snapshot_used_namespace())
    }

    /// Adds to a recorded usage. Keys that predate usage tracking were never counted, so the sum stops at zero, unless Java Ozone
    /// has already left it negative. `QuotaRepair` corrects such counters.
    pub(crate) fn clamped_add(self, change: Self) -> Self {
        let clamp = |before: i64, after: i64| if before < 0 { after } else { after.max(0) };
        let sum = self + change;
        Self { bytes: clamp(self.bytes, sum.bytes), names: clamp(self.names, sum.names) }
    }

    /// The bytes and names as fields of a message.
    pub(crate) fn fields(self) -> (Option<u64>, Option<u64>) {
        (Some(self.bytes.cast_unsigned()), Some(self.names.cast_unsigned()))
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            names: self.names.saturating_add(other.names),
        }
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Neg for Amount {
    type Output = Self;

    fn neg(self) -> Self {
        Self { bytes: self.bytes.saturating_neg(), names: self.names.saturating_neg() }
    }
}

impl Sub for Amount {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self + -other
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(amounts: I) -> Self {
        amounts.fold(Self::default(), Add::add)
    }
}
