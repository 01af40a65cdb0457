//! Follower reads. A client reads from its first target, which it has drawn at random. Unless follower reads are configured,
//! it does so only while many reads are in flight: a follower asks the leader before it responds, so the leader is spared
//! work only once several reads share that request.
//!
//! A read that this member leaves waiting is also sent to the leader. After a failure or a lost race, reads go to the leader until
//! the member serves a probe in the background.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use hadoop_rpc::client::{CallError, CallId};
use om_proto::{InfoVolumeRequest, OmRequest, ReadConsistencyProto, Type};
use tokio::time::{sleep, timeout};

use super::failover::{self, Outcome};
use super::{CLIENT_VERSION, OmClient, SUBMIT, hint};
use crate::ClientError;

/// Waits are counted in ticks, so that a pause of this process counts as one.
const TICK: Duration = Duration::from_millis(50);
/// The ticks that a read waits for a member that serves nothing, and for one that serves other reads.
const SILENT_TICKS: u32 = 4;
const BUSY_TICKS: u32 = 40;
/// The pause before each probe, and its timeout.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The number of reads in flight from which follower reads pay off. With 4 in flight, they cost the leader 75% more; with 64, 40% less.
const SHARED_READS_MIN: usize = 24;

/// What the clients of all users know about the member that serves their reads.
#[derive(Default)]
pub(super) struct Follower {
    serves_all: bool,
    is_avoided: AtomicBool,
    served: AtomicU64,
    in_flight: AtomicUsize,
    /// Set from [`SHARED_READS_MIN`] reads in flight down to half as many.
    is_busy: AtomicBool,
}

/// A read in flight that any member may serve.
pub(super) struct Read<'a> {
    follower: &'a Follower,
    is_for_follower: bool,
}

impl Follower {
    pub fn new(serves_all: bool) -> Self {
        Self { serves_all, ..Self::default() }
    }

    pub fn begin_read(&self) -> Read<'_> {
        let least = SHARED_READS_MIN / if self.is_busy.load(Relaxed) { 2 } else { 1 };
        let is_busy = self.in_flight.fetch_add(1, Relaxed) + 1 >= least;
        self.is_busy.store(is_busy, Relaxed);
        let is_for_follower = (self.serves_all || is_busy) && !self.is_avoided.load(Relaxed);
        Read { follower: self, is_for_follower }
    }
}

impl Read<'_> {
    pub fn is_for_follower(&self) -> bool {
        self.is_for_follower
    }
}

impl Drop for Read<'_> {
    fn drop(&mut self) {
        self.follower.in_flight.fetch_sub(1, Relaxed);
    }
}

/// Ends the avoidance when the probing task ends, for whatever reason.
struct Avoidance(Arc<Follower>);

impl Drop for Avoidance {
    fn drop(&mut self) {
        self.0.is_avoided.store(false, Relaxed);
    }
}

impl OmClient {
    /// Sends a read that allows followers to serve it.
    pub(super) async fn read_anywhere(
        &self,
        id: CallId,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let (inner, served) = (&*self.inner, &self.inner.follower.served);
        let mut read = pin!(self.call_one(&inner.targets[0], SUBMIT, id, body.clone()));
        let (mut seen, mut silent_ticks) = (served.load(Relaxed), 0);
        for _ in 0..BUSY_TICKS {
            match timeout(TICK, &mut read).await {
                Ok(Ok(response)) => {
                    served.fetch_add(1, Relaxed);
                    return Ok(response);
                }
                Ok(Err(error)) => {
                    self.follower_failed(&error);
                    return Box::pin(self.read_at_leader(id, body)).await;
                }
                Err(_) => silent_ticks += 1,
            }
            if served.load(Relaxed) != seen {
                (seen, silent_ticks) = (served.load(Relaxed), 0);
            } else if silent_ticks >= SILENT_TICKS {
                break;
            }
        }
        self.search_from(1);
        match select(read, Box::pin(self.read_at_leader(id, body))).await {
            Either::Left((Ok(response), _)) => {
                served.fetch_add(1, Relaxed);
                Ok(response)
            }
            Either::Left((Err(error), at_leader)) => {
                self.follower_failed(&error);
                at_leader.await
            }
            Either::Right((response, _)) => {
                self.avoid_follower();
                response
            }
        }
    }

    /// Sends a read that only the leader may serve. Another follower must reject it, because that one would wait for a silent leader as well.
    async fn read_at_leader(&self, id: CallId, body: Bytes) -> Result<Bytes, ClientError> {
        let mut request = OmRequest::decoded(&body).map_err(|error| super::undecodable(&error))?;
        request.read_consistency_hint = hint(ReadConsistencyProto::Default);
        self.call(SUBMIT, id.again(), self.encode(&request)).await
    }

    fn follower_failed(&self, error: &CallError) {
        match failover::classify(error, &self.inner.targets) {
            Outcome::NotLeader { suggested } => {
                // The service has follower reads disabled, so stop using them, as the Java client does.
                self.inner.follower_reads.store(false, Relaxed);
                self.search_from(suggested.unwrap_or(1));
            }
            Outcome::Unreachable => {
                self.avoid_follower();
                self.search_from(1);
            }
            _ => self.search_from(1),
        }
    }

    /// Keeps the search for the leader from starting at the member that has just failed.
    fn search_from(&self, target: usize) {
        let _ = self.inner.leader.compare_exchange(0, target, Relaxed, Relaxed);
    }

    fn avoid_follower(&self) {
        if self.inner.follower.is_avoided.swap(true, Relaxed) {
            return;
        }
        let (avoidance, weak) =
            (Avoidance(self.inner.follower.clone()), Arc::downgrade(&self.inner));
        tokio::spawn(async move {
            let _avoidance = avoidance;
            loop {
                sleep(PROBE_INTERVAL).await;
                let Some(inner) = weak.upgrade() else { return };
                let (s3, log_observer, disk_request, origin, job) = Default::default();
                let client = Self {
                    inner,
                    s3,
                    log_observer,
                    disk_request,
                    looks_up_buckets: false,
                    origin,
                    client_address: None,
                    job,
                };
                if client.follower_serves().await {
                    return;
                }
            }
        });
    }

    /// Probes the avoided member with a real read, which a follower without contact to the leader cannot
    /// serve. The status of the response does not matter.
    async fn follower_serves(&self) -> bool {
        let inner = &*self.inner;
        let request = OmRequest {
            cmd_type: Type::InfoVolume.into(),
            info_volume_request: Some(Box::new(InfoVolumeRequest { volume_name: "s3v".into() })),
            client_id: inner.name.clone(),
            version: Some(CLIENT_VERSION),
            read_consistency_hint: hint(ReadConsistencyProto::LinearizableAllowFollower),
            ..OmRequest::default()
        };
        let (id, body) = (inner.rpc.next_call(), request.encoded().into());
        match timeout(PROBE_TIMEOUT, self.call_one(&inner.targets[0], SUBMIT, id, body)).await {
            Ok(Err(error)) => failover::classify(&error, &inner.targets) == Outcome::Denied,
            response => response.is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_go_to_a_follower_while_many_are_in_flight_or_if_it_is_configured() {
        let follower = Follower::new(false);
        let mut reads: Vec<_> = (1..SHARED_READS_MIN).map(|_| follower.begin_read()).collect();
        assert!(!reads.iter().any(Read::is_for_follower));
        assert!(follower.begin_read().is_for_follower());
        reads.truncate(SHARED_READS_MIN / 2);
        assert!(follower.begin_read().is_for_follower());
        reads.clear();
        assert!(!follower.begin_read().is_for_follower());
        assert!(Follower::new(true).begin_read().is_for_follower());
    }
}
