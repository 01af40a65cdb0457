//! The `Principal` and `NotPrincipal` elements.

use serde_json::{Map, Value};

use crate::dialect::Dialect;
use crate::statement::strings;
use crate::{AccessRequest, keys, roles};

const IAM_ARN: &str = "arn:aws:iam::";
const AWS_ACCOUNT_DIGITS: usize = 12;

/// The users that a statement applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Principals {
    /// The user that the policy is attached to.
    Holder,
    /// The principal `*`: all users, including anonymous ones.
    Wildcard,
    These(Vec<String>),
    AllBut(Vec<String>),
}

/// The entries of a `Principal` or `NotPrincipal`, each with its type.
pub(crate) fn entries(element: &Value) -> Result<Vec<(&str, String)>, String> {
    let typed = match element {
        Value::Object(types) => types.iter().map(|(kind, value)| (kind.as_str(), value)).collect(),
        value => vec![("AWS", value)],
    };
    let mut all = Vec::new();
    for (kind, value) in typed {
        match kind {
            "AWS" | "CanonicalUser" => {
                all.extend(strings(value, "Principal")?.into_iter().map(|name| (kind, name)));
            }
            "Service" | "Federated" => all.push((kind, value.to_string())),
            other => return Err(format!("{other} is not a type of Principal")),
        }
    }
    Ok(all)
}

/// Returns the user that a principal names: `arn:aws:iam::…:user/alice`, `arn:aws:iam::alice:root`
/// and `alice` all name alice. Returns `None` for a role or a group.
pub(crate) fn user_name(principal: &str, dialect: Dialect) -> Option<&str> {
    let Some(rest) = principal.strip_prefix(IAM_ARN) else { return Some(principal) };
    match rest.split_once(':') {
        Some((account, "root")) => Some(account),
        Some((_, path)) if path.starts_with("user/") || dialect == Dialect::Legacy => {
            path.rsplit('/').next()
        }
        Some(_) => None,
        None => Some(rest),
    }
}

/// Rejects an entry that cannot name a user or role of this cluster.
pub(crate) fn validate(kind: &str, principal: &str) -> Result<(), String> {
    let invalid = |reason: &str| {
        Err(format!(
            "Invalid principal in policy: {principal} {reason}; use \"*\", NAME, arn:aws:iam:::user/NAME or arn:aws:iam:::role/NAME"
        ))
    };
    if matches!(kind, "Service" | "Federated") {
        return invalid(&format!("is a {kind} principal, which is not supported"));
    }
    let is_user = |name: &&str| !name.is_empty() && !name.starts_with("arn:");
    let role = roles::principal_in(principal);
    let Some(name) =
        role.as_deref().or_else(|| user_name(principal, Dialect::Current).filter(is_user))
    else {
        return invalid("is not a user or role");
    };
    if principal != "*" && (name.contains(['*', '?']) || name.contains("${")) {
        return invalid("contains a wildcard or a variable");
    }
    let account =
        principal.strip_prefix(IAM_ARN).or_else(|| principal.strip_prefix("arn:aws:sts::"));
    let account = account.unwrap_or(principal);
    let account = account.split(':').next().unwrap_or(account);
    let is_aws_account =
        account.len() == AWS_ACCOUNT_DIGITS && account.bytes().all(|byte| byte.is_ascii_digit());
    if kind == "AWS" && is_aws_account {
        return invalid("names an AWS account");
    }
    Ok(())
}

impl Principals {
    pub fn read(
        statement: &Map<String, Value>,
        of_user: bool,
        dialect: Dialect,
    ) -> Result<Self, String> {
        let (element, all_but) = match (statement.get("Principal"), statement.get("NotPrincipal")) {
            (None, None) if of_user => return Ok(Self::Holder),
            (Some(any), None) if of_user && any == "*" => return Ok(Self::Holder),
            _ if of_user => return Err("a user policy must not have a Principal".to_owned()),
            (Some(value), None) => (value, false),
            (None, Some(value)) => (value, true),
            _ => return Err("a statement must have either Principal or NotPrincipal".to_owned()),
        };
        let mut entries = entries(element)?;
        entries.retain(|(kind, _)| matches!(*kind, "AWS" | "CanonicalUser"));
        if !all_but && entries.iter().any(|(_, name)| name == "*") {
            return Ok(Self::Wildcard);
        }
        let names = entries.iter().filter_map(|(_, name)| {
            let role = roles::principal_in(name).filter(|_| dialect == Dialect::Current);
            role.or_else(|| user_name(name, dialect).map(str::to_owned))
        });
        let names = names.collect();
        Ok(if all_but { Self::AllBut(names) } else { Self::These(names) })
    }

    pub fn map_users(&mut self, name_of: &impl Fn(&str) -> String) {
        let (Self::These(names) | Self::AllBut(names)) = self else { return };
        for name in names {
            if !name.starts_with(roles::PREFIX) && !name.starts_with(roles::PROVIDER_ARN) {
                *name = name_of(name);
            }
        }
    }

    pub fn include(&self, question: &AccessRequest<'_>) -> bool {
        let is_named = |names: &[String]| {
            let session = question.context.get(keys::ROLE_SESSION).and_then(|it| it.first());
            names.iter().any(|name| Some(name.as_str()) == question.caller || Some(name) == session)
        };
        match self {
            Self::Holder | Self::Wildcard => true,
            Self::These(names) => is_named(names),
            Self::AllBut(names) => !is_named(names),
        }
    }
}
