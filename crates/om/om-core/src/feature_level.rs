//! Feature levels: what every member of the OM Raft group can apply.
//!
//! The leader stamps the level of the group on each log entry, and apply follows the stamp. An entry therefore
//! has the same effect on an older member, and on a member that replays it after an upgrade.

use std::fmt;

/// A set of apply rules. A release that changes what an entry does adds a level, and keeps the rules of the lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// Members that report no level: Java Ozone, and Ozonide up to data format 2.
    pub const BASE: Self = Self(1);
    /// The rules of the object model, retention in calendar years, parts in rows of their own, and conversions.
    pub const OBJECT_MODEL: Self = Self(2);
    /// Snapshots as copy-on-write rows, the requests of [`om_proto::extended`], hsync in a conditional write, and
    /// implicit directories.
    pub const SNAPSHOTS: Self = Self(3);
    /// Transactions that would lose data are rejected, and a bucket's usage is derived from its changed rows.
    /// The requests of [`om_proto::inode`]. Entries without the pipelines of new blocks.
    pub const INTEGRITY: Self = Self(4);
    /// The changes of [`om_proto::identity`].
    pub const IDENTITIES: Self = Self(5);
    /// Users of one account, stored guards, named policies and groups, and the roots of snapshots. A transaction that widens the permissions of a key
    /// without declaring it is rejected.
    pub const ACCOUNT: Self = Self(6);
    /// A removed user stays locked out, key files can be revoked, and a cancelled delegation token cannot be renewed. Encrypted parts have
    /// IVs of their own, and a new erasure-coded file can be synced.
    pub const REVOCATIONS: Self = Self(7);
    /// The level of the release from which a rolling upgrade starts, and to which it can be rolled back.
    pub const PREVIOUS: Self = Self::ACCOUNT;
    /// The highest level that this release applies.
    pub const CURRENT: Self = Self::REVOCATIONS;

    /// The level that a member reports or an entry carries; 0 stands for none.
    pub fn from_number(number: u32) -> Self {
        Self(number).max(Self::BASE)
    }

    /// The inverse of [`Self::from_number`].
    pub fn number(self) -> u32 {
        self.0
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
