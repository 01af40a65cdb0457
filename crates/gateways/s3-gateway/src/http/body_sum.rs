//! Verifies the SHA-256 of a request body, hashing the bodies of concurrent requests together.
//!
//! A body whose hash does not match ends with an error. The writer of an object postpones that
//! check until its blocks are written: the later the digest is needed, the more bodies can be
//! hashed together.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use hash_lanes::{Hasher, Lanes, Sha256State};
use s3s::S3ErrorCode;

use crate::http::signed_body::BodyRejection;

/// The SHA-256 verification of one request body. Clones share its state.
#[derive(Clone)]
pub struct BodySum(Arc<Check>);

struct Check {
    expected: [u8; 32],
    body_rejection: BodyRejection,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    is_postponed: bool,
    is_verified: bool,
    /// The hasher of a body that has ended but whose verification is postponed.
    hasher: Option<Hasher<Sha256State>>,
}

/// A postponed SHA-256 verification, which must be performed before the object is committed.
#[must_use]
pub struct Postponed(BodySum);

impl BodySum {
    pub fn new(expected: [u8; 32], body_rejection: BodyRejection) -> Self {
        Self(Arc::new(Check { expected, body_rejection, progress: Mutex::default() }))
    }

    /// Wraps a body so that it is hashed as it is read, and verified at its end.
    pub fn watch<S, E>(
        &self,
        body: S,
        lanes: &Lanes<Sha256State>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<S, E>
    where
        S: Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
        E: std::error::Error + Send + Sync + 'static,
    {
        let state = (body, lanes.hasher(), self.clone());
        stream::try_unfold(state, |(mut body, mut hasher, sum)| async move {
            let Some(piece) = body.next().await.transpose().map_err(io::Error::other)? else {
                return sum.end(hasher).await.map(|()| None);
            };
            hasher.update(piece.clone()).await;
            Ok(Some((piece, (body, hasher, sum))))
        })
    }

    /// Moves the verification to the returned value. A large body then ends without an error even
    /// if its hash is wrong.
    pub fn postpone(self) -> Postponed {
        self.progress().is_postponed = true;
        Postponed(self)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn end(&self, hasher: Hasher<Sha256State>) -> io::Result<()> {
        if hasher.is_deferred() && self.progress().is_postponed {
            self.progress().hasher = Some(hasher);
            return Ok(());
        }
        self.compare(hasher).await
    }

    async fn compare(&self, hasher: Hasher<Sha256State>) -> io::Result<()> {
        if hasher.finish().await != self.0.expected {
            let code = S3ErrorCode::Custom("XAmzContentSHA256Mismatch".into());
            return Err(self.0.body_rejection.with(code));
        }
        self.progress().is_verified = true;
        Ok(())
    }
}

impl Postponed {
    /// Completes the postponed verification of the body's SHA-256.
    ///
    /// # Errors
    /// The hash does not match, or the body was not read to its end.
    pub async fn verify(self) -> io::Result<()> {
        let hasher = self.0.progress().hasher.take();
        match hasher {
            Some(hasher) => self.0.compare(hasher).await,
            None if self.0.progress().is_verified => Ok(()),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;
    use sha2::{Digest, Sha256};

    use super::*;

    fn body(data: Vec<u8>) -> impl Stream<Item = io::Result<Bytes>> + Send + Unpin {
        let pieces: Vec<_> = data.chunks(50_000).map(Bytes::copy_from_slice).map(Ok).collect();
        stream::iter(pieces)
    }

    #[tokio::test]
    async fn a_wrong_body_of_any_size_is_rejected_at_its_end_or_by_the_postponed_check() {
        let lanes = Lanes::default();
        for length in [1, 100_000, 1_000_000] {
            for (last, postpones) in [(0, false), (0, true), (1, false), (1, true)] {
                let (mut data, body_rejection) = (vec![0; length], BodyRejection::default());
                let sum = BodySum::new(Sha256::digest(&data).into(), body_rejection.clone());
                data[length - 1] = last;
                let read = sum.watch(body(data), &lanes).try_collect::<Vec<_>>();
                let postponed = postpones.then(|| sum.postpone());
                let mut is_accepted = read.await.is_ok();
                if let Some(postponed) = postponed {
                    is_accepted = postponed.verify().await.is_ok();
                }
                assert_eq!((is_accepted, body_rejection.code().is_none()), (last == 0, last == 0));
            }
        }
    }

    #[tokio::test]
    async fn a_body_that_was_not_read_to_its_end_is_not_verified() {
        let sum = BodySum::new(Sha256::digest([0]).into(), BodyRejection::default());
        let mut read = Box::pin(sum.watch(body(vec![0]), &Lanes::default()));
        read.next().await.unwrap().unwrap();
        assert!(sum.postpone().verify().await.is_err());
    }
}
