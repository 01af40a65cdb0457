//! Keeps the pages of other web sites from using a browser's access to a port.
//!
//! | Attack | What reveals it |
//! |---|---|
//! | DNS rebinding: the site points its own name at loopback, and then sends and reads anything. | `Host` |
//! | Cross-site request forgery: a POST needs no CORS preflight, although its response is hidden. | `Origin` |
//!
//! A page can set or remove neither header.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, header};
use ozone_config::Configuration;

use crate::OverTls;

/// The setting that lists further trusted host names.
pub const ALLOWED_HOSTS: &str = "ozonide.http.allowed.hosts";
/// Top-level domains in which nobody can register a name. Container engines name their host under `.internal`.
const RESERVED_DOMAINS: [&str; 2] = [".localhost", ".internal"];
const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "via"];

/// The host names that no foreign site owns. All are in lower case.
#[derive(Debug)]
pub struct TrustedHosts {
    /// This machine, and the hosts of all addresses in the configuration.
    own: BTreeSet<String>,
    /// The patterns of [`ALLOWED_HOSTS`].
    allowed: Vec<String>,
}

/// The host of `host[:port]`, in lower case and without brackets.
fn host_of(authority: &str) -> String {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    host.trim_matches(['[', ']']).to_ascii_lowercase()
}

fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).into_owned())
}

/// The host that a request is addressed to.
pub fn host(headers: &HeaderMap) -> String {
    host_of(&text(headers, "host").unwrap_or_default())
}

/// Whether a host is this machine in every browser.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.ends_with(".localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether the peer may be a browser. Over HTTP/1.1 browsers always send these two headers, and the Fetch standard forbids pages
/// to change them. A proxy does not forward `Connection`.
pub fn may_be_browser(headers: &HeaderMap) -> bool {
    headers.get(header::CONNECTION).is_some_and(|value| value == "keep-alive")
        && headers.contains_key(header::ACCEPT_ENCODING)
}

/// Whether a browser reports that a page of another origin has caused the request. Browsers tell that to loopback and HTTPS ports.
pub(crate) fn is_reported_foreign(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site")
}

impl TrustedHosts {
    pub(crate) fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let names_hosts = |key: &str| {
            key.split(['.', '-']).any(|word| ["address", "host", "hostname"].contains(&word))
                || key == "ozone.scm.names"
        };
        let keys = conf.written().map(|(key, _)| key).filter(|key| names_hosts(key));
        let addresses = keys.flat_map(|key| conf.list(key).unwrap_or_default());
        Ok(Self {
            own: addresses.chain([ozone_daemon::host_name()]).map(|it| host_of(&it)).collect(),
            allowed: conf.list(ALLOWED_HOSTS)?.iter().map(|it| host_of(it)).collect(),
        })
    }

    fn is_allowed(&self, host: &str) -> bool {
        self.allowed.iter().any(|pattern| match pattern.strip_prefix('*') {
            Some(end) => (end.is_empty() || end.starts_with('.')) && host.ends_with(end),
            None => pattern == host,
        })
    }

    /// Checks the `Host` of a request. A foreign site cannot rebind an IP address or a name without a dot.
    ///
    /// # Errors
    /// The message for the client.
    pub fn check_host(&self, headers: &HeaderMap) -> Result<(), String> {
        let host = host(headers);
        let name = host.strip_suffix('.').unwrap_or(&host);
        let is_trusted = !host.contains('.')
            || host.parse::<IpAddr>().is_ok()
            || RESERVED_DOMAINS.iter().any(|domain| name.ends_with(domain))
            || self.own.contains(name)
            || self.is_allowed(name);
        is_trusted.then_some(()).ok_or_else(|| {
            format!("access denied for the host name {host}; add it to {ALLOWED_HOSTS}")
        })
    }

    /// Like [`Self::check_host`], but leaves the name to a certificate or to a reverse proxy, if there is one.
    ///
    /// # Errors
    /// The message for the client.
    pub fn check_rebinding(&self, request: &Parts) -> Result<(), String> {
        let headers = &request.headers;
        // A page can set most of these headers too, so they count only if the peer is not a browser.
        let is_proxied = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
            && !may_be_browser(headers);
        if is_proxied || request.extensions.get::<OverTls>().is_some() {
            return Ok(());
        }
        self.check_host(headers)
    }

    /// The host of the page that has sent a POST, if that is another origin and not an allowed one. Other methods that change
    /// something need a preflight.
    pub fn foreign_poster(&self, request: &Parts) -> Option<String> {
        let headers = &request.headers;
        let origin = text(headers, "origin").filter(|_| request.method == Method::POST)?;
        let authority = origin.split_once("://").map(|(_, authority)| authority);
        let is_same = match headers.get("sec-fetch-site") {
            // Unlike the comparison below, this header also works behind a proxy that rewrites `Host`.
            Some(site) => site == "same-origin",
            None => authority
                .zip(text(headers, "host"))
                .is_some_and(|(a, b)| a.eq_ignore_ascii_case(&b)),
        };
        Some(host_of(authority.unwrap_or(&origin)))
            .filter(|host| !is_same && !self.is_allowed(host))
    }
}

pub(crate) async fn reject_rebinding(
    State(hosts): State<Arc<TrustedHosts>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    match hosts.check_rebinding(&head) {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(message) => (StatusCode::FORBIDDEN, message + "\n").into_response(),
    }
}

pub(crate) async fn reject_forgery(
    State(hosts): State<Arc<TrustedHosts>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    let Some(host) = hosts.foreign_poster(&head) else {
        return next.run(Request::from_parts(head, body)).await;
    };
    let message = format!("access denied for a web page of {host}; add it to {ALLOWED_HOSTS}\n");
    (StatusCode::FORBIDDEN, message).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_that_a_foreign_site_could_own_are_rejected() {
        let mut conf = Configuration::default();
        conf.set("ozone.recon.http-address", "Console.example.com:9888");
        conf.set("ozone.om.address.service.om1", "om1.example.com");
        conf.set(ALLOWED_HOSTS, "proxy.example.com, *.apps.example");
        let hosts = TrustedHosts::read(&conf).unwrap();
        let admits = |host: &str| {
            hosts.check_host(&HeaderMap::from_iter([(header::HOST, host.parse().unwrap())])).is_ok()
        };
        let own = "127.0.0.1:9888 [::1]:1 [::1] localhost:9888 recon b.localhost host.docker.internal \
                   console.example.com OM1.example.com.:80 proxy.example.com a.apps.example";
        own.split(' ').for_each(|host| assert!(admits(host), "{host}"));
        let foreign =
            "other.example:9888 127.0.0.1.other.example other. localhost.example myapps.example";
        foreign.split(' ').for_each(|host| assert!(!admits(host), "{host}"));
    }
}
