//! What conditions of policies can ask about a request.

use http::request::Parts;
use http::{Extensions, HeaderMap, Uri};
use ozone_http::{OverTls, Remote};
use s3_policy::Context;

use crate::api::tags::tags_of;
use crate::authn::signature::{Kind, Signed};

/// How a request was signed, in the words of `s3:authType` and `s3:signatureversion`.
#[derive(Clone, Copy)]
pub struct Signing {
    place: &'static str,
    version: &'static str,
}

impl Signing {
    /// Of a request that still has its signature.
    pub fn of(parts: &Parts, signed: &Signed) -> Self {
        let in_header =
            parts.headers.get(http::header::AUTHORIZATION).is_some_and(|header| !header.is_empty());
        Self {
            place: if in_header { "REST-HEADER" } else { "REST-QUERY-STRING" },
            ..Self::of_form(signed)
        }
    }

    /// Of a browser's form.
    pub fn of_form(signed: &Signed) -> Self {
        let version = if matches!(signed.kind, Kind::V2) { "AWS" } else { "AWS4-HMAC-SHA256" };
        Self { place: "POST", version }
    }
}

/// All that is known before the call is carried out.
pub fn context_of(
    headers: &HeaderMap,
    uri: &Uri,
    caller: Option<&str>,
    extensions: &Extensions,
) -> Context {
    let mut context = s3_policy::context(caller, chrono::Utc::now().timestamp_millis());
    let mut add =
        |name: String, value: &str| context.entry(name).or_default().push(value.to_owned());
    for (name, value) in headers {
        let Ok(value) = value.to_str() else { continue };
        match name.as_str() {
            "referer" => add("aws:referer".to_owned(), value),
            "user-agent" => add("aws:useragent".to_owned(), value),
            "if-match" | "if-none-match" => add(format!("s3:{name}"), value),
            name if name.starts_with("x-amz-") => add(format!("s3:{name}"), value),
            _ => {}
        }
    }
    for (name, value) in form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
        if ["prefix", "delimiter", "max-keys", "versionId"].contains(&&*name) {
            add(format!("s3:{}", name.to_ascii_lowercase()), &value);
        }
    }
    if let Some(remote) = extensions.get::<Remote>() {
        add("aws:sourceip".to_owned(), &remote.0.to_canonical().to_string());
    }
    if let Some(signing) = extensions.get::<Signing>() {
        add("s3:authtype".to_owned(), signing.place);
        add("s3:signatureversion".to_owned(), signing.version);
    }
    let is_secure = extensions.get::<OverTls>().is_some();
    add("aws:securetransport".to_owned(), if is_secure { "true" } else { "false" });
    let tags = headers.get("x-amz-tagging").and_then(|tags| tags.to_str().ok());
    for (name, value) in tags_of(tags).unwrap_or_default() {
        add("s3:requestobjecttagkeys".to_owned(), &name);
        add(format!("s3:requestobjecttag/{name}"), &value);
    }
    context
}

/// Adds what only the body of a call says, of the object at this position in it.
pub fn with_body(mut context: Context, input: &dyn std::any::Any, at: usize) -> Context {
    if let Some(many) = input.downcast_ref::<s3s::dto::DeleteObjectsInput>() {
        let object = many.delete.objects.get(at);
        let version = object.and_then(|object| object.version_id.clone());
        let etag = object.and_then(|object| Some(object.e_tag.as_ref()?.value().to_owned()));
        for (name, value) in [("s3:versionid", version), ("s3:if-match", etag)] {
            context.remove(name);
            context.extend(value.map(|value| (name.to_owned(), vec![value])));
        }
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
