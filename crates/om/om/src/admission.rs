//! Finds out who sends a request, and checks that against the table of `om_core::rights`.

use std::sync::Arc;

use hadoop_rpc::sasl::Proof;
use hadoop_rpc::server::{CallContext, RpcError};
use om_core::command::server::s3_signature;
use om_core::rights::{self, Callers, Evidence};
use om_core::{Failure, OmError, Operation};
use om_proto::{OmRequest, Status};

use crate::parts::Service;
use crate::security::AccessControl;
use crate::tables::Tables;

/// The methods of an RPC protocol, each with who may call it. The server knows only the methods of such a table.
pub(crate) type Methods<const N: usize> = [(&'static str, Callers); N];

pub(crate) const fn names<const N: usize>(methods: &Methods<N>) -> [&'static str; N] {
    let (mut names, mut at) = ([""; N], 0);
    while at < N {
        names[at] = methods[at].0;
        at += 1;
    }
    names
}

/// Rejects a call whose sender is not among the callers of its method.
pub(crate) async fn admit_call<const N: usize>(
    (access, tables): (&AccessControl, &Tables),
    methods: &Methods<N>,
    context: &CallContext,
    method: &str,
) -> Result<(), OmError> {
    let row = methods.iter().find(|(name, _)| *name == method);
    let callers = row.map_or(Callers::Services, |(_, callers)| *callers);
    if callers == Callers::Anybody {
        return Ok(());
    }
    access.resolve_groups(&context.user).await;
    let caller = access.sender(&OmRequest::default(), context);
    tables
        .look(|ns| callers.admit(method, Evidence::Login, ns, &caller))
        .map_err(Failure::into_error)
}

/// The exception for a call that [`admit_call`] has rejected.
pub(crate) fn denied(error: OmError) -> RpcError {
    RpcError::new(hadoop_rpc::class::ACCESS_CONTROL, error.message.unwrap_or_default())
}

/// Returns the error for an S3 request whose signature is missing or wrong.
fn unsigned(user: &str) -> OmError {
    let message = format!("User {user} request authorization failure: signatures do NOT match");
    OmError::new(Status::InvalidToken, message)
}

impl Service {
    /// Replaces the caller with the S3 user on whose behalf a gateway sends the request (`OMClientRequest.getUserInfo`).
    pub(crate) fn identify(
        &self,
        context: &mut CallContext,
        operation: &Operation,
        request: &mut OmRequest,
    ) -> Result<Evidence, OmError> {
        request.s3_authentication.take_if(|signed| signed.access_id().is_empty());
        let passed = request.user_info.as_ref().and_then(|info| info.remote_address().parse().ok());
        context.client_address = context.client_address.or(passed);
        let is_secure = self.access.secured.is_some();
        let Some(signed) = request.s3_authentication.as_mut() else {
            // Callers on the gRPC port are not authenticated.
            let is_unknown = is_secure && context.proof == Proof::Claimed;
            return Ok(if is_unknown { Evidence::None } else { Evidence::Login });
        };
        let (access_id, rules): (Arc<str>, _) =
            (signed.access_id().into(), self.settings.current_rules());
        let evidence = if !is_secure {
            Evidence::Login
        } else if signed.proven() && self.may_verify_signatures(context) {
            Evidence::Gateway
        } else {
            self.check_forwarder(context)?;
            signed.proven = None;
            let now = self.settings.clock.now().latest_ms();
            let is_signed = self.tables.look(|ns| s3_signature::is_signed(signed, now, ns, rules));
            if !is_signed.unwrap_or(false) {
                return Err(unsigned(&access_id));
            }
            Evidence::Signature
        };
        let member = self.tables.look(|ns| {
            rights::confine_to_tenant(operation, request, ns, rules)?;
            om_core::tenants::member(ns, rules, &access_id)
        });
        let member = member.map_err(Failure::into_error)?;
        let user = member.as_ref().map_or(&*access_id, |member| member.user_principal());
        context.user = match &self.access.secured {
            Some(secured) => secured.tokens.short(user).into(),
            None => user.into(),
        };
        (context.principal, context.key_issued_ms) = (access_id, None);
        Ok(evidence)
    }

    /// Rejects a request whose sender is not among its callers.
    pub(crate) fn admit(
        &self,
        context: &CallContext,
        operation: &Operation,
        request: &OmRequest,
        evidence: Evidence,
    ) -> Result<(), OmError> {
        let caller = self.access.sender(request, context);
        self.tables
            .look(|ns| rights::admit(operation, request, evidence, ns, &caller))
            .map_err(Failure::into_error)
    }

    /// Whether [`Self::identify`] will need the groups of the connection's user.
    pub(crate) fn checks_gateway_groups(&self, context: &CallContext, request: &OmRequest) -> bool {
        let admins = &self.settings.current_rules().s3_admins;
        request.s3_authentication.is_some()
            && !admins.groups.is_empty()
            && !admins.users.iter().any(|user| *user == *context.user)
    }

    /// Whether the caller is an S3 administrator, who may read all secrets and so is trusted to
    /// verify signatures itself.
    fn may_verify_signatures(&self, context: &CallContext) -> bool {
        context.proof.is_own()
            && self.settings.current_rules().is_s3_admin(&self.access.caller(&context.user))
    }

    /// Accepts a signature only from a gateway. Whoever has seen a presigned URL knows its signature, and only a gateway can tell for
    /// which request and until when that is valid.
    fn check_forwarder(&self, context: &CallContext) -> Result<(), OmError> {
        let message = if context.proof == Proof::Claimed {
            if self.settings.grpc.is_some_and(|grpc| grpc.serves_gateways) {
                return Ok(());
            }
            "The gRPC port accepts no S3 signatures unless ozone.om.s3.grpc.server_enabled is set"
                .to_owned()
        } else {
            let is_named = self.settings.s3_gateway.as_deref() == Some(&*context.user);
            if is_named && context.proof.is_own() || self.may_verify_signatures(context) {
                return Ok(());
            }
            format!(
                "Only an S3 gateway may forward a signature; {} is neither an S3 administrator nor the user of \
                 ozone.s3g.kerberos.principal",
                context.user
            )
        };
        Err(OmError::new(Status::PermissionDenied, message))
    }
}
