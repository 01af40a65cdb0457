//! Sizes of paths and keys of containers, which the Ozone Manager answers from its derived tables. The requests travel as
//! [`crate::extended::Extended`], and the [`Response`] as the payload of an `EchoRPCResponse`.

use crate::OmResponse;
use crate::extended::{read_result, write_result};
pub use crate::schemas::usage::{
    Capacity, CapacityQuery, Child, ContainerKey, ContainerKeys, ContainerQuery, PathKind, Quota,
    Response, Totals, Usage, UsageQuery,
};

/// Children that one request examines, at most.
pub const CHILDREN_MAX: u32 = 10_000;
/// Keys in one page of [`ContainerKeys`], at most.
pub const CONTAINER_KEYS_MAX: u32 = 1000;
/// The number of bins in [`Usage::distribution`].
pub const BINS: usize = 41;

/// The bin of a file's size: bin `i` holds sizes up to 2^(10+i) bytes, and the last one also all larger files.
pub fn bin_of(size: u64) -> usize {
    let bits = u64::BITS - size.saturating_sub(1).leading_zeros();
    (bits.saturating_sub(10) as usize).min(BINS - 1)
}

impl UsageQuery {
    /// A query for the totals of a path, without its children.
    pub fn new(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }

    /// The volume, the bucket and the name in it; empty where the path ends before.
    pub fn parts(&self) -> (&str, &str, &str) {
        let mut parts = self.path.strip_prefix('/').unwrap_or(&self.path).splitn(3, '/');
        let mut next = || parts.next().unwrap_or_default();
        (next(), next(), next())
    }
}

impl Response {
    /// Stores the result in an `OMResponse`, as its echo payload.
    pub fn write_to(&self, response: &mut OmResponse) {
        write_result(self, response);
    }

    /// The inverse of [`Self::write_to`].
    pub fn from_response(response: &OmResponse) -> Option<Self> {
        read_result(response)
    }
}
