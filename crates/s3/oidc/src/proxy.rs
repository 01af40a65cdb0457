//! The outbound proxy of `HTTPS_PROXY` and `NO_PROXY`, which are read as curl and Go read them.

use std::net::IpAddr;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Uri};
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::TokioExecutor;
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;

type TunnelClient = Client<HttpsConnector<Tunnel<HttpConnector>>, Full<Bytes>>;

/// An HTTP proxy. Requests pass through a `CONNECT` tunnel, so TLS still ends at the provider.
#[derive(Clone)]
pub(crate) struct Proxy {
    /// A malformed `HTTPS_PROXY` fails only the requests that need it.
    client: Result<TunnelClient, String>,
    exceptions: String,
}

fn variable(name: &str) -> Option<String> {
    let spellings = [name.to_owned(), name.to_ascii_lowercase()];
    spellings.iter().filter_map(|it| std::env::var(it).ok()).find(|it| !it.trim().is_empty())
}

impl Proxy {
    pub fn of_environment(tls: &ClientConfig) -> Option<Self> {
        let client = connect(variable("HTTPS_PROXY")?.trim(), tls);
        Some(Self {
            client: client.map_err(|error| format!("{error:#}")),
            exceptions: variable("NO_PROXY").unwrap_or_default(),
        })
    }

    /// The client for a URL; `None` if the request bypasses the proxy.
    pub fn client_for(&self, url: &Uri) -> anyhow::Result<Option<&TunnelClient>> {
        if !is_proxied(url, &self.exceptions) {
            return Ok(None);
        }
        self.client.as_ref().map(Some).map_err(|error| anyhow::Error::msg(error.clone()))
    }
}

/// Creates a client that tunnels through the proxy at `url`. No error quotes the URL, because it may contain a password.
fn connect(url: &str, tls: &ClientConfig) -> anyhow::Result<TunnelClient> {
    const FORM: &str = "HTTPS_PROXY must be http://[USER:PASSWORD@]HOST:PORT";
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    ensure!(scheme.eq_ignore_ascii_case("http"), FORM);
    let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let address: Uri = format!("http://{address}").parse().context(FORM)?;
    let mut tunnel = Tunnel::new(address, HttpConnector::new());
    if !login.is_empty() {
        let login = STANDARD.encode(percent_decode_str(login).collect::<Vec<_>>());
        tunnel = tunnel.with_auth(HeaderValue::try_from(format!("Basic {login}"))?);
    }
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls.clone())
        .https_only()
        .enable_http1()
        .wrap_connector(tunnel);
    Ok(Client::builder(TokioExecutor::new()).build(connector))
}

fn is_proxied(url: &Uri, exceptions: &str) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    let (port, exceptions) = (url.port_u16().unwrap_or(443), exceptions.to_ascii_lowercase());
    let mut exceptions = exceptions.split([',', ' ']).filter(|it| !it.is_empty());
    url.scheme_str() == Some("https")
        && !is_loopback
        && !exceptions.any(|exception| covers(exception, &host, port))
}

/// Whether an entry of `NO_PROXY` covers a host. An entry is `*`, a range of addresses, or an address or a domain with an optional port.
fn covers(exception: &str, host: &str, port: u16) -> bool {
    if let Some((network, length)) = exception.split_once('/') {
        return is_in_range(host, network, length).unwrap_or(false);
    }
    let name = exception.strip_suffix(&format!(":{port}")).unwrap_or(exception);
    let domain = name.trim_matches(['[', ']']).trim_start_matches(['*', '.']);
    name == "*" || host.strip_suffix(domain).is_some_and(|it| it.is_empty() || it.ends_with('.'))
}

fn is_in_range(host: &str, network: &str, length: &str) -> Option<bool> {
    let difference = match (host.parse().ok()?, network.parse().ok()?) {
        (IpAddr::V4(host), IpAddr::V4(network)) => {
            (host.to_bits() ^ network.to_bits()).leading_zeros()
        }
        (IpAddr::V6(host), IpAddr::V6(network)) => {
            (host.to_bits() ^ network.to_bits()).leading_zeros()
        }
        _ => return None,
    };
    Some(difference >= length.parse::<u32>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_names_domains_addresses_and_ranges() {
        for (url, exceptions, expected) in [
            ("https://id.example.com/a", "", true),
            ("https://id.example.com", "other.org, EXAMPLE.com", false),
            ("https://id.example.com", ".example.com", false),
            ("https://id.example.com", "*.example.com", false),
            ("https://id.example.com", "ample.com,.", true),
            ("https://id.example.com", "*", false),
            ("https://id.example.com:8443", "id.example.com:8443", false),
            ("https://id.example.com", "id.example.com:8443", true),
            ("https://10.1.2.3", "10.0.0.0/8", false),
            ("https://11.1.2.3", "10.0.0.0/8,fd00::/8,11.0.0.0/x", true),
            ("https://[fd00::1]", "fd00::/8", false),
            ("https://localhost", "", false),
            ("https://[::1]:8443", "", false),
            ("http://id.example.com", "", false),
        ] {
            assert_eq!(
                is_proxied(&url.parse().unwrap(), exceptions),
                expected,
                "{url} {exceptions}"
            );
        }
    }
}
