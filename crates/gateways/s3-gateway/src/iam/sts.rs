//! The STS actions `AssumeRole`, `GetSessionToken` and `GetCallerIdentity`, and the code that `AssumeRoleWithWebIdentity` shares with them.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use om_proto::identity::{self, LIMITING_POLICY_BYTES_MAX, Response, Role, Subject};
use percent_encoding::percent_decode_str;
use s3_identities::{is_unsupported, times};
use s3_policy::trust::{ASSUME_ROLE, Applicant, TAG_SESSION, TrustPolicy};
use s3_policy::{AccessRequest, Context, Verdict, roles};
use s3s::{S3ErrorCode, S3Result};
use sha2::{Digest, Sha256};

use super::form::Parameters;
use super::xml::{self, denied, element, failed, invalid, malformed, text, time};
use super::{Call, users};
use crate::authn::sessions::{RoleSession, SECONDS, SESSION_BYTES_MAX, Session, Source};
use crate::authn::signing_keys::Keys;
use crate::http::context::RequestContext;
use crate::service::Service;

const SECONDS_DEFAULT: i64 = 3600;
/// The most members of `PolicyArns`, as at AWS.
const POLICY_ARNS_MAX: usize = 10;
/// The largest session token. Clients send it in a header of every request.
const TOKEN_BYTES_MAX: usize = 12 << 10;
/// The most roles that can assume one another in a row.
const CHAIN_MAX: usize = 3;
/// The words that are part of an ARN's syntax. They are taken for the name of a role only at the end of the ARN.
const ARN_SYNTAX: [&str; 5] = ["arn", "aws", "minio", "iam", "role"];
/// The most words of a made-up ARN that are checked. Each takes a request to the OM.
const ARN_WORDS_MAX: usize = 16;

/// Serves `GetCallerIdentity`. A user who signs with the key of their own name is reported as an account, as in earlier releases.
pub(super) fn caller_identity(request: &RequestContext) -> S3Result<String> {
    let user = &*request
        .caller
        .as_ref()
        .ok_or_else(|| denied("this action requires a signed request"))?
        .id;
    let credential = request.credential.clone().unwrap_or_default();
    let (arn, id, account) = match (&credential.role, &credential.path) {
        (Some(role), _) => (
            roles::session_arn(&role.session.name, &role.session.session),
            format!("{}:{}", role.id, role.session.session),
            "",
        ),
        (None, Some(path)) => (users::arn(path, user), user.to_owned(), ""),
        (None, None) => (format!("arn:aws:iam::{user}:root"), user.to_owned(), user),
    };
    // These elements are extensions for the console, which shows when a login ends, and offers only what the login may do.
    let expiration = credential.expires.map(|it| time("Expiration", it)).unwrap_or_default();
    let restricted =
        if credential.is_restricted() { text("IsRestricted", "true") } else { String::new() };
    let sessions_ended = match credential.sessions_ended {
        0 => String::new(),
        ended => text("SessionsEnded", &ended.to_string()),
    };
    Ok(text("Arn", &arn)
        + &text("UserId", &id)
        + &text("Account", account)
        + &expiration
        + &restricted
        + &sessions_ended)
}

/// The names of the named policies in `PolicyArns`. The account and the path of an ARN are ignored.
fn policy_names(parameters: &Parameters) -> S3Result<Vec<String>> {
    // A malformed member is an error: ignoring it would leave the session with all permissions.
    let arns = parameters.list("PolicyArns", ".arn")?;
    if arns.len() > POLICY_ARNS_MAX || parameters.count_with_prefix("PolicyArns.") > arns.len() {
        return Err(invalid(format!(
            "PolicyArns must have at most {POLICY_ARNS_MAX} members, each as PolicyArns.member.N.arn"
        )));
    }
    let name = |arn: &String| {
        let path = arn.strip_prefix("arn:")?.splitn(5, ':').nth(4)?.strip_prefix("policy/")?;
        path.rsplit('/').next().map(str::to_owned)
    };
    let malformed = || invalid("a member of PolicyArns must be arn:aws:iam:::policy/NAME");
    arns.iter().map(|arn| name(arn).ok_or_else(malformed)).collect()
}

/// Creates a session with the lifetime and the policy that the request sets. It ends no later than `end`, in milliseconds since 1970.
fn new_session(
    parameters: &Parameters,
    role: Option<&Role>,
    end: Option<u64>,
) -> S3Result<Session> {
    let (min, max) =
        (*SECONDS.start(), role.map_or(*SECONDS.end(), |role| role.session_seconds_max.into()));
    let seconds =
        parameters.get("DurationSeconds").map_or(Some(SECONDS_DEFAULT), |text| text.parse().ok());
    let seconds = seconds
        .filter(|it| (min..=max).contains(it))
        .ok_or_else(|| invalid(format!("DurationSeconds must be from {min} to {max}")))?;
    let validate = if role.is_some() {
        s3_policy::validate_role_policy
    } else {
        s3_policy::validate_user_policy
    };
    let policy = match parameters.raw("Policy") {
        // Ignoring an empty policy would give the session all permissions.
        Some("") => return Err(invalid("Policy must not be empty")),
        Some(text) if text.len() > LIMITING_POLICY_BYTES_MAX => {
            return Err(invalid(format!(
                "a session policy must not exceed {LIMITING_POLICY_BYTES_MAX} bytes"
            )));
        }
        text => text.map(validate).transpose().map_err(malformed)?,
    };
    let now = (times::now() / 1000).cast_signed();
    let until = now + seconds;
    let until = end.map_or(until, |end| until.min((end / 1000).cast_signed()));
    Ok(Session {
        user: String::new(),
        until,
        policy,
        policy_names: policy_names(parameters)?,
        number: Session::new_number(now),
        role: None,
    })
}

/// Returns the element `Credentials` of a session, and the id of its role.
async fn issue(keys: &Keys, session: &Session) -> S3Result<(String, Option<String>)> {
    let token = session.to_token();
    if token.len() > TOKEN_BYTES_MAX || session.to_json().len() > SESSION_BYTES_MAX {
        let text = format!(
            "the session policy, the tags and the claims, such as groups, must not exceed {SESSION_BYTES_MAX} bytes, or {TOKEN_BYTES_MAX} in a compressed token"
        );
        return Err(xml::error("PackedPolicyTooLarge", StatusCode::BAD_REQUEST, text));
    }
    let (secret, credential) =
        keys.temporary_secret(session, &token).await.map_err(|error| match *error.code() {
            S3ErrorCode::InvalidToken => invalid(error.message().unwrap_or_default()),
            _ => error,
        })?;
    let until = session.until.cast_unsigned() * 1000;
    let fields = text("AccessKeyId", &session.user)
        + &text("SecretAccessKey", &secret)
        + &text("SessionToken", &token)
        + &time("Expiration", until);
    Ok((element("Credentials", &fields), credential.role.map(|role| role.id.clone())))
}

pub(super) async fn answer(call: &Call<'_>) -> S3Result<String> {
    let Some(arn) = call.parameters.raw("RoleArn").filter(|_| call.action() == "AssumeRole") else {
        return own_session(call, "*").await;
    };
    let found = find_role(call, roles::requested_in(arn).unwrap_or_default()).await?;
    match found.roles.first() {
        Some(role) if !call.is_of_tenant => assume(call, role, arn).await,
        None if !found.had_roles || !found.is_role_deleted && is_made_up(call, arn).await? => {
            let name = call.parameters.get("RoleSessionName").unwrap_or_default();
            let assumed = text("Arn", &format!("{arn}/{name}"))
                + &text("AssumedRoleId", &format!("{}:{name}", call.credential.user));
            Ok(own_session(call, arn).await? + &element("AssumedRoleUser", &assumed))
        }
        _ => Err(not_trusted(&call.user, arn)),
    }
}

async fn find_role(call: &Call<'_>, name: &str) -> S3Result<Response> {
    match call.own().query(Subject::Role(name.to_owned())).await {
        Err(error) if is_unsupported(&error) => Ok(Response::default()),
        found => found.map_err(failed),
    }
}

/// Whether an ARN is only a placeholder. Catalogs that were set up for MinIO send a made-up ARN, and a policy with the permissions that
/// they want. An ARN that mentions a present or former role is instead a malformed request for that role, and must not yield the caller's
/// own permissions.
async fn is_made_up(call: &Call<'_>, arn: &str) -> S3Result<bool> {
    let arn = percent_decode_str(arn).decode_utf8_lossy();
    let words = arn.split(|it: char| !it.is_ascii_alphanumeric() && !"+=._-".contains(it));
    let mut words = words.filter(|it| !it.is_empty());
    let last = words.next_back();
    let words: BTreeSet<_> = words.filter(|it| !ARN_SYNTAX.contains(it)).chain(last).collect();
    if call.parameters.get("Policy").is_none() || words.len() > ARN_WORDS_MAX {
        return Ok(false);
    }
    for word in words {
        let found = find_role(call, word).await?;
        if found.is_role_deleted || !found.roles.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The error for a role that does not trust the caller. A missing role gets the same one, so that no client learns which roles exist.
pub(super) fn not_trusted(who: &str, arn: &str) -> s3s::S3Error {
    denied(format!(
        "{who} may not assume {arn}: the role does not exist, or its trust policy does not allow it"
    ))
}

/// Issues temporary credentials with at most the caller's own permissions. So they need no Allow, and only a Deny that names STS prevents them.
async fn own_session(call: &Call<'_>, resource: &str) -> S3Result<String> {
    let (credential, action) = (&call.credential, format!("sts:{}", call.action()));
    let session = new_session(call.parameters, None, credential.expires)?;
    if credential.is_session {
        return Err(denied(
            "temporary credentials can be requested only with a long-term access key",
        ));
    }
    // Policies name the ARN of a role without its account, so that form is checked too.
    let plain = roles::requested_in(resource).map(|name| roles::arn("/", name));
    let denies = |arn: &str| {
        credential.policies().any(|policy| policy.denies_by_service(&call.question(&action, arn)))
    };
    if denies(resource) || plain.as_deref().is_some_and(denies) {
        return Err(denied(format!("a user policy denies {action}")));
    }
    Ok(issue(call.keys, &Session { user: credential.access_key.to_string(), ..session }).await?.0)
}

async fn assume(call: &Call<'_>, role: &Role, arn: &str) -> S3Result<String> {
    let credential = &call.credential;
    let (sources, origin) = match &credential.role {
        Some(assumed) => (assumed.session.chain(), assumed.session.origin.clone()),
        None => (vec![Source::Key(credential.access_key.to_string())], credential.user.to_string()),
    };
    if sources.len() > CHAIN_MAX {
        return Err(denied(format!("at most {CHAIN_MAX} roles can assume one another in a row")));
    }
    let mut tags: BTreeMap<_, _> =
        call.parameters.tags()?.into_iter().map(|tag| (tag.name, vec![tag.value])).collect();
    let mut transitive = call.parameters.list("TransitiveTagKeys", "")?;
    let has = |tags: &BTreeMap<String, _>, name: &str| {
        tags.keys().any(|it| it.eq_ignore_ascii_case(name))
    };
    if !transitive.iter().all(|name| has(&tags, name)) {
        return Err(invalid("TransitiveTagKeys must name tags of this request"));
    }
    for (name, values) in credential.role.iter().flat_map(|it| it.session.transitive_tags()) {
        if has(&tags, name) {
            return Err(invalid(format!("the tag {name} is transitive, and cannot be set again")));
        }
        tags.insert(name.clone(), values.clone());
        transitive.push(name.clone());
    }
    let assumption = Assumption {
        service: call.service,
        keys: call.keys,
        parameters: call.parameters,
        role,
        arn,
        session_name: call.parameters.required("RoleSessionName")?,
        sources,
        origin,
        tags,
        transitive,
        // The claims are inherited, because otherwise assuming a further role would lift every Deny on a claim.
        claims: credential.role.as_ref().map(|it| it.session.claims.clone()).unwrap_or_default(),
        claimed_policies: Vec::new(),
        policy_claim: None,
    };
    let (context, arn) =
        (assumption.context(call.context.clone()), roles::arn(&role.path, &role.name));
    for action in assumption.actions(ASSUME_ROLE) {
        let question =
            AccessRequest { action, resource: &arn, caller: Some(&call.user), context: &context };
        let own = credential.principal(Some(&call.user)).verdict(&question);
        if own == Verdict::Deny {
            return Err(denied(format!(
                "a policy of {} denies {action} on {arn}, or limits its key or session to other actions",
                call.user
            )));
        }
        assumption.check_trust(
            Applicant::Principal { name: &call.user, is_allowed: own == Verdict::Allow },
            action,
            &context,
        )?;
    }
    assumption.issue(credential.expires).await
}

/// A request for a session of an existing role.
pub(super) struct Assumption<'a> {
    pub service: &'a Service,
    pub keys: &'a Keys,
    pub parameters: &'a Parameters,
    pub role: &'a Role,
    /// The ARN of the role, as the client has spelled it.
    pub arn: &'a str,
    pub session_name: &'a str,
    pub sources: Vec<Source>,
    pub origin: String,
    pub tags: BTreeMap<String, Vec<String>>,
    pub transitive: Vec<String>,
    /// The claims that the session keeps.
    pub claims: BTreeMap<String, Vec<String>>,
    /// The named policies that the session has beside the role's.
    pub claimed_policies: Vec<String>,
    /// The claim that names `claimed_policies`.
    pub policy_claim: Option<String>,
}

impl Assumption<'_> {
    pub fn actions(&self, first: &'static str) -> impl Iterator<Item = &'static str> {
        [first].into_iter().chain((!self.tags.is_empty()).then_some(TAG_SESSION))
    }

    /// Adds the condition keys of the request and the role.
    pub fn context(&self, mut context: Context) -> Context {
        let mut set = |key: &str, values: Vec<String>| {
            drop(context.insert(s3_policy::condition_key(key), values))
        };
        set(
            "sts:externalid",
            self.parameters.get("ExternalId").map(str::to_owned).into_iter().collect(),
        );
        set("sts:rolesessionname", vec![self.session_name.to_owned()]);
        set("aws:tagkeys", self.tags.keys().cloned().collect());
        self.tags
            .iter()
            .for_each(|(name, values)| set(&format!("aws:requesttag/{name}"), values.clone()));
        for tag in &self.role.tags {
            ["aws", "iam"].iter().for_each(|service| {
                set(&format!("{service}:resourcetag/{}", tag.name), vec![tag.value.clone()])
            });
        }
        context
    }

    pub fn check_trust(
        &self,
        applicant: Applicant<'_>,
        action: &str,
        context: &Context,
    ) -> S3Result<()> {
        let trust = TrustPolicy::read(&self.role.trust_policy)
            .map_err(|error| denied(format!("failed to parse the trust policy: {error}")))?;
        match trust
            .map_principals(|name| self.service.short_name(name))
            .evaluate(applicant, action, context)
        {
            Verdict::Allow => Ok(()),
            _ if action == TAG_SESSION => Err(denied(format!(
                "the session has tags, but the trust policy does not allow {TAG_SESSION}"
            ))),
            _ => {
                if let Err(mistake) = s3_policy::validate_trust_policy(&self.role.trust_policy) {
                    tracing::warn!(
                        role = self.role.name,
                        mistake,
                        "denied a session of a role whose trust policy is invalid"
                    );
                }
                Err(not_trusted(&self.origin, self.arn))
            }
        }
    }

    /// Returns the `Credentials` and the `AssumedRoleUser`.
    pub async fn issue(self, end: Option<u64>) -> S3Result<String> {
        let Self { keys, parameters, role, sources, origin, tags, transitive, claims, .. } = self;
        let (name, policy_names) = (self.session_name, self.claimed_policies);
        identity::check_session_name(name).map_err(invalid)?;
        let mut session = new_session(parameters, Some(role), end)?;
        session.user = identity::id("ASIA", Sha256::digest(&session.number).into());
        session.role = Some(RoleSession {
            name: role.name.clone(),
            session: name.to_owned(),
            sources,
            origin,
            tags,
            transitive,
            claims,
            policy_claim: self.policy_claim.filter(|_| !policy_names.is_empty()),
            policy_names,
        });
        let (credentials, id) = issue(keys, &session).await?;
        if id.as_ref() != Some(&role.id) {
            return Err(denied(format!("the role {} was replaced meanwhile", role.name)));
        }
        let assumed = text("Arn", &roles::session_arn(&role.name, name))
            + &text("AssumedRoleId", &format!("{}:{name}", role.id));
        Ok(credentials + &element("AssumedRoleUser", &assumed))
    }
}
