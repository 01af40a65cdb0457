//! `TenantAssignUserAccessId` and `TenantRevokeUserAccessId`: a user joins a tenant with a new secret, or leaves it.

use om_proto::{
    OmRequest, S3Secret, Status, TenantAssignUserAccessIdResponse, TenantUserPrincipalInfo,
};

use crate::command::server::s3_secret;
use crate::command::{Caller, Transaction, body, volume};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities;
use crate::rules::tenants::{self, DELIMITER, Member};

const ASSIGN: &str = "TenantAssignUserAccessId";
const REVOKE: &str = "TenantRevokeUserAccessId";
/// The longest access id in characters, one less than `OzoneConsts.OZONE_MAXIMUM_ACCESS_ID_LENGTH`.
const CHARS_MAX: usize = 99;

pub(super) fn prepare_assign(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let assign = body(request.tenant_assign_user_access_id_request.as_ref(), ASSIGN)?;
    let (tenant, user, id) = (assign.tenant_id(), assign.user_principal(), assign.access_id());
    super::check_tenant_admin(ns, caller, tenant, false)?;
    if id.chars().count() > CHARS_MAX {
        return Err(Failure::new(
            Status::InvalidAccessId,
            "accessId length exceeds the maximum length allowed",
        ));
    }
    if user.is_empty() || user.contains(DELIMITER) {
        let message = format!(
            "Invalid tenant username '{user}'. Tenant username shouldn't contain delimiter."
        );
        return Err(Failure::new(Status::InvalidTenantUsername, message));
    }
    let expected = super::access_ids_of(tenant) + user;
    if id != expected {
        let message = format!(
            "Invalid accessId '{id}'. Specifying a custom access ID disallowed. Expected accessId \
             to be assigned is '{expected}'"
        );
        return Err(Failure::new(Status::InvalidAccessId, message));
    }
    tenants::tenant(ns, tenant)?;
    check_unused(ns, id)?;
    request.update_get_s3_secret_request = Some(Box::new(s3_secret::draw(caller, id)));
    Ok(())
}

fn check_unused(ns: &Namespace<'_>, id: &str) -> Result<(), Failure> {
    if ns.has(&tables::TENANT_ACCESS_ID, id.as_bytes())?
        || identities::key(ns, id)?.is_some()
        || identities::user(ns, id)?.is_some()
    {
        return Err(Failure::new(
            Status::TenantUserAccessIdAlreadyExists,
            format!("accessId '{id}' already exists!"),
        ));
    }
    Ok(())
}

pub(super) fn assign(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let assign = body(request.tenant_assign_user_access_id_request.take(), ASSIGN)?;
    let drawn = body(request.update_get_s3_secret_request.take(), ASSIGN)?;
    let id = drawn.kerberos_id;
    tenants::tenant(tx.ns, assign.tenant_id())?;
    check_unused(tx.ns, &id)?;
    change_ids(tx.ns, assign.user_principal(), |ids| ids.push(id.clone()))?;
    let member = Member {
        user_principal: assign.user_principal,
        access_id: None,
        tenant_id: assign.tenant_id,
        is_admin: Some(false),
        is_delegated_admin: Some(false),
    };
    tx.ns.put(&tables::TENANT_ACCESS_ID, id.clone().into_bytes(), &member);
    let secret = S3Secret { kerberos_id: id.clone(), aws_secret: drawn.aws_secret };
    tx.ns.put(&tables::S3_SECRET, id.into_bytes(), &secret);
    let response = TenantAssignUserAccessIdResponse { s3_secret: Some(secret) };
    tx.reply.tenant_assign_user_access_id_response = Some(Box::new(response));
    Ok(())
}

pub(super) fn existing(ns: &Namespace<'_>, id: &str) -> Result<Member, Failure> {
    let missing =
        || Failure::new(Status::AccessIdNotFound, format!("accessId '{id}' doesn't exist"));
    ns.get(&tables::TENANT_ACCESS_ID, id.as_bytes())?.ok_or_else(missing)
}

/// Authorizes the revocation of an access id. The tenant is taken from the access id's row, not
/// from the request.
pub(super) fn prepare_revoke(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let revoke = body(request.tenant_revoke_user_access_id_request.as_mut(), REVOKE)?;
    let member = existing(ns, revoke.access_id())?;
    let (id, tenant) = (revoke.access_id(), member.tenant_id());
    super::check_tenant_admin(ns, caller, tenant, false)?;
    if member.is_admin() {
        let message = format!(
            "accessId '{id}' is a tenant admin of tenant'{tenant}'. Please revoke its tenant admin \
             privilege before revoking the accessId."
        );
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    revoke.tenant_id = member.tenant_id;
    Ok(())
}

pub(super) fn revoke(request: &OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let id = body(request.tenant_revoke_user_access_id_request.as_ref(), REVOKE)?.access_id();
    let member = existing(tx.ns, id)?;
    remove(tx.ns, member.user_principal(), id)?;
    tx.reply.tenant_revoke_user_access_id_response = Some(Box::default());
    Ok(())
}

/// Takes a user out of all tenants, with their secrets and roles there.
pub(crate) fn leave_all(ns: &mut Namespace<'_>, user: &str) -> Result<(), Failure> {
    let ids = ns.get(&tables::TENANT_USER, user.as_bytes())?.unwrap_or_default().access_ids;
    ids.iter().try_for_each(|id| remove(ns, user, id))
}

fn remove(ns: &mut Namespace<'_>, user: &str, id: &str) -> Result<(), Failure> {
    change_ids(ns, user, |ids| ids.retain(|other| other != id))?;
    ns.remove(&tables::TENANT_ACCESS_ID, id.as_bytes().to_vec());
    ns.remove(&tables::S3_SECRET, id.as_bytes().to_vec());
    identities::remove_user(ns, id)?;
    ns.remove(&tables::USER_POLICY, id.as_bytes().to_vec());
    Ok(())
}

fn change_ids(
    ns: &mut Namespace<'_>,
    user: &str,
    change: impl FnOnce(&mut Vec<String>),
) -> Result<(), Failure> {
    let mut ids = ns.get(&tables::TENANT_USER, user.as_bytes())?.unwrap_or_default().access_ids;
    change(&mut ids);
    if ids.is_empty() {
        ns.remove(&tables::TENANT_USER, user.as_bytes().to_vec());
    } else {
        ns.put(
            &tables::TENANT_USER,
            user.as_bytes().to_vec(),
            &TenantUserPrincipalInfo { access_ids: volume::in_java_set_order(ids) },
        );
    }
    Ok(())
}
