//! The HTTP port: who calls, and bodies in chunks of their own.

use std::sync::Arc;

use chrono::Utc;
use futures_util::TryStreamExt;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use ozone_client::OzoneClient;
use ozone_daemon::audit::{AuditLog, operation};
use ozone_http::Remote;
use ozone_http::axum::{self, Router};
use s3s::host::MultiDomain;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::audit;
use crate::authn::caller::{Caller, check_signer, identify};
use crate::authn::iam;
use crate::authn::sessions;
use crate::authn::signature::{self, Kind, Signed};
use crate::authn::signing_keys::{Keys, SigningKey};
use crate::authn::tenants::Tenants;
use crate::authz::condition_keys::Signing;
use crate::http::body_limits::Intake;
use crate::http::chunked::{Trailers, decode};
use crate::http::cors::Visitors;
use crate::http::expect_continue::Leave;
use crate::http::memory_budget::Room;
use crate::http::post_object;
use crate::http::rate_limit::Rate;
use crate::http::signed_body::{self, ChunkGuard, Refused};
use crate::place::Place;
use crate::service::{RequestId, Service};

/// Twice what AWS takes: the token of a session carries its policy.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// A service with s3s in front of it.
fn routed(service: Service) -> anyhow::Result<S3Service> {
    let settings = Arc::clone(&service.settings);
    let mut builder = S3ServiceBuilder::new(service);
    if !settings.domains.is_empty() {
        let host = MultiDomain::new(&settings.domains)
            .map_err(|error| anyhow::anyhow!("ozone.s3g.domain.name: {error}"))?;
        builder.set_host(host);
    }
    Ok(builder.build())
}

/// Everything that a request needs.
pub struct Door {
    service: S3Service,
    /// What is behind it.
    usual: Service,
    tenants: Tenants,
    visitors: Visitors,
    pub(crate) client: OzoneClient,
    pub(crate) domains: Vec<String>,
    /// Below them buckets are web sites.
    sites: Vec<String>,
    pub(crate) volume: String,
    /// Where signatures count.
    keys: Option<Keys>,
    /// Whether users have policies.
    has_policies: bool,
    /// For documents.
    room: Room,
    rate: Rate,
    audit: Option<Arc<AuditLog>>,
}

impl Door {
    /// In front of a cluster.
    ///
    /// # Errors
    /// A name of `ozone.s3g.domain.name` is none.
    pub fn new(service: Service, audit: Option<Arc<AuditLog>>) -> anyhow::Result<Self> {
        let (client, settings) = (service.own_client().clone(), &service.settings);
        let (domains, sites) = (settings.domains.clone(), settings.sites.clone());
        let volume = settings.volume.clone();
        let visitors = Visitors::new(client.clone(), settings);
        let has_policies = settings.access_control;
        let keys = settings.signatures.then(|| Keys::new(client.clone()));
        Ok(Self {
            room: Room::new(settings.document_bytes),
            rate: Rate::new(settings.rate),
            service: routed(service.clone())?,
            usual: service,
            tenants: Tenants::default(),
            visitors,
            client,
            domains,
            sites,
            volume,
            keys,
            has_policies,
            audit,
        })
    }

    /// Answers whatever comes.
    pub fn router(self: Arc<Self>) -> Router {
        Router::new().fallback(move |request: Request<axum::body::Body>| {
            let door = Arc::clone(&self);
            async move { door.answer(request).await.map(axum::body::Body::new) }
        })
    }

    pub(crate) async fn call(&self, mut request: Request<Body>) -> S3Result<Response<Body>> {
        tracing::debug!(method = %request.method(), path = request.uri().path(), "request");
        let of_tenant = self.tenants.enter(&self.usual, request.extensions_mut()).await?;
        let of_tenant = of_tenant
            .map(routed)
            .transpose()
            .map_err(|_| S3Error::new(S3ErrorCode::InternalError))?;
        of_tenant.as_ref().unwrap_or(&self.service).call(request).await.map_err(|error| {
            tracing::error!(?error, "a request has no answer");
            S3Error::new(S3ErrorCode::InternalError)
        })
    }

    /// What is refused whoever sends it.
    fn check_limits(&self, parts: &http::request::Parts) -> S3Result<()> {
        let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
        if headers.sum::<usize>() > HEADER_BYTES_MAX {
            let text =
                format!("the headers of a request have {} KB at most", HEADER_BYTES_MAX >> 10);
            return Err(S3Error::with_message(S3ErrorCode::RequestHeaderSectionTooLarge, text));
        }
        parts.extensions.get().map_or(Ok(()), |Remote(from)| self.rate.admit(*from))
    }

    async fn answer(&self, request: Request<axum::body::Body>) -> Response<Body> {
        let id = uuid::Uuid::new_v4().simple().to_string();
        let (mut parts, body) = request.into_parts();
        let boundary = post_object::boundary(&parts);
        let (leave, body) = Leave::watch(&parts.headers, body);
        if let Err(refusal) = self.check_limits(&parts) {
            let mut answer = complete(Err(refusal), &id);
            leave.end(answer.headers_mut());
            return answer;
        }
        let (intake, body) = Intake::watch(body, &self.room, boundary.is_some());
        if let Some(intake) = &intake {
            parts.extensions.insert(intake.clone());
        }
        parts.extensions.insert(RequestId(id.as_str().into()));
        if Place::is_in_host(&parts.headers, &self.sites) {
            let place = Place::of(&parts.uri, &parts.headers, &self.sites);
            return complete(Box::pin(self.show(place, &parts)).await, &id);
        }
        let visit = self.visitors.visit(&parts);
        if parts.method == Method::OPTIONS {
            return complete(Box::pin(self.visitors.answer(visit)).await, &id);
        }
        if iam::is_asked(&parts) {
            return Box::pin(self.answer_iam(parts, body, &id)).await;
        }
        let answered = if let Some(boundary) = boundary {
            let keys = self.keys.as_ref();
            Box::pin(post_object::answer(parts, body, boundary, keys, |request| self.call(request)))
                .await
        } else {
            self.answer_signed(parts, body).await
        };
        let refusal = intake.and_then(|intake| intake.refusal());
        let mut answer = complete(refusal.map_or(answered, Err), &id);
        self.visitors.tell(visit, answer.headers_mut()).await;
        leave.end(answer.headers_mut());
        answer
    }
}

/// What a request was signed for, and with which key its chunks are.
type Proof = Option<(Signed, Option<SigningKey>)>;

impl Door {
    /// Takes the signature off a request, after it was looked at where signatures count.
    async fn prove(&self, parts: &mut http::request::Parts) -> S3Result<Proof> {
        let now = Utc::now();
        let signed = match &self.keys {
            Some(_) => signature::of(parts, &self.domains, now)?,
            None => None,
        };
        if let Some(signed) = &signed {
            let signing = Signing::of(parts, signed);
            parts.extensions.insert(signing);
        }
        let token = sessions::token_of(parts);
        if let Some(caller) = identify(parts, now)? {
            parts.extensions.insert(caller);
        }
        if self.keys.is_some() {
            check_signer(parts.extensions.get(), signed.as_ref())?;
        }
        match (&self.keys, signed) {
            (Some(keys), Some(signed)) => {
                let proven = keys.check(&signed, token.as_deref()).await?;
                parts.extensions.insert(proven.policies);
                if let Some(caller) =
                    parts.extensions.get_mut::<Caller>().filter(|_| proven.goes_along)
                {
                    caller.signed = Some(Arc::new(signed.clone()));
                }
                Ok(Some((signed, proven.key)))
            }
            _ => Ok(None),
        }
    }

    /// Notes what no call of S3 is, or never becomes one.
    fn note(&self, call: &str, parts: &http::request::Parts, failure: Option<&S3Error>) {
        if let Some(audit) = &self.audit {
            let user = parts.extensions.get::<Caller>().map(|caller| &*caller.id);
            let remote = parts.extensions.get::<Remote>().map(|remote| remote.0);
            let id = parts.extensions.get::<RequestId>().cloned().unwrap_or_default();
            let place = Place::of(&parts.uri, &parts.headers, &self.domains);
            let entry = audit::begin(call, user, remote, &[place], &id.0);
            audit.note(audit::end(entry, failure));
        }
    }

    /// Calls about users, which come as forms to the path of no bucket.
    async fn answer_iam(
        &self,
        mut parts: http::request::Parts,
        body: axum::body::Body,
        id: &str,
    ) -> Response<Body> {
        let mut asked = "call_of_iam".to_owned();
        let answered = async {
            let call = iam::read(&mut parts, body).await?;
            if let Some(action) = call.get("Action") {
                asked.clone_from(action);
            }
            self.prove(&mut parts).await?;
            if let Some(known) = iam::who_asks(&parts, &call)? {
                return Ok(known);
            }
            let Some(keys) = self.keys.as_ref().filter(|_| self.has_policies) else {
                let text =
                    "users have policies where access is controlled (ozonide.s3.access.control)";
                return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
            };
            iam::answer(&self.client, keys, &parts, call).await
        };
        let answered = answered.await;
        self.note(&operation(&asked), &parts, answered.as_ref().err());
        iam::complete(answered, id)
    }

    async fn answer_signed(
        &self,
        mut parts: http::request::Parts,
        body: axum::body::Body,
    ) -> S3Result<Response<Body>> {
        let proof = match self.prove(&mut parts).await {
            Ok(proof) => proof,
            Err(refusal) => {
                self.note("authenticate", &parts, Some(&refusal));
                return Err(refusal);
            }
        };
        let refused = Refused::default();
        let body = plain(&mut parts, body, proof, &refused);
        let is_about_attributes = asks_for_attributes(&parts);
        let answer = self.call(Request::from_parts(parts, body)).await;
        if let Some(code) = refused.code() {
            let status = code.status_code().unwrap_or(StatusCode::BAD_REQUEST);
            let text = "the body is not what the request was signed for";
            let mut error = S3Error::with_message(code, text);
            error.set_status_code(status);
            return Err(error);
        }
        match answer {
            Ok(answer) if is_about_attributes => with_plain_etag(answer).await,
            answer => answer,
        }
    }
}

/// An error is an answer, too, and each has its request's id.
fn complete(answered: S3Result<Response<Body>>, id: &str) -> Response<Body> {
    let mut answer = answered.unwrap_or_else(|mut error| {
        error.set_request_id(id);
        error.to_http_response().unwrap_or_default()
    });
    if let Ok(id) = id.parse() {
        answer.headers_mut().insert("x-amz-request-id", id);
    }
    answer
}

/// `GetObjectAttributes`.
fn asks_for_attributes(parts: &http::request::Parts) -> bool {
    let mut names = parts.uri.query().unwrap_or_default().split('&');
    parts.method == Method::GET && names.any(|name| name.trim_end_matches('=') == "attributes")
}

/// Only this call tells the ETag without quotes; s3s knows no such exception.
async fn with_plain_etag(answer: Response<Body>) -> S3Result<Response<Body>> {
    let (mut parts, body) = answer.into_parts();
    let body = body
        .collect()
        .await
        .map_err(|error| S3Error::with_message(S3ErrorCode::InternalError, error.to_string()))?;
    let body = body.to_bytes();
    let text = String::from_utf8_lossy(&body);
    let text = text.replace("&quot;", "\"");
    let text = text.replace("<ETag>\"", "<ETag>").replace("\"</ETag>", "</ETag>");
    parts.headers.remove(http::header::CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Body::from(text)))
}

/// The SHA-256 that a request was signed for.
fn sum_of(proof: &Proof) -> Option<[u8; 32]> {
    let payload = proof.as_ref()?.0.payload.as_deref()?;
    hex::decode(payload).ok()?.try_into().ok()
}

/// The data of a body, however the client sends them, as long as they are what was signed.
fn plain(
    parts: &mut http::request::Parts,
    body: axum::body::Body,
    proof: Proof,
    refused: &Refused,
) -> Body {
    if !is_chunked(&parts.headers) {
        let Some(sum) = sum_of(&proof) else { return Body::http_body_unsync(body) };
        let data = signed_body::with_sum(body.into_data_stream(), sum, refused.clone());
        return Body::http_body_unsync(StreamBody::new(data.map_ok(Frame::data)));
    }
    let guard = proof.and_then(|(signed, key)| {
        let is_signed = signed.payload?.starts_with("STREAMING-AWS4-HMAC-SHA256");
        let Kind::V4 { scope, time } = signed.kind else { return None };
        let guard = ChunkGuard::new(key?, time, scope, signed.signature, refused.clone());
        is_signed.then_some(guard)
    });
    let trailers = Trailers::default();
    parts.extensions.insert(trailers.clone());
    let headers = &mut parts.headers;
    match headers.remove("x-amz-decoded-content-length") {
        Some(length) => headers.insert(http::header::CONTENT_LENGTH, length),
        None => headers.remove(http::header::CONTENT_LENGTH),
    };
    let data = decode(body.into_data_stream(), trailers, guard);
    Body::http_body_unsync(StreamBody::new(data.map_ok(Frame::data)))
}

/// The header `content-encoding` says it too, but objects that never were sent so have it as well.
fn is_chunked(headers: &HeaderMap) -> bool {
    headers.contains_key("x-amz-decoded-content-length")
}
