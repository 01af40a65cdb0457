//! The entry point of S3 requests: enforces limits, authenticates the caller, decodes the body, and
//! dispatches the request.

use std::sync::Arc;

use chrono::Utc;
use futures_util::TryStreamExt;
use hash_lanes::{Lanes, Sha256State};
use http::{Method, Request, Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use ozone_client::OzoneClient;
use ozone_daemon::audit::{AuditLog, operation};
use ozone_gateway::relay::{self, Relayed};
use ozone_http::axum::response::IntoResponse;
use ozone_http::axum::{self, Router};
use ozone_http::strangers::Stranger;
use ozone_http::unread_body::UnreadBody;
use ozone_http::{OverTls, Remote};
use s3_signature::SigningKey;
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::audit;
use crate::authn::caller::{check_signer, identify};
use crate::authn::sessions;
use crate::authn::signature::{self, Kind, Signed};
use crate::authn::signing_keys::{Freshness, Keys};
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
use crate::http::rate_limit::Rate;
use crate::http::signed_body::{BodyRejection, ChunkGuard};
use crate::http::{cross_site, post_object, query};
use crate::iam::{self, Iam};
use crate::resource::Resource;
use crate::service::Service;

/// The maximum total size of the request headers in bytes. It is twice AWS's limit, because a
/// session token contains its session policy.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// The HTTP front end of the gateway, with the state that all requests share.
pub struct Server {
    adapter: Adapter,
    /// The service for the default S3 volume, which callers without a tenant use.
    default_service: Service,
    tenants: Tenants,
    cors: CorsRules,
    pub(crate) client: OzoneClient,
    pub(crate) domains: Vec<String>,
    /// The domains whose subdomains serve buckets as static websites.
    sites: Vec<String>,
    pub(crate) volume: String,
    keys: Keys,
    iam: Iam,
    rate: Rate,
    sha256_lanes: Lanes<Sha256State>,
    audit: Option<Arc<AuditLog>>,
}

impl Server {
    /// Creates the HTTP front end for `service`.
    ///
    /// # Errors
    /// `ozone.s3g.domain.name` has an invalid domain.
    pub fn new(service: Service, audit: Option<Arc<AuditLog>>) -> anyhow::Result<Self> {
        let (client, settings) = (service.own_client().clone(), &service.settings);
        let (domains, sites) = (settings.domains.clone(), settings.sites.clone());
        let volume = settings.volume.clone();
        let cors = CorsRules::new(client.clone(), settings);
        let keys = Keys::new(client.clone());
        Ok(Self {
            rate: Rate::new(settings.rate),
            sha256_lanes: Lanes::with_backlog(service.budgets.hash_backlog_bytes),
            adapter: Adapter::new(service.clone())?,
            default_service: service,
            tenants: Tenants::default(),
            cors,
            client,
            domains,
            sites,
            volume,
            keys,
            iam: Iam::default(),
            audit,
        })
    }

    /// Returns a router that passes every request to this server.
    pub fn router(self: Arc<Self>) -> Router {
        Router::new().fallback(move |request: Request<axum::body::Body>| {
            let server = Arc::clone(&self);
            let has_events =
                !server.default_service.webhooks.is_empty() && !request.method().is_safe();
            let response =
                move || async move { server.answer(request).await.map(axum::body::Body::new) };
            async move {
                if !has_events {
                    return response().await;
                }
                // A task of its own, so that a change has its event even if the client disconnects during the commit.
                let response = tokio::spawn(response()).await;
                response.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
            }
        })
    }

    pub(crate) async fn call(&self, mut request: Request<Body>) -> S3Result<Response<Body>> {
        tracing::debug!(method = %request.method(), path = request.uri().path(), "request");
        let of_tenant = self
            .tenants
            .enter(&self.default_service, RequestContext::of_mut(request.extensions_mut()))
            .await?;
        if of_tenant.is_none() {
            self.default_service
                .recognize_admin(RequestContext::of_mut(request.extensions_mut()))
                .await?;
        }
        let of_tenant = of_tenant
            .map(Adapter::new)
            .transpose()
            .map_err(|_| S3Error::new(S3ErrorCode::InternalError))?;
        let mut response = of_tenant.as_ref().unwrap_or(&self.adapter).call(request).await;
        crate::api::version_listing::interleave(&mut response);
        Ok(response)
    }

    /// The signature verifier; `None` if signatures are not checked.
    fn keys(&self) -> Option<&Keys> {
        self.default_service.checks_signatures().then_some(&self.keys)
    }

    /// Enforces the header size limit and the request rate limit, before authentication.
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
        if let Err(failure) = self.default_service.refresh_guards().await {
            return complete(Err(failure), &id);
        }
        let relayed = parts.headers.remove(relay::HEADER).map(|header| {
            let signature =
                parts.headers.get(http::header::AUTHORIZATION).map(http::HeaderValue::as_bytes);
            Relayed::read(
                &self.default_service.guards.relay_key(),
                header.as_bytes(),
                signature.unwrap_or_default(),
            )
        });
        if self.keys().is_none()
            && let Err(rejection) = check_trusted(&parts, relayed)
        {
            return complete(Err(rejection), &id);
        }
        if self.keys().is_none()
            && let Err(rejection) =
                cross_site::check(&self.default_service.settings, &self.cors, &self.adapter, &parts)
                    .await
        {
            return complete(Err(rejection), &id);
        }
        let boundary = post_object::boundary(&parts);
        let (body_limits, body) =
            BodyLimits::watch(body, &self.default_service.budgets.documents, boundary.is_some());
        let context = RequestContext {
            id: Arc::clone(&id),
            remote: relayed
                .and_then(|it| it.address)
                .map(Remote)
                .or(parts.extensions.get().copied()),
            is_remote_a_relay: relayed.is_some_and(|it| it.address.is_none()),
            is_secure: parts.extensions.get::<OverTls>().is_some(),
            is_form: boundary.is_some(),
            body_limits: body_limits.clone(),
            ..RequestContext::default()
        };
        parts.extensions.insert(context);
        if let Some(resource) = Resource::of_site(&parts.uri, &parts.headers, &self.sites) {
            return complete(Box::pin(self.show(resource, &parts)).await, &id);
        }
        let visit = CorsRules::visit(&parts, &self.adapter);
        if parts.method == Method::OPTIONS {
            return complete(Box::pin(self.cors.answer(visit)).await, &id);
        }
        if iam::is_asked(&parts, &self.domains) {
            return Box::pin(self.answer_iam(parts, body, &id)).await;
        }
        let answered = if let Some(boundary) = boundary {
            let (keys, put) = (self.keys(), |request| self.call(request));
            Box::pin(post_object::answer(parts, body, boundary, keys, &self.adapter, put)).await
        } else {
            self.answer_signed(parts, body).await
        };
        let rejection = body_limits.and_then(|body_limits| body_limits.rejection());
        let mut answer = complete(rejection.map_or(answered, Err), &id);
        self.cors.add_headers(visit, answer.headers_mut()).await;
        answer
    }
}

/// Rejects a client outside the trusted networks, also behind a console. It is for a gateway that checks no signatures.
fn check_trusted(parts: &http::request::Parts, relayed: Option<Relayed>) -> S3Result<()> {
    let message = match parts.extensions.get::<Stranger>() {
        Some(stranger) => stranger.denial(),
        None if relayed.is_some_and(|it| it.is_stranger) => {
            "access denied: this gateway checks no signatures, and the console's visitor is not in ozonide.trusted.networks".to_owned()
        }
        None => return Ok(()),
    };
    Err(S3Error::with_message(S3ErrorCode::AccessDenied, message))
}

/// A request's verified signature, and the signing key for its body chunks. `None` if the request
/// is anonymous or signatures are not checked.
type Proof = Option<(Signed, Option<SigningKey>)>;

impl Server {
    /// Authenticates a request: verifies its signature if signatures are checked, removes it, and
    /// records the caller in the request's context.
    async fn prove(
        &self,
        parts: &mut http::request::Parts,
        freshness: Freshness,
    ) -> S3Result<Proof> {
        let (now, keys) = (Utc::now(), self.keys());
        let signed = match keys {
            Some(_) => {
                // An invalid host fails later, unless the request is for IAM or STS.
                let bucket = self.adapter.bucket_in_host(parts).ok().flatten();
                signature::of(parts, bucket.as_deref(), now)?
            }
            None => None,
        };
        let signing = signed.as_ref().map(|signed| Signing::of(parts, signed));
        let token = sessions::token_of(parts);
        let caller = identify(parts, now)?;
        let context = RequestContext::of_mut(&mut parts.extensions);
        (context.signing, context.caller) = (signing, caller);
        if keys.is_some() {
            check_signer(context.caller.as_ref(), signed.as_ref())?;
        }
        match (keys, signed) {
            (Some(keys), Some(signed)) => {
                let proven = keys.check(&signed, token.as_deref(), freshness).await?;
                context.sign_in(proven.credential);
                if let Some(caller) = context.caller.as_mut().filter(|_| proven.forwards_signature)
                {
                    caller.signed = Some(Arc::new(signed.clone()));
                }
                Ok(Some((signed, proven.key)))
            }
            _ => Ok(None),
        }
    }

    /// Writes the audit entry for a request that reaches no S3 handler: an IAM or STS request, or a
    /// failed authentication.
    fn note(
        &self,
        call: &str,
        parts: &http::request::Parts,
        parameters: &[(&str, String)],
        failure: Option<&S3Error>,
    ) {
        if let Some(audit) = &self.audit {
            let context = RequestContext::of(&parts.extensions);
            let is_iam = iam::is_asked(parts, &self.domains);
            let resource = self.adapter.resource(parts).filter(|_| !is_iam);
            let mut entry = context.audit_entry(call, resource.as_slice());
            parameters.iter().for_each(|(name, value)| audit::add(&mut entry, name, value));
            audit.note(audit::end(entry, failure));
        }
    }

    /// Serves an IAM or STS request.
    async fn answer_iam(
        &self,
        mut parts: http::request::Parts,
        body: axum::body::Body,
        id: &str,
    ) -> Response<Body> {
        let parameters = iam::read(&mut parts, body).await;
        let named = parameters.as_ref().map(|it| (it.action().to_owned(), it.audited()));
        let (action, audited) = named.unwrap_or_default();
        let answered = async {
            let parameters = parameters?;
            if parameters.is_signed()
                && self
                    .prove(&mut parts, Freshness::Current)
                    .await?
                    .is_some_and(|it| it.0.kind == Kind::V2)
            {
                // It covers neither the body nor these parameters.
                return Err(S3Error::with_message(
                    S3ErrorCode::AccessDenied,
                    "IAM and STS requests require Signature Version 4",
                ));
            }
            let keys = self.default_service.has_access_control().then_some(&self.keys);
            self.iam.answer(&self.default_service, &self.tenants, keys, &parts, &parameters).await
        };
        let answered = answered.await;
        let name = operation(if action.is_empty() { "call_of_iam" } else { &action });
        self.note(&name, &parts, &audited, answered.as_ref().err());
        iam::respond(&action, answered, id)
    }

    async fn answer_signed(
        &self,
        mut parts: http::request::Parts,
        body: axum::body::Body,
    ) -> S3Result<Response<Body>> {
        let payload_hash = PayloadHash::of(&parts)?;
        let proof = match self.prove(&mut parts, Freshness::Cached).await {
            Ok(proof) => proof,
            Err(rejection) => {
                self.note("authenticate", &parts, &[], Some(&rejection));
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

/// Renders an error as a response, and adds `x-amz-request-id` to every response.
fn complete(answered: S3Result<Response<Body>>, id: &str) -> Response<Body> {
    let mut answer =
        answered.unwrap_or_else(|error| error_response::render(&error, &Subject::default(), id));
    if let Ok(id) = id.parse() {
        answer.headers_mut().insert("x-amz-request-id", id);
    }
    answer
}

/// The parsed value of `x-amz-content-sha256`. The body is verified against it even if signatures
/// are not checked.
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
            b"STREAMING-UNSIGNED-PAYLOAD-TRAILER"
            | b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
            | b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => Ok(Self::Chunked),
            value if hex::decode_to_slice(value, &mut sum).is_ok() => Ok(Self::Sha256(sum)),
            value => Err(invalid_argument(format!(
                "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, STREAMING-AWS4-HMAC-SHA256-PAYLOAD[-TRAILER] or a SHA-256 in hexadecimal, got {}",
                excerpt(&String::from_utf8_lossy(value))
            ))),
        }
    }
}

/// Returns the payload of a request body, decoding `aws-chunked` if necessary. The stream fails if
/// the data does not match the payload hash or a chunk signature.
fn plain(
    parts: &mut http::request::Parts,
    mut body: axum::body::Body,
    (payload_hash, proof): (PayloadHash, Proof),
    lanes: &Lanes<Sha256State>,
    body_rejection: &BodyRejection,
) -> S3Result<Body> {
    // Detect `aws-chunked` by this header. `Content-Encoding` is unreliable, because objects that
    // were never sent in chunks can have that value too.
    let decoded_length = parts.headers.remove("x-amz-decoded-content-length");
    if let PayloadHash::Sha256(sum) = payload_hash {
        let sum = BodySum::new(sum, body_rejection.clone());
        body = axum::body::Body::from_stream(sum.watch(body.into_data_stream(), lanes));
        // The hash check of a chunked body cannot be postponed, because the reader of the decoded
        // chunks does not see the end of the body.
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
