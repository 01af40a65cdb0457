//! Reports to the OM when access keys are used. Each report is an entry of the Raft log, so a gateway sends at most one per key and hour.
//! No request waits for a report.

use std::sync::Arc;
use std::time::{Duration, Instant};

use om_proto::identity::Action;
use ozone_client::OzoneClient;
use quick_cache::sync::Cache;
use s3_identities::{Identities, is_unsupported};
use tokio::sync::Semaphore;

const REPORT_INTERVAL: Duration = Duration::from_secs(3600);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The most keys that are tracked. A further key displaces another, which is then reported early.
const KEYS_MAX: usize = 100_000;
/// The most reports in flight. At this limit, a key is reported with one of its later requests.
const PENDING_REPORTS_MAX: usize = 64;

pub(super) struct LastUses {
    client: OzoneClient,
    /// When the next report of each key is due.
    due: Arc<Cache<Arc<str>, Instant>>,
    pending: Arc<Semaphore>,
}

impl LastUses {
    pub(super) fn new(client: OzoneClient) -> Self {
        let pending = Arc::new(Semaphore::new(PENDING_REPORTS_MAX));
        Self { client, due: Arc::new(Cache::new(KEYS_MAX)), pending }
    }

    /// Notes a request with a valid signature of this key, or of one of its sessions.
    pub(super) fn note(&self, key: &Arc<str>) {
        let now = Instant::now();
        if self.due.get(key).is_some_and(|due| now < due) {
            return;
        }
        let Ok(permit) = Arc::clone(&self.pending).try_acquire_owned() else { return };
        self.due.insert(Arc::clone(key), now + REPORT_INTERVAL);
        let (client, due, key) = (self.client.clone(), Arc::clone(&self.due), Arc::clone(key));
        tokio::spawn(async move {
            let reported = Identities(&client).change(Action::UseKey(key.to_string())).await;
            if let Some(error) = reported.err().filter(|error| !is_unsupported(error)) {
                tracing::debug!(%key, %error, "failed to record the use of an access key");
                due.insert(key, Instant::now() + RETRY_INTERVAL);
            }
            drop(permit);
        });
    }
}
