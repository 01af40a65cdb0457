//! Sends a read to one replica after another until it succeeds. A late replica is not abandoned: the first success counts.
//!
//! This code is on the path of every read. A read that succeeds in time allocates nothing here.

use std::pin::{Pin, pin};
use std::time::Duration;

use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hdds_proto::datanode::Result as Code;
use hdds_types::BlockId;
use tokio::time::{Instant, timeout};

use super::Node;
use super::source::NO_REPLICA;
use crate::datanode::{PROBE_AFTER, TICK};
use crate::{BlockError, Datanodes};

/// The pause before a replica that was behind or down is asked again, while the read waits for a silent one.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The replicas of one read.
pub(super) struct Failover<'a> {
    pub datanodes: &'a Datanodes,
    pub block: BlockId,
    pub nodes: &'a [Node],
    /// The index of the replica to begin with, unless it is avoided.
    pub first: usize,
}

/// A successful read.
pub(super) struct Served<T> {
    pub value: T,
    /// The index of the replica that served the read.
    pub by: usize,
    /// That replica's own latency.
    pub latency: Duration,
    /// The replica that was asked first, if it was far slower.
    pub overtaken: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
enum Attempt {
    Untried,
    Running { since: Instant, is_retry: bool },
    Failed { retry_at: Option<Instant> },
}

impl Failover<'_> {
    /// Runs the read. `ask` sends it to the replica with the given index.
    pub async fn run<T, F>(&self, ask: impl Fn(usize) -> F) -> Result<Served<T>, BlockError>
    where
        F: Future<Output = Result<T, BlockError>>,
    {
        let by = self.choose(|_| true).ok_or_else(|| self.exhausted(None))?;
        let (began, mut first) = (Instant::now(), pin!(ask(by)));
        let first = match timeout(PROBE_AFTER, &mut first).await {
            Ok(Ok(value)) => {
                return Ok(Served { value, by, latency: began.elapsed(), overtaken: None });
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(first),
        };
        Box::pin(self.race(&ask, (by, began), first)).await
    }

    /// Continues after the first attempt has failed or is late.
    async fn race<T, F>(
        &self,
        ask: &impl Fn(usize) -> F,
        (first, began): (usize, Instant),
        attempt: Result<Pin<&mut F>, BlockError>,
    ) -> Result<Served<T>, BlockError>
    where
        F: Future<Output = Result<T, BlockError>>,
    {
        let tagged = |at: usize, read| FutureExt::map(read, move |result| (at, result));
        let (mut running, mut last) = (FuturesUnordered::new(), None);
        let mut attempts = vec![Attempt::Untried; self.nodes.len()];
        attempts[first] = match attempt {
            Ok(read) => {
                running.push(tagged(first, Either::Left(read)));
                Attempt::Running { since: began, is_retry: false }
            }
            Err(error) => self.failed(error, &mut last),
        };
        let mut newest = first;
        loop {
            if let Some(at) = self.next(&attempts, newest) {
                let is_retry = attempts[at] != Attempt::Untried;
                (attempts[at], newest) = (Attempt::Running { since: Instant::now(), is_retry }, at);
                running.push(tagged(at, Either::Right(ask(at))));
            }
            if self.is_hopeless(&attempts, last.as_ref()) {
                return Err(self.exhausted(last));
            }
            match timeout(TICK, running.next()).await {
                Ok(Some((by, Ok(value)))) => {
                    let latency = waited(attempts[by]).unwrap_or_default();
                    let is_overtaken = waited(attempts[first]).is_some_and(|it| it > 2 * latency);
                    let overtaken = (is_overtaken && by != first).then_some(first);
                    return Ok(Served { value, by, latency, overtaken });
                }
                Ok(Some((at, Err(error)))) => attempts[at] = self.failed(error, &mut last),
                Ok(None) | Err(_) => {}
            }
        }
    }

    /// The first eligible replica that is not avoided, or else the first eligible one.
    fn choose(&self, is_eligible: impl Fn(usize) -> bool) -> Option<usize> {
        let count = self.nodes.len();
        let eligible =
            || (0..count).map(|it| (self.first + it) % count).filter(|it| is_eligible(*it));
        let preferred = eligible().find(|at| !self.datanodes.is_avoided(&self.nodes[*at]));
        preferred.or_else(|| eligible().next())
    }

    /// The replica to ask now, if any.
    fn next(&self, attempts: &[Attempt], newest: usize) -> Option<usize> {
        if let Some(untried) = self.choose(|at| attempts[at] == Attempt::Untried) {
            let is_late = |time| {
                time >= PROBE_AFTER && self.datanodes.should_hedge(&self.nodes[newest], time)
            };
            return waited(attempts[newest]).is_none_or(is_late).then_some(untried);
        }
        let mut is_stuck = false;
        for (node, _) in self.awaited(attempts).filter(|(_, time)| *time >= PROBE_AFTER) {
            self.datanodes.probe(node);
            is_stuck |= self.datanodes.is_avoided(node);
        }
        let now = Instant::now();
        let is_due = |it: &_| matches!(it, Attempt::Failed { retry_at: Some(at) } if *at <= now);
        attempts.iter().position(is_due).filter(|_| is_stuck)
    }

    /// The datanodes whose first attempt is running, and for how long.
    fn awaited(&self, attempts: &[Attempt]) -> impl Iterator<Item = (&Node, Duration)> {
        self.nodes.iter().zip(attempts).filter_map(|(node, attempt)| match attempt {
            Attempt::Running { since, is_retry: false } => Some((node, since.elapsed())),
            _ => None,
        })
    }

    /// Whether to give up: every replica was tried, and none is worth waiting for. After a rejection the block's location may be outdated,
    /// so fetching a new location is more promising than waiting for a lost datanode.
    fn is_hopeless(&self, attempts: &[Attempt], last: Option<&BlockError>) -> bool {
        let is_rejected = matches!(last, Some(BlockError::Refused { .. }));
        let is_lost = |(node, time)| is_rejected && self.datanodes.is_lost(node, time);
        !attempts.contains(&Attempt::Untried) && self.awaited(attempts).all(is_lost)
    }

    /// Records a replica's failure. A rejected block token also fails only that replica, since each
    /// datanode verifies tokens with its own clock and keys.
    fn failed(&self, error: BlockError, last: &mut Option<BlockError>) -> Attempt {
        let block = self.block;
        if matches!(error, BlockError::Corrupt { .. }) {
            tracing::warn!(%block, %error, "corrupt replica; reading from the others");
        } else {
            tracing::debug!(%block, %error, "failed to read a replica; trying the next one");
        }
        let may_pass = match &error {
            BlockError::Refused { code, .. } => {
                matches!(code, Code::UnknownBcsid | Code::BcsidMismatch | Code::ContainerNotFound)
            }
            other => matches!(other, BlockError::Unreachable { .. }),
        };
        *last = last.take().filter(BlockError::is_token_refused).or(Some(error));
        Attempt::Failed { retry_at: may_pass.then(|| Instant::now() + RETRY_PAUSE) }
    }

    fn exhausted(&self, last: Option<BlockError>) -> BlockError {
        match last {
            Some(last) if last.is_token_refused() => last,
            Some(last) => BlockError::NoReplica { block: self.block, last: Box::new(last) },
            None => BlockError::Location { block: self.block, message: NO_REPLICA },
        }
    }
}

fn waited(attempt: Attempt) -> Option<Duration> {
    match attempt {
        Attempt::Running { since, .. } => Some(since.elapsed()),
        _ => None,
    }
}
