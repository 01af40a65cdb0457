//! `Expect: 100-continue`: clients that wait for leave to send their body.
//!
//! Who gets an answer instead of leave sends no body. What comes next on such a connection is read wrongly by some SDKs (botocore), so the
//! answer ends it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{CONNECTION, EXPECT};
use http::{HeaderMap, HeaderValue};
use http_body::{Body as _, Frame, SizeHint};
use ozone_http::axum::{self, body::Body};

/// Whether a client waits, and whether it was given leave.
pub struct Leave {
    waits: bool,
    given: Arc<AtomicBool>,
}

impl Leave {
    /// Watches the body of a request: leave is given when somebody begins to read it.
    pub fn watch(headers: &HeaderMap, body: Body) -> (Self, Body) {
        let waits = headers.contains_key(EXPECT);
        let given = Arc::new(AtomicBool::new(false));
        // There is no leave to send nothing.
        let leave = Self { waits, given: Arc::clone(&given) };
        if !waits || body.is_end_stream() {
            return (leave, body);
        }
        (leave, Body::new(Awaited { body, given }))
    }

    /// Ends the connection with the answer if the client still waits.
    pub fn end(self, headers: &mut HeaderMap) {
        if self.waits && !self.given.load(Ordering::Relaxed) {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// A body that is sent once it is asked for.
struct Awaited {
    body: Body,
    given: Arc<AtomicBool>,
}

impl http_body::Body for Awaited {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.given.store(true, Ordering::Relaxed);
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;

    use super::*;

    async fn ends(expects: bool, body: &'static str, reads: bool) -> bool {
        let mut headers = HeaderMap::new();
        if expects {
            headers.insert(EXPECT, HeaderValue::from_static("100-continue"));
        }
        let (leave, body) = Leave::watch(&headers, Body::from(body));
        if reads {
            assert!(body.into_data_stream().all(|piece| async move { piece.is_ok() }).await);
        }
        let mut answer = HeaderMap::new();
        leave.end(&mut answer);
        answer.contains_key(CONNECTION)
    }

    #[tokio::test]
    async fn a_connection_ends_whose_client_still_waits() {
        assert!(ends(true, "data", false).await);
        assert!(ends(true, "", true).await);
        assert!(!ends(true, "data", true).await);
        assert!(!ends(false, "data", false).await);
    }
}
