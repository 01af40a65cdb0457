//! The IAM and STS actions that the gateway serves: caller identity, user policies and temporary
//! credentials. A user is an access key with an S3 secret; `ozone s3` creates them.

use std::collections::BTreeMap;

use chrono::{SecondsFormat, TimeDelta, Utc};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use om_proto::Status;
use ozone_client::{ClientError, OzoneClient};
use ozone_http::axum;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};
use sha2::{Digest, Sha256};

use crate::authn::sessions::{SECONDS, Session};
use crate::authn::signing_keys::Keys;
use crate::authz::condition_keys::context_of;
use crate::http::context::RequestContext;
use crate::http::errors;
use s3_policy::{AccessRequest, Verdict};

/// The maximum size of an IAM or STS request body in bytes. It exceeds the form-encoded size of all
/// policies of a user.
const BYTES_MAX: usize = 256 << 10;
/// The maximum size of a session policy in bytes. The policy is part of the session token, which is
/// sent in a header of every request.
const POLICY_MAX: usize = 4096;
/// The maximum length of a policy name in characters, as at AWS.
const NAME_MAX: usize = 128;
const USERS: &str = "arn:aws:iam:::user/";
const NAMESPACE: &str = "https://iam.amazonaws.com/doc/2010-05-08/";

/// The form parameters of an IAM or STS request, by name.
pub type IamParameters = BTreeMap<String, String>;

fn s3_error(code: &'static str, status: StatusCode, text: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text.into());
    error.set_status_code(status);
    error
}

fn invalid(text: impl Into<String>) -> S3Error {
    s3_error("ValidationError", StatusCode::BAD_REQUEST, text)
}

fn missing(text: impl Into<String>) -> S3Error {
    s3_error("NoSuchEntity", StatusCode::NOT_FOUND, text)
}

/// Whether a request is for IAM or STS instead of S3: a URL-encoded form posted to `/`.
pub fn is_asked(parts: &Parts) -> bool {
    let kind = parts.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let is_form = kind.is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded"));
    parts.method == Method::POST && parts.uri == "/" && is_form
}

/// Reads the form parameters from the body. Sets `x-amz-content-sha256` to the hash of the body,
/// because the client's signature covers that hash.
///
/// # Errors
/// The body is too large or cannot be read.
pub async fn read(parts: &mut Parts, body: axum::body::Body) -> S3Result<IamParameters> {
    let body = Limited::new(body, BYTES_MAX).collect().await;
    let body = body.map_err(|error| invalid(format!("failed to parse the request: {error}")))?;
    let body = body.to_bytes();
    if let Ok(sum) = HeaderValue::try_from(hex::encode(Sha256::digest(&body))) {
        parts.headers.insert("x-amz-content-sha256", sum);
    }
    Ok(form_urlencoded::parse(&body).into_owned().collect())
}

fn of(error: ClientError, user: &str) -> S3Error {
    match error.status() {
        Some(Status::AccessIdNotFound) => missing(format!("user {user} does not exist")),
        Some(Status::KeyNotFound) => missing(format!("{user} has no such policy")),
        Some(Status::PermissionDenied) => {
            let text = "access denied: this action requires an Ozone administrator or a user policy that allows it";
            s3_error("AccessDenied", StatusCode::FORBIDDEN, text)
        }
        Some(Status::InvalidRequest) => {
            s3_error("LimitExceeded", StatusCode::CONFLICT, error.to_string())
        }
        _ => errors::of(error),
    }
}

/// Returns the client with which to perform an IAM action on `user`: the gateway's own if the
/// caller's policies allow the action, and the caller's if no policy applies. An explicit Deny is
/// an error.
fn client_of(
    client: &OzoneClient,
    parts: &Parts,
    action: &str,
    user: &str,
) -> S3Result<OzoneClient> {
    let caller = RequestContext::of(&parts.extensions).caller.as_ref();
    let caller = caller.ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
    let own = RequestContext::of(&parts.extensions).policies.clone().unwrap_or_default();
    let own_client = caller.client(client);
    let name = Some(own_client.user());
    let question = AccessRequest {
        action: &format!("iam:{action}"),
        resource: &format!("{USERS}{user}"),
        caller: name,
        context: &context_of(&parts.headers, &parts.uri, name, &parts.extensions),
    };
    match own.principal(name).verdict(&question) {
        Verdict::Allow => Ok(client.clone()),
        Verdict::Silent => Ok(own_client.clone()),
        Verdict::Deny => {
            let text = format!("a user policy denies iam:{action}");
            Err(s3_error("AccessDenied", StatusCode::FORBIDDEN, text))
        }
    }
}

fn tagged(name: &str, text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!("<{name}>{text}</{name}>")
}

/// Serves the STS action `GetCallerIdentity`, and returns `None` for other actions. Each user is
/// reported as a separate account.
///
/// # Errors
/// The request is anonymous.
pub fn who_asks(parts: &Parts, call: &IamParameters) -> S3Result<Option<(String, String)>> {
    const ACTION: &str = "GetCallerIdentity";
    if call.get("Action").map(String::as_str) != Some(ACTION) {
        return Ok(None);
    }
    let caller = RequestContext::of(&parts.extensions).caller.as_ref();
    let id = &caller.ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?.id;
    let arn = tagged("Arn", &format!("arn:aws:iam::{id}:root"));
    Ok(Some((ACTION.to_owned(), arn + &tagged("UserId", id) + &tagged("Account", id))))
}

/// Performs an IAM or STS action. Returns the action's name and the XML of its result.
///
/// # Errors
/// The action is denied, invalid or unsupported, or the user or policy does not exist.
pub async fn answer(
    client: &OzoneClient,
    keys: &Keys,
    parts: &Parts,
    call: IamParameters,
) -> S3Result<(String, String)> {
    let field = |name: &str| call.get(name).map(String::as_str).filter(|text| !text.is_empty());
    let needed = |name: &str| {
        field(name).ok_or_else(|| invalid(format!("the parameter {name} is required")))
    };
    let action = needed("Action")?;
    if ["AssumeRole", "GetSessionToken"].contains(&action) {
        check_session_limits(&call)?;
        let found = temporary_key(keys, parts, field).await?;
        return Ok((action.to_owned(), found));
    }
    let known = ["PutUserPolicy", "GetUserPolicy", "ListUserPolicies", "DeleteUserPolicy"];
    if !known.contains(&action) {
        let text = format!(
            "{action} is not supported; manage users and access keys with `ozone admin user`"
        );
        return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
    }
    let user = needed("UserName")?;
    let asker = client_of(client, parts, action, user)?;
    let found = match action {
        "ListUserPolicies" => {
            let names = policies(&asker, user).await?.into_keys();
            let names: String = names.map(|name| tagged("member", &name)).collect();
            format!("<PolicyNames>{names}</PolicyNames><IsTruncated>false</IsTruncated>")
        }
        "GetUserPolicy" => {
            let name = needed("PolicyName")?;
            let found = policies(&asker, user).await?.remove(name);
            let document = found.ok_or_else(|| missing(format!("{user} has no policy {name}")))?;
            let document =
                utf8_percent_encode(s3_policy::document(&document), NON_ALPHANUMERIC).to_string();
            tagged("UserName", user)
                + &tagged("PolicyName", name)
                + &tagged("PolicyDocument", &document)
        }
        _ => {
            let name = needed("PolicyName")?;
            if name.chars().count() > NAME_MAX {
                return Err(invalid("PolicyName must have at most 128 characters"));
            }
            let document = match action {
                "PutUserPolicy" => Some(validated(needed("PolicyDocument")?)?),
                _ => None,
            };
            let set = asker.set_s3_user_policy(user, name, document).await;
            keys.forget(user);
            set.map_err(|error| of(error, user))?;
            String::new()
        }
    };
    Ok((action.to_owned(), found))
}

/// Rejects session restrictions that are unsupported or empty. Ignoring them would give the session
/// all permissions of its user.
fn check_session_limits(call: &IamParameters) -> S3Result<()> {
    let arn = call.iter().find(|(name, _)| name.starts_with("PolicyArns."));
    if let Some((_, arn)) = arn {
        return Err(invalid(format!(
            "PolicyArns is not supported: there is no managed policy {arn}; send a session policy in Policy"
        )));
    }
    if call.get("Policy").is_some_and(String::is_empty) {
        return Err(invalid("Policy must not be empty"));
    }
    Ok(())
}

/// Validates a user policy or session policy, and returns the text to store.
fn validated(document: &str) -> S3Result<String> {
    s3_policy::validate_user_policy(document)
        .map_err(|text| s3_error("MalformedPolicyDocument", StatusCode::BAD_REQUEST, text))
}

/// Issues temporary credentials with the caller's permissions, optionally restricted by a session
/// policy. Roles do not exist; a role ARN is only echoed in the response.
async fn temporary_key<'a>(
    keys: &Keys,
    parts: &Parts,
    field: impl Fn(&str) -> Option<&'a str>,
) -> S3Result<String> {
    let own = RequestContext::of(&parts.extensions).policies.as_ref();
    let caller = RequestContext::of(&parts.extensions)
        .caller
        .as_ref()
        .filter(|_| own.is_some_and(|own| !own.is_session));
    let user = caller.map(|caller| &*caller.id).ok_or_else(|| {
        let text = "temporary credentials can be requested only with a long-term access key";
        s3_error("AccessDenied", StatusCode::FORBIDDEN, text)
    })?;
    let seconds = field("DurationSeconds").map_or(Some(3600), |text| text.parse().ok());
    let seconds = seconds.filter(|seconds| SECONDS.contains(seconds)).ok_or_else(|| {
        invalid(format!("DurationSeconds must be from {} to {}", SECONDS.start(), SECONDS.end()))
    })?;
    let policy = field("Policy").map(validated).transpose()?;
    if field("Policy").is_some_and(|policy| policy.len() > POLICY_MAX) {
        return Err(invalid(format!("a session policy must not exceed {POLICY_MAX} bytes")));
    }
    let end = Utc::now() + TimeDelta::seconds(seconds);
    let number = uuid::Uuid::new_v4().simple().to_string();
    let session = Session { user: user.to_owned(), until: end.timestamp(), policy, number };
    let token = session.to_token();
    let (secret, _) = keys.temporary_secret(user, &token).await?;
    let end = end.to_rfc3339_opts(SecondsFormat::Secs, true);
    let given = tagged("AccessKeyId", user)
        + &tagged("SecretAccessKey", &secret)
        + &tagged("SessionToken", &token)
        + &tagged("Expiration", &end);
    let credentials = format!("<Credentials>{given}</Credentials>");
    let Some(role) = field("RoleArn") else { return Ok(credentials) };
    let name = field("RoleSessionName").unwrap_or_default();
    let assumed = tagged("Arn", &format!("{role}/{name}"))
        + &tagged("AssumedRoleId", &format!("{user}:{name}"));
    Ok(format!("{credentials}<AssumedRoleUser>{assumed}</AssumedRoleUser>"))
}

async fn policies(asker: &OzoneClient, user: &str) -> S3Result<BTreeMap<String, String>> {
    asker.s3_user_policies(user).await.map_err(|error| of(error, user))
}

/// Builds the HTTP response for the result or error of an action, in IAM's XML format.
pub fn complete(answered: S3Result<(String, String)>, id: &str) -> Response<Body> {
    let id = tagged("RequestId", id);
    let (status, text) = match answered {
        Ok((action, found)) => {
            let result = if found.is_empty() {
                found
            } else {
                format!("<{action}Result>{found}</{action}Result>")
            };
            let meta = format!("<ResponseMetadata>{id}</ResponseMetadata>");
            (
                StatusCode::OK,
                format!(
                    "<{action}Response xmlns=\"{NAMESPACE}\">{result}{meta}</{action}Response>"
                ),
            )
        }
        Err(error) => {
            let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            let kind = if status.is_server_error() { "Receiver" } else { "Sender" };
            let error = tagged("Type", kind)
                + &tagged("Code", error.code().as_str())
                + &tagged("Message", error.message().unwrap_or_default());
            (
                status,
                format!(
                    "<ErrorResponse xmlns=\"{NAMESPACE}\"><Error>{error}</Error>{id}</ErrorResponse>"
                ),
            )
        }
    };
    let mut answer = Response::new(Body::from(text));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/xml"));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn texts_of_users_stay_texts() {
        let answer = complete(Err(missing("there is no user <b>&")), "7");
        assert_eq!(answer.status(), StatusCode::NOT_FOUND);
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        let text = String::from_utf8(body.to_vec()).unwrap();
        assert!(
            text.contains(
                "<Code>NoSuchEntity</Code><Message>there is no user &lt;b&gt;&amp;</Message>"
            ),
            "{text}"
        );
    }

    #[test]
    fn a_form_to_a_bucket_is_a_call_of_s3() {
        let asked = |path: &str, kind: &str| {
            let request = http::Request::post(path).header(CONTENT_TYPE, kind).body(()).unwrap();
            is_asked(&request.into_parts().0)
        };
        assert!(asked("/", "application/x-www-form-urlencoded; charset=utf-8"));
        assert!(!asked("/b", "application/x-www-form-urlencoded"));
        assert!(!asked("/?delete", "application/x-www-form-urlencoded"));
        assert!(!asked("/", "multipart/form-data; boundary=x"));
    }
}
