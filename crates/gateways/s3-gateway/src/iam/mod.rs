//! The IAM and STS actions that the gateway serves.
//!
//! ```text
//!  a policy of the caller denies it   AccessDenied
//!  the caller's own access keys       it runs as the caller, and the OM looks for a Deny under their other names
//!  a policy allows it                 it runs as the gateway
//!  otherwise                          it runs as the caller, and the OM demands an administrator
//! ```
//! A credential with an expiry or a narrowing policy cannot change users, groups, policies, keys, roles or providers.

mod access_keys;
mod attachments;
mod claims;
mod form;
mod groups;
mod policies;
mod providers;
mod roles;
mod sts;
mod tags;
mod users;
mod web_identity;
mod xml;

use http::request::Parts;
use om_proto::identity::Action;
use ozone_client::{ClientError, OzoneClient};
use s3_identities::Identities;
use s3_policy::{AccessRequest, Context, Verdict};
use s3s::{S3Error, S3ErrorCode, S3Result};

use self::form::Parameters;
pub use self::form::{is_asked, read};
pub use self::xml::respond;
use self::xml::{denied, failed};
use crate::authn::credential::Credential;
use crate::authn::signing_keys::Keys;
use crate::authn::tenants::Tenants;
use crate::authz::condition_keys::context_of;
use crate::http::context::RequestContext;
use crate::service::Service;

/// The XML of a result; `None` for an action that another module serves.
type Answer = S3Result<Option<String>>;

/// The state that the actions keep between requests.
#[derive(Default)]
pub struct Iam {
    issuers: web_identity::Issuers,
}

/// A signed request.
struct Call<'a> {
    service: &'a Service,
    keys: &'a Keys,
    parameters: &'a Parameters,
    credential: Credential,
    /// The short name of the caller.
    user: String,
    is_of_tenant: bool,
    context: Context,
}

impl Iam {
    /// Performs an action, and returns the XML of its result. `keys` is `None` without access control.
    ///
    /// # Errors
    /// The action is denied, invalid or unsupported, or what it names does not exist.
    pub async fn answer(
        &self,
        service: &Service,
        tenants: &Tenants,
        keys: Option<&Keys>,
        parts: &Parts,
        parameters: &Parameters,
    ) -> S3Result<String> {
        let action = parameters.required("Action")?;
        if action == "GetCallerIdentity" {
            return sts::caller_identity(RequestContext::of(&parts.extensions));
        }
        let Some(keys) = keys else {
            let text = "IAM and STS requests require ozonide.s3.access.control=true";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        };
        if !parameters.is_signed() {
            return self.issuers.assume_role(service, keys, parts, parameters).await;
        }
        let mut request = RequestContext::of(&parts.extensions).clone();
        let credential = request
            .credential
            .clone()
            .ok_or_else(|| denied("this action requires a signed request"))?;
        let is_of_tenant = tenants.enter(service, &mut request).await?.is_some();
        let user = service.short_name(&credential.user);
        let context = context_of(&parts.headers, &parts.uri, Some(&user), &parts.extensions);
        let call = Call { service, keys, parameters, credential, user, is_of_tenant, context };
        let answer = match action {
            "AssumeRole" | "GetSessionToken" => sts::answer(&call).await.map(Some),
            _ if action.contains("AccessKey") => access_keys::answer(&call).await,
            _ if action.contains("OpenIDConnect") => providers::answer(&call).await,
            _ if attachments::serves(action) => attachments::answer(&call).await.map(Some),
            _ if action.contains("Role") => roles::answer(&call).await,
            _ if action.contains("Group") => groups::answer(&call).await,
            _ if action.contains("Polic") && !action.contains("User") => {
                policies::answer(&call).await
            }
            _ => users::answer(&call).await,
        };
        answer?.ok_or_else(|| {
            S3Error::with_message(S3ErrorCode::NotImplemented, format!("{action} is not supported"))
        })
    }
}

impl Call<'_> {
    fn action(&self) -> &str {
        self.parameters.action()
    }

    /// The identities as the gateway's own user sees them, for lookups that the authorization needs.
    fn own(&self) -> Identities<'_> {
        Identities(self.service.own_client())
    }

    fn question<'a>(&'a self, action: &'a str, resource: &'a str) -> AccessRequest<'a> {
        AccessRequest { action, resource, caller: Some(&self.user), context: &self.context }
    }

    /// Authorizes the action on `resource`, and returns the client with which to perform it. `is_own` means that it needs no Allow.
    fn authorize(&self, resource: &str, is_own: bool) -> S3Result<OzoneClient> {
        let action = format!("iam:{}", self.action());
        match self.credential.principal(Some(&self.user)).verdict(&self.question(&action, resource))
        {
            Verdict::Deny => Err(denied(format!("a user policy denies {action}"))),
            Verdict::Silent if self.credential.role.is_some() => {
                Err(denied(format!("no policy of the role allows {action}")))
            }
            Verdict::Allow if !is_own => Ok(self.service.own_client().for_job()),
            Verdict::Allow | Verdict::Silent => {
                Ok(self.service.own_client().for_access_id(&self.credential.user).for_job())
            }
        }
    }

    fn check_unrestricted(&self) -> S3Result<()> {
        if self.credential.is_restricted() {
            return Err(denied(format!(
                "{} requires a long-term access key without an expiry or a policy",
                self.action()
            )));
        }
        Ok(())
    }

    async fn change(&self, client: &OzoneClient, action: Action) -> S3Result<()> {
        self.perform(Identities(client).change(action)).await?.map_err(failed)
    }

    /// Sends a request that changes permissions, if the credential may. The inner error is the OM's.
    async fn perform(
        &self,
        request: impl Future<Output = Result<(), ClientError>>,
    ) -> S3Result<Result<(), ClientError>> {
        self.check_unrestricted()?;
        let changed = request.await;
        self.keys.forget();
        Ok(changed)
    }
}
