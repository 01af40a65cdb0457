//! `StartQuotaRepair`, `GetQuotaRepairStatus` (`QuotaRepairTask`): counts a copy of the database and
//! corrects the accounts of buckets.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use chrono::Utc;
use om_core::command::server::quota_repair;
use om_core::{Agreed, Namespace, OmError, TableCache, tables};
use om_proto::{OmRequest, QuotaRepairRequest, Status, Type};
use ozone_daemon::discard::{Reason, discard};
use ozone_daemon::tasks;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use parking_lot::Mutex;
use serde_json::json;

use crate::database;
use crate::service::Context;

/// The directory of the checkpoint that a quota repair scans, beside `om.db`.
const COPY: &str = "temp-repair-quota";
/// The format of `java.util.Date`, used in the repair status.
const DATE: &str = "%a %b %d %H:%M:%S UTC %Y";

/// Runs repairs, and knows how the last one went.
pub(crate) struct QuotaRepair {
    context: Context,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_running: bool,
    runs: u64,
    began: String,
    ended: String,
    error: String,
    differences: BTreeMap<String, (i64, i64)>,
}

impl QuotaRepair {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, state: Mutex::default() }
    }

    /// Returns the status of the last quota repair as JSON.
    pub(crate) fn status(&self) -> String {
        let state = self.state.lock();
        if state.runs == 0 {
            return "{}".to_owned();
        }
        let differences: serde_json::Map<String, serde_json::Value> = state
            .differences
            .iter()
            .map(|(bucket, (bytes, names))| {
                (bucket.clone(), json!({"DiffUsedBytes": bytes, "DiffUsedNamespace": names}))
            })
            .collect();
        json!({
            "taskId": state.runs,
            "lastRunStartTime": state.began,
            "lastRunFinishedTime": state.ended,
            "errorMsg": state.error,
            "bucketCountDiffMap": differences,
        })
        .to_string()
    }

    /// Starts a quota repair in the background, for `buckets` or, if empty, for all.
    ///
    /// # Errors
    /// A repair is already running.
    pub(crate) fn start(self: &Arc<Self>, buckets: Vec<String>) -> Result<(), OmError> {
        {
            let mut state = self.state.lock();
            if state.is_running {
                let message = "Quota repair is already running";
                return Err(OmError::new(Status::QuotaError, message));
            }
            *state = State {
                is_running: true,
                runs: state.runs + 1,
                began: Utc::now().format(DATE).to_string(),
                ..State::default()
            };
        }
        let repair = self.clone();
        tasks::spawn(async move {
            let outcome = repair.run(buckets).await;
            let mut state = repair.state.lock();
            state.is_running = false;
            state.ended = Utc::now().format(DATE).to_string();
            match outcome {
                Ok(plan) => {
                    tracing::info!(buckets = plan.bucket_count.len(), "quota repair completed");
                    let rows = plan.bucket_count.into_iter().map(|count| {
                        let bucket = format!("/{}/{}", count.vol_name, count.bucket_name);
                        (bucket, (count.diff_used_bytes, count.diff_used_namespace))
                    });
                    state.differences = rows.collect();
                }
                Err(error) => {
                    tracing::error!(%error, "quota repair failed");
                    state.error = error.to_string();
                }
            }
        });
        Ok(())
    }

    async fn run(&self, buckets: Vec<String>) -> anyhow::Result<QuotaRepairRequest> {
        let Context { settings, raft, tables, .. } = &self.context;
        let (buffer, tables) = (tables.buffer.clone(), tables.current.get());
        let agreed = settings.rules.agreed;
        let directory = settings.directory.clone();
        let counted = tasks::spawn_blocking(move || {
            // Flush first, so that every write acknowledged before the call is counted.
            buffer.flush_all()?;
            count(tables.store(), &agreed, &directory, &buckets)
        });
        let plan = counted.await??;
        raft.must_write(OmRequest {
            cmd_type: Type::QuotaRepair.into(),
            quota_repair_request: Some(Box::new(plan.clone())),
            ..OmRequest::default()
        })
        .await?;
        Ok(plan)
    }
}

/// Computes the usage corrections from a checkpoint, so that concurrent writes do not affect the
/// counts.
fn count(
    store: &Arc<dyn Store>,
    agreed: &Agreed,
    directory: &Path,
    buckets: &[String],
) -> anyhow::Result<QuotaRepairRequest> {
    let copy = &directory.join(COPY);
    let remove = || discard(copy, Reason::Checkpoint, &database::path(directory));
    remove()?;
    store.checkpoint(copy)?;
    let frozen = RocksStore::open(copy, &tables::ALL, &RocksSettings::default())?;
    let cache = TableCache::new(Arc::new(frozen));
    let plan = quota_repair::plan(&Namespace::new(&cache, agreed), buckets);
    drop(cache);
    remove()?;
    Ok(plan?)
}
