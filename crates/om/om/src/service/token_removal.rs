//! Removes delegation tokens that were not renewed in time (`ExpiredTokenRemover`).

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use hdds_proto::common::{CancelDelegationTokenRequestProto, TokenProto};
use om_core::{TableCache, tables};
use om_proto::{OmRequest, Type};
use ozone_daemon::tasks;
use ozone_db::{DbError, Range};
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::{Context, Stopped};

/// The maximum number of expired tokens removed per round.
const LIMIT: usize = 10_000;

/// Removes expired delegation tokens every `interval` on the leader, until `stop` is cancelled.
pub async fn run(context: Context, interval: Duration, stop: CancellationToken) {
    let mut rounds = Rounds::every(interval);
    rounds.hasten();
    while context.next_round(&mut rounds, &stop).await {
        match round(&context).await {
            Ok(0) => continue,
            Ok(tokens) => tracing::info!(tokens, "removed expired delegation tokens"),
            Err(error) => {
                tracing::warn!(%error, "failed to remove expired delegation tokens; will retry")
            }
        }
        // The round has failed, or may have reached its limit.
        rounds.hasten();
    }
}

async fn round(context: &Context) -> Result<usize, Stopped> {
    let (tables, now) = (context.tables.current.get(), context.now().earliest_ms());
    let expired = tasks::spawn_blocking(move || expired(&tables, now)).await??;
    let count = expired.len();
    for identifier in expired {
        let token = TokenProto {
            identifier,
            password: Bytes::new(),
            kind: String::new(),
            service: String::new(),
        };
        let request = CancelDelegationTokenRequestProto { token };
        context
            .raft
            .must_write(OmRequest {
                cmd_type: Type::CancelDelegationToken.into(),
                cancel_delegation_token_request: Some(Box::new(request)),
                ..OmRequest::default()
            })
            .await?;
    }
    Ok(count)
}

/// Identifiers of tokens that had to be renewed before `now`.
fn expired(tables: &TableCache, now: u64) -> Result<Vec<Bytes>, DbError> {
    let mut found = Vec::new();
    tables.scan(tables::DELEGATION_TOKEN_SLOT, Range::from(b""), &mut |identifier, renew_by| {
        if renew_by.first_chunk().is_some_and(|time| u64::from_be_bytes(*time) < now) {
            found.push(Bytes::copy_from_slice(identifier));
        }
        if found.len() < LIMIT { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ozone_db::{Batch, Durability, MemoryStore, Store};

    use super::*;

    #[test]
    fn tokens_that_were_not_renewed_in_time_are_found() {
        let store = MemoryStore::default();
        let mut rows = Batch::default();
        for (identifier, renew_by) in [("old", 99_u64), ("now", 100), ("new", 101)] {
            rows.put(
                tables::ALL[tables::DELEGATION_TOKEN_SLOT],
                identifier,
                renew_by.to_be_bytes().to_vec(),
            );
        }
        store.write(rows, Durability::Memory).unwrap();
        let tables = TableCache::new(Arc::new(store));
        assert_eq!(expired(&tables, 100).unwrap(), ["old"]);
    }
}
