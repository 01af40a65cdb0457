//! Bounds the memory that all requests of a gateway use for data.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ozone_metrics::{Counter, Gauge, Records};
use tokio::sync::Semaphore;

/// The bytes that one semaphore permit represents.
const UNIT_BYTES: u64 = 1 << 10;

/// A pool of memory. Clones use the same pool.
#[derive(Clone)]
pub struct MemoryBudget(Arc<Pool>);

struct Pool {
    free: Semaphore,
    units: u32,
    setting: &'static str,
    admission_timeout: Duration,
    waiting: Gauge,
    throttled: Counter,
}

impl MemoryBudget {
    /// A budget of `bytes`. A new transfer waits up to `admission_timeout` for memory, and its error names `setting`.
    pub fn new(bytes: u64, setting: &'static str, admission_timeout: Duration) -> Self {
        let units = u32::try_from(bytes / UNIT_BYTES).unwrap_or(u32::MAX).max(1);
        let (free, (waiting, throttled)) = (Semaphore::new(units as usize), Default::default());
        Self(Arc::new(Pool { free, units, setting, admission_timeout, waiting, throttled }))
    }

    /// An empty share.
    pub fn share(&self) -> Share {
        Share { budget: self.clone(), units: 0 }
    }

    /// The sum of all shares.
    pub fn used_bytes(&self) -> u64 {
        self.limit_bytes() - self.0.free.available_permits() as u64 * UNIT_BYTES
    }

    fn limit_bytes(&self) -> u64 {
        u64::from(self.0.units) * UNIT_BYTES
    }

    /// Counts a request that is rejected for lack of memory, and returns its error, of the kind `OutOfMemory`.
    pub fn throttle(&self) -> io::Error {
        self.0.throttled.inc();
        let setting = self.0.setting;
        let text = format!(
            "request throttled: the gateway has reached its memory limit ({setting}); retry later"
        );
        io::Error::new(io::ErrorKind::OutOfMemory, text)
    }

    /// Adds the metrics `gateway_memory_*`, with `pool` as a label.
    pub fn collect(&self, pool: &str, records: &mut Records) {
        records
            .record_as("GatewayMemory", &format!("GatewayMemory-{pool}"))
            .tag("pool", pool)
            .gauge("LimitBytes", self.limit_bytes())
            .gauge("UsedBytes", self.used_bytes())
            .gauge("WaitingTransfers", self.0.waiting.get())
            .counter("ThrottledRequests", self.0.throttled.get());
    }

    pub(crate) fn admission_timeout(&self) -> Duration {
        self.0.admission_timeout
    }

    pub(crate) fn has_waiters(&self) -> bool {
        self.0.waiting.get() > 0
    }

    /// Whether more than `percent` of the budget is in use.
    pub fn is_used_above(&self, percent: u64) -> bool {
        self.used_bytes() * 100 > self.limit_bytes() * percent
    }

    /// Converts bytes to permits. The result is capped at the whole budget, so that a larger transfer can still run.
    fn units(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).min(self.0.units)
    }
}

/// A reservation, which is released when it is dropped.
pub struct Share {
    budget: MemoryBudget,
    units: u32,
}

struct Waiting<'a>(&'a Gauge);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.sub(1);
    }
}

impl Share {
    /// The budget that this share belongs to.
    pub fn budget(&self) -> &MemoryBudget {
        &self.budget
    }

    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.units) * UNIT_BYTES
    }

    pub(crate) fn covers(&self, bytes: u64) -> bool {
        self.units >= self.budget.units(bytes)
    }

    /// Grows to `bytes`, unless more than `percent_max` of the budget would then be in use. It overtakes no waiting transfer.
    pub fn try_grow(&mut self, bytes: u64, percent_max: u64) -> bool {
        let (budget, more) = (&self.budget, bytes.saturating_sub(self.bytes()));
        if more == 0 {
            return true;
        }
        if budget.used_bytes().saturating_add(more) > budget.limit_bytes() * percent_max / 100 {
            return false;
        }
        let Ok(permits) = budget.0.free.try_acquire_many(budget.units(more)) else { return false };
        permits.forget();
        self.units += budget.units(more);
        true
    }

    /// Grows to `bytes`. If that requires a wait, the share is released first, so that transfers cannot deadlock.
    pub(crate) async fn acquire(&mut self, bytes: u64, timeout: Duration) -> io::Result<()> {
        if self.covers(bytes) || self.try_grow(bytes, 100) {
            return Ok(());
        }
        self.shrink(0);
        let (pool, units) = (&*self.budget.0, self.budget.units(bytes));
        pool.waiting.add(1);
        let _waiting = Waiting(&pool.waiting);
        let Ok(Ok(permits)) = tokio::time::timeout(timeout, pool.free.acquire_many(units)).await
        else {
            return Err(self.budget.throttle());
        };
        permits.forget();
        self.units = units;
        Ok(())
    }

    /// Shrinks the share to at most `bytes`.
    pub fn shrink(&mut self, bytes: u64) {
        let spare = self.units.saturating_sub(self.budget.units(bytes));
        self.units -= spare;
        self.budget.0.free.add_permits(spare as usize);
    }

    /// Moves up to `bytes` to a new share.
    pub(crate) fn split_off(&mut self, bytes: u64) -> Self {
        let units = self.budget.units(bytes).min(self.units);
        self.units -= units;
        Self { budget: self.budget.clone(), units }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink(0);
    }
}
