//! The gateway's two memory budgets, which share one setting.

use std::time::Duration;

use ozone_gateway::MemoryBudget;
use ozone_metrics::Records;

/// The configuration key of the gateway's memory limit.
pub const KEY: &str = "ozonide.s3.memory.max";
/// How long a new transfer waits for memory before it is throttled with `SlowDown`, which SDKs retry later.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Budgets {
    /// For object data.
    pub data: MemoryBudget,
    /// For buffered XML and JSON bodies and form fields, which need no authentication.
    pub documents: MemoryBudget,
}

impl Budgets {
    pub fn new(data_bytes: u64, document_bytes: u64) -> Self {
        let budget = |bytes| MemoryBudget::new(bytes, KEY, ADMISSION_TIMEOUT);
        Self { data: budget(data_bytes), documents: budget(document_bytes) }
    }

    pub fn collect(&self, records: &mut Records) {
        self.data.collect("data", records);
        self.documents.collect("documents", records);
    }
}
