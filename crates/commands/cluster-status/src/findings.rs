//! What each daemon reports about itself, at `/health/diagnosis`.

use std::time::Duration;

use futures_util::future::join;
use hadoop_auth::Login;
use ozone_config::Configuration;
use ozone_http::PageClient;
use ozone_http::axum::http::{Request, header};
use ozone_http::diagnosis::{self, Diagnosis, Finding, Kind};

/// One daemon's report about itself. It is empty for Java Ozone, for an earlier release, and if the daemon's HTTP port is not reachable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    pub diagnosis: Diagnosis,
    pub is_diagnosed: bool,
    /// How far the daemon's clock is ahead of this machine's.
    pub clock_ahead_seconds: Option<i64>,
    /// The positions of the daemon's unenforced settings in the table of [`crate::unenforced`].
    pub unenforced: Option<Vec<u32>>,
}

impl Findings {
    pub async fn fetch(client: &PageClient, address: &str, timeout: Duration) -> Self {
        let ahead = |seconds: u64| seconds.wrapping_sub(diagnosis::time_seconds()).cast_signed();
        let own = async {
            if let Some(diagnosis) = Diagnosis::fetch(client, address, timeout).await {
                return Some((ahead(diagnosis.time_seconds), Some(diagnosis)));
            }
            Some((ahead(date_at(client, address).await?), None))
        };
        let own = tokio::time::timeout(timeout, own);
        match join(own, crate::unenforced::fetch(client, address, timeout)).await {
            (Ok(Some((ahead, diagnosis))), unenforced) => Self {
                is_diagnosed: diagnosis.is_some(),
                unenforced: unenforced.filter(|_| diagnosis.is_some()),
                diagnosis: diagnosis.unwrap_or_default(),
                clock_ahead_seconds: Some(ahead),
            },
            _ => Self::default(),
        }
    }

    pub fn unenforced(&self) -> &[u32] {
        self.unenforced.as_deref().unwrap_or_default()
    }

    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Finding> {
        self.diagnosis.findings.iter().filter(move |finding| finding.kind == kind)
    }

    /// Returns for how long the daemon has had the finding of this kind about `object`.
    pub fn seconds(&self, kind: Kind, object: &str) -> Option<u64> {
        self.of(kind).find(|finding| finding.object == object).map(|finding| finding.for_seconds)
    }
}

/// Returns a daemon's time from the `Date` header of a response. A daemon whose clock is wrong rejects every login, but its rejections have that header too.
async fn date_at(client: &PageClient, address: &str) -> Option<u64> {
    let response =
        client.anonymous().send(address, "/health/clock", Request::default()).await.ok()?;
    let date = response.headers().get(header::DATE)?.to_str().ok()?;
    chrono::DateTime::parse_from_rfc2822(date).ok()?.timestamp().try_into().ok()
}

/// Returns an HTTP client with the user's credentials. Missing credentials are no error here, because the RPC probes report them.
pub(crate) fn client(conf: &Configuration) -> anyhow::Result<PageClient> {
    let login = hadoop_auth::is_proven(conf)?.then(|| Login::shared(conf).ok()).flatten();
    PageClient::read(conf, login)
}
