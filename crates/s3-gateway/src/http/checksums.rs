//! What clients say of their data, and what the data are.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use md5::{Digest, Md5};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme, Sha1, Sha256};
use s3s::dto::Checksum;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::http::chunked::Trailers;

/// Header and trailer of each checksum.
pub const NAMES: [&str; 5] = [
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
];

/// Computes what is needed in one pass.
pub struct Sums {
    md5: Md5,
    more: ChecksumHasher,
    expected: HeaderMap,
    trailers: Option<Trailers>,
}

/// The sums of all data.
pub struct Summed {
    /// MD5 in hexadecimal digits: the ETag.
    pub etag: String,
    /// Those that the client named.
    pub checksums: Checksum,
}

/// The values in the order of [`NAMES`].
pub fn values(sums: &Checksum) -> [Option<&String>; 5] {
    [
        sums.checksum_crc32.as_ref(),
        sums.checksum_crc32c.as_ref(),
        sums.checksum_crc64nvme.as_ref(),
        sums.checksum_sha1.as_ref(),
        sums.checksum_sha256.as_ref(),
    ]
}

impl Sums {
    /// For a body with these headers.
    pub fn new(headers: &HeaderMap, trailers: Option<Trailers>) -> Self {
        let announced = headers.get("x-amz-trailer").and_then(|value| value.to_str().ok());
        let announced = announced.unwrap_or_default().to_ascii_lowercase();
        let chosen = headers.get("x-amz-sdk-checksum-algorithm").and_then(|v| v.to_str().ok());
        let chosen = chosen.map(|name| format!("x-amz-checksum-{}", name.to_ascii_lowercase()));
        let wanted = NAMES.map(|name| {
            headers.contains_key(name)
                || announced.split(',').any(|one| one.trim() == name)
                || chosen.as_deref() == Some(name)
        });
        Self { expected: headers.clone(), trailers, ..Self::some(wanted) }
    }

    /// One checksum of [`NAMES`].
    pub fn of(name: &str) -> Self {
        Self::some(NAMES.map(|known| known == name))
    }

    /// Has one more worked out.
    pub fn want(&mut self, name: &str) {
        let more = Self::of(name).more;
        let known = std::mem::take(&mut self.more);
        self.more = ChecksumHasher {
            crc32: known.crc32.or(more.crc32),
            crc32c: known.crc32c.or(more.crc32c),
            crc64nvme: known.crc64nvme.or(more.crc64nvme),
            sha1: known.sha1.or(more.sha1),
            sha256: known.sha256.or(more.sha256),
        };
    }

    fn some([crc32, crc32c, crc64nvme, sha1, sha256]: [bool; 5]) -> Self {
        let more = ChecksumHasher {
            crc32: crc32.then(Crc32::new),
            crc32c: crc32c.then(Crc32c::new),
            crc64nvme: crc64nvme.then(Crc64Nvme::new),
            sha1: sha1.then(Sha1::new),
            sha256: sha256.then(Sha256::new),
        };
        Self { md5: Md5::new(), more, expected: HeaderMap::new(), trailers: None }
    }

    /// Some more data.
    pub fn update(&mut self, data: &[u8]) {
        self.md5.update(data);
        self.more.update(data);
    }

    /// All data were there.
    ///
    /// # Errors
    /// They are others than the client says.
    pub fn finish(self) -> S3Result<Summed> {
        let md5 = self.md5.finalize();
        let said = |name: &str| {
            let header = self.expected.get(name).and_then(|value| value.to_str().ok());
            header.map(str::to_owned).or_else(|| self.trailers.as_ref()?.get(name))
        };
        if let Some(expected) = said("content-md5") {
            let expected = STANDARD.decode(expected.trim());
            let expected = expected.ok().filter(|sum| sum.len() == md5.len());
            let expected = expected.ok_or_else(|| S3Error::new(S3ErrorCode::InvalidDigest))?;
            if expected != md5.as_slice() {
                return Err(S3Error::new(S3ErrorCode::BadDigest));
            }
        }
        let checksums = self.more.finalize();
        for (name, sum) in NAMES.iter().zip(values(&checksums)) {
            if let (Some(expected), Some(sum)) = (said(name), sum)
                && expected.trim() != sum
            {
                let text = format!("{name} is {expected}, but that of the data is {sum}");
                return Err(S3Error::with_message(S3ErrorCode::BadDigest, text));
            }
        }
        Ok(Summed { etag: hex::encode(md5), checksums })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summed(headers: &[(&'static str, &str)]) -> S3Result<Summed> {
        let headers = headers.iter().map(|(name, value)| {
            (http::HeaderName::from_static(name), http::HeaderValue::from_str(value).unwrap())
        });
        let mut sums = Sums::new(&headers.collect(), None);
        sums.update(b"hello ");
        sums.update(b"world");
        sums.finish()
    }

    #[test]
    fn data_are_held_against_what_the_client_says_of_them() {
        let right = summed(&[
            ("content-md5", "XrY7u+Ae7tCTyyK7j1rNww=="),
            ("x-amz-checksum-crc32", "DUoRhQ=="),
        ]);
        let right = right.unwrap();
        assert_eq!(right.etag, "5eb63bbbe01eeed093cb22bb8f5acdc3");
        assert_eq!(right.checksums.checksum_crc32.as_deref(), Some("DUoRhQ=="));
        assert_eq!(right.checksums.checksum_sha256, None);
        let code = |headers: &[(&'static str, &str)]| summed(headers).err().unwrap().code().clone();
        assert_eq!(code(&[("content-md5", "XrY7u+Ae7tCTyyK7j1rNwQ==")]), S3ErrorCode::BadDigest);
        assert_eq!(code(&[("content-md5", "short")]), S3ErrorCode::InvalidDigest);
        assert_eq!(code(&[("x-amz-checksum-crc32", "AAAAAA==")]), S3ErrorCode::BadDigest);
    }
}
