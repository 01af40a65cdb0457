//! Messages with which `ozone admin fsck` reads the namespace's references to blocks. Java Ozone has none of them.
//!
//! They travel in the method [`METHOD`] of `OMAdminProtocol`. The first request starts a scan of one consistent view
//! of the OM's tables; each further request fetches its next page.

pub use crate::schemas::fsck::{
    BlockReference, Inconsistency, InconsistencyKind, Referrer, ReferrerKind, ScanRequest,
    ScanResponse, ScanState, Scope, ServiceInfo,
};

/// The RPC method of `OMAdminProtocol` that serves block reference scans.
pub const METHOD: &str = "scanBlockReferences";

impl Inconsistency {
    /// A finding about a key or bucket.
    pub fn new(kind: InconsistencyKind, path: impl Into<String>, detail: String) -> Self {
        Self { kind: kind.into(), path: path.into(), detail }
    }

    /// The finding for a closed key of `size` bytes whose blocks have `stored` bytes; `None` if these are equal.
    pub fn of_size(path: &str, size: u64, stored: u64) -> Option<Self> {
        let kind =
            if stored < size { InconsistencyKind::ShortKey } else { InconsistencyKind::LongKey };
        let detail = || format!("its size is {size} bytes, but its blocks have {stored}");
        (stored != size).then(|| Self::new(kind, path, detail()))
    }
}

impl ReferrerKind {
    /// Whether the data was acknowledged and is still wanted, so that its blocks must exist.
    pub fn is_readable(self) -> bool {
        !matches!(self, Self::Retained | Self::Deleted)
    }
}
