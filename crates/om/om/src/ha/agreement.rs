//! Detects divergence between the OMs' databases, and checks that all members can apply a request.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use om_core::layout::Versioning;
use om_core::request_type::{self, Members};
use om_core::{FeatureLevel, OmError};
use om_proto::{OmRequest, Status};
use ozone_daemon::diverged;
use ozone_http::digests::{self, Comparison, Other};
use ozone_http::rivals::Leader;
use tokio_util::sync::CancellationToken;

use super::change::Membership;
use crate::archive::Archive;
use crate::settings::Settings;
use crate::tables::Tables;

/// How often the comparison looks for members that have joined or left.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(10);

fn others(membership: &Membership) -> Vec<Other> {
    let members = membership.members().into_iter();
    let others = members.filter(|member| member.node != membership.settings.node);
    others
        .map(|member| Other {
            name: member.node.clone(),
            address: member.pages(&membership.pages).to_string(),
        })
        .collect()
}

/// Whether a request sets a property of a bucket that only Ozonide acts on: versioning, or lifecycle rules.
fn sets_own_property(request: &OmRequest) -> bool {
    let set = request.set_bucket_property_request.as_ref();
    let set = set.and_then(|body| body.bucket_args.as_ref()).map(|args| &args.metadata);
    let made = request.create_bucket_request.as_ref().map(|body| &body.bucket_info.metadata);
    let names = [om_proto::s3::VERSIONING, s3_lifecycle::PROPERTY];
    set.into_iter().chain(made).flatten().any(|pair| names.contains(&pair.key.as_str()))
}

/// Whether a request is about a bucket that has versioning, which all members have accepted, or that does not exist.
fn is_settled_by_bucket(tables: &Tables, request: &OmRequest) -> bool {
    let deleted = request.delete_versions_request.as_ref();
    let deleted = deleted.map(|body| (&body.volume_name, &body.bucket_name));
    let changed = request.set_key_properties_request.as_ref();
    let changed = changed.map(|body| (&body.key_args.volume_name, &body.key_args.bucket_name));
    let mut buckets = deleted.into_iter().chain(changed).peekable();
    buckets.peek().is_some()
        && buckets.all(|(volume, bucket)| {
            let found = tables.look(|ns| ns.resolve(volume, bucket));
            !found.is_ok_and(|bucket| bucket.versioning == Versioning::Off)
        })
}

/// What must be known of the members for this request: what its type needs, unless its content needs more or less.
fn required(settings: &Settings, tables: &Tables, request: &OmRequest) -> Members {
    // A Java member would take an encrypted secret for the secret itself.
    let is_sealed = settings.rules.vault.is_some() && crate::vault::has_secret(request);
    match request_type::of(request.cmd_type()).members {
        _ if is_sealed || sets_own_property(request) => Members::OzonideNow,
        Members::OzonideSeen if is_settled_by_bucket(tables, request) => Members::Any,
        members => members,
    }
}

/// Rejects what a member may be unable to apply. Java Ozone would reclaim the versions that the others keep, and it stops
/// at a log entry that it cannot read, at every start.
///
/// # Errors
/// `NOT_SUPPORTED_OPERATION`.
pub(crate) async fn check_members(
    membership: &Membership,
    tables: &Tables,
    request: &OmRequest,
) -> Result<(), OmError> {
    // Above its level, Java Ozone is not a member. So a member that is down does not keep anyone from revoking a permission.
    if tables.agreed().level > FeatureLevel::BASE {
        return Ok(());
    }
    let required = required(&membership.settings, tables, request);
    if required == Members::Any {
        return Ok(());
    }
    let mut doubtful = others(membership);
    doubtful.retain(|other| required == Members::OzonideNow || !membership.ours.has(other));
    if !doubtful.is_empty() {
        let members = membership.raft.other_members();
        doubtful.retain(|other| members.contains(&other.name));
    }
    let silent = Box::pin(digests::silent(&membership.pages, doubtful, &membership.ours)).await;
    if silent.is_empty() {
        return Ok(());
    }
    let message = format!(
        "Versioning, object ACLs, lifecycle rules, encrypted secrets and user policies require all Ozone Managers to be \
         running Ozonide; {} is unreachable or runs Java Ozone",
        silent.join(", ")
    );
    Err(OmError::new(Status::NotSupportedOperation, message))
}

/// Keeps comparing database digests with the other OMs, and aborts the process if it diverges from
/// the majority.
pub(crate) async fn watch(
    membership: Arc<Membership>,
    tables: Arc<Tables>,
    archive: Arc<Archive>,
    stop: CancellationToken,
) {
    let own = || tables.current.get().digests();
    // A group is never suspended: Raft and SCM remove former members, and the other leader may be a trial restore.
    let leader = || membership.raft.as_leader().filter(Leader::is_alone);
    let compared = async {
        loop {
            let (members, others) = (membership.members(), others(&membership));
            let has_others = !others.is_empty();
            let (pages, ours) = (membership.pages.clone(), membership.ours.clone());
            let comparison =
                Comparison::new(pages, others, ours, membership.raft.suspension.clone());
            let changed = async {
                while membership.members() == members {
                    aligned_timers::tick(MEMBERS_INTERVAL).await;
                }
            };
            tokio::select! {
                reason = comparison.until_diverged(own, leader), if has_others => return reason,
                () = changed => {}
            }
        }
    };
    let Some(reason) = stop.run_until_cancelled(compared).await else { return };
    note_divergence(&membership.settings.directory, &reason);
    archive.mark_diverged().await;
    std::process::abort();
}

/// Keeps the OM in `directory`, which is about to stop, from starting again.
pub(crate) fn note_divergence(directory: &Path, reason: &str) {
    let noted = diverged::note(directory, "om", reason);
    tracing::error!(
        ?noted,
        "this Ozone Manager has diverged from the majority and stops: {reason}. Run `ozone repair restore --om`, then \
         `ozone om --bootstrap`"
    );
}
