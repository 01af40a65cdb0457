//! Three-valued logic, for facts that cannot be established.

use std::ops::Not;

/// A fact that may be unknown. An allow takes effect only if its conditions are `Yes`, and a deny unless they are `No`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Truth {
    No,
    Unknown,
    Yes,
}

impl Truth {
    pub fn and(self, other: impl FnOnce() -> Self) -> Self {
        if self == Self::No { self } else { self.min(other()) }
    }

    pub fn or(self, other: impl FnOnce() -> Self) -> Self {
        if self == Self::Yes { self } else { self.max(other()) }
    }

    pub fn any<T>(items: impl IntoIterator<Item = T>, holds: impl Fn(T) -> Self) -> Self {
        items.into_iter().fold(Self::No, |so_far, item| so_far.or(|| holds(item)))
    }

    pub fn all<T>(items: impl IntoIterator<Item = T>, holds: impl Fn(T) -> Self) -> Self {
        !Self::any(items, |item| !holds(item))
    }
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

impl Not for Truth {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Unknown => Self::Unknown,
            Self::Yes => Self::No,
        }
    }
}
