//! Aborts open keys that will not be committed, to free their blocks. If the Ozone Manager does not
//! support aborts, the open key expires instead.

use std::time::Duration;

use om_proto::Status;
use om_proto::abort::{Abort, OpenKeyId};
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use crate::{ClientError, OmClient, OzoneClient};

/// How long an abort is retried; the open key expires if it fails.
const ABORT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long [`OzoneClient::clean_up`] waits.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Aborts an open key in the background when it is dropped.
pub(super) struct AbortOnDrop {
    key: Option<OpenKeyId>,
    om: OmClient,
    aborts: TaskTracker,
    /// The runtime on which the abort is spawned, because a writer may be dropped outside any
    /// runtime.
    runtime: Handle,
}

impl AbortOnDrop {
    pub fn new(client: &OzoneClient, key: OpenKeyId) -> Self {
        let (om, aborts) = (client.om.clone(), client.aborts.clone());
        Self { key: Some(key), om, aborts, runtime: Handle::current() }
    }

    /// Runs the commit of the key, which is then aborted only if the Ozone Manager rejected it. After a timeout or a
    /// cancellation the commit may still take effect.
    pub async fn unless_committed<T>(
        mut self,
        commit: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let key = self.key.take();
        let outcome = commit.await;
        let status = outcome.as_ref().err().and_then(ClientError::status);
        if status.is_some_and(|status| !matches!(status, Status::InternalError | Status::Timeout)) {
            self.key = key;
        }
        outcome
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            self.aborts.spawn_on(send(self.om.clone(), Abort::Key(key)), &self.runtime);
        }
    }
}

async fn send(om: OmClient, abort: Abort) {
    match tokio::time::timeout(ABORT_TIMEOUT, om.submit(abort.into_request())).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => tracing::debug!(%error, "failed to abort a write"),
        Err(_) => tracing::debug!("the abort of a write timed out"),
    }
}

impl OzoneClient {
    /// Call this before the runtime ends: it waits a few seconds at most for the aborts of writers that failed or were
    /// dropped, and returns the blocks that this user holds for small keys. The client stays usable.
    pub async fn clean_up(&self) {
        for unused in self.ahead.take_all(self) {
            self.aborts.spawn(send(self.om.clone(), unused));
        }
        self.aborts.close();
        // An open key whose abort misses this timeout expires on the Ozone Manager.
        let _ = tokio::time::timeout(CLEAN_UP_TIMEOUT, self.aborts.wait()).await;
    }
}
