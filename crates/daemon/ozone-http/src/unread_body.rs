//! Handles request bodies that are not read to their end because the request was rejected.
//!
//! The connection can serve another request only if the remainder is read. A small remainder is
//! read; otherwise the response has `Connection: close`, so that the client does not send its next
//! request into a closed connection. A client that waits for `100 Continue` sends no body, and
//! botocore misreads what follows on such a connection, so it is closed too.
//!
//! A socket that is closed with unread data is reset, and a client or proxy that is still sending
//! then loses the response. So a large remainder is read and discarded for a while after the
//! response.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::header::{CONNECTION, EXPECT};
use http::{HeaderMap, HeaderValue};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::{BodyExt, Limited};

/// The most bytes of an unread body that are drained to keep the connection reusable.
const DRAIN_BYTES_MAX: usize = 256 << 10;
/// How long draining an unread body may delay the response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The most bytes of an unread body that are discarded after the response. `LINGER_TIMEOUT` limits
/// the time for that.
const LINGER_BYTES_MAX: usize = 1 << 30;
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);

/// Tracks how far the body of a request has been read.
pub struct UnreadBody {
    expects_continue: bool,
    /// The body and its read progress; `None` for a request without a body.
    shared: Option<Shared>,
}

#[derive(Clone)]
struct Shared(Arc<Mutex<State>>);

struct State {
    body: Body,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Untouched,
    Begun,
    Ended,
    Failed,
}

impl UnreadBody {
    /// Returns the tracker, and the body that the handler must read instead.
    pub fn watch(headers: &HeaderMap, body: Body) -> (Self, Body) {
        let expects_continue = headers.contains_key(EXPECT);
        if body.is_end_stream() {
            return (Self { expects_continue, shared: None }, body);
        }
        let shared = Shared(Arc::new(Mutex::new(State { body, progress: Progress::Untouched })));
        (Self { expects_continue, shared: Some(shared.clone()) }, Body::new(shared))
    }

    /// Reads the rest of the body, or announces in the response that the connection ends.
    pub async fn finish(self, response: &mut HeaderMap) {
        let progress =
            self.shared.as_ref().map_or(Progress::Untouched, |body| body.state().progress);
        let is_reusable = match (progress, self.shared) {
            (Progress::Untouched, _) if self.expects_continue => false,
            (Progress::Failed, _) => false,
            (Progress::Ended, _) | (_, None) => true,
            (_, Some(rest)) => {
                let is_short = rest.size_hint().lower() <= DRAIN_BYTES_MAX as u64;
                let has_ended =
                    is_short && Box::pin(drain(rest.clone(), DRAIN_BYTES_MAX, DRAIN_TIMEOUT)).await;
                if !has_ended {
                    tokio::spawn(drain(rest, LINGER_BYTES_MAX, LINGER_TIMEOUT));
                }
                has_ended
            }
        };
        if !is_reusable {
            response.insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// Reads and discards a body. Returns whether it ended within `bytes_max` and `timeout`.
async fn drain(body: Shared, bytes_max: usize, timeout: Duration) -> bool {
    let mut body = Limited::new(body, bytes_max);
    let read = async {
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(timeout, read).await.unwrap_or(false)
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl http_body::Body for Shared {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut state = self.state();
        if state.progress == Progress::Untouched {
            state.progress = Progress::Begun;
        }
        let frame = ready!(Pin::new(&mut state.body).poll_frame(context));
        match &frame {
            Some(Err(_)) => state.progress = Progress::Failed,
            None if state.progress == Progress::Begun => state.progress = Progress::Ended,
            _ => {}
        }
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.state().body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    async fn closes(expects_continue: bool, body: Body, is_read: bool) -> bool {
        let mut headers = HeaderMap::new();
        if expects_continue {
            headers.insert(EXPECT, HeaderValue::from_static("100-continue"));
        }
        let (unread, body) = UnreadBody::watch(&headers, body);
        if is_read {
            body.collect().await.unwrap();
        }
        let mut response = HeaderMap::new();
        unread.finish(&mut response).await;
        response.contains_key(CONNECTION)
    }

    #[tokio::test]
    async fn a_connection_is_closed_if_its_client_still_waits_for_continue() {
        assert!(closes(true, "data".into(), false).await);
        assert!(closes(true, "".into(), true).await);
        assert!(!closes(true, "data".into(), true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_small_and_prompt_body_is_read_to_keep_the_connection() {
        assert!(!closes(false, "data".into(), false).await);
        assert!(closes(false, vec![0; DRAIN_BYTES_MAX + 1].into(), false).await);
        let endless = stream::repeat_with(|| std::io::Result::Ok(vec![0; 4096]));
        assert!(closes(false, Body::from_stream(endless), false).await);
        let silent = stream::pending::<std::io::Result<Bytes>>();
        assert!(closes(false, Body::from_stream(silent), false).await);
    }
}
