//! Object metadata: maps the HTTP headers that are stored with an object to and from the properties
//! of its key.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName, HeaderValue};
use om_proto::object::ETAG;
use om_proto::s3::CHECKSUM;
use om_proto::s3::{
    COMMIT_TIME, COPY_OF, DELETE_MARKER, INITIATOR, LEGAL_HOLD, LOCK_MODE, LOCK_UNTIL, VERSION_ID,
    VERSION_POSITION,
};
use ozone_client::key::gdpr;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::lock;
use crate::authz::admission::OBJECT_ACL;
use crate::http::checksums;
use crate::http::part_checksums;
use crate::sse::customer_keys;
use crate::sse::encryption;

/// The standard headers that are stored with an object, each with its property name. These names
/// contain capitals, so they cannot collide with user metadata, which is lowercase.
const STORED_HEADERS: [(&str, &str); 7] = [
    ("content-type", "Content-Type"),
    ("cache-control", "Cache-Control"),
    ("content-disposition", "Content-Disposition"),
    ("content-encoding", "Content-Encoding"),
    ("content-language", "Content-Language"),
    ("expires", "Expires"),
    ("x-amz-website-redirect-location", REDIRECT),
];
/// The property with the website redirect, which a copy does not inherit.
pub const REDIRECT: &str = "Website-Redirect-Location";
/// The request and response header for [`COPY_OF`].
const COPY_OF_HEADER: &str = "x-ozonide-copy-of";
/// The prefix of the headers that carry user metadata.
const OWN: &str = "x-amz-meta-";
/// The prefix that escapes a user metadata name which collides with a property of the gateway or
/// Ozone. User metadata names are lowercase, so none can begin with it.
const ESCAPE: &str = "User-Meta-";
/// The maximum total size of an object's user metadata in bytes, as at AWS.
const OWN_BYTES_MAX: usize = 2048;
/// Internal key properties that are never returned as user metadata. Those for encryption are
/// listed elsewhere.
const INTERNAL: [&str; 3] = [ETAG, OBJECT_ACL, INITIATOR];
/// The properties that belong to one version of an object, and that a copy does not inherit.
pub const OF_VERSION: [&str; 8] = [
    VERSION_ID,
    VERSION_POSITION,
    DELETE_MARKER,
    COMMIT_TIME,
    COPY_OF,
    LOCK_MODE,
    LOCK_UNTIL,
    LEGAL_HOLD,
];

/// Returns the key properties for the standard headers and user metadata of a request.
///
/// # Errors
/// The user metadata exceeds its size limit.
pub fn of_request(headers: &HeaderMap) -> S3Result<BTreeMap<String, String>> {
    let mut properties = BTreeMap::new();
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).trim().to_owned();
    for (header, property) in STORED_HEADERS {
        let Some(value) = headers.get(header).map(text) else { continue };
        let value = match header {
            "content-encoding" => without_chunks(&value),
            _ => value,
        };
        if !value.is_empty() {
            properties.insert(property.to_owned(), value);
        }
    }
    if let Some(record) = headers.get(COPY_OF_HEADER).filter(|it| it.len() <= OWN_BYTES_MAX) {
        properties.insert(COPY_OF.to_owned(), text(record));
    }
    let mut bytes = 0;
    for (name, value) in headers {
        let Some(name) = name.as_str().strip_prefix(OWN) else { continue };
        let value = text(value);
        bytes += name.len() + value.len();
        let known: &mut String = properties.entry(property_of(name)).or_default();
        if !known.is_empty() {
            known.push(',');
        }
        known.push_str(&value);
    }
    if bytes > OWN_BYTES_MAX {
        let text = format!("user metadata must not exceed {OWN_BYTES_MAX} bytes, got {bytes}");
        return Err(S3Error::with_message(S3ErrorCode::MetadataTooLarge, text));
    }
    Ok(properties)
}

/// Returns the property name for a user metadata entry. Names are stored unchanged, as by Java
/// Ozone's gateway, unless they are reserved.
fn property_of(name: &str) -> String {
    let is_reserved = name.starts_with(CHECKSUM) || gdpr::INTERNAL.contains(&name);
    if is_reserved { format!("{ESCAPE}{name}") } else { name.to_owned() }
}

/// Removes `aws-chunked` from `Content-Encoding`, because it describes the transfer and not the
/// object.
fn without_chunks(encoding: &str) -> String {
    let codings = encoding.split(',').filter(|coding| coding.trim() != "aws-chunked");
    codings.collect::<Vec<_>>().join(",").trim().to_owned()
}

/// Whether an object with these properties has user metadata.
pub fn has_user_metadata(properties: &BTreeMap<String, String>) -> bool {
    headers(properties, false).keys().any(|name| name.as_str().starts_with(OWN))
}

/// Returns the response headers for an object with these properties. Checksum headers are included
/// only if `with_checksums` is set.
pub fn headers(properties: &BTreeMap<String, String>, with_checksums: bool) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let default = ("content-type".to_owned(), "binary/octet-stream".to_owned());
    let kept = properties.iter().filter_map(|(property, value)| {
        if INTERNAL
            .iter()
            .chain(&OF_VERSION)
            .chain(&gdpr::INTERNAL)
            .chain(&customer_keys::PROPERTIES)
            .chain(&encryption::PROPERTIES)
            .chain(&part_checksums::INTERNAL)
            .any(|internal| internal == property)
            || om_proto::inode::property::is_reserved(property)
            || om_proto::open_file::is_mark(property)
        {
            return None;
        }
        let kept = STORED_HEADERS.iter().find(|(_, known)| known == property);
        let name = match kept {
            Some((header, _)) => (*header).to_owned(),
            None if property == part_checksums::TYPE
                || checksums::NAMES.contains(&property.as_str()) =>
            {
                with_checksums.then(|| property.clone())?
            }
            None => format!("{OWN}{}", property.strip_prefix(ESCAPE).unwrap_or(property)),
        };
        Some((name, value.clone()))
    });
    let record = properties.get(COPY_OF).map(|it| (COPY_OF_HEADER.to_owned(), it.clone()));
    for (name, value) in std::iter::once(default).chain(kept).chain(record) {
        // Skip properties that are not valid HTTP headers; APIs other than S3 can write them.
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()))
        {
            headers.insert(name, value);
        }
    }
    headers.extend(lock::headers(properties));
    headers.extend(encryption::headers(properties));
    headers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_request_says_of_an_object_is_reported_with_it() {
        let mut request = HeaderMap::new();
        for (name, value) in [
            ("content-type", "text/plain"),
            ("content-encoding", "gzip, aws-chunked"),
            ("x-amz-meta-colour", "blau"),
            ("x-amz-meta-colour", "grün"),
            ("host", "x"),
        ] {
            request.append(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        let mut properties = of_request(&request).unwrap();
        assert_eq!(properties["Content-Encoding"], "gzip");
        assert_eq!(properties["colour"], "blau,grün");
        assert_eq!(properties.len(), 3);
        properties.insert(ETAG.to_owned(), "e".to_owned());
        properties.insert("x-amz-checksum-crc32".to_owned(), "c".to_owned());
        let reported = headers(&properties, false);
        assert_eq!((reported.len(), reported["content-type"].as_bytes()), (3, &b"text/plain"[..]));
        assert_eq!(headers(&properties, true)["x-amz-checksum-crc32"], "c");
        assert_eq!(headers(&BTreeMap::new(), false)["content-type"], "binary/octet-stream");
    }

    #[test]
    fn user_metadata_never_take_the_place_of_another_property() {
        let of_others =
            INTERNAL.iter().chain(&OF_VERSION).chain(&gdpr::INTERNAL).chain(&checksums::NAMES);
        let of_others = of_others.chain(&encryption::PROPERTIES).chain(&part_checksums::INTERNAL);
        for property in of_others.chain(&[part_checksums::TYPE, "User-Meta-secret"]) {
            let header = HeaderName::try_from(format!("{OWN}{property}")).unwrap();
            let request = HeaderMap::from_iter([(header.clone(), HeaderValue::from_static("v"))]);
            let properties = of_request(&request).unwrap();
            assert!(!properties.contains_key(*property), "{property}");
            assert_eq!(headers(&properties, true)[&header], "v", "{property}");
        }
    }

    #[test]
    fn properties_of_users_have_a_limit() {
        let mut request = HeaderMap::new();
        request.insert("x-amz-meta-a", HeaderValue::from_str(&"x".repeat(3000)).unwrap());
        assert_eq!(of_request(&request).unwrap_err().code(), &S3ErrorCode::MetadataTooLarge);
    }
}
