//! The identity behind a verified access key, and the policies that come with it.

use std::sync::Arc;

use chrono::{DateTime, Utc};
use om_proto::identity::{AccessKey, Entry, Role};
use s3_authz::Principal;
use s3_policy::{Context, Policy, ROLE_SESSION, UNKNOWN, roles};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::sessions::{RoleSession, Session};

const ISSUE_TIME: &str = "aws:tokenissuetime";

/// The identity-based permissions of a request, which apply in addition to bucket policies and ACLs.
#[derive(Clone, Default)]
pub struct Credential {
    /// The access key that signed the request.
    pub access_key: Arc<str>,
    /// The user, or the [`roles::principal`].
    pub user: Arc<str>,
    /// The path of a user that IAM created.
    pub path: Option<Arc<str>>,
    /// When the user's sessions were last ended, in milliseconds since 1970, or 0.
    pub sessions_ended: u64,
    /// When the key or the session ends, in milliseconds since 1970.
    pub expires: Option<u64>,
    /// Whether the request was signed with temporary credentials.
    pub is_session: bool,
    /// When the temporary credentials were issued, if their token records it.
    issued: Option<DateTime<Utc>>,
    /// Whether the user may do everything with the buckets of their tenant.
    pub is_tenant_admin: bool,
    /// Whether the user administers the account.
    pub is_admin: bool,
    pub role: Option<Arc<AssumedRole>>,
    policies: Arc<[Policy]>,
    key_policy: Option<Arc<Policy>>,
    session_policy: Option<Arc<Policy>>,
}

/// A session of a role.
pub struct AssumedRole {
    pub id: String,
    pub session: RoleSession,
    keys: Context,
}

/// Parses a policy of the caller. A failure denies the request, because the policy might contain any Deny.
fn parse(what: &str, text: &str) -> S3Result<Policy> {
    let failed = |error| {
        S3Error::with_message(S3ErrorCode::AccessDenied, format!("failed to parse {what}: {error}"))
    };
    Policy::read(text, true).map_err(failed)
}

impl Credential {
    /// The credential of the access key whose id is the user's name. `policies` are pairs of a name and a document.
    pub fn of_user<'a>(
        user: &str,
        policies: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> S3Result<Self> {
        let policies =
            policies.map(|(name, text)| parse(&format!("policy {name} of {user}"), text));
        Ok(Self {
            access_key: user.into(),
            user: user.into(),
            policies: policies.collect::<S3Result<_>>()?,
            ..Self::default()
        })
    }

    /// The credential of another access key of the same user.
    pub fn with_key(self, key: &AccessKey) -> S3Result<Self> {
        let key_policy = key
            .policy
            .as_deref()
            .map(|text| parse("the policy of the access key", text))
            .transpose()?;
        Ok(Self {
            access_key: key.id.as_str().into(),
            expires: key.expires,
            key_policy: key_policy.map(Arc::new),
            ..self
        })
    }

    pub fn of_role(role: &Role, session: RoleSession) -> S3Result<Self> {
        let mut keys = Context::new();
        let mut set = |key: &str, values: &[String]| {
            drop(keys.insert(s3_policy::condition_key(key), values.to_vec()))
        };
        set(ROLE_SESSION, &[roles::session_principal(&role.name, &session.session)]);
        set("aws:userid", &[format!("{}:{}", role.id, session.session)]);
        set("aws:principalarn", &[roles::arn(&role.path, &role.name)]);
        set("aws:principaltype", &["AssumedRole".to_owned()]);
        set("aws:tagkeys", &session.tags.keys().cloned().collect::<Vec<_>>());
        // A tag of the session replaces that of the role.
        role.tags.iter().for_each(|tag| {
            set(&format!("aws:principaltag/{}", tag.name), std::slice::from_ref(&tag.value))
        });
        session
            .tags
            .iter()
            .for_each(|(name, values)| set(&format!("aws:principaltag/{name}"), values));
        if let Some(provider) = session.provider() {
            s3_policy::add_claims(&mut keys, provider, &session.claims, &session.unknown_claims());
        }
        let own = Self::of_user(
            &roles::principal(&role.name),
            role.policies.iter().map(|it| (&it.name, &it.value)),
        )?;
        Ok(Self { role: Some(Arc::new(AssumedRole { id: role.id.clone(), session, keys })), ..own })
    }

    /// Temporary credentials that are derived from this key or role. `named` are the policies of the session's `policy_names`.
    pub fn with_session(self, session: &Session, named: &[Entry]) -> S3Result<Self> {
        let texts = session.policy.iter().chain(named.iter().map(|it| &it.value));
        let parts: Vec<_> =
            texts.map(|it| parse("the session policy", it)).collect::<S3Result<_>>()?;
        let policy = (!parts.is_empty()).then(|| Policy::union(&parts));
        let until = u64::try_from(session.until).unwrap_or(0).saturating_mul(1000);
        Ok(Self {
            access_key: session.user.as_str().into(),
            expires: Some(self.expires.map_or(until, |expires| expires.min(until))),
            is_session: true,
            issued: session.issued(),
            session_policy: policy.map(Arc::new),
            ..self
        })
    }

    /// Whether the credential has an expiry or a narrowing policy, and so must not create credentials without them.
    pub fn is_restricted(&self) -> bool {
        self.expires.is_some() || self.key_policy.is_some()
    }

    /// The policies of the user and their groups, or of the role, followed by those of the key and the session.
    pub fn policies(&self) -> impl Iterator<Item = &Policy> {
        self.policies.iter().chain(self.key_policy.as_deref()).chain(self.session_policy.as_deref())
    }

    /// The same credential without the policy of its key.
    pub fn without_key_policy(&self) -> Self {
        Self { key_policy: None, ..self.clone() }
    }

    /// The same credential with each policy replaced.
    pub fn map_policies(&self, map: impl Fn(&Policy) -> Policy) -> Self {
        let limit = |policy: &Option<Arc<Policy>>| policy.as_deref().map(|it| Arc::new(map(it)));
        let (key_policy, session_policy) = (limit(&self.key_policy), limit(&self.session_policy));
        Self {
            policies: self.policies.iter().map(&map).collect(),
            key_policy,
            session_policy,
            ..self.clone()
        }
    }

    /// Returns the authorizer's principal for `user` with these policies.
    pub fn principal<'a>(&'a self, user: Option<&'a str>) -> Principal<'a> {
        Principal {
            user,
            policies: &self.policies,
            session_policy: self.session_policy.as_deref(),
            key_policy: self.key_policy.as_deref(),
            is_tenant_admin: self.is_tenant_admin,
            is_admin: self.is_admin,
            is_role: self.role.is_some(),
        }
    }

    /// Adds the condition keys that describe the caller.
    pub fn describe(&self, context: &mut Context) {
        if let Some(path) = &self.path {
            s3_policy::set_user_path(context, path);
        }
        if let Some(role) = &self.role {
            context.remove("aws:username");
            context.extend(role.keys.clone());
        }
        if self.is_session {
            context.insert("sts:authentication".to_owned(), vec!["true".to_owned()]);
            let (key, value) = match self.issued {
                Some(time) => (ISSUE_TIME, time.to_rfc3339()),
                None => (UNKNOWN, ISSUE_TIME.to_owned()),
            };
            context.entry(key.to_owned()).or_default().push(value);
        }
    }
}
