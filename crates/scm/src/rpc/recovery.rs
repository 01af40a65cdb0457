//! The method [`hdds_proto::recovery::METHOD`]: epochs, holds, backups and the adoption of containers.

use futures_util::{StreamExt, stream};
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_client::addresses::ScmPort;
use hdds_proto::recovery::{Command, Request, Response};

use super::{Service, class, scm_error};
use crate::authorization;

/// Log entries of one command that are replicated at a time.
const ENTRIES_IN_FLIGHT_MAX: usize = 64;

pub(super) async fn serve(
    service: &Service,
    context: &CallContext,
    request: Request,
) -> Result<Response, RpcError> {
    service.authorize(authorization::recovery(request.command.as_ref()), context).await?;
    let Some(command) = request.command else {
        service.require_leader(ScmPort::Client).await?;
        return Ok(service.shared.with(|core, now| core.recovery_response(None, now)));
    };
    // Run the command in its own task, so that it completes even if the caller disconnects.
    let done = tokio::spawn(execute(service.clone(), context.user.to_string(), command)).await;
    done.map_err(|error| RpcError::new(class::RETRY_HERE, error.to_string()))?
}

async fn execute(service: Service, user: String, command: Command) -> Result<Response, RpcError> {
    let _exclusive = service.recovery.write().await;
    service.require_leader(ScmPort::Client).await?;
    let plan = service.shared.with(|core, now| core.plan_recovery(&command, now));
    let plan = plan.map_err(scm_error)?;
    let changes_state = !plan.calls.is_empty();
    let submitted = stream::iter(plan.calls).map(|call| service.submit(call));
    let results: Vec<_> = submitted.buffered(ENTRIES_IN_FLIGHT_MAX).collect().await;
    results.into_iter().try_for_each(|result| result.map(drop))?;
    if changes_state && !matches!(command, Command::Cancel(_) | Command::Describe(_)) {
        tracing::info!(user, ?command, "executed a recovery command");
    }
    let response = service.shared.with(|core, now| core.recovery_response(Some(&command), now));
    Ok(Response { protection: plan.protection, ..response })
}
