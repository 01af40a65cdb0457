//! A question to all datanodes. Requests get the responses that have arrived, so a slow datanode delays no page.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_status::Datanode;
use futures_util::future::join;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::Instant;

/// After this, a datanode is asked again.
const FRESH: Duration = Duration::from_secs(10);
/// An older response is not shown.
const USABLE: Duration = Duration::from_secs(30);
/// A small cluster responds within this time, and so its page appears complete.
const FIRST_WAIT: Duration = Duration::from_millis(40);
const CONNECTIONS_MAX: usize = 128;

/// By datanode id, with the time of arrival. `None` stands for a failed request.
type Responses<T> = HashMap<String, (Instant, Option<T>)>;

pub struct Survey<T> {
    responses: Arc<Mutex<Responses<T>>>,
    /// The task that asks the datanodes holds it.
    round: Arc<tokio::sync::Mutex<()>>,
}

/// What is known of the datanodes that are not dead.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Results<T> {
    pub found: Vec<T>,
    /// The ids of the datanodes whose request failed.
    pub unreachable: Vec<String>,
    /// The ids of those that have yet to respond.
    pub pending: Vec<String>,
}

impl<T: Clone + Send + 'static> Survey<T> {
    pub fn new() -> Self {
        Self { responses: Arc::default(), round: Arc::default() }
    }

    /// Runs `fetch` in the background for each datanode without a fresh response, unless a round is in progress.
    pub async fn get<F>(&self, nodes: &[Datanode], fetch: impl Fn(Datanode) -> F) -> Results<T>
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'static,
    {
        let nodes: Vec<_> = nodes.iter().filter(|node| node.health != "DEAD").collect();
        self.responses.lock().retain(|_, (at, _)| at.elapsed() < USABLE);
        let has_started = self.start_round(&nodes, fetch);
        let results = self.results(&nodes);
        if !has_started || results.pending.is_empty() {
            return results;
        }
        drop(tokio::time::timeout(FIRST_WAIT, self.round.lock()).await);
        self.results(&nodes)
    }

    fn start_round<F>(&self, nodes: &[&Datanode], fetch: impl Fn(Datanode) -> F) -> bool
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'static,
    {
        let Ok(turn) = Arc::clone(&self.round).try_lock_owned() else { return false };
        let mut fetches = Vec::new();
        for &node in nodes {
            if self.responses.lock().get(&node.id).is_none_or(|(at, _)| at.elapsed() >= FRESH) {
                fetches.push(join(std::future::ready(node.id.clone()), fetch(node.clone())));
            }
        }
        if fetches.is_empty() {
            return false;
        }
        let responses = Arc::clone(&self.responses);
        tokio::spawn(async move {
            let mut fetches = stream::iter(fetches).buffer_unordered(CONNECTIONS_MAX);
            while let Some((id, fetched)) = fetches.next().await {
                responses.lock().insert(id, (Instant::now(), fetched.ok()));
            }
            drop(turn);
        });
        true
    }

    fn results(&self, nodes: &[&Datanode]) -> Results<T> {
        let mut all = Results { found: Vec::new(), unreachable: Vec::new(), pending: Vec::new() };
        let responses = self.responses.lock();
        for node in nodes {
            match responses.get(&node.id) {
                Some((_, Some(found))) => all.found.push(found.clone()),
                Some((_, None)) => all.unreachable.push(node.id.clone()),
                None => all.pending.push(node.id.clone()),
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn datanode(id: &str) -> Datanode {
        let mut node = Datanode::default();
        id.clone_into(&mut node.id);
        node.health = if id == "dead" { "DEAD" } else { "HEALTHY" };
        node
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_datanode_delays_no_request_and_appears_later() {
        let nodes = ["quick", "slow", "stopped", "dead"].map(datanode);
        let (survey, fetches) = (Survey::new(), AtomicU32::new(0));
        let get = || {
            survey.get(&nodes, |node| {
                fetches.fetch_add(1, Ordering::Relaxed);
                async move {
                    anyhow::ensure!(node.id != "stopped");
                    if node.id == "slow" {
                        sleep(SECOND).await;
                    }
                    Ok(node.id)
                }
            })
        };
        let results = |found: &[&str], pending: &[&str]| Results {
            found: found.iter().map(|&id| id.to_owned()).collect(),
            unreachable: vec!["stopped".to_owned()],
            pending: pending.iter().map(|&id| id.to_owned()).collect(),
        };
        let (partial, complete) =
            (results(&["quick"], &["slow"]), results(&["quick", "slow"], &[]));

        let began = Instant::now();
        assert_eq!(get().await, partial);
        assert_eq!(get().await, partial);
        assert!(began.elapsed() < 2 * FIRST_WAIT);
        sleep(2 * SECOND).await;
        assert_eq!(get().await, complete);
        assert_eq!(fetches.load(Ordering::Relaxed), 3);

        sleep(FRESH).await;
        assert_eq!(get().await, complete, "the last responses stay during a round");
        sleep(2 * USABLE).await;
        assert_eq!(fetches.load(Ordering::Relaxed), 6, "only requests start rounds");
        assert_eq!(get().await, partial);
    }
}
