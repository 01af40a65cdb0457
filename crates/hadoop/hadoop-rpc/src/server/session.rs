//! What a connection has agreed on, and what each frame means. Pure: frames in, meanings out.
//!
//! ```text
//!  7 bytes ─► Preamble ─► auth ─► (SASL: NEGOTIATE ─► SUCCESS) ─► context ─► calls and pings
//! ```

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use hadoop_auth::{NameRules, Seal};
use hadoop_groups::Groups;
use prost::Message;

use super::registry::{Registry, Resolved};
use crate::class;
use crate::client::CallError;
use crate::hosts::Names;
use crate::proto::rpc_response_header_proto::{RpcErrorCodeProto as Detail, RpcStatusProto};
use crate::proto::rpc_sasl_proto::SaslState;
use crate::proto::{IpcConnectionContextProto, RpcSaslProto, UserInformationProto};
use crate::proxy_user::{self, ProxyUsers};
use crate::sasl::server::{Negotiation, Proven};
use crate::sasl::{Proof, ServerSecurity, response};
use crate::wire::{self, Malformed, RequestHeader};

/// What the first 7 bytes of a connection ask for.
#[derive(Debug, PartialEq, Eq)]
pub enum Preamble {
    /// A valid RPC connection, which starts with SASL if `sasl` is set.
    Rpc {
        /// Whether the client requested SASL (auth byte 0xDF).
        sasl: bool,
    },
    /// An invalid header. The server sends these bytes, which may be empty, and closes.
    Reject(Bytes),
}

/// The response to an HTTP request, such as a browser's, on the RPC port.
const HTTP_ANSWER: &str = "HTTP/1.1 404 Not Found\r\nContent-type: text/plain\r\n\r\n\
    This port speaks Hadoop RPC, not HTTP; the web interface of this server has a port of its own.\r\n";

impl Preamble {
    /// Parses and validates the connection header.
    pub fn read(bytes: [u8; wire::PREAMBLE_BYTES]) -> Self {
        let [m0, m1, m2, m3, version, _service_class, auth] = bytes;
        let magic = [m0, m1, m2, m3];
        if magic == *b"GET " {
            return Self::Reject(Bytes::from_static(HTTP_ANSWER.as_bytes()));
        }
        if magic != wire::MAGIC || version != wire::VERSION {
            return Self::Reject(bad_version(version.cast_signed()));
        }
        match auth {
            wire::AUTH_NONE => Self::Rpc { sasl: false },
            wire::AUTH_SASL => Self::Rpc { sasl: true },
            other => {
                let message = format!("Unknown auth protocol:{}", other.cast_signed());
                let rejection = Rejection::fatal(Detail::FatalUnauthorized, class::IPC, message);
                Self::Reject(rejection.frame(wire::NO_CALL, wire::NO_RETRY))
            }
        }
    }
}

/// Builds the fatal response for a client that did not request SASL from a secure server.
pub fn unproven(message: String) -> Bytes {
    Rejection::fatal(Detail::FatalUnauthorized, class::ACCESS_CONTROL, message)
        .frame(wire::NO_CALL, wire::NO_RETRY)
}

/// Builds a version mismatch error in the wire format of the client's RPC version.
fn bad_version(version: i8) -> Bytes {
    let message = format!("Server IPC version 9 cannot communicate with client version {version}");
    let text = |out: &mut BytesMut, text: &str| {
        out.put_u32(text.len() as u32);
        out.put_slice(text.as_bytes());
    };
    let mut out = BytesMut::new();
    match version {
        9.. => {
            let rejection =
                Rejection::fatal(Detail::FatalVersionMismatch, class::VERSION_MISMATCH, message);
            return rejection.frame(wire::NO_CALL, wire::NO_RETRY);
        }
        3..=8 => {
            out.put_i32(-1); // call id
            out.put_i32(-1); // status
        }
        2 => {
            out.put_i32(0); // call id
            out.put_u8(1); // error
        }
        _ => return Bytes::new(),
    }
    text(&mut out, class::VERSION_MISMATCH);
    text(&mut out, &message);
    out.freeze()
}

/// An answer made by the RPC layer itself.
#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Whether the connection is closed after this error.
    pub fatal: bool,
    detail: Detail,
    class: &'static str,
    message: String,
}

impl Rejection {
    fn fatal(detail: Detail, class: &'static str, message: impl Into<String>) -> Self {
        Self { fatal: true, detail, class, message: message.into() }
    }

    fn invalid_header(message: impl Into<String>) -> Self {
        Self::fatal(Detail::FatalInvalidRpcHeader, class::RPC_SERVER, message)
    }

    fn undecodable(what: &str, error: impl std::fmt::Display) -> Self {
        let message = format!("Error decoding {what}: {error}");
        Self::fatal(Detail::FatalDeserializingRequest, class::RPC_SERVER, message)
    }

    /// One call fails, the connection goes on.
    pub fn call(detail: Detail, class: &'static str, message: impl Into<String>) -> Self {
        Self { fatal: false, detail, class, message: message.into() }
    }

    /// Encodes the rejection as a response frame without a client id.
    pub fn frame(&self, call_id: i32, retry: i32) -> Bytes {
        self.frame_for(call_id, &Bytes::new(), retry)
    }

    /// Encodes the rejection as a response frame for the given client.
    pub fn frame_for(&self, call_id: i32, client_id: &Bytes, retry: i32) -> Bytes {
        let status = if self.fatal { RpcStatusProto::Fatal } else { RpcStatusProto::Error };
        let Self { detail, class, message, .. } = self;
        wire::error_frame(call_id, client_id, retry, status, *detail, class, message)
    }
}

impl From<Rejection> for CallError {
    fn from(Rejection { fatal, class, message, .. }: Rejection) -> Self {
        Self::Remote { class: class.to_owned(), message, fatal }
    }
}

/// The identity of the user on a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Effective user: the short name.
    pub user: Arc<str>,
    /// The user's full name: the principal, where there is one.
    pub principal: Arc<str>,
    /// The real user that impersonates `user`, if any.
    pub real_user: Option<Arc<str>>,
    /// How the user was authenticated.
    pub proof: Proof,
    pub token: Option<Arc<[u8]>>,
    pub key_issued_ms: Option<u64>,
    /// Protocol that the context named; only used in messages.
    protocol: String,
}

/// A call to serve.
#[derive(Debug)]
pub struct IncomingCall {
    /// The RPC request header.
    pub header: RequestHeader,
    /// The protocol and method to invoke.
    pub target: Resolved,
    /// The caller's identity.
    pub peer: Arc<Peer>,
    /// The bare request message.
    pub request: Bytes,
}

/// The action that a connection must take for a received frame.
#[derive(Debug)]
pub enum Inbound {
    /// No response is needed.
    Nothing,
    /// Send this response.
    Answer(Bytes),
    /// Send this response, then wrap all later traffic with the SASL seal.
    Protect(Bytes, Seal),
    /// Send this response and close the connection.
    Last(Bytes),
    /// Dispatch this call to its protocol.
    Call(Box<IncomingCall>),
    /// Run the lookups, then pass this to [`Session::resume`] before any other frame.
    Suspend(Box<Suspended>),
}

/// A frame whose meaning depends on the groups of a user, or on the addresses of hosts.
#[derive(Debug)]
pub struct Suspended {
    /// What to find out first.
    pub lookups: Lookups,
    header: RequestHeader,
    payload: Bytes,
}

/// What a proxy user rule or a service ACL needs to know, and must not block for.
#[derive(Debug)]
pub struct Lookups {
    /// The group mapping to query, and the short name of the user.
    groups: Option<(Groups, String)>,
    hosts: Vec<Names>,
    remote: IpAddr,
}

impl Lookups {
    /// Fills the caches that the checks read.
    pub async fn run(&self) {
        if let Some((mapping, user)) = &self.groups {
            mapping.resolve(user).await;
        }
        for names in &self.hosts {
            names.look_up(self.remote).await;
        }
    }
}

/// One connection's state.
pub struct Session {
    registry: Arc<Registry>,
    proxy_users: Option<Arc<ProxyUsers>>,
    remote: SocketAddr,
    sasl: Sasl,
    security: Option<Arc<ServerSecurity>>,
    peer: Option<Arc<Peer>>,
    /// Caches the last `RequestHeaderProto` and its resolved method, since clients often repeat a
    /// method.
    last_target: Option<(Bytes, Resolved)>,
}

/// Where a connection stands with SASL.
enum Sasl {
    /// SASL was not requested, was declined by an insecure server, or is complete.
    Over,
    /// The client requested SASL from a server without security.
    Asked,
    /// Authentication is in progress.
    Negotiating(Box<Negotiation>),
    /// The client is authenticated, but has not yet sent its connection context.
    Proven(Box<Proven>),
}

impl Session {
    /// Creates the session after the connection header. `sasl` is whether the client requested
    /// SASL.
    pub fn new(
        registry: Arc<Registry>,
        proxy_users: Option<Arc<ProxyUsers>>,
        security: Option<Arc<ServerSecurity>>,
        remote: SocketAddr,
        sasl: bool,
    ) -> Self {
        let sasl = match &security {
            Some(security) => Sasl::Negotiating(Box::new(Negotiation::new(security.clone()))),
            None if sasl => Sasl::Asked,
            None => Sasl::Over,
        };
        Self { registry, proxy_users, security, remote, sasl, peer: None, last_target: None }
    }

    /// Whether the connection context was accepted.
    pub fn is_established(&self) -> bool {
        self.peer.is_some()
    }

    /// Reads one frame.
    pub fn frame(&mut self, mut frame: Bytes) -> Inbound {
        let header = wire::delimited(&mut frame).and_then(|bytes| RequestHeader::decode(&bytes));
        let header = match header {
            Ok(header) => header,
            Err(error) => {
                let rejection = Rejection::undecodable("RpcRequestHeaderProto", error);
                return Inbound::Last(rejection.frame(wire::NO_CALL, wire::NO_RETRY));
            }
        };
        match self.lookups_needed(&header, &frame) {
            Some(lookups) => {
                Inbound::Suspend(Box::new(Suspended { lookups, header, payload: frame }))
            }
            None => self.interpret(header, frame),
        }
    }

    /// Reads a suspended frame, whose lookups have ended.
    pub fn resume(&mut self, frame: Suspended) -> Inbound {
        self.interpret(frame.header, frame.payload)
    }

    /// Admits a client in the server's own process with the checks of a connection. `login` is its Kerberos principal, and
    /// `users` what its connection context would name.
    pub async fn admit(
        mut self,
        login: Option<String>,
        users: UserInformationProto,
        protocol: &str,
    ) -> Result<Arc<Peer>, Rejection> {
        if self.security.is_some() {
            let name = login.ok_or_else(|| {
                Rejection::fatal(Detail::FatalUnauthorized, class::ACCESS_CONTROL, "not logged in")
            })?;
            let (real_user, proof, token, seal) = (None, Proof::Kerberos, None, None);
            self.sasl = Sasl::Proven(Box::new(Proven { name, real_user, proof, token, seal }));
        }
        if let Some(lookups) = self.lookups_for_proxy(users.clone()) {
            lookups.run().await;
        }
        let peer = self.identify(users, protocol.to_owned())?;
        if let Some(lookups) = self.lookups_for_protocol(&peer, protocol) {
            lookups.run().await;
        }
        self.check_protocol(&peer, protocol).map(|()| peer)
    }

    /// What a proxy user rule or a service ACL will check for this frame.
    fn lookups_needed(&self, header: &RequestHeader, payload: &Bytes) -> Option<Lookups> {
        if header.call_id == wire::CONTEXT_CALL {
            let message = wire::delimited(&mut payload.clone()).ok()?;
            return self
                .lookups_for_proxy(IpcConnectionContextProto::decode(message).ok()?.user_info?);
        }
        let peer = self.security.as_ref().and(self.peer.as_ref())?;
        let named = wire::delimited(&mut payload.clone()).ok()?;
        if self.last_target.as_ref().is_some_and(|(checked, _)| *checked == named) {
            return None;
        }
        let protocol = String::from_utf8_lossy(wire::Target::decode(&named).ok()?.protocol);
        self.lookups_for_protocol(peer, &protocol)
    }

    fn lookups_for_proxy(&self, users: UserInformationProto) -> Option<Lookups> {
        let (rules, effective) = (self.proxy_users.as_ref()?, users.effective_user?);
        let (real, effective) = match (&self.sasl, &self.security) {
            (Sasl::Proven(proven), Some(security)) if proven.name != effective => {
                let names = &security.names;
                (names.short(&proven.name).ok()?, names.short(&effective).ok()?)
            }
            (_, Some(_)) => return None,
            (_, None) => (users.real_user?, proxy_user::short(&effective)),
        };
        let groups = rules.mapping_for(&real, &effective).map(|it| (it.clone(), effective));
        self.lookups(groups, rules.names_for(&real, self.remote.ip()).into_iter().collect())
    }

    fn lookups_for_protocol(&self, peer: &Peer, protocol: &str) -> Option<Lookups> {
        let policy = &self.security.as_ref()?.policy;
        let mapping = policy.mapping_for(protocol, &peer.user);
        let groups = mapping.map(|it| (it.clone(), peer.user.to_string()));
        self.lookups(groups, policy.names_for(protocol, self.remote.ip()))
    }

    fn lookups(&self, groups: Option<(Groups, String)>, hosts: Vec<Names>) -> Option<Lookups> {
        let remote = self.remote.ip();
        (groups.is_some() || !hosts.is_empty()).then_some(Lookups { groups, hosts, remote })
    }

    /// Applies the service ACL.
    fn check_protocol(&self, peer: &Peer, protocol: &str) -> Result<(), Rejection> {
        let Some(security) = &self.security else { return Ok(()) };
        let Peer { user, principal, proof, .. } = peer;
        let allowed = security.policy.check(protocol, user, principal, *proof, self.remote.ip());
        allowed.map_err(|message| {
            Rejection::fatal(Detail::FatalUnauthorized, class::AUTHORIZATION, message)
        })
    }

    fn interpret(&mut self, header: RequestHeader, frame: Bytes) -> Inbound {
        let (call_id, retry) = (header.call_id, header.retry);
        let client_id = header.client_id.clone();
        match self.with_header(header, frame) {
            Ok(inbound) => inbound,
            Err(rejection) if rejection.fatal => Inbound::Last(rejection.frame(call_id, retry)),
            Err(rejection) => Inbound::Answer(rejection.frame_for(call_id, &client_id, retry)),
        }
    }

    fn with_header(&mut self, header: RequestHeader, payload: Bytes) -> Result<Inbound, Rejection> {
        match header.op {
            Some(0) => {}
            Some(op) => {
                let message = format!("RPC operation {op} is not implemented");
                return Err(Rejection::invalid_header(message));
            }
            None => return Err(Rejection::invalid_header("RPC header without an operation")),
        }
        let kind =
            header.kind.ok_or_else(|| Rejection::invalid_header("RPC header without a kind"))?;
        match (header.call_id, &self.peer) {
            (wire::CONTEXT_CALL, _) => self.context(payload),
            (wire::SASL_CALL, _) => self.sasl(payload),
            (wire::PING_CALL, _) => Ok(Inbound::Nothing),
            (id @ ..0, _) => {
                Err(Rejection::invalid_header(format!("Unknown out of band call #{id}")))
            }
            (_, None) => Err(Rejection::invalid_header("Connection context not established")),
            (_, Some(_)) if kind != 2 => {
                let message =
                    format!("RPC kind {kind} is not supported; use RPC_PROTOCOL_BUFFER (2)");
                Err(Rejection::invalid_header(message))
            }
            (_, Some(peer)) => {
                let peer = peer.clone();
                self.call(header, peer, payload)
            }
        }
    }

    fn context(&mut self, mut payload: Bytes) -> Result<Inbound, Rejection> {
        if matches!(self.sasl, Sasl::Asked | Sasl::Negotiating(_)) {
            return Err(Rejection::invalid_header(
                "Connection header sent during SASL negotiation",
            ));
        }
        if self.peer.is_some() {
            return Err(Rejection::invalid_header("Connection context already processed"));
        }
        let undecodable =
            |error: String| Rejection::undecodable("IpcConnectionContextProto", error);
        let message = wire::delimited(&mut payload).map_err(|e| undecodable(e.to_string()))?;
        let context =
            IpcConnectionContextProto::decode(message).map_err(|e| undecodable(e.to_string()))?;
        let users = context.user_info.unwrap_or_default();
        self.peer = Some(self.identify(users, context.protocol.unwrap_or_default())?);
        Ok(Inbound::Nothing)
    }

    fn identify(
        &mut self,
        users: UserInformationProto,
        protocol: String,
    ) -> Result<Arc<Peer>, Rejection> {
        let claimed = users.effective_user.unwrap_or_default();
        let real_user = users.real_user.filter(|real| !real.is_empty());
        let peer = match std::mem::replace(&mut self.sasl, Sasl::Over) {
            Sasl::Proven(proven) => self.proven(*proven, claimed, protocol)?,
            _ => {
                if let Some(real) = &real_user {
                    self.check_proxy((real, real), (&proxy_user::short(&claimed), &claimed))?;
                }
                let user: Arc<str> = claimed.into();
                let real_user = real_user.map(Into::into);
                Peer {
                    principal: user.clone(),
                    user,
                    real_user,
                    proof: Proof::Claimed,
                    token: None,
                    key_issued_ms: None,
                    protocol,
                }
            }
        };
        Ok(Arc::new(peer))
    }

    /// Checks that `real` may impersonate `user`. Each is a pair of the short name, matched against
    /// rules, and the full name, used in messages.
    fn check_proxy(&self, real: (&str, &str), user: (&str, &str)) -> Result<(), Rejection> {
        let denied = || Err(format!("User: {} is not allowed to impersonate {}", real.1, user.1));
        let verdict = self
            .proxy_users
            .as_ref()
            .map_or_else(denied, |policy| policy.check_named(real, user, self.remote.ip()));
        verdict.map_err(|message| {
            Rejection::fatal(Detail::FatalUnauthorized, class::AUTHORIZATION, message)
        })
    }

    /// Determines the identity of an authenticated connection. Kerberos and shared-key users may
    /// impersonate others if the proxy rules allow it; token users may not.
    fn proven(&self, proven: Proven, claimed: String, protocol: String) -> Result<Peer, Rejection> {
        let Proven { name, real_user, proof, token, .. } = proven;
        let default = NameRules::default();
        let names = self.security.as_ref().map_or(&default, |security| &security.names);
        let short = |name: &str| {
            names.short(name).map_err(|error| {
                Rejection::fatal(Detail::FatalUnauthorized, class::AUTHORIZATION, error.to_string())
            })
        };
        let (principal, real_user) = if claimed.is_empty() || claimed == name {
            (name, real_user)
        } else if !proof.is_own() {
            let message = format!(
                "Authenticated user ({name} (auth:TOKEN)) doesn't match what the client claims to be \
                 ({claimed} (auth:SIMPLE))"
            );
            return Err(Rejection::fatal(
                Detail::FatalUnauthorized,
                class::ACCESS_CONTROL,
                message,
            ));
        } else {
            self.check_proxy((&short(&name)?, &name), (&short(&claimed)?, &claimed))?;
            (claimed, Some(name))
        };
        let own_key = token.as_deref().filter(|_| proof == Proof::Key && real_user.is_none());
        Ok(Peer {
            key_issued_ms: own_key.map(hadoop_auth::keys::issued_ms_of),
            user: short(&principal)?.into(),
            principal: principal.into(),
            real_user: real_user.map(|real| short(&real)).transpose()?.map(Into::into),
            proof,
            token: token.filter(|_| proof == Proof::Token),
            protocol,
        })
    }

    /// Handles a SASL message. A server without security replies SUCCESS at once, which makes the
    /// client fall back to SIMPLE authentication.
    fn sasl(&mut self, mut payload: Bytes) -> Result<Inbound, Rejection> {
        if matches!(self.sasl, Sasl::Over | Sasl::Proven(_)) {
            return Err(Rejection::invalid_header("SASL protocol not requested by client"));
        }
        let undecodable = |error: String| Rejection::undecodable("RpcSaslProto", error);
        let message = wire::delimited(&mut payload).map_err(|e| undecodable(e.to_string()))?;
        let message = RpcSaslProto::decode(message).map_err(|e| undecodable(e.to_string()))?;
        if let Sasl::Negotiating(negotiation) = &mut self.sasl {
            let (answer, proven) = negotiation.take(message).map_err(|(class, message)| {
                Rejection::fatal(Detail::FatalUnauthorized, class, message)
            })?;
            let answer = response(&answer);
            let Some(mut proven) = proven else { return Ok(Inbound::Answer(answer)) };
            let seal = proven.seal.take();
            self.sasl = Sasl::Proven(proven.into());
            return Ok(match seal {
                Some(seal) => Inbound::Protect(answer, seal),
                None => Inbound::Answer(answer),
            });
        }
        let unauthorized = |message: String| {
            Err(Rejection::fatal(Detail::FatalUnauthorized, class::SASL, message))
        };
        match SaslState::try_from(message.state) {
            Ok(SaslState::Negotiate) => {}
            Ok(SaslState::Initiate) if message.auths.len() == 1 => {}
            Ok(SaslState::Initiate) => {
                return unauthorized("Client mechanism is malformed".to_owned());
            }
            Ok(state) => {
                let name = state.as_str_name();
                return unauthorized(format!("Client sent unsupported state {name}"));
            }
            Err(_) => return Err(undecodable("unknown state".to_owned())),
        }
        self.sasl = Sasl::Over;
        let answer = RpcSaslProto { state: SaslState::Success.into(), ..Default::default() };
        Ok(Inbound::Answer(response(&answer)))
    }

    fn call(
        &mut self,
        header: RequestHeader,
        peer: Arc<Peer>,
        mut payload: Bytes,
    ) -> Result<Inbound, Rejection> {
        let malformed = |error: Malformed| {
            Rejection::call(Detail::ErrorApplication, class::INVALID_PROTOBUF, error.to_string())
        };
        let named = wire::delimited(&mut payload).map_err(malformed)?;
        let target = match &self.last_target {
            Some((bytes, target)) if *bytes == named => target.clone(),
            _ => {
                let target = wire::Target::decode(&named).map_err(malformed)?;
                self.check_protocol(&peer, &String::from_utf8_lossy(target.protocol))?;
                let target = self.registry.resolve(&target, &peer.protocol)?;
                // A copy: a slice would keep the whole read buffer alive.
                self.last_target = Some((Bytes::copy_from_slice(&named), target.clone()));
                target
            }
        };
        let request = wire::delimited(&mut payload).map_err(malformed)?;
        Ok(Inbound::Call(Box::new(IncomingCall { header, target, peer, request })))
    }
}

#[cfg(test)]
mod tests;
