//! Collects the values of the policy condition keys for a request.

use std::collections::BTreeMap;

use chrono::{DateTime, SecondsFormat, Utc};
use http::request::Parts;
use http::{Extensions, HeaderMap, Uri};
use s3_authz::OBJECT_ACL;
use s3_policy::{Context, TLS_VERSIONS, UNKNOWN};

use crate::api::lock;
use crate::api::tags::tags_of;
use crate::authn::signature::{Kind, Signed};
use crate::http::context::RequestContext;
use crate::http::query;
use crate::sse::{customer_keys, encryption};

const PAYLOAD_HASH: &str = "x-amz-content-sha256";

/// How a request was signed, as the values of the condition keys `s3:authType`,
/// `s3:signatureversion` and `s3:x-amz-content-sha256`.
#[derive(Clone)]
pub struct Signing {
    auth_type: &'static str,
    version: &'static str,
    /// `None` if the request has none, and so does not sign its payload.
    payload_hash: Option<String>,
}

impl Signing {
    /// Describes a signed request. Must be called before the signature is removed from the request.
    pub fn of(parts: &Parts, signed: &Signed) -> Self {
        let in_header =
            parts.headers.get(http::header::AUTHORIZATION).is_some_and(|header| !header.is_empty());
        let in_query = || {
            let mut parameters = query::parse(&parts.uri).into_iter();
            parameters.find(|(name, _)| name.eq_ignore_ascii_case(PAYLOAD_HASH)).map(|it| it.1)
        };
        let hash = parts.headers.get(PAYLOAD_HASH).map(|it| String::from_utf8_lossy(it.as_bytes()));
        Self {
            payload_hash: hash.or_else(in_query).filter(|it| !it.is_empty()).map(Into::into),
            auth_type: if in_header { "REST-HEADER" } else { "REST-QUERY-STRING" },
            ..Self::of_form(signed)
        }
    }

    /// Describes a signed POST Object form.
    pub fn of_form(signed: &Signed) -> Self {
        let version = if matches!(signed.kind, Kind::V2) { "AWS" } else { "AWS4-HMAC-SHA256" };
        Self { auth_type: "POST", version, payload_hash: None }
    }
}

/// Returns the condition keys that come from a request's caller, headers, query and connection.
pub fn context_of(
    headers: &HeaderMap,
    uri: &Uri,
    caller: Option<&str>,
    extensions: &Extensions,
) -> Context {
    let mut context = s3_policy::context(caller, Utc::now().timestamp_millis());
    let mut add =
        |name: String, value: &str| context.entry(name).or_default().push(value.to_owned());
    for (name, value) in headers {
        // A byte outside ASCII must not hide a header from a Deny.
        let value = &*String::from_utf8_lossy(value.as_bytes());
        match name.as_str() {
            "referer" => add("aws:referer".to_owned(), value),
            "user-agent" => add("aws:useragent".to_owned(), value),
            "if-match" | "if-none-match" => add(format!("s3:{name}"), value),
            name if name.starts_with("x-amz-") => add(format!("s3:{name}"), value),
            _ => {}
        }
    }
    let request = RequestContext::of(extensions);
    // A read ignores the parameters of other operations, so they must not satisfy a condition.
    let is_evaluated = |name: &str| {
        request.operation.is_some_and(|operation| operation.parameters().any(|known| known == name))
    };
    for (name, value) in form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
        if ["prefix", "delimiter", "max-keys", "versionId"].contains(&&*name) && is_evaluated(&name)
        {
            add(format!("s3:{}", name.to_ascii_lowercase()), &value);
        }
    }
    if let Some(address) = request.client_address() {
        add("aws:sourceip".to_owned(), &address.to_string());
    } else if request.is_remote_a_relay {
        add(UNKNOWN.to_owned(), "aws:sourceip");
    }
    if let Some(signing) = &request.signing {
        add("s3:authtype".to_owned(), signing.auth_type);
        add("s3:signatureversion".to_owned(), signing.version);
        let hash = signing.payload_hash.as_deref().unwrap_or("UNSIGNED-PAYLOAD");
        add(format!("s3:{PAYLOAD_HASH}"), hash);
    }
    add("s3:tlsversion".to_owned(), TLS_VERSIONS[usize::from(request.is_secure)]);
    add("aws:securetransport".to_owned(), if request.is_secure { "true" } else { "false" });
    request.credential.iter().for_each(|credential| credential.describe(&mut context));
    let tags = headers.get("x-amz-tagging").map(|tags| String::from_utf8_lossy(tags.as_bytes()));
    set_request_tags(&mut context, tags_of(tags.as_deref()).unwrap_or_default());
    if headers.keys().any(|name| name.as_str().starts_with(lock::HEADERS)) {
        let header = |name: &str| headers.get(format!("{}{name}", lock::HEADERS))?.to_str().ok();
        set_lock(&mut context, header("mode"), header("retain-until-date"), header("legal-hold"));
    }
    context
}

fn replace(context: &mut Context, key: String, value: Option<String>) {
    context.remove(&key);
    context.extend(value.map(|value| (key, vec![value])));
}

/// Replaces the condition keys of the lock that a request sets. Each has AWS's name, and that of its header.
fn set_lock(context: &mut Context, mode: Option<&str>, until: Option<&str>, hold: Option<&str>) {
    const DAY_SECONDS: u64 = 24 * 3600;
    let seconds = until
        .and_then(|it| DateTime::parse_from_rfc3339(it).ok())
        .map(|until| u64::try_from((until.to_utc() - Utc::now()).num_seconds()).unwrap_or(0));
    let days = seconds.map(|seconds| seconds.div_ceil(DAY_SECONDS).to_string());
    replace(context, "s3:object-lock-remaining-retention-days".to_owned(), days);
    for (name, value) in [("mode", mode), ("retain-until-date", until), ("legal-hold", hold)] {
        for prefix in ["s3:", "s3:x-amz-"] {
            replace(context, format!("{prefix}object-lock-{name}"), value.map(str::to_owned));
        }
    }
}

/// The condition key that lists the keys of the tags that a request sets.
pub const REQUEST_TAG_KEYS: &str = "s3:requestobjecttagkeys";

/// Replaces the condition keys for the tags that the request sets.
pub fn set_request_tags(context: &mut Context, tags: impl IntoIterator<Item = (String, String)>) {
    context.retain(|key, _| !key.starts_with("s3:requestobjecttag"));
    for (name, value) in tags {
        context.entry(format!("s3:requestobjecttag/{name}")).or_default().push(value);
        context.entry(REQUEST_TAG_KEYS.to_owned()).or_default().push(name);
    }
}

/// Replaces the condition keys that begin with `prefix` and end with the key of a tag.
pub fn set_resource_tags<'a>(
    context: &mut Context,
    prefix: &str,
    tags: impl IntoIterator<Item = (&'a String, &'a String)>,
) {
    context.retain(|key, _| !key.starts_with(prefix));
    for (name, value) in tags {
        context
            .entry(s3_policy::condition_key(&format!("{prefix}{name}")))
            .or_default()
            .push(value.clone());
    }
}

/// Sets the encryption and ACL condition keys of a request for a part from the properties of its
/// multipart upload, because that request cannot carry these headers itself.
pub fn set_upload(context: &mut Context, upload: &BTreeMap<String, String>) {
    let (algorithm, kms_key) = encryption::response_headers(upload);
    let has_customer_key = customer_keys::PROPERTIES.iter().any(|name| upload.contains_key(*name));
    for (header, value) in [
        ("server-side-encryption", algorithm.as_ref().map(|it| it.as_str())),
        ("server-side-encryption-aws-kms-key-id", kms_key.as_deref()),
        ("server-side-encryption-customer-algorithm", has_customer_key.then_some("AES256")),
        ("acl", upload.get(OBJECT_ACL).map(String::as_str).filter(|acl| !acl.starts_with('<'))),
    ] {
        replace(context, format!("s3:x-amz-{header}"), value.map(str::to_owned));
    }
}

/// Adds the condition keys that come from the request body, in place of headers that the operation ignores. For `DeleteObjects`, `at` is the index
/// of the object in the request.
pub fn with_body(mut context: Context, input: &dyn std::any::Any, at: usize) -> Context {
    if let Some(many) = input.downcast_ref::<s3s::dto::DeleteObjectsInput>() {
        let object = many.delete.objects.get(at);
        let version = object.and_then(|object| object.version_id.clone());
        let etag = object.and_then(|object| Some(object.e_tag.as_ref()?.value().to_owned()));
        for (name, value) in [("s3:versionid", version), ("s3:if-match", etag)] {
            replace(&mut context, name.to_owned(), value);
        }
    }
    if let Some(put) = input.downcast_ref::<s3s::dto::PutObjectRetentionInput>() {
        let retention = put.retention.as_ref();
        let mode = retention.and_then(|it| Some(it.mode.as_ref()?.as_str()));
        let until =
            retention.and_then(|it| crate::service::date(it.retain_until_date.as_ref()?).ok());
        let until = until.map(|it| it.to_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true));
        set_lock(&mut context, mode, until.as_deref(), None);
    }
    if let Some(put) = input.downcast_ref::<s3s::dto::PutObjectLegalHoldInput>() {
        let status = put.legal_hold.as_ref().and_then(|it| Some(it.status.as_ref()?.as_str()));
        set_lock(&mut context, None, None, status);
    }
    if let Some(put) = input.downcast_ref::<s3s::dto::PutBucketOwnershipControlsInput>() {
        let rules = put.ownership_controls.rules.iter();
        let values = rules.map(|rule| rule.object_ownership.as_str().to_owned()).collect();
        context.insert("s3:x-amz-object-ownership".to_owned(), values);
    }
    if let Some(tagging) = input.downcast_ref::<s3s::dto::PutObjectTaggingInput>() {
        let tags = tagging.tagging.tag_set.iter().cloned();
        let tags = tags.map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
        set_request_tags(&mut context, tags);
    }
    if let Some(new) = input.downcast_ref::<s3s::dto::CreateBucketInput>() {
        let location =
            new.create_bucket_configuration.as_ref().and_then(|it| it.location_constraint.as_ref());
        context.extend(
            location.map(|it| ("s3:locationconstraint".to_owned(), vec![it.as_str().to_owned()])),
        );
    }
    context
}
