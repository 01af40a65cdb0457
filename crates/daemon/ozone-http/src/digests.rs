//! Detects divergence within a Raft group: each member serves its table checksums at `/digests` and
//! compares them with its peers'.
//!
//! Java Ozone members lack the endpoint and are skipped.

use std::collections::HashSet;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::routing::get;
use http::StatusCode;
use ozone_db::digest::{self, Digests, evaluate};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::client::NotShown;
use crate::suspension::Suspension;
use crate::{Callers, PageClient, Pages, rivals};

const PATH: &str = "/digests";
/// The interval between comparisons. Each costs one small request per member.
const INTERVAL: Duration = Duration::from_secs(2);
/// The number of comparisons that are skipped while no database changes. A member whose own does change skips none.
const IDLE_SKIPS: u32 = 4;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The size limit of a `/digests` response, in bytes, far above the usual size.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Another member of the Raft group.
#[derive(Clone, Debug)]
pub struct Other {
    /// The member's node id.
    pub name: String,
    /// The `host:port` of the member's HTTP server.
    pub address: String,
}

/// The members known to run Ozonide, because their last response had digests. They may be down now.
#[derive(Clone, Default, Debug)]
pub struct OzonideMembers(Arc<Mutex<HashSet<String>>>);

impl OzonideMembers {
    /// Returns whether `other` is known to run Ozonide.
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

/// Hashes this executable for [`ozone_db::digest`]. If it is unreadable, the process is compared
/// only with members that also lack a hash.
pub fn identify_program() {
    let read = || digest::identify(File::open(std::env::current_exe()?)?);
    if let Err(error) = read() {
        tracing::warn!(%error, "failed to read this executable; divergence from other members may go undetected");
    }
}

/// Returns the `/digests` route, which serves this member's checksums.
pub fn page(own: impl Fn() -> Digests + Clone + Send + Sync + 'static) -> Pages {
    let page = move || {
        let kind = [("content-type", "application/json; charset=utf8")];
        std::future::ready((kind, own().to_text()))
    };
    Pages::one(PATH, Callers::Users, get(page))
}

/// Returns the names of the members that serve no digests, because they run Java Ozone or are down.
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
    /// The differences already logged, as peer name and starting log index.
    named: HashSet<(String, u64)>,
    /// Members that ran Java Ozone when they last responded.
    java: HashSet<String>,
    suspension: Suspension,
    /// The digests of all members at the last comparison, beginning with those of this one.
    last: Vec<Digests>,
    skips_left: u32,
}

impl Comparison {
    /// `suspension` is set while there is a difference that no majority decides.
    pub fn new(
        client: PageClient,
        others: Vec<Other>,
        ours: OzonideMembers,
        suspension: Suspension,
    ) -> Self {
        Self {
            client,
            others,
            ours,
            named: HashSet::new(),
            java: HashSet::new(),
            suspension,
            last: Vec::new(),
            skips_left: 0,
        }
    }

    /// Compares periodically, and logs each difference. Returns the reason when a majority agrees on other rows than this
    /// member has: it must stop. It also watches for [rivals], whose rows cannot be compared.
    pub async fn until_diverged(
        mut self,
        own: impl Fn() -> Digests,
        leader: impl Fn() -> Option<rivals::Leader>,
    ) -> String {
        let (client, others) = (self.client.clone(), self.others.clone());
        let suspension = self.suspension.clone();
        let watching = async {
            rivals::watch(&client, &others, &leader, &suspension).await;
            std::future::pending().await
        };
        let comparing = async {
            loop {
                aligned_timers::tick(INTERVAL).await;
                // The others are in another group, whose log may have reached the same index.
                if leader().is_some_and(|leader| leader.is_alone()) {
                    continue;
                }
                if self.skips_left > 0 && self.last.first() == Some(&own()) {
                    self.skips_left -= 1;
                    continue;
                }
                if let Some(reason) = self.compare(&own).await {
                    return reason;
                }
            }
        };
        tokio::select! {
            reason = comparing => reason,
            never = watching => never,
        }
    }

    /// Runs one comparison. Returns a description of the differences if a majority contradicts this
    /// member.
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
        // Read the local digests last, so that they cover the log indexes that the peers reported.
        let own = own();
        let judgement = evaluate(&own, &digests, self.others.len() + 1);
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
        digests.insert(0, own);
        let is_idle = found.is_empty() && digests.len() > self.others.len() && digests == self.last;
        (self.last, self.skips_left) = (digests, if is_idle { IDLE_SKIPS } else { 0 });
        let reason = judgement.diverged.then(|| found.join("; "))?;
        self.suspension.suspend_as_outvoted(&reason);
        Some(reason)
    }
}

fn lacks_page(error: &anyhow::Error) -> bool {
    error.downcast_ref::<NotShown>().is_some_and(|it| it.status == StatusCode::NOT_FOUND)
}

async fn ask(client: &PageClient, other: &Other) -> anyhow::Result<Digests> {
    let answer = timeout(ANSWER_TIMEOUT, client.get(&other.address, PATH, ANSWER_BYTES_MAX)).await;
    Ok(serde_json::from_slice(&answer.context("timed out")??)?)
}
