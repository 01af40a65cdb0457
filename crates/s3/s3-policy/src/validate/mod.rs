//! Validates a policy when it is set: every statement must be able to apply, and to the actions and
//! resources that it names.
//!
//! Stored policies are never validated again, so these rules can become stricter from release to
//! release.

mod conditions;
mod duplicates;
#[cfg(test)]
mod tests;
mod trust;
mod warnings;

use std::collections::BTreeSet;

use serde_json::Value;

use crate::actions::{self, ResourceType};
use crate::dialect::{self, CURRENT_MARK, Dialect};
use crate::key_table::{self, Caller, LISTINGS, Place};
use crate::pattern::Pattern;
use crate::policy::{VERSIONS, parse_json, statements_of};
use crate::statement::Statement;
use crate::{ARN, POLICY_BYTES_MAX, Policy, arns, fits, foreign, principal, roles};

pub use trust::validate_trust_policy;

/// The actions that a request with a version id can have. The others, such as `s3:GetObject`, become their variants for versions.
const WITH_VERSION: [&str; 3] = ["s3:*version*", "s3:*retention", "s3:*legalhold"];

/// What a policy is attached to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PolicyKind<'a> {
    /// The bucket of this name.
    Bucket(&'a str),
    /// A user, a group, an access key or its session.
    User,
    /// A role or its session.
    Role,
    /// A named policy, which must be valid for users or for roles.
    Named,
    /// A trust policy, which says who may assume a role.
    Trust,
}

/// The warnings that a validation has found.
#[derive(Default)]
struct Findings(Vec<String>);

impl Findings {
    /// Runs the checks of one statement, and adds its number to what they report.
    fn of_statement(
        &mut self,
        index: usize,
        check: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let (mut own, locate) = (Self::default(), |it| format!("{it} (statement {})", index + 1));
        check(&mut own).map_err(locate)?;
        self.0.extend(own.0.into_iter().map(locate));
        Ok(())
    }

    /// Reports a part of a statement that no request matches. That is an error if it keeps a Deny from applying.
    fn ineffective(&mut self, disarms_deny: bool, reason: String) -> Result<(), String> {
        if disarms_deny {
            return Err(format!("The Deny cannot apply: {reason}"));
        }
        self.0.push(reason);
        Ok(())
    }
}

fn review(text: &str, kind: PolicyKind<'_>) -> Result<(String, Findings), String> {
    let mut findings = Findings::default();
    let stored = match kind {
        PolicyKind::Bucket(name) => validate(text, Some(name), Place::Bucket, &mut findings),
        PolicyKind::User => validate(text, None, Place::User, &mut findings),
        PolicyKind::Role => validate(text, None, Place::Role, &mut findings),
        PolicyKind::Trust => trust::validate(text, &mut findings),
        PolicyKind::Named => {
            let [of_user, of_role] =
                [PolicyKind::User, PolicyKind::Role].map(|it| review(text, it));
            return match (of_user, of_role) {
                (Ok(one), Ok(other)) if other.1.0.len() < one.1.0.len() => Ok(other),
                (of_user, of_role) => of_user.or_else(|error| of_role.map_err(|_| error)),
            };
        }
    };
    Ok((stored?, findings))
}

/// Validates a policy of any kind, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_policy(text: &str, kind: PolicyKind<'_>) -> Result<String, String> {
    Ok(review(text, kind)?.0)
}

/// Returns the ways in which a policy probably does not do what its author expects. For a stored policy that fails validation, returns that error.
pub fn warnings(text: &str, kind: PolicyKind<'_>) -> Vec<String> {
    review(text, kind).map_or_else(|error| vec![error], |(_, findings)| findings.0)
}

/// Validates a bucket policy, and returns the text to store. [`crate::document`] recovers the
/// original text from it.
///
/// # Errors
/// The policy is malformed or would not have its apparent effect; the message names the statement
/// and the mistake.
pub fn validate_bucket_policy(text: &str, bucket: &str) -> Result<String, String> {
    validate_policy(text, PolicyKind::Bucket(bucket))
}

/// Validates the policy of a user, a group, an access key or its session, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_user_policy(text: &str) -> Result<String, String> {
    validate_policy(text, PolicyKind::User)
}

/// Validates the policy of a role or of its session, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_role_policy(text: &str) -> Result<String, String> {
    validate_policy(text, PolicyKind::Role)
}

/// Validates a policy that is valid for users or for roles, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_named_policy(text: &str) -> Result<String, String> {
    validate_policy(text, PolicyKind::Named)
}

fn named_principals(text: &str) -> Vec<String> {
    let document = parse_json(dialect::document(text)).unwrap_or_default();
    let mut names = Vec::new();
    for statement in statements_of(&document).into_iter().flatten() {
        let elements = ["Principal", "NotPrincipal"].into_iter().filter_map(|it| statement.get(it));
        names.extend(elements.flat_map(principal::entries).flatten().map(|(_, name)| name));
    }
    names
}

/// The users that the principals of a valid bucket policy name. The root of an account is left out.
pub fn named_users(text: &str) -> BTreeSet<String> {
    let is_user = |name: &String| {
        name != "*" && !name.ends_with(":root") && roles::principal_in(name).is_none()
    };
    let users = named_principals(text).into_iter().filter(is_user);
    users.filter_map(|name| Some(principal::parse("AWS", &name, Dialect::Current)?.1)).collect()
}

/// The roles that the principals of a valid bucket policy name, also by one of their sessions.
pub fn named_roles(text: &str) -> BTreeSet<String> {
    let role = |arn: String| {
        Some(roles::principal_in(&arn)?[roles::PREFIX.len()..].split('/').next()?.to_owned())
    };
    named_principals(text).into_iter().filter_map(role).collect()
}

fn validate(
    text: &str,
    bucket: Option<&str>,
    place: Place,
    findings: &mut Findings,
) -> Result<String, String> {
    let text = dialect::document(text);
    let policy = Policy::read(text, bucket.is_none())?;
    duplicates::reject(text)?;
    if let Some(bucket) = bucket.filter(|bucket| !policy.is_within(bucket)) {
        return Err(format!(
            "Policy has invalid resource: each must be {ARN}{bucket} or start with {ARN}{bucket}/"
        ));
    }
    let document = parse_json(text)?;
    let mut actions = actions::all();
    if bucket.is_some() {
        actions.retain(|(_, kind)| matches!(kind, ResourceType::Bucket | ResourceType::Object));
    }
    let has_variables = document.get("Version").is_none_or(|version| version == VERSIONS[0]);
    let validator = Validator { bucket, place, actions, has_variables };
    let statements = policy.statements.iter().zip(statements_of(&document)?);
    for (index, (statement, json)) in statements.enumerate() {
        findings.of_statement(index, |findings| {
            findings.0.extend(warnings::of(statement, &policy.statements));
            validator.statement(statement, json, findings)
        })?;
    }
    if policy.legacy.is_none() {
        return Ok(text.to_owned());
    }
    // Earlier releases count the dialect mark towards the size limit.
    let limit = POLICY_BYTES_MAX - CURRENT_MARK.len();
    if text.len() > limit {
        return Err(format!("this policy can have at most {limit} bytes, got {}", text.len()));
    }
    Ok(format!("{text}{CURRENT_MARK}"))
}

struct Validator<'a> {
    /// The bucket that the policy is set on; `None` for a user policy.
    bucket: Option<&'a str>,
    place: Place,
    /// The actions that this kind of policy can name, with their resource types.
    actions: Vec<(String, ResourceType)>,
    /// Whether the policy's `Version` has policy variables.
    has_variables: bool,
}

impl Validator<'_> {
    fn statement(
        &self,
        statement: &Statement,
        json: &Value,
        findings: &mut Findings,
    ) -> Result<(), String> {
        // Role policies that were written for Ceph may have the principal `*`, which changes nothing.
        if self.bucket.is_none() && self.place != Place::Role && json.get("Principal").is_some() {
            return Err("a user policy must not have a Principal".to_owned());
        }
        let callers = self.callers(json)?;
        statement.patterns().try_for_each(|it| self.variables(it))?;
        conditions::validate(statement, self.place, &callers, findings)?;
        let resource_types = self.resource_types(statement)?;
        let actions = self.actions(statement, &resource_types)?;
        let has_any = |patterns: &[&str]| {
            actions.iter().any(|action| patterns.iter().any(|it| fits(it, action)))
        };
        for condition in &statement.conditions {
            let key = &condition.key;
            let of_key = key_table::find(key, self.place).map_or(&[][..], |row| row.actions);
            // IAM accepts such a key in a user policy. In an Allow, that grants nothing by mistake.
            let is_checked = (self.bucket.is_some() || !statement.allows) && !actions.is_empty();
            let mistake = if of_key == LISTINGS && !has_any(of_key) {
                "only listings have"
            } else if is_checked && !of_key.is_empty() && !has_any(of_key) {
                "none of its actions has"
            } else if key == "s3:versionid"
                && !statement.allows
                && !has_any(&WITH_VERSION)
                && !conditions::holds_for(condition, None)
            {
                "only actions on versions, such as s3:DeleteObjectVersion, have"
            } else {
                continue;
            };
            return Err(format!(
                "Conditions do not apply to combination of actions and resources in statement: {mistake} {key}"
            ));
        }
        Ok(())
    }

    /// Validates the principals, and returns those whom the statement can apply to.
    fn callers(&self, statement: &Value) -> Result<Vec<Caller>, String> {
        let mut callers = self.place.callers().to_vec();
        for element in ["Principal", "NotPrincipal"] {
            let Some(value) = statement.get(element).filter(|_| self.bucket.is_some()) else {
                continue;
            };
            let entries = principal::entries(value)?;
            if entries.is_empty() {
                return Err(format!("Missing required field {element}: it is empty"));
            }
            if element == "NotPrincipal" && entries.iter().any(|(_, name)| name == "*") {
                return Err("NotPrincipal \"*\" leaves no principal".to_owned());
            }
            let named =
                entries.iter().map(|(kind, name)| principal::validate(kind, name, self.place));
            let named = named.collect::<Result<Vec<_>, _>>()?.concat();
            callers.retain(|caller| element == "NotPrincipal" || named.contains(caller));
        }
        Ok(callers)
    }

    fn variables(&self, pattern: &Pattern) -> Result<(), String> {
        let source = pattern.source();
        if pattern.has_unknown_variable(self.place) {
            return Err(format!("{source} has a malformed or unsupported policy variable"));
        }
        if !self.has_variables && source.contains("${") {
            return Err(format!(
                "the policy variable in {source} requires Version {}",
                VERSIONS[0]
            ));
        }
        Ok(())
    }

    /// The types of the resources that a statement can apply to.
    fn resource_types(&self, statement: &Statement) -> Result<Vec<ResourceType>, String> {
        let resources = &statement.resources;
        if resources.patterns.is_empty() {
            return Err("Missing required field Resource: the list is empty".to_owned());
        }
        let mut types = Vec::new();
        for pattern in &resources.patterns {
            let matched = self.types_matched_by(&pattern.shape());
            let is_foreign =
                self.bucket.is_none() && foreign::is_tolerated_resource(pattern.source());
            if matched.is_empty() && !is_foreign {
                let source = pattern.source();
                return Err(format!("Policy has invalid resource: {source} cannot match anything"));
            }
            types.extend(matched);
        }
        if !resources.all_but {
            return Ok(types);
        }
        if resources.patterns.iter().any(|pattern| pattern.source() == "*") {
            return Err("NotResource \"*\" leaves no resource".to_owned());
        }
        Ok(self.types_matched_by("*"))
    }

    fn types_matched_by(&self, shape: &str) -> Vec<ResourceType> {
        let (is_bucket, is_object) = match (self.bucket, shape.strip_prefix(ARN)) {
            (Some(bucket), _) => (
                fits(shape, &format!("{ARN}{bucket}")),
                can_extend(shape, &format!("{ARN}{bucket}/")),
            ),
            (None, Some(path)) => {
                let (name, key) = path.split_once('/').unwrap_or((path, ""));
                let is_name = !name.is_empty()
                    && !name.contains(|it: char| it.is_uppercase() || it.is_whitespace());
                let has_key = !key.is_empty() || name.contains('*');
                (is_name && name == path, is_name && has_key)
            }
            (None, None) => (can_extend(shape, ARN), can_extend(shape, ARN)),
        };
        let types = [
            (ResourceType::Bucket, is_bucket),
            (ResourceType::Object, is_object),
            (ResourceType::Service, fits(shape, &format!("{ARN}*"))),
            (ResourceType::User, can_extend(shape, arns::USER)),
            (ResourceType::Group, can_extend(shape, "arn:aws:iam:::group/")),
            (ResourceType::Policy, can_extend(shape, "arn:aws:iam:::policy/")),
            (ResourceType::Policy, can_extend(shape, "arn:aws:iam::aws:policy/")),
            (ResourceType::Role, can_extend(shape, roles::ARN)),
            (ResourceType::Provider, can_extend(shape, roles::PROVIDER_ARN)),
            (ResourceType::Account, shape == "*"),
        ];
        types.into_iter().filter_map(|(kind, matches)| matches.then_some(kind)).collect()
    }

    /// The actions that a statement can apply to.
    fn actions(&self, statement: &Statement, types: &[ResourceType]) -> Result<Vec<&str>, String> {
        let Statement { allows, actions, .. } = statement;
        if actions.patterns.is_empty() {
            return Err("Missing required field Action: the list is empty".to_owned());
        }
        let is_user_grant = *allows && self.bucket.is_none();
        let mut is_effective = false;
        for pattern in actions.patterns.iter().map(Pattern::source) {
            let is_foreign = foreign::is_renamed_action(pattern)
                || foreign::is_tolerated_action(pattern) && self.bucket.is_none();
            if is_foreign && *allows != actions.all_but {
                is_effective |= *allows;
                continue;
            }
            let named: Vec<_> = self.actions.iter().filter(|it| fits(pattern, &it.0)).collect();
            if named.is_empty() {
                let reason = if is_foreign { ", which no request has here" } else { "" };
                return Err(format!("Policy has invalid action: {pattern}{reason}"));
            }
            let applies = named.iter().any(|(_, kind)| types.contains(kind));
            // Tolerate `s3:PutObject` on a bucket ARN: ceph/s3-tests sets such a statement to check
            // that it grants no multipart upload.
            let is_tolerated = *allows && pattern == "s3:putobject" && self.bucket.is_some();
            is_effective |= is_tolerated;
            // IAM accepts an action that matches no resource in a user policy's Allow, and many
            // published policies have one.
            if !(applies || actions.all_but || is_user_grant || is_tolerated) {
                return Err(does_not_apply(pattern));
            }
        }
        let is_named = |action: &str| actions.patterns.iter().any(|it| fits(it.source(), action));
        let applying = self
            .actions
            .iter()
            .filter(|(action, kind)| types.contains(kind) && is_named(action) != actions.all_but);
        let applying: Vec<&str> = applying.map(|(action, _)| action.as_str()).collect();
        if applying.is_empty() && !is_effective {
            return Err(does_not_apply(actions.patterns[0].source()));
        }
        Ok(applying)
    }
}

fn does_not_apply(action: &str) -> String {
    format!(
        "Action does not apply to any resource(s) in statement: {action}; actions on a bucket need {ARN}BUCKET, \
         actions on objects {ARN}BUCKET/*"
    )
}

/// Whether `pattern` can match a string that begins with `prefix` and is longer than it.
fn can_extend(pattern: &str, prefix: &str) -> bool {
    let mut pattern = pattern.chars();
    for character in prefix.chars() {
        match pattern.next() {
            Some('*') => return true,
            Some(next) if next == '?' || next == character => {}
            _ => return false,
        }
    }
    pattern.next().is_some()
}
