//! Which tenant an access id or a user belongs to.
//!
//! A tenant is a volume with access ids `<tenant>$<user>`. Java Ozone has Ranger grant their
//! permissions; Ozonide derives them from the tenant tables.

use om_proto::{ExtendedUserAccessIdInfo, OmRequest, Status, TenantState};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::Rules;
use crate::rules::caller::Caller;

/// The separator between the tenant and the user in an access id.
pub const DELIMITER: char = '$';

/// A user in one tenant.
pub type Member = ExtendedUserAccessIdInfo;

/// The tenant membership of an access id; `None` if it belongs to no tenant.
///
/// # Errors
/// The store failed.
pub fn member(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Option<Member>, Failure> {
    if !rules.tenants || !access_id.contains(DELIMITER) {
        return Ok(None);
    }
    let found = ns.get(&tables::TENANT_ACCESS_ID, access_id.as_bytes())?;
    Ok(found.map(|member| Member { access_id: Some(access_id.to_owned()), ..member }))
}

/// The memberships of a user in all tenants.
pub(crate) fn memberships(
    ns: &Namespace<'_>,
    rules: &Rules,
    user: &str,
) -> Result<Vec<Member>, Failure> {
    if !rules.tenants {
        return Ok(Vec::new());
    }
    let ids = ns.get(&tables::TENANT_USER, user.as_bytes())?.unwrap_or_default().access_ids;
    ids.iter().filter_map(|id| member(ns, rules, id).transpose()).collect()
}

pub(crate) fn tenant(ns: &Namespace<'_>, id: &str) -> Result<TenantState, Failure> {
    let missing = || Failure::new(Status::TenantNotFound, format!("Tenant '{id}' doesn't exist."));
    ns.get(&tables::TENANT, id.as_bytes())?.ok_or_else(missing)
}

/// The caller's membership in the tenant that owns a volume, if any.
pub(crate) fn member_of_volume(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    volume: &str,
) -> Result<Option<Member>, Failure> {
    for member in memberships(ns, caller.rules, caller.user)? {
        if tenant(ns, member.tenant_id())?.bucket_namespace_name() == volume {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

/// Whether the caller manages the users of a tenant; with `delegated`, its administrators too.
pub(crate) fn administers(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    tenant: &str,
    delegated: bool,
) -> Result<bool, Failure> {
    let mut own = memberships(ns, caller.rules, caller.user)?;
    own.extend(memberships(ns, caller.rules, caller.principal)?);
    let may = |member: &Member| {
        member.tenant_id() == tenant
            && member.is_admin()
            && (member.is_delegated_admin() || !delegated)
    };
    Ok(caller.rules.is_admin(caller) || own.iter().any(may))
}

/// The S3 volume of the access id that a request is signed for, and the id's tenant membership, if
/// any.
pub(crate) fn s3_home(
    request: &OmRequest,
    ns: &Namespace<'_>,
    rules: &Rules,
) -> Result<(String, Option<Member>), Failure> {
    let id = request.s3_authentication.as_ref().map_or("", |signed| signed.access_id());
    let Some(member) = member(ns, rules, id)? else { return Ok((rules.s3_volume.clone(), None)) };
    Ok((tenant(ns, member.tenant_id())?.bucket_namespace_name.unwrap_or_default(), Some(member)))
}
