//! Checksums of request bodies: every one that a client sends is verified.

use std::collections::BTreeMap;
use std::hash::Hasher as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hash_lanes::{Md5State, Sha1State};
use http::{HeaderMap, HeaderName, HeaderValue};
use om_proto::s3::CHECKSUM;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};
use sha2::{Digest, Sha512};
use twox_hash::XxHash64;
use xxhash_rust::xxh3::Xxh3;

use crate::http::body_sum::BodySum;
use crate::http::chunked::Trailers;
use crate::http::context::RequestContext;
use crate::http::errors::{bad_request, excerpt};
use crate::http::sha256::Sha256;

/// The names of the supported checksums. Each is used as header, trailer and key property.
pub const NAMES: [&str; 10] = [
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    DEFAULT,
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    MD5,
    SHA512,
    XXHASH64,
    XXHASH3,
    XXHASH128,
];

/// The checksum of an object whose request names none, as at AWS.
pub const DEFAULT: &str = "x-amz-checksum-crc64nvme";
const MD5: &str = "x-amz-checksum-md5";
const SHA512: &str = "x-amz-checksum-sha512";
const XXHASH64: &str = "x-amz-checksum-xxhash64";
const XXHASH3: &str = "x-amz-checksum-xxhash3";
const XXHASH128: &str = "x-amz-checksum-xxhash128";
const CONTENT_MD5: &str = "content-md5";

/// Base64 checksum values, keyed by their names in [`NAMES`].
pub type Checksums = BTreeMap<String, String>;

/// Returns the entry of [`NAMES`] that matches a header or trailer name, ignoring case.
pub fn named(name: &str) -> Option<&'static str> {
    NAMES.into_iter().find(|known| known.eq_ignore_ascii_case(name))
}

/// Returns the checksum header name for an algorithm name such as `CRC32`.
pub fn of_algorithm(algorithm: &str) -> Option<&'static str> {
    NAMES.into_iter().find(|name| name[CHECKSUM.len()..].eq_ignore_ascii_case(algorithm))
}

/// Returns the algorithm name, such as `CRC32`, for a checksum header name.
pub fn algorithm(name: &str) -> String {
    name.trim_start_matches(CHECKSUM).to_ascii_uppercase()
}

/// The checksums that a request sends, announces as trailers, or chooses by their algorithm.
pub fn of_request(headers: &HeaderMap) -> Vec<&'static str> {
    let mut names = Vec::new();
    for (name, value) in headers {
        let text = || value.to_str().unwrap_or_default();
        match name.as_str() {
            "x-amz-trailer" => names.extend(text().split(',').map(str::trim).filter_map(named)),
            "x-amz-sdk-checksum-algorithm" | "x-amz-checksum-algorithm" => {
                names.extend(of_algorithm(text()));
            }
            name => names.extend(named(name)),
        }
    }
    names.sort_unstable();
    names.dedup();
    names
}

/// The headers of a response with these checksums.
pub fn headers(checksums: &Checksums) -> HeaderMap {
    let header = |(name, value): (&String, &String)| {
        Some((HeaderName::from_static(named(name)?), HeaderValue::try_from(value).ok()?))
    };
    checksums.iter().filter_map(header).collect()
}

/// Whether `value` is the checksum of an empty body under the algorithm `name`, one of [`NAMES`].
pub fn is_of_empty_body(name: &str, value: &HeaderValue) -> bool {
    Sums::of(name).finish().is_ok_and(|empty| empty.checksums.values().any(|it| value == it))
}

/// Computes a checksum that `s3s` has no hasher for; MD5 is computed for the ETag anyway.
enum Hasher {
    Sha512(Box<Sha512>),
    XxHash64(XxHash64),
    XxHash3(Box<Xxh3>),
    XxHash128(Box<Xxh3>),
}

impl Hasher {
    fn new(name: &str) -> Option<Self> {
        Some(match name {
            SHA512 => Self::Sha512(Box::default()),
            XXHASH64 => Self::XxHash64(XxHash64::with_seed(0)),
            XXHASH3 => Self::XxHash3(Box::default()),
            XXHASH128 => Self::XxHash128(Box::default()),
            _ => return None,
        })
    }

    fn update(&mut self, data: &[u8]) {
        match self {
            Self::Sha512(hasher) => Digest::update(&mut **hasher, data),
            Self::XxHash64(hasher) => hasher.write(data),
            Self::XxHash3(hasher) | Self::XxHash128(hasher) => hasher.update(data),
        }
    }

    fn finish(self) -> (&'static str, String) {
        match self {
            Self::Sha512(hasher) => (SHA512, STANDARD.encode(Digest::finalize(*hasher))),
            Self::XxHash64(hasher) => (XXHASH64, STANDARD.encode(hasher.finish().to_be_bytes())),
            Self::XxHash3(hasher) => {
                (XXHASH3, STANDARD.encode(Xxh3::digest(&hasher).to_be_bytes()))
            }
            Self::XxHash128(hasher) => {
                (XXHASH128, STANDARD.encode(hasher.digest128().to_be_bytes()))
            }
        }
    }
}

/// Computes the MD5 and all required checksums of a body in one pass, and verifies those that the
/// client sent.
#[derive(Default)]
pub struct Sums {
    md5: Md5State,
    /// The names of the checksums to compute and return.
    wanted: Vec<&'static str>,
    more: ChecksumHasher,
    sha1: Option<Box<Sha1State>>,
    sha256: Option<Box<Sha256>>,
    others: Vec<Hasher>,
    /// The checksums that the client sent, as names and values, against which the body is verified.
    expected: Vec<(&'static str, String)>,
    /// The checksums that `x-amz-trailer` announces.
    announced: Vec<&'static str>,
    trailers: Option<Trailers>,
    /// The verification of `x-amz-content-sha256`. The body stream performs it, unless the reader
    /// postpones it.
    pub body_sum: Option<BodySum>,
}

/// The ETag and checksums of a complete body.
pub struct Summed {
    /// The ETag: the MD5 of the data in hexadecimal.
    pub etag: String,
    /// The checksums that the client named or that the gateway chose to compute.
    pub checksums: Checksums,
}

impl Sums {
    /// Prepares the verification of a request's body against its checksum headers, trailers and
    /// payload hash.
    pub fn of_request<T>(request: &S3Request<T>) -> Self {
        let context = RequestContext::of(&request.extensions);
        let sums = Self::new(&request.headers, context.trailers.clone());
        Self { body_sum: context.body_sum.clone(), ..sums }
    }

    /// Prepares the verification of a body against the checksums in `headers` and `trailers`.
    pub fn new(headers: &HeaderMap, trailers: Option<Trailers>) -> Self {
        let mut sums = Self { trailers, ..Self::default() };
        for (name, value) in headers {
            let text = || String::from_utf8_lossy(value.as_bytes());
            match name.as_str() {
                CONTENT_MD5 => sums.expected.push((CONTENT_MD5, text().into_owned())),
                "x-amz-trailer" => {
                    sums.announced.extend(text().split(',').map(str::trim).filter_map(named));
                }
                name => sums.expected.extend(named(name).map(|name| (name, text().into_owned()))),
            }
        }
        of_request(headers).into_iter().for_each(|name| sums.want(name));
        sums
    }

    /// Verifies only `Content-MD5` among the headers, for a request whose `x-amz-checksum-*`
    /// headers describe the object and not the body.
    pub fn ignore_checksum_headers(&mut self) {
        self.expected.retain(|(name, _)| *name == CONTENT_MD5);
    }

    /// Prepares the computation of the checksum `name`, one of [`NAMES`].
    pub fn of(name: &str) -> Self {
        let mut sums = Self::default();
        sums.want(name);
        sums
    }

    /// Adds the checksum `name`, one of [`NAMES`], to those that are computed.
    pub fn want(&mut self, name: &str) {
        let Some(name) = named(name).filter(|name| !self.wanted.contains(name)) else { return };
        self.wanted.push(name);
        match &name[CHECKSUM.len()..] {
            "crc32" => self.more.crc32 = Some(Crc32::new()),
            "crc32c" => self.more.crc32c = Some(Crc32c::new()),
            "crc64nvme" => self.more.crc64nvme = Some(Crc64Nvme::new()),
            "sha1" => self.sha1 = Some(Box::default()),
            "sha256" => self.sha256 = Some(Box::default()),
            _ => self.others.extend(Hasher::new(name)),
        }
    }

    /// Computes [`DEFAULT`] if no other checksum is wanted.
    pub fn or_default(mut self) -> Self {
        if self.wanted.is_empty() {
            self.want(DEFAULT);
        }
        self
    }

    /// Feeds the next bytes of the body to all hashers.
    pub fn update(&mut self, data: &[u8]) {
        self.md5.update(data);
        self.update_except_md5(data);
    }

    /// Feeds the next bytes to all hashers but MD5, for a caller that computes the MD5 itself and
    /// ends with [`Self::finish_with`].
    pub fn update_except_md5(&mut self, data: &[u8]) {
        self.more.update(data);
        self.sha1.iter_mut().for_each(|hasher| hasher.update(data));
        self.sha256.iter_mut().for_each(|hasher| hasher.update(data));
        self.others.iter_mut().for_each(|hasher| hasher.update(data));
    }

    /// Finalizes the checksums at the end of the body, and verifies them.
    ///
    /// # Errors
    /// A checksum that the client sent does not match, or the trailers differ from those announced.
    pub fn finish(self) -> S3Result<Summed> {
        let md5 = self.md5.finalize();
        self.finish_with(md5)
    }

    /// As [`Self::finish`], given the MD5 of the data.
    pub fn finish_with(mut self, md5: [u8; 16]) -> S3Result<Summed> {
        self.expect_trailers()?;
        let more = self.more.finalize();
        let values = [
            more.checksum_crc32,
            more.checksum_crc32c,
            more.checksum_crc64nvme,
            self.sha1.map(|hasher| STANDARD.encode(hasher.finalize())),
            self.sha256.map(|hasher| STANDARD.encode(hasher.finish())),
            self.wanted.contains(&MD5).then(|| STANDARD.encode(md5)),
        ];
        let values = NAMES.into_iter().zip(values).filter_map(|(name, sum)| Some((name, sum?)));
        let values = values.chain(self.others.into_iter().map(Hasher::finish));
        let checksums: Checksums = values.map(|(name, sum)| (name.to_owned(), sum)).collect();
        for (name, expected) in &self.expected {
            let expected = expected.trim();
            if *name == CONTENT_MD5
                && !STANDARD.decode(expected).is_ok_and(|sum| sum.len() == md5.len())
            {
                return Err(S3Error::new(S3ErrorCode::InvalidDigest));
            }
            let actual = match *name {
                CONTENT_MD5 => STANDARD.encode(md5),
                name => checksums.get(name).cloned().unwrap_or_default(),
            };
            if expected != actual {
                let text = format!(
                    "checksum mismatch: {name} is {}, but the body has {actual:?}",
                    excerpt(expected)
                );
                return Err(S3Error::with_message(S3ErrorCode::BadDigest, text));
            }
        }
        Ok(Summed { etag: hex::encode(md5), checksums })
    }

    /// Adds the checksums in the trailers to the expected ones. Rejects missing and unannounced
    /// trailers.
    fn expect_trailers(&mut self) -> S3Result<()> {
        let malformed = |text| Err(bad_request("MalformedTrailerError", text));
        let received = self.trailers.as_ref().map(Trailers::all).unwrap_or_default();
        if let Some(name) =
            self.announced.iter().find(|name| received.iter().all(|(sent, _)| sent != *name))
        {
            return malformed(format!("the announced trailer {name} is missing"));
        }
        for (name, value) in received {
            match self.announced.iter().find(|announced| **announced == name) {
                Some(name) => self.expected.push((name, value)),
                None if name == "x-amz-trailer-signature" => {}
                None => {
                    return malformed(format!(
                        "x-amz-trailer does not announce {}",
                        excerpt(&name)
                    ));
                }
            }
        }
        Ok(())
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
        assert_eq!(right.checksums, [(NAMES[0].to_owned(), "DUoRhQ==".to_owned())].into());
        let sha256 = "uU0nuZNNPgilLlLX2n2r+sSE7+N6U4DukIj3rOLvzek=";
        let stored = summed(&[("x-amz-checksum-sha256", sha256)]).unwrap().checksums;
        assert_eq!(stored["x-amz-checksum-sha256"], sha256);
        let code = |headers: &[(&'static str, &str)]| summed(headers).err().unwrap().code().clone();
        assert_eq!(code(&[("content-md5", "XrY7u+Ae7tCTyyK7j1rNwQ==")]), S3ErrorCode::BadDigest);
        assert_eq!(code(&[("content-md5", "short")]), S3ErrorCode::InvalidDigest);
        assert_eq!(code(&[("x-amz-checksum-crc32", "AAAAAA==")]), S3ErrorCode::BadDigest);
    }

    /// The values are the published ones for empty input.
    #[test]
    fn the_checksums_that_s3s_lacks_are_verified_and_returned() {
        let sha512 = "cf83e1357eefb8bdf1542850d66d8007d620e4050b5715dc83f4a921d36ce9ce\
                      47d0d13c5d85f2b0ff8318d2877eec2f63b931bd47417a81a538327af927da3e";
        for (name, of_nothing) in [
            (MD5, "d41d8cd98f00b204e9800998ecf8427e"),
            (SHA512, sha512),
            (XXHASH64, "ef46db3751d8e999"),
            (XXHASH3, "2d06800538d394c2"),
            (XXHASH128, "99aa06d3014798d86001c324468d497f"),
        ] {
            let value = STANDARD.encode(hex::decode(of_nothing).unwrap());
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            assert_eq!(Sums::new(&headers, None).finish().unwrap().checksums[name], value);
            let error = summed(&[(name, &value)]).err().unwrap();
            assert_eq!(error.code(), &S3ErrorCode::BadDigest, "{name}");
        }
    }
}
