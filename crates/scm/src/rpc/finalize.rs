//! Making an upgrade final (`SCMUpgradeFinalizer`). Until an operator asks for it, data keeps the layout that it
//! had, so that the older software could still take over.
//!
//! ```text
//!  mark ─► pipelines close ─► one step for each newer layout ─► mark removed
//!                                       └─► datanodes with an older layout are told with their heartbeats
//! ```

use hadoop_rpc::server::RpcError;
use hdds_proto::hdds::UpgradeFinalizationStatus;
use hdds_proto::hdds::upgrade_finalization_status::Status;
use scm_core::node::LAYOUT_VERSION;
use scm_core::{Core, ReplicatedCall};

use super::Service;

/// Where the upgrade stands.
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

/// Goes through all steps that are left; one that was cut short is taken up again.
///
/// # Errors
/// This SCM does not lead any more, or cannot write.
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
