//! Delegation tokens, which the leader issues and renews and all members store.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use cluster_clock::ClusterClock;
use hadoop_auth::NameRules;
use hadoop_rpc::sasl::{InvalidToken, TokenOwner, TokenPasswords};
use hadoop_rpc::server::CallContext;
use hdds_client::security::SecretKeySource;
use hdds_proto::common::{
    GetDelegationTokenResponseProto as Got, RenewDelegationTokenResponseProto as Renewed,
    TokenProto,
};
use om_core::{OmError, tables};
use om_proto::{
    GetDelegationTokenResponseProto, OmRequest, OmTokenProto, RenewDelegationTokenResponseProto,
    Status, Type, UpdateGetDelegationTokenRequest, UpdateRenewDelegationTokenRequest,
};
use ozone_db::Range;
use prost::Message;
use uuid::Uuid;

use super::Security;
use super::token_keys::TokenKeys;
use crate::current::CurrentTables;
use crate::raft_handle::{NOT_LEADER, NOT_READY, RaftHandle};
use crate::settings::Settings;

/// The Hadoop token kind of OM delegation tokens.
const KIND: &str = "OzoneToken";
/// The master key id that Java Ozone writes into tokens. It is no longer used.
const MASTER_KEY: u32 = 1;

/// Validates delegation tokens against the token table and SCM's secret keys.
pub(crate) struct Tokens {
    tables: CurrentTables,
    raft: Arc<RaftHandle>,
    keys: TokenKeys,
    names: NameRules,
    /// The OM's RPC address as `host:port`, which tokens carry as their service.
    address: OnceLock<String>,
    service: String,
    clock: ClusterClock,
    /// The last sequence number issued, or 0 before the token table has been scanned.
    last: AtomicU32,
}

/// Formats a token identifier as Java Ozone prints it.
fn describe(token: &OmTokenProto) -> String {
    format!(
        "{KIND} owner={}, renewer={}, realUser={}, issueDate={}, maxDate={}, sequenceNumber={}, masterKeyId={}",
        token.owner(),
        token.renewer(),
        token.real_user(),
        token.issue_date(),
        token.max_date(),
        token.sequence_number(),
        token.master_key_id()
    )
}

impl Tokens {
    pub fn new(
        tables: CurrentTables,
        raft: Arc<RaftHandle>,
        secrets: SecretKeySource,
        names: NameRules,
        settings: &Settings,
    ) -> Self {
        let (address, service, last) =
            (OnceLock::new(), settings.service.clone(), AtomicU32::new(0));
        let (keys, clock) = (TokenKeys::new(secrets), settings.clock.clone());
        Self { tables, raft, keys, names, address, service, clock, last }
    }

    /// The short name of an access id, which is a principal.
    pub fn short(&self, access_id: &str) -> String {
        self.names.short(access_id).unwrap_or_else(|_| access_id.to_owned())
    }

    /// Records the RPC address, which new tokens carry as their service.
    pub fn listens_on(&self, address: String) {
        let _ = self.address.set(address);
    }

    /// Checks that a token is known and unexpired.
    fn check(&self, token: &OmTokenProto) -> Result<(), String> {
        // Re-encode the identifier, so that it matches the stored row however the client encoded
        // it.
        let identifier = token.encode_to_vec();
        let row = self.tables.get().get(tables::DELEGATION_TOKEN_SLOT, &identifier);
        let row = row.map_err(|error| error.to_string())?;
        let renew_by = row.and_then(|row| row.first_chunk().copied()).map(u64::from_be_bytes);
        let Some(renew_by) = renew_by else {
            return Err(format!("token ({}) can't be found in cache", describe(token)));
        };
        let now = self.clock.now().latest_ms();
        if renew_by < now {
            return Err(format!(
                "token ({}) is expired, current time: {now} expected renewal time: {renew_by}",
                describe(token)
            ));
        }
        Ok(())
    }

    fn password(&self, token: &OmTokenProto) -> Result<Vec<u8>, String> {
        self.check(token)?;
        let key = Uuid::parse_str(token.secret_key_id()).ok().and_then(|id| self.keys.get(id));
        let key = key.ok_or_else(|| {
            format!(
                "the key {:?} of token ({}) is not known",
                token.secret_key_id(),
                describe(token)
            )
        })?;
        Ok(key.sign(&token.encode_to_vec()))
    }

    fn next_number(&self) -> u32 {
        if self.last.load(Ordering::Acquire) == 0 {
            let mut highest = 0;
            let all = Range::from(b"");
            let found =
                self.tables.get().scan(tables::DELEGATION_TOKEN_SLOT, all, &mut |key, _| {
                    let number = OmTokenProto::decode(key).map(|token| token.sequence_number());
                    highest = highest.max(number.unwrap_or_default());
                    std::ops::ControlFlow::Continue(())
                });
            if let Err(error) = found {
                tracing::warn!(%error, "failed to count delegation tokens");
            }
            self.last.fetch_max(highest, Ordering::AcqRel);
        }
        self.last.fetch_add(1, Ordering::AcqRel) + 1
    }
}

impl TokenPasswords for Tokens {
    fn check_ready(&self, identifier: &[u8]) -> Result<(), (&'static str, String)> {
        let stored = OmTokenProto::decode(identifier).ok().filter(|it| self.check(it).is_ok());
        // Only the ready leader knows every token. Its followers admit those that they have, because they serve reads.
        if let Err(error) = self.raft.check_leader() {
            if error.class == NOT_READY {
                return Err((NOT_READY, error.message));
            }
            if stored.is_none() || self.raft.leadership.borrow().leader.is_none() {
                return Err((NOT_LEADER, error.message));
            }
        }
        if let Some(token) = stored
            && let Ok(key) = Uuid::parse_str(token.secret_key_id())
            && self.keys.request(key)
        {
            return Err((
                NOT_READY,
                format!("The OM is waiting for the secret key {key} from SCM"),
            ));
        }
        Ok(())
    }

    fn find(&self, identifier: &[u8]) -> Result<TokenOwner, InvalidToken> {
        let token = OmTokenProto::decode(identifier);
        let token = token.map_err(|_| InvalidToken("malformed token identifier".to_owned()))?;
        let password = self.password(&token).map_err(InvalidToken)?;
        let real_user = Some(token.real_user().to_owned()).filter(|real| !real.is_empty());
        Ok(TokenOwner { password, user: token.owner().to_owned(), real_user })
    }
}

impl Security {
    /// Prepares a token request on the leader: adds the new token or expiry time, or authorizes a
    /// cancellation.
    pub async fn prepare_token(
        &self,
        tokens: &Tokens,
        context: &CallContext,
        request: &mut OmRequest,
    ) -> Result<(), OmError> {
        let invalid = |what: &str| {
            OmError::new(Status::InvalidRequest, format!("The {what} request has no body"))
        };
        let needs_ticket = |what: &str| {
            let message =
                format!("Delegation Token can be {what} only with kerberos or web authentication");
            match context.proof.is_own() {
                true => Ok(()),
                false => Err(OmError::new(Status::InvalidAuthMethod, message)),
            }
        };
        match Type::try_from(request.cmd_type) {
            Ok(Type::GetDelegationToken) => {
                needs_ticket("issued")?;
                let asked = request.get_delegation_token_request.take();
                let renewer = asked.ok_or_else(|| invalid("GetDelegationToken"))?.renewer;
                let token = self.make(tokens, context, &renewer).await?;
                let response = Some(Got { token: Some(token) });
                request.update_get_delegation_token_request =
                    Some(Box::new(UpdateGetDelegationTokenRequest {
                        get_delegation_token_response: GetDelegationTokenResponseProto { response },
                        token_renew_interval: Some(self.renew_interval.as_millis() as u64),
                    }));
            }
            Ok(Type::RenewDelegationToken) => {
                needs_ticket("renewed")?;
                let asked = request.renew_delegation_token_request.take();
                let asked = asked.ok_or_else(|| invalid("RenewDelegationToken"))?;
                let new_expiry_time = self
                    .renewed(tokens, context, &asked.token)
                    .map_err(|why| token_error(&asked.token, &why))?;
                let response = Some(Renewed { new_expiry_time });
                request.updated_renew_delegation_token_request =
                    Some(Box::new(UpdateRenewDelegationTokenRequest {
                        renew_delegation_token_request: *asked,
                        renew_delegation_token_response: RenewDelegationTokenResponseProto {
                            response,
                        },
                    }));
            }
            _ => {
                let asked = request.cancel_delegation_token_request.as_ref();
                let token = &asked.ok_or_else(|| invalid("CancelDelegationToken"))?.token;
                may_cancel(tokens, context, token).map_err(|why| token_error(token, &why))?;
            }
        }
        Ok(())
    }

    async fn make(
        &self,
        tokens: &Tokens,
        context: &CallContext,
        renewer: &str,
    ) -> Result<TokenProto, OmError> {
        let key = self.signing_key().await.ok_or_else(|| {
            OmError::new(Status::TokenErrorOther, "There is no secret key yet; try again")
        })?;
        let now = self.clock.now().latest_ms();
        // Java's renewers are short names.
        let renewer = tokens.names.short(renewer).unwrap_or_else(|_| renewer.to_owned());
        #[expect(deprecated, reason = "Java still writes the service")]
        let token = OmTokenProto {
            r#type: om_proto::om_token_proto::Type::DelegationToken.into(),
            owner: Some(context.principal.to_string()),
            renewer: Some(renewer),
            real_user: Some(context.real_user.as_deref().unwrap_or_default().to_owned()),
            issue_date: Some(now),
            max_date: Some(now + self.life_max.as_millis() as u64),
            sequence_number: Some(tokens.next_number()),
            master_key_id: Some(MASTER_KEY),
            om_service_id: Some(tokens.service.clone()),
            secret_key_id: Some(key.id.to_string()),
            ..OmTokenProto::default()
        };
        let identifier = token.encode_to_vec();
        Ok(TokenProto {
            password: key.sign(&identifier).into(),
            identifier: identifier.into(),
            kind: KIND.to_owned(),
            service: tokens.address.get().cloned().unwrap_or_default(),
        })
    }

    /// Checks that the caller may renew a token, and returns its new expiry time in ms since 1970.
    fn renewed(
        &self,
        tokens: &Tokens,
        context: &CallContext,
        token: &TokenProto,
    ) -> Result<u64, String> {
        let known = read(&token.identifier)?;
        let now = self.clock.now().latest_ms();
        if known.max_date() < now {
            return Err(format!("{} tried to renew an expired token", context.user));
        }
        tokens.check(&known)?;
        if known.renewer().is_empty() || known.renewer() != &*context.user {
            return Err(format!(
                "{} tries to renew a token with non-matching renewer {}",
                context.user,
                known.renewer()
            ));
        }
        Ok(known.max_date().min(now + self.renew_interval.as_millis() as u64))
    }
}

fn read(identifier: &Bytes) -> Result<OmTokenProto, String> {
    OmTokenProto::decode(identifier.clone()).map_err(|_| "malformed token identifier".to_owned())
}

/// Checks that the token exists and that the caller is its owner or renewer.
fn may_cancel(tokens: &Tokens, context: &CallContext, token: &TokenProto) -> Result<(), String> {
    let known = read(&token.identifier)?;
    let is_renewer = !known.renewer().is_empty() && known.renewer() == &*context.user;
    if known.owner() != &*context.principal && !is_renewer {
        return Err(format!("{} is not authorized to cancel the token", context.principal));
    }
    let tables = tokens.tables.get();
    match tables.get(tables::DELEGATION_TOKEN_SLOT, &known.encode_to_vec()) {
        Ok(Some(_)) => Ok(()),
        Ok(None) => Err("Token not found".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the error for a failed renewal or cancellation. Java Ozone uses one message for both.
fn token_error(token: &TokenProto, why: &str) -> OmError {
    let known = read(&token.identifier).unwrap_or_default();
    OmError::new(
        Status::TokenErrorOther,
        format!(
            "Delegation token renewal failed for dt: Kind: {}, Service: {}, Ident: ({}): {why}",
            token.kind,
            token.service,
            describe(&known)
        ),
    )
}
