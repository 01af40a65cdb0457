//! Who a caller is, whether they are an administrator, and the tokens that they get.

use std::sync::Arc;

use hadoop_rpc::server::CallContext;
use om_core::OmError;
use om_core::command::{Caller, Intent};
use om_proto::{KeyLocation, OmRequest, Status};

use super::{Security, Tokens};
use crate::ids::UniqueIds;
use crate::settings::Settings;
use crate::users::Groups;

/// The security components that exist only in a secure cluster.
pub(crate) struct Secured {
    pub security: Arc<Security>,
    pub tokens: Arc<Tokens>,
}

/// Identifies callers, checks administrator rights and issues block tokens, with or without
/// security.
pub(crate) struct AccessControl {
    pub settings: Arc<Settings>,
    pub groups: Arc<Groups>,
    /// Generates the unique id of each request's `Caller`.
    pub ids: UniqueIds,
    pub secured: Option<Secured>,
}

impl AccessControl {
    /// The caller of a request that a client sent.
    pub fn sender<'a>(&'a self, request: &OmRequest, context: &'a CallContext) -> Caller<'a> {
        let policies_evaluated =
            request.s3_authentication.as_ref().is_some_and(|signed| signed.proven());
        let (principal, address) = (&context.principal, Some(context.remote.ip()));
        Caller { principal, policies_evaluated, address, ..self.caller(&context.user) }
    }

    pub fn caller<'a>(&'a self, user: &'a str) -> Caller<'a> {
        let now = self.settings.clock.now();
        Caller {
            user,
            principal: user,
            policies_evaluated: false,
            address: None,
            intent: Intent::Request,
            rules: self.settings.current_rules(),
            groups: &*self.groups,
            now: now.latest_ms(),
            doubt_ms: now.doubt_ms(),
            unique_id: self.ids.next(),
            random: crate::ids::random_bytes,
        }
    }

    /// Waits for the groups of a user, if permission checks may ask for them.
    pub async fn resolve_groups(&self, user: &str) {
        if self.settings.current_rules().acls_enforced || self.secured.is_some() {
            self.groups.resolve(user).await;
        }
    }

    pub fn check_admin(&self, context: &CallContext, operation: &str) -> Result<(), OmError> {
        if !self.settings.current_rules().acls_enforced {
            return Ok(());
        }
        self.check_known_admin(context, operation)
    }

    /// As [`Self::check_admin`], but also in a secure cluster that enforces no ACLs.
    pub fn check_known_admin(&self, context: &CallContext, operation: &str) -> Result<(), OmError> {
        let rules = self.settings.current_rules();
        let knows_users = rules.acls_enforced || self.secured.is_some();
        if !knows_users || rules.is_admin(&self.caller(&context.user)) {
            return Ok(());
        }
        let message = format!("Only Ozone admins are allowed to {operation}");
        Err(OmError::new(Status::PermissionDenied, message))
    }

    /// Adds block tokens with which `user` can write, if the cluster is secure.
    pub async fn let_write(&self, user: &str, blocks: &mut [KeyLocation]) {
        if let Some(secured) = &self.secured {
            secured.security.let_write(user, blocks).await;
        }
    }
}
