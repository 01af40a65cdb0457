//! Access ids of tenants: each stands for a user, and has its buckets in the tenant's volume.

use std::time::Duration;

use ozone_client::tenant::{DELIMITER, S3Context};
use s3s::S3Result;

use crate::authz::cache::Recent;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::Service;

/// For so long an administrator of a tenant who was revoked stays one.
const KEPT: Duration = Duration::from_secs(10);

/// Knows what access ids stand for.
pub struct Tenants(Recent<S3Context>);

impl Default for Tenants {
    fn default() -> Self {
        Self(Recent::new(KEPT))
    }
}

impl Tenants {
    /// The service for the volume of the caller's tenant, if they have one; the request is then that of their user.
    ///
    /// # Errors
    /// The Ozone Manager cannot be asked.
    pub async fn enter(
        &self,
        usual: &Service,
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
                usual.client_of(caller).s3_context().await.map_err(errors::of)?,
            ),
        };
        if context.user.contains(DELIMITER) {
            // A name like any other.
            return Ok(None);
        }
        caller.id = context.user.as_str().into();
        request.policies.get_or_insert_default().is_tenant_admin = context.is_tenant_admin;
        Ok(Some(usual.in_volume(&context.volume)))
    }
}
