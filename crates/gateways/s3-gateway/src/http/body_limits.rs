//! Limits on request bodies: an idle timeout, and a bound on the bytes that are buffered in memory.
//!
//! Before a handler starts, the gateway buffers XML and JSON documents and form fields, which any
//! client can send. Object data is streamed by the handler, which holds its own reservation in the
//! [`MemoryBudget`].

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use ozone_gateway::{MemoryBudget, Share};
use ozone_http::axum::{self, body::Body};
use s3s::{S3Error, S3ErrorCode, S3Result};
use tokio::time::{Sleep, sleep};

use crate::http::errors;

/// The maximum size of a buffered request body in bytes. It fits 10,000 parts with all their
/// checksums, or 1,000 keys of maximum length.
pub const DOCUMENT_BYTES_MAX: u64 = 6 << 20;
/// So much of a body needs no share, so that long, slow bodies cannot lock out usual ones. The connection limit bounds it.
const FREE_BYTES: u64 = 128 << 10;
/// The memory of a buffered frame besides its data.
const FRAME_BYTES: u64 = 64;
/// The timeout for receiving the next bytes of a request body.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The state of the limits of one request body, shared between the body and the request's context.
#[derive(Clone, Default)]
pub struct BodyLimits(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    streams: bool,
    gathered: u64,
    frames: u64,
    share: Option<Share>,
    rejection: Option<S3Error>,
}

impl BodyLimits {
    /// Wraps a body so that the limits are enforced as it is read. For a form (`is_form`), the
    /// declared length is not checked, because it includes the file.
    pub fn watch(body: Body, budget: &MemoryBudget, is_form: bool) -> (Option<Self>, Body) {
        if body.is_end_stream() {
            return (None, body);
        }
        let body_limits = Self::default();
        let watched = Watched {
            body,
            body_limits: body_limits.clone(),
            budget: budget.clone(),
            is_form,
            silence: None,
        };
        (Some(body_limits), Body::new(watched))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the start of the handler. Bytes read from now on are streamed, and do not count
    /// against the buffer limit.
    pub fn stream(&self) {
        self.state().streams = true;
    }

    /// Takes the error with which the body was aborted, if it exceeded a limit.
    pub fn rejection(&self) -> Option<S3Error> {
        self.state().rejection.take()
    }
}

struct Watched {
    body: Body,
    body_limits: BodyLimits,
    budget: MemoryBudget,
    is_form: bool,
    silence: Option<Pin<Box<Sleep>>>,
}

type Next = Option<Result<Frame<Bytes>, axum::Error>>;

impl Watched {
    /// Accounts for `bytes` more buffered bytes. Fails if the size limit or the memory budget is
    /// exceeded.
    fn count(&self, bytes: u64) -> S3Result<()> {
        let mut state = self.body_limits.state();
        if state.streams {
            return Ok(());
        }
        state.gathered += bytes;
        let announced = if self.is_form { 0 } else { self.body.size_hint().lower() };
        if state.gathered.saturating_add(announced) > DOCUMENT_BYTES_MAX {
            let text = format!(
                "an XML or JSON request body must not exceed {} MB",
                DOCUMENT_BYTES_MAX >> 20
            );
            return Err(S3Error::with_message(S3ErrorCode::MaxMessageLengthExceeded, text));
        }
        state.frames += u64::from(bytes > 0);
        let charged = (state.gathered + state.frames * FRAME_BYTES).saturating_sub(FREE_BYTES);
        if charged > 0
            && !state.share.get_or_insert_with(|| self.budget.share()).try_grow(charged, 100)
        {
            return Err(errors::of(self.budget.throttle().into()));
        }
        Ok(())
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<S3Result<Next>> {
        self.count(0)?;
        let Poll::Ready(next) = Pin::new(&mut self.body).poll_frame(context) else {
            ready!(
                self.silence
                    .get_or_insert_with(|| Box::pin(sleep(SILENCE_MAX)))
                    .as_mut()
                    .poll(context)
            );
            let text = format!(
                "reading the request body timed out after {} s without data",
                SILENCE_MAX.as_secs()
            );
            return Poll::Ready(Err(S3Error::with_message(S3ErrorCode::RequestTimeout, text)));
        };
        self.silence = None;
        if let Some(Ok(frame)) = &next {
            self.count(frame.data_ref().map_or(0, Bytes::len) as u64)?;
        }
        Poll::Ready(Ok(next))
    }
}

impl http_body::Body for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Next> {
        Poll::Ready(ready!(self.poll_next(context)).unwrap_or_else(|rejection| {
            let error = axum::Error::new(rejection.message().unwrap_or_default().to_owned());
            self.body_limits.state().rejection = Some(rejection);
            Some(Err(error))
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};
    use http_body_util::BodyExt;

    use super::*;

    /// So many megabytes, each after a pause.
    async fn rejection(
        megabytes: usize,
        pause: u64,
        budget: u64,
        streams: bool,
    ) -> Option<S3ErrorCode> {
        let pieces = stream::iter(0..megabytes).then(move |_| async move {
            sleep(Duration::from_secs(pause)).await;
            std::io::Result::Ok(vec![0; 1 << 20])
        });
        let (body_limits, body) = BodyLimits::watch(
            Body::from_stream(pieces),
            &MemoryBudget::new(budget << 20, "", Duration::ZERO),
            false,
        );
        body_limits.iter().filter(|_| streams).for_each(BodyLimits::stream);
        body.collect().await.err().map(|_| body_limits.unwrap().rejection().unwrap().code().clone())
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_may_be_long_and_slow_but_not_stand_still() {
        assert_eq!(rejection(9, 59, 2, true).await, None);
        assert_eq!(rejection(9, 61, 2, true).await, Some(S3ErrorCode::RequestTimeout));
    }

    #[tokio::test]
    async fn a_short_document_that_arrives_byte_by_byte_needs_no_free_memory() {
        let body = Body::from_stream(stream::iter(0..1_000).map(|_| std::io::Result::Ok(vec![0])));
        let (_, body) = BodyLimits::watch(body, &MemoryBudget::new(0, "", Duration::ZERO), false);
        assert!(body.collect().await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_document_is_bounded_alone_and_with_all_others() {
        assert_eq!(rejection(6, 0, 99, false).await, None);
        assert_eq!(rejection(7, 0, 99, false).await, Some(S3ErrorCode::MaxMessageLengthExceeded));
        assert_eq!(rejection(3, 0, 2, false).await, Some(S3ErrorCode::SlowDown));
    }
}
