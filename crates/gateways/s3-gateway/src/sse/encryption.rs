//! Chooses the encryption of an object from its request or its bucket's default: a customer key
//! (SSE-C), or a key derived from a master key (SSE-S3, SSE-KMS).
//!
//! The gateway encrypts and decrypts the data. Other APIs read the ciphertext.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue, StatusCode};
use om_proto::object::{ENCRYPTION_FORMAT, SEGMENTED};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::configuration::{self, missing, to_text};
use crate::service::Service;
use crate::sse::counter_mode;
use crate::sse::customer_keys::{self, CustomerKey};
use crate::sse::master_keys;
use crate::sse::object_key::{KEY_CHECK, ObjectKey, SALT, Salt, new_salt};
use crate::sse::secret::Secret;

/// The key properties of an object with server-side encryption. They cannot collide with user
/// metadata, which is lowercase.
pub const PROPERTIES: [&str; 8] =
    [ALGORITHM, MASTER, BEGINNING, SEALED, BUCKET_KEY, ENCRYPTION_FORMAT, SALT, KEY_CHECK];
const ALGORITHM: &str = "Server-Side-Encryption";
const MASTER: &str = "Encryption-Key-Id";
const BEGINNING: &str = "Encryption-IV";
const SEALED: &str = "Encryption-Data-Key";
/// The property that records the S3 Bucket Key option. It is only returned to clients, which
/// compare it with what they sent.
const BUCKET_KEY: &str = "Encryption-Bucket-Key";
/// The bucket property that holds the default encryption configuration.
const ENCRYPTION: &str = s3_identities::manifest::Setting::Encryption.property();

const HEADER: &str = "x-amz-server-side-encryption";
const KEY_HEADER: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const BUCKET_KEY_HEADER: &str = "x-amz-server-side-encryption-bucket-key-enabled";
const S3: &str = "AES256";
const KMS: &str = "aws:kms";

/// The SSE algorithm and master key that a request or a bucket's default selects.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Wanted {
    algorithm: &'static str,
    master: Option<String>,
}

fn invalid(text: &str) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, text.to_owned())
}

impl Wanted {
    fn new(algorithm: &str, master: Option<&str>) -> S3Result<Self> {
        match (algorithm, master) {
            (S3, None) => Ok(Self { algorithm: S3, master: None }),
            (S3, Some(_)) => {
                Err(invalid("a KMS key ID requires the algorithm aws:kms, got AES256"))
            }
            (KMS, master) => Ok(Self { algorithm: KMS, master: master.map(str::to_owned) }),
            _ => Err(invalid("the server-side encryption algorithm must be AES256 or aws:kms")),
        }
    }

    fn of_request(headers: &HeaderMap) -> S3Result<Option<Self>> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        if header("x-amz-server-side-encryption-context").is_some() {
            let text = "an encryption context is not supported";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        let master = header(KEY_HEADER);
        match header(HEADER) {
            Some(algorithm) => Self::new(algorithm, master).map(Some),
            None if master.is_some() => {
                Err(invalid("a KMS key ID requires x-amz-server-side-encryption: aws:kms"))
            }
            None => Ok(None),
        }
    }
}

/// Validates the default encryption of a bucket, and returns the master key that it names.
pub fn default_master_key(
    configuration: &ServerSideEncryptionConfiguration,
) -> S3Result<Option<String>> {
    let rule = configuration.rules.first().filter(|_| configuration.rules.len() == 1);
    let rule = rule.and_then(|rule| rule.apply_server_side_encryption_by_default.as_ref());
    let rule = rule.ok_or_else(|| {
        let text =
            "the encryption configuration must have exactly one Rule with a default encryption";
        S3Error::with_message(S3ErrorCode::MalformedXML, text)
    })?;
    Ok(Wanted::new(rule.sse_algorithm.as_str(), rule.kms_master_key_id.as_deref())?.master)
}

/// Rejects SSE-S3 and SSE-KMS headers on a read, because encryption is chosen only when an object
/// is written.
pub fn check_read(headers: &HeaderMap) -> S3Result<()> {
    if headers.contains_key(HEADER) || headers.contains_key(KEY_HEADER) {
        return Err(invalid("SSE-S3 and SSE-KMS headers are not allowed when reading an object"));
    }
    Ok(())
}

/// Returns the SSE algorithm of an object and, for SSE-KMS, its key ID, as a response reports them.
pub fn response_headers(
    properties: &BTreeMap<String, String>,
) -> (Option<ServerSideEncryption>, Option<String>) {
    let Some(algorithm) = properties.get(ALGORITHM) else { return (None, None) };
    let master = properties.get(MASTER).filter(|_| algorithm == KMS).cloned();
    (Some(ServerSideEncryption::from(algorithm.clone())), master)
}

/// `Some(true)` if an SSE-KMS object was written with the option of a bucket key.
pub fn bucket_key_enabled(properties: &BTreeMap<String, String>) -> Option<bool> {
    properties.contains_key(BUCKET_KEY).then_some(true)
}

/// Returns the SSE-S3 or SSE-KMS response headers for an object with these properties.
pub fn headers(properties: &BTreeMap<String, String>) -> HeaderMap {
    let (algorithm, master) = response_headers(properties);
    let mut headers = HeaderMap::new();
    let texts = [
        (HEADER, algorithm.map(|algorithm| algorithm.as_str().to_owned())),
        (KEY_HEADER, master),
        (BUCKET_KEY_HEADER, properties.get(BUCKET_KEY).cloned()),
    ];
    for (name, value) in texts {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
            headers.insert(name, value);
        }
    }
    headers
}

/// Decodes a 16-byte salt or IV from the hexadecimal property `name`.
///
/// # Errors
/// The property is missing or invalid.
pub fn hex_property(properties: &BTreeMap<String, String>, name: &str) -> S3Result<[u8; 16]> {
    let bytes = properties.get(name).and_then(|text| hex::decode(text).ok()?.try_into().ok());
    bytes.ok_or_else(|| {
        let text =
            format!("Failed to decrypt the object: its property {name} is missing or invalid");
        S3Error::with_message(S3ErrorCode::InternalError, text)
    })
}

/// Returns the salt of an object in the segmented format, or `None` for an object in counter mode.
///
/// # Errors
/// A later release wrote the object in an unknown format, or its salt is missing.
pub fn segmented_salt(properties: &BTreeMap<String, String>) -> S3Result<Option<Salt>> {
    match properties.get(ENCRYPTION_FORMAT).map(String::as_str) {
        None => Ok(None),
        Some(SEGMENTED) => hex_property(properties, SALT).map(Some),
        Some(other) => {
            let text = format!("this gateway cannot decrypt the format {other}: upgrade it");
            Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
        }
    }
}

/// Whether two objects are both unencrypted, or are encrypted in one format under one version of one master key.
pub fn has_same_master_key(a: &BTreeMap<String, String>, b: &BTreeMap<String, String>) -> bool {
    fn version(properties: &BTreeMap<String, String>) -> Option<&str> {
        properties.get(SEALED)?.split(' ').next()
    }
    [ENCRYPTION_FORMAT, ALGORITHM, MASTER, BUCKET_KEY]
        .iter()
        .all(|name| a.get(*name) == b.get(*name))
        && version(a) == version(b)
}

impl Service {
    /// Whether a new SSE-KMS object has the S3 Bucket Key option, according to its request or else
    /// its bucket's default.
    async fn wants_bucket_key<T>(&self, request: &S3Request<T>, bucket: &str) -> bool {
        if let Some(value) = request.headers.get(BUCKET_KEY_HEADER) {
            return value.as_bytes().eq_ignore_ascii_case(b"true");
        }
        let Ok(bucket) = self.bucket_of_request(request, bucket).await else { return false };
        let found: Option<ServerSideEncryptionConfiguration> =
            configuration::read(&bucket.metadata, ENCRYPTION).unwrap_or_default();
        found.is_some_and(|configuration| {
            configuration.rules.iter().any(|rule| rule.bucket_key_enabled == Some(true))
        })
    }

    /// Returns the bucket's default encryption, which applies to writes without SSE headers.
    async fn wanted_by<T>(&self, request: &S3Request<T>, bucket: &str) -> S3Result<Option<Wanted>> {
        let bucket = match self.bucket_of_request(request, bucket).await {
            // Without master keys nothing can be encrypted, so a user who may write but not read
            // the bucket is not denied.
            Err(error)
                if *error.code() == S3ErrorCode::AccessDenied && self.key_provider.is_none() =>
            {
                return Ok(None);
            }
            bucket => bucket?,
        };
        let found: Option<ServerSideEncryptionConfiguration> =
            configuration::read(&bucket.metadata, ENCRYPTION)?;
        let rule = found.and_then(|found| found.rules.into_iter().next());
        let rule = rule.and_then(|rule| rule.apply_server_side_encryption_by_default);
        rule.map(|rule| Wanted::new(rule.sse_algorithm.as_str(), rule.kms_master_key_id.as_deref()))
            .transpose()
    }

    /// Returns the secret with which to encrypt a new object, if any, and adds the properties that
    /// are needed to decrypt it.
    pub(crate) async fn encrypt<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
        properties: &mut BTreeMap<String, String>,
    ) -> S3Result<Option<Secret>> {
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let wanted = Wanted::of_request(&request.headers)?;
        if let Some(customer) = customer {
            if wanted.is_some() {
                return Err(invalid("SSE-C cannot be combined with SSE-S3 or SSE-KMS"));
            }
            return customer.begin(properties).map(Some);
        }
        let wanted = match wanted {
            Some(wanted) => wanted,
            None => match self.wanted_by(request, bucket).await? {
                Some(wanted) => wanted,
                None => return Ok(None),
            },
        };
        let salt = new_salt()?;
        let made = self.key_provider.make(wanted.master.as_deref(), &salt).await?;
        properties.insert(ALGORITHM.to_owned(), wanted.algorithm.to_owned());
        properties.insert(MASTER.to_owned(), made.master);
        if wanted.algorithm == KMS && self.wants_bucket_key(request, bucket).await {
            properties.insert(BUCKET_KEY.to_owned(), true.to_string());
        }
        if let Some(sealed) = made.sealed {
            properties.insert(SEALED.to_owned(), sealed);
        }
        let key = Box::new(ObjectKey::create(&made.key, &salt, properties));
        Ok(Some(Secret::Segmented { key, hides_digests: wanted.algorithm != S3 }))
    }

    /// Returns the secret that decrypts an object with these properties, or `None` if the object is
    /// not encrypted.
    pub(crate) async fn secret(
        &self,
        properties: &BTreeMap<String, String>,
        customer: Option<&CustomerKey>,
    ) -> S3Result<Option<Secret>> {
        let Some(algorithm) = properties.get(ALGORITHM) else {
            return customer_keys::open(properties, customer);
        };
        if customer.is_some() {
            let text = "the object is not encrypted with SSE-C";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        let master = properties.get(MASTER).map(String::as_str).unwrap_or_default();
        let sealed = properties.get(SEALED).map(String::as_str);
        let Some(salt) = segmented_salt(properties)? else {
            let beginning = hex_property(properties, BEGINNING)?;
            let key = self.key_provider.find(master, sealed, &beginning).await?;
            return Ok(Some(Secret::CounterMode(counter_mode::Key { key, beginning })));
        };
        let key =
            Box::new(ObjectKey::new(&self.key_provider.find(master, sealed, &salt).await?, &salt));
        if !key.belongs_to(properties) {
            return Err(master_keys::incorrect(master));
        }
        Ok(Some(Secret::Segmented { key, hides_digests: algorithm != S3 }))
    }

    pub(crate) async fn put_bucket_encryption(
        &self,
        request: S3Request<PutBucketEncryptionInput>,
    ) -> S3Result<S3Response<PutBucketEncryptionOutput>> {
        let PutBucketEncryptionInput { bucket, server_side_encryption_configuration, .. } =
            &request.input;
        let master = default_master_key(server_side_encryption_configuration)?;
        // Check that the master key exists, because a missing key would make every write to the
        // bucket fail.
        self.key_provider.make(master.as_deref(), &[0; 16]).await?;
        let text = to_text(server_side_encryption_configuration)?;
        self.configure(&request, bucket, ENCRYPTION, text).await?;
        Ok(S3Response::new(PutBucketEncryptionOutput::default()))
    }

    pub(crate) async fn get_bucket_encryption(
        &self,
        request: S3Request<GetBucketEncryptionInput>,
    ) -> S3Result<S3Response<GetBucketEncryptionOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let found = configuration::read(&bucket.metadata, ENCRYPTION)?;
        let none =
            || missing(S3ErrorCode::ServerSideEncryptionConfigurationNotFoundError, "encryption");
        let server_side_encryption_configuration = Some(found.ok_or_else(none)?);
        Ok(S3Response::new(GetBucketEncryptionOutput { server_side_encryption_configuration }))
    }

    pub(crate) async fn delete_bucket_encryption(
        &self,
        request: S3Request<DeleteBucketEncryptionInput>,
    ) -> S3Result<S3Response<DeleteBucketEncryptionOutput>> {
        self.configure(&request, &request.input.bucket, ENCRYPTION, String::new()).await?;
        let output = DeleteBucketEncryptionOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_asked_for_makes_sense_or_is_rejected() {
        let wanted = |pairs: &[(&'static str, &'static str)]| {
            let headers = pairs.iter().map(|(name, value)| {
                (http::HeaderName::from_static(name), HeaderValue::from_static(value))
            });
            Wanted::of_request(&headers.collect())
        };
        assert_eq!(wanted(&[]).unwrap(), None);
        assert_eq!(wanted(&[(HEADER, S3)]).unwrap().unwrap().algorithm, S3);
        assert_eq!(
            wanted(&[(HEADER, KMS), (KEY_HEADER, "k")]).unwrap().unwrap().master.as_deref(),
            Some("k")
        );
        for wrong in
            [&[(HEADER, "aes:kms")][..], &[(KEY_HEADER, "k")], &[(HEADER, S3), (KEY_HEADER, "k")]]
        {
            assert_eq!(wanted(wrong).unwrap_err().code(), &S3ErrorCode::InvalidArgument);
        }
    }
}
