//! Finalizes an upgrade (`SCMUpgradeFinalizer`). Until an operator requests it, data keeps its old
//! layout, so that a rollback is possible.
//!
//! ```text
//!  mark ─► pipelines close ─► one step for each newer layout ─► mark removed
//!                                       └─► heartbeat responses finalize datanodes with an older layout
//! ```

use hadoop_rpc::server::RpcError;
use hdds_proto::hdds::UpgradeFinalizationStatus;
use hdds_proto::hdds::upgrade_finalization_status::Status;
use scm_core::node::LAYOUT_VERSION;
use scm_core::{Core, ReplicatedCall};

use super::Service;

/// Returns whether finalization is required, in progress or done.
pub fn status(core: &Core) -> UpgradeFinalizationStatus {
    let status = if core.ledger.finalizing {
        Status::FinalizationInProgress
    } else if core.ledger.layout_version() < LAYOUT_VERSION {
        Status::FinalizationRequired
    } else {
        Status::AlreadyFinalized
    };
    UpgradeFinalizationStatus { status: status.into(), messages: Vec::new() }
}

/// Runs the remaining finalization steps, resuming an interrupted finalization.
///
/// # Errors
/// This SCM is no longer the leader, or cannot write.
pub async fn run(service: &Service) -> Result<UpgradeFinalizationStatus, RpcError> {
    let (layout, begun) =
        service.shared.read(|core| (core.ledger.layout_version(), core.ledger.finalizing));
    if layout >= LAYOUT_VERSION && !begun {
        return Ok(service.shared.read(status));
    }
    if !begun {
        service.submit(ReplicatedCall::AddFinalizingMark).await?;
    }
    if layout < LAYOUT_VERSION {
        service.shared.with(Core::close_all_pipelines);
    }
    for version in layout + 1..=LAYOUT_VERSION {
        service.submit(ReplicatedCall::FinalizeLayoutFeature(version.cast_signed())).await?;
    }
    service.submit(ReplicatedCall::RemoveFinalizingMark).await?;
    tracing::info!(from = layout, to = LAYOUT_VERSION, "upgrade finalized");
    Ok(UpgradeFinalizationStatus {
        status: Status::StartingFinalization.into(),
        messages: vec!["Starting Finalization".to_owned()],
    })
}
