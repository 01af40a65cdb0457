//! Ending an upgrade, of Ozone Managers and of SCMs (`UpgradeMonitor`).

use std::time::Duration;

use ozone_cli::Session;
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::admin::UpgradeFinalizationStatus;
use uuid::Uuid;

/// Between two looks at a finalization.
pub const LOOK: Duration = Duration::from_millis(500);

/// By what a server knows who follows a finalization.
pub fn client() -> String {
    format!("Upgrade-Client-{}", Uuid::new_v4())
}

/// Follows a finalization of `whose` metadata to its end, by what the server said when it was asked for.
///
/// # Errors
/// It did not begin, or the server cannot tell how far it is.
pub async fn follow(
    session: &Session,
    whose: &str,
    begun: &UpgradeFinalizationStatus,
    look: impl AsyncFn() -> Result<UpgradeFinalizationStatus, Failure>,
) -> Result<(), Failure> {
    match begun.status().as_str_name() {
        "ALREADY_FINALIZED" => {
            return session.print("Upgrade has already been finalized.\nExiting...");
        }
        "STARTING_FINALIZATION" => {}
        other => {
            stderr_line!("Invalid response from {whose}.");
            stderr_line!("Current finalization status is: {other}");
            return Err(Failure::new("Exiting..."));
        }
    }
    loop {
        tokio::time::sleep(LOOK).await;
        if print_progress(session, &look().await?)? {
            break;
        }
    }
    session.print(&format!("Finalization of {whose}'s metadata upgrade finished."))
}

/// Tells how far it is; true at the end.
fn print_progress(
    session: &Session,
    progress: &UpgradeFinalizationStatus,
) -> Result<bool, Failure> {
    let status = progress.status().as_str_name();
    if status == "ALREADY_FINALIZED" {
        session.print("Finalization already finished.\nExiting...")?;
        return Ok(true);
    }
    let is_done = status == "FINALIZATION_DONE";
    if is_done || status == "FINALIZATION_IN_PROGRESS" {
        for message in &progress.messages {
            session.print(message)?;
        }
    }
    if is_done {
        session.print("Exiting...")?;
    }
    Ok(is_done)
}
