//! Explains whether and why the gateway would authorize a user's action, by running the logic of
//! `authz/decision.rs` without a real request.

use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use ozone_client::OzoneClient;
use ozone_client::s3_secret::SignFor;
use ozone_config::Configuration;
use s3_authz::{AccessModel, Action, Decision, Ground};
use s3_policy::{AccessRequest, Verdict};
use s3s::S3Error;

use crate::authn::caller::Caller;
use crate::authn::signing_keys;
use crate::authn::tenants::Tenants;
use crate::authz::decision::{Access, Requester};
use crate::http::context::RequestContext;
use crate::metrics::Metrics;
use crate::notify::webhooks::Webhooks;
use crate::service::Service;
use crate::settings::Settings;
use crate::sse::master_keys::KeyProvider;

/// A hypothetical request whose authorization is to be explained.
pub struct Attempt<'a> {
    /// The access key of the user.
    pub access_id: &'a str,
    /// The policy action, such as `s3:GetObject`.
    pub action: &'a str,
    /// The resource, as `bucket` or `bucket/key`.
    pub path: &'a str,
    /// Condition keys, such as `aws:SourceIp`, and the values to assume for them.
    pub conditions: &'a [(String, String)],
}

/// The authorization decision for an [`Attempt`], with its reasons.
pub struct Explanation {
    /// Whether the request would be allowed; `None` if Ozone's ACLs decide.
    pub is_allowed: Option<bool>,
    /// The grant or denial that determines the decision.
    pub reason: String,
    /// One line for the verdict of each policy, and one for the bucket's owner and ACL.
    pub details: Vec<String>,
}

fn to_anyhow(error: S3Error) -> anyhow::Error {
    anyhow!("{} {}", error.code().as_str(), error.message().unwrap_or_default())
}

fn says(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Allow => "allows it",
        Verdict::Deny => "denies it",
        Verdict::Silent => "has no matching statement",
    }
}

/// Decides `attempt` as a gateway with access control would. `client` must be an administrator's.
///
/// # Errors
/// The user, the action or the bucket does not exist.
pub async fn explain(
    conf: &Configuration,
    client: OzoneClient,
    attempt: &Attempt<'_>,
) -> anyhow::Result<Explanation> {
    let Attempt { access_id, action, path, conditions } = *attempt;
    let is_in_bucket = |it: &Action| ![Action::ListAllMyBuckets, Action::CreateBucket].contains(it);
    let action = Action::from_name(action).filter(is_in_bucket).with_context(|| {
        format!("{action} is not a bucket or object action, such as s3:GetObject or s3:ListBucket")
    })?;
    let (_, user) = client.s3_identity(access_id, SignFor::Text(String::new())).await?;
    let usual = Service::new(
        client,
        Settings::read(conf)?,
        KeyProvider::None,
        None,
        Arc::new(Metrics::new()),
        Webhooks::default(),
    );
    let mut request = RequestContext {
        caller: Some(Caller::new(access_id)),
        policies: Some(signing_keys::read(&user).map_err(to_anyhow)?),
        ..RequestContext::default()
    };
    let service =
        Tenants::default().enter(&usual, &mut request).await.map_err(to_anyhow)?.unwrap_or(usual);
    let requester = Requester { model: AccessModel::S3, ..service.requester(&request) };
    let caller = requester.user.as_deref();

    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let target = service.target(&requester, bucket, action).await.map_err(to_anyhow)?;
    let mut context = s3_policy::context(caller, chrono::Utc::now().timestamp_millis());
    context.extend(
        conditions
            .iter()
            .map(|(name, value)| (s3_policy::condition_key(name), vec![value.clone()])),
    );
    let version = context.get("s3:versionid").and_then(|ids| ids.first()).cloned();
    let mut access = Access { version: version.as_deref(), ..Access::new(action, key, context) };
    let decision = service.decide(&requester, &target, &mut access).await.map_err(to_anyhow)?;

    let says = |policy: &s3_policy::Policy, bucket: &str| {
        let (action, resource) = (access.action().name(), &access.scope().arn(bucket));
        says(policy.evaluate(&AccessRequest { action, resource, caller, context: &access.context }))
    };
    let own = user.policies.keys().map(|name| format!("user policy {name}"));
    let inherited = user.group_policies.keys().map(|name| match name.strip_prefix("user:") {
        Some(name) => format!("user policy {name}"),
        None => format!("group policy {name}"),
    });
    let mut details = Vec::new();
    for (name, policy) in own.chain(inherited).zip(requester.policies.iter()) {
        details.push(format!("{name} {}", says(policy, bucket)));
        let aliases = target.aliases.iter();
        details.extend(
            aliases.map(|it| format!("{name} {} in the linked bucket {it}", says(policy, it))),
        );
    }
    let policy = target.access.policy.as_ref();
    let of_bucket =
        policy.map_or("has no matching statement", |policy| says(policy, &target.source_name));
    details.push(format!("the bucket policy {of_bucket}"));
    let (owner, acl) = (target.owner(), target.access.acl());
    details.push(format!("the bucket belongs to {owner}, and its ACL is {acl}"));
    let (is_allowed, reason) = match decision {
        Decision::Allow(ground) => (Some(true), reason(ground).to_owned()),
        Decision::NoGrant if service.settings.ozone_acls => (None, OZONE_ACLS.to_owned()),
        denied => (Some(false), access.denial_message(denied, &requester, &target)),
    };
    Ok(Explanation { is_allowed, reason, details })
}

const OZONE_ACLS: &str = "Ozone's ACLs decide; `ozone sh key getacl --explain=USER` shows how";

fn reason(ground: Ground) -> &'static str {
    match ground {
        Ground::Owner => "the user owns the bucket",
        Ground::TenantAdmin => "the user administers the tenant",
        Ground::BucketPolicy => "the bucket policy allows it",
        Ground::UserPolicy => "a user or group policy allows it",
        Ground::Acl => "an S3 ACL grants it, or the user owns the object",
    }
}
