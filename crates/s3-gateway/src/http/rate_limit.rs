//! How many requests may come from one address in a second.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authz::cache::Recent;

/// The setting.
pub const KEY: &str = "ozonide.s3.requests.per.second";

/// Counts requests.
pub struct Rate {
    /// 0: any number.
    limit: u64,
    counts: Recent<AtomicU64>,
}

impl Rate {
    /// Of so many in a second.
    pub fn new(limit: u64) -> Self {
        Self { limit, counts: Recent::new(Duration::from_secs(1)) }
    }

    /// One more has come.
    pub fn admit(&self, from: IpAddr) -> S3Result<()> {
        if self.limit == 0 {
            return Ok(());
        }
        let name = from.to_string();
        let count =
            self.counts.get(&name).unwrap_or_else(|| self.counts.keep(name, AtomicU64::new(0)));
        if count.fetch_add(1, Ordering::Relaxed) < self.limit {
            return Ok(());
        }
        let text = format!(
            "request throttled: more than {} requests per second from {from} ({KEY})",
            self.limit
        );
        Err(S3Error::with_message(S3ErrorCode::SlowDown, text))
    }
}
