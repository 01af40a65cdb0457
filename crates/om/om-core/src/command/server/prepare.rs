//! `Prepare` and `CancelPrepare`: quiesce an OM before an upgrade or downgrade, and resume writes
//! afterwards (`OMPrepareRequest`, `OMCancelPrepareRequest`).
//!
//! This module authorizes the requests and records the log index of the preparation. The server
//! flushes, writes its marker file and blocks writes.

use bytes::Bytes;
use om_proto::{
    CancelPrepareRequest, CancelPrepareResponse, PrepareRequest, PrepareResponse, Status, Type,
};

use crate::command::{BlocksWanted, Caller, Effect, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::cache::Applied;
use crate::rows::tables;

/// The value that records a preparation at `index` (`OMPrepareResponse`). Its term is always 0.
fn row(index: u64) -> Bytes {
    Applied { term: 0, index }.to_row().into()
}

/// Whether a write may enter the log of a prepared Ozone Manager.
pub fn passes_when_prepared(kind: Type) -> bool {
    matches!(kind, Type::Prepare | Type::CancelPrepare)
}

/// The error that a prepared OM returns for a write.
pub fn error_when_prepared(kind: Type) -> OmError {
    let name = kind.as_str_name();
    let message = format!("Cannot apply write request {name} when OM is in prepare mode.");
    OmError::new(Status::NotSupportedOperationWhenPrepared, message)
}

impl Write for PrepareRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        tx.effect = Some(Effect::Prepare);
        let slot = tables::TRANSACTION_INFO_SLOT;
        tx.ns.put_bytes(slot, tables::PREPARED_KEY, Some(row(tx.at.index)));
        tx.reply.prepare_response = Some(Box::new(PrepareResponse { txn_id: tx.at.index }));
        Ok(())
    }
}

impl Write for CancelPrepareRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    /// Removes the prepare row. Java Ozone removes it only at the next start, if the marker file is
    /// gone.
    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        tx.effect = Some(Effect::CancelPrepare);
        tx.ns.put_bytes(tables::TRANSACTION_INFO_SLOT, tables::PREPARED_KEY, None);
        tx.reply.cancel_prepare_response = Some(Box::new(CancelPrepareResponse {}));
        Ok(())
    }
}
