//! Restores keys from a snapshot: the Ozone Manager plans and checks the changes, and the client sends them batch by batch. No data is
//! copied.

mod listed;

use std::time::Duration;

use futures_util::future::{Either, select};
use om_proto::Status;
use om_proto::extended::Extended;
use om_proto::snapshot::{PIN_TIMEOUT, PlanRestore, Restore, RestorePlan, RestoreStep, Restored};

use crate::{ClientError, OzoneClient};

/// The most names in a request. One transaction creates no more objects.
const BATCH_NAMES_MAX: usize = 255;
/// How often a restore is planned while quotas reject its batches.
const PLANS_MAX: u32 = 16;
/// The polling interval while the Ozone Manager migrates the bucket's snapshots.
const MIGRATION_POLL: Duration = Duration::from_millis(200);

/// What a restore does with the keys and directories that the snapshot lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Extraneous {
    /// Keep keys and directories that are not in the snapshot.
    Keep,
    /// Delete keys and directories that are not in the snapshot.
    Delete,
}

/// What a restore has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RestoreSummary {
    /// The number of keys and directories that were restored because they were missing or differed.
    pub restored: u64,
    /// The total size of the restored keys, in bytes.
    pub bytes: u64,
    /// Keys and directories that were deleted. A directory counts once, with all that is in it.
    pub deleted: u64,
}

impl OzoneClient {
    /// Restores the key or directory `path`, or the whole bucket if `path` is empty, to its state in a snapshot. Forms that users type,
    /// such as `/dir` and `./dir`, are accepted unless the bucket has that very name.
    ///
    /// Permissions, quotas and conflicts are checked before the first change, and deletions come last. The restore is not atomic;
    /// after a failure, a second call completes it.
    ///
    /// # Errors
    /// KEY_NOT_FOUND if the snapshot has nothing at `path`, or see [`ClientError`].
    pub async fn restore_snapshot(
        &self,
        volume: &str,
        bucket: &str,
        snapshot: &str,
        path: &str,
        extraneous: Extraneous,
    ) -> Result<RestoreSummary, ClientError> {
        self.restore(PlanRestore::new(volume, bucket, snapshot, path), extraneous).await
    }

    /// As [`Self::restore_snapshot`], for a `path` from a listing: no other spelling of it is tried.
    ///
    /// # Errors
    /// KEY_NOT_FOUND if the snapshot has nothing at `path`, or see [`ClientError`].
    pub async fn restore_snapshot_literal(
        &self,
        volume: &str,
        bucket: &str,
        snapshot: &str,
        path: &str,
        extraneous: Extraneous,
    ) -> Result<RestoreSummary, ClientError> {
        let mut query = PlanRestore::new(volume, bucket, snapshot, path);
        query.is_literal = true;
        self.restore(query, extraneous).await
    }

    /// The first names that [`Self::restore_snapshot_literal`] would put back, and whether there are more. It changes nothing.
    ///
    /// # Errors
    /// As for the restore.
    pub async fn preview_snapshot_restore(
        &self,
        volume: &str,
        bucket: &str,
        snapshot: &str,
        path: &str,
    ) -> Result<(Vec<String>, bool), ClientError> {
        let mut query = PlanRestore::new(volume, bucket, snapshot, path);
        query.is_literal = true;
        let mut run = Run { client: self, query, session: 0, summary: RestoreSummary::default() };
        run.begin().await?;
        let plan = run.plan().await;
        run.end().await;
        plan.map(|plan| (plan.steps.into_iter().map(|step| step.name).collect(), plan.has_more))
    }

    async fn restore(
        &self,
        mut query: PlanRestore,
        extraneous: Extraneous,
    ) -> Result<RestoreSummary, ClientError> {
        query.deletes = extraneous == Extraneous::Delete;
        let client = &self.for_job();
        let mut run = Run { client, query, session: 0, summary: RestoreSummary::default() };
        run.begin().await?;
        if run.session == 0 {
            return run.restore_listed().await.map(|()| run.summary);
        }
        let restored = run.restore_planned().await;
        // An Ozone Manager that was unreachable is not waited for a second time.
        if restored.as_ref().err().is_none_or(|error| error.status().is_some()) {
            run.end().await;
        }
        restored.map(|()| run.summary)
    }
}

/// A restore under way.
struct Run<'a> {
    client: &'a OzoneClient,
    query: PlanRestore,
    /// The session that pins the snapshot; 0 if there is none.
    session: u64,
    summary: RestoreSummary,
}

impl Run<'_> {
    /// A request without names, which renews the pin.
    fn request(&self) -> Restore {
        let mut restore =
            Restore::new(&self.query.volume, &self.query.bucket, &self.query.snapshot);
        (restore.session, restore.replaces) = (self.session, self.query.deletes);
        restore
    }

    async fn submit(&self, restore: Restore) -> Result<Restored, ClientError> {
        let response = self.client.om.submit(restore.into_request()).await?;
        Restored::from_response(&response)
            .ok_or(ClientError::Malformed("the result of the restore"))
    }

    /// Pins the snapshot, and waits until it is migrated.
    async fn begin(&mut self) -> Result<(), ClientError> {
        loop {
            let mut restore = self.request();
            restore.begins = self.session == 0;
            let begun = self.submit(restore).await?;
            self.session = begun.session;
            if !begun.is_migrating {
                return Ok(());
            }
            tokio::time::sleep(MIGRATION_POLL).await;
        }
    }

    /// Unpins the snapshot. If that fails, the pin expires.
    fn end(&mut self) -> impl Future<Output = ()> + use<> {
        let (om, mut restore) = (self.client.om.clone(), self.request());
        (restore.ends, self.session) = (true, 0);
        async move {
            if let Err(error) = om.submit(restore.into_request()).await {
                tracing::debug!(%error, "failed to unpin a snapshot");
            }
        }
    }

    async fn restore_planned(&mut self) -> Result<(), ClientError> {
        let mut plans = 1..PLANS_MAX;
        loop {
            let plan = self.plan().await?;
            if let Err(error) = self.follow(&plan.steps).await {
                // A new leader does not know the plan, or other writes have taken the space.
                if error.status() != Some(Status::QuotaExceeded) || plans.next().is_none() {
                    return Err(error);
                }
                self.query.after = None;
            } else if !self.query.advance(plan) {
                return Ok(());
            }
        }
    }

    async fn follow(&mut self, steps: &[RestoreStep]) -> Result<(), ClientError> {
        for steps in steps.chunk_by(|one, other| one.deletes == other.deletes) {
            let names: Vec<String> = steps.iter().map(|step| step.name.clone()).collect();
            self.send(&names, steps[0].deletes).await?;
        }
        Ok(())
    }

    /// Gets the next page of the plan, and keeps the snapshot pinned meanwhile.
    async fn plan(&self) -> Result<RestorePlan, ClientError> {
        let request = Extended::PlanRestore(self.query.clone()).into_request();
        let mut planning = Box::pin(self.client.om.submit(request));
        loop {
            let renewal = Box::pin(async {
                tokio::time::sleep(PIN_TIMEOUT / 5).await;
                self.submit(self.request()).await
            });
            match select(&mut planning, renewal).await {
                Either::Left((response, _)) => {
                    let response = response?;
                    return RestorePlan::from_response(&response)
                        .ok_or(ClientError::Malformed("the plan of the restore"));
                }
                Either::Right((renewed, _)) => _ = renewed?,
            }
        }
    }

    async fn send(&mut self, mut names: &[String], deletes: bool) -> Result<(), ClientError> {
        while !names.is_empty() {
            let mut restore = self.request();
            restore.names = names.iter().take(BATCH_NAMES_MAX).cloned().collect();
            restore.deletes = deletes;
            let done = self.submit(restore).await?;
            if done.is_migrating {
                tokio::time::sleep(MIGRATION_POLL).await;
            }
            *(if deletes { &mut self.summary.deleted } else { &mut self.summary.restored }) +=
                u64::from(done.changed);
            self.summary.deleted += u64::from(done.replaced);
            self.summary.bytes += done.bytes;
            names = names.get(done.processed as usize..).unwrap_or_default();
        }
        Ok(())
    }
}

impl Drop for Run<'_> {
    /// A restore that is cancelled unpins its snapshot in the background.
    fn drop(&mut self) {
        if self.session != 0
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.end());
        }
    }
}
