//! Whether the other Ozone Managers hold the same rows.

use std::sync::Arc;

use om_core::OmError;
use om_proto::{OmRequest, Status};
use ozone_daemon::outvoted;
use ozone_http::digests::{self, Other};
use tokio_util::sync::CancellationToken;

use crate::server::Service;

fn others(service: &Service) -> Vec<Other> {
    let members = service.settings.members.iter();
    let others = members.filter(|member| member.node != service.settings.node);
    others
        .map(|member| Other {
            name: member.node.clone(),
            address: member.pages(&service.pages).to_string(),
        })
        .collect()
}

/// Whether a request says if a bucket keeps versions.
fn is_about_versions(request: &OmRequest) -> bool {
    let set = request.set_bucket_property_request.as_ref();
    let set = set.and_then(|body| body.bucket_args.as_ref()).map(|args| &args.metadata);
    let made = request.create_bucket_request.as_ref().map(|body| &body.bucket_info.metadata);
    if request.set_user_policy_request.is_some() {
        return true;
    }
    let mut given = set.into_iter().chain(made).flatten();
    // Rules end versions by a request that only we know.
    let names = [om_proto::s3::VERSIONING, s3_lifecycle::PROPERTY];
    given.any(|pair| names.contains(&pair.key.as_str()))
}

/// Refuses to have a bucket keep versions for the first time while a member may not know how: it would give up what the
/// others keep.
///
/// # Errors
/// `NOT_SUPPORTED_OPERATION`.
pub(crate) async fn check_versions(service: &Service, request: &OmRequest) -> Result<(), OmError> {
    // A Java member would take an encrypted secret for the secret itself.
    let is_sealed = service.settings.rules.vault.is_some() && crate::vault::has_secret(request);
    if !is_about_versions(request) && !is_sealed {
        return Ok(());
    }
    let silent = Box::pin(digests::silent(&service.pages, others(service))).await;
    if silent.is_empty() {
        return Ok(());
    }
    let message = format!(
        "versions, lifecycle rules, encrypted secrets and policies of users can be kept once all Ozone Managers run and know how to; {} does not answer, or is of Java Ozone",
        silent.join(", ")
    );
    Err(OmError::new(Status::NotSupportedOperation, message))
}

/// Compares while the process runs, and ends it when a majority holds other rows.
pub(crate) async fn watch(service: Arc<Service>, stop: CancellationToken) {
    let others = others(&service);
    if others.is_empty() {
        return;
    }
    let own = || service.tables.get().digests();
    let compared = digests::outvoted(service.pages.clone(), own, others);
    let Some(reason) = stop.run_until_cancelled(compared).await else { return };
    let noted = outvoted::note(&service.settings.directory, &reason);
    tracing::error!(
        ?noted,
        "this Ozone Manager stops, since the others agree on other rows: {reason}"
    );
    std::process::abort();
}
