//! Admits writes below directories that have quotas ([`om_core::quota::directories`]).
//!
//! The stored sums lag by a flush. The leader adds all growth that it has admitted since, and ignores deletions. Only a write that
//! does not fit by this estimate waits for a flush, and is then judged exactly. Writes that wait together share that flush.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use om_core::Failure;
use om_core::quota::Amount;
use om_core::quota::directories::Demand;
use om_proto::Status;
use ozone_daemon::tasks;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::tables::Tables;

/// Above this number of directories, those without a write in progress are forgotten.
const ACCOUNTS_MAX: usize = 100_000;
/// After a rejection, a directory forces flushes only this often, so that clients that retry do not slow down all other writes.
const FULL_FLUSH_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
struct Account {
    /// The Raft term and the directory's generation at the last flush. The account does not count what was written in another term or generation.
    flushed_in: Option<(u64, u64)>,
    /// When that flush began.
    flushed_at: Option<Instant>,
    /// Whether the last write that waited for a flush was rejected.
    is_full: bool,
    in_progress: Amount,
    /// The growth that is applied, but perhaps not flushed.
    applied: Amount,
}

#[derive(Default)]
pub(crate) struct DirectoryQuotas {
    accounts: Mutex<HashMap<u64, Account>>,
    flushing: tokio::sync::Mutex<()>,
}

/// A write's share of one quota. It is dropped when the write has been applied or has failed.
pub(crate) struct Admission {
    quotas: Arc<DirectoryQuotas>,
    directory: u64,
    amount: Amount,
}

impl Drop for Admission {
    fn drop(&mut self) {
        if let Some(account) = self.quotas.accounts.lock().get_mut(&self.directory) {
            account.in_progress = account.in_progress - self.amount;
            account.applied += self.amount;
        }
    }
}

impl DirectoryQuotas {
    /// Admits all demands of a write, or none.
    pub async fn admit(
        self: &Arc<Self>,
        demands: Vec<Demand>,
        term: u64,
        tables: &Arc<Tables>,
    ) -> Result<Vec<Admission>, Failure> {
        let mut admissions = Vec::new();
        for demand in demands {
            // The future is boxed to keep that of the caller small, since most writes have no demand.
            admissions.push(Box::pin(self.admit_one(demand, term, tables)).await?);
        }
        Ok(admissions)
    }

    async fn admit_one(
        self: &Arc<Self>,
        demand: Demand,
        term: u64,
        tables: &Arc<Tables>,
    ) -> Result<Admission, Failure> {
        let check = |unflushed| tables.look(|ns| demand.check(ns, unflushed));
        let flush = async {
            let buffer = tables.buffer.clone();
            let flush = tasks::spawn_blocking(move || buffer.write_for_usage()).await;
            Ok(flush.map_err(|error| Failure::new(Status::InternalError, error.to_string()))??)
        };
        self.admit_by(
            demand.directory,
            (term, demand.generation),
            demand.moved.is_none(),
            check,
            flush,
        )
        .await
    }

    /// Admits one demand, by the estimate if possible and otherwise after `flush`. `check` is [`Demand::check`].
    async fn admit_by(
        self: &Arc<Self>,
        directory: u64,
        period: (u64, u64),
        is_estimable: bool,
        check: impl Fn(Amount) -> Result<Amount, Failure>,
        flush: impl Future<Output = Result<(), Failure>>,
    ) -> Result<Admission, Failure> {
        let take = |account: &mut Account| {
            let amount = check(account.in_progress + account.applied)?;
            account.in_progress += amount;
            Ok(Admission { quotas: self.clone(), directory, amount })
        };
        let is_current = |account: &&mut Account| account.flushed_in == Some(period);
        let (arrival, mut full_at) = (Instant::now(), None);
        if let Some(account) = self.accounts.lock().get_mut(&directory).filter(is_current) {
            if is_estimable && let Ok(admission) = take(account) {
                return Ok(admission);
            }
            full_at = account.flushed_at.filter(|_| account.is_full);
        }
        if let Some(full_at) = full_at {
            sleep_until(full_at + FULL_FLUSH_INTERVAL).await;
        }
        let _only_one = self.flushing.lock().await;
        let is_exact =
            |it: &mut Account| it.flushed_at > Some(arrival) && it.applied == Amount::default();
        if !self.accounts.lock().get_mut(&directory).filter(is_current).is_some_and(is_exact) {
            self.flush_for(directory, period, flush).await?;
        }
        let mut accounts = self.accounts.lock();
        let account = accounts.entry(directory).or_default();
        let taken = take(account);
        account.is_full = taken.is_err();
        taken
    }

    /// Flushes, and removes the flushed growth from the estimate. The caller holds `flushing`.
    async fn flush_for(
        &self,
        directory: u64,
        period: (u64, u64),
        flush: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let flushed = self.accounts.lock().get(&directory).map(|it| it.applied).unwrap_or_default();
        let begun = Instant::now();
        flush.await?;
        let mut accounts = self.accounts.lock();
        if accounts.len() > ACCOUNTS_MAX {
            accounts.retain(|id, it| *id == directory || it.in_progress != Amount::default());
        }
        let account = accounts.entry(directory).or_default();
        account.applied = account.applied - flushed;
        (account.flushed_in, account.flushed_at) = (Some(period), Some(begun));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;

    const QUOTA: i64 = 3;

    #[derive(Default)]
    struct Directory {
        quotas: Arc<DirectoryQuotas>,
        term: u64,
        names: Cell<i64>,
        stored: Cell<i64>,
        flushes: Cell<u32>,
    }

    impl Directory {
        async fn full() -> Self {
            let directory = Self::default();
            for _ in 0..QUOTA {
                assert!(directory.create().await);
            }
            directory
        }

        async fn admit(&self) -> Option<Admission> {
            let check = |unflushed: Amount| match self.stored.get() + unflushed.names < QUOTA {
                true => Ok(Amount { bytes: 0, names: 1 }),
                false => Err(Failure::new(Status::QuotaExceeded, "full")),
            };
            let flush = async {
                let names = self.names.get();
                tokio::time::sleep(Duration::from_millis(2)).await;
                self.stored.set(names);
                self.flushes.update(|it| it + 1);
                Ok(())
            };
            self.quotas.admit_by(1, (self.term, 0), true, check, flush).await.ok()
        }

        async fn create(&self) -> bool {
            self.admit().await.inspect(|_| self.names.update(|it| it + 1)).is_some()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn writes_that_fit_need_one_flush_and_count_before_the_next() {
        let directory = Directory::full().await;
        assert_eq!(directory.flushes.get(), 1);
        assert!(!directory.create().await);
    }

    #[tokio::test(start_paused = true)]
    async fn writes_in_progress_hold_their_share_until_they_fail() {
        let directory = Directory::default();
        let admissions = join_all((0..10).map(|_| directory.admit())).await;
        assert_eq!(admissions.into_iter().flatten().count(), QUOTA as usize);
        assert!(directory.create().await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_counts_for_the_next_write() {
        let directory = Directory::full().await;
        assert!(!directory.create().await);
        directory.names.set(QUOTA - 1);
        assert_eq!([directory.create().await, directory.create().await], [true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_term_counts_what_another_leader_has_admitted() {
        let mut directory = Directory::default();
        assert!(directory.create().await);
        (directory.term, directory.names) = (2, QUOTA.into());
        assert!(!directory.create().await);
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_retry_at_a_full_quota_force_one_flush_per_interval() {
        let directory = Directory::full().await;
        assert!(!directory.create().await);
        directory.flushes.set(0);
        let end = Instant::now() + 10 * FULL_FLUSH_INTERVAL;
        let retry = |_| async {
            while Instant::now() < end {
                assert!(!directory.create().await);
            }
        };
        join_all((0..20).map(retry)).await;
        assert!(directory.flushes.get() <= 11, "{:?}", directory.flushes);
    }
}
