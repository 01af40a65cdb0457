//! Finds unreachable datanodes between their heartbeats.
//!
//! A firewall may keep SCM from a port that clients can use. So failed probes count only if earlier ones succeeded and no heartbeat
//! has arrived since, or if a heartbeat is overdue as well.

use std::io::ErrorKind;
use std::time::Duration;

use scm_core::Millis;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const INTERVAL_MS: Millis = 6_000;
const TIMEOUT: Duration = Duration::from_secs(3);
const FAILURES_MIN: u32 = 2;

/// Whether a process serves the port; `None` after a local error. The kernel accepts connections for a frozen process too, so the
/// probe closes its side and waits for any reaction. That needs no credentials.
pub async fn responds(host: &str, port: u16) -> Option<bool> {
    let exchange = async {
        let mut stream = TcpStream::connect((host, port)).await?;
        stream.shutdown().await?;
        stream.read(&mut [0; 256]).await
    };
    let Ok(result) = tokio::time::timeout(TIMEOUT, exchange).await else { return Some(false) };
    match result.map_err(|error| error.kind()) {
        Ok(_) => Some(true),
        Err(
            ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable,
        ) => Some(false),
        Err(_) => None,
    }
}

/// The probes of one datanode.
#[derive(Default)]
pub struct History {
    heartbeat: Millis,
    probed: Option<Millis>,
    has_responded: bool,
    failures: u32,
}

impl History {
    pub fn note_heartbeat(&mut self, at: Millis, overdue_ms: Millis) {
        if at > self.heartbeat && self.failures > 0 {
            // If the heartbeats were missing too, the failed probes are no sign of a firewall.
            let has_responded = self.has_responded && at - self.heartbeat > overdue_ms;
            *self = Self { has_responded, ..Self::default() };
        }
        self.heartbeat = at;
    }

    pub fn note_probe(&mut self, responds: Option<bool>, at: Millis) {
        self.probed = Some(at);
        match responds {
            Some(true) => (self.has_responded, self.failures) = (true, 0),
            Some(false) => self.failures = self.failures.saturating_add(1),
            None => {}
        }
    }

    pub fn is_due(&self, now: Millis) -> bool {
        (1..FAILURES_MIN).contains(&self.failures)
            || self.probed.is_none_or(|at| now >= at.max(self.heartbeat) + INTERVAL_MS)
    }

    pub fn is_unreachable(&self, now: Millis, overdue_ms: Millis) -> bool {
        self.failures >= FAILURES_MIN
            && (self.has_responded || now.saturating_sub(self.heartbeat) > overdue_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds in which a datanode counts as unreachable, if its port responds until `port_until` and
    /// its heartbeats arrive until `heartbeats_until`.
    fn unreachable(port_until: u64, heartbeats_until: u64) -> Vec<u64> {
        let mut history = History::default();
        let is_unreachable = |second: &u64| {
            let now = second * 1_000;
            history.note_heartbeat(heartbeats_until.min(*second) / 30 * 30_000, 45_000);
            if history.is_due(now) {
                history.note_probe(Some(*second < port_until), now);
            }
            history.is_unreachable(now, 45_000)
        };
        (0..200).filter(is_unreachable).collect()
    }

    #[test]
    fn a_datanode_that_stops_is_unreachable_before_its_next_heartbeat_is_due() {
        assert_eq!(unreachable(31, 31), Vec::from_iter(37..200));
    }

    #[test]
    fn a_datanode_that_returns_and_stops_before_its_next_probe_is_unreachable_again() {
        let mut history = History::default();
        history.note_probe(Some(true), 0);
        history.note_probe(Some(false), 6_000);
        history.note_heartbeat(70_000, 45_000);
        assert!(!history.is_unreachable(70_000, 45_000));
        history.note_probe(Some(false), 71_000);
        history.note_probe(Some(false), 72_000);
        assert!(history.is_unreachable(72_000, 45_000));
    }

    #[test]
    fn behind_a_firewall_only_heartbeats_count() {
        assert!(unreachable(0, 200).is_empty());
        assert_eq!(unreachable(0, 31).first(), Some(&76));
        assert_eq!(unreachable(31, 200).last(), Some(&59));
    }

    #[test]
    fn a_datanode_that_responds_is_reachable_without_heartbeats() {
        assert!(unreachable(200, 0).is_empty());
    }
}
