//! Calls of Java Ozone's Recon below `/api/v1`, from live state. A field that only Recon's own database could fill is left out.
//!
//! [`calls::all`] is the source of both the routes and the OpenAPI description.

mod calls;
mod cluster;
mod containers;
mod keys;
mod namespace;
mod objects;
mod openapi;

use std::sync::Arc;

use ozone_http::axum::Router;
use ozone_http::axum::http::Uri;
use ozone_http::axum::routing::get;

use crate::access::Scope;
use crate::cluster::Cluster;
use crate::reply::{self, Failure, parameter};

const BASE: &str = "/api/v1";
const DEFAULT_LIMIT: usize = 1_000;
const LIMIT_MAX: usize = 10_000;

/// Adds the calls of one scope.
pub fn add_routes(mut router: Router<Arc<Cluster>>, scope: Scope) -> Router<Arc<Cluster>> {
    for call in calls::all().into_iter().filter(|call| call.scope == scope) {
        router = router.route(&format!("{BASE}{}", call.path), call.handler);
    }
    if scope == Scope::Cluster {
        let description = get(|| async { reply::json(&openapi::describe(&calls::all())) });
        router = router.route(&format!("{BASE}/openapi.json"), description);
    }
    router
}

/// The length of a page.
fn limit(uri: &Uri) -> Result<usize, Failure> {
    Ok(parameter(uri, "limit")?.unwrap_or(DEFAULT_LIMIT).min(LIMIT_MAX))
}

fn flag(uri: &Uri, name: &str) -> Result<bool, Failure> {
    Ok(parameter(uri, name)?.unwrap_or(false))
}
