//! Keeps the members of different clusters from comparing their rows, or copying each other's databases.

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use http::StatusCode;
use ozone_transport::Addressee;

use crate::Pages;

/// The status of a response to a request for another cluster.
pub(crate) const MISMATCH: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// Makes `pages` reject the requests of a [`crate::PageClient`] of another cluster.
pub fn only_for(cluster_id: &str, pages: Pages) -> Pages {
    let own = Addressee::cluster(cluster_id);
    let check = from_fn(move |request: Request, next: Next| {
        let checked = own.check(request.headers());
        async move {
            match checked {
                Ok(()) => next.run(request).await,
                Err(message) => (MISMATCH, message).into_response(),
            }
        }
    });
    pages.map(|page| page.layer(check.clone()))
}
