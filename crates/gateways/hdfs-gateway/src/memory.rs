//! The memory budget for the file data of one gateway.

use std::time::Duration;

use ozone_client::key::{KeyReader, KeyWriter};
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;
use ozone_gateway::{BudgetSetting, Download, MemoryBudget, Upload};
use ozone_metrics::Records;

const SETTING: BudgetSetting = BudgetSetting::HDFS;
/// How long a transfer waits for memory. It is long, because HDFS clients do not retry a throttled write, but below their timeout of 60 s.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(50);

#[derive(Clone)]
pub struct Memory {
    budget: MemoryBudget,
    client: OzoneClient,
}

impl Memory {
    pub fn new(conf: &Configuration, client: OzoneClient) -> anyhow::Result<Self> {
        Ok(Self {
            budget: MemoryBudget::new(SETTING.read(conf)?, SETTING.key, ADMISSION_TIMEOUT),
            client,
        })
    }

    pub fn upload(&self, writer: KeyWriter) -> Upload {
        Upload::new(writer, &self.budget, &self.client.settings().blocks, 0)
    }

    pub async fn download(&self, reader: KeyReader) -> Result<Download, ClientError> {
        Download::new(reader, self.budget.share(), &self.client.settings().blocks).await
    }

    pub fn collect(&self, records: &mut Records) {
        self.budget.collect("data", records);
    }
}
