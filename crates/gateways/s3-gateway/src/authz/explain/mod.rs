//! Explains whether and why a request would be allowed, by running the code of the gateway and of the OM that decides.
//!
//! What a check does not know, such as the client's address, is assumed first against the caller and then in their favour. If the
//! results differ, the verdict is conditional.

mod account;
mod dry_run;
mod folder;

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use om_proto::Status;
use om_proto::identity::{ATTACHED_PREFIX, DISABLED_POLICY};
use ozone_client::s3_secret::SignFor;
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;
use ozone_gateway::GuardWatch;
use s3_authz::{Action, Decision, Ground};
use s3_identities::{Identities, times};
use s3_policy::{AccessRequest, Context, Policy};
use s3s::S3Error;

pub use self::account::AccountEffects;
pub use self::folder::Folder;
use crate::authn::caller::Caller;
use crate::authn::credential::Credential;
use crate::authn::sessions::RoleSession;
use crate::authn::tenants::Tenants;
use crate::authz::admission::RunAs;
use crate::authz::decision::{Access, Requester, is_absent};
use crate::authz::target::Target;
use crate::http::context::RequestContext;
use crate::metrics::Metrics;
use crate::notify::webhooks::Webhooks;
use crate::service::Service;
use crate::settings::Settings;
use crate::sse::master_keys::KeyProvider;

/// The character that replaces the wildcards of a resource in an example key. No policy names it.
pub(crate) const FILLER: char = '\u{fffc}';
/// The condition keys that every request has, but whose values a check cannot know.
const CONNECTION_KEYS: [&str; 7] = [
    "aws:sourceip",
    "aws:securetransport",
    "aws:useragent",
    "s3:authtype",
    "s3:signatureversion",
    "s3:tlsversion",
    "s3:x-amz-content-sha256",
];

/// The sender of a hypothetical request.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Sender<'a> {
    /// A client without a signature.
    Anonymous,
    /// A user, or one of their access keys.
    User(&'a str),
    /// Any session of a role.
    Role(&'a str),
}

/// A hypothetical request whose authorization is to be explained.
pub struct Attempt<'a> {
    /// The sender of the request.
    pub sender: Sender<'a>,
    /// The policy action, such as `s3:GetObject`.
    pub action: &'a str,
    /// The resource, as `bucket` or `bucket/key`.
    pub path: &'a str,
    /// Condition keys, such as `aws:SourceIp`, and the values to assume for them.
    pub conditions: &'a [(String, String)],
}

/// What would happen to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Verdict {
    /// The request is allowed.
    Allowed,
    /// The request is denied.
    Denied,
    /// The result depends on a condition key whose value was not given.
    Conditional,
    /// The request is allowed for only some keys of a folder.
    Partly,
    /// The OM decides, and cannot be asked in advance.
    Undecided,
}

impl Verdict {
    /// The verdict as a word for command output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Allowed => "allowed",
            Self::Denied => "denied",
            Self::Conditional => "conditional",
            Self::Partly => "partly",
            Self::Undecided => "undecided",
        }
    }
}

/// The verdict on an [`Attempt`], with its reasons.
#[non_exhaustive]
pub struct Explanation {
    /// What would happen to the request.
    pub verdict: Verdict,
    /// The grant or denial that determines the verdict.
    pub reason: String,
    /// One line for the verdict of each policy, and one for the bucket's owner and ACL.
    pub details: Vec<String>,
}

/// Returns the title of a policy that the OM has returned under `name`. `holder` is the kind of its owner, which an inline policy's title names.
fn policy_title(holder: &str, name: &str) -> String {
    match name.strip_prefix(ATTACHED_PREFIX).map(|it| it.split_once('/').ok_or(it)) {
        Some(Ok((policy, group))) => format!("named policy {policy} of group {group}"),
        Some(Err(policy)) => format!("named policy {policy}"),
        None if name == DISABLED_POLICY => "the user is disabled, which".to_owned(),
        None => format!("{holder} policy {name}"),
    }
}

fn to_anyhow(error: S3Error) -> anyhow::Error {
    anyhow!("{} {}", error.code().as_str(), error.message().unwrap_or_default())
}

/// Explains the authorization decisions of one cluster.
pub struct Explainer(Service);

/// One sender's action on one bucket, prepared for evaluation.
struct Case {
    service: Service,
    requester: Requester,
    target: Target,
    action: Action,
    /// The titles of the requester's policies, in their order.
    names: Vec<String>,
    context: Context,
    /// The condition keys whose values the attempt has given.
    given: BTreeSet<String>,
}

impl Explainer {
    /// Creates an explainer. `client` must be an administrator's. In a cluster without security, the gateways are assumed to have access control.
    ///
    /// # Errors
    /// A setting is malformed.
    pub fn new(conf: &Configuration, client: OzoneClient) -> anyhow::Result<Self> {
        let settings = Settings::read(conf)?;
        let setting =
            if settings.is_secure { ozone_client::guards::setting(conf)? } else { Some(true) };
        let guards = GuardWatch::with_setting(client.clone(), setting);
        Ok(Self(Service::new(
            client,
            settings,
            guards,
            KeyProvider::None,
            None,
            Arc::new(Metrics::new()),
            Webhooks::default(),
        )))
    }

    /// The credential of a sender, and the names of its policies.
    async fn credential(
        &self,
        sender: Sender<'_>,
    ) -> anyhow::Result<(Option<Credential>, Vec<String>)> {
        let client = self.0.own_client();
        let (credential, names) = match sender {
            Sender::Anonymous => return Ok((None, Vec::new())),
            Sender::Role(name) => {
                let role = Identities(client)
                    .role_in_force(name)
                    .await?
                    .with_context(|| format!("role {name} does not exist"))?;
                let names = role.policies.iter().map(|it| policy_title("role", &it.name)).collect();
                (Credential::of_role(&role, RoleSession::default()), names)
            }
            Sender::User(name) => {
                let look_up = async |name: &str| {
                    client
                        .s3_identity(name, SignFor::Text(String::new()))
                        .await
                        .map(|(_, user)| user)
                };
                let (user, key) = match look_up(name).await {
                    Err(error) if error.status() == Some(Status::AccessIdNotFound) => {
                        let key = Identities(client).key(name).await.map_err(|_| error)?;
                        (look_up(&key.user).await?, Some(key))
                    }
                    user => (user?, None),
                };
                let own = user.policies.keys().map(|name| format!("user policy {name}"));
                let inherited =
                    user.group_policies.keys().map(|name| match name.strip_prefix("user:") {
                        Some(name) => format!("user policy {name}"),
                        None => policy_title("group", name),
                    });
                let names = own
                    .chain(inherited)
                    .chain(["the policy of the access key".to_owned()])
                    .collect();
                let credential = Credential::of_user(
                    &user.name,
                    user.policies.iter().chain(&user.group_policies),
                );
                let path = match Identities(client).user(&user.name).await {
                    Err(error) if s3_identities::is_unsupported(&error) => String::new(),
                    found => found?.0.path,
                };
                let credential = credential.map(|mut credential| {
                    credential.path = Some(path.into());
                    credential
                });
                (
                    credential.and_then(|credential| {
                        key.map_or(Ok(credential.clone()), |key| credential.with_key(&key))
                    }),
                    names,
                )
            }
        };
        Ok((Some(credential.map_err(to_anyhow)?), names))
    }

    async fn case(&self, attempt: &Attempt<'_>) -> anyhow::Result<Case> {
        self.0.refresh_guards().await.map_err(to_anyhow)?;
        let is_in_bucket = |action: &Action| {
            *action != Action::ListAllMyBuckets
                && (*action != Action::CreateBucket || self.0.is_account())
        };
        let unknown = || {
            format!(
                "{} is not a bucket or object action, such as s3:GetObject or s3:ListBucket",
                attempt.action
            )
        };
        let action =
            Action::from_name(attempt.action).filter(is_in_bucket).with_context(unknown)?;
        let ((credential, names), mut request) =
            (self.credential(attempt.sender).await?, RequestContext::default());
        credential.into_iter().for_each(|credential| request.sign_in(credential));
        let service = Tenants::default()
            .enter(&self.0, &mut request)
            .await
            .map_err(to_anyhow)?
            .unwrap_or_else(|| self.0.clone());
        service.recognize_admin(&mut request).await.map_err(to_anyhow)?;
        let requester = service.requester(&request);
        let bucket = attempt.path.split('/').next().unwrap_or_default();
        let target = match action {
            Action::CreateBucket => Target::named(bucket),
            _ => service.target(&requester, bucket, action).await,
        };
        let target = target.map_err(to_anyhow)?;
        let mut context =
            s3_policy::context(requester.user.as_deref(), chrono::Utc::now().timestamp_millis());
        requester.credential.describe(&mut context);
        let mut given = Context::new();
        for (name, value) in attempt.conditions {
            given.entry(s3_policy::condition_key(name)).or_default().push(value.clone());
        }
        context.extend(given.clone());
        Ok(Case {
            service,
            requester,
            target,
            action,
            names,
            context,
            given: given.into_keys().collect(),
        })
    }

    /// Decides a request that has no optional headers and parameters beyond its `conditions`.
    ///
    /// # Errors
    /// The sender, the action or the bucket does not exist.
    pub async fn explain(&self, attempt: &Attempt<'_>) -> anyhow::Result<Explanation> {
        let (case, key) =
            (self.case(attempt).await?, attempt.path.split_once('/').map_or("", |it| it.1));
        let credential = &case.requester.credential;
        if credential.access_key != credential.user {
            let key = Identities(self.0.own_client()).key(&credential.access_key).await?;
            if key.is_disabled || key.expires.is_some_and(|end| end <= times::now()) {
                let reason = "the access key is disabled or has expired".to_owned();
                return Ok(Explanation { verdict: Verdict::Denied, reason, details: Vec::new() });
            }
        }
        let (verdict, reason) = case.judge(key, false).await?;
        Ok(Explanation { verdict, reason, details: case.details(key).await })
    }
}

impl Case {
    fn policies(&self) -> impl Iterator<Item = &Policy> {
        self.requester.credential.policies().chain(&self.target.access.policy)
    }

    fn access<'a>(&'a self, key: &'a str) -> Access<'a> {
        let version =
            self.context.get("s3:versionid").and_then(|ids| ids.first()).map(String::as_str);
        Access {
            version,
            creates: self.action == Action::PutObject,
            ..Access::new(self.action, key, self.context.clone())
        }
    }

    /// Whether the value of a condition key is unknown. With `is_any_object`, the request stands for any object, so its tags are unknown too.
    fn is_unknown(&self, key: &str, is_any_object: bool) -> bool {
        let is_of_session = || {
            let is_claim = !["aws:", "s3:", "sts:"].iter().any(|service| key.starts_with(service));
            is_claim
                || ["aws:userid", "aws:tagkeys", "aws:tokenissuetime"].contains(&key)
                || key.starts_with("aws:principaltag/") && !self.context.contains_key(key)
        };
        let is_of_connection = CONNECTION_KEYS.contains(&key)
            && (self.requester.user.is_some() || key.starts_with("aws:") || key == "s3:tlsversion");
        let is_of_object = is_any_object && key.starts_with("s3:existingobjecttag/");
        !self.given.contains(key)
            && (is_of_connection || is_of_object || self.requester.is_role() && is_of_session())
    }

    async fn judge(&self, key: &str, is_any_object: bool) -> anyhow::Result<(Verdict, String)> {
        let is_unknown = |name: &str| self.is_unknown(name, is_any_object);
        let (action, caller) = (self.access(key).action().name(), self.requester.user.as_deref());
        let question = AccessRequest { action, resource: "", caller, context: &self.context };
        let unknown: BTreeSet<_> = self
            .policies()
            .flat_map(|it| it.keys_for(&question))
            .filter(|it| is_unknown(it))
            .collect();
        let at_worst = self.decide(key, &|policy| policy.assuming(&is_unknown, false)).await?;
        if at_worst.0 == Verdict::Allowed || unknown.is_empty() {
            return Ok(at_worst);
        }
        let (at_best, reason) =
            self.decide(key, &|policy| policy.assuming(&is_unknown, true)).await?;
        if at_best == at_worst.0 {
            return Ok((at_best, reason));
        }
        Ok((
            Verdict::Conditional,
            format!("{reason}, depending on {}", Vec::from_iter(unknown).join(", ")),
        ))
    }

    /// Runs the gateway's decision on the policies as `assume` transforms them, and then the OM's decision.
    async fn decide(
        &self,
        key: &str,
        assume: &(dyn Fn(&Policy) -> Policy + Sync),
    ) -> anyhow::Result<(Verdict, String)> {
        let requester = Requester {
            credential: self.requester.credential.map_policies(assume),
            ..self.requester.clone()
        };
        let (mut target, mut access) = (self.target.clone(), self.access(key));
        target.access.policy = target.access.policy.as_ref().map(assume);
        let decision = match self.service.decide(&requester, &target, &mut access).await {
            // The requester would learn that there is no such object.
            Err(error) if is_absent(&error) => Decision::NoGrant,
            decision => decision.map_err(to_anyhow)?,
        };
        let caller = match self.service.run_as(&requester, decision, true) {
            None => {
                return Ok((Verdict::Denied, access.denial_message(decision, &requester, &target)));
            }
            Some(RunAs::BucketOwner) => {
                self.service.acting_for(&requester, Caller::new(target.owner()))
            }
            Some(RunAs::Requester) => {
                requester.caller.clone().context("an anonymous request runs as the bucket owner")?
            }
        };
        let reason = match decision {
            Decision::Allow(ground) if requester.model != s3_authz::AccessModel::Ozone => {
                reason(ground, requester.is_role())
            }
            _ if self.service.om_authorizes() => GRANTED_BY_OZONE_ACLS,
            _ => "nothing denies it, and Ozone's ACLs are not enforced",
        };
        if !self.service.om_authorizes() && !target.enforces_modes()
            || self.action == Action::CreateBucket
        {
            return Ok((Verdict::Allowed, reason.to_owned()));
        }
        let client = self.service.client_of(&caller);
        Ok(match dry_run::check(&client, self.service.volume(), &target, &access).await {
            Some(Ok(())) => (Verdict::Allowed, reason.to_owned()),
            Some(Err(ClientError::Om(error))) if error.status == Status::PermissionDenied => {
                (Verdict::Denied, error.message.trim().to_owned())
            }
            Some(Err(error)) if error.status().is_none() => return Err(error.into()),
            _ if client.user() == target.owner() => (Verdict::Allowed, reason.to_owned()),
            _ => (Verdict::Undecided, OZONE_ACLS.to_owned()),
        })
    }

    async fn details(&self, key: &str) -> Vec<String> {
        let Self { service, requester, target, .. } = self;
        let (mut access, is_unknown) =
            (self.access(key), |name: &str| self.is_unknown(name, false));
        // The decision is run only for its side effect: it adds the object's tags to the context.
        drop(service.decide(requester, target, &mut access).await);
        let says = |policy: &Policy, bucket: &str| {
            let (action, resource) = (access.action().name(), &access.scope().arn(bucket));
            let question = AccessRequest {
                action,
                resource,
                caller: requester.user.as_deref(),
                context: &access.context,
            };
            match [false, true].map(|is_favourable| {
                policy.assuming(&is_unknown, is_favourable).evaluate(&question)
            }) {
                [s3_policy::Verdict::Allow, _] => "allows it",
                [_, s3_policy::Verdict::Deny] => "denies it",
                [s3_policy::Verdict::Deny, _] => "denies it under a condition",
                [_, s3_policy::Verdict::Allow] => "allows it under a condition",
                _ => "has no matching statement",
            }
        };
        let mut details = Vec::new();
        for (name, policy) in self.names.iter().zip(requester.credential.policies()) {
            details.push(format!("{name} {}", says(policy, &target.name)));
            details.extend(
                target
                    .aliases
                    .iter()
                    .map(|it| format!("{name} {} in the linked bucket {it}", says(policy, it))),
            );
        }
        if self.action == Action::CreateBucket {
            return details;
        }
        let of_bucket = target
            .access
            .policy
            .as_ref()
            .map_or("has no matching statement", |policy| says(policy, &target.source_name));
        details.push(format!("the bucket policy {of_bucket}"));
        let is_disabled = service.is_account() && target.access.has_no_acls();
        let acl = if is_disabled { "disabled" } else { target.access.acl() };
        details.push(format!("the bucket belongs to {}, and its ACL is {acl}", target.owner()));
        details
    }
}

const GRANTED_BY_OZONE_ACLS: &str = "Ozone's ACLs grant it";
const OZONE_ACLS: &str = "Ozone's ACLs decide; `ozone sh key getacl --explain=USER` shows how";

fn reason(ground: Ground, is_role: bool) -> &'static str {
    match ground {
        Ground::Owner => "the user owns the bucket",
        Ground::TenantAdmin => "the user administers the tenant",
        Ground::Administrator => "the user is an administrator",
        Ground::BucketPolicy => "the bucket policy allows it",
        Ground::UserPolicy if is_role => "a policy of the role allows it",
        Ground::UserPolicy => "a user or group policy allows it",
        Ground::Acl => "an S3 ACL grants it, or the user owns the object",
    }
}
