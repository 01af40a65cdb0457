//! The console's calls to the STS of the S3 gateway.

use std::time::Duration;

use ozone_http::axum::body::{Body, to_bytes};
use ozone_http::axum::http::{HeaderMap, Method, StatusCode};
use ozone_http::axum::response::Response;
use s3_identities::times;

use crate::gateway::{Credentials, Gateway, Target};
use crate::relay::{self, ERROR_BYTES_MAX};
use crate::reply::Failure;

const TIMEOUT: Duration = Duration::from_secs(15);
const REVOKED: [&str; 4] =
    ["InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken"];

/// The user that an access key belongs to, and the key's restrictions.
#[derive(Clone)]
pub struct Holder {
    pub user: String,
    /// Whether the key has an expiry or a narrowing policy, or its user could not be verified. Such a key opens only the data pages.
    pub is_restricted: bool,
    /// When the key expires, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// Whether the user was an administrator at the login, for the pages that must open while no Ozone Manager responds.
    pub is_administrator: bool,
    /// When the user's sessions were last ended, in milliseconds since 1970, or 0.
    pub sessions_ended: u64,
}

impl Holder {
    /// Whether a login that began with the holder `first` is still valid: the user is the same, and their sessions have not been ended since.
    pub fn continues(&self, first: &Self) -> bool {
        self.user == first.user && self.sessions_ended <= first.sessions_ended
    }
}

/// The text of the first element with this name.
fn field(body: &[u8], name: &str) -> Option<String> {
    let document = roxmltree::Document::parse(str::from_utf8(body).ok()?).ok()?;
    Some(document.descendants().find(|node| node.tag_name().name() == name)?.text()?.to_owned())
}

/// Whether an error of the gateway says that the credentials are not valid.
pub fn is_revoked(error: &[u8]) -> bool {
    field(error, "Code").is_some_and(|code| REVOKED.contains(&&*code))
}

async fn read(
    response: impl Future<Output = anyhow::Result<Response>>,
) -> Result<(StatusCode, Vec<u8>), Failure> {
    let whole = async {
        let (head, body) = response.await?.into_parts();
        anyhow::Ok((
            head.status,
            to_bytes(body, ERROR_BYTES_MAX).await.unwrap_or_default().to_vec(),
        ))
    };
    Ok(tokio::time::timeout(TIMEOUT, whole).await.map_err(|_| relay::timed_out())??)
}

fn failure(status: StatusCode, error: &[u8]) -> Failure {
    let [code, message] = ["Code", "Message"].map(|name| field(error, name).unwrap_or_default());
    let is_rejected = status.is_client_error() && code != "IDPCommunicationError";
    let own = if is_rejected { StatusCode::FORBIDDEN } else { StatusCode::SERVICE_UNAVAILABLE };
    Failure(own, format!("the S3 gateway returned {} {code}: {message}", status.as_u16()))
}

/// Calls `GetCallerIdentity`, and returns `None` if the credentials are invalid. A gateway without that action treats the request as `ListBuckets`.
pub async fn identify(
    gateway: &Gateway,
    credentials: &Credentials,
) -> Result<Option<Holder>, Failure> {
    let target = Target {
        path: String::new(),
        query: vec![("Action".to_owned(), "GetCallerIdentity".to_owned())],
    };
    let (status, body) =
        read(gateway.send(credentials, Method::GET, &target, HeaderMap::new(), Body::empty()))
            .await?;
    let user = field(&body, "UserId").unwrap_or_else(|| credentials.access_key.clone());
    let expires_ms = field(&body, "Expiration").and_then(|text| times::instant(&text));
    let sessions_ended = field(&body, "SessionsEnded").and_then(|it| it.parse().ok()).unwrap_or(0);
    let is_restricted = field(&body, "IsRestricted").is_some();
    let holder =
        Holder { user, is_restricted, expires_ms, is_administrator: false, sessions_ended };
    match field(&body, "Code").as_deref() {
        _ if status.is_success() => Ok(Some(holder)),
        _ if is_revoked(&body) => Ok(None),
        Some("AccessDenied") => Ok(Some(Holder { is_restricted: true, ..holder })),
        _ => Err(failure(status, &body)),
    }
}

/// Calls `AssumeRoleWithWebIdentity`. Fails with 403 if the gateway rejects the tokens, or the role does not trust them. With an access
/// token, STS also queries UserInfo.
pub async fn assume_role(
    gateway: &Gateway,
    role: &str,
    session: &str,
    seconds: u64,
    (id_token, access_token): (&str, Option<&str>),
    withheld_claims: &[String],
) -> Result<Credentials, Failure> {
    let form = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("RoleArn", &s3_policy::roles::arn("/", role)),
        ("RoleSessionName", session),
        ("DurationSeconds", &seconds.to_string()),
        ("WebIdentityToken", id_token),
    ];
    let form = form.into_iter().chain(access_token.map(|it| ("WebIdentityAccessToken", it)));
    let member = |(at, name): (usize, _)| (format!("WithheldClaims.member.{}", at + 1), name);
    let withheld: Vec<(String, &String)> = withheld_claims.iter().enumerate().map(member).collect();
    let form = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .extend_pairs(withheld)
        .finish();
    let (status, body) = read(gateway.post_form(form)).await?;
    let issued = || {
        Some(Credentials {
            session_token: Some(field(&body, "SessionToken")?),
            expires_ms: Some(times::instant(&field(&body, "Expiration")?)?),
            ..Credentials::new(field(&body, "AccessKeyId")?, field(&body, "SecretAccessKey")?)
        })
    };
    issued().ok_or_else(|| failure(status, &body))
}
