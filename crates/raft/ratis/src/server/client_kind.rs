//! Selects exceptions that a Java client understands even if its Ratis classes are relocated.
//!
//! The `ofs://` jars contain Ratis under another package name (shading), and a server cannot tell.
//! What such a client makes of a class name in Ratis's package depends on where the name is:
//!
//! | class name in | shaded client |
//! |---|---|
//! | the trailers | sees an `IOException`, and retries until its timeout of 5 minutes |
//! | a `ThrowableProto` | fails an assertion, and then all requests to the pipeline |
//! | a reply field of the exception's own, such as `AlreadyClosedException` | sees that exception |

use tonic::codegen::http::{HeaderMap, header};

use crate::exception::Exception;

/// The implementation of the client on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientKind {
    /// Apache Ratis, shaded or not.
    Java,
    /// Ozonide's client, which retries an `AlreadyClosedException` at the other members.
    Other,
}

impl ClientKind {
    pub fn of(headers: &HeaderMap) -> Self {
        let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
        match agent.is_some_and(|agent| agent.contains("grpc-java")) {
            true => Self::Java,
            false => Self::Other,
        }
    }

    /// Replaces the exceptions after which an unshaded client leaves the pipeline with one after
    /// which a shaded client does too. Both then drop their connection, and write all that is not
    /// acknowledged to a new block.
    ///
    /// `ResourceUnavailable` stays: either client retries it after a pause of some seconds.
    pub fn adapt(self, exception: Exception) -> Exception {
        match (self, exception) {
            (Self::Java, Exception::GroupMismatch(message) | Exception::SteppingDown(message)) => {
                Exception::AlreadyClosed(message)
            }
            (_, exception) => exception,
        }
    }

    /// Whether requests that precede the first one of an ordered stream's window are redirected.
    ///
    /// If a Java client reconnects because of a watch, it does not restart its window. Its next write
    /// would wait for a first request that never comes, until the request timeout of 60 s. Serving it
    /// could overtake a lost write. A redirect makes the client restart the window without a pause.
    pub fn needs_window_restart(self) -> bool {
        self == Self::Java
    }
}
