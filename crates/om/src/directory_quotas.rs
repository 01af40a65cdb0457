//! Admits writes below directories that have quotas ([`om_core::quota::directories`]).
//!
//! The stored sums lag by a flush. The leader adds all growth that it has admitted since, and ignores deletions. Only a write that
//! does not fit by this estimate waits for a flush, and is then judged exactly.

use std::collections::HashMap;
use std::sync::Arc;

use om_core::Failure;
use om_core::quota::Amount;
use om_core::quota::directories::Demand;
use om_proto::Status;
use parking_lot::Mutex;

use crate::tables::Tables;

/// Above this number of directories, those without a write in progress are forgotten.
const ACCOUNTS_MAX: usize = 100_000;

#[derive(Default)]
struct Account {
    /// The Raft term and the directory's generation of the last flush. What was written under others is not counted here.
    flushed_in: Option<(u64, u64)>,
    in_progress: Amount,
    /// Applied, and perhaps not flushed.
    applied: Amount,
}

#[derive(Default)]
pub(crate) struct DirectoryQuotas {
    accounts: Mutex<HashMap<u64, Account>>,
    flushing: tokio::sync::Mutex<()>,
}

/// The share of one quota that a write has. It is dropped when the write has been applied or has failed.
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
    pub async fn admit(
        self: &Arc<Self>,
        demand: Demand,
        term: u64,
        tables: &Arc<Tables>,
    ) -> Result<Admission, Failure> {
        let (directory, period) = (demand.directory, Some((term, demand.generation)));
        let take = |account: &mut Account| {
            let amount =
                tables.look(|ns| demand.check(ns, account.in_progress + account.applied))?;
            account.in_progress += amount;
            Ok(Admission { quotas: self.clone(), directory, amount })
        };
        let is_estimable =
            |account: &&mut Account| account.flushed_in == period && demand.moved.is_none();
        if let Some(Ok(admission)) =
            self.accounts.lock().get_mut(&directory).filter(is_estimable).map(take)
        {
            return Ok(admission);
        }
        let _only_one = self.flushing.lock().await;
        let flushed = self.accounts.lock().get(&directory).map(|it| it.applied).unwrap_or_default();
        let buffer = tables.buffer.clone();
        let flush = tokio::task::spawn_blocking(move || buffer.write_for_usage()).await;
        flush.map_err(|error| Failure::new(Status::InternalError, error.to_string()))??;
        let mut accounts = self.accounts.lock();
        if accounts.len() > ACCOUNTS_MAX {
            accounts.retain(|id, it| *id == directory || it.in_progress != Amount::default());
        }
        let account = accounts.entry(directory).or_default();
        (account.applied, account.flushed_in) = (account.applied - flushed, period);
        take(account)
    }
}
