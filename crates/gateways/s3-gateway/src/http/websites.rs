//! Static website hosting. A bucket is served at `bucket.domain` for each domain of
//! `ozonide.s3.website.domains`, as far as its policy or ACLs allow anonymous reads.

use std::ops::RangeInclusive;

use http::header::{
    ACCEPT_ENCODING, CONTENT_TYPE, HOST, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE,
    IF_UNMODIFIED_SINCE, LOCATION, RANGE,
};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::configuration::{self, missing, to_text};
use crate::http::errors::{self, excerpt, invalid_argument};
use crate::http::server::Server;
use crate::resource::Resource;
use crate::service::Service;

const PROPERTY: &str = s3_identities::manifest::Setting::Website.property();
/// The range, conditional and encoding headers that are forwarded from a website request to the
/// read of the object.
const PASSED_ON: [http::HeaderName; 7] = [
    RANGE,
    IF_RANGE,
    IF_MATCH,
    IF_NONE_MATCH,
    IF_MODIFIED_SINCE,
    IF_UNMODIFIED_SINCE,
    ACCEPT_ENCODING,
];
/// The maximum number of routing rules in a website configuration, as at AWS.
const ROUTING_RULES_MAX: usize = 50;
const REDIRECT: &str = "x-amz-website-redirect-location";

pub(crate) fn check(site: &WebsiteConfiguration) -> S3Result<()> {
    let rules = site.routing_rules.as_deref();
    if let Some(to) = &site.redirect_all_requests_to {
        if site.index_document.is_some() || site.error_document.is_some() || rules.is_some() {
            return Err(invalid_argument("RedirectAllRequestsTo excludes all other elements"));
        }
        return check_host(&to.host_name);
    }
    let Some(index) = &site.index_document else {
        return Err(invalid_argument("IndexDocument or RedirectAllRequestsTo is required"));
    };
    if index.suffix.is_empty() || index.suffix.contains('/') {
        return Err(invalid_argument("the Suffix of IndexDocument must be a name without a slash"));
    }
    if site.error_document.as_ref().is_some_and(|document| document.key.is_empty()) {
        return Err(invalid_argument("the Key of ErrorDocument must not be empty"));
    }
    let rules = rules.unwrap_or_default();
    if rules.len() > ROUTING_RULES_MAX {
        let count = rules.len();
        let text =
            format!("a website must have at most {ROUTING_RULES_MAX} routing rules, got {count}");
        return Err(invalid_argument(text));
    }
    rules.iter().try_for_each(check_rule)
}

fn check_host(name: &str) -> S3Result<()> {
    // A path may follow the host, as at AWS.
    if name.is_empty() || name.contains("://") || !name.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Err(invalid_argument(format!(
            "HostName must be a host name, got {}",
            excerpt(name)
        )));
    }
    Ok(())
}

fn check_rule(RoutingRule { condition, redirect }: &RoutingRule) -> S3Result<()> {
    let invalid = |text| Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
    let is_outside = |code: Option<&String>, codes: RangeInclusive<u16>| {
        code.is_some_and(|code| {
            !code.parse::<StatusCode>().is_ok_and(|code| codes.contains(&code.as_u16()))
        })
    };
    if *redirect == Redirect::default() || *condition == Some(Condition::default()) {
        return invalid("Condition and Redirect must not be empty");
    }
    if redirect.replace_key_with.is_some() && redirect.replace_key_prefix_with.is_some() {
        return invalid("ReplaceKeyWith and ReplaceKeyPrefixWith exclude each other");
    }
    let code = redirect.http_redirect_code.as_ref();
    if is_outside(code, 301..=305) && is_outside(code, 307..=308) {
        return invalid("HttpRedirectCode must be from 301 to 305, 307 or 308");
    }
    let error = condition.as_ref().and_then(|it| it.http_error_code_returned_equals.as_ref());
    if is_outside(error, 400..=599) {
        return invalid("HttpErrorCodeReturnedEquals must be from 400 to 599");
    }
    redirect.host_name.as_deref().map_or(Ok(()), check_host)
}

fn path_of(text: &str) -> String {
    let encoded = |part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string();
    text.split('/').map(encoded).collect::<Vec<_>>().join("/")
}

/// Builds a redirect response to the location `to`.
fn moved(status: StatusCode, to: &str) -> S3Result<Response<Body>> {
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = status;
    let to = utf8_percent_encode(to, percent_encoding::CONTROLS).to_string();
    let to = HeaderValue::try_from(to).map_err(S3Error::internal_error)?;
    answer.headers_mut().insert(LOCATION, to);
    Ok(answer)
}

fn page(status: StatusCode) -> Response<Body> {
    let text = format!("<!DOCTYPE html><title>{status}</title><h1>{status}</h1>\n");
    let mut answer = Response::new(Body::from(text));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    answer
}

/// Returns the status and location of the first routing rule that matches `key` and `outcome`.
/// `outcome` is the error status of the read, or `None` before the read.
fn redirected(
    site: &WebsiteConfiguration,
    host: &str,
    key: &str,
    outcome: Option<StatusCode>,
) -> Option<(StatusCode, String)> {
    let outcome = outcome.map(|status| status.as_str().to_owned());
    let rule = site.routing_rules.iter().flatten().find(|rule| {
        let condition = rule.condition.as_ref();
        let code = condition.and_then(|wanted| wanted.http_error_code_returned_equals.as_ref());
        let prefix = condition.and_then(|wanted| wanted.key_prefix_equals.as_deref());
        code == outcome.as_ref() && key.starts_with(prefix.unwrap_or_default())
    })?;
    let to = &rule.redirect;
    let prefix = rule.condition.as_ref().and_then(|wanted| wanted.key_prefix_equals.as_deref());
    let rest = key.strip_prefix(prefix.unwrap_or_default()).unwrap_or(key);
    let key = match (&to.replace_key_with, &to.replace_key_prefix_with) {
        (Some(key), _) => key.clone(),
        (None, Some(prefix)) => format!("{prefix}{rest}"),
        (None, None) => key.to_owned(),
    };
    let status = to.http_redirect_code.as_deref().and_then(|code| code.parse().ok());
    let protocol = to.protocol.as_ref().map_or("http", |protocol| protocol.as_str());
    let host = to.host_name.as_deref().unwrap_or(host);
    let status = status.unwrap_or(StatusCode::MOVED_PERMANENTLY);
    Some((status, format!("{protocol}://{host}/{}", path_of(&key))))
}

impl Server {
    /// Serves a request to a bucket's static website, applying its redirects, index document and
    /// error document.
    pub(crate) async fn show(&self, resource: Resource, parts: &Parts) -> S3Result<Response<Body>> {
        let Resource { bucket, key } = resource;
        if ![Method::GET, Method::HEAD].contains(&parts.method) {
            return Ok(page(StatusCode::METHOD_NOT_ALLOWED));
        }
        let found = self.client.bucket(&self.volume, &bucket).await.map_err(errors::of);
        let site: Option<WebsiteConfiguration> = match found {
            Ok(found) => configuration::read(&found.metadata, PROPERTY)?,
            Err(_) => None,
        };
        let Some(site) = site else { return Ok(page(StatusCode::NOT_FOUND)) };
        let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        if let Some(to) = &site.redirect_all_requests_to {
            let protocol = to.protocol.as_ref().map_or("http", |protocol| protocol.as_str());
            let to = format!("{protocol}://{}/{}", to.host_name, path_of(&key));
            return moved(StatusCode::MOVED_PERMANENTLY, &to);
        }
        if let Some((status, to)) = redirected(&site, host, &key, None) {
            return moved(status, &to);
        }
        let index = site.index_document.as_ref().map_or("index.html", |index| &index.suffix);
        let is_folder = key.is_empty() || key.ends_with('/');
        let name = if is_folder { format!("{key}{index}") } else { key.clone() };
        let answer = self.read_openly(parts, &bucket, &name, parts.method.clone()).await?;
        let status = answer.status();
        if !status.is_client_error() || status == StatusCode::PRECONDITION_FAILED {
            return match answer.headers().get(REDIRECT).and_then(|to| to.to_str().ok()) {
                Some(to) => moved(StatusCode::MOVED_PERMANENTLY, to),
                None => Ok(answer),
            };
        }
        if let Some((status, to)) = redirected(&site, host, &key, Some(status)) {
            return moved(status, &to);
        }
        if !is_folder {
            let inside = format!("{key}/{index}");
            let found = self.read_openly(parts, &bucket, &inside, Method::HEAD).await?;
            if found.status().is_success() {
                return moved(StatusCode::FOUND, &format!("/{}/", path_of(&key)));
            }
        }
        let Some(error) = &site.error_document else { return Ok(page(status)) };
        let mut answer = self.read_openly(parts, &bucket, &error.key, parts.method.clone()).await?;
        if !answer.status().is_success() {
            return Ok(page(status));
        }
        *answer.status_mut() = status;
        Ok(answer)
    }

    /// Reads an object with an anonymous S3 request.
    async fn read_openly(
        &self,
        parts: &Parts,
        bucket: &str,
        key: &str,
        method: Method,
    ) -> S3Result<Response<Body>> {
        let uri = format!("/{}/{}", path_of(bucket), path_of(key));
        let request = Request::builder().method(method).uri(uri);
        // Use the bare S3 domain as host, so that the request is parsed as path style.
        let host = self.domains.first().map_or("localhost", String::as_str);
        let mut request = request.header(HOST, host).body(Body::empty());
        if let Ok(request) = &mut request {
            for name in PASSED_ON {
                if let Some(value) = parts.headers.get(&name) {
                    request.headers_mut().insert(name, value.clone());
                }
            }
            *request.extensions_mut() = parts.extensions.clone();
        }
        self.call(request.map_err(S3Error::internal_error)?).await
    }
}

impl Service {
    pub(crate) async fn put_bucket_website(
        &self,
        request: S3Request<PutBucketWebsiteInput>,
    ) -> S3Result<S3Response<PutBucketWebsiteOutput>> {
        let input = &request.input;
        if self.settings.sites.is_empty() {
            let text = "static website hosting is disabled: ozonide.s3.website.domains is not set";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        check(&input.website_configuration)?;
        let text = to_text(&input.website_configuration)?;
        self.configure(&request, &input.bucket, PROPERTY, text).await?;
        Ok(S3Response::new(PutBucketWebsiteOutput::default()))
    }

    pub(crate) async fn get_bucket_website(
        &self,
        request: S3Request<GetBucketWebsiteInput>,
    ) -> S3Result<S3Response<GetBucketWebsiteOutput>> {
        let found: Option<WebsiteConfiguration> =
            self.configuration(&request, &request.input.bucket, PROPERTY).await?;
        let none = || missing(S3ErrorCode::NoSuchWebsiteConfiguration, "website configuration");
        let site = found.ok_or_else(none)?;
        Ok(S3Response::new(GetBucketWebsiteOutput {
            error_document: site.error_document,
            index_document: site.index_document,
            redirect_all_requests_to: site.redirect_all_requests_to,
            routing_rules: site.routing_rules,
        }))
    }

    pub(crate) async fn delete_bucket_website(
        &self,
        request: S3Request<DeleteBucketWebsiteInput>,
    ) -> S3Result<S3Response<DeleteBucketWebsiteOutput>> {
        self.configure(&request, &request.input.bucket, PROPERTY, String::new()).await?;
        Ok(S3Response::with_status(DeleteBucketWebsiteOutput::default(), StatusCode::NO_CONTENT))
    }
}
