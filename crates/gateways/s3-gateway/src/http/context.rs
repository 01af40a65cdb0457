//! The state of a request that travels with it through `s3s` to its handler.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http::{Extensions, HeaderMap, Uri};
use ozone_daemon::audit::Entry;
use ozone_http::Remote;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use crate::api::deletion::BatchAccess;
use crate::audit;
use crate::authn::caller::Caller;
use crate::authn::credential::Credential;
use crate::authz::condition_keys::Signing;
use crate::authz::decision::Requester;
use crate::http::body_limits::BodyLimits;
use crate::http::body_sum::BodySum;
use crate::http::chunked::Trailers;
use crate::http::operation::Operation;
use crate::notify::events::Events;
use crate::resource::Resource;

/// What the gateway knows of a request beyond the input that `s3s` parses.
#[derive(Clone, Default)]
pub struct RequestContext {
    /// The request ID, which is returned as `x-amz-request-id`.
    pub id: Arc<str>,
    /// The address of the client.
    pub remote: Option<Remote>,
    /// Whether `remote` is a console that has not proven the address of its visitor.
    pub is_remote_a_relay: bool,
    /// Whether the request came over TLS.
    pub is_secure: bool,
    /// Whether the request is a POST Object form, which is served as a `PutObject`.
    pub is_form: bool,
    /// The changes that the handler has committed.
    pub events: Events,
    /// The user as whom the request runs; `None` while it is anonymous.
    pub caller: Option<Caller>,
    /// How the request was signed; set only if signatures are checked.
    pub signing: Option<Signing>,
    /// What signed the request; set only if signatures are checked.
    pub credential: Option<Credential>,
    /// The user who sent the request; set only if `caller` has been replaced by the bucket owner.
    pub requester: Option<Requester>,
    /// How each key of a `DeleteObjects` was authorized.
    pub batch_access: BatchAccess,
    /// The operation that the request was validated for.
    pub operation: Option<Operation>,
    /// The timeout and buffer limit of the request body; `None` without a body.
    pub body_limits: Option<BodyLimits>,
    /// The verification of the body against the SHA-256 in `x-amz-content-sha256`.
    pub body_sum: Option<BodySum>,
    /// The trailers of an `aws-chunked` body.
    pub trailers: Option<Trailers>,
    /// The validated XML body, for the elements that `s3s` does not know.
    pub document: Option<Bytes>,
    /// Valid headers that `s3s` would reject; the handler gets them back.
    pub withheld_headers: HeaderMap,
    /// The original URI, if a query parameter was hidden from `s3s`. The handler gets it back.
    pub withheld_uri: Option<Uri>,
}

impl RequestContext {
    /// Returns the context of a request, or an anonymous default context if it has none.
    pub fn of(extensions: &Extensions) -> &Self {
        static EMPTY: LazyLock<RequestContext> = LazyLock::new(RequestContext::default);
        extensions.get().unwrap_or_else(|| &*EMPTY)
    }

    /// The context of a request, created on first use.
    pub fn of_mut(extensions: &mut Extensions) -> &mut Self {
        extensions.get_or_insert_default()
    }

    /// Returns the ID that the response reports as `x-amz-request-id`.
    pub fn id_of(extensions: &Extensions) -> Arc<str> {
        Arc::clone(&Self::of(extensions).id)
    }

    /// The address that policies see, if it is known.
    pub fn client_address(&self) -> Option<IpAddr> {
        self.remote.filter(|_| !self.is_remote_a_relay).map(|remote| remote.0.to_canonical())
    }

    /// The entry of the audit log for this request, without its outcome.
    pub fn audit_entry(&self, action: &str, resources: &[Resource]) -> Entry {
        let user = self.caller.as_ref().map(|caller| &*caller.id);
        let mut entry =
            audit::begin(action, user, self.remote.map(|remote| remote.0), resources, &self.id);
        if let Some(credential) = self.credential.as_ref().filter(|it| it.access_key != it.user) {
            audit::add(&mut entry, "accessKey", &credential.access_key);
            if let Some(role) = &credential.role {
                audit::add(&mut entry, "roleSessionName", &role.session.session);
                audit::add(&mut entry, "assumedBy", &role.session.origin);
            }
        }
        entry
    }

    /// Makes the request one of the user or role behind a verified access key.
    pub fn sign_in(&mut self, credential: Credential) {
        self.caller = Some(Caller::new(Arc::clone(&credential.user)));
        self.credential = Some(credential);
    }

    /// Prepares a request that `s3s` has parsed for the handler of `operation`.
    ///
    /// # Errors
    /// The request was validated for another operation.
    pub fn begin<T>(request: &mut S3Request<T>, operation: Operation) -> S3Result<()> {
        let context = Self::of_mut(&mut request.extensions);
        if context.operation != Some(operation) {
            let text = "the method, path and query do not select one operation";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        context.body_limits.iter().for_each(BodyLimits::stream);
        if !context.withheld_headers.is_empty() {
            request.headers.extend(std::mem::take(&mut context.withheld_headers));
        }
        if let Some(uri) = context.withheld_uri.take() {
            request.uri = uri;
        }
        Ok(())
    }
}
