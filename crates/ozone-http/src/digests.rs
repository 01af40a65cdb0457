//! Whether the members of a ring hold the same rows: each shows its sums at `/digests`, and asks the others for theirs.
//!
//! A member of Java Ozone has no such page, and is left out.

use std::collections::HashSet;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::routing::get;
use http::StatusCode;
use ozone_db::digest::{self, Digests, evaluate};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::PageClient;
use crate::client::NotShown;
use crate::suspension::Suspension;

const PATH: &str = "/digests";
/// Between two comparisons. It costs a small message for each member.
const INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Many times what sums take.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Another member.
#[derive(Clone, Debug)]
pub struct Other {
    /// Its node id.
    pub name: String,
    /// Host and port of its pages.
    pub address: String,
}

/// The members that showed sums when they last answered: they are not of Java Ozone, although they may not run now.
#[derive(Clone, Default, Debug)]
pub struct OzonideMembers(Arc<Mutex<HashSet<String>>>);

impl OzonideMembers {
    /// Whether it is one of them.
    pub fn has(&self, other: &Other) -> bool {
        self.0.lock().contains(&other.name)
    }

    async fn ask(&self, client: &PageClient, other: &Other) -> anyhow::Result<Digests> {
        let answer = ask(client, other).await;
        if answer.is_ok() {
            self.0.lock().insert(other.name.clone());
        } else if answer.as_ref().is_err_and(lacks_page) {
            self.0.lock().remove(&other.name);
        }
        answer
    }
}

/// Has this process know which program it is; see [`ozone_db::digest`]. Where its file cannot be read, it compares
/// itself with those that do not know either.
pub fn identify_program() {
    let read = || digest::identify(File::open(std::env::current_exe()?)?);
    if let Err(error) = read() {
        tracing::warn!(%error, "failed to read this executable; divergence from other members may go undetected");
    }
}

/// The page that shows the own sums.
pub fn page(own: impl Fn() -> Digests + Clone + Send + Sync + 'static) -> Router {
    let page = move || {
        let kind = [("content-type", "application/json; charset=utf8")];
        std::future::ready((kind, own().to_text()))
    };
    Router::new().route(PATH, get(page))
}

/// Those that show no sums: they are of Java Ozone, or do not run.
pub async fn silent(client: &PageClient, others: Vec<Other>, ours: &OzonideMembers) -> Vec<String> {
    let mut silent = Vec::new();
    for other in &others {
        if ours.ask(client, other).await.is_err() {
            silent.push(other.name.clone());
        }
    }
    silent
}

/// Whether the daemon at `address` responds that it belongs to another cluster than `client`.
pub async fn is_of_other_cluster(client: &PageClient, address: &str) -> bool {
    let response = timeout(ANSWER_TIMEOUT, client.send(address, PATH, Default::default())).await;
    matches!(response, Ok(Ok(response)) if response.status() == crate::cluster::MISMATCH)
}

/// Compares the digests of this member with those of the others.
pub struct Comparison {
    client: PageClient,
    others: Vec<Other>,
    ours: OzonideMembers,
    /// Differences that are in the log: with whom, and since when.
    named: HashSet<(String, u64)>,
    /// Members that ran Java Ozone when they last responded.
    java: HashSet<String>,
    suspension: Suspension,
}

impl Comparison {
    /// `suspension` is set while there is a difference that no majority decides.
    pub fn new(
        client: PageClient,
        others: Vec<Other>,
        ours: OzonideMembers,
        suspension: Suspension,
    ) -> Self {
        Self { client, others, ours, named: HashSet::new(), java: HashSet::new(), suspension }
    }

    /// Compares periodically, and logs each difference. Returns the reason when a majority agrees on other rows than this
    /// member has: it must stop.
    pub async fn until_diverged(mut self, own: impl Fn() -> Digests) -> String {
        loop {
            sleep(INTERVAL).await;
            if let Some(reason) = self.compare(&own).await {
                return reason;
            }
        }
    }

    /// Says what differs, if this member is outvoted.
    pub(crate) async fn compare(&mut self, own: impl Fn() -> Digests) -> Option<String> {
        let (mut names, mut digests) = (Vec::new(), Vec::new());
        for other in &self.others {
            match self.ours.ask(&self.client, other).await {
                Ok(answer) => {
                    self.java.remove(&other.name);
                    names.push(&other.name);
                    digests.push(answer);
                }
                Err(error) if lacks_page(&error) => {
                    self.java.insert(other.name.clone());
                }
                Err(error) => {
                    tracing::debug!(member = other.name, "failed to fetch digests: {error:#}")
                }
            }
        }
        // Looked at last: it knows the places that the others have come to.
        let judgement = evaluate(&own(), &digests, self.others.len() + 1);
        let mut found = Vec::new();
        for (other, difference) in judgement.differing {
            let text = format!(
                "rows of {} differ from those of {} since a Raft log entry between {} and {}",
                difference.tables.join(", "),
                names[other],
                difference.after,
                difference.up_to
            );
            if self.named.insert((names[other].clone(), difference.after)) {
                tracing::error!("{text}");
            }
            found.push(text);
        }
        // Members that cannot be compared count in favour, so that neither an upgrade nor a migration suspends a service.
        let in_favour = 1 + digests.len() - found.len() + self.java.len();
        self.suspension.update(&found, 2 * in_favour > self.others.len() + 1);
        judgement.diverged.then(|| found.join("; "))
    }
}

fn lacks_page(error: &anyhow::Error) -> bool {
    error.downcast_ref::<NotShown>().is_some_and(|it| it.status == StatusCode::NOT_FOUND)
}

async fn ask(client: &PageClient, other: &Other) -> anyhow::Result<Digests> {
    let answer = timeout(ANSWER_TIMEOUT, client.get(&other.address, PATH, ANSWER_BYTES_MAX)).await;
    Ok(serde_json::from_slice(&answer.context("timed out")??)?)
}
