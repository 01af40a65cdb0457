//! Reads and writes object data, applying server-side encryption and checksums.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use hash_lanes::{Hasher, Md5State};
use md5::{Digest, Md5};
use om_proto::object::ETAG;
use om_proto::object::{self, OF_UPLOAD};
use om_proto::s3::NULL_VERSION;
use ozone_client::OzoneClient;
use ozone_client::key::{Key, KeyPart, KeySummary, KeyWriter};
use ozone_gateway::{Download, Share, Upload};
use ozone_metrics::Counter;
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::summary;
use crate::http::body_sum::{BodySum, Postponed};
use crate::http::checksums::{Summed, Sums};
use crate::http::errors;
use crate::service::Service;
use crate::sse::counter_mode::{Cipher, EtagCheck};
use crate::sse::customer_keys::CustomerKey;
use crate::sse::secret::{self, Encryptor, Secret};
use crate::sse::segments::Decryptor;

/// The largest counter-mode encrypted object, in bytes, that is verified in full against its ETag
/// before any range of it is returned.
const VERIFIED_FIRST_BYTES_MAX: u64 = object::WHOLE_BYTES_MAX;

/// An object as the S3 API presents it, with the secret that decrypts its data.
pub(crate) struct Object {
    /// The Ozone key, with decrypted checksums and always with an ETag. Its size is the stored
    /// size, not the plaintext size.
    pub key: Key,
    /// The plaintext size of the object in bytes.
    pub size: u64,
    /// The object's parts with their plaintext sizes; empty if the object is not from a multipart
    /// upload.
    pub parts: Vec<KeyPart>,
    secret: Option<Secret>,
}

fn unreadable(summary: &KeySummary, cause: &str) -> S3Error {
    tracing::error!(bucket = summary.bucket, key = summary.name, cause, "failed to decrypt object");
    S3Error::with_message(
        S3ErrorCode::InternalError,
        format!("Failed to decrypt the object: {cause}"),
    )
}

impl Service {
    /// Builds the S3 view of an Ozone key and its stored parts: resolves the encryption key and
    /// converts stored sizes to plaintext sizes.
    ///
    /// # Errors
    /// The encryption key is missing or wrong, or the stored size is not a valid ciphertext size.
    pub(crate) async fn object(
        &self,
        mut key: Key,
        mut parts: Vec<KeyPart>,
        customer: Option<&CustomerKey>,
    ) -> S3Result<Object> {
        let secret = self.secret(&key.metadata, customer).await?;
        key.metadata.retain(|name, _| !OF_UPLOAD.contains(&name.as_str()));
        key.summary = summary::with_etag(key.summary);
        let mut size = key.summary.data_size;
        if let Some(secret @ Secret::Segmented { .. }) = &secret {
            secret::decrypt_checksums(Some(secret), &mut key.metadata);
            let plaintext = |stored| {
                object::plaintext_size(stored)
                    .ok_or_else(|| unreadable(&key.summary, "it is truncated"))
            };
            for part in &mut parts {
                part.size = plaintext(part.size)?;
            }
            size = match &parts[..] {
                // An empty object has no segment to authenticate, but its ETag shows whether it was empty.
                [] if size == 0 && key.summary.etag != Some(empty_etag(secret)) => {
                    return Err(unreadable(&key.summary, "it is truncated"));
                }
                [] => plaintext(size)?,
                parts => parts.iter().map(|part| part.size).sum(),
            };
        }
        Ok(Object { key, size, parts, secret })
    }
}

fn empty_etag(secret: &Secret) -> String {
    secret.etag(0, hex::encode(Md5::digest([])))
}

enum Decoder {
    Plain,
    Segmented(Box<Decryptor>),
    CounterMode(Box<CounterMode>),
}

struct CounterMode {
    cipher: Cipher,
    /// Verifies the plaintext against the ETag; present only if the whole object is read.
    check: Option<EtagCheck>,
    /// The range to return once the whole object has been verified.
    withheld: Option<Range<usize>>,
}

/// Reads a plaintext range of an object.
pub(crate) struct ObjectReader {
    /// The reader of the stored bytes, which are ciphertext if the object is encrypted.
    pub stored: Download,
    decoder: Decoder,
    fetched: Option<Bytes>,
}

impl Object {
    /// Opens a reader for a plaintext byte range, which must lie within the object.
    pub async fn read(
        self,
        client: &OzoneClient,
        range: Range<u64>,
        share: Share,
    ) -> S3Result<ObjectReader> {
        let Self { key, size, parts, secret } = self;
        let etag = key.summary.etag.as_deref().unwrap_or_default();
        if secret.is_some() && parts.is_empty() && size > 0 && object::is_multipart_etag(etag) {
            return Err(unreadable(
                &key.summary,
                "the sizes of its parts were lost when it was rewritten",
            ));
        }
        let (decoder, stored) = match secret {
            None => (Decoder::Plain, range),
            Some(Secret::Segmented { key, .. }) => {
                let whole = [KeyPart { number: 0, size }];
                let parts = if parts.is_empty() { &whole[..] } else { &parts };
                let (decryptor, stored) = Decryptor::new(*key, parts, &range);
                (Decoder::Segmented(Box::new(decryptor)), stored)
            }
            Some(Secret::CounterMode(secret)) => {
                let withheld =
                    usize::try_from(range.start).ok().zip(usize::try_from(range.end).ok());
                let withheld = withheld.filter(|_| size <= VERIFIED_FIRST_BYTES_MAX);
                let stored = if withheld.is_some() { 0..size } else { range };
                let decoder = CounterMode {
                    cipher: secret.cipher(&parts, stored.start),
                    check: EtagCheck::new(etag, &parts, size).filter(|_| stored == (0..size)),
                    withheld: withheld.map(|(start, end)| start..end),
                };
                (Decoder::CounterMode(Box::new(decoder)), stored)
            }
        };
        let stored =
            client.read_with_ciphertext(key, stored.start, stored.end - stored.start).await;
        let stored =
            Download::new(stored.map_err(errors::of)?, share, &client.settings().blocks).await;
        Ok(ObjectReader { stored: stored.map_err(errors::of)?, decoder, fetched: None })
    }
}

impl ObjectReader {
    /// Reads the first piece of data before the response begins, so that a read failure can still
    /// be reported as an HTTP status.
    pub async fn prefetched(mut self) -> S3Result<Self> {
        self.fetched = self.next().await?;
        Ok(self)
    }

    /// Returns the next piece of plaintext, or `None` at the end of the range.
    pub async fn next(&mut self) -> S3Result<Option<Bytes>> {
        if let Some(piece) = self.fetched.take() {
            return Ok(Some(piece));
        }
        match &mut self.decoder {
            Decoder::Plain => self.stored.next().await.map_err(errors::of),
            Decoder::Segmented(decryptor) => next_segment(&mut self.stored, decryptor).await,
            Decoder::CounterMode(decoder) => decoder.next(&mut self.stored).await,
        }
    }
}

async fn next_segment(stored: &mut Download, decryptor: &mut Decryptor) -> S3Result<Option<Bytes>> {
    loop {
        let piece =
            decryptor.pull().map_err(|_| unreadable(stored.key(), "its data are corrupt"))?;
        if piece.is_some() || decryptor.is_done() {
            return Ok(piece);
        }
        let more = stored.next().await.map_err(errors::of)?;
        decryptor.push(&more.ok_or_else(|| unreadable(stored.key(), "it is truncated"))?);
    }
}

impl CounterMode {
    async fn next(&mut self, stored: &mut Download) -> S3Result<Option<Bytes>> {
        let Some(range) = self.withheld.take() else { return self.decrypt(stored).await };
        let mut whole = BytesMut::new();
        while let Some(piece) = self.decrypt(stored).await? {
            whole.extend_from_slice(&piece);
        }
        if whole.len() < range.end {
            return Err(unreadable(stored.key(), "it is truncated"));
        }
        Ok(Some(whole.freeze().slice(range)).filter(|piece| !piece.is_empty()))
    }

    /// Decrypts the next piece. The last piece is returned only if the plaintext matches the ETag,
    /// so that no client receives a complete response with wrong data.
    async fn decrypt(&mut self, stored: &mut Download) -> S3Result<Option<Bytes>> {
        let Some(piece) = stored.next().await.map_err(errors::of)? else { return Ok(None) };
        let piece = self.cipher.apply(piece);
        if self.check.as_mut().is_some_and(|check| check.update(&piece).is_err()) {
            let cause = "the master key is not the one that encrypted it, or its data are corrupt";
            return Err(unreadable(stored.key(), cause));
        }
        Ok(Some(piece))
    }
}

/// Writes an object or a part, computing its checksums and encrypting it if required.
pub(crate) struct ObjectWriter {
    upload: Upload,
    sums: Sums,
    md5: Hasher<Md5State>,
    body_sum: Option<Postponed>,
    /// The part number; 0 for an object that is not a multipart upload.
    part: u32,
    encryption: Option<(Secret, Encryptor)>,
}

/// The result of a write: ETag and checksums, and the version id if the bucket has versioning.
pub(crate) type Written = (Summed, Option<String>);

impl Service {
    /// `size` is that with which the key was opened.
    pub(crate) fn object_writer(
        &self,
        writer: KeyWriter,
        size: u64,
        sums: Sums,
        secret: Option<Secret>,
        part: u32,
    ) -> S3Result<ObjectWriter> {
        let encryptor = secret.as_ref().map(|secret| secret.encryptor(part)).transpose()?;
        let (md5, encryption) = (self.md5_lanes.hasher(), secret.zip(encryptor));
        let upload =
            Upload::new(writer, &self.budgets.data, &self.own_client().settings().blocks, size);
        Ok(ObjectWriter { upload, sums, md5, body_sum: None, part, encryption })
    }
}

fn incomplete(error: impl ToString) -> S3Error {
    S3Error::with_message(S3ErrorCode::IncompleteBody, error.to_string())
}

impl ObjectWriter {
    /// Writes a request body, and also returns its size. The key is committed only if the body has the length and checksums that were sent.
    pub async fn upload(
        mut self,
        body: Option<StreamingBlob>,
        length: Option<i64>,
        committed_bytes: &Counter,
    ) -> S3Result<(Written, u64)> {
        let mut written = 0;
        if let Some(mut body) = body {
            self.body_sum = self.sums.body_sum.take().map(BodySum::postpone);
            while let Some(piece) = self.upload.receive(body.next()).await.map_err(errors::of)? {
                let piece = piece.map_err(incomplete)?;
                written += piece.len() as u64;
                if let Some(length) = length.filter(|length| length.cast_unsigned() < written) {
                    let text = format!(
                        "the body is longer than the declared content length of {length} bytes"
                    );
                    return Err(S3Error::with_message(S3ErrorCode::IncompleteBody, text));
                }
                self.write(piece).await?;
            }
        }
        if length.is_some_and(|length| length.cast_unsigned() != written) {
            return Err(S3Error::new(S3ErrorCode::IncompleteBody));
        }
        let committed = self.commit().await?;
        committed_bytes.add(written);
        Ok((committed, written))
    }

    /// Reserves the memory of a copy, and returns the share of its reader.
    pub async fn reserve_for_copy(&mut self) -> S3Result<Share> {
        self.upload.reserve_for_copy().await.map_err(errors::of)
    }

    /// Writes all data that `source` reads from another object, and commits the key.
    pub async fn copy(mut self, mut source: ObjectReader) -> S3Result<Written> {
        while let Some(piece) = source.next().await? {
            self.write(piece).await?;
        }
        self.commit().await
    }

    async fn write(&mut self, piece: Bytes) -> S3Result<()> {
        self.sums.update_except_md5(&piece);
        self.md5.update(piece.clone()).await;
        let piece = match &mut self.encryption {
            Some((_, encryptor)) => encryptor.update(piece),
            None => piece,
        };
        self.upload.write(piece).await.map_err(errors::of)
    }

    async fn commit(mut self) -> S3Result<Written> {
        let (secret, encryptor) = self.encryption.unzip();
        if let Some(encryptor) = encryptor {
            self.upload.write(encryptor.finish()).await.map_err(errors::of)?;
        }
        if self.md5.is_deferred() {
            self.upload.writer().finish_blocks().await.map_err(errors::of)?;
        }
        if let Some(sum) = self.body_sum {
            sum.verify().await.map_err(incomplete)?;
        }
        let mut summed = self.sums.finish_with(self.md5.finish().await)?;
        let mut properties = summed.checksums.clone();
        if let Some(secret) = secret {
            summed.etag = secret.etag(self.part, summed.etag);
            secret.encrypt_checksums(&mut properties)?;
        }
        self.upload.writer().set_property(ETAG, summed.etag.clone());
        for (name, sum) in properties {
            self.upload.writer().set_property(&name, sum);
        }
        let version = self.upload.close().await.map_err(errors::of)?;
        Ok((summed, version.filter(|id| id != NULL_VERSION)))
    }
}
