//! Rejects conditions whose result does not depend on the request as their author expects.

use crate::condition::{AddressRange, Condition, Kind};
use crate::keys::{self, EXISTING_TAG, HEADER, Place, REQUEST_TAG};
use crate::pattern::fits;

/// The request headers that can be condition keys, without `x-amz-`.
const HEADERS: [&str; 30] = [
    "acl",
    "bypass-governance-retention",
    "checksum-*",
    "content-sha256",
    "copy-source",
    "copy-source-*",
    "expected-bucket-owner",
    "grant-full-control",
    "grant-read",
    "grant-read-acp",
    "grant-write",
    "grant-write-acp",
    "meta-?*",
    "metadata-directive",
    "bucket-object-lock-enabled",
    "object-lock-legal-hold",
    "object-lock-mode",
    "object-lock-retain-until-date",
    "object-ownership",
    "sdk-checksum-algorithm",
    "server-side-encryption",
    "server-side-encryption-aws-kms-key-id",
    "server-side-encryption-bucket-key-enabled",
    "server-side-encryption-context",
    "server-side-encryption-customer-algorithm",
    "server-side-encryption-customer-key-md5",
    "storage-class",
    "tagging",
    "tagging-directive",
    "website-redirect-location",
];

/// Returns the operator types, besides string operators, that can compare the values of a condition
/// key. Returns `None` if the values are free text.
fn kinds_of(key: &str) -> Option<&'static [Kind]> {
    Some(match key {
        "aws:sourceip" => &[Kind::Address],
        "aws:currenttime" | "s3:x-amz-object-lock-retain-until-date" => &[Kind::Date],
        "aws:epochtime" => &[Kind::Date, Kind::Number],
        "aws:securetransport" | "sts:authentication" => &[Kind::Bool],
        "s3:max-keys" => &[Kind::Number],
        "aws:principaltype" | "s3:authtype" | "s3:signatureversion" | "s3:x-amz-acl" => &[],
        _ => return None,
    })
}

pub(super) fn validate(condition: &Condition, place: Place) -> Result<(), String> {
    let Condition { operator, key, kind, if_exists, values, .. } = condition;
    let is_unknown_header =
        key.strip_prefix(HEADER).is_some_and(|name| !HEADERS.iter().any(|it| fits(it, name)));
    if is_unknown_header || key == EXISTING_TAG || key == REQUEST_TAG {
        return Err(format!("Policy has an invalid condition key: {key}"));
    }
    if !keys::is_available(key, place) {
        return Err(format!(
            "Policy has an invalid condition key: {key} has no value in this kind of policy"
        ));
    }
    if *kind == Kind::Null && operator != "Null" {
        return Err(format!("{operator} is not a condition operator; use Null"));
    }
    if *if_exists && operator.starts_with("ForAnyValue:") {
        return Err(format!("{operator} is ambiguous without a value; remove IfExists"));
    }
    if values.is_empty() {
        return Err(format!("{operator} has no value for {key}"));
    }
    let is_string = matches!(kind, Kind::Text { .. } | Kind::Like);
    let is_comparable = match kinds_of(key) {
        _ if is_string || *kind == Kind::Null => true,
        Some(kinds) => kinds.contains(kind),
        None => *kind != Kind::Address || key.contains('/') || key.starts_with(HEADER),
    };
    if !is_comparable {
        return Err(format!("{operator} cannot compare the values of {key}"));
    }
    for value in values.iter().map(crate::pattern::Pattern::source) {
        let mistake = match kind {
            Kind::Number if !value.parse().is_ok_and(f64::is_finite) => "is not a finite number",
            Kind::Date if matches!(value.len(), 4 | 8) && value.parse::<u32>().is_ok() => {
                "would be seconds since 1970; write a day as 2030-01-31"
            }
            Kind::Address
                if AddressRange::parse(value).is_some_and(|it| it.prefix_length > it.width) =>
            {
                "has a prefix that is longer than the address"
            }
            Kind::Address if value.ends_with('/') || value.contains('+') => {
                "has a malformed prefix length"
            }
            _ if is_string && key == "aws:sourceip" && value.contains('/') => {
                "is a range; use IpAddress or NotIpAddress"
            }
            Kind::Text { .. } if key == "aws:sourceip" && AddressRange::parse(value).is_none() => {
                "is not an IP address"
            }
            Kind::Like
                if key == "aws:sourceip"
                    && (value.is_empty()
                        || value.contains(|it: char| {
                            !it.is_ascii_hexdigit() && !".:*?".contains(it)
                        })) =>
            {
                "matches no IP address"
            }
            _ => continue,
        };
        return Err(format!("{value:?} in {operator} {mistake}"));
    }
    Ok(())
}
