//! Authorizes requests if [`Rules::acls_enforced`] is set: by Ranger (`ranger.rs`), or else as `OzoneNativeAuthorizer` does.
//!
//! ```text
//!  blacklisted             nothing (on the read blacklist: no reads); checked first
//!  administrator           everything             read-only administrator   all reads
//!  policies                a Deny of the user's or the bucket's policies; an Allow of the user's (`s3_authz::authorize`)
//!  owner of the volume     all below it           owner of the bucket        the bucket and all in it
//!  a tenant's user         sees its volume, creates buckets there; its administrator counts as volume owner
//!  modes                   in a bucket that enforces them, for the keys that have one; also without ACLs
//!  others                  what the ACLs of object, prefix, bucket and volume all grant; nothing in a single account
//! ```
//! The leader authorizes a request after prepare and before logging it; followers only apply.
//! `guards.rs` lists who may send each request, and [`needs()`] what ACLs have to grant.
//! Following a link requires READ on it ([`check_links`]); `links.rs` defines when a link passes on its owner's rights.

mod batches;
mod explain;
mod gate;
mod guards;
pub(crate) mod links;
mod modes;
pub(crate) mod needs;
mod policies;
mod properties;
mod ranger;
pub(crate) mod users;

use std::collections::BTreeSet;

use om_proto::extended::CheckAccess;
use om_proto::inode::Access;
use om_proto::{KeyInfo, OmRequest, Status, Type, VolumeInfo};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::attributes::is_enforced;
use crate::rows::tables;
use crate::rules::caller::{Caller, Intent};
use crate::rules::operation::Operation;

pub use batches::{denied_keys, denied_renames, denied_versions};
pub(crate) use explain::explain;
use gate::Gate;
pub use guards::{Callers, Evidence, admit};
use guards::{Guard, guard};
pub(crate) use modes::{ModeCheck, denied};
use needs::{Need, needs, on_volume};
pub use ranger::{Ranger, RangerPlugin};
pub use users::{UserNames, short_name};

/// Rights, in the order of their bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Right {
    Read,
    Write,
    Create,
    List,
    Delete,
    ReadAcl,
    WriteAcl,
    All,
    None,
}

impl Right {
    fn name(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::Create => "CREATE",
            Self::List => "LIST",
            Self::Delete => "DELETE",
            Self::ReadAcl => "READ_ACL",
            Self::WriteAcl => "WRITE_ACL",
            Self::All => "ALL",
            Self::None => "NONE",
        }
    }

    fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadAcl | Self::List)
    }

    fn is_in(self, rights: &[u8]) -> bool {
        let bit = self as usize;
        rights.get(bit / 8).is_some_and(|byte| byte & (1 << (bit % 8)) != 0)
    }

    /// What the objects above a key or prefix must grant.
    fn above_key(self) -> Self {
        match self {
            Self::Create => Self::Write,
            Self::ReadAcl | Self::List | Self::WriteAcl | Self::Delete => Self::Read,
            other => other,
        }
    }

    /// What the volume of a bucket must grant.
    fn above_bucket(self) -> Self {
        if self == Self::Create { Self::Write } else { Self::Read }
    }
}

/// Rejects a request that the caller is not authorized to make.
///
/// # Errors
/// PERMISSION_DENIED, or the volume, bucket or key does not exist.
pub fn check(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    guards::check_administrator(operation, request, ns, caller)?;
    if caller.rules.acls_enforced && !caller.rules.is_admin(caller) {
        check_reserved(request, ns, caller)?;
    } else if let Some(args) =
        request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref())
    {
        // Without ACLs, this checks only the modes. That is necessary because a bucket policy could override them.
        if !caller.rules.acls_enforced {
            require(
                &[needs::on_bucket(&args.volume_name, &args.bucket_name, Right::WriteAcl)],
                ns,
                caller,
            )?;
        }
    }
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(()) };
    let mut needs = needs(operation, request);
    if gate.ranger.is_some() {
        if is_lookup_of_gateway(request, caller) {
            return Ok(());
        }
        needs.splice(..0, ranger::of_bucket_properties(request));
    }
    needs.iter().try_for_each(|need| gate.pass(need))?;
    gate.check_new_owner(request)?;
    request.delete_keys_request.as_ref().map_or(Ok(()), |batch| batches::check_markers(batch, ns))
}

/// Whether an S3 gateway looks up a bucket on its own behalf. It needs the bucket's policy for each request, unlike Java's gateway, so no Ranger
/// policy is expected to allow the lookup.
fn is_lookup_of_gateway(request: &OmRequest, caller: &Caller<'_>) -> bool {
    request.cmd_type() == Type::InfoBucket
        && request.client_id.starts_with(om_proto::guards::BUCKET_LOOKUP)
        && request.s3_authentication.is_none()
        && caller.rules.is_s3_admin(caller)
}

/// Authorizes the request inside a [`CheckAccess`] as if the `carrier` had been that request.
///
/// # Errors
/// As [`check`]; INVALID_REQUEST for a request whose handler authorizes it.
pub fn check_dry_run(
    query: &CheckAccess,
    carrier: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let request = OmRequest::decoded(&query.request).ok();
    let Some(mut request) = request.filter(|it| guard(it.cmd_type()) == Guard::Acls) else {
        return Err(Failure::new(
            Status::InvalidRequest,
            "The permissions for this request cannot be checked without performing it",
        ));
    };
    request.s3_authentication.clone_from(&carrier.s3_authentication);
    let caller = &Caller { intent: Intent::Inquiry, ..*caller };
    let ns = &ns.with_link_rule(caller);
    let operation = Operation::Ozone(request.cmd_type());
    confine_to_tenant(&operation, &request, ns, caller.rules)?;
    check_links(&operation, &request, ns, caller)?;
    check(&operation, &request, ns, caller)
}

/// Whether the caller is denied the requests for administrators. Without security and ACLs they are open, until a bucket enforces modes.
pub(crate) fn lacks_admin_rights(ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<bool, Failure> {
    Ok(!caller.rules.is_admin(caller)
        && (caller.rules.checks_admins()
            || ns.cache().has_inode_settings()
                && ns
                    .rows_with_prefix(&tables::BUCKET, "/")?
                    .iter()
                    .any(|(_, it)| is_enforced(it))))
}

/// Returns the error for a write that prepare has rejected. If modes deny the write, the denial replaces `failure`, which could reveal which
/// names exist.
pub(crate) fn denial_or(
    failure: Failure,
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Failure {
    let is_relevant =
        matches!(failure, Failure::Rejected(_)) && caller.rules.checks_any_modes(ns.cache());
    let Some(gate) = is_relevant.then(|| Gate::with_modes(ns, caller)).flatten() else {
        return failure;
    };
    let denial = |need: &Need<'_>| {
        let bucket = ns.resolve(need.object.volume, need.object.bucket?).ok()?;
        let path =
            InodePath::resolve(ns, &bucket, &bucket.key_name(need.object.key.as_ref()?)).ok()?;
        ModeCheck::new(&gate, &bucket, caller.rules.checks_modes(&bucket))
            .ok()?
            .traverse(&path)
            .err()?;
        // A policy may allow what the modes do not.
        gate.pass(need).err()
    };
    needs(operation, request).iter().find_map(denial).unwrap_or(failure)
}

/// Authorizes the read of a key whose volume the OM has resolved from the S3 context.
///
/// # Errors
/// As [`check`].
pub fn check_read(
    args: &om_proto::KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(()) };
    gate.pass(&needs::on_path(args, Right::Read).of_version(args))
}

/// Authorizes a commit that is logged together with the `CreateKey` that opens it, whose links are resolved. ACLs, policies and modes allow the
/// commit if they have allowed the `CreateKey`, but Ranger requires a separate access type for it.
///
/// # Errors
/// As [`check`].
pub fn check_joint_commit(
    args: &om_proto::KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::new(ns, caller) else { return Ok(()) };
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    gate.pass_ranger(&needs::on_key(args, Right::Write), Some(&bucket)).map(drop)
}

/// Rejects a read in `volume` that a policy denies explicitly, whatever ACLs grant.
pub(crate) fn check_not_denied(
    request: &OmRequest,
    volume: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::new(ns, caller) else { return Ok(()) };
    // A `GetKeyInfo` in the S3 context names another volume, so `needs` returns nothing for it.
    let read =
        request.get_key_info_request.iter().map(|body| needs::on_path(&body.key_args, Right::Read));
    for mut need in needs::of_ozone(request).into_iter().chain(read) {
        need.object.volume = volume;
        gate.check_not_denied(&need)?;
    }
    Ok(())
}

/// Whether the caller is exempt from all modes in the bucket.
pub(crate) fn is_superuser(
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<bool, Failure> {
    Gate::with_modes(ns, caller).map_or(Ok(true), |gate| gate.is_superuser(bucket))
}

/// Whether the checks of modes may ask for the caller's groups, for a request about the keys of this bucket.
pub fn modes_need_groups(
    (volume, bucket): (&str, &str),
    request: &OmRequest,
    ns: &Namespace<'_>,
    rules: &crate::rules::Rules,
) -> bool {
    let is_in_s3 = request.get_key_info_request.as_ref().is_some_and(|it| it.assume_s3_context());
    let home = is_in_s3.then(|| crate::rules::tenants::s3_home(request, ns, rules).ok()).flatten();
    let volume = home.as_ref().map_or(volume, |(home, _)| home);
    !rules.admins.groups.is_empty()
        || !ns.resolve(volume, bucket).is_ok_and(|it| !rules.checks_modes(&it))
}

/// Rejects a caller whom ACLs, policies or an enforced mode do not let read this file, whose `key_name` is its whole path.
///
/// # Errors
/// PERMISSION_DENIED, or the bucket does not exist.
pub fn check_readable(
    file: KeyInfo,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(()) };
    if gate.checks_acls {
        gate.pass(&needs::on_name(
            &file.volume_name,
            &file.bucket_name,
            &file.key_name,
            Right::Read,
        ))?;
    }
    let (bucket, name) = (ns.resolve(&file.volume_name, &file.bucket_name)?, file.key_name.clone());
    ModeCheck::new(&gate, &bucket, caller.rules.checks_modes(&bucket))?.inode(
        &Inode::File(file.into()),
        Access::READ,
        || name,
    )
}

/// Authorizes a call of a NameNode in the order of [`check`], except that the handler's `run` checks the modes itself.
pub(crate) fn authorize<'n, T>(
    needs: impl FnOnce() -> Result<Vec<Need<'n>>, Failure>,
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    run: impl FnOnce(&ModeCheck<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else {
        return run(&ModeCheck::unrestricted(ns, bucket));
    };
    let (checks_modes, is_enforced) =
        (caller.rules.checks_modes(bucket), is_enforced(&bucket.info));
    if !gate.checks_acls {
        return run(&ModeCheck::new(&gate, bucket, checks_modes)?);
    }
    let (needs, mut binds, mut missing) = (needs()?, false, Ok(()));
    for need in &needs {
        let is_for_modes = checks_modes && gate.standing(need.right).is_none();
        let passed = gate.pass_unless(need, |_, _| {
            binds |= is_for_modes;
            Ok(is_for_modes && is_enforced)
        });
        match &passed {
            // The handler reports a missing key with HDFS's message, so its error takes precedence.
            Err(Failure::Rejected(error)) if error.status != Status::PermissionDenied => {
                missing = passed
            }
            _ => passed?,
        }
    }
    let modes = ModeCheck::new(&gate, bucket, binds)?;
    let result = run(&modes)?;
    if is_enforced && modes.needs_acls.get() && gate.ranger.is_none() {
        needs.iter().try_for_each(|need| gate.pass_unless(need, |_, _| Ok(false)))?;
    }
    missing.map(|()| result)
}

/// Whether the caller may change nothing, even as an owner or administrator.
pub(crate) fn is_blacklisted(ns: &Namespace<'_>, caller: &Caller<'_>) -> bool {
    Gate::new(ns, caller).is_some_and(|gate| gate.standing(Right::Write) == Some(false))
}

/// Rejects a disabled user where ownership alone would admit them, and no policy would be evaluated.
pub(crate) fn check_enabled(
    volume: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    // The S3 gateway acts as the owner for other users, whom it has checked.
    let has_policies = volume == caller.rules.s3_volume
        && !caller.policies_evaluated
        && Gate::new(ns, caller).is_some();
    if has_policies
        && users::all_records(ns, caller.rules, caller.principal)?.iter().any(|it| it.is_disabled)
    {
        return denied(format!("The user {} is disabled", caller.user));
    }
    Ok(())
}

/// Checks that the caller may see all key names, as a snapshot diff shows them.
pub(crate) fn check_names_visible(
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    if is_enforced(&bucket.info) && !is_superuser(bucket, ns, caller)? {
        return denied("A diff shows all names, so a bucket that enforces permissions allows it only to superusers".to_owned());
    }
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(()) };
    let (volume, name) = bucket.names();
    gate.pass(&needs::to_list(volume, name, ""))?;
    let binds = caller.rules.checks_modes(bucket) && gate.standing(Right::List).is_none();
    let may = ModeCheck::new(&gate, bucket, binds)?;
    if may.binds() {
        may.subtree(ns, &InodePath::resolve(ns, bucket, "")?, Access::READ_EXECUTE)?;
    }
    Ok(())
}

/// Checks that the modes of a bucket let the caller list the directories whose names a response shows.
pub(crate) fn check_listable(
    directories: BTreeSet<&str>,
    bucket: &Bucket,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(()) };
    let may = ModeCheck::new(&gate, bucket, gate.standing(Right::List) != Some(true))?;
    for directory in directories {
        let path = InodePath::resolve(ns, bucket, directory)?;
        if may.traverse(&path).and_then(|()| may.list(&path)).is_err() {
            return denied(format!(
                "Permission denied: user={} may not list every directory with this prefix. Use a longer prefix",
                caller.user
            ));
        }
    }
    Ok(())
}

/// Confines a tenant's access id to the buckets and keys of the tenant's volume. Tenant
/// administrators get the secret of any user that they assign, and must not be able to impersonate
/// that user elsewhere.
///
/// # Errors
/// PERMISSION_DENIED.
pub fn confine_to_tenant(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    rules: &crate::rules::Rules,
) -> Result<(), Failure> {
    let (home, Some(_)) = crate::rules::tenants::s3_home(request, ns, rules)? else {
        return Ok(());
    };
    let r = request;
    let deleted = r.delete_keys_request.as_ref().and_then(|body| body.delete_keys.as_ref());
    let extended = operation.extended().map(|request| request.bucket().0.to_owned());
    let named = [
        extended.as_ref(),
        r.list_snapshot_request.as_ref().and_then(|body| body.volume_name.as_ref()),
        deleted.map(|args| &args.volume_name),
        r.delete_versions_request.as_ref().map(|body| &body.volume_name),
        r.set_bucket_property_request
            .as_ref()
            .and_then(|body| Some(&body.bucket_args.as_ref()?.volume_name)),
        r.create_bucket_request.as_ref().and_then(|body| body.bucket_info.source_volume.as_ref()),
    ];
    let kind = r.cmd_type();
    let aborts_inside = matches!(operation, Operation::Abort(abort) if abort.volume() == home);
    let is_inside = (aborts_inside
        || matches!(guard(kind), Guard::Acls | Guard::Open)
        || matches!(kind, Type::DeleteKeys | Type::DeleteVersions | Type::ListSnapshot))
        && named.into_iter().flatten().all(|volume| *volume == home)
        && needs(operation, r).iter().all(|need| need.object.volume == home);
    if is_inside {
        return Ok(());
    }
    Err(Failure::new(
        Status::PermissionDenied,
        format!("This access id is valid only for the buckets of volume {home}"),
    ))
}

/// Rejects requests that are reserved for administrators and the owner, regardless of ACLs.
fn check_reserved(
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    check_account_owners(request, ns, caller)?;
    links::check_change(request, ns)?;
    let args = request.set_bucket_property_request.as_ref().and_then(|b| b.bucket_args.as_ref());
    if let Some(args) = args.filter(|args| args.owner_name.is_none()) {
        check_enabled(&args.volume_name, ns, caller)?;
        if caller.rules.ranger().is_some() && !ranger::is_for_owner(args) {
            return Ok(());
        }
        let bucket = ns.bucket_row(&args.volume_name, &args.bucket_name)?;
        let member = crate::rules::tenants::member_of_volume(ns, caller, &args.volume_name)?;
        if bucket.owner.as_deref() != Some(caller.user)
            && !member.is_some_and(|member| member.is_admin())
        {
            let message = "Bucket properties are allowed to changed by Admin and Owner";
            return Err(Failure::new(Status::PermissionDenied, message));
        }
    }
    Ok(())
}

/// Keeps a user from becoming an owner in a single account, since an owner has rights that no policy can revoke. That includes creating a link,
/// which always belongs to its creator.
fn check_account_owners(
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let new = request.create_bucket_request.as_ref().map(|body| &body.bucket_info);
    let volume = request.set_volume_property_request.as_ref();
    let args = request.set_bucket_property_request.as_ref().and_then(|it| it.bucket_args.as_ref());
    let changes = [
        new.filter(|it| it.source_bucket.is_some()).map(|it| (&it.volume_name, "create a link in")),
        volume
            .filter(|it| it.owner_name.is_some())
            .map(|it| (&it.volume_name, "change the owner of the volume of")),
        args.filter(|it| it.owner_name.is_some())
            .map(|it| (&it.volume_name, "change the owner of a bucket in")),
    ];
    let mut changes = changes.into_iter().flatten();
    match changes.find(|(volume, _)| ns.is_in_account(volume, &caller.rules.s3_volume)) {
        Some((_, what)) => {
            denied(format!("Only Ozone admins are allowed to {what} a single account."))
        }
        None => Ok(()),
    }
}

/// Rejects a request through links that the caller may not read (`OzoneManager.resolveBucketLink`),
/// or that a policy denies under a link's name. Must be called before prepare resolves the links.
///
/// # Errors
/// PERMISSION_DENIED. Dangling links are left to the handler to report.
pub fn check_links(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Some(gate) = Gate::new(ns, caller) else { return Ok(()) };
    if let Some(args) = request.delete_keys_request.as_ref().and_then(|b| b.delete_keys.as_ref()) {
        gate.follow(&args.volume_name, &args.bucket_name)?;
    }
    if let Some(args) = request.rename_keys_request.as_ref().map(|body| &body.rename_keys_args) {
        gate.follow(&args.volume_name, &args.bucket_name)?;
    }
    needs::to_see_bucket(operation, request).map_or(Ok(()), |need| gate.see_bucket(&need))?;
    needs(operation, request).iter().try_for_each(|need| gate.check_link(need))
}

/// [`check`] for permissions that a handler has determined, since they depend on stored rows.
pub(crate) fn require(
    needs: &[Need<'_>],
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    Gate::with_modes(ns, caller)
        .map_or(Ok(()), |gate| needs.iter().try_for_each(|need| gate.pass(need)))
}

/// [`check_links`] for permissions that a handler has determined.
pub(crate) fn require_links(
    needs: &[Need<'_>],
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    Gate::new(ns, caller)
        .map_or(Ok(()), |gate| needs.iter().try_for_each(|need| gate.check_link(need)))
}

/// Checks that the caller may list all volumes, which `ozone.om.volume.listall.allowed` governs if
/// ACLs are checked.
///
/// # Errors
/// PERMISSION_DENIED.
pub fn check_list_all(ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<(), Failure> {
    let Some(gate) = Gate::new(ns, caller) else { return Ok(()) };
    let is_allowed = match &gate.ranger {
        Some(ranger) => ranger.allows_on_volume(Right::List, "/", None),
        None => gate.standing(Right::List).unwrap_or(caller.rules.list_all_volumes),
    };
    if is_allowed { Ok(()) } else { Err(gate.permission_denied(&on_volume("/", Right::List))) }
}

/// Whether a volume appears in the caller's volume listing.
pub fn lists(ns: &Namespace<'_>, caller: &Caller<'_>, volume: &VolumeInfo) -> bool {
    let Some(gate) = Gate::new(ns, caller) else { return true };
    if let Some(ranger) = &gate.ranger {
        return ranger.allows_on_volume(Right::List, &volume.volume, Some(&volume.owner_name));
    }
    gate.standing(Right::List).unwrap_or_else(|| {
        volume.owner_name == caller.user || gate.granted(&volume.volume_acls, Right::List)
    })
}

/// Whether the bucket's Block Public Access denies a write with the S3 ACL of this key.
pub(crate) fn blocks_acl_of(bucket: &Bucket, key: &KeyInfo) -> bool {
    let block = bucket.info.metadata.iter().find(|it| it.key == s3_authz::PUBLIC_ACCESS_BLOCK);
    let acl = crate::rows::key::metadata(key, s3_authz::OBJECT_ACL);
    block.zip(acl).is_some_and(|(block, acl)| s3_authz::blocks_acl(block.value(), acl))
}
