//! Multi-tenancy: maps a tenant access id to its user, and to the tenant's volume, which holds its
//! buckets.

use std::time::Duration;

use ozone_client::tenant::{DELIMITER, S3Context};
use s3s::S3Result;

use crate::authz::cache::Recent;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;

/// How long a tenant access id is cached, and so how long a revoked tenant administrator keeps that
/// role.
const TENANT_LIFETIME: Duration = Duration::from_secs(10);

/// Resolves tenant access ids through the OM, and caches the results.
pub struct Tenants(Recent<S3Context>);

impl Default for Tenants {
    fn default() -> Self {
        Self(Recent::new(TENANT_LIFETIME))
    }
}

impl Tenants {
    /// Returns the service for the volume of the caller's tenant, or `None` if the caller has no
    /// tenant. For a tenant, the caller of the request is changed to the user behind the access id.
    ///
    /// # Errors
    /// The OM request failed.
    pub async fn enter(
        &self,
        default_service: &Service,
        request: &mut RequestContext,
    ) -> S3Result<Option<Service>> {
        let Some(caller) = request.caller.as_mut().filter(|caller| caller.id.contains(DELIMITER))
        else {
            return Ok(None);
        };
        let context = match self.0.get(&caller.id) {
            Some(known) => known,
            None => self.0.keep(
                caller.id.to_string(),
                default_service.client_of(caller).s3_context().await.map_err(errors::of)?,
            ),
        };
        if context.user.contains(DELIMITER) {
            // The id is an ordinary user name that contains the delimiter, not a tenant access id.
            return Ok(None);
        }
        caller.id = context.user.as_str().into();
        request.credential.get_or_insert_default().is_tenant_admin = context.is_tenant_admin;
        Ok(Some(default_service.in_volume(&context.volume)))
    }
}
