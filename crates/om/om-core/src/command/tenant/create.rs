//! `CreateTenant`: creates a tenant and its volume.

use std::sync::Arc;

use om_proto::{CreateVolumeRequest, OmRequest, Status, TenantState, VolumeInfo};

use crate::command::{Caller, Transaction, body, volume};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{names, tables};
use crate::rules::tenants;

const KIND: &str = "CreateTenant";

fn check_new(ns: &Namespace<'_>, tenant: &str) -> Result<(), Failure> {
    if ns.has(&tables::TENANT, tenant.as_bytes())? {
        return Err(Failure::new(
            Status::TenantAlreadyExists,
            format!("Tenant '{tenant}' already exists"),
        ));
    }
    Ok(())
}

pub(super) fn prepare(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    super::check_admin(caller)?;
    let create = body(request.create_tenant_request.as_mut(), KIND)?;
    let tenant = create.tenant_id().to_owned();
    if tenant.is_empty() || tenant.contains(tenants::DELIMITER) {
        let message =
            format!("Invalid tenant name {tenant}. Tenant name should not contain delimiter.");
        return Err(Failure::new(Status::InvalidVolumeName, message));
    }
    check_new(ns, &tenant)?;
    names::check_volume(create.volume_name(), caller.rules.strict_s3_names)?;
    create.user_role_name = Some(format!("{tenant}-UserRole"));
    create.admin_role_name = Some(format!("{tenant}-AdminRole"));
    let volume_info = VolumeInfo {
        volume: create.volume_name().to_owned(),
        admin_name: caller.user.to_owned(),
        owner_name: caller.user.to_owned(),
        creation_time: Some(caller.now),
        modification_time: Some(caller.now),
        ..VolumeInfo::default()
    };
    // Checked before logging, because a Java Ozone member stops at an entry that gives a volume a
    // second tenant.
    existing(ns, &volume_info.volume, create.force_creation_when_volume_exists())?;
    request.create_volume_request = Some(Box::new(CreateVolumeRequest { volume_info }));
    Ok(())
}

/// Returns the volume if it exists. An existing volume is an error unless `force` is set and it has
/// no tenant.
fn existing(ns: &Namespace<'_>, name: &str, force: bool) -> Result<Option<VolumeInfo>, Failure> {
    if !ns.has(&tables::VOLUME, &tables::volume_key(name))? {
        return Ok(None);
    }
    if !force {
        return Err(Failure::new(Status::VolumeAlreadyExists, "Volume already exists"));
    }
    let found = Arc::unwrap_or_clone(ns.volume(name)?);
    if found.ref_count() != 0 {
        return Err(Failure::new(
            Status::VolumeIsReferenced,
            format!("Volume {name} belongs to another tenant"),
        ));
    }
    Ok(Some(found))
}

pub(super) fn apply(request: &mut OmRequest, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
    let create = body(request.create_tenant_request.take(), KIND)?;
    let new = body(request.create_volume_request.take(), KIND)?.volume_info;
    let tenant = create.tenant_id().to_owned();
    check_new(tx.ns, &tenant)?;
    let info = match existing(tx.ns, &new.volume, create.force_creation_when_volume_exists())? {
        Some(found) => found,
        None => {
            let volumes = volume::with_volume(tx.ns, tx.user, &new.volume, tx.at)?;
            volume::put_user(tx.ns, tx.user, &volumes);
            VolumeInfo {
                quota_in_bytes: Some(u64::MAX),
                quota_in_namespace: Some(-1),
                used_namespace: Some(0),
                object_id: Some(tx.at.object_id(0)),
                update_id: Some(tx.at.index),
                ..new
            }
        }
    };
    tx.ns.put_volume(&VolumeInfo { ref_count: Some(1), ..info });
    let state = TenantState {
        bucket_namespace_policy_name: Some(format!("{tenant}-VolumeAccess")),
        bucket_policy_name: Some(format!("{tenant}-BucketAccess")),
        tenant_id: create.tenant_id,
        bucket_namespace_name: create.volume_name,
        user_role_name: create.user_role_name,
        admin_role_name: create.admin_role_name,
    };
    tx.ns.put(&tables::TENANT, tenant.into_bytes(), &state);
    tx.reply.create_tenant_response = Some(Box::default());
    Ok(())
}
