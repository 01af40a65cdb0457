//! How the cluster's guards configure this gateway. Each request refreshes them before anything else.

use std::collections::BTreeMap;

use s3s::S3Result;

use crate::authz::bucket_access::BucketAccess;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;

impl Service {
    /// Refreshes the guards. Fails if they cannot be read, because the gateway must then serve nothing.
    pub(crate) async fn refresh_guards(&self) -> S3Result<()> {
        self.guards.current().await.map(drop).map_err(errors::of)
    }

    /// Whether buckets are private until a policy or an S3 ACL grants access.
    pub(crate) fn has_access_control(&self) -> bool {
        self.guards.known().access_control
    }

    /// Whether the OM authorizes each request as well: by Ozone's ACLs or by Ranger.
    pub(crate) fn om_authorizes(&self) -> bool {
        self.settings.ozone_acls || self.guards.uses_ranger()
    }

    pub(crate) fn checks_signatures(&self) -> bool {
        self.settings.is_secure || self.has_access_control()
    }

    /// Whether every user has an S3 secret under their own name.
    pub(crate) fn knows_all_users(&self) -> bool {
        self.settings.has_only_s3_users && self.has_access_control()
    }

    /// Whether the buckets of this volume belong to a single account. A tenant is an account of its own.
    pub(crate) fn is_account(&self) -> bool {
        self.guards.known().single_account && self.volume() == self.settings.volume
    }

    /// The access control settings of a bucket of this volume.
    pub(crate) fn access_of(
        &self,
        properties: &BTreeMap<String, String>,
    ) -> S3Result<BucketAccess> {
        Ok(BucketAccess::of(properties)?.in_account(self.is_account()))
    }

    /// Marks the credential of an administrator of the account.
    pub(crate) async fn recognize_admin(&self, request: &mut RequestContext) -> S3Result<()> {
        if let Some(credential) = request.credential.as_mut().filter(|it| it.role.is_none())
            && self.is_account()
        {
            credential.is_admin =
                self.guards.is_administrator(&credential.user).await.map_err(errors::of)?;
        }
        Ok(())
    }
}
