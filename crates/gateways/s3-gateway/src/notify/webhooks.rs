//! Delivers event notifications to webhooks. Each webhook has its own queue and task, so one that
//! hangs does not delay the others.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use http::StatusCode;
use ozone_config::Configuration;
use ozone_metrics::{Counter, Records};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::target::Target;

/// The maximum number of notifications queued for one webhook. Further ones are dropped.
const WAITING_MAX: usize = 10_000;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a shutdown continues to deliver queued notifications.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The webhooks that an administrator has configured, each with its delivery queue.
#[derive(Default)]
pub struct Webhooks {
    queues: HashMap<String, mpsc::Sender<String>>,
    tasks: Vec<AbortHandle>,
    progress: Arc<Progress>,
}

/// The counts of notifications. Each is pending, delivered or lost.
#[derive(Default)]
struct Progress {
    pending: watch::Sender<u64>,
    delivered: Counter,
    lost: AtomicU64,
    /// Ends the pauses between retries.
    stopping: Notify,
}

impl Progress {
    /// Counts lost notifications. It logs whenever the total doubles, and at every thousand.
    fn lose(&self, count: u64, cause: impl Display) {
        let before = self.lost.fetch_add(count, Ordering::Relaxed);
        let lost = before + count;
        if before.checked_ilog2() != lost.checked_ilog2() || before / 1_000 != lost / 1_000 {
            tracing::warn!(lost, "dropped event notifications: {cause}");
        }
    }
}

impl Webhooks {
    /// Reads the webhooks from the configuration, and starts a delivery task for each.
    ///
    /// # Errors
    /// An entry has no name or no valid HTTP or HTTPS URL, or its secret cannot be read.
    pub fn start(conf: &Configuration) -> anyhow::Result<Self> {
        let mut this = Self::default();
        for (name, target) in Target::read_all(conf)? {
            let (sender, messages) = mpsc::channel(WAITING_MAX);
            this.queues.insert(name.clone(), sender);
            let delivery = Delivery { name, target, progress: Arc::clone(&this.progress) };
            this.tasks.push(tokio::spawn(delivery.serve(messages)).abort_handle());
        }
        Ok(this)
    }

    /// Whether no webhook is configured.
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether a webhook with this name is configured.
    pub fn has(&self, name: &str) -> bool {
        self.queues.contains_key(name)
    }

    /// Queues a notification for the webhook `name`, or drops it if the queue is full.
    pub fn send(&self, name: &str, message: String) {
        match self.queues.get(name).map(mpsc::Sender::try_reserve) {
            Some(Ok(slot)) => {
                self.progress.pending.send_modify(|count| *count += 1);
                slot.send(message);
            }
            Some(Err(_)) => self.lose(1, format_args!("the queue of the webhook {name} is full")),
            None => self.lose(1, format_args!("this gateway has no webhook {name}")),
        }
    }

    /// Counts notifications that will not be delivered.
    pub fn lose(&self, count: usize, cause: impl Display) {
        self.progress.lose(count as u64, cause);
    }

    pub fn collect(&self, records: &mut Records) {
        let Progress { pending, delivered, lost, .. } = &*self.progress;
        records
            .record("S3GatewayEvents")
            .gauge("Pending", *pending.borrow())
            .counter("Delivered", delivered.get())
            .counter("Lost", lost.load(Ordering::Relaxed));
    }

    /// Delivers what it can in a short time, and logs how many notifications are lost.
    pub async fn shutdown(&self) {
        let Progress { pending, lost, stopping, .. } = &*self.progress;
        stopping.notify_waiters();
        let _ = timeout(DRAIN_TIMEOUT, pending.subscribe().wait_for(|count| *count == 0)).await;
        self.tasks.iter().for_each(AbortHandle::abort);
        let undelivered = pending.send_replace(0);
        let lost = lost.fetch_add(undelivered, Ordering::Relaxed) + undelivered;
        if lost > 0 {
            tracing::warn!(
                "lost {lost} event notifications since the start, {undelivered} of them at this shutdown"
            );
        }
    }
}

struct Delivery {
    name: String,
    target: Target,
    progress: Arc<Progress>,
}

/// Whether a retry would get the same response.
fn is_rejection(status: StatusCode) -> bool {
    status.is_client_error()
        && ![StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status)
}

impl Delivery {
    /// Delivers queued notifications in order, until the gateway stops.
    async fn serve(self, mut messages: mpsc::Receiver<String>) {
        while let Some(message) = messages.recv().await {
            match self.deliver(message.into()).await {
                status if status.is_success() => self.progress.delivered.inc(),
                status => self
                    .progress
                    .lose(1, format_args!("the webhook {} returned {status}", self.name)),
            }
            self.progress.pending.send_modify(|count| *count = count.saturating_sub(1));
        }
    }

    /// Retries with exponential backoff until the webhook accepts or rejects the message.
    async fn deliver(&self, message: Bytes) -> StatusCode {
        let mut pause = PAUSE_MIN;
        loop {
            let response = timeout(ANSWER_TIMEOUT, self.target.post(message.clone())).await;
            let error = match response.context("the request timed out").flatten() {
                Ok(status) if status.is_success() || is_rejection(status) => return status,
                Ok(status) => anyhow!("the webhook returned {status}"),
                Err(error) => error,
            };
            tracing::warn!(
                webhook = self.name,
                ?pause,
                "failed to deliver an event notification; retrying: {error:#}"
            );
            tokio::select! {
                () = sleep(pause) => pause = (pause * 2).min(PAUSE_MAX),
                () = self.progress.stopping.notified() => {}
            }
        }
    }
}
