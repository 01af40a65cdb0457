//! CORS: responds to preflight requests, and adds CORS headers to responses according to the
//! bucket's rules.

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response};
use ozone_client::OzoneClient;
use s3s::dto::{CORSConfiguration, CORSRule};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::api::configuration::{self, CORS};
use crate::http::adapter::Adapter;
use crate::settings::Settings;

/// The maximum number of rules in a CORS configuration, as at AWS.
const RULES_MAX: usize = 100;
const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];

/// Validates a CORS configuration before it is stored.
pub fn check(configuration: &CORSConfiguration) -> S3Result<()> {
    let reject = |text: String| Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
    let rules = &configuration.cors_rules;
    if rules.is_empty() || rules.len() > RULES_MAX {
        return reject(format!("a CORS configuration must have 1 to {RULES_MAX} rules"));
    }
    for rule in rules {
        if let Some(method) = rule.allowed_methods.iter().find(|m| !METHODS.contains(&m.as_str())) {
            return reject(format!("{method} is not one of {}", METHODS.join(", ")));
        }
        if let Some(name) = rule.expose_headers.iter().flatten().find(|name| name.contains('*')) {
            return reject(format!("ExposeHeader must not contain a wildcard, got {name:?}"));
        }
        if let Some(age) = rule.max_age_seconds.filter(|age| *age < 0) {
            return reject(format!("MaxAgeSeconds must not be negative, got {age}"));
        }
        let texts = rule.allowed_origins.iter().chain(rule.allowed_headers.iter().flatten());
        if let Some(text) = texts.into_iter().find(|text| text.matches('*').count() > 1) {
            return reject(format!("{text:?} has more than one *"));
        }
    }
    Ok(())
}

/// Whether `text` matches `pattern`, in which at most one `*` matches any string.
fn fits(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((begin, end)) => {
            text.len() >= begin.len() + end.len() && text.starts_with(begin) && text.ends_with(end)
        }
    }
}

/// A cross-origin request, or the preflight request for one.
#[derive(Debug)]
pub struct CorsRequest {
    bucket: String,
    origin: String,
    method: String,
    /// The header names in `Access-Control-Request-Headers`, in lower case.
    headers: Vec<String>,
}

impl CorsRequest {
    /// Extracts the CORS data of a request. Returns `None` if it has no `Origin`, or is a preflight
    /// request without a method.
    pub fn of(parts: &Parts, bucket: impl FnOnce() -> String) -> Option<Self> {
        let header = |name: HeaderName| parts.headers.get(name)?.to_str().ok();
        let asked = header(ACCESS_CONTROL_REQUEST_METHOD);
        let method = match &parts.method {
            &Method::OPTIONS => asked?,
            method => asked.unwrap_or(method.as_str()),
        };
        let headers = header(ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default().split(',');
        let headers = headers.map(|name| name.trim().to_ascii_lowercase());
        let origin = header(ORIGIN)?.to_owned();
        Some(Self {
            bucket: bucket(),
            origin,
            method: method.to_owned(),
            headers: headers.filter(|name| !name.is_empty()).collect(),
        })
    }

    /// Returns the first CORS rule that allows this request's origin, method and headers.
    fn rule<'a>(&self, configuration: &'a CORSConfiguration) -> Option<&'a CORSRule> {
        let allows = |names: &Option<Vec<String>>, header: &String| {
            names.iter().flatten().any(|name| fits(&name.to_ascii_lowercase(), header))
        };
        configuration.cors_rules.iter().find(|rule| {
            rule.allowed_methods.contains(&self.method)
                && rule.allowed_origins.iter().any(|allowed| fits(allowed, &self.origin))
                && self.headers.iter().all(|header| allows(&rule.allowed_headers, header))
        })
    }

    /// Adds the `Access-Control-*` response headers with which `rule` allows this request.
    fn add_headers(&self, rule: &CORSRule, headers: &mut HeaderMap) {
        let any_origin = rule.allowed_origins.iter().any(|allowed| allowed == "*");
        let exposed = rule.expose_headers.as_deref().unwrap_or_default().join(", ");
        let age = rule.max_age_seconds.map(|age| age.to_string()).unwrap_or_default();
        for (name, value) in [
            (ACCESS_CONTROL_ALLOW_ORIGIN, if any_origin { "*" } else { &self.origin }),
            (ACCESS_CONTROL_ALLOW_METHODS, &rule.allowed_methods.join(", ")),
            (ACCESS_CONTROL_ALLOW_HEADERS, &self.headers.join(", ")),
            (ACCESS_CONTROL_EXPOSE_HEADERS, &exposed),
            (ACCESS_CONTROL_MAX_AGE, &age),
            (VARY, "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"),
        ] {
            if let Ok(value) = HeaderValue::from_str(value)
                && !value.is_empty()
            {
                headers.insert(name, value);
            }
        }
    }
}

/// Looks up the CORS rules of buckets, and applies them to requests.
pub struct CorsRules {
    client: OzoneClient,
    volume: String,
}

impl CorsRules {
    /// Creates the CORS handler for the buckets in the gateway's volume.
    pub fn new(client: OzoneClient, settings: &Settings) -> Self {
        Self { client, volume: settings.volume.clone() }
    }

    /// Extracts the CORS data of a request, for the bucket with which `adapter` serves it.
    pub fn visit(parts: &Parts, adapter: &Adapter) -> Option<CorsRequest> {
        CorsRequest::of(parts, || adapter.resource(parts).map(|it| it.bucket).unwrap_or_default())
    }

    async fn rules(&self, visit: &CorsRequest) -> Option<CORSConfiguration> {
        let bucket = self.client.bucket(&self.volume, &visit.bucket).await.ok()?;
        configuration::read(&bucket.metadata, CORS).ok()?
    }

    /// Whether a rule of the bucket allows a cross-origin request.
    pub async fn allows(&self, parts: &Parts, adapter: &Adapter) -> bool {
        let Some(visit) = Self::visit(parts, adapter) else { return false };
        self.rules(&visit).await.is_some_and(|rules| visit.rule(&rules).is_some())
    }

    /// Responds to a CORS preflight request, with 403 if no rule of the bucket allows it.
    pub async fn answer(&self, visit: Option<CorsRequest>) -> S3Result<Response<Body>> {
        let Some(visit) = visit else {
            let text = "a CORS preflight request requires the headers Origin and Access-Control-Request-Method";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        };
        let rules = self.rules(&visit).await;
        let Some(rule) = rules.as_ref().and_then(|rules| visit.rule(rules)) else {
            let text = "no CORS rule of the bucket allows this origin, method and headers";
            let mut error =
                S3Error::with_message(S3ErrorCode::Custom("AccessForbidden".into()), text);
            error.set_status_code(http::StatusCode::FORBIDDEN);
            return Err(error);
        };
        let mut answer = Response::new(Body::empty());
        visit.add_headers(rule, answer.headers_mut());
        Ok(answer)
    }

    /// Adds CORS headers to the response to a cross-origin request, if a rule of the bucket allows
    /// the request.
    pub async fn add_headers(&self, visit: Option<CorsRequest>, headers: &mut HeaderMap) {
        let Some(visit) = visit else { return };
        if let Some(rules) = self.rules(&visit).await
            && let Some(rule) = visit.rule(&rules)
        {
            visit.add_headers(rule, headers);
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn visit(method: &str, headers: &[(&str, &str)]) -> Option<CorsRequest> {
        let mut request = Request::builder().method(method).uri("/photos/a%20b");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        CorsRequest::of(&request.body(()).unwrap().into_parts().0, || "photos".to_owned())
    }

    fn rules(origin: &str) -> CORSConfiguration {
        let rule = CORSRule {
            allowed_headers: Some(vec!["X-Amz-*".to_owned()]),
            allowed_methods: vec!["PUT".to_owned()],
            allowed_origins: vec![origin.to_owned()],
            expose_headers: Some(vec!["ETag".to_owned()]),
            id: None,
            max_age_seconds: Some(60),
        };
        CORSConfiguration { cors_rules: vec![rule] }
    }

    #[test]
    fn a_page_may_call_as_the_rules_of_the_bucket_say() {
        let asks = |origin, header| {
            let headers = [
                ("origin", origin),
                ("access-control-request-method", "PUT"),
                ("access-control-request-headers", header),
            ];
            visit("OPTIONS", &headers).unwrap()
        };
        let rules = rules("https://*.example.org");
        let page = asks("https://a.example.org", "X-Amz-Date");
        let mut headers = HeaderMap::new();
        page.add_headers(page.rule(&rules).unwrap(), &mut headers);
        assert_eq!(headers[ACCESS_CONTROL_ALLOW_ORIGIN], "https://a.example.org");
        assert_eq!(headers[ACCESS_CONTROL_MAX_AGE], "60");
        assert!(asks("https://a.example.net", "x-amz-date").rule(&rules).is_none());
        assert!(asks("https://a.example.org", "cookie").rule(&rules).is_none());
        assert!(
            visit("GET", &[("origin", "https://a.example.org")]).unwrap().rule(&rules).is_none()
        );
        assert!(visit("GET", &[]).is_none());
        assert!(visit("OPTIONS", &[("origin", "x")]).is_none());
    }

    #[test]
    fn rules_that_make_no_sense_are_rejected() {
        assert!(check(&rules("*")).is_ok());
        assert!(check(&rules("*.*")).is_err());
        assert!(check(&CORSConfiguration { cors_rules: Vec::new() }).is_err());
    }
}
