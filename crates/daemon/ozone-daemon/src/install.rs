//! The steps with which a running Ozone Manager or SCM replaces its database by the leader's checkpoint.
//!
//! The daemons supply the download, for which Java Ozone gives each its own protocol.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::exchange::{Exchanged, await_readers, exchange};

/// The pause after a failed installation, because the leader repeats its request at once.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs one installation, which returns the log position of the checkpoint and the bytes that it has received.
///
/// # Errors
/// The error of `installation`, after a pause.
pub async fn attempt<T: Display>(
    leader: &str,
    installation: impl Future<Output = anyhow::Result<(T, u64)>>,
) -> anyhow::Result<T> {
    let begun = Instant::now();
    match installation.await {
        Ok((at, received)) => {
            tracing::info!(leader, %at, took = ?begun.elapsed(), received, "installed a Raft snapshot from the leader");
            Ok(at)
        }
        Err(error) => {
            tokio::time::sleep(RETRY_PAUSE).await;
            Err(error)
        }
    }
}

/// Replaces the database `old` at the path `own` by the one at `new`. The caller has ensured that no new reader gets `old`. `publish`
/// receives the database to use from now on. If neither can be opened, `stop` must end the daemon; its next start recovers one of them.
///
/// # Errors
/// The new database is not in use.
pub fn replace<T: ?Sized>(
    old: Arc<T>,
    (own, new): (&Path, &Path),
    open: impl Fn() -> anyhow::Result<Arc<T>>,
    publish: impl FnOnce(Arc<T>),
    stop: impl FnOnce(&anyhow::Error),
) -> anyhow::Result<()> {
    if let Err(error) = await_readers(&old, &own.file_name().unwrap_or_default().to_string_lossy())
    {
        publish(old);
        return Err(error);
    }
    drop(old);
    let (database, outcome) = match exchange(own, new, open).inspect_err(stop)? {
        Exchanged::New(database) => (database, Ok(())),
        Exchanged::Old(database, error) => {
            (database, Err(error.context("failed to open the leader's checkpoint")))
        }
    };
    publish(database);
    outcome
}
