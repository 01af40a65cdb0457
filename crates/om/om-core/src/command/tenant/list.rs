//! `ListTenant`, `TenantListUser` and `TenantGetUserInfo`.

use om_proto::{
    ListTenantResponse, OmRequest, OmResponse, Status, TenantGetUserInfoResponse,
    TenantListUserRequest, TenantListUserResponse, Type, UserAccessIdInfo,
};

use crate::command::{Caller, Read, body};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::tenants;

pub(crate) fn read(
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    super::check_enabled(caller)?;
    let kind = request.cmd_type();
    match kind {
        Type::ListTenant if caller.rules.is_admin(caller) => {
            let tenant_state = ns
                .rows_with_prefix(&tables::TENANT, "")?
                .into_iter()
                .map(|(_, state)| state)
                .collect();
            reply.list_tenant_response = Some(Box::new(ListTenantResponse { tenant_state }));
        }
        Type::ListTenant => {
            return Err(Failure::new(
                Status::PermissionDenied,
                "Only Ozone admins are allowed to list tenants.",
            ));
        }
        Type::TenantListUser => {
            let user_access_id_info = users(
                body(request.tenant_list_user_request.as_deref(), kind.as_str_name())?,
                ns,
                caller,
            )?;
            reply.tenant_list_user_response =
                Some(Box::new(TenantListUserResponse { user_access_id_info }));
        }
        Type::TenantGetUserInfo => {
            let user = body(request.tenant_get_user_info_request.as_ref(), kind.as_str_name())?
                .user_principal();
            let access_id_info = tenants::memberships(ns, caller.rules, user)?;
            reply.tenant_get_user_info_response =
                Some(Box::new(TenantGetUserInfoResponse { access_id_info }));
        }
        _ => {
            return Err(Failure::new(
                Status::NotSupportedOperation,
                "Ranger sync is not supported: this Ozone Manager authorizes tenants itself",
            ));
        }
    }
    Ok(Read::Reply)
}

fn users(
    request: &TenantListUserRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Vec<UserAccessIdInfo>, Failure> {
    let tenant = request.tenant_id();
    tenants::tenant(ns, tenant)?;
    if !tenants::administers(ns, caller, tenant, false)? {
        let message = format!(
            "Only tenant and ozone admins can access this API. '{}' is not an admin.",
            caller.user
        );
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    let rows = ns.rows_with_prefix(
        &tables::TENANT_ACCESS_ID,
        &(super::access_ids_of(tenant) + request.prefix()),
    )?;
    Ok(rows
        .into_iter()
        .map(|(id, member)| UserAccessIdInfo {
            user_principal: member.user_principal,
            access_id: Some(id),
        })
        .collect())
}
