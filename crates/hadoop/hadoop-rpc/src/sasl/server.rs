//! The server's side of the negotiation. Pure but for the keytab and the table of tokens.

use std::fmt;
use std::sync::Arc;

use hadoop_auth::digest::{Accepted, DigestServer};
use hadoop_auth::gssapi::{GssapiServer, Step};
use hadoop_auth::keys::Keys;
use hadoop_auth::{Acceptor, AuthError, NameRules, Protection, Seal};
use tracing::info;

use super::{KERBEROS, Policy, Proof, TOKEN, frames};
use crate::class;
use crate::proto::RpcSaslProto;
use crate::proto::rpc_sasl_proto::{SaslAuth, SaslState};

/// The owner and password of a delegation token.
#[derive(Clone, Debug)]
pub struct TokenOwner {
    /// The token's password, which the client must prove that it knows.
    pub password: Vec<u8>,
    /// Full name of the owner.
    pub user: String,
    /// The proxy user that obtained the token for the owner, if any.
    pub real_user: Option<String>,
}

/// A token that is not valid, or not any more: the message of Java's `SecretManager$InvalidToken`.
#[derive(Clone, Debug)]
pub struct InvalidToken(pub String);

/// Knows the delegation tokens of a service.
pub trait TokenPasswords: Send + Sync + 'static {
    /// The owner of a token.
    ///
    /// # Errors
    /// There is no such token, or it has expired.
    fn find(&self, identifier: &[u8]) -> Result<TokenOwner, InvalidToken>;

    /// Checks that this server can judge the token now. A client gives up on an [`InvalidToken`].
    ///
    /// # Errors
    /// The Java class and the message with which the client retries, here or at another server.
    fn check_ready(&self, _identifier: &[u8]) -> Result<(), (&'static str, String)> {
        Ok(())
    }
}

/// The authentication and authorization settings of an RPC server.
#[derive(Clone)]
pub struct ServerSecurity {
    /// Verifies Kerberos tickets, if Kerberos is enabled.
    pub acceptor: Option<Arc<Acceptor>>,
    /// Verifies shared keys, in a cluster without Kerberos.
    pub keys: Option<Arc<Keys>>,
    /// The accepted SASL protection levels (`hadoop.rpc.protection`).
    pub protections: Vec<Protection>,
    /// The rules that map principals to short user names.
    pub names: Arc<NameRules>,
    /// Looks up delegation tokens, if the service accepts them.
    pub tokens: Option<Arc<dyn TokenPasswords>>,
    /// The service-level ACLs of the server's protocols.
    pub policy: Policy,
}

impl fmt::Debug for ServerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let principal = self.acceptor.as_ref().map(|acceptor| acceptor.principal());
        f.debug_tuple("ServerSecurity").field(&principal).finish()
    }
}

impl ServerSecurity {
    /// Returns the error message for a client that did not request SASL.
    pub(crate) fn simple_rejection(&self) -> String {
        format!("SIMPLE authentication is not enabled.  Available:{}", self.available())
    }

    fn available(&self) -> &'static str {
        match (self.takes_tokens(), self.acceptor.is_some()) {
            (true, true) => "[TOKEN, KERBEROS]",
            (true, false) => "[TOKEN]",
            _ => "[KERBEROS]",
        }
    }

    fn takes_tokens(&self) -> bool {
        self.tokens.is_some() || self.keys.is_some()
    }
}

/// The identity of an authenticated client, and its SASL protection.
#[derive(Debug)]
pub(crate) struct Proven {
    pub(crate) name: String,
    pub(crate) real_user: Option<String>,
    pub(crate) proof: Proof,
    /// The identifier of the delegation token or shared key.
    pub(crate) token: Option<Arc<[u8]>>,
    pub(crate) seal: Option<Seal>,
}

/// Why a negotiation ends: Java class and message.
pub(crate) type SaslFailure = (&'static str, String);

/// The server's state in one SASL exchange.
pub(crate) struct Negotiation {
    security: Arc<ServerSecurity>,
    digest: Option<DigestServer>,
    kerberos: Option<GssapiServer>,
}

impl Negotiation {
    pub(crate) fn new(security: Arc<ServerSecurity>) -> Self {
        Self { security, digest: None, kerberos: None }
    }

    /// Processes a client message. Returns the response and, once authentication succeeds, the
    /// client's identity.
    pub(crate) fn take(
        &mut self,
        message: RpcSaslProto,
    ) -> Result<(RpcSaslProto, Option<Proven>), SaslFailure> {
        let sasl = |text: &str| (class::SASL, text.to_owned());
        match SaslState::try_from(message.state) {
            Ok(SaslState::Negotiate) if self.digest.is_some() => {
                Err((class::ACCESS_CONTROL, "Client already attempted negotiation".to_owned()))
            }
            Ok(SaslState::Negotiate) => Ok((self.offer(), None)),
            Ok(SaslState::Initiate) => {
                let [auth] = &message.auths[..] else {
                    return Err(sasl("Client mechanism is malformed"));
                };
                let method = (auth.method.as_str(), auth.mechanism.as_str());
                let token = message.token.ok_or_else(|| sasl("Client did not send a token"))?;
                if method == KERBEROS
                    && self.kerberos.is_none()
                    && let Some(acceptor) = self.security.acceptor.clone()
                {
                    let protections = self.security.protections.clone();
                    self.kerberos = Some(GssapiServer::new(acceptor, protections));
                    return self.ticket(&token);
                }
                if method == TOKEN && self.security.takes_tokens() {
                    return self.token(&token);
                }
                let available = self.security.available();
                let text = format!(
                    "{} authentication is not enabled.  Available:{available}",
                    auth.method
                );
                Err((class::ACCESS_CONTROL, text))
            }
            Ok(SaslState::Response) if self.kerberos.is_some() => {
                let token = message.token.ok_or_else(|| sasl("Client did not send a token"))?;
                self.ticket(&token)
            }
            Ok(state) => {
                Err(sasl(&format!("Client sent unsupported state {}", state.as_str_name())))
            }
            Err(_) => Err(sasl("Client sent an unknown state")),
        }
    }

    fn offer(&mut self) -> RpcSaslProto {
        let digest = DigestServer::new(self.security.protections.clone());
        let auth =
            |(method, mechanism): (&str, &str), protocol: &str, server: &str, challenge| SaslAuth {
                method: method.to_owned(),
                mechanism: mechanism.to_owned(),
                protocol: Some(protocol.to_owned()),
                server_id: Some(server.to_owned()),
                challenge,
            };
        let mut offer = frames::message(SaslState::Negotiate, None);
        if self.security.takes_tokens() {
            offer.auths.push(auth(TOKEN, "", "default", Some(digest.challenge().into())));
        }
        if let Some(acceptor) = &self.security.acceptor {
            let (service, host) = acceptor.parts();
            offer.auths.push(auth(KERBEROS, service, host, None));
        }
        self.digest = Some(digest);
        offer
    }

    fn ticket(&mut self, token: &[u8]) -> Result<(RpcSaslProto, Option<Proven>), SaslFailure> {
        // The cause is logged for the operator but withheld from the unauthenticated client.
        let to_failure = |error: AuthError| {
            info!(%error, "Kerberos authentication of a client failed");
            (class::SASL, "GSS initiate failed".to_owned())
        };
        let Some(kerberos) = &mut self.kerberos else {
            return Err(to_failure(AuthError::new("SASL negotiation has not started")));
        };
        match kerberos.step(token).map_err(to_failure)? {
            Step::Challenge(token) => {
                Ok((frames::message(SaslState::Challenge, Some(token)), None))
            }
            Step::Proven { name, seal } => {
                let proven =
                    Proven { name, real_user: None, proof: Proof::Kerberos, token: None, seal };
                Ok((frames::message(SaslState::Success, None), Some(proven)))
            }
        }
    }

    fn token(&mut self, response: &[u8]) -> Result<(RpcSaslProto, Option<Proven>), SaslFailure> {
        let to_failure = |error: AuthError| (class::SASL, error.to_string());
        let malformed =
            || to_failure(AuthError::new("DIGEST-MD5: the identifier is not valid Base64"));
        let digest = self.digest.take();
        let digest = digest.ok_or_else(|| {
            to_failure(AuthError::new("DIGEST-MD5: received a response before a challenge"))
        })?;
        let user = DigestServer::user(response).map_err(to_failure)?;
        let identifier = hadoop_auth::digest::decode(&user).ok_or_else(malformed)?;
        let keys = self.security.keys.as_ref();
        let (owner, proof) = match keys.and_then(|keys| keys.password(&identifier)) {
            Some((user, password)) => (TokenOwner { password, user, real_user: None }, Proof::Key),
            None => {
                if let Some(id) = keys.and(hadoop_auth::keys::key_id(&identifier)) {
                    return Err(to_failure(AuthError::new(format!("unknown shared key {id}"))));
                }
                let tokens = self.security.tokens.as_ref().ok_or_else(malformed)?;
                tokens.check_ready(&identifier)?;
                let owner = tokens.find(&identifier);
                (owner.map_err(|error| (class::INVALID_TOKEN, error.0))?, Proof::Token)
            }
        };
        let password = hadoop_auth::digest::encode(&owner.password);
        let Accepted { answer, seal } = digest.accept(response, &password).map_err(to_failure)?;
        let TokenOwner { user: name, real_user, .. } = owner;
        let proven = Proven { name, real_user, proof, seal, token: Some(identifier.into()) };
        Ok((frames::message(SaslState::Success, Some(answer)), Some(proven)))
    }
}
