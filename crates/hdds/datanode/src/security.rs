//! The security state of a datanode: its certificate, and the secret keys with which tokens are
//! verified.
//!
//! Ports are opened before the certificate is issued, since SCM may start later. Until then every
//! TLS handshake fails.

mod renewal;
mod token_clock;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use container_store::{Code, StoreError};
use hadoop_auth::NameRules;
use hadoop_groups::Administrators;
use hadoop_rpc::sasl::{ClientSecurity, ServerSecurity};
use hdds_client::security::{
    ScmSecurityClient, SecretKeySource, SecurityError, SecuritySettings, Service as Daemon,
};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_security::SecretKey;
use hdds_security::certificate::{Files, Store};
use hdds_security::token::{self, Access, Needed, Presented};
use hdds_types::archive;
use hdds_types::{BlockId, ContainerId};
use ozone_config::Configuration;
use ozone_daemon::now_ms;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Audience, Credentials, Dialer, Peers};
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use uuid::Uuid;

use self::token_clock::TokenClock;
use crate::authorization::{self, RULES};
use crate::dispatch::request::kind;
use crate::settings::DatanodeSettings;

/// Folder of keys and certificates in the metadata directory.
const FOLDER: &str = "dn";
/// How long a secret key id that SCM did not know is cached as unknown.
const UNKNOWN: Duration = Duration::from_secs(10);
/// Maximum number of cached unknown secret key ids.
const UNKNOWN_MAX: usize = 1_000;
/// Timeout for fetching a token's secret key from SCM.
const KEY_TIMEOUT: Duration = Duration::from_secs(5);

/// A datanode's credentials and token verification. It exists only in a secure cluster.
pub struct Security {
    pub settings: SecuritySettings,
    secrets: SecretKeySource,
    credentials: Credentials,
    /// The credentials with which the datanode authenticates to SCM.
    pub login: Option<ClientSecurity>,
    /// The authentication and service ACLs of the RPC port for operators.
    pub server_security: Option<Arc<ServerSecurity>>,
    pub admins: Administrators,
    /// Notified when an SCM was restarted or replaced, or has seen a new address of this datanode.
    pub scm_changed: tokio::sync::Notify,
    scm: ScmSecurityClient,
    store: Store,
    user: String,
    unknown: Mutex<HashMap<Uuid, Instant>>,
    clock: TokenClock,
}

impl Security {
    /// Reads the security settings from a logged-in configuration; `None` if security is disabled.
    pub fn read(
        conf: &Configuration,
        settings: &DatanodeSettings,
    ) -> Result<Option<Arc<Self>>, SecurityError> {
        let host = &settings.host_name;
        let Some(security) = SecuritySettings::read(conf)? else {
            // Rejects service ACLs, which would not be enforced.
            return SecuritySettings::server_security(conf, Daemon::Datanode, host, &RULES, None)
                .map(|_| None);
        };
        let scm = ScmSecurityClient::from_conf(conf, Daemon::Datanode)?;
        let (principal, _) = SecuritySettings::principal(conf, Daemon::Datanode, host)?;
        let user = NameRules::read(conf)?.short(&principal)?;
        Ok(Some(Arc::new(Self {
            admins: Administrators::read(conf, &user)?,
            secrets: SecretKeySource::new(scm.clone(), &security),
            credentials: Credentials::default(),
            login: ClientSecurity::read(conf)?,
            server_security: SecuritySettings::server_security(
                conf,
                Daemon::Datanode,
                host,
                &RULES,
                None,
            )?,
            scm,
            store: Store::new(&settings.security_directory.join(FOLDER), Files::read(conf)?),
            user,
            unknown: Mutex::default(),
            clock: TokenClock::default(),
            scm_changed: Default::default(),
            settings: security,
        })))
    }

    /// TLS of the Raft services; `None` where there is none.
    pub fn tls(&self) -> Option<Credentials> {
        self.settings.tls.then(|| self.credentials.clone())
    }

    /// Returns the TLS server configuration for a port that accepts `peers`; `None` if TLS is
    /// disabled.
    pub fn port(&self, peers: Peers) -> anyhow::Result<Option<Arc<ServerConfig>>> {
        Ok(self.tls().map(|tls| tls.server(peers)).transpose()?)
    }

    /// Returns the dialer for connections to other datanodes, with TLS if it is enabled.
    pub fn dialer(&self) -> anyhow::Result<Dialer> {
        let tls = self.tls().map(|tls| tls.client(Peers::Daemons)).transpose()?;
        Ok(tls.map(Dialer::secure).unwrap_or_default())
    }

    /// A token with which this datanode reads a block from another one.
    pub fn own_token(&self, block: BlockId) -> Option<String> {
        let (key, until) = self.signing_key()?;
        let access = [Access::Read, Access::Write, Access::Delete];
        Some(token::encode(&token::for_block(&key, &self.user, block, &access, 0, until)))
    }

    /// A token with which this datanode lists, creates and closes replicas on others.
    pub fn own_container_token(&self, container: ContainerId) -> Option<String> {
        let (key, until) = self.signing_key()?;
        Some(token::encode(&token::for_container(&key, &self.user, container, until)))
    }

    /// Returns the key and expiry time for a new token; `None` if tokens are disabled or no key is
    /// known.
    fn signing_key(&self) -> Option<(Arc<SecretKey>, u64)> {
        // With container tokens alone, a command still has to carry some token.
        if !self.settings.block_tokens && !self.settings.container_tokens {
            return None;
        }
        let key = self.secrets.known().current()?;
        let until = now_ms() + self.settings.token_life.as_millis() as u64;
        Some((key, until))
    }

    /// Returns the token that a command needs; `None` if tokens are disabled.
    fn needed(&self, request: &Request) -> Result<Option<Needed>, StoreError> {
        let SecuritySettings { block_tokens, container_tokens, .. } = self.settings;
        if !block_tokens && !container_tokens {
            return Ok(None);
        }
        let kind = Type::try_from(request.cmd_type).or_else(|_| kind(request))?;
        Ok(Some(match authorization::token_for(kind, request) {
            Needed::Block(..) if !block_tokens => Needed::Any,
            Needed::Container(_) if !container_tokens => Needed::Any,
            needed => needed,
        }))
    }

    /// Verifies a command's block or container token.
    ///
    /// # Errors
    /// `BLOCK_TOKEN_VERIFICATION_FAILED`.
    pub async fn check(&self, request: &Request) -> Result<(), StoreError> {
        let Some(needed) = self.needed(request)? else { return Ok(()) };
        let (read, needed) = presented(request, needed)?;
        let key = match read.key().filter(|_| needed != Needed::Any) {
            Some(id) => self.key(id).await,
            None => None,
        };
        verify(&read, key.as_ref(), &needed, request, &self.clock)
    }

    /// Like [`Self::check`], for synchronous callers. It blocks on SCM only for a secret key that
    /// is not cached yet, about once a day.
    ///
    /// # Errors
    /// `BLOCK_TOKEN_VERIFICATION_FAILED`.
    pub fn check_now(&self, request: &Request) -> Result<(), StoreError> {
        let Some(needed) = self.needed(request)? else { return Ok(()) };
        let (read, needed) = presented(request, needed)?;
        let key = read.key().filter(|_| needed != Needed::Any).and_then(|id| {
            self.secrets.known().get(id).or_else(|| {
                let runtime = Handle::try_current().ok()?;
                match runtime.runtime_flavor() {
                    RuntimeFlavor::MultiThread => {
                        tokio::task::block_in_place(|| runtime.block_on(self.key(id)))
                    }
                    _ => None,
                }
            })
        });
        verify(&read, key.as_ref(), &needed, request, &self.clock)
    }

    async fn key(&self, id: Uuid) -> Option<Arc<SecretKey>> {
        if let Some(key) = self.secrets.known().get(id) {
            return Some(key);
        }
        // Tokens with invented key ids must not put load on SCM.
        if self.unknown.lock().get(&id).is_some_and(|since| since.elapsed() < UNKNOWN) {
            return None;
        }
        let found = tokio::time::timeout(KEY_TIMEOUT, self.secrets.get(id)).await;
        let found = found.ok().and_then(Result::ok).flatten();
        if found.is_none() {
            let mut unknown = self.unknown.lock();
            unknown.retain(|_, since| since.elapsed() < UNKNOWN);
            if unknown.len() < UNKNOWN_MAX {
                unknown.insert(id, Instant::now());
            }
        }
        found
    }
}

/// Who may connect to the ports of a datanode.
pub struct Audiences {
    /// Of the ports for container commands, which authenticate only if both kinds of token are required.
    pub clients: Audience,
    /// Of the ports between daemons, which authenticate by certificate.
    pub daemons: Audience,
}

impl Audiences {
    pub fn new(settings: &DatanodeSettings, security: Option<&Security>) -> Self {
        let (trusted, security) = (&settings.audience, security.map(|security| &security.settings));
        Self {
            clients: trusted
                .unless(security.is_some_and(|on| on.block_tokens && on.container_tokens)),
            daemons: trusted.unless(security.is_some_and(|on| on.tls)),
        }
    }
}

fn token_error(why: String) -> StoreError {
    let message = format!("BLOCK_TOKEN_VERIFICATION_FAILED for null: {why}");
    StoreError::new(Code::BlockTokenVerificationFailed, message)
}

/// Decodes a command's token. Returns it with what it must grant, which depends on its kind if the command accepts both kinds.
fn presented(request: &Request, needed: Needed) -> Result<(Presented, Needed), StoreError> {
    let read = |needed| {
        Presented::read(request.encoded_token.as_deref(), &needed).map(|token| (token, needed))
    };
    let other = authorization::other_token_for(request, &needed);
    read(needed)
        .or_else(|why| other.and_then(|other| read(other).ok()).ok_or_else(|| token_error(why)))
}

fn verify(
    token: &Presented,
    key: Option<&Arc<SecretKey>>,
    needed: &Needed,
    request: &Request,
    clock: &TokenClock,
) -> Result<(), StoreError> {
    let check = |needed: &Needed| clock.check(|now_ms| token.check(key, needed, now_ms));
    if let Err(why) = check(needed)
        && authorization::other_token_for(request, needed)
            .is_none_or(|other| check(&other).is_err())
    {
        return Err(token_error(why));
    }
    if crate::dispatch::space::is_of_archive(request) && token.owner() != archive::OWNER_SUFFIX {
        return Err(token_error("only an Ozone Manager may write to an archive".to_owned()));
    }
    match needed {
        Needed::Block(block, _) => authorization::check_scope(request, *block).map_err(token_error),
        Needed::Container(_) | Needed::Any => Ok(()),
    }
}
