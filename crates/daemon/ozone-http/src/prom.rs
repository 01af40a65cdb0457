//! The `/prom` endpoint, which serves metrics in Prometheus format (`PrometheusServlet`).

use std::sync::Arc;

use axum::response::Response;
use axum::routing::get;
use http::{HeaderMap, StatusCode, header};
use subtle::ConstantTimeEq;

use crate::page::typed;
use crate::{Callers, Daemon, HttpSettings, Pages};

const KIND: &str = "text/plain;charset=utf-8";

pub fn routes(daemon: &Daemon, settings: &HttpSettings) -> Pages {
    if !settings.prometheus {
        return Pages::default();
    }
    let registry = Arc::clone(&daemon.registry);
    let token: Option<Arc<str>> = settings.prometheus_token.as_deref().map(Into::into);
    let page = move |headers: HeaderMap| {
        let (registry, token) = (Arc::clone(&registry), token.clone());
        async move {
            if !allowed(token.as_deref(), &headers) {
                return typed(
                    StatusCode::FORBIDDEN,
                    KIND,
                    "authentication failed: the bearer token is missing or invalid\n",
                );
            }
            let text = tokio::task::spawn_blocking(move || ozone_metrics::text(registry.collect()));
            answer(text.await)
        }
    };
    Pages::one("/prom", Callers::Scrapers, get(page))
}

/// The page, or what went wrong while it was made.
fn answer(page: Result<String, tokio::task::JoinError>) -> Response {
    match page {
        Ok(text) => typed(StatusCode::OK, KIND, text),
        Err(error) => typed(StatusCode::INTERNAL_SERVER_ERROR, KIND, format!("{error}\n")),
    }
}

fn allowed(token: Option<&str>, headers: &HeaderMap) -> bool {
    let Some(token) = token else { return true };
    let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let given = given.and_then(|value| value.strip_prefix("Bearer "));
    // Compare in constant time, so that timing does not leak the token.
    given.is_some_and(|given| given.as_bytes().ct_eq(token.as_bytes()).into())
}
