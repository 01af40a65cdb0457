//! Forwards a writer's calls from the gateway in an Ozone Manager to a gateway in a datanode, on behalf of the same user.

use std::convert::Infallible;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hadoop_rpc::server::{CallContext, RpcError};
use ozone_config::Configuration;
use prost::Message;
use quick_cache::sync::Cache;
use tokio::time::{Instant, sleep, sleep_until};

use crate::exception::{Class, Result};
use crate::namenode::PROTOCOL;
use crate::ports::{DatanodePorts, Directory, Port};
use crate::proto::ForwardedCall;

/// The method of the client protocol that takes a [`ForwardedCall`].
pub const METHOD: &str = "ozonideForward";
const FORWARDED: [&str; 5] =
    ["addBlock", "updateBlockForPipeline", "getAdditionalDatanode", "fsync", "complete"];
/// No further gateway is tried after this time.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(45);
/// The pause before the next round, after all gateways have failed.
const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// Each gateway is tried more than once, because a broken connection does not show that it is gone.
const ATTEMPTS_PER_GATEWAY: usize = 2;
const USERS_CACHED_MAX: usize = 1024;

/// Where a call should go.
#[derive(Default)]
pub struct Route {
    /// The name of the client.
    pub client: String,
    /// The id of the gateway that has the file open, or 0 if none has.
    pub gateway: u64,
    /// Whether no other gateway can continue the file, so that the call must wait for `gateway`.
    pub is_bound: bool,
    /// The UUIDs of the ports that the client has failed to reach.
    pub excluded: Vec<String>,
}

pub struct Forwarder {
    ports: Arc<DatanodePorts>,
    own: RpcClient,
    is_secure: bool,
    clients: Cache<Arc<str>, RpcClient>,
}

fn wrap(context: &CallContext, method: &str, request: Bytes) -> ForwardedCall {
    ForwardedCall {
        method: method.to_owned(),
        request,
        client_id: Bytes::copy_from_slice(&context.client_id),
        call_id: context.call_id,
        retry_count: context.retry_count,
        client_address: context.remote.to_string(),
    }
}

/// Restores a forwarded call as its client has sent it. The user is that of the connection. The forwarded ids and address only identify
/// retries and choose a route.
pub fn unwrap(
    context: CallContext,
    call: ForwardedCall,
) -> Result<(CallContext, &'static str, Bytes)> {
    let ForwardedCall { method, request, client_id, call_id, retry_count, client_address } = call;
    let method = FORWARDED.into_iter().find(|it| *it == method);
    let (Some(method), Ok(client_id), Ok(remote)) =
        (method, client_id[..].try_into(), client_address.parse())
    else {
        return Err(Class::IllegalArgument.with("Malformed forwarded call"));
    };
    Ok((CallContext { client_id, call_id, retry_count, remote, ..context }, method, request))
}

/// Chooses the file's gateway, else one on the client's `host`, else the one that the client's name hashes to, so that its files share
/// connections. Draining datanodes come last. Returns `None` if all gateways are in `failed`.
fn choose<'a>(
    directory: &'a Directory,
    route: &Route,
    host: IpAddr,
    failed: &[u64],
) -> Option<&'a Port> {
    let is_reachable = |port: &Port| !route.excluded.contains(&port.node.id.uuid);
    let own = directory.find(route.gateway).filter(|it| route.is_bound || is_reachable(it));
    let rank = |port: &&Port| {
        let hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((&route.client, port.id));
        (is_reachable(port), !port.is_draining(), port.is_on(host), hash)
    };
    let is_alive = |port: &&Port| !failed.contains(&port.id);
    own.filter(is_alive).or_else(|| directory.ports().iter().filter(is_alive).max_by_key(rank))
}

impl Forwarder {
    /// Creates a forwarder. `conf` has the gateway's login, and `user` is the name of that login.
    pub fn new(
        conf: &Configuration,
        user: &str,
        ports: Arc<DatanodePorts>,
    ) -> anyhow::Result<Self> {
        let settings = ClientSettings::read(conf)?;
        Ok(Self {
            ports,
            is_secure: settings.security.is_some(),
            own: RpcClient::new(settings, user),
            clients: Cache::new(USERS_CACHED_MAX),
        })
    }

    /// Returns the response of the file's gateway or, if there is none or it has failed, of another.
    pub async fn call(
        &self,
        route: &Route,
        context: &CallContext,
        method: &str,
        request: Bytes,
    ) -> std::result::Result<Bytes, RpcError> {
        let (mut call, host) = (wrap(context, method, request), context.remote.ip().to_canonical());
        let (mut failed, deadline) = (Vec::new(), Instant::now() + FAILOVER_TIMEOUT);
        if route.gateway != 0 {
            self.ports.await_gateway(route.gateway, route.is_bound.then_some(deadline)).await;
        }
        loop {
            let directory = self.ports.await_any(deadline).await?;
            let Some(port) = choose(&directory, route, host, &failed) else {
                failed.clear();
                sleep(ROUND_PAUSE).await;
                continue;
            };
            let silence = async {
                self.ports.until_lost(port).await;
                if route.is_bound {
                    sleep_until(deadline).await;
                }
            };
            let sent = tokio::select! {
                biased;
                sent = self.send(port, &context.user, &mut call) => sent,
                () = silence => Err(format!("{} sends no heartbeats", port.rpc)),
            };
            let error = match sent {
                Ok(response) => return response,
                Err(error) => error,
            };
            tracing::warn!(method, error, "failed to reach the HDFS gateway of a datanode");
            if Instant::now() >= deadline {
                return Err(RpcError::io(format!(
                    "Failed to reach the HDFS gateway of a datanode: {error}"
                )));
            }
            failed.push(port.id);
        }
    }

    /// Sends the call to one gateway. The outer error means that the gateway is unreachable. Every later attempt of the call counts as a retry.
    async fn send(
        &self,
        port: &Port,
        user: &Arc<str>,
        call: &mut ForwardedCall,
    ) -> std::result::Result<std::result::Result<Bytes, RpcError>, String> {
        let Ok(rpc) = self.clients.get_or_insert_with(user, || match self.is_secure {
            true => Ok::<_, Infallible>(self.own.for_proxy_user(user)),
            false => Ok(self.own.for_simple_user(user)),
        });
        let mut retries = 1..ATTEMPTS_PER_GATEWAY;
        loop {
            let request = call.encode_to_vec().into();
            if call.retry_count >= 0 {
                call.retry_count = call.retry_count.saturating_add(1);
            }
            match rpc.call(port.rpc, PROTOCOL, METHOD, rpc.next_call(), request).await {
                Ok(response) => return Ok(Ok(response)),
                Err(CallError::Remote { class, message, .. }) => {
                    return Ok(Err(RpcError::new(class, message)));
                }
                Err(error) if retries.next().is_none() => return Err(error.to_string()),
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ports::id_of;
    use crate::proto::Advertisement;

    const DRAINING: u8 = 4;

    /// Returns the choice among the gateways 1 to 4, each of which runs on the host with its number.
    fn chosen(route: &Route, host: u8, failed: &[&str]) -> String {
        let port = |number: u8| {
            let (datanode, is_draining) = (Some(number.to_string()), Some(number == DRAINING));
            let advertised = Advertisement { datanode, is_draining, ..Advertisement::default() };
            Port::new(advertised, ([10, 0, 0, number], 9867).into())
        };
        let directory = Directory::new((1..=DRAINING).map(port).collect());
        let failed: Vec<_> = failed.iter().map(|uuid| id_of(uuid)).collect();
        let port = choose(&directory, route, [10, 0, 0, host].into(), &failed);
        port.map(|port| port.node.id.uuid.clone()).unwrap_or_default()
    }

    #[test]
    fn a_new_file_goes_to_the_host_of_its_client_or_else_to_any_datanode_in_service() {
        assert_eq!(chosen(&Route::default(), 2, &[]), "2");
        let of =
            |n: u32| chosen(&Route { client: n.to_string(), ..Route::default() }, DRAINING, &[]);
        assert_eq!(Vec::from_iter(BTreeSet::from_iter((0..50).map(of))), ["1", "2", "3"]);
    }

    #[test]
    fn a_file_stays_with_its_gateway_until_that_fails_or_its_client_excludes_it() {
        let route = || Route { gateway: id_of("4"), ..Route::default() };
        assert_eq!([chosen(&route(), 2, &[]), chosen(&route(), 2, &["4"])], ["4", "2"]);
        let excluding = Route { excluded: vec!["4".into(), "2".into(), "1".into()], ..route() };
        assert_eq!(chosen(&excluding, 2, &[]), "3");
        assert_eq!(chosen(&Route { is_bound: true, ..excluding }, 2, &[]), "4");
        assert_eq!(chosen(&route(), 2, &["1", "2", "3", "4"]), "");
    }
}
