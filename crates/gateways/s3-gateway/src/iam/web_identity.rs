//! `AssumeRoleWithWebIdentity`: exchanges the token of a registered provider for a session of a role.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use oidc::{Claims, Endpoint, Issuer, TokenError};
use om_proto::Status;
use om_proto::identity::{Provider, Role, provider_name};
use quick_cache::sync::Cache;
use s3_identities::{Identities, is_unsupported};
use s3_policy::roles;
use s3_policy::trust::{ASSUME_ROLE_WITH_WEB_IDENTITY, Applicant};
use s3s::{S3Error, S3Result};

use super::claims::{ClaimKeys, tags_of, transitive_keys};
use super::form::Parameters;
use super::sts::{Assumption, not_trusted};
use super::xml::{self, denied, failed, invalid, text};
use crate::authn::sessions::{Source, WITHHELD, login_origins};
use crate::authn::signing_keys::Keys;
use crate::authz::condition_keys::context_of;
use crate::http::errors::excerpt;
use crate::service::Service;

const ISSUERS_MAX: usize = 1000;
/// The default `RoleSessionName` of a request without `RoleArn`. At MinIO, such a request has neither parameter.
const SESSION_NAME: &str = "web-identity";

/// A cache of the providers' issuers, with their keys. A changed provider gets a new entry.
pub(super) struct Issuers(Cache<String, (Provider, Arc<Issuer>)>);

impl Default for Issuers {
    fn default() -> Self {
        Self(Cache::new(ISSUERS_MAX))
    }
}

fn rejected(error: TokenError) -> S3Error {
    let code = match error {
        TokenError::Expired => "ExpiredTokenException",
        TokenError::Unreachable(_) => "IDPCommunicationError",
        _ => "InvalidIdentityToken",
    };
    xml::error(code, StatusCode::BAD_REQUEST, error.to_string())
}

/// Adds the claims that a token has withheld to a denial. The text depends on no role, so the client does not learn which roles exist.
fn with_withheld(mut error: S3Error, claims: &ClaimKeys) -> S3Error {
    if let Some(names) = claims.for_session().get(WITHHELD) {
        let text = format!(
            "{}; the token withholds {} or has no verified text for it, so a Deny on it applies and an Allow does not",
            error.message().unwrap_or_default(),
            names.join(", ")
        );
        error.set_message(text);
    }
    error
}

/// The named policies that a token adds to the provider's role. As at MinIO, a value can list several, and unknown names are ignored.
async fn claimed_policies(
    keys: &Keys,
    provider: &Provider,
    role: &Role,
    claims: &ClaimKeys,
    verified: &Claims,
) -> S3Result<Vec<String>> {
    let is_of_provider =
        provider.role.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(&role.name));
    let Some(claim) = provider.policy_claim.as_ref().filter(|_| is_of_provider) else {
        return Ok(Vec::new());
    };
    // A withheld claim is an error, because one of the policies that it names could have a Deny.
    if claims.is_unknown(claim) {
        return Err(denied(format!(
            "the token withholds the claim {claim}, which names its policies"
        )));
    }
    let values = verified.texts().remove(claim).unwrap_or_default();
    let names: BTreeSet<_> = values.iter().flat_map(|it| it.split(',')).map(str::trim).collect();
    let names = names.into_iter().filter(|it| !it.is_empty()).map(str::to_owned).collect();
    let found = keys.existing_policies(&role.name, names).await?;
    if found.is_empty() && role.policies.is_empty() && role.attached_policies.is_empty() {
        return Err(denied(format!("the claim {claim} of the token names no existing policy")));
    }
    Ok(found)
}

/// Rejects a token that was issued before its subject's sessions were ended, which it must not bring back. `iat` has only whole seconds.
async fn check_not_ended(
    keys: &Keys,
    provider: &str,
    origin: &str,
    (token, claims): (&Claims, &ClaimKeys),
) -> S3Result<()> {
    let mut origins = login_origins(provider, &claims.for_session());
    origins.insert(origin.to_owned());
    let ended = keys.sessions_ended(provider, origins).await? / 1000;
    let cause = match token.get("iat").and_then(serde_json::Value::as_f64) {
        Some(issued) if (issued as u64) < ended => " after the token was issued",
        None if ended != 0 => ", and the token has no iat to show that it was issued later",
        _ => return Ok(()),
    };
    Err(rejected(TokenError::Invalid(format!("the sessions of {origin} were ended{cause}"))))
}

impl Issuers {
    fn of(&self, provider: &Provider) -> Result<Arc<Issuer>, TokenError> {
        if let Some((_, issuer)) = self.0.get(&provider.url).filter(|(known, _)| known == provider)
        {
            return Ok(issuer);
        }
        let endpoint = Endpoint::new(&provider.url, provider.certificates.as_deref());
        let issuer = endpoint.and_then(|endpoint| Issuer::new(endpoint, provider.keys.as_deref()));
        let issuer =
            Arc::new(issuer.map_err(|error| TokenError::Unreachable(format!("{error:#}")))?);
        self.0.insert(provider.url.clone(), (provider.clone(), Arc::clone(&issuer)));
        Ok(issuer)
    }

    async fn verify(
        &self,
        identities: Identities<'_>,
        parameters: &Parameters,
    ) -> S3Result<(Provider, Claims)> {
        // A token file usually ends with a line break, which some SDKs send along.
        let token = parameters.required("WebIdentityToken")?.trim();
        let url = oidc::issuer_of(token).map_err(rejected)?;
        let provider = match identities.provider(provider_name(&url)).await {
            Ok(provider) => provider,
            Err(error) if error.status() == Some(Status::KeyNotFound) || is_unsupported(&error) => {
                return Err(rejected(TokenError::Invalid(format!(
                    "no provider is registered with the issuer {}",
                    excerpt(&url)
                ))));
            }
            Err(error) => return Err(failed(error)),
        };
        let issuer = self.of(&provider).map_err(rejected)?;
        let mut claims = issuer.verify(token, &provider.client_ids).await.map_err(rejected)?;
        // The access token must belong to the ID token: that of another client could yield claims that this client's administrator has not mapped.
        let access_token = parameters.get("WebIdentityAccessToken").map(str::trim);
        match access_token.and_then(|it| Some((it, claims.is_issued_with(it)?))) {
            Some((it, true)) => issuer.add_user_info(&mut claims, it).await.map_err(rejected)?,
            Some((_, false)) => {
                let text = "WebIdentityAccessToken was not issued together with the ID token";
                return Err(rejected(TokenError::Invalid(text.to_owned())));
            }
            None => {}
        }
        Ok((provider, claims))
    }

    pub async fn assume_role(
        &self,
        service: &Service,
        keys: &Keys,
        parts: &Parts,
        parameters: &Parameters,
    ) -> S3Result<String> {
        let identities = Identities(service.own_client());
        let (provider, verified) = self.verify(identities, parameters).await?;
        let (name, subject) = (provider_name(&provider.url), verified.text("sub"));
        let origin = format!("{name}:{subject}");
        let mut claims = ClaimKeys::of(&verified, &provider);
        claims.withhold_absent(&parameters.list("WithheldClaims", "")?);
        let (arn, session_name) = match (parameters.get("RoleArn"), &provider.role) {
            (Some(arn), _) => (arn.to_owned(), parameters.required("RoleSessionName")?),
            (None, Some(role)) => {
                (roles::arn("/", role), parameters.get("RoleSessionName").unwrap_or(SESSION_NAME))
            }
            (None, None) => {
                return Err(invalid(
                    "the parameter RoleArn is required, because the provider has no role",
                ));
            }
        };
        let role =
            identities.role(roles::requested_in(&arn).unwrap_or_default()).await.map_err(failed)?;
        let role = &role.ok_or_else(|| with_withheld(not_trusted(&origin, &arn), &claims))?;

        let mut context = context_of(&parts.headers, &parts.uri, None, &parts.extensions);
        s3_policy::add_claims(&mut context, name, &claims.values, &claims.unknown);
        let tags = tags_of(&verified).map_err(|error| rejected(TokenError::Invalid(error)))?;
        let mut assumption = Assumption {
            service,
            keys,
            parameters,
            role,
            arn: &arn,
            session_name,
            sources: vec![Source::Provider(name.to_owned())],
            origin: origin.clone(),
            tags,
            transitive: transitive_keys(&verified),
            claims: claims.for_session(),
            claimed_policies: Vec::new(),
            policy_claim: provider.policy_claim.clone(),
        };
        let context = assumption.context(context);
        for action in assumption.actions(ASSUME_ROLE_WITH_WEB_IDENTITY) {
            let trusted = assumption.check_trust(Applicant::Federated(name), action, &context);
            trusted.map_err(|error| with_withheld(error, &claims))?;
        }
        assumption.claimed_policies =
            claimed_policies(keys, &provider, role, &claims, &verified).await?;
        let audience = verified.clients().into_iter().next().unwrap_or_default();
        let session = assumption.issue(None).await?;
        // This is checked after the session is issued, so that any later ending of the subject's sessions includes this one.
        check_not_ended(keys, name, &origin, (&verified, &claims)).await?;
        Ok(session
            + &text("SubjectFromWebIdentityToken", subject)
            + &text("Audience", &audience)
            + &text("Provider", &provider.url))
    }
}
