//! The gateway's two memory budgets, which share one setting.

use std::time::Duration;

use ozone_gateway::{BudgetSetting, MemoryBudget};
use ozone_metrics::Records;

/// The smallest budget for documents, which must hold the largest document.
const DOCUMENTS_BYTES_MIN: u64 = 8 << 20;
/// How long a new transfer waits for memory before it is throttled with `SlowDown`, which SDKs retry later.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Budgets {
    /// The budget for object data.
    pub data: MemoryBudget,
    /// The budget for buffered XML and JSON bodies and form fields, which clients can send without authentication.
    pub documents: MemoryBudget,
    /// The data that can wait for each hash function, in addition to the budgets.
    pub hash_backlog_bytes: u64,
}

impl Budgets {
    pub fn new(total_bytes: u64) -> Self {
        let document_bytes = (total_bytes / 8).max(DOCUMENTS_BYTES_MIN);
        let budget = |bytes| MemoryBudget::new(bytes, BudgetSetting::S3.key, ADMISSION_TIMEOUT);
        Self {
            data: budget(total_bytes.saturating_sub(document_bytes)),
            documents: budget(document_bytes),
            hash_backlog_bytes: total_bytes / 16,
        }
    }

    pub fn collect(&self, records: &mut Records) {
        self.data.collect("data", records);
        self.documents.collect("documents", records);
    }
}
