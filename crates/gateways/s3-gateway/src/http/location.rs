//! The URL of an object, as `Location` reports it after an upload.

use http::header::HOST;
use http::{Extensions, HeaderMap, Uri};

use crate::http::context::RequestContext;

/// Returns the scheme and host by which the client reached the gateway or its proxy, or an empty
/// string if the request names no host.
pub fn origin(uri: &Uri, headers: &HeaderMap, extensions: &Extensions) -> String {
    let is_forwarded_tls = headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let is_secure = is_forwarded_tls || RequestContext::of(extensions).is_secure;
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    let host = host.or_else(|| uri.authority().map(http::uri::Authority::as_str));
    let scheme = if is_secure { "https" } else { "http" };
    host.map(|host| format!("{scheme}://{host}")).unwrap_or_default()
}
