//! Blocks the requests of other web sites to a gateway whose only protection is that it listens on loopback.

use chrono::Utc;
use http::Method;
use http::request::Parts;
use ozone_http::cross_site::{self, ALLOWED_HOSTS};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::signature;
use crate::http::adapter::Adapter;
use crate::http::cors::CorsRules;
use crate::http::post_object;
use crate::settings::Settings;

/// Rejects DNS rebinding, and a POST from a foreign page that no CORS rule of the bucket allows. Verified signatures make this needless.
pub async fn check(
    settings: &Settings,
    cors: &CorsRules,
    adapter: &Adapter,
    parts: &Parts,
) -> S3Result<()> {
    if !settings.http.is_loopback {
        return Ok(());
    }
    let (hosts, denied) = (&settings.http.hosts, S3ErrorCode::AccessDenied);
    if let Err(text) = hosts.check_rebinding(parts)
        && !is_in_domain(settings, parts)
        && !is_from_client_or_proxy(settings, parts)
    {
        return Err(S3Error::with_message(denied, text));
    }
    // Pages on loopback are allowed, because developers try their upload forms on another port of the same machine.
    if let Some(host) = hosts.foreign_poster(parts).filter(|host| !cross_site::is_loopback(host))
        && !Box::pin(cors.allows(parts, adapter)).await
    {
        let text = format!(
            "access denied for a web page of {host}; allow it in the bucket's CORS rules or in {ALLOWED_HOSTS}"
        );
        return Err(S3Error::with_message(denied, text));
    }
    Ok(())
}

fn is_in_domain(settings: &Settings, parts: &Parts) -> bool {
    let host = cross_site::host(&parts.headers);
    settings.domains.iter().chain(&settings.sites).any(|domain| {
        let domain = domain.split(':').next().unwrap_or_default().to_ascii_lowercase();
        host.strip_suffix(&domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    })
}

/// Whether a request with a foreign `Host` comes from an S3 client or its proxy. A proxy must forward the `Host` that was signed, and need
/// not add a header. An unverified signature proves nothing, so what excludes a foreign page is that the peer is not a browser.
fn is_from_client_or_proxy(settings: &Settings, parts: &Parts) -> bool {
    !cross_site::may_be_browser(&parts.headers)
        && (matches!(signature::of(parts, None, Utc::now()), Ok(Some(_)))
            || post_object::boundary(parts).is_some()
            || crate::iam::is_asked(parts, &settings.domains)
            || parts.method == Method::OPTIONS)
}
