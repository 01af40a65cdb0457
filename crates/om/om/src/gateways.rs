//! The gateways that have sent heartbeats to this Ozone Manager since it started, for `ozone admin status`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_proto::recovery::Sender;
use om_proto::gateways::{self, Gateway, Gateways};
use om_proto::guards::{Listed, Query};
use parking_lot::Mutex;
use prost::Message;

use crate::parts::Service;

const GATEWAYS_MAX: usize = 20_000;
const HEARTBEAT_BYTES_MAX: usize = 600;
/// How long a gateway that is not running stays listed while another one of its kind runs. Orchestrators replace gateways under new names.
const REPLACED_AFTER: Duration = Duration::from_hours(1);

/// The gateways by [`Gateway::id`], each with the time of its last heartbeat.
type Known = BTreeMap<(i32, String, String), (Gateway, Instant)>;

#[derive(Default)]
pub(crate) struct GatewayRegistry(Mutex<Known>);

impl GatewayRegistry {
    fn record(&self, gateway: Gateway, now: Instant) {
        let (mut known, id) = (self.0.lock(), gateway.id());
        if !known.contains_key(&id) {
            expire(&mut known, now);
            if known.len() >= GATEWAYS_MAX {
                return;
            }
        }
        known.insert(id, (gateway, now));
    }

    fn list(&self, now: Instant) -> Vec<Gateway> {
        let mut known = self.0.lock();
        expire(&mut known, now);
        known.values().map(|(gateway, _)| gateway.clone()).collect()
    }

    fn forget(&self, now: Instant) {
        let mut known = self.0.lock();
        expire(&mut known, now);
        known.retain(|_, (gateway, _)| gateway.is_running());
    }
}

/// Updates the silence of each gateway, and removes those that were replaced.
fn expire(known: &mut Known, now: Instant) {
    let mut served = BTreeSet::new();
    for (gateway, seen) in known.values_mut() {
        gateway.silence_ms = now.duration_since(*seen).as_millis() as u64;
        served.extend(gateway.is_running().then_some(gateway.kind));
    }
    known.retain(|_, (gateway, seen)| {
        !served.contains(&gateway.kind) || now.duration_since(*seen) < REPLACED_AFTER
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
            self.gateways.record(gateway, Instant::now());
            response.members = self.membership.voters();
            cluster_clock::machine_id().clone_into(&mut response.machine);
            sender.epoch = self.history.epoch().ok();
        }
        Ok([response.encode_to_vec(), sender.encode_to_vec()].concat().into())
    }

    /// Whether the caller may send a heartbeat, or have gateways forgotten. In a secure cluster, an ordinary user must not raise or silence
    /// alarms. A gateway is recognized by a service principal, or as an S3 administrator.
    async fn may_change_gateways(&self, context: &CallContext, method: &str) -> bool {
        if self.access.secured.is_none() {
            return true;
        }
        self.access.resolve_groups(&context.user).await;
        let (rules, caller) = (self.settings.current_rules(), self.access.caller(&context.user));
        let is_gateway = context.principal.contains('/') || rules.is_s3_admin(&caller);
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
        registry.record(gateway(Kind::S3, "old"), start);
        registry.record(gateway(Kind::Nbd, "only"), start);
        assert_eq!(hosts(), ["old", "only"]);
        registry.record(gateway(Kind::S3, "new"), later);
        assert_eq!(hosts(), ["new", "only"]);
        registry.forget(later);
        assert_eq!(hosts(), ["new"]);
    }
}
