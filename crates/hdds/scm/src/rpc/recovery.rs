//! The method [`hdds_proto::recovery::METHOD`]: epochs, holds, backups and the adoption of containers.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_client::addresses::ScmPort;
use hdds_proto::recovery::{Command, Request, Response};
use ozone_daemon::tasks;

use super::{Service, class, scm_error};
use crate::authorization;

/// The maximum number of log entries of one command that are replicated at a time.
const ENTRIES_IN_FLIGHT_MAX: usize = 64;
/// How often, and for how long, a command that must wait is planned again.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);
const WAIT_MAX: Duration = Duration::from_secs(60);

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
    // SCM does the waiting, not the client, so that clients of earlier releases need not know that a command can wait.
    let started = Instant::now();
    while started.elapsed() < WAIT_MAX {
        match execute_detached(service, &context.user, command.clone()).await? {
            Some(response) => return Ok(response),
            None => tokio::time::sleep(WAIT_INTERVAL).await,
        }
    }
    let message = "timed out observing whether the former Ozone Managers have stopped; retry";
    Err(RpcError::new("java.io.IOException", message.to_owned()))
}

/// Protects the blocks that are deleted next for the windows of archives, whichever client deletes them.
pub(super) async fn renew_window(service: &Service) -> Result<(), RpcError> {
    let Some(command) = service.shared.with(|core, now| core.window_renewal(now)) else {
        return Ok(());
    };
    execute_detached(service, "scm", command).await.map(drop)
}

/// Runs a command in its own task, so that it completes even if the caller disconnects.
async fn execute_detached(
    service: &Service,
    user: &str,
    command: Command,
) -> Result<Option<Response>, RpcError> {
    let done = tasks::spawn(execute(service.clone(), user.to_owned(), command)).await;
    done.map_err(|error| RpcError::new(class::RETRY_HERE, error.to_string()))?
}

/// Plans and replicates a command. Returns `None` if the command must wait; the caller then waits without the lock, which announcements need.
async fn execute(
    service: Service,
    user: String,
    command: Command,
) -> Result<Option<Response>, RpcError> {
    let _exclusive = service.recovery.write().await;
    service.require_leader(ScmPort::Client).await?;
    let plan = service.shared.with(|core, now| core.plan_recovery(&command, now));
    let plan = plan.map_err(scm_error)?;
    if plan.must_wait {
        return Ok(None);
    }
    let changes_state = !plan.calls.is_empty();
    let submitted = stream::iter(plan.calls).map(|call| service.submit(call));
    let results: Vec<_> = submitted.buffered(ENTRIES_IN_FLIGHT_MAX).collect().await;
    results.into_iter().try_for_each(|result| result.map(drop))?;
    if changes_state && !matches!(command, Command::Cancel(_) | Command::Describe(_)) {
        tracing::info!(user, ?command, "executed a recovery command");
    }
    let response = service.shared.with(|core, now| core.recovery_response(Some(&command), now));
    Ok(Some(Response { protection: plan.protection, ..response }))
}
