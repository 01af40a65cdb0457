//! The handlers of tenant requests. Their rows and errors match Java Ozone's, so that either can
//! lead the Raft group.

mod access_id;
mod admin;
mod create;
mod delete;
mod list;

use om_proto::{OmRequest, Status, Type};

use super::{Caller, Transaction, body};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::tenants;

pub(super) use access_id::leave_all;
pub(super) use list::read;

/// Prepares a tenant write. Some of these log entries have two bodies, so each handler gets the
/// whole request.
pub(super) fn prepare(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    check_enabled(caller)?;
    // A user who is revoked here would keep the tenant's role there.
    if caller.rules.ranger().is_some() {
        let message = format!(
            "{} is not supported with Ranger, because the Ozone Manager does not change the tenant's roles and policies there",
            request.cmd_type().as_str_name()
        );
        return Err(Failure::new(Status::NotSupportedOperation, message));
    }
    match request.cmd_type() {
        Type::CreateTenant => create::prepare(request, ns, caller),
        Type::DeleteTenant => delete::prepare(request, ns, caller),
        Type::TenantAssignUserAccessId => access_id::prepare_assign(request, ns, caller),
        Type::TenantRevokeUserAccessId => access_id::prepare_revoke(request, ns, caller),
        _ => admin::prepare(request, ns, caller),
    }
}

/// Applies a tenant write; returns `None` for any other request type.
pub(super) fn apply(
    request: &mut OmRequest,
    tx: &mut Transaction<'_, '_>,
) -> Option<Result<(), Failure>> {
    Some(match request.cmd_type() {
        Type::CreateTenant => create::apply(request, tx),
        Type::DeleteTenant => delete::apply(request, tx),
        Type::TenantAssignUserAccessId => access_id::assign(request, tx),
        Type::TenantRevokeUserAccessId => access_id::revoke(request, tx),
        Type::TenantAssignAdmin | Type::TenantRevokeAdmin => admin::apply(request, tx),
        Type::SetRangerServiceVersion => note_ranger(request, tx),
        _ => return None,
    })
}

/// Stores the Ranger service version up to which a Java Ozone leader has synchronized tenants.
fn note_ranger(request: &OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let set = body(request.set_ranger_service_version_request.as_ref(), "SetRangerServiceVersion")?;
    let version = set.ranger_service_version.cast_signed().to_string();
    tx.ns.put_bytes(tables::META_SLOT, "#RANGEROZONESERVICEVERSION", Some(version.into()));
    tx.reply.set_ranger_service_version_response = Some(Box::default());
    Ok(())
}

fn check_enabled(caller: &Caller<'_>) -> Result<(), OmError> {
    if caller.rules.tenants {
        return Ok(());
    }
    Err(OmError::new(
        Status::FeatureNotEnabled,
        "S3 multi-tenancy feature is not enabled. Please set ozone.om.multitenancy.enabled to true \
         and restart all OMs.",
    ))
}

fn check_admin(caller: &Caller<'_>) -> Result<(), Failure> {
    if caller.rules.is_admin(caller) {
        return Ok(());
    }
    Err(Failure::new(
        Status::PermissionDenied,
        format!("User '{}' is not an Ozone admin", caller.user),
    ))
}

fn check_tenant_admin(
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    tenant: &str,
    delegated: bool,
) -> Result<(), Failure> {
    if tenants::administers(ns, caller, tenant, delegated)? {
        return Ok(());
    }
    let user = caller.principal;
    let message = format!(
        "User '{user}' is neither an Ozone admin nor a delegated admin of tenant '{tenant}'."
    );
    Err(Failure::new(Status::PermissionDenied, message))
}

/// The prefix of all access ids of a tenant.
fn access_ids_of(tenant: &str) -> String {
    format!("{tenant}{}", tenants::DELIMITER)
}
