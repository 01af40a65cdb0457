//! Keeps the members of different clusters from comparing their rows, or copying each other's databases.

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use http::StatusCode;
use ozone_transport::Addressee;

/// The status of a response to a request for another cluster.
pub(crate) const MISMATCH: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// Makes `routes` reject the requests of a [`crate::PageClient`] of another cluster.
pub fn only_for(cluster_id: &str, routes: Router) -> Router {
    let own = Addressee::cluster(cluster_id);
    routes.route_layer(from_fn(move |request: Request, next: Next| {
        let checked = own.check(request.headers());
        async move {
            match checked {
                Ok(()) => next.run(request).await,
                Err(message) => (MISMATCH, message).into_response(),
            }
        }
    }))
}
