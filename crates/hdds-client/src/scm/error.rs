//! Errors of SCM requests, and the retry policy for each.

use hadoop_rpc::client::CallError;
use hdds_proto::block::Status;
use thiserror::Error;

/// Why a request to SCM failed.
#[derive(Clone, Debug, Error)]
pub enum ScmError {
    /// SCM rejected the request with a status of the block protocol (`SCMException`).
    #[error("{}: {message}", status.as_str_name())]
    Refused {
        /// The status code in SCM's response.
        status: Status,
        /// The error message in SCM's response.
        message: String,
    },
    /// SCM, or the connection to it, failed: Java class and message.
    #[error("{class}: {message}")]
    Remote {
        /// The Java class of the exception.
        class: String,
        /// The first line of the exception's message.
        message: String,
    },
    /// No SCM responded, or none is the leader, and the retries are exhausted.
    #[error("SCM request failed after {tries} attempts; last error: {last}")]
    Unavailable {
        /// The number of attempts made.
        tries: u32,
        /// The error of the last attempt.
        last: String,
    },
    /// The response could not be decoded, or lacks a required field.
    #[error("malformed SCM response: {0}")]
    Malformed(String),
}

impl ScmError {
    /// Returns the status code if SCM rejected the request with one.
    pub fn status(&self) -> Option<Status> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Whether the request failed because SCM is in safe mode, in which it allocates no blocks.
    pub fn is_safe_mode(&self) -> bool {
        match self {
            Self::Refused { status, .. } => {
                *status == Status::SafeModeException && !self.is_no_pipeline()
            }
            // The location protocol has no codes; the message is SafeModePrecheck's.
            Self::Remote { message, .. } => message.contains("SafeModePrecheck failed"),
            _ => false,
        }
    }

    /// No pipeline takes blocks at the moment, for lack of healthy datanodes or of space: a later retry can succeed.
    pub fn is_no_pipeline(&self) -> bool {
        let Self::Refused { status, message } = self else { return false };
        // Java's SCM sends this message with INTERNAL_ERROR, Ozonide's with SAFE_MODE_EXCEPTION.
        message.contains("Unable to allocate a container to the block")
            || matches!(
                status,
                Status::FailedToFindHealthyNodes
                    | Status::FailedToFindNodesWithSpace
                    | Status::FailedToFindSuitableNode
                    | Status::FailedToFindActivePipeline
            )
    }

    /// Returns the Java exception class under which to forward this error to a client.
    pub fn class(&self) -> &str {
        match self {
            Self::Refused { .. } => "org.apache.hadoop.hdds.scm.exceptions.SCMException",
            Self::Remote { class, .. } => class,
            Self::Unavailable { .. } | Self::Malformed(_) => "java.io.IOException",
        }
    }
}

/// The retry action after a failed SCM call, as in the Java client (`SCMHAUtils.getRetryAction`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Advice {
    /// Return the error to the caller without a retry.
    Fail,
    /// Try the same SCM again after the retry interval.
    RetryHere,
    /// Go to another SCM: the suggested `host:port` if it is known, else the next.
    FailOver {
        /// The leader's `host:port`, as suggested by the SCM that rejected the call.
        suggested: Option<String>,
    },
}

/// The simple names of the Java exception classes that are never retried.
const FINAL: [&str; 12] = [
    "AccessControlException",
    "SaslException",
    "AuthorizationException",
    "SCMException",
    "NonRetriableException",
    "PipelineNotFoundException",
    "ContainerNotFoundException",
    "RpcNoSuchMethodException",
    "RpcNoSuchProtocolException",
    "RPC$VersionMismatch",
    "InvalidProtocolBufferException",
    "SecretManager$InvalidToken",
];

impl Advice {
    /// Chooses the retry action for a failed call from its exception class.
    pub fn after(error: &CallError) -> Self {
        let CallError::Remote { class, message, .. } = error else {
            return Self::FailOver { suggested: None };
        };
        let simple = class.rsplit('.').next().unwrap_or(class);
        if FINAL.contains(&simple) || error.is_answer_too_long() {
            return Self::Fail;
        }
        match simple {
            "RetriableWithNoFailoverException" => Self::RetryHere,
            "ServerNotLeaderException" => Self::FailOver { suggested: suggested_leader(message) },
            _ => Self::FailOver { suggested: None },
        }
    }
}

/// `host:port` out of `ServerNotLeaderException`'s message, if a leader is named. The first form is
/// SCM's, the second that of older servers.
fn suggested_leader(message: &str) -> Option<String> {
    let first = message.lines().next().unwrap_or_default();
    let (_, rest) = first.split_once("Suggested leader is")?;
    let rest = rest.trim_start().trim_start_matches("Server:").trim_end();
    let address = rest.strip_suffix('.').unwrap_or(rest);
    let (host, port) = address.rsplit_once(':')?;
    let valid = !host.is_empty() && port.parse::<u16>().is_ok();
    valid.then(|| address.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote(class: &str, message: &str) -> CallError {
        CallError::Remote { class: class.into(), message: message.into(), fatal: false }
    }

    #[test]
    fn a_suggested_leader_is_read_out_of_the_message() {
        let class = "org.apache.hadoop.hdds.ratis.ServerNotLeaderException";
        let named =
            "FOLLOWER Server:5f1d(scm2) is not the leader. Suggested leader is Server:scm1:9860.";
        let advice = Advice::after(&remote(class, named));
        assert_eq!(advice, Advice::FailOver { suggested: Some("scm1:9860".into()) });
        let unnamed = "Server:5f1d(scm2) is not the leader. Could not determine the leader node.";
        assert_eq!(Advice::after(&remote(class, unnamed)), Advice::FailOver { suggested: None });
        let traced = format!("{named}\n\tat org.apache.hadoop.X.y(X.java:1)");
        assert_eq!(Advice::after(&remote(class, &traced)), advice);
    }

    #[test]
    fn rejections_are_final_and_everything_unknown_goes_to_the_next_scm() {
        let advice = |class| Advice::after(&remote(class, "no"));
        assert_eq!(advice("org.apache.hadoop.hdds.scm.exceptions.SCMException"), Advice::Fail);
        assert_eq!(advice("org.apache.hadoop.security.AccessControlException"), Advice::Fail);
        assert_eq!(advice("javax.security.sasl.SaslException"), Advice::Fail);
        assert_eq!(advice("org.apache.hadoop.ipc_.RPC$VersionMismatch"), Advice::Fail);
        assert_eq!(
            advice("org.apache.hadoop.hdds.scm.ha.RetriableWithNoFailoverException"),
            Advice::RetryHere
        );
        assert_eq!(advice("java.io.IOException"), Advice::FailOver { suggested: None });
    }
}
