//! `FinalizeUpgrade`: sets the database's layout version to this release's
//! (`OMFinalizeUpgradeRequest`). The server then updates its metadata directory and reports the
//! progress.

use hdds_proto::hdds::{UpgradeFinalizationStatus, upgrade_finalization_status};
use om_proto::{FinalizeUpgradeRequest, FinalizeUpgradeResponse};

use crate::command::{BlocksWanted, Caller, Effect, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

/// Newest layout of the database (`OMLayoutFeature.SNAPSHOT_DEFRAG`).
pub const LAYOUT_VERSION: u32 = 9;

impl Write for FinalizeUpgradeRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        tx.effect = Some(Effect::Finalize(self.upgrade_client_id));
        let version = LAYOUT_VERSION.to_string().into();
        tx.ns.put_bytes(tables::META_SLOT, tables::LAYOUT_VERSION_KEY, Some(version));
        let status = UpgradeFinalizationStatus {
            status: upgrade_finalization_status::Status::AlreadyFinalized.into(),
            messages: Vec::new(),
        };
        tx.reply.finalize_upgrade_response = Some(Box::new(FinalizeUpgradeResponse { status }));
        Ok(())
    }
}
