//! Who a caller is, whether they are an administrator, and the tokens that they get.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use hadoop_rpc::server::CallContext;
use om_core::OmError;
use om_core::command::{Caller, Intent};
use om_proto::{KeyLocation, OmRequest, OmTokenProto, Status};
use prost::Message;

use super::{Security, Tokens};
use crate::ids::UniqueIds;
use crate::settings::Settings;
use crate::submit::is_trusted_proxy;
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
        let token = context.token.as_deref().and_then(|token| OmTokenProto::decode(token).ok());
        Caller {
            principal: &context.principal,
            policies_evaluated,
            issued: token.map(|token| token.issue_date()).or(context.key_issued_ms),
            address: self.client_address(request, context),
            ..self.caller(&context.user)
        }
    }

    /// The key with which consoles prove their visitors' addresses to S3 gateways. It is empty for all other callers.
    pub fn relay_key_for(&self, caller: &Caller<'_>) -> &'static [u8] {
        static KEY: LazyLock<[u8; 32]> = LazyLock::new(crate::ids::random_bytes);
        let (rules, user) = (caller.rules, Some(caller.user));
        let is_relay = self.secured.is_none()
            || rules.is_s3_admin(caller)
            || rules.is_read_only_admin(caller)
            || [&rules.recon, &self.settings.s3_gateway].iter().any(|name| name.as_deref() == user);
        if is_relay { &*KEY } else { &[] }
    }

    /// The address that a gateway passes on for its client, or else that of the connection. An S3 gateway's own says nothing.
    fn client_address(&self, request: &OmRequest, context: &CallContext) -> Option<IpAddr> {
        if request.s3_authentication.is_some() {
            return context.client_address;
        }
        let may_relay = is_trusted_proxy(context) || self.secured.is_none();
        context.client_address.filter(|_| may_relay).or(Some(context.remote.ip()))
    }

    pub fn caller<'a>(&'a self, user: &'a str) -> Caller<'a> {
        let now = self.settings.clock.now();
        Caller {
            user,
            principal: user,
            policies_evaluated: false,
            issued: None,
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
        if self.settings.current_rules().checks_admins() || self.secured.is_some() {
            self.groups.resolve(user).await;
        }
    }

    /// For the variants of a request that only administrators may ask for.
    pub fn check_admin(&self, context: &CallContext, operation: &str) -> Result<(), OmError> {
        if self.settings.current_rules().has_admin_rights(&self.caller(&context.user)) {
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
