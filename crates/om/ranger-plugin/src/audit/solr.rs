//! Sends the spooled audit records to Solr, where Ranger Admin shows them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use http::StatusCode;
use ozone_config::Configuration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Destination;
use super::event::{Event, Source};
use super::settings::{SolrSettings, key};
use super::spool::Spool;
use crate::endpoint::{Credentials, Endpoint, Response};
use crate::refresh::blocking;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a stopping OM goes on sending, for the records that are only in memory.
const STOP_DELAY: Duration = Duration::from_millis(500);

pub(super) fn documents(events: &[Arc<Event>], source: &Source) -> anyhow::Result<Vec<u8>> {
    let documents: Vec<_> = events.iter().map(|event| event.solr_document(source)).collect();
    Ok(serde_json::to_vec(&documents)?)
}

pub(super) struct Sender {
    endpoint: Endpoint,
    spool: Arc<Spool>,
    health: Arc<Destination>,
}

impl Sender {
    pub fn new(
        site: &Configuration,
        plugin: &crate::Settings,
        settings: &SolrSettings,
        spool: Arc<Spool>,
        health: Arc<Destination>,
    ) -> anyhow::Result<Self> {
        let files = &plugin.files;
        let credentials = Credentials::choose(
            site,
            files.0.get(&key("solr.user"))?,
            files.0.get(&key("solr.password"))?,
        )?;
        let endpoint = Endpoint::new(site, files, settings.urls.clone(), credentials, READ_TIMEOUT);
        Ok(Self { endpoint: endpoint.context("failed to set up TLS for Solr")?, spool, health })
    }

    pub async fn run(mut self, stop: CancellationToken) {
        stop.run_until_cancelled(self.send_all()).await;
        drop(timeout(STOP_DELAY, self.send_all()).await);
    }

    async fn send_all(&mut self) {
        loop {
            let (batch, spool) = (self.spool.oldest().await, self.spool.clone());
            let records = batch.records;
            let outcome = match blocking(move || spool.read(&batch)).await {
                Ok(json) => {
                    self.endpoint
                        .call("/update?wt=json", Some(json), async |it| outcome_of(&it))
                        .await
                }
                Err(unreadable) => Ok(Err(unreadable)),
            };
            match outcome {
                Ok(Ok(())) => self.health.delivered(records),
                Ok(lost) => {
                    self.health.lose(records);
                    self.health.note(&lost);
                }
                Err(error) => {
                    self.health.note(&Err(error));
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
            }
            let spool = self.spool.clone();
            drop(ozone_daemon::tasks::spawn_blocking(move || spool.remove_oldest()).await);
        }
    }
}

/// Classifies Solr's response. After an outer error the batch is retried. The inner error is a rejection of the batch itself, such as one that a
/// crash has truncated; that batch is dropped so that it does not block the others.
fn outcome_of(response: &Response) -> anyhow::Result<anyhow::Result<()>> {
    match response.status {
        StatusCode::OK => Ok(Ok(())),
        StatusCode::BAD_REQUEST => Ok(Err(response.unexpected())),
        _ => Err(response.unexpected()),
    }
}
