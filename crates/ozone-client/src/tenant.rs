//! The multi-tenancy requests behind `ozone tenant`.

use compile_once::compile_once;
use om_proto::{
    CreateTenantRequest, DeleteTenantRequest, DeleteTenantResponse, ExtendedUserAccessIdInfo,
    ListTenantRequest, OmRequest, TenantAssignAdminRequest, TenantAssignUserAccessIdRequest,
    TenantGetUserInfoRequest, TenantListUserRequest, TenantRevokeAdminRequest,
    TenantRevokeUserAccessIdRequest, TenantState, Type, UserAccessIdInfo,
};

use crate::s3_secret::S3Secret;
use crate::{ClientError, OzoneClient, names};

/// The separator between tenant and user in an access id.
pub const DELIMITER: char = '$';

/// The volume and user to which an S3 access id maps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct S3Context {
    /// The volume that holds the access id's buckets.
    pub volume: String,
    /// The user who owns what the access id creates.
    pub user: String,
    /// Whether the access id administers the volume's tenant. Java Ozone Managers do not report
    /// this.
    pub is_tenant_admin: bool,
}

macro_rules! request {
    ($kind:ident, $field:ident, $body:expr) => {
        OmRequest {
            cmd_type: Type::$kind.into(),
            $field: Some(Box::new($body)),
            ..Default::default()
        }
    };
}

/// Tenant requests. Except for `s3_context`, they fail with `FEATURE_NOT_ENABLED` unless
/// `ozone.om.multitenancy.enabled` is set. Restricted ones fail with `PERMISSION_DENIED` unless the
/// caller administers the cluster or the tenant.
impl OzoneClient {
    /// Returns the volume and user of the access id that this client acts as.
    ///
    /// # Errors
    /// `INVALID_TOKEN` for a wrong signature, or see [`ClientError`].
    #[compile_once]
    pub async fn s3_context(&self) -> Result<S3Context, ClientError> {
        let mut answer = self
            .om
            .submit(request!(
                GetS3VolumeContext,
                get_s3_volume_context_request,
                om_proto::GetS3VolumeContextRequest {}
            ))
            .await?;
        let found = answer
            .get_s3_volume_context_response
            .take()
            .ok_or(ClientError::Malformed("getS3VolumeContextResponse"))?;
        Ok(S3Context {
            is_tenant_admin: found.tenant_admin(),
            volume: found.volume_info.unwrap_or_default().volume,
            user: found.user_principal.unwrap_or_default(),
        })
    }

    /// Creates a tenant and a volume of the same name. With `force`, an existing volume is reused.
    ///
    /// # Errors
    /// `TENANT_ALREADY_EXISTS`, `VOLUME_ALREADY_EXISTS`, or see [`ClientError`].
    pub async fn create_tenant(&self, tenant: &str, force: bool) -> Result<(), ClientError> {
        names::check_volume(tenant)?;
        let create = CreateTenantRequest {
            tenant_id: Some(tenant.to_owned()),
            volume_name: Some(tenant.to_owned()),
            force_creation_when_volume_exists: Some(force),
            ..Default::default()
        };
        self.om.submit(request!(CreateTenant, create_tenant_request, create)).await.map(drop)
    }

    /// Deletes a tenant. Its volume is kept, and is described in the response.
    ///
    /// # Errors
    /// `TENANT_NOT_EMPTY`, or see [`ClientError`].
    pub async fn delete_tenant(&self, tenant: &str) -> Result<DeleteTenantResponse, ClientError> {
        let delete = DeleteTenantRequest { tenant_id: Some(tenant.to_owned()) };
        let mut answer =
            self.om.submit(request!(DeleteTenant, delete_tenant_request, delete)).await?;
        Ok(*answer.delete_tenant_response.take().unwrap_or_default())
    }

    /// Lists all tenants of the cluster.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn tenants(&self) -> Result<Vec<TenantState>, ClientError> {
        let mut answer =
            self.om.submit(request!(ListTenant, list_tenant_request, ListTenantRequest {})).await?;
        Ok(answer.list_tenant_response.take().unwrap_or_default().tenant_state)
    }

    /// The users of a tenant whose names begin with `prefix`.
    ///
    /// # Errors
    /// `TENANT_NOT_FOUND`, or see [`ClientError`].
    pub async fn tenant_users(
        &self,
        tenant: &str,
        prefix: Option<String>,
    ) -> Result<Vec<UserAccessIdInfo>, ClientError> {
        let list = TenantListUserRequest { tenant_id: Some(tenant.to_owned()), prefix };
        let mut answer =
            self.om.submit(request!(TenantListUser, tenant_list_user_request, list)).await?;
        Ok(answer.tenant_list_user_response.take().unwrap_or_default().user_access_id_info)
    }

    /// Returns a user's access ids in all tenants. Any user may call this.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn tenants_of(
        &self,
        user: &str,
    ) -> Result<Vec<ExtendedUserAccessIdInfo>, ClientError> {
        let get = TenantGetUserInfoRequest { user_principal: Some(user.to_owned()) };
        let mut answer =
            self.om.submit(request!(TenantGetUserInfo, tenant_get_user_info_request, get)).await?;
        Ok(answer.tenant_get_user_info_response.take().unwrap_or_default().access_id_info)
    }

    /// Assigns a user to a tenant and returns the new S3 secret. The access id must be
    /// `<tenant>$<user>`, which is also the default.
    ///
    /// # Errors
    /// `TENANT_USER_ACCESS_ID_ALREADY_EXISTS`, or see [`ClientError`].
    pub async fn assign_to_tenant(
        &self,
        tenant: &str,
        user: &str,
        access_id: Option<String>,
    ) -> Result<S3Secret, ClientError> {
        let assign = TenantAssignUserAccessIdRequest {
            user_principal: Some(user.to_owned()),
            tenant_id: Some(tenant.to_owned()),
            access_id: access_id.or_else(|| Some(format!("{tenant}{DELIMITER}{user}"))),
        };
        let mut answer = self
            .om
            .submit(request!(
                TenantAssignUserAccessId,
                tenant_assign_user_access_id_request,
                assign
            ))
            .await?;
        let found = answer
            .tenant_assign_user_access_id_response
            .take()
            .and_then(|found| found.s3_secret)
            .ok_or(ClientError::Malformed("s3Secret"))?;
        Ok(S3Secret { access_id: found.kerberos_id, secret: found.aws_secret })
    }

    /// Revokes an access id from its tenant.
    ///
    /// # Errors
    /// `ACCESS_ID_NOT_FOUND`, or see [`ClientError`].
    pub async fn revoke_from_tenant(&self, access_id: &str) -> Result<(), ClientError> {
        let revoke = TenantRevokeUserAccessIdRequest {
            access_id: Some(access_id.to_owned()),
            tenant_id: None,
        };
        self.om
            .submit(request!(
                TenantRevokeUserAccessId,
                tenant_revoke_user_access_id_request,
                revoke
            ))
            .await
            .map(drop)
    }

    /// Makes an access id a delegated or non-delegated administrator of its tenant.
    /// `delegated: None` revokes the role.
    ///
    /// # Errors
    /// `ACCESS_ID_NOT_FOUND`, or see [`ClientError`].
    pub async fn set_tenant_admin(
        &self,
        access_id: &str,
        tenant_id: Option<String>,
        delegated: Option<bool>,
    ) -> Result<(), ClientError> {
        let access_id = Some(access_id.to_owned());
        let request = match delegated {
            Some(_) => request!(
                TenantAssignAdmin,
                tenant_assign_admin_request,
                TenantAssignAdminRequest { access_id, tenant_id, delegated }
            ),
            None => request!(
                TenantRevokeAdmin,
                tenant_revoke_admin_request,
                TenantRevokeAdminRequest { access_id, tenant_id }
            ),
        };
        self.om.submit(request).await.map(drop)
    }
}
