//! Finds the leader of the OMs or SCMs while the member that was called does not respond.
//!
//! The waiting call is also sent to the other members. Followers reject it, so a leader that is only busy is not disturbed, and a
//! successor serves it as soon as it is elected. One call at a time searches, and the others follow to where it succeeds.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hadoop_rpc::client::{CallError, CallId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// How long a call usually waits for one member alone.
pub const DELAY: Duration = Duration::from_millis(150);
/// Waits are counted in ticks, so that a pause of this process counts as one.
const TICK: Duration = Duration::from_millis(50);
/// The minimum interval between two rounds, shared by all calls to the service. A round sends one call to every member.
const SHARED_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which each call makes a round regardless of the others.
const OWN_INTERVAL: Duration = Duration::from_secs(2);
/// An election has ended after this time, so a call that still waits is probably a long one.
const ELECTION_MAX: Duration = Duration::from_secs(8);

type Response = Result<Bytes, CallError>;

/// Returns the ids for the attempts of one search. All but the first are retries, also at the first member, which the search calls again after
/// it has failed.
pub fn attempts(id: CallId) -> impl Fn() -> CallId {
    let was_sent = AtomicBool::new(false);
    move || if was_sent.swap(true, Ordering::Relaxed) { id.again() } else { id }
}

/// The state of the search, which all calls to one service share.
#[derive(Default)]
pub struct LeaderSearch {
    last_round: Mutex<Option<Instant>>,
    /// The member that last served a call in place of another, and when.
    found: Mutex<Option<(usize, Instant)>>,
}

impl LeaderSearch {
    /// Calls member `first` of `count`, and after `delay` the other members too. Returns the index of a member and its response: the first
    /// success or error that `is_final`, or else the error of `first`.
    pub async fn call<F: Future<Output = Response>>(
        &self,
        (first, count): (usize, usize),
        delay: Duration,
        call: impl Fn(usize) -> F,
        is_final: impl Fn(&CallError) -> bool,
    ) -> (usize, Response) {
        let mut response = pin!(call(first));
        if count == 1 {
            return (first, response.await);
        }
        for _ in 0..delay.as_millis() / TICK.as_millis() {
            if let Ok(response) = timeout(TICK, &mut response).await {
                return (first, response);
            }
        }
        Box::pin(self.search((first, count), response, &call, &is_final)).await
    }

    async fn search<F: Future<Output = Response>>(
        &self,
        (first, count): (usize, usize),
        response: Pin<&mut F>,
        call: &impl Fn(usize) -> F,
        is_final: &impl Fn(&CallError) -> bool,
    ) -> (usize, Response) {
        let tagged = |at: usize, call| FutureExt::map(call, move |response| (at, response));
        let mut running = FuturesUnordered::from_iter([tagged(first, Either::Left(response))]);
        let mut is_called: Vec<bool> = (0..count).map(|at| at == first).collect();
        let began = Instant::now();
        let (mut own_round, mut followed, mut failure) = (began, None, None);
        loop {
            let found = self.found.lock().filter(|(_, when)| when.elapsed() < OWN_INTERVAL);
            let found = found.map(|(at, _)| at).filter(|at| followed.replace(*at) != Some(*at));
            let is_round = own_round.elapsed() >= OWN_INTERVAL
                || began.elapsed() < ELECTION_MAX && self.take_round();
            own_round = if is_round { Instant::now() } else { own_round };
            for at in (0..count).filter(|at| is_round || found == Some(*at)) {
                if !std::mem::replace(&mut is_called[at], true) {
                    running.push(tagged(at, Either::Right(call(at))));
                }
            }
            match timeout(TICK, running.next()).await {
                Ok(Some((at, Err(error)))) if !is_final(&error) => {
                    is_called[at] = false;
                    if at == first {
                        failure.get_or_insert((error, Instant::now()));
                    }
                }
                Ok(Some((at, response))) => {
                    if at != first {
                        *self.found.lock() = Some((at, Instant::now()));
                    }
                    return (at, response);
                }
                Ok(None) | Err(_) => {}
            }
            // Although `first` has failed, wait for the other members: the leader may be executing the call, and a retry would repeat it.
            let is_over = |since: Instant| running.is_empty() || since.elapsed() >= ELECTION_MAX;
            if let Some((error, _)) = failure.take_if(|(_, since)| is_over(*since)) {
                return (first, Err(error));
            }
        }
    }

    fn take_round(&self) -> bool {
        let mut last = self.last_round.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= SHARED_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    fn not_leader() -> Response {
        Err(CallError::Remote { class: String::new(), message: String::new(), fatal: false })
    }

    #[tokio::test(start_paused = true)]
    async fn many_calls_reach_the_successor_of_a_silent_leader_with_few_rejections() {
        let (search, began, rejections) = (LeaderSearch::default(), Instant::now(), Cell::new(0));
        let election = Duration::from_millis(1700);
        let member = async |at| match at {
            0 => std::future::pending().await,
            2 if began.elapsed() >= election => Ok(Bytes::new()),
            _ => {
                rejections.set(rejections.get() + 1);
                not_leader()
            }
        };
        let served = join_all((0..1000).map(|_| search.call((0, 3), DELAY, member, |_| false)));
        assert!(served.await.iter().all(|(at, response)| *at == 2 && response.is_ok()));
        assert!(began.elapsed() <= election + Duration::from_millis(200));
        assert!(rejections.get() < 50, "{rejections:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_rejection_does_not_make_the_leader_execute_a_call_twice() {
        let executed = Cell::new(0);
        let member = async |at| {
            executed.set(executed.get() + at);
            sleep(Duration::from_secs(1)).await;
            if at == 1 { Ok(Bytes::new()) } else { not_leader() }
        };
        let (at, response) = LeaderSearch::default().call((0, 2), DELAY, member, |_| false).await;
        assert_eq!((at, response.is_ok(), executed.get()), (1, true, 1));
    }
}
