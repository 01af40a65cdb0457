//! Keeps a client from working with the SCM of another cluster, which uses the same container and block ids.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ServerCheck};
use parking_lot::Mutex;

use crate::addresses::HostPort;

/// The class of the error with which [`check`] fails a call. It is never on the wire.
const MISMATCH: &str = "ClusterIdMismatchException";
/// How long a recorded cluster id mismatch stays valid. After this time, the SCM may have been
/// replaced.
const MISMATCH_TTL: Duration = Duration::from_secs(60);

/// The class of the error with which an SCM responds while it waits to be initialized.
pub const NOT_INITIALIZED: &str = "org.apache.hadoop.hdds.scm.ha.NotInitializedException";

/// How one SCM responds to a request for its cluster id.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ScmStatus {
    /// The SCM is the leader of the cluster with this id.
    Leader(String),
    /// The SCM is a follower and knows the leader.
    Follower,
    /// The SCM is running, but knows no leader or rejects the caller.
    WithoutLeader,
    /// The SCM is waiting to be initialized: its metadata directory is empty.
    NotInitialized,
    /// The SCM does not respond.
    Unreachable,
}

impl ScmStatus {
    pub(super) fn after(error: &CallError) -> Self {
        let CallError::Remote { class, message, .. } = error else { return Self::Unreachable };
        match class.as_str() {
            NOT_INITIALIZED => Self::NotInitialized,
            "java.net.UnknownHostException" => Self::Unreachable,
            _ if message.contains("Suggested leader") => Self::Follower,
            _ => Self::WithoutLeader,
        }
    }
}

/// Builds the per-connection check that an SCM belongs to the `expected` cluster. `cluster_of`
/// extracts the cluster id from the response to `request`.
pub(super) fn check(
    (protocol, method): (&'static str, &'static str),
    request: Vec<u8>,
    cluster_of: fn(Bytes) -> Option<String>,
    expected: &str,
) -> ServerCheck {
    let expected = expected.to_owned();
    let verify = move |address: SocketAddr, response: Result<Bytes, CallError>| match cluster_of(
        response?,
    ) {
        Some(found) if found == expected => Ok(()),
        Some(found) => {
            let message = mismatch(&address.into(), &found, &expected);
            Err(CallError::Remote { class: MISMATCH.to_owned(), message, fatal: false })
        }
        None => {
            let message = "the response of SCM has no cluster id".to_owned();
            Err(CallError::Connection { address, message })
        }
    };
    ServerCheck { protocol, method, request: request.into(), verify: Box::new(verify) }
}

/// The message for an SCM of another cluster.
pub fn mismatch(scm: &HostPort, found: &str, expected: &str) -> String {
    format!(
        "cluster id mismatch: the SCM at {scm} belongs to the cluster {found}, not to {expected}; check the SCM addresses"
    )
}

/// The SCMs whose last call failed with a cluster id mismatch, by their index in the client's node
/// list.
#[derive(Default)]
pub(super) struct Mismatches(Mutex<BTreeMap<usize, (Instant, String)>>);

impl Mismatches {
    /// Records the outcome of a call. Returns its message if it is a mismatch.
    pub fn note<'a>(&self, at: usize, error: Option<&'a CallError>) -> Option<&'a str> {
        let mut known = self.0.lock();
        match error {
            Some(CallError::Remote { class, message, .. }) if class == MISMATCH => {
                if known.insert(at, (Instant::now(), message.clone())).is_none() {
                    tracing::error!("{message}");
                }
                Some(message)
            }
            _ => known.remove(&at).and(None),
        }
    }

    /// Returns the error messages of the unexpired mismatches, by SCM index.
    pub fn recent(&self) -> BTreeMap<usize, String> {
        let mut known = self.0.lock();
        known.retain(|_, (seen, _)| seen.elapsed() < MISMATCH_TTL);
        known.iter().map(|(at, (_, message))| (*at, message.clone())).collect()
    }
}
