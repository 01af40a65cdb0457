//! Carries a writer's calls from a gateway in an Ozone Manager to one in a datanode, as the same user.

mod assignments;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hadoop_rpc::client::{CallError, ClientSettings, RpcClient};
use hadoop_rpc::server::{CallContext, RpcError};
use ozone_config::Configuration;
use prost::Message;
use quick_cache::sync::Cache;
use tokio::time::{Instant, sleep};

use self::assignments::Assignments;
pub use self::assignments::Writer;
use crate::exception::{Class, Result};
use crate::namenode::PROTOCOL;
use crate::ports::{DatanodePorts, Port};
use crate::proto::ForwardedCall;

/// The method of the client protocol that takes a [`ForwardedCall`].
pub const METHOD: &str = "ozonideForward";
const FORWARDED: [&str; 8] = [
    "create",
    "append",
    "addBlock",
    "updateBlockForPipeline",
    "getAdditionalDatanode",
    "fsync",
    "complete",
    "renewLease",
];
/// No further gateway is tried after this time.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(45);
/// After all gateways have failed.
const ROUND_PAUSE: Duration = Duration::from_millis(500);
/// A broken connection does not show that its gateway is gone.
const ATTEMPTS_PER_GATEWAY: usize = 2;
const USERS_CACHED_MAX: usize = 1024;

pub struct Forwarder {
    ports: Arc<DatanodePorts>,
    assignments: Assignments,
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

/// The call as its client has sent it. The user is that of the connection; the rest identifies retries and chooses a route.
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

impl Forwarder {
    /// `conf` has the gateway's login, and `user` is its name.
    pub fn new(
        conf: &Configuration,
        user: &str,
        ports: Arc<DatanodePorts>,
    ) -> anyhow::Result<Self> {
        let settings = ClientSettings::read(conf)?;
        Ok(Self {
            ports,
            assignments: Assignments::default(),
            is_secure: settings.security.is_some(),
            own: RpcClient::new(settings, user),
            clients: Cache::new(USERS_CACHED_MAX),
        })
    }

    /// Returns the response of the writer's gateway or, if that has failed, of the next one.
    pub async fn call(
        &self,
        writer: &Writer,
        context: &CallContext,
        method: &str,
        request: Bytes,
    ) -> std::result::Result<Bytes, RpcError> {
        let (mut call, client) =
            (wrap(context, method, request), context.remote.ip().to_canonical());
        let (mut failed, deadline) = (Vec::new(), Instant::now() + FAILOVER_TIMEOUT);
        loop {
            let directory = self.ports.await_any(deadline).await?;
            let Some(port) = self.assignments.choose(&directory, writer, client, &failed) else {
                failed.clear();
                sleep(ROUND_PAUSE).await;
                continue;
            };
            let sent = tokio::select! {
                biased;
                sent = self.send(port, &context.user, &mut call) => sent,
                () = self.ports.until_lost(port) => Err(format!("{} sends no heartbeats", port.rpc)),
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
            failed.push(port.node.id.uuid.clone());
        }
    }

    /// Forwards a call in the background, and ignores its result.
    pub fn notify(
        self: &Arc<Self>,
        writer: Writer,
        context: &CallContext,
        method: &str,
        request: Bytes,
    ) {
        let (this, context, method) = (self.clone(), context.clone(), method.to_owned());
        tokio::spawn(async move { this.call(&writer, &context, &method, request).await });
    }

    /// Fails if the gateway is unreachable. Every later attempt of the call counts as a retry.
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
