//! Whether the other Ozone Managers hold the same rows.

use std::sync::Arc;

use om_core::OmError;
use om_core::versions::Versioning;
use om_proto::{OmRequest, Status};
use ozone_daemon::outvoted;
use ozone_http::digests::{self, Other};
use tokio_util::sync::CancellationToken;

use super::change::Membership;
use crate::tables::Tables;

fn others(membership: &Membership) -> Vec<Other> {
    let members = membership.settings.members.iter();
    let others = members.filter(|member| member.node != membership.settings.node);
    others
        .map(|member| Other {
            name: member.node.clone(),
            address: member.pages(&membership.pages).to_string(),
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

/// Whether a request is one that only we know, for a bucket that is no proof yet that all members do.
fn is_unproven(tables: &Tables, request: &OmRequest) -> bool {
    let deleted = request.delete_versions_request.as_ref();
    let deleted = deleted.map(|body| (&body.volume_name, &body.bucket_name));
    let changed = request.set_key_properties_request.as_ref();
    let changed = changed.map(|body| (&body.key_args.volume_name, &body.key_args.bucket_name));
    [deleted, changed].into_iter().flatten().any(|(volume, bucket)| {
        let found = tables.look(|ns| ns.resolve(volume, bucket));
        found.is_ok_and(|bucket| bucket.versioning == Versioning::Off)
    })
}

/// Refuses what a member may not know how to do. One of Java Ozone would give up the versions that the others keep, and it ends at
/// an entry of the log that it cannot read, at each start again.
///
/// # Errors
/// `NOT_SUPPORTED_OPERATION`.
pub(crate) async fn check_members(
    membership: &Membership,
    tables: &Tables,
    request: &OmRequest,
) -> Result<(), OmError> {
    // A Java member would take an encrypted secret for the secret itself.
    let is_sealed = membership.settings.rules.vault.is_some() && crate::vault::has_secret(request);
    let is_lasting = is_about_versions(request) || is_sealed;
    if !is_lasting && !is_unproven(tables, request) {
        return Ok(());
    }
    let mut doubtful = others(membership);
    // What is done every day goes on while a member is down.
    doubtful.retain(|other| is_lasting || !membership.ours.has(other));
    let silent = Box::pin(digests::silent(&membership.pages, doubtful, &membership.ours)).await;
    if silent.is_empty() {
        return Ok(());
    }
    let message = format!(
        "versions, ACLs of objects, lifecycle rules, encrypted secrets and policies of users can be kept once all Ozone Managers run and know how to; {} does not answer, or is of Java Ozone",
        silent.join(", ")
    );
    Err(OmError::new(Status::NotSupportedOperation, message))
}

/// Compares while the process runs, and ends it when a majority holds other rows.
pub(crate) async fn watch(
    membership: Arc<Membership>,
    tables: Arc<Tables>,
    stop: CancellationToken,
) {
    let others = others(&membership);
    if others.is_empty() {
        return;
    }
    let own = || tables.current.get().digests();
    let compared =
        digests::outvoted(membership.pages.clone(), own, others, membership.ours.clone());
    let Some(reason) = stop.run_until_cancelled(compared).await else { return };
    let noted = outvoted::note(&membership.settings.directory, &reason);
    tracing::error!(
        ?noted,
        "this Ozone Manager stops, since the others agree on other rows: {reason}"
    );
    std::process::abort();
}
