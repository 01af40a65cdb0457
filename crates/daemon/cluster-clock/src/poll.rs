//! `/health/clock`, through which daemons read each other's clocks.
//!
//! The route needs no authentication, because Kerberos and signed headers fail when a clock is wrong. Java Ozone and earlier releases
//! lack it, but their error response has a `Date` header.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{FutureExt, join_all};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use hyper_util::client::legacy::connect::HttpInfo;
use ozone_http::axum::routing::get;
use ozone_http::{Callers, PageClient, Pages};
use serde::{Deserialize, Serialize};

use crate::machine::{self, Offset};
use crate::vote::Sample;

const PATH: &str = "/health/clock";
/// The timeout of a request, which also bounds the error of a sample.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 8 << 10;
/// The latest time that a clock can show, since Linux counts nanoseconds in 64 bits.
const TIME_MS_MAX: u64 = i64::MAX as u64 / 1_000_000;

/// A daemon whose clock is read, by its HTTP address as `host:port`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Peer {
    /// Only the daemon's own clock counts.
    Direct(String),
    /// The clocks that the daemon has read count too. An OM learns the clocks of the datanodes from SCM in this way.
    Relay(String),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reading {
    machine: String,
    time_ms: u64,
    uptime_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Page {
    own: Reading,
    others: Vec<Reading>,
}

/// Returns the route that shows this machine's clock.
pub fn routes() -> Pages {
    relaying_routes(|| std::future::ready(Vec::new()))
}

pub(crate) fn relaying_routes<Samples: Future<Output = Vec<Sample>> + Send + 'static>(
    samples: impl Fn() -> Samples + Clone + Send + Sync + 'static,
) -> Pages {
    let own_machine = machine::id();
    let respond = move |samples: Vec<Sample>| {
        let uptime_ms = machine::uptime_ms();
        let read = |Sample { machine, clock, uptime }| Reading {
            machine,
            time_ms: clock.at(uptime_ms),
            uptime_ms: uptime.map(|it| it.at(uptime_ms)),
        };
        let page = Page {
            own: Reading {
                machine: own_machine.to_owned(),
                time_ms: ozone_daemon::now_ms(),
                uptime_ms: Some(uptime_ms),
            },
            others: samples.into_iter().map(read).collect(),
        };
        let headers =
            [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
        (headers, serde_json::to_string(&page).unwrap_or_default())
    };
    let handler = move || samples().map(respond);
    Pages::one(PATH, Callers::Anonymous, get(handler))
}

struct Response {
    address: IpAddr,
    /// The id of the peer's machine; `None` for a daemon on another machine that lacks the route.
    machine: Option<String>,
    clock: Offset,
    uptime: Option<Offset>,
    relayed: Vec<Sample>,
}

/// Reads the clocks of the peers that respond in time.
pub(crate) async fn samples(client: &PageClient, peers: &[Peer]) -> Vec<Sample> {
    let requests = peers.iter().map(|peer| tokio::time::timeout(TIMEOUT, request(client, peer)));
    let responses: Vec<_> = join_all(requests).await.into_iter().flatten().flatten().collect();
    let mut samples = Vec::new();
    for Response { address, machine, clock, uptime, relayed } in &responses {
        let mut neighbors = responses.iter().filter(|other| other.address == *address);
        let machine = machine.clone().or_else(|| neighbors.find_map(|it| it.machine.clone()));
        let machine = machine.unwrap_or_else(|| address.to_string());
        samples.push(Sample { machine, clock: *clock, uptime: *uptime });
        samples.extend_from_slice(relayed);
    }
    samples.retain(|it| it.clock.at(machine::uptime_ms()) < TIME_MS_MAX);
    samples
}

/// Whether a sample may be relayed, which requires that it names its machine by id. Given only an address, another daemon could not
/// recognize its own machine, and would count it twice.
pub(crate) fn may_relay(sample: &Sample) -> bool {
    sample.machine.parse::<IpAddr>().is_err()
}

async fn request(client: &PageClient, peer: &Peer) -> Option<Response> {
    let (Peer::Direct(target) | Peer::Relay(target)) = peer;
    let sent_ms = machine::uptime_ms();
    let (head, body) = client.send(target, PATH, Request::default()).await.ok()?.into_parts();
    let received_ms = machine::uptime_ms();
    // A process that was paused may find the response before it notices the timeout.
    if Duration::from_millis(received_ms.saturating_sub(sent_ms)) > TIMEOUT {
        return None;
    }
    let clock = |time_ms| Offset::new(time_ms, sent_ms.midpoint(received_ms));
    let connection = head.extensions.get::<HttpInfo>()?;
    let address = connection.remote_addr().ip();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.ok();
    if let Some(Ok(Page { own, others })) = body.map(|it| serde_json::from_slice(&it.to_bytes())) {
        let relayed = others.into_iter().filter(|_| matches!(peer, Peer::Relay(_)));
        let relayed = relayed.map(|other| Sample {
            machine: other.machine,
            clock: clock(other.time_ms),
            uptime: other.uptime_ms.map(clock),
        });
        let (machine, relayed) = (Some(own.machine), relayed.collect());
        let uptime = own.uptime_ms.map(clock);
        return Some(Response { address, machine, clock: clock(own.time_ms), uptime, relayed });
    }
    let date = head.headers.get(header::DATE)?.to_str().ok()?;
    let time_ms = chrono::DateTime::parse_from_rfc2822(date).ok()?.timestamp_millis();
    let is_local = address.is_loopback() || address == connection.local_addr().ip();
    let machine = is_local.then(|| machine::id().to_owned());
    let clock = clock(time_ms.try_into().ok()?);
    Some(Response { address, machine, clock, uptime: None, relayed: Vec::new() })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Returns the machines, and the days since 1970, that one response yields.
    async fn read(peer: fn(String) -> Peer, head: &str, body: &str) -> Vec<(String, u64)> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peers = [peer(listener.local_addr().unwrap().to_string())];
        let response = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
            stream.write_all(response.as_bytes()).await.unwrap();
        });
        let client = PageClient::new(&ozone_config::Configuration::default(), false, None).unwrap();
        let day = |it: Sample| (it.machine, it.clock.at(machine::uptime_ms()) / 86_400_000);
        samples(&client, &peers).await.into_iter().map(day).collect()
    }

    #[tokio::test]
    async fn a_daemon_without_the_route_is_read_by_its_date_header() {
        let head = "401 Unauthorized\r\nDate: Sun, 11 Jan 1970 12:00:00 GMT";
        assert_eq!(read(Peer::Direct, head, "<html>").await, [(machine::id().to_owned(), 10)]);
        assert_eq!(read(Peer::Direct, "200 OK\r\nDate: soon", "{}").await, []);
    }

    #[tokio::test]
    async fn only_a_relay_speaks_for_other_machines() {
        let page =
            r#"{"own":{"machine":"a","timeMs":0},"others":[{"machine":"b","timeMs":86400000}]}"#;
        let both = [("a".to_owned(), 0), ("b".to_owned(), 1)];
        assert_eq!(read(Peer::Relay, "200 OK", page).await, both);
        assert_eq!(read(Peer::Direct, "200 OK", page).await, both[..1]);
        let impossible = page.replace("86400000", &u64::MAX.to_string());
        assert_eq!(read(Peer::Relay, "200 OK", &impossible).await, both[..1]);
    }
}
