//! Verifies the chunk signatures of request bodies, and records why a body failed this check or
//! that of `body_sum`.

use std::io;
use std::sync::{Arc, OnceLock};

use s3_signature::{Scope, SigningKey};
use s3s::S3ErrorCode;
use sha2::Digest;

use crate::authn::signature::{text_of_chunk, text_of_trailers};
use crate::http::sha256::Sha256;

/// Records the S3 error code with which a body was rejected while it was read. The reader of the
/// body sees only an I/O error.
#[derive(Clone, Default, Debug)]
pub struct BodyRejection(Arc<OnceLock<S3ErrorCode>>);

impl BodyRejection {
    /// Records `code`, and returns the I/O error that ends the body.
    pub fn with(&self, code: S3ErrorCode) -> io::Error {
        let text = format!("signature verification of the request body failed: {}", code.as_str());
        let _ = self.0.set(code);
        io::Error::new(io::ErrorKind::InvalidData, text)
    }

    /// The error code with which the body was rejected, if any.
    pub fn code(&self) -> Option<S3ErrorCode> {
        self.0.get().cloned()
    }
}

/// Verifies the chain of SigV4 chunk signatures, in which each signature covers the previous one.
pub struct ChunkGuard {
    key: SigningKey,
    time: String,
    scope: Scope,
    before: String,
    chunk: Sha256,
    expected: String,
    body_rejection: BodyRejection,
}

impl ChunkGuard {
    /// Starts the signature chain with `first`, the signature of the request.
    pub fn new(
        key: SigningKey,
        time: String,
        scope: Scope,
        first: String,
        body_rejection: BodyRejection,
    ) -> Self {
        Self {
            key,
            time,
            scope,
            before: first,
            chunk: Sha256::default(),
            expected: String::new(),
            body_rejection,
        }
    }

    /// Starts a chunk. `extension` is the part of its header after the size, which holds the
    /// chunk's signature.
    pub fn begin(&mut self, extension: &str) {
        let signature = extension.trim().strip_prefix("chunk-signature=");
        self.expected = signature.unwrap_or_default().to_owned();
        self.chunk = Sha256::default();
    }

    /// Hashes the next bytes of the current chunk.
    pub fn update(&mut self, data: &[u8]) {
        self.chunk.update(data);
    }

    fn check(&mut self, text: &str, given: String) -> io::Result<()> {
        if hex::encode(self.key.sign(text)) != given {
            return Err(self.body_rejection.with(S3ErrorCode::SignatureDoesNotMatch));
        }
        self.before = given;
        Ok(())
    }

    /// Verifies the signature of the chunk that has just ended.
    ///
    /// # Errors
    /// The signature does not match.
    pub fn end(&mut self) -> io::Result<()> {
        let sum = std::mem::take(&mut self.chunk).finish();
        let text = text_of_chunk(&self.time, &self.scope, &self.before, sum.as_ref());
        let expected = std::mem::take(&mut self.expected);
        self.check(&text, expected)
    }

    /// Verifies the trailers after the last chunk against the `x-amz-trailer-signature` among them.
    ///
    /// # Errors
    /// The signature is missing or does not match.
    pub fn trailers(&mut self, lines: &[(String, String)]) -> io::Result<()> {
        let (own, others): (Vec<_>, Vec<_>) =
            lines.iter().partition(|(name, _)| name == "x-amz-trailer-signature");
        if others.is_empty() {
            return Ok(());
        }
        let signed: String =
            others.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let sum = sha2::Sha256::digest(signed);
        let text = text_of_trailers(&self.time, &self.scope, &self.before, &sum);
        let given = own.first().map(|(_, signature)| signature.clone()).unwrap_or_default();
        self.check(&text, given)
    }
}
