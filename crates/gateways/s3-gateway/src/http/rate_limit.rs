//! Limits the number of requests per second from each client IP address.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authz::cache::Recent;

/// The configuration key of the request rate limit.
pub const KEY: &str = "ozonide.s3.requests.per.second";

/// A rate limiter that counts the requests of each IP address in one-second windows.
pub struct Rate {
    /// The allowed requests per second and address; 0 disables the limit.
    limit: u64,
    counts: Recent<AtomicU64>,
}

impl Rate {
    /// Creates a limiter that allows `limit` requests per second from each address.
    pub fn new(limit: u64) -> Self {
        Self { limit, counts: Recent::new(Duration::from_secs(1)) }
    }

    /// Counts a request from the address `from`, and rejects it with `SlowDown` if it exceeds the
    /// limit.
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
