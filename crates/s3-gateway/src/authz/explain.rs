//! What a gateway would answer somebody, and why: the decision of `authz/admission.rs` without a request.

use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use http::Extensions;
use ozone_client::OzoneClient;
use ozone_client::s3_secret::SignFor;
use ozone_config::Configuration;
use s3_policy::{Question, Verdict};
use s3s::{S3Error, S3ErrorCode};

use crate::authn::caller::Caller;
use crate::authn::signing_keys::{self, OwnPolicies};
use crate::authn::tenants::Tenants;
use crate::authz::admission::{Ground, Openness, Wish, call_for};
use crate::metrics::Metrics;
use crate::notify::webhooks::Webhooks;
use crate::place::Place;
use crate::service::Service;
use crate::settings::Settings;
use crate::sse::master_keys::Masters;

/// A call that somebody might make.
pub struct Attempt<'a> {
    /// Their access key.
    pub access_id: &'a str,
    /// `s3:GetObject`.
    pub action: &'a str,
    /// `bucket`, or `bucket/key`.
    pub path: &'a str,
    /// What conditions would find, e.g. `aws:SourceIp`.
    pub conditions: &'a [(String, String)],
}

/// What becomes of it.
pub struct Explanation {
    /// `None` where Ozone's ACLs have the last word.
    pub is_allowed: Option<bool>,
    /// What decides it.
    pub reason: String,
    /// What each policy says.
    pub details: Vec<String>,
}

fn told(error: S3Error) -> anyhow::Error {
    anyhow!("{} {}", error.code().as_str(), error.message().unwrap_or_default())
}

fn says(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Allow => "allows it",
        Verdict::Deny => "denies it",
        Verdict::Silent => "says nothing of it",
    }
}

/// Decides as a gateway with access control does. `client` is that of an administrator.
///
/// # Errors
/// There is no such user, action or bucket.
pub async fn explain(
    conf: &Configuration,
    client: OzoneClient,
    attempt: &Attempt<'_>,
) -> anyhow::Result<Explanation> {
    let Attempt { access_id, action, path, conditions } = *attempt;
    let call = call_for(action).with_context(|| {
        format!("{action} is no action on a bucket or object, as s3:GetObject or s3:ListBucket are")
    })?;
    let (_, user) = client.s3_identity(access_id, SignFor::Text(String::new())).await?;
    let usual = Service::new(
        client,
        Settings::read(conf)?,
        Masters::None,
        None,
        Arc::new(Metrics::new()),
        Webhooks::default(),
    );
    let mut request = Extensions::new();
    request.insert(Caller::new(access_id));
    request.insert(signing_keys::read(&user).map_err(told)?);
    let service =
        Tenants::default().enter(&usual, &mut request).await.map_err(told)?.unwrap_or(usual);
    let own = &request.remove::<OwnPolicies>().unwrap_or_default();
    let caller = request.get::<Caller>().map(|caller| &*caller.id);

    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let place = &Place { bucket: bucket.to_owned(), key: key.to_owned() };
    let bucket = service.bucket_for_all(bucket).await.map_err(told)?;
    let openness = Openness::of(&bucket.metadata).map_err(told)?;
    let mut context = s3_policy::context(caller, chrono::Utc::now().timestamp_millis());
    context.extend(
        conditions
            .iter()
            .map(|(name, value)| (s3_policy::condition_key(name), vec![value.clone()])),
    );
    let mut wish = Wish { own, call, place, version: None, caller, context };
    let owner = bucket.owner.as_deref().unwrap_or_default();
    service.add_tags(owner, &mut wish).await.map_err(told)?;

    let action = &format!("s3:{}", action.trim_start_matches("s3:"));
    let question = Question { action, resource: &place.resource(), caller, context: &wish.context };
    let names = user
        .policies
        .keys()
        .map(|name| ("user", name))
        .chain(user.group_policies.keys().map(|name| ("group", name)));
    let mut details: Vec<String> = names
        .zip(own.iter())
        .map(|((kind, name), policy)| {
            format!("{kind} policy {name} {}", says(policy.judge(&question)))
        })
        .collect();
    details.push(format!("the policy of the bucket {}", says(openness.judge(&question))));
    details.push(format!("the bucket belongs to {owner}, and its ACL is {}", openness.acl()));
    let (is_allowed, reason) = match service.decide(&bucket, &openness, wish).await {
        Ok(ground) => ((ground != Ground::OzoneAcls).then_some(true), reason(ground).to_owned()),
        Err(error) if *error.code() == S3ErrorCode::AccessDenied => {
            (Some(false), error.message().unwrap_or_default().to_owned())
        }
        Err(error) => return Err(told(error)),
    };
    Ok(Explanation { is_allowed, reason, details })
}

fn reason(ground: Ground) -> &'static str {
    match ground {
        Ground::Owner => "the user owns the bucket",
        Ground::TenantAdmin => "the user administers the tenant",
        Ground::BucketPolicy => "the policy of the bucket allows it",
        Ground::UserPolicy => "a policy of the user, or of one of their groups, allows it",
        Ground::Acl => "an ACL of S3 grants it, or the user owns the object",
        Ground::OzoneAcls => "Ozone's ACLs decide; `ozone sh key getacl --explain=USER` shows how",
    }
}
