//! The HTTP port: who calls, and bodies in chunks of their own.

use std::sync::Arc;

use chrono::Utc;
use futures_util::TryStreamExt;
use hash_lanes::{Lanes, Sha256State};
use http::{Method, Request, Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use ozone_client::OzoneClient;
use ozone_daemon::audit::{AuditLog, operation};
use ozone_http::axum::{self, Router};
use ozone_http::{OverTls, Remote};
use s3_signature::SigningKey;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::audit;
use crate::authn::caller::{check_signer, identify};
use crate::authn::iam;
use crate::authn::sessions;
use crate::authn::signature::{self, Kind, Signed};
use crate::authn::signing_keys::Keys;
use crate::authn::tenants::Tenants;
use crate::authz::condition_keys::Signing;
use crate::http::adapter::Adapter;
use crate::http::body_limits::BodyLimits;
use crate::http::body_sum::BodySum;
use crate::http::chunked::{Trailers, decode};
use crate::http::context::RequestContext;
use crate::http::cors::CorsRules;
use crate::http::error_response::{self, Subject};
use crate::http::errors::{excerpt, invalid_argument};
use crate::http::memory_budget::MemoryBudget;
use crate::http::rate_limit::Rate;
use crate::http::signed_body::{BodyRejection, ChunkGuard};
use crate::http::unread_body::UnreadBody;
use crate::http::{post_object, query};
use crate::resource::Resource;
use crate::service::Service;

/// Twice what AWS takes: the token of a session carries its policy.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// Everything that a request needs.
pub struct Server {
    adapter: Adapter,
    /// What is behind it.
    usual: Service,
    tenants: Tenants,
    cors: CorsRules,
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
    budget: MemoryBudget,
    rate: Rate,
    sha256_lanes: Lanes<Sha256State>,
    audit: Option<Arc<AuditLog>>,
}

impl Server {
    /// In front of a cluster.
    ///
    /// # Errors
    /// A name of `ozone.s3g.domain.name` is none.
    pub fn new(service: Service, audit: Option<Arc<AuditLog>>) -> anyhow::Result<Self> {
        let (client, settings) = (service.own_client().clone(), &service.settings);
        let (domains, sites) = (settings.domains.clone(), settings.sites.clone());
        let volume = settings.volume.clone();
        let cors = CorsRules::new(client.clone(), settings);
        let has_policies = settings.access_control;
        let keys = settings.signatures.then(|| Keys::new(client.clone()));
        Ok(Self {
            budget: MemoryBudget::new(settings.document_bytes),
            rate: Rate::new(settings.rate),
            sha256_lanes: Lanes::default(),
            adapter: Adapter::new(service.clone())?,
            usual: service,
            tenants: Tenants::default(),
            cors,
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
            let server = Arc::clone(&self);
            async move { server.answer(request).await.map(axum::body::Body::new) }
        })
    }

    pub(crate) async fn call(&self, mut request: Request<Body>) -> S3Result<Response<Body>> {
        tracing::debug!(method = %request.method(), path = request.uri().path(), "request");
        let of_tenant = self
            .tenants
            .enter(&self.usual, RequestContext::of_mut(request.extensions_mut()))
            .await?;
        let of_tenant = of_tenant
            .map(Adapter::new)
            .transpose()
            .map_err(|_| S3Error::new(S3ErrorCode::InternalError))?;
        let mut response = of_tenant.as_ref().unwrap_or(&self.adapter).call(request).await;
        crate::api::version_listing::interleave(&mut response);
        Ok(response)
    }

    /// What is refused whoever sends it.
    fn check_limits(&self, parts: &http::request::Parts) -> S3Result<()> {
        let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
        if headers.sum::<usize>() > HEADER_BYTES_MAX {
            let text = format!("request headers must not exceed {} KB", HEADER_BYTES_MAX >> 10);
            return Err(S3Error::with_message(S3ErrorCode::RequestHeaderSectionTooLarge, text));
        }
        parts.extensions.get().map_or(Ok(()), |Remote(from)| self.rate.admit(*from))
    }

    async fn answer(&self, request: Request<axum::body::Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let (unread, body) = UnreadBody::watch(&parts.headers, body);
        let mut response = self.dispatch(parts, body).await;
        unread.finish(response.headers_mut()).await;
        response
    }

    async fn dispatch(
        &self,
        mut parts: http::request::Parts,
        body: axum::body::Body,
    ) -> Response<Body> {
        let id: Arc<str> = uuid::Uuid::new_v4().simple().to_string().into();
        if let Err(rejection) = self.check_limits(&parts) {
            return complete(Err(rejection), &id);
        }
        let boundary = post_object::boundary(&parts);
        let (body_limits, body) = BodyLimits::watch(body, &self.budget, boundary.is_some());
        let context = RequestContext {
            id: Arc::clone(&id),
            remote: parts.extensions.get().copied(),
            is_secure: parts.extensions.get::<OverTls>().is_some(),
            body_limits: body_limits.clone(),
            ..RequestContext::default()
        };
        parts.extensions.insert(context);
        if Resource::is_in_host(&parts.headers, &self.sites) {
            let resource = Resource::of(&parts.uri, &parts.headers, &self.sites);
            return complete(Box::pin(self.show(resource, &parts)).await, &id);
        }
        let visit = self.cors.visit(&parts);
        if parts.method == Method::OPTIONS {
            return complete(Box::pin(self.cors.answer(visit)).await, &id);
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
        let rejection = body_limits.and_then(|body_limits| body_limits.rejection());
        let mut answer = complete(rejection.map_or(answered, Err), &id);
        self.cors.add_headers(visit, answer.headers_mut()).await;
        answer
    }
}

/// What a request was signed for, and with which key its chunks are.
type Proof = Option<(Signed, Option<SigningKey>)>;

impl Server {
    /// Takes the signature off a request, after it was looked at where signatures count.
    async fn prove(&self, parts: &mut http::request::Parts) -> S3Result<Proof> {
        let now = Utc::now();
        let signed = match &self.keys {
            Some(_) => signature::of(parts, &self.domains, now)?,
            None => None,
        };
        let signing = signed.as_ref().map(|signed| Signing::of(parts, signed));
        let token = sessions::token_of(parts);
        let caller = identify(parts, now)?;
        let context = RequestContext::of_mut(&mut parts.extensions);
        (context.signing, context.caller) = (signing, caller);
        if self.keys.is_some() {
            check_signer(context.caller.as_ref(), signed.as_ref())?;
        }
        match (&self.keys, signed) {
            (Some(keys), Some(signed)) => {
                let proven = keys.check(&signed, token.as_deref()).await?;
                context.policies = Some(proven.policies);
                if let Some(caller) = context.caller.as_mut().filter(|_| proven.goes_along) {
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
            let context = RequestContext::of(&parts.extensions);
            let resource = Resource::of(&parts.uri, &parts.headers, &self.domains);
            let entry = context.audit_entry(call, &[resource]);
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
                let text = "IAM and STS requests require ozonide.s3.access.control=true";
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
        let payload_hash = PayloadHash::of(&parts)?;
        let proof = match self.prove(&mut parts).await {
            Ok(proof) => proof,
            Err(rejection) => {
                self.note("authenticate", &parts, Some(&rejection));
                return Err(rejection);
            }
        };
        query::move_headers(&mut parts)?;
        let body_rejection = BodyRejection::default();
        let body =
            plain(&mut parts, body, (payload_hash, proof), &self.sha256_lanes, &body_rejection)?;
        let answer = self.call(Request::from_parts(parts, body)).await;
        if let Some(code) = body_rejection.code() {
            let status = code.status_code().unwrap_or(StatusCode::BAD_REQUEST);
            let text = "the request body does not match the signed payload hash";
            let mut error = S3Error::with_message(code, text);
            error.set_status_code(status);
            return Err(error);
        }
        answer
    }
}

/// An error is an answer, too, and each has its request's id.
fn complete(answered: S3Result<Response<Body>>, id: &str) -> Response<Body> {
    let mut answer =
        answered.unwrap_or_else(|error| error_response::render(&error, &Subject::default(), id));
    if let Ok(id) = id.parse() {
        answer.headers_mut().insert("x-amz-request-id", id);
    }
    answer
}

/// What `x-amz-content-sha256` says of the body. It holds whether or not signatures are checked.
#[derive(Clone, Copy)]
enum PayloadHash {
    Unsigned,
    Sha256([u8; 32]),
    Chunked,
}

impl PayloadHash {
    fn of(parts: &http::request::Parts) -> S3Result<Self> {
        const NAME: &str = "x-amz-content-sha256";
        let parameters = query::parse(&parts.uri);
        let in_query = parameters.iter().find(|(name, _)| name.eq_ignore_ascii_case(NAME));
        let in_header = parts.headers.get(NAME).map(http::HeaderValue::as_bytes);
        let value = in_header.or(in_query.map(|(_, value)| value.as_bytes()));
        let mut sum = [0; 32];
        match value.unwrap_or_default() {
            b"" | b"UNSIGNED-PAYLOAD" => Ok(Self::Unsigned),
            value if value.starts_with(b"STREAMING-") => Ok(Self::Chunked),
            value if hex::decode_to_slice(value, &mut sum).is_ok() => Ok(Self::Sha256(sum)),
            value => Err(invalid_argument(format!(
                "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-* or a SHA-256 in hexadecimal, got {}",
                excerpt(&String::from_utf8_lossy(value))
            ))),
        }
    }
}

/// The data of a body, however the client sends them, as long as they are what was signed.
fn plain(
    parts: &mut http::request::Parts,
    mut body: axum::body::Body,
    (payload_hash, proof): (PayloadHash, Proof),
    lanes: &Lanes<Sha256State>,
    body_rejection: &BodyRejection,
) -> S3Result<Body> {
    // `content-encoding` says it too, but objects that were never sent in chunks can have that header.
    let decoded_length = parts.headers.remove("x-amz-decoded-content-length");
    if let PayloadHash::Sha256(sum) = payload_hash {
        let sum = BodySum::new(sum, body_rejection.clone());
        body = axum::body::Body::from_stream(sum.watch(body.into_data_stream(), lanes));
        // The reader of decoded chunks does not see the end of the body.
        RequestContext::of_mut(&mut parts.extensions).body_sum =
            decoded_length.is_none().then_some(sum);
    }
    let Some(decoded_length) = decoded_length else {
        if matches!(payload_hash, PayloadHash::Chunked) {
            let text = "an aws-chunked body requires x-amz-decoded-content-length";
            return Err(S3Error::with_message(S3ErrorCode::MissingContentLength, text));
        }
        return Ok(Body::http_body_unsync(body));
    };
    let guard = proof.and_then(|(signed, key)| {
        let is_signed = signed.payload?.starts_with("STREAMING-AWS4-HMAC-SHA256");
        let Kind::V4 { scope, time } = signed.kind else { return None };
        let guard = ChunkGuard::new(key?, time, scope, signed.signature, body_rejection.clone());
        is_signed.then_some(guard)
    });
    let trailers = Trailers::default();
    RequestContext::of_mut(&mut parts.extensions).trailers = Some(trailers.clone());
    parts.headers.insert(http::header::CONTENT_LENGTH, decoded_length);
    let data = decode(body.into_data_stream(), trailers, guard);
    Ok(Body::http_body_unsync(StreamBody::new(data.map_ok(Frame::data))))
}
