//! The parts of a row that decide who may use a key or directory.

use std::ops::BitOr;

/// A set of those parts.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Permissions(u8);

impl Permissions {
    pub const NONE: Self = Self(0);
    pub const OWNER: Self = Self(1);
    /// The mode, with the group and the POSIX ACL.
    pub const MODE: Self = Self(2);
    pub const OZONE_ACL: Self = Self(4);
    pub const S3_ACL: Self = Self(8);
    /// What a new object gets from its writer.
    pub const OF_OBJECT: Self = Self(Self::OWNER.0 | Self::OZONE_ACL.0 | Self::S3_ACL.0);
    pub const ALL: Self = Self(Self::OF_OBJECT.0 | Self::MODE.0);

    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl BitOr for Permissions {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}
