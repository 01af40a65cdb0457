//! `AssumeRoleWithWebIdentity`: exchanges the token of a registered provider for a session of a role.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use oidc::{Claims, Endpoint, Issuer, TokenError};
use om_proto::Status;
use om_proto::identity::{self, Provider, TAGS_MAX, provider_name};
use quick_cache::sync::Cache;
use s3_identities::{Identities, is_unsupported};
use s3_policy::trust::{ASSUME_ROLE_WITH_WEB_IDENTITY, Applicant};
use s3_policy::{SESSION_CLAIMS, claim_keys, roles};
use s3s::{S3Error, S3Result};

use super::form::Parameters;
use super::sts::{Assumption, not_trusted};
use super::xml::{self, failed, text};
use crate::authn::sessions::Source;
use crate::authn::signing_keys::Keys;
use crate::authz::condition_keys::context_of;
use crate::http::errors::excerpt;
use crate::service::Service;

const ISSUERS_MAX: usize = 1000;
/// The claim with the tags of the session, and the prefix of the claims of providers that cannot nest them.
const TAGS: &str = "https://aws.amazon.com/tags";
const FLAT_TAG: &str = "https://aws.amazon.com/tags/principal_tags/";
const TRANSITIVE: &str = "transitive_tag_keys";

/// The providers' keys. A changed provider gets a new entry.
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

fn nested_tags(claims: &Claims) -> &[serde_json::Value] {
    claims
        .get(TAGS)
        .map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice))
        .unwrap_or_default()
}

fn transitive_keys(claims: &Claims) -> Vec<String> {
    let nested = nested_tags(claims).iter().filter_map(|it| it.get(TRANSITIVE));
    nested.chain(claims.get(&format!("{TAGS}/{TRANSITIVE}"))).flat_map(oidc::texts_of).collect()
}

fn tags_of(claims: &Claims) -> Result<BTreeMap<String, Vec<String>>, String> {
    // A session without its tags would pass the Deny statements on them.
    let is_readable = |claim: &serde_json::Value| {
        claim.is_null()
            || claim.is_object()
                && (claim["principal_tags"].is_object() || claim["principal_tags"].is_null())
    };
    if !nested_tags(claims).iter().all(is_readable) {
        return Err(format!("the claim {TAGS} and its principal_tags must be JSON objects"));
    }
    let nested =
        nested_tags(claims).iter().filter_map(|it| it.get("principal_tags")?.as_object()).flatten();
    let flat = claims
        .texts()
        .into_iter()
        .filter_map(|(name, values)| Some((name.strip_prefix(FLAT_TAG)?.to_owned(), values)));
    let tags: BTreeMap<_, _> = nested
        .map(|(name, values)| (name.clone(), oidc::texts_of(values)))
        .chain(flat)
        .filter(|it| !it.1.is_empty())
        .collect();
    if tags.values().map(Vec::len).sum::<usize>() > TAGS_MAX {
        return Err(format!("a token can have at most {TAGS_MAX} tags"));
    }
    tags.iter().try_for_each(|(name, values)| {
        values.iter().try_for_each(|value| identity::check_tag(name, value))
    })?;
    Ok(tags)
}

/// As at AWS, the key `aud` is the client that got the token, and only `oaud` is the audience, which that client may have chosen.
/// Policies from Ceph test the audience as `app_id`, so that key has it too, unless the client is a foreign one.
fn audience_keys(claims: &Claims, provider: &Provider) -> [(String, Vec<String>); 3] {
    let (clients, audiences, own) = (claims.clients(), claims.audiences(), &provider.client_ids);
    let is_own = own.is_empty() || clients.iter().any(|client| own.contains(client));
    let applications = clients.iter().chain(audiences.iter().filter(|_| is_own)).cloned().collect();
    [("aud", clients), ("oaud", audiences), ("app_id", applications)]
        .map(|(key, values)| (key.to_owned(), values))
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
        token: &str,
    ) -> S3Result<(Provider, Claims)> {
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
        let claims = self
            .of(&provider)
            .map_err(rejected)?
            .verify(token, &provider.client_ids)
            .await
            .map_err(rejected)?;
        Ok((provider, claims))
    }

    pub async fn assume_role(
        &self,
        service: &Service,
        keys: &Keys,
        parts: &Parts,
        parameters: &Parameters,
    ) -> S3Result<String> {
        let (arn, identities) = (parameters.required("RoleArn")?, Identities(service.own_client()));
        // A token file usually ends with a line break, which some SDKs send along.
        let (provider, verified) =
            self.verify(identities, parameters.required("WebIdentityToken")?.trim()).await?;
        let (name, subject) = (provider_name(&provider.url), verified.text("sub"));
        let origin = format!("{name}:{subject}");
        let role =
            identities.role(roles::requested_in(arn).unwrap_or_default()).await.map_err(failed)?;
        let role = &role.ok_or_else(|| not_trusted(&origin, arn))?;

        let mut claims = verified.texts();
        // A condition key ignores the case of a claim's name, so `Sub` must not pass for `sub`.
        let exact: Vec<_> = claims.keys().filter(|it| it.to_lowercase() == **it).cloned().collect();
        claims.retain(|claim, _| {
            exact.contains(claim)
                || !exact.contains(&claim.to_lowercase())
                    && !SESSION_CLAIMS.contains(&&*claim.to_lowercase())
        });
        claims.extend(audience_keys(&verified, &provider));
        let mut context =
            context_of(&http::HeaderMap::new(), &http::Uri::default(), None, &parts.extensions);
        context.extend(
            claims.iter().filter(|it| !it.0.contains(':')).flat_map(|(claim, values)| {
                claim_keys(name, claim).map(|key| (key, values.clone()))
            }),
        );
        claims.retain(|claim, _| SESSION_CLAIMS.contains(&claim.as_str()));

        let tags = tags_of(&verified).map_err(|error| rejected(TokenError::Invalid(error)))?;
        let assumption = Assumption {
            service,
            keys,
            parameters,
            role,
            sources: vec![Source::Provider(name.to_owned())],
            origin,
            tags,
            transitive: transitive_keys(&verified),
            claims,
        };
        let context = assumption.context(context);
        assumption.actions(ASSUME_ROLE_WITH_WEB_IDENTITY).try_for_each(|action| {
            assumption.check_trust(Applicant::Federated(name), action, &context)
        })?;
        let audience = verified.clients().into_iter().next().unwrap_or_default();
        Ok(assumption.issue(None).await?
            + &text("SubjectFromWebIdentityToken", subject)
            + &text("Audience", &audience)
            + &text("Provider", &provider.url))
    }
}
