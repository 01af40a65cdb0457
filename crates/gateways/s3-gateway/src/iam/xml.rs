//! The responses and errors of IAM and STS.

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use om_proto::Status;
use ozone_client::ClientError;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::http::errors;

const IAM: &str = "https://iam.amazonaws.com/doc/2010-05-08/";
const STS: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const STS_ACTIONS: [&str; 4] =
    ["AssumeRole", "AssumeRoleWithWebIdentity", "GetCallerIdentity", "GetSessionToken"];
/// The actions for which SDKs expect a result element even though it is empty.
const EMPTY_RESULTS: [&str; 1] = ["UpdateRole"];

pub(super) fn error(code: &'static str, status: StatusCode, text: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text.into());
    error.set_status_code(status);
    error
}

pub(super) fn invalid(text: impl Into<String>) -> S3Error {
    error("ValidationError", StatusCode::BAD_REQUEST, text)
}

pub(super) fn malformed(text: String) -> S3Error {
    error("MalformedPolicyDocument", StatusCode::BAD_REQUEST, text)
}

pub(super) fn missing(text: impl Into<String>) -> S3Error {
    error("NoSuchEntity", StatusCode::NOT_FOUND, text)
}

pub(super) fn denied(text: impl Into<String>) -> S3Error {
    error("AccessDenied", StatusCode::FORBIDDEN, text)
}

pub(super) fn conflict(text: impl Into<String>) -> S3Error {
    error("DeleteConflict", StatusCode::CONFLICT, text)
}

/// Translates a rejection of the OM.
pub(super) fn failed(failure: ClientError) -> S3Error {
    let ClientError::Om(om) = &failure else { return errors::of(failure) };
    let message = om.message.clone();
    match om.status {
        Status::AccessIdNotFound | Status::KeyNotFound => missing(message),
        Status::S3SecretAlreadyExists | Status::KeyAlreadyExists => {
            error("EntityAlreadyExists", StatusCode::CONFLICT, message)
        }
        Status::QuotaExceeded => error("LimitExceeded", StatusCode::CONFLICT, message),
        Status::InvalidRequest if s3_policy::is_about_unknown_name(&message) => malformed(message),
        Status::InvalidRequest => invalid(message),
        Status::PermissionDenied | Status::UserMismatch => denied(
            "access denied: this action requires an Ozone administrator or a user policy that allows it",
        ),
        _ => errors::of(failure),
    }
}

/// Translates a rejection of an inline policy or a membership. The OM has no status for their limits, so `InvalidRequest` means `LimitExceeded`.
pub(super) fn failed_or_limited(failure: ClientError) -> S3Error {
    match failure.status() {
        Some(Status::InvalidRequest) => {
            error("LimitExceeded", StatusCode::CONFLICT, failure.to_string())
        }
        _ => failed(failure),
    }
}

pub(super) fn element(name: &str, xml: &str) -> String {
    format!("<{name}>{xml}</{name}>")
}

pub(super) fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace(|it: char| it.is_control() && it != '\n', "\u{fffd}")
}

pub(super) fn text(name: &str, text: &str) -> String {
    element(name, &escaped(text))
}

pub(super) fn time(name: &str, milliseconds: u64) -> String {
    text(name, &s3_identities::times::format(milliseconds))
}

/// An element with a policy document, which IAM returns URL-encoded.
pub(super) fn document(name: &str, stored: &str) -> String {
    text(name, &utf8_percent_encode(s3_policy::document(stored), NON_ALPHANUMERIC).to_string())
}

/// Builds the HTTP response for the result or error of an action.
pub fn respond(action: &str, answered: S3Result<String>, id: &str) -> Response<Body> {
    let (id, namespace) =
        (text("RequestId", id), if STS_ACTIONS.contains(&action) { STS } else { IAM });
    let (status, body) = match answered {
        Ok(found) => {
            let has_result = !found.is_empty() || EMPTY_RESULTS.contains(&action);
            let result =
                if has_result { element(&format!("{action}Result"), &found) } else { found };
            let meta = element("ResponseMetadata", &id);
            (
                StatusCode::OK,
                format!(
                    "<{action}Response xmlns=\"{namespace}\">{result}{meta}</{action}Response>"
                ),
            )
        }
        Err(error) => {
            let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            let kind = if status.is_server_error() { "Receiver" } else { "Sender" };
            let error = text("Type", kind)
                + &text("Code", error.code().as_str())
                + &text("Message", error.message().unwrap_or_default());
            (
                status,
                format!(
                    "<ErrorResponse xmlns=\"{namespace}\"><Error>{error}</Error>{id}</ErrorResponse>"
                ),
            )
        }
    };
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    response
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn texts_of_users_stay_texts() {
        let answer = respond("<x>", Err(missing("there is no user <b>&\0")), "7");
        assert_eq!(answer.status(), StatusCode::NOT_FOUND);
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        let text = String::from_utf8(body.to_vec()).unwrap();
        assert!(text.contains("<Code>NoSuchEntity</Code><Message>there is no user &lt;b&gt;&amp;\u{fffd}</Message>"), "{text}");
        assert!(!text.contains("<x>"), "{text}");
    }
}
