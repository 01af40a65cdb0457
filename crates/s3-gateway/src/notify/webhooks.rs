//! Delivers event notifications to webhooks. Each webhook has its own queue and task, so one that
//! hangs does not delay the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{Request, StatusCode, Uri, header};
use http_body_util::Full;
use ozone_config::Configuration;
use ozone_http::PageClient;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The configuration key that lists the webhooks by name and URL: `audit=https://host/path, …`.
const KEY: &str = "ozonide.s3.webhooks";
/// The maximum number of notifications queued for one webhook. Further ones are dropped.
const WAITING_MAX: usize = 10_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The webhooks that an administrator has configured, each with its delivery queue.
#[derive(Default)]
pub struct Webhooks {
    targets: HashMap<String, mpsc::Sender<String>>,
    lost: AtomicU64,
}

impl Webhooks {
    /// Reads the webhooks from the configuration, and starts a delivery task for each.
    ///
    /// # Errors
    /// An entry has no name, or no valid HTTP or HTTPS URL.
    pub fn start(conf: &Configuration) -> anyhow::Result<Self> {
        conf.list("ozonide.s3.webhook.token.files")?;
        let mut targets = HashMap::new();
        for text in conf.list(KEY)? {
            let malformed =
                || conf.malformed(KEY, &text, "NAME=http://host/path or NAME=https://…");
            let (name, url) = text.split_once('=').with_context(malformed)?;
            let url: Uri = url.trim().parse().ok().with_context(malformed)?;
            let is_secure = match url.scheme_str() {
                Some("http") => false,
                Some("https") => true,
                _ => return Err(malformed().into()),
            };
            let target = Target {
                name: name.trim().to_owned(),
                address: url.authority().with_context(malformed)?.to_string(),
                path: url.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
                client: PageClient::new(conf, is_secure, None)?,
            };
            let (sender, messages) = mpsc::channel(WAITING_MAX);
            targets.insert(target.name.clone(), sender);
            tokio::spawn(target.serve(messages));
        }
        Ok(Self { targets, lost: AtomicU64::new(0) })
    }

    /// Whether no webhook is configured.
    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// Whether a webhook with this name is configured.
    pub fn has(&self, name: &str) -> bool {
        self.targets.contains_key(name)
    }

    /// Queues a notification for the webhook `name`, or drops it if the queue is full.
    pub fn send(&self, name: &str, message: String) {
        let Some(target) = self.targets.get(name) else { return };
        if target.try_send(message).is_err() {
            let lost = self.lost.fetch_add(1, Ordering::Relaxed) + 1;
            if lost.is_power_of_two() {
                tracing::warn!(
                    webhook = name,
                    lost,
                    "dropping event notifications: the webhook's queue is full ({WAITING_MAX} events)"
                );
            }
        }
    }

    #[cfg(test)]
    pub fn named(names: &[&str]) -> Self {
        let target = |name: &&str| ((*name).to_owned(), mpsc::channel(1).0);
        Self { targets: names.iter().map(target).collect(), lost: AtomicU64::new(0) }
    }
}

struct Target {
    name: String,
    address: String,
    path: String,
    client: PageClient,
}

/// Why the delivery of a notification failed.
enum Failure {
    /// The webhook rejected the notification with a client error, so it is not retried.
    Rejected(StatusCode),
    /// The failure may be temporary, so the delivery is retried.
    Away(anyhow::Error),
}

impl Target {
    /// Delivers queued notifications in order, retrying with exponential backoff, until the gateway
    /// stops.
    async fn serve(self, mut messages: mpsc::Receiver<String>) {
        while let Some(message) = messages.recv().await {
            let message = Arc::<str>::from(message);
            let mut pause = PAUSE_MIN;
            loop {
                match self.post(&message).await {
                    Ok(()) => break,
                    Err(Failure::Rejected(status)) => {
                        tracing::warn!(webhook = self.name, %status, "failed to deliver an event notification: the webhook rejected it; not retrying");
                        break;
                    }
                    Err(Failure::Away(error)) => {
                        tracing::warn!(
                            webhook = self.name,
                            ?pause,
                            "failed to deliver an event notification; retrying: {error:#}"
                        );
                        sleep(pause).await;
                        pause = (pause * 2).min(PAUSE_MAX);
                    }
                }
            }
        }
    }

    async fn post(&self, message: &str) -> Result<(), Failure> {
        let request = Request::post("/").header(header::CONTENT_TYPE, "application/json");
        let request = request.body(Full::new(Bytes::from(message.to_owned())));
        let sent = async {
            let answer = self.client.send(&self.address, &self.path, request?).await?;
            anyhow::Ok(answer.status())
        };
        let answered =
            timeout(ANSWER_TIMEOUT, sent).await.context("the request timed out").flatten();
        let status = answered.map_err(Failure::Away)?;
        let is_final = status.is_client_error()
            && ![StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
        if is_final {
            return Err(Failure::Rejected(status));
        }
        let taken = || {
            ensure!(status.is_success(), "the webhook returned {status}");
            Ok(())
        };
        taken().map_err(Failure::Away)
    }
}
