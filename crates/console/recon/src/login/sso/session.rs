//! A login by single sign-on: its role, and the renewal of that role's session.
//!
//! An expired session no longer shows whether its role was revoked, so a login cannot outlive one. A task therefore renews the
//! session before its end, also while the visitor is idle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ozone_http::axum::http::StatusCode;
use parking_lot::Mutex;
use s3_identities::times;
use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::provider::{Page, Proof, Provider};
use super::{derive, rejected};
use crate::gateway::{Credentials, Gateway};
use crate::login::sts;
use crate::reply::Failure;
use crate::sessions::LOGIN_LIFETIME;

/// A role's session is renewed this long before it expires.
const MARGIN_MS: u64 = 300_000;
/// The interval between renewal attempts while the provider does not respond, or returns no ID token.
const RETRY_MS: u64 = 30_000;
/// An ID token with less time left might expire on its way to STS.
const TRANSIT_MS: u64 = 10_000;

/// What the page sends when the provider has redirected to it.
#[derive(Deserialize)]
pub struct Callback {
    attempt: String,
    state: String,
    code: String,
    #[serde(flatten)]
    page: Page,
}

/// Which credentials a request needs.
pub enum Need {
    Current,
    /// Newly issued credentials. They leave the console, as a link or as keys, so they should last as long as they can.
    Fresh,
    /// The credentials of another role, which the login then keeps.
    Role(String),
}

pub struct Session {
    pub name: String,
    /// The roles that trusted the visitor at the time of the login.
    pub roles: Vec<String>,
    subject: String,
    provider: Arc<Provider>,
    gateway: Gateway,
    /// `role` and `is_administrator` change only under the lock of `grant`, but can be read without waiting for a renewal.
    role: Mutex<String>,
    is_administrator: AtomicBool,
    grant: tokio::sync::Mutex<Grant>,
    /// The renewal task, which ends when the session is dropped.
    renewals: Mutex<JoinSet<()>>,
}

struct Grant {
    /// The credentials of the role's session; `None` once the login has ended.
    credentials: Option<Arc<Credentials>>,
    proof: Proof,
    refresh_token: Option<String>,
    scope: String,
    /// The time from which a request waits for a renewal, in milliseconds since 1970.
    renewal_ms: u64,
}

impl Grant {
    fn end_ms(&self) -> u64 {
        self.credentials.as_ref().and_then(|it| it.expires_ms).unwrap_or_default()
    }

    /// Schedules the next renewal. It is due no later than the expiry of the ID token, so that a user whom the provider has disabled is logged out.
    fn schedule(&mut self) {
        self.renewal_ms = self.proof.expires_ms.min(self.end_ms().saturating_sub(MARGIN_MS));
    }

    /// Schedules a retry after a failed renewal. Without a refresh token, the login still ends when its ID token expires.
    fn postpone(&mut self) {
        let limit = if self.refresh_token.is_some() { u64::MAX } else { self.proof.expires_ms };
        self.renewal_ms = limit.min(times::now() + RETRY_MS);
    }
}

/// Converts a user name to a valid `RoleSessionName`, which allows few characters and has 2 to 64 of them.
fn session_name(name: &str) -> String {
    let kept = name
        .chars()
        .map(|it| if it.is_ascii_alphanumeric() || "+=,.@-".contains(it) { it } else { '_' });
    format!("{:_<2}", kept.take(64).collect::<String>())
}

impl Provider {
    async fn assume(
        &self,
        gateway: &Gateway,
        role: &str,
        name: &str,
        proof: &Proof,
    ) -> Result<Credentials, Failure> {
        let tokens = (&*proof.id_token, proof.access_token.as_deref());
        let (session, seconds) = (session_name(name), self.session_seconds);
        sts::assume_role(gateway, role, &session, seconds, tokens, &proof.withheld).await
    }

    fn without_role(&self, name: &str, proof: &Proof, reasons: &[String]) -> Failure {
        let (groups, claim) = (self.groups(&proof.claims), &self.groups_claim);
        let claims: Vec<_> = proof.claims.texts().into_keys().collect();
        tracing::warn!(user = ?name, ?claims, ?groups, "no role trusts a user of single sign-on");
        let hint = match groups {
            Some(_) if proof.access_token.is_some() && proof.claims.get("at_hash").is_none() => {
                format!(
                    "the claim {claim} is only at UserInfo, which needs an ID token with at_hash"
                )
            }
            Some(groups) => format!("the claim {claim} is {groups:?}"),
            None => format!(
                "the provider has sent no claim {claim}, only {}; it may need a scope in ozonide.recon.oidc.scopes",
                claims.join(", ")
            ),
        };
        rejected(format!("{name} has no role here: {hint} ({})", reasons.join("; ")))
    }

    pub async fn log_in(
        self: &Arc<Self>,
        gateway: &Gateway,
        Callback { attempt, state, code, page }: &Callback,
    ) -> Result<Arc<Session>, Failure> {
        if *state != derive("state", attempt) {
            return Err(rejected("this login was begun in another window; try again"));
        }
        let tokens = self.redeem(attempt, page, code).await?;
        let missing = || Failure::unavailable("the provider returned no ID token");
        let proof =
            self.prove(tokens.id_token.as_deref().ok_or_else(missing)?, &tokens, false).await?;
        if proof.claims.text("nonce") != derive("nonce", attempt) {
            return Err(rejected("the ID token belongs to another login"));
        }
        let names = ["preferred_username", "email", "sub"].map(|claim| proof.claims.text(claim));
        let name = names.into_iter().find(|it| !it.is_empty()).unwrap_or_default().to_owned();
        let (mut credentials, mut roles, mut reasons) = (None, Vec::new(), Vec::new());
        for role in &self.roles {
            match self.assume(gateway, role, &name, &proof).await {
                Ok(issued) => {
                    credentials.get_or_insert(Arc::new(issued));
                    roles.push(role.clone());
                }
                Err(Failure(StatusCode::FORBIDDEN, reason)) => reasons.push(reason),
                Err(other) => return Err(other),
            }
        }
        let Some(role) = roles.first().cloned() else {
            return Err(self.without_role(&name, &proof, &reasons));
        };
        let (refresh_token, scope) = (tokens.refresh_token, tokens.scope.unwrap_or_default());
        let mut grant = Grant { credentials, proof, refresh_token, scope, renewal_ms: 0 };
        grant.schedule();
        let session = Arc::new(Session {
            name,
            roles,
            subject: grant.proof.claims.text("sub").to_owned(),
            provider: Arc::clone(self),
            gateway: gateway.clone(),
            role: role.into(),
            is_administrator: self.is_administrator(&grant.proof.claims).into(),
            grant: grant.into(),
            renewals: Mutex::default(),
        });
        session.renewals.lock().spawn(keep_renewing(Arc::downgrade(&session)));
        Ok(session)
    }
}

async fn keep_renewing(session: Weak<Session>) {
    let end = Instant::now() + LOGIN_LIFETIME;
    while Instant::now() < end {
        let Some(session) = session.upgrade() else { return };
        let due_ms = match session.credentials(Need::Current).await {
            Ok(Some(it)) => it.expires_ms.unwrap_or_default().saturating_sub(MARGIN_MS),
            Ok(None) => return,
            Err(_) => 0,
        };
        drop(session);
        let wait_ms = due_ms.saturating_sub(times::now()).max(RETRY_MS);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
}

impl Session {
    pub fn role(&self) -> String {
        self.role.lock().clone()
    }

    pub fn is_administrator(&self) -> bool {
        self.is_administrator.load(Ordering::Relaxed)
    }

    pub async fn logout_url(&self) -> anyhow::Result<Option<String>> {
        let id_token = self.grant.lock().await.proof.id_token.clone();
        self.provider.logout_url(&id_token).await
    }

    /// Returns the role's credentials, renewed if necessary, or `None` if the login has ended. While the provider is down, they last until
    /// they expire.
    pub async fn credentials(&self, need: Need) -> Result<Option<Arc<Credentials>>, Failure> {
        let mut grant = self.grant.lock().await;
        let current = grant.credentials.clone().filter(|_| times::now() < grant.end_ms());
        let Some(current) = current else { return Ok(None) };
        let is_due = grant.renewal_ms <= times::now();
        if !is_due && matches!(need, Need::Current) {
            return Ok(Some(current));
        }
        if sts::identify(&self.gateway, &current).await?.is_none() {
            return Ok(self.end(&mut grant, "its session was revoked"));
        }
        let is_stale = grant.proof.expires_ms < times::now() + TRANSIT_MS;
        let mut is_usable = !is_stale;
        if is_due || is_stale {
            match Box::pin(self.refresh(&mut grant)).await {
                Ok(is_renewed) => is_usable |= is_renewed,
                Err(Failure(StatusCode::FORBIDDEN, reason)) => {
                    return Ok(self.end(&mut grant, &reason));
                }
                Err(Failure(_, reason)) => self.warn(&reason),
            }
        }
        let role = if let Need::Role(role) = &need { role.clone() } else { self.role() };
        let issued = match is_usable {
            true => self.provider.assume(&self.gateway, &role, &self.name, &grant.proof).await,
            false => {
                Err(Failure::unavailable("the provider has issued no new ID token; log in again"))
            }
        };
        match issued {
            Ok(credentials) => {
                (grant.credentials, *self.role.lock()) = (Some(Arc::new(credentials)), role);
                grant.schedule();
            }
            Err(failure) if matches!(need, Need::Role(_)) => return Err(failure),
            Err(Failure(StatusCode::FORBIDDEN, reason)) => return Ok(self.end(&mut grant, &reason)),
            Err(Failure(_, reason)) => {
                self.warn(&reason);
                grant.postpone();
            }
        }
        Ok(grant.credentials.clone())
    }

    /// Asks the provider whether the user may stay logged in. Returns whether there is a new proof, and fails with 403 if the user may not.
    async fn refresh(&self, grant: &mut Grant) -> Result<bool, Failure> {
        let Some(refresh_token) = &grant.refresh_token else {
            let is_valid = times::now() < grant.proof.expires_ms;
            return is_valid.then_some(false).ok_or_else(|| rejected("its ID token has expired"));
        };
        let mut tokens = self.provider.refresh(refresh_token, &grant.scope).await?;
        // The new refresh token is kept whatever fails below, because the provider may accept the old one only once.
        grant.refresh_token = tokens.refresh_token.take().or(grant.refresh_token.take());
        let Some(id_token) = &tokens.id_token else { return Ok(false) };
        let proof =
            self.provider.prove(id_token, &tokens, grant.proof.access_token.is_some()).await?;
        if proof.claims.text("sub") != self.subject {
            return Err(rejected("the new ID token has another subject"));
        }
        self.is_administrator
            .store(self.provider.is_administrator(&proof.claims), Ordering::Relaxed);
        grant.proof = proof;
        Ok(true)
    }

    fn end(&self, grant: &mut Grant, reason: &str) -> Option<Arc<Credentials>> {
        tracing::info!(user = ?self.name, ?reason, "a login by single sign-on has ended");
        (grant.credentials, grant.refresh_token) = (None, None);
        None
    }

    fn warn(&self, reason: &str) {
        tracing::warn!(user = ?self.name, ?reason, "failed to renew a login by single sign-on");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_yields_a_valid_session_name() {
        for name in ["a", "Zoë Müller", "auth0|123", &"x".repeat(200)] {
            om_proto::identity::check_session_name(&session_name(name)).unwrap();
        }
    }
}
