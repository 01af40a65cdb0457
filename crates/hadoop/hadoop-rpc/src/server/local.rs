//! Calls from the server's own process. They pass the checks of a connection, and run in the task of their caller.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use super::connection::{Answer, CallFuture, poll_guarded};
use super::session::{Peer, Session};
use super::{CallContext, Placement, RpcError, RpcServer, Shared};
use crate::client::{CallError, CallId};
use crate::proto::UserInformationProto;
use crate::wire::Target;

/// After this time a client is checked again, as when it reconnects, so that a change of its groups takes effect.
const ADMISSION_LIFETIME: Duration = Duration::from_secs(10);

/// A handle through which a process calls its own server; see [`crate::client::RpcClient::call_local`].
#[derive(Clone)]
pub struct LocalServer {
    shared: Weak<Shared>,
    address: SocketAddr,
    /// The address that proxy user rules, ACLs and the audit log see for local callers.
    caller: SocketAddr,
    ip: Arc<str>,
}

/// What a connection would tell the server about a client.
pub(crate) struct LocalClient<'a> {
    pub id: [u8; 16],
    pub admission: &'a Admission,
    /// Returns the client's Kerberos principal, and the users of its connection context.
    pub identity: &'a (dyn Fn() -> (Option<String>, UserInformationProto) + Sync),
}

/// The result of the last check of a client.
#[derive(Default)]
pub(crate) struct Admission(Mutex<Option<Admitted>>);

struct Admitted {
    server: SocketAddr,
    protocol: &'static str,
    at: Instant,
    peer: Arc<Peer>,
}

impl RpcServer {
    /// Returns the handle for clients in this process.
    pub fn local(&self) -> LocalServer {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let ip = address.ip().to_string().into();
        LocalServer { shared: Arc::downgrade(&self.shared), address, caller: address, ip }
    }
}

impl LocalServer {
    /// The address at which this host reaches the server's port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Makes calls come from another address of this host.
    #[must_use]
    pub fn called_from(self, ip: IpAddr) -> Self {
        Self { caller: (ip, self.address.port()).into(), ip: ip.to_string().into(), ..self }
    }

    async fn admit(
        &self,
        shared: &Shared,
        client: &LocalClient<'_>,
        protocol: &'static str,
    ) -> Result<Arc<Peer>, CallError> {
        if let Some(last) = &*client.admission.0.lock()
            && (last.server, last.protocol) == (self.address, protocol)
            && last.at.elapsed() < ADMISSION_LIFETIME
        {
            return Ok(last.peer.clone());
        }
        let (registry, settings) = (shared.registry.clone(), &shared.settings);
        let (rules, security) = (settings.proxy_users.clone(), settings.security.clone());
        let session = Session::new(registry, rules, security, self.caller, false);
        let (login, users) = (client.identity)();
        let peer = Box::pin(session.admit(login, users, protocol)).await?;
        let (server, at) = (self.address, Instant::now());
        *client.admission.0.lock() = Some(Admitted { server, protocol, at, peer: peer.clone() });
        Ok(peer)
    }

    pub(crate) async fn call(
        &self,
        client: LocalClient<'_>,
        (protocol, method): (&'static str, &'static str),
        id: CallId,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let broken = |message| CallError::Connection { address: self.address, message };
        let shared = self.shared.upgrade().filter(|shared| !shared.tasks.is_closed());
        let shared = shared.ok_or_else(|| broken("the server has stopped".to_owned()))?;
        let peer = self.admit(&shared, &client, protocol).await?;
        let named = Target { protocol: protocol.as_bytes(), method: method.as_bytes(), version: 1 };
        let target = shared.registry.resolve(&named, protocol)?;
        let context = CallContext {
            user: peer.user.clone(),
            principal: peer.principal.clone(),
            proof: peer.proof,
            token: None,
            key_issued_ms: None,
            client_address: None,
            real_user: peer.real_user.clone(),
            remote: self.caller,
            remote_ip: self.ip.clone(),
            client_id: client.id,
            call_id: id.call,
            retry_count: id.retry,
            trace: 0,
            caller_context: None,
        };
        let placement = target.protocol.placement(method, &request);
        let future: CallFuture =
            Box::pin(async move { target.protocol.call(context, method, request).await });
        let answer = match placement {
            Placement::Connection => InPlace { future: Some(future), shared: &shared }.await,
            Placement::Task => {
                let task = shared.tasks.spawn_on(future, &shared.workers);
                task.await.map_err(|error| broken(error.to_string()))?
            }
        };
        answer.map_err(|RpcError { class, message }| CallError::Remote {
            class,
            message,
            fatal: false,
        })
    }
}

/// Runs a call in its caller's task. If the caller gives up, a new task takes the call over, so that no call stops halfway.
struct InPlace<'a> {
    future: Option<CallFuture>,
    shared: &'a Shared,
}

impl Future for InPlace<'_> {
    type Output = Answer;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answer> {
        let Some(future) = &mut self.future else { return Poll::Pending };
        let answer = ready!(poll_guarded(future, cx));
        self.future = None;
        Poll::Ready(answer)
    }
}

impl Drop for InPlace<'_> {
    fn drop(&mut self) {
        if let Some(future) = self.future.take() {
            self.shared.tasks.spawn_on(future, &self.shared.workers);
        }
    }
}
