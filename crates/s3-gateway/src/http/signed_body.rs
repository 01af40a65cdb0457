//! Bodies that are what their request was signed for: by a signature of each chunk, or by the sum of `body_sum`.

use std::io;
use std::sync::{Arc, OnceLock};

use s3_signature::{Scope, SigningKey};
use s3s::S3ErrorCode;
use sha2::Digest;

use crate::authn::signature::{text_of_chunk, text_of_trailers};
use crate::http::sha256::Sha256;

/// Why a body was refused while it was read: whoever reads it learns of an error, but not of which.
#[derive(Clone, Default, Debug)]
pub struct BodyRejection(Arc<OnceLock<S3ErrorCode>>);

impl BodyRejection {
    /// Notes it, and ends the body.
    pub fn with(&self, code: S3ErrorCode) -> io::Error {
        let text = format!("signature verification of the request body failed: {}", code.as_str());
        let _ = self.0.set(code);
        io::Error::new(io::ErrorKind::InvalidData, text)
    }

    /// Why, if it was.
    pub fn code(&self) -> Option<S3ErrorCode> {
        self.0.get().cloned()
    }
}

/// Follows the signatures of chunks, each of which covers the one before.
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
    /// Begins with the signature of the request.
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

    /// A chunk begins, whose line has this behind its size.
    pub fn begin(&mut self, extension: &str) {
        let signature = extension.trim().strip_prefix("chunk-signature=");
        self.expected = signature.unwrap_or_default().to_owned();
        self.chunk = Sha256::default();
    }

    /// Some of its data.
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

    /// It has ended.
    ///
    /// # Errors
    /// It was signed otherwise.
    pub fn end(&mut self) -> io::Result<()> {
        let sum = std::mem::take(&mut self.chunk).finish();
        let text = text_of_chunk(&self.time, &self.scope, &self.before, sum.as_ref());
        let expected = std::mem::take(&mut self.expected);
        self.check(&text, expected)
    }

    /// The lines behind the last chunk, with their own signature as the last of them.
    ///
    /// # Errors
    /// They were signed otherwise.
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
