//! Query parameters, responses and their headers.

use std::str::FromStr;

use om_proto::Status;
use ozone_client::ClientError;
use ozone_client::usage::UsageError;
use ozone_http::axum::http::{HeaderName, HeaderValue, StatusCode, Uri, header};
use ozone_http::axum::response::{IntoResponse, Response};
use serde_json::Value;

/// Only the console's own files run, and no script can turn a string into markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob:; connect-src 'self'; \
     media-src 'self'; frame-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub type Reply = Result<Response, Failure>;

/// A status with a message in plain text.
#[derive(Clone, Debug)]
pub struct Failure(pub StatusCode, pub String);

impl Failure {
    pub fn bad_request(message: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, message.into())
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, message.into())
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::unavailable(format!("{error:#}"))
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let status = match error.status() {
            Some(Status::PermissionDenied | Status::AccessDenied | Status::UserMismatch) => {
                StatusCode::FORBIDDEN
            }
            Some(status) if status.as_str_name().ends_with("NOT_FOUND") => StatusCode::NOT_FOUND,
            Some(Status::InternalError | Status::Timeout) => StatusCode::SERVICE_UNAVAILABLE,
            Some(_) => StatusCode::BAD_REQUEST,
            None if matches!(error, ClientError::Invalid(_)) => StatusCode::BAD_REQUEST,
            None => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(status, error.to_string())
    }
}

impl From<UsageError> for Failure {
    fn from(error: UsageError) -> Self {
        match error {
            UsageError::Client(error) => error.into(),
            UsageError::NotFound => Self(StatusCode::NOT_FOUND, error.to_string()),
            UsageError::Unsupported(message) => Self(StatusCode::NOT_IMPLEMENTED, message),
            _ => Self::unavailable(error.to_string()),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1 + "\n").into_response()
    }
}

pub fn json(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

/// A query parameter; an empty one counts as absent.
pub fn parameter<T: FromStr>(uri: &Uri, name: &str) -> Result<Option<T>, Failure> {
    let mut pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let Some((_, text)) = pairs.find(|(key, text)| key == name && !text.is_empty()) else {
        return Ok(None);
    };
    let invalid = |_| Failure::bad_request(format!("invalid value of {name}: {text}"));
    text.parse().map(Some).map_err(invalid)
}

pub fn required(uri: &Uri, name: &str) -> Result<String, Failure> {
    parameter(uri, name)?.ok_or_else(|| Failure::bad_request(format!("{name} is required")))
}

pub fn parse<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    let invalid = |error| Failure::bad_request(format!("invalid request body: {error}"));
    serde_json::from_slice(body).map_err(invalid)
}

pub async fn protect(mut response: Response) -> Response {
    const HEADERS: [(HeaderName, &str); 5] = [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
