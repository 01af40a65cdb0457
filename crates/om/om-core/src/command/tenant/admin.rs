//! `TenantAssignAdmin` and `TenantRevokeAdmin`. A delegated tenant administrator may appoint other
//! administrators.

use om_proto::{OmRequest, Status, Type};

use super::access_id::existing;
use crate::command::{Caller, Transaction, body};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::tenants::{self, Member};

/// The fields that `TenantAssignAdmin` and `TenantRevokeAdmin` have in common.
struct Change<'a> {
    access_id: &'a str,
    tenant: &'a mut Option<String>,
    /// Whether the new administrator is a delegated one; `None` for a revocation.
    delegated: Option<bool>,
}

fn change(request: &mut OmRequest) -> Result<Change<'_>, Failure> {
    let kind = request.cmd_type();
    let (access_id, tenant, delegated) = if kind == Type::TenantAssignAdmin {
        let assign = body(request.tenant_assign_admin_request.as_deref_mut(), kind.as_str_name())?;
        (&assign.access_id, &mut assign.tenant_id, Some(*assign.delegated.get_or_insert(true)))
    } else {
        let revoke = body(request.tenant_revoke_admin_request.as_deref_mut(), kind.as_str_name())?;
        (&revoke.access_id, &mut revoke.tenant_id, None)
    };
    Ok(Change { access_id: access_id.as_deref().unwrap_or_default(), tenant, delegated })
}

pub(super) fn prepare(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let Change { access_id: id, tenant, .. } = change(request)?;
    let actual = tenants::member(ns, caller.rules, id)?.and_then(|member| member.tenant_id);
    let Some(named) = tenant.take().filter(|name| !name.is_empty()).or_else(|| actual.clone())
    else {
        return Err(Failure::new(
            Status::TenantNotFound,
            format!("accessId '{id}' is not assigned to any tenant"),
        ));
    };
    tenants::tenant(ns, &named)?;
    super::check_tenant_admin(ns, caller, &named, true)?;
    let actual = actual.ok_or_else(|| {
        Failure::new(Status::AccessIdNotFound, format!("accessId '{id}' not found."))
    })?;
    if actual != named {
        return Err(Failure::new(
            Status::InvalidTenantId,
            format!("accessId '{id}' must be assigned to tenant '{named}' first."),
        ));
    }
    *tenant = Some(named);
    Ok(())
}

pub(super) fn apply(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let Change { access_id, delegated, .. } = change(request)?;
    let member = Member {
        is_admin: Some(delegated.is_some()),
        is_delegated_admin: Some(delegated == Some(true)),
        ..existing(tx.ns, access_id)?
    };
    tx.ns.put(&tables::TENANT_ACCESS_ID, access_id.as_bytes().to_vec(), &member);
    match delegated {
        Some(_) => tx.reply.tenant_assign_admin_response = Some(Box::default()),
        None => tx.reply.tenant_revoke_admin_response = Some(Box::default()),
    }
    Ok(())
}
