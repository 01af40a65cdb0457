//! `DeleteTenant`: deletes a tenant that has no access ids. Its volume is kept.

use std::sync::Arc;

use om_proto::{DeleteTenantResponse, OmRequest, Status};

use crate::command::{Caller, Transaction, body};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

/// Checks that the tenant exists and has no access ids. Returns its id and volume name.
fn empty<'a>(request: &'a OmRequest, ns: &Namespace<'_>) -> Result<(&'a str, String), Failure> {
    let id = body(request.delete_tenant_request.as_ref(), "DeleteTenant")?.tenant_id();
    let missing = || {
        Failure::new(Status::TenantNotFound, format!("Tenant does not exist for tenantId: {id}"))
    };
    let volume = ns
        .get(&tables::TENANT, id.as_bytes())?
        .ok_or_else(missing)?
        .bucket_namespace_name
        .unwrap_or_default();
    if ns.has_prefix(tables::TENANT_ACCESS_ID.slot, super::access_ids_of(id).as_bytes())? {
        let message = format!(
            "Tenant '{id}' is not empty. All accessIds associated to this tenant must be revoked \
             before the tenant can be deleted. See `ozone tenant user revoke`"
        );
        return Err(Failure::new(Status::TenantNotEmpty, message));
    }
    Ok((id, volume))
}

pub(super) fn prepare(
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    super::check_admin(caller)?;
    empty(request, ns).map(drop)
}

pub(super) fn apply(request: &OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let (id, name) = empty(request, tx.ns)?;
    let mut volume = Arc::unwrap_or_clone(tx.ns.volume(&name)?);
    volume.ref_count = Some((volume.ref_count() - 1).max(0));
    tx.ns.put_volume(&volume);
    tx.ns.remove(&tables::TENANT, id.as_bytes().to_vec());
    let response =
        DeleteTenantResponse { volume_name: Some(name), vol_ref_count: volume.ref_count };
    tx.reply.delete_tenant_response = Some(Box::new(response));
    Ok(())
}
