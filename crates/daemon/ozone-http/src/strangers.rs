//! Keeps clients without credentials from the pages that have no authentication.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use http::StatusCode;
use ozone_transport::{Audience, resolver};

use crate::{HttpSettings, Pages, Remote};

/// A request extension that marks a client which is neither on this machine nor in `ozonide.trusted.networks`.
#[derive(Clone, Copy, Debug)]
pub struct Stranger(pub IpAddr);

impl Stranger {
    /// Why its request is rejected.
    pub fn denial(self) -> String {
        Audience::denial(self.0)
    }
}

/// Makes `routes` reject every [`Stranger`].
pub fn reject(routes: Router) -> Router {
    routes.layer(from_fn(async |request: Request, next: Next| {
        match request.extensions().get::<Stranger>() {
            Some(stranger) => (StatusCode::FORBIDDEN, stranger.denial() + "\n").into_response(),
            None => next.run(request).await,
        }
    }))
}

type Hosts = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

impl HttpSettings {
    /// In a secure cluster whose pages have no guard, makes `pages` admit only the machines that `hosts` names. It is for checkpoints, which
    /// have secrets that the users in the trusted networks must not get.
    pub fn only_from(
        &self,
        hosts: impl Fn() -> Vec<String> + Send + Sync + 'static,
        pages: Pages,
    ) -> Pages {
        if !self.is_secure || self.guard.is_some() {
            return pages;
        }
        let check = from_fn_with_state(Arc::new(hosts) as Hosts, check_host);
        pages.map(|page| page.layer(check.clone()))
    }
}

async fn check_host(State(hosts): State<Hosts>, request: Request, next: Next) -> Response {
    if let Some(Remote(remote)) = request.extensions().get().copied() {
        let names = hosts();
        let found = join_all(names.iter().map(|name| resolver::resolve(name))).await;
        let is_listed = found.iter().flatten().any(|addresses| addresses.contains(&remote));
        if is_listed || remote.is_loopback() {
            return next.run(request).await;
        }
    }
    let text = "access denied: without SPNEGO, only the machines of the OMs, SCMs and Recon get checkpoints\n";
    (StatusCode::FORBIDDEN, text).into_response()
}
