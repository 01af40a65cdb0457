//! The gateways that have sent heartbeats to this Ozone Manager since it started, for `ozone admin status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hadoop_rpc::sasl::Proof;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::recovery::Sender;
use om_core::{OmError, rights};
use om_proto::Status;
use om_proto::gateways::{self, Gateway, Gateways};
use om_proto::guards::{Listed, Query};
use om_proto::identity::{Action, Change, UserChange};
use parking_lot::Mutex;
use prost::Message;

use crate::parts::Service;

const GATEWAYS_MAX: usize = 20_000;
const HEARTBEAT_BYTES_MAX: usize = 600;
/// How long a gateway that is not running stays listed while another one of its kind runs. Orchestrators replace gateways under new names.
const REPLACED_AFTER: Duration = Duration::from_hours(1);

/// The last heartbeat of a gateway.
struct Heartbeat {
    gateway: Gateway,
    /// The short name of the user who sent it.
    user: String,
    at: Instant,
}

/// The gateways by [`Gateway::id`].
type Known = BTreeMap<(i32, String, String), Heartbeat>;

#[derive(Default)]
pub(crate) struct GatewayRegistry(Mutex<Known>);

impl GatewayRegistry {
    fn record(&self, gateway: Gateway, user: &str, now: Instant) {
        let (mut known, id) = (self.0.lock(), gateway.id());
        if !known.contains_key(&id) {
            expire(&mut known, now);
            if known.len() >= GATEWAYS_MAX {
                return;
            }
        }
        known.insert(id, Heartbeat { gateway, user: user.to_owned(), at: now });
    }

    fn list(&self, now: Instant) -> Vec<Gateway> {
        let mut known = self.0.lock();
        expire(&mut known, now);
        known.values().map(|it| it.gateway.clone()).collect()
    }

    /// The host of a listed gateway that runs as this user.
    fn host_of(&self, user: &str, now: Instant) -> Option<String> {
        let mut known = self.0.lock();
        expire(&mut known, now);
        known.values().find(|it| it.user == user).map(|it| it.gateway.host.clone())
    }

    fn forget(&self, now: Instant) {
        let mut known = self.0.lock();
        expire(&mut known, now);
        known.retain(|_, it| it.gateway.is_running());
    }
}

/// Updates the silence of each gateway, and removes those that were replaced.
fn expire(known: &mut Known, now: Instant) {
    let mut served = BTreeSet::new();
    for Heartbeat { gateway, at, .. } in known.values_mut() {
        gateway.silence_ms = now.duration_since(*at).as_millis() as u64;
        served.extend(gateway.is_running().then_some(gateway.kind));
    }
    known.retain(|_, Heartbeat { gateway, at, .. }| {
        !served.contains(&gateway.kind) || now.duration_since(*at) < REPLACED_AFTER
    });
}

impl Service {
    /// Serves the methods of [`om_proto::gateways`]. The response to a heartbeat ends with a [`Sender`], from whose epoch the gateway
    /// learns of a restore.
    pub(crate) async fn serve_gateways(
        &self,
        context: &CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError> {
        let (mut response, mut sender) = (Gateways::default(), Sender::default());
        if method == gateways::LIST {
            response.gateways = self.gateways.list(Instant::now());
            if let Some(query) = Query::decode(request).ok().filter(|it| it.finds_deny) {
                let caller = self.access.caller(&context.user);
                let mut listed = Listed::default();
                listed.guards = self.tables.look(|ns| self.guards.read(&query, ns, &caller)).ok();
                return Ok([response.encode_to_vec(), listed.encode_to_vec()].concat().into());
            }
        } else if !self.may_change_gateways(context, method).await {
            let message = format!("{method} denied: {} is not an administrator", context.user);
            return Err(RpcError::new(
                "org.apache.hadoop.security.AccessControlException",
                message,
            ));
        } else if method == gateways::FORGET {
            self.gateways.forget(Instant::now());
        } else {
            let gateway = Some(request).filter(|it| it.len() <= HEARTBEAT_BYTES_MAX);
            let gateway = gateway.and_then(|it| Gateway::decode(it).ok());
            let gateway = gateway.filter(|it| !it.address.contains(char::is_control));
            let gateway = gateway.ok_or_else(|| RpcError::io("malformed gateway heartbeat"))?;
            self.guards.note(&gateway, self.tables.agreed().level).await;
            self.gateways.record(gateway, &context.user, Instant::now());
            response.members = self.membership.voters();
            cluster_clock::machine_id().clone_into(&mut response.machine);
            sender.epoch = self.history.epoch().ok();
        }
        Ok([response.encode_to_vec(), sender.encode_to_vec()].concat().into())
    }

    /// Rejects locking out a user as whom a gateway runs. It would end their role as administrator, even one by `*`, and so stop the gateway.
    pub(crate) fn check_no_gateway_is_disabled(&self, change: &Change) -> Result<(), OmError> {
        let name = match &change.action {
            Some(Action::UpdateUser(UserChange { name, is_disabled: Some(true), .. })) => name,
            Some(Action::DeleteUser(name)) if !change.revoked_name.is_empty() => name,
            _ => return Ok(()),
        };
        let rules = self.settings.current_rules();
        let user = rights::short_name(rules, name);
        match self.gateways.host_of(&user, Instant::now()) {
            Some(host) if rules.is_s3_admin(&self.access.caller(&user)) => Err(OmError::new(
                Status::InvalidRequest,
                format!(
                    "The gateway on {host} runs as {user}, who therefore cannot be disabled or removed"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Whether the caller may send a heartbeat, or have gateways forgotten. In a secure cluster, an ordinary user must not raise or silence
    /// alarms. A gateway is recognized by a service principal, or as an S3 administrator.
    async fn may_change_gateways(&self, context: &CallContext, method: &str) -> bool {
        if self.access.secured.is_none() {
            return true;
        }
        self.access.resolve_groups(&context.user).await;
        let (rules, caller) = (self.settings.current_rules(), self.access.caller(&context.user));
        // The holder of a key file chooses the host part of their principal.
        let is_service = match context.proof {
            Proof::Key => context.key_issued_ms == Some(0) && context.principal.contains('/'),
            _ => context.principal.contains('/'),
        };
        let is_gateway = is_service || rules.is_s3_admin(&caller);
        context.proof.is_own()
            && (rules.is_admin(&caller) || is_gateway && method == gateways::HEARTBEAT)
    }
}

#[cfg(test)]
mod tests {
    use om_proto::gateways::Kind;

    use super::*;

    #[test]
    fn a_silent_gateway_stays_listed_until_it_is_replaced_or_forgotten() {
        let (registry, start) = (GatewayRegistry::default(), Instant::now());
        let gateway = |kind, host: &str| Gateway::new(kind, host.to_owned(), ([0; 4], 1).into());
        let later = start + REPLACED_AFTER;
        let hosts = || registry.list(later).into_iter().map(|it| it.host).collect::<Vec<_>>();
        registry.record(gateway(Kind::S3, "old"), "ozone", start);
        registry.record(gateway(Kind::Nbd, "only"), "ozone", start);
        assert_eq!(hosts(), ["old", "only"]);
        registry.record(gateway(Kind::S3, "new"), "ozone", later);
        assert_eq!(hosts(), ["new", "only"]);
        registry.forget(later);
        assert_eq!(hosts(), ["new"]);
    }
}
