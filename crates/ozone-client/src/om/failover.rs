//! Which Ozone Manager is asked next, and after which wait: the rules of Ozone's failover proxies as
//! a pure step function.
//!
//! | failure | next |
//! |---|---|
//! | not the leader | the suggested one, else the next; a wait only after a full round |
//! | leader, but not ready | the same again after a wait |
//! | access denied, not authorized, token rejected | every one once |
//! | method, protocol or message unknown, answer too long | fail at once |
//! | anything else | the next |
//!
//! Waits begin short, since most searches end with the next election or start, and double up to the configured one.

use std::time::Duration;

use hadoop_rpc::client::CallError;

use super::OmTarget;
use crate::settings::FailoverSettings;

/// The first retry wait, which doubles up to the configured wait.
const WAIT_MIN: Duration = Duration::from_millis(10);

/// What a failed call means for the search of the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The contacted OM is not the leader.
    NotLeader {
        /// The index of the suggested leader, if the OM named one that is among the targets.
        suggested: Option<usize>,
    },
    /// The contacted OM is the leader, but is not ready to serve requests yet.
    NotReady,
    /// The OM rejected the caller's credentials or denied access.
    Denied,
    /// No retry can succeed: the method, protocol or message is unknown, or the response is too
    /// long.
    Unsupported,
    /// The connection failed, the call timed out, or the error is not recognized.
    Unreachable,
}

/// The action to take after a failed call to an Ozone Manager.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    /// Retry on [`Failover::target`] after a wait.
    Retry {
        /// How long to wait before the retry.
        wait: Duration,
    },
    /// Return the error to the caller without a retry.
    Fail,
    /// Fail because the maximum number of attempts is reached.
    GiveUp,
}

/// The failover state of one call: the OM to try next, and the attempts so far.
#[derive(Debug)]
pub struct Failover<'a> {
    count: usize,
    target: usize,
    settings: &'a FailoverSettings,
    attempts: u32,
    moves: usize,
    waits: u32,
    denied: usize,
}

impl<'a> Failover<'a> {
    /// A search among `count` targets that begins at `target`.
    pub fn new(count: usize, target: usize, settings: &'a FailoverSettings) -> Self {
        Self { count, target, settings, attempts: 0, moves: 0, waits: 0, denied: 0 }
    }

    /// Returns the index of the OM to try next.
    pub fn target(&self) -> usize {
        self.target
    }

    /// Records a failure of the current target, and decides whether and where to retry.
    pub fn on(&mut self, outcome: Outcome) -> Next {
        self.attempts += 1;
        match outcome {
            Outcome::Unsupported => return Next::Fail,
            Outcome::Denied => {
                self.denied += 1;
                if self.denied >= self.count {
                    return Next::Fail;
                }
                // Whatever this OM was waiting for is over, such as SCM's answer about a token's key. The next one may need only a moment.
                self.waits = 0;
            }
            _ => {}
        }
        if self.attempts > self.settings.attempts_max {
            return Next::GiveUp;
        }
        match outcome {
            Outcome::NotReady => return Next::Retry { wait: self.next_wait() },
            Outcome::NotLeader { suggested: Some(leader) } if leader != self.target => {
                self.target = leader;
            }
            _ => self.target = (self.target + 1) % self.count,
        }
        self.moves += 1;
        let round_done = self.moves.is_multiple_of(self.count);
        // Former members may suggest each other, so later rounds begin at each member in turn.
        if round_done && self.moves > self.count {
            self.target = self.moves / self.count % self.count;
        }
        Next::Retry { wait: if round_done { self.next_wait() } else { Duration::ZERO } }
    }

    /// Includes the targets that were added since the search began.
    pub fn extend_to(&mut self, count: usize) {
        self.count = count;
    }

    /// Continues the search at `target`, which responded while the current target was silent.
    pub fn move_to(&mut self, target: usize) {
        self.target = target;
    }

    fn next_wait(&mut self) -> Duration {
        let wait = WAIT_MIN * 2_u32.saturating_pow(self.waits.min(16));
        self.waits += 1;
        wait.min(self.settings.wait)
    }
}

/// Classifies an RPC error for failover by its Java exception class.
pub fn classify(error: &CallError, targets: &[OmTarget]) -> Outcome {
    let CallError::Remote { class, message, .. } = error else { return Outcome::Unreachable };
    let name = class.rsplit(['.', '$']).next().unwrap_or(class);
    match name {
        "OMNotLeaderException" => Outcome::NotLeader { suggested: suggested(message, targets) },
        "OMLeaderNotReadyException" => Outcome::NotReady,
        // `AuthorizationException` extends `AccessControlException` (`org.apache.hadoop.security`).
        "AccessControlException" | "AuthorizationException" | "InvalidToken" | "SaslException" => {
            Outcome::Denied
        }
        _ if error.is_answer_too_long() => Outcome::Unsupported,
        "RpcNoSuchMethodException"
        | "RpcNoSuchProtocolException"
        | "VersionMismatch"
        | "InvalidProtocolBufferException" => Outcome::Unsupported,
        _ => Outcome::Unreachable,
    }
}

/// Finds the target named in a message such as `… Suggested leader is OM:om2[host:9862].`
fn suggested(message: &str, targets: &[OmTarget]) -> Option<usize> {
    let rest = message.split_once("Suggested leader is OM:")?.1;
    let node = rest.split_once('[')?.0;
    targets.iter().position(|target| target.node == node)
}

#[cfg(test)]
mod tests {
    use hdds_client::addresses::HostPort;

    use super::*;

    fn settings() -> FailoverSettings {
        FailoverSettings { attempts_max: 7, ..FailoverSettings::default() }
    }

    fn remote(class: &str, message: &str) -> CallError {
        CallError::Remote { class: class.to_owned(), message: message.to_owned(), fatal: false }
    }

    fn targets() -> Vec<OmTarget> {
        let rpc = HostPort { host: "localhost".to_owned(), port: 9862 };
        ["om1", "om2", "om3"].map(|node| OmTarget::new(node, rpc.clone())).to_vec()
    }

    #[test]
    fn followers_are_left_at_once_and_a_full_round_waits() {
        let settings = settings();
        let mut failover = Failover::new(3, 0, &settings);
        let not_leader = || Outcome::NotLeader { suggested: None };
        let at_once = Next::Retry { wait: Duration::ZERO };
        assert_eq!(failover.on(not_leader()), at_once);
        assert_eq!(failover.on(not_leader()), at_once);
        assert_eq!(failover.on(not_leader()), Next::Retry { wait: WAIT_MIN });
        assert_eq!(failover.target(), 0);
        let mut waits = Duration::ZERO;
        for _ in 0..60 {
            let Next::Retry { wait } = failover.on(not_leader()) else { break };
            assert!(wait <= settings.wait);
            waits = waits.max(wait);
        }
        assert!(waits > Duration::ZERO);
    }

    #[test]
    fn a_suggested_leader_is_asked_next() {
        let settings = settings();
        let mut failover = Failover::new(3, 0, &settings);
        let error = remote(
            "org.apache.hadoop.ozone.om.exceptions.OMNotLeaderException",
            "OM:om1 is not the leader. Suggested leader is OM:om3[localhost/127.0.0.1:9862].",
        );
        failover.on(classify(&error, &targets()));
        assert_eq!(failover.target(), 2);
    }

    #[test]
    fn members_that_suggest_each_other_do_not_hide_the_leader() {
        let settings = settings();
        let mut failover = Failover::new(3, 0, &settings);
        while failover.target() != 2 {
            let suggested = Some(1 - failover.target());
            assert!(matches!(failover.on(Outcome::NotLeader { suggested }), Next::Retry { .. }));
        }
    }

    #[test]
    fn a_leader_that_is_not_ready_is_asked_again_with_growing_waits() {
        let settings = settings();
        let mut failover = Failover::new(3, 1, &settings);
        assert_eq!(failover.on(Outcome::NotReady), Next::Retry { wait: WAIT_MIN });
        assert_eq!(failover.on(Outcome::NotReady), Next::Retry { wait: WAIT_MIN * 2 });
        assert_eq!(failover.target(), 1);
    }

    #[test]
    fn the_waits_begin_short_again_after_an_om_has_denied_the_call() {
        let settings = settings();
        let mut failover = Failover::new(3, 0, &settings);
        for outcome in [Outcome::NotReady, Outcome::NotReady, Outcome::Denied] {
            failover.on(outcome);
        }
        assert_eq!(failover.on(Outcome::NotReady), Next::Retry { wait: WAIT_MIN });
    }

    #[test]
    fn the_search_ends() {
        let settings = settings();
        let mut failover = Failover::new(1, 0, &settings);
        for _ in 0..settings.attempts_max {
            assert!(matches!(failover.on(Outcome::Unreachable), Next::Retry { .. }));
        }
        assert_eq!(failover.on(Outcome::Unreachable), Next::GiveUp);

        let mut denied = Failover::new(2, 0, &settings);
        assert!(matches!(denied.on(Outcome::Denied), Next::Retry { .. }));
        assert_eq!(denied.on(Outcome::Denied), Next::Fail);
    }

    #[test]
    fn what_no_other_try_can_change_ends_the_search_as_with_the_java_client() {
        let settings = settings();
        let after = |class: &str, message: &str, count| {
            let mut failover = Failover::new(count, 0, &settings);
            let outcome = classify(&remote(class, message), &targets());
            (1..).find(|_| failover.on(outcome.clone()) == Next::Fail)
        };
        let too_long = "RPC response exceeds maximum data length";
        for (class, message) in [
            ("org.apache.hadoop.ipc_.RPC$VersionMismatch", ""),
            ("org.apache.hadoop.ipc_.RpcNoSuchMethodException", ""),
            ("org.apache.hadoop.ipc.RpcNoSuchProtocolException", ""),
            ("com.google.protobuf.InvalidProtocolBufferException", ""),
            ("org.apache.hadoop.ipc.RpcException", too_long),
        ] {
            assert_eq!(after(class, message, 3), Some(1), "{class}");
        }
        // Each Ozone Manager may know other rights: one try at each.
        for class in [
            "org.apache.hadoop.security.AccessControlException",
            "javax.security.sasl.SaslException",
            "org.apache.hadoop.security.authorize.AuthorizationException",
            "org.apache.hadoop.security.token.SecretManager$InvalidToken",
        ] {
            assert_eq!((after(class, "", 1), after(class, "", 3)), (Some(1), Some(3)), "{class}");
        }
    }
}
