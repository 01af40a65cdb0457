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

use std::collections::BTreeSet;

use serde_json::Value;

use crate::actions::{self, ResourceType};
use crate::dialect::{self, CURRENT_MARK, Dialect};
use crate::keys::Place;
use crate::pattern::Pattern;
use crate::policy::{VERSIONS, parse_json, statements_of};
use crate::statement::Statement;
use crate::{ARN, POLICY_BYTES_MAX, Policy, fits, principal, roles};

pub use trust::validate_trust_policy;

const USER_ARN: &str = "arn:aws:iam:::user/";
/// The services for which an Allow may name any action. A Deny must name one that is enforced.
const TOLERATED_SERVICES: [&str; 2] = ["kms:", "sts:"];
/// Condition keys that only listings have.
const LISTING_KEYS: [&str; 3] = ["s3:prefix", "s3:delimiter", "s3:max-keys"];
/// Other condition keys that only some requests have, as pairs of a key pattern and the patterns of
/// the actions that supply the key.
const KEYS_OF_ACTIONS: [(&str, &[&str]); 17] = [
    ("s3:locationconstraint", &["s3:createbucket"]),
    (
        "s3:versionid",
        &["s3:???object*", "s3:deleteobject*", "s3:restoreobject", "s3:bypassgovernanceretention"],
    ),
    (
        "s3:existingobjecttag/*",
        &["s3:???object*", "s3:deleteobject*", "s3:restoreobject", "s3:bypassgovernanceretention"],
    ),
    ("s3:requestobjecttag*", &["s3:putobject*"]),
    ("s3:x-amz-acl", &["s3:putobject*", "s3:putbucketacl", "s3:createbucket"]),
    ("s3:x-amz-grant-*", &["s3:putobject*", "s3:putbucketacl", "s3:createbucket"]),
    ("s3:x-amz-copy-source", &["s3:putobject*"]),
    ("s3:x-amz-metadata-directive", &["s3:putobject*"]),
    ("s3:x-amz-server-side-encryption", &["s3:putobject*", "s3:replicateobject"]),
    ("s3:x-amz-server-side-encryption-aws-kms-key-id", &["s3:putobject*", "s3:replicateobject"]),
    (
        "s3:x-amz-server-side-encryption-customer-*",
        &["s3:???object*", "s3:listmultipartuploadparts"],
    ),
    ("s3:x-amz-object-lock-*", &["s3:putobject*", "s3:bypassgovernanceretention"]),
    ("s3:x-amz-object-ownership", &["s3:createbucket", "s3:putbucketownershipcontrols"]),
    ("s3:x-amz-tagging*", &["s3:putobject*"]),
    ("s3:x-amz-meta-*", &["s3:putobject*"]),
    ("s3:x-amz-storage-class", &["s3:putobject*", "s3:replicateobject"]),
    ("s3:x-amz-website-redirect-location", &["s3:putobject*"]),
];

/// Validates a bucket policy, and returns the text to store. [`crate::document`] recovers the
/// original text from it.
///
/// # Errors
/// The policy is malformed or would not have its apparent effect; the message names the statement
/// and the mistake.
pub fn validate_bucket_policy(text: &str, bucket: &str) -> Result<String, String> {
    validate(text, Some(bucket), Place::Shared)
}

/// Validates the policy of a user, a group, an access key or its session, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_user_policy(text: &str) -> Result<String, String> {
    validate(text, None, Place::Shared)
}

/// Validates the policy of a role or of its session, and returns the text to store.
///
/// # Errors
/// As [`validate_bucket_policy`].
pub fn validate_role_policy(text: &str) -> Result<String, String> {
    validate(text, None, Place::Role)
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
    users
        .filter_map(|name| principal::user_name(&name, Dialect::Current).map(str::to_owned))
        .collect()
}

/// The roles that the principals of a valid bucket policy name, also by one of their sessions.
pub fn named_roles(text: &str) -> BTreeSet<String> {
    let role = |arn: String| {
        Some(roles::principal_in(&arn)?[roles::PREFIX.len()..].split('/').next()?.to_owned())
    };
    named_principals(text).into_iter().filter_map(role).collect()
}

fn validate(text: &str, bucket: Option<&str>, place: Place) -> Result<String, String> {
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
        let result = validator.statement(statement, json);
        result.map_err(|mistake| format!("{mistake} (statement {})", index + 1))?;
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
    fn statement(&self, statement: &Statement, json: &Value) -> Result<(), String> {
        // Role policies that were written for Ceph may have the principal `*`, which changes nothing.
        if self.bucket.is_none() && self.place != Place::Role && json.get("Principal").is_some() {
            return Err("a user policy must not have a Principal".to_owned());
        }
        principals(json)?;
        let values = statement.conditions.iter().flat_map(|condition| &condition.values);
        statement.resources.patterns.iter().chain(values).try_for_each(|it| self.variables(it))?;
        statement.conditions.iter().try_for_each(|it| conditions::validate(it, self.place))?;
        let resource_types = self.resource_types(statement)?;
        let actions = self.actions(statement, &resource_types)?;
        let mut keys = statement.conditions.iter().map(|condition| condition.key.as_str());
        if let Some(key) = keys.find(|key| LISTING_KEYS.contains(key))
            && !actions.iter().any(|action| action.starts_with("s3:listbucket"))
        {
            return Err(format!(
                "Conditions do not apply to combination of actions and resources in statement: only listings have {key}"
            ));
        }
        // IAM accepts such a key in a user policy. In an Allow, that grants nothing by mistake.
        for condition in
            statement.conditions.iter().filter(|_| self.bucket.is_some() || !statement.allows)
        {
            let key = &condition.key;
            if let Some((_, of_key)) = KEYS_OF_ACTIONS.iter().find(|(name, _)| fits(name, key))
                && !actions.is_empty()
                && !actions.iter().any(|action| of_key.iter().any(|it| fits(it, action)))
            {
                return Err(format!(
                    "Conditions do not apply to combination of actions and resources in statement: none of its actions has {key}"
                ));
            }
        }
        Ok(())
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
            let is_key = self.bucket.is_none() && pattern.source().starts_with("arn:aws:kms:");
            if matched.is_empty() && !is_key {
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
            (ResourceType::User, can_extend(shape, USER_ARN)),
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
            let is_of_tolerated = TOLERATED_SERVICES.iter().any(|it| pattern.starts_with(it));
            if is_of_tolerated && self.bucket.is_none() && *allows != actions.all_but {
                is_effective |= *allows;
                continue;
            }
            let named: Vec<_> = self.actions.iter().filter(|it| fits(pattern, &it.0)).collect();
            if named.is_empty() {
                return Err(format!("Policy has invalid action: {pattern}"));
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

fn principals(statement: &Value) -> Result<(), String> {
    for element in ["Principal", "NotPrincipal"] {
        let Some(value) = statement.get(element) else { continue };
        let entries = principal::entries(value)?;
        if entries.is_empty() {
            return Err(format!("Missing required field {element}: it is empty"));
        }
        if element == "NotPrincipal" && entries.iter().any(|(_, name)| name == "*") {
            return Err("NotPrincipal \"*\" leaves no principal".to_owned());
        }
        entries.iter().try_for_each(|(kind, name)| principal::validate(kind, name))?;
    }
    Ok(())
}
