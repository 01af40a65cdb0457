//! Waits for the cluster. A guest does not retry a failed request, so its server retries for as long as an outage lasts.

use std::time::Duration;

use tokio::time::sleep;

use crate::error::{DiskError, Result};
use crate::layout::Directory;

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The pauses between the attempts of one operation.
#[derive(Default)]
pub struct Retry(Duration);

impl Retry {
    /// Sleeps for an exponentially growing time. Only the first failure is logged.
    pub async fn pause(&mut self, directory: &Directory, operation: &str, error: &DiskError) {
        if self.0.is_zero() {
            tracing::warn!(disk = directory.name, %error, "failed to {operation}; retrying");
        }
        self.0 = (2 * self.0).clamp(PAUSE_MIN, PAUSE_MAX);
        sleep(self.0).await;
    }
}

/// Repeats an operation while it fails for a transient reason.
pub async fn through_outages<T, F: Future<Output = Result<T>>>(
    directory: &Directory,
    operation: &str,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let mut retry = Retry::default();
    loop {
        match attempt().await {
            Err(error) if error.is_transient() => retry.pause(directory, operation, &error).await,
            result => return result,
        }
    }
}
