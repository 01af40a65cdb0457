//! SSE-C: objects that are encrypted with a key that only the client has.
//!
//! The gateway discards the key after each request. The object stores a salted check value with
//! which a wrong key is detected; objects from earlier releases store the MD5 of the key instead.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue};
use md5::{Digest, Md5};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::sse::counter_mode;
use crate::sse::encryption::{hex_property, segmented_salt};
use crate::sse::object_key::{ObjectKey, new_salt};
use crate::sse::secret::Secret;

/// The key properties of an SSE-C object. They cannot collide with user metadata, which is
/// lowercase.
pub const PROPERTIES: [&str; 2] = [KEY_MD5, BEGINNING];
const KEY_MD5: &str = "Customer-Key-MD5";
const BEGINNING: &str = "Customer-Key-IV";
/// The value that is stored in place of the key's MD5. Gateways of earlier releases then find no
/// matching key, and so do not serve the ciphertext.
const WITHHELD: &str = "withheld";
/// The prefix of the SSE-C headers for the request's own object. `OF_SOURCE` is the prefix for the
/// source of a copy.
pub const OWN: &str = "x-amz-server-side-encryption-customer-";
pub const OF_SOURCE: &str = "x-amz-copy-source-server-side-encryption-customer-";
/// The only SSE-C algorithm, as it is named in headers.
pub const ALGORITHM: &str = "AES256";

/// The SSE-C encryption key that a client sent with a request.
#[derive(PartialEq, Eq)]
pub struct CustomerKey {
    key: [u8; 32],
    /// The Base64 MD5 of the key, as the client sent it.
    pub md5: String,
}

fn s3_error(code: S3ErrorCode, text: &str) -> S3Error {
    S3Error::with_message(code, text.to_owned())
}

impl CustomerKey {
    /// Parses the SSE-C headers with the prefix `beginning`. Returns `None` if the request has
    /// none.
    ///
    /// # Errors
    /// The headers are incomplete or invalid, or the key does not match its MD5.
    pub fn of(headers: &HeaderMap, beginning: &str) -> S3Result<Option<Self>> {
        let header = |name: &str| headers.get(format!("{beginning}{name}"))?.to_str().ok();
        let given = ["algorithm", "key", "key-md5"].map(header);
        let [algorithm, key, md5] = match given {
            [None, None, None] => return Ok(None),
            [Some(algorithm), Some(key), Some(md5)] => [algorithm, key, md5],
            _ => {
                let text = "SSE-C requires the customer algorithm, key and key MD5 headers";
                return Err(s3_error(S3ErrorCode::InvalidArgument, text));
            }
        };
        if algorithm != ALGORITHM {
            let text = "the SSE-C algorithm must be AES256";
            return Err(s3_error(S3ErrorCode::InvalidEncryptionAlgorithmError, text));
        }
        let key = STANDARD.decode(key).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
        let wrong = || {
            s3_error(
                S3ErrorCode::InvalidArgument,
                "the SSE-C key must be 256 bits, encoded in Base64",
            )
        };
        let key = key.ok_or_else(wrong)?;
        if STANDARD.encode(Md5::digest(key)) != md5 {
            return Err(s3_error(
                S3ErrorCode::InvalidArgument,
                "the SSE-C key does not match its MD5 header",
            ));
        }
        Ok(Some(Self { key, md5: md5.to_owned() }))
    }

    /// Returns the response headers that confirm the SSE-C algorithm and the key's MD5.
    pub fn headers(&self) -> HeaderMap {
        let values = [("algorithm", ALGORITHM), ("key-md5", &self.md5)];
        let header = |(name, value): (&str, &str)| {
            let name = HeaderName::try_from(format!("{OWN}{name}")).ok()?;
            Some((name, HeaderValue::try_from(value).ok()?))
        };
        values.into_iter().filter_map(header).collect()
    }

    /// Derives the key of a new SSE-C object, and adds the properties that are needed to read it.
    ///
    /// # Errors
    /// The random source failed.
    pub fn begin(&self, properties: &mut BTreeMap<String, String>) -> S3Result<Secret> {
        properties.insert(KEY_MD5.to_owned(), WITHHELD.to_owned());
        let key = Box::new(ObjectKey::create(&self.key, &new_salt()?, properties));
        Ok(Secret::Segmented { key, hides_digests: true })
    }
}

/// Returns the secret that decrypts an SSE-C object, or `None` if the object does not use SSE-C.
///
/// # Errors
/// The customer key is wrong or missing, or is given for an object that does not use SSE-C.
pub fn open(
    properties: &BTreeMap<String, String>,
    key: Option<&CustomerKey>,
) -> S3Result<Option<Secret>> {
    let (known, key) = match (properties.get(KEY_MD5), key) {
        (None, None) => return Ok(None),
        (Some(known), Some(key)) => (known, key),
        (None, Some(_)) => {
            let text = "the object is not encrypted with SSE-C";
            return Err(s3_error(S3ErrorCode::InvalidRequest, text));
        }
        (Some(_), None) => {
            let text =
                "the object is encrypted with SSE-C; the request must provide the customer key";
            return Err(s3_error(S3ErrorCode::InvalidRequest, text));
        }
    };
    let secret = if let Some(salt) = segmented_salt(properties)? {
        let key = Box::new(ObjectKey::new(&key.key, &salt));
        key.belongs_to(properties).then_some(Secret::Segmented { key, hides_digests: true })
    } else {
        let beginning = hex_property(properties, BEGINNING)?;
        let secret = Secret::CounterMode(counter_mode::Key { key: key.key, beginning });
        (*known == key.md5).then_some(secret)
    };
    let wrong = || {
        s3_error(
            S3ErrorCode::InvalidRequest,
            "the SSE-C key does not match the key that encrypted the object",
        )
    };
    secret.map(Some).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(key: &[u8]) -> HeaderMap {
        let values = [
            ("algorithm", ALGORITHM.to_owned()),
            ("key", STANDARD.encode(key)),
            ("key-md5", STANDARD.encode(Md5::digest(key))),
        ];
        let header = |(name, value): (&str, String)| {
            let name = http::HeaderName::try_from(format!("{OWN}{name}")).unwrap();
            (name, HeaderValue::try_from(value).unwrap())
        };
        values.map(header).into_iter().collect()
    }

    #[test]
    fn an_object_is_read_with_its_key_and_with_no_other() {
        let key = CustomerKey::of(&headers(&[7; 32]), OWN).unwrap().unwrap();
        let mut properties = BTreeMap::new();
        let secret = key.begin(&mut properties).unwrap();
        assert!(properties.values().all(|value| *value != key.md5));
        let found = open(&properties, Some(&key)).unwrap().unwrap();
        assert_eq!(found.etag(0, String::new()), secret.etag(0, String::new()));
        let other = CustomerKey::of(&headers(&[8; 32]), OWN).unwrap().unwrap();
        assert!(open(&properties, Some(&other)).is_err());
        assert!(open(&properties, None).is_err());
        assert!(open(&BTreeMap::new(), Some(&key)).is_err());
        assert!(open(&BTreeMap::new(), None).unwrap().is_none());
    }

    #[test]
    fn a_key_comes_whole_or_not_at_all() {
        assert!(CustomerKey::of(&HeaderMap::new(), OWN).unwrap().is_none());
        for name in ["algorithm", "key", "key-md5"] {
            let mut headers = headers(&[7; 32]);
            headers.remove(format!("{OWN}{name}"));
            assert!(CustomerKey::of(&headers, OWN).is_err(), "{name}");
        }
        assert!(CustomerKey::of(&headers(&[7; 16]), OWN).is_err());
    }
}
